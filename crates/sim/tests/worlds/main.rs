//! Simulation tests: random faults, regression seeds and mutations.

#![expect(clippy::print_stdout, reason = "a test reports")]

mod mutations;
mod seeds;

// The server's allocator: these tests spend a fifth of their time in the system's.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
