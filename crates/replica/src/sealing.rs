//! Retiring an actor: all replicas of the shard agree on what it minted, then it is sealed.
//!
//! Without sealing, an old actor would stay in every clock for ever, and so would `gone` entries
//! for dots that it minted but never delivered. Any owner can lead the rounds:
//!
//! ```text
//! Freeze(a, b)  -> every replica refuses new dots of a, answers which it has
//! Allow(a, b, U) -> U is their union; replicas accept dots of U and nothing else, and fetch them
//! Complete      <- a replica that has all of U
//! Seal(a, U)    -> sent when ALL are complete; the entry moves from the applied clock to sealed
//! ```
//!
//! Until it knows U, a frozen replica still follows the logs of the others: a dot that it left out
//! may be the cause of the next one.
//!
//! Safety: no replica that has taken `Allow` has a dot outside U, and none accepts one later. So
//! such an operation may be minted again under another dot. A higher ballot repeats the rounds; U
//! includes only dots that some replica has, so a dot lost with its only holder drops out.

pub(crate) mod remint;

use causality::{Actor, Counters, Dot, NodeId, Sealed};
use cells::OwnedCellAddress;
use sorted::{VecMap, VecSet};
use storage::{ScanControl, Store};
use wire::shard::Sealing;

use crate::error::ReplicaError;
use crate::format::layout::{Index, read_index_cell};
use crate::mutation::Mutation;
use crate::replica::Replica;

/// The number of an attempt to retire an actor; a higher ballot overrides a lower one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ballot(pub u64);

/// What a replica has promised about an actor that is being retired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Freeze {
    /// The highest ballot answered.
    pub ballot: Ballot,
    /// The dots that may still be accepted, once every replica is frozen.
    pub allowed: Option<Counters>,
    /// Peers have sealed the actor with `allowed`. This replica seals it once it has all those
    /// dots.
    pub is_sealed_elsewhere: bool,
}

/// The freezes, by actor.
pub(crate) type Freezes = VecMap<Actor, Freeze>;

impl Freeze {
    pub(crate) fn allows(&self, counter: u64) -> bool {
        self.allowed.as_ref().is_some_and(|allowed| allowed.contains(counter))
    }
}

/// The leader's side of one attempt.
#[derive(Clone, Debug)]
pub struct SealingRound {
    actor: Actor,
    ballot: Ballot,
    replicas: VecSet<NodeId>,
    frozen: VecMap<NodeId, Counters>,
    complete: VecSet<NodeId>,
}

impl SealingRound {
    /// Starts an attempt over ALL current replicas of the shard (old owners, new owners, joiners).
    #[must_use]
    pub fn start(actor: Actor, ballot: Ballot, replicas: VecSet<NodeId>) -> (Self, Sealing) {
        assert!(!replicas.is_empty(), "a shard has replicas");
        let first = Sealing::Freeze { actor, ballot: ballot.0 };
        let round =
            Self { actor, ballot, replicas, frozen: VecMap::new(), complete: VecSet::new() };
        (round, first)
    }

    /// Returns the retiring actor.
    #[must_use]
    pub const fn actor(&self) -> Actor {
        self.actor
    }

    /// Returns the replicas that must agree.
    #[must_use]
    pub const fn replicas(&self) -> &VecSet<NodeId> {
        &self.replicas
    }

    /// Records an answer; returns the step to send to all replicas once every one has answered.
    pub fn answered(&mut self, node: NodeId, answer: &Sealing) -> Option<Sealing> {
        if !self.replicas.contains(&node) {
            return None;
        }
        let round = (self.actor, self.ballot.0);
        match *answer {
            Sealing::Frozen { actor, ballot, ref counters } if (actor, ballot) == round => {
                let is_new = self.frozen.insert(node, counters.clone()).is_none();
                let is_last = is_new && self.frozen.len() == self.replicas.len();
                is_last.then(|| Sealing::Allow { actor, ballot, counters: self.union() })
            }
            Sealing::Complete { actor, ballot } if (actor, ballot) == round => {
                let is_new = self.complete.insert(node);
                let is_last = is_new && self.complete.len() == self.replicas.len();
                is_last.then(|| Sealing::Seal { actor, counters: self.union() })
            }
            _ => None,
        }
    }

    fn union(&self) -> Counters {
        let mut union = Counters::default();
        for counters in self.frozen.values() {
            union.union(counters);
        }
        union
    }
}

impl Replica {
    /// Handles a step of a sealing round; returns the answer for its leader, if there is one yet.
    ///
    /// # Errors
    /// Retiring this replica's own actor, or sealing without completeness: nothing was changed.
    pub fn handle_sealing(
        &mut self,
        store: &mut dyn Store,
        step: &Sealing,
    ) -> Result<Option<Sealing>, ReplicaError> {
        self.check_serving()?;
        if self.sync.is_some() {
            return Err(ReplicaError::Syncing);
        }
        match step {
            Sealing::Freeze { actor, ballot } => self.freeze(*actor, Ballot(*ballot)),
            Sealing::Allow { actor, ballot, counters } => {
                Ok(self.allow(*actor, Ballot(*ballot), counters))
            }
            Sealing::Seal { actor, counters } => {
                self.seal(store, *actor, counters)?;
                Ok(None)
            }
            Sealing::Frozen { .. } | Sealing::Complete { .. } => {
                Err(ReplicaError::Unexpected("answer to a sealing round"))
            }
        }
    }

    /// Returns `Complete` once all allowed dots have arrived. Polled after each exchange.
    #[must_use]
    pub fn sealing_progress(&self, actor: Actor) -> Option<Sealing> {
        let freeze = self.state.freezes.get(&actor)?;
        let allowed = freeze.allowed.as_ref()?;
        let is_complete = self.state.counters(actor).covers(allowed);
        is_complete.then_some(Sealing::Complete { actor, ballot: freeze.ballot.0 })
    }

    /// Adopts a peer's sealed actors: only their sealed dots are accepted from now on, and each is
    /// sealed here once those have all arrived. A new or returning replica does this before it
    /// applies any operation.
    ///
    /// # Errors
    /// This replica's own actor was sealed without it, or it holds operations outside a sealed set:
    /// those must be minted again under another actor.
    pub fn learn_sealed(
        &mut self,
        store: &mut dyn Store,
        sealed: &Sealed,
    ) -> Result<(), ReplicaError> {
        self.check_serving()?;
        for (actor, counters) in sealed.iter() {
            if self.state.sealed.is_retired(actor) {
                continue;
            }
            if actor == self.me {
                return Err(ReplicaError::OwnActor(actor));
            }
            let mine = self.state.counters(actor);
            if let Some(extra) = mine.difference(counters).iter().next() {
                return Err(ReplicaError::Sealed { dot: Dot::new(actor, extra) });
            }
            if mine == *counters && self.sync.is_none() {
                self.seal(store, actor, counters)?;
            } else {
                let freeze = self.state.freezes.entry(actor).or_default();
                freeze.allowed = Some(counters.clone());
                freeze.is_sealed_elsewhere = true;
            }
        }
        Ok(())
    }

    /// Seals the actors that peers have sealed and whose dots have all arrived.
    ///
    /// # Errors
    /// The store failed.
    pub fn seal_completed(&mut self, store: &mut dyn Store) -> Result<(), ReplicaError> {
        let has_come = |actor: &Actor, freeze: &Freeze| {
            let mine = self.state.counters(*actor);
            freeze.is_sealed_elsewhere
                && freeze.allowed.as_ref() == Some(&mine)
                && self.sync.is_none()
        };
        let due: Vec<Actor> = self
            .state
            .freezes
            .iter()
            .filter(|(actor, freeze)| has_come(actor, freeze))
            .map(|(actor, _)| *actor)
            .collect();
        for actor in due {
            let counters = self.state.counters(actor);
            self.seal(store, actor, &counters)?;
        }
        Ok(())
    }

    /// Returns the actors that are being retired: their new dots are not accepted meanwhile.
    pub fn frozen_actors(&self) -> impl Iterator<Item = Actor> + '_ {
        self.state.freezes.keys().copied()
    }

    /// Returns whether an operation is refused for now, because its actor is being retired.
    #[must_use]
    #[inline]
    pub fn is_frozen(&self, dot: Dot) -> bool {
        let refuses = |freeze: &Freeze| !freeze.allows(dot.counter) && !self.state.is_applied(dot);
        self.state.freezes.get(&dot.actor).is_some_and(refuses)
    }

    /// Returns every actor known to be sealed, here or elsewhere, for [`Self::learn_sealed`].
    #[must_use]
    pub fn retired(&self) -> Sealed {
        let mut retired = self.state.sealed.clone();
        for (actor, freeze) in &self.state.freezes {
            if let (Some(allowed), true) = (&freeze.allowed, freeze.is_sealed_elsewhere) {
                retired.insert(*actor, allowed.clone());
            }
        }
        retired
    }

    /// Returns the acceptable dots of the actors being retired. A new replica needs them, or it
    /// could accept dots that the others refuse. If the current round has not allowed any yet, the
    /// limit is this replica's own dots: an earlier round may have finished at peers, and sealed no
    /// more than those.
    #[must_use]
    pub fn limits(&self) -> Sealed {
        let mut limits = Sealed::default();
        for (actor, freeze) in &self.state.freezes {
            let allowed = freeze.allowed.clone();
            limits.insert(*actor, allowed.unwrap_or_else(|| self.state.counters(*actor)));
        }
        limits
    }

    /// Adopts the limits of an existing replica.
    ///
    /// # Errors
    /// This replica is not serving.
    pub fn learn_limits(&mut self, limits: &Sealed) -> Result<(), ReplicaError> {
        self.check_serving()?;
        for (actor, counters) in limits.iter() {
            if actor != self.me && !self.state.sealed.is_retired(actor) {
                let freeze = self.state.freezes.entry(actor).or_default();
                freeze.allowed.get_or_insert_with(|| counters.clone());
            }
        }
        Ok(())
    }

    /// Returns the actors sealed here, with their final dots.
    #[must_use]
    pub const fn sealed(&self) -> &Sealed {
        &self.state.sealed
    }

    fn freeze(&mut self, actor: Actor, ballot: Ballot) -> Result<Option<Sealing>, ReplicaError> {
        if actor == self.me {
            return Err(ReplicaError::OwnActor(actor));
        }
        // Its counters are not known before its proposals are decided.
        if self.proposals.has_any_of(actor) {
            return Ok(None);
        }
        if !self.state.sealed.is_retired(actor) {
            let freeze = self.state.freezes.entry(actor).or_default();
            if ballot < freeze.ballot {
                return Ok(None);
            }
            // Keep the limit that peers have sealed, or a dot outside it could be accepted.
            let allowed = freeze.allowed.take().filter(|_| freeze.is_sealed_elsewhere);
            *freeze = Freeze { ballot, allowed, ..*freeze };
        }
        let counters = self.state.counters(actor);
        Ok(Some(Sealing::Frozen { actor, ballot: ballot.0, counters }))
    }

    fn allow(&mut self, actor: Actor, ballot: Ballot, counters: &Counters) -> Option<Sealing> {
        if self.state.sealed.is_retired(actor) {
            return Some(Sealing::Complete { actor, ballot: ballot.0 });
        }
        let has_no_other = counters.covers(&self.state.counters(actor));
        let freeze = self.state.freezes.get_mut(&actor)?;
        // It may have fetched a dot from an owner that lost it before it answered. The next ballot
        // counts that.
        if freeze.ballot != ballot || !has_no_other {
            return None;
        }
        *freeze = Freeze { ballot, allowed: Some(counters.clone()), is_sealed_elsewhere: false };
        self.sealing_progress(actor)
    }

    pub(crate) fn seal(
        &mut self,
        store: &mut dyn Store,
        actor: Actor,
        counters: &Counters,
    ) -> Result<(), ReplicaError> {
        if self.state.sealed.is_retired(actor) {
            return Ok(());
        }
        if !self.is_mutated(Mutation::SealedIncomplete) && self.state.counters(actor) != *counters {
            return Err(ReplicaError::Unexpected("seal of an incomplete actor"));
        }
        self.state.applied.remove(actor);
        self.state.sealed.insert(actor, counters.clone());
        self.state.freezes.remove(&actor);
        // Every owner has all of the actor's operations, so the log need not keep them.
        self.state.floors.insert(actor, counters.highest());
        store.forget(self.shard, actor.bits(), counters.highest())?;
        self.trim_clears(actor, counters);
        self.retire_clears();
        self.drop_lost_gone(store, actor, counters)
    }

    /// Drops the gone dots of a sealed actor that are outside its final set: they can never arrive.
    pub(crate) fn drop_lost_gone(
        &mut self,
        store: &mut dyn Store,
        actor: Actor,
        counters: &Counters,
    ) -> Result<(), ReplicaError> {
        self.retain_gone(store, |_, dot| dot.actor != actor || counters.contains(dot.counter))
    }

    /// Keeps only the gone dots, of all cells, for which `keep` holds.
    pub(crate) fn retain_gone(
        &mut self,
        store: &mut dyn Store,
        keep: impl Fn(&Self, Dot) -> bool,
    ) -> Result<(), ReplicaError> {
        for address in self.cells_with_gone(store)? {
            self.update_cell(store, address.borrow(), |replica, cell| {
                cell.gone.retain(|dot| keep(replica, *dot));
            })?;
        }
        Ok(())
    }

    pub(crate) fn cells_with_gone(
        &self,
        store: &mut dyn Store,
    ) -> Result<Vec<OwnedCellAddress>, ReplicaError> {
        let mut cells = Vec::new();
        self.scan_index(store, Index::Gone, &[], |column| {
            cells.push(read_index_cell(column)?.into());
            Ok(ScanControl::Continue)
        })?;
        Ok(cells)
    }
}
