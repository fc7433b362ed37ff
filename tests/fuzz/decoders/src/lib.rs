//! One fuzz target per decoder, and two for commands: run by this crate's tests on stable, and by
//! the harnesses under `../libfuzzer/` for any length of time.
//!
//! Invariant: a target panics only if the code under test panics or fails a round trip. Decoding
//! errors are expected.

mod archives;
mod documents;
mod dumps;
pub mod hostile;
mod link;
mod plain;
mod script;
mod shard;
mod stored;

pub use archives::{empty_archive, use_archive};
pub use script::{Script, put_part};

/// A fuzz target and its name.
pub type Target = (&'static str, fn(&[u8]));

/// Every fuzz target.
pub const TARGETS: &[Target] = &[
    ("codec_values", plain::codec_values),
    ("client_context", plain::client_context),
    ("text_context", plain::text_context),
    ("resp_requests", plain::resp_requests),
    ("resp_replies", plain::resp_replies),
    ("rdb_file", dumps::rdb_file),
    ("wire_stream", link::wire_stream),
    ("wire_message", link::wire_message),
    ("wire_news", link::wire_news),
    ("wire_archive", link::wire_archive),
    ("archive_objects", archives::archive_objects),
    ("merkle_walk", link::merkle_walk),
    ("replica_state", stored::replica_state),
    ("replica_records", stored::replica_records),
    ("replica_rows", stored::replica_rows),
    ("replica_peer", shard::replica_peer),
    ("cell_views", shard::cell_views),
    ("json_commands", documents::json_commands),
    ("json_cells", documents::json_cells),
    ("hostile_commands", hostile::commands),
    ("command_costs", hostile::costs::command_costs),
];

/// Runs a target by name.
///
/// # Panics
/// There is no such target, or it found a bug.
pub fn run(name: &str, input: &[u8]) {
    let found = TARGETS.iter().find(|(known, _)| *known == name);
    let (_, body) = found.unwrap_or_else(|| panic!("no body is called {name}"));
    body(input);
}
