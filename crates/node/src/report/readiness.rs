//! Whether a node can be relied on: it has everything that it should have, so that another one may
//! be taken down.

use api::Level;
use causality::{Instant, Millis};
use placement::MemberState;
use storage::Store;
use thiserror::Error;

use crate::cluster::levels::meet_level;
use crate::context::shard_state::ReplicaHealth;
use crate::node::Node;

/// Why a node cannot be relied on yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum NotReady {
    /// It does not serve yet.
    #[error("the node is checking with its peers that its data is current")]
    Starting,
    /// No member has ever served.
    #[error(
        "the cluster is not initialized: start all initial members and, if it is new, run \
         `starling init`"
    )]
    NotFounded,
    /// All owners of so many of its shards have lost them.
    #[error(
        "all replicas of {0} shard(s) have lost their data: bring a disk back, or run \
         `starling init` to go on without the data"
    )]
    Lost(usize),
    /// It is still joining.
    #[error("the node is joining the cluster and has not fetched its shards yet")]
    Joining,
    /// It lacks shards.
    #[error("the node is still fetching {left} of its {total} shards")]
    Fetching {
        /// The number of shards still to fetch.
        left: usize,
        /// The number of shards that it owns.
        total: usize,
    },
    /// It is no longer a member.
    #[error("the node was removed from the cluster: once it has given up its shards, delete it")]
    Removed,
    /// This many shards are damaged or have lost versions that peers may have.
    #[error("the node has lost rows of {0} shards and is restoring them")]
    Repairing(usize),
    /// It has reached too few peers since its start to know what it lacks.
    #[error(
        "the node has not yet reached enough other replicas to know which writes it is missing"
    )]
    Alone,
    /// It has just started, and does not count for writes yet.
    #[error("the node does not know yet which primaries the others follow")]
    PrimariesUnknown,
    /// It lags behind reachable owners.
    #[error("the node may be {behind_ms} ms behind other replicas")]
    Behind {
        /// An upper bound on the lag.
        behind_ms: u64,
    },
}

impl Node<dyn Store> {
    /// Checks that this node lags at most `lag_max_ms` behind the reachable owners in its
    /// datacenter. A peer that has become unreachable does not count against it.
    ///
    /// # Errors
    /// [`NotReady`] gives the reason.
    pub fn check_ready(&self, now: Instant, lag_max_ms: u64) -> Result<Millis, NotReady> {
        if self.cx.is_starting() {
            return Err(NotReady::Starting);
        }
        if self.cx.own_state().is_out() {
            return Err(NotReady::Removed);
        }
        if !self.cx.was_founded() {
            return Err(NotReady::NotFounded);
        }
        if let count @ 1.. = self.lost_shards_count() {
            return Err(NotReady::Lost(count));
        }
        let owned = self.cx.topology.own_shards();
        let left = owned.iter().filter(|shard| self.cx.transfers.lacks(**shard)).count();
        if left > 0 {
            return Err(NotReady::Fetching { left, total: owned.len() });
        }
        let is_repairing = |shard: &&u16| self.cx.health(**shard) != Some(ReplicaHealth::Healthy);
        let repairing = owned.iter().filter(is_repairing).count();
        if repairing > 0 {
            return Err(NotReady::Repairing(repairing));
        }
        if self.cx.own_state() == MemberState::Joining {
            return Err(NotReady::Joining);
        }
        if !self.coordinator.primaries.has_vote(now) {
            return Err(NotReady::PrimariesUnknown);
        }
        if !owned.iter().all(|shard| self.is_compared(*shard)) {
            return Err(NotReady::Alone);
        }
        match self.cx.behind(now) {
            None => Err(NotReady::Alone),
            Some(Millis(behind_ms)) if behind_ms > lag_max_ms => {
                Err(NotReady::Behind { behind_ms })
            }
            Some(behind) => Ok(behind),
        }
    }

    /// Whether a replica here is new or has lost data, and counts for no level yet.
    #[must_use]
    pub fn has_forgotten(&self) -> bool {
        self.cx.ranks.lacks_any()
    }

    /// Whether the next event will ask for a checkpoint, to keep a rank that has been earned or a
    /// change that an operator has ordered.
    #[must_use]
    pub const fn has_unsaved_progress(&self) -> bool {
        self.cx.membership.is_unsaved || self.cx.membership.ordered.is_some()
    }

    /// Whether this node and the owners with which it has caught up form a majority of its
    /// datacenter. Some other owner must be among them, unless none is in reach.
    fn is_compared(&self, shard: u16) -> bool {
        let cx = &self.cx;
        let (owners, others) =
            (cx.topology.all_owners(shard).into(), cx.topology.other_owners(shard));
        let is_compared = |node| node == cx.config.me || cx.caught_up_with(node, shard) > Millis(0);
        meet_level(Level::LocalQuorum, &[owners], is_compared)
            && (others.iter().any(|node| is_compared(*node))
                || !others.iter().any(|node| cx.is_reachable(*node)))
    }
}
