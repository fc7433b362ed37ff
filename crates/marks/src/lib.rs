//! Coverage marks: which rare branches a test or a simulated run has reached.
//!
//! A rare branch says `marks::hit!(tail_inherited)`. A staged test says
//! `marks::check!(tail_inherited)`, and then fails if it no longer reaches that branch. The
//! simulator counts how many seeds reach each mark.
//!
//! Marks are recorded for each thread, and only with the feature `recording`. Nothing in the
//! product reads them, so they cannot change a run.

/// Records that this branch was reached. The name is unique in the workspace.
#[macro_export]
macro_rules! hit {
    ($name:ident) => {
        $crate::record(stringify!($name))
    };
}

/// Fails unless this thread hits every named mark between here and the end of the block.
#[cfg(feature = "recording")]
#[macro_export]
macro_rules! check {
    ($($name:ident),+ $(,)?) => {
        $(let _check = $crate::Check::begin(stringify!($name));)+
    };
}

/// Does nothing: this build records no marks.
#[cfg(not(feature = "recording"))]
#[inline]
pub const fn record(_: &'static str) {}

#[cfg(feature = "recording")]
pub use recording::{Check, reached_by, record};

#[cfg(feature = "recording")]
mod recording {
    use std::cell::RefCell;
    use std::collections::BTreeMap;

    thread_local! {
        /// How often this thread has hit each mark.
        static COUNTS: RefCell<BTreeMap<&'static str, u64>> =
            const { RefCell::new(BTreeMap::new()) };
    }

    /// Demands that a mark is hit before this value is dropped.
    #[derive(Debug)]
    #[must_use]
    pub struct Check {
        name: &'static str,
        count_before: u64,
    }

    impl Check {
        /// Begins to wait for a mark. Earlier hits do not count.
        pub fn begin(name: &'static str) -> Self {
            Self { name, count_before: count_of(name) }
        }
    }

    impl Drop for Check {
        fn drop(&mut self) {
            let is_hit = count_of(self.name) > self.count_before;
            assert!(is_hit || std::thread::panicking(), "the mark `{}` was not hit", self.name);
        }
    }

    /// Counts one hit of a mark.
    pub fn record(name: &'static str) {
        COUNTS.with_borrow_mut(|counts| *counts.entry(name).or_default() += 1);
    }

    /// Runs a function, and returns its result with the names of the marks that it has hit.
    pub fn reached_by<T>(run: impl FnOnce() -> T) -> (T, Vec<&'static str>) {
        let before = COUNTS.with_borrow(BTreeMap::clone);
        let result = run();
        let names = COUNTS.with_borrow(|counts| {
            let risen = counts.iter().filter(|(name, count)| before.get(*name) != Some(count));
            risen.map(|(name, _)| *name).collect()
        });
        (result, names)
    }

    fn count_of(name: &str) -> u64 {
        COUNTS.with_borrow(|counts| counts.get(name).copied().unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    fn halve(number: u32) -> u32 {
        if number % 2 == 1 {
            hit!(rounded_down);
        }
        number / 2
    }

    #[test]
    fn a_check_passes_when_its_branch_is_reached() {
        check!(rounded_down);
        assert_eq!(halve(3), 1);
    }

    #[test]
    #[should_panic = "the mark `rounded_down` was not hit"]
    fn a_hit_before_the_check_does_not_count() {
        halve(3);
        check!(rounded_down);
        halve(4);
    }

    #[test]
    fn a_run_reports_only_its_own_marks() {
        assert_eq!(crate::reached_by(|| halve(3)), (1, vec!["rounded_down"]));
        assert_eq!(crate::reached_by(|| halve(4)), (2, vec![]));
    }
}
