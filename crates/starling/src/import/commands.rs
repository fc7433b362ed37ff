//! The commands that write a value of a dump. Those of a key can be repeated from its first on.

use rdb::{Entry, Field, Key, Stream, StreamState, Value, hyperloglog};

use super::target::Batch;

/// A longer string does not fit a request, and can only be a bitmap.
const STRING_SIZE_MAX: usize = 63 << 20;
const CHUNK_SIZE: usize = 1 << 20;
/// So much of a JSON document has fewer values than one command may write.
const DOCUMENT_PART_SIZE: usize = 128 << 10;

/// Dates up to the year 2109 are postponed, to the last ones that a field's expiry can have.
const POSTPONED_BELOW: u64 = 1 << 42;
const POSTPONEMENT: u64 = 15 * POSTPONED_BELOW;

/// How expiries are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expiries {
    Exact,
    /// By centuries, while a server is followed. Its own deletions then expire keys. Otherwise any
    /// lag would lose a key whose time to live was renewed at the last moment.
    Postponed,
}

impl Expiries {
    pub(super) const fn of(self, date: u64) -> u64 {
        match self {
            Self::Postponed if date < POSTPONED_BELOW => date + POSTPONEMENT,
            _ => date,
        }
    }

    /// Returns the true date of an expiry, if it was postponed.
    pub(super) fn before(date: u64) -> Option<u64> {
        date.checked_sub(POSTPONEMENT).filter(|date| *date < POSTPONED_BELOW)
    }

    /// Changes the expiries of a value's fields.
    pub(super) fn apply(self, value: &mut Value) {
        if let Value::Hash(fields) = value {
            fields.iter_mut().for_each(|field| field.expiry = field.expiry.map(|it| self.of(it)));
        }
    }
}

/// Replaces a key with a whole value, or with the first part of one and no expiry.
pub(super) fn replace(batch: &mut Batch, name: &[u8], value: &Value, expiry: Option<u64>) {
    let date = expiry.map(|date| date.to_string());
    match (value, &date) {
        (Value::String(bytes), _) if bytes.len() > STRING_SIZE_MAX => {
            batch.push(&[b"DEL", name]);
            batch.push(&[b"SETBIT", name, b"0", b"0"]);
            for (index, chunk) in bytes.chunks(CHUNK_SIZE).enumerate() {
                batch.push(&[
                    b"SETRANGE",
                    name,
                    (index * CHUNK_SIZE).to_string().as_bytes(),
                    chunk,
                ]);
            }
            expiry.into_iter().for_each(|date| expire(batch, name, date));
        }
        (Value::Json(text), _)
            if !fits_one_command(name, text)
                && let Ok(tree) = json::Tree::parse(text, usize::MAX) =>
        {
            batch.push(&[b"DEL", name]);
            batch.push(&[b"JSON.SET", name, b"$", &first_part(tree.root())]);
            fill_container(batch, name, b"$", tree.root());
            expiry.into_iter().for_each(|date| expire(batch, name, date));
        }
        (Value::String(bytes), None) if !is_sketch(bytes) => batch.push(&[b"SET", name, bytes]),
        (Value::String(bytes), Some(date)) if !is_sketch(bytes) => {
            batch.push(&[b"SET", name, bytes, b"PXAT", date.as_bytes()]);
        }
        _ => {
            let (date, payload) = (date.as_deref().unwrap_or("0"), rdb::payload(value));
            batch.push(&[b"RESTORE", name, date.as_bytes(), &payload, b"REPLACE", b"ABSTTL"]);
        }
    }
}

/// Whether a document can be written at once, so that nobody reads a part of it.
fn fits_one_command(name: &[u8], text: &[u8]) -> bool {
    let count_max = json::Rules::USUAL.values_count_max.min(api::copies_max(name.len()) / 2);
    text.len() <= count_max
        || text.len() <= STRING_SIZE_MAX && json::Tree::parse(text, count_max).is_ok()
}

/// The text of a value of a document. A large container is left empty.
fn first_part(value: json::Node<'_>) -> Vec<u8> {
    match value.kind() {
        json::Kind::Object if value.size() > DOCUMENT_PART_SIZE => b"{}".into(),
        json::Kind::Array if value.size() > DOCUMENT_PART_SIZE => b"[]".into(),
        _ => value.text(),
    }
}

/// Writes what [`first_part`] has left out.
fn fill_container(batch: &mut Batch, name: &[u8], path: &[u8], value: json::Node<'_>) {
    if value.size() <= DOCUMENT_PART_SIZE {
        return;
    }
    let is_array = value.kind() == json::Kind::Array;
    let path_of = |index: usize, child: json::Node<'_>| {
        let index = index.to_string();
        [path, b"[", if is_array { index.as_bytes() } else { child.name() }, b"]"].concat()
    };
    let mut children = value.children().enumerate().peekable();
    while children.peek().is_some() {
        let mut part = Vec::new();
        let mut size = 0;
        while let Some((index, child)) = children.next_if(|_| size < DOCUMENT_PART_SIZE) {
            part.push((index, child, first_part(child)));
            // Each child is written with a copy of its key, and may be a call of its own.
            size += 128 + name.len() + path.len() + child.name().len() + child.size();
        }
        let mut words = Vec::new();
        if is_array {
            words.extend([b"JSON.ARRAPPEND", name, path].map(<[u8]>::to_vec));
            words.extend(part.into_iter().map(|(.., text)| text));
        } else if part.iter().any(|(.., text)| text.windows(4).any(|word| word == b"null")) {
            // A merge is several times faster, but takes a null for a removal.
            words.push(b"JSON.MSET".to_vec());
            for (index, child, text) in part {
                words.extend([name.to_vec(), path_of(index, child), text]);
            }
        } else {
            let members = part.iter().map(|(_, child, text)| [child.name(), b":", text].concat());
            let patch = [b"{", &Vec::from_iter(members).join(&b',')[..], b"}"].concat();
            words.extend([b"JSON.MERGE", name, path, &patch].map(<[u8]>::to_vec));
        }
        batch.push(&words);
    }
    for (index, child) in value.children().enumerate() {
        fill_container(batch, name, &path_of(index, child), child);
    }
}

/// Whether a string is a `HyperLogLog`, which is a type of its own here.
pub(super) fn is_sketch(bytes: &[u8]) -> bool {
    hyperloglog::registers(bytes).is_some()
}

/// Replaces a key with the groups of a stream whose entries follow. Commands could not make an
/// entry pending that was deleted.
pub(super) fn begin_stream(batch: &mut Batch, name: &[u8], state: StreamState) {
    let state = Some(StreamState { groups: state.groups, ..StreamState::default() });
    replace(batch, name, &Value::Stream(Stream { entries: Vec::new(), state }), None);
}

/// Adds a further part of a collection.
pub(super) fn extend(batch: &mut Batch, Key { name, .. }: &Key, part: &Value) {
    let mut push = |command: &[u8], rest: &mut dyn Iterator<Item = &[u8]>| {
        let mut args = vec![command, name];
        rest.for_each(|arg| args.push(arg));
        batch.push(&args);
    };
    match part {
        Value::List(all) => push(b"RPUSH", &mut all.iter().map(Vec::as_slice)),
        Value::Set(all) => push(b"SADD", &mut all.iter().map(Vec::as_slice)),
        Value::Zset(all) => {
            let scores: Vec<_> =
                all.iter().map(|(_, score)| resp::DoubleText::new(*score)).collect();
            let pairs = scores.iter().zip(all);
            push(b"ZADD", &mut pairs.flat_map(|(score, (member, _))| [score.as_bytes(), member]));
        }
        Value::Hash(all) => {
            push(b"HSET", &mut all.iter().flat_map(|field| [&field.name[..], &field.value]));
            expire_fields(batch, name, all);
        }
        Value::Stream(Stream { entries, state }) => {
            for Entry { id, fields } in entries {
                let id = id_text(*id).into_bytes();
                push(b"XADD", &mut [&id].into_iter().chain(fields).map(Vec::as_slice));
            }
            if let Some(StreamState { last, added_count, max_deleted, .. }) = state {
                let (last, deleted) = (id_text(*last), id_text(*max_deleted));
                let words =
                    [&last, "ENTRIESADDED", &added_count.to_string(), "MAXDELETEDID", &deleted];
                push(b"XSETID", &mut words.into_iter().map(str::as_bytes));
            }
        }
        Value::String(_) | Value::Json(_) | Value::Foreign(_) => {
            unreachable!("only collections have parts")
        }
    }
}

pub(super) fn expire(batch: &mut Batch, name: &[u8], date: u64) {
    batch.push(&[b"PEXPIREAT", name, date.to_string().as_bytes()]);
}

pub(super) fn expire_fields(batch: &mut Batch, key: &[u8], fields: &[Field]) {
    for Field { name, expiry, .. } in fields {
        if let Some(date) = expiry {
            batch.push(&[b"HPEXPIREAT", key, date.to_string().as_bytes(), b"FIELDS", b"1", name]);
        }
    }
}

fn id_text(id: u128) -> String {
    api::streams::StreamId::from_bits(id).to_string()
}
