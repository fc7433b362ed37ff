//! Batches: several operations on keys of one shard, with no other call in between.
//!
//! A batch runs in one turn of its coordinator. An operation that fails changes nothing by itself
//! and does not undo the others. No write runs after one that the node has refused, at a limit for
//! example, so a rename never removes a source that it could not copy.

use api::{ANSWER_SIZE_MAX, Batch, Call, CallError, Operation, Outcome, Part, TextError};
use cells::types::counter::{self, Tally};
use cells::types::key;
use cells::{
    Cell, CellAddress, CellHash, Family, KeyAddress, OpList, ReadCells as _, ReadControl,
    TypeError, Version, version_digest,
};
use xxhash_rust::xxh3::xxh3_64;

use super::outcomes::{Executed, stored_count};
use super::{Limits, execute, execute_within};
use crate::context::Context;
use crate::fallbacks::ReplicaKind;
use crate::primaries::Primaries;
use crate::rewrites::{Watcher, version_of};
use crate::trial::Rows;

/// From so many elements on, a key's version comes from the sum that its metadata keeps.
const SUMMED_COUNT_MIN: u64 = 1_024;

/// After this many written bytes a batch may add no more data; it travels as one message.
const WRITTEN_SIZE_MAX: usize = 64 << 20;

/// A batch runs in one turn, so it may read and write only this many times what one command may.
const LIMITS_FACTOR: usize = 3;

/// Runs a batch; the outcome is `Nothing` if a checked key has changed.
pub(super) fn execute_batch(
    cx: &mut Context,
    primaries: &Primaries,
    at @ (shard, _): (u16, ReplicaKind),
    call: &Call,
    batch: &Batch,
    mut limits: Limits<'_>,
) -> Result<Executed, CallError> {
    if !is_unchanged(cx, primaries, at, batch)? {
        return Ok((Outcome::Nothing, OpList::new()));
    }
    let (mut outcomes, mut ops) = (Vec::with_capacity(batch.parts.len()), OpList::new());
    let (mut size, mut written) = (0, 0);
    let elements_max = cx.config.coordination.command_elements_max.saturating_mul(LIMITS_FACTOR);
    let elements_before = cx.counts.elements;
    let said_before = cx.changes.said_count();
    let mut failure = check_writes(cx, batch).err();
    let exemptions = cx.cache.exemptions;
    cx.cache.exemptions.no_touch |= !call.operation.is_use();
    for part in &batch.parts {
        // Once it has written, each further write has its own time, so that none is left out.
        let shares_time = ops.is_empty() || !part.operation.is_write();
        let has_time = !shares_time || limits.stopwatch.pass_operation();
        let outcome = match &part.operation {
            Operation::Name(name) => {
                let key = KeyAddress { keyspace: part.keyspace, key: &part.key };
                cx.changes.rename(said_before, key, *name);
                Ok((Outcome::Done, OpList::new()))
            }
            Operation::ReadLimit { elements_max } => {
                limits.read_count_max = limits.read_count_max.min(*elements_max);
                Ok((Outcome::Done, OpList::new()))
            }
            Operation::Batch(_) | Operation::OnShard { .. } => Err(CallError::EmptyKey),
            _ if part.key.is_empty() => Err(CallError::EmptyKey),
            operation if let Some(error) = failure.as_ref().filter(|_| operation.is_write()) => {
                Err(error.clone())
            }
            _ if cx.counts.elements - elements_before > elements_max as u64 => {
                Err(CallError::TooManyElements)
            }
            _ if !has_time => Err(CallError::OutOfTime),
            // Each change of a string holds its full value, and all travel in one message.
            operation if written > WRITTEN_SIZE_MAX && operation.needs_room() => {
                Err(CallError::TooLarge { what: "what a transaction writes".into() })
            }
            operation if size > ANSWER_SIZE_MAX && !operation.is_write() => {
                Err(CallError::TooLarge { what: "the answer".into() })
            }
            _ if cx.topology.shard_of(&part.key) != shard => Err(CallError::NoOwner),
            _ if shares_time => execute_within(cx, primaries, at, &call_of(part, call), limits),
            _ => execute(cx, primaries, at, &call_of(part, call)),
        };
        outcomes.push(match outcome {
            Ok((outcome, minted)) => {
                written += minted.iter().map(|op| op.payload().len()).sum::<usize>();
                ops.append(minted);
                keep_answer(outcome, &mut size)
            }
            Err(error) if part.operation.is_write() && is_refusal(&error) => {
                failure = Some(error.clone());
                Outcome::Failed(error)
            }
            Err(error) => Outcome::Failed(error),
        });
    }
    cx.cache.exemptions = exemptions;
    Ok((Outcome::Batch(outcomes), ops))
}

/// The call for one part of a batch.
fn call_of(Part { keyspace, key, operation }: &Part, batch: &Call) -> Call {
    Call { keyspace: *keyspace, key: key.clone(), operation: operation.clone(), ..*batch }
}

/// Adds an answer to the `size` of a batch's. A long one is dropped once that is too large.
fn keep_answer(outcome: Outcome, size: &mut usize) -> Outcome {
    let is_dropped = *size > ANSWER_SIZE_MAX && outcome.size() > api::SHORT_ANSWER_SIZE_MAX;
    *size += outcome.size();
    if is_dropped { Outcome::Failed(CallError::AnswerNotKept) } else { outcome }
}

/// Whether every key that a batch checks has the version that it expects.
fn is_unchanged(
    cx: &mut Context,
    primaries: &Primaries,
    (shard, kind): (u16, ReplicaKind),
    batch: &Batch,
) -> Result<bool, CallError> {
    for check in &batch.checks {
        let key = KeyAddress { keyspace: check.keyspace, key: &check.key };
        let version = version(cx, shard, kind, key)?;
        let count = cx.replicas.get(shard).map_or(0, |replica| replica.insertions_count(key));
        let watcher = Watcher { actor: cx.config.actor(), term: primaries.term_of(shard), count };
        if !cx.rewrites.explain(key, check.version, version, watcher) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether the node could not do a valid operation. After other errors a batch goes on, as a
/// transaction does in Redis.
const fn is_refusal(error: &CallError) -> bool {
    matches!(
        error,
        CallError::TooLarge { .. }
            | CallError::TooManyElements
            | CallError::OutOfTime
            | CallError::TooManySiblings { .. }
            | CallError::PositionTooLong
            | CallError::Text(
                TextError::TooLong
                    | TextError::TooManySplices
                    | TextError::PositionTooLong
                    | TextError::ContextAhead
            )
            | CallError::Busy
            | CallError::Storage(_)
    )
}

/// Checks the limit up front, so that a batch that is known to exceed it writes nothing.
fn check_writes(cx: &Context, batch: &Batch) -> Result<(), CallError> {
    let counts = batch.parts.iter().map(|part| stored_count(&part.operation));
    let fits = counts.max().unwrap_or(0) <= cx.config.coordination.command_elements_max;
    if fits { Ok(()) } else { Err(CallError::TooManyElements) }
}

/// Returns a number that changes whenever the key does: 0 when there is no such key.
pub(super) fn version(
    cx: &mut Context,
    shard: u16,
    kind: ReplicaKind,
    key: KeyAddress<'_>,
) -> Result<i64, CallError> {
    let time = cx.time();
    let replica = match kind {
        ReplicaKind::Owned => cx.replicas.get(shard),
        ReplicaKind::Fallback => cx.fallbacks.replica(shard),
    };
    let replica = replica.ok_or(CallError::NoOwner)?;
    let mut rows = Rows::of(&mut cx.store, &mut cx.overlay);
    let mut reader = replica.reader(&mut *rows, key, time)?;
    // Cells may outlive their key: expired data, and settings.
    if !key::exists(&mut reader)? {
        return Ok(0);
    }
    let elements = reader.elements_digest(SUMMED_COUNT_MIN)?;
    let mut sum = elements.unwrap_or(0);
    let families = reader.families();
    // Stream reads write marks, which must not change the version.
    let is_read = |family: &Family| {
        families.may_have(*family)
            && *family != Family::StreamMark
            && (elements.is_none() || !family.is_collection())
    };
    for family in (0..=u8::MAX).filter_map(Family::from_byte).filter(is_read) {
        reader.scan_prefix(&[family as u8], |subkey, cell| {
            let of_cell = |column: &[u8]| digest_of(CellAddress { key, column }, cell);
            sum = sum.wrapping_add(family.with_column(subkey, of_cell)?);
            Ok(ReadControl::Continue)
        })?;
    }
    Ok(version_of(sum))
}

/// What a cell adds to its key's version. A floor that another owner has minted too adds nothing;
/// the first one changes the counter's total.
fn digest_of(address: CellAddress<'_>, cell: &Cell<'_>) -> Result<u128, TypeError> {
    let has_counter = address.family().is_some_and(Family::has_counters);
    let is_floor = |version: &Version<'_>| has_counter && counter::is_floor(version.payload);
    let hash = CellHash::new(address);
    let values = cell.live.iter().filter(|version| !is_floor(version));
    let sum = values.map(|version| version_digest(hash, version)).fold(0, u128::wrapping_add);
    if !cell.live.iter().any(is_floor) {
        return Ok(sum);
    }
    let total = Tally::of(cell)?.total().unwrap_or_default();
    Ok(sum.wrapping_add(xxh3_64(&[address.column, total.to_string().as_bytes()].concat()).into()))
}
