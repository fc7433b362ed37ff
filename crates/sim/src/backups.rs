//! Archivers beside the cluster, with a feed and a reader of it, over a bucket that fails.
//!
//! They have faults of their own: they crash and stay away, two run at once, and nodes are out of
//! their reach, and objects get lost. [`checks`] has what must hold all the same.

mod bucket;
mod checks;
mod copy;
mod keeping;

use std::collections::BTreeMap;
use std::sync::Arc;

use archive::{Archive, Archiver, Bucket, Catalog, Error, Feed, Options, Random};
use causality::{Instant, Millis, NodeId};
use codec::Coded;
use fastrand::Rng;
use storage::{DurableStore, SimDisk};
use wire::archive::{Request, Response};

use crate::world::{Due, World};
use bucket::FlakyBucket;

/// How often faults begin, the feed is advanced, and what the cluster has is noted.
const TICK_MS: u64 = 100;
/// How long an answer is waited for.
const TIMEOUT_MS: u64 = 2_000;

/// What is scheduled for the archivers, each by the number of its process.
#[derive(Debug)]
pub(crate) enum Event {
    Tick,
    Wake(u64),
    Arrival(u64, NodeId, Request),
    Answer(u64, NodeId, Result<Response, String>),
}

/// All that a run has for backups.
pub(crate) struct Backups {
    rng: Rng,
    bucket: Arc<FlakyBucket>,
    key: Option<&'static [u8]>,
    options: Options,
    /// Each with the time at which it is woken next.
    archivers: BTreeMap<u64, (Archiver, Millis)>,
    started_count: u64,
    /// No archiver starts before this time.
    away_until: Millis,
    /// Until when nodes are out of the archivers' reach.
    unreachable: BTreeMap<NodeId, Millis>,
    has_faults: bool,
    keeping: keeping::Keeping,
    feed: Option<Feed>,
    copy: copy::Copy,
    seen: checks::Seen,
}

impl Backups {
    pub(crate) fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed ^ 0xbac_4095);
        let usual = Options::default();
        let mut either = |usual: u64, other: u64| if rng.bool() { usual } else { other };
        let options = Options {
            datacenter: "dc0".into(),
            poll_ms: either(usual.poll_ms, 30),
            interval_ms: either(usual.interval_ms, 200),
            base_interval_ms: either(usual.base_interval_ms, 3_000),
            base_rate: either(usual.base_rate, 20_000),
            primary_wait_ms: either(usual.primary_wait_ms, 300),
            lost_after_ms: 8_000,
            keep_ms: rng.bool().then(|| rng.u64(2_000..20_000)),
            object_size: if rng.bool() { usual.object_size } else { 1_000 },
            buffer_size: if rng.bool() { usual.buffer_size } else { 300 },
            ..usual
        };
        Self {
            bucket: Arc::new(FlakyBucket::new(rng.u64(..))),
            key: rng.bool().then_some(b"the key of the simulated archive"),
            options,
            archivers: BTreeMap::new(),
            started_count: 0,
            away_until: Millis(0),
            unreachable: BTreeMap::new(),
            has_faults: rng.u8(..4) > 0,
            keeping: keeping::Keeping::new(seed),
            feed: None,
            copy: copy::Copy::default(),
            seen: checks::Seen::default(),
            rng,
        }
    }

    fn random(&mut self) -> Random {
        let rng = std::sync::Mutex::new(self.rng.fork());
        Arc::new(move || rng.lock().expect("there is one thread").u128(..).to_le_bytes())
    }

    /// Opens the archive, with the bucket's faults or without.
    fn open(&mut self, world: &World<'_>, bucket: Arc<dyn Bucket>) -> Result<Archive, Error> {
        Archive::open(bucket, self.key, self.random()).map(|archive| world.mutated(archive))
    }

    fn tick(&mut self, world: &mut World<'_>) -> Result<(), String> {
        if self.has_faults {
            self.disturb(world);
            self.keeping.disturb(world, &self.bucket.sound);
        }
        if self.archivers.is_empty() && world.now >= self.away_until {
            self.start_archiver(world)?;
        }
        self.seen.note(world);
        self.keep()?;
        match self.advance_feed(world) {
            Ok(()) => {}
            // Retention may have overtaken it.
            Err(Error::Bucket { .. } | Error::Missing(_) | Error::NoArchive) => self.feed = None,
            Err(Error::Damaged { .. }) if self.keeping.has_lost => self.feed = None,
            Err(error) => return Err(format!("the feed has failed: {error}")),
        }
        if self.rng.u8(..8) == 0 && !self.keeping.has_lost {
            self.look(world)?;
        }
        Ok(())
    }

    fn keep(&mut self) -> Result<(), String> {
        for process in self.archivers.keys().copied().collect::<Vec<_>>() {
            let (archiver, _) = self.archivers.get_mut(&process).expect("it is listed");
            let kept = self.keeping.tick(process, archiver);
            let losses = &archiver.catalog().losses;
            if !losses.is_empty() && !self.keeping.has_lost {
                return Err(format!("nothing is lost, and an archiver says that {losses}"));
            }
            match kept {
                Ok(()) | Err(Error::Bucket { .. }) => {}
                Err(Error::Overtaken(_)) => _ = self.archivers.remove(&process),
                Err(error) => return Err(format!("the keeper has failed: {error}")),
            }
        }
        Ok(())
    }

    fn disturb(&mut self, world: &mut World<'_>) {
        let (now, span_ms) = (world.now, self.rng.u64(..5_000));
        match self.rng.u8(..200) {
            0..3 => {
                world.trace.log(now, "archiver", || format!("crashes for {span_ms} ms"));
                (self.archivers, self.away_until) = (BTreeMap::new(), now.plus(span_ms));
            }
            3..6 => self.feed = None,
            6 => _ = self.start_archiver(world),
            7..11 => {
                let node = world.machines[self.rng.usize(..world.machines.len())].id;
                self.unreachable.insert(node, now.plus(span_ms));
            }
            11..14 => self.bucket.fail(self.rng.choice([50, 300, 1_000]).unwrap_or(0)),
            14..30 => self.bucket.fail(0),
            _ => {}
        }
    }

    fn start_archiver(&mut self, world: &mut World<'_>) -> Result<(), String> {
        let request = Request::Head { sealed_hash: 0, report: None };
        let node = world.machines[self.rng.usize(..world.machines.len())].id;
        let Some(Ok(Response::Head(head))) = world.ask_as_archiver(node, &request) else {
            return Ok(());
        };
        let (bucket, random) = (Arc::clone(&self.bucket) as _, self.random());
        let archive = Archive::open_or_create(&bucket, self.key, &random, &head.cluster);
        let open = |archive| Ok((Catalog::resume(&archive)?, world.mutated(archive)));
        match archive.and_then(open) {
            Ok((catalog, archive)) => {
                let options = self.options.clone();
                let archiver = Archiver::new(archive.clone(), catalog, options, &head.cluster);
                self.started_count += 1;
                self.keeping.start(self.started_count, archive, &archiver);
                world.trace.log(world.now, "archiver", || format!("{} starts", self.started_count));
                self.archivers.insert(self.started_count, (archiver, world.now));
                self.run_archiver(world, self.started_count)
            }
            Err(Error::Bucket { .. }) => Ok(()),
            Err(error) => Err(format!("no archiver can start: {error}")),
        }
    }

    fn run_archiver(&mut self, world: &mut World<'_>, process: u64) -> Result<(), String> {
        let Some((archiver, wake)) = self.archivers.get_mut(&process) else { return Ok(()) };
        let now = Instant(world.now.0);
        let stored = archiver.store(now, world.now);
        for notice in archiver.take_notices() {
            world.trace.log(world.now, "archiver", || format!("{process}: {notice}"));
        }
        self.seen.note_archived(archiver.catalog(), world.setup.shards);
        let mut deadline = Millis(archiver.next_deadline().0);
        match stored {
            Ok(()) => {}
            Err(Error::Bucket { .. }) => deadline = deadline.max(world.now.plus(TICK_MS)),
            Err(Error::Overtaken(_)) => {
                self.archivers.remove(&process);
                return Ok(());
            }
            Err(error) => return Err(format!("the archiver has failed: {error}")),
        }
        for (node, request) in archiver.requests(now) {
            world.after(self.rng.u64(..4), Due::Backups(Event::Arrival(process, node, request)));
        }
        if deadline < *wake || *wake <= world.now {
            *wake = deadline;
            world.after(deadline.minus(world.now.0).0, Due::Backups(Event::Wake(process)));
        }
        if let Some(catalog) = archiver.take_sweep() {
            self.sweep(world, &catalog);
        }
        Ok(())
    }

    fn sweep(&mut self, world: &World<'_>, catalog: &Catalog) {
        // What a failure leaves is deleted the next time.
        let opened = self.open(world, Arc::clone(&self.bucket) as _);
        let _ = opened.and_then(|archive| archive::sweep(&archive, catalog));
    }

    fn advance_feed(&mut self, world: &World<'_>) -> Result<(), Error> {
        if self.feed.is_none() && self.rng.u8(..4) == 0 {
            let archive = self.open(world, Arc::clone(&self.bucket) as _)?;
            self.feed = Feed::open(&archive, empty_store)?;
        }
        let Some(feed) = &mut self.feed else { return Ok(()) };
        while feed.advance()? {}
        let next = feed.next_expiry()?;
        self.archivers.values_mut().for_each(|(archiver, _)| archiver.write_after(next));
        Ok(())
    }

    fn handle(&mut self, world: &mut World<'_>, event: Event) -> Result<(), String> {
        match event {
            Event::Tick => {
                world.after(TICK_MS, Due::Backups(Event::Tick));
                self.tick(world)
            }
            Event::Wake(process) => match self.archivers.get(&process) {
                Some((_, wake)) if *wake <= world.now => self.run_archiver(world, process),
                _ => Ok(()),
            },
            Event::Arrival(process, node, request) => {
                let is_cut = self.unreachable.get(&node).is_some_and(|until| world.now < *until);
                let (delay_ms, answer) =
                    match (!is_cut).then(|| world.ask_as_archiver(node, &request)) {
                        Some(Some(answer)) => (self.rng.u64(..4), answer),
                        _ => (TIMEOUT_MS, Err("it does not answer".into())),
                    };
                world.after(delay_ms, Due::Backups(Event::Answer(process, node, answer)));
                Ok(())
            }
            Event::Answer(process, node, answer) => {
                if let Some((archiver, _)) = self.archivers.get_mut(&process) {
                    archiver.on_response(Instant(world.now.0), node, answer);
                }
                self.run_archiver(world, process)
            }
        }
    }
}

impl World<'_> {
    pub(crate) fn run_backups(&mut self, event: Event) {
        // They are away while the last checks run.
        let Some(mut backups) = self.backups.take() else { return };
        if let Err(text) = backups.handle(self, event) {
            self.fail(checks::CHECKER, text);
        }
        self.backups = Some(backups);
    }

    /// `None` if the process is paused.
    fn ask_as_archiver(
        &mut self,
        node: NodeId,
        request: &Request,
    ) -> Option<Result<Response, String>> {
        let at = self.index(node);
        let machine = self.machines.get(at).filter(|machine| machine.paused == 0)?;
        let Some(process) = machine.awake(self.now) else { return Some(Err("it is down".into())) };
        let answer = process.host.answer_archiver(&request.to_argument());
        self.reschedule_wake(at);
        Some(answer.and_then(|bytes| Response::from_bytes(&bytes).map_err(|it| it.to_string())))
    }

    #[cfg(test)]
    fn mutated(&self, mut archive: Archive) -> Archive {
        if let Some(crate::Mutation::Archive(mutation)) = self.setup.mutation {
            archive.mutate(Some(mutation));
        }
        archive
    }

    #[cfg(not(test))]
    #[expect(clippy::unused_self, reason = "the same calls as with the feature")]
    const fn mutated(&self, archive: Archive) -> Archive {
        archive
    }
}

/// A store to play into.
fn empty_store() -> Result<DurableStore, Error> {
    let disk = SimDisk::new(0);
    let options =
        storage::Options { free_bytes_min: 0, load_bytes_min: 2_000, ..Default::default() };
    Ok(DurableStore::open(disk.process(), disk.process(), options)?.0)
}
