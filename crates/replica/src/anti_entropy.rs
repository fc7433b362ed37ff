//! Anti-entropy: comparing clocks and hash trees, and exchanging missing operations.

pub(crate) mod clock_cutoff;
pub(crate) mod exchange;
pub(crate) mod key_exchange;
mod log_order;
pub(crate) mod log_truncation;
pub(crate) mod overwrites;
pub(crate) mod tree_resize;
mod tree_walk;
