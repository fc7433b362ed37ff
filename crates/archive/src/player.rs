//! The player: loads bases into a store, and replays the log on them as a node does after a crash.
//!
//! So counters, clears, streams and expiry need no rule of their own here.

use std::ops::Range;

use causality::Millis;
use replica::{Condition, Page, Replica, ReplicaError, Restoring, SnapshotState};
use sorted::VecMap;
use storage::{DurableStore, Entry, EntryId};
use wire::archive::{Logged, Sum};

use crate::catalog::Catalog;
use crate::error::Error;
use crate::names::{base_name, log_name};
use crate::objects::Archive;
use crate::records::{Base, BasePart, Record, Time};

/// The store's budgets are enforced after so many bytes.
const UPKEEP_SIZE: usize = 256 << 10;
/// The bytes of compaction after each checkpoint: enough to keep up with it.
const COMPACTION_SIZE: usize = 256 << 20;

/// Where a replay ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// After the last unit of this date.
    Date(Millis),
    /// Before this object of the log.
    Object(u64),
}

/// What a player has done so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Played {
    /// The shards that are loaded from bases.
    pub shards_count: usize,
    /// The bytes of their rows, and of the operations.
    pub size: u64,
    /// The operations that are replayed.
    pub operations_count: u64,
    /// The date of the last of them.
    pub date: Millis,
    /// The cluster's digests that were compared.
    pub sums_count: u64,
}

/// Replicas in a store of their own.
#[derive(Debug)]
pub struct Player {
    archive: Archive,
    store: DurableStore,
    shards: VecMap<u16, Shard>,
    played: Played,
    fallbacks: Vec<Error>,
    /// Whether a digest that differs ends the replay.
    is_strict: bool,
    unkept_size: usize,
    entry: Entry,
}

#[derive(Debug)]
pub(crate) struct Shard {
    pub(crate) replica: Replica,
    pub(crate) time: Time,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// For the record of its base.
    Waiting(u64),
    Playing,
    /// It has reached the goal, or a break in the log.
    Ended,
}

impl Player {
    /// Makes a player over an empty store.
    #[must_use]
    pub fn new(archive: Archive, store: DurableStore) -> Self {
        let entry = Entry { shard: 0, id: EntryId { actor: 0, counter: 0 }, record: Vec::new() };
        let (shards, played, fallbacks) = Default::default();
        Self { archive, store, shards, played, fallbacks, is_strict: true, unkept_size: 0, entry }
    }

    /// Goes on where a digest differs from the cluster's.
    pub const fn ignore_digests(&mut self) {
        self.is_strict = false;
    }

    /// Brings shards to a goal, from the last complete base before it that can be read.
    ///
    /// # Errors
    /// The shards are then at no particular moment, and must not be used.
    pub fn restore(
        &mut self,
        catalog: &Catalog,
        (shards, goal): (&[u16], Goal),
        progress: &mut dyn FnMut(&Played),
    ) -> Result<(), Error> {
        let (until, end) = match goal {
            Goal::Date(date) => (date, catalog.next),
            Goal::Object(number) => (Millis(u64::MAX), number),
        };
        let mut base_logs = Vec::new();
        for shard in shards.iter().copied() {
            let is_late = |it: &&Base| !it.is_complete() || it.time.date > until || it.log >= end;
            let bases = catalog.bases_of(shard).rev().skip_while(is_late);
            let base = self.load_first(bases, shard, progress)?;
            self.shards.entry(shard).and_modify(|it| it.stage = Stage::Waiting(base.id));
            base_logs.push(base.log);
        }
        self.store.checkpoint()?;
        let mut first = base_logs.iter().copied().min();
        while let Some(from) = first {
            // What the log has lost after the goal is not needed.
            let hole = catalog.losses.holes.iter().find(|hole| from < hole.first);
            let end = hole.filter(|it| until <= it.through).map_or(end, |it| it.first.min(end));
            self.play_objects(catalog, from..end, until, progress)?;
            // Where the clock has gone back, a base of an earlier date may lie beyond that loss.
            first = base_logs.iter().copied().filter(|log| from < *log && end <= *log).min();
            if first.is_some() {
                marks::hit!(restore_stepped_over_a_loss);
                let playing = self.shards.values_mut().filter(|it| it.stage == Stage::Playing);
                playing.for_each(|shard| shard.stage = Stage::Ended);
            }
        }
        Ok(())
    }

    /// Plays objects of the log, until all shards have ended.
    fn play_objects(
        &mut self,
        catalog: &Catalog,
        numbers: Range<u64>,
        until: Millis,
        progress: &mut dyn FnMut(&Played),
    ) -> Result<(), Error> {
        let archive = self.archive.clone();
        for (number, object) in numbers.clone().zip(archive.logs(numbers)) {
            if catalog.losses.skipped.iter().any(|(from, to)| (*from..*to).contains(&number)) {
                return Err(Error::Missing(log_name(number)));
            }
            let (name, object) = object?;
            for record in &object.records {
                self.play(&name, record, until)?;
            }
            progress(&self.played);
            if self.shards.values().all(|shard| shard.stage == Stage::Ended) {
                break;
            }
        }
        Ok(())
    }

    /// Returns, for each shard that has come from an older base, what was wrong with the newer.
    #[must_use]
    pub fn fallbacks(&self) -> &[Error] {
        &self.fallbacks
    }

    /// Returns what it has done.
    #[must_use]
    pub const fn played(&self) -> Played {
        self.played
    }

    /// Returns the cluster time of a date, as the clocks were related at the end of the replay.
    #[must_use]
    pub fn cluster_time(&self, date: Millis) -> Millis {
        let latest = self.shards.values().map(|shard| shard.time).max_by_key(|time| time.date);
        latest.unwrap_or_default().at(date).cluster
    }

    /// Returns the replicas, and their store.
    #[must_use]
    pub fn finish(self) -> (Vec<Replica>, DurableStore) {
        (self.shards.into_values().map(|shard| shard.replica).collect(), self.store)
    }

    pub(crate) fn shard(&mut self, shard: u16) -> (&Shard, &mut DurableStore) {
        (&self.shards[&shard], &mut self.store)
    }

    /// Whether the next units of a shard are replayed.
    pub(crate) fn is_playing(&self, shard: u16) -> bool {
        self.shards.get(&shard).is_some_and(|shard| shard.stage == Stage::Playing)
    }

    /// Replaces a shard by its copy in a base, at the base's record.
    pub(crate) fn replace(&mut self, base: &Base, shard: u16) -> Result<(), Error> {
        self.load(base, shard, &mut |_| {})?;
        Ok(self.store.checkpoint()?)
    }

    /// Plays no more of any shard until it is replaced: the log has a hole here.
    pub(crate) fn end_all(&mut self) {
        self.shards.values_mut().for_each(|shard| shard.stage = Stage::Ended);
    }

    /// Lets time pass in a shard. Dates stand still after the calendar has gone back, and keys
    /// still expire.
    pub(crate) fn reach(&mut self, shard: u16, time: Time) {
        if let Some(Shard { time: Time { date, cluster }, .. }) = self.shards.get_mut(&shard) {
            (*date, *cluster) = (time.date.max(*date), time.cluster.max(*cluster));
        }
    }

    /// Plays a record of the object `name`, unless it is later than `until`.
    pub(crate) fn play(&mut self, name: &str, record: &Record, until: Millis) -> Result<(), Error> {
        match record {
            Record::Unit { time, entries } if time.date <= until => {
                self.replay(name, *time, entries)?;
            }
            Record::Sums { time, sums } if time.date <= until => {
                for (shard, sum) in sums {
                    self.compare(name, (*shard, *time), *sum)?;
                }
            }
            Record::Through { time, shards } => {
                for shard in shards.iter().copied() {
                    if self.is_playing(shard) {
                        self.reach(shard, time.at(time.date.min(until)));
                    }
                    if self.is_playing(shard) && time.date >= until {
                        self.shards.entry(shard).and_modify(|it| it.stage = Stage::Ended);
                    }
                }
            }
            Record::Base { base, .. } => {
                for (number, shard) in &mut self.shards {
                    shard.stage = match shard.stage {
                        Stage::Waiting(id) if id == base.id => Stage::Playing,
                        Stage::Playing if base.breaks(*number) => Stage::Ended,
                        stage => stage,
                    };
                    // Cluster time may have been set back. A player that begins at this base has
                    // the earlier time, and all must see the same keys from here on.
                    if shard.stage == Stage::Playing
                        && base.shards.contains_key(number)
                        && base.time.date <= until
                    {
                        shard.time.cluster = shard.time.cluster.min(base.time.cluster);
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Compares a shard with what a replica of the same clock has summed.
    pub(crate) fn compare(
        &mut self,
        name: &str,
        (shard, time): (u16, Time),
        sum: Sum,
    ) -> Result<(), Error> {
        if !self.is_playing(shard) {
            return Ok(());
        }
        self.reach(shard, time);
        let Shard { replica, time, .. } = self.shards.get_mut(&shard).expect("it is playing");
        // Horizons differ among replicas, and none may drop what has not expired by this time.
        if !(replica.horizon()..=time.cluster).contains(&sum.horizon) {
            return Ok(());
        }
        replica.adopt_horizon(&mut self.store, time.cluster, sum.horizon)?;
        replica.forget_side_effects();
        self.played.sums_count += 1;
        match replica.sum() == Some(sum) || !self.is_strict {
            true => Ok(()),
            false => Err(Error::Differs { name: name.into(), shard, date: time.date }),
        }
    }

    fn replay(&mut self, name: &str, time: Time, entries: &[u8]) -> Result<(), Error> {
        for logged in Logged::all(entries) {
            let logged = logged.map_err(|error| Error::damaged(name, error))?;
            let Logged::Entry { shard, dot, record } = logged else { continue };
            if !self.is_playing(shard) {
                continue;
            }
            self.reach(shard, time);
            let Self { shards, entry, store, played, .. } = self;
            (entry.shard, entry.id) =
                (shard, EntryId { actor: dot.actor.bits(), counter: dot.counter });
            record.clone_into(&mut entry.record);
            let replica = &mut shards.get_mut(&shard).expect("it is playing").replica;
            replica.replay(store, time.cluster, entry)?;
            if replica.condition() != Condition::Serving {
                return Err(ReplicaError::Quarantined.into());
            }
            (played.operations_count, played.date) = (played.operations_count + 1, time.date);
            self.keep_up(record.len())?;
        }
        Ok(())
    }

    /// Loads a shard from the first of its bases, newest first, that can be read. An older one
    /// gives the same data only as long as the log leads from it to the newer.
    fn load_first<'a>(
        &mut self,
        bases: impl Iterator<Item = &'a Base>,
        shard: u16,
        progress: &mut dyn FnMut(&Played),
    ) -> Result<&'a Base, Error> {
        let mut failure = None;
        for base in bases {
            match base.is_complete().then(|| self.load(base, shard, progress)) {
                None => {}
                Some(Ok(())) => {
                    self.fallbacks.extend(failure);
                    return Ok(base);
                }
                Some(Err(
                    error @ (Error::Missing(_) | Error::Damaged { .. } | Error::Bucket { .. }),
                )) => failure = failure.or(Some(error)),
                Some(Err(error)) => return Err(error),
            }
            if base.breaks(shard) {
                break;
            }
        }
        Err(failure.unwrap_or(Error::NoBase(shard)))
    }

    /// Loads a shard. It may be used after the next checkpoint.
    fn load(
        &mut self,
        base: &Base,
        shard: u16,
        progress: &mut dyn FnMut(&Played),
    ) -> Result<(), Error> {
        let mut restoring = None;
        for number in 0.. {
            let name = base_name(base.id, shard, number);
            let BasePart { state, pages, is_last } = self.archive.get(&name)?;
            if let Some(state) = state.as_deref().and_then(SnapshotState::decode) {
                restoring = Some(Restoring::begin(shard, &mut self.store, state));
            }
            let restoring = restoring.as_mut().filter(|_| !pages.is_empty());
            let restoring = restoring.ok_or_else(|| Error::damaged(&name, "it has no state"))?;
            let count = pages.len();
            for (index, rows) in pages.into_iter().enumerate() {
                let page = Page { rows: rows.into(), is_last: is_last && index + 1 == count };
                restoring.add(&mut self.store, &page).map_err(|error| match error {
                    ReplicaError::Store(error) => Error::Store(error),
                    error => Error::damaged(&name, error),
                })?;
                self.keep_up(page.rows.len())?;
            }
            self.played.shards_count += usize::from(is_last);
            progress(&self.played);
            if is_last {
                break;
            }
        }
        let replica = restoring.expect("there was a part").finish();
        self.shards.insert(shard, Shard { replica, time: base.time, stage: Stage::Playing });
        Ok(())
    }

    /// Keeps the store within its memory. No states are saved: an unfinished store is of no use.
    fn keep_up(&mut self, size: usize) -> Result<(), Error> {
        self.played.size += size as u64;
        self.unkept_size += size;
        if self.unkept_size < UPKEEP_SIZE {
            return Ok(());
        }
        self.unkept_size = 0;
        self.shards.values_mut().for_each(|shard| shard.replica.forget_side_effects());
        self.store.write_turn()?;
        if self.store.is_checkpoint_due() {
            self.store.checkpoint()?;
            for _ in 0..COMPACTION_SIZE / UPKEEP_SIZE {
                if self.store.maintain(UPKEEP_SIZE)? == storage::Work::Done {
                    break;
                }
            }
        }
        Ok(())
    }
}
