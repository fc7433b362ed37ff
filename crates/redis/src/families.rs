//! The families of commands, one file each: its rows, and how its arguments become calls.
//!
//! A command is added by one row and one function in its family's file.

mod acl;
mod bitfield;
mod bits;
mod blocking;
mod bloom;
mod bounded;
mod client;
mod cluster;
mod collection_scans;
mod combining;
mod command_info;
mod config;
mod connection;
pub(crate) mod copies;
mod debug;
mod documents;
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
mod monitoring;
mod objects;
pub(crate) mod pubsub;
pub(crate) mod scan_positions;
mod scripts;
mod sentinel;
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

use std::sync::LazyLock;

use crate::command::{Command, Group, HandlerIndex};
use crate::row::{Handler, Row};
use crate::table::Table;

/// The table of all commands, and their handlers.
static ALL: LazyLock<(Table, Vec<Handler>)> = LazyLock::new(|| {
    let mut handlers = Vec::new();
    let rows = FAMILIES.iter().flat_map(|(group, rows)| rows.iter().map(|row| (row, *group)));
    let commands = rows.map(|(row, group)| command_of(row, group, None, &mut handlers)).collect();
    (Table::new(commands), handlers)
});

/// The rows of all families, with their groups.
const FAMILIES: &[(Group, &[Row])] = &[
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
    (Group::Bitmap, bloom::COMMANDS),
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
    (Group::Json, documents::COMMANDS),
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
    (Group::Server, dumps::SERVER_COMMANDS),
    (Group::Server, keyspace::SERVER_COMMANDS),
    (Group::Server, objects::SERVER_COMMANDS),
    (Group::PubSub, pubsub::COMMANDS),
    (Group::Transactions, transactions::COMMANDS),
    (Group::Scripting, scripts::COMMANDS),
    (Group::Scripting, functions::COMMANDS),
    (Group::Cluster, cluster::COMMANDS),
    (Group::Cluster, sentinel::COMMANDS),
    (Group::Starling, starling::COMMANDS),
];

#[inline]
pub(crate) fn table() -> &'static Table {
    &ALL.0
}

/// Returns a command's handler, if it has one and takes `count` arguments.
#[inline]
pub(crate) fn handler(command: &Command, count: usize) -> Option<&'static Handler> {
    command.handler.filter(|_| command.takes(count)).map(|HandlerIndex(index)| &ALL.1[index])
}

/// Fills in the group and the container of a row and its subcommands, and takes their handlers.
fn command_of(
    row: &Row,
    group: Group,
    container: Option<&'static str>,
    handlers: &mut Vec<Handler>,
) -> Command {
    let Row { name, arity, flags, categories, keys, tips, since, summary, .. } = *row;
    let handler = row.handler.map(|_| HandlerIndex(handlers.len()));
    handlers.extend(row.handler);
    let inner = row.subcommands.iter().map(|one| command_of(one, group, Some(name), handlers));
    let subcommands = Vec::leak(inner.collect());
    Command {
        container,
        name,
        arity,
        group,
        flags,
        categories,
        keys,
        tips,
        since,
        summary,
        handler,
        subcommands,
    }
}
