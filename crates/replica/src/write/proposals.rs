//! Proposals: operations that are in the log, and may yet turn out void.
//!
//! A primary's replica is *ahead*: it has applied its own. Any other only *holds* them, and its
//! rows and clock show nothing of them until they are applied like any operation.
//!
//! Invariants: an actor's proposals are committed in the order of their counters, and an actor with
//! a void one mints no more. So an operation that is applied anywhere but at its minter proves that
//! all earlier ones of its actor are committed.

use causality::{Actor, Clock, Counters, Dot};
use cells::{KeyAddress, Op, OpList};
use storage::{EntryRange, Proposal, Store, Undecided};

use crate::error::ReplicaError;
use crate::format::encode_record;
use crate::read::inspect::entry_id;
use crate::replica::{Condition, Replica};

/// How many slots the filter of keys has. Keys that share one only wait for each other's commits.
const SLOTS_COUNT: usize = 256;

/// The proposals of a replica.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    /// Whether what is minted here is a proposal.
    is_proposing: bool,
    pub(super) undecided: Undecided,
    /// By the hash of a key, the low half of the counter of its last proposal.
    slots: Option<Box<[u32; SLOTS_COUNT]>>,
    /// The same for clears of whole keyspaces.
    cleared: u32,
}

impl Proposals {
    pub(crate) fn of(undecided: Undecided) -> Self {
        Self { undecided, ..Self::default() }
    }

    pub(crate) fn is_held(&self, dot: Dot) -> bool {
        self.undecided.find(entry_id(dot)) == Some(Proposal::Held)
    }

    /// Whether some proposal of an actor is undecided.
    pub(crate) fn has_any_of(&self, actor: Actor) -> bool {
        self.lasts().any(|last| last.actor == actor)
    }

    /// The end of each run of undecided proposals.
    pub(crate) fn lasts(&self) -> impl Iterator<Item = Dot> {
        let kinds = [Proposal::Held, Proposal::Applied].into_iter();
        kinds.flat_map(|kind| self.undecided.ranges(kind)).map(last_of)
    }

    /// The counter before an actor's first proposal that is applied here.
    pub(crate) fn decided_through(&self, actor: Actor) -> u64 {
        let mut applied = self.undecided.ranges(Proposal::Applied);
        applied.find(|range| range.actor == actor.bits()).map_or(u64::MAX, |range| range.first - 1)
    }

    #[inline]
    fn note_key(&mut self, op: &Op<'_>) {
        if op.cell.key.key.is_empty() {
            self.cleared = low_half(op.dot.counter);
        } else {
            let slots = self.slots.get_or_insert_with(|| Box::new([0; SLOTS_COUNT]));
            slots[slot_of(op.cell.key)] = low_half(op.dot.counter);
        }
    }
}

impl Replica {
    /// Sets whether what is minted from now on is a proposal.
    pub const fn set_proposing(&mut self, is_proposing: bool) {
        self.proposals.is_proposing = is_proposing;
    }

    /// Appends an operation that is about to be applied to the log, unless it is held there.
    #[inline]
    pub(crate) fn log(&mut self, store: &mut dyn Store, op: &Op<'_>) -> Result<(), ReplicaError> {
        let id = entry_id(op.dot);
        if self.proposals.is_proposing && op.dot.actor == self.me {
            encode_record(op, &mut self.scratch.record);
            store.propose(self.shard, id, &self.scratch.record, Proposal::Applied)?;
            self.proposals.undecided.push(id, Proposal::Applied);
            self.proposals.note_key(op);
        } else if self.proposals.undecided.find(id).is_none() {
            encode_record(op, &mut self.scratch.record);
            store.append(self.shard, id, &self.scratch.record)?;
        }
        Ok(())
    }

    /// Logs the proposals of a primary that are new here, and does not apply them.
    ///
    /// # Errors
    /// The replica does not serve, an operation is malformed, or the store failed. Those before it
    /// are held.
    pub fn hold(&mut self, store: &mut dyn Store, ops: &OpList) -> Result<(), ReplicaError> {
        self.check_serving()?;
        for op in ops {
            let id = entry_id(op.dot);
            if self.state.is_applied(op.dot) || self.proposals.undecided.find(id).is_some() {
                continue;
            }
            self.check_form(&op)?;
            encode_record(&op, &mut self.scratch.record);
            store.propose(self.shard, id, &self.scratch.record, Proposal::Held)?;
            self.proposals.undecided.push(id, Proposal::Held);
        }
        Ok(())
    }

    /// Commits an actor's proposals up to a dot. Held ones must have been applied: one that this
    /// replica could not take is dropped with those after it, and comes again by repair. A broken
    /// replica keeps them held for its next start: it may be of the majority that committed them.
    #[inline]
    pub fn commit(&mut self, store: &mut dyn Store, through: Dot) {
        let actor = through.actor;
        let held = self.proposals.undecided.ranges(Proposal::Held);
        let mut ids = held.filter(|range| range.actor == actor.bits()).flat_map(EntryRange::ids);
        let has_no_gap =
            self.state.applied.get(actor).is_some_and(|it| through.counter <= it.base());
        let is_left =
            |counter| counter <= through.counter && !self.is_applied(Dot::new(actor, counter));
        let left = if has_no_gap { None } else { ids.find(|id| is_left(id.counter)) };
        drop(ids);
        if let Some(left) = left {
            if self.condition == Condition::Broken {
                marks::hit!(broken_replica_kept_proposal);
                return;
            }
            self.drop_held_from(store, Dot::new(actor, left.counter));
        }
        if self.proposals.undecided.commit(entry_id(through)) {
            store.commit(self.shard, entry_id(through));
        }
    }

    /// Commits all that was minted here.
    pub fn commit_minted(&mut self, store: &mut dyn Store) {
        loop {
            let Some(range) = self.proposals.undecided.ranges(Proposal::Applied).next() else {
                return;
            };
            self.commit(store, last_of(range));
        }
    }

    /// Makes the held proposals void that are not among some dots.
    pub fn drop_held_except(&mut self, store: &mut dyn Store, kept: &Clock) {
        for range in Vec::from_iter(self.proposals.undecided.ranges(Proposal::Held)) {
            if let Some(first) =
                dots_of(range).find(|dot| !kept.contains(*dot) && !self.is_applied(*dot))
            {
                self.drop_held_from(store, first);
            }
        }
    }

    /// Makes the held proposals of an actor void from a dot on. One among them that has been
    /// applied is logged again, as the committed operation that it is.
    #[cold]
    fn drop_held_from(&mut self, store: &mut dyn Store, first: Dot) {
        let held = self.proposals.undecided.ranges(Proposal::Held);
        let later = held.filter(|it| it.actor == first.actor.bits() && first.counter <= it.last);
        for range in Vec::from_iter(later) {
            let range = EntryRange { first: range.first.max(first.counter), ..range };
            let mut applied = Vec::new();
            for dot in dots_of(range).filter(|dot| self.is_applied(*dot)) {
                let mut record = Vec::new();
                if matches!(store.entry(self.shard, entry_id(dot), &mut record), Ok(true)) {
                    applied.push((entry_id(dot), record));
                }
            }
            store.void(self.shard, range);
            self.proposals.undecided.void(range);
            if let Err(error) =
                applied.iter().try_for_each(|(id, it)| store.append(self.shard, *id, it))
            {
                self.stop_serving(&error.into());
            }
        }
    }

    /// Whether what is minted here is a proposal.
    #[must_use]
    pub const fn is_proposing(&self) -> bool {
        self.proposals.is_proposing
    }

    /// Whether any proposal is undecided, applied or held.
    #[must_use]
    #[inline]
    pub const fn has_undecided(&self) -> bool {
        !self.proposals.undecided.is_empty()
    }

    /// Whether the rows have the effect of a proposal.
    #[must_use]
    #[inline]
    pub fn is_ahead(&self) -> bool {
        self.proposals.undecided.ranges(Proposal::Applied).next().is_some()
    }

    /// Whether an operation is applied here, and not committed.
    #[must_use]
    #[inline]
    pub fn is_proposed(&self, dot: Dot) -> bool {
        self.proposals.undecided.find(entry_id(dot)) == Some(Proposal::Applied)
    }

    /// Whether an operation is logged here as a proposal, and not applied as one.
    #[must_use]
    #[inline]
    pub fn is_held(&self, dot: Dot) -> bool {
        self.proposals.is_held(dot)
    }

    /// Whether a key may show the effect of a proposal. The empty key stands for any.
    #[must_use]
    #[inline]
    pub fn may_show_proposal(&self, key: KeyAddress<'_>) -> bool {
        let Proposals { undecided, slots, cleared, .. } = &self.proposals;
        undecided.ranges(Proposal::Applied).any(|EntryRange { actor, first, last }| {
            let is_among =
                |counter: u32| counter.wrapping_sub(low_half(first)) <= low_half(last - first);
            // The slots do not say which incarnation's counter they have.
            key.key.is_empty()
                || actor != self.me.bits()
                || is_among(*cleared)
                || slots.as_ref().is_some_and(|slots| is_among(slots[slot_of(key)]))
        })
    }

    /// Returns where the store's log has the first undecided proposal.
    #[must_use]
    pub fn first_undecided_at(&self, store: &dyn Store) -> Option<u64> {
        let kinds = [Proposal::Held, Proposal::Applied].into_iter();
        let ranges = kinds.flat_map(|kind| self.proposals.undecided.ranges(kind));
        ranges
            .filter_map(|range| store.log_order()?.position(self.shard, range.ids().next()?))
            .min()
    }

    /// Returns the dots of the held proposals.
    #[must_use]
    pub fn held(&self) -> Clock {
        clock_of(self.proposals.undecided.ranges(Proposal::Held))
    }

    /// Returns a clock without the proposals that are applied here.
    #[must_use]
    pub fn without_proposed(&self, clock: Clock) -> Clock {
        if !self.is_ahead() {
            return clock;
        }
        clock.difference(&clock_of(self.proposals.undecided.ranges(Proposal::Applied)))
    }

    /// Returns the last held proposal of each actor that a clock proves to be committed.
    #[must_use]
    #[inline]
    pub fn held_within(&self, clock: &Clock) -> Vec<Dot> {
        let proven = self.proposals.undecided.ranges(Proposal::Held).filter_map(|range| {
            let actor = Actor::from_bits(range.actor);
            let highest = clock.get(actor)?.highest();
            (range.first <= highest).then(|| Dot::new(actor, highest.min(range.last)))
        });
        proven.collect()
    }
}

pub(super) fn clock_of(ranges: impl Iterator<Item = EntryRange>) -> Clock {
    let mut clock = Clock::new();
    for EntryRange { actor, first, last } in ranges {
        let counters = Counters::up_to(last).difference(&Counters::up_to(first.saturating_sub(1)));
        clock.insert_all(Actor::from_bits(actor), &counters);
    }
    clock
}

fn dots_of(range: EntryRange) -> impl Iterator<Item = Dot> {
    range.ids().map(|id| Dot::new(Actor::from_bits(id.actor), id.counter))
}

const fn last_of(range: EntryRange) -> Dot {
    Dot::new(Actor::from_bits(range.actor), range.last)
}

#[inline]
fn slot_of(key: KeyAddress<'_>) -> usize {
    low_half(key.hash()) as usize % SLOTS_COUNT
}

#[expect(clippy::cast_possible_truncation, reason = "the low half is meant")]
const fn low_half(number: u64) -> u32 {
    number as u32
}

#[cfg(test)]
mod tests {
    use causality::{Incarnation, Millis, NodeId};
    use cells::{Change, Keyspace};
    use storage::MemoryStore;

    use super::*;
    use crate::Settings;

    #[test]
    fn a_delete_stays_in_the_log_while_an_increment_that_has_raced_it_is_held() {
        let owners = [NodeId(1), NodeId(2)];
        let [(mut primary, mut its_store), (mut follower, mut store)] = owners.map(|node| {
            let me = Actor::new(node, Incarnation(1));
            let mut store = MemoryStore::new();
            (Replica::open(0, me, Settings::default(), &mut store).unwrap(), store)
        });
        let key = KeyAddress { keyspace: Keyspace(1), key: b"hits" };
        let now = Millis(1);
        let mut ops = Vec::new();
        for by in [5, 2] {
            primary
                .add(&mut its_store, now, key, (by, None), &mut |op| {
                    ops.push(cells::OwnedOp::from(op));
                })
                .unwrap();
        }
        follower.apply(&mut store, now, &ops[0].borrow()).unwrap();
        follower.hold(&mut store, &ops[1..].iter().cloned().collect()).unwrap();
        let column = ops[0].cell.column.to_vec();
        let delete = Change { column, removed: [ops[0].dot][..].into(), insert: None };
        follower.mint(&mut store, now, key, delete).unwrap();
        for _ in 0..3 {
            follower.report(NodeId(1), follower.clock().clone());
            follower.prune_log(&mut store, &owners, &owners).unwrap();
        }
        follower.apply(&mut store, now, &ops[1].borrow()).unwrap();
        assert_eq!(follower.settle_races(&mut store, now).len(), 1, "the floor of 5");
    }
}
