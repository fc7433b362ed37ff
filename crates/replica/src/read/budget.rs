//! Limits how much one command may read, and how long it may take for that.

use std::cell::Cell;

use causality::Millis;
use cells::TypeError;

/// The cost of an element that is returned to a data type, and of a row that is only skipped.
pub(super) const ELEMENT: u64 = 8;
pub(super) const ROW: u64 = 1;

/// A point lookup costs one `ROW` per this many bytes.
pub(super) const BYTES_PER_ROW: usize = 128;

/// A scanned element costs at least one `ROW` per this many bytes: the answer may hold a copy.
const SCANNED_BYTES_PER_ROW: usize = 32;

/// The cost of a scanned element of `size` bytes.
pub(super) fn cost_of_element(size: usize) -> u64 {
    ELEMENT.max((size / SCANNED_BYTES_PER_ROW) as u64)
}

/// The cost between two looks at the clock, which takes less than a hundredth of that time.
const LOOK_COST: u64 = 1_024 * ELEMENT;

/// The operations of a command between two looks, if each is too short to look by itself.
const LOOK_OPERATIONS_COUNT: u32 = 64;

/// Returns the processor time that the node's thread has used. It stands still while the process is
/// paused, waits for a disk, or has no processor.
pub type ProcessorClock = fn() -> Millis;

/// The backstop for work that takes much longer than it is charged for. The operations of one
/// command share a stopwatch. Short commands never look at its clock.
#[derive(Clone, Debug)]
pub struct Stopwatch {
    clock: ProcessorClock,
    limit_ms: u64,
    /// The time of the first look.
    started: Cell<Option<Millis>>,
    operations_count: Cell<u32>,
    has_run_out: Cell<bool>,
}

/// What an operation may still do.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget<'a> {
    /// The cost that is left; `None` once it was exceeded, or the time is over.
    left: Option<u64>,
    cost_until_look: u64,
    stopwatch: Option<&'a Stopwatch>,
}

impl Default for Stopwatch {
    fn default() -> Self {
        Self::new(Self::NO_CLOCK, 0)
    }
}

impl Stopwatch {
    /// The clock of a driver that has none.
    pub const NO_CLOCK: ProcessorClock = || Millis(0);

    /// Creates one that starts at its first look.
    #[must_use]
    pub const fn new(clock: ProcessorClock, limit_ms: u64) -> Self {
        Self {
            clock,
            limit_ms,
            started: Cell::new(None),
            operations_count: Cell::new(0),
            has_run_out: Cell::new(false),
        }
    }

    /// Notes that another operation begins; returns whether there is time for it.
    #[inline]
    pub fn pass_operation(&self) -> bool {
        self.operations_count.update(|count| count.wrapping_add(1));
        if self.operations_count.get().is_multiple_of(LOOK_OPERATIONS_COUNT) {
            return self.look();
        }
        !self.has_run_out.get()
    }

    /// Returns whether there is time left.
    #[cold]
    fn look(&self) -> bool {
        let now = (self.clock)();
        let started = self.started.get().unwrap_or(now);
        self.started.set(Some(started));
        self.has_run_out.set(now > started.plus(self.limit_ms));
        !self.has_run_out.get()
    }
}

impl<'a> Budget<'a> {
    pub(super) const fn new(elements: u64, stopwatch: Option<&'a Stopwatch>) -> Self {
        Self { left: Some(elements.saturating_mul(ELEMENT)), cost_until_look: LOOK_COST, stopwatch }
    }

    /// Deducts a cost; returns whether the budget covered it.
    #[inline]
    pub(super) fn spend(&mut self, cost: u64) -> bool {
        self.left = self.left.and_then(|left| left.checked_sub(cost));
        self.pass(cost);
        self.left.is_some()
    }

    /// Notes a lookup, which takes time but is not deducted.
    #[inline]
    pub(super) fn pass_lookup(&mut self) -> Result<(), TypeError> {
        if self.pass(ELEMENT) { Ok(()) } else { self.check() }
    }

    /// Returns false, and ends the budget, if a look was due and has found the time over.
    #[inline]
    fn pass(&mut self, cost: u64) -> bool {
        if let Some(left) = self.cost_until_look.checked_sub(cost) {
            self.cost_until_look = left;
            return true;
        }
        self.cost_until_look = LOOK_COST;
        let has_time = self.stopwatch.is_none_or(Stopwatch::look);
        if !has_time {
            self.left = None;
        }
        has_time
    }

    pub(super) fn elements_left(&self) -> Option<u64> {
        self.left.map(|cost| cost / ELEMENT)
    }

    pub(super) fn is_out_of_time(&self) -> bool {
        self.stopwatch.is_some_and(|stopwatch| stopwatch.has_run_out.get())
    }

    #[inline]
    pub(super) fn check(&self) -> Result<(), TypeError> {
        self.left.map(drop).ok_or_else(|| TypeError::Read("too many elements".into()))
    }
}
