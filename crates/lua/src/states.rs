//! The inside of the coroutine: one Lua state for each user, and the loop that gives them jobs.
//!
//! A state is a cache, and may be dropped between any two jobs. It is dropped when its job is
//! killed or breaks it, when it stays large, and when it is the least recently used of too many.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use lua_ffi::Channel;

use crate::Job;
use crate::budget::{Budget, COPIED_SIZE};
use crate::interpreter::{Gauges, Input, Step};
use crate::runtime::{Runtime, stock_state};

/// The heap that one state may keep between jobs, and that all may keep together.
const KEPT_SIZE_MAX: usize = 64 * 1024 * 1024;
const ALL_KEPT_SIZE_MAX: usize = 2 * KEPT_SIZE_MAX;

const STATES_COUNT_MAX: usize = 256;

/// The work of creating a state.
const CREATION_WORK: usize = 100_000;

/// The error when the interpreter itself fails. The next job gets a new state.
pub(crate) const BROKEN: &str = "the interpreter has failed";

/// The idle states, most recently used last.
struct States {
    budget: Rc<Budget>,
    gauges: Rc<Gauges>,
    idle: Vec<State>,
}

struct State {
    user: Rc<str>,
    runtime: Box<Runtime>,
    heap_size: usize,
}

/// The coroutine's body: handles inputs until [`Input::End`].
pub(crate) fn serve(channel: Channel<Input, Step>, gauges: Rc<Gauges>, mut input: Input) {
    let budget = Rc::new(Budget::new(channel, Rc::clone(&gauges)));
    let mut states = States { budget, gauges, idle: Vec::new() };
    loop {
        let step = match input {
            Input::Begin { user, job } => states.work(user, job),
            Input::ForgetScripts => {
                states.idle.retain_mut(|state| state.runtime.forget_scripts().is_ok());
                Step::Done(Vec::new())
            }
            Input::End => return,
            Input::Answer(_) | Input::Proceed | Input::Kill(_) => Step::failure(BROKEN),
        };
        states.trim();
        input = states.budget.finish(step);
    }
}

impl States {
    fn work(&mut self, user: Rc<str>, job: Job) -> Step {
        let Ok(mut runtime) = self.take(&user) else { return Step::failure(BROKEN) };
        let done = catch_unwind(AssertUnwindSafe(|| runtime.work(job)));
        let heap_size = runtime.heap_size();
        let (step, is_sound) = match (self.budget.killed(), done) {
            (Some(why), _) => (Step::failure(why), false),
            (None, Ok(Ok(step))) => (step, true),
            (None, Ok(Err(error))) => {
                (Step::failure(error.to_string().lines().next().unwrap_or_default()), false)
            }
            (None, Err(_)) => (Step::failure(BROKEN), false),
        };
        if is_sound && heap_size <= KEPT_SIZE_MAX {
            self.idle.push(State { user, runtime, heap_size });
        } else {
            self.budget.count(dropping_work(heap_size));
        }
        step
    }

    fn take(&mut self, user: &Rc<str>) -> mlua::Result<Box<Runtime>> {
        if let Some(index) = self.idle.iter().rposition(|state| state.user == *user) {
            return Ok(self.idle.remove(index).runtime);
        }
        self.budget.count(CREATION_WORK);
        Runtime::new(stock_state()?, &self.budget).map(Box::new)
    }

    /// Drops the states that are too many, and reports on the others.
    fn trim(&mut self) {
        let mut size: usize = self.idle.iter().map(|state| state.heap_size).sum();
        while size > ALL_KEPT_SIZE_MAX || self.idle.len() > STATES_COUNT_MAX {
            let dropped_size = self.idle.remove(0).heap_size;
            self.budget.count(dropping_work(dropped_size));
            size -= dropped_size;
        }
        self.gauges.heap_size.set(size);
        let counts = self.idle.iter().map(|state| state.runtime.scripts_count());
        self.gauges.scripts_count.set(counts.sum());
    }
}

/// Counts whole megabytes, since the exact size depends on when the collector has run.
const fn dropping_work(heap_size: usize) -> usize {
    heap_size.next_multiple_of(1024 * 1024) / COPIED_SIZE
}
