//! What a data type sees of one key: live versions that have not expired at a given time.
//!
//! Reading changes nothing. A version is hidden when its own expiry has passed, or when its key has
//! expired and the version is older than that: a write after the expiry starts the key afresh.

use causality::{Clock, Dot, Millis};
use cells::types::zset::{self, Toward};
use cells::types::{KeyExpiry, counter, key};
use cells::{Cell, Families, Family, KeyAddress, ReadCells, ReadControl, TypeError, Version};
use storage::{Row, ScanControl, Store};

use super::budget::{BYTES_PER_ROW, Budget, ROW, cost_of_element};
use crate::error::ReplicaError;
use crate::format::decode_cell;
use crate::format::layout::{REGISTER, is_cell_column, put_group};
use crate::index::key_metadata::KeyMetadata;
use crate::index::scores::SCORE_COLUMN;
use crate::replica::Replica;

/// A view of one key of a replica at a point in time.
#[derive(Debug)]
pub struct Reader<'a> {
    pub(crate) replica: &'a Replica,
    pub(crate) store: &'a mut dyn Store,
    pub(crate) group: Vec<u8>,
    metadata: KeyMetadata,
    families: Families,
    expiries: Expiries,
    budget: Budget,
}

/// The group of the key that was read or written last, so that the next access to the same key need
/// not hash it again.
#[derive(Debug)]
pub struct LastGroup(Vec<u8>);

/// The time and the expiry record that decide which versions are hidden.
#[derive(Debug)]
struct Expiries {
    now: Millis,
    /// The key's expiry record, if it has one that can hide anything by now.
    record: Option<Box<KeyExpiry>>,
    /// The key has spent entries of counters, which are hidden too.
    has_spent: bool,
}

type Visit<'v> = dyn FnMut(&[u8], &Cell<'_>) -> Result<ReadControl, TypeError> + 'v;
type VisitScore<'v> = dyn FnMut(&[u8]) -> ReadControl + 'v;

impl Expiries {
    /// Removes the expired versions from a cell.
    #[inline]
    fn hide(&self, column: &[u8], cell: &mut Cell<'_>) {
        let is_expired = |version: &Version<'_>| version.is_expired(self.now);
        if self.record.is_some() || self.has_spent || cell.live.iter().any(is_expired) {
            self.remove_expired(column, cell);
        }
    }

    fn remove_expired(&self, column: &[u8], cell: &mut Cell<'_>) {
        let expired_with_key =
            |version: &Version<'_>| match (&self.record, Family::of_column(column)) {
                (Some(record), Some(family)) => record.hides(family, version, self.now),
                _ => false,
            };
        cell.live.retain(|version| !version.is_expired(self.now) && !expired_with_key(version));
        // A floor also goes with an entry that has expired. A delete that removed only the floor
        // would undo its reset, if a renewal from elsewhere brought the entry back.
        counter::hide_spent(Family::of_column(column), cell);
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
        Ok(Reader::open(self, store, key, Some(now), Vec::new())?)
    }

    /// As [`Self::reader`], with the group of [`Self::lend_group`], which saves hashing if the key
    /// is the same.
    #[inline]
    pub fn reader_over<'a>(
        &'a self,
        store: &'a mut dyn Store,
        key: KeyAddress<'_>,
        now: Millis,
        group: LastGroup,
    ) -> Result<Reader<'a>, TypeError> {
        Ok(Reader::open(self, store, key, Some(now), group.0)?)
    }

    /// As [`Self::reader`], but shows all stored data, expired or not: for housekeeping.
    pub fn stored_reader<'a>(
        &'a self,
        store: &'a mut dyn Store,
        key: KeyAddress<'_>,
    ) -> Result<Reader<'a>, TypeError> {
        Ok(Reader::open(self, store, key, None, Vec::new())?)
    }

    /// Lends the group of the key that was written last to a reader.
    pub fn lend_group(&mut self) -> LastGroup {
        LastGroup(std::mem::take(&mut self.scratch.group))
    }

    /// Takes a reader's group back, for a following write to the same key.
    pub fn keep_group(&mut self, group: LastGroup) {
        self.scratch.group = group.0;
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
    /// Reads the key's metadata row and expiry record; rows cannot change while a reader exists.
    /// Without a time nothing is hidden.
    fn open(
        replica: &'a Replica,
        store: &'a mut dyn Store,
        key: KeyAddress<'_>,
        now: Option<Millis>,
        mut group: Vec<u8>,
    ) -> Result<Self, ReplicaError> {
        put_group(key, &mut group);
        let (metadata, may_be_string) = replica.read_first_rows(store, &group)?;
        let has_spent = metadata.has_spent();
        let mut expiries = Expiries { now: now.unwrap_or_default(), record: None, has_spent };
        if metadata.count(Family::KeyExpiry) > 0
            && let Some(now) = now
        {
            expiries.record = replica.read_passed_expiry(store, &group, now)?;
        }
        let mut families = if may_be_string { Families::PLAIN } else { Families::NONE };
        for family in metadata.families() {
            // A family is certainly visible unless its versions expire, with the key or alone.
            let may_expire = expiries.record.is_some()
                || has_spent
                || matches!(
                    family,
                    Family::Register | Family::MapField | Family::Generation | Family::Account
                );
            families = if may_expire {
                families.with_possible(family)
            } else {
                families.with_certain(family)
            };
        }
        let budget = Budget::of(u64::MAX);
        Ok(Self { replica, store, group, metadata, families, expiries, budget })
    }

    /// Limits the total number of elements that this reader's scans may visit.
    pub const fn set_budget(&mut self, count: u64) {
        self.budget = Budget::of(count);
    }

    /// Returns how many more elements scans may visit; `None` once the budget was exceeded.
    #[must_use]
    pub fn budget_left(&self) -> Option<u64> {
        self.budget.elements_left()
    }

    /// Returns the group buffer, for [`Replica::keep_group`].
    #[must_use]
    pub fn into_group(self) -> LastGroup {
        LastGroup(self.group)
    }

    /// Visits the members of a sorted set by their [index keys](zset::index_key) in either
    /// direction, starting at `from` (inclusive), or at the first or last member for `None`.
    ///
    /// # Errors
    /// Reading failed, or `Malformed` cells.
    pub fn scan_scores(
        &mut self,
        from: Option<&[u8]>,
        toward: Toward,
        mut visit: impl FnMut(&[u8]) -> ReadControl,
    ) -> Result<(), TypeError> {
        let Some(keys) = self.unexpired_index()? else {
            return self
                .within_budget(visit, |reader, visit| reader.visit_scores(from, toward, visit));
        };
        let keys = keys.iter().map(Vec::as_slice);
        let goes_on = |key| visit(key) == ReadControl::Continue;
        match toward {
            Toward::Up => keys.filter(|key| from.is_none_or(|from| *key >= from)).all(goes_on),
            Toward::Down => {
                keys.rev().filter(|key| from.is_none_or(|from| *key <= from)).all(goes_on)
            }
        };
        Ok(())
    }

    /// Like [`Self::scan_scores`], but ascending from a rank.
    pub fn scan_ranks(
        &mut self,
        from: u64,
        mut visit: impl FnMut(&[u8]) -> ReadControl,
    ) -> Result<(), TypeError> {
        let Some(keys) = self.unexpired_index()? else {
            return self.within_budget(visit, |reader, visit| reader.visit_ranks(from, visit));
        };
        let from = usize::try_from(from).unwrap_or(usize::MAX);
        keys.iter().skip(from).all(|key| visit(key) == ReadControl::Continue);
        Ok(())
    }

    /// Counts the members of a sorted set before an index key.
    ///
    /// # Errors
    /// Reading failed, or `Malformed` cells.
    pub fn count_before(&mut self, index_key: &[u8]) -> Result<u64, TypeError> {
        match self.unexpired_index()? {
            Some(keys) => Ok(keys.partition_point(|key| key.as_slice() < index_key) as u64),
            None => Ok(self.rank_of(index_key)?),
        }
    }

    /// The stored index by score ignores expiry. If some members have expired, this returns the
    /// index keys of the others, in order.
    fn unexpired_index(&mut self) -> Result<Option<Vec<Vec<u8>>>, TypeError> {
        if !self.has_hidden_cells()? {
            return Ok(None);
        }
        let members = zset::members(self)?;
        Ok(Some(members.iter().map(|(member, score)| zset::index_key(*score, member)).collect()))
    }

    /// Runs a scan of the score index, and charges the budget for each member visited.
    fn within_budget(
        &mut self,
        mut visit: impl FnMut(&[u8]) -> ReadControl,
        scan: impl FnOnce(&mut Self, &mut VisitScore<'_>) -> Result<(), ReplicaError>,
    ) -> Result<(), TypeError> {
        let mut budget = self.budget;
        scan(self, &mut |key| match budget.spend(cost_of_element(key.len())) {
            true => visit(key),
            false => ReadControl::Stop,
        })?;
        self.budget = budget;
        budget.check()
    }

    /// Whether the key's expiry hides stored cells, which its counts and its index include.
    fn has_hidden_cells(&mut self) -> Result<bool, ReplicaError> {
        let Expiries { now, record: Some(record), .. } = &self.expiries else { return Ok(false) };
        let (expired, mut is_found) = (record.expired_at(*now), false);
        if self.replica.reused_keys.holds_none(&self.group, &expired) {
            return Ok(false);
        }
        let from = Row { shard: self.replica.rows, group: &self.group, column: REGISTER };
        self.store.scan_group(from, &mut |column, bytes| {
            let Some(family) = Family::of_column(column) else { return ScanControl::Stop };
            let is_hidden = |cell: Cell<'_>| {
                cell.live.iter().any(|version| record.hides(family, version, *now))
            };
            is_found = decode_cell(bytes).map_or(true, is_hidden);
            if is_found { ScanControl::Stop } else { ScanControl::Continue }
        })?;
        if !is_found {
            self.replica.reused_keys.insert(&self.group, expired);
        }
        Ok(is_found)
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
        let mut visit_row = |column: &[u8], bytes: &[u8]| {
            // A prefix is mostly a family, or empty.
            let subkey = match (prefix, column) {
                ([], subkey) => Some(subkey),
                ([family], [first, subkey @ ..]) => (family == first).then_some(subkey),
                _ => column.strip_prefix(prefix),
            };
            let Some(subkey) = subkey else { return Ok(ReadControl::Stop) };
            if !is_cell_column(column) {
                // After the cells are derived rows, one per member of a sorted set.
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
        let at = Row { shard: self.replica.rows, group: &self.group, column: from };
        let scanned = match toward {
            Toward::Up => self.store.scan_group(at, &mut step),
            Toward::Down => self.store.scan_group_back(at, &mut step),
        };
        scanned.map_err(ReplicaError::from)?;
        failed.and(self.budget.check())
    }
}

impl From<ReplicaError> for TypeError {
    fn from(error: ReplicaError) -> Self {
        Self::Read(error.to_string())
    }
}

impl ReadCells for Reader<'_> {
    fn read<T>(&mut self, column: &[u8], see: impl FnOnce(&Cell<'_>) -> T) -> Result<T, TypeError> {
        let at = Row { shard: self.replica.rows, group: &self.group, column };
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
        let may_expire = family == Family::MapField && self.metadata.has_expiring_fields();
        if !may_expire && !self.expiries.has_spent && !self.has_hidden_cells()? {
            return Ok(self.metadata.count(family));
        }
        // Some of the cells may have expired: look at each.
        let (mut count, prefix) = (0, [family as u8]);
        self.visit_visible(&prefix, &prefix, Toward::Up, |_| ROW, &mut |_, _| {
            count += 1;
            Ok(ReadControl::Continue)
        })?;
        Ok(count)
    }

    fn list_column(&mut self, index: u64) -> Result<Option<Vec<u8>>, TypeError> {
        if self.has_hidden_cells()? {
            return Ok(None);
        }
        Ok(self.column_with_rank(Family::ListItem as u8, index)?)
    }

    fn families(&self) -> Families {
        self.families
    }

    fn is_stable(&self, dot: Dot) -> bool {
        dot.counter <= self.replica.confirmed_through(dot.actor)
            || self.replica.state.sealed.is_retired(dot.actor) && self.replica.is_applied(dot)
    }

    fn written_since(&self, moment: Millis) -> Clock {
        let is_late = self.replica.time.newest().millis() >= moment;
        if is_late { self.replica.whole_clock() } else { Clock::new() }
    }

    fn has_all(&self, clock: &Clock) -> bool {
        self.replica.covers(clock) || self.replica.covers_except_retired(clock)
    }

    fn may_arrive(&self, dot: Dot) -> bool {
        self.replica.may_arrive(dot)
    }

    fn now(&self) -> Millis {
        self.expiries.now
    }
}
