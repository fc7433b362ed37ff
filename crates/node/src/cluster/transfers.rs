//! The shards that this node bootstraps or hands off; [`super::bootstrap`] has the rules.

use causality::{Actor, Clock, Dot, Incarnation, Instant, NodeId};
use sorted::{VecMap, VecSet};
use wire::Rank;

/// The shards that are moving to or from this node.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    /// Peers have not yet confirmed that the store holds this node's latest state.
    pub(super) is_unconfirmed: bool,
    pub(super) bootstrapping: VecMap<u16, Bootstrap>,
    /// Shards that lose copies and stay here, or rank only `Local`. They are served, but a change
    /// of members waits until they have what a majority of the owners had.
    pub(super) catching_up: VecMap<u16, Bootstrap>,
    /// Shards being handed off, with the clocks that their owners reported under the current view.
    pub(super) leaving: VecMap<u16, VecMap<NodeId, Clock>>,
    /// The shards to drop next, and whether a checkpoint has recorded that. A later incarnation may
    /// still consider itself their owner, and must know that it has none of their data.
    pub(super) given_up: VecMap<u16, bool>,
    /// Whether some of those shards can be dropped in the next turn.
    pub(super) may_go: bool,
    /// The shards with a snapshot sync that runs or is queued.
    pub(super) syncing: VecSet<u16>,
    pub(super) fetched: Fetched,
}

impl Transfers {
    /// Notes an operation that a bootstrapping shard needs before it is read.
    pub(crate) fn depend_on(&mut self, now: Instant, shard: u16, dot: Dot) {
        if let Some(bootstrap) = self.bootstrapping.get_mut(&shard) {
            let last = bootstrap.dependencies.entry(dot.actor).or_insert((dot, now));
            *last = (last.0.max(dot), now);
        }
    }

    /// Whether every owned shard is bootstrapped and has caught up, and startup is confirmed.
    pub(crate) fn is_bootstrapped(&self) -> bool {
        self.bootstrapping.is_empty() && self.catching_up.is_empty() && !self.is_unconfirmed
    }

    /// Whether the node has just started, and peers have not yet confirmed its stored state.
    pub(crate) const fn is_unconfirmed(&self) -> bool {
        self.is_unconfirmed
    }

    pub(crate) fn is_bootstrapping(&self, shard: u16) -> bool {
        self.is_unconfirmed || self.lacks(shard)
    }

    /// Whether a shard is being handed off: it is still stored here, but no longer owned.
    pub(crate) fn is_leaving(&self, shard: u16) -> bool {
        self.leaving.contains_key(&shard)
    }

    /// Whether a shard has yet to be fetched.
    pub(crate) fn lacks(&self, shard: u16) -> bool {
        self.bootstrapping.contains_key(&shard)
    }

    /// Whether a shard that has yet to be fetched is only behind.
    pub(crate) fn is_refilling(&self, shard: u16) -> bool {
        self.bootstrapping.get(&shard).is_some_and(|bootstrap| bootstrap.is_refill)
    }

    /// Whether no shard is being fetched, and none may turn out to need that.
    pub(crate) fn has_all(&self) -> bool {
        !self.is_unconfirmed && self.bootstrapping.is_empty()
    }

    /// Whether a snapshot sync of a shard is running or queued.
    pub(crate) fn is_syncing(&self, shard: u16) -> bool {
        self.syncing.contains(&shard)
    }

    pub(crate) fn is_any_syncing(&self) -> bool {
        !self.syncing.is_empty()
    }

    /// Ends the startup check: all shards may be used, except those still bootstrapping.
    pub(crate) const fn confirm(&mut self) {
        self.is_unconfirmed = false;
    }

    /// Forgets the reports of an unreachable node: it may come back with less data.
    pub(crate) fn doubt(&mut self, node: NodeId) {
        self.leaving.values_mut().for_each(|reports| drop(reports.remove(&node)));
    }

    /// Forgets that an unreachable node has nothing: it may come back with its old disk.
    pub(crate) fn doubt_emptiness(&mut self, node: NodeId) {
        for bootstrap in self.bootstrapping.values_mut() {
            bootstrap.reports.retain(|from, it| *from != node || it.rank > Rank::None);
        }
    }

    /// Forgets what a node has reported before it lost data.
    pub(super) fn forget_reports_before(&mut self, node: NodeId, incarnation: Incarnation) {
        for bootstrap in self.bootstrapping.values_mut().chain(self.catching_up.values_mut()) {
            bootstrap.reports.retain(|from, it| *from != node || it.incarnation >= incarnation);
        }
    }

    /// The shards that the next incarnation would have to bootstrap.
    pub(crate) fn lacking(&self) -> Vec<u16> {
        self.bootstrapping.keys().chain(self.given_up.keys()).copied().collect()
    }

    /// Counts bytes received by a snapshot sync.
    pub(crate) fn fetched(&mut self, bytes: u64) {
        self.fetched.bytes += bytes;
    }

    /// Notes that a shard is to be fetched; with the first, counting starts again.
    pub(super) fn count_shard(&mut self, now: Instant, shard: u16) {
        if self.bootstrapping.is_empty() && self.syncing.is_empty() {
            self.fetched = Fetched { since: now, ..Fetched::default() };
        }
        self.fetched.shards.insert(shard, None);
    }

    pub(crate) fn begin_sync(&mut self, now: Instant, shard: u16) {
        self.count_shard(now, shard);
        self.syncing.insert(shard);
    }

    /// Notes that a snapshot with this many versions is installed.
    pub(crate) fn end_sync(&mut self, shard: u16, version_count: u64) {
        self.fetched.shards.insert(shard, Some(version_count));
        self.syncing.remove(&shard);
    }

    pub(crate) fn cancel_sync(&mut self, shard: u16) {
        self.syncing.remove(&shard);
    }
}

/// What has been fetched since no shard was missing.
#[derive(Debug, Default)]
pub(super) struct Fetched {
    pub(super) since: Instant,
    /// The shards that were missing, with the versions of their snapshots once those are installed.
    pub(super) shards: VecMap<u16, Option<u64>>,
    pub(super) bytes: u64,
}

/// Why a replica is bootstrapped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Lack {
    /// It is empty, or was rolled back. It loses its rank.
    Forgotten,
    /// It has all that it acknowledged, but was no owner for a while.
    #[default]
    Missed,
    /// A crash has taken only writes that were sent before they were logged. Those promised
    /// nothing, so it needs no witness.
    Unlogged,
}

/// The state of one shard's bootstrap.
#[derive(Debug, Default)]
pub(super) struct Bootstrap {
    /// Each source's report under the current view.
    pub(super) reports: VecMap<NodeId, SourceReport>,
    pub(super) lack: Lack,
    /// The replica is only behind, and goes on in causal order.
    pub(super) is_refill: bool,
    /// All owners have lost the shard, and an operator has said that it begins empty.
    pub(super) is_given_up: bool,
    /// By actor, the last operation that was missing when one that supersedes it was applied, and
    /// when.
    pub(super) dependencies: VecMap<Actor, (Dot, Instant)>,
    pub(super) element_count: u64,
}

impl Bootstrap {
    /// Whether a source has yet to report, or may rank higher by now.
    pub(super) fn wants_report_of(&self, source: NodeId) -> bool {
        self.reports.get(&source).is_none_or(|report| report.rank < Rank::Whole)
    }
}

/// A bootstrap source's report.
#[derive(Debug)]
pub(super) struct SourceReport {
    /// The source's incarnation at the time.
    pub(super) incarnation: Incarnation,
    /// The time of the report.
    pub(super) at: Instant,
    pub(super) rank: Rank,
    /// Whether its replica was bootstrapped.
    pub(super) is_complete: bool,
    /// `None` if it had no replica.
    pub(super) clock: Option<Clock>,
    /// See [`wire::ShardReport::term`].
    pub(super) term: (u64, NodeId),
}
