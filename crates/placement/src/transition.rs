//! A transition: the old and new owners while members join and leave.
//!
//! A write satisfies its level among the old owners and again among the new, and not "one more":
//! otherwise a write that only a leaving owner holds is lost with it. With no join or leave in
//! progress, both tables are the same.
//!
//! Concurrent joins and leaves should complete together. If of two that join one becomes active
//! alone, it owns for that while what the other would have taken over: more than it fetched. That
//! is safe, because a new owner serves a shard only once it holds it; but it moves more than it had
//! to.

use std::sync::Arc;

use crate::{Placement, PlacementError, Plan, ShardCount, View};

/// The old and new placement.
#[derive(Clone, Debug)]
pub struct Transition {
    /// The owners before: leaving members own, joining ones do not.
    pub old: Arc<Placement>,
    /// The owners after all joins and leaves.
    pub new: Arc<Placement>,
}

impl Transition {
    /// Computes what a view leads from and to.
    ///
    /// # Errors
    ///
    /// This build does not have the view's placement version.
    pub fn compute(view: &View, copies: u8, shards: ShardCount) -> Result<Self, PlacementError> {
        let old = Arc::new(Placement::compute(view, copies, shards)?);
        if view.is_at_rest() {
            return Ok(Self { new: Arc::clone(&old), old });
        }
        Ok(Self { old, new: Arc::new(Placement::compute(&view.settled(), copies, shards)?) })
    }

    /// Returns what moves.
    #[must_use]
    pub fn plan(&self) -> Plan {
        Plan::between(&self.old, &self.new)
    }
}
