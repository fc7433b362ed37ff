//! Nodes as processes of their own, each with a configuration file on free loopback ports.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::client::Client;
use crate::waiting::until;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) fn starling() -> Command {
    Command::new(env!("CARGO_BIN_EXE_starling"))
}

/// Three nodes in one datacenter; whatever runs is killed when this is dropped.
pub(crate) struct Cluster {
    directory: TempDir,
    nodes: Vec<Node>,
}

struct Node {
    redis: SocketAddr,
    peers: SocketAddr,
    http: SocketAddr,
    config: PathBuf,
    child: Option<Child>,
}

impl Cluster {
    /// Writes the configurations and starts every node.
    pub(crate) fn start() -> Self {
        Self::start_with("")
    }

    /// The same with more lines at the front of each configuration.
    pub(crate) fn start_with(lines: &str) -> Self {
        let mut cluster = Self { directory: TempDir::new().unwrap(), nodes: Vec::new() };
        cluster.add(lines, &free_addresses());
        cluster.start_all();
        cluster
    }

    /// Configures more nodes, which list only each other as members.
    fn add(&mut self, lines: &str, addresses: &[[SocketAddr; 3]]) {
        let nodes = (self.nodes.len() + 1..).zip(addresses);
        let member = |(id, [redis, peers, http]): (usize, &[SocketAddr; 3])| {
            format!(
                "[[members]]\nid = {id}\ndatacenter = \"dc1\"\nrack = \"r{id}\"\n\
                 redis = \"{redis}\"\npeers = \"{peers}\"\nhttp = \"{http}\"\n"
            )
        };
        let members: String = nodes.clone().map(member).collect();
        for (id, &[redis, peers, http]) in nodes {
            let data = self.directory.path().join(format!("n{id}"));
            let config = data.with_extension("toml");
            let text = format!(
                "{lines}\nnode_id = {id}\ncluster_secret = \"s\"\nexchange_interval_ms = 100\n\
                 data_directory = {data:?}\n{members}"
            );
            fs::write(&config, text).unwrap();
            self.nodes.push(Node { redis, peers, http, config, child: None });
        }
    }

    /// Adds lines at the front of each configuration; nodes read them when they start next.
    pub(crate) fn reconfigure(&self, lines: &str) {
        for node in &self.nodes {
            let text = fs::read_to_string(&node.config).unwrap();
            fs::write(&node.config, format!("{lines}\n{text}")).unwrap();
        }
    }

    /// Replaces text in the configuration of one node, which reads it when it starts next.
    pub(crate) fn edit(&self, id: usize, from: &str, to: &str) {
        let path = &self.nodes[id - 1].config;
        let text = fs::read_to_string(path).unwrap();
        assert!(text.contains(from), "{text}");
        fs::write(path, text.replace(from, to)).unwrap();
    }

    /// Changes a node's peer address from its next start, in its own configuration only.
    pub(crate) fn move_away(&mut self, id: usize) {
        let [_, to, _] = free_addresses()[0];
        let from = std::mem::replace(&mut self.nodes[id - 1].peers, to);
        self.edit(id, &from.to_string(), &to.to_string());
    }

    /// Waits until a node has logged a text.
    #[track_caller]
    pub(crate) fn wait_for_log(&self, id: usize, text: &str) {
        let path = self.directory.path().join(format!("n{id}.log"));
        until(&format!("node {id} logs {text:?}"), TIMEOUT, || {
            fs::read_to_string(&path).ok().filter(|log| log.contains(text))
        });
    }

    pub(crate) fn start_all(&mut self) {
        for id in 1..=3 {
            self.start_node(id);
        }
        self.wait_for_links();
    }

    pub(crate) fn start_node(&mut self, id: usize) {
        self.start_node_with(id, &[]);
    }

    /// Starts a node with more arguments.
    pub(crate) fn start_node_with(&mut self, id: usize, args: &[&str]) {
        let log = self.directory.path().join(format!("n{id}.log"));
        let log = fs::File::options().create(true).append(true).open(log).unwrap();
        let node = &mut self.nodes[id - 1];
        assert!(node.child.is_none(), "node {id} runs already");
        let child = starling()
            .args(["serve", "--config"])
            .arg(&node.config)
            .args(args)
            .stdout(Stdio::null())
            .stderr(log)
            .spawn();
        node.child = Some(child.unwrap());
    }

    /// Starts a node that joins the cluster of node 1, with more arguments; returns its id.
    pub(crate) fn join(&mut self, lines: &str, args: &[&str]) -> usize {
        self.add(lines, &free_addresses()[..1]);
        let (id, first) = (self.nodes.len(), self.nodes[0].redis.to_string());
        self.start_node_with(id, &[&["--join", &first], args].concat());
        id
    }

    /// Removes the directory of a node that does not run.
    pub(crate) fn lose_directory(&self, id: usize) {
        fs::remove_dir_all(self.directory.path().join(format!("n{id}"))).unwrap();
    }

    /// Copies the directory of a node that does not run.
    pub(crate) fn save_directory(&self, id: usize) {
        self.copy_directory(&format!("n{id}"), &format!("n{id}-saved"));
    }

    /// Restores a directory from its copy.
    pub(crate) fn restore_directory(&self, id: usize) {
        self.lose_directory(id);
        self.copy_directory(&format!("n{id}-saved"), &format!("n{id}"));
    }

    fn copy_directory(&self, from: &str, to: &str) {
        let [from, to] = [from, to].map(|name| self.directory.path().join(name));
        let copied = Command::new("cp").arg("-r").args([from, to]).status();
        assert!(copied.unwrap().success());
    }

    /// Starts a copy of a node's directory at other addresses while the node runs; returns its
    /// output when it exits.
    pub(crate) fn run_copy(&mut self, id: usize) -> String {
        self.stop(id);
        let [data, copy] =
            ["", "-saved"].map(|end| self.directory.path().join(format!("n{id}{end}")));
        self.save_directory(id);
        self.start_node(id);
        self.wait_for_links();
        let node = &self.nodes[id - 1];
        let mut text = fs::read_to_string(&node.config).unwrap();
        text = text.replace(&format!("{data:?}"), &format!("{copy:?}"));
        let [redis, peers, http] = free_addresses()[0];
        for (from, to) in [(node.redis, redis), (node.peers, peers), (node.http, http)] {
            text = text.replace(&from.to_string(), &to.to_string());
        }
        let id = self.nodes.len() + 1;
        let config = self.directory.path().join(format!("n{id}.toml"));
        fs::write(&config, text).unwrap();
        self.nodes.push(Node { redis, peers, http, config, child: None });
        self.start_node(id);
        let child = self.nodes[id - 1].child.as_mut().unwrap();
        let ended = until("a copy ends", TIMEOUT, || child.try_wait().unwrap());
        self.nodes.pop();
        assert!(!ended.success(), "{ended}");
        fs::read_to_string(self.directory.path().join(format!("n{id}.log"))).unwrap()
    }

    /// Kills a node.
    pub(crate) fn kill(&mut self, id: usize) {
        let mut child = self.nodes[id - 1].child.take().unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// Stops every node gracefully.
    pub(crate) fn stop_all(&mut self) {
        self.nodes.iter().for_each(Node::ask_to_stop);
        self.nodes.iter_mut().for_each(Node::wait);
    }

    /// Stops one node gracefully.
    pub(crate) fn stop(&mut self, id: usize) {
        self.nodes[id - 1].ask_to_stop();
        self.nodes[id - 1].wait();
    }

    /// The most memory that a node has had since it started, in bytes.
    pub(crate) fn peak_memory(&self, id: usize) -> usize {
        let process = self.nodes[id - 1].child.as_ref().unwrap().id().to_string();
        let Ok(status) = fs::read_to_string(format!("/proc/{process}/status")) else {
            // Without `/proc`, what it has now is the best that can be had.
            let output = Command::new("ps").args(["-o", "rss=", "-p", &process]).output().unwrap();
            return String::from_utf8(output.stdout).unwrap().trim().parse::<usize>().unwrap()
                << 10;
        };
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
        line.trim().trim_end_matches(" kB").parse::<usize>().unwrap() << 10
    }

    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.redis).collect()
    }

    pub(crate) fn http(&self, id: usize) -> SocketAddr {
        self.nodes[id - 1].http
    }

    pub(crate) fn peers(&self, id: usize) -> SocketAddr {
        self.nodes[id - 1].peers
    }

    pub(crate) fn client(&self, id: usize) -> Client {
        let address = self.nodes[id - 1].redis;
        until("a node answers", TIMEOUT, || Client::connect(address).ok())
    }

    pub(crate) fn wait_for_links(&self) {
        for id in 1..=3 {
            until("every link is up", TIMEOUT, || self.has_all_links(id).then_some(()));
        }
    }

    fn has_all_links(&self, id: usize) -> bool {
        let Ok(reply) = self.client(id).call(&["STARLING", "STATUS"]) else { return false };
        let status: Value = serde_json::from_slice(reply.as_bytes().unwrap()).unwrap();
        let peers = status["peers"].as_array().unwrap();
        peers.len() == 2 && peers.iter().all(|peer| peer["link"] == "up")
    }
}

impl Node {
    fn ask_to_stop(&self) {
        kill_process(Pid::from_child(self.child.as_ref().unwrap()), Signal::TERM).unwrap();
    }

    fn wait(&mut self) {
        let mut child = self.child.take().unwrap();
        let ended = until("a node stops", TIMEOUT, || child.try_wait().unwrap());
        assert!(ended.success(), "{ended}");
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in self.nodes.iter_mut().filter_map(|node| node.child.as_mut()) {
            // It may already have exited, if the test failed.
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            for id in 1..=self.nodes.len() {
                let log = self.directory.path().join(format!("n{id}.log"));
                println!("-- log of node {id}\n{}", fs::read_to_string(log).unwrap_or_default());
            }
        }
    }
}

/// Unused addresses. They lie below the ephemeral port range, so a node that is started again finds
/// its own still free.
pub(crate) fn free_addresses() -> Vec<[SocketAddr; 3]> {
    static TAKEN_COUNT: AtomicU32 = AtomicU32::new(0);
    let next = || loop {
        let number = std::process::id() + TAKEN_COUNT.fetch_add(1, Ordering::Relaxed);
        let port = 10_000 + u16::try_from(number % 10_000).unwrap();
        if let Ok(listener) = TcpListener::bind(("127.0.0.1", port)) {
            return listener.local_addr().unwrap();
        }
    };
    (0..3).map(|_| [next(), next(), next()]).collect()
}
