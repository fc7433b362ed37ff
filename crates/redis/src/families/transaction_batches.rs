//! Executes a transaction that cannot be forwarded as a unit, in as few batches as possible.

use std::collections::{BTreeMap, VecDeque};

use api::{Batch, Call, CallError, Check, Operation, Outcome, Part};
use resp::{Protocol, Writer};

use crate::continuation::{Caller, Next, Then, unexpected_outcome};
use crate::refusal::Refusal;
use crate::reply::{bound_reply, write_failure};
use crate::slot::shard_of;
use crate::{Pending, Step};

/// A started command of a transaction.
pub(crate) enum Planned {
    /// Its reply is ready.
    Replied(Vec<u8>),
    /// It needs these calls.
    Calls(Vec<Call>, Pending),
}

impl Planned {
    /// Whether it can share a batch with other commands.
    fn is_batchable(&self) -> bool {
        match self {
            Self::Replied(_) => true,
            Self::Calls(calls, pending) => {
                // These operations cannot be parts of a batch.
                let is_alone = |call: &Call| {
                    matches!(
                        call.operation,
                        Operation::Batch(_) | Operation::OnShard { .. } | Operation::Atomic { .. }
                    )
                };
                pending.is_last_round() && !calls.iter().any(is_alone)
            }
        }
    }
}

/// A transaction in progress.
pub(crate) struct Run {
    remaining: VecDeque<Planned>,
    count: usize,
    checks: Vec<Check>,
    shard_count: u16,
    caller: Caller,
    /// Replies so far.
    replies: Vec<u8>,
}

/// A call's shard, and its index in that shard's batch.
type PartIndex = (u16, usize);

impl Run {
    pub(crate) fn new(
        planned: VecDeque<Planned>,
        checks: Vec<Check>,
        shard_count: u16,
        caller: Caller,
    ) -> Self {
        let count = planned.len();
        Self { remaining: planned, count, checks, shard_count, caller, replies: Vec::new() }
    }

    /// Starts execution. Watched keys get their own round unless everything fits one batch.
    pub(crate) fn start(mut self, writer: &mut Writer<'_>) -> Result<Next, Refusal> {
        if self.checks.is_empty() || self.is_of_one_shard() {
            return self.next(writer);
        }
        let batches = self.take_checks();
        let calls = self.calls(batches);
        let then = Then::next_any(move |outcomes, writer| match verdict(outcomes) {
            Verdict::Done => self.next(writer),
            other => other.write(writer),
        });
        Ok(Next::Call(calls, then))
    }

    /// Starts the next round, or writes the final reply.
    fn next(mut self, writer: &mut Writer<'_>) -> Result<Next, Refusal> {
        while let Some(planned) = self.remaining.pop_front_if(|one| has_no_calls(one)) {
            match planned {
                Planned::Replied(reply) => self.replies.extend_from_slice(&reply),
                Planned::Calls(_, pending) => self.answer(pending, &[], writer.protocol())?,
            }
        }
        if self.remaining.is_empty() && self.checks.is_empty() {
            writer.array(self.count);
            writer.raw(&self.replies);
            return Ok(Next::Answered);
        }
        match self.remaining.pop_front_if(|planned| !planned.is_batchable()) {
            Some(Planned::Calls(calls, pending)) => Ok(self.rounds(calls, pending)),
            _ => Ok(self.run_batched()),
        }
    }

    /// Runs a command that cannot be batched.
    fn rounds(mut self, calls: Vec<Call>, pending: Pending) -> Next {
        let then = Then::next_any(move |outcomes, writer| {
            let protocol = writer.protocol();
            let start = self.replies.len();
            let mut own = Writer::new(&mut self.replies, protocol);
            match crate::finish(pending, outcomes, &mut own) {
                Step::Calls { calls, pending } => Ok(self.rounds(calls, pending)),
                Step::Wait(blocked) => {
                    // Commands do not block inside a transaction.
                    blocked.skip_wait(&mut own);
                    self.next(writer)
                }
                _ => {
                    bound_reply(&mut self.replies, start, start);
                    self.next(writer)
                }
            }
        });
        Next::Call(calls, then)
    }

    /// Batches all commands up to the next one that cannot be batched.
    fn run_batched(mut self) -> Next {
        let mut batches = self.take_checks();
        let mut together = Vec::new();
        while let Some(planned) = self.remaining.pop_front_if(|planned| planned.is_batchable()) {
            let mut places: Vec<PartIndex> = Vec::new();
            let (reply, pending) = match planned {
                Planned::Replied(reply) => (reply, None),
                Planned::Calls(calls, pending) => {
                    for Call { keyspace, key, operation, .. } in calls {
                        let shard = self.shard_of(&key);
                        let parts = &mut batches.entry(shard).or_default().parts;
                        places.push((shard, parts.len()));
                        parts.push(Part { keyspace, key, operation });
                    }
                    (Vec::new(), Some(pending))
                }
            };
            together.push((reply, pending, places));
        }
        let shards: Vec<u16> = batches.keys().copied().collect();
        let calls = self.calls(batches);
        let then = Then::next_any(move |outcomes, writer| {
            let by_shard: BTreeMap<u16, &Outcome> = shards.into_iter().zip(outcomes).collect();
            if outcomes.contains(&Outcome::Nothing) {
                return Verdict::Changed.write(writer);
            }
            let protocol = writer.protocol();
            for (reply, pending, places) in together {
                self.replies.extend_from_slice(&reply);
                if let Some(pending) = pending {
                    let outcomes: Vec<_> =
                        places.iter().map(|place| outcome_at(&by_shard, *place)).collect();
                    self.answer(pending, &outcomes, protocol)?;
                }
            }
            self.next(writer)
        });
        Next::Call(calls, then)
    }

    /// Moves the checks of watched keys into one batch per shard.
    fn take_checks(&mut self) -> BTreeMap<u16, Batch> {
        let mut batches: BTreeMap<u16, Batch> = BTreeMap::new();
        for check in std::mem::take(&mut self.checks) {
            batches.entry(self.shard_of(&check.key)).or_default().checks.push(check);
        }
        batches
    }

    fn answer(
        &mut self,
        pending: Pending,
        outcomes: &[Outcome],
        protocol: Protocol,
    ) -> Result<(), Refusal> {
        let start = self.replies.len();
        let mut own = Writer::new(&mut self.replies, protocol);
        let Step::Reply = crate::finish(pending, outcomes, &mut own) else {
            return Err(unexpected_outcome());
        };
        bound_reply(&mut self.replies, start, start);
        Ok(())
    }

    /// One call for each batch; its key is any key of its shard.
    fn calls(&self, batches: BTreeMap<u16, Batch>) -> Vec<Call> {
        let call = |batch: Batch| {
            let checked = batch.checks.first().map(|check| &check.key);
            let key = checked.or(batch.parts.first().map(|part| &part.key)).cloned();
            let key = key.expect("a batch that is there holds something");
            self.caller.make(key, Operation::Batch(batch))
        };
        batches.into_values().map(call).collect()
    }

    fn shard_of(&self, key: &[u8]) -> u16 {
        shard_of(key, self.shard_count)
    }

    fn is_of_one_shard(&self) -> bool {
        let operations = self.remaining.iter().flat_map(|planned| match planned {
            Planned::Replied(_) => &[],
            Planned::Calls(calls, _) => calls.as_slice(),
        });
        let keys =
            operations.map(|call| &call.key).chain(self.checks.iter().map(|check| &check.key));
        let mut shards = keys.map(|key| self.shard_of(key));
        let first = shards.next();
        self.remaining.iter().all(Planned::is_batchable) && shards.all(|shard| Some(shard) == first)
    }
}

fn has_no_calls(planned: &Planned) -> bool {
    match planned {
        Planned::Replied(_) => true,
        Planned::Calls(calls, _) => calls.is_empty(),
    }
}

/// The result of checking the watched keys.
enum Verdict {
    Done,
    Changed,
    Failed(CallError),
}

fn verdict(outcomes: &[Outcome]) -> Verdict {
    for outcome in outcomes {
        match outcome {
            Outcome::Failed(error) => return Verdict::Failed(error.clone()),
            Outcome::Nothing => return Verdict::Changed,
            _ => {}
        }
    }
    Verdict::Done
}

impl Verdict {
    fn write(self, writer: &mut Writer<'_>) -> Result<Next, Refusal> {
        match self {
            Self::Failed(error) => write_failure(&error, writer),
            Self::Changed | Self::Done => writer.null_array(),
        }
        Ok(Next::Answered)
    }
}

/// Extracts one call's outcome. If the batch failed, each of its calls gets that error.
fn outcome_at(by_shard: &BTreeMap<u16, &Outcome>, (shard, place): PartIndex) -> Outcome {
    let found = match by_shard.get(&shard) {
        Some(Outcome::Batch(outcomes)) => outcomes.get(place).cloned(),
        Some(Outcome::Failed(error)) => Some(Outcome::Failed(error.clone())),
        _ => None,
    };
    let lost = || Outcome::Failed(CallError::Elsewhere("the answer is incomplete".into()));
    found.unwrap_or_else(lost)
}
