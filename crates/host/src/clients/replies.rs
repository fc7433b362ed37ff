//! The replies of one connection, in the order of its commands, whatever order outcomes come in.
//!
//! ```text
//! output          | open 5: 2 of 3 outcomes, then replies 6, 7 | open 8: 0 of 1 | ...
//! next to be sent | front
//! ```
//!
//! Invariant: a reply moves to the output when every reply before it has. All that is held here is
//! charged to the connection; a connection that cannot pay is cut off, and its replies dropped.

mod segments;
mod unconfirmed;

use std::collections::VecDeque;
use std::rc::Rc;

use api::{ANSWER_SIZE_MAX, Call, CallError, Outcome};
use node::Micros;
use redis::{
    Account, Blocked, Charge, CommandRow, CommandTimer, Ending, OverBudget, Pending, Push,
    RequestClass, SlowLogArgs, Step, UnblockReason,
};
use resp::{Protocol, Writer};
use smallvec::SmallVec;

use super::output::Output;
use super::span::Span;
use crate::mutation::Mutation;
use crate::platform::Platform;
use crate::requests::Requests;
use crate::turns::slice::Slice;
use segments::Segments;
use unconfirmed::Unconfirmed;

pub(super) use segments::{Segment, SentCommand};
pub(super) use unconfirmed::Awaited;

/// Replies are charged in steps of this size, so that most short ones cost no bookkeeping.
pub(super) const CHARGE_STEP: usize = 4096;

/// No more commands are taken once unsent output plus expected replies reach this size.
const OUTPUT_SIZE_MAX: usize = 1024 * 1024;
/// The output buffer limit for push messages. A client that exceeds it is disconnected.
const PUSHED_SIZE_MAX: usize = 32 * 1024 * 1024;
/// The maximum number of open calls, however small their replies.
const OPEN_CALLS_COUNT_MAX: usize = 1024;
/// Outcomes of no more bytes are turned into a reply without a look at the clock.
const QUICK_SIZE_MAX: usize = 1024;
/// The initial estimate of a reply's size, in bytes.
const REPLY_SIZE_FIRST: usize = 64 * 1024;
/// The lowest estimate, since the next reply may be larger than the last.
const REPLY_SIZE_MIN: usize = 1024;

/// Identifies an open command of one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ticket(u64);

/// Replies that wait for outcomes, and bytes that are ready.
#[derive(Debug)]
pub(crate) struct Replies {
    /// A reply was dropped, so the connection must be closed.
    pub(super) is_lost: bool,
    /// The client reads too slowly, or is over its budget. Nothing more is kept or sent.
    is_cut_off: bool,
    output: Output,
    /// The memory of the output, of what is behind open commands, and of their outcomes.
    charge: Charge,
    /// The size of the shared payloads among them.
    payloads: Charge,
    outcomes_size: usize,
    /// For each unreleased turn, its number and the offset of its output.
    held: VecDeque<(u64, usize)>,
    /// The offsets of the subscriptions that other nodes do not count yet.
    subscribing: VecDeque<usize>,
    /// The writes among the output that other owners do not have yet. All open commands are later.
    unconfirmed: VecDeque<Unconfirmed>,
    open: VecDeque<OpenCommand>,
    /// While there are any, no command is open or unconfirmed.
    segments: Segments,
    /// The size of the replies that are ready but queued behind open commands.
    behind_size: usize,
    /// The estimated size of the reply to one call, from recent replies.
    reply_size: usize,
    /// The blocked command. While there is one, no other command is open.
    blocked: Option<Blocked>,
    /// Ticket of the front of `open`, or of `segments`.
    front: u64,
    /// The ticket after that of the last command without calls.
    postponed_end: u64,
    open_calls_count: usize,
    /// Measures command durations.
    timer: CommandTimer,
    requests: Rc<Requests>,
    platform: Rc<dyn Platform>,
    /// The arguments of open commands, for the slow log.
    slow_log_args: SlowLogArgs,
}

/// The time that a command has taken so far, and the size of its entry in `slow_log_args`.
#[derive(Clone, Copy, Debug, Default)]
struct Timing {
    class: RequestClass,
    work: Span,
    args_size: usize,
}

/// What the statistics need to know of a command in place.
pub(crate) struct Measured<'a> {
    pub(crate) row: CommandRow,
    pub(crate) args: &'a [&'a [u8]],
    pub(crate) class: RequestClass,
    pub(crate) begun: Micros,
}

#[derive(Debug)]
struct OpenCommand {
    pending: Pending,
    timing: Timing,
    outcomes: Outcomes,
    /// The replies of later commands that needed no calls.
    behind: Output,
}

/// The outcomes of a command's calls that have arrived so far.
#[derive(Debug)]
struct Outcomes {
    /// In the order of the calls; `Nothing` is the placeholder for a missing outcome.
    all: SmallVec<Outcome, 1>,
    /// Which outcomes have arrived. Empty in the common case of a single call.
    arrived: Vec<bool>,
    missing: usize,
    /// The total size of the outcomes in bytes.
    size: usize,
}

impl Outcomes {
    fn new(count: usize) -> Self {
        let all = std::iter::repeat_with(|| Outcome::Nothing).take(count).collect();
        let arrived = if count > 1 { vec![false; count] } else { Vec::new() };
        Self { all, arrived, missing: count, size: 0 }
    }

    fn awaits(&self, call: usize) -> bool {
        call < self.all.len() && self.missing > 0 && self.arrived.get(call) != Some(&true)
    }

    fn put(&mut self, call: usize, outcome: Outcome, size: usize) {
        self.all[call] = outcome;
        self.size += size;
        self.missing -= 1;
        self.arrived.get_mut(call).into_iter().for_each(|arrived| *arrived = true);
    }
}

impl Replies {
    pub(crate) fn new(
        (timer, requests): (CommandTimer, Rc<Requests>),
        account: &Account,
        platform: Rc<dyn Platform>,
    ) -> Self {
        Self {
            is_lost: false,
            is_cut_off: false,
            output: Output::default(),
            charge: account.charge(),
            payloads: account.share(),
            outcomes_size: 0,
            held: VecDeque::new(),
            subscribing: VecDeque::new(),
            unconfirmed: VecDeque::new(),
            open: VecDeque::new(),
            segments: Segments::default(),
            behind_size: 0,
            reply_size: REPLY_SIZE_FIRST,
            blocked: None,
            front: 0,
            postponed_end: 0,
            open_calls_count: 0,
            timer,
            requests,
            platform,
            slow_log_args: SlowLogArgs::default(),
        }
    }

    /// Starts a command by running `write`, and records its duration if it is answered at once.
    /// Then `at` advances to now.
    pub(crate) fn begin(
        &mut self,
        args: &[&[u8]],
        at: &mut Micros,
        write: impl FnOnce(&mut Writer<'_>) -> Step,
    ) -> Step {
        let (step, start) = self.write_from(write);
        if matches!(step, Step::Reply | Step::Close)
            && let Some(command) = self.timer.last()
        {
            let begun = std::mem::replace(at, self.platform.steady());
            let took = at.0.saturating_sub(begun.0);
            let last =
                self.open.back().filter(|_| !self.platform.is_mutated(Mutation::ReplyOvertakes));
            let written = last.map_or(&self.output, |open| &open.behind);
            let reply = &written.bytes[start..];
            self.timer.answered(command, took, || self.platform.wall(), args, reply);
            self.requests.record(self.timer.class(command), took, command.ending(reply));
        }
        self.charge_or_cut_off();
        step
    }

    /// Writes and times the reply of a command that has run in place. `write` returns when that
    /// ended; if it gives up, its bytes are dropped.
    #[inline]
    pub(crate) fn answer(
        &mut self,
        &Measured { row: command, args, class, begun }: &Measured<'_>,
        awaited: Option<Awaited>,
        write: impl FnOnce(&mut Writer<'_>) -> Option<Micros>,
    ) -> Option<Micros> {
        assert!(self.have_all_run(), "a command in place overtakes none");
        let start = self.output.bytes.len();
        let Some(at) = write(&mut Writer::new(&mut self.output.bytes, Protocol::Resp2)) else {
            self.output.bytes.truncate(start);
            return None;
        };
        let took = at.0.saturating_sub(begun.0);
        let reply = &self.output.bytes[start..];
        let ending = command.ending(reply);
        self.timer.answered(command, took, || self.platform.wall(), args, reply);
        match awaited.filter(|_| !self.platform.is_mutated(Mutation::UnconfirmedReplySent)) {
            Some(awaited) => {
                let reply = start..self.output.bytes.len();
                self.unconfirmed.push_back(Unconfirmed { awaited, reply, class, begun, ending });
            }
            None => self.requests.record(class, took, ending),
        }
        self.charge_or_cut_off();
        Some(at)
    }

    /// Writes a reply after those of all earlier commands.
    pub(crate) fn write<T>(&mut self, write: impl FnOnce(&mut Writer<'_>) -> T) -> T {
        if self.is_forwarding() {
            return write(&mut Writer::new(&mut self.segments.behind, Protocol::Resp2));
        }
        let (written, _) = self.write_from(write);
        self.charge_or_cut_off();
        written
    }

    /// Like [`Self::write`], but also returns the offset of the reply.
    fn write_from<T>(&mut self, write: impl FnOnce(&mut Writer<'_>) -> T) -> (T, usize) {
        // The caller sets the protocol that the connection speaks.
        let overtakes = self.platform.is_mutated(Mutation::ReplyOvertakes);
        let Some(open) = self.open.back_mut().filter(|_| !overtakes) else {
            let before = self.output.bytes.len();
            return (write(&mut Writer::new(&mut self.output.bytes, Protocol::Resp2)), before);
        };
        let before = open.behind.bytes.len();
        let written = write(&mut Writer::new(&mut open.behind.bytes, Protocol::Resp2));
        self.behind_size += open.behind.bytes.len() - before;
        (written, before)
    }

    /// Charges what is held now, and `more` bytes.
    #[inline]
    fn charge(&mut self, more: usize) -> Result<(), OverBudget> {
        let size = self.output.bytes.len()
            + self.behind_size
            + self.outcomes_size
            + self.segments.size
            + more;
        self.charge.resize(size - size % CHARGE_STEP)
    }

    #[inline]
    fn charge_or_cut_off(&mut self) {
        if self.is_cut_off || self.charge(0).is_err() {
            self.cut_off();
        }
    }

    /// Drops all replies, now and from now on. Open commands still run to their ends, since one
    /// that stopped between two rounds could lose an element.
    #[cold]
    pub(super) fn cut_off(&mut self) {
        if !std::mem::replace(&mut self.is_cut_off, true) || self.behind_size > 0 {
            self.open.iter_mut().for_each(|open| open.behind = Output::default());
        }
        (self.output, self.behind_size) = (Output::default(), 0);
        self.held.clear();
        self.move_offsets(|_| 0);
        self.payloads.shrink(self.payloads.size());
        self.charge.shrink(self.charge.size().saturating_sub(self.outcomes_size));
    }

    pub(super) const fn is_cut_off(&self) -> bool {
        self.is_cut_off
    }

    /// The bytes of all replies and pushes that are ready and not sent.
    pub(super) const fn unsent_size(&self) -> usize {
        self.output.unsent_size() + self.behind_size + self.payloads.size()
    }

    /// Whether the bounds on output, on open calls and on their memory allow another command.
    pub(crate) fn has_room(&self) -> bool {
        let expected = self.open_calls_count * self.reply_size;
        self.unsent_size() + expected < OUTPUT_SIZE_MAX
            && !self.is_cut_off
            && self.open_calls_count + self.unconfirmed.len() < OPEN_CALLS_COUNT_MAX
            && (self.open.is_empty() || self.charge.has_room_to_spare())
    }

    /// Opens a command with `count` calls. A command without calls is answered by [`Self::settle`].
    pub(crate) fn open(&mut self, pending: Pending, count: usize, args: &[&[u8]]) -> Ticket {
        let (class, args_size) =
            (self.timer.class(pending.command()), self.slow_log_args.put(args));
        self.open_again(pending, count, Timing { class, work: Span::default(), args_size })
    }

    fn open_again(&mut self, pending: Pending, count: usize, timing: Timing) -> Ticket {
        let (outcomes, behind) = (Outcomes::new(count), Output::default());
        self.open.push_back(OpenCommand { pending, timing, outcomes, behind });
        self.open_calls_count += count;
        if count == 0 {
            self.postponed_end = self.front + self.open.len() as u64;
        }
        Ticket(self.front + self.open.len() as u64 - 1)
    }

    /// Whether a command, such as `PUBLISH`, takes effect only once those before it are answered.
    pub(crate) const fn has_postponed(&self) -> bool {
        self.front < self.postponed_end
    }

    pub(crate) fn class_of(&self, command: CommandRow) -> RequestClass {
        self.timer.class(command)
    }

    /// Whether every command so far is answered.
    pub(crate) fn is_settled(&self) -> bool {
        self.have_all_run() && self.unconfirmed.is_empty()
    }

    /// Whether every command so far has run, so that the next one cannot overtake it.
    pub(crate) fn have_all_run(&self) -> bool {
        self.open.is_empty() && self.blocked.is_none() && !self.is_forwarding()
    }

    /// Whether the connection's budget has room for a reply.
    pub(crate) fn can_keep(&mut self, size: usize) -> bool {
        self.charge(size).is_ok()
    }

    pub(crate) fn block(&mut self, blocked: Blocked) {
        assert!(self.is_settled(), "nothing waits behind anything");
        self.blocked = Some(blocked);
    }

    pub(crate) const fn blocked(&self) -> Option<&Blocked> {
        self.blocked.as_ref()
    }

    /// Retries the blocked command and returns its calls.
    pub(crate) fn retry(&mut self) -> Option<(Ticket, Vec<Call>)> {
        match self.blocked.take()?.retry() {
            Step::Calls { calls, pending } => {
                // Time spent blocked is not measured.
                let timing =
                    Timing { class: self.timer.class(pending.command()), ..Timing::default() };
                Some((self.open_again(pending, calls.len(), timing), calls))
            }
            Step::Wait(blocked) => {
                self.blocked = Some(blocked);
                None
            }
            Step::Reply | Step::Query(_) | Step::Close => None,
        }
    }

    /// Answers the blocked command, if there is one.
    pub(crate) fn unblock(&mut self, how: UnblockReason) {
        let Some(blocked) = self.blocked.take() else { return };
        self.write(|writer| blocked.unblock(how, writer));
    }

    /// Drops the blocked command without a reply.
    pub(crate) fn forget_blocked(&mut self) {
        self.blocked = None;
    }

    /// Queues a push message after all open replies; cuts the client off over its limit.
    pub(crate) fn push(&mut self, push: &Push, protocol: Protocol) {
        if self.is_cut_off {
            return;
        }
        if let Push::Invalidate(_) = push {
            self.push_behind_first_write(push, protocol);
        }
        let (left_out, _) = self.write_from(|writer| {
            writer.set_protocol(protocol);
            push.write(writer)
        });
        let mut fits = true;
        if let Some((offset, message)) = left_out {
            fits = self.payloads.grow(message.publication.payload.len()).is_ok();
            let last = self.open.back_mut().map_or(&mut self.output, |open| &mut open.behind);
            last.insert_payload(offset, Rc::clone(message));
        }
        if !fits || self.unsent_size() > PUSHED_SIZE_MAX {
            self.cut_off();
        }
        self.charge_or_cut_off();
    }

    /// An invalidation must follow every open read, which may bring the old value. But it must also
    /// leave with the reply of the client's own write. If those are two places, it is sent twice.
    fn push_behind_first_write(&mut self, push: &Push, protocol: Protocol) {
        let earlier_count = self.open.len().saturating_sub(1);
        let mut earlier = self.open.iter_mut().take(earlier_count);
        if let Some(OpenCommand { behind, .. }) = earlier.find(|open| open.pending.may_write()) {
            marks::hit!(invalidation_queued_behind_write);
            let before = behind.bytes.len();
            let _ = push.write(&mut Writer::new(&mut behind.bytes, protocol));
            self.behind_size += behind.bytes.len() - before;
        }
    }

    /// Stores the outcome of one call of a command; duplicates are ignored. [`Self::settle`]
    /// follows.
    pub(crate) fn close(&mut self, ticket: Ticket, call: usize, outcome: Outcome, work: Span) {
        let is_awaited = |at: &usize| self.open.get(*at).is_some_and(|it| it.outcomes.awaits(call));
        let Some(index) = self.index_of(ticket).filter(is_awaited) else { return };
        let (outcome, size) = self.admit(index, outcome);
        self.outcomes_size += size;
        let open = &mut self.open[index];
        open.outcomes.put(call, outcome, size);
        open.timing.work = open.timing.work.with(work);
        self.open_calls_count -= 1;
    }

    fn index_of(&self, ticket: Ticket) -> Option<usize> {
        usize::try_from(ticket.0.checked_sub(self.front)?).ok()
    }

    /// Returns an outcome of an open command with its size, or an error in its place.
    fn admit(&mut self, index: usize, outcome: Outcome) -> (Outcome, usize) {
        let OpenCommand { pending, outcomes, .. } = &self.open[index];
        let (size, is_last_round) = (outcome.size(), pending.is_last_round());
        // Bounds the reply when a client names one large key a million times.
        if outcomes.all.len() > 1 && outcomes.size + size > ANSWER_SIZE_MAX {
            return (Outcome::Failed(CallError::TooLarge { what: "the answer".into() }), 0);
        }
        let fits = !self.is_cut_off && (size == 0 || self.charge(size).is_ok());
        // One that has yet to take its memory must not take it unpaid, in any round.
        if !fits && (is_last_round || outcome.has_sparse()) {
            return (Outcome::Failed(CallError::AnswerNotKept), 0);
        }
        if !fits {
            self.cut_off();
        }
        (outcome, size)
    }

    /// Holds all further output until `turn` is released; false if it is held already.
    pub(crate) fn hold(&mut self, turn: u64) -> bool {
        let is_new = self.held.back().is_none_or(|(held, _)| *held != turn);
        if is_new {
            self.held.push_back((turn, self.output.bytes.len()));
        }
        is_new
    }

    /// Releases the output of `turn` and of all earlier turns.
    pub(crate) fn release(&mut self, turn: u64) {
        while self.held.pop_front_if(|(held, _)| *held <= turn).is_some() {}
    }

    /// The offset at which the next reply begins, or an earlier one.
    pub(super) const fn end(&self) -> usize {
        self.output.bytes.len()
    }

    /// Holds the output from an offset on, until [`Self::release_subscription`].
    pub(super) fn hold_subscription(&mut self, start: usize) {
        self.subscribing.push_back(start.min(self.end()));
    }

    pub(super) fn release_subscription(&mut self) {
        self.subscribing.pop_front();
    }

    /// Whether a command may need another round of calls, so that no other one may start.
    pub(crate) fn is_in_rounds(&self) -> bool {
        self.blocked.is_some() || self.open.back().is_some_and(|open| !open.pending.is_last_round())
    }

    /// Drops bytes of the output that were sent.
    pub(crate) fn sent(&mut self, count: usize) {
        let freed = self.output.sent(count);
        self.move_offsets(|offset| offset - freed.shift);
        if freed.payload_size > 0 {
            self.payloads.shrink(freed.payload_size);
        }
        self.charge_or_cut_off();
    }

    /// The bytes to be sent next.
    pub(crate) fn output(&self) -> &[u8] {
        let flushed = self.held.front().map_or(self.output.bytes.len(), |(_, start)| *start);
        let end = self.subscribing.front().map_or(flushed, |start| flushed.min(*start));
        self.output.next(self.unconfirmed.front().map_or(end, |it| end.min(it.reply.start)))
    }

    /// Whether every reply was sent.
    pub(crate) fn is_empty(&self) -> bool {
        self.is_settled() && self.output.unsent_size() == 0
    }

    /// Moves complete replies from the front to the output. Stops at a command that needs another
    /// round, and returns its calls. They are none if it is to go on in the next turn, also because
    /// the slice is over.
    pub(crate) fn settle(&mut self, slice: Slice<'_>) -> Option<(Ticket, Vec<Call>)> {
        let next = self.finish_complete(slice);
        self.charge_or_cut_off();
        next
    }

    fn finish_complete(&mut self, slice: Slice<'_>) -> Option<(Ticket, Vec<Call>)> {
        // What a command does after its calls, such as publishing, comes after the earlier writes.
        if !self.unconfirmed.is_empty() {
            return None;
        }
        while let Some(open) = self.open.front().filter(|open| open.outcomes.missing == 0) {
            if slice.is_used() || open.outcomes.size > QUICK_SIZE_MAX && slice.is_over() {
                return Some((Ticket(self.front), Vec::new()));
            }
            let OpenCommand { pending, timing, outcomes, behind } = self.open.pop_front()?;
            let command = pending.command();
            self.front += 1;
            self.outcomes_size -= outcomes.size;
            let before = self.output.bytes.len();
            let mut writer = Writer::new(&mut self.output.bytes, Protocol::Resp2);
            self.is_lost |= pending.is_lost(&outcomes.all);
            // A lost command still runs to its end: between two rounds it could hold an element.
            // But one without calls has done nothing yet, and must not announce a write in doubt.
            let is_dropped = self.is_lost && outcomes.all.is_empty() && pending.is_last_round();
            let step = if is_dropped {
                Step::Reply
            } else {
                redis::finish(pending, &outcomes.all, &mut writer)
            };
            match step {
                Step::Calls { calls, pending } => {
                    assert!(self.open.is_empty(), "nothing began behind it");
                    let ticket = self.open_again(pending, calls.len(), timing);
                    // Push messages stay behind the command for its next round.
                    self.open[0].behind = behind;
                    return Some((ticket, calls));
                }
                _ if self.is_lost => {
                    self.requests.record(timing.class, timing.work.micros(), Ending::Refused);
                    self.slow_log_args.drop_first(timing.args_size);
                    self.output.bytes.truncate(before);
                    self.behind_size -= behind.bytes.len();
                    continue;
                }
                Step::Wait(blocked) => {
                    self.slow_log_args.drop_first(timing.args_size);
                    self.block(blocked);
                    self.behind_size -= behind.bytes.len();
                    self.output.append(behind);
                    return None;
                }
                Step::Reply | Step::Query(_) | Step::Close => self.measure(command, timing, before),
            }
            self.update_estimate((self.output.bytes.len() - before) / outcomes.all.len().max(1));
            self.behind_size -= behind.bytes.len();
            self.output.append(behind);
        }
        None
    }

    /// Records the statistics of a command whose reply starts at offset `reply`.
    fn measure(&mut self, command: CommandRow, timing: Timing, reply: usize) {
        let entry = (&mut self.slow_log_args, timing.args_size);
        let (took, reply) = (timing.work.micros(), &self.output.bytes[reply..]);
        self.timer.answered_later(command, took, || self.platform.wall(), entry, reply);
        self.requests.record(timing.class, took, command.ending(reply));
    }

    /// Updates the estimated reply size: it rises at once and decays slowly.
    fn update_estimate(&mut self, size: usize) {
        let shorter = self.reply_size - self.reply_size / 8;
        self.reply_size = size.max(shorter).max(REPLY_SIZE_MIN);
    }
}

#[cfg(test)]
mod tests;
