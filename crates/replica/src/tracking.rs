//! In-memory records of writes, for client-side caching, `WATCH`, conflicts and races.

pub(crate) mod changed_keys;
pub(crate) mod conflicts;
pub(crate) mod logouts;
pub(crate) mod races;
pub(crate) mod watches;
