//! The replies of one connection, in the order of its commands, whatever order outcomes come in.
//!
//! ```text
//! output          | open 5: 2 of 3 outcomes, then replies 6, 7 | open 8: 0 of 1 | ...
//! next to be sent | front
//! ```
//!
//! Invariant: a reply moves to the output when every reply before it has.

use std::collections::VecDeque;

use api::{ANSWER_SIZE_MAX, Call, CallError, Outcome};
use node::Micros;
use redis::{Blocked, CommandRow, CommandTimer, Pending, Push, SlowLogArgs, Step, UnblockReason};
use resp::{Protocol, Writer};
use smallvec::SmallVec;

use super::open_calls::Span;
use crate::clock;

/// The output capacity that an idle connection keeps, in bytes.
const OUTPUT_KEPT_SIZE_MAX: usize = 16 * 1024;

/// No more commands are taken once unsent output plus expected replies reach this size.
const OUTPUT_SIZE_MAX: usize = 1024 * 1024;
/// The output buffer limit for push messages. A client that exceeds it is disconnected.
const PUSHED_SIZE_MAX: usize = 32 * 1024 * 1024;
/// The maximum number of open calls, however small their replies.
const OPEN_CALLS_COUNT_MAX: usize = 1024;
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
    output: Vec<u8>,
    /// For each unreleased turn, its number and the offset of its output.
    held: VecDeque<(u64, usize)>,
    open: VecDeque<OpenCommand>,
    /// The size of the replies that are ready but queued behind open commands.
    behind_size: usize,
    /// The estimated size of the reply to one call, from recent replies.
    reply_size: usize,
    /// The blocked command. While there is one, no other command is open.
    blocked: Option<Blocked>,
    /// Ticket of the front of `open`.
    front: u64,
    open_calls_count: usize,
    /// Measures command durations.
    timer: CommandTimer,
    /// The arguments of open commands, for the slow log.
    slow_log_args: SlowLogArgs,
}

/// The time that a command has taken so far, and the size of its entry in `slow_log_args`.
#[derive(Clone, Copy, Debug, Default)]
struct Timing {
    work: Span,
    args_size: usize,
}

#[derive(Debug)]
struct OpenCommand {
    pending: Pending,
    timing: Timing,
    outcomes: Outcomes,
    /// The replies of later commands that needed no calls.
    behind: Vec<u8>,
}

/// The outcomes of a command's calls that have arrived so far.
#[derive(Debug)]
struct Outcomes {
    /// In the order of the calls; `Nothing` is the placeholder for a missing outcome.
    all: SmallVec<[Outcome; 1]>,
    /// Which outcomes have arrived. Empty in the common case of a single call.
    arrived: Vec<bool>,
    missing: usize,
    /// The total size of the outcomes in bytes; counted only if there are several calls.
    size: usize,
}

impl Outcomes {
    fn new(count: usize) -> Self {
        let all = std::iter::repeat_with(|| Outcome::Nothing).take(count).collect();
        let arrived = if count > 1 { vec![false; count] } else { Vec::new() };
        Self { all, arrived, missing: count, size: 0 }
    }

    /// Stores an outcome; false if it is a duplicate.
    fn take(&mut self, call: usize, outcome: Outcome) -> bool {
        let Some(place) = self.all.get_mut(call) else { return false };
        let has_come = self.missing == 0 || self.arrived.get(call) == Some(&true);
        if !has_come {
            // Bounds the reply when a client names one large key a million times.
            if !self.arrived.is_empty() {
                self.size += outcome.size();
            }
            *place = match self.size > ANSWER_SIZE_MAX {
                true => Outcome::Failed(CallError::TooLarge { what: "the answer".into() }),
                false => outcome,
            };
            self.missing -= 1;
            self.arrived.get_mut(call).into_iter().for_each(|arrived| *arrived = true);
        }
        !has_come
    }
}

impl Replies {
    pub(crate) fn new(timer: CommandTimer) -> Self {
        Self {
            is_lost: false,
            output: Vec::new(),
            held: VecDeque::new(),
            open: VecDeque::new(),
            behind_size: 0,
            reply_size: REPLY_SIZE_FIRST,
            blocked: None,
            front: 0,
            open_calls_count: 0,
            timer,
            slow_log_args: SlowLogArgs::default(),
        }
    }

    /// Starts a command by running `write`, and records its duration if it is answered at once.
    pub(crate) fn begin(
        &mut self,
        args: &[&[u8]],
        at: Micros,
        write: impl FnOnce(&mut Writer<'_>) -> Step,
    ) -> Step {
        let (step, start) = self.write_from(write);
        if matches!(step, Step::Reply | Step::Close)
            && let Some(command) = self.timer.last()
        {
            let took = clock::steady().0.saturating_sub(at.0);
            let written = self.open.back().map_or(&self.output, |open| &open.behind);
            self.timer.answered(command, took, clock::wall, args, &written[start..]);
        }
        step
    }

    /// Writes and times the reply of a command that started at `at`, and advances `at` to now.
    pub(crate) fn answer(
        &mut self,
        args: &[&[u8]],
        at: &mut Micros,
        write: impl FnOnce(&mut Writer<'_>) -> CommandRow,
    ) {
        let (command, start) = self.write_from(write);
        let begun = std::mem::replace(at, clock::steady());
        let took = at.0.saturating_sub(begun.0);
        self.timer.answered(command, took, clock::wall, args, &self.output[start..]);
    }

    /// Writes a reply after those of all earlier commands.
    pub(crate) fn write<T>(&mut self, write: impl FnOnce(&mut Writer<'_>) -> T) -> T {
        self.write_from(write).0
    }

    /// Like [`Self::write`], but also returns the offset of the reply.
    fn write_from<T>(&mut self, write: impl FnOnce(&mut Writer<'_>) -> T) -> (T, usize) {
        // The caller sets the protocol that the connection speaks.
        let Some(open) = self.open.back_mut() else {
            let before = self.output.len();
            return (write(&mut Writer::new(&mut self.output, Protocol::Resp2)), before);
        };
        let before = open.behind.len();
        let written = write(&mut Writer::new(&mut open.behind, Protocol::Resp2));
        self.behind_size += open.behind.len() - before;
        (written, before)
    }

    /// Whether the bounds on output and on open calls allow another command.
    pub(crate) const fn has_room(&self) -> bool {
        let expected = self.open_calls_count * self.reply_size;
        self.output.len() + self.behind_size + expected < OUTPUT_SIZE_MAX
            && self.open_calls_count < OPEN_CALLS_COUNT_MAX
    }

    /// Opens a command with `count` calls. A command without calls is answered by [`Self::settle`].
    pub(crate) fn open(&mut self, pending: Pending, count: usize, args: &[&[u8]]) -> Ticket {
        let args_size = self.slow_log_args.put(args);
        self.open_again(pending, count, Timing { work: Span::default(), args_size })
    }

    fn open_again(&mut self, pending: Pending, count: usize, timing: Timing) -> Ticket {
        let (outcomes, behind) = (Outcomes::new(count), Vec::new());
        self.open.push_back(OpenCommand { pending, timing, outcomes, behind });
        self.open_calls_count += count;
        Ticket(self.front + self.open.len() as u64 - 1)
    }

    /// Whether every command so far is answered.
    pub(crate) fn is_settled(&self) -> bool {
        self.open.is_empty() && self.blocked.is_none()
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
                Some((self.open_again(pending, calls.len(), Timing::default()), calls))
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
        blocked.unblock(how, &mut Writer::new(&mut self.output, Protocol::Resp2));
    }

    /// Drops the blocked command without a reply.
    pub(crate) fn forget_blocked(&mut self) {
        self.blocked = None;
    }

    /// Queues a push message after all open replies; false if the output limit is exceeded.
    pub(crate) fn push(&mut self, push: &Push, protocol: Protocol) -> bool {
        self.write(|writer| {
            writer.set_protocol(protocol);
            push.write(writer);
        });
        self.output.len() + self.behind_size <= PUSHED_SIZE_MAX
    }

    /// Stores the outcome of one call of a command; duplicates are ignored. Returns the calls of
    /// the command's next round, if it has one.
    pub(crate) fn close(
        &mut self,
        ticket: Ticket,
        call: usize,
        outcome: Outcome,
        work: Span,
    ) -> Option<(Ticket, Vec<Call>)> {
        let index = ticket.0.checked_sub(self.front).and_then(|index| usize::try_from(index).ok());
        let open = index.and_then(|index| self.open.get_mut(index))?;
        if !open.outcomes.take(call, outcome) {
            return None;
        }
        open.timing.work = open.timing.work.with(work);
        self.open_calls_count -= 1;
        self.settle()
    }

    /// Holds all further output until `turn` is released; false if it is held already.
    pub(crate) fn hold(&mut self, turn: u64) -> bool {
        let is_new = self.held.back().is_none_or(|(held, _)| *held != turn);
        if is_new {
            self.held.push_back((turn, self.output.len()));
        }
        is_new
    }

    /// Releases the output of `turn` and of all earlier turns.
    pub(crate) fn release(&mut self, turn: u64) {
        while self.held.pop_front_if(|(held, _)| *held <= turn).is_some() {}
    }

    /// Whether a command may need another round of calls, so that no other one may start.
    pub(crate) fn is_in_rounds(&self) -> bool {
        self.blocked.is_some() || self.open.back().is_some_and(|open| !open.pending.is_last_round())
    }

    /// Drops bytes of the output that were sent.
    pub(crate) fn sent(&mut self, count: usize) {
        self.output.drain(..count);
        self.held.iter_mut().for_each(|(_, start)| *start -= count);
        if self.output.is_empty() {
            self.output.shrink_to(OUTPUT_KEPT_SIZE_MAX);
        }
    }

    /// The bytes to be sent next.
    pub(crate) fn output(&self) -> &[u8] {
        &self.output[..self.held.front().map_or(self.output.len(), |(_, start)| *start)]
    }

    /// Whether every reply was sent.
    pub(crate) fn is_empty(&self) -> bool {
        self.is_settled() && self.output.is_empty()
    }

    /// Moves complete replies from the front to the output. Stops at a command that needs another
    /// round, and returns its calls.
    pub(crate) fn settle(&mut self) -> Option<(Ticket, Vec<Call>)> {
        while let Some(OpenCommand { pending, timing, outcomes, behind, .. }) =
            self.open.pop_front_if(|open| open.outcomes.missing == 0)
        {
            let command = pending.command();
            self.front += 1;
            let before = self.output.len();
            let mut writer = Writer::new(&mut self.output, Protocol::Resp2);
            self.is_lost |= pending.is_lost(&outcomes.all) && !pending.is_last_round();
            let step = if self.is_lost {
                Step::Close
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
                Step::Wait(blocked) => {
                    self.slow_log_args.drop_first(timing.args_size);
                    self.block(blocked);
                    self.behind_size -= behind.len();
                    self.output.extend_from_slice(&behind);
                    return None;
                }
                Step::Reply | Step::Query(_) | Step::Close => self.measure(command, timing, before),
            }
            self.update_estimate((self.output.len() - before) / outcomes.all.len().max(1));
            self.behind_size -= behind.len();
            self.output.extend_from_slice(&behind);
        }
        None
    }

    /// Records the statistics of a command whose reply starts at offset `reply`.
    fn measure(&mut self, command: CommandRow, timing: Timing, reply: usize) {
        let entry = (&mut self.slow_log_args, timing.args_size);
        let took = timing.work.micros();
        self.timer.answered_later(command, took, clock::wall, entry, &self.output[reply..]);
    }

    /// Updates the estimated reply size: it rises at once and decays slowly.
    fn update_estimate(&mut self, size: usize) {
        let shorter = self.reply_size - self.reply_size / 8;
        self.reply_size = size.max(shorter).max(REPLY_SIZE_MIN);
    }
}

#[cfg(test)]
mod tests;
