//! The homes of keyspaces, and the probes by which other datacenters find them.

use api::Home;
use causality::{Dot, NodeId};
use codec::coded_struct;
use sorted::{VecMap, VecSet};

/// The latest choice of a keyspace's home, and how far the members have got with it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HomeRecord {
    /// The choice.
    pub choice: HomeChoice,
    /// The members that take part in the change.
    pub steps: VecMap<NodeId, MoveStep>,
    /// Whether the change may complete without a member that is fenced in all shards.
    pub may_skip_absent: bool,
    /// By absent member, the shards of which it cannot be primary before it has stopped.
    pub fenced: VecMap<NodeId, VecSet<u16>>,
}

/// An operator's choice. The greatest wins.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct HomeChoice {
    /// One more than that of the choice before.
    pub revision: u64,
    /// `None` if the keyspace merges again.
    pub home: Option<Home>,
    /// Whether members that could not be reached were left out.
    pub is_forced: bool,
}

numbered! {
    /// How far a member has got with a change of home. The numbers are part of the format.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum MoveStep {
        /// It may not have heard of it.
        Asked = 0,
        /// It runs no new call on the keyspace, and waits for a primary to decide its proposals.
        /// Most members skip this step.
        Draining = 3,
        /// It runs no call on the keyspace, and those that it ran have ended.
        Stopped = 1,
        /// It may run calls under the new choice, and has fetched what the others wrote.
        CaughtUp = 2,
    }
}

impl Ord for MoveStep {
    /// The order in which a member makes the steps.
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        let rank = |step: &Self| match step {
            Self::Asked => 0,
            Self::Draining => 1,
            Self::Stopped => 2,
            Self::CaughtUp => 3,
        };
        rank(self).cmp(&rank(other))
    }
}

impl PartialOrd for MoveStep {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

/// Dots that must be applied before a message is acted on, each with its shard.
pub type Causes = Vec<(u16, Dot)>;

/// Asks a node of a home which of some shards it is primary of, or answers that. An answer without
/// shards comes unasked, and says only that a long script keeps the sender from answering.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HomeProbe {
    /// When it was asked, by the requester's clock; the answer repeats it.
    pub asked_at: u64,
    /// The shards.
    pub shards: Vec<u16>,
    /// In an answer, those in which the sender wants another leader than the requester for
    /// linearizable keyspaces.
    pub led_by_others: Vec<u16>,
    /// What the sender has of the shards.
    pub causes: Causes,
}

coded_struct!(HomeRecord { choice, steps, may_skip_absent, fenced });
coded_struct!(HomeChoice { revision, home, is_forced });
coded_struct!(HomeProbe { asked_at, shards, led_by_others, causes });
