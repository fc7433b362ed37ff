//! Several operations on keys of one shard, executed together by one coordinator.

use cells::Keyspace;
use codec::{Coded, DecodeError, Reader, coded_struct};

use crate::Operation;

/// Operations that run in order and in isolation at their coordinator. Other coordinators may write
/// the same keys concurrently.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// Preconditions; if one fails, nothing is executed.
    pub checks: Vec<Check>,
    /// The operations, in execution order.
    pub parts: Vec<Part>,
    /// Identifies the batch among those on its call's key, so that a retry is not executed again.
    pub idempotency_key: Option<IdempotencyKey>,
}
coded_struct!(Batch { checks, parts, idempotency_key });

/// The name under which a user may repeat a batch. Each user has names of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdempotencyKey {
    /// Who has sent the batch.
    pub user: String,
    /// What the user calls it.
    pub name: Vec<u8>,
}
coded_struct!(IdempotencyKey { user, name });

/// A precondition: the key has not changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// The keyspace of the key.
    pub keyspace: Keyspace,
    /// The key; it must belong to the batch's shard.
    pub key: Vec<u8>,
    /// The expected result of [`Operation::Version`].
    pub version: i64,
}
coded_struct!(Check { keyspace, key, version });

/// One operation of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The keyspace of the key.
    pub keyspace: Keyspace,
    /// The key; it must belong to the batch's shard.
    pub key: Vec<u8>,
    /// The operation; neither a nested batch nor a shard operation.
    pub operation: Operation,
}
coded_struct!(Part { keyspace, key, operation = read_part });

impl Batch {
    /// Makes a batch without conditions.
    #[must_use]
    pub fn of(parts: Vec<Part>) -> Self {
        Self { parts, ..Self::default() }
    }
}

/// The number of the `Batch` variant in the encodings of [`Operation`] and [`crate::Outcome`].
const BATCH: u8 = 201;

/// Reads the operation or the outcome of a part. Batches do not nest, which bounds the recursion.
pub(crate) fn read_part<T: Coded>(reader: &mut Reader<'_>) -> Result<T, DecodeError> {
    if reader.rest().first() == Some(&BATCH) {
        return Err(DecodeError::Inconsistent("batch"));
    }
    T::read(reader)
}
