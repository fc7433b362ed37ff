//! Removes expired keys of many cells promptly, in order of expiry.
//!
//! Sessions and rate limiters expire thousands of them each second, so they are found by an index,
//! not by a walk over all keys. Each costs one operation: a clear that also removes the key's
//! record. That is safe once nothing older than the expiry can arrive: every owner has what all
//! owners had minted until then, and no other member holds anything that old for owners. While some
//! member cannot confirm that, the slower walk ([`super::leftovers`]) removes the cells that the
//! records hide.
//!
//! Bound: a few keys per turn, then a pause.

use causality::{Instant, SKEW_BOUND_MS};

use super::leftovers::{purge_key, settled_until};
use crate::context::Context;

/// Keys that are removed in one turn, and the pause before the next ones.
const KEYS_PER_TURN: usize = 48;
const PAUSE_MS: u64 = 4;

/// The most shards that are looked at in one turn.
const SHARDS_PER_TURN: usize = 32;

/// The position of the scan for expired keys.
#[derive(Debug, Default)]
pub(crate) struct Expiry {
    due: Instant,
    shard: u16,
    /// The position in the shard's expiry index.
    column: Vec<u8>,
    /// Whether the current pass over the shards has removed anything.
    has_removed: bool,
}

impl Expiry {
    pub(crate) const fn next_deadline(&self) -> Instant {
        self.due
    }

    /// Removes the next few keys that have expired.
    pub(crate) fn remove_expired(&mut self, cx: &mut Context) {
        if cx.now < self.due {
            return;
        }
        if !cx.may_remove_by_time() {
            self.due = cx.next_round;
            return;
        }
        self.due = cx.now.plus(PAUSE_MS);
        let mut left = KEYS_PER_TURN;
        for _ in 0..SHARDS_PER_TURN {
            let Expiry { shard, column, .. } = self;
            let (at, from) = (*shard, std::mem::take(column));
            let Some(shard) = cx.replicas.first_from(at) else {
                // The pass is complete. The next begins with the next round, or sooner if this one
                // removed keys.
                let next_round = cx.next_round;
                self.shard = 0;
                if !std::mem::take(&mut self.has_removed) {
                    self.due = next_round;
                }
                return;
            };
            let from = if shard == at { from } else { Vec::new() };
            let (count, next) = self.remove_expired_in(cx, shard, &from, left);
            left -= count.min(left);
            self.shard = if next.is_some() { shard } else { shard + 1 };
            self.column = next.unwrap_or_default();
            if left == 0 {
                return;
            }
        }
    }

    /// Returns the number of keys scanned in a shard, and where to resume.
    fn remove_expired_in(
        &mut self,
        cx: &mut Context,
        shard: u16,
        from: &[u8],
        count_max: usize,
    ) -> (usize, Option<Vec<u8>>) {
        if !cx.serves(shard) || !cx.maintains(shard) {
            return (0, None);
        }
        // Wait out the skew bound too: the record also hides writes from clocks that are ahead.
        let until = settled_until(cx, shard).minus(SKEW_BOUND_MS);
        let Some(replica) = cx.replicas.get(shard) else { return (0, None) };
        // Unreadable rows are left to verification.
        let Ok((found, next)) = replica.find_expired(&mut cx.store, (from, until), count_max)
        else {
            return (0, None);
        };
        for leftover in &found {
            let (count, _) = purge_key(cx, shard, leftover, None);
            self.has_removed |= count > 0;
        }
        (found.len(), next)
    }
}
