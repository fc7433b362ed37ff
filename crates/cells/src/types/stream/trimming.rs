//! Trimming: removes the oldest of the locally observed entries.
//!
//! A few entries are removed one by one. Many are hidden at once by a single cell with an offset
//! for each partition; their rows are reclaimed later, one range per operation. Either way, an
//! entry that another datacenter has added concurrently stays, however low its id.

use std::cmp::Reverse;

use causality::{Clock, NodeId};
use codec::{coded_enum, coded_struct};

use super::entries::EntryAddress;
use super::{Merge, Offsets, ReadStream, References, Stream, StreamId, TRIMMED, raise};
use crate::ReadControl;
use crate::types::zset::Toward;
use crate::types::{Draft, TypeError};

/// The most entries that are removed one by one.
const REMOVED_COUNT_MAX: u64 = 256;
/// The most entries whose rows one operation reclaims.
const RECLAIMED_COUNT_MAX: u64 = 1_024;

/// Which entries a trim keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// This many of the newest.
    Last(u64),
    /// Entries with this id or a higher one.
    From(StreamId),
}
coded_enum!(Keep { 0 => Last(count), 1 => From(id) });

/// How a stream is trimmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trim {
    /// The entries that must be kept; `step` and `limit` may keep more.
    pub keep: Keep,
    /// Entries are removed in blocks of this size, aligned to the first entry ever added, unless
    /// all are removed.
    pub step: u64,
    /// The most entries to remove.
    pub limit: u64,
    /// What is done about the groups.
    pub references: References,
}
coded_struct!(Trim { keep, step, limit, references });

/// Entries that are trimmed and still stored.
#[derive(Clone, Debug, Default)]
pub(super) struct Trimmed {
    pub(super) through: Offsets,
    /// An estimate while two datacenters trim at the same time.
    pub(super) count: u64,
}
coded_struct!(Trimmed { through, count });

impl Trimmed {
    pub(super) fn through_in(&self, node: NodeId) -> StreamId {
        self.through.get(&node).copied().unwrap_or_default()
    }
}

impl Merge for Trimmed {
    fn merge(mut self, other: Self) -> Self {
        let progress = |one: &Self| (one.through.values().max().copied(), Reverse(one.count));
        if progress(&other) > progress(&self) {
            self.count = other.count;
        }
        raise(&mut self.through, other.through);
        self
    }
}

/// Returns whether a draft leaves entries for [`Stream::reclaim`].
#[must_use]
pub fn leaves_trimmed(draft: &Draft) -> bool {
    draft.changes().iter().any(|change| change.column == TRIMMED && change.insert.is_some())
}

impl<R: ReadStream> Stream<'_, R> {
    /// Trims as if the entry `added` were already appended; returns how many are removed.
    pub fn trim(
        &mut self,
        Trim { keep, step, limit, references }: Trim,
        added: Option<StreamId>,
        draft: &mut Draft,
    ) -> Result<u64, TypeError> {
        let stored = self.length()?;
        let length = stored + u64::from(added.is_some());
        let excess = match keep {
            Keep::Last(count) => length.saturating_sub(count),
            Keep::From(id) if id > self.header.last => length,
            Keep::From(id) => self.count_below(id, stored, limit)?,
        };
        let count = excess.min(limit);
        if references != References::Keep
            && let Some(count) = self.trim_for_groups(keep, references, count, added, draft)?
        {
            return Ok(count);
        }
        let beyond_step = self.header.removed_count.wrapping_add(count) % step.max(1);
        let count = if count == length { count } else { count.saturating_sub(beyond_step) };
        match count.min(stored) {
            0 => {}
            few @ ..=REMOVED_COUNT_MAX => self.remove_first(few, draft)?,
            many => self.hide_first(many, stored, draft)?,
        }
        if count > 0 {
            self.write_header(count, draft)?;
        }
        Ok(count)
    }

    /// Reclaims the rows of some trimmed entries, or the marks of a stream that is gone.
    pub fn reclaim(&mut self, draft: &mut Draft) -> Result<(), TypeError> {
        self.remove_orphaned_marks(draft)?;
        let mut trimmed = self.trimmed.clone();
        let Some((&node, &id)) = trimmed.through.iter().next() else { return Ok(()) };
        let (mut dots, mut count) = (Clock::new(), 0);
        let mut range: Option<(EntryAddress, EntryAddress)> = None;
        let from = EntryAddress { id: StreamId::ZERO, node }.column();
        self.cells.scan(&[], &from, |column, cell| {
            let place =
                EntryAddress::of(column).filter(|place| place.node == node && place.id <= id);
            let Some(place) = place else { return Ok(ReadControl::Stop) };
            cell.live.iter().for_each(|version| _ = dots.insert(version.dot));
            range.get_or_insert((place, place)).1 = place;
            count += 1;
            Ok(if count < RECLAIMED_COUNT_MAX { ReadControl::Continue } else { ReadControl::Stop })
        })?;
        if let Some((first, last)) = range {
            draft.clear_range(&first.column(), &last.column(), dots);
        }
        trimmed.count = trimmed.count.saturating_sub(count);
        if count < RECLAIMED_COUNT_MAX {
            trimmed.through.remove(&node);
        }
        if trimmed.through.is_empty() {
            return self.remove(&TRIMMED, draft).map(|_| ());
        }
        self.put(TRIMMED.to_vec(), &trimmed, draft)
    }

    fn remove_first(&mut self, mut count: u64, draft: &mut Draft) -> Result<(), TypeError> {
        self.visit(self.starts(|_| Some(StreamId::ZERO)), Toward::Up, &mut |place, cell| {
            draft.remove(place.column().to_vec(), cell.dots());
            count -= 1;
            Ok(if count > 0 { ReadControl::Continue } else { ReadControl::Stop })
        })
    }

    fn hide_first(&mut self, count: u64, length: u64, draft: &mut Draft) -> Result<(), TypeError> {
        let (_, last) = match length - count {
            kept if kept < count => self.pass(Toward::Down, kept + 1, |_| true)?,
            _ => self.pass(Toward::Up, count, |_| true)?,
        };
        let Some(last) = last else { return Ok(()) };
        let mut trimmed = self.trimmed.clone();
        for EntryAddress { node, .. } in self.ends(last.id) {
            let id =
                if node <= last.node { last.id } else { last.id.previous().unwrap_or_default() };
            let found =
                self.last_up_to(EntryAddress { id, node })?.filter(|tail| tail.place.node == node);
            raise(&mut trimmed.through, found.iter().map(|tail| (node, tail.place.id)).collect());
        }
        trimmed.count += count;
        self.put(TRIMMED.to_vec(), &trimmed, draft)
    }

    /// Counts the entries below an id, at least up to a limit, from whichever end is nearer.
    fn count_below(&mut self, id: StreamId, length: u64, limit: u64) -> Result<u64, TypeError> {
        let mut budget = REMOVED_COUNT_MAX;
        loop {
            let (below, _) = self.pass(Toward::Up, budget, |other| other < id)?;
            if below < budget || below >= limit {
                return Ok(below);
            }
            let (kept, _) = self.pass(Toward::Down, budget, |other| other >= id)?;
            if kept < budget {
                return Ok(length.saturating_sub(kept));
            }
            budget *= 8;
        }
    }

    /// Scans up to `limit` entries from one end while `fits` holds; returns the count and the last.
    fn pass(
        &mut self,
        toward: Toward,
        limit: u64,
        fits: impl Fn(StreamId) -> bool,
    ) -> Result<(u64, Option<EntryAddress>), TypeError> {
        let starts = match toward {
            Toward::Up => self.starts(|_| Some(StreamId::ZERO)),
            Toward::Down => self.ends(StreamId::MAX),
        };
        let (mut count, mut last) = (0, None);
        self.visit(starts, toward, &mut |place, _| {
            if count == limit || !fits(place.id) {
                return Ok(ReadControl::Stop);
            }
            (count, last) = (count + 1, Some(place));
            Ok(ReadControl::Continue)
        })?;
        Ok((count, last))
    }
}
