//! What a data type sees of this replica: live versions that have not expired at a given time.
//!
//! Reading changes nothing. A version is hidden when its own expiry has passed, or when its key has
//! expired and the version is older than that: a write after the expiry starts the key afresh.

use causality::{Clock, Millis};
use cells::types::KeyExpiry;
use cells::types::counter::Part;
use cells::types::zset::{self, Toward};
use cells::{Cell, Families, Family, KeyAddress, Keyspace, ReadCells, ReadControl, ReadError};
use storage::{Row, ScanControl, Store};

use super::budget::{BYTES_PER_ROW, Budget, ELEMENT, ROW};
use crate::error::ReplicaError;
use crate::format::decode_cell;
use crate::format::layout::{GROUP_PREFIX_SIZE, REGISTER, is_cell_column, put_group};
use crate::index::key_metadata::KeyMetadata;
use crate::index::scores::SCORE_COLUMN;
use crate::replica::Replica;

/// A view of one replica at a moment.
#[derive(Debug)]
pub struct Reader<'a> {
    pub(crate) replica: &'a Replica,
    pub(crate) store: &'a mut dyn Store,
    now: Millis,
    /// Nothing is hidden.
    shows_all: bool,
    pub(crate) group: Vec<u8>,
    here: Option<CurrentKey>,
    budget: Budget,
}

/// The group of the key that was read or written last, so that the next access to the same key need
/// not hash it again.
#[derive(Debug)]
pub struct LastGroup(Vec<u8>);

/// The reader's current key; its group is in the reader.
#[derive(Debug)]
struct CurrentKey {
    keyspace: Keyspace,
    metadata: KeyMetadata,
    /// There may be a string's register, which the metadata does not count.
    may_be_string: bool,
    hidden: Hidden,
}

impl CurrentKey {
    /// The key's families according to its metadata row. A family is certainly visible unless the
    /// key's expiry can hide it or its versions expire individually.
    fn families(&self) -> Families {
        let can_hide = self.hidden.hides_any();
        let string = if self.may_be_string { Families::PLAIN } else { Families::NONE };
        self.metadata.families().fold(string, |known, family| {
            let ends_alone = matches!(family, Family::Register | Family::MapField);
            if can_hide || ends_alone {
                known.with_possible(family)
            } else {
                known.with_certain(family)
            }
        })
    }
}

/// What hides versions of one key at one moment.
#[derive(Debug)]
struct Hidden {
    now: Millis,
    /// The key's expiry record, if it has one.
    key_expiry: Option<KeyExpiry>,
}

impl Hidden {
    /// Whether the key's expiry can hide anything at all.
    fn hides_any(&self) -> bool {
        self.key_expiry.as_ref().is_some_and(|key_expiry| key_expiry.has_expired(self.now))
    }

    fn hides(&self, column: &[u8], version: &cells::Version<'_>) -> bool {
        let family = column.first().and_then(|byte| Family::from_byte(*byte));
        let has_ended = || match (&self.key_expiry, family) {
            (Some(key_expiry), Some(family)) => key_expiry.hides(family, version, self.now),
            _ => false,
        };
        version.is_expired(self.now) || has_ended()
    }

    /// Removes the hidden versions from a cell.
    fn hide(&self, column: &[u8], cell: &mut Cell<'_>) {
        cell.live.retain(|version| !self.hides(column, version));
    }
}

impl Replica {
    /// Returns a view of this replica at `now`.
    pub fn reader<'a>(&'a self, store: &'a mut dyn Store, now: Millis) -> Reader<'a> {
        Reader {
            replica: self,
            store,
            now,
            shows_all: false,
            group: Vec::new(),
            here: None,
            budget: Budget::of(u64::MAX),
        }
    }

    /// Lends the group of the key that was written last to a reader.
    pub fn lend_group(&mut self) -> LastGroup {
        LastGroup(std::mem::take(&mut self.scratch.group))
    }

    /// Takes a reader's group back, for a following write to the same key.
    pub fn keep_group(&mut self, group: LastGroup) {
        self.scratch.group = group.0;
    }

    /// Reads all stored data, expired or not: for housekeeping.
    pub fn stored_reader<'a>(&'a self, store: &'a mut dyn Store) -> Reader<'a> {
        Reader { shows_all: true, ..self.reader(store, Millis(0)) }
    }
}

impl Reader<'_> {
    /// Reuses an earlier group buffer, which saves hashing if the key is the same.
    #[must_use]
    pub fn over(self, group: LastGroup) -> Self {
        Self { group: group.0, ..self }
    }

    /// Limits how many elements its scans may visit in all.
    #[must_use]
    pub fn with_budget(self, count: u64) -> Self {
        Self { budget: Budget::of(count), ..self }
    }

    /// How many more they may visit; `None` once a scan has failed for that reason.
    #[must_use]
    pub fn budget_left(&self) -> Option<u64> {
        self.budget.elements_left()
    }

    /// Runs a scan of the score index within the budget.
    fn budgeted(
        &mut self,
        scan: impl FnOnce(&mut Self, &mut Budget) -> Result<(), ReplicaError>,
    ) -> Result<(), ReadError> {
        let mut budget = self.budget;
        scan(self, &mut budget)?;
        self.budget = budget;
        budget.check()
    }

    /// Returns the group buffer, for [`Replica::keep_group`].
    #[must_use]
    pub fn into_group(self) -> LastGroup {
        LastGroup(self.group)
    }

    /// Makes a key current: reads its metadata row and expiry record. Rows cannot change while a
    /// reader exists, so this is free for the same key.
    fn enter(&mut self, key: KeyAddress<'_>) -> Result<(), ReplicaError> {
        let is_here = self.here.as_ref().is_some_and(|here| {
            here.keyspace == key.keyspace && self.group.get(GROUP_PREFIX_SIZE..) == Some(key.key)
        });
        if is_here {
            return Ok(());
        }
        self.here = None;
        put_group(key, &mut self.group);
        let metadata = self.replica.read_metadata(self.store, &self.group)?;
        let mut hidden = Hidden { now: self.now, key_expiry: None };
        if metadata.count(Family::KeyExpiry) > 0 && !self.shows_all {
            hidden.key_expiry = self.read_key_expiry()?;
        }
        let at = Row { shard: self.replica.shard, group: &self.group, column: REGISTER };
        let may_be_string = metadata.is_empty() || self.store.get(at)?.is_some();
        self.here = Some(CurrentKey { keyspace: key.keyspace, metadata, may_be_string, hidden });
        Ok(())
    }

    fn read_key_expiry(&mut self) -> Result<Option<KeyExpiry>, ReplicaError> {
        let column = Family::KeyExpiry.column(&[]);
        let at = Row { shard: self.replica.shard, group: &self.group, column: &column };
        let Some(bytes) = self.store.get(at)? else { return Ok(None) };
        let cell = decode_cell(bytes).map_err(|s| self.replica.damaged("row", s))?;
        // A malformed record hides nothing: the key's data is worth more than its expiry.
        Ok(KeyExpiry::of(&cell).ok())
    }

    fn here(&self) -> &CurrentKey {
        self.here.as_ref().expect("a key was entered")
    }

    /// Whether the key's expiry hides stored cells, which its counts and its index include.
    fn has_hidden_cells(&mut self) -> Result<bool, ReplicaError> {
        let hidden = &self.here.as_ref().expect("a key was entered").hidden;
        let Some(record) = hidden.key_expiry.as_ref().filter(|_| hidden.hides_any()) else {
            return Ok(false);
        };
        let (expired, mut is_found) = (record.expired_at(self.now), false);
        if self.replica.reused_keys.holds_none(&self.group, &expired) {
            return Ok(false);
        }
        let from = Row { shard: self.replica.shard, group: &self.group, column: REGISTER };
        self.store.scan_group(from, &mut |column, bytes| {
            let Some(family) = Family::from_byte(column[0]) else { return ScanControl::Stop };
            let is_hidden = |cell: Cell<'_>| {
                cell.live.iter().any(|version| record.hides(family, version, hidden.now))
            };
            is_found = decode_cell(bytes).map_or(true, is_hidden);
            if is_found { ScanControl::Stop } else { ScanControl::Continue }
        })?;
        if !is_found {
            self.replica.reused_keys.insert(&self.group, expired);
        }
        Ok(is_found)
    }

    /// Visits the visible cells whose columns have a prefix, each at a `cost` to the budget.
    fn visit_visible(
        &mut self,
        (prefix, from): (&[u8], &[u8]),
        direction: Direction,
        cost: u64,
        visit: &mut dyn FnMut(&[u8], &Cell<'_>) -> ReadControl,
    ) -> Result<(), ReadError> {
        let budget = &mut self.budget;
        let mut failed = Ok(());
        let replica = self.replica;
        let hidden = &self.here.as_ref().expect("a key was entered").hidden;
        let mut look = |column: &[u8], bytes: &[u8]| {
            if !column.starts_with(prefix) {
                return ScanControl::Stop;
            }
            if !is_cell_column(column) {
                // After the cells are derived rows, one per member of a sorted set.
                let is_behind = column.first() >= Some(&SCORE_COLUMN);
                return if is_behind { ScanControl::Stop } else { ScanControl::Continue };
            }
            match decode_cell(bytes) {
                Ok(mut cell) => {
                    hidden.hide(column, &mut cell);
                    let control = match cell.live.is_empty() {
                        true => budget.spend(ROW, || ReadControl::Continue),
                        false => budget.spend(cost, || visit(column, &cell)),
                    };
                    match control {
                        ReadControl::Stop => ScanControl::Stop,
                        ReadControl::Continue => ScanControl::Continue,
                    }
                }
                Err(source) => {
                    failed = Err(replica.damaged("row", source));
                    ScanControl::Stop
                }
            }
        };
        let from = from.min(&[SCORE_COLUMN]);
        let at = Row { shard: replica.shard, group: &self.group, column: from };
        let scanned = match direction {
            Direction::Up => self.store.scan_group(at, &mut look),
            Direction::Down => self.store.scan_group_back(at, &mut look),
        };
        scanned.map_err(ReplicaError::from).and(failed)?;
        self.budget.check()
    }

    fn count_visible(&mut self, key: KeyAddress<'_>, family: Family) -> Result<u64, ReadError> {
        self.enter(key)?;
        let may_expire = family == Family::MapField && self.here().metadata.has_expiring_fields();
        if !may_expire && !self.has_hidden_cells()? {
            return Ok(self.here().metadata.count(family));
        }
        // Some of the cells may have expired: look at each.
        let mut count = 0;
        let from = family.column(&[]);
        self.visit_visible((&from, &from), Direction::Up, ROW, &mut |_, _| {
            count += 1;
            ReadControl::Continue
        })?;
        Ok(count)
    }
}

#[derive(Clone, Copy)]
enum Direction {
    Up,
    Down,
}

impl From<ReplicaError> for ReadError {
    fn from(error: ReplicaError) -> Self {
        Self(error.to_string())
    }
}

impl ReadCells for Reader<'_> {
    fn read<T>(
        &mut self,
        key: KeyAddress<'_>,
        column: &[u8],
        see: impl FnOnce(&Cell<'_>) -> T,
    ) -> Result<T, ReadError> {
        self.enter(key)?;
        let replica = self.replica;
        let at = Row { shard: replica.shard, group: &self.group, column };
        let bytes = self.store.get(at).map_err(ReplicaError::from)?;
        let Some(bytes) = bytes else { return Ok(see(&Cell::default())) };
        // A command can name one large element many times.
        if bytes.len() >= BYTES_PER_ROW && column != REGISTER {
            self.budget.spend((bytes.len() / BYTES_PER_ROW) as u64, || ReadControl::Continue);
            self.budget.check()?;
        }
        let mut cell = decode_cell(bytes).map_err(|source| replica.damaged("row", source))?;
        self.here.as_ref().expect("a key was entered").hidden.hide(column, &mut cell);
        Ok(see(&cell))
    }

    fn scan(
        &mut self,
        key: KeyAddress<'_>,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &Cell<'_>) -> ReadControl,
    ) -> Result<(), ReadError> {
        self.scan_prefix(key, (&[], from), visit)
    }

    fn scan_prefix(
        &mut self,
        key: KeyAddress<'_>,
        range: (&[u8], &[u8]),
        visit: &mut dyn FnMut(&[u8], &Cell<'_>) -> ReadControl,
    ) -> Result<(), ReadError> {
        self.enter(key)?;
        self.visit_visible(range, Direction::Up, ELEMENT, visit)
    }

    fn scan_back(
        &mut self,
        key: KeyAddress<'_>,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &Cell<'_>) -> ReadControl,
    ) -> Result<(), ReadError> {
        self.enter(key)?;
        self.visit_visible((&[], from), Direction::Down, ELEMENT, visit)
    }

    fn count(&mut self, key: KeyAddress<'_>, family: Family) -> Result<u64, ReadError> {
        self.count_visible(key, family)
    }

    fn scan_scores(
        &mut self,
        key: KeyAddress<'_>,
        from: Option<&[u8]>,
        toward: Toward,
        visit: &mut dyn FnMut(&[u8]) -> ReadControl,
    ) -> Result<(), ReadError> {
        self.enter(key)?;
        if self.has_hidden_cells()? {
            // The index ignores expiry: read the visible members instead.
            return zset::sort_and_visit(self, key, from, toward, visit);
        }
        self.budgeted(|reader, budget| {
            reader.visit_scores(from, toward, &mut |at| budget.spend(ELEMENT, || visit(at)))
        })
    }

    fn scan_ranks(
        &mut self,
        key: KeyAddress<'_>,
        from: u64,
        visit: &mut dyn FnMut(&[u8]) -> ReadControl,
    ) -> Result<(), ReadError> {
        self.enter(key)?;
        if self.has_hidden_cells()? {
            return zset::skip_and_visit(self, key, from, visit);
        }
        self.budgeted(|reader, budget| {
            reader.visit_ranks(from, &mut |at| budget.spend(ELEMENT, || visit(at)))
        })
    }

    fn count_before(&mut self, key: KeyAddress<'_>, place: &[u8]) -> Result<u64, ReadError> {
        self.enter(key)?;
        if self.has_hidden_cells()? {
            return zset::walk_to(self, key, place);
        }
        self.rank_of(place).map_err(ReadError::from)
    }

    fn count_scores(&mut self, key: KeyAddress<'_>) -> Result<u64, ReadError> {
        self.enter(key)?;
        if self.has_hidden_cells()? {
            return zset::count_visible(self, key);
        }
        Ok(self.here().metadata.count_scores())
    }

    fn cardinality(&mut self, key: KeyAddress<'_>, part: Part) -> Result<Option<u64>, ReadError> {
        self.enter(key)?;
        if part == Part::String || self.has_hidden_cells()? {
            return Ok(None);
        }
        let metadata = &self.here().metadata;
        Ok(match part {
            Part::Zset => Some(metadata.count_scores()),
            Part::Map if self.shows_all || !metadata.has_expiring_fields() => {
                metadata.counter_fields().map(|count| count + metadata.count(Family::MapField))
            }
            Part::Map | Part::String => None,
        })
    }

    fn families(&mut self, key: KeyAddress<'_>) -> Result<Families, ReadError> {
        self.enter(key)?;
        Ok(self.here().families())
    }

    fn written_since(&self, moment: Millis) -> Clock {
        let replica = self.replica;
        let is_late = replica.time.newest().millis() >= moment;
        if is_late { replica.whole_clock() } else { Clock::new() }
    }

    fn has_all(&self, clock: &Clock) -> bool {
        self.replica.covers(clock) || self.replica.covers_except_retired(clock)
    }

    fn now(&self) -> Millis {
        self.now
    }
}
