//! `SADD` of a member, and `ZADD` of its score, write it again, so that it survives a concurrent
//! removal. That changes the key's version, but must not abort a transaction that watches it.
//!
//! A version is a sum over dots, so the node remembers what its last rewrites have added to it.
//! Forgetting one, as in a failover, only makes a transaction abort.

use std::collections::VecDeque;

use causality::{Dot, Instant};
use cells::{KeyAddress, OwnedOp};
use xxhash_rust::xxh3::xxh3_64;

const COUNT_MAX: usize = 4_096;

/// For how long after a `WATCH` they are noted.
const WATCHED_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(crate) struct Rewrites {
    noted_until: Instant,
    /// The newest first.
    recent: VecDeque<Rewrite>,
}

#[derive(Debug)]
struct Rewrite {
    key_hash: u64,
    added: u64,
}

/// What a live dot adds to the sum of its key.
pub(crate) fn summand_of(dot: Dot) -> u64 {
    xxh3_64([dot.counter, dot.actor.bits()].map(u64::to_le_bytes).as_flattened())
}

/// The version of a key that exists: positive.
pub(crate) fn version_of(sum: u64) -> i64 {
    (sum.cast_signed() & i64::MAX).max(1)
}

impl Rewrites {
    pub(crate) fn note_watch(&mut self, now: Instant) {
        self.noted_until = now.plus(WATCHED_MS);
    }

    /// Notes the operations of a call that has changed nothing that a client can see.
    #[inline]
    pub(crate) fn note(&mut self, now: Instant, ops: &[OwnedOp]) {
        let Some(first) = ops.first().filter(|_| now < self.noted_until) else { return };
        let added = ops.iter().map(|op| summand_of(op.dot)).fold(0, u64::wrapping_add);
        let removed = ops.iter().flat_map(|op| op.removed.iter().copied());
        let added = removed.map(summand_of).fold(added, u64::wrapping_sub);
        self.recent.truncate(COUNT_MAX - 1);
        self.recent.push_front(Rewrite { key_hash: first.cell.borrow().key.hash(), added });
    }

    /// Whether only rewrites lie between two versions of a key.
    pub(crate) fn explain(&self, key: KeyAddress<'_>, watched: i64, current: i64) -> bool {
        let key_hash = key.hash();
        let mut sum = current.cast_unsigned();
        self.recent.iter().filter(|one| one.key_hash == key_hash).any(|one| {
            sum = sum.wrapping_sub(one.added);
            version_of(sum) == watched
        })
    }
}
