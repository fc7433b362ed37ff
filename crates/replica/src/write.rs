//! The write path: minting and applying operations, clears, and dropping expired versions.

pub(crate) mod apply;
mod bulk_clear;
pub(crate) mod clear;
pub(crate) mod edit;
mod elements;
mod expiry_horizon;
pub(crate) mod long_values;
pub(crate) mod mint;
pub(crate) mod overwrite;
pub(crate) mod pending_clears;
pub(crate) mod proposals;
pub(crate) mod rewind;
pub(crate) mod trial;
