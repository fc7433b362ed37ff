//! Detecting and repairing lost or corrupt rows.

pub(crate) mod diff;
mod force_accept;
pub(crate) mod scrub;
