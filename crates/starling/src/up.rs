//! `starling up`: a real cluster on one machine, one process per node, with fault injection.

mod layout;
mod local_cluster;
mod process;
mod supervisor;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::backup::dates::{self, Moment};
use crate::backup::location::Location;
use crate::backup::restore::Source;
use crate::table::Table;
use crate::{Exit, duration, output, status};
use layout::{Layout, NAME, RESTORING};
pub(crate) use local_cluster::LocalCluster;
use supervisor::Supervisor;

/// The largest simulated latency between datacenters.
const LATENCY_MS_MAX: u64 = 60_000;

/// The default directory of a local cluster.
pub(crate) const DATA_DEFAULT: &str = "data";

/// Run a cluster on this machine, one process per node; Ctrl-C stops it
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
#[command(after_help = "Example:\n  starling up --nodes 6 --dcs 2 --dc-latency 80ms\n  \
                        starling up cut dc1 dc2   # from another terminal; then: starling up heal")]
pub(crate) struct Up {
    #[command(subcommand)]
    action: Option<Action>,
    /// Total number of nodes
    #[arg(long, default_value_t = 3)]
    nodes: u16,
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
    /// Suspend a node's process
    Pause(OneNode),
    /// Resume a paused node
    Resume(OneNode),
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
    /// Restore all links that were cut
    Heal {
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

impl Up {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        match self.action {
            None => self.run_cluster(),
            Some(Action::Kill(one)) => one.request("kill"),
            Some(Action::Pause(one)) => one.request("pause"),
            Some(Action::Resume(one)) => one.request("resume"),
            Some(Action::Start(OneNode { node, place })) => {
                place.print(&place.cluster()?.start(&node)?)
            }
            Some(Action::Cut { a, b, place }) => place.cut(&a, &b),
            Some(Action::Partition { groups, place }) => place.partition(&groups),
            Some(Action::Heal { place }) => place.heal(),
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
            nodes_count: self.nodes,
            datacenters_count: self.dcs,
            port: self.port,
            latency_ms: self.dc_latency,
            is_tls: self.tls,
        };
        layout.check()?;
        layout.check_earlier()?;
        source.map_or(Ok(()), |source| restore(&layout, &source))?;
        let archive = self.archive.clone().map(location);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let is_json = self.place.json;
        runtime.block_on(async {
            Supervisor::new(layout, archive)?.run(|layout| announce(layout, is_json)).await
        })?;
        Ok(Exit::Done)
    }
}

impl OneNode {
    fn request(&self, verb: &str) -> anyhow::Result<Exit> {
        self.place.print(&self.place.cluster()?.request(&format!("{verb} {}", self.node))?)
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

    /// Restores all links. Returns when the nodes have converged, or after a timeout.
    fn heal(&self) -> anyhow::Result<Exit> {
        let cluster = self.cluster()?;
        let answer = cluster.request("heal")?;
        cluster.wait_for_peers(|_, peer| {
            peer.link == "up" && peer.writes_behind == 0 && peer.shards_differing == Some(0)
        })?;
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

/// Prints the ready line.
fn announce(layout: &Layout, is_json: bool) -> anyhow::Result<()> {
    let texts = |address: fn(&Layout, u16) -> SocketAddr| -> Vec<String> {
        layout.nodes().map(|node| address(layout, node).to_string()).collect()
    };
    let (redis, http) = (texts(Layout::redis), texts(Layout::http));
    let ca = layout.is_tls.then(|| layout.certificates().join("ca.pem"));
    let line = match is_json {
        true => json!({
            "ready": true,
            "redis": redis,
            "http": http,
            "sentinel": texts(Layout::sentinel),
            "cluster": texts(Layout::cluster),
            "peers": texts(Layout::peers),
            "data": layout.root,
            "tls_ca": ca,
        })
        .to_string(),
        false => format!(
            "ready: {} node(s) in {} datacenter(s); redis {}; http {}; sentinel {}; cluster {}; \
             {}data {}; Ctrl-C stops",
            layout.nodes_count,
            layout.datacenters_count,
            redis.join(" "),
            http.join(" "),
            layout.sentinel(1),
            layout.cluster(1),
            ca.as_ref().map(|ca| format!("--tls-ca {}; ", ca.display())).unwrap_or_default(),
            layout.root.display(),
        ),
    };
    output::line(line).map(|_| ())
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
