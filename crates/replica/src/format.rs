//! What a replica keeps in its store: rows of cells, records of operations, the state blob.
//!
//! `docs/formats/store.md` shows the byte layouts. Each format starts with or is governed by a
//! version. Decoders never panic.

pub(crate) mod layout;
pub(crate) mod page;
mod record;
mod row;
mod state;

pub(crate) use record::{decode_record, encode_record, record_cell};
pub(crate) use row::{
    decode_cell, encode_around, encode_cell, encode_only, has_live_version, only_version,
};
pub(crate) use state::{Saved, Sums};

pub(crate) use causality::format::{
    COUNTER_MAX, ITEMS_MAX, put_clock, put_dot, read_clock, read_dot,
};
