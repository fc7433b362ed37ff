//! `XINFO`: statistics of a stream and its groups. As in Redis, read counts are unknown where
//! deleted entries make them uncertain.

use std::collections::BTreeMap;

use causality::Millis;
use codec::coded_struct;

use super::groups::{Activity, Position, below};
use super::{
    CONSUMERS, Entry, GROUPS, IdRange, Pending, PendingFilter, ReadStream, Stream, StreamId,
};
use crate::types::TypeError;

/// Statistics of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamInfo {
    /// How many entries it has.
    pub length: u64,
    /// How many entries were ever added.
    pub added_count: u64,
    /// The highest id that it ever had.
    pub last: StreamId,
    /// The highest id that was deleted, not counting trimming.
    pub max_deleted: StreamId,
    /// How many groups it has.
    pub group_count: u64,
    /// Its first entry and its last one.
    pub ends: Option<(Entry, Entry)>,
}
coded_struct!(StreamInfo { length, added_count, last, max_deleted, group_count, ends });

/// Statistics of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupInfo {
    /// Its name.
    pub name: Vec<u8>,
    /// The highest id that it has delivered.
    pub last: StreamId,
    /// How many entries it has read, if that is known.
    pub read_count: Option<u64>,
    /// How many entries it has not read yet, if that is known.
    pub lag: Option<u64>,
    /// The lowest and the highest pending id.
    pub pending_range: Option<IdRange>,
    /// Its first pending entries.
    pub pending: Vec<Pending>,
    /// Its consumers, by name. Released entries are with a nameless one that was never seen.
    pub consumers: BTreeMap<Vec<u8>, ConsumerInfo>,
}
coded_struct!(GroupInfo { name, last, read_count, lag, pending_range, pending, consumers });

/// Statistics of a consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerInfo {
    /// When it has tried to read or claim last.
    pub seen: Millis,
    /// When it got an entry last.
    pub active: Option<Millis>,
    /// How many entries are pending for it.
    pub pending_count: u64,
    /// Its first pending entries.
    pub pending: Vec<Pending>,
}
coded_struct!(ConsumerInfo { seen, active, pending_count, pending });

/// The inputs for computing read counts and lag.
pub(super) struct Extent {
    length: u64,
    added_count: u64,
    first: StreamId,
    last: StreamId,
    max_deleted: StreamId,
}

impl GroupInfo {
    /// Returns the consumers, without the one that stands for released entries.
    pub fn real_consumers(&self) -> impl Iterator<Item = (&Vec<u8>, &ConsumerInfo)> + Clone {
        self.consumers.iter().filter(|(name, one)| !name.is_empty() || one.seen > Millis(0))
    }

    /// Counts its pending entries.
    #[must_use]
    pub fn pending_count(&self) -> u64 {
        self.consumers.values().map(|consumer| consumer.pending_count).sum()
    }
}

impl ConsumerInfo {
    pub(super) const fn idle(seen: Millis, active: Option<Millis>) -> Self {
        Self { seen, active, pending_count: 0, pending: Vec::new() }
    }
}

impl Extent {
    /// How many entries a group has read once it has delivered one more.
    pub(super) fn count_read(&self, before: &Position, id: StreamId) -> Option<u64> {
        let counted = self.counted(before).filter(|_| before.last >= self.first);
        counted.map(|count| count.saturating_add(1)).or_else(|| self.count_through(id))
    }

    fn lag(&self, position: &Position) -> Option<u64> {
        if self.length == 0 || position.last.max(self.max_deleted) < self.first {
            return Some(self.length);
        }
        let read_count = self.counted(position).or_else(|| self.count_through(position.last))?;
        Some(self.added_count.saturating_sub(read_count))
    }

    /// A group's own count, unless an entry that it has yet to pass was deleted.
    fn counted(&self, position: &Position) -> Option<u64> {
        let is_gap_ahead = self.max_deleted > StreamId::ZERO && self.max_deleted >= position.last;
        position.read_count.filter(|_| self.length == 0 || !is_gap_ahead)
    }

    /// How many entries were ever added up to an id, if that is known without counting.
    fn count_through(&self, id: StreamId) -> Option<u64> {
        if self.added_count == 0 || self.length == 0 && id <= self.last {
            return Some(self.added_count);
        }
        if id > StreamId::ZERO && id < self.max_deleted || id > self.last {
            return None;
        }
        if id == self.last {
            return Some(self.added_count);
        }
        let is_known = id <= self.first && self.max_deleted < self.first;
        is_known.then(|| self.added_count - self.length + u64::from(id == self.first))
    }
}

impl<R: ReadStream> Stream<'_, R> {
    /// Describes the stream.
    pub fn info(&mut self) -> Result<StreamInfo, TypeError> {
        self.expect_stream()?;
        let Extent { length, added_count, last, max_deleted, .. } = self.extent()?;
        let group_count = self.get_all::<Position>(&GROUPS)?.len() as u64;
        let ends = self.first_entry()?.zip(self.last_entry()?);
        Ok(StreamInfo { length, added_count, last, max_deleted, group_count, ends })
    }

    /// Describes one group or all, with at most `limit` pending entries in each list.
    pub fn groups(&mut self, only: Option<&[u8]>, limit: u64) -> Result<Vec<GroupInfo>, TypeError> {
        self.expect_stream()?;
        let groups = match only {
            Some(name) => vec![(name.to_vec(), self.position(name)?)],
            None => self.get_all(&GROUPS)?,
        };
        groups.into_iter().map(|(name, position)| self.group(name, &position, limit)).collect()
    }

    pub(super) fn extent_with_first(&mut self) -> Result<Extent, TypeError> {
        let first = self.first_entry()?.map_or(StreamId::ZERO, |entry| entry.id);
        Ok(Extent { first, ..self.extent()? })
    }

    fn extent(&mut self) -> Result<Extent, TypeError> {
        let (length, header) = (self.length()?, self.header);
        let added_count = length.saturating_add(header.removed_count);
        let (last, max_deleted) = (header.last, header.max_deleted);
        Ok(Extent { length, added_count, first: StreamId::ZERO, last, max_deleted })
    }

    fn group(
        &mut self,
        name: Vec<u8>,
        position: &Position,
        limit: u64,
    ) -> Result<GroupInfo, TypeError> {
        let consumers = self.get_all(&below(CONSUMERS, &name))?.into_iter();
        let idle = |(name, Activity { seen, active })| (name, ConsumerInfo::idle(seen, active));
        let mut consumers: BTreeMap<_, _> = consumers.map(idle).collect();
        let filter = PendingFilter::first(limit);
        for (holder, pending_count) in self.cells.held_counts(&name)? {
            // It may have been removed in another datacenter meanwhile.
            if !consumers.contains_key(&holder)
                && let [first] = &self.held_by(&name, &holder, &PendingFilter::first(1))?[..]
            {
                let unknown = ConsumerInfo::idle(first.delivered, Some(first.delivered));
                consumers.insert(holder.clone(), unknown);
            }
            if let Some(consumer) = consumers.get_mut(&holder) {
                consumer.pending_count = pending_count;
                consumer.pending = self.held_by(&name, &holder, &filter)?;
            }
        }
        let pending = self.pending(&name, &filter)?;
        let pending_range = self.pending_range(&name)?;
        let (last, read_count) = (position.last, position.read_count);
        let lag = self.extent_with_first()?.lag(position);
        Ok(GroupInfo { name, last, read_count, lag, pending_range, pending, consumers })
    }
}
