//! Failure detection: the table of peers, suspicion, local health, and rumours about it.
//!
//! All of it is opinion. It guides routing and hints, and never decides membership.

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

/// How a node seems to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Liveness {
    /// Never heard in this generation, or only once: treat it as down.
    Unknown,
    /// It answers.
    Alive,
    /// It missed a probe, and has time to refute the suspicion. Treat it as alive.
    Suspect,
    /// It did not refute in time, or no node could reach it.
    Down,
}
