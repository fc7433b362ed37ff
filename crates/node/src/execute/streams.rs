//! Stream operations, and the replication state that their ids and readers depend on.

use std::collections::BTreeSet;

use api::streams::{
    Consumer, Fences, ReadFrom, StreamError, StreamId, StreamOperation, StreamOutcome, StreamReads,
};
use api::{CallError, ChangeKind, Outcome};
use causality::NodeId;
use cells::Keyspace;
use cells::types::key::Kind;
use cells::types::stream::{Committed, Stream, Writers};
use cells::types::zset::Toward;
use cells::types::{Draft, TypeError, key};
use replica::Reader;
use sorted::VecMap;

use super::outcomes::{Evaluated, count, expect_kind, integer};
use super::said::ChangeKinds;
use crate::cluster::levels::Owner;
use crate::context::Context;
use crate::mutation::Mutation;
use crate::primaries::Primaries;

/// What an operation on a stream needs to know of the other replicas.
pub(super) struct StreamReplication {
    writers: Writers,
    committed: Committed,
    /// An owner in each datacenter, or the name of one that cannot be reached; `None` if the read
    /// needs no fences.
    fenced_beside: Option<Result<Vec<NodeId>, String>>,
}

/// Computes the state that an operation needs. Refuses a fence that another node must write.
pub(super) fn stream_replication(
    cx: &Context,
    primaries: &Primaries,
    (shard, keyspace): (u16, Keyspace),
    operation: &StreamOperation,
) -> Result<StreamReplication, CallError> {
    let is_primary = primaries.leads(cx.now, shard);
    // A trial sees only what is agreed, or will be with its own batch.
    let is_alone = cx.topology.is_sole_owner(shard) || cx.overlay.is_some();
    let is_only_primary = is_primary
        && (cx.is_only_writer(keyspace)
            || cx.topology.all_owners(shard).iter().all(|owner| owner.is_local));
    let writers = if is_alone || is_only_primary { Writers::One } else { Writers::Several };
    let committed = Committed::SettledBefore(cx.settling.until);
    let mut found = StreamReplication { writers, committed, fenced_beside: None };
    match operation {
        StreamOperation::Read { reads: StreamReads::Complete, .. }
            if !is_alone && !cx.is_mutated(Mutation::WatermarkIgnored) =>
        {
            let last = is_only_primary.then(|| primaries.committed_through(cx, shard)).flatten();
            found.committed = last.map_or(committed, Committed::Through);
            found.fenced_beside = Some(owner_in_each_datacenter(cx, shard, keyspace));
        }
        StreamOperation::Read { .. } => found.committed = Committed::Everything,
        StreamOperation::Fence { beside, .. } if !is_primary || !cx.topology.is_near(*beside) => {
            return Err(CallError::NoPrimary);
        }
        _ => {}
    }
    Ok(found)
}

fn owner_in_each_datacenter(
    cx: &Context,
    shard: u16,
    keyspace: Keyspace,
) -> Result<Vec<NodeId>, String> {
    let mut datacenters: VecMap<usize, Vec<NodeId>> = VecMap::new();
    let is_local_only = cx.is_only_writer(keyspace) || cx.is_mutated(Mutation::FencedLocally);
    let is_fenced = |owner: &&Owner| owner.is_local || !is_local_only;
    for owner in cx.topology.all_owners(shard).iter().filter(is_fenced) {
        datacenters.entry(owner.datacenter).or_default().push(owner.node);
    }
    let best = |nodes: Vec<NodeId>| {
        let reachable = nodes.iter().copied().filter(|node| cx.is_reachable(*node));
        let best = reachable.min_by_key(|node| cx.liveness(*node));
        best.ok_or_else(|| cx.datacenter_of(nodes[0]).unwrap_or_default().to_owned())
    };
    datacenters.into_values().map(best).collect()
}

pub(super) fn run(
    cells: &mut Reader<'_>,
    operation: &StreamOperation,
    replication: StreamReplication,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    if let StreamOperation::Replace(copy) = operation {
        key::delete(cells, draft)?;
        copy.write(draft);
        said.push(ChangeKind::StreamAdd);
        return Ok(Outcome::Done);
    }
    expect_kind(cells, Kind::Stream)?;
    Ok(run_on(&mut Stream::open(cells)?, operation, replication, draft, said)?)
}

fn run_on(
    stream: &mut Stream<'_, Reader<'_>>,
    operation: &StreamOperation,
    StreamReplication { writers, committed, fenced_beside }: StreamReplication,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Result<Outcome, TypeError> {
    Ok(match operation {
        StreamOperation::Add { creates: false, .. } | StreamOperation::Range { .. }
            if !stream.exists() =>
        {
            Outcome::Nothing
        }
        StreamOperation::Add { id, fields, trim, .. } => {
            let (id, trimmed_count) = stream.add(*id, writers, fields, *trim, draft)?;
            said.push(ChangeKind::StreamAdd);
            said.extend((trimmed_count > 0).then_some(ChangeKind::StreamTrim));
            StreamOutcome::Added { id, trimmed_count }.into()
        }
        StreamOperation::Trim(trim) => {
            removed(stream.trim(*trim, None, draft)?, ChangeKind::StreamTrim, said)
        }
        StreamOperation::Delete(ids) => {
            removed(stream.delete(&distinct(ids), draft)?, ChangeKind::StreamDelete, said)
        }
        StreamOperation::SetLastId { last, added_count, max_deleted } => {
            stream.set_last_id(*last, *added_count, *max_deleted, draft)?;
            said.push(ChangeKind::StreamSetId);
            Outcome::Done
        }
        StreamOperation::Length => count(stream.length()?),
        StreamOperation::Range { range, is_reversed, limit } => {
            let toward = if *is_reversed { Toward::Down } else { Toward::Up };
            StreamOutcome::Entries(stream.range(*range, toward, *limit)?).into()
        }
        StreamOperation::Read { from, limit, .. } => {
            let after = match from {
                ReadFrom::After(id) => Some(*id),
                ReadFrom::End => None,
                ReadFrom::LastEntry => stream.last_entry()?.and_then(|last| last.id.previous()),
            };
            let after = after.unwrap_or(stream.last_id());
            let (entries, has_more) = stream.read(after, *limit, committed, None, draft)?;
            let fences = fenced_beside.filter(|_| has_more).map(|beside| Fences {
                absent: beside.as_ref().err().cloned(),
                beside: beside.unwrap_or_default(),
                clock: stream.clock(),
            });
            StreamOutcome::Read { after, entries, fences }.into()
        }
        StreamOperation::Fence { .. } => StreamOutcome::Fenced(stream.fence(draft)?).into(),
        StreamOperation::ReadTo { after, limit, watermark } => {
            let (entries, _) = stream.read(*after, *limit, committed, Some(watermark), draft)?;
            StreamOutcome::Read { after: *after, entries, fences: None }.into()
        }
        StreamOperation::Info => StreamOutcome::Info(stream.info()?).into(),
        StreamOperation::Copy => StreamOutcome::Copy(stream.copy()?).into(),
        _ => {
            let outcome = run_on_group(stream, operation, draft, said)?;
            said.extend(stream.has_new_consumer().then_some(ChangeKind::ConsumerCreate));
            outcome
        }
    })
}

fn run_on_group(
    stream: &mut Stream<'_, Reader<'_>>,
    operation: &StreamOperation,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Result<Outcome, TypeError> {
    let done = |()| Outcome::Done;
    Ok(match operation {
        StreamOperation::CreateGroup { creates: false, .. } if !stream.exists() => {
            return Err(StreamError::NoStream.into());
        }
        StreamOperation::CreateGroup { group, start, .. } => {
            said.push(ChangeKind::GroupCreate);
            stream.create_group(group, *start, draft).map(done)?
        }
        StreamOperation::MoveGroup { group, start } => {
            said.push(ChangeKind::GroupMove);
            stream.move_group(group, *start, draft).map(done)?
        }
        StreamOperation::DestroyGroup(group) => {
            removed(stream.destroy_group(group, draft)?.into(), ChangeKind::GroupDestroy, said)
        }
        StreamOperation::ExpectGroup(group) => stream.expect_group(group).map(done)?,
        StreamOperation::CreateConsumer(by) => integer(stream.create_consumer(by, draft)?),
        StreamOperation::RemoveConsumer(by) => {
            let pending_count = stream.remove_consumer(by, draft)?;
            said.extend((!draft.is_empty()).then_some(ChangeKind::ConsumerRemove));
            count(pending_count)
        }
        StreamOperation::Deliver { by, limit, needs_acknowledgement, idle_ms } => {
            deliver(stream, by, *limit, *needs_acknowledgement, *idle_ms, draft)?.into()
        }
        StreamOperation::Release { group, ids, deliveries, is_forced } => {
            let count = stream.release_pending(group, ids, *deliveries, *is_forced, draft)?;
            removed(count, ChangeKind::Entries, said)
        }
        StreamOperation::DeliverAgain { by, after, limit } => {
            StreamOutcome::Entries(stream.deliver_again(by, *after, *limit, draft)?).into()
        }
        StreamOperation::Acknowledge { group, ids } => {
            count(stream.acknowledge(group, &distinct(ids), draft)?)
        }
        StreamOperation::DeleteWith { ids, references, group } => {
            let (replies, count) =
                stream.delete_with(ids, (*references, group.as_deref()), draft)?;
            said.extend((count > 0).then_some(ChangeKind::StreamDelete));
            Outcome::Integers(replies)
        }
        StreamOperation::Pending { group, filter } => {
            StreamOutcome::Pending(stream.pending(group, filter)?).into()
        }
        StreamOperation::Claim { claim, ids } => {
            StreamOutcome::Claimed(stream.claim(claim, &distinct(ids), draft)?).into()
        }
        StreamOperation::ClaimIdle { claim, first, limit } => {
            StreamOutcome::Claimed(stream.claim_idle(claim, *first, *limit, draft)?).into()
        }
        StreamOperation::Groups { only, limit } => {
            StreamOutcome::Groups(stream.groups(only.as_deref(), *limit)?).into()
        }
        _ => unreachable!("every other operation is about the stream itself"),
    })
}

fn deliver(
    stream: &mut Stream<'_, Reader<'_>>,
    by: &Consumer,
    limit: u64,
    needs_acknowledgement: bool,
    idle_ms: Option<u64>,
    draft: &mut Draft,
) -> Result<StreamOutcome, TypeError> {
    let claimed = idle_ms.map(|idle_ms| stream.claim_oldest(by, idle_ms, limit, draft));
    let (mut entries, claims) = claimed.transpose()?.unwrap_or_default();
    let new = stream.deliver(by, limit, &entries, draft)?;
    if needs_acknowledgement {
        stream.add_pending(by, &new, &entries, draft)?;
    }
    if idle_ms.is_none() {
        return Ok(StreamOutcome::Entries(new));
    }
    entries.extend(new);
    Ok(StreamOutcome::Delivered { entries, claims })
}

/// The outcome of a removal, which is a change if it has removed anything.
fn removed(removed_count: u64, kind: ChangeKind, said: &mut ChangeKinds) -> Outcome {
    said.extend((removed_count > 0).then_some(kind));
    count(removed_count)
}

/// Deduplicates ids, keeping their order, because a draft changes a cell at most once.
fn distinct(ids: &[StreamId]) -> Vec<StreamId> {
    let mut seen = BTreeSet::new();
    ids.iter().copied().filter(|id| seen.insert(*id)).collect()
}
