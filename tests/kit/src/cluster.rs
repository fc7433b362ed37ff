//! Nodes as processes of `starling serve`, to be started, stopped and killed one by one.
//!
//! ```text
//! DIR/n1/        the data of node 1
//! DIR/n1.toml    its configuration
//! DIR/n1.log     what all its processes have logged
//! DIR/n1.out     what its last process has printed
//! ```

use std::fs;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::process::Process;
use crate::{Addresses, Client, poll, seconds};

/// Nodes and their directory. The logs are printed if it is dropped in a panic.
pub struct Cluster {
    binary: PathBuf,
    timeout: Duration,
    nodes: Vec<Node>,
    directory: TempDir,
    /// No node has been started yet.
    is_new: bool,
}

/// Where a node runs.
pub struct Member {
    /// The number of its datacenter.
    pub datacenter: usize,
    /// The number of its rack.
    pub rack: usize,
    /// Where it listens.
    pub addresses: Addresses,
    /// A command that the binary is handed to, and that becomes it, such as `ip netns exec NAME`.
    pub wrapper: Vec<String>,
}

struct Node {
    member: Member,
    binary: PathBuf,
    process: Option<Process>,
    /// It has left, or is lost for good.
    is_gone: bool,
}

impl Member {
    /// A node in the first datacenter, at free addresses.
    pub fn in_rack(rack: usize) -> Self {
        Self { datacenter: 1, rack, addresses: Addresses::free(), wrapper: Vec::new() }
    }
}

impl Cluster {
    /// A cluster without nodes. Each may take as long as `timeout` to start, stop or link up.
    pub fn new(binary: &Path, timeout: Duration) -> Self {
        let directory = TempDir::new().unwrap();
        Self { binary: binary.into(), timeout, nodes: Vec::new(), directory, is_new: true }
    }

    /// Adds a node that is neither configured nor started; returns its id.
    pub fn add(&mut self, member: Member) -> usize {
        self.nodes.push(Node {
            member,
            binary: self.binary.clone(),
            process: None,
            is_gone: false,
        });
        self.nodes.len()
    }

    /// Counts a node as a member no longer: it is not started, asked or waited for.
    pub fn forget(&mut self, id: usize) {
        self.nodes[id - 1].is_gone = true;
    }

    /// Changes a node's peer address from its next start, in its own configuration only.
    pub fn move_away(&mut self, id: usize) {
        let to = Addresses::free().peers;
        let from = std::mem::replace(&mut self.nodes[id - 1].member.addresses.peers, to);
        self.edit(id, &from.to_string(), &to.to_string());
    }

    /// Changes a node's program from its next start.
    pub fn install(&mut self, id: usize, binary: &Path) {
        self.nodes[id - 1].binary = binary.into();
    }

    /// Keeps the directory when the cluster is dropped.
    pub fn keep(&mut self) {
        self.directory.disable_cleanup(true);
    }

    /// Starts every member that is down, and waits until all are linked. If no node has run
    /// before, it also founds the cluster.
    pub fn start_all(&mut self) {
        let is_new = self.is_new;
        for id in self.members() {
            if self.nodes[id - 1].process.is_none() {
                self.start_node(id);
            }
        }
        self.wait_for_links();
        if is_new {
            self.found();
        }
    }

    /// Starts a node, without waiting for it.
    pub fn start_node(&mut self, id: usize) {
        self.start_node_with(id, &[]);
    }

    /// Starts a node with more arguments, without waiting for it.
    pub fn start_node_with(&mut self, id: usize, args: &[&str]) {
        assert!(self.nodes[id - 1].process.is_none(), "node {id} runs already");
        self.is_new = false;
        self.nodes[id - 1].process = Some(self.spawn(id, &self.file(id, "toml"), args));
    }

    /// Starts a node and waits for its ready line, which needs neither a password nor TLS.
    pub fn start_until_ready(&mut self, id: usize) {
        self.start_node(id);
        let output = || fs::read_to_string(self.file(id, "out")).unwrap();
        self.wait(id, "is ready", || output().starts_with("ready: ").then_some(()));
    }

    /// Starts a node and waits until it answers.
    pub fn start_until_answer(&mut self, id: usize, args: &[&str]) {
        self.try_start(id, args).unwrap_or_else(|log| panic!("node {id} does not start: {log}"));
    }

    /// Starts a node and waits until it answers.
    ///
    /// # Errors
    /// The node's log, if it exits or stays silent. It is down then.
    pub fn try_start(&mut self, id: usize, args: &[&str]) -> Result<(), String> {
        self.start_node_with(id, args);
        let has_answered = poll(self.timeout, || {
            if !self.is_running(id) {
                return Some(false);
            }
            let mut client = Client::with_timeout(self.redis(id), seconds(1)).ok()?;
            client.call(&["PING"]).is_ok().then_some(true)
        });
        if has_answered == Some(true) {
            return Ok(());
        }
        self.nodes[id - 1].process = None;
        Err(self.log(id))
    }

    /// Whether a node's process is still running; if it has exited, the node can be started again.
    pub fn is_running(&mut self, id: usize) -> bool {
        self.nodes[id - 1].process.take_if(Process::has_ended);
        self.nodes[id - 1].process.is_some()
    }

    /// Kills a node.
    pub fn kill(&mut self, id: usize) {
        drop(self.nodes[id - 1].process.take().expect("the node was started"));
    }

    /// Stops a node gracefully.
    pub fn stop(&mut self, id: usize) {
        self.stop_together(&[id]);
    }

    /// Stops every member gracefully.
    pub fn stop_all(&mut self) {
        self.stop_together(&self.members());
    }

    fn stop_together(&mut self, ids: &[usize]) {
        ids.iter().for_each(|id| self.signal(*id, Signal::TERM));
        for &id in ids {
            let mut process = self.nodes[id - 1].process.take().unwrap();
            let ended = process.wait(&format!("node {id} stops"), self.timeout);
            assert!(ended.success(), "node {id} exited with {ended}: {}", self.log(id));
        }
    }

    /// Writes a node's configuration: `lines`, its id and directory, and a list of members.
    pub fn configure(&self, id: usize, lines: &str, listed: RangeInclusive<usize>) {
        let entry = |id: usize| {
            let Member { datacenter, rack, addresses, .. } = &self.nodes[id - 1].member;
            let Addresses { redis, http, peers } = addresses;
            format!(
                "[[members]]\nid = {id}\ndatacenter = \"dc{datacenter}\"\nrack = \"r{rack}\"\n\
                 redis = \"{redis}\"\npeers = \"{peers}\"\nhttp = \"{http}\"\n"
            )
        };
        self.write_config(id, lines, &listed.map(entry).collect::<String>());
    }

    /// Writes a node's configuration with its addresses in place of a list of members.
    pub fn configure_alone(&self, id: usize, lines: &str) {
        let Addresses { redis, http, peers } = self.addresses_of(id);
        let addresses = format!(
            "redis_address = \"{redis}\"\nhttp_address = \"{http}\"\npeer_address = \"{peers}\"\n"
        );
        self.write_config(id, lines, &addresses);
    }

    fn write_config(&self, id: usize, lines: &str, end: &str) {
        let text = format!("{lines}\nnode_id = {id}\ndata_directory = {:?}\n{end}", self.data(id));
        fs::write(self.file(id, "toml"), text).unwrap();
    }

    /// Replaces text in the configuration of one node, which reads it when it starts next.
    pub fn edit(&self, id: usize, from: &str, to: &str) {
        let text = fs::read_to_string(self.file(id, "toml")).unwrap();
        assert!(text.contains(from), "{text}");
        fs::write(self.file(id, "toml"), text.replace(from, to)).unwrap();
    }

    /// Runs a second process beside a node's, until it exits; returns the log beside `config`.
    pub fn run_beside(&self, id: usize, config: &Path) -> (ExitStatus, String) {
        let ended = self.spawn(id, config, &[]).wait("the second process exits", self.timeout);
        (ended, fs::read_to_string(config.with_extension("log")).unwrap())
    }

    fn spawn(&self, id: usize, config: &Path, args: &[&str]) -> Process {
        let wrapper = self.nodes[id - 1].member.wrapper.iter().map(Path::new);
        let mut words = wrapper.chain([self.nodes[id - 1].binary.as_path()]);
        let mut command = crate::command(words.next().unwrap());
        command.args(words).args(["serve", "--config"]).arg(config).args(args);
        // Not in the file, which an old release must be able to read.
        if config == self.file(id, "toml") {
            command.env("STARLING_SENTINEL_ADDRESS", self.addresses_of(id).sentinel().to_string());
            command.env("STARLING_CLUSTER_ADDRESS", self.addresses_of(id).cluster().to_string());
        }
        let log = fs::File::options().create(true).append(true).open(config.with_extension("log"));
        let output = fs::File::create(config.with_extension("out"));
        Process(command.stdout(output.unwrap()).stderr(log.unwrap()).spawn().unwrap())
    }

    /// Sends a signal to a node.
    pub fn signal(&self, id: usize, signal: Signal) {
        self.process(id).signal(signal);
    }

    /// Removes the directory of a node that does not run.
    pub fn lose_directory(&self, id: usize) {
        fs::remove_dir_all(self.data(id)).unwrap();
    }

    /// Copies the directory of a node that does not run, in place of an earlier copy; returns it.
    pub fn save_directory(&self, id: usize) -> PathBuf {
        let saved = self.file(id, "saved");
        replace_directory(&saved, &self.data(id));
        saved
    }

    /// Replaces the directory of a node that does not run by the copy of node `saved`.
    pub fn restore_directory(&self, id: usize, saved: usize) {
        replace_directory(&self.data(id), &self.file(saved, "saved"));
    }

    /// Founds the cluster, as `starling init` does, and waits until every member knows of it.
    pub fn found(&self) {
        for id in self.members() {
            self.wait(id, "is founded", || {
                let mut client = Client::with_timeout(self.redis(id), seconds(2)).ok()?;
                let reply = client.call(&["STARLING", "NODE", "INIT"]).ok()?;
                // An old release that lacks the command founds by itself.
                if reply.as_bytes()?.starts_with(b"ERR unknown subcommand") {
                    return Some(());
                }
                let answer: Value = serde_json::from_slice(reply.as_bytes()?).ok()?;
                (answer["is_complete"] == true).then_some(())
            });
        }
    }

    /// Waits until every member is linked to every other, and knows of no stranger.
    pub fn wait_for_links(&self) {
        self.wait_for_peers("is linked to all others", |_| true);
    }

    /// Waits for the same, and until `holds` for each peer in each member's status.
    pub fn wait_for_peers(&self, what: &str, holds: impl Fn(&Value) -> bool) {
        let members = self.members();
        for &id in &members {
            self.wait(id, what, || {
                let status = self.status(id)?;
                let peers = status["peers"].as_array()?;
                let up_count = peers.iter().filter(|peer| peer["link"] == "up").count();
                let is_linked = up_count + 1 >= members.len() && peers.len() < self.nodes.len();
                (is_linked && peers.iter().all(&holds)).then_some(())
            });
        }
    }

    /// Waits until a node has logged a text.
    #[track_caller]
    pub fn wait_for_log(&self, id: usize, text: &str) {
        self.wait(id, &format!("logs {text:?}"), || self.log(id).contains(text).then_some(()));
    }

    #[track_caller]
    fn wait<T>(&self, id: usize, what: &str, probe: impl FnMut() -> Option<T>) -> T {
        let Some(found) = poll(self.timeout, probe) else {
            panic!("timed out after {:?}: node {id} {what}: {}", self.timeout, self.log(id));
        };
        found
    }

    /// Connects to a node, as soon as it listens.
    pub fn client(&self, id: usize) -> Client {
        self.wait(id, "listens", || Client::connect(self.redis(id)).ok())
    }

    /// Connects to a node's Sentinel port.
    pub fn sentinel_client(&self, id: usize) -> Client {
        self.wait(id, "listens", || Client::connect(self.addresses_of(id).sentinel()).ok())
    }

    /// Connects to a node's cluster port.
    pub fn cluster_client(&self, id: usize) -> Client {
        self.wait(id, "listens", || Client::connect(self.addresses_of(id).cluster()).ok())
    }

    /// A node's status, if it answers.
    pub fn status(&self, id: usize) -> Option<Value> {
        Client::with_timeout(self.redis(id), seconds(2)).ok()?.status().ok()
    }

    /// The resident memory of a node, in bytes.
    pub fn memory(&self, id: usize) -> usize {
        self.process(id).memory("VmRSS:")
    }

    /// The most memory that a node has had since it started, in bytes.
    pub fn peak_memory(&self, id: usize) -> usize {
        self.process(id).memory("VmHWM:")
    }

    fn process(&self, id: usize) -> &Process {
        self.nodes[id - 1].process.as_ref().expect("the node was started")
    }

    /// A command of the binary that the cluster was made with.
    pub fn starling(&self) -> Command {
        crate::command(&self.binary)
    }

    /// How many nodes were ever added.
    pub fn nodes_count(&self) -> usize {
        self.nodes.len()
    }

    /// The ids of the nodes that are not forgotten.
    pub fn members(&self) -> Vec<usize> {
        (1..=self.nodes.len()).filter(|id| !self.nodes[id - 1].is_gone).collect()
    }

    /// The Redis addresses of the members.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.members().into_iter().map(|id| self.redis(id)).collect()
    }

    /// All addresses of a node.
    pub fn addresses_of(&self, id: usize) -> Addresses {
        self.nodes[id - 1].member.addresses
    }

    /// A node's Redis address.
    pub fn redis(&self, id: usize) -> SocketAddr {
        self.addresses_of(id).redis
    }

    /// A node's HTTP address.
    pub fn http(&self, id: usize) -> SocketAddr {
        self.addresses_of(id).http
    }

    /// What a node has logged so far.
    pub fn log(&self, id: usize) -> String {
        fs::read_to_string(self.file(id, "log")).unwrap_or_default()
    }

    /// A node's data directory.
    pub fn data(&self, id: usize) -> PathBuf {
        self.directory.path().join(format!("n{id}"))
    }

    /// A file beside a node's data directory.
    pub fn file(&self, id: usize, extension: &str) -> PathBuf {
        self.data(id).with_extension(extension)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            (1..=self.nodes.len()).for_each(|id| eprintln!("-- node {id}\n{}", self.log(id)));
        }
    }
}

fn replace_directory(directory: &Path, source: &Path) {
    if directory.exists() {
        fs::remove_dir_all(directory).unwrap();
    }
    assert!(Command::new("cp").arg("-r").args([source, directory]).status().unwrap().success());
}
