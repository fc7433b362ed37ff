//! Data derived from the cells. It is local: neither replicated nor part of the digest.

mod expiry;
pub(crate) mod key_metadata;
pub(crate) mod ranks;
pub(crate) mod scores;
pub(crate) mod totals;
