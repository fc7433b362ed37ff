//! Transactions: commands of several calls, `MULTI` and scripts. One is admitted as a single call,
//! the driver runs it call by call on the local replicas, and the reply waits until enough owners
//! have all its writes.
//!
//! Invariant: a transaction takes effect whole or not at all. Once it has written, no shortage
//! refuses its other writes. One that this node stops is *aborted*: its replicas are rewound, and
//! all its further calls fail. The log has no mark between its first write and its commit, so a
//! crash leaves none of it either.

mod attempts;
mod in_place;
mod parts;

use std::collections::{BTreeMap, VecDeque};
use std::slice;

use api::{
    Bytes, Call, CallError, CallOrder, Keyspaces, Level, Operation, Outcome, Publication, SessionId,
};
use causality::Dot;
use cells::{Keyspace, OpList};
use replica::Stopwatch;
use smallvec::SmallVec;

use super::Coordinator;
use super::fast_path::execute_point;
use super::finishing::{Ran, may_span_shards};
use super::writes::{Written, has_seen_proposal, writes_account};
use crate::calls::Queued;
use crate::calls::admission::{Target, admit, shard_of_call};
use crate::calls::fallback_nodes::fallback_nodes;
use crate::cluster::levels::{RunAs, implies_local_quorum};
use crate::context::Context;
use crate::event::{AtomicCommand, ReplyTo, Requester, TransactionId};
use crate::execute::{Limits, execute_within};
use crate::fallbacks::ReplicaKind;
use crate::mutation::Mutation;
use crate::primaries::has_one_primary;
use attempts::Attempt;
use parts::Parts;

/// The most bytes that a transaction may write, buffered until commit. Removals may take four times
/// as much.
const WRITTEN_SIZE_MAX: usize = 256 << 20;

/// The same for its messages.
const PUBLISHED_SIZE_MAX: usize = 64 << 20;

/// The transactions that are to run, and those that wait for acknowledgements.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    /// In the order in which the driver runs them: the first is running.
    admitted: VecDeque<Admitted>,
    pub(super) run_time: RunTime,
    /// Times the current command of the running transaction.
    stopwatch: Stopwatch,
    committed: BTreeMap<TransactionId, Committed>,
    last_id: TransactionId,
}

/// A transaction from its admission to its commit.
#[derive(Debug)]
struct Admitted {
    id: TransactionId,
    /// The shard of its call, and the replicas that it runs on.
    at: (u16, ReplicaKind),
    is_run_as_primary: bool,
    /// The request of the group on whose trial it runs.
    group: Option<u64>,
    /// The keyspaces by whose homes it was not routed. It may only read them, if it accepts stale
    /// reads.
    foreign: Keyspaces,
    is_ordered: bool,
    /// The shards that it has read or written.
    used: SmallVec<u16, 16>,
    written: Parts,
    /// Its messages to subscribers, and their bytes.
    published: Vec<Publication>,
    published_size: usize,
    /// The level of its writes, once it has made one besides storing a script.
    level: Option<Level>,
    /// Why it may write no more.
    refusal: Option<CallError>,
    /// Why it was aborted.
    aborted: Option<CallError>,
    /// A shard in which it may have seen a proposal.
    rests_on: Option<u16>,
    /// Set while it may be given up for a read from disk, and admitted again.
    attempt: Option<Attempt>,
}

/// A transaction or a bundle of several requests that waits for acknowledgements.
#[derive(Debug)]
struct Committed {
    /// How many parts (writes to one shard) have not met the level yet.
    parts_left: usize,
    reply: Queued,
}

/// How long the running transaction has taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RunTime {
    /// Less than a turn.
    #[default]
    Short,
    /// Several turns: later calls wait.
    Long,
    /// So long that later calls are refused.
    TooLong,
}

impl Transactions {
    pub(super) const fn new_id(&mut self) -> TransactionId {
        self.last_id.0 += 1;
        self.last_id
    }

    /// Gives the next command of the running transaction its own time.
    #[inline]
    pub(crate) fn begin_command(&mut self, cx: &Context) {
        self.stopwatch = cx.stopwatch();
    }

    /// Whether the running one has been aborted.
    pub(crate) fn is_aborted(&self) -> bool {
        self.admitted.front().is_some_and(|running| running.aborted.is_some())
    }

    /// How many the driver has yet to finish.
    pub(super) fn admitted_count(&self) -> usize {
        self.admitted.len()
    }

    /// Whether one that is admitted may write to a keyspace.
    pub(super) fn may_write(&self, keyspace: Keyspace) -> bool {
        self.admitted.iter().any(|one| !one.foreign.contains(keyspace))
    }

    /// Whether calls that have given up the primary's order may run beside the running transaction:
    /// if a primary runs it, until it writes.
    pub(super) fn admits_unordered(&self) -> bool {
        let running = self.admitted.front();
        running.is_none_or(|running| running.is_run_as_primary && running.written.is_empty())
    }

    /// Keeps a reply until so many parts have met their level.
    pub(super) fn await_parts(&mut self, id: TransactionId, count: usize, reply: Queued) {
        self.committed.insert(id, Committed { parts_left: count, reply });
    }

    /// Takes the outcome of a transaction's writes to one shard. Returns the transaction's reply
    /// once all shards have met the level, or one has failed.
    pub(super) fn end_part(
        &mut self,
        id: TransactionId,
        outcome: Outcome,
        is_sloppy: bool,
    ) -> Option<Queued> {
        let committed = self.committed.get_mut(&id)?;
        committed.parts_left -= 1;
        committed.reply.is_sloppy |= is_sloppy;
        let is_failed = matches!(outcome, Outcome::Failed(_));
        if is_failed {
            committed.reply.outcome = outcome;
        } else if committed.parts_left > 0 {
            return None;
        }
        self.committed.remove(&id).map(|committed| committed.reply)
    }
}

impl Admitted {
    /// Returns the replica on which one of its calls may run.
    #[inline]
    fn admit_call(
        &mut self,
        cx: &mut Context,
        call: &Call<impl Bytes>,
    ) -> Result<(u16, ReplicaKind), CallError> {
        let shard = shard_of_call(cx, call).ok_or(CallError::EmptyKey)?;
        let (own, kind) = self.at;
        let is_here = if kind == ReplicaKind::Fallback { shard == own } else { cx.serves(shard) };
        if !is_here {
            return Err(CallError::NoOwner);
        }
        if call.operation.is_write() {
            self.admit_write(cx, shard, call)?;
        }
        Ok((shard, kind))
    }

    /// Refuses a transaction's first write if that needs room and there is none. A script cannot
    /// say before what it will write, and one that only removes must run, since that is how room is
    /// made; what follows a removal uses the store's reserve.
    fn admit_write(
        &mut self,
        cx: &mut Context,
        shard: u16,
        call: &Call<impl Bytes>,
    ) -> Result<(), CallError> {
        // A script that cannot be stored still runs, and storing it is not its first write.
        if call.keyspace == Keyspace::OWN {
            return admit(cx, call, Target::Owned(shard));
        }
        if self.refusal.is_none() && self.level.is_none() {
            self.refusal = admit(cx, call, Target::Admitted).err();
        }
        self.refusal.clone().map_or(Ok(()), Err)
    }

    /// Why it must be aborted before a call.
    fn fatal_error(&self, call: &Call<impl Bytes>) -> Option<CallError> {
        let is_write = call.operation.is_write();
        let size_max = WRITTEN_SIZE_MAX * if call.operation.needs_room() { 1 } else { 4 };
        if !self.foreign.is_empty()
            && !call.keyspaces().intersection(self.foreign).is_empty()
            && (self.is_ordered || is_write)
        {
            Some(CallError::OtherHome)
        } else if is_write && self.written.size > size_max {
            Some(CallError::TooLarge { what: "what a transaction writes".into() })
        } else {
            None
        }
    }

    /// Whether all its writes go to the same nodes, in one message.
    fn is_one_request(&self, cx: &Context) -> bool {
        let (shard, kind) = self.at;
        kind == ReplicaKind::Owned
            && self.group.is_none()
            && self.written.size < cx.config.limits.message_size_max
            && (self.written.len() <= 1 || may_span_shards(cx, shard, kind, self.written.size))
    }

    #[inline]
    fn into_ran(self) -> Ran {
        let Self { at: (shard, kind), written, rests_on, .. } = self;
        // Scripts and libraries are stored at this level.
        let level = self.level.unwrap_or(Level::LocalQuorum);
        Ran { shard, kind, level, written: written.into_parts(), rests_on }
    }

    fn keep(&mut self, shard: u16, call: &Call<impl Bytes>, ops: OpList) {
        self.attempt = None;
        if call.keyspace != Keyspace::OWN {
            self.level = Some(call.write);
        }
        self.written.add(shard, ops);
    }
}

fn first_dot(ops: &OpList) -> Dot {
    ops.first().expect("no part is empty").dot
}

#[inline]
fn storage_error(outcome: &Outcome) -> Option<&CallError> {
    let parts = if let Outcome::Batch(parts) = outcome { parts } else { slice::from_ref(outcome) };
    parts.iter().find_map(|part| match part {
        Outcome::Failed(error @ CallError::Storage(_)) => Some(error),
        _ => None,
    })
}

/// Prepares the first write of a transaction: all of them are stored together, at one time.
#[inline]
fn begin_writes(cx: &mut Context, shard: u16) {
    if !cx.is_mutated(Mutation::UnfinishedReplayed) {
        cx.store.begin_transaction();
    }
    cx.order.transaction_time = Some(cx.unit_time(cx.scope(shard)));
}

impl Coordinator {
    /// Hands a transaction whose call has been admitted to the driver. In a linearizable keyspace
    /// its reply goes to the group, and only from there to the `caller`.
    pub(super) fn begin_transaction(
        &mut self,
        cx: &mut Context,
        reply_to: ReplyTo,
        at @ (shard, _): (u16, ReplicaKind),
        (call, caller): (&Call, Requester),
    ) {
        let Operation::Atomic { command, is_write, spans_all, .. } = &call.operation else {
            unreachable!("only this operation is a transaction");
        };
        let is_split = !has_one_primary(cx);
        let confined_to = (*spans_all && is_split).then_some(shard);
        // Its shards are not known in advance, and a partial run could not be rolled back.
        if *is_write && *spans_all && !is_split && !cx.serves_all() {
            return self.fail(reply_to.requester, CallError::NoOwner);
        }
        let group = if let Requester::Group(id) = reply_to.requester { Some(id) } else { None };
        let id = self.add_admitted(cx, at, call, reply_to.run_as, group);
        let is_from_afar = self.forwards.is_from_afar(caller);
        if let Some(admitted) = self.transactions.admitted.back_mut().filter(|_| is_from_afar) {
            admitted.foreign = cx.membership.homes.foreign_from_afar().difference(call.keyspaces());
        }
        cx.out.commands.push(AtomicCommand {
            is_killed: false,
            id,
            command: command.clone(),
            confined_to,
            is_from_afar,
            session: call.session,
            reply_to,
        });
    }

    fn add_admitted(
        &mut self,
        cx: &mut Context,
        at @ (_, kind): (u16, ReplicaKind),
        call: &Call,
        run_as: RunAs,
        group: Option<u64>,
    ) -> TransactionId {
        let id = self.transactions.new_id();
        cx.fallbacks.transactions_count += usize::from(kind == ReplicaKind::Fallback);
        self.transactions.admitted.push_back(Admitted {
            id,
            at,
            is_run_as_primary: run_as == RunAs::Primary,
            group,
            foreign: cx.membership.homes.foreign.difference(call.keyspaces()),
            is_ordered: call.order == CallOrder::Primary && call.staleness.is_none(),
            used: SmallVec::new(),
            written: Parts::new(cx.config.limits.message_size_max),
            published: Vec::new(),
            published_size: 0,
            level: None,
            refusal: None,
            aborted: None,
            rests_on: None,
            attempt: None,
        });
        id
    }

    /// Runs one call of the current transaction on the local replica.
    pub(crate) fn run_in_transaction<B: Bytes>(
        &mut self,
        cx: &mut Context,
        call: &Call<B>,
    ) -> Outcome {
        // The reads of a command share its time. A write has its own, so that none is left out.
        if call.operation.is_write() || call.keyspace == Keyspace::OWN {
            let stopwatch = cx.stopwatch();
            return self.run_within(cx, call, Limits::new(&stopwatch));
        }
        let stopwatch = std::mem::take(&mut self.transactions.stopwatch);
        let outcome = if stopwatch.pass_operation() {
            self.run_within(cx, call, Limits::new(&stopwatch))
        } else {
            Outcome::Failed(CallError::OutOfTime)
        };
        self.transactions.stopwatch = stopwatch;
        outcome
    }

    fn run_within<B: Bytes>(
        &mut self,
        cx: &mut Context,
        call: &Call<B>,
        limits: Limits<'_>,
    ) -> Outcome {
        let running = self.transactions.admitted.front_mut().expect("a transaction is running");
        if running.has_missed() {
            return Outcome::Failed(CallError::Busy);
        }
        if let Some(error) = &running.aborted {
            return Outcome::Failed(error.clone());
        }
        // Scripts are stored outside the order of a keyspace.
        if let Some(id) = running.group.filter(|_| !call.keyspaces().is_empty()) {
            return self.leader().try_in_transaction(cx, id, &B::owned(call), limits);
        }
        if let Some(error) = running.fatal_error(call) {
            self.abort_running(cx, error.clone());
            return Outcome::Failed(error);
        }
        let at = match running.admit_call(cx, call) {
            Ok(at) => at,
            Err(error) => return Outcome::Failed(error),
        };
        let (shard, is_write) = (at.0, call.operation.is_write());
        if !running.used.contains(&shard) {
            running.used.push(shard);
        }
        if running.written.is_empty() && is_write {
            begin_writes(cx, shard);
        }
        let run = |cx: &mut Context| {
            let may_be_point = !is_write && at.1 == ReplicaKind::Owned;
            let point = may_be_point.then(|| execute_point(cx, &self.primaries, shard, call));
            point
                .flatten()
                .map_or_else(|| execute_within(cx, &self.primaries, at, call, limits), Ok)
        };
        let is_ordered = running.is_run_as_primary && is_write && call.keyspace != Keyspace::OWN;
        let writer =
            if is_ordered { self.proposals.writer_at(cx, shard, call.write) } else { None };
        let executed = cx.writing_as(writer, |cx| running.attempt(cx, (shard, call), run));
        if !is_write && at.1 == ReplicaKind::Owned {
            self.sampler.sample_later(cx, shard, call);
        }
        if at.1 == ReplicaKind::Owned
            && running.written.is_empty()
            && has_seen_proposal(cx, shard, call)
        {
            running.rests_on = Some(shard);
        }
        if running.written.is_empty() && !executed.as_ref().is_ok_and(|(_, ops)| !ops.is_empty()) {
            cx.store.end_transaction().then(|| self.turn.close_units());
            cx.order.transaction_time = None;
        }
        let outcome = match executed {
            Ok((outcome, ops)) => {
                if !ops.is_empty() {
                    running.keep(shard, call, ops);
                }
                outcome
            }
            Err(error) => Outcome::Failed(error),
        };
        if call.keyspace != Keyspace::OWN {
            self.abort_if_disk_failed(cx, &outcome);
        }
        outcome
    }

    /// No script expects the disk to fail between two of its commands, and `EXEC` would go on.
    #[inline]
    fn abort_if_disk_failed(&mut self, cx: &mut Context, outcome: &Outcome) {
        if let Some(error) = storage_error(outcome) {
            marks::hit!(transaction_met_failed_disk);
            self.abort_running(cx, error.clone());
        }
    }

    /// Keeps messages of the running transaction until it ends.
    pub(crate) fn publish(&mut self, cx: &mut Context, publications: Vec<Publication>) {
        let running = self.transactions.admitted.front_mut().expect("a transaction is running");
        running.published_size += publications.iter().map(Publication::size).sum::<usize>();
        running.published.extend(publications);
        if running.published_size > PUBLISHED_SIZE_MAX {
            let what = "what a transaction publishes".into();
            self.abort_running(cx, CallError::TooLarge { what });
        }
    }

    /// Takes back all that the running transaction has written, and has it fail.
    #[cold]
    pub(crate) fn abort_running(&mut self, cx: &mut Context, error: CallError) {
        let running = self.transactions.admitted.front_mut().expect("a transaction is running");
        if running.aborted.is_some() {
            return;
        }
        marks::hit!(transaction_aborted);
        running.group.inspect(|id| self.groups.refuse_running(*id, error.clone()));
        running.aborted = Some(error);
        running.attempt = None;
        running.rests_on = None;
        cx.changes.take_said();
        let mut firsts = BTreeMap::new();
        for (shard, ops) in running.written.take_parts() {
            firsts.entry(shard).or_insert(first_dot(&ops));
        }
        cx.take_back(running.at.1, &firsts);
        if cx.store.end_transaction() {
            self.turn.close_units();
        }
        cx.order.transaction_time = None;
        cx.unfinished.clear();
    }

    /// Aborts the transactions that depend on a term which is over. They may have read between the
    /// writes of the next primary, and their own would never be committed.
    pub(super) fn abort_deposed(&mut self, cx: &mut Context) {
        let is_lost = |shard| self.proposals.lost_scope(&self.primaries, shard).is_some();
        let mut is_running_hit = false;
        for (index, one) in self.transactions.admitted.iter_mut().enumerate() {
            // Its writes to other shards would be of two incarnations.
            let is_hit = one.is_run_as_primary && is_lost(one.at.0) || !one.written.is_empty();
            if index == 0 {
                is_running_hit = is_hit;
            } else if is_hit {
                one.aborted = Some(CallError::NoPrimary);
            }
        }
        if is_running_hit {
            self.abort_running(cx, CallError::NoPrimary);
        }
    }

    /// Notes that a transaction outlasts this turn; other calls that would run here as primary must
    /// wait. Once it has written, so must everything that touches a replica.
    pub(crate) fn suspend_transaction(&mut self, cx: &mut Context, run_time: RunTime) {
        self.forwards.keep_forwards_waiting(cx);
        self.transactions.run_time = run_time;
        // Their time would be over before they could run again.
        self.transactions.admitted.iter_mut().for_each(|one| one.attempt = None);
        for (shard, ops) in
            self.transactions.admitted.iter().take(1).flat_map(|one| one.written.iter())
        {
            cx.unfinished.entry(*shard).or_insert(first_dot(ops));
        }
    }

    /// Notes the shards that a transaction has used, for its session at a peer.
    fn note_used(&mut self, requester: Requester, ended: &Admitted) {
        for shard in ended.written.shards() {
            self.forwards.note_written(requester, shard);
        }
        for shard in ended.used.iter().copied().filter(|_| ended.at.1 == ReplicaKind::Owned) {
            if shard != ended.at.0 && !ended.written.shards().any(|of| of == shard) {
                self.forwards.note_read(requester, shard);
            }
        }
    }

    /// Whether the running transaction, which has ended, needs no more than a call of the turn.
    pub(crate) fn may_commit_in_turn(&self, cx: &Context) -> bool {
        let running = self.transactions.admitted.front().expect("a transaction is running");
        let is_plain =
            |shard| self.primaries.leads(cx.now, shard) && fallback_nodes(cx, shard).is_empty();
        self.turn.is_open
            && !cx.writes_alone(running.at.0)
            && !self.is_in_transaction()
            && running.is_run_as_primary
            && running.is_one_request(cx)
            && running.written.iter().all(|(shard, ops)| is_plain(*shard) && !writes_account(ops))
            && running.aborted.is_none()
    }

    /// Ends the running transaction for the store and for its session, and returns it.
    #[inline]
    fn take_running(&mut self, cx: &mut Context, session: Option<SessionId>) -> Admitted {
        if cx.store.end_transaction() {
            self.turn.close_units();
        }
        cx.order.transaction_time = None;
        self.sampler.end_transaction(cx);
        let mut ended = self.transactions.admitted.pop_front().expect("a transaction is running");
        if !ended.published.is_empty() && ended.aborted.is_none() {
            cx.changes.publish(std::mem::take(&mut ended.published));
            // Even without a write, they must not overtake the messages of those in the tail.
            if ended.is_run_as_primary && !cx.writes_alone(ended.at.0) {
                ended.rests_on.get_or_insert(ended.at.0);
            }
        }
        ended.written.shards().for_each(|shard| self.sessions.wrote(session, shard));
        if ended.at.1 == ReplicaKind::Owned {
            ended.used.iter().for_each(|shard| self.sessions.used(session, *shard));
        }
        ended
    }

    /// Ends the running transaction and its call, and returns it.
    fn end_running(&mut self, cx: &mut Context, command: &AtomicCommand) -> Admitted {
        let requester = command.reply_to.requester;
        cx.unfinished.clear();
        if self.is_in_transaction() {
            self.transactions.run_time = RunTime::Short;
            self.primaries.schedule_now();
        }
        self.pipelines.end_run(cx, requester);
        let running = self.take_running(cx, command.session);
        assert_eq!(running.id, command.id, "the driver runs them all, in the order of admission");
        running.group.inspect(|id| self.groups.keep_said(cx, *id));
        self.note_used(requester, &running);
        if let (shard, ReplicaKind::Fallback) = running.at {
            cx.fallbacks.transactions_count -= 1;
            self.saw_fallback(cx, command.session, shard);
        }
        running
    }

    /// Has a transaction's writes replicated with the rest of the turn.
    pub(crate) fn commit_in_turn(
        &mut self,
        cx: &mut Context,
        command: &AtomicCommand,
        reply: Vec<u8>,
    ) {
        let ended = self.end_running(cx, command);
        self.finish_in_turn(cx, command.reply_to, ended.into_ran(), Outcome::Value(reply));
    }

    /// Replicates a transaction's writes by themselves.
    pub(crate) fn commit(&mut self, cx: &mut Context, command: &AtomicCommand, reply: Vec<u8>) {
        let ended = self.end_running(cx, command);
        // Its calls have run without the driver's outbox, and so may its rewind.
        if ended.aborted.is_some() {
            cx.report_failed_shard();
        }
        let AtomicCommand { reply_to, is_killed, .. } = *command;
        let outcome = match ended.aborted.clone() {
            // It must not run again at the next primary.
            Some(CallError::NoPrimary) if is_killed => Outcome::Failed(CallError::Killed),
            Some(error) => Outcome::Failed(error),
            None => Outcome::Value(reply),
        };
        // The transaction may have run past the caller's deadline.
        let reply_to = ReplyTo { deadline: reply_to.deadline.max(cx.deadline()), ..reply_to };
        let mut ran = ended.into_ran();
        ran.level = level_for(cx, ran.level, &ran.written);
        self.finish(cx, reply_to, ran, outcome);
    }
}

/// The level that writes must meet: for an account, at least a majority of this datacenter.
fn level_for(cx: &Context, level: Level, written: &Written) -> Level {
    let is_low = written.iter().any(|(shard, ops)| {
        writes_account(ops) && !implies_local_quorum(level, cx.write_sets(*shard))
    });
    if is_low { Level::LocalQuorum } else { level }
}
