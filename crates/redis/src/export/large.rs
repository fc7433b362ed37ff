//! Exports a large collection page by page.
//!
//! A dump has the number of elements before them. If that changes meanwhile, the export fails.

use api::streams::{IdRange, StreamId, StreamOperation, StreamOutcome};
use api::{CallError, FieldAction, KeyType, ListOperation, Operation, Outcome, Paged};
use causality::Millis;
use rdb::{Dialect, Field, FileWriter, Key, Layout, Stream, Value};

use super::{is_limit, size_of};
use crate::clock::Now;
use crate::continuation::Operations;
use crate::dump;
use crate::refusal::Refusal;
use crate::reply::{check_failures, integer, unexpected_outcome};
use crate::whole_value::WholeValue;

/// The elements of a page: a multiple of those in a listpack of a stream.
const PAGE_COUNT: usize = 500;

const CHANGED: Refusal = Refusal::text(
    "TRYAGAIN a large key was written while it was exported: stop the clients that write first",
);

/// A collection that is being exported.
#[derive(Debug)]
pub(super) struct Large {
    pub(super) key: Key,
    kind: KeyType,
    layout: Layout,
    stage: Stage,
    count: usize,
    written_count: usize,
    /// The last element that was written.
    after: Option<Vec<u8>>,
    after_id: StreamId,
}

/// What is read next.
#[derive(Debug)]
enum Stage {
    Head,
    Page,
    /// The expiries of the fields of a page.
    Expiries(Vec<Field>),
    End,
}

impl Large {
    /// `None` for a type that has no pages.
    pub(super) fn new(key: Key, kind: KeyType, field_expiry: Option<Dialect>) -> Option<Self> {
        let layout = match kind {
            KeyType::List => Layout::List,
            KeyType::Set => Layout::Set,
            KeyType::Zset => Layout::Zset,
            KeyType::Hash => field_expiry.map_or(Layout::Hash, Layout::ExpiringHash),
            KeyType::Stream => Layout::Stream,
            _ => return None,
        };
        let (stage, after, after_id) = (Stage::Head, None, StreamId::ZERO);
        Some(Self { key, kind, layout, stage, count: 0, written_count: 0, after, after_id })
    }

    pub(super) fn ask(&self) -> Operations {
        let size = size_of(self.kind);
        let operations = match &self.stage {
            Stage::Head if matches!(self.layout, Layout::ExpiringHash(_)) => {
                vec![Operation::ExpiryOf, size, FieldAction::AllExpiries.on(Vec::new())]
            }
            Stage::Head => vec![Operation::ExpiryOf, size],
            Stage::Page => vec![self.page()],
            Stage::Expiries(fields) => {
                vec![FieldAction::ExpiryOf.on(fields.iter().map(|it| it.name.clone()).collect())]
            }
            Stage::End if self.kind == KeyType::Stream => {
                let groups = StreamOperation::Groups { only: None, limit: u64::MAX };
                vec![size, StreamOperation::Info.into(), groups.into()]
            }
            Stage::End => vec![size],
        };
        operations.into_iter().map(|operation| (self.key.name.clone(), operation)).collect()
    }

    fn page_count(&self) -> usize {
        PAGE_COUNT.min(self.count - self.written_count)
    }

    fn page(&self) -> Operation {
        let limit = self.page_count() as u64;
        let of = match self.kind {
            KeyType::Set => Paged::Set,
            KeyType::Hash => Paged::Map,
            KeyType::Zset => Paged::Zset,
            KeyType::List => {
                let start = integer(self.written_count);
                return Operation::List(ListOperation::Range {
                    start,
                    stop: start + integer(limit) - 1,
                });
            }
            _ => {
                let range = IdRange::from(self.after_id.next().unwrap_or(StreamId::MAX));
                return StreamOperation::Range { range, is_reversed: false, limit }.into();
            }
        };
        Operation::Page { of, after: self.after.clone(), limit }
    }

    /// Writes what was read. Returns whether there is more.
    pub(super) fn take(
        &mut self,
        outcomes: &[Outcome],
        file: &mut FileWriter,
        now: Now,
    ) -> Result<bool, Refusal> {
        let stage = std::mem::replace(&mut self.stage, Stage::Page);
        if matches!(stage, Stage::Head) {
            return self.begin(outcomes, file, now);
        }
        check_failures(outcomes)?;
        let part = match (stage, outcomes) {
            (Stage::Page, [page]) => self.read_page(page, now)?,
            (Stage::Expiries(mut fields), [Outcome::Integers(expiries)]) => {
                for (field, at) in fields.iter_mut().zip(expiries) {
                    field.expiry = u64::try_from(*at).ok().map(|at| dump::date_of(Millis(at), now));
                }
                Some(Value::Hash(fields))
            }
            (Stage::End, [Outcome::Integer(count), rest @ ..]) if *count == integer(self.count) => {
                if let [Outcome::Stream(info), Outcome::Stream(groups)] = rest
                    && let (StreamOutcome::Info(info), StreamOutcome::Groups(groups)) =
                        (&**info, &**groups)
                {
                    if info.ends.as_ref().map(|(_, last)| last.id) != Some(self.after_id) {
                        return Err(CHANGED);
                    }
                    let state = Some(dump::stream_state(info, groups, now));
                    file.part(self.layout, &Value::Stream(Stream { entries: Vec::new(), state }));
                }
                return Ok(false);
            }
            _ => return Err(CHANGED),
        };
        if let Some(part) = part {
            if part.count() != self.page_count() {
                return Err(CHANGED);
            }
            file.part(self.layout, &part);
            self.written_count += part.count();
            if self.written_count == self.count {
                self.stage = Stage::End;
            }
        }
        Ok(true)
    }

    fn begin(
        &mut self,
        outcomes: &[Outcome],
        file: &mut FileWriter,
        now: Now,
    ) -> Result<bool, Refusal> {
        let (head, expiries) = outcomes.split_at_checked(2).ok_or_else(unexpected_outcome)?;
        if head.contains(&Outcome::Failed(CallError::WrongType)) {
            return Err(CHANGED);
        }
        check_failures(head)?;
        let [Outcome::Expiry(expiry), Outcome::Integer(count @ 1..)] = head else {
            return Err(CHANGED);
        };
        // Only a hash that has expiries can have too many to list.
        check_failures(expiries).or_else(|why| if is_limit(&why) { Ok(()) } else { Err(why) })?;
        if matches!(expiries, [Outcome::Integers(all)] if all.iter().all(|at| *at < 0)) {
            self.layout = Layout::Hash;
        }
        self.key.expiry = expiry.map(|at| dump::date_of(at, now));
        self.count = usize::try_from(*count).map_err(|_| unexpected_outcome())?;
        file.begin(&self.key, self.layout, self.count);
        Ok(true)
    }

    /// Returns the elements of a page, unless their expiries must be read first.
    fn read_page(&mut self, page: &Outcome, now: Now) -> Result<Option<Value>, Refusal> {
        let (content, last) = match page {
            Outcome::Values(all) if self.kind == KeyType::List => {
                (WholeValue::List(all.clone()), None)
            }
            Outcome::Values(all) => (WholeValue::Set(all.clone()), all.last()),
            Outcome::Scored(all) => (WholeValue::Zset(all.clone()), all.last().map(|it| &it.0)),
            Outcome::Pairs(all) => {
                (WholeValue::Map(all.clone(), [].into()), all.last().map(|it| &it.0))
            }
            Outcome::Stream(found) if let StreamOutcome::Entries(all) = &**found => {
                let entries = dump::stream_entries(all.clone(), self.after_id)?;
                self.after_id = all.last().ok_or(CHANGED)?.id;
                return Ok(Some(Value::Stream(Stream { entries, state: None })));
            }
            _ => return Err(CHANGED),
        };
        self.after = last.cloned();
        match dump::to_rdb(content, now)? {
            Value::Hash(fields) if self.layout != Layout::Hash => {
                self.stage = Stage::Expiries(fields);
                Ok(None)
            }
            part => Ok(Some(part)),
        }
    }
}
