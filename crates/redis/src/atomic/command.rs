//! One command of a transaction or a script. Its calls run one after another, and it can pause
//! between two of them.

use api::{ANSWER_SIZE_MAX, Call, CallError, Operation, Outcome};
use resp::Writer;
use smallvec::SmallVec;

use super::world::World;
use crate::command::{Command, Flag};
use crate::continuation::{Pending, finish};
use crate::families::{handler, tracking};
use crate::refusal::Refusal;
use crate::reply::unexpected_outcome;
use crate::request::{Plan, Request};
use crate::roles::check_enabled;
use crate::row::Handler;
use crate::step::Step;

/// How many calls are prefetched at once.
const PREFETCH_COUNT: usize = 16;

/// A command that has calls left to run.
#[derive(Debug)]
pub(super) struct RunningCommand {
    pending: Pending,
    calls: std::vec::IntoIter<Call>,
    outcomes: SmallVec<Outcome, 1>,
    /// The total size of the outcomes, in bytes.
    size: usize,
    /// The size of the replies that its own will follow.
    earlier_size: usize,
}

impl RunningCommand {
    /// Runs a command from its first step; returns it if it has paused before its reply.
    pub(super) fn start(
        step: Step,
        earlier_size: usize,
        world: &mut dyn World,
        writer: &mut Writer<'_>,
    ) -> Option<Box<Self>> {
        Self::of(step, earlier_size, writer)?.resume(world, writer)
    }

    /// Runs at least one call; returns the command if it has paused again.
    pub(super) fn resume(
        mut self,
        world: &mut dyn World,
        writer: &mut Writer<'_>,
    ) -> Option<Box<Self>> {
        loop {
            if self.calls.len() > 1 && self.outcomes.len().is_multiple_of(PREFETCH_COUNT) {
                world.prefetch(&self.calls.as_slice()[..self.calls.len().min(PREFETCH_COUNT)]);
            }
            if let Some(call) = self.calls.next() {
                let mut outcome = match self.size > ANSWER_SIZE_MAX && !call.operation.is_write() {
                    true => Outcome::Failed(too_large()),
                    false => world.call(call),
                };
                bound_sparse(&mut outcome, self.earlier_size + self.size);
                self.size += outcome.size();
                self.outcomes.push(outcome);
            }
            let mut may_pause = true;
            if self.calls.len() == 0 {
                let step = finish(self.pending, &self.outcomes, writer);
                self = Self::of(step, self.earlier_size, writer)?;
                // What a move has read must hold until it has written both keys.
                may_pause = !matches!(self.calls.as_slice(), [call] if call.operation.is_write());
            }
            if may_pause && world.should_yield() {
                return Some(Box::new(self));
            }
        }
    }

    /// Returns `None` if the step needs no call; its reply has then been written.
    fn of(step: Step, earlier_size: usize, writer: &mut Writer<'_>) -> Option<Self> {
        let (calls, pending) = step.into_calls(writer)?;
        let outcomes = SmallVec::with_capacity(calls.len());
        Some(Self { pending, calls: calls.into_iter(), outcomes, size: 0, earlier_size })
    }
}

/// Asks for leave to run a command that may do more than make calls.
pub(super) fn admit_effects(command: &Command, world: &mut dyn World) -> Result<(), Refusal> {
    let is_data = command.flags.iter().any(|flag| matches!(flag, Flag::Readonly | Flag::Write));
    let makes_only_calls = command.container.is_none()
        && (is_data || command.name.starts_with("eval") || command.name == "time");
    if makes_only_calls || world.begin_side_effect() { Ok(()) } else { Err(CallError::Busy.into()) }
}

/// Runs a command's handler, after the events for the keys that it will not find. It was charged
/// when it arrived from its client. Its reply will follow `earlier_size` bytes.
#[inline]
pub(super) fn run_handler(
    mut request: Request<'_, '_>,
    earlier_size: usize,
    world: &mut dyn World,
) -> Step {
    if let Some(args) = &request.command.with_stored_keys(request.args) {
        return run_handler(Request { args, ..request }, earlier_size, world);
    }
    world.begin_command();
    let Request { session, command, args, .. } = &request;
    if session.hub.publishes_misses()
        && command.flags.contains(&Flag::Readonly)
        && command.container.is_none()
    {
        for key in command.keys_in(args) {
            let exists = world.call(request.caller().make(key.to_vec(), Operation::Exists));
            if exists == Outcome::Integer(0) && world.begin_side_effect() {
                session.hub.publish_miss(session.database(), key);
            }
        }
    }
    tracking::track_reads(&mut request);
    let command = request.command;
    let found = handler(command, request.args.len()).ok_or(Refusal::Arity);
    let step = found.and_then(|found| {
        check_enabled(command, request.session.role())?;
        match found {
            Handler::Run(run) => run(&mut request),
            Handler::OnKey(handler) => {
                run_plan(request.plan(*handler)?, &mut request, earlier_size, world)
            }
            _ => Err(unexpected_outcome()),
        }
    });
    step.unwrap_or_else(|refusal| Step::refused(&refusal, command, request.writer))
}

/// A single call has no place to pause at, so it runs while it still borrows its words.
#[inline]
fn run_plan(
    Plan { operation, then }: Plan<'_>,
    request: &mut Request<'_, '_>,
    earlier_size: usize,
    world: &mut dyn World,
) -> Result<Step, Refusal> {
    let caller = request.caller();
    let call = caller.call(request.first_arg(), operation)?;
    if let Some(permissions) = &caller.permissions {
        permissions.admit(std::slice::from_ref(&call))?;
    }
    let mut outcome = world.call_borrowed(&call);
    bound_sparse(&mut outcome, earlier_size);
    if matches!(outcome, Outcome::Failed(_)) {
        return Ok(finish(Pending { then, caller }, &[outcome], request.writer));
    }
    then.reply(&outcome, request.command, request.writer);
    Ok(Step::Reply)
}

/// Refuses a read that has yet to take its memory, if the reply has no room left for it.
#[inline]
pub(super) fn bound_sparse(outcome: &mut Outcome, used_size: usize) {
    if outcome.has_sparse() && used_size + outcome.size() > ANSWER_SIZE_MAX {
        *outcome = Outcome::Failed(too_large());
    }
}

/// The error of a read for which the reply has no room left.
pub(super) fn too_large() -> CallError {
    CallError::TooLarge { what: "the answer".into() }
}
