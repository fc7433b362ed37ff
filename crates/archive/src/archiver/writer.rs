//! Writes the archive's log: records gather, and leave as one object after another.
//!
//! Invariant: an object is created only if there is none of its number, single or merged, and only
//! after the object that this writer knows, or one that nobody can read or write. So two archivers
//! cannot fork an archive, even if its end is lost. After a failure the same bytes are sent again.

use causality::{Instant, Millis};
use xxhash_rust::xxh3::xxh3_64;

use super::Options;
use crate::bucket::Creation;
use crate::catalog::Catalog;
use crate::error::Error;
use crate::mutation::Mutation;
use crate::names::{LATEST, Series, log_name};
use crate::objects::Archive;
use crate::records::{BaseState, Latest, LogObject, Record};
use crate::series::STOPPER;

/// A catalog is saved after so many objects, or the bytes of so many full ones.
const CATALOG_OBJECTS_COUNT: u64 = 64;
const CATALOG_FULL_COUNT: usize = 8;

#[derive(Debug)]
pub(super) struct Writer {
    pub(super) archive: Archive,
    /// With all records that were pushed.
    pub(super) catalog: Catalog,
    /// A date after which the feed needs an object.
    pub(super) awaited: Option<Millis>,
    pub(super) sweep: Option<Catalog>,
    records: Vec<Record>,
    size: usize,
    sealed: Option<Sealed>,
    /// The hash of the last stored object, once this process has written it or looked at it.
    last_hash: Option<u64>,
    /// The last object with a catalog, if this process has written one, and the bytes since.
    catalog_at: Option<(u64, usize)>,
    /// The next object is written at once, with a catalog.
    is_urgent: bool,
    written_at: Instant,
    newest: Option<Millis>,
}

/// An object on its way.
#[derive(Debug)]
struct Sealed {
    number: u64,
    bytes: Vec<u8>,
    newest: Option<Millis>,
    sweep: Option<Catalog>,
    has_catalog: bool,
}

impl Writer {
    pub(super) fn new(archive: Archive, catalog: Catalog) -> Self {
        Self {
            archive,
            newest: catalog.newest(),
            // An earlier process may have ended before it had deleted all.
            sweep: Some(catalog.clone()),
            catalog,
            awaited: None,
            records: Vec::new(),
            size: 0,
            sealed: None,
            last_hash: None,
            catalog_at: None,
            is_urgent: false,
            written_at: Instant(0),
        }
    }

    pub(super) fn push(&mut self, record: Record) {
        self.catalog.apply(&record).expect("its shards and entries have been checked");
        match &record {
            Record::Unit { entries, .. } => self.size += entries.len(),
            // While nothing happens, only the latest is kept.
            Record::Through { shards, .. } => {
                let is_same = |it: &Record| match it {
                    Record::Through { shards: old, .. } => old == shards,
                    _ => false,
                };
                let tail =
                    self.records.iter().rev().take_while(|it| is_through(it)).position(is_same);
                tail.into_iter()
                    .for_each(|back| _ = self.records.remove(self.records.len() - 1 - back));
            }
            Record::Base { .. } | Record::Copied { .. } | Record::Pruned(_) => {
                self.is_urgent = true;
            }
            // The nodes must hear of it even if the bucket takes nothing more.
            Record::Lost(_) => {
                self.is_urgent = true;
                let left = self.catalog.newest();
                self.newest = self.newest.min(left);
                self.sealed.iter_mut().for_each(|it| it.newest = it.newest.min(left));
            }
            _ => {}
        }
        self.records.push(record);
    }

    pub(super) fn hurry(&mut self) {
        self.is_urgent |= !self.records.is_empty();
    }

    pub(super) fn write(&mut self, now: Instant, options: &Options) -> Result<(), Error> {
        // An idle archiver may write its first object long after it has read its catalog.
        if let Some(last) = self.last_number().filter(|_| self.last_hash.is_none()) {
            self.last_hash = Some(xxh3_64(&self.archive.fetch_log(last)?.unwrap_or_default()));
        }
        self.send()?;
        let is_time = now >= self.written_at.plus(options.interval_ms);
        if !(is_time || self.is_urgent || self.size >= options.object_size) {
            return Ok(());
        }
        self.written_at = now;
        let through = self.catalog.shards.iter().map(|shard| shard.through).min();
        let is_awaited = self.awaited.is_some_and(|date| Some(date) <= through);
        match self.records.iter().all(is_through) {
            _ if self.records.is_empty() => Ok(()),
            true if !self.is_urgent && !is_awaited => self.write_latest(),
            _ => {
                self.seal(options);
                self.send()
            }
        }
    }

    pub(super) const fn pending_size(&self) -> usize {
        self.size
    }

    pub(super) const fn newest(&self) -> Option<Millis> {
        self.newest
    }

    pub(super) fn stored_count(&self) -> u64 {
        self.sealed.as_ref().map_or(self.catalog.next, |sealed| sealed.number)
    }

    pub(super) fn next_deadline(&self, options: &Options) -> Instant {
        self.written_at.plus(if self.is_urgent { 0 } else { options.interval_ms })
    }

    fn seal(&mut self, options: &Options) {
        let (number, size) = (self.catalog.next, std::mem::take(&mut self.size));
        self.catalog.next += 1;
        let earlier =
            self.catalog_at.map(|(at, since)| (at, since + size)).filter(|(at, since)| {
                number - at < CATALOG_OBJECTS_COUNT
                    && *since < CATALOG_FULL_COUNT * options.object_size
            });
        let earlier = earlier.filter(|_| !self.is_urgent);
        let (catalog_at, _) = *self.catalog_at.insert(earlier.unwrap_or((number, 0)));
        let records = std::mem::take(&mut self.records);
        let gives_up = |record: &Record| {
            matches!(record, Record::Pruned(_) | Record::Copied { state: BaseState::Abandoned, .. })
        };
        let sweep = records.iter().any(gives_up).then(|| self.catalog.clone());
        let catalog = earlier.is_none().then(|| self.catalog.clone());
        let bytes =
            self.archive.seal(&log_name(number), &LogObject { records, catalog_at, catalog });
        let (newest, has_catalog) = (self.catalog.newest(), earlier.is_none());
        (self.sealed, self.is_urgent) =
            (Some(Sealed { number, bytes, newest, sweep, has_catalog }), false);
    }

    fn send(&mut self) -> Result<(), Error> {
        let Some(Sealed { number, bytes, .. }) = &self.sealed else { return Ok(()) };
        self.secure_last()?;
        let name = log_name(*number);
        if self.archive.is_mutated(Mutation::LogOverwritten) {
            self.archive.put(&name, bytes)?;
        } else if self.archive.create(&name, bytes)? == Creation::Exists {
            return Err(Error::Overtaken(name));
        }
        // Merging frees the name. Readers take the merged object, so this one has done no harm.
        match self.archive.find_merged(Series::Log, *number) {
            Ok(Some(_)) => return Err(Error::Overtaken(name)),
            Ok(None) | Err(Error::Damaged { .. }) => {}
            Err(error) => return Err(error),
        }
        let sealed = self.sealed.take().expect("it was just sent");
        self.last_hash = Some(xxh3_64(&sealed.bytes));
        (self.newest, self.sweep) = (sealed.newest, sealed.sweep.or(self.sweep.take()));
        // Readers list the log from there on.
        if sealed.has_catalog && self.records.is_empty() { self.write_latest() } else { Ok(()) }
    }

    fn write_latest(&mut self) -> Result<(), Error> {
        let through = self.catalog.shards.iter().map(|shard| shard.through).collect();
        let latest = self.archive.seal(LATEST, &Latest { next: self.catalog.next, through });
        self.archive.put(LATEST, &latest)?;
        self.newest = self.catalog.newest();
        Ok(())
    }

    /// Makes sure that the next object will not follow one of another archiver. One that starts
    /// after the end of the log was lost finds those numbers free.
    fn secure_last(&self) -> Result<(), Error> {
        let Some(last) = self.last_number() else { return Ok(()) };
        let name = log_name(last);
        let is_known = |bytes: &[u8]| Some(xxh3_64(bytes)) == self.last_hash;
        if self.archive.fetch(&name)?.is_some_and(|bytes| is_known(&bytes)) {
            return Ok(());
        }
        let is_overtaken = match self.archive.fetch_log(last)? {
            Some(bytes) => !is_known(&bytes) && self.archive.check(&name, bytes).is_ok(),
            None => self.archive.create(&name, STOPPER)? == Creation::Exists,
        };
        if is_overtaken { Err(Error::Overtaken(name)) } else { Ok(()) }
    }

    /// The object that the next one follows.
    fn last_number(&self) -> Option<u64> {
        let is_careless = self.archive.is_mutated(Mutation::LogOverwritten);
        self.stored_count().checked_sub(1).filter(|_| !is_careless)
    }
}

const fn is_through(record: &Record) -> bool {
    matches!(record, Record::Through { .. })
}
