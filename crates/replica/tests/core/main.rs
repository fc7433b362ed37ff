//! The replication core under random faults, checked after every step.
//!
//! `sim` takes the random steps; `checks` holds the invariants; `models` runs the profiles;
//! `mutations` checks that each mutation is caught.

#![expect(unreachable_pub, reason = "a test binary exports nothing")]
#![expect(clippy::unwrap_used, clippy::print_stdout, reason = "tests panic and print")]

#[path = "../backlog/mod.rs"]
mod backlog;
mod checks;
mod cutoffs;
mod models;
mod mutations;
mod recording;
mod sim;

// Use the server's allocator: with the system one, a fifth of the test time goes to allocation.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
