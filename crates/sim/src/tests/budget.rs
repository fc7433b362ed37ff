//! The simulator's share of `cargo test`, in steps of all its worlds together.
//!
//! Unlike seconds, steps are the same on every machine. The sum grows with each new test, and when
//! nodes send more messages or wake more often.

use std::env;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// About a tenth more than the tests take; `--nocapture` shows their count.
const STEPS_MAX: u64 = 2_500_000;

static STEPS_COUNT: AtomicU64 = AtomicU64::new(0);

/// The budget is for the ordinary tests: not for CI's, or for seeds that were asked for.
static IS_LIFTED: LazyLock<AtomicBool> = LazyLock::new(|| {
    let has_more_tests = env::args().any(|flag| flag == "--ignored" || flag == "--include-ignored");
    let has_more_seeds = ["STARLING_SEED", "STARLING_SEEDS", "STARLING_MINUTES"]
        .iter()
        .any(|it| env::var(it).is_ok());
    AtomicBool::new(has_more_tests || has_more_seeds)
});

/// Fails the one test that takes the step beyond the budget.
pub(crate) fn count_step() {
    if IS_LIFTED.load(Relaxed) {
        return;
    }
    let count = STEPS_COUNT.fetch_add(1, Relaxed);
    if count.is_multiple_of(100_000) {
        println!("budget: {count} of {STEPS_MAX} steps");
    }
    assert!(
        count != STEPS_MAX,
        "the simulator's tests together take over {STEPS_MAX} steps, and this one need not be the \
         cause. Shorten what has grown, or move it to CI: see CONTRIBUTING.md"
    );
}

/// A test has failed anyway, and needs more steps to shrink its plan.
pub(super) fn lift() {
    IS_LIFTED.store(true, Relaxed);
}
