//! Simulation tests: random faults, regression seeds and mutations.
//!
//! They share one executable with the unit tests, and so one budget.

mod aims;
pub(crate) mod budget;
mod fresh;
mod growth;
mod mutations;
mod seeds;
mod transactions;

use crate::Profile;

// Use the server's allocator: with the system one, a fifth of the test time goes to allocation.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn profile(name: &str) -> Profile {
    Profile::named(name).unwrap_or_else(|| panic!("no profile `{name}`"))
}

/// A number from the environment.
fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|text| text.parse().ok())
}
