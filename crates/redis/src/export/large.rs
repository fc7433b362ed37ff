//! Exports a large key page by page.
//!
//! What was sent cannot be taken back, so the export fails if the key changes meanwhile. The
//! version of a large key also changes with other keys of its shard; then a second pass must read
//! the same.

use api::streams::{IdRange, StreamId, StreamOperation, StreamOutcome};
use api::{FieldAction, KeyType, Operation, Outcome, Paged, StringOperation};
use causality::Millis;
use rdb::{Dialect, Field, FileWriter, Key, Layout, Stream, Value};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::document::Document;
use super::refusals::{CHANGED, is_limit};
use super::{WHOLE_COUNT_MAX, read_limit, size_of};
use crate::clock::Now;
use crate::continuation::Operations;
use crate::dump;
use crate::refusal::Refusal;
use crate::reply::{check_failures, integer, unexpected_outcome};
use crate::whole_value::{KeyRef, WholeValue};

/// The most elements of a page. One that is refused is read again with half as many.
const PAGE_COUNT: usize = 512;
/// A page of several elements is refused beyond 8 MiB, of which 256 bytes count as an element.
const PAGE_READ_COUNT_MAX: usize = 1 << 15;
/// The bytes of a page of a string.
const PAGE_SIZE: usize = 4 << 20;

/// A key that is being exported.
#[derive(Debug)]
pub(super) struct Large {
    pub(super) key: Key,
    kind: KeyType,
    layout: Layout,
    stage: Stage,
    version: Outcome,
    /// Its elements, or the bytes of a string. A document is one.
    count: usize,
    pass: Pass,
    /// In the second pass, the hash of the first.
    written_hash: Option<u64>,
}

/// What has been read of the key.
#[derive(Debug, Default)]
struct Pass {
    count: usize,
    hash: u64,
    /// The last element.
    after: Option<Vec<u8>>,
    after_id: StreamId,
    /// Rises when a page is refused, and falls when one is not.
    halvings_count: u32,
    /// The entries of a stream that do not fill a listpack yet.
    entries: Vec<rdb::Entry>,
}

/// What is read next.
#[derive(Debug)]
enum Stage {
    Head,
    Page,
    /// The expiries of the fields of a page.
    Expiries(Vec<Field>),
    Document(Document),
    End,
}

impl Large {
    /// `None` for a type that has no pages.
    pub(super) fn new(key: Key, kind: KeyType, field_expiry: Option<Dialect>) -> Option<Self> {
        let layout = match kind {
            KeyType::String => Layout::String,
            KeyType::List => Layout::List,
            KeyType::Set => Layout::Set,
            KeyType::Zset => Layout::Zset,
            KeyType::Hash => field_expiry.map_or(Layout::Hash, Layout::ExpiringHash),
            KeyType::Stream => Layout::Stream,
            KeyType::Json => Layout::Json,
            _ => return None,
        };
        let (stage, version, pass) = (Stage::Head, Outcome::Nothing, Pass::default());
        Some(Self { key, kind, layout, stage, version, count: 0, pass, written_hash: None })
    }

    pub(super) fn ask(&self, key: &KeyRef) -> Operations {
        let size = if self.kind == KeyType::Json { Operation::Exists } else { size_of(self.kind) };
        let operations = match &self.stage {
            Stage::Head if matches!(self.layout, Layout::ExpiringHash(_)) => {
                vec![
                    Operation::Version,
                    Operation::ExpiryOf,
                    size,
                    FieldAction::AllExpiries.on(Vec::new()),
                ]
            }
            Stage::Head => vec![Operation::Version, Operation::ExpiryOf, size],
            Stage::Page if self.page_count() > 1 => {
                vec![key.batch([read_limit(PAGE_READ_COUNT_MAX), self.page()])]
            }
            Stage::Page => vec![self.page()],
            Stage::Document(document) => document.ask(),
            Stage::Expiries(fields) => {
                vec![FieldAction::ExpiryOf.on(fields.iter().map(|it| it.name.clone()).collect())]
            }
            Stage::End if self.kind == KeyType::Stream => {
                let groups = StreamOperation::Groups { only: None, limit: u64::MAX };
                vec![Operation::Version, size, StreamOperation::Info.into(), groups.into()]
            }
            Stage::End => vec![Operation::Version, size],
        };
        operations.into_iter().map(|operation| (self.key.name.clone(), operation)).collect()
    }

    fn page_count(&self) -> usize {
        let most = if self.kind == KeyType::String { PAGE_SIZE } else { PAGE_COUNT };
        (most >> self.pass.halvings_count).min(self.count - self.pass.count)
    }

    fn page(&self) -> Operation {
        let limit = self.page_count() as u64;
        let (start, end) =
            (integer(self.pass.count), integer(self.pass.count + self.page_count()) - 1);
        let of = match self.kind {
            KeyType::Set => Paged::Set,
            KeyType::Hash => Paged::Map,
            KeyType::Zset => Paged::Zset,
            KeyType::List => Paged::List,
            KeyType::String => return Operation::String(StringOperation::Range { start, end }),
            _ => {
                let range = IdRange::from(self.pass.after_id.next().unwrap_or(StreamId::MAX));
                return StreamOperation::Range { range, is_reversed: false, limit }.into();
            }
        };
        Operation::Page { of, after: self.pass.after.clone(), limit }
    }

    /// Writes what was read. Returns whether there is more.
    pub(super) fn take(
        &mut self,
        outcomes: &[Outcome],
        file: &mut FileWriter,
        now: Now,
    ) -> Result<bool, Refusal> {
        if let Stage::Document(document) = &mut self.stage
            && document.take(outcomes)?
        {
            return Ok(true);
        }
        let next =
            if self.kind == KeyType::Json { Stage::Document(Document::new()) } else { Stage::Page };
        let stage = std::mem::replace(&mut self.stage, next);
        if matches!(stage, Stage::Head) {
            return self.begin(outcomes, file, now);
        }
        let outcomes = match outcomes {
            [Outcome::Batch(parts)] if let [_limit, page @ ..] = &parts[..] => page,
            _ => outcomes,
        };
        if let Err(why) = check_failures(outcomes) {
            let is_page = matches!(stage, Stage::Page) && self.page_count() > 1;
            self.pass.halvings_count += 1;
            return if is_page && is_limit(&why) { Ok(true) } else { Err(why) };
        }
        let part = match (stage, outcomes) {
            (Stage::Page, [page]) => self.read_page(page, now)?,
            (Stage::Document(document), _) => Some(Value::Json(document.text)),
            (Stage::Expiries(mut fields), [Outcome::Integers(expiries)]) => {
                for (field, at) in fields.iter_mut().zip(expiries) {
                    field.expiry = u64::try_from(*at).ok().map(|at| dump::date_of(Millis(at), now));
                }
                Some(Value::Hash(fields))
            }
            (Stage::End, [version, count, rest @ ..])
                if *count == Outcome::Integer(integer(self.count)) =>
            {
                if self.written_hash.is_none() && *version != self.version {
                    self.written_hash = Some(std::mem::take(&mut self.pass).hash);
                    return Ok(true);
                }
                return self.end(rest, file, now).map(|()| false);
            }
            _ => return Err(CHANGED),
        };
        if let Some(part) = part {
            if part.length() != self.page_count() {
                return Err(CHANGED);
            }
            self.pass.hash = xxh3_64_with_seed(&rdb::payload(&part), self.pass.hash);
            self.pass.count += part.length();
            self.pass.halvings_count = self.pass.halvings_count.saturating_sub(1);
            if self.written_hash.is_none() {
                self.write(part, file);
            }
            if self.pass.count == self.count {
                self.stage = Stage::End;
            }
        }
        Ok(true)
    }

    fn write(&mut self, mut part: Value, file: &mut FileWriter) {
        if let Value::Stream(Stream { entries, .. }) = &mut part {
            let held = &mut self.pass.entries;
            held.append(entries);
            let is_last = self.pass.count == self.count;
            let rest_count =
                if is_last { 0 } else { held.len() % self.layout.node_entries_count() };
            entries.extend(held.drain(..held.len() - rest_count));
        }
        file.part(self.layout, &part);
    }

    fn end(&self, outcomes: &[Outcome], file: &mut FileWriter, now: Now) -> Result<(), Refusal> {
        if self.written_hash.is_some_and(|hash| hash != self.pass.hash) {
            return Err(CHANGED);
        }
        if let [Outcome::Stream(info), Outcome::Stream(groups)] = outcomes
            && let (StreamOutcome::Info(info), StreamOutcome::Groups(groups)) = (&**info, &**groups)
        {
            if info.ends.as_ref().map(|(_, last)| last.id) != Some(self.pass.after_id) {
                return Err(CHANGED);
            }
            let state = Some(dump::stream_state(info, groups, now));
            file.part(self.layout, &Value::Stream(Stream { entries: Vec::new(), state }));
        }
        Ok(())
    }

    fn begin(
        &mut self,
        outcomes: &[Outcome],
        file: &mut FileWriter,
        now: Now,
    ) -> Result<bool, Refusal> {
        let (head, expiries) = outcomes.split_at_checked(3).ok_or_else(unexpected_outcome)?;
        if head.iter().any(|it| matches!(it, Outcome::Failed(why) if why.is_wrong_type())) {
            return Err(CHANGED);
        }
        check_failures(head)?;
        let [version, Outcome::Expiry(expiry), Outcome::Integer(count @ 1..)] = head else {
            return Err(CHANGED);
        };
        // Only a hash that has expiries can have too many to list.
        check_failures(expiries).or_else(|why| if is_limit(&why) { Ok(()) } else { Err(why) })?;
        if matches!(expiries, [Outcome::Integers(all)] if all.iter().all(|at| *at < 0)) {
            self.layout = Layout::Hash;
        }
        self.version = version.clone();
        self.key.expiry = expiry.map(|at| dump::date_of(at, now));
        self.count = usize::try_from(*count).map_err(|_| unexpected_outcome())?;
        // With so few entries, a stream is read in pages only because they are long.
        if self.layout == Layout::Stream && self.count < WHOLE_COUNT_MAX {
            self.layout = Layout::StreamOfLongEntries;
        }
        file.begin(&super::in_dump(self.key.clone()), self.layout, self.count);
        Ok(true)
    }

    /// Returns the elements of a page, unless their expiries must be read first.
    fn read_page(&mut self, page: &Outcome, now: Now) -> Result<Option<Value>, Refusal> {
        let (content, last) = match page {
            Outcome::Value(bytes) => (WholeValue::String(bytes.clone()), None),
            Outcome::Pairs(all) if self.kind == KeyType::List => {
                let values = all.iter().map(|(_, value)| value).collect();
                (WholeValue::List(values), all.last().map(|it| &it.0))
            }
            Outcome::Values(all) => (WholeValue::Set(all.iter().collect()), all.last()),
            Outcome::Scored(all) => (WholeValue::zset(all), all.last().map(|it| &it.0)),
            Outcome::Pairs(all) => (WholeValue::map(all, [].into()), all.last().map(|it| &it.0)),
            Outcome::Stream(found) if let StreamOutcome::Entries(all) = &**found => {
                let entries = dump::stream_entries(all.clone(), self.pass.after_id)?;
                self.pass.after_id = all.last().ok_or(CHANGED)?.id;
                return Ok(Some(Value::Stream(Stream { entries, state: None })));
            }
            _ => return Err(CHANGED),
        };
        self.pass.after = last.cloned();
        match dump::to_rdb(content, now)? {
            Value::Hash(fields) if self.layout != Layout::Hash => {
                self.stage = Stage::Expiries(fields);
                Ok(None)
            }
            part => Ok(Some(part)),
        }
    }
}
