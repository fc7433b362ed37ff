//! The hook that Lua calls between instructions, and how often.
//!
//! One instruction may compare, copy or parse a whole string, and nothing shows whether it did. So
//! the larger the largest object of a job may be, the fewer instructions run between two pauses.
//! No object is larger than the most that the heap has grown by between two looks at it.

use std::cell::Cell;

use lua_ffi::Thread;

use crate::budget::PAUSE_WORK;

/// The usual instructions between two calls. A string can grow a hundredfold in that many.
pub(crate) const PERIOD: usize = 16;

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
    pub(crate) fn begin(&self, thread: Thread<'_>, largest_size: usize) {
        self.largest_size.set(0);
        self.heap_size.set(thread.heap_size());
        self.instructions_count.set(0);
        self.note(thread, largest_size);
    }

    /// Restores the usual period; returns the size that the largest object may have.
    pub(crate) fn end(&self, thread: Thread<'_>) -> usize {
        if self.period() < PERIOD {
            thread.set_period(PERIOD);
        }
        self.largest_size.take()
    }

    /// Looks at the heap; returns by how much it has grown, if that counts.
    pub(crate) fn watch(&self, thread: Thread<'_>) -> usize {
        let size = thread.heap_size();
        let growth = size.saturating_sub(self.heap_size.replace(size));
        if growth < GROWTH_MIN {
            return 0;
        }
        self.note(thread, growth);
        growth
    }

    /// Notes that the job has an object of that size.
    #[inline]
    pub(crate) fn note(&self, thread: Thread<'_>, size: usize) {
        if size > self.largest_size.get() {
            let period = self.period();
            self.largest_size.set(size);
            if self.period() < period {
                thread.set_period(self.period());
            }
        }
    }

    /// Gives the period to the Lua coroutine that runs now: each has its own.
    pub(crate) fn follow(&self, thread: Thread<'_>) {
        if self.period() < PERIOD {
            thread.set_period(self.period());
        }
    }

    /// Counts a period's instructions; returns whether the job must pause before the next.
    pub(crate) fn is_pause_due(&self, period: usize) -> bool {
        let count = self.instructions_count.get() + period;
        let is_due = (count + period) * self.largest_size.get() > TOUCHED_SIZE_MAX
            || self.heap_size.get() > LARGE_HEAP.0 && count >= LARGE_HEAP.1;
        self.instructions_count.set(if is_due { 0 } else { count });
        is_due
    }

    fn period(&self) -> usize {
        match self.largest_size.get() {
            size if size <= TOUCHED_SIZE_MAX / PERIOD => PERIOD,
            size => (TOUCHED_SIZE_MAX / size).max(1),
        }
    }
}
