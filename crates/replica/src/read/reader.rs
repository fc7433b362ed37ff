//! What a data type sees of one key: its live versions, unless they have expired at a given time.
//!
//! Reading changes nothing. After its [deadline] all of a key is hidden, and so is a field after
//! its own.

use causality::{Clock, Dot, Millis};
use cells::types::deadline::{self, Deadline, ExpiryHints};
use cells::types::zset::{Toward, visible_score};
use cells::types::{counter, key};
use cells::{Cell, Families, Family, KeyAddress, ReadCells, ReadControl, TypeError};
use storage::{Row, ScanControl, Store};

use super::budget::{BYTES_PER_ROW, Budget, ELEMENT, ROW, Stopwatch, cost_of_element};
use crate::error::ReplicaError;
use crate::format::layout::{REGISTER, is_cell_column};
use crate::index::scores::SCORE_COLUMN;
use crate::index::totals::StringRow;
use crate::open_key::OpenKey;
use crate::replica::Replica;

/// A view of one key of a replica at a point in time.
#[derive(Debug)]
pub struct Reader<'a> {
    pub(crate) replica: &'a Replica,
    pub(crate) store: &'a mut dyn Store,
    pub(crate) open: OpenKey,
    /// The families of all that is stored.
    families: Families,
    hints: ExpiryHints,
    expiries: Expiries,
    budget: Budget<'a>,
}

/// Decides which versions are hidden.
#[derive(Debug)]
struct Expiries {
    now: Millis,
    /// What has expired is shown too.
    shows_all: bool,
    /// The key has expired.
    is_expired: bool,
    /// Single cells may be hidden, wholly or in part.
    is_mixed: bool,
}

type Visit<'v> = dyn FnMut(&[u8], &Cell<'_>) -> Result<ReadControl, TypeError> + 'v;
type VisitScore<'v> = dyn FnMut(&[u8]) -> ReadControl + 'v;

impl Expiries {
    /// Removes the hidden versions from a cell.
    #[inline]
    fn hide(&self, column: &[u8], cell: &mut Cell<'_>) {
        if self.is_expired || self.is_mixed {
            self.remove_hidden(Family::of_column(column), cell);
        }
    }

    #[cold]
    fn remove_hidden(&self, family: Option<Family>, cell: &mut Cell<'_>) {
        counter::hide_spent(family, cell);
        let is_hidden = match family {
            _ if self.shows_all => false,
            Some(Family::Generation | Family::Account) => {
                return cell.live.retain(|version| !version.is_expired(self.now));
            }
            _ if self.is_expired => true,
            Some(Family::MapField) => {
                deadline::of_cell(Family::MapField, cell).is_none_or(|own| own.at <= self.now)
            }
            Some(Family::Register) => cell.live.iter().all(|it| deadline::is_setting(it.payload)),
            _ => false,
        };
        if is_hidden {
            cell.live.clear();
        }
    }

    const fn hides_key(&self) -> bool {
        self.is_expired && !self.shows_all
    }
}

impl Replica {
    /// Returns a view of a key at `now`.
    ///
    /// # Errors
    /// The key's metadata or expiry cannot be read.
    pub fn reader<'a>(
        &'a self,
        store: &'a mut dyn Store,
        key: KeyAddress<'_>,
        now: Millis,
    ) -> Result<Reader<'a>, TypeError> {
        self.reader_over(store, OpenKey::default().at(key), Some(now))
    }

    /// As [`Self::reader`], but shows all stored data, expired or not: for housekeeping.
    pub fn stored_reader<'a>(
        &'a self,
        store: &'a mut dyn Store,
        key: KeyAddress<'_>,
    ) -> Result<Reader<'a>, TypeError> {
        self.reader_over(store, OpenKey::default().at(key), None)
    }

    /// Returns a view of a key that was just opened: at a time, or of all that is stored. Rows
    /// cannot change while it exists.
    pub fn reader_over<'a>(
        &'a self,
        store: &'a mut dyn Store,
        mut open: OpenKey,
        now: Option<Millis>,
    ) -> Result<Reader<'a>, TypeError> {
        let string = self.read_first_rows(store, &mut open.0.key)?;
        let metadata = &open.0.key.metadata;
        let families = match (string, metadata.visible_families()) {
            (StringRow::Absent, others) => others,
            (StringRow::Alone(Some(_)), others) => others.with_certain(Family::Register),
            (_, others) => others.with_possible(Family::Register),
        };
        let deadline = match string {
            StringRow::Alone(deadline) => Some(deadline.unwrap_or(Deadline::PAST)),
            StringRow::Absent if !metadata.may_expire() => Some(Deadline::NONE),
            StringRow::Absent | StringRow::Unread => None,
        };
        let hints = ExpiryHints { deadline, ..metadata.expiry_hints() };
        let is_mixed = metadata.is_mixed() || matches!(string, StringRow::Unread);
        let expiries = Expiries { now: Millis(0), shows_all: true, is_expired: false, is_mixed };
        let budget = Budget::new(u64::MAX, None);
        let reader = Reader { replica: self, store, open, families, hints, expiries, budget };
        match (now, deadline) {
            (None, _) => Ok(reader),
            (Some(now), Some(deadline)) => Ok(reader.at(now, deadline)),
            (Some(now), None) => reader.search_deadline(now),
        }
    }

    /// As [`Self::reader`], for those who learn of expiries from [`Self::expirations`]: a key whose
    /// deadline is not listed there is shown until it is deleted.
    pub fn listed_reader<'a>(
        &'a self,
        store: &'a mut dyn Store,
        key: KeyAddress<'_>,
        now: Millis,
    ) -> Result<Reader<'a>, TypeError> {
        let mut reader = self.reader(store, key, now)?;
        if reader.expiries.is_expired && reader.hints.deadline.is_none() {
            reader.expiries.is_expired = false;
        }
        Ok(reader)
    }

    /// Returns whether a key exists at `now`.
    ///
    /// # Errors
    /// The store failed, or its cells are malformed.
    pub fn exists(
        &self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        now: Millis,
    ) -> Result<bool, TypeError> {
        key::exists(&mut self.reader(store, key, now)?)
    }

    /// Returns whether a key exists, ignoring expiry; true if its cells are malformed.
    pub(crate) fn is_stored(&self, store: &mut dyn Store, key: KeyAddress<'_>) -> bool {
        self.stored_reader(store, key).and_then(|mut cells| key::exists(&mut cells)).unwrap_or(true)
    }
}

impl<'a> Reader<'a> {
    #[inline(never)]
    fn search_deadline(mut self, now: Millis) -> Result<Self, TypeError> {
        let deadline = deadline::of_stored(&mut self, now, now)?.unwrap_or(Deadline::PAST);
        Ok(self.at(now, deadline))
    }

    /// Hides what has expired at a time.
    #[inline]
    fn at(mut self, now: Millis, deadline: Deadline) -> Self {
        // The search for any other has ended with the first stamp that keeps the key alive.
        self.hints.deadline = deadline.is_listed.then_some(deadline);
        let is_expired = deadline.at <= now;
        self.hints.hides |= is_expired;
        self.expiries = Expiries { now, shows_all: false, is_expired, ..self.expiries };
        self
    }

    /// Limits the total number of elements that this reader's scans may visit.
    pub const fn set_budget(&mut self, count: u64) {
        self.budget = Budget::new(count, None);
    }

    /// Sets a budget that also ends when a stopwatch runs out.
    pub const fn set_limits(&mut self, count: u64, stopwatch: &'a Stopwatch) {
        self.budget = Budget::new(count, Some(stopwatch));
    }

    /// Whether the budget has ended because the time is over.
    #[must_use]
    pub fn is_out_of_time(&self) -> bool {
        self.budget.is_out_of_time()
    }

    /// Returns how many more elements scans may visit; `None` once the budget was exceeded.
    #[must_use]
    pub fn budget_left(&self) -> Option<u64> {
        self.budget.elements_left()
    }

    /// Whether the key has rows that have not expired, which it has if it exists.
    #[must_use]
    #[inline]
    pub fn has_found_key(&self) -> bool {
        self.families != Families::from_bits(0, 0) && !self.expiries.is_expired
    }

    /// Returns the sum of the digests of a key's stored elements, plus a term for its fields
    /// that have expired; `None` if it has fewer than `count_min` elements, or keeps no sum.
    ///
    /// # Errors
    /// Reading failed.
    pub fn elements_digest(&mut self, count_min: u64) -> Result<Option<u128>, TypeError> {
        let metadata = &self.open.0.key.metadata;
        let Some(sums) = metadata.sums.filter(|_| metadata.summed_count() >= count_min) else {
            return Ok(None);
        };
        let ended = u128::from(self.count_ended_fields(self.expiries.now)?);
        // A caller may keep only some of the bits, so the number is spread over many.
        Ok(Some(sums.digest.wrapping_add(ended * 0x9e37_79b9_7f4a_7c15)))
    }

    /// Returns the key, with what has been read of it.
    #[must_use]
    #[inline]
    pub fn into_key(self) -> OpenKey {
        self.open
    }

    /// Visits the members of a sorted set by their [index keys](cells::types::zset::index_key) in
    /// either direction, starting at `from` (inclusive), or at the first or last member for `None`.
    ///
    /// # Errors
    /// Reading failed, or `Malformed` cells.
    pub fn scan_scores(
        &mut self,
        from: Option<&[u8]>,
        toward: Toward,
        visit: impl FnMut(&[u8]) -> ReadControl,
    ) -> Result<(), TypeError> {
        self.within_budget(visit, |reader, visit| reader.visit_scores(from, toward, visit))
    }

    /// Like [`Self::scan_scores`], but ascending from a rank.
    pub fn scan_ranks(
        &mut self,
        from: u64,
        visit: impl FnMut(&[u8]) -> ReadControl,
    ) -> Result<(), TypeError> {
        self.within_budget(visit, |reader, visit| reader.visit_ranks(from, visit))
    }

    /// Counts the members of a sorted set before an index key.
    ///
    /// # Errors
    /// Reading failed, or `Malformed` cells.
    pub fn count_before(&mut self, index_key: &[u8]) -> Result<u64, TypeError> {
        let mut column = Vec::with_capacity(1 + index_key.len());
        column.push(SCORE_COLUMN);
        column.extend_from_slice(index_key);
        self.rank_of(&column)
    }

    /// Visits all members of a sorted set in the order of their names. The budget is charged only
    /// for those that `take` accepts, as if the index had led to them.
    ///
    /// # Errors
    /// Reading failed, or `Malformed` cells.
    pub fn filter_members(
        &mut self,
        mut take: impl FnMut(&[u8], f64, &Cell<'_>) -> bool,
    ) -> Result<(), TypeError> {
        let prefix = [Family::ZsetMember as u8];
        let mut budget = self.budget;
        self.visit_visible(&prefix, &prefix, Toward::Up, |_| 0, &mut |member, cell| {
            if visible_score(cell)?.is_some_and(|score| take(member, score, cell))
                && !budget.spend(cost_of_element(size_of::<f64>() + member.len()))
            {
                return Ok(ReadControl::Stop);
            }
            Ok(ReadControl::Continue)
        })?;
        self.budget = budget;
        budget.check()
    }

    /// Runs a scan of the score index, and charges the budget for each member visited.
    fn within_budget(
        &mut self,
        mut visit: impl FnMut(&[u8]) -> ReadControl,
        scan: impl FnOnce(&mut Self, &mut VisitScore<'_>) -> Result<(), ReplicaError>,
    ) -> Result<(), TypeError> {
        if self.expiries.hides_key() {
            return Ok(());
        }
        let mut budget = self.budget;
        scan(self, &mut |key| match budget.spend(cost_of_element(key.len())) {
            true => visit(key),
            false => ReadControl::Stop,
        })?;
        self.budget = budget;
        budget.check()
    }

    /// Visits the derived rows whose columns have a prefix, and charges the budget for each. `from`
    /// and the columns that `visit` gets are without the prefix.
    pub(crate) fn scan_derived(
        &mut self,
        prefix: &[u8],
        from: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<ReadControl, TypeError>,
    ) -> Result<(), TypeError> {
        if self.expiries.hides_key() {
            return Ok(());
        }
        let column = &[prefix, from].concat();
        let at = Row { shard: self.replica.rows, group: &self.open.0.key.group, column };
        let mut last = Ok(ReadControl::Stop);
        let scanned = self.store.scan_group(at, &mut |column, row| {
            last = match column.strip_prefix(prefix) {
                Some(rest) if self.budget.spend(cost_of_element(column.len())) => visit(rest, row),
                _ => Ok(ReadControl::Stop),
            };
            if last == Ok(ReadControl::Continue) {
                ScanControl::Continue
            } else {
                ScanControl::Stop
            }
        });
        scanned.map_err(ReplicaError::from)?;
        last.and(self.budget.check())
    }

    /// Visits the visible cells whose columns have a prefix, each at the `cost` of its size.
    fn visit_visible(
        &mut self,
        prefix: &[u8],
        from: &[u8],
        toward: Toward,
        cost: fn(usize) -> u64,
        visit: &mut Visit<'_>,
    ) -> Result<(), TypeError> {
        // The accounts of a bounded counter are of no use without a live generation.
        if self.expiries.hides_key() {
            return Ok(());
        }
        let mut visit_row = |column: &[u8], bytes: &[u8]| {
            // A prefix is mostly a family, or empty.
            let subkey = match (prefix, column) {
                ([], subkey) => Some(subkey),
                ([family], [first, subkey @ ..]) => (family == first).then_some(subkey),
                _ => column.strip_prefix(prefix),
            };
            let Some(subkey) = subkey else { return Ok(ReadControl::Stop) };
            if !is_cell_column(column) {
                // After the cells are the key's indexes.
                let is_past = column.first() >= Some(&SCORE_COLUMN);
                return Ok(if is_past { ReadControl::Stop } else { ReadControl::Continue });
            }
            let mut cell = self.replica.decode_row(bytes)?;
            self.expiries.hide(column, &mut cell);
            let is_visible = !cell.live.is_empty();
            if !self.budget.spend(if is_visible { cost(column.len() + bytes.len()) } else { ROW }) {
                return Ok(ReadControl::Stop);
            }
            if is_visible { visit(subkey, &cell) } else { Ok(ReadControl::Continue) }
        };
        let mut failed = Ok(());
        let mut step = |column: &[u8], bytes: &[u8]| match visit_row(column, bytes) {
            Ok(ReadControl::Continue) => ScanControl::Continue,
            last => {
                failed = last.map(drop);
                ScanControl::Stop
            }
        };
        let from = if from.first() < Some(&SCORE_COLUMN) { from } else { &[SCORE_COLUMN] };
        let at = Row { shard: self.replica.rows, group: &self.open.0.key.group, column: from };
        let scanned = match toward {
            Toward::Up => self.store.scan_group(at, &mut step),
            Toward::Down => self.store.scan_group_back(at, &mut step),
        };
        scanned.map_err(ReplicaError::from)?;
        failed.and(self.budget.check())
    }
}

impl From<ReplicaError> for TypeError {
    #[cold]
    fn from(error: ReplicaError) -> Self {
        Self::Read(error.to_string())
    }
}

impl ReadCells for Reader<'_> {
    fn read<T>(&mut self, column: &[u8], see: impl FnOnce(&Cell<'_>) -> T) -> Result<T, TypeError> {
        self.budget.pass_lookup()?;
        let at = Row { shard: self.replica.rows, group: &self.open.0.key.group, column };
        let bytes = self.store.get(at).map_err(ReplicaError::from)?;
        let Some(bytes) = bytes else { return Ok(see(&Cell::default())) };
        // A command can name one large element many times.
        if bytes.len() >= BYTES_PER_ROW && column != REGISTER {
            self.budget.spend((bytes.len() / BYTES_PER_ROW) as u64);
            self.budget.check()?;
        }
        let mut cell = self.replica.decode_row(bytes)?;
        self.expiries.hide(column, &mut cell);
        Ok(see(&cell))
    }

    fn scan(
        &mut self,
        prefix: &[u8],
        from: &[u8],
        mut visit: impl FnMut(&[u8], &Cell<'_>) -> Result<ReadControl, TypeError>,
    ) -> Result<(), TypeError> {
        assert!(from.starts_with(prefix), "a scan starts inside its prefix");
        self.visit_visible(prefix, from, Toward::Up, cost_of_element, &mut visit)
    }

    fn scan_back(
        &mut self,
        from: &[u8],
        mut visit: impl FnMut(&[u8], &Cell<'_>) -> Result<ReadControl, TypeError>,
    ) -> Result<(), TypeError> {
        self.visit_visible(&[], from, Toward::Down, cost_of_element, &mut visit)
    }

    fn count(&mut self, family: Family) -> Result<u64, TypeError> {
        let metadata = &self.open.0.key.metadata;
        let may_expire = family == Family::MapField
            && metadata.has_expiring_fields()
            && !self.expiries.shows_all;
        if !metadata.has_spent() && !self.expiries.hides_key() {
            let stored = metadata.count(family);
            let ended = if may_expire { self.count_ended_fields(self.expiries.now)? } else { 0 };
            return Ok(stored.saturating_sub(ended));
        }
        // Some of the cells may have no value: look at each.
        let (mut count, prefix) = (0, [family as u8]);
        self.visit_visible(&prefix, &prefix, Toward::Up, |_| ROW, &mut |_, _| {
            count += 1;
            Ok(ReadControl::Continue)
        })?;
        Ok(count)
    }

    fn column_with_rank(
        &mut self,
        family: Family,
        rank: u64,
    ) -> Result<Option<Vec<u8>>, TypeError> {
        if self.expiries.hides_key() {
            return Ok(None);
        }
        Ok(self.find_rank(family as u8, rank)?)
    }

    fn rank_of(&mut self, column: &[u8]) -> Result<u64, TypeError> {
        Ok(if self.expiries.hides_key() { 0 } else { self.count_to(column)? })
    }

    #[inline]
    fn spend(&mut self, count: u64) -> Result<(), TypeError> {
        self.budget.spend(count.saturating_mul(ELEMENT));
        self.budget.check()
    }

    fn families(&self) -> Families {
        if self.expiries.hides_key() { Families::NONE } else { self.families }
    }

    fn expiry_hints(&self) -> ExpiryHints {
        self.hints
    }

    fn stored<T>(&mut self, see: impl FnOnce(&mut Self) -> T) -> T {
        let showed_all = std::mem::replace(&mut self.expiries.shows_all, true);
        let seen = see(self);
        self.expiries.shows_all = showed_all;
        seen
    }

    fn is_stable(&self, dot: Dot) -> bool {
        dot.counter <= self.replica.confirmed_through(dot.actor)
            || self.replica.state.sealed.is_retired(dot.actor) && self.replica.is_applied(dot)
    }

    fn written_since(&self, moment: Millis) -> Clock {
        let is_late = self.replica.time.newest().millis() >= moment;
        if is_late { self.replica.whole_clock() } else { Clock::new() }
    }

    fn has_all_causes(&self) -> bool {
        !self.store.is_unordered()
    }

    fn has_all(&self, clock: &Clock) -> bool {
        self.replica.covers(clock) || self.replica.covers_except_retired(clock)
    }

    fn may_arrive(&self, dot: Dot) -> bool {
        self.replica.may_be_fetched(dot)
    }

    fn now(&self) -> Millis {
        self.expiries.now
    }
}
