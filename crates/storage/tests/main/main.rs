//! Both stores through their public interface: model tests, crashes and corruption.

#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

mod budget;
mod checkpoints;
mod conformance;
mod crash;
mod damage;
mod disk_full;
mod flushing;
mod history;
mod identity;
mod kill;
mod large;
mod marks;
mod parts;
mod preallocation;
mod proposals;
mod workload;

// Use the server's allocator: with the system one, a fifth of the test time goes to allocation.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
