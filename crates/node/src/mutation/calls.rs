//! The known-wrong rules that alter calls and the operations sent or received; without the feature,
//! these functions change nothing.

use api::{Bytes, Call, ChangeKind, Level, Lifetime, ListOperation, Operation, StringOperation};
use causality::Millis;
use cells::OwnedBody;
use wire::Ops;

use super::Mutation;
use crate::context::Context;

/// The level that a read is answered at.
pub(crate) fn asked_level(cx: &Context, level: Level) -> Level {
    if cx.is_mutated(Mutation::ReadAnsweredEarly) { Level::One } else { weakened(cx, level) }
}

/// The level that a write is answered at.
pub(crate) fn promised_level(cx: &Context, level: Level) -> Level {
    if cx.is_mutated(Mutation::WriteAnsweredEarly) { Level::One } else { weakened(cx, level) }
}

fn weakened(cx: &Context, level: Level) -> Level {
    match level {
        Level::Two if cx.is_mutated(Mutation::TwoIsOne) => Level::One,
        Level::Three if cx.is_mutated(Mutation::ThreeIsTwo) => Level::Two,
        Level::Quorum if cx.is_mutated(Mutation::QuorumIsOne) => Level::One,
        Level::LocalQuorum if cx.is_mutated(Mutation::LocalQuorumIsOne) => Level::LocalOne,
        Level::EachQuorum if cx.is_mutated(Mutation::EachQuorumIsLocal) => Level::LocalQuorum,
        Level::All if cx.is_mutated(Mutation::AllIsQuorum) => Level::Quorum,
        level => level,
    }
}

/// Returns the operations of a write that are sent to other owners.
pub(crate) fn sent_ops(cx: &Context, ops: &Ops) -> Ops {
    if !cx.is_mutated(Mutation::RemovalNotSent) {
        return ops.clone();
    }
    let inserts =
        ops.runs().iter().filter(|run| matches!(run.head().body, OwnedBody::Insert { .. }));
    inserts.cloned().collect()
}

/// Returns the parts of a page of a peer's log that are applied.
pub(crate) fn taken_parts(cx: &Context, mut parts: wire::Parts) -> wire::Parts {
    if cx.is_mutated(Mutation::FetchedRemovalDropped) {
        for part in &mut parts {
            let kept = part.ops.runs().iter().filter(|run| run.head().body != OwnedBody::Remove);
            part.ops = kept.cloned().collect();
        }
    }
    parts
}

/// Returns the call to execute in place of this one.
#[inline]
pub(crate) fn mutated_call<B: Bytes>(cx: &Context, call: &Call<B>) -> Option<Call> {
    let Operation::Set { value, lifetime: Lifetime::Until(_), condition } = &call.operation else {
        return None;
    };
    if !cx.is_mutated(Mutation::ExpiryForgotten) {
        return None;
    }
    let operation = Operation::Set {
        value: value.to_vec(),
        lifetime: Lifetime::Forever,
        condition: *condition,
    };
    Some(Call { operation, ..B::owned(call).into_owned() })
}

/// Returns whether an operation is acknowledged without being executed.
pub(crate) fn is_pretended(cx: &Context, operation: &Operation<impl Bytes>) -> bool {
    let is_removal = matches!(
        operation,
        Operation::Delete | Operation::SetRemove { .. } | Operation::MapRemove { .. }
    );
    is_removal && cx.is_mutated(Mutation::RemovalNotMade)
}

/// Returns the event that is said for an operation that has changed nothing.
#[inline]
pub(crate) fn unearned_event(
    cx: &Context,
    operation: &Operation<impl Bytes>,
) -> Option<ChangeKind> {
    let (mutation, kind) = match operation {
        Operation::List(ListOperation::Push { .. }) => {
            (Mutation::EventOfIdlePush, ChangeKind::PushBack)
        }
        Operation::List(ListOperation::Insert { .. }) => {
            (Mutation::EventOfIdlePush, ChangeKind::ListInsert)
        }
        Operation::MapSetAbsent { .. } => (Mutation::EventOfIdlePush, ChangeKind::MapSet),
        Operation::String(StringOperation::Exchange { .. }) => {
            (Mutation::EventOfIdleSet, ChangeKind::Set)
        }
        Operation::String(StringOperation::Overwrite { .. }) => {
            (Mutation::EventOfIdleSet, ChangeKind::SetRange)
        }
        _ => return None,
    };
    cx.is_mutated(mutation).then_some(kind)
}

/// Returns the time at which a call reads.
pub(crate) fn call_time(cx: &Context) -> Millis {
    let (time, is_still) = (cx.time(), cx.is_mutated(Mutation::TimeStandsStill));
    if is_still { time.minus(time.0 % 60_000) } else { time }
}

/// Returns the time up to which expired versions are dropped.
pub(crate) fn expiry_time(cx: &Context) -> Millis {
    let time = cx.time();
    if cx.is_mutated(Mutation::ExpiredEarly) { time.plus(3_600_000) } else { time }
}

/// Passes a wrong rule on to the replica that has to follow it.
#[cfg(feature = "mutation")]
pub(crate) fn mutate_replica(cx: &mut Context, shard: u16) {
    let mutation = match cx.mutation {
        Some(Mutation::SnapshotSyncEarly) => replica::Mutation::SourceUnverified,
        Some(Mutation::SnapshotSyncUnsaved) => replica::Mutation::InstalledUnsaved,
        Some(Mutation::SnapshotNotReplayed) => replica::Mutation::NoReplay,
        Some(Mutation::SnapshotNotJoined) => replica::Mutation::ReplacesAlways,
        _ => return,
    };
    cx.replicas.get_mut(shard).into_iter().for_each(|replica| replica.mutate(Some(mutation)));
}

#[cfg(not(feature = "mutation"))]
pub(crate) const fn mutate_replica(_: &mut Context, _: u16) {}
