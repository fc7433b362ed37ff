//! What an archive promises. A restore to a moment that is listed as whole
//!
//! - has whole transactions, each with its causes, and gives the same whenever it is made;
//! - has the writes that a majority had by then, and none that was made later or never committed;
//! - has the rows of its clock, by the cluster's own digests.
//!
//! When the faults have ended the archive reaches the cluster's state, and the feed folds to it.
//! If objects were lost, it has found them all by then, and lists only what it can restore.

use std::collections::BTreeMap;
use std::sync::Arc;

use archive::{Archive, Catalog, ChangeReader, Feed, Goal, Player, Position, Quality};
use causality::{Clock, Counters, Dot, Millis};

use super::copy::{Copy, text};
use super::{Backups, empty_store};
use crate::describe;
use crate::world::World;

pub(super) const CHECKER: &str = "backups";

/// How far a write may count later than it was made, without a doubt being listed.
const LATE_MS: u64 = 100;
/// How long the archive has to reach the cluster's state.
const CATCH_UP_MS: u64 = 60_000;
/// How many moments are restored at the end.
const MOMENTS_COUNT: usize = 10;

type Clocks = BTreeMap<u16, Clock>;

/// What the checks remember.
#[derive(Default)]
pub(super) struct Seen {
    samples: Vec<Sample>,
    /// All that any archiver has taken.
    archived: Clocks,
    /// Earlier restores.
    restored: BTreeMap<Millis, Clocks>,
    oldest: Option<Millis>,
    has_disorder: bool,
}

/// The cluster at one time.
struct Sample {
    at: Millis,
    /// The writes of present primaries that a majority has flushed, as those primaries know.
    committed: Clocks,
    /// All that the running actors have minted.
    minted: Clocks,
}

impl Seen {
    pub(super) fn note(&mut self, world: &World<'_>) {
        let (mut committed, mut minted) = (Clocks::new(), Clocks::new());
        let flushed = world.machines.iter().filter(|machine| machine.is_flushed());
        let flushed: Vec<_> = flushed.map(|machine| machine.id).collect();
        let nodes: Vec<_> = world.processes().collect();
        let clocks: Vec<BTreeMap<_, _>> = nodes.iter().map(|it| it.clocks().collect()).collect();
        for (node, own) in nodes.iter().zip(&clocks) {
            self.has_disorder |= node.is_unordered();
            let is_running = world.machines[world.index(node.id())].paused == 0;
            for (shard, clock) in own {
                let Some((actor, counters)) = clock.iter().find(|it| node.mints_as(it.0)) else {
                    continue;
                };
                minted.entry(*shard).or_default().insert_all(actor, counters);
                let holders = nodes.iter().zip(&clocks).filter(|it| flushed.contains(&it.0.id()));
                let bases = holders.filter_map(|(_, all)| Some(all.get(shard)?.get(actor)?.base()));
                let mut bases: Vec<u64> = bases.collect();
                bases.sort_unstable();
                if let Some(base) = bases.iter().rev().nth(world.setup.owner_count() as usize / 2)
                    && is_running
                    && node.has_lease(*shard)
                {
                    let is_settled = |it: &u64| !node.is_proposed(*shard, Dot::new(actor, *it));
                    let settled = Counters::up_to((1..=*base).rfind(is_settled).unwrap_or(0));
                    committed.entry(*shard).or_default().insert_all(actor, &settled);
                }
            }
        }
        self.samples.push(Sample { at: world.now, committed, minted });
    }

    pub(super) fn note_archived(&mut self, catalog: &Catalog, shard_count: u16) {
        (0..shard_count)
            .for_each(|it| self.archived.entry(it).or_default().union(catalog.clock(it)));
    }

    fn check_moment(&self, world: &World<'_>, date: Millis, clocks: &Clocks) -> Result<(), String> {
        let setup = world.setup;
        if setup.faults.contains(&"date") {
            return Ok(());
        }
        // Cluster time is that of one clock or another, and writes follow the clocks of peers.
        let error_ms = 2 * setup.clock_error_ms(world.now);
        let later = self.samples.iter().find(|sample| sample.at > date.plus(error_ms));
        for (shard, minted) in later.iter().flat_map(|sample| &sample.minted) {
            let beyond = clocks[shard].difference(minted);
            if minted.iter().any(|(actor, _)| beyond.get(actor).is_some()) {
                let beyond = describe::clock(&beyond);
                return Err(format!("has a later write among {beyond} of shard {shard}"));
            }
        }
        let is_promised =
            setup.datacenters.len() == 1 && !setup.has_changes() && world.data_loss_count == 0;
        let is_before = |it: &&Sample| is_promised && it.at.plus(error_ms + LATE_MS) < date;
        let mut earlier = self.samples.iter().filter(is_before).flat_map(|it| &it.committed);
        if let Some((shard, committed)) = earlier.find(|(shard, it)| !clocks[shard].covers(it)) {
            let lacking = describe::clock(&committed.difference(&clocks[shard]));
            return Err(format!("lacks {lacking} of shard {shard}, which a majority had"));
        }
        Ok(())
    }
}

impl Backups {
    /// Lets the reader of the feed read, and restores a moment, to compare with at the end.
    pub(super) fn look(&mut self, world: &World<'_>) -> Result<(), String> {
        let Ok(archive) = self.open(world, Arc::clone(&self.bucket.sound) as _) else {
            return Ok(());
        };
        self.copy.follow(&archive)?;
        let catalog = Catalog::load(&archive).map_err(text)?;
        self.seen.oldest = self.seen.oldest.or(catalog.spans().first().map(|span| span.from));
        if let Some(date) = catalog.newest().filter(|_| self.seen.restored.len() < MOMENTS_COUNT) {
            self.seen.restored.insert(date, restore(&archive, &catalog, date)?);
        }
        Ok(())
    }

    fn check_end(&mut self, world: &World<'_>, archive: &Archive) -> Result<(), String> {
        let catalog = Catalog::load(archive).map_err(text)?;
        verify(world, archive, &catalog)?;
        let spans = catalog.spans();
        let whole = spans.iter().filter(|span| span.quality == Quality::Whole);
        let mut dates: Vec<Millis> = whole.clone().flat_map(|it| [it.from, it.until]).collect();
        let span_ms = world.setup.duration_ms + 2_000;
        dates.extend((0..30).map(|_| crate::world::START.plus(self.rng.u64(..span_ms))));
        self.rng.shuffle(&mut dates);
        let is_whole = |date: &Millis| whole.clone().any(|it| (it.from..=it.until).contains(date));
        let earlier = self.seen.restored.keys().copied().filter(is_whole);
        for date in earlier.chain(dates.into_iter().filter(is_whole).take(MOMENTS_COUNT)) {
            let checked = restore(archive, &catalog, date)
                .and_then(|clocks| self.check_restored(world, &catalog, date, &clocks));
            let ms = date.0.wrapping_sub(crate::world::START.0).cast_signed();
            checked.map_err(|why| format!("the restore to {ms} ms {why}"))?;
        }
        self.check_history(world, &catalog)?;
        self.check_feed(archive, &catalog)
    }

    fn check_restored(
        &self,
        world: &World<'_>,
        catalog: &Catalog,
        date: Millis,
        clocks: &Clocks,
    ) -> Result<(), String> {
        let is_repeatable = !world.setup.faults.contains(&"date");
        let earlier = self.seen.restored.get(&date).filter(|_| is_repeatable);
        if let Some(earlier) = earlier.filter(|earlier| *earlier != clocks) {
            return Err(format!("has {clocks:?}, and an earlier one had {earlier:?}"));
        }
        self.seen.check_moment(world, date, clocks)?;
        world.check_whole(clocks, &|shard, dot| catalog.clock(shard).contains(dot))
    }

    /// Checks that nothing is missing or too much without a fault that explains it.
    fn check_history(&self, world: &World<'_>, catalog: &Catalog) -> Result<(), String> {
        let (setup, spans) = (world.setup, catalog.spans());
        let has_lost = world.data_loss_count > 0 || self.keeping.has_lost;
        if has_lost || setup.has_changes() || has_lost_rows(world) {
            return Ok(());
        }
        for (shard, archived) in &self.seen.archived {
            let extra = archived.difference(catalog.clock(*shard));
            if !extra.is_empty() {
                let extra = describe::clock(&extra);
                return Err(format!("{extra} of shard {shard} were archived, and are nowhere"));
            }
        }
        let (first, newest) = (spans[0].from, spans[spans.len() - 1].until);
        let limit = self.options.keep_ms.map_or(Millis(0), |keep_ms| newest.minus(keep_ms));
        let has_gap =
            catalog.bases.iter().skip(1).any(|it| it.shards.values().any(Option::is_some));
        let may_have_gap = self.seen.has_disorder
            || !setup.has_one_primary()
            || ["full", "low", "flush"].iter().any(|fault| setup.faults.contains(fault))
            || setup.log_history_size < 1 << 30
            || setup.datacenters.len() > 1;
        // A primary that the archiver has never reached keeps no history for it.
        let mut before = spans.iter().take_while(|span| span.quality != Quality::Gap);
        if has_gap && !may_have_gap && before.any(|span| span.quality == Quality::Whole) {
            return Err(format!("a base has broken with the log: {spans:?}"));
        }
        match self.seen.oldest.filter(|oldest| first > limit.max(*oldest) && !may_have_gap) {
            Some(_) => Err(format!("retention has left nothing before {first:?}")),
            None => Ok(()),
        }
    }

    fn check_feed(&mut self, archive: &Archive, catalog: &Catalog) -> Result<(), String> {
        let run_feed = || {
            let mut feed = Feed::open(archive, empty_store)?.expect("there are bases");
            while feed.advance()? {}
            Ok(())
        };
        run_feed().map_err(text)?;
        self.copy.follow(archive)?;
        let mut fresh = Copy::default();
        fresh.follow(archive)?;
        let names = self.copy.keys.keys().chain(fresh.keys.keys());
        if let Some(name) =
            names.into_iter().find(|it| self.copy.keys.get(it) != fresh.keys.get(it))
        {
            let (folded, data) = (self.copy.keys.get(name), fresh.keys.get(name));
            return Err(format!("the feed folds {name:?} to {folded:?}, and the data is {data:?}"));
        }
        // One process writes again, in one go, what several have written.
        let from = Position::oldest(archive).map_err(text)?;
        let read_all = || {
            let (mut reader, mut all) = (ChangeReader::new(archive.clone(), from)?, Vec::new());
            while let Some(changes) = reader.read()? {
                all.extend(changes);
            }
            Ok(all)
        };
        let before = read_all().map_err(text)?;
        let playable = from.object().max(catalog.first_playable().unwrap_or(1) - 1);
        for folder in ["changes/", "changes-merged/"] {
            let kept = format!("{folder}{playable:012}~");
            self.bucket.sound.objects().retain(|it, _| !it.starts_with(folder) || *it < kept);
        }
        run_feed().map_err(text)?;
        let after = read_all().map_err(text)?;
        match before.iter().zip(&after).find(|(one, other)| one != other) {
            Some((one, other)) => Err(format!("the feed had {one:?}, and now has {other:?}")),
            None if before.len() != after.len() => Err("the feed has another length now".into()),
            None => Ok(()),
        }
    }
}

impl World<'_> {
    /// Ends the archivers' faults, waits for the archive, and checks it.
    pub(crate) fn end_backups(&mut self) {
        let Some(backups) = &mut self.backups else { return };
        backups.has_faults = false;
        backups.bucket.fail(0);
        self.network.end_stalls();
        let (mut reason, end) = (Some(String::new()), self.now.plus(CATCH_UP_MS));
        while reason.is_some() && self.now < end && self.violation.is_none() {
            self.run_for(1_000);
            reason = self
                .with_archive(|backups, world, archive| {
                    lag_of(world, archive)?;
                    if backups.keeping.has_lost { has_found_all(world, archive) } else { Ok(()) }
                })
                .err();
        }
        let is_led = |shard| self.processes().any(|node| node.has_lease(shard));
        let checked = match reason {
            // A majority of a shard's earlier owners was removed: writes wait for an operator.
            Some(_) if self.setup.has_changes() && !(0..self.setup.shards).all(is_led) => Ok(()),
            Some(reason) => Err(reason),
            None => self.with_archive(Backups::check_end),
        };
        self.backups = None;
        checked.unwrap_or_else(|why| self.fail(CHECKER, why));
    }

    fn with_archive(
        &mut self,
        check: impl FnOnce(&mut Backups, &World<'_>, &Archive) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut backups = self.backups.take().expect("the run has them");
        let archive = backups.open(self, Arc::clone(&backups.bucket.sound) as _).map_err(text);
        let checked = archive.and_then(|archive| check(&mut backups, self, &archive));
        self.backups = Some(backups);
        checked
    }
}

/// Fails unless the archive's newest whole moment is recent, and has the clocks of the cluster.
fn lag_of(world: &World<'_>, archive: &Archive) -> Result<(), String> {
    let catalog = Catalog::load(archive).map_err(text)?;
    let Some(span) = catalog.spans().pop().filter(|span| span.quality == Quality::Whole) else {
        return Err(format!("the archive does not become whole: {:?}", catalog.spans()));
    };
    let clocks = restore(archive, &catalog, span.until)?;
    for at in world.members() {
        let node = world.machines[at].node().ok_or("a node is down")?;
        let time = node.time(world.machines[at].clock.monotonic(world.now));
        if span.until.0.abs_diff(time.0.saturating_add_signed(node.calendar_ahead_ms())) > 5_000 {
            return Err(format!("the archive stays at {:?}, and it is {time:?}", span.until));
        }
        for (shard, summary) in node.shard_summaries() {
            if summary.clock != clocks[&shard] {
                let (there, here) =
                    (describe::clock(&clocks[&shard]), describe::clock(&summary.clock));
                return Err(format!(
                    "the archive has {there} of shard {shard}, the cluster {here}"
                ));
            }
        }
    }
    Ok(())
}

fn has_found_all(world: &World<'_>, archive: &Archive) -> Result<(), String> {
    let catalog = Catalog::load(archive).map_err(text)?;
    catalog.first_playable().ok_or("no base has come after the losses")?;
    verify(world, archive, &catalog)
}

fn verify(world: &World<'_>, archive: &Archive, catalog: &Catalog) -> Result<(), String> {
    let mut player = Player::new(archive.clone(), empty_store().map_err(text)?);
    if has_lost_rows(world) {
        player.ignore_digests();
    }
    archive::verify((archive, catalog), player, &mut |_| {}).map(drop).map_err(text)
}

fn restore(archive: &Archive, catalog: &Catalog, date: Millis) -> Result<Clocks, String> {
    let mut player = Player::new(archive.clone(), empty_store().map_err(text)?);
    player.ignore_digests();
    let shards: Vec<u16> = (0..archive.shard_count()).collect();
    player.restore(catalog, (&shards, Goal::Date(date)), &mut |_| {}).map_err(text)?;
    let ((replicas, mut store), mut clocks) = (player.finish(), Clocks::new());
    for mut replica in replicas {
        let (shard, before) = (replica.shard(), (replica.whole_clock(), replica.sum()));
        replica.seal_all(&mut store).map_err(|error| error.to_string())?;
        if (replica.whole_clock(), replica.sum()) != before || !replica.clock().is_empty() {
            return Err(format!("changes shard {shard} when it retires the old actors"));
        }
        clocks.insert(shard, before.0);
    }
    Ok(clocks)
}

/// Whether nodes may have other rows than their operations give.
fn has_lost_rows(world: &World<'_>) -> bool {
    ["rot", "date"].iter().any(|fault| world.setup.faults.contains(fault))
}
