//! A running local cluster as other processes see it: the client of its control socket.

use std::io::{BufRead as _, BufReader, ErrorKind, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use http::documents::cluster::Peer;
use serde_json::Value;
use server::simulated::losses_path;

use super::layout::Layout;
use super::process::{ProcessStatus, Processes};
use super::{absolute, process};
use crate::address::Endpoint;
use crate::clock::{now, sleep};
use crate::document::Document;

const TIMEOUT: Duration = Duration::from_secs(5);
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster that `starling up` runs in another process.
#[derive(Clone, Debug)]
pub(crate) struct LocalCluster {
    pub(super) layout: Layout,
}

impl LocalCluster {
    /// Finds the cluster that runs in a directory.
    pub(crate) fn open(data: &Path) -> anyhow::Result<Self> {
        let root = absolute(data)?;
        request(&root, "status")?;
        Ok(Self { layout: Layout::read(&root)?.context("the cluster's description is gone")? })
    }

    /// The endpoints of all nodes, in order of their ids.
    pub(crate) fn endpoints(&self) -> anyhow::Result<Vec<Endpoint>> {
        self.layout.nodes().map(|node| self.layout.endpoint(node)).collect()
    }

    /// Sends a request to the supervisor, such as `kill 1`, `pause 1`, `resume 1` or `heal`.
    pub(crate) fn request(&self, text: &str) -> anyhow::Result<Value> {
        request(&self.layout.root, text)
    }

    /// Cuts the links between a node and all others.
    pub(crate) fn cut_off(&self, node: u16) -> anyhow::Result<()> {
        let others = self.layout.nodes().filter(|other| *other != node);
        let others: Vec<String> = others.map(|other| other.to_string()).collect();
        if !others.is_empty() {
            self.request(&format!("cut {node} {}", others.join(",")))?;
        }
        Ok(())
    }

    /// Starts a node that is down, and waits until it answers.
    pub(crate) fn start(&self, name: &str) -> anyhow::Result<Value> {
        let answer = self.request(&format!("start {name}"))?;
        let node = self.layout.node(name)?;
        let deadline = now() + START_TIMEOUT;
        while self.layout.status(node).is_err() {
            let last_line =
                || process::Process::new(node, self.layout.directory(node)).last_log_line();
            ensure!(self.running()?.contains(&node), "node {node} exited: {}", last_line());
            ensure!(now() < deadline, "node {node} is running, but does not respond");
            sleep(process::POLL_INTERVAL);
        }
        Ok(answer)
    }

    /// Has a node drop the rows of some keys, and waits until it has.
    pub(super) fn lose(
        &self,
        name: &str,
        keyspace: &str,
        keys: &[String],
    ) -> anyhow::Result<Value> {
        let keys = Vec::from_iter(keys.iter().map(|key| http::percent::encode(key.as_bytes())));
        let answer = self.request(&format!("lose {name} {keyspace} {}", keys.join(" ")))?;
        let path = losses_path(&self.layout.faults(self.layout.node(name)?));
        let deadline = now() + TIMEOUT;
        while path.exists() {
            ensure!(now() < deadline, "writes are under way; the rows are lost after them");
            sleep(process::POLL_INTERVAL);
        }
        Ok(answer)
    }

    /// Stops the cluster, and waits until its nodes have ended.
    pub(super) fn stop(&self) -> anyhow::Result<Value> {
        let answer = self.request("stop")?;
        let deadline = now() + START_TIMEOUT;
        while self.layout.control().exists() {
            ensure!(now() < deadline, "the cluster has not stopped");
            sleep(process::POLL_INTERVAL);
        }
        Ok(answer)
    }

    /// Waits until `is_settled` holds for each link between running nodes, and the status of its
    /// far end. A timeout is not an error: under load, some writes are always in flight.
    pub(super) fn wait_for_peers(
        &self,
        is_settled: impl Fn((u16, u16), &Peer) -> bool,
    ) -> anyhow::Result<()> {
        let running = self.running()?;
        let deadline = now() + TIMEOUT;
        let is_node_settled = |node: &u16| {
            let Ok(status) = self.layout.status(*node) else { return false };
            let other = |peer: &Peer| running.iter().find(|it| peer.node == u32::from(**it));
            let mut peers = status.peers.iter().filter_map(|peer| Some((*other(peer)?, peer)));
            peers.all(|(other, peer)| is_settled((*node, other), peer))
        };
        while !running.iter().all(is_node_settled) && now() < deadline {
            sleep(process::POLL_INTERVAL);
        }
        Ok(())
    }

    pub(super) fn running(&self) -> anyhow::Result<Vec<u16>> {
        let nodes = self.processes()?.typed.nodes.into_iter();
        Ok(nodes.filter(ProcessStatus::is_running).map(|it| it.node).collect())
    }

    pub(super) fn processes(&self) -> anyhow::Result<Document<Processes>> {
        Document::of(self.request("status")?)
    }
}

/// Sends one request to the running cluster in `root` and returns its answer.
fn request(root: &Path, text: &str) -> anyhow::Result<Value> {
    let no_cluster = format!("no cluster is running in {}", root.display());
    let mut stream = match UnixStream::connect(root.join("control")) {
        // "No such file" would sound as if the data were gone.
        Err(error) if error.kind() == ErrorKind::NotFound => bail!(no_cluster),
        connected => connected.context(no_cluster)?,
    };
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(format!("{text}\n").as_bytes())?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).context("the cluster does not answer")?;
    let answer: Value = serde_json::from_str(&line).context("unexpected reply from the cluster")?;
    match answer["error"].as_str() {
        Some(error) => bail!("{error}"),
        None => Ok(answer),
    }
}
