//! Opens the node's store.
//!
//! Invariant: a store with damage that no checkpoint covers is not served, because its clocks would
//! claim operations that its rows lack.

use std::sync::mpsc::{Sender, channel};
use std::thread;

use storage::{BackgroundTask, DurableStore, FlushPolicy, Millis, Options, RealDisk, Report};

use crate::config::{Config, Flush};
use crate::disk::identity;
use crate::serve::ServeError;
use crate::tls::random;

/// The interval of the `periodic` flush policy.
const PERIOD: Millis = Millis(1000);

/// Opens the store of a node.
pub(crate) fn open(config: &Config) -> Result<DurableStore, ServeError> {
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
