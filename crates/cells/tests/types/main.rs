//! The data types: convergence laws, races, exact counters and a naive reference model.
//!
//! Each test runs a few replicas of one key. Operations may be reordered, duplicated, and separated
//! from those of the same command. `STARLING_SEEDS` sets the number of seeds.

#![expect(
    clippy::unwrap_used,
    clippy::cast_possible_truncation,
    clippy::print_stdout,
    reason = "tests fail by panicking, count small things, and report what they measure"
)]

mod bitmaps;
mod bounded;
mod cluster;
mod commands;
mod counters;
mod expiry;
mod formats;
mod keys;
mod laws;
mod lists;
mod patches;
mod positions;
mod races;
mod reference;
mod resets;
mod sketches;
mod strings;
mod texts;
mod zsets;

/// Returns the number of seeds: `STARLING_SEEDS`, or the test's default.
fn seed_count(usual: u64) -> u64 {
    let asked = std::env::var("STARLING_SEEDS").ok().and_then(|text| text.parse().ok());
    asked.unwrap_or(usual)
}
