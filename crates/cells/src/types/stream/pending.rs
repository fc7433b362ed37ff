//! Pending entries: delivered to a consumer and not acknowledged yet.
//!
//! An entry is pending while the cell of its first delivery exists. Claims and redeliveries are
//! written to a second cell, which is ignored without the first. So an acknowledgement wins over a
//! concurrent claim, and needs no tombstone.

use std::collections::BTreeSet;

use causality::Millis;
use codec::{coded_enum, coded_struct};

use super::entries::grow;
use super::groups::{below, group_column};
use super::{Consumer, Entry, IdRange, MALFORMED, Merge, PENDING, ReadStream, Stream, StreamId};
use crate::ReadControl;
use crate::types::{Draft, TypeError};

pub(super) const FIRST: u8 = 0;
pub(super) const LATER: u8 = 1;

/// How many pending entries are examined for each one that may be claimed, as in Redis.
const ATTEMPTS_FACTOR: u64 = 10;

/// A pending entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pending {
    /// Its id.
    pub id: StreamId,
    /// When it was delivered last.
    pub delivered: Millis,
    /// The delivery count.
    pub count: u64,
    /// The consumer that it was last delivered to.
    pub consumer: Vec<u8>,
}
coded_struct!(Pending { id, delivered, count, consumer });

impl Pending {
    /// Whether `XNACK` has taken it from its consumer. It is idle enough for any claim then.
    #[must_use]
    pub const fn is_released(&self) -> bool {
        self.consumer.is_empty() && self.delivered.0 == 0
    }

    pub(super) const fn is_idle_for(&self, idle_ms: u64, now: Millis) -> bool {
        now.minus(self.delivered.0).0 >= idle_ms
    }
}

/// Selects pending entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingFilter {
    /// The range of ids.
    pub range: IdRange,
    /// The maximum number of entries.
    pub limit: u64,
    /// The minimum idle time.
    pub idle_ms: u64,
    /// If set, only this consumer's entries.
    pub consumer: Option<Vec<u8>>,
}
coded_struct!(PendingFilter { range, limit, idle_ms, consumer });

impl PendingFilter {
    pub(super) const fn first(limit: u64) -> Self {
        Self { range: IdRange::ALL, limit, idle_ms: 0, consumer: None }
    }
}

/// What a claim does to the count of deliveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deliveries {
    /// Adds to the count.
    Add(u64),
    /// Sets the count.
    Set(u64),
    /// Takes the last delivery back.
    Undo,
}
coded_enum!(Deliveries { 0 => Add(count), 1 => Set(count), 2 => Undo });

impl Deliveries {
    /// The highest count, with which an entry is marked as one that always fails.
    pub const FATAL: u64 = i64::MAX.unsigned_abs();

    fn of(self, count: u64) -> u64 {
        match self {
            Self::Add(more) => count.saturating_add(more).min(Self::FATAL),
            Self::Set(count) => count,
            Self::Undo => count.saturating_sub(1),
        }
    }
}

/// The options of `XCLAIM` and `XAUTOCLAIM`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The claiming consumer.
    pub by: Consumer,
    /// The minimum idle time.
    pub idle_ms: u64,
    /// The delivery time to record; defaults to now.
    pub delivered: Option<Millis>,
    /// How the delivery counts change.
    pub deliveries: Deliveries,
    /// Also claim entries that are not pending.
    pub is_forced: bool,
    /// The group skips the entries up to this id.
    pub last: StreamId,
}
coded_struct!(Claim { by, idle_ms, delivered, deliveries, is_forced, last });

/// What an entry had been through when a read claimed it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EarlierDeliveries {
    /// The time since the last.
    pub idle_ms: u64,
    /// How many there were.
    pub count: u64,
}
coded_struct!(EarlierDeliveries { idle_ms, count });

/// The result of a claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claimed {
    /// The entries that were claimed.
    pub entries: Vec<Entry>,
    /// Entries that are no longer pending because they were deleted from the stream.
    pub deleted: Vec<StreamId>,
    /// The cursor to resume from; zero at the end.
    pub next: StreamId,
}
coded_struct!(Claimed { entries, deleted, next });

impl Merge for Pending {
    fn merge(self, other: Self) -> Self {
        self.max(other)
    }
}

pub(super) fn column(group: &[u8], id: StreamId, which: u8) -> Vec<u8> {
    let mut column = below(PENDING, group);
    column.extend_from_slice(&id.bits().to_be_bytes());
    column.push(which);
    column
}

impl<R: ReadStream> Stream<'_, R> {
    /// Records that entries were delivered to a consumer for the first time. Those that this
    /// draft has `claimed` for it are pending already.
    pub fn add_pending(
        &mut self,
        by: &Consumer,
        entries: &[Entry],
        claimed: &[Entry],
        draft: &mut Draft,
    ) -> Result<(), TypeError> {
        let claimed = BTreeSet::from_iter(claimed.iter().map(|entry| entry.id));
        let all = entries.chunk_by(|one, other| one.id == other.id);
        for twins in all.filter(|twins| !claimed.contains(&twins[0].id)) {
            let (delivered, consumer) = (self.cells.now(), by.name.clone());
            let pending = Pending { id: twins[0].id, delivered, count: 1, consumer };
            self.put_first(&by.group, &pending, draft)?;
        }
        Ok(())
    }

    /// Redelivers a consumer's pending entries with ids above `after`.
    pub fn deliver_again(
        &mut self,
        by: &Consumer,
        after: StreamId,
        limit: u64,
        draft: &mut Draft,
    ) -> Result<Vec<Entry>, TypeError> {
        self.expect_group(&by.group)?;
        self.note_seen(by, false, draft)?;
        let (mut entries, mut size) = (Vec::new(), 0);
        let Some(first) = after.next() else { return Ok(entries) };
        for pending in self.pending_of(by, first, limit)? {
            let (id, found) = (pending.id, self.find(pending.id)?);
            if found.is_empty() {
                entries.push(Entry { id, fields: Vec::new() });
                continue;
            }
            found.iter().try_for_each(|entry| grow(&mut size, entry))?;
            entries.extend(found);
            let (delivered, count) = (self.cells.now(), Deliveries::Add(1).of(pending.count));
            self.put(
                column(&by.group, id, LATER),
                &Pending { delivered, count, ..pending },
                draft,
            )?;
        }
        Ok(entries)
    }

    /// Acknowledges entries by distinct ids; returns how many were pending.
    pub fn acknowledge(
        &mut self,
        group: &[u8],
        ids: &[StreamId],
        draft: &mut Draft,
    ) -> Result<u64, TypeError> {
        let mut count = 0;
        for id in ids {
            count += u64::from(self.remove(&column(group, *id, FIRST), draft)?);
            self.remove(&column(group, *id, LATER), draft)?;
        }
        Ok(count)
    }

    /// Claims entries by distinct ids.
    pub fn claim(
        &mut self,
        claim: &Claim,
        ids: &[StreamId],
        draft: &mut Draft,
    ) -> Result<Claimed, TypeError> {
        let group = &claim.by.group;
        let mut position = self.position(group)?;
        if position.skip_to(claim.last) {
            self.put(group_column(group), &position, draft)?;
        }
        let (mut claimed, mut size) = (Claimed::default(), 0);
        for id in ids {
            let pending = self.last_delivery(group, *id)?;
            self.claim_one(claim, (*id, pending), (&mut claimed, &mut size), draft)?;
        }
        self.note_seen(&claim.by, !claimed.entries.is_empty(), draft)?;
        Ok(claimed)
    }

    /// Claims the first entries from an id on that have been idle for long enough.
    pub fn claim_idle(
        &mut self,
        claim: &Claim,
        first: StreamId,
        limit: u64,
        draft: &mut Draft,
    ) -> Result<Claimed, TypeError> {
        let attempts = limit.saturating_mul(ATTEMPTS_FACTOR);
        let (range, looked_at) = (IdRange::from(first), attempts.saturating_add(1));
        let filter = PendingFilter { range, limit: looked_at, idle_ms: 0, consumer: None };
        let (mut claimed, mut size) = (Claimed::default(), 0);
        for (attempt, pending) in (0..).zip(self.pending(&claim.by.group, &filter)?) {
            let count = claimed.entries.len() + claimed.deleted.len();
            if attempt == attempts || count as u64 >= limit {
                claimed.next = pending.id;
                break;
            }
            self.claim_one(claim, (pending.id, Some(pending)), (&mut claimed, &mut size), draft)?;
        }
        self.note_seen(&claim.by, !claimed.entries.is_empty(), draft)?;
        Ok(claimed)
    }

    /// Gives a consumer the entries that have been idle longest, for at least `idle_ms`.
    /// [`Stream::deliver`] notes the consumer.
    pub fn claim_oldest(
        &mut self,
        by: &Consumer,
        idle_ms: u64,
        limit: u64,
        draft: &mut Draft,
    ) -> Result<(Vec<Entry>, Vec<EarlierDeliveries>), TypeError> {
        let mut entries = Vec::new();
        let mut earlier = Vec::new();
        let mut size = 0;
        let mut after = None;
        while (entries.len() as u64) < limit
            && let Some(next) = self.cells.next_delivery(&by.group, after)?
        {
            after = Some(next);
            let Some(before) = self.last_delivery(&by.group, next.id)? else { continue };
            if !before.is_idle_for(idle_ms, self.cells.now()) {
                break;
            }
            let found = self.find(before.id)?;
            if !found.is_empty() {
                found.iter().try_for_each(|entry| grow(&mut size, entry))?;
                let count = Deliveries::Add(1).of(before.count);
                let pending = Pending {
                    id: before.id,
                    delivered: self.cells.now(),
                    count,
                    consumer: by.name.clone(),
                };
                self.put(column(&by.group, before.id, LATER), &pending, draft)?;
                entries.extend(found);
                let idle_ms = self.cells.now().minus(before.delivered.0).0;
                earlier.resize(entries.len(), EarlierDeliveries { idle_ms, count: before.count });
            }
        }
        Ok((entries, earlier))
    }

    /// Takes entries from their consumers, and leaves them pending. Returns for how many of the ids
    /// it did.
    pub fn release_pending(
        &mut self,
        group: &[u8],
        ids: &[StreamId],
        deliveries: Deliveries,
        is_forced: bool,
        draft: &mut Draft,
    ) -> Result<u64, TypeError> {
        self.expect_group(group)?;
        let mut ids = ids.to_vec();
        ids.sort_unstable();
        let mut released_count = 0;
        for same in ids.chunk_by(PartialEq::eq) {
            let id = same[0];
            let before = self.last_delivery(group, id)?.map(|before| before.count);
            let count = same.iter().fold(before.unwrap_or(0), |count, _| deliveries.of(count));
            let pending = Pending { id, delivered: Millis(0), count, consumer: Vec::new() };
            if before.is_some() {
                self.put(column(group, id, LATER), &pending, draft)?;
            } else if is_forced && !self.find(id)?.is_empty() {
                self.put_first(group, &pending, draft)?;
            } else {
                continue;
            }
            released_count += same.len() as u64;
        }
        Ok(released_count)
    }

    pub(super) fn last_delivery(
        &mut self,
        group: &[u8],
        id: StreamId,
    ) -> Result<Option<Pending>, TypeError> {
        let first = self.get(&column(group, id, FIRST))?;
        let later = self.get(&column(group, id, LATER))?;
        Ok(first.map(|first| later.unwrap_or(first)))
    }

    /// Returns pending entries of a group.
    pub fn pending(
        &mut self,
        group: &[u8],
        filter: &PendingFilter,
    ) -> Result<Vec<Pending>, TypeError> {
        self.expect_group(group)?;
        if let Some(consumer) = &filter.consumer {
            return self.held_by(group, consumer, filter);
        }
        let (mut found, now) = (Vec::new(), self.cells.now());
        self.visit_pending(group, filter.range.first, &mut |pending| {
            if pending.id > filter.range.last || found.len() as u64 == filter.limit {
                return ReadControl::Stop;
            }
            if pending.is_idle_for(filter.idle_ms, now) {
                found.push(pending);
            }
            ReadControl::Continue
        })?;
        Ok(found)
    }

    pub(super) fn pending_of(
        &mut self,
        by: &Consumer,
        first: StreamId,
        limit: u64,
    ) -> Result<Vec<Pending>, TypeError> {
        let (range, consumer) = (IdRange::from(first), Some(by.name.clone()));
        self.pending(&by.group, &PendingFilter { range, limit, idle_ms: 0, consumer })
    }

    /// Visits the pending entries of a group from an id on, each with its last delivery.
    pub(super) fn visit_pending(
        &mut self,
        group: &[u8],
        first: StreamId,
        visit: &mut dyn FnMut(Pending) -> ReadControl,
    ) -> Result<(), TypeError> {
        let (prefix, from) = (below(PENDING, group), column(group, first, FIRST));
        let mut held: Option<Pending> = None;
        self.cells.scan(&prefix, &from, |rest, cell| {
            let next = Pending::of(cell)?.ok_or(MALFORMED)?;
            if rest.last() == Some(&FIRST) {
                if held.take().is_some_and(|held| visit(held) == ReadControl::Stop) {
                    return Ok(ReadControl::Stop);
                }
                held = Some(next);
            } else if held.as_ref().is_some_and(|held| held.id == next.id) {
                held = Some(next);
            }
            Ok(ReadControl::Continue)
        })?;
        held.map(visit);
        Ok(())
    }

    fn claim_one(
        &mut self,
        claim: &Claim,
        (id, before): (StreamId, Option<Pending>),
        (claimed, size): (&mut Claimed, &mut usize),
        draft: &mut Draft,
    ) -> Result<(), TypeError> {
        let (group, now, found) = (&claim.by.group, self.cells.now(), self.find(id)?);
        if found.is_empty() {
            claimed.deleted.extend((self.acknowledge(group, &[id], draft)? > 0).then_some(id));
            return Ok(());
        }
        let is_idle = |before: &Pending| before.is_idle_for(claim.idle_ms, now);
        if !before.as_ref().map_or(claim.is_forced, is_idle) {
            return Ok(());
        }
        found.iter().try_for_each(|entry| grow(size, entry))?;
        claimed.entries.extend(found);
        let count = claim.deliveries.of(before.as_ref().map_or(1, |one| one.count));
        let delivered = claim.delivered.map_or(now, |at| at.min(now));
        let pending = Pending { id, delivered, count, consumer: claim.by.name.clone() };
        match before {
            Some(_) => self.put(column(group, id, LATER), &pending, draft),
            None => self.put_first(group, &pending, draft),
        }
    }

    fn put_first(
        &mut self,
        group: &[u8],
        pending: &Pending,
        draft: &mut Draft,
    ) -> Result<(), TypeError> {
        self.remove(&column(group, pending.id, LATER), draft)?;
        self.put(column(group, pending.id, FIRST), pending, draft)
    }
}
