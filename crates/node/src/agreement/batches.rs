//! Runs a group's waiting calls on a trial, and answers them when their batch is decided or lost.
//!
//! A call or transaction that is refused halfway leaves nothing: its operations are dropped.

use api::{Call, CallError, Keyspaces, Operation, Outcome};
use causality::Millis;
use cells::OwnedOp;

use super::{Group, Groups, Leader};
use crate::calls::WaitingFor;
use crate::calls::admission::{Target, admit, shard_of_call};
use crate::calls::call::{IncomingCall, Touch};
use crate::calls::next::Next;
use crate::changes::News;
use crate::cluster::levels::RunAs;
use crate::context::Context;
use crate::event::ReplyTo;
use crate::execute::{Limits, execute_within};
use crate::fallbacks::ReplicaKind;
use crate::trial::Trial;

/// A batch ends at so many calls, bytes of operations and answers, or elements looked at.
const CALLS_COUNT_MAX: usize = 1_000;
const SIZE_MAX: usize = 256 << 10;
const ELEMENTS_COUNT_MAX: u64 = 50_000;

/// The most bytes that one call or transaction may write: they are a part of the record.
const CALL_SIZE_MAX: usize = 8 << 20;

/// The calls that are decided together.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) ops: Vec<OwnedOp>,
    /// The latest time at which a call has run.
    pub(super) ran_at: Millis,
    pub(super) is_proposed: bool,
    /// The replica has operations of a later leader.
    pub(super) is_void: bool,
    /// Decided operations of an earlier batch have not reached a quorum.
    pub(super) must_resend: bool,
    tried: Vec<Tried>,
    size: usize,
    elements_count: u64,
    trial: Option<Box<Trial>>,
}

#[derive(Debug)]
pub(super) struct Tried {
    incoming: IncomingCall,
    outcome: Outcome,
    said: Vec<News>,
    /// The index of its first operation, and the bytes of all.
    first: usize,
    size: usize,
    pub(super) refusal: Option<CallError>,
}

impl Batch {
    pub(super) fn forget_trial(&mut self) {
        self.trial = None;
    }

    pub(super) const fn has_calls(&self) -> bool {
        !self.tried.is_empty()
    }

    fn is_full(&self) -> bool {
        self.is_void
            || self.tried.len() >= CALLS_COUNT_MAX
            || self.size >= SIZE_MAX
            || self.elements_count >= ELEMENTS_COUNT_MAX
    }

    pub(super) fn running(&mut self) -> &mut Tried {
        self.tried.last_mut().expect("a call is running")
    }
}

impl Groups {
    /// Keeps what a group's transaction has said of keys.
    pub(crate) fn keep_said(&mut self, cx: &mut Context, request: u64) {
        let group = self.open.get_mut(&self.requests[&request]).expect("it waits for the driver");
        group.batch.running().said = cx.changes.take_said();
    }
}

impl Leader<'_> {
    /// Adds waiting calls to the batch, until it is full or a transaction goes to the driver.
    pub(super) fn run_batch(&mut self, cx: &mut Context, group: &mut Group) {
        while !group.batch.is_full()
            && !self.is_in_transaction
            && let Some(incoming) = self.next_call(group)
        {
            if cx.due(incoming.deadline) <= cx.now {
                self.calls.fail(incoming.requester, CallError::NoMajority);
                continue;
            }
            let (first, outcome, said) = (group.batch.ops.len(), Outcome::Nothing, Vec::new());
            let (call, deadline) = (incoming.call.clone(), incoming.deadline);
            let caller = incoming.requester;
            group.batch.tried.push(Tried {
                incoming,
                outcome,
                said,
                first,
                size: 0,
                refusal: None,
            });
            if matches!(call.operation, Operation::Atomic { .. }) {
                let (request, requester) = self.groups.new_request(cx, group);
                let run_as = RunAs::Owner;
                let reply_to = ReplyTo { requester, deadline, is_sloppy: false, run_as };
                group.request = Some(request);
                return cx.then(Next::RunTransaction { reply_to, shard: group.id.1, call, caller });
            }
            let stopwatch = cx.stopwatch();
            let outcome = self.try_call(cx, group, &call, Limits::new(&stopwatch));
            group.batch.running().said = cx.changes.take_said();
            Self::end_tried(group, outcome);
        }
        group.due = Some(cx.now);
    }

    /// Runs one call of a group's transaction.
    pub(crate) fn try_in_transaction(
        &mut self,
        cx: &mut Context,
        request: u64,
        call: &Call,
        limits: Limits<'_>,
    ) -> Outcome {
        let id = self.groups.requests[&request];
        let mut group = self.groups.open.remove(&id).expect("it waits for the driver");
        let outcome = self.try_call(cx, &mut group, call, limits);
        self.groups.open.insert(id, group);
        outcome
    }

    fn try_call(
        &mut self,
        cx: &mut Context,
        group: &mut Group,
        call: &Call,
        limits: Limits<'_>,
    ) -> Outcome {
        let mut trial = match trial_for(cx, group, call) {
            Ok(trial) => trial,
            Err(error) => {
                return Outcome::Failed(group.batch.running().refusal.insert(error).clone());
            }
        };
        let (at, before, batch) =
            ((group.id.1, ReplicaKind::Owned), cx.counts.elements, &mut group.batch);
        let (done, time) =
            trial.run(cx, |cx| (execute_within(cx, self.primaries, at, call, limits), cx.time()));
        (batch.trial, self.groups.has_trials) = (Some(trial), true);
        batch.ran_at = batch.ran_at.max(time);
        batch.elements_count += cx.counts.elements - before;
        let (outcome, ops) = done.unwrap_or_else(|error| {
            // The store may have failed between two operations.
            batch.forget_trial();
            (Outcome::Failed(error), cells::OpList::new())
        });
        let running = batch.running();
        running.size += ops.size();
        if running.size > CALL_SIZE_MAX {
            let what = "what one command writes to a linearizable keyspace".into();
            running.refusal = Some(CallError::TooLarge { what });
        }
        batch.ops.extend(ops);
        outcome
    }

    /// Ends the running call of a batch.
    pub(super) fn end_tried(group: &mut Group, outcome: Outcome) {
        let batch = &mut group.batch;
        let running = batch.running();
        running.outcome = running.refusal.take().map_or(outcome, Outcome::Failed);
        let (first, size) = (running.first, running.size + running.outcome.size());
        if matches!(running.outcome, Outcome::Failed(_)) {
            running.said.clear();
        }
        if matches!(running.outcome, Outcome::Failed(_)) && running.size > 0 {
            running.size = 0;
            batch.ops.truncate(first);
            batch.forget_trial();
        }
        // Storing its script has failed, and nothing else of it remains.
        if matches!(&batch.running().outcome, Outcome::Failed(error) if error.is_in_doubt()) {
            batch.running().outcome = Outcome::Failed(CallError::NoMajority);
        }
        batch.size += size;
    }

    pub(super) fn answer_batch(&mut self, cx: &mut Context, group: &mut Group) {
        let Batch { tried, must_resend, .. } = std::mem::take(&mut group.batch);
        group.batch.must_resend = must_resend;
        for Tried { incoming, outcome, said, size, .. } in tried {
            let touch = if size > 0 { Touch::Written } else { Touch::Read };
            if incoming.call.session.is_some() {
                cx.then(Next::Touch(incoming.call.session, incoming.shard, touch));
            }
            cx.changes.add_said(said);
            self.calls.reply(incoming.requester, outcome, false);
        }
    }

    /// Ends a batch that is not known to be decided. The next leader may still decide the writes
    /// that were proposed; all other calls wait again. Returns whether any write is in doubt.
    pub(super) fn abandon_batch(&mut self, cx: &mut Context, group: &mut Group) -> bool {
        let Batch { tried, is_proposed, .. } = std::mem::take(&mut group.batch);
        let has_doubt = is_proposed && tried.iter().any(|it| it.size > 0);
        for Tried { incoming, size, .. } in tried.into_iter().rev() {
            match is_proposed && size > 0 {
                true => self.calls.fail(incoming.requester, CallError::Unanswered),
                false => {
                    group.waiting.push_front(self.calls.queue(cx, incoming, WaitingFor::Batch));
                }
            }
        }
        has_doubt
    }
}

/// Returns the trial on which a call may run.
fn trial_for(cx: &mut Context, group: &mut Group, call: &Call) -> Result<Box<Trial>, CallError> {
    let (keyspace, shard) = group.id;
    if let Some(error) = group.batch.running().refusal.clone() {
        return Err(error);
    }
    admit(cx, call, Target::Admitted)?;
    if call.keyspaces() != Keyspaces::of(keyspace) {
        return Err(CallError::OtherHome);
    } else if shard_of_call(cx, call).is_some_and(|own| own != shard) {
        return Err(CallError::OtherShard);
    }
    // Anything more is from a later leader.
    let is_current = group.applied(cx) == Some((group.end, group.end));
    let trial = group.batch.trial.take().filter(|_| is_current).or_else(|| {
        let begin = || Trial::begin(cx, (shard, group.actor), group.time, &group.batch.ops);
        is_current.then(begin).flatten().map(Box::new)
    });
    group.batch.is_void |= trial.is_none();
    trial.ok_or(CallError::NoMajority)
}
