//! Histories of Redis calls, and a search for an order in which one server could have run them.
//!
//! The simulator and the tests on real processes draw the same [`Job`]s, record the same
//! [`History`], and have it judged by the same search. This crate knows commands and replies, and
//! nothing of nodes: what a fault excuses is part of the history.
//!
//! ```text
//! jobs -> history: commands, replies, times -> steps on keys -> search, against the model
//! ```

mod history;
mod jobs;
mod model;
mod search;
mod steps;

pub use history::{Call, History, OpenCalls, Verdict, words};
pub use jobs::{Job, Jobs, RELEASE, SWAP, Slots, TRANSFER};
