//! Executes a transaction or command that is not forwarded, in as few batches as possible.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use api::{Batch, Call, CallError, Check, Operation, Outcome, Part};
use resp::{Protocol, Writer};

use crate::client_info::ClientInfo;
use crate::continuation::{Caller, Next, Pending, Then};
use crate::refusal::Refusal;
use crate::reply::{bound_reply, unexpected_outcome};
use crate::slot::{common_shard, shard_of};
use crate::step::Step;

/// A command of a transaction whose handler has run.
pub(crate) enum Planned {
    /// Its reply is ready.
    Replied(Vec<u8>),
    /// It needs these calls.
    Calls(Vec<Call>, Pending),
}

impl Planned {
    /// Whether the command can share a batch with other commands.
    fn is_batchable(&self) -> bool {
        match self {
            Self::Replied(_) => true,
            Self::Calls(calls, pending) => is_batchable(calls, pending),
        }
    }
}

fn is_batchable(calls: &[Call], pending: &Pending) -> bool {
    // These operations cannot be parts of a batch.
    let is_alone = |call: &Call| {
        matches!(
            call.operation,
            Operation::Batch(_) | Operation::OnShard { .. } | Operation::Atomic { .. }
        )
    };
    pending.is_last_round() && !calls.iter().any(is_alone)
}

/// Batches a command's calls if they are all in one shard, so that no other call runs between them.
pub(super) fn batch_command(step: Step, shard_count: u16) -> Step {
    let Step::Calls { calls, pending } = step else { return step };
    let shard = common_shard(calls.iter().map(|call| shard_of(&call.key, shard_count)));
    if calls.len() < 2 || shard.is_none() || !is_batchable(&calls, &pending) {
        return Step::Calls { calls, pending };
    }
    let mut batches = Batches::new(Vec::new(), shard_count);
    let indexes = batches.add(calls);
    let (calls, reply) = (batches.into_calls(&pending.caller), pending.then);
    let then = Then::write_any(move |outcomes, writer| {
        reply.run(&outcomes_at(outcomes, &indexes), writer).map(drop)
    });
    Step::Calls { calls, pending: Pending { then, ..pending } }
}

/// One batch for each shard, in the order of first use.
struct Batches {
    all: Vec<Batch>,
    index_by_shard: BTreeMap<u16, usize>,
    shard_count: u16,
}

/// The index of a call's batch, and its index in that batch.
type PartIndex = (usize, usize);

impl Batches {
    fn new(checks: Vec<Check>, shard_count: u16) -> Self {
        let mut batches = Self { all: Vec::new(), index_by_shard: BTreeMap::new(), shard_count };
        for check in checks {
            let index = batches.index_of(&check.key);
            batches.all[index].checks.push(check);
        }
        batches
    }

    fn add(&mut self, calls: Vec<Call>) -> Vec<PartIndex> {
        let add = |Call { keyspace, key, operation, .. }| {
            let index = self.index_of(&key);
            let parts = &mut self.all[index].parts;
            parts.push(Part { keyspace, key, operation });
            (index, parts.len() - 1)
        };
        calls.into_iter().map(add).collect()
    }

    fn index_of(&mut self, key: &[u8]) -> usize {
        *self.index_by_shard.entry(shard_of(key, self.shard_count)).or_insert_with(|| {
            self.all.push(Batch::default());
            self.all.len() - 1
        })
    }

    /// One call for each batch; its key is any key of its shard.
    fn into_calls(self, caller: &Caller) -> Vec<Call> {
        let call = |batch: Batch| {
            let checked = batch.checks.first().map(|check| &check.key);
            let key = checked.or(batch.parts.first().map(|part| &part.key)).cloned();
            caller.make(key.expect("no batch is empty"), Operation::Batch(batch))
        };
        self.all.into_iter().map(call).collect()
    }
}

/// A connection's database before `EXEC`. A queued `SELECT` takes effect when it is planned, and is
/// undone if the transaction does not run.
pub(crate) struct Selected(Rc<ClientInfo>, u32);

impl Selected {
    pub(crate) fn of(client: &Rc<ClientInfo>) -> Self {
        Self(Rc::clone(client), client.database.get())
    }

    fn restore(self) {
        self.0.database.set(self.1);
    }
}

/// A transaction in progress.
pub(crate) struct BatchedTransaction {
    remaining: VecDeque<Planned>,
    count: usize,
    checks: Vec<Check>,
    shard_count: u16,
    caller: Caller,
    selected: Selected,
    /// Replies so far.
    replies: Vec<u8>,
}

impl BatchedTransaction {
    pub(crate) fn new(
        planned: VecDeque<Planned>,
        checks: Vec<Check>,
        shard_count: u16,
        caller: Caller,
        selected: Selected,
    ) -> Self {
        let count = planned.len();
        Self {
            remaining: planned,
            count,
            checks,
            shard_count,
            caller,
            selected,
            replies: Vec::new(),
        }
    }

    /// Starts execution. Watched keys get their own round unless everything fits one batch.
    pub(crate) fn start(mut self, writer: &mut Writer<'_>) -> Result<Next, Refusal> {
        if self.checks.is_empty() || self.is_of_one_shard() {
            return self.next(writer);
        }
        let calls = self.take_checks().into_calls(&self.caller);
        let then = Then::next_any(move |outcomes, writer| {
            for outcome in outcomes {
                match outcome {
                    Outcome::Failed(error) => {
                        self.selected.restore();
                        return Err(error.clone().into());
                    }
                    Outcome::Nothing => return Ok(self.abort(writer)),
                    _ => {}
                }
            }
            self.next(writer)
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
        let next = move |outcomes: &[Outcome], writer: &mut Writer<'_>| {
            let protocol = writer.protocol();
            let start = self.replies.len();
            let mut own = Writer::new(&mut self.replies, protocol);
            let step = crate::continuation::finish(pending, outcomes, &mut own);
            if let Some((calls, pending)) = step.into_calls(&mut own) {
                return Ok(self.rounds(calls, pending));
            }
            bound_reply(&mut self.replies, start, start);
            self.next(writer)
        };
        let then =
            if calls.is_empty() { Then::Later(Box::new(next)) } else { Then::next_any(next) };
        Next::Call(calls, then)
    }

    /// Batches all commands up to the next one that cannot be batched.
    fn run_batched(mut self) -> Next {
        let mut batches = self.take_checks();
        let mut batched = Vec::new();
        while let Some(planned) = self.remaining.pop_front_if(|planned| planned.is_batchable()) {
            batched.push(match planned {
                Planned::Replied(reply) => (reply, None),
                Planned::Calls(calls, pending) => (Vec::new(), Some((pending, batches.add(calls)))),
            });
        }
        let calls = batches.into_calls(&self.caller);
        let then = Then::next_any(move |outcomes, writer| {
            if outcomes.contains(&Outcome::Nothing) {
                return Ok(self.abort(writer));
            }
            let protocol = writer.protocol();
            for (reply, called) in batched {
                self.replies.extend_from_slice(&reply);
                if let Some((pending, indexes)) = called {
                    self.answer(pending, &outcomes_at(outcomes, &indexes), protocol)?;
                }
            }
            self.next(writer)
        });
        Next::Call(calls, then)
    }

    /// Answers that a watched key has changed.
    fn abort(self, writer: &mut Writer<'_>) -> Next {
        self.selected.restore();
        writer.null_array();
        Next::Answered
    }

    /// Moves the checks of watched keys into one batch per shard.
    fn take_checks(&mut self) -> Batches {
        Batches::new(std::mem::take(&mut self.checks), self.shard_count)
    }

    fn answer(
        &mut self,
        pending: Pending,
        outcomes: &[Outcome],
        protocol: Protocol,
    ) -> Result<(), Refusal> {
        let start = self.replies.len();
        let mut own = Writer::new(&mut self.replies, protocol);
        let Step::Reply = crate::continuation::finish(pending, outcomes, &mut own) else {
            return Err(unexpected_outcome());
        };
        bound_reply(&mut self.replies, start, start);
        Ok(())
    }

    fn is_of_one_shard(&self) -> bool {
        let operations = self.remaining.iter().flat_map(|planned| match planned {
            Planned::Replied(_) => &[],
            Planned::Calls(calls, _) => calls.as_slice(),
        });
        let keys =
            operations.map(|call| &call.key).chain(self.checks.iter().map(|check| &check.key));
        let shard = common_shard(keys.map(|key| shard_of(key, self.shard_count)));
        shard.is_some() && self.remaining.iter().all(Planned::is_batchable)
    }
}

fn has_no_calls(planned: &Planned) -> bool {
    match planned {
        Planned::Replied(_) => true,
        Planned::Calls(calls, pending) => calls.is_empty() && pending.is_last_round(),
    }
}

/// Extracts the outcomes of one command. They are copied only if they are in several batches.
fn outcomes_at<'a>(batches: &'a [Outcome], indexes: &[PartIndex]) -> Cow<'a, [Outcome]> {
    if let Some(&(batch, first)) = indexes.first()
        && indexes.iter().all(|index| index.0 == batch)
        && let Some(Outcome::Batch(outcomes)) = batches.get(batch)
        && let Some(outcomes) = outcomes.get(first..first + indexes.len())
    {
        return Cow::Borrowed(outcomes);
    }
    indexes.iter().map(|index| outcome_at(batches, *index)).collect()
}

/// Extracts one call's outcome. If the batch failed, each of its calls gets that error.
fn outcome_at(batches: &[Outcome], (batch, index): PartIndex) -> Outcome {
    let found = match batches.get(batch) {
        Some(Outcome::Batch(outcomes)) => outcomes.get(index).cloned(),
        Some(Outcome::Failed(error)) => Some(Outcome::Failed(error.clone())),
        _ => None,
    };
    let lost = || Outcome::Failed(CallError::Elsewhere("the answer is incomplete".into()));
    found.unwrap_or_else(lost)
}
