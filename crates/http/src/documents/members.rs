//! The responses about the members of the cluster: who they are, and the plan and the progress of a
//! change of them.

use serde::{Deserialize, Serialize};

#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Membership {
    /// The node that answers.
    pub node: u32,
    /// Whether no change of members or settings is under way.
    pub at_rest: bool,
    pub settings: Settings,
    /// The settings once the change under way has ended.
    pub next_settings: Settings,
    /// Those that were removed, too.
    pub members: Vec<ListedMember>,
}

#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ListedMember {
    pub node: u32,
    #[cfg_attr(test, schemars(extend("enum" = ["joining", "active", "leaving", "removed"])))]
    pub state: String,
    pub datacenter: String,
    pub rack: String,
    pub redis: String,
    pub peers: String,
    pub liveness: String,
    /// Whether it uses the same list of members as the node that answers.
    pub agrees: bool,
    /// How many shards it owns.
    pub shards: usize,
    /// Absent if the member has not answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<Transfers>,
}

/// The shards that a member fetches, and those that it hands off.
#[derive(Debug, Default, Deserialize, Serialize)]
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

/// The settings that all members share, written as in a configuration.
#[derive(Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Settings {
    pub shard_count: String,
    pub replication: String,
    pub primaries: String,
    pub quorum: String,
}

/// The answer to `STARLING NODE LIST`: the members, and the state of the node that is asked.
#[derive(Debug, Deserialize, Serialize)]
pub struct MemberList {
    #[serde(flatten)]
    pub membership: Membership,
    pub state: String,
    /// The hash of its view.
    pub view: String,
    pub epoch: u64,
    pub primary_of: usize,
    pub view_acknowledged: bool,
    pub progress: Transfers,
}

/// What a change of members or settings would do, or has begun to do.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Plan {
    pub nodes: Vec<NodePlan>,
    pub datacenters: Vec<DatacenterPlan>,
    /// Copies of shards that move, with estimates of their size and of the time.
    pub copies: u64,
    pub elements: u64,
    pub bytes: u64,
    pub seconds: u64,
    /// Shards with too few owners that are up, and with none.
    pub endangered_shards: usize,
    pub lost_shards: usize,
    /// Nodes for which no shard is left.
    pub idle_nodes: Vec<u32>,
    pub absent_nodes: Vec<u32>,
    pub lost_homes: Vec<LostHome>,
    pub warnings: Vec<String>,
    pub settings_before: Settings,
    pub settings_after: Settings,
    /// If the change shards the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<Refused>,
    /// For a node that has been admitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub roster: Option<String>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct NodePlan {
    pub node: u32,
    pub shards_before: u32,
    pub shards_after: u32,
    pub fetches: u32,
    pub drops: u32,
}

#[derive(Debug, Default, Deserialize, Serialize)]
pub struct DatacenterPlan {
    pub datacenter: String,
    pub copies_before: usize,
    pub copies_after: usize,
    pub may_be_down_before: usize,
    pub may_be_down_after: usize,
    pub fallback_nodes_after: usize,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct LostHome {
    pub keyspace: String,
    pub home: String,
}

/// The commands that have run lately, and that a sharded cluster would refuse.
#[derive(Debug, Deserialize, Serialize)]
pub struct Refused {
    /// The most frequent first.
    pub commands: Vec<RefusedCommand>,
    pub nodes_unheard: Vec<u32>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct RefusedCommand {
    pub command: String,
    pub count: u64,
    pub example: String,
}
