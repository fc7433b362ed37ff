//! One shard replica: apply, log, exchange, snapshot sync, verification, sealing.
//!
//! A deterministic machine over an abstract store: no clock, randomness, thread or IO inside. Only
//! five paths change replicated state, and all go through one module (`edit`, with a fast path in
//! `overwrite`): [`Replica::apply`], a whole-key clear, the expiry horizon, the publication of a
//! snapshot from a verified source, and the reinstatement of a version that was lost here. A
//! version is never removed for being absent elsewhere, except in that publication.
//!
//! It leaves to others: finding the other replicas, when to talk to them, and levels.

mod applying;
mod changes;
mod clearing;
mod clears;
mod comparing;
mod conflicts;
mod edit;
mod error;
mod exchange;
mod expiring;
mod expiry_index;
mod format;
mod growing;
mod hash;
mod head;
mod inspect;
mod keyed;
mod keys;
mod minting;
mod mutation;
mod overwrite;
mod point_operations;
mod prefetch;
mod ranks;
mod reading;
mod recent;
mod renaming;
mod replica;
mod rows;
mod sampling;
mod scores;
mod sealing;
mod snapshot;
mod snapshot_receiver;
mod snapshot_source;
mod stability;
mod state;
mod totals;
mod trusting;
mod verifying;
mod walking;
mod watches;

pub use applying::Applied;
pub use clears::Clear;
pub use comparing::Differences;
pub use conflicts::{Conflict, Conflicts};
pub use error::ReplicaError;
pub use exchange::{SealedDetail, Taken};
pub use hash::clock_hash;
pub use keys::{Leftover, Leftovers};
#[cfg(feature = "mutation")]
pub use mutation::{Mutation, garble, lose_version};
pub use point_operations::Overwritten;
pub use prefetch::{Ahead, ENTRIES_AHEAD, prefetch, prefetch_entries};
pub use reading::{LastGroup, Reader};
pub use recent::CUT_GRID_MS;
pub use renaming::Renamed;
pub use replica::{Condition, Replica, Settings};
pub use sealing::{Ballot, Freeze, RoundStep, SealingRound};
pub use snapshot_receiver::{EVERY_KEY, StateTaking};
pub use verifying::Scrubbed;
