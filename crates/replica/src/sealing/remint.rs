//! New dots for operations that peers did not count when they retired an actor.
//!
//! A replica restored from an old backup may hold operations that no owner had when their actor was
//! sealed. No peer accepts them, so this replica could never converge. Each is minted again under a
//! dot that all replicas accept: its version, if still live, replaces the old one, and its removals
//! are repeated. Where possible the new dot is derived from the old one, so that several replicas
//! produce the same operation. The old dots are then removed from the clock.
//!
//! The increments of a live entry are all repeated, in order: a peer may have reset the entry
//! meanwhile, and the first of them says how much that has seen.
//!
//! The log has no record of an operation that came by snapshot sync. Its inserts are in the rows;
//! its removals are known only to its minter, which also mints them again if it comes back.

use std::collections::BTreeMap;

use causality::{Clock, Dot, Dots, Millis, Sealed};
use cells::types::counter::{Increment, Observed};
use cells::{Body, Insert, Op, OwnedBody, OwnedOp, Version};
use storage::Store;

use crate::error::ReplicaError;
use crate::read::inspect::entry_id;
use crate::replica::Replica;

/// The operations that got new dots.
#[derive(Debug, Default)]
pub struct Reminted {
    /// How many operations.
    pub count: u64,
    /// The operations whose new dot belongs to this replica's actor.
    pub minted: Vec<OwnedOp>,
}

impl Replica {
    /// Finds local dots that peers did not count when they retired their actors.
    #[must_use]
    pub fn uncounted(&self, sealed: &Sealed) -> Clock {
        let mut uncounted = Clock::new();
        for (actor, counters) in sealed.iter() {
            if self.state.sealed.is_retired(actor) || actor == self.me {
                continue;
            }
            uncounted.insert_all(actor, &self.state.counters(actor).difference(counters));
        }
        uncounted
    }

    /// Gives the `uncounted` operations new dots and forgets the old ones. A checkpoint must follow
    /// at once, because replay would restore them. `derive_dot` derives a new dot from an old one.
    ///
    /// # Errors
    /// This replica is not serving, or the store failed: what has been minted again may be minted
    /// once more, which is harmless.
    pub fn remint_uncounted(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        uncounted: &Clock,
        derive_dot: impl Fn(Dot) -> Option<Dot>,
    ) -> Result<Reminted, ReplicaError> {
        self.check_serving()?;
        self.abort_snapshot_sync();
        let mut live = self.unlogged_versions(store, uncounted)?;
        let mut reminted = Reminted::default();
        // The new dots of the increments that no later one has superseded yet.
        let mut renamed = BTreeMap::new();
        for (actor, counters) in uncounted.iter() {
            for dot in counters.iter().map(|counter| Dot::new(actor, counter)) {
                let old = match live.remove(&dot) {
                    Some(old) => Some(old),
                    None => self.repeat_logged(store, dot)?,
                };
                let Some(mut old) = old else { continue };
                reminted.count += 1;
                let copies: Dots = old.removed.iter().filter_map(|it| renamed.remove(it)).collect();
                old.removed.extend(copies);
                let derived = derive_dot(dot);
                let derived =
                    derived.filter(|it| self.state.is_applied(*it) || self.may_arrive(*it));
                if Increment::of(&old.borrow()).is_some() {
                    renamed.insert(dot, derived.unwrap_or_else(|| self.next_dot()));
                }
                match derived {
                    Some(known) if self.state.is_applied(known) => {
                        self.update_cell(store, old.cell.borrow(), |_, cell| _ = cell.take(dot))?;
                    }
                    Some(dot) => {
                        self.apply_new(store, now, &Op { dot, ..old.borrow() })?;
                        if old.body == OwnedBody::Remove {
                            // A peer may have the original insert under this dot, from a hint.
                            let removed = Dots::inline([dot]);
                            let removal = OwnedOp { dot: self.next_dot(), removed, ..old };
                            self.apply_new(store, now, &removal.borrow())?;
                            reminted.minted.push(removal);
                        }
                    }
                    None => {
                        let op = Op { dot: self.next_dot(), ..old.borrow() };
                        self.apply_new(store, now, &op)?;
                        reminted.minted.push(OwnedOp::from(&op));
                    }
                }
            }
            if let Some(stored) = self.state.applied.remove(actor) {
                self.state.applied.insert_all(actor, &stored.difference(counters));
            }
            store.forget(self.shard, actor.bits(), counters.highest())?;
            self.state.raise_floor(actor, counters.highest());
        }
        // The clock has shrunk, so caches derived from it are invalid.
        self.cached_hash = None;
        self.drop_index();
        Ok(reminted)
    }

    /// Finds the live versions that arrived by snapshot sync and have no log record. Returns for
    /// each an operation that replaces it with a copy.
    fn unlogged_versions(
        &self,
        store: &mut dyn Store,
        uncounted: &Clock,
    ) -> Result<BTreeMap<Dot, OwnedOp>, ReplicaError> {
        let (mut beyond, mut live) = (Clock::new(), BTreeMap::new());
        let mut record = Vec::new();
        for dot in uncounted.dots() {
            if !store.entry(self.shard, entry_id(dot), &mut record)? {
                beyond.insert(dot);
            }
        }
        if beyond.is_empty() {
            return Ok(live);
        }
        self.for_each_cell(store, &mut |cell, stored| {
            for version in stored.live.iter().filter(|version| beyond.contains(version.dot)) {
                let Version { dot, time, expiry, payload } = *version;
                let body = Body::Insert(Insert { payload, expiry });
                let op = Op { dot, time, cell, removed: &[dot], totals: &[], body };
                live.insert(dot, OwnedOp::from(&op));
            }
        })?;
        Ok(live)
    }

    /// Builds an operation that repeats the effect of a logged one; `None` without a log record.
    fn repeat_logged(
        &self,
        store: &mut dyn Store,
        dot: Dot,
    ) -> Result<Option<OwnedOp>, ReplicaError> {
        let Some(mut op) = self.read_logged(store, dot, |op| OwnedOp::from(op))? else {
            return Ok(None);
        };
        let row = self.read_row(store, op.cell.borrow())?;
        let cell = self.decode_row(&row)?;
        let increment = Increment::of(&op.borrow());
        match (&op.body, cell.version(dot)) {
            (OwnedBody::Clear(_), _) => {}
            (_, Some(live)) => {
                op.removed.push(dot);
                op.body = OwnedBody::Insert { payload: live.payload.into(), expiry: live.expiry };
            }
            (_, None) if increment.is_some_and(|it| it.has_entry_in(&cell)) => {}
            // Its entry was reset here, after this increment.
            (OwnedBody::Insert { payload, .. }, None) if increment.is_some() => {
                let mut seen = Observed::default();
                seen.include(payload);
                (op.totals, op.body) = (seen.encode().into(), OwnedBody::Remove);
            }
            // The version that it inserted, if any, has been superseded, cleared or has expired.
            (_, None) => op.body = OwnedBody::Remove,
        }
        Ok(Some(op))
    }
}
