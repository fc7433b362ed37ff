//! The timeline: what has happened in the cluster.

use serde::{Deserialize, Serialize};

#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Events {
    /// The latest first.
    pub events: Vec<Event>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Event {
    /// In milliseconds since 1970, by the clock of `node`.
    pub at_ms: u64,
    pub kind: EventKind,
    /// The node that has recorded it.
    pub node: u32,
    pub what: String,
    /// Of the kind `healed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<HealedPartition>,
}

/// critical, warning: a problem has begun; recovered: it is over; healed: two datacenters have
/// converged after a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum EventKind {
    Started,
    Members,
    Settings,
    Election,
    Warning,
    Critical,
    Recovered,
    Healed,
}

/// Times are exact to about a second.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HealedPartition {
    pub lasted_ms: u64,
    /// From the first link that was back until each side had the other's writes.
    pub converging_ms: u64,
    /// The two datacenters.
    pub sides: Vec<PartitionSide>,
    /// The keys that had a conflict then, also older ones; null if they could not be counted.
    pub conflicting_keys: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PartitionSide {
    pub datacenter: String,
    /// Its writes that waited for the other side; each field, member and expiry counts. Those of
    /// nodes that are down are left out.
    pub writes: u64,
}
