//! A pass over a node's log, from a bookmark to a head.
//!
//! Invariant: no unit is handed out before every operation of the head that the archive lacks has
//! been found. Then nothing before a unit is missing either, so the archive with it is the union of
//! what it was and of what the node held at that mark.

use std::collections::VecDeque;

use causality::{Clock, Millis};
use codec::DecodeError;
use replica::describe_record;
use sorted::VecMap;
use wire::archive::{Logged, Request};

use super::choice::Role;
use super::source::Seen;
use crate::catalog::Catalog;
use crate::mutation::Mutation;
use crate::objects::Archive;

/// How far a write of this datacenter is believed to be ahead of the clock that logged it. Beyond
/// that it has followed a wrong clock, and must not delay the writes after it.
pub(super) const SKEW_MS_MAX: u64 = 20;

#[derive(Debug)]
pub(super) struct Pass {
    pub(super) head: Seen,
    pub(super) shards: Vec<u16>,
    pub(super) role: Role,
    /// The head is that of this pinned checkpoint.
    pub(super) pin: Option<u64>,
    /// By shard, the operations that the archive lacked, and those of them that were found.
    wanted: VecMap<u16, (Clock, Clock)>,
    start: u64,
    next: u64,
    stage: Stage,
    /// The segments that were read for the proof.
    segments: VecDeque<u64>,
    open: Unit,
    /// The time of its latest operation from the archiver's datacenter.
    near_time: Millis,
    /// The units that are held, the last of which may yet turn out to be unordered.
    units: Vec<Unit>,
    size: usize,
    /// The last mark has ended a unit with new entries.
    is_after_unit: bool,
}

/// The new entries between two marks.
#[derive(Debug, Default)]
pub(super) struct Unit {
    pub(super) entries: Vec<u8>,
    /// Its latest operation's cluster time, or its mark's if that is earlier. So a write counts
    /// from when it was made, even if this node has fetched it after a failover.
    pub(super) time: Millis,
    /// That of its earliest operation from the archiver's datacenter.
    pub(super) earliest: Option<Millis>,
    pub(super) is_unordered: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Units are held until the proof.
    Holding,
    /// They were too many, and are only counted.
    Counting,
    /// The second reading, after the proof.
    Proven,
}

/// How a pass stands after a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Reading,
    Complete,
    /// The log does not have all that the archive lacks.
    Incomplete,
}

impl Pass {
    pub(super) fn new(catalog: &Catalog, head: Seen, shards: Vec<u16>, role: Role) -> Self {
        let lacking = |shard: &u16| {
            let lacking = head.shards[shard].clock.difference(catalog.clock(*shard));
            (!lacking.is_empty()).then(|| (*shard, (lacking, Clock::new())))
        };
        let wanted: VecMap<_, _> = shards.iter().filter_map(lacking).collect();
        let bookmarks = catalog.bookmarks.get(&head.actor.node());
        let bookmark = |shard| bookmarks.and_then(|all| all.get(shard)).copied();
        // A bookmark beyond the head is of a disk that has been replaced.
        let from = |shard| bookmark(shard).filter(|at| *at < head.position).unwrap_or(0);
        let start = wanted.keys().map(from).min().unwrap_or(head.position);
        Self {
            head,
            shards,
            role,
            pin: None,
            wanted,
            start,
            next: start,
            stage: Stage::Holding,
            segments: VecDeque::new(),
            open: Unit::default(),
            near_time: Millis(0),
            units: Vec::new(),
            size: 0,
            is_after_unit: false,
        }
    }

    /// Whether the archive has all of the head.
    pub(super) fn is_needless(&self) -> bool {
        self.wanted.is_empty()
    }

    pub(super) fn request(&self) -> Request {
        let (actor, until) = (self.head.actor, self.head.position);
        Request::Log {
            actor,
            from: self.next,
            until,
            shards: self.wanted.keys().copied().collect(),
        }
    }

    /// Takes a page that begins at `start`.
    pub(super) fn read(
        &mut self,
        (archive, buffer_size): (&Archive, usize),
        (start, next): (u64, u64),
        records: &[u8],
    ) -> Result<Status, DecodeError> {
        if start < next && !self.is_expected(start >> 32) {
            return Ok(Status::Incomplete);
        }
        for logged in Logged::all(records) {
            self.take(archive, logged?)?;
        }
        self.next = next;
        if self.stage != Stage::Proven && self.size > buffer_size {
            (self.stage, self.units) = (Stage::Counting, Vec::new());
        }
        if next < self.head.position {
            return Ok(Status::Reading);
        }
        let is_proven = self.wanted.values().all(|(lacking, found)| found.covers(lacking))
            && self.open.entries.is_empty();
        if !is_proven && !archive.is_mutated(Mutation::EnteredAnywhere) {
            return Ok(Status::Incomplete);
        }
        if self.stage != Stage::Counting {
            return Ok(Status::Complete);
        }
        self.wanted.values_mut().for_each(|(_, found)| *found = Clock::new());
        (self.stage, self.next, self.is_after_unit) = (Stage::Proven, self.start, false);
        Ok(Status::Reading)
    }

    /// Returns the units that may be stored.
    pub(super) fn take_units(&mut self, status: Status) -> Vec<Unit> {
        let count = match status {
            Status::Complete => self.units.len(),
            Status::Reading if self.stage == Stage::Proven => self.units.len().saturating_sub(1),
            Status::Reading | Status::Incomplete => 0,
        };
        self.units.drain(..count).collect()
    }

    /// Whether the second reading meets the segments of the first: history may have gone since.
    fn is_expected(&mut self, segment: u64) -> bool {
        if self.stage != Stage::Proven {
            self.segments.extend((self.segments.back() != Some(&segment)).then_some(segment));
            return true;
        }
        if self.segments.front() == Some(&segment) {
            self.segments.pop_front();
            return true;
        }
        self.next != self.start && self.next >> 32 == segment
    }

    fn take(&mut self, archive: &Archive, logged: Logged<'_>) -> Result<(), DecodeError> {
        match logged {
            Logged::Entry { shard, dot, record } => {
                let Some((lacking, found)) = self.wanted.get_mut(&shard) else { return Ok(()) };
                // The log also has proposals that are not committed; the head does not.
                let is_wanted = lacking.contains(dot)
                    || archive.is_mutated(Mutation::ProposalTaken)
                        && !self.head.shards[&shard].clock.contains(dot);
                if !is_wanted || !found.insert(dot) {
                    return Ok(());
                }
                let (time, _) = describe_record(record).ok_or(DecodeError::Truncated)?;
                self.open.time = self.open.time.max(time.millis());
                if self.head.near.contains(&dot.actor.node()) {
                    let earliest = self.open.earliest.get_or_insert(time.millis());
                    *earliest = time.millis().min(*earliest);
                    self.near_time = self.near_time.max(time.millis());
                }
                logged.put(&mut self.open.entries);
                if archive.is_mutated(Mutation::CutByOperationTime) {
                    self.open.time = time.millis().plus(u64::from(shard));
                    self.end_unit(self.open.time, false);
                }
            }
            Logged::Mark { time, is_unordered } => self.end_unit(time, is_unordered),
        }
        Ok(())
    }

    fn end_unit(&mut self, mark: Millis, is_unordered: bool) {
        // A node says that it is unordered at the end of a turn, which may have an earlier mark.
        if let Some(last) = self.units.last_mut().filter(|_| self.is_after_unit) {
            last.is_unordered |= is_unordered;
        }
        self.is_after_unit = !self.open.entries.is_empty();
        let Unit { entries, time, earliest, .. } = std::mem::take(&mut self.open);
        self.size += entries.len();
        // A mark may be older than a write before it: the node's clock was behind the writer's, or
        // was slewed forward in that turn.
        let made = std::mem::take(&mut self.near_time).min(mark.plus(SKEW_MS_MAX));
        let time = time.min(mark).max(made);
        if self.is_after_unit && self.stage != Stage::Counting {
            self.units.push(Unit { entries, time, earliest, is_unordered });
        }
    }
}
