//! Why a host stops.

use std::io;

use node::SettingsRefused;
use replica::ReplicaError;
use storage::StoreError;
use thiserror::Error;

/// Why a host has stopped. None of the output that it held was sent.
#[derive(Debug, Error)]
pub enum HostError {
    /// The store failed: unacknowledged writes may be lost.
    #[error("the store failed, so the node stopped: {0}")]
    Store(StoreError),
    /// A logged operation could not be applied. The next start applies it from the log.
    #[error("the disk failed while a write to shard {0} was applied, so the node stopped")]
    Shard(u16),
    /// The states of the shards were not saved; acknowledged writes are in the log.
    #[error("the states of the shards were not saved, so the node stopped: {0}")]
    Save(ReplicaError),
    /// The node's settings contradict those of its peers.
    #[error(transparent)]
    Settings(#[from] SettingsRefused),
    /// A new incarnation was not saved. Nothing was minted in it.
    #[error(transparent)]
    Incarnation(io::Error),
}

// With `#[from]` the cause would be a source too, and be printed twice.
impl From<StoreError> for HostError {
    fn from(cause: StoreError) -> Self {
        Self::Store(cause)
    }
}

impl From<ReplicaError> for HostError {
    fn from(cause: ReplicaError) -> Self {
        Self::Save(cause)
    }
}
