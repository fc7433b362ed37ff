//! Simulation tests: random faults, regression seeds and mutations.

#![expect(clippy::print_stdout, reason = "a test reports")]

mod mutations;
mod seeds;
