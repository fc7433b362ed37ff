//! `SADD` of a member, and `ZADD` of its score, write it again, so that it survives a concurrent
//! removal. That changes the key's version, but must not abort a transaction that watches it.
//!
//! A version is a sum of digests, so the node remembers what its last rewrites have added to it.
//! Forgetting one, as in a failover, only makes a transaction abort.

use std::collections::VecDeque;

use causality::{Actor, Instant};
use cells::{CellHash, KeyAddress, Op, OpList, element_digest};
use xxhash_rust::xxh3::xxh3_64;

const COUNT_MAX: usize = 4_096;

/// For how long after a `WATCH` they are noted.
const WATCHED_MS: u64 = 60_000;

/// The parts of a [mark](Watcher::mark), below its sign.
const AT_PRIMARY: i64 = 1 << 62;
const VERSION_BITS: i64 = (AT_PRIMARY - 1) & !NODE_BITS & !COUNT_BITS;
const NODE_BITS: i64 = 0xffff << 14;
const COUNT_BITS: i64 = (1 << 14) - 1;

#[derive(Debug, Default)]
pub(crate) struct Rewrites {
    noted_until: Instant,
    /// The newest first.
    recent: VecDeque<Rewrite>,
}

#[derive(Debug)]
struct Rewrite {
    key_hash: u64,
    added: u128,
    insertions_count: u64,
}

/// The version of a key that exists: positive.
#[expect(clippy::cast_possible_truncation, reason = "the low half is meant")]
pub(crate) fn version_of(sum: u128) -> i64 {
    (sum as i64 & i64::MAX).max(1)
}

/// A node that counts the [insertions](replica::Replica::watch) into a key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Watcher {
    pub(crate) actor: Actor,
    pub(crate) term: u64,
    pub(crate) count: u64,
}

impl Watcher {
    /// What `WATCH` keeps of a key. Unlike a version it is negative.
    ///
    /// A primary's mark holds only there and in that term, since no other node knows whether an
    /// element has come and gone. With Redis, a failover ends the connection, and the transaction
    /// with it. Any other mark may be checked at another node, which compares only the version.
    pub(crate) fn mark(self, version: i64, is_primary: bool) -> i64 {
        let term = if is_primary { self.term } else { 0 };
        let words = [version.cast_unsigned(), self.actor.bits(), term, self.count];
        let hash = xxh3_64(words.map(u64::to_le_bytes).as_flattened()).cast_signed();
        if is_primary {
            return i64::MIN | AT_PRIMARY | hash;
        }
        i64::MIN | (version & VERSION_BITS) | self.node_bits() | (hash & COUNT_BITS)
    }

    /// Whether a version or a mark is that of a key in this state.
    fn confirms(self, watched: i64, version: i64) -> bool {
        let is_primary = watched & AT_PRIMARY != 0;
        if watched >= 0 {
            version == watched
        } else if is_primary || watched & NODE_BITS == self.node_bits() {
            self.mark(version, is_primary) == watched
        } else {
            version & VERSION_BITS == watched & VERSION_BITS
        }
    }

    fn node_bits(self) -> i64 {
        (i64::from(self.actor.node().0) << NODE_BITS.trailing_zeros()) & NODE_BITS
    }
}

/// What an operation adds to the sum of its key.
#[cold]
fn added_by(op: &Op<'_>) -> u128 {
    let hash = CellHash::new(op.cell);
    let removed = op.removed.iter().map(|dot| element_digest(hash, *dot, 0));
    removed.fold(element_digest(hash, op.dot, 0), u128::wrapping_sub)
}

impl Rewrites {
    pub(crate) fn note_watch(&mut self, now: Instant) {
        self.noted_until = now.plus(WATCHED_MS);
    }

    /// Notes the operations of a call that has changed nothing that a client can see.
    #[inline]
    pub(crate) fn note(&mut self, now: Instant, ops: &OpList) {
        let Some(first) = ops.first().filter(|_| now < self.noted_until) else { return };
        let added = ops.iter().map(|op| added_by(&op)).fold(0, u128::wrapping_add);
        self.recent.truncate(COUNT_MAX - 1);
        let key_hash = first.cell.borrow().key.hash();
        let insertions_count = ops.len() as u64;
        self.recent.push_front(Rewrite { key_hash, added, insertions_count });
    }

    /// Whether nothing but rewrites lies between a version or a mark, and a key's current version.
    pub(crate) fn explain(
        &self,
        key: KeyAddress<'_>,
        watched: i64,
        current: i64,
        mut watcher: Watcher,
    ) -> bool {
        let key_hash = key.hash();
        let mut sum = u128::from(current.cast_unsigned());
        watcher.confirms(watched, current)
            || self.recent.iter().filter(|one| one.key_hash == key_hash).any(|one| {
                sum = sum.wrapping_sub(one.added);
                watcher.count = watcher.count.wrapping_sub(one.insertions_count);
                watcher.confirms(watched, version_of(sum))
            })
    }
}
