//! Evicts clean rows when memory is short.
//!
//! A clock hand goes round all groups; it spares each that was used since it last passed, and those
//! that changed since the last checkpoint. When it has gone all the way round without finding
//! anything it rests until a checkpoint makes rows clean: looking again for every write would cost
//! more than it finds. It takes few steps at a time, since the caller waits for it.
//!
//! A large collection is evicted in parts, so that one that is written continuously, or that is
//! larger than memory, is no obstacle: of it, only the rows that changed stay. Each of its rows is
//! a step.

use super::Memtable;

/// Where the hand is and how long it has found nothing.
#[derive(Debug, Default)]
pub(crate) struct Eviction {
    shard: u16,
    slot: u32,
    /// Of the large collection in that slot, the rows up to this column were looked at.
    within: Option<Box<[u8]>>,
    /// How often it has passed the end since it found something.
    pub(super) fruitless_rounds: u8,
}

/// The hand rests after so many ends: between the first and the last it has seen every group, and
/// those that it spared at first a second time.
const ROUNDS_MAX: u8 = 3;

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
            let Eviction { shard, slot, .. } = self.eviction;
            let Some(found) = self.shards.held.first_from(shard) else {
                self.eviction.go_to(0, 0);
                self.eviction.fruitless_rounds += 1;
                continue;
            };
            let slot = if found == shard { slot } else { 0 };
            let rows = self.shards.held.get_mut(found).expect("the shard was found just now");
            if slot as usize >= rows.slot_count() {
                let next = found.checked_add(1);
                self.eviction.fruitless_rounds += u8::from(next.is_none());
                self.eviction.go_to(next.unwrap_or(0), 0);
                continue;
            }
            if found != shard {
                self.eviction.go_to(found, 0);
            }
            let looked_at = self.evict_at(found, slot, steps_left + 1);
            steps_left = steps_left.saturating_sub(looked_at);
        }
    }

    /// Lets go what may go of the group in a slot, of a large one after looking at so many rows at
    /// most; the hand then points to what comes next. Returns how many rows it looked at.
    fn evict_at(&mut self, shard: u16, slot: u32, rows_max: usize) -> usize {
        let held = &mut self.shards.held;
        let rows = held.get_mut(shard).expect("the hand points to a shard that is there");
        let group = rows.group_mut(slot);
        let is_large = group.goes_in_parts();
        if group.is_gone() || (group.epoch > self.flushed && !is_large) {
            self.eviction.go_to(shard, slot + 1);
            return 0;
        }
        // Within a large collection the hand has passed its mark already.
        if self.eviction.within.is_none() && std::mem::take(&mut group.is_used) {
            self.eviction.fruitless_rounds = 0;
            self.eviction.go_to(shard, slot + 1);
            return 0;
        }
        let before = group.bytes();
        let mut looked_at = 0;
        if is_large {
            let within = self.eviction.within.take();
            (looked_at, self.eviction.within) =
                group.release(self.flushed, within.as_deref(), rows_max);
            let freed = before - group.bytes();
            self.bytes -= freed;
            if freed > 0 {
                rows.is_whole = false;
                self.eviction.fruitless_rounds = 0;
            }
        } else {
            self.eviction.fruitless_rounds = 0;
            self.bytes -= before;
            self.group_count -= 1;
            let overhead = rows.overhead_bytes();
            rows.is_whole = false;
            rows.remove(self.seed.hash(shard, rows.group(slot).key()), slot);
            self.bytes = self.bytes + rows.overhead_bytes() - overhead;
        }
        if self.eviction.within.is_none() {
            self.eviction.go_to(shard, slot + 1);
        }
        looked_at
    }
}
