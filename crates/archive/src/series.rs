//! Reading and listing the log and the feed, whose objects may be merged at any time.
//!
//! ```text
//! log/N ... log/M  --merged-->  log-merged/N-M, which holds their names and bytes
//! ```
//!
//! Invariant: a merged object is stored before its members are deleted. So whoever looks for the
//! single objects first, and for the merged ones after that, misses nothing.
//!
//! The merged one counts if there are both. An archiver that has slept through a merge finds its
//! next name free, and writes there once before it notices.
//!
//! A [`STOPPER`] takes the name of a lost object, and counts as missing.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use codec::Coded;

use crate::error::Error;
use crate::names::{Object, Series, log_name};
use crate::objects::Archive;
use crate::records::{LogObject, Merged};

/// So many single objects of the log are fetched at once. No merged object begins among them.
pub(crate) const FETCHED_COUNT: u64 = 16;

/// Stands in for a lost object that the log goes on after, so that no archiver writes another one
/// of its number. It is shorter than any envelope.
pub(crate) const STOPPER: &[u8] = b"lost\n";

/// A reader that goes forward. It holds what it has fetched and not yet handed out.
#[derive(Debug)]
pub(crate) struct SeriesReader {
    series: Series,
    held: BTreeMap<String, Result<Vec<u8>, Error>>,
    /// Why a merged object was of no use for the last fetch.
    damage: Option<Error>,
}

/// The objects of a series, each kind in order.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    pub(crate) single: Vec<Object>,
    pub(crate) merged: Vec<Object>,
}

impl SeriesReader {
    pub(crate) const fn new(series: Series) -> Self {
        Self { series, held: BTreeMap::new(), damage: None }
    }

    /// Reads the object `name`, which has this number.
    pub(crate) fn find<T: Coded>(
        &mut self,
        archive: &Archive,
        number: u64,
        name: &str,
    ) -> Result<Option<T>, Error> {
        if !self.held.contains_key(name) {
            self.fetch(archive, number, &[name.into()])?;
        }
        self.take(name)?.map(|sealed| archive.unseal(name, sealed)).transpose()
    }

    /// Fetches objects that any merged object has all of or none, the first of this number.
    pub(crate) fn fetch(
        &mut self,
        archive: &Archive,
        number: u64,
        names: &[String],
    ) -> Result<(), Error> {
        let fetched = names.iter().zip(archive.fetch_all(names));
        self.held =
            fetched.filter_map(|(name, it)| Some((name.clone(), it.transpose()?))).collect();
        self.held.retain(|_, fetched| !fetched.as_ref().is_ok_and(|bytes| bytes == STOPPER));
        self.damage = None;
        // Whoever writes an object of the feed gives it the same content.
        if self.series == Series::Changes && self.held.len() == names.len() {
            return Ok(());
        }
        match archive.find_merged(self.series, number) {
            Ok(None) => {}
            Ok(Some(Merged { members })) => {
                self.held = members.into_iter().map(|(name, sealed)| (name, Ok(sealed))).collect();
            }
            Err(error @ Error::Damaged { .. }) => self.damage = Some(error),
            Err(error) => {
                self.held.clear();
                return Err(error);
            }
        }
        Ok(())
    }

    /// Hands out the bytes of an object that has been fetched.
    pub(crate) fn take(&mut self, name: &str) -> Result<Option<Vec<u8>>, Error> {
        self.held.remove(name).transpose()
    }
}

impl Listing {
    pub(crate) fn leave_out(&mut self, names: &BTreeSet<String>) {
        self.single.retain(|object| !names.contains(&object.name));
        self.merged.retain(|object| !names.contains(&object.name));
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Object> {
        self.single.iter().chain(&self.merged)
    }

    /// The unbroken runs of numbers that are there, in order.
    pub(crate) fn runs(&self) -> Vec<Range<u64>> {
        runs_of(self.all().map(|object| object.numbers.clone()))
    }
}

impl Archive {
    pub(crate) fn list_series(&self, series: Series) -> Result<Listing, Error> {
        let mut single = self.list(series.folder(), "")?;
        single.retain(|object| object.size != STOPPER.len() as u64);
        Ok(Listing { single, merged: self.list(series.merged_folder(), "")? })
    }

    /// Where the merged objects end that begin at a number or later. They come after all single
    /// ones only if the newest of those are lost.
    pub(crate) fn end_of_merged(&self, series: Series, first: u64) -> Result<Option<u64>, Error> {
        let folder = series.merged_folder();
        for object in self.list(folder, &format!("{folder}/{first:012}"))?.iter().rev() {
            if self.fetch(&object.name)?.is_some_and(|it| self.check(&object.name, it).is_ok()) {
                return Ok(Some(object.numbers.end));
            }
        }
        Ok(None)
    }

    /// Reads the merged object that holds a number. Damage is an error only if no other does.
    pub(crate) fn find_merged(&self, series: Series, number: u64) -> Result<Option<Merged>, Error> {
        let names = series.merged_names(number);
        let mut found = Ok(None);
        for (name, fetched) in names.iter().zip(self.fetch_all(&names)) {
            let Some(sealed) = fetched? else { continue };
            found = self.unseal(name, sealed).map(Some);
            if found.is_ok() {
                break;
            }
        }
        found
    }

    /// Fetches the bytes that readers take for an object of the log.
    pub(crate) fn fetch_log(&self, number: u64) -> Result<Option<Vec<u8>>, Error> {
        let name = log_name(number);
        let mut reader = SeriesReader::new(Series::Log);
        reader.fetch(self, number, std::slice::from_ref(&name))?;
        reader.take(&name)
    }

    /// Reads one object of the log.
    pub(crate) fn log(&self, number: u64) -> Result<LogObject, Error> {
        let first = self.logs(number..number + 1).next().expect("the range has one number");
        first.map(|(_, object)| object)
    }

    /// Reads objects of the log in order, each with its name.
    pub(crate) fn logs(
        &self,
        numbers: Range<u64>,
    ) -> impl Iterator<Item = Result<(String, LogObject), Error>> {
        let end = numbers.end;
        let mut reader = SeriesReader::new(Series::Log);
        numbers.map(move |number| {
            let name = log_name(number);
            if !reader.held.contains_key(&name) {
                let batch = number..end.min((number + 1).next_multiple_of(FETCHED_COUNT));
                reader.fetch(self, number, &batch.map(log_name).collect::<Vec<_>>())?;
            }
            let Some(sealed) = reader.take(&name)? else {
                return Err(reader.damage.take().unwrap_or(Error::Missing(name)));
            };
            let object = self.unseal(&name, sealed)?;
            Ok((name, object))
        })
    }
}

/// Joins the ranges that touch or overlap.
pub(crate) fn runs_of(ranges: impl Iterator<Item = Range<u64>>) -> Vec<Range<u64>> {
    let mut runs: Vec<Range<u64>> = ranges.collect();
    runs.sort_unstable_by_key(|run| run.start);
    runs.dedup_by(|later, run| {
        let is_joined = later.start <= run.end;
        if is_joined {
            run.end = run.end.max(later.end);
        }
        is_joined
    });
    runs
}
