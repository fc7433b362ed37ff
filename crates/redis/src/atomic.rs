//! The executor of commands that make several calls, of transactions and of scripts.
//!
//! ```text
//!  the client's node                            the node that has the keys
//!  units, transaction, script_forwarding  --->  execution: command, running_script
//!                                        format
//! ```
//!
//! Each travels as one call, at every level, and runs without another command in between, as in a
//! single Redis. Where one node is primary of all shards, it may use any keys; otherwise those of
//! one shard. Where the keyspace accepts that, a transaction is one execution for each of its
//! shards; elsewhere [`crossing`] refuses it.

pub(crate) mod catalog;
mod command;
pub(crate) mod crossing;
pub(crate) mod execution;
mod format;
pub(crate) mod loading;
pub(crate) mod named_keys;
pub(crate) mod running_script;
pub(crate) mod script_forwarding;
mod script_lookup;
pub(crate) mod script_store;
pub(crate) mod scripts;
mod starting;
pub(crate) mod transaction;
pub(crate) mod units;
pub(crate) mod world;
