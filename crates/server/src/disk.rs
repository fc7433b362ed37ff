//! The data directory: the node's identity, its store, its saved time, and free space.

pub(crate) mod identity;
pub(crate) mod saved_time;
pub(crate) mod space;
pub(crate) mod store;
