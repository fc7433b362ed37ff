//! Evicts clean rows when memory is short.
//!
//! CLOCK eviction over all groups: it skips dirty groups and those used since its last pass. After
//! a full round without success it pauses until a checkpoint makes rows clean. Each call takes few
//! steps, since the caller waits for it.
//!
//! A large collection is evicted leaf by leaf, so that only its dirty rows stay even if it is
//! written continuously or is larger than memory. Each row counts as a step.

use super::group::Flag;
use super::{Memtable, leaf};

/// The position of the clock hand.
#[derive(Debug, Default)]
pub(crate) struct Eviction {
    shard: u16,
    slot: u32,
    /// The next column to examine in the large collection in that slot.
    within: Option<Vec<u8>>,
    /// Wraparounds since the last progress.
    pub(super) fruitless_rounds: u8,
    /// Slots and rows examined so far.
    step_count: u64,
}

/// Eviction pauses after this many wraparounds, which include two full passes.
const ROUNDS_MAX: u8 = 3;

/// So many rows of a large collection go before the goal is checked again.
const RELEASED_MAX: usize = 1024;

/// Eviction is behind when memory exceeds its goal by this fraction.
const BEHIND_PART: usize = 10;

impl Eviction {
    fn go_to(&mut self, shard: u16, slot: u32) {
        (self.shard, self.slot, self.within) = (shard, slot, None);
    }
}

impl Memtable {
    /// Evicts clean groups not used recently, until memory is within `bytes_max`, nothing clean is
    /// left, or `steps_max` is reached.
    pub(crate) fn evict(&mut self, bytes_max: usize, steps_max: usize) {
        let mut steps_left = steps_max;
        while steps_left > 0
            && self.bytes > bytes_max
            && self.eviction.fruitless_rounds < ROUNDS_MAX
        {
            steps_left -= 1;
            self.eviction.step_count += 1;
            let Eviction { shard, slot, .. } = self.eviction;
            let Some(found) = self.shards.rows.first_from(shard) else {
                self.eviction.go_to(0, 0);
                self.eviction.fruitless_rounds += 1;
                continue;
            };
            let slot = if found == shard { slot } else { 0 };
            let rows = self.shards.rows.get_mut(found).expect("the shard was found just now");
            if slot as usize >= rows.slot_count() {
                let next = found.checked_add(1);
                self.eviction.fruitless_rounds += u8::from(next.is_none());
                self.eviction.go_to(next.unwrap_or(0), 0);
                continue;
            }
            if found != shard {
                self.eviction.go_to(found, 0);
            }
            if self.bytes > bytes_max + bytes_max / BEHIND_PART {
                // A collection that is written all the time would always get its second chance.
                let group = rows.group_mut(slot);
                if group.large().is_some() {
                    group.mark(Flag::Used, false);
                }
            }
            let looked_at = self.evict_at(found, slot, steps_left + 1);
            steps_left = steps_left.saturating_sub(looked_at);
            self.eviction.step_count += looked_at as u64;
            // A leaf is examined as a whole.
            if looked_at > 0 && steps_left < leaf::ROWS_MAX {
                return;
            }
        }
    }

    pub(crate) fn eviction_step_count(&self) -> u64 {
        self.eviction.step_count
    }

    /// Evicts the group in a slot if possible, examining about `rows_max` rows of a large one,
    /// and advances the hand. Returns the number of rows examined.
    fn evict_at(&mut self, shard: u16, slot: u32, rows_max: usize) -> usize {
        let rows =
            self.shards.rows.get_mut(shard).expect("the hand points to a shard that is there");
        let group = rows.group_mut(slot);
        let is_large = group.large().is_some();
        if group.is(Flag::Gone) || (group.epoch() > self.flushed && !is_large) {
            self.eviction.go_to(shard, slot + 1);
            return 0;
        }
        // When resuming within a collection, its used bit was already checked.
        if self.eviction.within.is_none() && group.is(Flag::Used) {
            group.mark(Flag::Used, false);
            self.eviction.fruitless_rounds = 0;
            self.eviction.go_to(shard, slot + 1);
            return 0;
        }
        let mut looked_at = 0;
        if let Some(many) = group.large() {
            let count = many.len();
            let from = self.eviction.within.take().unwrap_or_default();
            self.bytes -= many.totals.bytes;
            (looked_at, self.eviction.within) =
                many.release(self.flushed, &from, rows_max.min(RELEASED_MAX));
            self.bytes += many.totals.bytes;
            if many.len() < count {
                group.mark(Flag::Complete, false);
                rows.is_resident = false;
                self.shards.has_lost_rows = true;
                self.eviction.fruitless_rounds = 0;
            }
        } else {
            self.eviction.within = None;
            let hash = self.seed.hash(shard, group.key());
            rows.is_resident = false;
            self.shards.has_lost_rows = true;
            self.eviction.fruitless_rounds = 0;
            self.remove_group(shard, hash, slot);
        }
        if self.eviction.within.is_none() {
            self.eviction.go_to(shard, slot + 1);
        }
        looked_at
    }
}
