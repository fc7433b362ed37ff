//! A cluster of node processes, with operations to start, stop, kill and partition them.
//!
//! Dropping the cluster kills its processes and deletes its directory.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::client::Client;
use crate::clock::{seconds, until};
use crate::world::{Clocks, Disk, Hosts, World};

/// How long a node may take to start, stop or link up.
const TIMEOUT: Duration = Duration::from_secs(20);

/// How long shards may take to move.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(120);

/// The replication lag that still counts as caught up, in milliseconds.
const LAG_MS_MAX: u64 = 1_000;

/// The topology and settings of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shape {
    pub(crate) nodes: usize,
    pub(crate) datacenters: usize,
    /// Nodes of one machine share a rack, so that no machine holds two replicas of a shard.
    pub(crate) nodes_per_machine: usize,
    pub(crate) world: World,
    /// Extra lines for every node's configuration.
    pub(crate) settings: &'static str,
}

impl Shape {
    pub(crate) const THREE: Self =
        Self { nodes: 3, datacenters: 1, nodes_per_machine: 1, world: World::Plain, settings: "" };
    pub(crate) const TWO_BY_TWO: Self = Self { nodes: 4, datacenters: 2, ..Self::THREE };
}

pub(crate) struct Cluster {
    binary: PathBuf,
    nodes: Vec<Node>,
    shape: Shape,
    hosts: Option<Hosts>,
    clocks: Option<Clocks>,
    disks: Vec<Disk>,
    directory: TempDir,
}

struct Node {
    redis: SocketAddr,
    peers: SocketAddr,
    child: Option<Child>,
    /// It has left, or is permanently lost.
    is_gone: bool,
}

impl Cluster {
    /// Writes the configurations and starts every node; nodes count from 0.
    pub(crate) fn start(binary: &Path, shape: Shape) -> anyhow::Result<Self> {
        let directory = TempDir::new()?;
        let count = shape.nodes;
        let is = |world| shape.world == world;
        let hosts = is(World::Hosts).then(|| Hosts::make(count)).transpose()?;
        let clocks = is(World::Clocks).then(|| Clocks::new(directory.path(), count)).transpose()?;
        let (binary, nodes, disks) = (binary.into(), Vec::new(), Vec::new());
        let mut cluster = Self { binary, nodes, shape, hosts, clocks, disks, directory };
        for node in 0..count {
            cluster.add(node);
            if is(World::SmallDisks) {
                let disk = Disk::mount(&cluster.data(node))?;
                cluster.disks.push(disk);
            }
        }
        (0..count).try_for_each(|node| cluster.configure(node))?;
        cluster.start_all()?;
        Ok(cluster)
    }

    /// Allocates a node's addresses.
    fn add(&mut self, node: usize) {
        let [redis, peers] = match &self.hosts {
            Some(hosts) => [7001, 9001].map(|port| hosts.address(node, port)),
            None => free_addresses(),
        };
        self.nodes.push(Node { redis, peers, child: None, is_gone: false });
    }

    /// Writes a node's configuration, listing all nodes added so far as members.
    fn configure(&self, node: usize) -> anyhow::Result<()> {
        let (data, cuts) = (self.data(node), self.file(node, "cuts"));
        fs::write(&cuts, "")?;
        let mut text = format!(
            "node_id = {}\ncluster_secret = \"s\"\nflush = \"always\"\n\
             data_directory = {data:?}\nsimulated_cuts = {cuts:?}\n{}",
            node + 1,
            self.shape.settings,
        );
        if self.hosts.is_some() {
            text += "insecure = true\nauth = \"off\"\n";
        }
        for (at, Node { redis, peers, .. }) in self.nodes.iter().enumerate() {
            let place = at % self.shape.nodes;
            let datacenter = place * self.shape.datacenters / self.shape.nodes + 1;
            let rack = at / self.shape.nodes_per_machine;
            text += &format!(
                "[[members]]\nid = {}\ndatacenter = \"dc{datacenter}\"\nrack = \"r{rack}\"\n\
                 redis = \"{redis}\"\npeers = \"{peers}\"\n",
                at + 1,
            );
        }
        Ok(fs::write(self.file(node, "toml"), text)?)
    }

    /// Joins a new node, optionally replacing a lost one. Returns its index once it responds.
    pub(crate) fn join(&mut self, replaced: Option<usize>) -> anyhow::Result<usize> {
        let (node, contact) = (self.len(), self.members().next().context("a node is running")?);
        self.add(node);
        self.configure(node)?;
        let mut args = vec!["--join".to_owned(), self.nodes[contact].redis.to_string()];
        if let Some(replaced) = replaced {
            args.extend(["--replace".to_owned(), (replaced + 1).to_string()]);
            self.nodes[replaced].is_gone = true;
        }
        self.begin(node, &args)?;
        self.wait_for_answer(node)?;
        Ok(node)
    }

    /// Decommissions a node and stops it.
    pub(crate) fn leave(&mut self, node: usize) -> anyhow::Result<()> {
        let number = (node + 1).to_string();
        self.nodes[node].is_gone = true;
        let has_left = self.run_cli(&["node", "leave", &number, "--yes", "--wait"])?;
        ensure!(has_left, "node {node} does not leave: {}", self.log(node));
        self.stop(node)
    }

    /// Waits until no member is joining or leaving.
    pub(crate) fn wait_for_members(&self) -> anyhow::Result<()> {
        let is_over = || self.run_cli(&["node", "list"]).is_ok_and(|is_over| is_over).then_some(());
        until("membership is stable", MEMBERS_TIMEOUT, is_over)
    }

    /// Runs the CLI against a member; returns whether it succeeded.
    fn run_cli(&self, args: &[&str]) -> anyhow::Result<bool> {
        let contact = self.members().next().context("a node is running")?;
        let address = self.nodes[contact].redis.to_string();
        let mut command = Command::new(&self.binary);
        let output = command.args(args).args(["--node", &address]).output()?;
        Ok(output.status.success())
    }

    /// The indexes of the running members.
    fn members(&self) -> impl Iterator<Item = usize> + '_ {
        let is_member = |(_, node): &(usize, &Node)| !node.is_gone && node.child.is_some();
        self.nodes.iter().enumerate().filter(is_member).map(|(at, _)| at)
    }

    pub(crate) fn hosts(&self) -> &Hosts {
        self.hosts.as_ref().expect("the scenario asked for hosts")
    }

    pub(crate) fn clocks(&self) -> &Clocks {
        self.clocks.as_ref().expect("the scenario asked for clocks")
    }

    pub(crate) fn disk(&self, node: usize) -> &Disk {
        &self.disks[node]
    }

    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// The Redis addresses of the members.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().filter(|node| !node.is_gone).map(|node| node.redis).collect()
    }

    pub(crate) fn peer_address(&self, node: usize) -> SocketAddr {
        self.nodes[node].peers
    }

    /// Keeps the directory when the cluster is dropped.
    pub(crate) fn keep(&mut self) {
        self.directory.disable_cleanup(true);
    }

    /// The resident memory of a node's process, in bytes.
    pub(crate) fn memory(&self, node: usize) -> anyhow::Result<u64> {
        let child = self.nodes[node].child.as_ref().context("the node is down")?;
        let status = fs::read_to_string(format!("/proc/{}/status", child.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kilobytes = line.and_then(|line| line.trim().strip_suffix(" kB"));
        Ok(kilobytes.context("the system reports memory use")?.trim().parse::<u64>()? * 1024)
    }

    /// Starts every node that is down and waits until all are linked.
    pub(crate) fn start_all(&mut self) -> anyhow::Result<()> {
        for node in 0..self.len() {
            if self.nodes[node].child.is_none() && !self.nodes[node].is_gone {
                self.begin(node, &[])?;
            }
        }
        self.wait_for_links()
    }

    /// Starts a node and waits until it answers.
    pub(crate) fn start_one(&mut self, node: usize) -> anyhow::Result<()> {
        self.begin(node, &[])?;
        self.wait_for_answer(node)
    }

    fn wait_for_answer(&mut self, node: usize) -> anyhow::Result<()> {
        let what = format!("node {node} answers");
        let answered = until(&what, TIMEOUT, || {
            let Node { redis, child, .. } = &mut self.nodes[node];
            if child.as_mut()?.try_wait().ok()?.is_some() {
                return Some(false);
            }
            Client::connect(*redis, seconds(1)).ok()?.call(&["PING"]).is_ok().then_some(true)
        });
        let answered = answered.with_context(|| self.log(node))?;
        ensure!(answered, "node {node} does not start: {}", self.log(node));
        Ok(())
    }

    fn begin(&mut self, node: usize, args: &[String]) -> anyhow::Result<()> {
        assert!(self.nodes[node].child.is_none(), "node {node} is already running");
        self.nodes[node].child = Some(self.spawn(node, args)?);
        Ok(())
    }

    fn spawn(&self, node: usize, args: &[String]) -> anyhow::Result<Child> {
        let log = fs::File::options().create(true).append(true).open(self.file(node, "log"))?;
        let mut command = match &self.hosts {
            Some(hosts) => hosts.command(node, &self.binary),
            None => Command::new(&self.binary),
        };
        if let Some(clocks) = &self.clocks {
            clocks.preload(node, &mut command)?;
        }
        command.args(["serve", "--config"]).arg(self.file(node, "toml")).args(args);
        Ok(command.stdout(Stdio::null()).stderr(log).spawn()?)
    }

    /// Starts a second process over a node's directory; returns its exit status and the log.
    pub(crate) fn start_again(&self, node: usize) -> anyhow::Result<(ExitStatus, String)> {
        let mut child = self.spawn(node, &[])?;
        let ended = until("the second process exits", TIMEOUT, || child.try_wait().ok().flatten());
        let Ok(status) = ended else {
            child.kill()?;
            child.wait()?;
            bail!("a second process runs over the directory of node {node}");
        };
        Ok((status, self.log(node)))
    }

    /// Tries to start a node that is down; returns its log if that fails.
    pub(crate) fn try_start(&mut self, node: usize) -> anyhow::Result<Result<(), String>> {
        if self.start_one(node).is_ok() {
            return Ok(Ok(()));
        }
        self.kill(node)?;
        Ok(Err(self.log(node)))
    }

    /// Whether a node's process is still running; if it has exited, marks the node as down.
    pub(crate) fn is_running(&mut self, node: usize) -> anyhow::Result<bool> {
        let child = self.nodes[node].child.as_mut().context("the node is down")?;
        if child.try_wait()?.is_some() {
            self.nodes[node].child = None;
        }
        Ok(self.nodes[node].child.is_some())
    }

    /// Sends SIGKILL.
    pub(crate) fn kill(&mut self, node: usize) -> anyhow::Result<()> {
        let mut child = self.nodes[node].child.take().context("the node is down already")?;
        child.kill()?;
        child.wait()?;
        Ok(())
    }

    /// Shuts a node down gracefully.
    pub(crate) fn stop(&mut self, node: usize) -> anyhow::Result<()> {
        self.signal(node, Signal::TERM)?;
        let child = self.nodes[node].child.as_mut().context("the node is down already")?;
        let ended = until("a node stops", TIMEOUT, || child.try_wait().ok().flatten())?;
        self.nodes[node].child = None;
        ensure!(ended.success(), "node {node} exited with {ended}: {}", self.log(node));
        Ok(())
    }

    pub(crate) fn signal(&self, node: usize, signal: Signal) -> anyhow::Result<()> {
        let child = self.nodes[node].child.as_ref().context("the node is down")?;
        Ok(kill_process(Pid::from_child(child), signal)?)
    }

    /// Cuts the links between each node of one side and each of the other.
    pub(crate) fn cut(&self, left: &[usize], right: &[usize]) -> anyhow::Result<()> {
        for (side, others) in [(left, right), (right, left)] {
            for node in side {
                let names: Vec<String> = others.iter().map(|one| (one + 1).to_string()).collect();
                fs::write(self.file(*node, "cuts"), names.join("\n"))?;
            }
        }
        Ok(())
    }

    pub(crate) fn heal(&self) -> anyhow::Result<()> {
        for node in 0..self.len() {
            fs::write(self.file(node, "cuts"), "")?;
        }
        Ok(())
    }

    /// Waits until every node is linked to every other.
    pub(crate) fn wait_for_links(&self) -> anyhow::Result<()> {
        self.wait_for_each("is linked to all others", |peers| self.has_all_links(peers))
    }

    /// Waits until replication lag is at most `LAG_MS_MAX` everywhere, so that the next fault
    /// cannot destroy the only copy of an older write.
    pub(crate) fn wait_until_caught_up(&self) -> anyhow::Result<()> {
        let is_behind = |peer: &Value| {
            let is_late = peer["behind_ms"].as_u64().is_none_or(|ms| ms > LAG_MS_MAX);
            is_late && peer["writes_behind"] != 0
        };
        let is_caught_up =
            |peers: &[Value]| self.has_all_links(peers) && !peers.iter().any(is_behind);
        self.wait_for_each("has delivered its writes", is_caught_up)
    }

    /// Waits until the peer list in each member's status satisfies `holds`.
    fn wait_for_each(&self, what: &str, holds: impl Fn(&[Value]) -> bool) -> anyhow::Result<()> {
        for node in self.members() {
            let probe = || holds(self.status(node).ok()?["peers"].as_array()?).then_some(());
            until(&format!("node {node} {what}"), TIMEOUT, probe)
                .with_context(|| self.log(node))?;
        }
        Ok(())
    }

    fn has_all_links(&self, peers: &[Value]) -> bool {
        peers.iter().filter(|peer| peer["link"] == "up").count() + 1 >= self.members().count()
    }

    pub(crate) fn status(&self, node: usize) -> anyhow::Result<Value> {
        let mut client = Client::connect(self.nodes[node].redis, seconds(2))?;
        let reply = client.call(&["STARLING", "STATUS"])?;
        let text = reply.as_bytes().context("the status is a string")?;
        Ok(serde_json::from_slice(text)?)
    }

    /// A node's data directory.
    pub(crate) fn data(&self, node: usize) -> PathBuf {
        self.directory.path().join(format!("n{node}"))
    }

    /// Returns a scratch path, after deleting any directory there.
    pub(crate) fn scratch(&self, name: &str) -> anyhow::Result<PathBuf> {
        let place = self.directory.path().join(name);
        if place.exists() {
            fs::remove_dir_all(&place)?;
        }
        Ok(place)
    }

    /// What a node has logged so far.
    pub(crate) fn log(&self, node: usize) -> String {
        fs::read_to_string(self.file(node, "log")).unwrap_or_default()
    }

    /// A node's configuration, list of cut links, or log.
    fn file(&self, node: usize, extension: &str) -> PathBuf {
        self.data(node).with_extension(extension)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in self.nodes.iter_mut().filter_map(|node| node.child.as_mut()) {
            // This also kills a paused process. Errors for one that has exited are ignored.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Returns two free addresses. The ports are below the ephemeral range, so no outgoing connection
/// takes them while a node restarts.
fn free_addresses() -> [SocketAddr; 2] {
    static TAKEN_COUNT: AtomicU32 = AtomicU32::new(0);
    let next = || loop {
        let number = std::process::id() + TAKEN_COUNT.fetch_add(1, Ordering::Relaxed);
        let port = 10_000 + u16::try_from(number % 20_000).expect("it is below 20,000");
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        if TcpListener::bind(address).is_ok() {
            return address;
        }
    };
    [next(), next()]
}
