//! Opens the node's store, and schedules its checkpoints and compactions.
//!
//! Invariant: a store with damage that no checkpoint covers is not served, because its clocks would
//! claim operations that its rows lack.

use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Duration;

use storage::{BackgroundTask, DurableStore, FlushPolicy, Millis, Options, RealDisk, Report, Work};
use tokio::time::Instant;

use crate::config::{Config, Flush};
use crate::disk::identity;
use crate::log::Log;
use crate::serve::ServeError;
use crate::tls::random;

pub(crate) type Store = DurableStore;

/// The background work of an idle turn, in bytes: about a millisecond.
const WORK_SIZE: usize = 256 * 1024;
/// The pause after background work has failed.
const WORK_PAUSE: Duration = Duration::from_secs(1);
/// The interval of the `periodic` flush policy.
const PERIOD: Millis = Millis(1000);

/// Opens the store of a node.
pub(crate) fn open(config: &Config) -> Result<Store, ServeError> {
    let path = config.data.join("store");
    let helper = start_helper();
    let opened = || RealDisk::open(&path).map_err(identity::unusable(&path));
    let disk = || opened().map(|disk| disk.with_background_thread(helper.clone()));
    let (store, report) = DurableStore::open(disk()?, disk()?, options(config))?;
    refuse_damage(config, &report)?;
    Ok(store)
}

/// Starts a thread for slow background system calls. It ends with the store.
#[expect(clippy::disallowed_methods, reason = "a thread of its own that only serves the disk")]
fn start_helper() -> Sender<BackgroundTask> {
    let (helper, chores) = channel::<BackgroundTask>();
    thread::spawn(move || chores.into_iter().for_each(|chore| chore()));
    helper
}

fn options(config: &Config) -> Options {
    Options {
        cluster: u128::from(config.cluster),
        store: u128::from_le_bytes(random()),
        flush: match config.flush {
            Flush::Always => FlushPolicy::Always,
            Flush::Periodic => FlushPolicy::Interval(PERIOD),
            Flush::Never => FlushPolicy::Os,
        },
        memory_bytes: config.store_memory_max,
        free_bytes_min: config.disk_free_min,
        log_bytes_max: if config.log_size_max == 0 { u64::MAX } else { config.log_size_max },
        ..Options::default()
    }
}

/// Logs damage, and fails if no checkpoint covers it.
fn refuse_damage(config: &Config, report: &Report) -> Result<(), ServeError> {
    let log = config.log;
    for name in &report.healed {
        log.warn(format_args!("one of two copies of {name} was damaged; using the other one"));
    }
    for damage in &report.damage {
        log.error(format_args!("damaged: {}; shards: {:?}", damage.what, damage.affected));
    }
    match report.damage.iter().find(|damage| !damage.is_covered) {
        None => Ok(()),
        Some(damage) => {
            Err(ServeError::Damaged { what: damage.what.clone(), store: config.data.join("store") })
        }
    }
}

/// Runs checkpoints and compactions, a little in each turn.
#[derive(Debug)]
pub(crate) struct Upkeep {
    log: Log,
    is_more: bool,
    paused_until: Option<Instant>,
}

impl Upkeep {
    pub(crate) const fn new(log: Log) -> Self {
        Self { log, is_more: true, paused_until: None }
    }

    /// Whether background work remains, even without new input.
    pub(crate) const fn is_more(&self) -> bool {
        self.is_more
    }

    /// Whether work is paused after a failure.
    pub(crate) fn is_paused(&self) -> bool {
        self.paused_until.is_some_and(|until| Instant::now() < until)
    }

    /// Whether the node should save its states, so that a checkpoint can begin.
    pub(crate) fn is_checkpoint_due(&self, store: &Store) -> bool {
        !self.is_paused() && store.is_checkpoint_due()
    }

    /// Starts a checkpoint. The shard states must have been saved.
    pub(crate) fn begin_checkpoint(&mut self, store: &mut Store) {
        store.begin_checkpoint();
        self.is_more = true;
    }

    /// Does the due work, or more if idle. A failure loses no data; it is logged and retried later.
    pub(crate) fn work(&mut self, store: &mut Store, is_idle: bool) {
        if self.is_paused() {
            return;
        }
        self.paused_until = None;
        let bytes = if is_idle { WORK_SIZE } else { store.due_work() };
        if bytes == 0 {
            return;
        }
        match store.maintain(bytes) {
            Ok(work) => self.is_more = work == Work::More,
            Err(error) => self.failed(&error),
        }
    }

    /// Logs a failure and pauses the work.
    pub(crate) fn failed(&mut self, error: &dyn std::error::Error) {
        self.log.warn(format_args!("background work is postponed: {error}"));
        self.is_more = false;
        self.paused_until = Some(Instant::now() + WORK_PAUSE);
    }
}
