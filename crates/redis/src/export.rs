//! A dump of all keys, written to a connection as `redis-cli --rdb` asks for it.
//!
//! ```text
//! $EOF:mark\r\n | the dump file | mark           or, if it fails: ... \r\n-error\r\n
//! ```
//!
//! Each step is a command of one round, and the driver starts the next when the connection has room
//! for more output. So an export takes bounded memory, and ends with its connection.
//!
//! It is no snapshot: keys are read one after another. A key is read at once, unless it is large.

mod document;
mod large;
pub(crate) mod local;
mod refusals;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use api::bounded::BoundedOperation;
use api::streams::StreamOperation;
use api::{
    Call, KEYSPACE_COUNT, KeyType, ListOperation, Operation, Outcome, StringOperation,
    ZsetOperation,
};
use cells::Keyspace;
use rdb::{Dialect, FileWriter, Key, Layout, Value};
use resp::Writer;

use crate::atomic::catalog;
use crate::atomic::script_store::{self, FUNCTIONS};
use crate::client_info::Database;
use crate::clock::Now;
use crate::continuation::{Caller, Next, Then};
use crate::dump;
use crate::families::scan_positions::{ScanPosition, TypedKey, page, take_round};
use crate::glob;
use crate::refusal::Refusal;
use crate::reply::{check_failures, unexpected_outcome};
use crate::request::Request;
use crate::session::export::{ExportOptions, ExportSteps};
use crate::step::Step;
use crate::whole_value::{KeyRef, StoredValue, reads_of_all};
use large::Large;
use refusals::is_limit;

/// A step lists the keys of so many shards, so many of each.
const SHARDS_COUNT: usize = 16;
const KEYS_COUNT: u32 = 64;
/// A step reads keys of so many elements together. A string has one for each 256 bytes.
const ELEMENTS_COUNT: usize = 4096;
/// A key with more elements is read in pages, since a node does nothing else meanwhile.
const WHOLE_COUNT_MAX: usize = 50_000;
/// The length of elements is not known before they are read, so the read of a collection has a
/// limit, in which 256 bytes count as an element. One key may have 64 MiB.
const ALONE_READ_COUNT_MAX: usize = 1 << 18;
/// Beside other keys it may have 64 KiB, and 1 KiB for each element. A longer one is read alone.
const SHARED_READ_COUNT_MIN: usize = 256;
const SHARED_READ_FACTOR: usize = 4;

/// An export in progress.
#[derive(Debug)]
struct Export {
    /// `None` once it has ended.
    file: Option<FileWriter>,
    /// Whose layout a hash gets if fields of it expire.
    field_expiry: Option<Dialect>,
    has_libraries: bool,
    databases: std::ops::Range<u32>,
    pattern: Option<Vec<u8>>,
    /// `None` if texts and bounded counters become strings.
    set_aside: Option<Vec<local::SetAside>>,
    database: Database,
    /// What is left of the current database: shards to list, keys to measure, keys to read.
    unlisted: VecDeque<ScanPosition>,
    unmeasured: Vec<TypedKey>,
    unread: VecDeque<(TypedKey, usize)>,
    large: Option<Large>,
}

/// What a step has asked for.
enum Asked {
    Libraries,
    Names(Vec<ScanPosition>),
    Sizes,
    Values(Vec<(TypedKey, usize)>),
    Large,
}

/// Begins an export.
pub(crate) fn begin(request: &mut Request<'_, '_>, options: ExportOptions) -> Step {
    let mark: String =
        [(); 3].map(|()| format!("{:016x}", request.session.seed())).concat()[..40].into();
    request.writer.raw(format!("$EOF:{mark}\r\n").as_bytes());
    let export = Rc::new(RefCell::new(Export::new(options.dialect, options.drops_field_expiry)));
    let shard_count = request.view.shard_count;
    request.session.export = Some(ExportSteps(Rc::new(move |caller, now, writer| {
        step(Rc::clone(&export), (caller, shard_count), (&mark, now), writer)
    })));
    Step::Reply
}

fn step(
    shared: Rc<RefCell<Export>>,
    (caller, shard_count): (Caller, u16),
    (mark, now): (&str, Now),
    writer: &mut Writer<'_>,
) -> Step {
    let mut export = shared.borrow_mut();
    let make = |keyspace, key, operation| Call { keyspace, ..caller.make(key, operation) };
    let asked = export.file.is_some().then(|| export.ask(&make, shard_count));
    let Some((calls, asked)) = asked.flatten() else {
        if let Some(file) = export.file.take() {
            writer.raw(&file.finish());
            writer.raw(mark.as_bytes());
        }
        return Step::Close;
    };
    drop(export);
    let then = Then::next_any(move |outcomes, writer| {
        let export = &mut *shared.borrow_mut();
        let mut file = export.file.take().expect("it had not ended");
        match export.take(asked, outcomes, (&mut file, now)) {
            Ok(()) => writer.raw(&export.file.insert(file).take()),
            Err(refusal) => {
                writer.raw(b"\r\n");
                refusal.write("sync", writer);
            }
        }
        Ok(Next::Answered)
    });
    caller.start(Next::Call(calls, then)).expect("the user may make any call")
}

impl Export {
    fn new(dialect: Dialect, drops_field_expiry: bool) -> Self {
        Self {
            file: Some(FileWriter::new(dialect)),
            field_expiry: (!drops_field_expiry).then_some(dialect),
            has_libraries: false,
            databases: 0..KEYSPACE_COUNT,
            pattern: None,
            set_aside: None,
            database: Database::default(),
            unlisted: VecDeque::new(),
            unmeasured: Vec::new(),
            unread: VecDeque::new(),
            large: None,
        }
    }

    /// Returns the calls of the next step; `None` when all is written.
    fn ask(
        &mut self,
        make: &dyn Fn(Keyspace, Vec<u8>, Operation) -> Call,
        shard_count: u16,
    ) -> Option<(Vec<Call>, Asked)> {
        if !std::mem::replace(&mut self.has_libraries, true) {
            return Some((
                vec![script_store::call(FUNCTIONS, Operation::MapAll)],
                Asked::Libraries,
            ));
        }
        let (operations, asked): (Vec<_>, _) = if let Some(large) = &self.large {
            (large.ask(&self.key_ref(&large.key.name)), Asked::Large)
        } else if !self.unread.is_empty() {
            let mut sum = 0;
            let fits = |(_, size): &&(_, usize)| {
                sum = size.saturating_add(sum);
                sum <= ELEMENTS_COUNT
            };
            let count = self.unread.iter().take_while(fits).count().max(1);
            let keys: Vec<_> = self.unread.drain(..count).collect();
            if let [((name, kind), size)] = &keys[..]
                && *size > WHOLE_COUNT_MAX
                && *kind != KeyType::Json
                && self.read_in_pages(name, *kind)
            {
                return self.ask(make, shard_count);
            }
            let limit_of = |size: usize| match count {
                1 => ALONE_READ_COUNT_MAX,
                _ => SHARED_READ_COUNT_MIN + SHARED_READ_FACTOR * size,
            };
            let reads = keys.iter().flat_map(|(key, size)| self.reads_of(key, limit_of(*size)));
            (reads.collect(), Asked::Values(keys))
        } else if !self.unmeasured.is_empty() {
            let sizes = self.unmeasured.iter().map(|(name, kind)| (name.clone(), size_of(*kind)));
            (sizes.collect(), Asked::Sizes)
        } else {
            if self.unlisted.is_empty() {
                self.database = Database(self.databases.next()?);
                self.unlisted = (0..shard_count).map(ScanPosition::start_of).collect();
            }
            let round = take_round(&mut self.unlisted, SHARDS_COUNT);
            (round.iter().map(|at| at.keys(KEYS_COUNT)).collect(), Asked::Names(round))
        };
        let keyspace = self.database.keyspace();
        Some((operations.into_iter().map(|(key, one)| make(keyspace, key, one)).collect(), asked))
    }

    fn key_ref(&self, name: &[u8]) -> KeyRef {
        KeyRef { keyspace: self.database.keyspace(), key: name.to_vec() }
    }

    /// Returns false for a type that has no pages.
    fn read_in_pages(&mut self, name: &[u8], kind: KeyType) -> bool {
        self.large = Large::new(self.key(name.to_vec()), kind, self.field_expiry);
        self.large.is_some()
    }

    fn key(&self, name: Vec<u8>) -> Key {
        Key { database: self.database.0.into(), name, expiry: None }
    }

    fn read_of(&self, (name, kind): &TypedKey, elements_max: usize) -> (Vec<u8>, Operation) {
        let key = self.key_ref(name);
        let read = match kind {
            KeyType::String => key.batch([Operation::ExpiryOf, Operation::Get]),
            KeyType::List | KeyType::Set | KeyType::Hash | KeyType::Zset | KeyType::Stream => {
                key.batch(std::iter::once(read_limit(elements_max)).chain(reads_of_all()))
            }
            _ => key.read_all(),
        };
        (key.key, read)
    }

    fn reads_of(
        &self,
        key: &TypedKey,
        elements_max: usize,
    ) -> impl Iterator<Item = (Vec<u8>, Operation)> {
        let reads = match key {
            (name, KeyType::Bounded) => [Operation::ExpiryOf, BoundedOperation::Get.into()]
                .map(|read| Some((name.clone(), read))),
            _ => [Some(self.read_of(key, elements_max)), None],
        };
        reads.into_iter().flatten()
    }

    fn write(&mut self, file: &mut FileWriter, (key, kind): (Key, KeyType), value: Value) {
        match (&mut self.set_aside, kind, value) {
            (Some(aside), KeyType::Text | KeyType::Bounded, Value::String(bytes)) => {
                aside.push((key, kind, bytes));
            }
            (.., value) => file.key(&in_dump(key), Layout::of(&value, self.field_expiry), &value),
        }
    }

    fn take(
        &mut self,
        asked: Asked,
        mut outcomes: &[Outcome],
        (file, now): (&mut FileWriter, Now),
    ) -> Result<(), Refusal> {
        match asked {
            Asked::Libraries => {
                check_failures(outcomes)?;
                let [Outcome::Pairs(all)] = outcomes else { return Err(unexpected_outcome()) };
                for (name, bytes) in all {
                    file.library(
                        &catalog::decode(name, bytes).ok_or_else(unexpected_outcome)?.code,
                    );
                }
            }
            Asked::Names(round) => {
                check_failures(outcomes)?;
                for (at, outcome) in round.into_iter().zip(outcomes) {
                    let (keys, next) = page(outcome)?;
                    let is_wanted = |(name, _): &&TypedKey| {
                        self.pattern
                            .as_ref()
                            .is_none_or(|it| glob::matches_exactly(it, api::client_name(name)))
                    };
                    self.unmeasured.extend(keys.iter().filter(is_wanted).cloned());
                    self.unlisted.extend(next.map(|position| ScanPosition { position, ..at }));
                }
            }
            // A key that cannot be measured fails again when it is read, or has another type now.
            Asked::Sizes => {
                for (key, outcome) in self.unmeasured.drain(..).zip(outcomes) {
                    let weight = weight_of(key.1, outcome);
                    self.unread.push_back((key, weight));
                }
            }
            Asked::Values(keys) => {
                let is_alone = keys.len() == 1;
                for ((name, kind), _) in keys {
                    let own = outcomes.split_off(..1 + usize::from(kind == KeyType::Bounded));
                    match read_value(own.ok_or_else(unexpected_outcome)?, now) {
                        Ok(None) => {}
                        Ok(Some((value, expiry))) => {
                            self.write(file, (Key { expiry, ..self.key(name) }, kind), value);
                        }
                        // A `HyperLogLog`, or a key that was replaced.
                        Err(Refusal::Failed(why))
                            if why.is_wrong_type() && kind == KeyType::String =>
                        {
                            self.unread.push_back(((name, KeyType::None), 64));
                        }
                        Err(refusal) if is_limit(&refusal) && !is_alone => {
                            self.unread.push_back(((name, kind), ELEMENTS_COUNT));
                        }
                        Err(refusal) if is_limit(&refusal) && self.read_in_pages(&name, kind) => {}
                        Err(refusal) => return Err(about_key(&refusal, &self.key(name))),
                    }
                }
            }
            Asked::Large => {
                let mut large = self.large.take().expect("it has asked");
                let goes_on = large.take(outcomes, file, now);
                self.large = goes_on.map_err(|why| about_key(&why, &large.key))?.then_some(large);
            }
        }
        Ok(())
    }
}

const fn read_limit(elements_max: usize) -> Operation {
    Operation::ReadLimit { elements_max: elements_max as u64 }
}

/// How many elements a key counts for in a round, by the answer to [`size_of`].
fn weight_of(kind: KeyType, size: &Outcome) -> usize {
    let count = match size {
        Outcome::Integer(size) if kind == KeyType::String => size / 256,
        Outcome::Integer(count) => *count,
        Outcome::Fields(sizes) if let [Some(size)] = sizes[..] => size / 64,
        _ => 0,
    };
    usize::try_from(count).unwrap_or(0) + 1
}

/// The operation that counts the elements of a collection, or the bytes of a string or a document.
fn size_of(kind: KeyType) -> Operation {
    match kind {
        KeyType::String => Operation::String(StringOperation::Length),
        KeyType::List => Operation::List(ListOperation::Count),
        KeyType::Set => Operation::SetCount,
        KeyType::Hash => Operation::MapCount,
        KeyType::Zset => Operation::Zset(ZsetOperation::Count),
        KeyType::Stream => StreamOperation::Length.into(),
        KeyType::Json => api::JsonAction::Size.at("$"),
        KeyType::None | KeyType::Text | KeyType::Bounded => Operation::Exists,
    }
}

/// Returns a key's value and expiry, unless it is gone. A bounded counter becomes its number.
fn read_value(outcomes: &[Outcome], now: Now) -> Result<Option<(Value, Option<u64>)>, Refusal> {
    let outcomes = match outcomes {
        [Outcome::Batch(parts)] if parts.len() == 2 => parts,
        _ => outcomes,
    };
    check_failures(outcomes)?;
    let (value, expiry) = match outcomes {
        [Outcome::Expiry(expiry), Outcome::Value(bytes)] => (Value::String(bytes.clone()), *expiry),
        [Outcome::Expiry(expiry), Outcome::Integer(number)] => {
            (Value::String(number.to_string().into_bytes()), *expiry)
        }
        [_, _] => return Ok(None),
        _ => match StoredValue::read(outcomes)? {
            Some(StoredValue { content, expiry, .. }) => (dump::to_rdb(content, now)?, expiry),
            None => return Ok(None),
        },
    };
    Ok(Some((value, expiry.map(|at| dump::date_of(at, now)))))
}

fn error_text(refusal: &Refusal) -> Vec<u8> {
    let mut line = Vec::new();
    refusal.write("sync", &mut Writer::new(&mut line, resp::Protocol::Resp2));
    line[1..].trim_ascii_end().to_vec()
}

fn about_key(refusal: &Refusal, Key { database, name, .. }: &Key) -> Refusal {
    let (why, name) = (error_text(refusal), name[..name.len().min(128)].escape_ascii());
    Refusal::owned([why, format!(" (key '{name}' of db{database})").into_bytes()].concat())
}

/// Gives a stored key the name by which clients know it.
fn in_dump(mut key: Key) -> Key {
    if api::client_name(&key.name).is_empty() {
        key.name.clear();
    }
    key
}
