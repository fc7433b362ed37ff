//! The responses about one node: its health, its background work, and what it has measured.

use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Health {
    pub status: Verdict,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<Check>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Check {
    pub name: &'static str,
    pub status: Verdict,
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Pass,
    Warn,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Keyspaces {
    pub keyspaces: Vec<KeyspaceDefaults>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyspaceDefaults {
    #[cfg_attr(test, schemars(example = &"db0"))]
    pub name: String,
    /// The level of reads.
    pub read: &'static str,
    /// The level of writes.
    pub write: &'static str,
    /// How stale answers may be; null when there is no bound.
    pub max_staleness_ms: Option<u64>,
    /// Which replica executes commands.
    #[cfg_attr(test, schemars(extend("enum" = ["primary", "near"])))]
    pub order: &'static str,
    /// Which entries XREAD is given.
    pub streams: &'static str,
    /// The datacenter that runs its commands; null if each runs its own.
    pub home: Option<String>,
    /// What the others do while they cannot reach the home: `refuse` or `merge`.
    pub away: Option<&'static str>,
    /// Whether a majority there agrees on each command. The home may then be `all`.
    pub is_linearizable: bool,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Repairs {
    pub repairs: Vec<Repair>,
    /// Where the last Merkle comparison that found lost rows has found them.
    pub last_descent: Option<Descent>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Descent {
    pub shard: u16,
    /// The other replica.
    pub peer: u32,
    /// The first leaves that differed. Each hexadecimal digit names a child, from the root down.
    pub leaves: Vec<String>,
}

/// The progress and results of a repair.
#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Repair {
    pub id: u64,
    /// Which node repairs.
    pub node: u32,
    #[serde(flatten)]
    pub progress: Progress,
    /// Every comparison was made, and none left a difference.
    pub is_clean: bool,
    pub shards_total: u64,
    pub shards_done: u64,
    pub shards_per_second: f64,
    /// Shards whose rows did not match their digest.
    pub shards_damaged: u64,
    /// Shards that are out of service on this node, and were not compared.
    pub shards_unusable: u64,
    /// Comparisons that ended with equal rows.
    pub equal: u64,
    /// Comparisons that found lost rows.
    pub different: u64,
    /// Lost versions restored on this node.
    pub restored: u64,
    /// Versions offered to other owners.
    pub offered: u64,
    /// Comparisons that still differ.
    pub unrepaired: u64,
    /// Comparisons with owners that could not be reached.
    pub skipped: u64,
    /// Bytes of requests and responses.
    pub bytes: u64,
}

#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Progress {
    pub state: State,
    /// Milliseconds since 1970.
    pub began_ms: u64,
    pub ended_ms: Option<u64>,
    /// Estimated time to completion at the current rate.
    pub ends_in_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum State {
    Running,
    Done,
}

/// What is left of a damaged shard.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AcceptedLosses {
    pub shard: u16,
    pub versions_left: u64,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Tasks {
    /// The node that runs the tasks.
    pub node: u32,
    pub tasks: Vec<Task>,
    /// How far it has got with fetching shards, or what it waits for; null if it has all.
    pub fetching: Option<String>,
}

/// A running or finished background task, sampled every round.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Task {
    pub id: u64,
    pub kind: TaskKind,
    /// The peer involved.
    pub peer: Option<u32>,
    #[serde(flatten)]
    pub progress: Progress,
    pub unit: TaskUnit,
    pub total: u64,
    pub done: u64,
    pub left: u64,
    pub per_second: f64,
}

/// Shards fetched, shards that differ from a peer's, operations kept for one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum TaskKind {
    Fetching,
    Exchange,
    Hints,
    Backlog,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum TaskUnit {
    Shards,
    Operations,
}

/// By probabilistically bounded staleness, from the round trips that all nodes have measured.
#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Prediction {
    pub node: u32,
    /// The datacenter of the write: the node's own, unless that has made none.
    pub writer: String,
    /// Empty before anything was measured.
    pub rows: Vec<PredictedLevels>,
    pub measured: Measured,
}

#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PredictedLevels {
    /// The datacenter of the reader.
    pub reader: String,
    pub read: String,
    pub write: String,
    /// Where the read runs: `primary`, the default, or `near`.
    pub order: String,
    pub owners: usize,
    /// How likely a read right after the answer to a write sees it.
    pub fresh_at_once: f64,
    pub fresh_after_10_ms: f64,
    pub fresh_after_100_ms: f64,
    pub wait_ms_for_99_9_percent: f64,
    pub write_p50_ms: f64,
    pub write_p99_ms: f64,
    pub read_p50_ms: f64,
    pub read_p99_ms: f64,
}

#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Measured {
    pub writes: u64,
    pub answered_p50_ms: f64,
    pub answered_p99_ms: f64,
    pub everywhere_p50_ms: f64,
    pub everywhere_p99_ms: f64,
    pub reads_compared: u64,
    pub reads_stale: u64,
    /// Sampled reads that may be stale: a replica could not confirm them.
    pub reads_unknown: u64,
}
