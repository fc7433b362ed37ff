//! The cluster of a guided scene.
//!
//! A scene breaks links, kills nodes and needs settings of its own. So it gets a second cluster,
//! which is removed afterwards, and the user's cluster is never touched.

use std::fs;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, ensure};
use serde::Deserialize;

use super::LocalCluster;
use super::layout::Layout;
use super::supervisor::{Supervisor, check_free};
use crate::clock;

/// A scene that no page has asked after for this long is abandoned. A hidden page asks once a
/// minute.
const ABANDONED_AFTER: Duration = Duration::from_secs(150);

/// How far above the user's ports those of a scene may be.
const PORT_OFFSETS: [u16; 5] = [100, 200, 300, 400, 500];

/// The name of the cluster, and of its directory.
const NAME: &str = "scene";

const NODES_COUNT_MAX: u16 = 12;

/// The cluster that a scene asks for.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Stage {
    nodes: u16,
    dcs: u16,
    shards: Option<u16>,
    #[serde(default)]
    sloppy: bool,
}

/// A scene's running cluster. Dropping it removes the cluster.
#[derive(Debug)]
pub(super) struct Scene {
    /// Tells it from the scene of another page.
    pub(super) id: String,
    pub(super) cluster: LocalCluster,
    pub(super) used_at: Instant,
}

impl Scene {
    /// Starts the cluster beside the user's, and waits until it is ready.
    pub(super) fn begin(beside: &Layout, stage: &Stage) -> anyhow::Result<Self> {
        ensure!(stage.nodes <= NODES_COUNT_MAX, "a scene has at most 12 nodes");
        let layout_at = |port| Layout {
            name: NAME.into(),
            root: beside.root.join(NAME),
            nodes_count: stage.nodes,
            datacenters_count: stage.dcs,
            port,
            latency_ms: 0,
            is_tls: false,
            shard_count: stage.shards,
            is_sloppy: stage.sloppy,
        };
        layout_at(beside.port).check()?;
        let is_free = |layout: &Layout| {
            let mut addresses = layout.nodes().flat_map(|node| layout.addresses(node));
            layout.check().is_ok() && addresses.all(|address| check_free(address).is_ok())
        };
        let mut layouts = PORT_OFFSETS.map(|offset| layout_at(beside.port + offset)).into_iter();
        let layout = layouts.find(is_free).context("no ports are free for the scene's nodes")?;
        let root = layout.root.display();
        ensure!(!layout.root.exists(), "{root} is in the way, and is not a scene's cluster");
        let scene = Self {
            id: format!("scene-{}", clock::date()),
            cluster: LocalCluster { layout: layout.clone() },
            used_at: clock::now(),
        };
        let (sender, started) = mpsc::channel();
        clock::spawn(move || {
            let ran = Supervisor::run_to_end(layout, None, |_| Ok(sender.send(Ok(()))?));
            // Nobody listens any more if it has been ready.
            let _ = sender.send(ran.and(Err(anyhow!("the cluster is stopping"))));
        });
        started.recv()?.context("the scene's cluster did not start")?;
        Ok(scene)
    }

    pub(super) fn is_abandoned(&self) -> bool {
        clock::now() > self.used_at + ABANDONED_AFTER
    }
}

/// Removes the scene's cluster that a killed supervisor has left.
pub(super) fn remove_leftover(beside: &Layout) {
    let root = beside.root.join(NAME);
    if matches!(Layout::read(&root), Ok(Some(layout)) if layout.name == NAME) {
        // If it stays, the next scene says so.
        let _ = fs::remove_dir_all(root);
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        // Each of these fails if it has happened already. The data is not worth a handover.
        for node in self.cluster.layout.nodes() {
            let _ = self.cluster.request(&format!("kill {node}"));
        }
        let _ = self.cluster.stop();
        let _ = fs::remove_dir_all(&self.cluster.layout.root);
    }
}
