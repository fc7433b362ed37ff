//! Limits how much one command may read, and how long it may take for that.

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

/// An operation takes about this long, besides its elements.
const OPERATION_COST: u64 = 16 * ELEMENT;

/// Returns the processor time that the node's thread has used. It stands still while the process is
/// paused, waits for a disk, or has no processor.
pub type ProcessorClock = fn() -> Millis;

/// The backstop for work that takes much longer than it is charged for. Short commands never look
/// at its clock.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch {
    clock: ProcessorClock,
    limit_ms: u64,
    /// The time of the first look.
    started: Option<Millis>,
    cost_until_look: u64,
    has_run_out: bool,
}

/// What a command may still do.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget {
    /// The cost that is left; `None` once it was exceeded, or the time is over.
    left: Option<u64>,
    pub(super) stopwatch: Stopwatch,
}

impl Stopwatch {
    /// The clock of a driver that has none.
    pub const NO_CLOCK: ProcessorClock = || Millis(0);

    /// Creates one that starts at its first look.
    #[must_use]
    pub const fn new(clock: ProcessorClock, limit_ms: u64) -> Self {
        Self { clock, limit_ms, started: None, cost_until_look: LOOK_COST, has_run_out: false }
    }

    /// Notes that another operation begins; returns whether there is time for it.
    pub fn pass_operation(&mut self) -> bool {
        self.pass(OPERATION_COST) && !self.has_run_out
    }

    /// Returns false if a look was due, and has found the time over.
    #[inline]
    fn pass(&mut self, cost: u64) -> bool {
        let Some(left) = self.cost_until_look.checked_sub(cost) else { return self.look() };
        self.cost_until_look = left;
        true
    }

    #[cold]
    fn look(&mut self) -> bool {
        let now = (self.clock)();
        self.cost_until_look = LOOK_COST;
        self.has_run_out = now > self.started.get_or_insert(now).plus(self.limit_ms);
        !self.has_run_out
    }
}

impl Budget {
    pub(super) const fn of(elements: u64) -> Self {
        let stopwatch = Stopwatch::new(Stopwatch::NO_CLOCK, 0);
        Self { left: Some(elements.saturating_mul(ELEMENT)), stopwatch }
    }

    /// Deducts a cost; returns whether the budget covered it.
    #[inline]
    pub(super) fn spend(&mut self, cost: u64) -> bool {
        let has_time = self.stopwatch.pass(cost);
        self.left = self.left.and_then(|left| left.checked_sub(cost)).filter(|_| has_time);
        self.left.is_some()
    }

    /// Notes a lookup, which takes time but is not deducted.
    #[inline]
    pub(super) fn pass_lookup(&mut self) -> Result<(), TypeError> {
        if self.stopwatch.pass(ELEMENT) {
            return Ok(());
        }
        self.left = None;
        self.check()
    }

    pub(super) fn elements_left(&self) -> Option<u64> {
        self.left.map(|cost| cost / ELEMENT)
    }

    pub(super) const fn is_out_of_time(&self) -> bool {
        self.stopwatch.has_run_out
    }

    #[inline]
    pub(super) fn check(&self) -> Result<(), TypeError> {
        self.left.map(drop).ok_or_else(|| TypeError::Read("too many elements".into()))
    }
}
