//! Opening a directory: its identity, its manifest, log replay, and damage.

use std::collections::VecDeque;
use std::sync::Arc;

use sorted::{VecMap, VecSet};

use super::DurableStore;
use crate::checksummed::{Copies, Found};
use crate::disk::{Disk, LockOutcome, WithReserve};
use crate::identity::Identity;
use crate::log::Log;
use crate::manifest::Manifest;
use crate::memtable::{HashSeed, InTables, Memtable};
use crate::options::Options;
use crate::report::{Affected, Damage, Report};
use crate::store::StoreError;
use crate::table::{self, Caches, Table};

impl DurableStore {
    /// Opens a directory, initializing it if it is empty. The identity file is best kept on another
    /// disk, but may share the directory. Get the entries after the checkpoint from
    /// [`Store::replay`](crate::Store::replay).
    ///
    /// # Errors
    /// `Locked` if another process has the directory; `Foreign` if it is another cluster's, or
    /// identity and data are of different stores; `Disk` on an IO error. Damage is not an error: it
    /// is listed in the report.
    pub fn open(
        disk: impl Disk + 'static,
        identity_disk: impl Disk + 'static,
        options: Options,
    ) -> Result<(Self, Report), StoreError> {
        let (disk, identity_disk) = (WithReserve::new(disk), WithReserve::new(identity_disk));
        Self::open_on(Box::new(disk), Box::new(identity_disk), options)
    }

    fn open_on(
        mut disk: Box<dyn Disk>,
        mut identity_disk: Box<dyn Disk>,
        options: Options,
    ) -> Result<(Self, Report), StoreError> {
        let mut report = Report::default();
        let (mut identity, mut manifest) =
            lock_and_read(&mut *disk, &mut *identity_disk, &options, &mut report)?;
        let closed_at = identity.closed_at.take();
        identity.run = identity.run.max(manifest.run) + 1;
        identity.write(&mut *identity_disk)?;
        if report.is_new {
            manifest.run = identity.run;
            manifest.write(&mut *disk)?;
        }
        let tables = open_tables(&mut *disk, &manifest, &mut report)?;
        let (run, durable) = (identity.run, identity.durable);
        let opened = Log::open(&mut *disk, &options, run, &manifest.log, durable, &mut report)?;
        report.is_tail_lost |=
            closed_at.is_some_and(|closed| closed > opened.end) && report.unfinished_count == 0;
        let is_at_end = closed_at == Some(opened.end);
        report.is_clean = is_at_end && report.cut.is_none() && report.damage.is_empty();
        (identity.run_in_data, identity.run) = (opened.run, opened.run);
        let below = if manifest.tables.is_empty() { InTables::Absent } else { InTables::Possible };
        let hash_seed = HashSeed(seed_of(identity.store));
        let mut store = Self {
            hash_seed,
            range_tombstones: manifest.range_tombstones.clone(),
            tombstone_runs: super::tombstone_runs::TombstoneRuns::default(),
            seek_cache: super::seek_cache::SeekCache::default(),
            states: manifest.states.clone(),
            next_table: manifest.next_table,
            next_age: manifest.next_age,
            caches: Caches::default(),
            reads: super::read_ahead::Reads::default(),
            pins: super::pins::Pins::default(),
            loads: VecMap::new(),
            memory_limit: None,
            rows_bytes_max: options.memory_bytes,
            scratch: Vec::new(),
            is_checkpoint_asked: false,
            has_new_range_tombstone: false,
            fruitless_age: None,
            owed_bytes: 0,
            worked_bytes: 0,
            carried_bytes: 0,
            disk,
            identity_disk,
            options,
            identity,
            is_identity_changed: false,
            log: opened.log,
            replay: opened.replay,
            memtable: Memtable::new(hash_seed, below),
            tables,
            manifest,
            checkpointing: None,
            compactions: VecDeque::new(),
            dropped_bytes: None,
            turns_since_disk_check: 0,
            disk_free_bytes: u64::MAX,
            times: super::Times::default(),
        };
        for shard in opened.dropped {
            store.states.remove(&shard);
            store.range_tombstones.drop_shard(shard, store.next_age);
        }
        store.settle()?;
        Ok((store, report))
    }

    /// Records in the identity file that this run has started its log.
    fn settle(&mut self) -> Result<(), StoreError> {
        self.identity.durable = self.log.synced();
        self.identity.write(&mut *self.identity_disk)?;
        self.check_disk()
    }
}

/// Locks the directory and reads its identity and contents.
fn lock_and_read(
    disk: &mut dyn Disk,
    identity_disk: &mut dyn Disk,
    options: &Options,
    report: &mut Report,
) -> Result<(Identity, Manifest), StoreError> {
    let failed = |source| StoreError::Disk { doing: "locking the directory", source };
    if disk.lock().map_err(failed)? == LockOutcome::Taken {
        return Err(StoreError::Locked);
    }
    let manifest = Manifest::read(disk)?;
    let found = Identity::read(identity_disk)?;
    let names = disk.list().map_err(failed)?;
    let has_data =
        names.iter().any(|name| name.starts_with("log-")) || !matches!(manifest, Found::Nothing);
    let mut identity = known_identity(found, options, has_data, report)?;
    let manifest = known_manifest(manifest, &identity, has_data, report)?;
    identity.store = manifest.store;
    remove_leftovers(disk, &names, &manifest)?;
    Ok((identity, manifest))
}

fn known_identity(
    found: Found<Identity>,
    options: &Options,
    has_data: bool,
    report: &mut Report,
) -> Result<Identity, StoreError> {
    let fresh = Identity { store: options.store, cluster: options.cluster, ..Identity::default() };
    let identity = match found {
        Found::Valid(identity, copies) => {
            if copies == Copies::One {
                report.healed.push("identity".to_owned());
            }
            identity
        }
        Found::Damaged => {
            report.is_identity_lost = true;
            fresh
        }
        Found::Nothing => {
            report.is_identity_lost = has_data;
            fresh
        }
    };
    if identity.cluster != options.cluster {
        return Err(StoreError::Foreign { what: "it belongs to another cluster" });
    }
    Ok(identity)
}

fn known_manifest(
    found: Found<Manifest>,
    identity: &Identity,
    has_data: bool,
    report: &mut Report,
) -> Result<Manifest, StoreError> {
    let fresh = Manifest { store: identity.store, next_age: 1, ..Manifest::default() };
    let is_lost = match found {
        Found::Valid(manifest, copies) => {
            if copies == Copies::One {
                report.healed.push("manifest".to_owned());
            }
            if manifest.store != identity.store && !report.is_identity_lost {
                return Err(StoreError::Foreign {
                    what: "the identity file and the data belong to different stores",
                });
            }
            return Ok(manifest);
        }
        Found::Damaged => true,
        Found::Nothing => has_data || identity.run_in_data > 0,
    };
    report.is_new = !is_lost;
    if is_lost {
        report.damage.push(Damage {
            what: "manifest".to_owned(),
            affected: Affected::All,
            is_covered: false,
        });
    }
    Ok(fresh)
}

/// Removes temporary files, and tables that are not in the manifest.
fn remove_leftovers(
    disk: &mut dyn Disk,
    names: &[String],
    manifest: &Manifest,
) -> Result<(), StoreError> {
    let tables = manifest.tables.iter().map(|info| table::file_name(info.number));
    let kept: VecSet<String> = tables.collect();
    for name in names {
        let is_leftover = table::is_file_name(name) || name == "manifest.draft";
        if is_leftover && !kept.contains(name) {
            disk.remove(name)
                .map_err(|source| StoreError::Disk { doing: "removing leftovers", source })?;
        }
    }
    Ok(())
}

/// Opens every table that can be read; the others are reported.
fn open_tables(
    disk: &mut dyn Disk,
    manifest: &Manifest,
    report: &mut Report,
) -> Result<Vec<Arc<Table>>, StoreError> {
    let mut tables = Vec::new();
    for info in &manifest.tables {
        let name = table::file_name(info.number);
        match Table::open(disk, *info)? {
            Some((mut table, copies)) => {
                if let Some(start) = manifest.starts.get(&info.number) {
                    table = table.starting_at(start);
                    // After a crash, or in a copy of the directory, the space is still taken.
                    let _ = table.free_front(disk);
                }
                if copies == Copies::One {
                    report.healed.push(name);
                }
                tables.push(Arc::new(table));
            }
            None => report.damage.push(Damage {
                what: format!("{name}: its index"),
                affected: Affected::All,
                is_covered: false,
            }),
        }
    }
    Ok(tables)
}

#[expect(clippy::cast_possible_truncation, reason = "half of a random number is random")]
fn seed_of(store: u128) -> u64 {
    (store >> 64) as u64 ^ store as u64
}
