//! Starts real clusters and talks to them, for the process tests, the fault runs and the examples.
//! It also keeps the recorded seeds of the mutation tests.
//!
//! Nodes count from 1, as in their configurations. What cannot be started, stopped or awaited
//! panics; only a [`Client`] returns errors, since callers expect some. Processes end, and their
//! directories are deleted, when their cluster is dropped. Settings are left to the caller.

mod binary;
mod client;
mod clock;
mod cluster;
mod ports;
mod process;
mod race;
mod seeds;
mod up;

pub use binary::{binary, command};
pub use client::{Client, text, uninterrupted};
pub use clock::{TIMEOUT, now, poll, seconds, sleep, until};
pub use cluster::{Cluster, Member};
pub use ports::Addresses;
pub use race::record;
pub use seeds::{Mutant, check_recorded_seeds};
pub use up::Up;
