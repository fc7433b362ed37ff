//! `SADD` of a member, and `ZADD` of its score, write it again, so that it survives a concurrent
//! removal. That changes the key's version, but must not abort a transaction that watches it.
//!
//! A version is a sum of digests, so the node remembers what its last rewrites have added to it.
//! Forgetting one, as in a failover, only makes a transaction abort.

use std::collections::VecDeque;

use causality::Instant;
use cells::{CellHash, KeyAddress, OwnedOp, element_digest};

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
    added: u128,
}

/// The version of a key that exists: positive.
#[expect(clippy::cast_possible_truncation, reason = "the low half is meant")]
pub(crate) fn version_of(sum: u128) -> i64 {
    (sum as i64 & i64::MAX).max(1)
}

/// What an operation adds to the sum of its key.
#[cold]
fn added_by(op: &OwnedOp) -> u128 {
    let hash = CellHash::new(op.cell.borrow());
    let removed = op.removed.iter().map(|dot| element_digest(hash, *dot, 0));
    removed.fold(element_digest(hash, op.dot, 0), u128::wrapping_sub)
}

impl Rewrites {
    pub(crate) fn note_watch(&mut self, now: Instant) {
        self.noted_until = now.plus(WATCHED_MS);
    }

    /// Notes the operations of a call that has changed nothing that a client can see.
    #[inline]
    pub(crate) fn note(&mut self, now: Instant, ops: &[OwnedOp]) {
        let Some(first) = ops.first().filter(|_| now < self.noted_until) else { return };
        let added = ops.iter().map(added_by).fold(0, u128::wrapping_add);
        self.recent.truncate(COUNT_MAX - 1);
        self.recent.push_front(Rewrite { key_hash: first.cell.borrow().key.hash(), added });
    }

    /// Whether only rewrites lie between two versions of a key.
    pub(crate) fn explain(&self, key: KeyAddress<'_>, watched: i64, current: i64) -> bool {
        let key_hash = key.hash();
        let mut sum = u128::from(current.cast_unsigned());
        self.recent.iter().filter(|one| one.key_hash == key_hash).any(|one| {
            sum = sum.wrapping_sub(one.added);
            version_of(sum) == watched
        })
    }
}
