//! How a command continues once its calls complete: it replies, or starts another round.
//!
//! Invariant: a round starts when the previous one is complete. Rounds after the first also wait
//! for the replies of all earlier commands, and no later command starts before the last round.
//! Other clients may write between rounds.

use std::cell::Cell;
use std::fmt;
use std::rc::Rc;

use api::{Bytes, Call, CallError, CallOrder, Consistency, Operation, Outcome, SessionId};
use causality::{Instant, Millis};
use cells::Keyspace;
use resp::{Protocol, Writer};

use crate::command::{Command, Flag};
use crate::command_timer::CommandRow;
use crate::hub::outage::{Telling, are_put_off};
use crate::hub::{BlockedKey, UnblockReason};
use crate::memory::Charge;
use crate::permissions::Permissions;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, check_failures, unexpected_outcome};
use crate::step::Step;

/// Writes the reply from a round's outcomes, or returns the next round.
type Continue = Box<dyn FnOnce(&[Outcome], &mut Writer<'_>) -> Result<Next, Refusal>>;

/// Writes a reply that needs no outcomes.
type Act = Box<dyn FnOnce(&mut Writer<'_>)>;

/// The operations of one round, each with its key.
pub(crate) type Operations = Vec<(Vec<u8>, Operation)>;

/// The same operation on each key.
pub(crate) fn on_each(keys: &[&[u8]], operation: &Operation) -> Operations {
    keys.iter().map(|key| (key.to_vec(), operation.clone())).collect()
}

/// What a command does with the outcomes of a round.
pub(crate) enum Then {
    /// Writes a common reply shape.
    Reply(ReplyShape),
    /// Writes a custom reply.
    Write(Receives, Continue),
    /// Writes a reply or starts another round.
    Continue(Receives, Continue),
    /// Makes no calls; runs once all earlier commands are answered.
    Act(Act),
    /// Makes no calls; continues in a later turn what was too much work for this one.
    Later(Continue),
}

/// Which outcomes are passed to a continuation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Receives {
    /// If a call failed, its error is the reply and the continuation is skipped.
    Successes,
    /// Failures too.
    All,
}

/// What a command does after a round.
pub(crate) enum Next {
    /// The reply has been written.
    Answered,
    /// Runs these operations with the session's settings.
    Run(Operations, Then),
    /// Makes these prebuilt calls.
    Call(Vec<Call>, Then),
    /// Blocks the client.
    Wait(Wait),
}

/// What a blocked command waits for, and how it continues.
pub(crate) struct Wait {
    /// The keys to wait on; empty if no key can wake the command.
    pub(crate) keys: Vec<BlockedKey>,
    /// When the command first blocked.
    pub(crate) since: Millis,
    /// The deadline, if any.
    pub(crate) until: Option<Instant>,
    /// Retries the command; `None` if there is nothing to retry.
    pub(crate) retry: Option<Box<dyn FnOnce() -> Next>>,
    /// How often it must be retried, if time alone can end the wait.
    pub(crate) poll_ms: Option<u64>,
    /// It has not looked at its keys yet, and must before it can say that they are empty.
    pub(crate) is_untried: bool,
    /// Writes the timeout reply.
    pub(crate) on_timeout: Act,
    /// Set by `WAIT` and `WAITAOF`, which the driver completes.
    pub(crate) acks_wanted: Option<AcksWanted>,
}

impl Wait {
    /// Creates a wait that no key can end.
    pub(crate) fn new(
        since: Millis,
        until: Option<Instant>,
        on_timeout: impl FnOnce(&mut Writer<'_>) + 'static,
    ) -> Self {
        let on_timeout = Box::new(on_timeout);
        Self {
            keys: Vec::new(),
            since,
            until,
            retry: None,
            poll_ms: None,
            is_untried: false,
            on_timeout,
            acks_wanted: None,
        }
    }
}

/// How many owners must have a connection's writes, and how many have them so far.
///
/// The node counts them. The driver sets `reached`, and ends the wait when that is enough.
#[derive(Clone, Debug)]
pub struct AcksWanted {
    /// The required number of owners, including the one that accepted the write.
    pub count: u64,
    /// Whether the writes must be on disk.
    pub is_durable: bool,
    /// How many owners have acknowledged so far.
    pub reached: Rc<Cell<u64>>,
}

/// A blocked command. The driver decides when it is retried or times out.
#[must_use = "the client waits for its reply"]
pub struct Blocked {
    pub(crate) wait: Wait,
    pub(crate) caller: Caller,
}

impl Blocked {
    /// Returns the keys that the command is blocked on.
    #[must_use]
    pub fn keys(&self) -> &[BlockedKey] {
        &self.wait.keys
    }

    /// Returns when the command first blocked.
    #[must_use]
    pub const fn since(&self) -> Millis {
        self.wait.since
    }

    /// Returns the deadline, if any.
    #[must_use]
    pub const fn until(&self) -> Option<Instant> {
        self.wait.until
    }

    /// Returns how often it must be retried, if time alone can end the wait.
    #[must_use]
    pub const fn poll_ms(&self) -> Option<u64> {
        self.wait.poll_ms
    }

    /// Returns whether it must be retried once before it may time out.
    #[must_use]
    pub const fn is_untried(&self) -> bool {
        self.wait.is_untried
    }

    /// Returns the acknowledgements that `WAIT` or `WAITAOF` requires.
    #[must_use]
    pub const fn acks_wanted(&self) -> Option<&AcksWanted> {
        self.wait.acks_wanted.as_ref()
    }

    /// Retries the command.
    pub fn retry(mut self) -> Step {
        match self.wait.retry.take() {
            Some(retry) => self.caller.start(retry()).expect("it has made the same calls before"),
            None => Step::Wait(self),
        }
    }

    /// Writes the timeout reply.
    pub fn write_timeout(self, writer: &mut Writer<'_>) {
        writer.set_protocol(self.caller.protocol);
        if self.caller.is_silent {
            (self.wait.on_timeout)(&mut Writer::new(&mut Vec::new(), self.caller.protocol));
        } else {
            (self.wait.on_timeout)(writer);
        }
    }

    /// Writes the empty reply inside a transaction or script, where commands cannot block.
    pub(crate) fn skip_wait(mut self, writer: &mut Writer<'_>) {
        // In a transaction or script, these commands reply like `LMOVE`.
        if matches!(self.caller.command.name, "blmove" | "brpoplpush") {
            self.wait.on_timeout = Box::new(|writer: &mut Writer<'_>| writer.null());
        }
        self.write_timeout(writer);
    }

    /// Ends the wait with the timeout reply or an error, as `how` selects.
    pub fn unblock(self, how: UnblockReason, writer: &mut Writer<'_>) {
        match how {
            UnblockReason::Timeout => self.write_timeout(writer),
            UnblockReason::Error if self.caller.is_silent => {}
            UnblockReason::Error => {
                writer.error("UNBLOCKED client unblocked via CLIENT UNBLOCK");
            }
        }
    }
}

impl fmt::Debug for Blocked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Blocked").field("keys", &self.wait.keys).finish_non_exhaustive()
    }
}

/// What a connection gets when it is unknown whether its command has taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDoubt {
    /// The replies before that command, and then its end.
    Close,
    /// The error `INDOUBT`.
    Error,
}

/// A command, and the session settings that apply to all its calls and to its reply.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) command: &'static Command,
    pub(crate) protocol: Protocol,
    /// The client wants no reply.
    pub(crate) is_silent: bool,
    /// The user's permissions; `None` if unrestricted.
    pub(crate) permissions: Option<Rc<Permissions>>,
    pub(crate) keyspace: Keyspace,
    pub(crate) consistency: Consistency,
    pub(crate) reads_near: bool,
    pub(crate) on_doubt: OnDoubt,
    pub(crate) telling: Telling,
    pub(crate) session: SessionId,
    /// The memory of a large command.
    pub(crate) charge: Option<Rc<Charge>>,
}

impl Then {
    /// Writes a custom reply if all calls succeeded.
    pub(crate) fn write(
        write: impl FnOnce(&[Outcome], &mut Writer<'_>) -> Result<(), Refusal> + 'static,
    ) -> Self {
        let next: Continue = Box::new(|all, writer| write(all, writer).map(|()| Next::Answered));
        Self::Write(Receives::Successes, next)
    }

    /// Like [`Self::write`], but also receives failures.
    pub(crate) fn write_any(
        write: impl FnOnce(&[Outcome], &mut Writer<'_>) -> Result<(), Refusal> + 'static,
    ) -> Self {
        let next: Continue = Box::new(|all, writer| write(all, writer).map(|()| Next::Answered));
        Self::Write(Receives::All, next)
    }

    pub(crate) fn act(act: impl FnOnce(&mut Writer<'_>) + 'static) -> Self {
        Self::Act(Box::new(act))
    }

    /// Replies or starts another round if all calls succeeded.
    pub(crate) fn next(
        next: impl FnOnce(&[Outcome], &mut Writer<'_>) -> Result<Next, Refusal> + 'static,
    ) -> Self {
        Self::Continue(Receives::Successes, Box::new(next))
    }

    /// Like [`Self::next`], but also receives failures.
    pub(crate) fn next_any(
        next: impl FnOnce(&[Outcome], &mut Writer<'_>) -> Result<Next, Refusal> + 'static,
    ) -> Self {
        Self::Continue(Receives::All, Box::new(next))
    }

    /// Runs `last` when this and its further rounds of prebuilt calls are over.
    pub(crate) fn finally(self, last: Box<dyn FnOnce()>) -> Self {
        Self::Later(Box::new(move |outcomes, writer| match self.run(outcomes, writer) {
            Ok(Next::Call(calls, then)) => Ok(Next::Call(calls, then.finally(last))),
            end => {
                last();
                end
            }
        }))
    }

    /// Returns whether no other round can follow.
    pub(crate) const fn is_last(&self) -> bool {
        !matches!(self, Self::Continue(..) | Self::Later(_))
    }

    /// Writes the reply of a command that has made one call, which has not failed.
    #[inline]
    pub(crate) fn reply(self, outcome: &Outcome, command: &Command, writer: &mut Writer<'_>) {
        let written = match self {
            Self::Reply(shape) => shape.write_success(outcome, writer),
            then => then.run(std::slice::from_ref(outcome), writer).map(|next| {
                assert!(matches!(next, Next::Answered), "it was the last round");
            }),
        };
        if let Err(refusal) = written {
            refusal.write(&command.full_name(), writer);
        }
    }

    /// Runs the continuation on a round's outcomes.
    pub(crate) fn run(
        self,
        outcomes: &[Outcome],
        writer: &mut Writer<'_>,
    ) -> Result<Next, Refusal> {
        match self {
            Self::Reply(shape) => shape.write(outcomes, writer)?,
            Self::Act(act) => act(writer),
            Self::Later(next) => return next(outcomes, writer),
            Self::Write(..) | Self::Continue(..) if outcomes.is_empty() => {
                return Err(unexpected_outcome());
            }
            Self::Write(receives, next) | Self::Continue(receives, next) => {
                if receives == Receives::Successes {
                    check_failures(outcomes)?;
                }
                if outcomes.iter().any(Outcome::has_sparse) {
                    return next(&filled(outcomes), writer);
                }
                return next(outcomes, writer);
            }
        }
        Ok(Next::Answered)
    }
}

/// Gives a continuation plain values. The driver has charged their size.
#[cold]
fn filled(outcomes: &[Outcome]) -> Vec<Outcome> {
    let mut filled = outcomes.to_vec();
    filled.iter_mut().for_each(Outcome::fill);
    filled
}

impl From<ReplyShape> for Then {
    fn from(shape: ReplyShape) -> Self {
        Self::Reply(shape)
    }
}

impl Next {
    /// A round of one operation.
    pub(crate) fn one(key: Vec<u8>, operation: Operation, then: impl Into<Then>) -> Self {
        Self::Run(vec![(key, operation)], then.into())
    }
}

impl Caller {
    /// Turns what the command does next into a step for the driver. Every call is checked against
    /// the user's permissions.
    pub(crate) fn start(self, next: Next) -> Result<Step, Refusal> {
        let (calls, then) = match next {
            Next::Answered => return Ok(Step::Reply),
            Next::Wait(wait) => return Ok(Step::Wait(Blocked { wait, caller: self })),
            Next::Call(calls, then) => (calls, then),
            Next::Run(operations, then) => {
                let mut calls = Vec::with_capacity(operations.len());
                for (key, operation) in operations {
                    calls.push(self.call(key, operation)?);
                }
                (calls, then)
            }
        };
        self.begin(calls, then)
    }

    /// Begins a round, if the user may make its calls.
    #[inline]
    pub(crate) fn begin(self, calls: Vec<Call>, then: Then) -> Result<Step, Refusal> {
        let needs_none = matches!(then, Then::Act(_) | Then::Later(_));
        assert!(!calls.is_empty() || needs_none, "a round that needs outcomes makes a call");
        if let Some(permissions) = &self.permissions {
            permissions.admit(&calls)?;
        }
        Ok(Step::Calls { calls, pending: Pending { then, caller: self } })
    }

    /// Builds a call, rejecting the empty key.
    #[inline]
    pub(crate) fn call<B: Bytes>(
        &self,
        key: B,
        operation: Operation<B>,
    ) -> Result<Call<B>, Refusal> {
        if key.is_empty() && !matches!(operation, Operation::OnShard { .. }) {
            return Err(Refusal::EmptyKey);
        }
        Ok(self.make(key, operation))
    }

    /// Builds a call without checking the key.
    #[inline]
    pub(crate) fn make<B>(&self, key: B, operation: Operation<B>) -> Call<B> {
        let Self { keyspace, consistency, session, .. } = *self;
        let Consistency { read, write, staleness, order, .. } = consistency;
        let order = if self.reads_near && !operation.is_write() { CallOrder::Near } else { order };
        let session = Some(session);
        Call { keyspace, key, read, write, session, staleness, order, operation }
    }
}

impl fmt::Debug for Then {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Then").field("is_last", &self.is_last()).finish_non_exhaustive()
    }
}

/// A command whose calls are in flight.
#[derive(Debug)]
#[must_use = "the client waits for its reply"]
pub struct Pending {
    pub(crate) then: Then,
    pub(crate) caller: Caller,
}

impl Pending {
    /// Returns whether the reply follows these calls. If not, another round may follow, and later
    /// commands of the connection must wait.
    #[must_use]
    pub const fn is_last_round(&self) -> bool {
        self.then.is_last()
    }

    /// Returns whether the command makes no call, and only waits for those before it to end.
    #[must_use]
    pub const fn only_acts(&self) -> bool {
        matches!(self.then, Then::Act(_))
    }

    /// Returns whether all that is left to do is to send the client what an execution replies.
    #[must_use]
    pub const fn only_relays(&self) -> bool {
        matches!(self.then, Then::Reply(ReplyShape::Relayed)) && !self.caller.is_silent
    }

    /// Returns whether to close the connection instead of replying, as when Redis dies: the command
    /// may have taken effect, and libraries take an error for proof that it has not.
    #[must_use]
    pub fn is_lost(&self, outcomes: &[Outcome]) -> bool {
        let is_lost = |outcome: &Outcome| match outcome {
            Outcome::Failed(CallError::AnswerNotKept) => self.may_write(),
            Outcome::Failed(error) => error.is_in_doubt(),
            _ => false,
        };
        self.caller.on_doubt == OnDoubt::Close && outcomes.iter().any(is_lost)
    }

    /// Returns false if the command is known only to read.
    #[must_use]
    pub fn may_write(&self) -> bool {
        !self.caller.command.flags.contains(&Flag::Readonly)
    }

    /// Returns the command's table row.
    #[must_use]
    pub const fn command(&self) -> CommandRow {
        CommandRow(self.caller.command)
    }

    fn resume(self, outcomes: &[Outcome], writer: &mut Writer<'_>) -> Step {
        let command = self.caller.command;
        writer.set_protocol(self.caller.protocol);
        let shown = self
            .caller
            .permissions
            .as_ref()
            .map(|one| one.hide_keys(self.caller.keyspace, outcomes));
        let outcomes = shown.as_deref().unwrap_or(outcomes);
        let step = match self.then.run(outcomes, writer) {
            Ok(Next::Answered) => return Step::Reply,
            next => next.and_then(|next| self.caller.start(next)),
        };
        step.unwrap_or_else(|refusal| Step::refused(&refusal, command, writer))
    }

    /// Like [`Self::resume`], but an error reply is told in the caller's way.
    #[cold]
    fn resume_in_outage(self, outcomes: &[Outcome], writer: &mut Writer<'_>) -> Step {
        let (prefix, mut reply) = (self.caller.telling.prefix(), Vec::new());
        writer.set_protocol(self.caller.protocol);
        let step = self.resume(outcomes, &mut Writer::new(&mut reply, writer.protocol()));
        match reply.strip_prefix(b"-") {
            Some(error) => writer.raw(&[b"-", prefix.as_bytes(), error].concat()),
            None => writer.raw(&reply),
        }
        step
    }
}

/// Continues a command with the outcomes of its calls, in call order: writes its reply, or returns
/// the next step.
pub fn finish(pending: Pending, outcomes: &[Outcome], writer: &mut Writer<'_>) -> Step {
    if pending.caller.is_silent {
        pending.resume(outcomes, &mut Writer::new(&mut Vec::new(), writer.protocol()))
    } else if pending.caller.telling != Telling::Plain && are_put_off(outcomes) {
        pending.resume_in_outage(outcomes, writer)
    } else {
        pending.resume(outcomes, writer)
    }
}
