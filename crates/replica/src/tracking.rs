//! In-memory records of writes, for client-side caching, `WATCH` and conflict reports.

pub(crate) mod changed_keys;
pub(crate) mod conflicts;
pub(crate) mod watches;
