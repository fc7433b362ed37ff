//! A cluster that `starling up` runs, and what another terminal can do to it.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::ports::free_port;
use crate::process::Process;
use crate::{Client, TIMEOUT, until};

const NODES_COUNT_MAX: u16 = 8;

/// A running `starling up`. When it is dropped, its nodes notice that they have lost their parent.
pub struct Up {
    binary: PathBuf,
    process: Process,
    ready: Value,
    directory: TempDir,
}

impl Up {
    /// Starts a cluster and waits for its ready line.
    pub fn start(binary: &Path, flags: &[&str]) -> Self {
        let (directory, port) = (TempDir::new().unwrap(), free_port(NODES_COUNT_MAX).to_string());
        let mut command = crate::command(binary);
        command.args(["up", "--json", "--port", &port, "--data"]).arg(directory.path()).args(flags);
        let mut process =
            Process(command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap());
        let mut line = String::new();
        BufReader::new(process.0.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let ready: Value = serde_json::from_str(&line).expect("the cluster starts");
        assert_eq!(ready["ready"], true);
        Self { binary: binary.into(), process, ready, directory }
    }

    /// Stops the cluster as Ctrl-C does, and checks that no node is left.
    pub fn stop(mut self) {
        self.process.signal(Signal::INT);
        let ended = self.process.wait("the cluster stops", TIMEOUT);
        assert!(ended.success(), "{ended}");
        for (node, address) in (1..).zip(self.addresses()) {
            let path = self.directory().join(format!("n{node}/pid"));
            assert!(!path.exists(), "node {node} is still running");
            until("its port is free", TIMEOUT, || Client::connect(address).err());
        }
    }

    /// Runs `starling up VERB ...`, which must succeed.
    #[track_caller]
    pub fn order(&self, words: &[&str]) {
        let output = self.ask(words);
        assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Runs `starling up VERB ...`.
    pub fn ask(&self, words: &[&str]) -> Output {
        self.starling().arg("up").args(words).arg("--data").arg(self.directory()).output().unwrap()
    }

    /// A command of the binary that runs this cluster.
    pub fn starling(&self) -> Command {
        crate::command(&self.binary)
    }

    /// Connects to a node.
    pub fn client(&self, node: usize) -> Client {
        Client::connect(self.redis(node)).unwrap()
    }

    /// The Redis addresses of all nodes.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        (1..=self.ready["redis"].as_array().unwrap().len()).map(|node| self.redis(node)).collect()
    }

    /// A node's Redis address.
    pub fn redis(&self, node: usize) -> SocketAddr {
        self.ready["redis"][node - 1].as_str().unwrap().parse().unwrap()
    }

    /// A node's HTTP address.
    pub fn http(&self, node: usize) -> SocketAddr {
        self.ready["http"][node - 1].as_str().unwrap().parse().unwrap()
    }

    /// The playground's address.
    pub fn playground(&self) -> SocketAddr {
        let url = self.ready["playground"].as_str().unwrap();
        url.trim_prefix("http://").trim_suffix('/').parse().unwrap()
    }

    /// The directory that `--data` names.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }
}
