//! Calls and their outcomes as bytes, for forwarding.

pub(crate) mod batch_format;
pub(crate) mod call_format;
pub(crate) mod outcome_format;
mod shard_format;
