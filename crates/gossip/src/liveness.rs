//! Failure detection: the table of peers, suspicion, local health, and rumours about it.
//!
//! Liveness is a local estimate. It guides routing and hints, and never changes membership.

mod health;
mod peers;
mod probes;
mod rumors;
mod suspicion;

pub(crate) use health::Health;
pub(crate) use peers::{Origin, Peers, Status};
pub(crate) use probes::{Probe, Relayed, Relays};
pub(crate) use rumors::Rumors;
pub(crate) use suspicion::{Suspicion, SuspicionTimes};

/// A node's liveness as seen from this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Liveness {
    /// Fewer than two increasing heartbeats were seen in this generation: treat it as down.
    Unknown,
    /// It answers.
    Alive,
    /// It missed a probe, and has time to refute the suspicion. Treat it as alive.
    Suspect,
    /// It did not refute in time, or no node could reach it.
    Down,
}
