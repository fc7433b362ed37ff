//! The interpreter's interface: exchanges messages with the coroutine in which Lua runs.

use std::cell::Cell;
use std::fmt;
use std::rc::Rc;

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult};
use lua_ffi::Channel;
use resp::{Protocol, Writer};

use crate::{Job, Library, Words, states};

/// Enough for Lua's deepest recursion. Only the touched pages use memory.
const STACK_SIZE: usize = 32 * 1024 * 1024;

/// Why a job has returned control.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// It calls a command. Pass the reply to [`Interpreter::answer`].
    Called {
        /// The command's name and arguments.
        words: Words,
        /// The protocol for the reply.
        protocol: Protocol,
    },
    /// It calls `redis.acl_check_cmd`. Pass a RESP3 boolean or an error to [`Interpreter::answer`].
    AclCheck(Words),
    /// It calls `os.clock`. Pass microseconds, as a RESP integer, to [`Interpreter::answer`].
    ReadsClock,
    /// It calls `redis.log`. Continue with [`Interpreter::proceed`].
    Logged {
        /// 0 for debugging to 3 for warnings.
        level: u8,
        /// The line.
        text: Vec<u8>,
    },
    /// It yields periodically. Continue with [`Interpreter::proceed`] or [`Interpreter::kill`].
    Paused,
    /// [`Job::Compile`] has succeeded.
    Compiled,
    /// [`Job::Register`] has succeeded.
    Registered(Library),
    /// A run has ended with this reply, or any job with this error reply.
    Done(Vec<u8>),
}

impl Step {
    /// The end of a job that has failed.
    pub(crate) fn failure(why: impl fmt::Display) -> Self {
        let mut reply = Vec::new();
        Writer::new(&mut reply, Protocol::Resp2).error_fmt(format_args!("ERR {why}"));
        Self::Done(reply)
    }
}

/// A message to the coroutine.
pub(crate) enum Input {
    Begin { user: Rc<str>, job: Job },
    ForgetScripts,
    Answer(Vec<u8>),
    Proceed,
    Kill(&'static str),
    End,
}

/// Figures that the coroutine keeps up to date.
#[derive(Debug, Default)]
pub(crate) struct Gauges {
    /// All work so far.
    pub(crate) work: Cell<u64>,
    pub(crate) scripts_count: Cell<usize>,
    pub(crate) heap_size: Cell<usize>,
}

/// Runs jobs, one at a time. It holds nothing but caches: callers keep scripts and libraries.
#[derive(Default)]
pub struct Interpreter {
    /// Created on first use.
    stack: Option<Coroutine<Input, Step, ()>>,
    gauges: Rc<Gauges>,
    /// The user of the last job.
    user: Rc<str>,
    work_taken: u64,
    is_running: bool,
}

impl fmt::Debug for Interpreter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Interpreter").field("is_running", &self.is_running).finish_non_exhaustive()
    }
}

impl Interpreter {
    /// Starts a job in the Lua state of a user. A job that was left unfinished is killed.
    pub fn begin(&mut self, user: &str, job: Job) -> Step {
        self.abandon();
        if *self.user != *user {
            self.user = user.into();
        }
        self.step(Input::Begin { user: Rc::clone(&self.user), job })
    }

    /// Resumes a job with the reply that it waits for.
    pub fn answer(&mut self, reply: Vec<u8>) -> Step {
        self.step(Input::Answer(reply))
    }

    /// Resumes a job after a pause or a log line.
    pub fn proceed(&mut self) -> Step {
        self.step(Input::Proceed)
    }

    /// Ends a job with an error that it cannot catch, and drops its user's state. The step is
    /// always [`Step::Done`].
    pub fn kill(&mut self, why: &'static str) -> Step {
        if self.is_running { self.step(Input::Kill(why)) } else { Step::failure(why) }
    }

    /// Returns the work since the last call. A unit is about one instruction of Lua's virtual
    /// machine. An instruction counts as one even if it compares or copies a huge string, so a job
    /// that has one pauses after each instruction, for the caller to look at a clock.
    pub fn take_work(&mut self) -> u64 {
        let work = self.gauges.work.get();
        work - std::mem::replace(&mut self.work_taken, work)
    }

    /// Forgets the compiled scripts of all users.
    pub fn forget_scripts(&mut self) {
        self.abandon();
        if self.scripts_count() > 0 {
            self.step(Input::ForgetScripts);
        }
    }

    /// How many scripts were compiled when the last job ended, counted once for each user.
    #[must_use]
    pub fn scripts_count(&self) -> usize {
        self.gauges.scripts_count.get()
    }

    /// The bytes that all states held when the last job ended.
    #[must_use]
    pub fn heap_size(&self) -> usize {
        self.gauges.heap_size.get()
    }

    fn abandon(&mut self) {
        if self.is_running {
            self.kill("the job was abandoned");
        }
    }

    fn step(&mut self, input: Input) -> Step {
        let stack = self.stack.get_or_insert_with(|| {
            let stack = DefaultStack::new(STACK_SIZE).expect("there is room for another stack");
            let gauges = Rc::clone(&self.gauges);
            Channel::open(stack, |channel, first| states::serve(channel, gauges, first))
        });
        let step = match stack.resume(input) {
            CoroutineResult::Yield(step) => step,
            CoroutineResult::Return(()) => {
                self.stack = None;
                Step::failure(states::BROKEN)
            }
        };
        self.is_running = !matches!(step, Step::Compiled | Step::Registered(_) | Step::Done(_));
        step
    }
}

/// Runs the coroutine to its end, so that its stack need not be unwound.
impl Drop for Interpreter {
    fn drop(&mut self) {
        self.abandon();
        if self.stack.is_some() {
            self.step(Input::End);
        }
    }
}
