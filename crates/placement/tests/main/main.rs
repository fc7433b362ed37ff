//! Placement guarantees, checked over many clusters.
//!
//! `STARLING_SEEDS` raises the number of seeds, up to thirty times each test's default.
#![expect(clippy::unwrap_used, reason = "a failing test panics")]
#![expect(clippy::print_stdout, reason = "measurements are printed")]

mod balance;
mod cluster;
mod determinism;
mod moves;
mod owners;
mod plans;
mod size;
mod views;
