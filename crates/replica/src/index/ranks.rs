//! Ranks in large sorted sets, lists and documents without counting from the beginning.
//!
//! The store knows the ranks of a key that is wholly in memory. Tables have no counts, so for any
//! other key a rank query leaves a mark at regular intervals, with the number of members before it;
//! later queries count from the nearest mark. A write only updates the count of the following mark.
//!
//! Marks are kept in memory only, and rebuilt on demand.

use std::cell::RefCell;
use std::collections::BTreeMap;

use cells::types::zset::Toward;
use cells::{Family, ReadControl};
use storage::{Ranking, Row, ScanControl};

use crate::error::ReplicaError;
use crate::format::has_live_version;
use crate::index::scores::SCORE_COLUMN;
use crate::read::reader::Reader;
use crate::write::edit::Listed;

/// The number of members between two marks when they are created.
const STEP: u64 = 128;

/// The most keys with marks; exceeding it drops all marks.
const SETS_MAX: usize = 1_024;

/// The marks of every key that has some, by group. A place is a column, whose first byte tells a
/// list from an index by score; a key that is both has the marks of one.
#[derive(Debug, Default)]
pub(crate) struct Ranks {
    sets: RefCell<BTreeMap<Vec<u8>, Marks>>,
}

/// The marks of one key, in its order.
#[derive(Debug, Default)]
struct Marks {
    marks: Vec<Mark>,
}

#[derive(Debug)]
struct Mark {
    /// A column; it need not belong to a current member.
    place: Box<[u8]>,
    /// The number of members between the previous mark (or the start) and this one.
    count: u64,
}

/// A column and its rank.
#[derive(Debug)]
struct RankedKey {
    rank: u64,
    place: Vec<u8>,
}

/// Counts members during a scan, and collects new marks.
#[derive(Debug)]
struct Count {
    rank: u64,
    /// Members since the last mark.
    since: u64,
    passed: Vec<Box<[u8]>>,
}

impl Ranks {
    /// Updates the marks for a member added to or removed from the index.
    pub(crate) fn follow(&mut self, group: &[u8], place: &[u8], listed: Listed) {
        let sets = self.sets.get_mut();
        let marks = sets.get_mut(group).filter(|marks| marks.is_of(place[0]));
        if marks.is_some_and(|marks| marks.follow(place, listed).is_none()) {
            sets.remove(group);
        }
    }

    pub(crate) fn forget(&mut self, group: &[u8]) {
        self.sets.get_mut().remove(group);
    }

    /// Drops all marks, after rows were replaced in bulk.
    pub(crate) fn clear(&mut self) {
        self.sets.get_mut().clear();
    }

    /// Finds the last mark at or before a column.
    fn near_place(&self, group: &[u8], place: &[u8]) -> RankedKey {
        self.near(group, place[0], |marks| marks.successor(place))
    }

    /// Finds the last mark at or before a rank.
    fn near_rank(&self, group: &[u8], kind: u8, rank: u64) -> RankedKey {
        let mut before = 0;
        let is_near = |mark: &&Mark| {
            before += mark.count;
            before <= rank
        };
        self.near(group, kind, |marks| marks.marks.iter().take_while(is_near).count())
    }

    /// The last of the first `count` marks; without any, the start of the columns of this kind.
    fn near(&self, group: &[u8], kind: u8, count: impl FnOnce(&Marks) -> usize) -> RankedKey {
        let sets = self.sets.borrow();
        let marks = sets.get(group).filter(|marks| marks.is_of(kind));
        let marks = marks.map_or(&[][..], |marks| &marks.marks[..count(marks)]);
        let place = marks.last().map_or(vec![kind], |mark| mark.place.to_vec());
        RankedKey { rank: marks.iter().map(|mark| mark.count).sum(), place }
    }

    /// Stores the marks collected by one scan.
    fn learn(&self, group: &[u8], passed: Vec<Box<[u8]>>) {
        if passed.is_empty() {
            return;
        }
        let mut sets = self.sets.borrow_mut();
        if sets.len() == SETS_MAX && !sets.contains_key(group) {
            sets.clear();
        }
        let marks = sets.entry(group.to_vec()).or_default();
        if !marks.is_of(passed[0][0]) {
            marks.marks.clear();
        }
        if passed.into_iter().try_for_each(|place| marks.add(place)).is_none() {
            sets.remove(group);
        }
    }
}

/// Updates return `None` if the marks do not match the rows, which are then damaged. The caller
/// drops the marks; detecting the damage is left to verification.
impl Marks {
    /// The index of the first mark after `place`.
    fn successor(&self, place: &[u8]) -> usize {
        self.marks.partition_point(|mark| &*mark.place <= place)
    }

    fn is_of(&self, kind: u8) -> bool {
        self.marks.first().is_some_and(|mark| mark.place[0] == kind)
    }

    /// Adds a mark that has [`STEP`] members between it and the one before.
    fn add(&mut self, place: Box<[u8]>) -> Option<()> {
        let at = self.successor(&place);
        if let Some(next) = self.marks.get_mut(at) {
            next.count = next.count.checked_sub(STEP)?;
        }
        self.marks.insert(at, Mark { place, count: STEP });
        Some(())
    }

    fn follow(&mut self, place: &[u8], listed: Listed) -> Option<()> {
        let at = self.successor(place);
        let Some(mark) = self.marks.get_mut(at) else { return Some(()) };
        if listed == Listed::Yes {
            mark.count += 1;
            return Some(());
        }
        mark.count = mark.count.checked_sub(1)?;
        let left = mark.count;
        // Merge two small neighbouring intervals.
        if let Some(next) = self.marks.get_mut(at + 1)
            && left + next.count < STEP / 2
        {
            next.count += left;
            self.marks.remove(at);
        }
        Some(())
    }
}

impl Count {
    const fn from(known: &RankedKey) -> Self {
        Self { rank: known.rank, since: 0, passed: Vec::new() }
    }

    fn pass(&mut self, place: &[u8]) {
        if self.since == STEP {
            self.passed.push(place.into());
            self.since = 0;
        }
        (self.rank, self.since) = (self.rank + 1, self.since + 1);
    }
}

impl Reader<'_> {
    /// Whether [`Reader::count_before`] need not count from the beginning.
    pub fn has_ranks(&mut self) -> bool {
        let sets = self.replica.ranks.sets.borrow();
        self.ranking(SCORE_COLUMN).is_some()
            || sets.get(&self.open.0.key.group).is_some_and(|marks| marks.is_of(SCORE_COLUMN))
    }

    /// The store's ranks, unless they count the row of an element that has only gone dots.
    fn ranking(&mut self, kind: u8) -> Option<&dyn Ranking> {
        let key = &self.open.0.key;
        let ranking = self.store.ranking(self.replica.rows, &key.group)?;
        let is_exact =
            Family::from_byte(kind).is_none_or(|it| ranking.count(kind) == key.metadata.count(it));
        is_exact.then_some(ranking)
    }

    /// Counts the columns before one that have the same first byte, expired or not.
    #[inline]
    pub(crate) fn count_to(&mut self, place: &[u8]) -> Result<u64, ReplicaError> {
        if let Some(ranking) = self.ranking(place[0]) {
            return Ok(ranking.rank_of(place));
        }
        let known = self.replica.ranks.near_place(&self.open.0.key.group, place);
        Ok(self.count_on(&known, |_, here| here >= place)?.0)
    }

    /// Returns the column with a rank among those that begin with `kind`, expired or not.
    pub(crate) fn find_rank(
        &mut self,
        kind: u8,
        rank: u64,
    ) -> Result<Option<Vec<u8>>, ReplicaError> {
        if let Some(ranking) = self.ranking(kind) {
            return Ok(ranking.column_with_rank(kind, rank));
        }
        let known = self.replica.ranks.near_rank(&self.open.0.key.group, kind, rank);
        Ok(self.count_on(&known, |here, _| here == rank)?.1)
    }

    /// Like [`Reader::visit_scores`], but ascending from a rank.
    pub(crate) fn visit_ranks(
        &mut self,
        from: u64,
        visit: &mut dyn FnMut(&[u8]) -> ReadControl,
    ) -> Result<(), ReplicaError> {
        if from == 0 {
            return self.visit_scores(None, Toward::Up, visit);
        }
        let Some(column) = self.find_rank(SCORE_COLUMN, from)? else { return Ok(()) };
        self.visit_scores(Some(&column[1..]), Toward::Up, visit)
    }

    /// Counts on from a known rank to a wanted column, and leaves marks. Returns the count, and the
    /// column if there is one.
    fn count_on(
        &mut self,
        known: &RankedKey,
        is_wanted: impl Fn(u64, &[u8]) -> bool,
    ) -> Result<(u64, Option<Vec<u8>>), ReplicaError> {
        let (kind, mut count, mut found) = (known.place[0], Count::from(known), None);
        let from =
            Row { shard: self.replica.rows, group: &self.open.0.key.group, column: &known.place };
        self.store.scan_group(from, &mut |column, bytes| {
            if column[0] != kind {
                return ScanControl::Stop;
            }
            // The row of an element may hold nothing but gone dots.
            if kind == SCORE_COLUMN || has_live_version(bytes) {
                if is_wanted(count.rank, column) {
                    found = Some(column.to_vec());
                    return ScanControl::Stop;
                }
                count.pass(column);
            }
            ScanControl::Continue
        })?;
        self.replica.ranks.learn(&self.open.0.key.group, count.passed);
        Ok((count.rank, found))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const GROUP: &[u8] = b"group";

    type Members = BTreeSet<[u8; 4]>;

    /// Computes a rank as a reader does; also returns the number of members scanned.
    fn count(
        ranks: &Ranks,
        members: &Members,
        known: &RankedKey,
        is_there: impl Fn(u64, &[u8]) -> bool,
    ) -> (u64, u64) {
        let from = known.place.clone().try_into().unwrap_or([0; 4]);
        let mut count = Count::from(known);
        for member in members.range(from..) {
            if is_there(count.rank, member) {
                break;
            }
            count.pass(member);
        }
        ranks.learn(GROUP, count.passed);
        (count.rank, count.rank - known.rank)
    }

    #[test]
    fn rank_marks_stay_correct_under_inserts_and_removals() {
        for seed in 0..10 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let (mut ranks, mut members) = (Ranks::default(), Members::new());
            let span = 1_000 << rng.u32(0..6);
            for step in 0..40_000 {
                let member = rng.u32(..span).to_be_bytes();
                // The set grows and shrinks by turns.
                let goes = rng.u32(..8) < 2 + step / 10_000 % 2 * 4;
                if goes && members.remove(&member) {
                    ranks.follow(GROUP, &member, Listed::No);
                } else if !goes && members.insert(member) {
                    ranks.follow(GROUP, &member, Listed::Yes);
                }
                if step % 400 > 0 {
                    continue;
                }
                let known = ranks.near_place(GROUP, &member);
                let (counted, _) = count(&ranks, &members, &known, |_, here| here >= &member[..]);
                let rank = members.range(..member).count() as u64;
                assert_eq!(counted, rank, "seed {seed}, step {step}");
                let known = ranks.near_rank(GROUP, 0, rank);
                let (counted, passed) = count(&ranks, &members, &known, |at, _| at == rank);
                assert_eq!(counted, rank, "seed {seed}, step {step}");
                assert!(passed <= STEP, "seed {seed}, step {step}: {passed} rescanned");
            }
        }
    }

    #[test]
    fn inconsistent_marks_are_dropped() {
        let mut ranks = Ranks::default();
        ranks.learn(GROUP, vec![(*b"\0m").into()]);
        assert_eq!(ranks.near_rank(GROUP, 0, STEP).rank, STEP);
        for _ in 0..=STEP {
            ranks.follow(GROUP, b"\0a", Listed::No);
        }
        assert_eq!(ranks.near_rank(GROUP, 0, STEP).rank, 0);
    }
}
