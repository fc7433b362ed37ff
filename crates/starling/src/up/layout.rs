//! A local cluster on disk: which nodes, which ports, which files.
//!
//! ```text
//! DIR/cluster.json      how many nodes and datacenters, and the first port
//! DIR/control           socket of the process that runs the cluster
//! DIR/certs/            certificates, with --tls
//! DIR/archiver/log      the log of the archiver, with --archive
//! DIR/n1/starling.toml  configuration    DIR/n1/data  data directory
//! DIR/n1/log            its log          DIR/n1/pid   its process, while it runs
//! DIR/n1/cut            the faults that it simulates
//! DIR/scene/            the cluster of a scene in the playground, while that runs
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, OpenOptions};
use std::hash::{BuildHasher as _, RandomState};
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use serde_json::{Value, json};
use server::simulated::losses_path;
use server::tls::ClientTls;

use crate::address::{Access, Endpoint};
use crate::{cert, status};

/// The offset of a node's HTTP port from its Redis port.
const HTTP_PORT_OFFSET: u16 = 1000;
/// The offset of a node's peer port from its Redis port.
const PEER_PORT_OFFSET: u16 = 2000;
/// The offset of the feed's port from the first node's Redis port.
const FEED_PORT_OFFSET: u16 = 3000;
/// The offsets of a node's Sentinel port and cluster port from its Redis port.
const SENTINEL_PORT_OFFSET: u16 = 4000;
const CLUSTER_PORT_OFFSET: u16 = 5000;
/// The name of a cluster that is not restored.
pub(super) const NAME: &str = "up";
/// The file that is there while `--restore` writes the nodes' directories.
pub(super) const RESTORING: &str = "restoring";
/// The file that marks a new cluster until it is founded.
pub(super) const FOUNDING: &str = "founding";
const NODES_COUNT_MAX: u16 = 64;
/// Node certificates are recreated at every start.
const CERTIFICATE_DAYS: u32 = 90;

/// Links, each from one node to another.
pub(super) type Links = BTreeSet<(u16, u16)>;

/// The shape of a local cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Layout {
    pub(super) name: String,
    pub(super) root: PathBuf,
    /// Total number of nodes.
    pub(super) nodes_count: u16,
    pub(super) datacenters_count: u16,
    /// Port of node 1 for clients.
    pub(super) port: u16,
    pub(super) latency_ms: u64,
    /// Whether everything is encrypted.
    pub(super) is_tls: bool,
    /// The archive's, in a restored cluster; others have the default.
    pub(super) shard_count: Option<u16>,
    /// Whether quorums are sloppy, whatever the environment says. Only a scene asks for that.
    pub(super) is_sloppy: bool,
}

impl Layout {
    /// Validates the counts and the ports.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let Self { nodes_count: nodes, datacenters_count: datacenters, port, .. } = *self;
        ensure!((1..=NODES_COUNT_MAX).contains(&nodes), "--nodes must be from 1 to 64");
        ensure!((1..=nodes).contains(&datacenters), "--dcs must be from 1 to the number of nodes");
        let ports_end = u32::from(port) + u32::from(CLUSTER_PORT_OFFSET) + u32::from(nodes);
        ensure!(port > 0 && ports_end <= 65_536, "--port is too high or zero: try 7001");
        Ok(())
    }

    /// Reads the layout of an earlier run in `root`, if any.
    pub(super) fn read(root: &Path) -> anyhow::Result<Option<Self>> {
        let path = root.join("cluster.json");
        let Ok(text) = fs::read_to_string(&path) else { return Ok(None) };
        let damaged = || format!("{} is damaged", path.display());
        let value: Value = serde_json::from_str(&text).with_context(damaged)?;
        let number = |key: &str| value[key].as_u64().with_context(damaged);
        Ok(Some(Self {
            name: value["name"].as_str().unwrap_or(NAME).into(),
            root: root.into(),
            nodes_count: u16::try_from(number("nodes")?)?,
            datacenters_count: u16::try_from(number("dcs")?)?,
            port: u16::try_from(number("port")?)?,
            latency_ms: number("dc_latency_ms")?,
            is_tls: value["tls"] == true,
            shard_count: value["shard_count"].as_u64().map(u16::try_from).transpose()?,
            is_sloppy: false,
        }))
    }

    /// Creates the directories and writes every file; the nodes' data is not touched.
    pub(super) fn write(&self) -> anyhow::Result<()> {
        self.check_earlier()?;
        if self.is_tls {
            self.write_certificates()?;
        }
        let secret = RandomState::new().hash_one("secret");
        for node in self.nodes() {
            let directory = self.directory(node);
            create_directory(&directory)?;
            write_file(&directory.join("starling.toml"), &self.config(node, secret))?;
            write_file(&self.faults(node), "")?;
            // Only a supervisor that was killed leaves it.
            let _ = fs::remove_file(losses_path(&self.faults(node)));
        }
        if !self.root.join("cluster.json").exists() {
            write_file(&self.root.join(FOUNDING), "")?;
        }
        let description = json!({
            "name": self.name, "nodes": self.nodes_count, "dcs": self.datacenters_count,
            "port": self.port, "dc_latency_ms": self.latency_ms, "tls": self.is_tls,
            "shard_count": self.shard_count,
        });
        write_file(&self.root.join("cluster.json"), &description.to_string())
    }

    /// Removes a cluster that has never run.
    pub(super) fn remove(&self) {
        // What stays is refused by the next attempt.
        self.nodes().for_each(|node| _ = fs::remove_dir_all(self.directory(node)));
        for name in ["cluster.json", RESTORING, FOUNDING] {
            let _ = fs::remove_file(self.root.join(name));
        }
    }

    /// The ids of all nodes.
    pub(super) fn nodes(&self) -> impl Iterator<Item = u16> + use<> {
        1..=self.nodes_count
    }

    pub(super) fn directory(&self, node: u16) -> PathBuf {
        self.root.join(format!("n{node}"))
    }

    pub(super) fn faults(&self, node: u16) -> PathBuf {
        self.directory(node).join("cut")
    }

    pub(super) fn control(&self) -> PathBuf {
        self.root.join("control")
    }

    pub(super) fn redis(&self, node: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port + node - 1).into()
    }

    pub(super) fn http(&self, node: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port + HTTP_PORT_OFFSET + node - 1).into()
    }

    pub(super) fn peers(&self, node: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port + PEER_PORT_OFFSET + node - 1).into()
    }

    pub(super) fn sentinel(&self, node: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.redis(node).port() + SENTINEL_PORT_OFFSET).into()
    }

    pub(super) fn cluster(&self, node: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.redis(node).port() + CLUSTER_PORT_OFFSET).into()
    }

    /// The addresses on which a node listens.
    pub(super) fn addresses(&self, node: u16) -> [SocketAddr; 5] {
        [Self::redis, Self::http, Self::peers, Self::sentinel, Self::cluster]
            .map(|of| of(self, node))
    }

    /// Where the archiver serves the feed of changes.
    pub(super) fn feed(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port + FEED_PORT_OFFSET).into()
    }

    pub(super) fn certificates(&self) -> PathBuf {
        self.root.join("certs")
    }

    /// A node's Redis endpoint.
    pub(super) fn endpoint(&self, node: u16) -> anyhow::Result<Endpoint> {
        let ca = self.certificates().join("ca.pem");
        let tls = self.is_tls.then(|| ClientTls::new(&ca, None)).transpose()?;
        let access = Arc::new(Access { tls, ..Access::default() });
        Ok(Endpoint { address: self.redis(node).to_string(), access })
    }

    /// Fetches a node's status.
    pub(super) fn status(&self, node: u16) -> anyhow::Result<http::documents::cluster::Node> {
        status::ask(&self.endpoint(node)?)
    }

    /// Creates the CA if it is missing, and new node certificates.
    fn write_certificates(&self) -> anyhow::Result<()> {
        let directory = self.certificates();
        if !directory.join("ca.pem").exists() {
            cert::make_ca(&directory)?;
        }
        let hosts = ["127.0.0.1".to_owned(), "localhost".to_owned()];
        self.nodes().try_for_each(|node| {
            cert::make_node(&directory, &format!("n{node}"), &hosts, CERTIFICATE_DAYS)
        })
    }

    /// The datacenter of a node: consecutive ids share one.
    pub(super) fn datacenter(&self, node: u16) -> String {
        let index = u32::from(node - 1) * u32::from(self.datacenters_count);
        format!("dc{}", index / u32::from(self.nodes_count) + 1)
    }

    /// Finds a node by a name such as `1` or `n1`.
    pub(super) fn node(&self, name: &str) -> anyhow::Result<u16> {
        let number = name.trim_prefix('n').parse::<u16>().ok();
        let found = number.filter(|number| (1..=self.nodes_count).contains(number));
        found.with_context(|| {
            format!("there is no node `{name}`: nodes are 1 to {}", self.nodes_count)
        })
    }

    /// The links between groups of nodes, each link in both directions. A group is a list of nodes
    /// and datacenters, such as `1,2` or `dc1,4`.
    pub(super) fn links_between(&self, groups: &[impl AsRef<str>]) -> anyhow::Result<Links> {
        let mut group_of = BTreeMap::new();
        for (index, group) in groups.iter().enumerate() {
            for name in group.as_ref().split(',') {
                for node in self.nodes_named(name)? {
                    let earlier = *group_of.entry(node).or_insert(index);
                    ensure!(earlier == index, "node {node} is in two groups");
                }
            }
        }
        let pairs = group_of.iter().flat_map(|one| group_of.iter().map(move |other| (one, other)));
        Ok(pairs
            .filter(|(one, other)| one.1 != other.1)
            .map(|(one, other)| (*one.0, *other.0))
            .collect())
    }

    /// The links that are cut if only nodes of the same group reach each other. Nodes that are in
    /// no group form one more.
    pub(super) fn links_of_partition(&self, groups: &[impl AsRef<str>]) -> anyhow::Result<Links> {
        let groups = groups.iter().map(AsRef::as_ref);
        let names = groups.clone().flat_map(|group| group.split(','));
        let named =
            names.map(|name| self.nodes_named(name)).collect::<Result<Vec<_>, _>>()?.concat();
        let rest = self.nodes().filter(|node| !named.contains(node)).map(|node| node.to_string());
        let rest = Some(rest.collect::<Vec<_>>().join(",")).filter(|rest| !rest.is_empty());
        let links = self.links_between(&groups.chain(rest.as_deref()).collect::<Vec<_>>())?;
        ensure!(!links.is_empty(), "all nodes are in one group: use `starling up heal` for that");
        Ok(links)
    }

    fn nodes_named(&self, name: &str) -> anyhow::Result<Vec<u16>> {
        if !name.starts_with("dc") {
            return Ok(vec![self.node(name)?]);
        }
        let nodes: Vec<u16> = self.nodes().filter(|node| self.datacenter(*node) == name).collect();
        let last = self.datacenter(self.nodes_count);
        ensure!(!nodes.is_empty(), "there is no datacenter `{name}`: the last one is {last}");
        Ok(nodes)
    }

    /// Refuses a directory that holds a cluster of another shape, whose placement would differ.
    pub(super) fn check_earlier(&self) -> anyhow::Result<()> {
        let Some(earlier) = Self::read(&self.root)? else { return Ok(()) };
        let (nodes, datacenters) = (earlier.nodes_count, earlier.datacenters_count);
        if (nodes, datacenters) != (self.nodes_count, self.datacenters_count) {
            bail!(
                "{} holds a cluster of {nodes} node(s) in {datacenters} datacenter(s): pass \
                 --nodes {nodes} --dcs {datacenters}, or choose another --data",
                self.root.display()
            );
        }
        Ok(())
    }

    fn config(&self, node: u16, secret: u64) -> String {
        let directory = self.directory(node);
        let text = |path: &Path| json!(path.to_string_lossy()).to_string();
        let mut config = format!(
            "# Written by `starling up`; it will write it again.\n\
             node_id = {node}\ncluster_id = \"{}\"\ncluster_secret = \"{secret:016x}\"\n\
             data_directory = {}\nsimulated_cuts = {}\nsimulated_latency_ms = {}\n\
             store_memory_max = \"{}mb\"\nsentinel_address = \"{}\"\ncluster_address = \"{}\"\n",
            self.name,
            text(&directory.join("data")),
            text(&self.faults(node)),
            self.latency_ms,
            server::config::store_memory(self.nodes_count) >> 20,
            self.sentinel(node),
            self.cluster(node),
        );
        if let Some(count) = self.shard_count {
            config += &format!("shard_count = {count}\n");
        }
        if self.is_sloppy {
            config += "quorum = \"sloppy\"\n";
        }
        if self.is_tls {
            let certificate = |name: &str| text(&self.certificates().join(name));
            config += &format!(
                "tls_ca = {}\ntls_certificate = {}\ntls_key = {}\n",
                certificate("ca.pem"),
                certificate(&format!("n{node}.pem")),
                certificate(&format!("n{node}.key"))
            );
        }
        for member in self.nodes() {
            let (redis, peers, http) = (self.redis(member), self.peers(member), self.http(member));
            config += &format!(
                "\n[[members]]\nid = {member}\ndatacenter = \"{}\"\nrack = \"r{member}\"\n\
                 redis = \"{redis}\"\npeers = \"{peers}\"\nhttp = \"{http}\"\n",
                self.datacenter(member)
            );
        }
        config
    }
}

pub(super) fn create_directory(path: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))
}

fn write_file(path: &Path, text: &str) -> anyhow::Result<()> {
    // The configuration files contain the cluster secret.
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let written = options.open(path).and_then(|mut file| file.write_all(text.as_bytes()));
    written.with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use server::config::Settings;
    use tempfile::TempDir;

    use super::*;

    fn layout(root: &Path) -> Layout {
        Layout {
            name: NAME.into(),
            root: root.into(),
            nodes_count: 5,
            datacenters_count: 2,
            port: 7001,
            latency_ms: 80,
            is_tls: false,
            shard_count: Some(4),
            is_sloppy: false,
        }
    }

    #[test]
    fn generated_configurations_are_valid() {
        let root = TempDir::new().unwrap();
        let layout = layout(root.path());
        layout.write().unwrap();
        let config = Settings::from_file(&layout.directory(4).join("starling.toml"))
            .and_then(Settings::into_config)
            .unwrap();
        assert_eq!(config.members.len(), 5);
        assert_eq!(config.listen.redis.to_string(), "127.0.0.1:7004");
        assert_eq!(config.listen.peers.to_string(), "127.0.0.1:9004");
        assert_eq!(config.listen.http.unwrap().to_string(), "127.0.0.1:8004");
        assert_eq!(config.own().datacenter, "dc2");
        assert_eq!(config.simulated_latency_ms, 80);
        assert!(config.data.starts_with(root.path().join("n4")));
        let file = fs::metadata(layout.directory(4).join("starling.toml")).unwrap();
        assert_eq!(std::os::unix::fs::MetadataExt::mode(&file) & 0o077, 0, "it holds the secret");
    }

    #[test]
    fn datacenters_have_consecutive_nodes() {
        let layout = layout(Path::new("x"));
        let names: Vec<String> = layout.nodes().map(|node| layout.datacenter(node)).collect();
        assert_eq!(names, ["dc1", "dc1", "dc1", "dc2", "dc2"]);
    }

    #[test]
    fn groups_are_lists_of_nodes_and_datacenters() {
        let layout = layout(Path::new("x"));
        let show = |links: anyhow::Result<Links>| match links {
            Ok(links) => {
                assert!(links.iter().all(|(from, to)| links.contains(&(*to, *from))));
                let rising = links.iter().filter(|(from, to)| from < to);
                rising.map(|(from, to)| format!("{from}{to}")).collect::<Vec<_>>().join(" ")
            }
            Err(error) => error.to_string(),
        };
        let words = |text: &str| text.split(' ').map(String::from).collect::<Vec<_>>();
        for (groups, cut, partition) in [
            ("dc1 dc2", "14 15 24 25 34 35", "14 15 24 25 34 35"),
            ("1,n2 3", "13 23", "13 14 15 23 24 25 34 35"),
            ("dc1,1,4", "", "15 25 35 45"),
            ("dc1,dc2", "", "all nodes are in one group"),
            ("dc1 2", "node 2 is in two groups", "node 2 is in two groups"),
            ("1 dc3", "there is no datacenter `dc3`", "there is no datacenter `dc3`"),
            ("1, 6", "there is no node ``", "there is no node ``"),
        ] {
            let (between, apart) =
                (layout.links_between(&words(groups)), layout.links_of_partition(&words(groups)));
            for (found, expected) in [(between, cut), (apart, partition)] {
                let is_error = found.is_err();
                let found = show(found);
                assert!(found == expected || is_error && found.starts_with(expected), "{found}");
            }
        }
    }

    #[test]
    fn a_directory_keeps_its_topology() {
        let root = TempDir::new().unwrap();
        let first = layout(root.path());
        first.write().unwrap();
        assert_eq!(Layout::read(root.path()).unwrap(), Some(first.clone()));
        Layout { port: 7101, ..first.clone() }.write().unwrap();
        let error = Layout { nodes_count: 3, ..first }.write().unwrap_err().to_string();
        assert!(error.contains("--nodes 5 --dcs 2"), "{error}");
    }

    #[test]
    fn invalid_layouts_are_rejected() {
        let layout = layout(Path::new("x"));
        layout.check().unwrap();
        assert!(Layout { nodes_count: 0, ..layout.clone() }.check().is_err());
        assert!(Layout { datacenters_count: 6, ..layout.clone() }.check().is_err());
        assert!(Layout { port: 65_000, ..layout.clone() }.check().is_err());
        Layout { port: 60_531, ..layout }.check().unwrap();
    }
}
