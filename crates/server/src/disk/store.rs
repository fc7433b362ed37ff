//! Opens the node's store.
//!
//! Invariant: a store with damage that no checkpoint covers is not served, because its clocks would
//! claim operations that its rows lack.

use std::sync::mpsc::{Sender, channel};
use std::thread;

use storage::{BackgroundTask, DurableStore, RealDisk, Report};
use tracing::{error, warn};

use crate::disk::identity;
use crate::serve::ServeError;
use crate::tls::random;
use config::Config;

/// Opens the store of a node.
pub(crate) fn open(config: &Config) -> Result<DurableStore, ServeError> {
    let path = config.data.join("store");
    let helper = start_helper();
    let opened = || RealDisk::open(&path).map_err(identity::unusable(&path));
    let disk = || opened().map(|disk| disk.with_background_thread(helper.clone()));
    let (store, report) =
        DurableStore::open(disk()?, disk()?, config.of_store(u128::from_le_bytes(random())))?;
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

/// Logs damage, and fails if no checkpoint covers it.
fn refuse_damage(config: &Config, report: &Report) -> Result<(), ServeError> {
    for name in &report.healed {
        warn!(
            event = "file_damaged",
            file = %name,
            "one of two copies of {name} was damaged; using the other one"
        );
    }
    for damage in &report.damage {
        error!(event = "store_damaged", "damaged: {}; shards: {:?}", damage.what, damage.affected);
    }
    match report.damage.iter().find(|damage| !damage.is_covered) {
        None => Ok(()),
        Some(damage) => {
            Err(ServeError::Damaged { what: damage.what.clone(), store: config.data.join("store") })
        }
    }
}
