//! Notices a keyspace that needs a home: an element that was popped here, and that another
//! datacenter has taken too.
//!
//! A node remembers what it has popped until every owner has been found equal since. A removal of
//! the same version that arrives from afar was made without knowing of the pop. Memory is bounded,
//! so the count is of a sample. The oldest are kept: in a cut, those are what both sides have.

use std::collections::{BTreeMap, VecDeque};

use api::{ListOperation, Operation, ZsetOperation};
use causality::{Dot, Instant, Millis, NodeId, SKEW_BOUND_MS};
use cells::{Family, Keyspace, OwnedBody, OwnedOp};
use hashbrown::HashSet;

use crate::cluster::notice::ClusterNotice;
use crate::cluster::topology::Topology;
use crate::context::Context;
use crate::mutation::Mutation;
use crate::notice::Notice;

const COUNT_MAX: usize = 16_384;

/// How often the log repeats it for one keyspace, and how much of a key it shows.
const NOTICE_EVERY_MS: u64 = 600_000;
const KEY_SIZE_MAX: usize = 100;

#[derive(Debug, Default)]
pub(crate) struct Handouts {
    /// Never iterated.
    popped: HashSet<(u16, Dot)>,
    by_time: VecDeque<(Millis, u16, Dot)>,
    twice: BTreeMap<Keyspace, Twice>,
}

#[derive(Debug, Default)]
struct Twice {
    count: u64,
    /// The last key, and who else took from it, until the operator is told.
    unsaid: Option<(Vec<u8>, NodeId)>,
    quiet_until: Instant,
}

impl Handouts {
    /// Looks at an operation of another node that has just been applied.
    #[inline]
    pub(crate) fn note_applied(&mut self, topology: &Topology, shard: u16, op: &OwnedOp) {
        if self.popped.is_empty() || op.body != OwnedBody::Remove {
            return;
        }
        let minter = op.dot.actor.node();
        if op.removed.iter().any(|dot| self.popped.remove(&(shard, *dot)))
            && !topology.is_near(minter)
        {
            let twice = self.twice.entry(op.cell.keyspace).or_default();
            twice.count += 1;
            twice.unsaid = Some((op.cell.key.iter().copied().take(KEY_SIZE_MAX).collect(), minter));
        }
    }

    /// How many elements of a keyspace were seen to be taken twice.
    pub(crate) fn count(&self, keyspace: Keyspace) -> u64 {
        self.twice.get(&keyspace).map_or(0, |twice| twice.count)
    }
}

/// Remembers what an operation has handed to its client, if another datacenter may do the same.
#[inline]
pub(crate) fn note_handouts(cx: &mut Context, shard: u16, operation: &Operation, ops: &[OwnedOp]) {
    let is_pop = matches!(
        operation,
        Operation::List(ListOperation::Pop { .. })
            | Operation::Zset(ZsetOperation::Pop { .. })
            | Operation::SetPop { .. }
    ) || cx.is_mutated(Mutation::AlarmOnAnyRemoval);
    if is_pop && !cx.topology.all_owners(shard).iter().all(|owner| owner.is_local) {
        note_popped(cx, shard, ops);
    }
}

#[inline(never)]
fn note_popped(cx: &mut Context, shard: u16, ops: &[OwnedOp]) {
    let (time, homed) = (cx.time(), cx.membership.homes.homed);
    let is_element = |op: &&OwnedOp| {
        op.body == OwnedBody::Remove
            && !homed.contains(op.cell.keyspace)
            && Family::of_column(&op.cell.column) != Some(Family::KeyExpiry)
    };
    let Handouts { popped, by_time, .. } = &mut cx.handouts;
    let dots = ops.iter().filter(is_element).filter_map(|op| op.removed.first());
    for dot in dots.take(COUNT_MAX - by_time.len()) {
        popped.insert((shard, *dot));
        by_time.push_back((time, shard, *dot));
    }
}

/// Forgets the pops that every owner has, and tells the operator of those that were made twice.
pub(crate) fn review_handouts(cx: &mut Context) {
    if !cx.handouts.by_time.is_empty() {
        let until = cx.replicas.shards().map(|shard| cx.complete_until(cx.now, shard)).min();
        let is_known = |time: Millis| until.is_none_or(|until| time.plus(SKEW_BOUND_MS) < until);
        let Handouts { popped, by_time, .. } = &mut cx.handouts;
        while let Some((_, shard, dot)) = by_time.pop_front_if(|(time, ..)| is_known(*time)) {
            popped.remove(&(shard, dot));
        }
    }
    let homed = cx.membership.homes.homed;
    cx.handouts.twice.retain(|keyspace, _| !homed.contains(*keyspace));
    for (keyspace, twice) in &mut cx.handouts.twice {
        if let Some((key, other)) = twice.unsaid.take_if(|_| twice.quiet_until <= cx.now) {
            twice.quiet_until = cx.now.plus(NOTICE_EVERY_MS);
            let datacenter = cx.config.datacenter.clone();
            let notice = ClusterNotice::HomeNeeded { keyspace: *keyspace, key, other, datacenter };
            cx.out.notices.push(Notice::Cluster(notice));
        }
    }
}
