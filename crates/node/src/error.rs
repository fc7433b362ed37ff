//! Why a node did not start.

use replica::ReplicaError;
use storage::StoreError;
use thiserror::Error;

/// Why a node did not start. Nothing was written.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The configuration contradicts itself.
    #[error("{0}")]
    Config(String),
    /// A shard could not be opened from what the store holds.
    #[error("shard {shard} cannot be opened: {source}")]
    Shard {
        /// The shard's number.
        shard: u16,
        /// The replica's error.
        source: ReplicaError,
    },
    /// The log since the last checkpoint could not be read.
    #[error("{0}")]
    Log(#[from] StoreError),
}
