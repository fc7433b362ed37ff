//! In-memory records of calls, for client-side caching, eviction, `WATCH`, conflicts and races.

pub(crate) mod changed_keys;
pub(crate) mod conflicts;
pub(crate) mod logouts;
pub(crate) mod races;
pub(crate) mod uses;
pub(crate) mod watches;
