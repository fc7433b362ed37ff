//! The steps of a group's leader: taking over, and deciding a batch.

use api::{Call, CallError, CallOrder, Level, Lifetime, Operation, Outcome, SetCondition};
use causality::{Clock, Counters, Dot, HybridTime, NodeId};
use cells::{Keyspace, OwnedOp};
use codec::Coded;
use replica::{decode_op, encode_op};

use super::record::{Ballot, Proposal, Record};
use super::{Group, Leader, Stage};
use crate::calls::call::{IncomingCall, Needs};
use crate::calls::next::Next;
use crate::cluster::levels::{RunAs, meet_level};
use crate::context::Context;
use crate::effect::Effect;
use crate::event::ReplyTo;
use crate::execute::execute;
use crate::execute::outcomes::Executed;
use crate::fallbacks::ReplicaKind;
use crate::mutation::Mutation;

/// A node that loses the leadership again within this time waits, and then a random time longer.
const AGAIN_MS: u64 = 3_000;
const PAUSE_MS: u64 = 50;
const JITTER_MS: u64 = 250;

/// That wait doubles up to so many times while ballots fail after they have logged a batch.
const DOUBLINGS_MAX: u32 = 2;

/// No batch begins while more bytes of decided operations must stay in the record.
const UNCONFIRMED_SIZE_MAX: usize = 1 << 20;

/// Why a node ceases to lead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Setback {
    /// Another has a higher ballot.
    Outranked,
    /// A request has failed, or the replica is not as it should be.
    Failed,
    /// The waiting calls are refused too.
    Refused(CallError),
}

impl Group {
    fn call(&self, operation: Operation) -> Call {
        Call {
            keyspace: Keyspace::OWN,
            key: self.key.clone(),
            read: self.level,
            write: self.level,
            session: None,
            staleness: None,
            order: CallOrder::Near,
            operation,
        }
    }

    /// How many operations of the group are applied here without a gap, and the last that is.
    pub(super) fn applied(&self, cx: &Context) -> Option<(u64, u64)> {
        let replica = cx.replicas.get(self.id.1).filter(|_| cx.serves(self.id.1))?;
        Some(replica.clock().get(self.actor).map_or((0, 0), |it| (it.base(), it.highest())))
    }

    fn is_outranked(&self, record: &Record) -> bool {
        self.choice < record.choice || self.ballot < record.promised
    }

    /// Takes the outcome of sending decided operations.
    pub(super) fn note_sent(&mut self, request: u64, outcome: &Outcome) {
        let Some(sent) = self.unconfirmed.iter_mut().find(|(id, _)| *id == Some(request)) else {
            return;
        };
        match outcome {
            Outcome::Failed(_) => self.batch.must_resend = true,
            _ => sent.0 = None,
        }
        while self.unconfirmed.pop_front_if(|(request, _)| request.is_none()).is_some() {}
    }
}

impl Leader<'_> {
    /// Goes on from the step that has ended.
    pub(super) fn end_step(&mut self, cx: &mut Context, group: &mut Group) -> Result<(), Setback> {
        let answer = group.answer.take();
        if matches!(answer, Some(Outcome::Failed(_))) {
            return Err(Setback::Failed);
        }
        let checked = |group: &Group| {
            let record = answer.as_ref().and_then(|read| Record::of(&group.choice, read));
            let record = record.ok_or(Setback::Failed)?;
            if group.is_outranked(&record) { Err(Setback::Outranked) } else { Ok(record) }
        };
        match group.stage {
            Stage::Following { .. } | Stage::Leading => Ok(()),
            Stage::Promising => self.check(cx, group, Stage::CheckingPromise),
            Stage::CheckingPromise => {
                let record = checked(group)?;
                self.adopt(cx, group, &record)
            }
            Stage::CatchingUp => self.propose(cx, group),
            Stage::Running => self.close_batch(cx, group),
            Stage::Proposing if cx.is_mutated(Mutation::DecisionUnchecked) => {
                self.conclude(cx, group)
            }
            Stage::Proposing => self.check(cx, group, Stage::Checking),
            Stage::Checking => {
                checked(group)?;
                self.conclude(cx, group)
            }
        }
    }

    /// Takes over, or begins a batch, if there is a reason to.
    pub(super) fn begin_step(
        &mut self,
        cx: &mut Context,
        group: &mut Group,
    ) -> Result<(), Setback> {
        let unconfirmed = group.unconfirmed.iter().flat_map(|(_, ops)| ops);
        match group.stage {
            Stage::Following { is_eager: false, .. } if group.waiting.is_empty() => {}
            Stage::Following { not_before, .. } if cx.now < not_before => {
                group.due = Some(not_before);
            }
            Stage::Following { .. } => {
                check_majority(cx, group)?;
                let count = self.local_record(cx, group)?.promised.count + 1;
                group.ballot = Ballot { count, actor: cx.config.actor() };
                self.write_record(cx, group, Proposal::default(), Stage::Promising)?;
            }
            // The next ballot sends them again.
            _ if group.batch.must_resend => return Err(Setback::Failed),
            _ if group.waiting.is_empty() => {}
            _ if unconfirmed.map(OwnedOp::size).sum::<usize>() > UNCONFIRMED_SIZE_MAX => {}
            _ => {
                check_majority(cx, group)?;
                group.stage = Stage::Running;
                self.run_batch(cx, group);
                if group.request.is_none() {
                    group.due = None;
                    return self.close_batch(cx, group);
                }
            }
        }
        Ok(())
    }

    /// Makes the proposal that a new leader has found the next batch.
    fn adopt(
        &mut self,
        cx: &mut Context,
        group: &mut Group,
        record: &Record,
    ) -> Result<(), Setback> {
        let Proposal { start, ops, .. } = &record.accepted;
        let decode = |(counter, op): (u64, &Vec<u8>)| decode_op(Dot::new(group.actor, counter), op);
        let ops = (start + 1..).zip(ops).map(decode).collect::<Result<Vec<_>, _>>();
        group.batch.ops = ops.map_err(|_| Setback::Failed)?;
        (group.end, group.time) = (*start, record.time);
        let (applied, _) = group.applied(cx).ok_or(Setback::Failed)?;
        if cx.is_mutated(Mutation::ProposalDropped) {
            group.batch.ops.retain(|op| op.dot.counter <= applied);
        }
        if !group.batch.ops.is_empty() {
            marks::hit!(batch_inherited);
        }
        cx.ledger.lost((group.id.1, group.actor));
        if *start <= applied {
            return self.propose(cx, group);
        }
        let mut clock = Clock::new();
        clock.insert_all(group.actor, &Counters::up_to(*start));
        self.read_record(cx, group, (Level::One, Needs::Clock(clock)), Stage::CatchingUp);
        Ok(())
    }

    /// Has a batch decided. One that only reads needs just the check, unless it may have seen a key
    /// expire: the next leader's clock may be behind.
    fn close_batch(&mut self, cx: &mut Context, group: &mut Group) -> Result<(), Setback> {
        if group.batch.is_void {
            return Err(Setback::Outranked);
        }
        if !group.batch.ops.is_empty() || has_expiries(cx, group) {
            return self.propose(cx, group);
        }
        self.check(cx, group, Stage::Checking)
    }

    fn propose(&mut self, cx: &mut Context, group: &mut Group) -> Result<(), Setback> {
        let (applied, last) = group.applied(cx).ok_or(Setback::Failed)?;
        if applied < group.end || group.end + (group.batch.ops.len() as u64) < last {
            return Err(Setback::Outranked);
        }
        let earlier = || group.unconfirmed.iter().flat_map(|(_, ops)| ops);
        let start = group.end - earlier().count() as u64;
        if start < group.end {
            marks::hit!(unconfirmed_batch_proposed_again);
        }
        let ops = earlier().chain(&group.batch.ops).map(encode_op).collect();
        let last_time = group.batch.ops.last().map(|op| op.time).unwrap_or_default();
        group.time = group.time.max(last_time).max(HybridTime::at(group.batch.ran_at));
        let proposal = Proposal { ballot: group.ballot, start, ops };
        self.write_record(cx, group, proposal, Stage::Proposing)?;
        group.batch.is_proposed = true;
        Ok(())
    }

    fn conclude(&mut self, cx: &mut Context, group: &mut Group) -> Result<(), Setback> {
        self.apply_batch(cx, group)?;
        self.answer_batch(cx, group);
        group.stage = Stage::Leading;
        group.failed_count = 0;
        Ok(())
    }

    /// Applies the operations of a decided batch, and sends them to the other owners.
    fn apply_batch(&mut self, cx: &mut Context, group: &mut Group) -> Result<(), Setback> {
        let (shard, time, ops) = (group.id.1, cx.time(), std::mem::take(&mut group.batch.ops));
        if ops.is_empty() {
            return Ok(());
        }
        let is_served = cx.serves(shard);
        let replica = cx.replicas.get_mut(shard).filter(|_| is_served).ok_or(Setback::Failed)?;
        for op in &ops {
            replica.apply(&mut cx.store, time, &op.borrow()).map_err(|_| Setback::Failed)?;
        }
        group.end += ops.len() as u64;
        let request =
            self.send_at_quorum(cx, group, (Outcome::Done, ops.iter().cloned().collect()));
        group.unconfirmed.push_back((Some(request), ops));
        cx.emit(Effect::Applied { shard });
        Ok(())
    }

    fn local_record(&self, cx: &mut Context, group: &Group) -> Result<Record, Setback> {
        let at = (group.id.1, ReplicaKind::Owned);
        let read = execute(cx, self.primaries, at, &group.call(Operation::Siblings));
        read.ok().and_then(|(read, _)| Record::of(&group.choice, &read)).ok_or(Setback::Failed)
    }

    /// Writes this leader's promise and a proposal. On an error nothing was written.
    fn write_record(
        &mut self,
        cx: &mut Context,
        group: &mut Group,
        accepted: Proposal,
        stage: Stage,
    ) -> Result<(), Setback> {
        check_majority(cx, group)?;
        if !cx.store.has_room_for_copies() {
            return Err(Setback::Refused(CallError::Full { what: "disk".into() }));
        }
        let mut record = self.local_record(cx, group)?;
        if group.is_outranked(&record) {
            return Err(Setback::Outranked);
        }
        let (choice, promised, time) = (group.choice.clone(), group.ballot, group.time);
        record.merge(Record { choice, promised, accepted, time, nonce: 0 });
        record.nonce = cx.new_request().0;
        let (value, condition) = (record.to_bytes(), SetCondition::Always);
        let call = group.call(Operation::Set { value, lifetime: Lifetime::Forever, condition });
        let written = execute(cx, self.primaries, (group.id.1, ReplicaKind::Owned), &call);
        let written = written.ok().filter(|(_, ops)| !ops.is_empty()).ok_or(Setback::Failed)?;
        (group.request, group.stage) = (Some(self.send_at_quorum(cx, group, written)), stage);
        Ok(())
    }

    fn send_at_quorum(&mut self, cx: &mut Context, group: &Group, written: Executed) -> u64 {
        cx.store.require_flush();
        let (request, requester) = self.groups.new_request(cx, group);
        let (deadline, run_as) = (cx.deadline(), RunAs::Owner);
        let reply_to = ReplyTo { requester, deadline, is_sloppy: false, run_as };
        cx.then(Next::Replicate { reply_to, shard: group.id.1, level: group.level, written });
        request
    }

    fn check(&mut self, cx: &mut Context, group: &mut Group, stage: Stage) -> Result<(), Setback> {
        group.applied(cx).ok_or(Setback::Failed)?;
        self.read_record(cx, group, (group.level, Needs::Nothing), stage);
        Ok(())
    }

    fn read_record(
        &mut self,
        cx: &mut Context,
        group: &mut Group,
        (level, needs): (Level, Needs),
        stage: Stage,
    ) {
        let (request, requester) = self.groups.new_request(cx, group);
        let call = group.call(Operation::Siblings);
        let incoming = IncomingCall::new(requester, group.id.1, call, needs, cx.deadline());
        (group.request, group.stage) = (Some(request), stage);
        cx.then(Next::Read(incoming, level));
    }

    pub(super) fn step_down(&mut self, cx: &mut Context, group: &mut Group, setback: &Setback) {
        let has_logged = group.batch.is_proposed && !group.batch.ops.is_empty();
        let has_doubt = self.abandon_batch(cx, group);
        group.unconfirmed.clear();
        if let Setback::Refused(error) = setback {
            while let Some(incoming) = self.next_call(group) {
                self.calls.fail(incoming.requester, error.clone());
            }
        } else if has_doubt {
            // What a client has sent behind such a write must not run, and a read before it must
            // not see it. Only the pipelines know which calls those are.
            self.park_waiting(cx, group);
        }
        // Two nodes that both take themselves for the leader must not keep step.
        let seed = (cx.config.actor(), cx.new_request().0).to_bytes();
        let pause_ms = PAUSE_MS + xxhash_rust::xxh3::xxh3_64(&seed) % JITTER_MS;
        let pause_ms = pause_ms << group.failed_count.min(DOUBLINGS_MAX);
        group.failed_count += u32::from(has_logged && *setback == Setback::Failed);
        let is_again =
            group.stepped_down_at.replace(cx.now).is_some_and(|at| cx.now < at.plus(AGAIN_MS));
        let not_before = cx.now.plus(if is_again { pause_ms } else { 0 });
        // The one that has outranked it finishes what is open, unless it was an earlier leader.
        let was_taking_over = matches!(group.stage, Stage::CheckingPromise);
        let is_eager = *setback != Setback::Outranked || was_taking_over;
        (group.stage, group.due) = (Stage::Following { not_before, is_eager }, Some(not_before));
    }
}

fn check_majority(cx: &Context, group: &Group) -> Result<(), Setback> {
    let is_met = |is_in_time: &dyn Fn(NodeId) -> bool| {
        meet_level(group.level, cx.write_sets(group.id.1), |it| {
            cx.is_reachable(it) && is_in_time(it)
        })
    };
    if !is_met(&|_| true) {
        return Err(Setback::Refused(CallError::NoMajority));
    }
    cx.backlog_refusal(is_met).map_or(Ok(()), |error| Err(Setback::Refused(error)))
}

/// Whether something in the keyspace has expired between the record's time and that of the batch.
fn has_expiries(cx: &mut Context, group: &Group) -> bool {
    const COUNT_MAX: usize = 32;
    let (keyspace, shard) = group.id;
    let span = (group.time.millis(), group.batch.ran_at);
    let ended = cx.replicas.get(shard).map(|replica| replica.ended(&mut cx.store, span, COUNT_MAX));
    match ended {
        _ if span.1 <= span.0 => false,
        Some(Ok((ended, false))) => ended.iter().any(|(of, ..)| *of == keyspace),
        _ => true,
    }
}
