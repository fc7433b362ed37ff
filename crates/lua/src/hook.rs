//! The hook that Lua calls between instructions, and how often.
//!
//! One instruction may compare, copy or parse a whole string, and nothing shows whether it did. So
//! the larger the largest object of a job may be, the fewer instructions run between two pauses.
//! No object is larger than the most that the heap has grown by between two looks at it.

use std::cell::Cell;

use mlua::{HookTriggers, Lua, VmState};

use crate::budget::{Budget, COPIED_SIZE, PAUSE_WORK};
use crate::interpreter::Step;

/// The usual instructions between two calls. A string can grow a hundredfold in that many.
const PERIOD: usize = 16;

/// The instructions between two pauses times the size of the largest object stay below this.
const TOUCHED_SIZE_MAX: usize = 16 * 1024 * 1024;

/// Less growth between two looks is not counted. It says more about the collector than about the
/// script, and the collector's timing depends on addresses, which work must not. Objects this small
/// need no pauses besides those that work makes.
const GROWTH_MIN: usize = TOUCHED_SIZE_MAX / PAUSE_WORK;

/// In a larger heap a lookup may walk a long chain, so pauses are at most this far apart.
const LARGE_HEAP: (usize, usize) = (2 * 1024 * 1024, 64);

/// What the hook knows of the running job. Between jobs every state has the usual period.
#[derive(Default)]
pub(crate) struct Hook {
    heap_size: Cell<usize>,
    largest_size: Cell<usize>,
    /// The instructions since the hook last paused.
    instructions_count: Cell<usize>,
}

impl Hook {
    /// Starts to watch a state whose job can reach objects of `largest_size`.
    pub(crate) fn begin(&self, lua: &Lua, largest_size: usize) -> mlua::Result<()> {
        self.largest_size.set(0);
        self.heap_size.set(lua.used_memory());
        self.instructions_count.set(0);
        self.note(lua, largest_size)
    }

    /// Restores the usual period; returns the size that the largest object may have.
    pub(crate) fn end(&self, lua: &Lua) -> mlua::Result<usize> {
        let (period, largest_size) = (self.period(), self.largest_size.take());
        if period < PERIOD {
            self.install(lua)?;
        }
        Ok(largest_size)
    }

    /// Looks at the heap; returns by how much it has grown, if that counts.
    pub(crate) fn watch(&self, lua: &Lua) -> mlua::Result<usize> {
        let size = lua.used_memory();
        let growth = size.saturating_sub(self.heap_size.replace(size));
        if growth < GROWTH_MIN {
            return Ok(0);
        }
        self.note(lua, growth)?;
        Ok(growth)
    }

    /// Notes that the job has an object of that size.
    pub(crate) fn note(&self, lua: &Lua, size: usize) -> mlua::Result<()> {
        let period = self.period();
        self.largest_size.set(self.largest_size.get().max(size));
        if self.period() < period { self.install(lua) } else { Ok(()) }
    }

    /// Gives the period to the Lua coroutine that runs now: each has its own.
    pub(crate) fn follow(&self, lua: &Lua) -> mlua::Result<()> {
        if self.period() < PERIOD { self.install(lua) } else { Ok(()) }
    }

    /// Installs the hook in a new state.
    pub(crate) fn install_usual(lua: &Lua) -> mlua::Result<()> {
        Self::default().install(lua)
    }

    /// The hook spends for instructions, and for large allocations.
    fn install(&self, lua: &Lua) -> mlua::Result<()> {
        let (budget, period) = (Budget::of(lua), self.period());
        let triggers = HookTriggers::new().every_nth_instruction(period.try_into().unwrap_or(1));
        lua.set_global_hook(triggers, move |lua, _| {
            let hook = &budget.hook;
            budget.count(period + hook.watch(lua)? / COPIED_SIZE);
            let count = hook.instructions_count.take() + period;
            let is_due = (count + period) * hook.largest_size.get() > TOUCHED_SIZE_MAX
                || hook.heap_size.get() > LARGE_HEAP.0 && count >= LARGE_HEAP.1;
            if is_due {
                budget.suspend(Step::Paused)?;
            } else {
                hook.instructions_count.set(count);
                budget.spend(0)?;
            }
            Ok(VmState::Continue)
        })
    }

    fn period(&self) -> usize {
        match self.largest_size.get() {
            size if size <= TOUCHED_SIZE_MAX / PERIOD => PERIOD,
            size => (TOUCHED_SIZE_MAX / size).max(1),
        }
    }
}
