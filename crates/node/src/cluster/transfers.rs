//! The shards that this node bootstraps or hands off; [`super::bootstrap`] has the rules.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Clock, Incarnation, Instant, NodeId};

/// The shards on the move at this node.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    /// Others have not said yet whether what is here is the latest that this node had.
    pub(super) is_unconfirmed: bool,
    /// Shards that are not whole here.
    pub(super) bootstrapping: BTreeMap<u16, Bootstrap>,
    /// Shards that others own: what those have said they hold, by the present view.
    pub(super) leaving: BTreeMap<u16, BTreeMap<NodeId, Clock>>,
    /// Those of them that were whole here when others took them over.
    pub(super) left_complete: BTreeSet<u16>,
    /// Those that are dropped next, and whether a checkpoint says so. A later incarnation may still
    /// take itself for an owner of them, and has to know that it holds nothing.
    pub(super) given_up: BTreeMap<u16, bool>,
    /// Some of them may go with the next turn.
    pub(super) may_go: bool,
    pub(super) progress: Progress,
}

impl Transfers {
    /// Whether every owned shard is whole.
    pub(crate) fn is_whole(&self) -> bool {
        self.bootstrapping.is_empty() && !self.is_unconfirmed
    }

    /// Whether the node has just started, and members may know more than it does.
    pub(crate) const fn is_unconfirmed(&self) -> bool {
        self.is_unconfirmed
    }

    pub(crate) fn is_bootstrapping(&self, shard: u16) -> bool {
        self.is_unconfirmed || self.lacks(shard)
    }

    /// Whether others own a shard that is still held here.
    pub(crate) fn is_leaving(&self, shard: u16) -> bool {
        self.leaving.contains_key(&shard)
    }

    /// Whether a shard has yet to be fetched.
    pub(crate) fn lacks(&self, shard: u16) -> bool {
        self.bootstrapping.contains_key(&shard)
    }

    /// What is here may be used, apart from what is still to be fetched.
    pub(crate) const fn confirm(&mut self) {
        self.is_unconfirmed = false;
    }

    /// A node that cannot be reached may come back with less than it has said it holds.
    pub(crate) fn doubt(&mut self, node: NodeId) {
        self.leaving.values_mut().for_each(|heard| drop(heard.remove(&node)));
    }

    /// What a later incarnation would have to fetch.
    pub(crate) fn lacking(&self) -> Vec<u16> {
        self.bootstrapping.keys().chain(self.given_up.keys()).copied().collect()
    }

    /// Counts bytes that a snapshot sync has brought.
    pub(crate) fn fetched(&mut self, bytes: u64) {
        self.progress.bytes_done += bytes;
    }
}

/// What is known of a shard that is not whole here.
#[derive(Debug, Default)]
pub(super) struct Bootstrap {
    /// What each source has said it had by the present view.
    pub(super) heard: BTreeMap<NodeId, SourceReport>,
    /// This node owned it before, and was whole then: it is a source itself.
    pub(super) was_complete: bool,
    pub(super) element_count: u64,
}

/// What a source had.
#[derive(Debug)]
pub(super) struct SourceReport {
    /// The incarnation in which it had that.
    pub(super) incarnation: Incarnation,
    /// When it said so.
    pub(super) at: Instant,
    /// Nothing when it held nothing.
    pub(super) clock: Option<Clock>,
}

/// How far the shards are that this node fetches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Shards to fetch in all, since nothing was to be fetched.
    pub shards_total: u64,
    /// Shards that are here and whole.
    pub shards_done: u64,
    /// Live versions to fetch, as far as the sources have said.
    pub elements_total: u64,
    /// Live versions that are here.
    pub elements_done: u64,
    /// Bytes of keys and values that snapshot syncs have brought.
    pub bytes_done: u64,
    /// When it began.
    pub since: Instant,
    /// Shards that others own and that are still kept here.
    pub shards_to_drop: u64,
}
