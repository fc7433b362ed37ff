//! In-memory records of writes, for client-side caching, `WATCH`, conflict reports and orphans.

pub(crate) mod changed_keys;
pub(crate) mod conflicts;
pub(crate) mod orphans;
pub(crate) mod watches;
