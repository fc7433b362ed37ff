//! In-memory records of writes, for client-side caching, `WATCH`, conflicts, races and orphans.

pub(crate) mod changed_keys;
pub(crate) mod conflicts;
pub(crate) mod orphans;
pub(crate) mod races;
pub(crate) mod watches;
