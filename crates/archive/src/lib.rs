//! Backups: an archiver copies the nodes' checkpoints and logs into a bucket, and a player replays
//! them. Restores, verification and the feed of changes are uses of the player.
//!
//! ```text
//! nodes --> Archiver --> base/..., log/N --> Player --> a store, at any moment
//!              ^           |      |
//!              +- Keeper <-+      +--> Feed --> changes/N --> ChangeReader
//! ```
//!
//! Invariant: after each unit of the log, the archive holds the union of states that serving
//! replicas have had. Moments at which that may not be whole are listed as doubtful.
//!
//! No sockets, files or clocks are here: requests to nodes are values, and the bucket is a trait.

mod archiver;
mod bucket;
mod catalog;
mod error;
mod feed;
mod keeper;
mod mutation;
mod names;
mod objects;
mod player;
mod records;
mod retention;
mod series;
mod verify;

pub use archiver::{Archiver, Notice, Options};
pub use bucket::{Bucket, BucketError, Creation, Listed, MemoryBucket};
pub use catalog::Catalog;
pub use catalog::losses::Losses;
pub use catalog::spans::{Quality, Span};
pub use error::Error;
pub use feed::change::{Change, Happening};
pub use feed::reader::{ChangeReader, Position};
pub use feed::{Feed, read_all_data};
pub use keeper::{Findings, Keeper, survey};
#[cfg(feature = "mutation")]
pub use mutation::Mutation;
pub use names::LABELS;
pub use objects::{Archive, End, Random};
pub use player::{Goal, Played, Player};
pub use records::{Base, BaseState, Time};
pub use retention::sweep;
pub use verify::{Verified, verify};
