//! Watermarks: a reader that resumes from the last id it received never misses an entry.
//!
//! An entry is returned only when no acknowledged entry with a lower id can still arrive.
//!
//! - A fence is a write in which a datacenter's primary records its last id. Once a majority there
//!   has it, no primary of that datacenter assigns an id at or below it, whatever its clock reads.
//! - A watermark is the lowest fence of all datacenters, with the operations that their primaries
//!   had. At a replica that has those operations, the stream is complete up to that id.
//!
//! Where there is one datacenter, an entry that a majority has is a fence by itself. So, anywhere,
//! is one that every owner has, once all that they wrote before they got it is here. That keeps old
//! entries readable while a datacenter is away.

use causality::{Clock, Dot, Millis};
use codec::coded_struct;

use super::entries::Stored;
use super::{Entry, FENCES, IdRange, Merge, ReadStream, Stream, StreamId, WATERMARKS};
use crate::types::zset::Toward;
use crate::types::{Draft, TypeError};

/// A replica that covers `clock` has every entry up to `id`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watermark {
    /// The id up to which the stream is complete.
    pub id: StreamId,
    /// The operations that a replica must have applied first.
    pub clock: Clock,
}
coded_struct!(Watermark { id, clock });

/// Which entries may be given to readers without a watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Committed {
    /// Entries that were added before this time and that every owner has, and all with lower ids.
    SettledBefore(Millis),
    /// Entries added by this operation or an earlier one of its actor, and all with lower ids.
    Through(Dot),
    /// All.
    Everything,
}

impl Watermark {
    /// Combines two datacenters' watermarks into one that holds for both.
    #[must_use]
    pub fn and(mut self, other: &Self) -> Self {
        self.clock.union(&other.clock);
        Self { id: self.id.min(other.id), ..self }
    }
}

impl Merge for Watermark {
    fn merge(self, other: Self) -> Self {
        if other.id > self.id { other } else { self }
    }
}

impl Merge for StreamId {
    fn merge(self, other: Self) -> Self {
        self.max(other)
    }
}

impl<R: ReadStream> Stream<'_, R> {
    /// Returns the entries after an id, up to the point where an earlier entry could still arrive,
    /// and whether more were withheld. A `new` watermark is used and stored for later readers.
    pub fn read(
        &mut self,
        after: StreamId,
        limit: u64,
        committed: Committed,
        new: Option<&Watermark>,
        draft: &mut Draft,
    ) -> Result<(Vec<Entry>, bool), TypeError> {
        let starts = self.starts(|_| after.next());
        let stored = self.collect(starts, IdRange::ALL, Toward::Up, limit)?;
        let is_committed = |Stored { dot, time, .. }: &Stored| match committed {
            Committed::SettledBefore(until) => time.millis() < until && self.cells.is_stable(*dot),
            Committed::Through(last) => dot.actor == last.actor && dot.counter <= last.counter,
            Committed::Everything => true,
        };
        let last = stored.iter().rev().find(|stored| is_committed(stored));
        let mut until = last.map_or(after, |stored| stored.entry.id);
        let top = stored.last().map_or(after, |stored| stored.entry.id);
        if until < top {
            until = until.max(self.raise_watermark(new, draft)?);
        }
        let entries = stored.into_iter().map(|stored| stored.entry);
        Ok((entries.take_while(|entry| entry.id <= until).collect(), until < top))
    }

    /// Writes a fence; returns this datacenter's watermark, valid once a majority has the write. An
    /// identical fence is written again, because the earlier write may lack a majority.
    pub fn fence(&mut self, draft: &mut Draft) -> Result<Watermark, TypeError> {
        self.expect_stream()?;
        let id = self.header.last;
        self.put(own_column(FENCES, draft), &id, draft)?;
        Ok(Watermark { id, clock: self.clock() })
    }

    /// Returns the replica's applied clock.
    #[must_use]
    pub fn clock(&self) -> Clock {
        self.cells.written_since(Millis(0))
    }

    pub(super) fn highest_fence(&mut self) -> Result<StreamId, TypeError> {
        Ok(self.get_all(&FENCES)?.into_iter().map(|(_, id)| id).max().unwrap_or_default())
    }

    /// Returns the id up to which the stream is complete here.
    fn raise_watermark(
        &mut self,
        new: Option<&Watermark>,
        draft: &mut Draft,
    ) -> Result<StreamId, TypeError> {
        let stored: Vec<(_, Watermark)> = self.get_all(&WATERMARKS)?;
        // A watermark above the last id belongs to an earlier stream under the same key.
        let holds = |one: &&Watermark| one.id <= self.header.last && self.cells.has_all(&one.clock);
        let valid = stored.iter().map(|(_, one)| one).filter(holds);
        let highest = valid.map(|one| one.id).max().unwrap_or_default();
        let Some(new) = new.filter(holds).filter(|new| new.id > highest) else {
            return Ok(highest);
        };
        self.put(own_column(WATERMARKS, draft), new, draft)?;
        Ok(new.id)
    }
}

/// Each node writes its own cell, so that its writes never depend on another datacenter's.
fn own_column(prefix: [u8; 2], draft: &Draft) -> Vec<u8> {
    [&prefix[..], &draft.actor().node().0.to_be_bytes()].concat()
}
