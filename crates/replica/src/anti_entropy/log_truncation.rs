//! Log truncation, driven by the clocks that the other owners report.
//!
//! An operation that every owner has applied need not stay in the log. Reports are always stale,
//! and that is safe: clocks only grow. An owner that was not taken into account may fall behind the
//! truncation point, and then uses snapshot sync.
//!
//! A report counts only once all its operations are applied here. So an operation stays in the log
//! until all that is concurrent with it has arrived, and [races](crate::tracking::races) are found.
//! Reports leave proposals out, so those that are undecided here are waited for too.

use causality::{Actor, Clock, Counters, Dot, NodeId};
use storage::Store;

use crate::error::ReplicaError;
use crate::mutation::Mutation;
use crate::replica::Replica;

/// What another owner had when it had nothing that is missing here.
#[derive(Debug, Default)]
pub(crate) struct CoveredReport {
    clock: Clock,
    /// The report that takes its place once it is covered. Under load the latest one never is.
    next: Option<Clock>,
    /// The last proposals that were undecided when `next` was set.
    undecided: Vec<Dot>,
}

impl Replica {
    /// Records the clock that another owner has durably applied.
    pub fn report(&mut self, node: NodeId, clock: Clock) {
        assert_ne!(node, self.me.node(), "a replica knows its own clock");
        self.reported.insert(node, clock);
    }

    /// Returns the clock that another owner has last reported.
    #[must_use]
    pub fn reported_by(&self, node: NodeId) -> Option<&Clock> {
        self.reported.get(&node)
    }

    /// Returns whether another owner has reported that it has an operation.
    #[must_use]
    pub fn is_reported(&self, node: NodeId, dot: Dot) -> bool {
        self.reported.get(&node).is_some_and(|clock| clock.contains(dot))
    }

    /// Returns the counter up to which every owner has all of an actor's operations.
    #[must_use]
    pub fn stable_base(&self, actor: Actor, owners: &[NodeId]) -> u64 {
        let mine = self.state.counters(actor).base().min(self.proposals.decided_through(actor));
        let theirs = owners.iter().filter(|node| **node != self.me.node()).map(|node| {
            let clock = self.reported.get(node);
            clock.and_then(|clock| clock.get(actor)).map_or(0, Counters::base)
        });
        theirs.min().map_or(mine, |least| least.min(mine))
    }

    /// Returns whether every owner has reported all operations of a clock.
    #[must_use]
    pub fn is_stable(&self, clock: &Clock, owners: &[NodeId]) -> bool {
        let mut others = owners.iter().filter(|node| **node != self.me.node());
        others.all(|node| {
            self.reported.get(node).is_some_and(|reported| {
                let missing = clock.difference(reported);
                missing.iter().all(|(actor, _)| self.state.sealed.is_retired(actor))
            })
        })
    }

    /// Returns the counter up to which every owner had an actor's operations when the log was last
    /// pruned. Unlike [`Replica::stable_base`], it survives a restart.
    #[must_use]
    pub fn confirmed_through(&self, actor: Actor) -> u64 {
        self.state.unconfirmed.get(&actor).copied().unwrap_or_else(|| self.state.floor(actor))
    }

    /// Forgets the log entries that the `awaited` owners have applied. These are some or all of
    /// `owners`: those of the old and the new placement, and joiners.
    ///
    /// # Errors
    /// The store failed; truncations already done remain.
    pub fn prune_log(
        &mut self,
        store: &mut dyn Store,
        owners: &[NodeId],
        awaited: &[NodeId],
    ) -> Result<(), ReplicaError> {
        let actors: Vec<Actor> = self.state.applied.iter().map(|(actor, _)| actor).collect();
        self.state.unconfirmed.retain(|actor, _| actors.contains(actor));
        self.advance_covered_reports();
        // A replica that is short of disk may be unable to take what it would wait for.
        let waits = store.has_room_for_copies()
            && !store.is_log_too_large()
            && !self.is_mutated(Mutation::PrunedWhenAllHaveIt);
        for actor in actors {
            let confirmed = self.stable_base(actor, owners).max(self.confirmed_through(actor));
            let others = awaited.iter().filter(|node| waits && **node != self.me.node());
            let covered = others.map(|node| self.covered_base(*node, actor));
            let through = covered.fold(self.stable_base(actor, awaited), u64::min);
            if confirmed != through.max(self.state.floor(actor)) {
                self.state.unconfirmed.insert(actor, confirmed);
            } else {
                self.state.unconfirmed.remove(&actor);
            }
            self.truncate_log(store, actor, through)?;
        }
        self.retire_clears();
        Ok(())
    }

    fn advance_covered_reports(&mut self) {
        let mut all = std::mem::take(&mut self.covered_reports);
        for (node, latest) in &self.reported {
            let covered = all.entry(*node).or_default();
            if self.covers_except_retired(latest) && !self.has_undecided() {
                covered.clock.clone_from(latest);
                covered.next = None;
                continue;
            }
            covered.undecided.retain(|dot| self.is_held(*dot) || self.is_proposed(*dot));
            if covered.undecided.is_empty()
                && let Some(next) = covered.next.take_if(|next| self.covers_except_retired(next))
            {
                covered.clock = next;
            }
            // An owner that has lost operations may have been the only one with them.
            if covered.next.as_ref().is_none_or(|next| !latest.covers(next)) {
                covered.next = Some(latest.clone());
                covered.undecided = self.proposals.lasts().collect();
            }
        }
        self.covered_reports = all;
    }

    fn covered_base(&self, node: NodeId, actor: Actor) -> u64 {
        let covered = self.covered_reports.get(&node);
        covered.and_then(|covered| covered.clock.get(actor)).map_or(0, Counters::base)
    }

    /// Whether the log has every applied operation that may be concurrent with a new one of
    /// `minter`: its node had all others before it minted what is still missing here.
    pub(crate) fn logs_all_concurrent_with(&self, minter: Actor) -> bool {
        // An earlier incarnation, or a fallback replica, did not make the report.
        let is_reporter = self.covered_reports.get(&minter.node()).is_some_and(|covered| {
            let actors = covered.clock.iter().map(|(actor, _)| actor);
            actors.filter(|actor| actor.node() == minter.node()).eq([minter])
        });
        // Without its report, a log that was never truncated is still whole.
        let had_truncated = |(actor, _): (Actor, _)| {
            let had = if is_reporter { self.covered_base(minter.node(), actor) } else { 0 };
            self.state.floor(actor) <= had
        };
        self.state.applied.iter().all(had_truncated)
    }

    /// Ends the replay of the log. A truncation is durable at once, but its floor only with the
    /// next checkpoint; and a search for a race must know whether the log is whole.
    pub fn end_replay(&mut self, store: &mut dyn Store) {
        if self.is_mutated(Mutation::FloorsStaleAfterStart) {
            return;
        }
        for (actor, counters) in self.logged_dots().iter() {
            let is_gone =
                |counter: &u64| self.log_position(store, Dot::new(actor, *counter)).is_none();
            if let Some(through) = counters.iter().take_while(is_gone).last() {
                // They may have been truncated without an owner that is down.
                self.state.unconfirmed.insert(actor, self.confirmed_through(actor));
                self.state.raise_floor(actor, through);
            }
        }
    }

    /// The applied dots that are in the log.
    pub(crate) fn logged_dots(&self) -> Clock {
        let mut logged = Clock::new();
        for (actor, counters) in self.state.applied.iter() {
            logged.insert_all(actor, &counters.difference(&Counters::up_to(self.floor(actor))));
        }
        logged
    }

    /// Returns whether every owner has every applied operation, and the log holds none of them.
    #[must_use]
    pub fn is_log_pruned(&self) -> bool {
        let is_pruned = |(actor, counters): (Actor, &Counters)| {
            counters.highest() <= self.confirmed_through(actor).min(self.state.floor(actor))
        };
        self.state.applied.iter().all(is_pruned)
    }

    /// Forgets an actor's log entries up to a counter. An owner that still misses any of them will
    /// need a snapshot sync.
    ///
    /// # Errors
    /// The store failed; the truncation point may have moved.
    pub fn truncate_log(
        &mut self,
        store: &mut dyn Store,
        actor: Actor,
        through: u64,
    ) -> Result<(), ReplicaError> {
        let through = through.min(self.state.counters(actor).highest());
        // A snapshot sync replays from the log what its snapshot lacks.
        if through > self.state.floor(actor) && self.sync.is_none() {
            self.state.floors.insert(actor, through);
            store.forget(self.shard, actor.bits(), through)?;
        }
        Ok(())
    }
}
