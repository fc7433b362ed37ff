//! Anti-entropy in the order of the log, which is causal: the node merges the logs of its shards.
//!
//! Operations travel as they were logged, so a receiver that stops between two units has seen no
//! effect without its cause.

use causality::{Actor, Clock, Dot, Millis};
use cells::{Body, Op, OwnedOp};
use storage::Store;
use wire::shard::{OpsRequest, SealedPart};

use super::exchange::sealed_hash;
use super::overwrites::Successors;
use crate::error::ReplicaError;
use crate::mutation::Mutation;
use crate::read::inspect::entry_id;
use crate::replica::Replica;
use crate::write::apply::Applied;

impl Replica {
    /// Returns all that a requester has, with its retired actors; `None` if it must list those.
    #[must_use]
    pub fn cursor_of(&self, query: &OpsRequest) -> Option<Clock> {
        let sealed = match &query.sealed {
            SealedPart::Whole(sealed) => sealed,
            SealedPart::Hash(hash) if *hash == sealed_hash(self.sealed()) => self.sealed(),
            SealedPart::Hash(_) => return None,
        };
        let mut cursor = query.applied.clone();
        sealed.add_to(&mut cursor);
        Some(cursor)
    }

    /// Returns the committed dots that a cursor lacks.
    #[must_use]
    pub fn beyond(&self, cursor: &Clock) -> Clock {
        self.without_proposed(self.whole_clock().difference(cursor))
    }

    /// Returns where the store's log has an operation; `None` if it is truncated.
    #[must_use]
    pub fn log_position(&self, store: &dyn Store, dot: Dot) -> Option<u64> {
        self.kept_position(store, dot).filter(|_| dot.counter > self.state.floor(dot.actor))
    }

    /// The same, also below the floor. A snapshot raises that past entries which the log still has
    /// or gets later, and a follower may lack only those.
    #[must_use]
    pub fn kept_position(&self, store: &dyn Store, dot: Dot) -> Option<u64> {
        store.log_order()?.position(self.shard, entry_id(dot))
    }

    /// Whether an actor's operations are known to be logged in the order of their counters.
    #[must_use]
    pub fn is_logged_in_order(&self, store: &dyn Store, actor: Actor) -> bool {
        store.log_order().is_some_and(|order| order.is_ascending(self.shard, actor.bits()))
    }

    /// Returns an operation of the log. It may be a dead version.
    ///
    /// # Errors
    /// The record is malformed or the store failed.
    pub fn log_entry(
        &self,
        store: &mut dyn Store,
        dot: Dot,
    ) -> Result<Option<OwnedOp>, ReplicaError> {
        self.read_logged(store, dot, |op| OwnedOp::from(op))
    }

    /// Applies an entry of a peer's log. The evidence for a dead version precedes it there, or is
    /// among the `successors` that are applied with it.
    ///
    /// # Errors
    /// As [`Replica::apply`], and `NoEvidence`.
    pub fn apply_log_entry(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        op: &Op<'_>,
        successors: &Successors<'_>,
    ) -> Result<Applied, ReplicaError> {
        if self.state.is_applied(op.dot) {
            return Ok(Applied::Before);
        }
        self.check_serving()?;
        self.check_log_entry(op)?;
        if !self.has_evidence(store, op)? && !successors.supersede(op) {
            return Err(ReplicaError::NoEvidence { dot: op.dot });
        }
        self.apply_new(store, now, op).map(|()| Applied::Now)
    }

    pub(super) fn check_log_entry(&self, op: &Op<'_>) -> Result<(), ReplicaError> {
        self.check_form(op)?;
        if self.may_be_fetched(op.dot) { Ok(()) } else { self.check_actor(op.dot) }
    }

    /// Returns false for a dead version that nothing here has superseded, cleared or expired.
    pub(super) fn has_evidence(
        &self,
        store: &mut dyn Store,
        op: &Op<'_>,
    ) -> Result<bool, ReplicaError> {
        let Body::Dead { expiry } = op.body else { return Ok(true) };
        Ok(self.is_mutated(Mutation::DeadNeedsNoEvidence)
            || op.cell.is_dropped(expiry, self.state.horizon)
            || self.is_superseded(store, op.cell, op.dot)?)
    }
}
