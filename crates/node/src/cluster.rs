//! Membership and placement: which nodes there are, which shards they own, and how shards move.
//!
//! All components read this state, so it is kept in the [`Context`](crate::context::Context).

pub(crate) mod absences;
pub(crate) mod bootstrap;
pub(crate) mod changes;
pub(crate) mod clock_sync;
pub(crate) mod contacts;
pub(crate) mod datacenters;
pub(crate) mod fitness;
pub(crate) mod gossiping;
pub(crate) mod homes;
pub(crate) mod incarnations;
pub(crate) mod levels;
pub(crate) mod liveness;
pub(crate) mod membership;
pub(crate) mod notice;
pub(crate) mod peer;
pub(crate) mod progress;
pub(crate) mod ranks;
pub(crate) mod restoring;
pub(crate) mod retired;
pub(crate) mod roster;
pub(crate) mod settings;
pub(crate) mod shard_reports;
pub(crate) mod superseded;
pub(crate) mod topology;
pub(crate) mod transfers;
pub(crate) mod views;
