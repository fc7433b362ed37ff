//! Merging: which small objects become one, and how.
//!
//! Invariant: a merged object has every number of its name, and no single object is deleted before
//! a merged one with it has been read back. Nothing else records a merge, so it can end anywhere,
//! and any number of processes can make the same one.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::error::Error;
use crate::names::{MERGED_COUNTS, Object, Series};
use crate::objects::Archive;
use crate::records::Merged;
use crate::series::{FETCHED_COUNT, Listing, SeriesReader, runs_of};

/// The most bytes of a merged object. A reader holds one in memory.
pub(super) const MERGED_SIZE_MAX: u64 = 32 << 20;

/// Single objects that are replaced by one.
#[derive(Debug)]
pub(super) struct Merge {
    pub(super) numbers: Range<u64>,
    pub(super) members: Vec<Object>,
    /// The merged object is there already: only the members are left to delete.
    pub(super) is_stored: bool,
}

/// Plans the merges in a series whose objects before `end` are written. A merged object stands for
/// at most `count_max` numbers. They are merged when so many are there, so none is merged twice.
pub(super) fn plan(listing: &Listing, end: u64, count_max: u64) -> Vec<Merge> {
    let members_of = |numbers: &Range<u64>| {
        let at = |number| listing.single.partition_point(|it| it.numbers.start < number);
        &listing.single[at(numbers.start)..at(numbers.end)]
    };
    let merge = |numbers: Range<u64>, is_stored| {
        let members = members_of(&numbers).to_vec();
        Merge { numbers, members, is_stored }
    };
    let unfinished = listing.merged.iter().filter(|it| !members_of(&it.numbers).is_empty());
    let mut merges: Vec<Merge> = unfinished.map(|it| merge(it.numbers.clone(), true)).collect();
    let merged = runs_of(listing.merged.iter().map(|it| it.numbers.clone()));
    let is_unmerged = |numbers: &Range<u64>| {
        let next = merged.get(merged.partition_point(|run| run.end <= numbers.start));
        next.is_none_or(|run| numbers.start < run.start)
    };
    // The newest stay single: readers find the end by them, and most read nothing else.
    let end = end.saturating_sub(count_max / 4) / count_max * count_max;
    for run in runs_of(listing.single.iter().map(|it| it.numbers.clone()).filter(is_unmerged)) {
        let mut first = run.start;
        while first < run.end.min(end) {
            let is_possible = |count: &u64| {
                *count <= count_max && first.is_multiple_of(*count) && first + count <= run.end
            };
            let is_small = |count: &u64| {
                let sizes = members_of(&(first..first + count)).iter().map(|it| it.size);
                sizes.fold(0, u64::saturating_add) <= MERGED_SIZE_MAX
            };
            let count = MERGED_COUNTS.into_iter().filter(is_possible).find(is_small);
            merges.extend(count.map(|count| merge(first..first + count, false)));
            first += count.unwrap_or(1);
        }
    }
    merges
}

impl Merge {
    /// Stores the merged object, and deletes its members.
    ///
    /// # Errors
    /// Every object can be read as before. `Missing` if another process has deleted one first.
    pub(super) fn run(&self, archive: &Archive, series: Series) -> Result<(), Error> {
        let name = series.merged_name(&self.numbers);
        if !self.is_stored {
            // All objects of this name have the same members, unless one is damaged.
            archive.put(&name, &archive.seal(&name, &self.gather(archive, series)?))?;
        }
        let Merged { members } = archive.get(&name)?;
        let names = self.members.iter().map(|member| member.name.clone());
        archive.delete(&names.filter(|name| members.contains_key(name)).collect::<Vec<_>>())
    }

    fn gather(&self, archive: &Archive, series: Series) -> Result<Merged, Error> {
        let mut reader = SeriesReader::new(series);
        let mut members = BTreeMap::new();
        let batch_of = |object: &Object| object.numbers.start / FETCHED_COUNT;
        for batch in self.members.chunk_by(|one, other| batch_of(one) == batch_of(other)) {
            let names: Vec<String> = batch.iter().map(|it| it.name.clone()).collect();
            reader.fetch(archive, batch[0].numbers.start, &names)?;
            for name in names {
                let sealed = reader.take(&name)?.ok_or_else(|| Error::Missing(name.clone()))?;
                archive.check(&name, sealed.clone())?;
                members.insert(name, sealed);
            }
        }
        Ok(Merged { members })
    }
}
