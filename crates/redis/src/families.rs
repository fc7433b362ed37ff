//! The families of commands, one file each: its rows, and how its arguments become calls.
//!
//! A command is added by one row and one function in its family's file.

mod acl;
mod bitfield;
mod bits;
pub(crate) mod blocking;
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
pub(crate) mod tracking;
pub(crate) mod transaction_batches;
pub(crate) mod transactions;
mod wait;
pub(crate) mod zsets;

use crate::command::Command;

/// The rows of all families.
pub(crate) const FAMILIES: &[&[Command]] = &[
    strings::COMMANDS,
    keys::COMMANDS,
    keyspace::COMMANDS,
    copies::COMMANDS,
    dumps::COMMANDS,
    objects::COMMANDS,
    sort::COMMANDS,
    collection_scans::COMMANDS,
    sets::COMMANDS,
    set_algebra::COMMANDS,
    string_edits::COMMANDS,
    lcs::COMMANDS,
    bits::COMMANDS,
    bitfield::COMMANDS,
    hyperloglog::COMMANDS,
    lists::COMMANDS,
    lists::moves::COMMANDS,
    blocking::COMMANDS,
    geo::COMMANDS,
    geo::search::COMMANDS,
    zsets::COMMANDS,
    zsets::ranges::COMMANDS,
    zsets::pops::COMMANDS,
    zsets::algebra::COMMANDS,
    hashes::COMMANDS,
    field_expiry::COMMANDS,
    streams::COMMANDS,
    streams::reading::COMMANDS,
    streams::groups::COMMANDS,
    streams::info::COMMANDS,
    connection::COMMANDS,
    acl::COMMANDS,
    client::COMMANDS,
    pubsub::COMMANDS,
    command_info::COMMANDS,
    transactions::COMMANDS,
    server::COMMANDS,
    config::COMMANDS,
    monitoring::COMMANDS,
    debug::COMMANDS,
    scripts::COMMANDS,
    functions::COMMANDS,
    wait::COMMANDS,
    cluster::COMMANDS,
    starling::COMMANDS,
];
