//! Anti-entropy in the order of the log, which is causal: the node merges the logs of its shards.
//!
//! Unlike the groups of [`super::exchange`], operations travel as they were logged, with values
//! that have been overwritten since. So a receiver that stops anywhere has seen no effect without
//! its cause.

use causality::{Actor, Clock, Dot, Millis};
use cells::{Op, OwnedOp};
use storage::Store;
use wire::shard::{OpsRequest, OpsResponse, SealedPart};

use super::exchange::{Missed, first_dots, sealed_hash};
use crate::error::ReplicaError;
use crate::read::inspect::entry_id;
use crate::replica::Replica;
use crate::write::apply::Applied;

impl Replica {
    /// Names the operations that a requester lacks. If all were minted at or after `moment` they
    /// are probably in flight, and none is named.
    ///
    /// # Errors
    /// The store failed.
    pub fn serve_dots(
        &self,
        store: &mut dyn Store,
        query: &OpsRequest,
        moment: Option<Millis>,
    ) -> Result<OpsResponse, ReplicaError> {
        let Missed::These { dots, sealed } = self.missed(query) else {
            return Ok(OpsResponse::SealedNeeded);
        };
        let mut dots = self.without_proposed(dots);
        if moment.is_some_and(|moment| !first_dots(&dots).any(|dot| self.is_before(dot, moment))) {
            dots = Clock::new();
        }
        let mut record = Vec::new();
        for dot in first_dots(&dots) {
            if self.log_position(store, dot).is_none()
                || self.logged_cell(store, dot, &mut record)?.is_none()
            {
                return Ok(OpsResponse::SnapshotNeeded);
            }
        }
        Ok(OpsResponse::Dots { dots, oldest: None, horizon: self.state.horizon, sealed })
    }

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

    /// Returns an operation of the log. One that came in a group may be a dead version.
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

    /// Applies an entry of a peer's log. The evidence for a dead version precedes it there.
    ///
    /// # Errors
    /// As [`Replica::apply`], and `NoEvidence`.
    pub fn apply_log_entry(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        op: &Op<'_>,
    ) -> Result<Applied, ReplicaError> {
        if self.state.is_applied(op.dot) {
            return Ok(Applied::Before);
        }
        self.check_serving()?;
        self.check_form(op)?;
        if !self.may_be_fetched(op.dot) {
            self.check_actor(op.dot)?;
        }
        if !self.has_evidence(store, op.cell, op.dot, &op.body)? {
            return Err(ReplicaError::NoEvidence { dots: vec![op.dot] });
        }
        self.apply_new(store, now, op).map(|()| Applied::Now)
    }
}
