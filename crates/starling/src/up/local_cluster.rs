//! Lets other subcommands inject faults into a running local cluster.

use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::{absolute, control, layout::Layout};
use crate::address::Endpoint;

/// A cluster that `starling up` runs in another process.
#[derive(Debug)]
pub(crate) struct LocalCluster {
    root: PathBuf,
    layout: Layout,
}

impl LocalCluster {
    /// Finds the cluster that runs in a directory.
    pub(crate) fn open(data: &Path) -> anyhow::Result<Self> {
        let root = absolute(data)?;
        control::request(&root, "status")?;
        let layout = Layout::read(&root)?.context("the cluster's description is gone")?;
        Ok(Self { root, layout })
    }

    /// The endpoints of all nodes, in order of their ids.
    pub(crate) fn endpoints(&self) -> anyhow::Result<Vec<Endpoint>> {
        self.layout.nodes().map(|node| self.layout.endpoint(node)).collect()
    }

    /// Cuts the links between a node and all others.
    pub(crate) fn cut_off(&self, node: u16) -> anyhow::Result<()> {
        let others = self.layout.nodes().filter(|other| *other != node);
        others.into_iter().try_for_each(|other| self.request(&format!("cut {node} {other}")))
    }

    /// Restores all links.
    pub(crate) fn heal(&self) -> anyhow::Result<()> {
        self.request("heal")
    }

    /// Sends `SIGSTOP` to a node.
    pub(crate) fn pause(&self, node: u16) -> anyhow::Result<()> {
        self.request(&format!("pause {node}"))
    }

    /// Sends `SIGCONT` to a node.
    pub(crate) fn resume(&self, node: u16) -> anyhow::Result<()> {
        self.request(&format!("resume {node}"))
    }

    /// Sends `SIGKILL` to a node.
    pub(crate) fn kill(&self, node: u16) -> anyhow::Result<()> {
        self.request(&format!("kill {node}"))
    }

    /// Starts a node that is down, and waits until it answers.
    pub(crate) fn start(&self, node: u16) -> anyhow::Result<()> {
        self.request(&format!("start {node}"))?;
        control::wait_until_answering(&self.root, &node.to_string())
    }

    fn request(&self, text: &str) -> anyhow::Result<()> {
        control::request(&self.root, text).map(drop)
    }
}
