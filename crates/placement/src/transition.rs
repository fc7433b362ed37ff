//! A transition: the old and new owners while members join and leave, or settings change.
//!
//! A write must meet its level among the old owners and again among the new. Just requiring one
//! more acknowledgement would not do: a write that only a leaving owner stores would be lost with
//! it. With no join or leave in progress, both tables are the same.
//!
//! Concurrent joins and leaves should complete together. If one of two joining members becomes
//! active alone, it temporarily also owns shards meant for the other, which it has not fetched.
//! That is safe, because a new owner serves a shard only once it has the data, but it moves more
//! data than necessary.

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
    /// Computes the placements before and after the view's changes.
    ///
    /// # Errors
    ///
    /// This build does not have the view's placement version.
    pub fn compute(view: &View, shards: ShardCount) -> Result<Self, PlacementError> {
        let place = |view: &View| Placement::compute(view, view.settings().now.copies(), shards);
        let old = Arc::new(place(view)?);
        if view.is_at_rest() {
            return Ok(Self { new: Arc::clone(&old), old });
        }
        Ok(Self { old, new: Arc::new(place(&view.settled())?) })
    }

    /// Returns what moves.
    #[must_use]
    pub fn plan(&self) -> Plan {
        Plan::between(&self.old, &self.new)
    }
}
