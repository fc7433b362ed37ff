//! The digest of one live version: what the hash tree sums.
//!
//! Only the cell's address and the dot go in: a dot names one payload for ever, so two replicas
//! that hold the same (cell, dot) hold the same bytes, and the digest costs the same however
//! large the payload is. The exception is [`content_digest`].

use causality::{Dot, NodeId};
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128};

use crate::concat::with_concatenated;
use crate::{CellAddress, Version};

/// The hash of a cell's address, computed once per operation and combined with each dot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CellHash(u128);

impl CellHash {
    /// Hashes a cell's address.
    #[must_use]
    pub fn new(cell: CellAddress<'_>) -> Self {
        let mut head = [0; 12];
        head[..4].copy_from_slice(&cell.key.keyspace.0.to_be_bytes());
        // The length keeps (key, column) pairs apart that concatenate to the same bytes.
        head[4..].copy_from_slice(&(cell.key.key.len() as u64).to_be_bytes());
        Self(with_concatenated(head, [cell.key.key, cell.column], xxh3_128))
    }
}

/// Returns the digest of one live version; sums of these are compared between replicas.
#[must_use]
pub fn version_digest(cell: CellHash, version: &Version<'_>) -> u128 {
    element_digest(cell, version.dot, content_digest(version.dot, version.payload))
}

/// Returns what a payload adds to its version's digest: nothing, unless a linearizable keyspace has
/// minted it. Those dots are positions in an order. If a majority forgets a position unnoticed, it
/// is decided twice, and only the payloads tell the two apart.
#[inline]
#[must_use]
pub fn content_digest(dot: Dot, payload: &[u8]) -> u64 {
    if dot.actor.node() == NodeId::GROUP { xxh3_64_with_seed(payload, dot.counter) } else { 0 }
}

/// Returns the digest of a dot in a cell, with its [`content_digest`].
#[must_use]
pub fn element_digest(cell: CellHash, dot: Dot, content: u64) -> u128 {
    let mut bytes = [0; 32];
    bytes[..16].copy_from_slice(&cell.0.to_le_bytes());
    bytes[16..24].copy_from_slice(&dot.actor.bits().to_le_bytes());
    bytes[24..].copy_from_slice(&dot.counter.to_le_bytes());
    xxh3_128(&bytes) ^ u128::from(content)
}
