//! The response about the members of the cluster, and the progress of a change of them.

use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Membership {
    /// The node that answers.
    pub node: u32,
    /// Whether no change of members or settings is under way.
    pub at_rest: bool,
    pub settings: Value,
    /// The settings once the change under way has ended.
    pub next_settings: Value,
    /// Those that were removed, too.
    pub members: Vec<ListedMember>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ListedMember {
    pub node: u32,
    #[cfg_attr(test, schemars(extend("enum" = ["joining", "active", "leaving", "removed"])))]
    pub state: String,
    pub datacenter: String,
    pub rack: String,
    pub redis: String,
    pub peers: String,
    pub liveness: &'static str,
    /// Whether it uses the same list of members as the node that answers.
    pub agrees: bool,
    /// How many shards it owns.
    pub shards: usize,
    /// Absent if the member has not answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<Transfers>,
}

/// The shards that a member fetches, and those that it hands off.
#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Transfers {
    pub shards_total: u64,
    pub shards_done: u64,
    pub elements_total: u64,
    pub elements_done: u64,
    pub bytes_done: u64,
    pub shards_to_drop: u64,
    /// Estimated time to completion at the current rate.
    pub eta_ms: Option<u64>,
    /// The same in words, with what it waits for; null if it has all its shards.
    pub summary: Option<String>,
}
