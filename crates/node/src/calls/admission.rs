//! What a call needs before it may run: enough owners in reach for its level, and room.

use api::{Bytes, Call, CallError, Level, Operation, PARAMETERS_KEY};
use cells::Keyspace;
use storage::StoreError;

use super::fallback_nodes::{fallback_nodes, fallback_nodes_with_me};
use crate::cluster::levels::{FallbackNode, Owners, Requirement, implies_local_quorum, meet_level};
use crate::context::Context;
use crate::effect::Need;
use crate::mutation::Mutation;

/// Where a call is about to run.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    /// On this node's replica of a shard.
    Owned(u16),
    /// On a fallback replica, since no owner of the shard is in reach.
    Fallback(u16),
    /// In a turn, a transaction or a linearizable batch, which answers for its level.
    Admitted,
}

/// Refuses a call whose level cannot be met, or for which there is no room. A transaction is
/// admitted as one call, and once more at its first write.
#[inline]
pub(crate) fn admit(
    cx: &mut Context,
    call: &Call<impl Bytes>,
    target: Target,
) -> Result<(), CallError> {
    let refusal = match target {
        Target::Fallback(shard) => fallback_refusal(cx, shard, call),
        _ if !call.operation.is_write() => return Ok(()),
        Target::Owned(shard) => refusal(cx, shard, call.write, &fallback_nodes(cx, shard)),
        Target::Admitted => None,
    };
    refusal.or_else(|| lack_of_space(cx, call)).map_or(Ok(()), Err)
}

/// Returns an error unless a call's level or the quorum mode allows a fallback replica.
#[cold]
fn fallback_refusal(cx: &Context, shard: u16, call: &Call<impl Bytes>) -> Option<CallError> {
    let is_write = call.operation.is_write();
    let is_at_any = is_write && call.write == Level::Any;
    let is_of_shard =
        matches!(call.operation, Operation::OnShard { .. }) || call.operation.spans_all();
    if is_of_shard || !cx.is_sloppy() && !is_at_any {
        Some(CallError::NoOwner)
    } else if !is_write {
        cx.fallbacks.replica(shard).is_none().then_some(CallError::NoOwner)
    } else if cx.fallbacks.bytes() > cx.config.coordination.hint_bytes_max {
        Some(CallError::Busy)
    } else if is_at_any {
        None
    } else {
        refusal(cx, shard, call.write, &fallback_nodes_with_me(cx, shard))
    }
}

/// Whether there is room for a write.
#[inline]
pub(crate) fn has_room(cx: &mut Context, call: &Call<impl Bytes>) -> bool {
    let has_plenty = !cx.cache.is_full
        && cx.cache.full_followers.is_empty()
        && cx.cramped_followers.is_empty()
        && cx.store.admit().is_ok();
    has_plenty || lack_of_space(cx, call).is_none()
}

/// Returns an error if the store has no room for a call. Repair and removals have a reserve,
/// and so has `CONFIG SET`: an operator needs it to get out of the shortage.
#[inline(never)]
fn lack_of_space(cx: &mut Context, call: &Call<impl Bytes>) -> Option<CallError> {
    let is_parameters = call.keyspace == Keyspace::OWN && *call.key == *PARAMETERS_KEY.as_bytes();
    if !call.operation.needs_room() || is_parameters {
        let fits = !call.operation.is_write() || cx.store.has_room_for_removals();
        return (!fits).then(|| CallError::Full { what: "disk".into() });
    }
    match cx.store.admit() {
        Ok(()) if are_followers_cramped(cx, call) => {
            Some(CallError::Full { what: "disk at its followers".into() })
        }
        Ok(()) => cx.lacks_memory_for(call).then_some(CallError::AboveMemoryLimit),
        Err(StoreError::Full { what }) => Some(CallError::Full { what: what.into() }),
        Err(error) => Some(CallError::Storage(error.to_string())),
    }
}

/// Whether so many followers are low on disk that a proposal would hold up the deletes behind it.
fn are_followers_cramped(cx: &Context, call: &Call<impl Bytes>) -> bool {
    let is_cramped = |shard: u16| {
        let has_room = |node| !cx.cramped_followers.contains(&node) && cx.is_reachable(node);
        cx.is_proposing(shard)
            && need_of(cx, shard, call.write) != Need::Nothing
            && !meet_level(Level::LocalQuorum, cx.write_sets(shard), has_room)
    };
    !cx.cramped_followers.is_empty() && shard_of_call(cx, call).is_some_and(is_cramped)
}

/// Returns an error if too few nodes are reachable for a write's level, or cannot get it in time.
pub(crate) fn refusal(
    cx: &Context,
    shard: u16,
    level: Level,
    fallback_nodes: &[FallbackNode],
) -> Option<CallError> {
    let sets = cx.write_sets(shard);
    let participates = |node| {
        cx.may_count_for(node, shard, level)
            || cx.is_mutated(Mutation::HintCountsAsOwner)
            || fallback_nodes.iter().any(|fallback_node| fallback_node.owner == node)
    };
    if !meet_level(level, sets, participates) {
        return Some(Requirement::across(level, sets).missed(participates));
    }
    if cx.backlogs.is_empty() {
        return None;
    }
    cx.backlog_refusal(|is_in_time| {
        meet_level(level, sets, |it| participates(it) && is_in_time(it))
    })
}

/// What a primary's write at a level needs of its followers.
#[inline]
pub(crate) fn need_of(cx: &Context, shard: u16, level: Level) -> Need {
    let sets = cx.write_sets(shard);
    if level != Level::LocalQuorum && !implies_local_quorum(level, sets) {
        return Need::Nothing;
    }
    let is_majority = level == Level::LocalQuorum
        || level == Level::Quorum && is_met_by_primary(cx, shard, level);
    // A majority of two is both, so a read of either must show the write. Unlike a read of
    // several, that does not wait for the proposals that it finds.
    let is_pair = |set: &Owners| set.iter().filter(|owner| owner.is_local).count() == 2;
    let needs_all = sets.iter().any(is_pair);
    if is_majority && needs_all {
        marks::hit!(majority_is_both_owners);
    }
    if is_majority && !needs_all { Need::Held } else { Need::Applied }
}

/// Whether a level asks for no more than a majority of the primary's datacenter.
pub(crate) fn is_met_by_primary(cx: &Context, shard: u16, level: Level) -> bool {
    if matches!(level, Level::One | Level::LocalOne | Level::LocalQuorum) {
        return true;
    }
    let owners = cx.topology.owners(shard);
    let local_quorum = Requirement::new(Level::LocalQuorum, &owners);
    // Another datacenter counts this one's followers without their primary.
    let is_alone = level == Level::Any || owners.iter().all(|owner| owner.is_local);
    is_alone && local_quorum.implies(&Requirement::new(level, &owners))
}

pub(crate) const fn is_one(level: Level) -> bool {
    matches!(level, Level::One | Level::LocalOne)
}

/// Returns a call's shard; `None` if the call needs a key and has none.
pub(crate) fn shard_of_call(cx: &Context, call: &Call<impl Bytes>) -> Option<u16> {
    match call.operation {
        Operation::OnShard { shard, .. } => Some(shard),
        _ => (!call.key.is_empty()).then(|| cx.topology.shard_of(&call.key)),
    }
}
