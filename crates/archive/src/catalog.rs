//! The catalog: what an archive holds. It is the sum of the log's records, and is saved among them
//! now and then, so that a reader needs only the last few.

pub(crate) mod losses;
pub(crate) mod spans;

use causality::{Clock, Millis, NodeId};
use codec::{DecodeError, coded_struct};
use sorted::VecMap;
use wire::archive::{Cluster, Head, Logged};

use crate::error::Error;
use crate::names::{NUMBER_END, Series, log_name};
use crate::objects::{Archive, End};
use crate::records::{Base, Doubt, LogObject, Record};
use crate::series::SeriesReader;
use losses::Losses;

/// A smaller step back of the date is smoothed over.
pub(crate) const STEP_BACK_MS_MAX: u64 = 10_000;

/// What an archive holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    /// The number of the log's next object.
    pub next: u64,
    /// The cluster, as it was last seen.
    pub cluster: Cluster,
    /// Oldest first.
    pub bases: Vec<Base>,
    /// What it needs and lacks.
    pub losses: Losses,
    pub(crate) shards: Vec<Progress>,
    /// Doubtful spans that have ended, with their first and last dates.
    pub(crate) doubts: Vec<(Millis, Millis)>,
    /// By node and shard, a position before which the node's log has nothing that the archive
    /// lacks. A wrong one costs a base, and never makes the archive wrong.
    pub(crate) bookmarks: VecMap<NodeId, VecMap<u16, u64>>,
}
coded_struct!(Catalog { next, cluster, bases, losses, shards, doubts, bookmarks });

/// How far one shard is archived.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// All its operations, those of retired actors too.
    pub(crate) clock: Clock,
    /// All units up to this date are there.
    pub(crate) through: Millis,
    /// The earliest date that the next unit may have.
    pub(crate) floor: Millis,
    /// The bytes of its entries since its last base.
    pub(crate) log_size: u64,
    /// Since when it is doubtful, and why.
    pub(crate) doubt: Option<(Millis, Doubt)>,
}
coded_struct!(Progress { clock, through, floor, log_size, doubt });

impl Catalog {
    /// Reads what an archive holds now.
    ///
    /// # Errors
    /// One of the log's last objects cannot be read.
    pub fn load(archive: &Archive) -> Result<Self, Error> {
        let End { next, through } = archive.end()?;
        let mut catalog = Self::load_before(archive, next)?;
        catalog.shards.iter_mut().zip(through).for_each(|(it, date)| it.reach(date));
        Ok(catalog)
    }

    /// Reads the catalog with which an archiver goes on, and looks for losses. If the end of the
    /// log is damaged, it goes on after that with what came before.
    ///
    /// # Errors
    /// The bucket failed.
    pub fn resume(archive: &Archive) -> Result<Self, Error> {
        let mut catalog = match Self::load(archive) {
            Err(Error::Missing(_) | Error::Damaged { .. }) => {
                let end = archive.end()?.next;
                let mut left = Self::salvage(archive)?.unwrap_or_else(|| Self::empty(archive));
                if left.next < end {
                    left.losses.skipped.push((left.next, end));
                    left.next = end;
                }
                left
            }
            loaded => loaded?,
        };
        crate::keeper::survey(archive, &mut catalog)?;
        Ok(catalog)
    }

    /// Reads what the objects before a number hold.
    pub(crate) fn load_before(archive: &Archive, next: u64) -> Result<Self, Error> {
        let Some(last) = next.checked_sub(1) else { return Ok(Self::empty(archive)) };
        let first = archive.log(last)?.catalog_at.min(last);
        let saved = archive.log(first)?.catalog.filter(|saved| saved.is_possible(archive, first));
        let saved = saved.ok_or_else(|| Error::damaged(&log_name(first), "it has no catalog"));
        let mut catalog = saved?;
        for object in archive.logs(first + 1..next) {
            let (name, object) = object?;
            catalog.apply_all(&name, &object)?;
        }
        Ok(catalog)
    }

    /// Reads what an archive held before the damage that makes [`Self::load`] fail.
    ///
    /// # Errors
    /// The bucket failed. `None` if no catalog is left.
    pub fn salvage(archive: &Archive) -> Result<Option<Self>, Error> {
        let mut reader = SeriesReader::new(Series::Log);
        let mut read = |number| match reader.find::<LogObject>(archive, number, &log_name(number)) {
            Err(Error::Damaged { .. }) => Ok(None),
            found => found,
        };
        for number in archive.list_series(Series::Log)?.runs().into_iter().flatten().rev() {
            let saved = read(number)?.and_then(|it| it.catalog);
            let Some(mut catalog) = saved.filter(|it| it.is_possible(archive, number)) else {
                continue;
            };
            while let Some(object) = read(catalog.next)? {
                let mut later = catalog.clone();
                if later.apply_all(&log_name(catalog.next), &object).is_err() {
                    break;
                }
                catalog = later;
            }
            return Ok(Some(catalog));
        }
        Ok(None)
    }

    fn empty(archive: &Archive) -> Self {
        Self { shards: vec![Progress::default(); archive.shard_count().into()], ..Self::default() }
    }

    /// Whether an archiver can have saved it in an object. A checksum is easy to forge.
    fn is_possible(&self, archive: &Archive, number: u64) -> bool {
        let is_known = |shard: &u16| *shard < archive.shard_count();
        let is_possible = |base: &Base| {
            base.id < NUMBER_END && base.log <= number && base.shards.keys().all(is_known)
        };
        self.next == number + 1
            && self.shards.len() == usize::from(archive.shard_count())
            && self.bases.iter().all(is_possible)
    }

    /// Whether the archive has writes, and a node knows none of their actors: its cluster has only
    /// the name in common with the one that was archived.
    #[must_use]
    pub fn is_stranger(&self, head: &Head) -> bool {
        let mut known = head.shards.iter().flat_map(|(shard, told)| {
            let sealed = head.sealed.as_ref().and_then(|all| all.get(shard));
            let actors =
                self.shards.get(usize::from(*shard)).into_iter().flat_map(|it| it.clock.iter());
            actors.map(move |(actor, _)| {
                told.clock.get(actor).is_some() || sealed.is_some_and(|it| it.is_retired(actor))
            })
        });
        known.next().is_some_and(|first| !first) && !known.any(|other| other)
    }

    /// The first object of the log from which all the rest can be played, on complete bases of
    /// all shards that nothing lost comes after.
    #[must_use]
    pub fn first_playable(&self) -> Option<u64> {
        let first = |shard| {
            let sound = self.bases_of(shard).rev().take_while(|it| !self.losses.cuts_off(it));
            Some(sound.filter(|base| base.is_complete()).last()?.log + 1)
        };
        (0..).take(self.shards.len()).try_fold(0, |last, shard| Some(first(shard)?.max(last)))
    }

    /// The number of the oldest object of the log that is kept.
    #[must_use]
    pub fn first(&self) -> u64 {
        self.bases.first().map_or(0, |base| base.log)
    }

    /// The date of the latest record. It rises as long as an archiver gets on.
    #[must_use]
    pub fn floor(&self) -> Millis {
        self.shards.iter().map(|shard| shard.floor).max().unwrap_or_default()
    }

    /// The operations of a shard that the archive has at its end.
    #[must_use]
    pub fn clock(&self, shard: u16) -> &Clock {
        &self.shard(shard).clock
    }

    pub(crate) fn shard(&self, shard: u16) -> &Progress {
        &self.shards[usize::from(shard)]
    }

    /// The bases of a shard, oldest first.
    pub(crate) fn bases_of(&self, shard: u16) -> impl DoubleEndedIterator<Item = &Base> {
        self.bases.iter().filter(move |base| base.shards.contains_key(&shard))
    }

    pub(crate) fn next_base(&self) -> u64 {
        self.bases.last().map_or(0, |base| base.id + 1)
    }

    pub(crate) fn apply(&mut self, record: &Record) -> Result<(), DecodeError> {
        match record {
            Record::Unit { time, entries } => {
                for logged in Logged::all(entries) {
                    let Logged::Entry { shard, dot, record } = logged? else { continue };
                    let progress = self.shard_mut(shard)?;
                    progress.clock.insert(dot);
                    progress.floor = progress.floor.max(time.date);
                    progress.log_size = progress.log_size.saturating_add(record.len() as u64);
                }
            }
            Record::Through { time, shards } => {
                for shard in shards {
                    self.shard_mut(*shard)?.reach(time.date);
                }
            }
            Record::Base { base, clocks } => self.add_base(base, clocks)?,
            Record::Copied { id, state, part_counts } => {
                for base in self.bases.iter_mut().filter(|it| it.id == *id) {
                    base.state = *state;
                    base.part_counts.clone_from(part_counts);
                }
            }
            Record::Doubt { from, doubt, shards } => {
                for shard in shards {
                    let known = self.shard_mut(*shard)?.doubt.get_or_insert((*from, *doubt));
                    *known = (known.0.min(*from), known.1.max(*doubt));
                }
            }
            Record::Settled { from, shards } => {
                for shard in shards {
                    let doubt = self.shard_mut(*shard)?.doubt.take();
                    self.end_doubt(doubt.filter(|(_, doubt)| *doubt == Doubt::Partial), *from);
                }
            }
            Record::Late { from, until } => self.add_doubt(*from, *until),
            Record::Cluster(cluster) => self.cluster = cluster.clone(),
            Record::Pruned(id) => self.prune(*id),
            Record::Lost(losses) => self.losses = losses.clone(),
            Record::Sums { time, sums } => {
                for shard in sums.keys() {
                    let progress = self.shard_mut(*shard)?;
                    progress.floor = progress.floor.max(time.date);
                }
            }
        }
        Ok(())
    }

    /// Gives up all before a base.
    pub(crate) fn prune(&mut self, id: u64) {
        self.bases.retain(|base| base.id >= id);
        let oldest = self.bases.iter().map(|base| base.time.date).min().unwrap_or_default();
        self.doubts.retain(|(_, last)| *last >= oldest);
        let mut losses = std::mem::take(&mut self.losses);
        losses.forget_before(self);
        self.losses = losses;
    }

    /// Adds the log's next object.
    fn apply_all(&mut self, name: &str, object: &LogObject) -> Result<(), Error> {
        let mut records = object.records.iter();
        records.try_for_each(|it| self.apply(it)).map_err(|it| Error::damaged(name, it))?;
        self.next += 1;
        Ok(())
    }

    fn add_base(&mut self, base: &Base, clocks: &VecMap<u16, Clock>) -> Result<(), DecodeError> {
        if base.id != self.next_base() || base.log != self.next {
            return Err(DecodeError::Unknown("base"));
        }
        let date = base.time.date;
        for shard in base.shards.keys() {
            let progress = self.shard_mut(*shard)?;
            progress.log_size = 0;
            progress.reach(date.minus(1));
        }
        for (shard, clock) in clocks {
            let (clock, through) = (clock.clone(), date.minus(1));
            let new = Progress { clock, through, floor: date, ..Progress::default() };
            let old = std::mem::replace(self.shard_mut(*shard)?, new);
            self.end_doubt(old.doubt, date);
        }
        // When time has gone back in every shard, the doubts of dates to come are void.
        let future = date.plus(STEP_BACK_MS_MAX);
        if self.shards.iter().all(|shard| shard.floor <= future) {
            self.doubts.iter_mut().filter(|it| it.1 > future).for_each(|it| it.1 = date.minus(1));
            self.doubts.retain(|(from, until)| from <= until);
        }
        self.bases.push(base.clone());
        Ok(())
    }

    fn end_doubt(&mut self, doubt: Option<(Millis, Doubt)>, settled: Millis) {
        if let Some((from, _)) = doubt.filter(|(from, _)| *from < settled) {
            self.add_doubt(from, settled.minus(1));
        }
    }

    fn add_doubt(&mut self, from: Millis, until: Millis) {
        match self.doubts.last_mut().filter(|last| from <= last.1.plus(1) && last.0 <= until) {
            Some(last) => *last = (last.0.min(from), last.1.max(until)),
            None => self.doubts.push((from, until)),
        }
    }

    fn shard_mut(&mut self, shard: u16) -> Result<&mut Progress, DecodeError> {
        self.shards.get_mut(usize::from(shard)).ok_or(DecodeError::Unknown("shard"))
    }
}

impl Progress {
    fn reach(&mut self, date: Millis) {
        self.through = self.through.max(date);
        self.floor = self.floor.max(date.plus(1));
    }
}
