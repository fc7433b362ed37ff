//! Data derived from the cells. It is local: neither replicated nor part of the digest.

pub(crate) mod conflicts;
pub(crate) mod expired;
pub(crate) mod expiry;
pub(crate) mod field_ends;
pub(crate) mod gaps;
mod holders;
pub(crate) mod key_metadata;
pub(crate) mod ranks;
mod rebuild;
pub(crate) mod scores;
pub(crate) mod totals;

#[cfg(test)]
mod tests;
