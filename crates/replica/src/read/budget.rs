//! Limits how much one command may read.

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

/// The cost that is left; `None` once it was exceeded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget(Option<u64>);

impl Budget {
    pub(super) const fn of(elements: u64) -> Self {
        Self(Some(elements.saturating_mul(ELEMENT)))
    }

    pub(super) fn elements_left(self) -> Option<u64> {
        self.0.map(|cost| cost / ELEMENT)
    }

    /// Deducts a cost; returns whether the budget covered it.
    #[inline]
    pub(super) fn spend(&mut self, cost: u64) -> bool {
        self.0 = self.0.and_then(|left| left.checked_sub(cost));
        self.0.is_some()
    }

    #[inline]
    pub(super) fn check(self) -> Result<(), TypeError> {
        self.0.map(drop).ok_or_else(|| TypeError::Read("too many elements".into()))
    }
}
