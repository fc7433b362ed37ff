//! The comparison of what a catalog needs with what a bucket has.

use std::collections::BTreeSet;
use std::ops::Range;

use causality::Millis;
use sorted::VecSet;

use crate::catalog::Catalog;
use crate::catalog::losses::{Hole, Losses};
use crate::error::Error;
use crate::names::{BASE, Object, Series, log_name};
use crate::objects::Archive;
use crate::series::{Listing, runs_of};

/// The objects that restores read.
#[derive(Debug)]
pub(super) struct Stock {
    bases: Vec<Object>,
    pub(super) log: Listing,
}

/// Replaces the losses that a catalog remembers by those that the archive has now. Of all objects
/// it reads only those that were damaged.
///
/// # Errors
/// The bucket failed.
pub fn survey(archive: &Archive, catalog: &mut Catalog) -> Result<(), Error> {
    let mut damaged = BTreeSet::new();
    for name in &catalog.losses.damaged {
        let is_sound = |sealed| archive.check(name, sealed).is_ok();
        if !archive.fetch(name).is_ok_and(|fetched| fetched.is_none_or(is_sound)) {
            damaged.insert(name.clone());
        }
    }
    let mut stock = Stock::list(archive)?;
    stock.leave_out(&damaged);
    catalog.losses = stock.losses(archive, catalog, &damaged)?;
    // What retention has deleted since the catalog was read is no loss.
    if !catalog.losses.is_empty()
        && let Ok(Catalog { bases, .. }) = Catalog::load(archive)
        && let Some(oldest) = bases.first()
    {
        catalog.prune(oldest.id);
    }
    Ok(())
}

impl Stock {
    pub(super) fn list(archive: &Archive) -> Result<Self, Error> {
        Ok(Self { bases: archive.list(BASE, "")?, log: archive.list_series(Series::Log)? })
    }

    pub(super) fn leave_out(&mut self, names: &BTreeSet<String>) {
        self.bases.retain(|object| !names.contains(&object.name));
        self.log.leave_out(names);
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Object> {
        self.bases.iter().chain(self.log.all())
    }

    /// The names of the log and of complete bases, in the order in which they were written.
    pub(super) fn oldest_first(&self, catalog: &Catalog) -> Vec<String> {
        let bases = self.bases.iter().filter_map(|object| {
            let base = catalog.bases.iter().find(|base| base.id == object.numbers.start)?;
            base.is_complete().then_some((base.log, &object.name))
        });
        let log = self.log.all().map(|object| (object.numbers.start, &object.name));
        let all: VecSet<(u64, &String)> = bases.chain(log).collect();
        all.into_iter().map(|(_, name)| name.clone()).collect()
    }

    /// What the catalog needs and the stock lacks. `damaged` has been left out of it.
    pub(super) fn losses(
        &self,
        archive: &Archive,
        catalog: &Catalog,
        damaged: &BTreeSet<String>,
    ) -> Result<Losses, Error> {
        let mut losses = Losses { skipped: catalog.losses.skipped.clone(), ..Losses::default() };
        let listed: VecSet<&String> = self.bases.iter().map(|object| &object.name).collect();
        for base in catalog.bases.iter().filter(|base| base.is_complete()) {
            let lacking = base.names().find(|name| !listed.contains(name));
            losses.bases.extend(lacking.map(|name| (base.id, name)));
        }
        let mut sound_from = 0;
        for Range { start: first, end } in self.holes(catalog) {
            let known = catalog.losses.holes.iter().find(|hole| hole.first == first);
            let has_base = catalog.bases.iter().any(|it| (sound_from..first).contains(&it.log));
            let through = match known.map(|hole| hole.through) {
                _ if !has_base => Millis(0),
                Some(through) if through > Millis(0) => through,
                _ => through_before(archive, first)?,
            };
            let merged =
                Series::Log.merged_names(first).into_iter().find(|it| damaged.contains(it));
            let name = merged.unwrap_or_else(|| log_name(first));
            losses.holes.push(Hole { first, end, through, name });
            sound_from = end;
        }
        losses.damaged.clone_from(damaged);
        losses.forget_before(catalog);
        Ok(losses)
    }

    /// The numbers that the log lacks, from the oldest base on.
    fn holes(&self, catalog: &Catalog) -> Vec<Range<u64>> {
        let mut next = catalog.bases.first().map_or(catalog.next, |base| base.log);
        let mut holes = Vec::new();
        for run in self.log.runs().into_iter().chain(std::iter::once(catalog.next..catalog.next)) {
            holes.push(next..run.start.min(catalog.next));
            next = next.max(run.end);
        }
        let skipped = catalog.losses.skipped.iter();
        holes.extend(skipped.map(|(first, end)| *first..catalog.next.min(*end)));
        runs_of(holes.into_iter().filter(|hole| !hole.is_empty()))
    }
}

/// The date up to which the objects before a number have all units.
fn through_before(archive: &Archive, number: u64) -> Result<Millis, Error> {
    match Catalog::load_before(archive, number) {
        Ok(catalog) => Ok(catalog.shards.iter().map(|it| it.through).min().unwrap_or_default()),
        Err(Error::Missing(_) | Error::Damaged { .. }) => Ok(Millis(0)),
        Err(error) => Err(error),
    }
}
