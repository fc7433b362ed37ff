//! Simulation tests: random faults, regression seeds and mutations.

#![expect(clippy::print_stdout, reason = "a test reports")]

mod aims;
mod mutations;
mod seeds;
mod transactions;

// Use the server's allocator: with the system one, a fifth of the test time goes to allocation.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
