//! The read path: the view for data types, key scans, sampling and prefetching.

pub(crate) mod budget;
pub(crate) mod inspect;
pub(crate) mod key_scan;
pub(crate) mod prefetch;
pub(crate) mod reader;
mod sampling;
pub(crate) mod sizes;
