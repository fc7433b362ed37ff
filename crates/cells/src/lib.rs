//! The dotted cell, the one function that changes it, and the data types as views over it.
//!
//! All data is cells: (keyspace, key, column) -> live versions, each named by a dot. [`apply()`] is
//! the only way an operation changes a cell; it is idempotent and commutative, so delivery may be
//! late, repeated and out of order. The data types read cells and return [`Change`]s; they do not
//! depend on nodes, networks or disks.

mod address;
mod apply;
mod cell;
mod change;
mod concat;
mod digest;
mod families;
mod op;
mod op_list;
pub mod types;

pub use address::{CellAddress, Family, KeyAddress, Keyspace};
pub use apply::{Effect, Facts, apply};
pub use cell::{Cell, Version};
pub use change::{Change, ReadCells, ReadControl};
pub use digest::{CellHash, content_digest, element_digest, version_digest};
pub use families::Families;
pub use op::{Body, Insert, Op, OwnedBody, OwnedCellAddress, OwnedOp};
pub use op_list::{OpIter, OpList, OpRun};
pub use types::{Draft, TypeError};
