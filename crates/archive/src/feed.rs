//! The feed of changes: what each object of the log has changed, in the terms of the data types.
//!
//! Operations do not say that. A counter logs totals, a clear a clock, the loser of a race nothing
//! special, and an expiry nothing at all. So two players run one unit apart, and the feed is what
//! differs between them in the cells that the unit has touched.
//!
//! Invariant: `changes/N` is a function of the archive up to `log/N`. So a position keeps its
//! meaning, whichever process writes it and however often.

pub(crate) mod change;
mod diff;
mod elements;
pub(crate) mod reader;

use std::collections::{BTreeMap, BTreeSet};

use causality::{Millis, NodeId};
use cells::types::deadline::NEVER;
use cells::{CellAddress, KeyAddress, Keyspace};
use replica::describe_record;
use sorted::VecSet;
use storage::{DurableStore, ScanControl};
use wire::archive::Logged;

use crate::catalog::Catalog;
use crate::error::Error;
use crate::mutation::Mutation;
use crate::names::{Series, changes_name, log_name};
use crate::objects::Archive;
use crate::player::{Goal, Player};
use crate::records::{Base, BaseState, LogObject, Record, Time};
use crate::series::SeriesReader;
use change::{Change, ChangesPart};
use diff::{Cause, Touched};
use reader::{Position, end_of_feed};

/// A part of the feed ends at this many bytes. Parts that were written earlier depend on it.
const PART_SIZE: usize = 4 << 20;
/// So many keys are listed at a time.
const KEYS_COUNT: usize = 1024;
/// The keyspaces of clients.
const KEYSPACES: std::ops::RangeInclusive<u32> = 1..=16;

type Emit<'a> = dyn FnMut(Change) -> Result<(), Error> + 'a;

/// The touched keys of some shards.
type Keys = BTreeMap<(u16, Keyspace, Vec<u8>), Touched>;

/// The writer of an archive's feed.
#[derive(Debug)]
pub struct Feed {
    archive: Archive,
    /// The data before the record that is being played, and after it.
    behind: Player,
    ahead: Player,
    log: SeriesReader,
    /// The object of the log that is played next.
    next: u64,
}

impl Feed {
    /// Goes on where the feed ends. If it has not begun, or the log after its end is gone, it
    /// begins at the newest bases. `None` until every shard has one that no loss comes after.
    ///
    /// # Errors
    /// The archive cannot be played up to there.
    pub fn open(
        archive: &Archive,
        mut empty_store: impl FnMut() -> Result<DurableStore, Error>,
    ) -> Result<Option<Self>, Error> {
        let end = end_of_feed(archive)?;
        let catalog = Catalog::load(archive)?;
        let complete = |shard| catalog.bases_of(shard).filter(|base| base.is_complete());
        let shards: Vec<u16> = (0..archive.shard_count()).collect();
        let is_playable = |end: &u64| catalog.first_playable().is_some_and(|first| first <= *end);
        let newest = shards.iter().map(|shard| Some(complete(*shard).next_back()?.log + 1));
        let first = newest.collect::<Option<Vec<_>>>().and_then(|all| all.into_iter().max());
        let Some(next) = end.filter(is_playable).or(first.filter(is_playable)) else {
            return Ok(None);
        };
        let mut play = || play_up_to((archive, &catalog), next, empty_store()?);
        let log = SeriesReader::new(Series::Log);
        Ok(Some(Self { archive: archive.clone(), behind: play()?, ahead: play()?, log, next }))
    }

    /// Returns the object of the log that is played next.
    #[must_use]
    pub const fn next(&self) -> u64 {
        self.next
    }

    /// Writes the changes of the log's next object. False if that is not there yet, or has a base
    /// that is still being copied.
    ///
    /// # Errors
    /// The feed must be opened again.
    pub fn advance(&mut self) -> Result<bool, Error> {
        let name = log_name(self.next);
        let object = match self.log.find::<LogObject>(&self.archive, self.next, &name)? {
            Some(object) => object,
            None if self.archive.end()?.next <= self.next => return Ok(false),
            // It has just come, or it is lost.
            None => self.archive.log(self.next)?,
        };
        let Some(bases) = self.bases_in(&object)? else { return Ok(false) };
        let (archive, number) = (self.archive.clone(), self.next);
        let (mut part, mut part_number, mut size) = (ChangesPart::default(), 0, 0);
        let mut write = |part: ChangesPart| {
            let name = changes_name(number, part_number);
            part_number += 1;
            archive.create(&name, &archive.seal(&name, &part)).map(drop)
        };
        let mut emit = |change: Change| {
            size += change.size();
            part.changes.push(change);
            if size < PART_SIZE {
                return Ok(());
            }
            size = 0;
            write(std::mem::take(&mut part))
        };
        for record in &object.records {
            self.play(&name, record, &bases, &mut emit)?;
        }
        write(ChangesPart { is_last: true, ..part })?;
        self.next += 1;
        Ok(true)
    }

    /// Returns the date at which the next key or field expires.
    ///
    /// # Errors
    /// The store failed.
    pub fn next_expiry(&mut self) -> Result<Option<Millis>, Error> {
        let mut dates = Vec::new();
        for shard in 0..self.archive.shard_count() {
            let (shard, store) = self.behind.shard(shard);
            let next =
                shard.replica.expirations(store, None, (shard.time.cluster.plus(1), NEVER), 1)?;
            dates.extend(next.first().map(|next| shard.time.date_of(next.at)));
        }
        Ok(dates.into_iter().min())
    }

    /// Returns the complete bases of an object that the players need; `None` while one may yet be.
    fn bases_in(&self, object: &LogObject) -> Result<Option<Vec<Base>>, Error> {
        let bases = object.records.iter().filter_map(|record| match record {
            Record::Base { base, .. } => Some(base),
            _ => None,
        });
        let is_needed = |base: &Base| {
            base.shards.keys().any(|shard| base.breaks(*shard) || !self.behind.is_playing(*shard))
        };
        if !bases.clone().any(is_needed) {
            return Ok(Some(Vec::new()));
        }
        let catalog = Catalog::load(&self.archive)?;
        if catalog.first() > self.next {
            return Err(Error::Missing(log_name(self.next)));
        }
        let mut listed = catalog.bases;
        listed.retain(|it| {
            it.state != BaseState::Abandoned && bases.clone().any(|one| one.id == it.id)
        });
        Ok(listed.iter().all(Base::is_complete).then_some(listed))
    }

    fn play(
        &mut self,
        name: &str,
        record: &Record,
        bases: &[Base],
        emit: &mut Emit<'_>,
    ) -> Result<(), Error> {
        let (time, shards, keys) = match record {
            Record::Unit { time, entries } => {
                let keys = self
                    .touched_by(entries)
                    .ok_or_else(|| Error::damaged(name, "an entry is malformed"))?;
                let shards: VecSet<u16> = keys.keys().map(|(shard, ..)| *shard).collect();
                (*time, shards.into_iter().collect(), keys)
            }
            Record::Through { time, shards } => (*time, shards.clone(), Keys::new()),
            Record::Sums { time, sums } => (*time, sums.keys().copied().collect(), Keys::new()),
            Record::Base { base, .. } => {
                let continued = base.shards.keys().copied().filter(|shard| !base.breaks(*shard));
                let shards = Vec::from_iter(continued);
                let revived = self.expired_after(base.time, &shards)?;
                (base.time, shards, revived)
            }
            // This object's archiver has not seen the one before, and takes its writes again.
            Record::Lost(losses) if losses.skipped.iter().any(|(_, end)| *end == self.next) => {
                return Err(Error::Missing(log_name(self.next - 1)));
            }
            _ => return Ok(()),
        };
        shards.into_iter().try_for_each(|shard| self.expire(shard, time, emit))?;
        self.ahead.play(name, record, Millis(u64::MAX))?;
        self.compare(&keys, Cause::Write, emit)?;
        self.behind.play(name, record, Millis(u64::MAX))?;
        let Record::Base { base, .. } = record else { return Ok(()) };
        for base in bases.iter().filter(|complete| complete.id == base.id) {
            base.shards.keys().try_for_each(|shard| self.take_base(base, *shard, emit))?;
        }
        Ok(())
    }

    fn touched_by(&self, entries: &[u8]) -> Option<Keys> {
        let mut keys = Keys::new();
        for logged in Logged::all(entries) {
            let Logged::Entry { shard, dot, record } = logged.ok()? else { continue };
            if self.behind.is_playing(shard) {
                touch(&mut keys, shard, describe_record(record)?.1, Some(dot.actor.node()));
            }
        }
        Some(keys)
    }

    /// Returns the keys that come back if cluster time is set back.
    fn expired_after(&mut self, time: Time, shards: &[u16]) -> Result<Keys, Error> {
        let mut keys = Keys::new();
        for number in shards.iter().copied() {
            if self.behind.is_playing(number) {
                let until = self.behind.shard(number).0.time.cluster;
                self.touch_expiring(&mut keys, number, (time.cluster, until))?;
            }
        }
        if !keys.is_empty() {
            marks::hit!(feed_revived_keys);
        }
        Ok(keys)
    }

    /// Adds what expires after one time, and by another.
    fn touch_expiring(
        &mut self,
        keys: &mut Keys,
        number: u16,
        (after, until): (Millis, Millis),
    ) -> Result<(), Error> {
        let (shard, store) = self.behind.shard(number);
        if after < until {
            let span = (after.plus(1), until);
            for expiration in shard.replica.expirations(store, None, span, usize::MAX)? {
                touch(keys, number, expiration.cell.borrow(), None);
            }
        }
        Ok(())
    }

    /// Lets time pass in a shard, and says what has expired meanwhile.
    fn expire(&mut self, number: u16, time: Time, emit: &mut Emit<'_>) -> Result<(), Error> {
        if !self.behind.is_playing(number) {
            return Ok(());
        }
        self.ahead.reach(number, time);
        let until = self.ahead.shard(number).0.time.cluster;
        let after = self.behind.shard(number).0.time.cluster;
        let mut keys = Keys::new();
        if !self.archive.is_mutated(Mutation::ExpiryUnsaid) {
            self.touch_expiring(&mut keys, number, (after, until))?;
        }
        self.compare(&keys, Cause::Expiry, emit)?;
        self.behind.reach(number, time);
        Ok(())
    }

    /// Replaces a shard that the log does not lead up to, and says how that has changed it.
    fn take_base(&mut self, base: &Base, shard: u16, emit: &mut Emit<'_>) -> Result<(), Error> {
        if self.behind.is_playing(shard) {
            return Ok(());
        }
        self.ahead.replace(base, shard)?;
        if !self.archive.is_mutated(Mutation::BaseUnsaid) {
            let all = KEYSPACES.map(|it| ((shard, Keyspace(it), Vec::new()), Touched::whole(None)));
            self.compare(&all.collect(), Cause::Write, emit)?;
        }
        self.behind.replace(base, shard)
    }

    /// Emits what differs between the players. The empty key stands for all of its keyspace.
    fn compare(&mut self, keys: &Keys, cause: Cause, emit: &mut Emit<'_>) -> Result<(), Error> {
        let (Self { behind, ahead, archive, .. }, mut flushed) = (self, None);
        for ((shard, keyspace, key), touched) in keys.iter().filter(|it| it.0.1 != Keyspace::OWN) {
            let (shard, keyspace) = (*shard, *keyspace);
            let differ = |key: &[u8],
                          behind: &mut Player,
                          ahead: &mut Player,
                          emit: &mut Emit<'_>| {
                let players = (Some(behind.shard(shard)), ahead.shard(shard));
                diff::of_key(archive, players, KeyAddress { keyspace, key }, (touched, cause), emit)
            };
            if key.is_empty() {
                flushed = Some((shard, keyspace));
                let mut from = Some(0);
                while let Some(hash) = from {
                    let page;
                    (page, from) = list_keys(&mut [behind, ahead], (shard, keyspace), hash)?;
                    page.iter().try_for_each(|key| differ(key, behind, ahead, emit))?;
                }
            } else if flushed != Some((shard, keyspace)) {
                differ(key, behind, ahead, emit)?;
            }
        }
        Ok(())
    }
}

/// Emits all keys of a keyspace, or of all, as changes that make them. Returns the position from
/// which the feed leads on.
///
/// # Errors
/// The archive has no feed, or cannot be played; or `emit` has failed.
pub fn read_all_data(
    archive: &Archive,
    keyspace: Option<Keyspace>,
    empty_store: DurableStore,
    emit: &mut dyn FnMut(Change) -> Result<(), Error>,
) -> Result<Position, Error> {
    let position = Position::newest(archive)?;
    let mut player = play_up_to((archive, &Catalog::load(archive)?), position.number, empty_store)?;
    let touched = Touched::whole(None);
    for shard in 0..archive.shard_count() {
        for keyspace in KEYSPACES.map(Keyspace).filter(|it| keyspace.is_none_or(|one| one == *it)) {
            let mut from = Some(0);
            while let Some(hash) = from {
                let page;
                (page, from) = list_keys(&mut [&mut player], (shard, keyspace), hash)?;
                for key in &page {
                    let (players, key) =
                        ((None, player.shard(shard)), KeyAddress { keyspace, key });
                    diff::of_key(archive, players, key, (&touched, Cause::Write), emit)?;
                }
            }
        }
    }
    Ok(position)
}

fn play_up_to(
    (archive, catalog): (&Archive, &Catalog),
    number: u64,
    store: DurableStore,
) -> Result<Player, Error> {
    let (mut player, shards) = (Player::new(archive.clone(), store), 0..archive.shard_count());
    // Losses that an operator has accepted change digests, and must not end the feed.
    player.ignore_digests();
    player.restore(catalog, (&shards.collect::<Vec<_>>(), Goal::Object(number)), &mut |_| {})?;
    Ok(player)
}

fn touch(keys: &mut Keys, shard: u16, cell: CellAddress<'_>, node: Option<NodeId>) {
    keys.entry((shard, cell.key.keyspace, cell.key.key.to_vec()))
        .or_default()
        .add(cell.column, node);
}

/// Returns the next keys that any of the players has, from a hash on, and the hash to go on from.
fn list_keys(
    players: &mut [&mut Player],
    (shard, keyspace): (u16, Keyspace),
    from: u64,
) -> Result<(Vec<Vec<u8>>, Option<u64>), Error> {
    let (mut keys, mut next) = (BTreeSet::new(), None::<u64>);
    for player in players {
        let ((shard, store), mut count) = (player.shard(shard), 0);
        shard.replica.visit_keys(store, keyspace, from, &mut |key, hash| {
            count += 1;
            if count > KEYS_COUNT && hash > from {
                next = Some(next.map_or(hash, |other| other.min(hash)));
                return ScanControl::Stop;
            }
            keys.insert((hash, key.to_vec()));
            ScanControl::Continue
        })?;
    }
    let before = keys.into_iter().filter(|(hash, _)| next.is_none_or(|next| *hash < next));
    Ok((before.map(|(_, key)| key).collect(), next))
}
