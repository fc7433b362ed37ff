//! Writes values in their plain layouts, and dump files piece by piece.

use std::fmt;

use crate::file::Key;
use crate::packed::Listpack;
use crate::payload::Payload;
use crate::stream::{Entry, Group, SAME_NAMES, StreamState, halves};
use crate::value::{JSON_ID, MODULE_END, MODULE_STRING, Value};
use crate::{CRC, Checksum, Dialect, kind, opcode};

/// How many entries a listpack of a stream has, but for the last.
const NODE_ENTRIES_COUNT: usize = 100;

/// How a value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "they are the types of Redis")]
pub enum Layout {
    String,
    List,
    Set,
    Zset,
    Hash,
    /// Redis 7.4 and Valkey 9 each have their own, and earlier releases none.
    ExpiringHash(Dialect),
    Stream,
    /// Each entry has its own listpack, so a writer holds no more than one entry.
    StreamOfLongEntries,
    Json,
}

impl Layout {
    /// Chooses the layout of a whole value. Without a dialect, fields lose their expiries.
    ///
    /// # Panics
    /// The value is foreign.
    #[must_use]
    pub fn of(value: &Value, dialect: Option<Dialect>) -> Self {
        match value {
            Value::String(_) => Self::String,
            Value::List(_) => Self::List,
            Value::Set(_) => Self::Set,
            Value::Zset(_) => Self::Zset,
            Value::Hash(fields) => dialect
                .filter(|_| fields.iter().any(|field| field.expiry.is_some()))
                .map_or(Self::Hash, Self::ExpiringHash),
            Value::Stream(_) => Self::Stream,
            Value::Json(_) => Self::Json,
            Value::Foreign(name) => unreachable!("the bytes of a {name} are not kept"),
        }
    }

    /// The entries of a stream's listpack. All parts of a stream but its last have a multiple.
    #[must_use]
    pub const fn node_entries_count(self) -> usize {
        if matches!(self, Self::StreamOfLongEntries) { 1 } else { NODE_ENTRIES_COUNT }
    }

    pub(crate) const fn kind(self) -> u8 {
        match self {
            Self::String => kind::STRING,
            Self::List => kind::LIST,
            Self::Set => kind::SET,
            Self::Zset => kind::ZSET,
            Self::Hash => kind::HASH,
            Self::ExpiringHash(Dialect::Redis) => kind::EXPIRING_HASH,
            Self::ExpiringHash(Dialect::Valkey) => kind::EXPIRING_HASH_1,
            Self::Stream | Self::StreamOfLongEntries => kind::STREAM_2,
            Self::Json => kind::MODULE,
        }
    }

    /// The version of Redis 7.0, or of the first release that has the layout.
    pub(crate) const fn version(self) -> u16 {
        match self {
            Self::ExpiringHash(Dialect::Redis) => 12,
            Self::ExpiringHash(Dialect::Valkey) => Dialect::VALKEY_VERSION_MIN,
            _ => 10,
        }
    }
}

/// Writes a dump file. The caller takes its bytes as they come.
pub struct FileWriter {
    out: Vec<u8>,
    checksum: Checksum,
    database: Option<u64>,
}

impl fmt::Debug for FileWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileWriter").finish_non_exhaustive()
    }
}

impl FileWriter {
    /// Begins a file. One for Redis has the version of 7.0, whatever follows: every later release
    /// loads it, and one that lacks a layout stops at the first such key.
    #[must_use]
    pub fn new(dialect: Dialect) -> Self {
        let header = match dialect {
            Dialect::Redis => b"REDIS0010",
            Dialect::Valkey => b"VALKEY080",
        };
        Self { out: header.to_vec(), checksum: CRC.digest(), database: None }
    }

    /// Writes a library of functions.
    pub fn library(&mut self, source: &[u8]) {
        self.out.push(opcode::LIBRARY);
        put_string(&mut self.out, source);
    }

    /// Writes a key with its whole value.
    pub fn key(&mut self, key: &Key, layout: Layout, value: &Value) {
        self.name(key, layout.kind());
        put_value(&mut self.out, layout, value);
    }

    /// Writes a key with the value of a payload, which must have the file's dialect.
    pub fn dumped_key(&mut self, key: &Key, payload: Payload<'_>) {
        if let Some((kind, value)) = payload.body.split_first() {
            self.name(key, *kind);
            self.out.extend_from_slice(value);
        }
    }

    /// Begins a value whose parts must have a [`Value::length`] of exactly `count` together.
    pub fn begin(&mut self, key: &Key, layout: Layout, count: usize) {
        self.name(key, layout.kind());
        put_head(&mut self.out, layout, count);
    }

    /// Writes the next elements. Of a stream, each part but the last has a multiple of 100 entries.
    pub fn part(&mut self, layout: Layout, part: &Value) {
        put_part(&mut self.out, layout, part);
    }

    /// Takes the bytes that were written since the last call.
    pub fn take(&mut self) -> Vec<u8> {
        self.checksum.update(&self.out);
        std::mem::take(&mut self.out)
    }

    /// Ends the file, and returns its last bytes.
    #[must_use]
    pub fn finish(mut self) -> Vec<u8> {
        self.out.push(opcode::END);
        [self.take(), self.checksum.finalize().to_le_bytes().to_vec()].concat()
    }

    fn name(&mut self, Key { database, name, expiry }: &Key, kind: u8) {
        if self.database.replace(*database) != Some(*database) {
            self.out.push(opcode::DATABASE);
            put_length(&mut self.out, *database);
        }
        if let Some(expiry) = expiry {
            self.out.push(opcode::EXPIRY_MS);
            self.out.extend_from_slice(&expiry.to_le_bytes());
        }
        self.out.push(kind);
        put_string(&mut self.out, name);
    }
}

pub(crate) fn put_value(out: &mut Vec<u8>, layout: Layout, value: &Value) {
    put_head(out, layout, value.length());
    put_part(out, layout, value);
}

fn put_head(out: &mut Vec<u8>, layout: Layout, count: usize) {
    if layout == Layout::ExpiringHash(Dialect::Redis) {
        // Expiries count from here, as 1. So they are stored as they are.
        out.extend_from_slice(&1_u64.to_le_bytes());
    }
    match layout {
        Layout::Stream | Layout::StreamOfLongEntries => {
            put_count(out, count.div_ceil(layout.node_entries_count()));
        }
        Layout::Json => put_length(out, JSON_ID),
        _ => put_count(out, count),
    }
}

fn put_part(out: &mut Vec<u8>, layout: Layout, part: &Value) {
    match part {
        Value::String(bytes) => out.extend_from_slice(bytes),
        Value::List(all) | Value::Set(all) => all.iter().for_each(|one| put_string(out, one)),
        Value::Zset(scored) => {
            for (member, score) in scored {
                put_string(out, member);
                out.extend_from_slice(&score.to_le_bytes());
            }
        }
        Value::Hash(fields) => {
            for field in fields {
                if layout == Layout::ExpiringHash(Dialect::Redis) {
                    put_length(out, field.expiry.map_or(0, |expiry| expiry.max(1)));
                }
                put_string(out, &field.name);
                put_string(out, &field.value);
                if layout == Layout::ExpiringHash(Dialect::Valkey) {
                    out.extend_from_slice(&field.expiry.unwrap_or(u64::MAX).to_le_bytes());
                }
            }
        }
        Value::Stream(stream) => {
            let nodes = stream.entries.chunks(layout.node_entries_count());
            nodes.for_each(|entries| put_node(out, entries));
            stream.state.iter().for_each(|state| put_state(out, state));
        }
        Value::Json(text) => {
            put_length(out, MODULE_STRING);
            put_string(out, text);
            put_length(out, MODULE_END);
        }
        Value::Foreign(_) => unreachable!("it has no layout"),
    }
}

fn put_node(out: &mut Vec<u8>, entries: &[Entry]) {
    let (first, mut node) = (&entries[0], Listpack::new());
    let names = || first.fields.iter().step_by(2);
    for count in [entries.len(), 0, names().len()] {
        node.count(count);
    }
    names().for_each(|name| node.string(name));
    node.count(0);
    for Entry { id, fields } in entries {
        let has_same_names = fields.iter().step_by(2).eq(names());
        node.integer(if has_same_names { SAME_NAMES } else { 0 });
        for (half, base) in halves(*id).into_iter().zip(halves(first.id)) {
            node.integer(half.wrapping_sub(base).cast_signed());
        }
        if has_same_names {
            fields.iter().skip(1).step_by(2).for_each(|value| node.string(value));
            node.count(3 + fields.len() / 2);
        } else {
            node.count(fields.len() / 2);
            fields.iter().for_each(|field| node.string(field));
            node.count(4 + fields.len());
        }
    }
    put_string(out, &first.id.to_be_bytes());
    put_string(out, &node.finish());
}

fn put_state(out: &mut Vec<u8>, state: &StreamState) {
    put_length(out, state.length);
    [state.last, state.first, state.max_deleted].into_iter().for_each(|id| put_id(out, id));
    put_length(out, state.added_count);
    put_count(out, state.groups.len());
    for Group { name, last, read_count, consumers } in &state.groups {
        put_string(out, name);
        put_id(out, *last);
        put_length(out, read_count.unwrap_or(u64::MAX));
        let mut all: Vec<_> = consumers.iter().flat_map(|consumer| &consumer.pending).collect();
        all.sort_unstable();
        put_count(out, all.len());
        for pending in all {
            out.extend_from_slice(&pending.id.to_be_bytes());
            out.extend_from_slice(&pending.delivered.to_le_bytes());
            put_length(out, pending.count);
        }
        put_count(out, consumers.len());
        for consumer in consumers {
            put_string(out, &consumer.name);
            out.extend_from_slice(&consumer.seen.to_le_bytes());
            put_count(out, consumer.pending.len());
            consumer.pending.iter().for_each(|one| out.extend_from_slice(&one.id.to_be_bytes()));
        }
    }
}

fn put_id(out: &mut Vec<u8>, id: u128) {
    halves(id).into_iter().for_each(|half| put_length(out, half));
}

pub(crate) fn put_string(out: &mut Vec<u8>, bytes: &[u8]) {
    put_count(out, bytes.len());
    out.extend_from_slice(bytes);
}

fn put_count(out: &mut Vec<u8>, count: usize) {
    put_length(out, count as u64);
}

fn put_length(out: &mut Vec<u8>, length: u64) {
    let bytes = length.to_be_bytes();
    let (marker, rest) = match length {
        ..0x40 => (bytes[7], &bytes[8..]),
        0x40..0x4000 => (0x40 | bytes[6], &bytes[7..]),
        0x4000..=0xffff_ffff => (0x80, &bytes[4..]),
        _ => (0x81, &bytes[..]),
    };
    out.push(marker);
    out.extend_from_slice(rest);
}
