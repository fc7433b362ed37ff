//! The history of client calls, with the number of copies of each acknowledged write.
//!
//! A write acknowledged at a level is on that many disks. Data loss on a disk (a wipe, a restored
//! backup, a power failure between flushes) subtracts a copy; with none left, the write is no
//! longer guaranteed. Once the owners are equal, each has a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use api::{Level, Outcome, SessionId, Staleness};
use causality::Millis;
use fastrand::Rng;

use crate::actions::{self, Action, Kind, Place, Seen};
use crate::setup::Setup;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RecordId(pub(crate) usize);

/// One command and its result.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    /// The node that received the call.
    pub(crate) node: usize,
    pub(crate) session: Option<SessionId>,
    pub(crate) action: Action,
    pub(crate) levels: (Level, Level),
    /// How stale a read may be.
    pub(crate) staleness: Option<Staleness>,
    pub(crate) asked: Millis,
    /// Fallback nodes took part: a write is durable, but reads need not see it.
    pub(crate) is_sloppy: bool,
    /// The time and outcome of the reply.
    pub(crate) answer: Option<(Millis, Outcome)>,
    /// What a read has returned; `None` if it failed, or if its reply is malformed.
    pub(crate) seen: Option<Seen>,
    /// The minimum number of owners that have it; 0 unless it was acknowledged.
    copies: u32,
    /// Nodes that may have lost their copy since.
    lost_by: Vec<usize>,
    /// Each time at which all owners were known to have it, with its guaranteed copies until then.
    settled: Vec<(Millis, u32)>,
}

/// Everything that clients did.
#[derive(Debug, Default)]
pub(crate) struct History {
    records: Vec<Record>,
    by_place: BTreeMap<Place, Vec<RecordId>>,
    keys: Vec<Place>,
    /// Items that a client tried to remove.
    removed: BTreeSet<(Place, u64)>,
    clears: BTreeMap<Place, Vec<RecordId>>,
    /// Items whose expiry a client tried to change, with those attempts.
    extensions: BTreeMap<u64, Vec<RecordId>>,
    /// The places that a node has decided to evict. Nothing is promised of them any more.
    evicted: BTreeSet<Place>,
    now: Millis,
    /// Records before this index are on every owner, unless they are on none.
    settled: usize,
    /// The owners that were lost then.
    settled_without: Vec<usize>,
}

impl Record {
    /// The number of owners that certainly have this write.
    pub(crate) fn copies(&self) -> u32 {
        self.copies.saturating_sub(u32::try_from(self.lost_by.len()).unwrap_or(u32::MAX))
    }

    /// The number of owners that certainly had this write at time `asked`.
    pub(crate) fn copies_at(&self, asked: Millis) -> u32 {
        let next = self.settled.iter().find(|(since, _)| asked < *since);
        next.map_or(u32::MAX, |(_, before)| *before).min(self.copies())
    }

    /// How many of `nodes` may have lost their copy.
    pub(crate) fn lost_in(&self, nodes: Range<usize>) -> u32 {
        let lost = self.lost_by.iter().filter(|node| nodes.contains(node));
        u32::try_from(lost.count()).unwrap_or(u32::MAX)
    }

    /// Returns whether this write was acknowledged and must survive.
    pub(crate) fn is_promised(&self) -> bool {
        self.copies() > 0
    }

    /// Returns whether this call succeeded before `other` was sent.
    pub(crate) fn is_before(&self, other: &Self) -> bool {
        self.succeeded_at().is_some_and(|at| at < other.asked)
    }

    /// Returns whether owners, not fallback nodes, had this write at time `asked`.
    pub(crate) fn is_at_owners(&self, asked: Millis) -> bool {
        self.is_settled_at(asked) || !self.is_sloppy && self.levels.1 != Level::Any
    }

    /// Returns whether all owners had this write before time `asked`.
    pub(crate) fn is_settled_at(&self, asked: Millis) -> bool {
        self.settled.first().is_some_and(|(since, _)| *since <= asked)
    }

    /// Returns whether a sloppy write's hints may have expired, which leaves only one sure copy.
    fn may_have_expired(&self, now: Millis, setup: &Setup) -> bool {
        let lasts_ms = setup.coordination.hint_ttl_ms.saturating_sub(setup.clock_error_ms(now));
        let answered = self.succeeded_at();
        let is_over = answered.is_some_and(|at| at.plus(lasts_ms) <= now);
        self.is_sloppy && self.settled.is_empty() && is_over
    }

    /// The time of the reply, if the call succeeded.
    pub(crate) fn succeeded_at(&self) -> Option<Millis> {
        match &self.answer {
            Some((at, outcome)) if !matches!(outcome, Outcome::Failed(_)) => Some(*at),
            _ => None,
        }
    }
}

impl History {
    pub(crate) const fn set_now(&mut self, now: Millis) {
        self.now = now;
    }

    pub(crate) const fn now(&self) -> Millis {
        self.now
    }

    /// The number that the next record will have.
    pub(crate) fn next_number(&self) -> u64 {
        self.records.len() as u64 + 1
    }

    pub(crate) fn ask(
        &mut self,
        node: usize,
        session: Option<SessionId>,
        action: Action,
        levels: (Level, Level),
        staleness: Option<Staleness>,
    ) -> RecordId {
        let id = RecordId(self.records.len());
        self.by_place.entry(action.place()).or_default().push(id);
        match action {
            Action::Put { place: place @ Place::Key(..), .. } => self.keys.push(place),
            Action::Remove { place, item } => drop(self.removed.insert((place, item))),
            Action::Clear { place } => self.clears.entry(place).or_default().push(id),
            Action::Extend { item, .. } => self.extensions.entry(item).or_default().push(id),
            _ => {}
        }
        self.records.push(Record {
            node,
            session,
            action,
            levels,
            staleness,
            asked: self.now,
            is_sloppy: false,
            answer: None,
            seen: None,
            copies: 0,
            lost_by: Vec::new(),
            settled: Vec::new(),
        });
        id
    }

    /// Records a reply.
    pub(crate) fn answered(
        &mut self,
        id: RecordId,
        outcome: Outcome,
        is_sloppy: bool,
        setup: &Setup,
    ) {
        let now = self.now;
        let record = &mut self.records[id.0];
        record.is_sloppy = is_sloppy;
        record.copies = match (&record.action, &outcome) {
            (_, Outcome::Failed(_)) => 0,
            // A removal or expiry change that found no item guarantees nothing.
            (Action::Remove { .. } | Action::Clear { .. } | Action::Extend { .. }, found)
                if actions::found_nothing(found) =>
            {
                0
            }
            _ => setup.copies(record.levels.1),
        };
        if record.action.is_read() {
            record.seen = actions::seen(record.action.place(), &outcome);
        }
        record.answer = Some((now, outcome));
    }

    /// Records that a node may have lost its copies.
    pub(crate) fn record_data_loss(&mut self, node: usize, setup: &Setup) {
        for record in &mut self.records {
            if record.may_have_expired(self.now, setup) {
                record.copies = record.copies.min(1);
            }
            // A pending write may count this copy when it is acknowledged.
            let may_count = record.copies > 0 || record.answer.is_none();
            if may_count && !record.lost_by.contains(&node) {
                record.lost_by.push(node);
            }
        }
        self.settled = 0;
    }

    /// Records that all owners are equal and have the first `count` records on disk, except the
    /// `lost` ones, which have not been replaced yet.
    pub(crate) fn settle(&mut self, count: usize, lost: &[usize], setup: &Setup) {
        let first = if self.settled_without == lost { self.settled.min(count) } else { 0 };
        for record in &mut self.records[first..count] {
            if record.is_promised() {
                record.settled.push((self.now, record.copies()));
                record.copies = setup.owner_count();
                lost.clone_into(&mut record.lost_by);
            }
        }
        self.settled = count;
        lost.clone_into(&mut self.settled_without);
    }

    /// Records that a node evicts a key. Returns whether any client has tried to give it a TTL.
    pub(crate) fn note_eviction(&mut self, key: &str) -> bool {
        // The two keys of a pair have its name as their hash tag.
        let name = key.trim_start_matches('{').split('}').next().unwrap_or(key);
        let Some(place) = self.places().find(|place| place.to_string() == name) else {
            return false;
        };
        self.evicted.insert(place);
        self.of(place).any(|record| {
            matches!(record.action, Action::Put { until: Some(_), .. } | Action::Extend { .. })
        })
    }

    pub(crate) fn is_evicted(&self, place: Place) -> bool {
        self.evicted.contains(&place)
    }

    pub(crate) fn record(&self, id: RecordId) -> &Record {
        &self.records[id.0]
    }

    pub(crate) fn records(&self) -> &[Record] {
        &self.records
    }

    pub(crate) fn success_count(&self) -> usize {
        self.records.iter().filter(|record| record.succeeded_at().is_some()).count()
    }

    pub(crate) fn places(&self) -> impl Iterator<Item = Place> + '_ {
        self.by_place.keys().copied()
    }

    /// The calls on a place, in the order they were sent.
    pub(crate) fn of(&self, place: Place) -> impl Iterator<Item = &Record> + '_ {
        self.by_place.get(&place).into_iter().flatten().map(|id| self.record(*id))
    }

    /// Every insert into a place, with its item.
    pub(crate) fn puts(&self, place: Place) -> impl Iterator<Item = (&Record, u64)> + '_ {
        self.of(place).filter_map(|record| match record.action {
            Action::Put { item, .. } => Some((record, item)),
            _ => None,
        })
    }

    /// Every write of a register, with its number.
    pub(crate) fn writes(&self, place: Place) -> impl Iterator<Item = (&Record, u64)> + '_ {
        self.of(place).filter_map(|record| match record.action {
            Action::Write { number, .. } => Some((record, number)),
            _ => None,
        })
    }

    /// Returns whether a client tried to remove an inserted item.
    pub(crate) fn may_be_removed(&self, put: &Record) -> bool {
        let Action::Put { place, item, .. } = put.action else { return false };
        // A clear that was sent earlier may still execute later.
        self.removed.contains(&(place, item))
            || self.clears_of(place).any(|clear| !clear.is_before(put))
    }

    /// The range of a counter's value, if the `is_sure` increments count and the others may.
    pub(crate) fn sum_bounds(&self, place: Place, is_sure: impl Fn(&Record) -> bool) -> (i64, i64) {
        let (mut least, mut most) = (0, 0);
        for record in self.of(place) {
            let Action::Add { by, .. } = record.action else { continue };
            let sure = if is_sure(record) { by } else { 0 };
            least += sure.min(by);
            most += sure.max(by);
        }
        (least, most)
    }

    /// The `Clear` calls on a place, whether or not they succeeded.
    pub(crate) fn clears_of(&self, place: Place) -> impl Iterator<Item = &Record> + '_ {
        self.clears.get(&place).into_iter().flatten().map(|id| self.record(*id))
    }

    /// The `Extend` calls on an item, whether or not they succeeded.
    pub(crate) fn extensions(&self, item: u64) -> impl Iterator<Item = &Record> + '_ {
        self.extensions.get(&item).into_iter().flatten().map(|id| self.record(*id))
    }

    /// The earliest and latest possible expiry of an item; `None` means never.
    pub(crate) fn expiry_bounds(&self, put: &Record) -> (Option<Millis>, Option<Millis>) {
        let Action::Put { item, until, .. } = put.action else { return (None, None) };
        let others = self.extensions(item).filter_map(|record| match record.action {
            Action::Extend { until, .. } => Some(until),
            _ => None,
        });
        let others: Vec<Millis> = others.collect();
        let earliest = others.iter().copied().chain(until).min();
        // Types other than strings get their expiry by a separate operation, perhaps by another
        // client.
        let is_given = |given: &Record| {
            let is_at_quorum = [put.levels.1, given.levels.0, given.levels.1] == [Level::Quorum; 3];
            is_at_quorum && given.is_promised() && put.is_promised() && put.is_before(given)
        };
        let is_sure = match put.action.place() {
            Place::Key(Kind::String, _) => until.is_some(),
            _ => until.is_some() && put.is_promised() || self.extensions(item).any(is_given),
        };
        let latest = others.into_iter().chain(until).max();
        (earliest, latest.filter(|_| is_sure))
    }

    /// A random item that a client tried to insert into a place.
    pub(crate) fn item_in(&self, place: Place, rng: &mut Rng) -> Option<u64> {
        rng.choice(self.puts(place).map(|(_, item)| item).collect::<Vec<_>>())
    }

    /// One of the most recent single-item keys, at random.
    pub(crate) fn recent_key(&self, rng: &mut Rng) -> Option<Place> {
        let last = self.keys.len().checked_sub(1)?;
        let back = rng.usize(0..=last.min(20));
        self.keys.get(last - back).copied()
    }
}
