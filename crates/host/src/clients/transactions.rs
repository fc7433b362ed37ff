//! Runs transactions and scripts atomically, call by call, for clients of any node.
//!
//! Either may need more than one turn. Then calls on its keys wait, while peers and other work
//! get turns in between. After `busy-reply-threshold`, waiting clients of this datacenter get a
//! `BUSY` error.

use std::collections::VecDeque;

use api::{BorrowedCall, Call, CallError, Exemptions, Outcome};
use causality::Millis;
use cells::KeyAddress;
use node::{AtomicCommand, Micros, Node, Outbox, RequestId, RunTime};
use redis::{BUSY_FUNCTION, BUSY_SCRIPT, Execution, Now, Work, World};
use tracing::{debug, info, warn};
use wire::ClientMessage;

use super::Clients;
use crate::shared;
use crate::turns::slice::Slice;
use storage::DurableStore;

/// How much work a command does before it yields.
const SLICE_WORK: u64 = 50 * Work::PHASE;

/// How many slices a command or transaction gets before it first yields.
const FIRST_TURN_SLICES: u64 = 4;

/// A script's log line is cut off here, as in Redis.
const LOG_LINE_SIZE_MAX: usize = 1024;

/// How often peers are notified of a busy script.
const ANNOUNCE_MICROS: u64 = 200_000;

/// A script is aborted after this multiple of `busy-reply-threshold`, but not before
/// `LIMIT_MS_MIN`.
/// `SCRIPT KILL` refuses one that has written, so it could block its datacenter for ever.
const LIMIT_FACTOR: u64 = 6;
const LIMIT_MS_MIN: u64 = 10_000;

/// The same for a client of another datacenter: the default of `busy-reply-threshold`.
const AFAR_LIMIT_MS_MIN: u64 = 5_000;

/// How many calls may fail before a script is killed that the node has stopped. Most end at the
/// first, and killing one costs its user's Lua state.
const FAILED_CALLS_COUNT_MAX: u32 = 64;

/// A running or queued transaction.
#[derive(Debug)]
pub(super) struct Running {
    command: AtomicCommand,
    run: Execution,
    /// When it started; set only once it needs a second turn.
    since: Option<Micros>,
    /// When peers were last notified that it is busy.
    announced_at: Option<Micros>,
    /// Whether it had written at its last pause.
    has_written: bool,
}

impl Running {
    const fn new(command: AtomicCommand, run: Execution) -> Self {
        Self { command, run, since: None, announced_at: None, has_written: false }
    }
}

/// How far a transaction has come in a turn.
pub(super) enum Progress {
    /// It has ended with this reply.
    Ended(Vec<u8>),
    Paused,
    /// It needs a row from disk, and has had no effect.
    Missed,
}

/// The first transaction is running; the others wait for it.
pub(super) type TransactionQueue = VecDeque<Running>;

/// The interface through which a transaction calls the node.
struct NodeWorld<'a> {
    clients: &'a Clients,
    node: &'a mut Node<DurableStore>,
    now: causality::Instant,
    slice: Slice<'a>,
    /// The calls that have failed because the node has stopped the transaction.
    failed_count: u32,
}

impl NodeWorld<'_> {
    /// Runs a call, and counts its work and its failure.
    #[inline]
    fn counting(
        &mut self,
        run: impl FnOnce(&mut Node<DurableStore>, causality::Instant) -> Outcome,
    ) -> Outcome {
        let before = self.node.elements_count();
        let outcome = run(self.node, self.now);
        self.clients.work().spend_step(outcome.size(), self.node.elements_count() - before);
        if matches!(outcome, Outcome::Failed(_)) && self.is_stopped() {
            self.failed_count += 1;
        }
        outcome
    }

    fn is_stopped(&self) -> bool {
        self.node.has_transaction_missed() || self.node.is_transaction_aborted()
    }
}

impl Drop for NodeWorld<'_> {
    fn drop(&mut self) {
        self.node.set_origin(None);
        self.node.set_exemptions(Exemptions::default());
    }
}

impl World for NodeWorld<'_> {
    fn begin_command(&mut self) {
        self.node.begin_command();
    }

    fn call(&mut self, call: Call) -> Outcome {
        self.counting(|node, now| node.run_in_transaction(now, &call))
    }

    fn call_borrowed(&mut self, call: &BorrowedCall<'_>) -> Outcome {
        self.counting(|node, now| node.run_borrowed_in_transaction(now, call))
    }

    fn has_field(&mut self, key: KeyAddress<'_>, field: &[u8]) -> bool {
        self.node.has_field(key, field)
    }

    fn set_exemptions(&mut self, exemptions: Exemptions) {
        self.node.set_exemptions(exemptions);
    }

    fn is_out_of_memory(&self) -> bool {
        self.node.is_out_of_memory()
    }

    fn prefetch(&mut self, calls: &[Call]) {
        self.node.prefetch_calls(calls);
    }

    fn should_yield(&mut self) -> bool {
        let should_yield = self.slice.is_over();
        if should_yield {
            self.slice = self.clients.slice(SLICE_WORK);
        }
        should_yield || self.failed_count > FAILED_CALLS_COUNT_MAX
    }

    fn micros(&self) -> u64 {
        let shared = &self.clients.shared;
        shared.platform.steady().since(Micros::from_millis(shared.started))
    }

    fn begin_side_effect(&mut self) -> bool {
        !self.node.is_transaction_aborted() && self.node.begin_side_effect()
    }

    fn log(&mut self, level: u8, text: &[u8]) {
        if !self.begin_side_effect() {
            return;
        }
        let text = &text[..text.len().min(LOG_LINE_SIZE_MAX)];
        let text = String::from_utf8_lossy(text).replace(['\r', '\n'], " ");

        match level {
            0 | 1 => debug!(event = "script_log", "script: {text}"),
            2 => info!(event = "script_log", "script: {text}"),
            _ => warn!(event = "script_log", "script: {text}"),
        }
    }
}

impl Clients {
    /// Whether a command needs another turn.
    pub(crate) fn has_running_transaction(&self) -> bool {
        !self.transactions.borrow().is_empty()
    }

    /// Queues transactions behind the existing ones, and runs the queue.
    pub(crate) fn run_transactions(
        &self,
        node: &mut Node<DurableStore>,
        now: causality::Instant,
        commands: Vec<AtomicCommand>,
        out: &mut Outbox,
    ) {
        let at = shared::now_of(node, now);
        self.queue_transactions(commands, at);
        self.resume_transactions(node, at, out);
    }

    pub(super) fn execution(&self, command: &[u8], at: Now) -> Execution {
        Execution::read(command, (&self.hub, &self.shared.metadata.accounts.guard()), at)
    }

    /// Runs a transaction that the node has begun in place, for its first turn.
    pub(super) fn run_first_turn(
        &self,
        node: &mut Node<DurableStore>,
        run: &mut Execution,
        at: Now,
        begun: Micros,
    ) -> Progress {
        self.advance(node, run, true, at, self.slice_at(SLICE_WORK, begun))
    }

    /// Goes on with a transaction that cannot end in place as with one from the inbox.
    #[cold]
    pub(super) fn adopt_transaction(
        &self,
        node: &mut Node<DurableStore>,
        (request, call): (RequestId, &Call),
        (run, progress): (Execution, Progress),
        at: Now,
        begun: Micros,
    ) {
        let out = &mut *self.outbox.borrow_mut();
        let replies_before = out.replies.len();
        self.note_begun(request, begun);
        let running = Running::new(node.adopt_transaction(request, call), run);
        if self.follow(node, (running, progress), at, begun, out) {
            self.resume_transactions(node, at, out);
        }
        let answered = out.replies[replies_before..].iter();
        self.note_done(answered.map(|reply| reply.request), self.shared.platform.steady());
    }

    fn queue_transactions(&self, commands: Vec<AtomicCommand>, at: Now) {
        for command in commands {
            let mut run = self.execution(&command.command, at);
            if let Some(shard) = command.confined_to {
                run.confine(shard, self.shared.config.node.shard_count);
            }
            self.transactions.borrow_mut().push_back(Running::new(command, run));
        }
    }

    /// Runs the queued transactions until all are done, or one yields.
    fn resume_transactions(&self, node: &mut Node<DurableStore>, at: Now, out: &mut Outbox) {
        let begun = self.shared.platform.steady();
        let slice = self.slice_at(SLICE_WORK, begun);
        while let Some(mut running) = self.next_transaction() {
            let progress = self.advance(node, &mut running.run, running.since.is_none(), at, slice);
            let has_ended = matches!(progress, Progress::Ended(_));
            if !self.follow(node, (running, progress), at, begun, out) {
                return;
            }
            if has_ended && self.has_running_transaction() && slice.is_over() {
                return node.suspend_transaction(RunTime::Long, out);
            }
        }
    }

    /// Runs the node's current transaction for one turn.
    fn advance(
        &self,
        node: &mut Node<DurableStore>,
        run: &mut Execution,
        is_new: bool,
        at: Now,
        slice: Slice<'_>,
    ) -> Progress {
        let view = &*self.view.borrow();
        node.set_origin(run.origin().map(|(node, client)| (node, client.0)));
        let mut here = NodeWorld { clients: self, node, now: at.instant, slice, failed_count: 0 };
        let slices =
            if is_new { FIRST_TURN_SLICES.div_ceil(self.shared.config.work_divisor) } else { 1 };
        let mut reply = None;
        for _ in 0..slices {
            if reply.is_none() && !here.is_stopped() {
                reply = run.resume(at, view, &mut here);
            }
        }
        here.node.publish(run.take_published());
        // Whatever it has made of its failed calls counts for nothing.
        if here.is_stopped() {
            run.abandon(at, view, &mut here);
            let is_aborted = here.node.is_transaction_aborted();
            return if is_aborted { Progress::Ended(Vec::new()) } else { Progress::Missed };
        }
        run.take_reads().into_iter().for_each(|reads| self.track_reads(reads));
        reply.map_or(Progress::Paused, Progress::Ended)
    }

    /// Tells the node how far a transaction has come; returns whether the next may run.
    #[inline]
    fn follow(
        &self,
        node: &mut Node<DurableStore>,
        (mut running, progress): (Running, Progress),
        at: Now,
        begun: Micros,
        out: &mut Outbox,
    ) -> bool {
        match progress {
            Progress::Missed => node.give_up_transaction(&running.command, out),
            Progress::Ended(reply) => {
                if running.announced_at.is_some() {
                    self.announce_busy(&running.run, Millis(0));
                }
                running.command.is_killed = running.run.is_killed();
                node.finish_transaction(at.instant, running.command, reply, out);
                self.queue_transactions(std::mem::take(&mut out.commands), at);
            }
            Progress::Paused => {
                self.suspend(node, running, begun, out);
                return false;
            }
        }
        true
    }

    #[cold]
    fn suspend(
        &self,
        node: &mut Node<DurableStore>,
        mut running: Running,
        begun: Micros,
        out: &mut Outbox,
    ) {
        let steady = self.shared.platform.steady();
        let took_ms = steady.0.saturating_sub(running.since.get_or_insert(begun).0) / 1_000;
        let (is_too_long, limit_ms) = self.time_limits(&running.command, took_ms);
        if took_ms >= limit_ms {
            node.abort_transaction(CallError::TimeLimit, out);
        }
        node.suspend_transaction(if is_too_long { RunTime::TooLong } else { RunTime::Long }, out);
        running.has_written = node.has_unfinished_writes();
        running.run.keep_user();
        if !running.has_written && running.run.has_lost_user() {
            running.run.end("Script ended because its user was removed or disabled.");
        }
        let announced_at = running.announced_at.map_or(0, |at| at.0);
        if is_too_long && steady.0.saturating_sub(announced_at) >= ANNOUNCE_MICROS {
            running.announced_at = Some(steady);
            self.announce_busy(&running.run, Millis(took_ms.max(1)));
        }
        self.transactions.borrow_mut().push_front(running);
    }

    /// Whether other calls are refused by now, and when the transaction is ended. A client of
    /// another datacenter must not make this one refuse anything, so its time ends at that point.
    fn time_limits(&self, command: &AtomicCommand, took_ms: u64) -> (bool, u64) {
        let busy_ms = self.hub.busy_after_ms();
        if command.is_from_afar {
            (false, busy_ms.max(AFAR_LIMIT_MS_MIN))
        } else {
            (took_ms >= busy_ms, busy_ms.saturating_mul(LIMIT_FACTOR).max(LIMIT_MS_MIN))
        }
    }

    /// Announces a busy script, so that the nodes of this datacenter refuse the commands that it
    /// blocks; a `took` of 0 announces its end. Other datacenters have their own primaries, and
    /// only their calls that come here are refused.
    fn announce_busy(&self, run: &Execution, took: Millis) {
        let script = run.busy_script();
        self.hub.set_busy((took.0 > 0).then(|| script.clone()), took, self.shared.platform.now());
        let (view, message) = (self.view(), ClientMessage::Busy(script, took));
        for node in view.nodes.iter().filter(|node| node.is_near && node.id != view.me) {
            self.send_to_peers(Some(node.id), &message);
        }
    }

    fn next_transaction(&self) -> Option<Running> {
        self.transactions.borrow_mut().pop_front()
    }

    /// Kills the running script, or says why it cannot; `None` if there is none. A busy
    /// transaction counts as a script, because its `BUSY` says to kill one.
    pub(crate) fn end_script(&self, is_function: bool) -> Option<Result<(), &'static str>> {
        let mut transactions = self.transactions.borrow_mut();
        let Running { run, announced_at, has_written, .. } = transactions.front_mut()?;
        let (runs_function, has_written) = match run.script() {
            Some(script) => (script.is_function(), script.has_written()),
            None => announced_at.map(|_| (false, *has_written))?,
        };
        if runs_function != is_function {
            return Some(Err(if is_function { BUSY_SCRIPT } else { BUSY_FUNCTION }));
        }
        if has_written {
            return Some(Err(
                "UNKILLABLE Sorry the script already executed write commands against the dataset. \
                 It is undone after six times busy-reply-threshold, ten seconds at least.",
            ));
        }
        let why = "Script killed by user with SCRIPT KILL...";
        if run.script().is_some() {
            run.kill(why);
        } else {
            run.end(why);
        }
        Some(Ok(()))
    }
}
