//! Ordered maps and sets in sorted vectors. They behave like `BTreeMap` and `BTreeSet`.
//!
//! The compiler generates a whole B-tree for each pair of key and value types, and a whole sort for
//! each place that collects into one. A node has hundreds of those, most with a handful of entries.
//! The types here need a fraction of that code.
//!
//! Inserting or removing one key moves all that follow it. So use them where the cluster or the
//! program bounds the keys, as with nodes, shards and fixed names, or where they are collected at
//! once. Whatever grows key by key with the load or the data belongs in a B-tree.

mod map;
#[cfg(feature = "serde")]
mod serializing;
mod set;
mod sort;
#[cfg(test)]
mod tests;

pub use map::{Entry, OccupiedEntry, VacantEntry, VecMap};
pub use set::VecSet;
pub use sort::CompactSort;
