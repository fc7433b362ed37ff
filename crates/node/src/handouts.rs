//! Notices a keyspace that needs a home: an element that was popped here, and that another
//! datacenter has taken too; a consumer group that both have moved on from the same position; or an
//! [id](ids) that both have given out.
//!
//! A node remembers what it has popped until every owner has been found equal since. A removal of
//! the same version that arrives from afar was made without knowing of the pop. Memory is bounded,
//! so the count is of a sample. The oldest are kept: in a cut, those are what both sides have.

mod ids;

use std::collections::VecDeque;

use api::streams::StreamOperation;
use api::{Bytes, Call, Keyspaces, ListOperation, Operation, Outcome, ZsetOperation};
use causality::{Dot, Instant, Millis, NodeId, SKEW_BOUND_MS};
use cells::types::History;
use cells::types::stream::is_group_position;
use cells::{Body, Family, KeyAddress, Keyspace, Op, OpList, OwnedBody, OwnedOp};
use hashbrown::HashSet;
use sorted::VecMap;

use crate::cluster::notice::{ClusterNotice, Handout};
use crate::cluster::topology::Topology;
use crate::context::Context;
use crate::notice::Notice;
use ids::{Collision, Ids};

const COUNT_MAX: usize = 16_384;

/// How often the log repeats it for one keyspace, and how much of a key it shows.
const NOTICE_EVERY_MS: u64 = 600_000;
const KEY_SIZE_MAX: usize = 100;

#[derive(Debug, Default)]
pub(crate) struct Handouts {
    /// Never iterated.
    popped: HashSet<(u16, Dot)>,
    by_time: VecDeque<(Millis, u16, Dot)>,
    ids: Ids,
    twice: VecMap<Keyspace, Twice>,
    /// Where clients have asked for the next job since the start, with however many datacenters.
    pub(crate) queues: Keyspaces,
}

#[derive(Debug, Default)]
struct Twice {
    count: u64,
    /// The last key, and who else took from it, until the operator is told.
    unsaid: Option<(Handout, Vec<u8>, NodeId)>,
    quiet_until: Instant,
}

impl Handouts {
    /// Looks at an operation of another node that has just been applied.
    #[inline]
    pub(crate) fn note_applied(&mut self, topology: &Topology, shard: u16, op: &Op<'_>) {
        if !self.ids.is_empty() && !topology.is_near(op.dot.actor.node()) {
            self.ids.note_remote(op);
        }
        if self.popped.is_empty() {
            return;
        }
        let what =
            if is_group_position(op.cell.column) { Handout::Delivery } else { Handout::Element };
        // Elements are taken by removals, and the entries of a stream by a new position.
        if (op.body == Body::Remove) != (what == Handout::Element) {
            return;
        }
        let minter = op.dot.actor.node();
        if op.removed.iter().any(|dot| self.popped.remove(&(shard, *dot)))
            && !topology.is_near(minter)
        {
            self.note_twice(what, op.cell.key, minter, 1);
        }
    }

    fn note_twice(&mut self, what: Handout, key: KeyAddress<'_>, other: NodeId, count: u64) {
        let twice = self.twice.entry(key.keyspace).or_default();
        twice.count += count;
        twice.unsaid = Some((what, key.key.iter().copied().take(KEY_SIZE_MAX).collect(), other));
    }

    /// How many elements and ids of a keyspace were seen to be taken twice.
    pub(crate) fn count(&self, keyspace: Keyspace) -> u64 {
        self.twice.get(&keyspace).map_or(0, |twice| twice.count)
    }
}

/// Remembers what an operation has handed to its client, if another datacenter may do the same.
#[inline]
pub(crate) fn note_handouts(
    cx: &mut Context,
    shard: u16,
    call: &Call<impl Bytes>,
    outcome: &Outcome,
    ops: &OpList,
) {
    if cx.topology.history() != History::Remote {
        return;
    }
    if is_pop(&call.operation) {
        note_taken(cx, shard, ops, |op| {
            op.body == OwnedBody::Remove
                && Family::of_column(&op.cell.column) != Some(Family::KeyExpiry)
        });
    } else if is_group_read(&call.operation) {
        note_taken(cx, shard, ops, |op| is_group_position(&op.cell.column));
    }
    let sum = match (&call.operation, outcome) {
        (Operation::Increment { .. } | Operation::MapIncrement { .. }, Outcome::Integer(sum)) => {
            Some(*sum)
        }
        _ => None,
    };
    note_ids(cx, sum, ops);
}

/// Notes a write, and the sum that it has returned if it is an increment.
#[inline]
pub(crate) fn note_ids(cx: &mut Context, sum: Option<i64>, ops: &OpList) {
    if cx.topology.history() != History::Remote {
        return;
    }
    match sum.and_then(|sum| Some((ops.iter().find(ids::is_increment)?, sum))) {
        Some((increment, sum)) => cx.handouts.ids.note_sum(&increment, sum.unsigned_abs()),
        None => cx.handouts.ids.note_write(&cx.topology, ops),
    }
}

/// Notes a call that asks for the next job, whether or not there is one.
#[inline]
pub(crate) fn note_queue(cx: &mut Context, call: &Call<impl Bytes>) {
    if is_pop(&call.operation) || is_group_read(&call.operation) {
        cx.handouts.queues.insert(call.keyspace);
    }
}

#[inline]
fn is_group_read(operation: &Operation<impl Bytes>) -> bool {
    matches!(operation.on_stream(), Some(StreamOperation::Deliver { .. }))
}

const fn is_pop<B>(operation: &Operation<B>) -> bool {
    matches!(
        operation,
        Operation::List(ListOperation::Pop { .. })
            | Operation::Zset(ZsetOperation::Pop { .. })
            | Operation::SetPop { .. }
    )
}

/// Remembers the versions that some operations have replaced.
#[inline(never)]
fn note_taken(cx: &mut Context, shard: u16, ops: &OpList, takes: fn(&OwnedOp) -> bool) {
    let (time, homed) = (cx.time(), cx.membership.homes.homed);
    let is_watched = |op: &&OwnedOp| takes(op) && !homed.contains(op.cell.keyspace);
    let Handouts { popped, by_time, .. } = &mut cx.handouts;
    let dots = ops.heads().filter(is_watched).filter_map(|op| op.removed.first());
    for dot in dots.take(COUNT_MAX - by_time.len()) {
        popped.insert((shard, *dot));
        by_time.push_back((time, shard, *dot));
    }
}

/// Forgets the pops that every owner has, and tells the operator of those that were made twice,
/// unless the operator has chosen a home for the keyspace, or chosen none.
pub(crate) fn review_handouts(cx: &mut Context) {
    for Collision { cell, other, count } in cx.handouts.ids.take_collisions() {
        cx.handouts.note_twice(Handout::Id, cell.borrow().key, other, count);
    }
    if !cx.handouts.by_time.is_empty() || cx.handouts.ids.has_keys() {
        let until = cx.replicas.shards().map(|shard| cx.complete_until(cx.now, shard)).min();
        let is_known = |time: Millis| until.is_none_or(|until| time.plus(SKEW_BOUND_MS) < until);
        let Handouts { popped, by_time, ids, .. } = &mut cx.handouts;
        ids.forget_keys(is_known);
        while let Some((_, shard, dot)) = by_time.pop_front_if(|(time, ..)| is_known(*time)) {
            popped.remove(&(shard, dot));
        }
    }
    cx.handouts.twice.retain(|keyspace, _| !cx.membership.roster.homes.contains_key(keyspace));
    for (keyspace, twice) in &mut cx.handouts.twice {
        if let Some((what, key, other)) = twice.unsaid.take_if(|_| twice.quiet_until <= cx.now) {
            twice.quiet_until = cx.now.plus(NOTICE_EVERY_MS);
            let members = cx.membership.roster.view.members().filter(|one| !one.state.is_out());
            let names = members.map(|one| &one.datacenter);
            let datacenter = names.fold(&cx.config.datacenter, Ord::min).clone();
            let notice =
                ClusterNotice::HomeNeeded { keyspace: *keyspace, what, key, other, datacenter };
            cx.out.notices.push(Notice::Cluster(notice));
        }
    }
}
