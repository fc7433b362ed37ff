//! Pinned checkpoints. Tables never change, so keeping a checkpoint's files keeps its rows.

use std::sync::Arc;

use sorted::VecMap;

use crate::disk::Disk;
use crate::history::LogMark;
use crate::manifest::Manifest;
use crate::range_tombstones::RangeTombstones;
use crate::store::{Pin, Pinned, Row, RowKey, StoreError};
use crate::table::{Blocks, Direction, Extent, Merge, Table};

/// The pins of a store.
#[derive(Debug, Default)]
pub(super) struct Pins {
    open: VecMap<Pin, Stage>,
    last: u64,
    /// Where the latest checkpoint began.
    mark: LogMark,
    /// Tables that compaction has replaced; their files go when no pin has them.
    replaced: Vec<Arc<Table>>,
}

#[derive(Debug)]
enum Stage {
    /// For the next checkpoint.
    Asked,
    /// For the one that is being written.
    Begun,
    /// With the last scan, which the next one usually continues.
    Ready(Arc<Checkpoint>, Option<Merge>),
}

#[derive(Debug)]
struct Checkpoint {
    mark: LogMark,
    tables: Vec<Arc<Table>>,
    range_tombstones: RangeTombstones,
    states: VecMap<u16, Arc<[u8]>>,
}

impl Pins {
    pub(super) fn ask(&mut self) -> Pin {
        self.last += 1;
        self.open.insert(Pin(self.last), Stage::Asked);
        Pin(self.last)
    }

    pub(super) fn end(&mut self, disk: &mut dyn Disk, pin: Pin) {
        self.open.remove(&pin);
        self.remove_unpinned(disk);
    }

    pub(super) fn begin_checkpoint(&mut self, mark: LogMark) {
        self.mark = mark;
        self.open.values_mut().filter(|it| it.is_pending()).for_each(|it| *it = Stage::Begun);
    }

    pub(super) fn end_checkpoint(&mut self, tables: &[Arc<Table>], manifest: &Manifest) {
        let mut checkpoint = None;
        for stage in self.open.values_mut().filter(|stage| matches!(stage, Stage::Begun)) {
            let checkpoint = checkpoint.get_or_insert_with(|| {
                let Manifest { range_tombstones, states, .. } = manifest.clone();
                Arc::new(Checkpoint {
                    mark: self.mark,
                    tables: tables.to_vec(),
                    range_tombstones,
                    states,
                })
            });
            *stage = Stage::Ready(Arc::clone(checkpoint), None);
        }
    }

    /// Removes the files of tables that the manifest no longer lists, now or when their pins end.
    pub(super) fn retire(&mut self, disk: &mut dyn Disk, tables: Vec<Arc<Table>>) {
        self.replaced.extend(tables);
        self.remove_unpinned(disk);
    }

    /// Ends the pins that hold disk space of their own.
    pub(super) fn give_back_space(&mut self, disk: &mut dyn Disk) {
        self.end_holding(disk, &self.replaced.clone());
    }

    /// Ends the pins that have one of some tables, of which they could not read all any more.
    pub(super) fn end_holding(&mut self, disk: &mut dyn Disk, tables: &[Arc<Table>]) {
        self.open.retain(|_, stage| !tables.iter().any(|table| stage.holds(table)));
        self.remove_unpinned(disk);
    }

    pub(super) fn scan(
        &mut self,
        disk: &mut dyn Disk,
        pin: Pin,
        from: Row<'_>,
        mut size: usize,
        visit: &mut dyn FnMut(Row<'_>, &[u8]),
    ) -> Result<Option<RowKey>, StoreError> {
        let Some(Stage::Ready(checkpoint, last)) = self.open.get_mut(&pin) else {
            return Err(StoreError::Unpinned);
        };
        let blocks = &mut Blocks { disk, caches: None };
        let mut merge = match last.take() {
            Some(merge) if merge.row().is_some_and(|(row, _)| row == from) => merge,
            _ => checkpoint.seek(blocks, from)?,
        };
        loop {
            merge.skip_dropped(blocks, &checkpoint.range_tombstones.ranges)?;
            let Some((row, value)) = merge.row() else { return Ok(None) };
            if size == 0 {
                let next = (row.group.to_vec(), row.column.to_vec());
                *last = Some(merge);
                return Ok(Some(next));
            }
            value.into_iter().for_each(|value| visit(row, value));
            let len = row.group.len() + row.column.len() + value.map_or(0, <[u8]>::len);
            size = size.saturating_sub(1 + len);
            merge.step(blocks)?;
        }
    }

    pub(super) fn state(&self, pin: Pin, shard: u16) -> Pinned {
        match self.open.get(&pin) {
            Some(Stage::Asked | Stage::Begun) => Pinned::Pending,
            Some(Stage::Ready(checkpoint, _)) => {
                checkpoint.states.get(&shard).map_or(Pinned::Gone, |it| Pinned::State(it.to_vec()))
            }
            None => Pinned::Gone,
        }
    }

    pub(super) fn mark_of(&self, pin: Pin) -> Option<LogMark> {
        let Stage::Ready(checkpoint, _) = self.open.get(&pin)? else { return None };
        Some(checkpoint.mark)
    }

    pub(super) fn is_any(&self) -> bool {
        !self.open.is_empty()
    }

    /// Whether a pin waits for a checkpoint.
    pub(super) fn is_any_pending(&self) -> bool {
        self.open.values().any(Stage::is_pending)
    }

    fn remove_unpinned(&mut self, disk: &mut dyn Disk) {
        let is_unpinned = |table: &mut Arc<Table>| !self.open.values().any(|it| it.holds(table));
        for table in self.replaced.extract_if(.., is_unpinned) {
            // On failure the next open removes the file.
            let _ = disk.remove(table.name());
        }
    }
}

impl Stage {
    const fn is_pending(&self) -> bool {
        matches!(self, Self::Asked | Self::Begun)
    }

    fn holds(&self, table: &Arc<Table>) -> bool {
        let Self::Ready(checkpoint, _) = self else { return false };
        checkpoint.tables.iter().any(|held| held.info.number == table.info.number)
    }
}

impl Checkpoint {
    fn seek(&self, blocks: &mut Blocks<'_>, from: Row<'_>) -> Result<Merge, StoreError> {
        let age_min = self.range_tombstones.of_shard(from.shard);
        let tables = self.tables.iter().take_while(|table| table.info.age >= age_min);
        let tables = tables.filter(|table| table.has_shard(from.shard)).cloned();
        Merge::seek(blocks, tables, from, Direction::Up, Extent::Shard)
    }
}
