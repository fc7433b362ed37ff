//! The families of commands, one file each: its rows, and how its arguments become calls.
//!
//! A command is added by one row and one function in its family's file.

mod acl;
mod bitfield;
mod bits;
pub(crate) mod blocking;
mod bounded;
mod client;
mod cluster;
mod collection_scans;
mod command_info;
mod config;
mod connection;
mod copies;
mod debug;
mod dumps;
mod field_expiry;
mod functions;
mod geo;
mod hashes;
mod hyperloglog;
mod keys;
mod keyspace;
mod lcs;
mod lists;
mod matching;
pub(crate) mod monitoring;
mod objects;
pub(crate) mod pubsub;
mod scan_positions;
mod scripts;
mod server;
pub(crate) mod set_algebra;
mod sets;
mod sort;
mod starling;
mod streams;
mod string_edits;
mod strings;
mod texts;
pub(crate) mod tracking;
pub(crate) mod transactions;
mod wait;
pub(crate) mod zsets;

use crate::command::{Command, Group};

/// The rows of all families, with their groups.
pub(crate) const FAMILIES: &[(Group, &[Command])] = &[
    (Group::String, strings::COMMANDS),
    (Group::String, string_edits::COMMANDS),
    (Group::String, lcs::COMMANDS),
    (Group::Generic, keys::COMMANDS),
    (Group::Generic, keyspace::COMMANDS),
    (Group::Generic, copies::COMMANDS),
    (Group::Generic, dumps::COMMANDS),
    (Group::Generic, objects::COMMANDS),
    (Group::Generic, sort::COMMANDS),
    (Group::Generic, wait::COMMANDS),
    (Group::Set, sets::COMMANDS),
    (Group::Set, set_algebra::COMMANDS),
    (Group::Bitmap, bits::COMMANDS),
    (Group::Bitmap, bitfield::COMMANDS),
    (Group::HyperLogLog, hyperloglog::COMMANDS),
    (Group::List, lists::COMMANDS),
    (Group::List, lists::moves::COMMANDS),
    (Group::List, blocking::LIST_COMMANDS),
    (Group::Geo, geo::COMMANDS),
    (Group::Geo, geo::search::COMMANDS),
    (Group::SortedSet, zsets::COMMANDS),
    (Group::SortedSet, zsets::ranges::COMMANDS),
    (Group::SortedSet, zsets::pops::COMMANDS),
    (Group::SortedSet, zsets::algebra::COMMANDS),
    (Group::SortedSet, blocking::ZSET_COMMANDS),
    (Group::Hash, hashes::COMMANDS),
    (Group::Hash, field_expiry::COMMANDS),
    (Group::Stream, streams::COMMANDS),
    (Group::Stream, streams::reading::COMMANDS),
    (Group::Stream, streams::groups::COMMANDS),
    (Group::Stream, streams::info::COMMANDS),
    (Group::Text, texts::COMMANDS),
    (Group::Bounded, bounded::COMMANDS),
    (Group::Connection, connection::COMMANDS),
    (Group::Connection, client::COMMANDS),
    (Group::Server, acl::COMMANDS),
    (Group::Server, command_info::COMMANDS),
    (Group::Server, server::COMMANDS),
    (Group::Server, config::COMMANDS),
    (Group::Server, monitoring::COMMANDS),
    (Group::Server, debug::COMMANDS),
    (Group::Server, keyspace::SERVER_COMMANDS),
    (Group::Server, objects::SERVER_COMMANDS),
    (Group::PubSub, pubsub::COMMANDS),
    (Group::Transactions, transactions::COMMANDS),
    (Group::Scripting, scripts::COMMANDS),
    (Group::Scripting, functions::COMMANDS),
    (Group::Cluster, cluster::COMMANDS),
    (Group::Starling, starling::COMMANDS),
];
