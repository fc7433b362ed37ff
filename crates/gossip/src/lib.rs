//! Node metadata and failure detection, spread by gossip without a leader.
//!
//! Two halves share one set of messages. *Reconciliation* (Scuttlebutt: van Renesse et al., 2008)
//! spreads a small map per node that only this node may write. *Failure detection* (SWIM: Das et
//! al., 2002, with Lifeguard: Dadgar et al., 2018) probes, suspects, and lets the accused refute.
//!
//! [`Gossip`] is a machine without a clock, a socket or a thread: [`Gossip::handle`] takes an
//! event and pushes each [`Output`] onto a list; [`Gossip::next_deadline`] says when it wants to be
//! woken. The same seed and the same events give the same outputs.
//!
//! Invariants: only a node writes its own map; one generation per node, the newest, is kept; a
//! removed node is never added again; a node without heartbeats is not alive; liveness never
//! changes membership; every table, queue and message is bounded.
//!
//! Left to others: addresses, framing, what the values mean, and membership itself.

mod config;
mod event;
mod format;
mod ids;
mod liveness;
mod machine;
mod message;
mod store;
mod timers;

pub use config::{Config, ConfigError, MESSAGE_BYTES_HARD_MAX};
pub use event::{Event, Output};
pub use ids::{
    ClusterHash, Generation, Heartbeat, Identity, Incarnation, Millis, ProbeId, StateHash, Version,
};
pub use liveness::Liveness;
pub use machine::Gossip;
pub use message::{
    ACCUSER_COUNT_MAX, Body, Claim, Delta, Digest, Entry, Key, Message, Page, Rumor, Value,
};
pub use store::WriteError;
