//! The JSON documents of requests and responses, as types.
//!
//! The schemas of the OpenAPI document are derived from these types by a test, so comments on types
//! and members are written for clients.

#![expect(missing_docs, reason = "a comment becomes a description, which not every member needs")]

pub mod backups;
pub mod changes;
pub mod cluster;
pub mod conflicts;
pub mod data;
pub mod events;
pub mod members;
pub mod node;
pub mod operators;
pub(crate) mod problems;
pub(crate) mod requests;
pub(crate) mod strict;
pub mod values;

#[cfg(test)]
mod tests;
