//! `SADD` of a member, and `ZADD` of its score, write it again, so that it survives a concurrent
//! removal. That changes the key's version, but must not abort a transaction that watches it.
//!
//! A version is a sum of digests, so the node remembers what its last rewrites have added to it.
//! Forgetting one, as in a failover, only makes a transaction abort.

use std::collections::VecDeque;

use causality::{Instant, NodeId};
use cells::{CellHash, KeyAddress, OwnedOp, element_digest};

const COUNT_MAX: usize = 4_096;

/// For how long after a `WATCH` they are noted.
const WATCHED_MS: u64 = 60_000;

/// The parts of a [mark](watch_mark), below its sign.
const VERSION_BITS: i64 = i64::MAX & !AT_PRIMARY & !NODE_BITS & !0xffff;
const AT_PRIMARY: i64 = 0x80 << u16::BITS;
const NODE_BITS: i64 = 0x7f << u16::BITS;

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
    insertions_count: u16,
}

/// The version of a key that exists: positive.
#[expect(clippy::cast_possible_truncation, reason = "the low half is meant")]
pub(crate) fn version_of(sum: u128) -> i64 {
    (sum as i64 & i64::MAX).max(1)
}

/// What `WATCH` keeps of a key: the high 39 bits of its version, whether a node was primary, the
/// end of its id, and the [count of insertions](replica::Replica::watch) there. Unlike a version it
/// is negative.
pub(crate) fn watch_mark(version: i64, node: NodeId, is_primary: bool, count: u16) -> i64 {
    let role = if is_primary { AT_PRIMARY } else { 0 };
    i64::MIN | role | (version & VERSION_BITS) | node_bits(node) | i64::from(count)
}

/// Whether a mark was taken by `node` as primary, and not by `me`.
pub(crate) fn is_mark_of_primary(mark: i64, node: NodeId, me: NodeId) -> bool {
    let is_of = |node| mark & NODE_BITS == node_bits(node);
    mark < 0 && mark & AT_PRIMARY != 0 && is_of(node) && !is_of(me)
}

fn node_bits(NodeId(id): NodeId) -> i64 {
    (i64::from(id) << u16::BITS) & NODE_BITS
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
        let key_hash = first.cell.borrow().key.hash();
        let insertions_count = u16::try_from(ops.len()).unwrap_or(0);
        self.recent.push_front(Rewrite { key_hash, added, insertions_count });
    }

    /// Whether nothing but rewrites lies between a version or a mark, and a key's current version.
    /// `counted` is this node with its count of the key's insertions, if it has one.
    pub(crate) fn explain(
        &self,
        key: KeyAddress<'_>,
        watched: i64,
        current: i64,
        counted: Option<(NodeId, u16)>,
    ) -> bool {
        let is_watched = |version: i64, rewritten: u16| match counted {
            _ if watched >= 0 => version == watched,
            Some((node, count)) if node_bits(node) == watched & NODE_BITS => {
                watch_mark(version, node, true, count.wrapping_sub(rewritten))
                    == watched | AT_PRIMARY
            }
            _ => version & VERSION_BITS == watched & VERSION_BITS,
        };
        let key_hash = key.hash();
        let mut sum = u128::from(current.cast_unsigned());
        let mut rewritten = 0_u16;
        is_watched(current, 0)
            || self.recent.iter().filter(|one| one.key_hash == key_hash).any(|one| {
                sum = sum.wrapping_sub(one.added);
                rewritten = rewritten.wrapping_add(one.insertions_count);
                is_watched(version_of(sum), rewritten)
            })
    }
}
