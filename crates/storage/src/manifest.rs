//! The manifest: the tables, the state of each shard, and the log position that they cover.
//! Replacing it commits a checkpoint or a compaction.

use std::sync::Arc;

use codec::{Coded, DecodeError, Reader, coded_struct, put_slice, put_varint};
use sorted::VecMap;

use crate::checksummed::{self, Found, seal};
use crate::disk::{Disk, replace_file};
use crate::log::{Checkpoint, Forgotten, Position, ShardMarks, Void};
use crate::proposals::EntryRange;
use crate::range_tombstones::{RangeTombstones, Ranges};
use crate::store::StoreError;
use crate::table::{Start, TableInfo};

const NAME: &str = "manifest";
const MAGIC: [u8; 8] = *b"starMAN\x01";

/// What the last checkpoint and the compactions since have made durable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Manifest {
    /// The store's id, as in the identity file.
    pub(crate) store: u128,
    /// The run that wrote this.
    pub(crate) run: u64,
    pub(crate) log: Checkpoint,
    pub(crate) next_table: u64,
    pub(crate) next_age: u64,
    /// Newest first.
    pub(crate) tables: Vec<TableInfo>,
    /// The starts of the tables that have lost their first rows, by number.
    pub(crate) starts: VecMap<u64, Start>,
    /// What was dropped since the tables were written.
    pub(crate) range_tombstones: RangeTombstones,
    pub(crate) states: VecMap<u16, Arc<[u8]>>,
}

coded_struct!(TableInfo { number, age, level, rows, meta_offset, meta_len });
coded_struct!(Checkpoint { position, segments, shards, voids, notes });
coded_struct!(Void { shard, range, before });
coded_struct!(EntryRange { actor, first, last });
coded_struct!(ShardMarks { dropped, forgotten });
coded_struct!(Forgotten { actor, through, before });
coded_struct!(Position { 0 });

impl Manifest {
    pub(crate) fn read(disk: &mut dyn Disk) -> Result<Found<Self>, StoreError> {
        checksummed::read(disk, NAME, MAGIC, "reading the manifest", Self::decode)
    }

    pub(crate) fn write(&self, disk: &mut dyn Disk) -> Result<(), StoreError> {
        let bytes = seal(MAGIC, &self.encode());
        replace_file(disk, NAME, &bytes)
            .map_err(|source| StoreError::of_write("writing the manifest", source))
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = self.store.to_le_bytes().to_vec();
        self.run.put(&mut out);
        self.next_table.put(&mut out);
        self.next_age.put(&mut out);
        self.tables.put(&mut out);
        self.range_tombstones.shards.put(&mut out);
        put_varint(&mut out, self.states.len() as u64);
        for (shard, state) in &self.states {
            shard.put(&mut out);
            put_slice(&mut out, state);
        }
        self.log.put(&mut out);
        if !self.range_tombstones.ranges.is_empty() || !self.starts.is_empty() {
            self.range_tombstones.ranges.encode(&mut out);
        }
        if !self.starts.is_empty() {
            self.starts.put(&mut out);
        }
        out
    }

    fn decode(payload: &[u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader::new(payload);
        let mut manifest = Self {
            store: reader.u128()?,
            run: reader.varint()?,
            next_table: reader.varint()?,
            next_age: reader.varint()?,
            tables: Coded::read(reader)?,
            ..Self::default()
        };
        manifest.range_tombstones.shards = Coded::read(reader)?;
        let states = Vec::<(u16, Vec<u8>)>::read(reader)?;
        manifest.states = states.into_iter().map(|(shard, state)| (shard, state.into())).collect();
        manifest.log = Coded::read(reader)?;
        if !reader.is_empty() {
            manifest.range_tombstones.ranges = Ranges::decode(reader)?;
        }
        if !reader.is_empty() {
            manifest.starts = Coded::read(reader)?;
        }
        reader.finish().map(|()| manifest)
    }
}
