//! One worker's durable rows and operation log, behind one small trait with two implementations.
//!
//! The store sees bytes: it knows nothing of replicas, data types or peers. A row is (shard, group,
//! column) -> value: a group holds all rows of one client key, its columns are ordered. An entry of
//! the operation log is (shard, actor, counter) -> record: it is the write-ahead log, and the
//! source from which peers are sent what they miss.
//!
//! Crash contract: rows are a function of the last checkpoint and of the log entries after it.
//! The owner of a shard writes entries first, then rows; after a crash it gets back the state
//! blob of the last checkpoint, the rows as of that checkpoint, and the entries after it in order,
//! and applies them again. A read error is an error, never "not found".
//!
//! A turn of an owner, and recovery after a restart:
//!
//! ```
//! use storage::{DurableStore, EntryId, FlushPolicy, Millis, Options, Row, SimDisk, Store};
//!
//! let disk = SimDisk::new(1);
//! let options = Options::default();
//! let row = Row { shard: 7, group: b"key", column: b"" };
//!
//! let (mut store, _) = DurableStore::open(disk.process(), disk.process(), options.clone())?;
//! store.admit()?;
//! store.append(7, EntryId { actor: 1, counter: 1 }, b"set key to value")?;
//! store.put(row, b"value")?;
//! let ticket = store.flush_ticket();
//! store.commit_turn(Millis(0))?;
//! assert!(store.flushed() >= ticket, "the reply may go");
//! drop(store);
//!
//! let (mut store, _) = DurableStore::open(disk.process(), disk.process(), options)?;
//! let mut entries = Vec::new();
//! while store.replay(&mut entries)? {}
//! assert_eq!(entries[0].record, b"set key to value");
//! store.put(row, b"value")?;
//! store.set_state(7, b"applied 1 of actor 1")?;
//! store.checkpoint()?;
//! store.close()?;
//! # Ok::<(), storage::StoreError>(())
//! ```

mod by_shard;
mod checksummed;
mod disk;
mod durable;
mod history;
mod identity;
mod log;
mod manifest;
#[cfg(feature = "memory-store")]
mod memory;
mod memtable;
mod options;
mod overlay;
mod proposals;
mod range_tombstones;
mod report;
mod splice;
mod store;
mod table;

pub use by_shard::ByShard;
pub use disk::{
    BackgroundTask, Crash, Disk, LockOutcome, ReadTask, RealDisk, SimDisk, SyncFault, SyncTask,
    give_back,
};
pub use durable::{DurableStore, PendingRead, ReadResult, Ticket, Usage, Work};
pub use history::{LogHistory, LogMark, Logged};
pub use log::{FlushResult, GroupCommit, PendingFlush};
#[cfg(feature = "memory-store")]
pub use memory::{Effort, MemoryStore};
pub use options::{FlushPolicy, Millis, Options};
pub use overlay::{Overlaid, Overlay};
pub use proposals::{EntryRange, Proposal, Undecided};
pub use report::{Affected, Cut, Damage, Report};
pub use splice::Splice;
pub use store::{
    Entry, EntryId, LogOrder, LogPosition, Opening, Pin, Pinned, Prefetched, Ranking, ReadId, Row,
    RowKey, ScanControl, Store, StoreError,
};
