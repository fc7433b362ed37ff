//! The faults that a local cluster simulates, and the files that tell its nodes of them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use server::simulated::{self, Layer, LinkSpeed, loss_line, losses_path};

use super::layout::{Layout, Links};

#[derive(Debug, Default)]
pub(super) struct Faults {
    pub(super) cuts: Links,
    pub(super) speeds: BTreeMap<(u16, u16), LinkSpeed>,
    pub(super) paused: BTreeSet<Layer>,
}

impl Faults {
    /// Tells each node of its part.
    pub(super) fn write(&self, layout: &Layout) -> anyhow::Result<()> {
        for node in layout.nodes() {
            let cuts = self.cuts.iter().filter(|(from, _)| *from == node);
            let speeds = self.speeds.iter().filter(|((from, _), _)| *from == node);
            let own = simulated::Faults {
                cut: cuts.map(|(_, to)| u32::from(*to)).collect(),
                slow: speeds.map(|((_, to), speed)| (u32::from(*to), *speed)).collect(),
                paused: self.paused.iter().copied().collect(),
            };
            replace(&layout.faults(node), &own.to_string())?;
        }
        Ok(())
    }

    pub(super) fn describe(&self) -> Value {
        let speed = |(link, speed): (_, &LinkSpeed)| {
            let LinkSpeed { latency_ms, bytes_per_second } = speed;
            json!({ "link": link, "latency_ms": latency_ms, "bytes_per_second": bytes_per_second })
        };
        json!({
            "cuts": self.cuts,
            "speeds": Vec::from_iter(self.speeds.iter().map(speed)),
            "paused": Vec::from_iter(self.paused.iter().map(|layer| layer.name())),
        })
    }
}

/// Has a node drop the rows of some keys, which are percent-encoded.
pub(super) fn lose(
    layout: &Layout,
    node: u16,
    keyspace: &str,
    keys: &[&str],
) -> anyhow::Result<()> {
    let named = api::parse_keyspace(keyspace.as_bytes());
    let keyspace = named.with_context(|| format!("there is no keyspace `{keyspace}`"))?;
    let lines =
        keys.iter().map(|key| Some(loss_line(keyspace, &http::percent::decode(key.as_bytes())?)));
    let text: String = lines.collect::<Option<_>>().context("a key is not percent-encoded")?;
    let path = losses_path(&layout.faults(node));
    ensure!(!path.exists(), "node {node} has not lost the last rows yet");
    replace(&path, &text)
}

/// Renames the file into place: a node that read an empty one would restore its links.
fn replace(path: &Path, text: &str) -> anyhow::Result<()> {
    fs::write(path.with_extension("new"), text)?;
    Ok(fs::rename(path.with_extension("new"), path)?)
}
