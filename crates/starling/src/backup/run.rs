//! `starling backup run` and `create`: the loop around an archiver.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use archive::{Archive, Archiver, Catalog, Error, Keeper, Notice, Options, Quality};
use causality::{Instant, Millis};
use clap::Args;
use server::config::{Log, Size, Span};
use tracing::{error, info, warn};
use wire::archive::Cluster;

use super::dates;
use super::keeping::KeepingOptions;
use super::location::Location;
use super::nodes::{Nodes, first_head};
use super::patient::Patient;
use crate::address::NodeAddress;
use crate::changes::serve::{FeedOptions, FeedServer};
use crate::meter::Meter;
use crate::{Exit, clock, duration, output};

/// The pause before a bucket that has failed is tried again.
const RETRY_MS: u64 = 500;
/// How long an archiver that is told to stop goes on for the last writes.
const CATCH_UP_MS: u64 = 2_000;
/// How often a lasting failure is logged.
const REMINDER_MS: u64 = 60_000;
/// An archiver that was overtaken takes over when the archive has stood still for this long.
const STANDBY_MS: u64 = 10_000;
/// `create` gives up when the bucket has failed for this long, or nothing has moved for six times
/// as long.
const TIMEOUT_MS: u64 = 10_000;

#[derive(Debug, Args)]
pub(super) struct Run {
    #[command(flatten)]
    common: Common,
    /// How long to keep restore points
    #[arg(long, value_name = "DURATION", value_parser = dates::span, default_value = "7d")]
    keep: Span,
    /// How often to write the log [default: 1s, or 200ms for a directory]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    interval: Option<u64>,
    #[command(flatten)]
    keeping: KeepingOptions,
    /// Stop when this process is no longer the parent
    #[arg(long, value_name = "PID", hide = true)]
    parent: Option<u32>,
    #[command(flatten)]
    feed: FeedOptions,
}

#[derive(Debug, Args)]
pub(super) struct Create {
    #[command(flatten)]
    common: Common,
    /// Keep restore points up to this age, and delete older data [default: delete nothing]
    #[arg(long, value_name = "DURATION", value_parser = dates::span)]
    keep: Option<Span>,
}

#[derive(Debug, Args)]
struct Common {
    #[command(flatten)]
    location: Location,
    /// How often to take a base backup (a copy of all data)
    #[arg(long, value_name = "DURATION", value_parser = dates::span, default_value = "1d")]
    base_interval: Span,
    /// Maximum bytes per second to read from each node for a base backup
    #[arg(long, value_name = "SIZE", default_value = "50mb")]
    rate: Size,
    /// Continue even if the cluster has none of the archived writes
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    node: NodeAddress,
}

/// An archiver, with all that it needs from outside.
struct Driver {
    archive: Archive,
    archiver: Archiver,
    nodes: Nodes,
    started: std::time::Instant,
    /// The cluster's date at the start.
    date: Millis,
    /// Since when the bucket fails, and when it was last tried.
    failing: Option<(Instant, Instant)>,
}

impl Run {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        server::start_logging(Log::default());
        let Common { location, node, .. } = &self.common;
        let interval_ms = self.interval.unwrap_or(if location.is_local() { 200 } else { 1_000 });
        let listening = self.feed.listen(node)?;
        let options = Options {
            interval_ms: interval_ms.max(10),
            poll_ms: (interval_ms / 2).clamp(10, 200),
            keep_ms: Some(self.keep.0),
            changes_url: listening.as_ref().map(|listening| listening.url.clone()),
            ..Options::default()
        };
        let is_stopped = watch_signals(self.parent)?;
        let mut driver = self.common.start(options.clone())?;
        let feed = listening.map(|it| it.serve(location, Arc::new(Patient(location.bucket()?))));
        let (feed, mut sweeps) = (feed.transpose()?, sweeper(driver.archive.clone()));
        info!(event = "archiving", "archiving into {location}");
        let (mut logged_at, mut was_restorable) = (None, false);
        let mut keeping = self.keeping.start(location, &driver.archive, &driver.archiver);
        while !is_stopped.load(Ordering::Relaxed) {
            match keeping.turn(&mut driver.archiver).and_then(|()| driver.turn(&mut log_notice)) {
                Ok(()) if driver.failing.is_none() && logged_at.take().is_some() => {
                    info!(event = "bucket_recovered", "the bucket works again");
                }
                Ok(()) => {}
                Err(error @ Error::Overtaken(_)) => {
                    warn!(event = "standing_by", "{error}: standing by");
                    drop(keeping);
                    stand_by(&driver.archive, &is_stopped);
                    if is_stopped.load(Ordering::Relaxed) {
                        return Ok(Exit::Done);
                    }
                    let id = driver.archive.id();
                    driver = self.common.start(options.clone())?;
                    ensure!(
                        feed.is_none() || driver.archive.id() == id,
                        "{location} holds a new archive: restart the archiver to serve its feed"
                    );
                    sweeps = sweeper(driver.archive.clone());
                    keeping = self.keeping.start(location, &driver.archive, &driver.archiver);
                }
                Err(error) if logged_at.is_none_or(|at| driver.now().since(at) >= REMINDER_MS) => {
                    warn!(event = "bucket_failed", "{location}: {error}; trying again");
                    logged_at = Some(driver.now());
                    keeping.hurry();
                }
                Err(_) => {}
            }
            if !was_restorable && driver.is_restorable() {
                was_restorable = true;
                output::line(format!("ready: {location} can be restored up to now"))?;
            }
            driver.archiver.take_sweep().into_iter().for_each(|catalog| _ = sweeps.send(catalog));
            feed.iter().for_each(|feed| driver.tell(feed));
        }
        driver.catch_up();
        driver.finish().context(location.to_string())?;
        let newest = driver.archiver.newest().map(dates::show);
        let newest = newest.as_deref().unwrap_or("none");
        info!(event = "stopped", newest, "stopped; the newest restore point is {newest}");
        Ok(Exit::Done)
    }
}

impl Create {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let location = &self.common.location;
        let (date, doubt) = self.common.archive_present(self.keep)?;
        let date = dates::show(date);
        let Some(why) = doubt else {
            return output::line(format!("{location} can be restored to {date}"));
        };
        output::line(format!("{location} needs --force to be restored to {date}; {why}"))?;
        Ok(Exit::Degraded)
    }
}

/// Archives the present moment. Returns its date, and why it is doubtful if it is.
pub(super) fn archive_present(
    location: Location,
    node: NodeAddress,
) -> anyhow::Result<(Millis, Option<String>)> {
    #[derive(clap::Parser)]
    struct Defaults {
        #[command(flatten)]
        common: Common,
    }
    let Defaults { common } = clap::Parser::try_parse_from(["starling", "anywhere"])?;
    Common { location, node, ..common }.archive_present(None)
}

impl Common {
    fn archive_present(&self, keep: Option<Span>) -> anyhow::Result<(Millis, Option<String>)> {
        let (location, keep_ms) = (&self.location, keep.map(|keep| keep.0));
        let (interval_ms, poll_ms) = (200, 50);
        let options =
            Options { is_continuous: false, keep_ms, interval_ms, poll_ms, ..Options::default() };
        let mut driver = self.start(options)?;
        let mut meter = Meter::of_bytes("copying", None);
        let (mut moved, mut notices) = ((Instant(0), None), Vec::new());
        while !driver.is_restorable() && !driver.is_doubtful() {
            match driver.turn(&mut |notice| notices.push(notice.to_string())) {
                Err(Error::Bucket { .. })
                    if driver
                        .failing
                        .is_some_and(|(since, last)| last.since(since) < TIMEOUT_MS) => {}
                turned => turned.context(location.to_string())?,
            }
            let copied = driver.archiver.copied_size();
            let state =
                Some((copied, copied.map_or(driver.archiver.catalog().floor(), |_| Millis(0))));
            moved = if state == moved.1 { moved } else { (driver.now(), state) };
            if driver.now().since(moved.0) > 6 * TIMEOUT_MS {
                bail!(
                    "the backup is not making progress: {}",
                    notices.last().map_or("no node is serving", |it| it)
                );
            }
            if let Some(copied) = copied {
                meter.show(copied, String::new);
            }
        }
        drop(meter);
        driver.finish().context(location.to_string())?;
        let catalog = &Catalog::load(&driver.archive).context(location.to_string())?;
        archive::sweep(&driver.archive, catalog).context(location.to_string())?;
        merge_all(&driver.archive, catalog).context(location.to_string())?;
        if !catalog.losses.is_empty() {
            output::note(&format!("starling: {location}: {}", catalog.losses));
        }
        let last = catalog.spans().pop().context("nothing was archived")?;
        let why = notices.into_iter().rfind(|notice| notice.contains("doubtful"));
        let date = driver.archiver.newest().filter(|_| driver.is_restorable());
        Ok((date.unwrap_or(last.until), date.is_none().then(|| why.unwrap_or_default())))
    }

    fn start(&self, options: Options) -> anyhow::Result<Driver> {
        let seed = self.node.endpoint()?;
        let (archive, catalog, cluster, seed_node, date) = match first_head(&seed) {
            Ok(head) => {
                let archive = self.location.open_or_create(&head.cluster)?;
                let catalog = Catalog::resume(&archive).context(self.location.to_string())?;
                ensure!(
                    self.force || !catalog.is_stranger(&head),
                    "{}: the cluster has the same name as the archived one, but none of its \
                     writes. Choose another location; with --force, retention will delete the \
                     existing backups",
                    self.location
                );
                let date = head.date();
                (archive, catalog, head.cluster, Some(head.actor.node()), date)
            }
            // The archive knows other members.
            Err(error)
                if options.is_continuous && error.downcast_ref::<std::io::Error>().is_some() =>
            {
                let archive = self.location.open().map_err(|_| error)?;
                let catalog = Catalog::resume(&archive).context(self.location.to_string())?;
                let cluster = catalog.cluster.clone();
                let is_seed = |(_, (_, address)): &(_, &(String, String))| *address == seed.address;
                let seed_node = cluster.members.iter().find(is_seed).map(|(node, _)| *node);
                (archive, catalog, cluster, seed_node, Millis(clock::date()))
            }
            Err(error) => return Err(error),
        };
        let options = Options {
            datacenter: datacenter_of(&cluster, seed_node),
            base_interval_ms: self.base_interval.0.max(1_000),
            base_rate: self.rate.0.max(1 << 16),
            ..options
        };
        let archiver = Archiver::new(archive.clone(), catalog, options, &cluster);
        let nodes = Nodes::new(seed, seed_node);
        Ok(Driver { archive, archiver, nodes, started: clock::now(), date, failing: None })
    }
}

impl Driver {
    fn now(&self) -> Instant {
        Instant((clock::now() - self.started).as_millis().try_into().unwrap_or(u64::MAX))
    }

    /// Asks, waits for what is due next, and stores.
    fn turn(&mut self, note: &mut dyn FnMut(&Notice)) -> Result<(), Error> {
        for (node, request) in self.archiver.requests(self.now()) {
            self.nodes.send(node, self.archiver.address(node), request);
        }
        let least_ms = if self.failing.is_some() { 20 } else { 0 };
        let wait_ms = self.archiver.next_deadline().since(self.now()).clamp(least_ms, 100);
        for (node, answer) in self.nodes.receive(Duration::from_millis(wait_ms)) {
            self.archiver.on_response(self.now(), node, answer);
        }
        self.archiver.take_notices().iter().for_each(note);
        if self.failing.is_some_and(|(_, tried)| self.now().since(tried) < RETRY_MS) {
            return Ok(());
        }
        let (since, count) =
            (self.failing.map_or(self.now(), |it| it.0), self.archiver.stored_count());
        let (newest, stored) =
            (self.archiver.newest(), self.archiver.store(self.now(), Millis(clock::date())));
        let has_written = (count, newest) != (self.archiver.stored_count(), self.archiver.newest());
        self.failing = match stored {
            Err(_) => Some((since, self.now())),
            Ok(()) => self.failing.filter(|_| !has_written),
        };
        stored
    }

    /// Goes on for a moment, until it has all that was written before now.
    fn catch_up(&mut self) {
        let (date, end) = (Millis(clock::date()), self.now().plus(CATCH_UP_MS));
        while self.archiver.catalog().newest() < Some(date)
            && self.now() < end
            && self.turn(&mut |_| {}).is_ok()
        {}
    }

    /// Stores all that it holds, and gives the nodes their pins back.
    fn finish(&mut self) -> Result<(), Error> {
        let end = self.now().plus(CATCH_UP_MS);
        self.failing = None;
        loop {
            self.archiver.stop();
            self.turn(&mut |_| {})?;
            if !self.archiver.has_pins() || self.now() >= end {
                return Ok(());
            }
        }
    }

    /// Whether the moment at which it has started, or a later one, is stored and whole.
    fn is_restorable(&self) -> bool {
        self.archiver.newest() >= Some(self.date) && self.archiver.copied_size().is_none()
    }

    /// Whether it has waited long enough for a moment that is whole.
    fn is_doubtful(&self) -> bool {
        let last =
            self.archiver.catalog().spans().pop().filter(|_| self.archiver.copied_size().is_none());
        last.is_some_and(|it| {
            it.quality == Quality::Doubtful
                && it.from.max(self.date).plus(7 * TIMEOUT_MS) < it.until
        })
    }

    fn tell(&mut self, feed: &FeedServer) {
        let members = self.archiver.catalog().cluster.members.iter();
        let members = members.map(|(node, (_, address))| self.nodes.endpoint(*node, address));
        self.archiver.write_after(feed.update(self.archiver.stored_count(), members));
        self.archiver.note_feed_lag(feed.lag_ms(self.now()));
    }
}

fn datacenter_of(cluster: &Cluster, node: Option<causality::NodeId>) -> String {
    let member =
        node.and_then(|node| cluster.members.get(&node)).or(cluster.members.values().next());
    member.map(|(datacenter, _)| datacenter.clone()).unwrap_or_default()
}

/// Waits while another archiver gets on.
fn stand_by(archive: &Archive, is_stopped: &AtomicBool) {
    let (mut last, mut still_ms) = (None, 0);
    while still_ms < STANDBY_MS && !is_stopped.load(Ordering::Relaxed) {
        clock::sleep(Duration::from_millis(2 * RETRY_MS));
        let state = archive.end().ok();
        still_ms = if state.is_some() && state == last { still_ms + 2 * RETRY_MS } else { 0 };
        last = state;
    }
}

/// Mends the labels and merges, for an archiver that runs once.
fn merge_all(archive: &Archive, catalog: &Catalog) -> Result<(), Error> {
    let mut keeper = Keeper::new(archive.clone(), catalog, Keeper::MERGED_COUNT);
    keeper.inspect(catalog)?;
    while keeper.merge_next()? {}
    Ok(())
}

fn log_notice(notice: &Notice) {
    match notice {
        Notice::Following(node, _) => info!(event = "following", peer = node.0, "{notice}"),
        Notice::Failed(node, _) => warn!(event = "node_unreadable", peer = node.0, "{notice}"),
        Notice::BaseBegun(base, ..) => info!(event = "base_backup_started", base, "{notice}"),
        Notice::BaseEnded(base, _) => info!(event = "base_backup_ended", base, "{notice}"),
        Notice::Doubtful(_) => warn!(event = "restore_points_doubtful", "{notice}"),
        Notice::Whole => info!(event = "restore_points_consistent", "{notice}"),
        Notice::Lost(losses) if losses.is_empty() => info!(event = "objects_found", "{notice}"),
        Notice::Lost(_) => error!(event = "objects_lost", "{notice}"),
        Notice::Mended(object) => warn!(event = "object_rewritten", object, "{notice}"),
    }
}

/// Starts the thread that deletes what retention has given up.
fn sweeper(archive: Archive) -> Sender<Catalog> {
    let (sender, catalogs) = channel();
    clock::spawn(move || {
        while let Ok(first) = catalogs.recv() {
            if let Err(error) =
                archive::sweep(&archive, &catalogs.try_iter().last().unwrap_or(first))
            {
                warn!(event = "sweep_failed", "old objects cannot be deleted for now: {error}");
            }
        }
    });
    sender
}

/// Returns a flag that is set at a signal to stop, or when the process `parent` has exited.
fn watch_signals(parent: Option<u32>) -> anyhow::Result<Arc<AtomicBool>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let is_stopped = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_stopped);
    clock::spawn(move || {
        // Without a handler, a signal ends the process, which loses nothing.
        flag.store(runtime.block_on(server::stop_requested(parent)).is_ok(), Ordering::Relaxed);
    });
    Ok(is_stopped)
}
