//! Keys of many cells that have ended go soon after their end, in the order of their ends.
//!
//! Sessions and rate limiters make thousands of them each second, so they are found by an index and
//! not by a walk over all keys, and each costs one operation: a clear that takes the key's record
//! too. That is safe once nothing older than the end can come any more: every owner has what all
//! had minted until then, and no other member keeps anything so old for owners. While some member
//! cannot say so, the slower walk ([`super::leftovers`]) removes what the records hide.
//!
//! Bound: few keys in a turn, with a rest after it.

use causality::{Instant, SKEW_BOUND_MS};

use super::leftovers::{Walk, settled_until};
use crate::context::Context;

/// Keys that are removed in one turn, and the rest before the next ones.
const KEYS_PER_TURN: usize = 48;
const REST_MS: u64 = 4;

/// The most shards that are looked at in one turn.
const SHARDS_PER_TURN: usize = 32;

/// Where the search for ended keys stands.
#[derive(Debug, Default)]
pub(crate) struct Expiry {
    due: Instant,
    shard: u16,
    /// The place in the shard's index of ends.
    column: Vec<u8>,
    /// Something was removed since the search began at the first shard.
    has_removed: bool,
}

impl Expiry {
    /// When ended keys are looked for next.
    pub(crate) const fn next_deadline(&self) -> Instant {
        self.due
    }

    /// Removes the next few keys that have ended.
    pub(crate) fn remove_expired(&mut self, cx: &mut Context, walk: &mut Walk) {
        if cx.now < self.due {
            return;
        }
        if !cx.may_remove_by_time() {
            self.due = cx.next_round;
            return;
        }
        self.due = cx.now.plus(REST_MS);
        let mut left = KEYS_PER_TURN;
        for _ in 0..SHARDS_PER_TURN {
            let Expiry { shard, column, .. } = self;
            let (at, from) = (*shard, std::mem::take(column));
            let Some(shard) = cx.replicas.first_from(at) else {
                // All were looked at. What has ended since is found with the next round, and sooner
                // when there was much to do.
                let next_round = cx.next_round;
                self.shard = 0;
                if !std::mem::take(&mut self.has_removed) {
                    self.due = next_round;
                }
                return;
            };
            let from = if shard == at { from } else { Vec::new() };
            let (count, next) = self.remove_expired_in(cx, walk, shard, &from, left);
            left -= count.min(left);
            self.shard = if next.is_some() { shard } else { shard + 1 };
            self.column = next.unwrap_or_default();
            if left == 0 {
                return;
            }
        }
    }

    /// Returns how many keys of a shard were looked at, and where to go on in it.
    fn remove_expired_in(
        &mut self,
        cx: &mut Context,
        walk: &mut Walk,
        shard: u16,
        from: &[u8],
        count_max: usize,
    ) -> (usize, Option<Vec<u8>>) {
        if !cx.serves(shard) || !cx.maintains(shard) {
            return (0, None);
        }
        // The record has to be over as well, which hides what clocks ahead have written.
        let until = settled_until(cx, shard).minus(SKEW_BOUND_MS);
        let Some(replica) = cx.replicas.get(shard) else { return (0, None) };
        // Rows that cannot be read are the business of verification.
        let Ok((found, next)) = replica.find_ended(&mut cx.store, (from, until), count_max) else {
            return (0, None);
        };
        for leftover in &found {
            let (count, _) = walk.purge_key(cx, shard, leftover, None);
            self.has_removed |= count > 0;
        }
        (found.len(), next)
    }
}
