//! Replays the entries after the checkpoint, in batches.
//!
//! A segment is read whole and returned in small batches that fit the CPU cache.

use sorted::VecMap;

use super::checkpoint::{Void, Voids};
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
    ends: VecMap<u32, u32>,
    dropped: VecMap<u16, Position>,
    voids: Voids,
    /// The ends of the holes that recovery has reported.
    known_holes: Vec<Position>,
    /// The records that follow the last segment's, and are not on disk yet.
    unwritten: Vec<u8>,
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
        ends: VecMap<u32, u32>,
        dropped: VecMap<u16, Position>,
        voids: &[Void],
        known_holes: &[Position],
        buffer: Vec<u8>,
    ) -> Self {
        let voids = Voids::since(voids, next);
        let known_holes = known_holes.to_vec();
        Self { next, ends, dropped, voids, known_holes, buffer, ..Self::default() }
    }

    pub(super) fn followed_by(self, unwritten: &[u8]) -> Self {
        Self { unwritten: unwritten.to_vec(), ..self }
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
                *self = Self::default();
                return Ok(false);
            };
            let from = if segment == self.next.segment() { self.next.offset() } else { 0 };
            if self.loaded != Some(segment) {
                read_exact_into(disk, &file_name(segment), 0, end as usize, &mut self.buffer)
                    .map_err(|source| StoreError::Disk { doing: "replaying the log", source })?;
                if self.ends.keys().next_back() == Some(&segment) {
                    self.buffer.append(&mut self.unwritten);
                }
                self.loaded = Some(segment);
            }
            let (parsed, next) = parse_some(&self.buffer, segment, from, PART_BYTES);
            let is_known = |end| self.known_holes.contains(&Position::new(segment, end));
            if let Some(hole) = parsed.holes.iter().find(|hole| !is_known(hole.end)) {
                // Rows that are rebuilt without these entries would lack writes, and not show it.
                marks::hit!(replay_met_new_damage);
                let replayed = self.dropped.iter().find(|(_, from)| **from != Position(u64::MAX));
                return Err(StoreError::Damaged {
                    shard: replayed.map_or(0, |(shard, _)| *shard),
                    what: format!("{} bytes {}..{}", file_name(segment), hole.start, hole.end),
                });
            }
            self.next = next.unwrap_or(Position::new(segment + 1, 0));
            for (offset, record) in parsed.records {
                let dropped = self.dropped.get(&record.shard).copied().unwrap_or_default();
                let at = Position::new(segment, offset);
                if let Body::Entry { id, record: held, .. } = record.body
                    && at >= dropped
                    && !self.voids.covers(record.shard, id, at)
                {
                    out.push(Entry { shard: record.shard, id, record: held.to_vec() });
                }
            }
        }
        Ok(true)
    }
}
