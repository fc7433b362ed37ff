//! Idempotency keys: a batch that names one runs once, and retries get the same answer.
//!
//! Its receipt, a hash of the batch and the outcome, is a string that expires, in the cluster's own
//! keyspace and in the batch's shard. It is replicated in one message with what the batch wrote, so
//! the next primary knows it.
//!
//! Each user's receipts have a stem of their own, by which replicas count their bytes. At the limit
//! new idempotency keys are refused; no receipt is dropped before its time.

use api::{
    Batch, Call, CallError, IdempotencyKey, Lifetime, Operation, Outcome, SetCondition, TextError,
};
use cells::Keyspace;
use codec::{Coded, put_slice};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use super::batches::execute_batch;
use super::outcomes::Executed;
use super::{Limits, execute};
use crate::context::Context;
use crate::fallbacks::ReplicaKind;
use crate::primaries::Primaries;

/// How long a receipt is kept after it was last asked for.
const LIFETIME_MS: u64 = 3_600_000;

/// The largest outcome that a receipt holds. Repeats of a batch with a larger one are refused.
const OUTCOME_SIZE_MAX: usize = 1 << 20;

/// Runs a batch unless there is a receipt for its idempotency key.
pub(super) fn execute_once(
    cx: &mut Context,
    primaries: &Primaries,
    at: (u16, ReplicaKind),
    call: &Call,
    batch: &Batch,
    IdempotencyKey { user, name }: &IdempotencyKey,
) -> Result<Executed, CallError> {
    // A lost primary's receipt may arrive late, and report a take that the merge has absorbed.
    if batch.parts.iter().any(|part| part.operation.on_bounded().is_some()) {
        return Err(CallError::NotForBounded { what: "an idempotency key".into() });
    }
    let stem = format!("receipt:{:016x}", xxh3_64(user.as_bytes())).into_bytes();
    let key = receipt_key(cx, call, &stem, name);
    let on_receipt =
        |operation| Call { keyspace: Keyspace::OWN, key: key.clone(), operation, ..*call };
    let hash = xxh3_64(&batch.to_bytes()).to_be_bytes();
    let (outcome, mut ops) = match execute(cx, primaries, at, &on_receipt(Operation::Get))?.0 {
        Outcome::Value(receipt) => {
            let kept = receipt.strip_prefix(&hash).ok_or(CallError::IdempotencyKeyReused)?;
            let outcome = Outcome::from_bytes(kept);
            (outcome.map_err(|error| CallError::Storage(error.to_string()))?, cells::OpList::new())
        }
        _ if is_full(cx, at.0, &stem) => return Err(CallError::TooManyReceipts),
        _ => {
            let stopwatch = cx.stopwatch();
            execute_batch(cx, primaries, at, call, batch, Limits::new(&stopwatch))?
        }
    };
    // The client is told to retry, which a receipt would answer with the same refusal.
    if ops.is_empty() && is_too_early(&outcome) {
        return Ok((outcome, ops));
    }
    let lost = Outcome::Failed(CallError::AnswerNotKept);
    let kept = if outcome.size() <= OUTCOME_SIZE_MAX { &outcome } else { &lost };
    // A retry rewrites the receipt to wait for its level, which the first try may have missed.
    let write = Operation::Set {
        value: [&hash[..], &kept.to_bytes()].concat(),
        lifetime: Lifetime::Until(cx.time().plus(LIFETIME_MS)),
        condition: SetCondition::Always,
    };
    ops.append(execute(cx, primaries, at, &on_receipt(write))?.1);
    Ok((outcome, ops))
}

/// Whether an edit of the batch waits for characters that have not arrived.
fn is_too_early(outcome: &Outcome) -> bool {
    let refusal = Outcome::Failed(CallError::Text(TextError::ContextAhead));
    matches!(outcome, Outcome::Batch(parts) if parts.contains(&refusal))
}

/// Whether a user's receipts at this node have reached their limit.
fn is_full(cx: &Context, shard: u16, stem: &[u8]) -> bool {
    let replicas = cx.replicas.values().chain(cx.fallbacks.replica(shard));
    let bytes: u64 = replicas.map(|replica| replica.own_bytes(stem)).sum();
    bytes >= cx.config.coordination.receipt_bytes_max
}

/// Derives the receipt's key from the call's key and the idempotency key, in the call's shard.
fn receipt_key(cx: &Context, call: &Call, stem: &[u8], idempotency_key: &[u8]) -> Vec<u8> {
    let mut name = call.keyspace.0.to_be_bytes().to_vec();
    put_slice(&mut name, &call.key);
    name.extend_from_slice(idempotency_key);
    let shard = cx.topology.shard_of(&call.key);
    let mut tags = (0..u32::MAX).map(u32::to_be_bytes).filter(|tag| !tag.contains(&b'}'));
    let tag = tags.find(|tag| cx.topology.shard_of(tag) == shard);
    let tag = tag.expect("four bytes reach every slot");
    [stem, b"{", &tag, b"}", &xxh3_128(&name).to_be_bytes()].concat()
}
