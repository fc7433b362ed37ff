//! Bulk loads: the sorted rows of one shard go straight into a table.
//!
//! The table joins the others with a checkpoint, and has its age. So a range tombstone is in the
//! manifest by the time a table of its age exists, as compaction assumes.

use std::sync::Arc;

use super::DurableStore;
use super::compaction::level_of;
use super::tombstone_runs::TombstoneRuns;
use crate::store::StoreError;
use crate::table::{Table, TableWriter};

/// A table that is not in the manifest yet.
#[derive(Debug)]
pub(super) enum Load {
    Writing(Box<TableWriter>),
    /// It waits for a checkpoint to begin.
    Written(Arc<Table>),
    /// It is part of the checkpoint that is being written.
    Joining(Arc<Table>),
}

impl Load {
    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Self::Writing(writer) => writer.memory_bytes(),
            Self::Written(table) | Self::Joining(table) => table.memory_bytes(),
        }
    }
}

impl DurableStore {
    pub(super) fn open_load(&mut self, shard: u16, size: u64) {
        assert!(!self.loads.contains_key(&shard), "a shard has one load at a time");
        if size >= self.options.load_bytes_min {
            let level = level_of(size, self.changed_bytes_max());
            let writer = TableWriter::new(self.hash_seed, self.take_table_number(), 0, level);
            self.loads.insert(shard, Load::Writing(Box::new(writer)));
        }
    }

    pub(super) fn close_load(&mut self, shard: u16) -> Result<(), StoreError> {
        let Some(load) = self.loads.remove(&shard) else { return Ok(()) };
        let Load::Writing(writer) = load else { unreachable!("a load ends once") };
        let table = writer.finish(&mut *self.disk)?;
        self.loads.extend(table.map(|table| (shard, Load::Written(Arc::new(table)))));
        Ok(())
    }

    pub(super) fn cancel_load(&mut self, shard: u16) {
        match self.loads.remove(&shard) {
            Some(Load::Writing(writer)) => writer.abandon(&mut *self.disk),
            // On failure the next open removes the file.
            Some(Load::Written(table) | Load::Joining(table)) => _ = self.disk.remove(table.name()),
            None => {}
        }
    }

    /// Makes the written loads part of the checkpoint that begins.
    pub(super) fn begin_joining(&mut self, age: u64) {
        for load in self.loads.values_mut() {
            if let Load::Written(table) | Load::Joining(table) = load {
                Arc::get_mut(table).expect("no reader has it yet").info.age = age;
                *load = Load::Joining(Arc::clone(table));
            }
        }
    }

    pub(super) fn joining_tables(&self) -> impl Iterator<Item = Arc<Table>> {
        self.loads.values().filter_map(|load| match load {
            Load::Joining(table) => Some(Arc::clone(table)),
            _ => None,
        })
    }

    /// Notes that the manifest lists the joining tables.
    pub(super) fn end_joining(&mut self) {
        for (shard, _) in self.loads.take_if(|_, load| matches!(load, Load::Joining(_))) {
            self.memtable.note_loaded(shard);
            self.tombstone_runs = TombstoneRuns::default();
        }
    }
}
