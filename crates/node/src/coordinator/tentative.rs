//! Tentative writes: what a primary has written for a local majority, and no other owner is known
//! to have. A primary that is deposed withdraws them ([`super::withdrawal`]), so that they cannot
//! merge on top of what its successor does.
//!
//! A write *settles*, with all before it in its list, when an owner in this datacenter has it, or
//! when its replica can no longer undo it. There is one list where one node is primary of all
//! shards, and otherwise one for each shard.
//!
//! Invariants: no write is answered while it, or a write on whose effect it has relied, is
//! tentative. A tentative operation leaves this node only for an owner in this datacenter, and only
//! with the term, so that an owner which knows a later term can drop it.

use std::collections::VecDeque;

use api::{Call, CallError, Level, Operation, Outcome};
use causality::{Dot, Instant, NodeId};
use cells::{KeyAddress, OwnedOp};
use wire::shard::OpsResponse;
use wire::{Batch, LogPage, Message, Ops, Parts, ShardOps, Unit};

use super::Coordinator;
use super::fallback_nodes::fallback_nodes;
use super::replies::Queued;
use crate::cluster::levels::{AckPolicy, implies_local_quorum};
use crate::context::Context;
use crate::event::Requester;
use crate::mutation::Mutation;
use crate::primaries::{Primaries, has_one_primary};
use crate::shard_set::ShardSet;

/// The most bytes of tentative operations; beyond that a list settles.
const SIZE_MAX: usize = 64 << 20;

/// After how long a write settles although no owner has acknowledged it, if the primary has a
/// lease: then the owners have confirmed claims since, and are refusing the write.
const AGE_MS_MAX: u64 = 2_000;

/// How many operations of a write a tick looks at. All of a large one would take longer than the
/// time between ticks.
const TICK_COUNT_MAX: usize = 64;

/// The tentative writes, and what waits for them.
#[derive(Debug, Default)]
pub(crate) struct Tentative {
    pub(super) lists: Vec<VecDeque<TentativeWrite>>,
    /// Whether there is one list for all shards.
    pub(super) is_united: bool,
    /// The bytes of their operations.
    pub(super) size: usize,
    /// The shards that this node has ceased to lead while the running transaction had written.
    pub(super) deposed: ShardSet,
}

/// What one request has written.
#[derive(Debug)]
pub(super) struct TentativeWrite {
    /// What its acknowledgements name.
    pub(super) batch: Batch,
    pub(super) parts: Parts,
    requester: Requester,
    since: Instant,
    size: usize,
    /// Messages that leave when it has settled.
    pub(super) held: Vec<(NodeId, Message)>,
    /// The replies of later writes that changed nothing, with their deadlines.
    pub(super) replies: Vec<(Instant, Queued)>,
}

impl TentativeWrite {
    /// Whether both belong to one transaction.
    pub(super) fn is_with(&self, other: &Self) -> bool {
        self.requester == other.requester && matches!(self.requester, Requester::Transaction(_))
    }
}

impl Tentative {
    /// Lists a write that is being replicated, if it is tentative.
    #[inline]
    pub(super) fn list(&mut self, cx: &Context, by: Requester, parts: &Parts, size: usize) {
        let is_listed = |ShardOps { shard, ops, .. }: &ShardOps| {
            ops.last().is_some_and(|op| is_tentative(cx, shard.0, op.dot))
        };
        let Some(last) = parts.last().filter(|_| parts.iter().any(is_listed)) else { return };
        let batch = last.batch();
        if self.size == 0 {
            self.is_united = has_one_primary(cx);
        }
        let index = self.index_of(batch.shard.0);
        if self.lists.len() <= index {
            self.lists.resize_with(index + 1, VecDeque::new);
        }
        let size = size + size_of::<TentativeWrite>();
        self.size += size;
        self.lists[index].push_back(TentativeWrite {
            batch,
            parts: parts.clone(),
            requester: by,
            since: cx.now,
            size,
            held: Vec::new(),
            replies: Vec::new(),
        });
    }

    /// The shards that have tentative writes, with repetitions.
    pub(super) fn shards(&self) -> impl Iterator<Item = u16> + '_ {
        self.lists.iter().flatten().flat_map(|write| &write.parts).map(|part| part.shard.0)
    }

    fn index_of(&self, shard: u16) -> usize {
        if self.is_united { 0 } else { usize::from(shard) }
    }

    fn last_of(&mut self, shard: u16) -> Option<&mut TentativeWrite> {
        let index = self.index_of(shard);
        self.lists.get_mut(index)?.back_mut()
    }
}

impl Coordinator {
    /// Whether what a call writes is tentative.
    #[inline]
    pub(super) fn is_tentative(
        &self,
        cx: &Context,
        shard: u16,
        level: Level,
        ack_policy: AckPolicy,
    ) -> bool {
        ack_policy == AckPolicy::WithPrimary
            && (level == Level::LocalQuorum || implies_local_quorum(level, cx.write_sets(shard)))
            && may_withdraw(cx, &self.primaries, shard)
    }

    /// Answers a write that has changed nothing once the writes before it have settled.
    pub(super) fn reply_when_settled(&mut self, shard: u16, deadline: Instant, reply: Queued) {
        match self.tentative.last_of(shard) {
            Some(last) => last.replies.push((deadline, reply)),
            None => self.reply(reply.requester, reply.outcome, reply.is_sloppy),
        }
    }

    /// Settles a write that an owner has applied, if that is in this datacenter.
    #[inline]
    pub(crate) fn settle_applied(&mut self, cx: &mut Context, owner: NodeId, batch: Batch) {
        if self.tentative.size > 0 && is_local_owner(cx, batch.shard.0, owner) {
            self.settle_request(cx, batch.shard.0, batch.request);
        }
    }

    /// Settles the write of a request, if it is tentative.
    #[inline]
    pub(super) fn settle_request(&mut self, cx: &mut Context, shard: u16, id: wire::RequestId) {
        let index = self.tentative.index_of(shard);
        let Some(list) = self.tentative.lists.get(index) else { return };
        let at = match list.front() {
            Some(first) if first.batch.request == id => Ok(0),
            Some(first) if first.batch.request < id => {
                list.binary_search_by_key(&id, |write| write.batch.request)
            }
            _ => return,
        };
        if let Ok(at) = at {
            self.settle(cx, index, at + 1);
        }
    }

    /// Settles all tentative writes to a shard, also those of the running transaction.
    pub(super) fn settle_shard(&mut self, cx: &mut Context, shard: u16) {
        self.settle(cx, self.tentative.index_of(shard), usize::MAX);
        if let Some(replica) = cx.replicas.get_mut(shard) {
            replica.settle_key(ANY_KEY);
        }
    }

    /// Settles all tentative writes.
    pub(crate) fn settle_all(&mut self, cx: &mut Context) {
        (0..cx.topology.shard_count()).for_each(|shard| self.settle_shard(cx, shard));
    }

    /// Settles the writes that cannot be undone, or that an owner has reported in its clock: it may
    /// have pruned them from its log, on this node's word. It looks at the first `count_max`
    /// operations of each.
    pub(super) fn settle_irrevocable(&mut self, cx: &mut Context, count_max: usize) {
        let is_irrevocable = |cx: &Context, ShardOps { shard, ops, .. }: &ShardOps| {
            let Some(replica) = cx.replicas.get(shard.0) else { return true };
            let owners = cx.topology.all_owners(shard.0);
            let is_reported = |op: &OwnedOp| {
                owners.iter().any(|one| one.is_local && replica.is_reported(one.node, op.dot))
            };
            ops.iter().take(count_max).any(|op| !replica.is_tentative(op.dot) || is_reported(op))
        };
        self.settle_where(cx, |cx, write| write.parts.iter().any(|part| is_irrevocable(cx, part)));
    }

    /// The periodic work: settles what no acknowledgement will, and fails overdue replies.
    pub(super) fn tick_tentative(&mut self, cx: &mut Context) {
        if self.tentative.size == 0 {
            return;
        }
        self.settle_irrevocable(cx, TICK_COUNT_MAX);
        let is_full = self.tentative.size > SIZE_MAX;
        if self.tentative.deposed.is_empty() {
            // A busy primary stays in office for a while, also when it is cut off.
            let leased: ShardSet = match cx.is_mutated(Mutation::SettledWithoutLease) {
                true => self.tentative.shards().collect(),
                false => self.primaries.leased(cx.now),
            };
            let is_old = |cx: &Context, write: &TentativeWrite| {
                cx.due(write.since.plus(AGE_MS_MAX)) <= cx.now
                    && leased.contains(write.batch.shard.0)
            };
            self.settle_where(cx, |cx, write| is_full || is_old(cx, write));
        }
        let writes = self.tentative.lists.iter_mut().flatten();
        let is_late = |(at, _): &mut (Instant, Queued)| cx.due(*at) <= cx.now;
        let late = writes.flat_map(|write| write.replies.extract_if(.., is_late));
        for (_, reply) in late.collect::<Vec<_>>() {
            self.fail(reply.requester, CallError::Unanswered);
        }
    }

    /// Sends the tentative writes again on a new link, so that they settle without a fetch.
    pub(crate) fn resend_tentative(&self, cx: &mut Context, peer: NodeId) {
        if cx.is_mutated(Mutation::TentativeNotResent) {
            return;
        }
        for list in &self.tentative.lists {
            let is_its = |write: &&TentativeWrite| is_local_owner(cx, write.batch.shard.0, peer);
            let writes = Vec::from_iter(list.iter().filter(is_its));
            for unit in writes.chunk_by(|one, next| one.is_with(next)) {
                let parts = unit.iter().flat_map(|write| write.parts.iter().cloned());
                cx.send(peer, Message::Unit(Unit::direct(parts.collect())));
            }
        }
    }

    /// Of the messages from index `first` on that carry tentative operations, stamps those for
    /// owners in this datacenter with the term, and holds the others back.
    #[inline]
    pub(crate) fn guard_sends(&mut self, cx: &mut Context, first: usize) {
        if cx.out.sends.len() <= first || self.tentative.size == 0 {
            return;
        }
        let (mut sends, primaries) = (std::mem::take(&mut cx.out.sends), &self.primaries);
        let shard_of = |message: &Message| find_op(message, |at, dot| is_tentative(cx, at, dot));
        let is_held = |(to, message): &mut (NodeId, Message)| {
            shard_of(message).is_some_and(|shard| {
                let is_answer = || !matches!(message, Message::Unit(_));
                let is_skipped = cx.is_mutated(Mutation::AnswerNotStamped) && is_answer();
                let is_stamped = is_local_owner(cx, shard, *to)
                    && primaries.own_term(shard).is_some()
                    && (is_skipped || stamp(primaries, message));
                !is_stamped && !cx.is_mutated(Mutation::TentativeNotHeld)
            })
        };
        for held in sends.extract_if(first.., is_held).collect::<Vec<_>>() {
            match shard_of(&held.1).and_then(|shard| self.tentative.last_of(shard)) {
                Some(last) => last.held.push(held),
                None => sends.push(held),
            }
        }
        cx.out.sends = sends;
    }

    /// Settles each list up to its last write for which `holds` does.
    fn settle_where(
        &mut self,
        cx: &mut Context,
        holds: impl Fn(&Context, &TentativeWrite) -> bool,
    ) {
        for index in 0..self.tentative.lists.len() {
            if let Some(at) = self.tentative.lists[index].iter().rposition(|write| holds(cx, write))
            {
                self.settle(cx, index, at + 1);
            }
        }
    }

    /// Settles the first `count` writes of a list, and the rest of the last one's transaction.
    fn settle(&mut self, cx: &mut Context, index: usize, mut count: usize) {
        while count > 0
            && let Some(list) = self.tentative.lists.get_mut(index)
            && let Some(write) = list.pop_front()
        {
            let is_continued = list.front().is_some_and(|next| next.is_with(&write));
            count = (count - 1).max(usize::from(is_continued));
            self.tentative.size -= write.size;
            for ShardOps { shard, ops, .. } in &write.parts {
                if let Some((replica, op)) = cx.replicas.get_mut(shard.0).zip(ops.last()) {
                    replica.settle_through(op.dot);
                }
            }
            for (to, message) in write.held {
                cx.send(to, message);
            }
            for (_, Queued { requester, outcome, is_sloppy }) in write.replies {
                self.reply(requester, outcome, is_sloppy);
            }
        }
    }
}

/// Stands for every key of a shard.
const ANY_KEY: KeyAddress<'static> = KeyAddress { keyspace: cells::Keyspace::OWN, key: &[] };

/// Whether this node is primary of a shard, and needs other owners of its datacenter for that.
#[inline]
pub(super) fn may_withdraw(cx: &Context, primaries: &Primaries, shard: u16) -> bool {
    let owners = cx.topology.all_owners(shard);
    primaries.own_term(shard).is_some()
        && owners.iter().any(|owner| owner.is_local && owner.node != cx.config.me)
        && fallback_nodes(cx, shard).is_empty()
}

/// Runs a call, so that what it mints is tentative if it should be.
#[inline]
pub(super) fn tentatively<T>(
    cx: &mut Context,
    shard: u16,
    is_tentative: bool,
    run: impl FnOnce(&mut Context) -> T,
) -> T {
    if is_tentative && let Some(replica) = cx.replicas.get_mut(shard) {
        replica.begin_tentative();
    }
    let done = run(cx);
    if is_tentative && let Some(replica) = cx.replicas.get_mut(shard) {
        replica.end_tentative();
    }
    done
}

/// Whether a write that has changed nothing may have done so because of a tentative one.
pub(super) fn rests_on_tentative(cx: &Context, shard: u16, call: &Call, outcome: &Outcome) -> bool {
    let replica = cx.replicas.get(shard);
    replica.is_some_and(|replica| replica.has_tentative(key_of(call)))
        && !matches!(outcome, Outcome::Failed(_))
        && !cx.is_mutated(Mutation::UnchangedAnsweredAtOnce)
}

/// Settles what a write that is not tentative itself may rely on, even if it changes nothing.
#[inline]
pub(super) fn settle_under(cx: &mut Context, shard: u16, call: &Call) {
    if !cx.is_mutated(Mutation::OtherWritesIgnored)
        && let Some(replica) = cx.replicas.get_mut(shard)
    {
        replica.settle_key(key_of(call));
    }
}

/// The shard of a message's first operation for which `holds` does.
#[inline]
pub(super) fn find_op(message: &Message, holds: impl Fn(u16, Dot) -> bool) -> Option<u16> {
    let among = |shard: u16, ops: &Ops| ops.iter().any(|op| holds(shard, op.dot)).then_some(shard);
    match message {
        Message::Hints { shard, ops, .. } => among(shard.0, ops),
        Message::Unit(Unit { parts, .. })
        | Message::LogResponse { page: LogPage { parts, .. }, .. } => {
            parts.iter().find_map(|it| among(it.shard.0, &it.ops))
        }
        Message::OpsResponse { shard, response: OpsResponse::Groups { groups, .. }, .. } => {
            let mut members = groups.iter().flat_map(|group| &group.members);
            members.any(|member| holds(shard.0, member.dot)).then_some(shard.0)
        }
        _ => None,
    }
}

/// Writes this node's terms into a message; returns false if it has no room for them.
#[inline]
fn stamp(primaries: &Primaries, message: &mut Message) -> bool {
    let term_of = |shard: wire::ShardId| primaries.own_term(shard.0).unwrap_or(0);
    match message {
        Message::OpsResponse { shard, term, .. } => *term = term_of(*shard),
        Message::Unit(Unit { parts, .. })
        | Message::LogResponse { page: LogPage { parts, .. }, .. } => {
            parts.iter_mut().for_each(|part| part.term = term_of(part.shard));
        }
        _ => return false,
    }
    true
}

fn key_of(call: &Call) -> KeyAddress<'_> {
    match call.operation {
        Operation::Batch(_) | Operation::OnShard { .. } => ANY_KEY,
        _ => KeyAddress { keyspace: call.keyspace, key: &call.key },
    }
}

#[inline]
pub(super) fn is_tentative(cx: &Context, shard: u16, dot: Dot) -> bool {
    cx.replicas.get(shard).is_some_and(|replica| replica.is_tentative(dot))
}

#[inline]
fn is_local_owner(cx: &Context, shard: u16, node: NodeId) -> bool {
    shard < cx.topology.shard_count()
        && cx.topology.all_owners(shard).iter().any(|owner| owner.is_local && owner.node == node)
}
