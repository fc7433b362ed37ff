//! History: segments that recovery no longer needs, kept for archivers; and the log as they read
//! it.
//!
//! Such a segment is renamed instead of removed. It has no index, and nothing rests on it: the
//! oldest go when there are too many bytes, and all when the disk is low.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use super::Log;
use super::checkpoint::Voids;
use super::record::{self, Body, HEADER_BYTES, Position};
use super::segment::file_name;
use crate::disk::{Disk, read_exact_at};
use crate::history::{LogMark, Logged};
use crate::store::{ScanControl, StoreError};

const PREFIX: &str = "history-";

/// The bit of a mark's time which says that the node was unordered.
pub(super) const UNORDERED: u64 = 1 << 63;

/// The kept segments.
#[derive(Debug, Default)]
pub(super) struct History {
    /// Their lengths.
    segments: BTreeMap<u32, u32>,
    /// `None` until the owner has said it: what an earlier process has kept stays until then.
    bytes_max: Option<u64>,
}

impl History {
    pub(super) fn open(disk: &mut dyn Disk, names: &[String]) -> Self {
        let kept = names.iter().filter_map(|name| {
            let number = u32::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok()?;
            Some((number, u32::try_from(disk.len(name).ok()?).ok()?))
        });
        Self { segments: kept.collect(), bytes_max: None }
    }

    pub(super) fn oldest(&self) -> Option<u32> {
        self.segments.keys().next().copied()
    }

    /// Takes a segment out of the log.
    pub(super) fn retire(
        &mut self,
        disk: &mut dyn Disk,
        number: u32,
        end: u32,
    ) -> Result<(), StoreError> {
        let is_kept = self.bytes_max.map_or(!self.segments.is_empty(), |max| max > 0);
        if is_kept && disk.rename(&file_name(number), &name_of(number)).is_ok() {
            self.segments.insert(number, end);
            return Ok(());
        }
        disk.remove(&file_name(number))
            .map_err(|source| StoreError::Disk { doing: "removing a segment", source })
    }
}

impl Log {
    pub(crate) const fn keep_history(&mut self, bytes_max: u64) {
        self.history.bytes_max = Some(bytes_max);
    }

    pub(crate) fn history_bytes(&self) -> u64 {
        self.history.segments.values().map(|end| u64::from(*end)).sum()
    }

    /// Removes the oldest history until it fits its limit and `room`; returns the freed bytes.
    pub(crate) fn trim_history(&mut self, disk: &mut dyn Disk, room: u64) -> u64 {
        let excess = self
            .history_bytes()
            .saturating_sub(self.history.bytes_max.map_or(room, |max| max.min(room)));
        let mut freed = 0;
        while freed < excess
            && let Some((number, end)) = self.history.segments.pop_first()
        {
            // On failure the next open finds the file again.
            let _ = disk.remove(&name_of(number));
            freed += u64::from(end);
        }
        freed
    }

    /// Retires the segments whose `DropSegment` record is durable, with a mark after it.
    pub(super) fn remove_obsolete(&mut self, disk: &mut dyn Disk) -> Result<(), StoreError> {
        let synced = self.synced;
        let is_safe = |(_, mark): &mut (u32, Option<Position>)| mark.is_some_and(|at| at <= synced);
        for (number, _) in self.obsolete.extract_if(.., is_safe) {
            if let Some(segment) = self.segments.remove(&number) {
                self.marks.index.forget(number);
                self.history.retire(disk, number, segment.end)?;
            }
        }
        Ok(())
    }

    /// Returns the end of the last mark, with the time that the next one would have.
    pub(crate) const fn last_mark(&self) -> LogMark {
        mark_at(self.marks.last, self.marks.next())
    }

    /// See [`crate::LogHistory::read`].
    pub(crate) fn read_span(
        &self,
        disk: &mut dyn Disk,
        span: Range<Position>,
        size: usize,
        visit: &mut dyn FnMut(Logged<'_>) -> ScanControl,
    ) -> Result<Range<Position>, StoreError> {
        let Some((name, rest)) = self.first_part(&span) else { return Ok(span.end..span.end) };
        let damaged = || StoreError::Damaged { shard: 0, what: name.clone() };
        let bytes = read_records(disk, &name, &rest, size)
            .map_err(|source| StoreError::Disk { doing: "reading the log", source })?;
        let voids = Voids::since(&self.voids, rest.start);
        let mut offset = 0;
        loop {
            let at = Position(rest.start.0 + offset as u64);
            let Some((record, len)) = record::decode(&bytes[offset..], at) else {
                // The last record may be cut; the next call begins with it.
                return if offset > 0 { Ok(rest.start..at) } else { Err(damaged()) };
            };
            let control = match record.body {
                Body::Entry { id, .. } if voids.covers(record.shard, id, at) => {
                    ScanControl::Continue
                }
                Body::Entry { id, record: held, .. } => {
                    visit(Logged::Entry { shard: record.shard, id, record: held })
                }
                Body::Mark { time } => {
                    visit(Logged::Mark(mark_at(Position(at.0 + len as u64), time)))
                }
                _ => ScanControl::Continue,
            };
            if control == ScanControl::Stop {
                return Ok(rest.start..at);
            }
            offset += len;
        }
    }

    /// The first file that has bytes of a span, and those.
    fn first_part(&self, span: &Range<Position>) -> Option<(String, Range<Position>)> {
        let part = |number: u32, end: u32| {
            let start = span.start.max(Position::new(number, 0));
            Some(start..span.end.min(Position::new(number, end))).filter(|part| !part.is_empty())
        };
        let first = span.start.segment();
        let live = self.segments.range(first..).find_map(|(number, held)| {
            part(*number, held.end).map(|part| (held.name.clone(), part))
        });
        let kept = self
            .history
            .segments
            .range(first..)
            .find_map(|(number, end)| part(*number, *end).map(|part| (name_of(*number), part)));
        live.into_iter().chain(kept).min_by_key(|(_, part)| part.start)
    }
}

/// Reads about `size` bytes of a part of a file, and at least its first record.
fn read_records(
    disk: &mut dyn Disk,
    name: &str,
    part: &Range<Position>,
    size: usize,
) -> io::Result<Vec<u8>> {
    let (offset, left) = (part.start.offset(), (part.end.offset() - part.start.offset()) as usize);
    let bytes = read_exact_at(disk, name, offset.into(), size.max(HEADER_BYTES).min(left))?;
    match bytes.first_chunk().and_then(record::claimed_len) {
        Some(len) if (bytes.len() + 1..=left).contains(&len) => {
            read_exact_at(disk, name, offset.into(), len)
        }
        _ => Ok(bytes),
    }
}

const fn mark_at(end: Position, time: u64) -> LogMark {
    LogMark { position: end.0, time: time & !UNORDERED, is_unordered: time & UNORDERED != 0 }
}

fn name_of(segment: u32) -> String {
    format!("{PREFIX}{segment:08x}")
}
