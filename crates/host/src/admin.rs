//! Status, diagnosis and membership changes for operators, shared by the Redis and HTTP ports.

pub(crate) mod backups;
mod conflicts;
mod convergence;
mod failover;
mod homes;
pub(crate) mod members;
pub(crate) mod peer_queries;
mod prediction;
pub(crate) mod query;
mod settings;
pub(crate) mod status;
mod synced;
pub(crate) mod trace;
mod traffic;
pub(crate) mod users;
pub(crate) mod wait_converged;
