//! Replays the entries after the checkpoint, in batches.
//!
//! A segment is read whole and returned in small batches that fit the CPU cache.

use std::collections::BTreeMap;

use super::record::{Body, Position};
use super::segment::{file_name, parse_some};
use crate::disk::{Disk, read_exact_into};
use crate::store::{Entry, StoreError};

/// The approximate size of a batch.
const PART_BYTES: usize = 256 << 10;

/// The progress of a replay.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    next: Position,
    ends: BTreeMap<u32, u32>,
    dropped: BTreeMap<u16, Position>,
    /// The bytes of a segment.
    buffer: Vec<u8>,
    /// The number of the segment in `buffer`.
    loaded: Option<u32>,
}

impl Replay {
    /// Starts at `next`. `ends` has the segments' lengths; entries before their shard's position in
    /// `dropped` are skipped. Only the allocation of `buffer` is used.
    pub(super) fn new(
        next: Position,
        ends: BTreeMap<u32, u32>,
        dropped: BTreeMap<u16, Position>,
        buffer: Vec<u8>,
    ) -> Self {
        Self { next, ends, dropped, buffer, loaded: None }
    }

    /// Appends the next entries. False when there are no more.
    pub(crate) fn next_part(
        &mut self,
        disk: &mut dyn Disk,
        out: &mut Vec<Entry>,
    ) -> Result<bool, StoreError> {
        let count = out.len();
        while out.len() == count {
            let Some((&segment, &end)) = self.ends.range(self.next.segment()..).next() else {
                self.buffer = Vec::new();
                return Ok(false);
            };
            let from = if segment == self.next.segment() { self.next.offset() } else { 0 };
            if self.loaded != Some(segment) {
                read_exact_into(disk, &file_name(segment), 0, end as usize, &mut self.buffer)
                    .map_err(|source| StoreError::Disk { doing: "replaying the log", source })?;
                self.loaded = Some(segment);
            }
            let (parsed, next) = parse_some(&self.buffer, segment, from, PART_BYTES);
            self.next = next.unwrap_or(Position::new(segment + 1, 0));
            for (offset, record) in parsed.records {
                let dropped = self.dropped.get(&record.shard).copied().unwrap_or_default();
                if let Body::Entry { id, record: held } = record.body
                    && Position::new(segment, offset) >= dropped
                {
                    out.push(Entry { shard: record.shard, id, record: held.to_vec() });
                }
            }
        }
        Ok(true)
    }
}
