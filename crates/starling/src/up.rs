//! `starling up`: a real cluster on one machine, one process per node, with fault injection.

mod faults;
mod layout;
mod local_cluster;
mod playground;
mod process;
mod scene;
mod supervisor;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, ensure};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use server::config::Size;
use server::simulated::{Layer, READ_INTERVAL};

use crate::backup::dates::{self, Moment};
use crate::backup::location::Location;
use crate::backup::restore::Source;
use crate::table::Table;
use crate::{Exit, clock, duration, output, status};
use layout::{Layout, NAME, RESTORING};
pub(crate) use local_cluster::LocalCluster;
use playground::Playground;
use supervisor::Supervisor;

/// The largest simulated latency between datacenters.
const LATENCY_MS_MAX: u64 = 60_000;

/// The default directory of a local cluster.
pub(crate) const DATA_DEFAULT: &str = "data";

/// Run a cluster on this machine, one process per node; Ctrl-C stops it
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
#[command(after_help = "Example:\n  starling up --dcs 2 --dc-latency 80ms\n  \
                        starling up cut dc1 dc2   # from another terminal; then: starling up heal")]
pub(crate) struct Up {
    #[command(subcommand)]
    action: Option<Action>,
    /// Total number of nodes [default: three in each datacenter]
    #[arg(long)]
    nodes: Option<u16>,
    /// Number of datacenters
    #[arg(long, default_value_t = 1)]
    dcs: u16,
    /// The first node's client port; add 1000 for HTTP, 2000 for peers, 4000 for Sentinel and 5000
    /// for Redis Cluster
    #[arg(long, default_value_t = 7001)]
    port: u16,
    /// Delay messages between datacenters
    #[arg(long, value_name = "MS", default_value = "0ms", value_parser = parse_latency)]
    dc_latency: u64,
    /// Encrypt everything, with certificates generated in the cluster's directory
    #[arg(long)]
    tls: bool,
    /// Back up the cluster to this directory or bucket, with a change feed
    #[arg(long, value_name = "URL")]
    archive: Option<String>,
    /// Start with the data from this archive; --data must be a new directory
    #[arg(long, value_name = "URL")]
    restore: Option<String>,
    /// The restore point, like 2031-05-04T07:08:09Z or '90s ago' [default: latest]
    #[arg(long, value_name = "TIME", requires = "restore")]
    to: Option<Moment>,
    /// A file with the encryption key for --archive and --restore
    #[arg(long, value_name = "FILE", env = "STARLING_BACKUP_KEY_FILE")]
    key_file: Option<PathBuf>,
    #[command(flatten)]
    place: Directory,
}

#[derive(Args, Debug)]
struct Directory {
    /// Directory of the cluster
    #[arg(long, value_name = "DIR", default_value = DATA_DEFAULT)]
    data: PathBuf,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Kill a node, as in a crash
    Kill(OneNode),
    /// Start a node that is down
    Start(OneNode),
    /// Suspend a node's process, or a layer of repair at all nodes
    Pause(Pausable),
    /// Resume a paused node or layer
    Resume(Pausable),
    /// Make a node's disk lose the rows of some keys, which a Merkle comparison then restores
    Lose {
        /// The node's number
        node: String,
        /// The keys
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
        /// Their keyspace, db0 to db15
        #[arg(long, default_value = "db0")]
        keyspace: String,
        #[command(flatten)]
        place: Directory,
    },
    /// Set the latency and bandwidth of the links between two sides; without either, restore them
    Link {
        /// One side, such as 1, dc1 or 1,2
        a: String,
        /// The other side
        b: String,
        /// The delay in each direction
        #[arg(long, value_name = "MS", value_parser = parse_latency)]
        latency: Option<u64>,
        /// The bytes a second from each node to each other, such as 100kb
        #[arg(long, value_name = "SIZE")]
        bandwidth: Option<Size>,
        #[command(flatten)]
        place: Directory,
    },
    /// Cut the links between two nodes, datacenters or lists of them; earlier cuts remain
    Cut {
        /// One side, such as 1, dc1 or 1,2
        a: String,
        /// The other side
        b: String,
        #[command(flatten)]
        place: Directory,
    },
    /// Partition the network into groups, replacing earlier cuts; unlisted nodes form another group
    Partition {
        /// Nodes that reach only each other, such as 3, 1,2 or dc1
        #[arg(required = true, value_name = "GROUP")]
        groups: Vec<String>,
        #[command(flatten)]
        place: Directory,
    },
    /// Restore all links that were cut, or those between two sides
    Heal {
        /// The two sides, such as dc1 dc2
        #[arg(num_args = 2, action = clap::ArgAction::Set, value_name = "SIDE")]
        sides: Vec<String>,
        #[command(flatten)]
        place: Directory,
    },
    /// Stop the cluster, as Ctrl-C does; its data is kept
    Stop {
        #[command(flatten)]
        place: Directory,
    },
    /// Show the nodes
    Status {
        #[command(flatten)]
        place: Directory,
    },
}

#[derive(Args, Debug)]
struct OneNode {
    /// The node's number
    node: String,
    #[command(flatten)]
    place: Directory,
}

#[derive(Args, Debug)]
struct Pausable {
    /// A node's number, or a layer: stream, hints, read-repair, exchange or merkle
    #[arg(value_name = "NODE|LAYER")]
    name: String,
    #[command(flatten)]
    place: Directory,
}

impl Up {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        match self.action {
            None => self.run_cluster(),
            Some(Action::Kill(OneNode { node, place })) => {
                place.print(&place.cluster()?.request(&format!("kill {node}"))?)
            }
            Some(Action::Lose { node, keys, keyspace, place }) => {
                place.print(&place.cluster()?.lose(&node, &keyspace, &keys)?)
            }
            Some(Action::Link { a, b, latency: None, bandwidth: None, place }) => {
                place.change_faults(&format!("link {a} {b}"))
            }
            Some(Action::Link { a, b, latency, bandwidth, place }) => {
                let latency_ms = latency.unwrap_or(0);
                let rate = bandwidth.map_or(0, |Size(bytes)| bytes);
                place.change_faults(&format!("link {a} {b} {latency_ms} {rate}"))
            }
            Some(Action::Pause(one)) => one.request("pause"),
            Some(Action::Resume(one)) => one.request("resume"),
            Some(Action::Start(OneNode { node, place })) => {
                place.print(&place.cluster()?.start(&node)?)
            }
            Some(Action::Cut { a, b, place }) => place.cut(&a, &b),
            Some(Action::Partition { groups, place }) => place.partition(&groups),
            Some(Action::Heal { sides, place }) => place.heal(&sides),
            Some(Action::Stop { place }) => place.print(&place.cluster()?.stop()?),
            Some(Action::Status { place }) => place.status(),
        }
    }

    fn run_cluster(self) -> anyhow::Result<Exit> {
        let root = absolute(&self.place.data)?;
        let location = |url| Location { url, key_file: self.key_file.clone() };
        let mut earlier = Layout::read(&root)?;
        if self.restore.is_some() && root.join(RESTORING).exists() {
            earlier.take().inspect(Layout::remove);
        }
        ensure!(
            !root.join(RESTORING).exists(),
            "a restore into {} was interrupted: repeat it",
            root.display()
        );
        let is_new = earlier.is_none() || self.restore.is_none();
        ensure!(is_new, "{} holds a cluster: a restore needs another --data", root.display());
        let open = |url| Source::open(location(url), self.to.unwrap_or(Moment::Latest), false);
        let source = self.restore.clone().map(open).transpose()?;
        let (name, shard_count) = match (&source, earlier) {
            (Some(source), _) => {
                (format!("{NAME}@{}", dates::show(source.date)), Some(source.shard_count()))
            }
            (None, Some(earlier)) => (earlier.name, earlier.shard_count),
            (None, None) => (NAME.into(), None),
        };
        let layout = Layout {
            shard_count,
            name,
            root,
            nodes_count: self.nodes.unwrap_or(self.dcs.saturating_mul(3)),
            datacenters_count: self.dcs,
            port: self.port,
            latency_ms: self.dc_latency,
            is_tls: self.tls,
            is_sloppy: false,
        };
        layout.check()?;
        layout.check_earlier()?;
        source.map_or(Ok(()), |source| restore(&layout, &source))?;
        let archive = self.archive.clone().map(location);
        let mut playground = None;
        let ran = Supervisor::run_to_end(layout, archive, |layout| {
            // Its port is not encrypted.
            if !layout.is_tls {
                playground = Some(Playground::start(layout)?);
            }
            announce(layout, playground.as_ref(), self.place.json)
        });
        playground.inspect(Playground::end_scene);
        ran.map(|()| Exit::Done)
    }
}

impl Pausable {
    fn request(&self, verb: &str) -> anyhow::Result<Exit> {
        let request = format!("{verb} {}", self.name);
        if Layer::named(&self.name).is_some() {
            return self.place.change_faults(&request);
        }
        let cluster = self.place.cluster()?;
        let layers = Layer::ALL.map(Layer::name).join(", ");
        cluster.layout.node(&self.name).map_err(|error| anyhow!("{error}; layers are {layers}"))?;
        self.place.print(&cluster.request(&request)?)
    }
}

impl Directory {
    fn cluster(&self) -> anyhow::Result<LocalCluster> {
        LocalCluster::open(&self.data)
    }

    /// Cuts links. Returns when the nodes have noticed, or after a timeout.
    fn cut(&self, a: &str, b: &str) -> anyhow::Result<Exit> {
        let cluster = self.cluster()?;
        let cuts = cluster.layout.links_between(&[a, b])?;
        let answer = cluster.request(&format!("cut {a} {b}"))?;
        cluster.wait_for_peers(|link, peer| !cuts.contains(&link) || peer.link != "up")?;
        self.print(&answer)
    }

    /// Returns when exactly the links within each group are up, or after a timeout.
    fn partition(&self, groups: &[String]) -> anyhow::Result<Exit> {
        let cluster = self.cluster()?;
        let cuts = cluster.layout.links_of_partition(groups)?;
        let answer = cluster.request(&format!("partition {}", groups.join(" ")))?;
        cluster.wait_for_peers(|link, peer| cuts.contains(&link) != (peer.link == "up"))?;
        self.print(&answer)
    }

    /// Restores links. Returns when their ends have converged, or after a timeout.
    fn heal(&self, sides: &[String]) -> anyhow::Result<Exit> {
        let cluster = self.cluster()?;
        let healed = cluster.layout.links_between(sides)?;
        let answer = cluster.request(&format!("heal {}", sides.join(" ")))?;
        cluster.wait_for_peers(|link, peer| {
            !sides.is_empty() && !healed.contains(&link)
                || peer.link == "up" && peer.writes_behind == 0 && peer.shards_differing == Some(0)
        })?;
        self.print(&answer)
    }

    /// Makes a request whose effect no status shows, and gives the nodes time to read their files.
    fn change_faults(&self, request: &str) -> anyhow::Result<Exit> {
        let answer = self.cluster()?.request(request)?;
        clock::sleep(2 * READ_INTERVAL);
        self.print(&answer)
    }

    fn print(&self, answer: &Value) -> anyhow::Result<Exit> {
        match self.json {
            true => output::line(answer.to_string()),
            false => Ok(Exit::Done),
        }
    }

    fn status(&self) -> anyhow::Result<Exit> {
        let cluster = self.cluster()?;
        let answer = cluster.processes()?;
        if self.json {
            return output::line(answer.json.to_string());
        }
        let mut table = Table::new(&["node", "state", "pid", "datacenter", "redis", "links down"]);
        for it in answer.typed.nodes {
            let status = it.is_running().then(|| cluster.layout.status(it.node).ok()).flatten();
            let down = status.as_ref().map(status::links_down_count);
            table.push((it.node, it.state, it.pid, it.datacenter, it.redis, down));
        }
        output::line(table.text())
    }
}

/// Writes the data directories of all nodes, or of none.
fn restore(layout: &Layout, source: &Source) -> anyhow::Result<()> {
    let restore_node = |node| source.restore_node(&layout.directory(node).join("starling.toml"));
    let mark = layout.root.join(RESTORING);
    let restored = layout.write().and_then(|()| {
        std::fs::write(&mark, "")?;
        layout.nodes().try_for_each(|node| restore_node(node).map(|said| output::note(&said)))?;
        Ok(std::fs::remove_file(&mark)?)
    });
    restored.inspect_err(|_| layout.remove())
}

/// Prints where to point a client and a browser.
fn announce(layout: &Layout, playground: Option<&Playground>, is_json: bool) -> anyhow::Result<()> {
    let texts = |address: fn(&Layout, u16) -> SocketAddr| -> Vec<String> {
        layout.nodes().map(|node| address(layout, node).to_string()).collect()
    };
    let ca = layout.is_tls.then(|| layout.certificates().join("ca.pem"));
    let playground = playground.map(|it| format!("http://{}/", it.address));
    if is_json {
        let document = json!({
            "ready": true,
            "redis": texts(Layout::redis),
            "http": texts(Layout::http),
            "sentinel": texts(Layout::sentinel),
            "cluster": texts(Layout::cluster),
            "peers": texts(Layout::peers),
            "playground": playground,
            "data": layout.root,
            "tls_ca": ca,
        });
        return output::line(document.to_string()).map(drop);
    }
    let mut table = Table::new(&["node", "datacenter", "redis", "http", "sentinel", "cluster"]);
    for node in layout.nodes() {
        let [redis, http, _, sentinel, cluster] = layout.addresses(node).map(|it| it.to_string());
        table.push((node, layout.datacenter(node), redis, http, sentinel, cluster));
    }
    let client_flags = ca.map_or_default(|ca| format!(" --tls --cacert {}", ca.display()));
    let text = format!(
        "ready: {} node(s) in {} datacenter(s); data in {}; Ctrl-C stops\n\n{}\n\n\
         client:   redis-cli -p {}{client_flags}\nbrowser:  {}",
        layout.nodes_count,
        layout.datacenters_count,
        layout.root.display(),
        table.text(),
        layout.port,
        playground.unwrap_or_else(|| format!("https://{}/", layout.http(1))),
    );
    output::line(text).map(drop)
}

fn absolute(path: &Path) -> anyhow::Result<PathBuf> {
    std::path::absolute(path).with_context(|| format!("`{}` is not a directory", path.display()))
}

fn parse_latency(text: &str) -> Result<u64, String> {
    let millis = duration::parse(text)?;
    if millis <= LATENCY_MS_MAX { Ok(millis) } else { Err("expected 0ms to 60s, like 80ms".into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn datacenter_latency_is_at_most_a_minute() {
        assert_eq!(parse_latency("60s"), Ok(60_000));
        assert!(parse_latency("61s").is_err() && parse_latency("1h").is_err());
    }
}
