//! Runs calls on the local replica, and has the minted operations replicated.
//!
//! Invariants: a write whose level cannot be met by the reachable nodes is refused before anything
//! is minted; an operation that was minted is on its way to every owner, or kept for it.

use api::{Bytes, Call, CallError, Level, Operation, Outcome};
use causality::Instant;
use cells::{Family, KeyAddress, Keyspace, OpList};
use smallvec::SmallVec;
use storage::ReadId;
use wire::{After, Batch, Message, Ops, Parts, Path, ShardId, ShardOps, StreamKind};

use super::Coordinator;
use super::disk_reads::attempt;
use super::fast_path::execute_point;
use super::finishing::Ran;
use crate::calls::admission::{Target, admit, need_of};
use crate::calls::call::{IncomingCall, Needs, PendingCall, Phase, Touch};
use crate::calls::fallback_nodes::fallback_nodes;
use crate::cluster::homes::Place;
use crate::cluster::levels::{Requirement, RunAs};
use crate::context::Context;
use crate::effect::{Effect, Need, Write};
use crate::event::{ReplyTo, Requester};
use crate::execute::execute;
use crate::execute::outcomes::Executed;
use crate::fallbacks::{OpRef, ReplicaKind};
use crate::ledger::tracking::{track, track_unreplicated};
use crate::mutation::Mutation;
use crate::mutation::calls::promised_level;
use crate::primaries::{Primaries, has_one_primary};
use crate::proposals::may_leave_unlogged;

/// The operations of one unit, by shard in ascending order. No shard is without one.
pub(super) type Written = SmallVec<(u16, OpList), 1>;

impl Coordinator {
    /// Runs a call on the replica of an owner; returns false if it waits to run again. With an
    /// `ahead_size` it is an [`attempt`], which the caller repeats after the read that it returns.
    pub(super) fn run_call(
        &mut self,
        cx: &mut Context,
        reply_to: ReplyTo,
        (shard, call): (u16, &Call),
        ahead_size: Option<usize>,
    ) -> Result<bool, ReadId> {
        if let Place::Agreed(keyspace, _) = cx.place_of(call) {
            return Ok(self.queue_for_batch(cx, reply_to, (keyspace, shard), call));
        }
        let admitted = admit(cx, call, Target::Owned(shard));
        if reply_to.run_as != RunAs::Primary
            && call.operation.is_write()
            && call.keyspace != Keyspace::OWN
            && !matches!(admitted, Err(CallError::NotEnoughReplicas { .. }))
        {
            cx.cache.note_standing_in(cx.now);
        }
        if let Err(error) = admitted {
            self.sessions.touch(call.session, shard, Touch::Read);
            self.fail(reply_to.requester, error);
            return Ok(true);
        }
        if matches!(call.operation, Operation::Atomic { .. }) {
            self.begin_transaction(
                cx,
                reply_to,
                (shard, ReplicaKind::Owned),
                (call, reply_to.requester),
            );
            return Ok(true);
        }
        let withheld = self.rights.withheld(cx, shard, call);
        let call = withheld.as_ref().unwrap_or(call);
        let is_ordered = reply_to.run_as == RunAs::Primary && call.operation.is_write();
        let writer =
            if is_ordered { self.proposals.writer_at(cx, shard, call.write) } else { None };
        let (outcome, ops) = cx.writing_as(writer, |cx| {
            execute_call(cx, &self.primaries, (shard, call), ahead_size)
        })?;
        let is_changed = !ops.is_empty();
        let touch = if is_changed { Touch::Written } else { Touch::Read };
        self.sessions.touch(call.session, shard, touch);
        if self.rights.hold(cx, &mut self.calls, reply_to, (shard, call), &outcome) {
            return Ok(false);
        }
        let mut ran = Ran::on(shard, ReplicaKind::Owned, call.write, ops);
        ran.rests_on = (!is_changed && has_seen_proposal(cx, shard, call)).then_some(shard);
        if self.turn.is_joining && reply_to.run_as == RunAs::Primary && is_changed {
            self.finish_in_turn(cx, reply_to, ran, outcome);
            return Ok(true);
        }
        if is_changed || ran.rests_on.is_some() {
            self.seal(cx);
        }
        self.finish(cx, reply_to, ran, outcome);
        Ok(true)
    }

    /// Has a call of a linearizable keyspace wait for its batch. Returns true if it is refused.
    fn queue_for_batch(
        &mut self,
        cx: &mut Context,
        reply_to: ReplyTo,
        (keyspace, shard): (Keyspace, u16),
        call: &Call,
    ) -> bool {
        // Its order may have forked, and then an answer would depend on who leads.
        if cx.diverged.iter().any(|(of, _)| *of == shard) {
            let text = format!("the copies of shard {shard} differ: see `starling status`");
            self.fail(reply_to.requester, CallError::Storage(text));
            return true;
        }
        let ReplyTo { requester, deadline, .. } = reply_to;
        let incoming = IncomingCall::new(requester, shard, call.clone(), Needs::Nothing, deadline);
        if self.pipelines.join_batch(requester) {
            self.leader().join_group(cx, (keyspace, shard), incoming);
        } else {
            self.park(cx, incoming);
        }
        false
    }

    /// Answers a call that has changed nothing once the proposals before it are committed.
    pub(super) fn await_tail(
        &mut self,
        cx: &mut Context,
        reply_to: ReplyTo,
        shard: u16,
        outcome: Outcome,
    ) {
        let mut requirement = Requirement::across(Level::One, &[]);
        requirement.answered(cx.config.me);
        let size = outcome.size();
        let mut waiting =
            PendingCall::new(reply_to, shard, requirement, Phase::Replicating(outcome));
        waiting.is_undecided = true;
        waiting.size = size;
        let call = cx.new_request();
        self.calls.insert(call, waiting);
        cx.emit(Effect::TailSeen { shard, call });
    }

    /// Whether a primary's write at a level would find the followers that it needs.
    pub(super) fn may_propose(&self, cx: &Context, shard: u16, level: Level) -> bool {
        need_of(cx, shard, level) == Need::Nothing || self.proposals.may_propose(cx, shard)
    }

    /// Sends what was written to the shards of one scope as one request, which each owner
    /// acknowledges once.
    pub(super) fn replicate_unit(
        &mut self,
        cx: &mut Context,
        mut reply_to: ReplyTo,
        level: Level,
        outcome: Outcome,
        written: Written,
    ) {
        let ReplyTo { requester, is_sloppy, .. } = reply_to;
        let (&(shard, _), others) = written.split_last().expect("something was written");
        // The next primary must find every account that was acknowledged.
        let is_strict = written.iter().any(|(_, ops)| writes_account(ops))
            && !cx.is_mutated(Mutation::BoundedWithoutPrimary);
        if is_strict {
            reply_to.run_as = RunAs::Primary;
        }
        let may_fall_back =
            others.is_empty() && !is_strict && !matches!(requester, Requester::Group(_));
        let fallback_nodes = if may_fall_back { fallback_nodes(cx, shard) } else { Vec::new() };
        cx.unstable.extend(written.iter().map(|(shard, _)| *shard));
        if cx.topology.others(shard).is_empty()
            && fallback_nodes.is_empty()
            && !cx.is_proposing(shard)
        {
            // Nothing to replicate. Admission has checked that one owner can meet the level.
            written.iter().for_each(|(shard, ops)| track_unreplicated(cx, *shard, ops.len()));
            return self.reply(requester, outcome, is_sloppy);
        }
        let mut requirement = Requirement::across(promised_level(cx, level), cx.write_sets(shard));
        others.iter().for_each(|(shard, _)| requirement.widen(cx.write_sets(*shard)));
        requirement.answered(cx.config.me);
        let mut waiting =
            PendingCall::new(reply_to, shard, requirement, Phase::Replicating(outcome));
        waiting.other_shards = others.iter().map(|(shard, _)| *shard).collect();
        waiting.fallback_nodes = fallback_nodes;
        self.send_and_wait(cx, ReplicaKind::Owned, written, waiting);
    }

    /// Starts replicating operations; the call waits until enough owners have applied them.
    pub(super) fn send_and_wait(
        &mut self,
        cx: &mut Context,
        kind: ReplicaKind,
        written: Written,
        mut waiting: Box<PendingCall>,
    ) {
        assert!(matches!(waiting.phase, Phase::Replicating(_)), "a call that has minted has run");
        assert!(self.turn.is_sealed(), "writes leave in the order in which they were made");
        let request = cx.new_request();
        if cx.is_mutated(Mutation::HintCountsAsOwner) {
            let owners = cx.topology.everyone(waiting.shard);
            let absent = owners.iter().filter(|node| !cx.is_reachable(**node));
            absent.for_each(|node| waiting.requirement.answered(*node));
        }
        let last = written.last().and_then(|(_, ops)| ops.last_dot());
        let last = last.expect("owners acknowledge operations");
        // A unit is applied whole, so its first part names all causes, and one dot stands for it.
        let mut after = match kind {
            ReplicaKind::Owned => cx.take_causes(waiting.shard, last),
            ReplicaKind::Fallback => After::new(),
        };
        let replica = cx.replicas.get(waiting.shard).filter(|_| kind == ReplicaKind::Owned);
        waiting.is_undecided = replica.is_some_and(|replica| replica.is_proposed(last));
        waiting.has_written = true;
        let mut parts = Parts::with_capacity(written.len());
        for (shard, ops) in written {
            if kind == ReplicaKind::Owned {
                track(cx, shard, request, &ops);
            }
            waiting.size += ops.iter().map(|op| OpRef::of(&op, shard).size as usize).sum::<usize>();
            let batch = Batch { shard: ShardId(shard), request };
            parts.push(ShardOps::new(batch, std::mem::take(&mut after), ops.into()));
        }
        let is_ordered =
            waiting.reply_to.run_as == RunAs::Primary && waiting.fallback_nodes.is_empty();
        let level = waiting.requirement.level();
        cx.emit(Effect::Replicate(Write {
            parts,
            kind,
            fallback_nodes: waiting.fallback_nodes.clone(),
            deadline: Some(waiting.reply_to.deadline),
            need: if is_ordered { need_of(cx, waiting.shard, level) } else { Need::Nothing },
            counts_remote_owners: !matches!(
                level,
                Level::Any | Level::One | Level::LocalOne | Level::LocalQuorum
            ),
            size: waiting.size,
        }));
        self.wait(cx, request, waiting);
    }

    /// Returns whether a message holds only what this node has written as primary, or passes on. It
    /// need not wait for the disk: no later process uses these dots, and no reply leaves before
    /// the flush.
    pub(crate) fn is_written_as_primary(
        &self,
        cx: &Context,
        now: Instant,
        message: &Message,
    ) -> bool {
        let is_own = |ShardId(shard), ops: &Ops| {
            let actor = cx.replicas.get(shard).map(replica::Replica::actor);
            self.primaries.leads(now, shard) && ops.heads().all(|op| Some(op.dot.actor) == actor)
        };
        match message {
            // The frames of a stream must stay in order, and most are a primary's writes.
            Message::Frame(frame) => frame.stream.kind == StreamKind::Standing,
            // What a subscriber passes on must not be overtaken by its own writes.
            Message::Unit(unit) => {
                unit.origin.is_some()
                    || unit.path != Path::Live
                    || unit.parts.iter().all(|one| is_own(one.shard, &one.ops))
            }
            Message::Piece { part, .. } => is_own(part.shard, &part.ops),
            Message::Proposal { step, .. } => may_leave_unlogged(step),
            Message::Receipts(_) | Message::Credit(_) => true,
            _ => false,
        }
    }
}

#[inline]
fn execute_call(
    cx: &mut Context,
    primaries: &Primaries,
    (shard, call): (u16, &Call),
    ahead_size: Option<usize>,
) -> Result<Executed, ReadId> {
    // A sole owner has tried the fast path before the command became a call.
    let is_shared = !cx.topology.others(shard).is_empty();
    if let Some(done) = is_shared.then(|| execute_point(cx, primaries, shard, call)).flatten() {
        return Ok(done);
    }
    attempt(cx, (shard, call), ahead_size, |cx| {
        let done = execute(cx, primaries, (shard, ReplicaKind::Owned), call);
        done.unwrap_or_else(|error| (Outcome::Failed(error), OpList::new()))
    })
}

/// Whether the answer to a call may show a write that is not committed.
#[inline]
pub(super) fn has_seen_proposal(cx: &Context, shard: u16, call: &Call<impl Bytes>) -> bool {
    let key = match call.operation {
        // The empty key stands for any.
        Operation::Batch(_) | Operation::OnShard { .. } => &[][..],
        _ => &call.key,
    };
    shows_proposal(cx, shard, KeyAddress { keyspace: call.keyspace, key })
}

#[inline]
pub(super) fn shows_proposal(cx: &Context, shard: u16, key: KeyAddress<'_>) -> bool {
    cx.replicas.get(shard).is_some_and(|replica| replica.may_show_proposal(key))
        && !cx.is_mutated(Mutation::UnchangedAnsweredAtOnce)
}

/// Whether one request may write to several shards: they have the same owners, order and primary.
pub(super) fn are_shards_united(cx: &Context) -> bool {
    cx.topology.is_one_scope() && has_one_primary(cx)
}

/// Whether operations change an account of a bounded counter.
pub(super) fn writes_account(ops: &OpList) -> bool {
    ops.heads().any(|op| op.cell.column.first() == Some(&(Family::Account as u8)))
}
