//! The keeper: finds out what an archive has lost, and merges its small objects.
//!
//! A listing shows what is missing, and reading shows what is damaged. A damaged object then counts
//! as missing. Losses are worked out anew each time, so an object that comes back is none.
//!
//! It works beside an archiver, in steps that its driver paces, and never writes the log.

mod merging;
mod survey;

use std::collections::{BTreeMap, BTreeSet};

use sorted::VecSet;

use crate::catalog::Catalog;
use crate::catalog::losses::Losses;
use crate::error::Error;
use crate::feed::reader::end_of_feed;
use crate::names::{MERGED_COUNTS, Series};
use crate::objects::Archive;
use merging::Merge;
use survey::Stock;
pub use survey::survey;

/// An object counts as damaged when reading it has failed after so many listings that worked.
const FAILURES_COUNT_MAX: u32 = 5;

/// A keeper at work.
#[derive(Debug)]
pub struct Keeper {
    archive: Archive,
    merged_count_max: u64,
    damaged: BTreeSet<String>,
    /// Objects that the bucket would not hand out, and how often.
    failures: BTreeMap<String, u32>,
    /// What this round has yet to read, and what is yet to merge. The last comes first.
    unread: Vec<String>,
    merges: Vec<(Series, Merge)>,
    is_round_due: bool,
}

/// What an inspection has found, for [`crate::Archiver::on_findings`].
#[derive(Debug)]
pub struct Findings {
    pub(crate) losses: Losses,
    /// Where the log ended after the listing.
    pub(crate) next: u64,
    /// The labels that had to be written again.
    pub(crate) mended: Vec<&'static str>,
}

impl Keeper {
    /// How many objects usually become one.
    pub const MERGED_COUNT: u64 = MERGED_COUNTS[0];

    /// Makes the keeper of an archive. It merges at most `merged_count_max` objects into one.
    #[must_use]
    pub fn new(archive: Archive, catalog: &Catalog, merged_count_max: u64) -> Self {
        let allowed = MERGED_COUNTS.into_iter().find(|count| *count <= merged_count_max);
        Self {
            archive,
            merged_count_max: allowed.unwrap_or(MERGED_COUNTS[MERGED_COUNTS.len() - 1]),
            damaged: catalog.losses.damaged.clone(),
            failures: BTreeMap::new(),
            unread: Vec::new(),
            merges: Vec::new(),
            is_round_due: true,
        }
    }

    /// Compares the bucket with a catalog of stored objects, mends the labels, and plans the next
    /// steps.
    ///
    /// # Errors
    /// The bucket failed; or `Overtaken`, if it holds another archive now.
    pub fn inspect(&mut self, catalog: &Catalog) -> Result<Findings, Error> {
        let mended = self.archive.mend_labels()?;
        let mut stock = Stock::list(&self.archive)?;
        let mut changes = self.archive.list_series(Series::Changes)?;
        let listed: VecSet<&String> =
            stock.all().chain(changes.all()).map(|object| &object.name).collect();
        self.damaged.retain(|name| listed.contains(name));
        self.failures.retain(|name, _| listed.contains(name));
        if self.unread.is_empty() && std::mem::take(&mut self.is_round_due) {
            self.unread = stock.oldest_first(catalog);
        }
        self.unread.retain(|name| !self.failures.contains_key(name));
        self.unread.extend(self.failures.keys().cloned());

        stock.leave_out(&self.damaged);
        changes.leave_out(&self.damaged);
        let losses = stock.losses(&self.archive, catalog, &self.damaged)?;
        let feed_end = end_of_feed(&self.archive)?.unwrap_or(0).min(catalog.next);
        self.merges.clear();
        for (series, listing, end) in
            [(Series::Changes, &changes, feed_end), (Series::Log, &stock.log, catalog.next)]
        {
            let merges = merging::plan(listing, end, self.merged_count_max);
            self.merges.extend(merges.into_iter().map(|merge| (series, merge)));
        }
        Ok(Findings { losses, next: self.archive.end()?.next, mended })
    }

    /// Has all objects read again, from the first inspection after the present round.
    pub const fn read_again(&mut self) {
        self.is_round_due = true;
    }

    /// Reads the next object of this round, and returns its size; `None` if the round is over.
    ///
    /// # Errors
    /// The bucket failed. That object is tried again after the next inspection.
    pub fn read_next(&mut self) -> Result<Option<u64>, Error> {
        let Some(name) = self.unread.pop() else { return Ok(None) };
        let failures_count = self.failures.remove(&name).unwrap_or(0) + 1;
        let sealed = self.archive.fetch(&name).inspect_err(|_| {
            if failures_count < FAILURES_COUNT_MAX {
                self.failures.insert(name.clone(), failures_count);
            } else {
                self.damaged.insert(name.clone());
            }
        })?;
        // It has been merged or given up since the listing, or the next one finds it missing.
        let Some(sealed) = sealed else { return Ok(Some(0)) };
        let size = sealed.len() as u64;
        match self.archive.check(&name, sealed) {
            Ok(()) => self.damaged.remove(&name),
            Err(_) => self.damaged.insert(name),
        };
        Ok(Some(size))
    }

    /// Makes the next merge. False if none is planned.
    ///
    /// # Errors
    /// The bucket failed. The next inspection plans what is left.
    pub fn merge_next(&mut self) -> Result<bool, Error> {
        let Some((series, merge)) = self.merges.pop() else { return Ok(false) };
        match merge.run(&self.archive, series) {
            Ok(()) => _ = self.damaged.remove(&series.merged_name(&merge.numbers)),
            Err(Error::Missing(_)) => {}
            Err(Error::Damaged { name, .. }) => _ = self.damaged.insert(name),
            Err(error) => return Err(error),
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests;
