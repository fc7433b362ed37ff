//! Clocks cut off at a recent time, so that comparisons ignore operations in flight.
//!
//! Operations in flight are on one replica and not yet on the other; comparing whole clocks would
//! report them as missing. An actor's counters increase with its timestamps, so a cutoff time maps
//! to one counter per actor: the first one minted at or after that time. The timestamps are the
//! minting node's and travel with the operation, so both sides cut at the same counter; arrival
//! times would differ between them. A few seconds are remembered; older operations, and those with
//! a timestamp in the future, count as settled (not in flight).

use std::collections::VecDeque;

use causality::{Actor, Clock, Counters, Dot, HybridTime, Millis};
use codec::Coded;
use sorted::VecMap;
use xxhash_rust::xxh3::xxh3_64;

use crate::mutation::Mutation;
use crate::replica::Replica;

/// Cutoff times are multiples of this.
pub const CUT_GRID_MS: u64 = 100;

/// How many grid steps are remembered, which limits the age of a cutoff.
const SLICES_MAX: usize = 40;

/// The operations of one actor that were minted within one step of the grid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Slice {
    step: u64,
    first: u64,
}

/// The recent operations of each actor, by when they were minted.
#[derive(Debug, Default)]
pub(crate) struct MintTimes {
    by_actor: VecMap<Actor, VecDeque<Slice>>,
}

/// A cached clock hash and its cache key. Clocks only grow, so their size identifies them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CachedHash {
    applied_count: u64,
    sealed_count: usize,
    cut: Option<Millis>,
    hash: u64,
}

impl MintTimes {
    /// Records an operation when it is applied.
    #[inline]
    pub(crate) fn note(&mut self, dot: Dot, time: HybridTime) {
        let step = time.millis().0 / CUT_GRID_MS;
        match self.by_actor.get_mut(&dot.actor).and_then(VecDeque::back_mut) {
            Some(last) if last.step == step => last.first = last.first.min(dot.counter),
            _ => self.note_other_step(dot, step),
        }
    }

    #[cold]
    fn note_other_step(&mut self, dot: Dot, step: u64) {
        let slices = self.by_actor.entry(dot.actor).or_default();
        match slices.back() {
            Some(last) if last.step > step => note_late(slices, Slice { step, first: dot.counter }),
            _ => slices.push_back(Slice { step, first: dot.counter }),
        }
        if slices.len() > SLICES_MAX {
            slices.pop_front();
        }
    }

    /// The lowest counter that an actor minted at or after `moment`.
    fn first_since(&self, actor: Actor, moment: Millis) -> Option<u64> {
        let step = moment.0 / CUT_GRID_MS;
        let slices = self.by_actor.get(&actor)?;
        let from = slices.partition_point(|slice| slice.step < step);
        slices.range(from..).map(|slice| slice.first).min()
    }

    fn is_anything_since(&self, moment: Millis) -> bool {
        let step = moment.0 / CUT_GRID_MS;
        let is_since = |slices: &VecDeque<Slice>| slices.back().is_some_and(|s| s.step >= step);
        self.by_actor.values().any(is_since)
    }

    fn keep_only(&mut self, from: Millis, until: Millis) {
        let steps = from.0 / CUT_GRID_MS..=until.0 / CUT_GRID_MS;
        self.by_actor.retain(|_, slices| {
            slices.retain(|slice| steps.contains(&slice.step));
            !slices.is_empty()
        });
    }
}

/// Records an operation that arrived after newer ones.
fn note_late(slices: &mut VecDeque<Slice>, late: Slice) {
    match slices.binary_search_by_key(&late.step, |slice| slice.step) {
        Ok(at) => slices[at].first = slices[at].first.min(late.first),
        Err(at) => slices.insert(at, late),
    }
}

impl Replica {
    /// Returns the part of the clock that was minted before `moment`, which is a multiple of
    /// [`CUT_GRID_MS`].
    #[must_use]
    pub fn clock_before(&self, moment: Millis) -> Clock {
        let mut clock = self.state.whole_clock();
        for actor in self.mint_times.by_actor.keys() {
            if let Some(first) = self.mint_times.first_since(*actor, moment)
                && let Some(mut counters) = clock.remove(*actor)
            {
                counters.intersect(&Counters::up_to(first - 1));
                clock.insert_all(*actor, &counters);
            }
        }
        clock
    }

    /// Hashes [`Replica::clock_before`]. The result is cached until the clock or the cutoff
    /// changes.
    pub fn clock_hash_before(&mut self, moment: Millis) -> u64 {
        let cut = self.mint_times.is_anything_since(moment).then_some(moment);
        let applied_count = self.state.applied.dot_count();
        let sealed_count = self.state.sealed.len();
        if let Some(cached) = self.cached_hash
            && (cached.applied_count, cached.sealed_count, cached.cut)
                == (applied_count, sealed_count, cut)
        {
            return cached.hash;
        }
        let hash = clock_hash(&self.clock_before(moment));
        self.cached_hash = Some(CachedHash { applied_count, sealed_count, cut, hash });
        hash
    }

    /// Returns whether an operation counts as settled: minted before `moment`.
    pub(crate) fn is_before(&self, dot: Dot, moment: Millis) -> bool {
        self.mint_times.first_since(dot.actor, moment).is_none_or(|first| dot.counter < first)
    }

    /// Records when an operation was minted. A timestamp beyond the skew bound is ignored: it would
    /// keep the actor's operations out of comparisons until that time.
    pub(crate) fn record_mint_time(&mut self, now: Millis, dot: Dot, time: HybridTime) {
        let time = if self.is_mutated(Mutation::CutByArrival) { HybridTime::at(now) } else { time };
        if time.millis() <= now.plus(self.settings.skew_bound_ms) {
            self.mint_times.note(dot, time);
        }
    }

    /// Periodic cleanup: drops mint times too old for any cutoff, and the key index if it is idle.
    /// Those that a clock has recorded while it was far ahead go too, as no peer has them.
    pub fn forget_recent(&mut self, now: Millis) {
        let span_ms = CUT_GRID_MS * SLICES_MAX as u64;
        self.mint_times.keep_only(now.minus(span_ms), now.plus(span_ms));
        self.age_index();
    }
}

/// Hashes a clock, so that two can be compared without sending them. Equal sets of dots hash equal
/// on every machine.
#[must_use]
pub fn clock_hash(clock: &Clock) -> u64 {
    xxh3_64(&clock.to_bytes())
}

#[cfg(test)]
mod tests {
    use causality::{Incarnation, NodeId};

    use super::*;

    fn actor() -> Actor {
        Actor::new(NodeId(1), Incarnation(1))
    }

    fn noted(ops: &[(u64, u64)]) -> MintTimes {
        let mut mint_times = MintTimes::default();
        for (counter, millis) in ops {
            mint_times.note(Dot::new(actor(), *counter), HybridTime::at(Millis(*millis)));
        }
        mint_times
    }

    #[test]
    fn the_cutoff_is_independent_of_arrival_order() {
        let ops = [(1, 100), (2, 150), (3, 250), (4, 260), (5, 900)];
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..50 {
            let mut ops = ops;
            rng.shuffle(&mut ops);
            let mint_times = noted(&ops);
            let expected =
                [(100, Some(1)), (200, Some(3)), (300, Some(5)), (900, Some(5)), (1000, None)];
            for (moment, first) in expected {
                assert_eq!(mint_times.first_since(actor(), Millis(moment)), first, "at {moment}");
                assert_eq!(mint_times.is_anything_since(Millis(moment)), first.is_some());
            }
        }
    }

    #[test]
    fn mint_times_are_bounded_and_can_be_dropped() {
        let ops: Vec<(u64, u64)> = (1..1_000).map(|n| (n, n * CUT_GRID_MS)).collect();
        let mut mint_times = noted(&ops);
        assert_eq!(mint_times.by_actor[&actor()].len(), SLICES_MAX);
        assert_eq!(mint_times.first_since(actor(), Millis(0)), Some(1_000 - SLICES_MAX as u64));
        mint_times.keep_only(Millis(999 * CUT_GRID_MS), Millis(2_000 * CUT_GRID_MS));
        assert_eq!(mint_times.by_actor[&actor()].len(), 1);
        mint_times.keep_only(Millis(0), Millis(998 * CUT_GRID_MS));
        assert!(mint_times.by_actor.is_empty());
    }
}
