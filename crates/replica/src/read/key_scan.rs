//! Key scans, which visit each key once however many rows it has, and the search for keys that need
//! cleanup.

use std::cell::RefCell;

use causality::Millis;
use cells::types::deadline;
use cells::types::key::{self, Kind};
use cells::{Family, KeyAddress, Keyspace, TypeError};
use storage::{Row, ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::decode_cell;
use crate::format::layout::{
    METADATA_COLUMN, REGISTER, VisitRow, first_group, scan_keys, successor,
};
use crate::index::key_metadata::{Existence, KeyMetadata};
use crate::read::sizes::{LargestKeys, Measuring};
use crate::replica::Replica;

/// After this many rows of one key, a scan seeks to the next key.
const ROWS_MAX: u32 = 16;

/// A search for leftovers stops after this many bytes of a shard that is on disk.
const STEP_SIZE: usize = 128 << 10;

/// A key with metadata that may need cleanup: marks, spent entries or accounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leftover {
    /// The keyspace.
    pub keyspace: Keyspace,
    /// The key.
    pub key: Vec<u8>,
    /// It has marks of a stream.
    pub has_marks: bool,
    /// It has spent entries of counters.
    pub has_spent: bool,
    /// It has accounts of a bounded counter.
    pub has_accounts: bool,
    /// It has cells below the root of a document, or patches of a string.
    pub has_contents: bool,
    /// The key's group: its position in a scan.
    pub place: Vec<u8>,
}

/// One page of a scan over all keys of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leftovers {
    /// The keys with leftovers.
    pub keys: Vec<Leftover>,
    /// How many keys were scanned.
    pub passed: usize,
    /// The largest of them.
    pub largest: LargestKeys,
    /// Where to resume; `None` at the end.
    pub next: Option<Vec<u8>>,
}

impl Replica {
    /// Begins to read what [`Self::find_leftovers`] would wait for; returns whether there is any.
    pub fn read_leftovers_ahead(&self, store: &mut dyn Store, from: Option<&[u8]>) -> bool {
        let first = first_group(Keyspace::OWN, 0);
        let from = Row { shard: self.rows, group: from.unwrap_or(&first), column: &[] };
        store.read_scan_ahead(from, STEP_SIZE).is_some()
    }

    /// Scans up to `count_max` keys, of all keyspaces, for leftovers.
    ///
    /// # Errors
    /// The store failed, or key metadata is malformed.
    pub fn find_leftovers(
        &self,
        store: &mut dyn Store,
        from: Option<&[u8]>,
        count_max: usize,
    ) -> Result<Leftovers, ReplicaError> {
        let first = first_group(Keyspace::OWN, 0);
        let (mut found, mut failed) = (Leftovers::default(), Ok(()));
        let mut size_left = if store.has_rows_on_disk(self.rows) { STEP_SIZE } else { usize::MAX };
        let sizes = RefCell::new(Measuring::new());
        let visit: &mut VisitRow<'_> = &mut |row, (key, _), value| {
            if found.passed == count_max || size_left == 0 {
                found.next = Some(row.group.to_vec());
                return ScanControl::Stop;
            }
            found.passed += 1;
            size_left = size_left.saturating_sub(row.group.len() + value.len());
            // Only a plain string has no metadata row, and it has no leftovers.
            match (row.column == METADATA_COLUMN).then(|| KeyMetadata::decode(value)) {
                None => sizes.borrow_mut().begin(key, Err(value.len())),
                Some(Ok(metadata)) => {
                    sizes.borrow_mut().begin(key, Ok(&metadata));
                    found.keys.extend(leftover(row.group, key, &metadata));
                }
                Some(Err(source)) => failed = Err(self.damaged("head", source)),
            }
            ScanControl::Continue
        };
        let further = |column: &[u8], size| sizes.borrow_mut().add(column, size);
        self.scan_first_rows(store, from.unwrap_or(&first), further, visit)?;
        found.largest = sizes.into_inner().finish();
        failed.map(|()| found)
    }

    /// Visits the keys that have rows, in hash order from `from_hash`. This includes expired keys.
    ///
    /// # Errors
    /// The store failed.
    pub fn visit_keys(
        &self,
        store: &mut dyn Store,
        keyspace: Keyspace,
        from_hash: u64,
        visit: &mut dyn FnMut(&[u8], u64) -> ScanControl,
    ) -> Result<(), ReplicaError> {
        let from = first_group(keyspace, from_hash);
        self.scan_first_rows(store, &from, |_, _| {}, &mut |_, (key, hash), _| {
            if key.keyspace == keyspace { visit(key.key, hash) } else { ScanControl::Stop }
        })
    }

    /// Returns the keys that exist at `now` with their types, in hash order from `from_hash`, for
    /// as long as `takes` says so of each key that has rows.
    ///
    /// # Errors
    /// The store failed, or cells are malformed.
    pub fn typed_keys(
        &self,
        store: &mut dyn Store,
        (keyspace, from_hash): (Keyspace, u64),
        now: Millis,
        takes: &mut dyn FnMut(&[u8], u64) -> bool,
    ) -> Result<Vec<(Vec<u8>, Kind)>, TypeError> {
        // Looking each key up would cost several times more, and push other keys out of memory.
        let seen = RefCell::new(Vec::<(Vec<u8>, Option<Kind>)>::new());
        let further = |column: &[u8], _| {
            // The metadata does not count a string's register.
            if column == REGISTER {
                seen.borrow_mut().last_mut().expect("a key has a first row").1 = None;
            }
        };
        let from = first_group(keyspace, from_hash);
        self.scan_first_rows(store, &from, further, &mut |row, (key, hash), bytes| {
            if key.keyspace != keyspace || !takes(key.key, hash) {
                return ScanControl::Stop;
            }
            seen.borrow_mut().push((key.key.to_vec(), evident_kind(row.column, bytes, now)));
            ScanControl::Continue
        })?;
        let mut keys = Vec::new();
        for (key, mut kind) in seen.into_inner() {
            if kind.is_none() {
                let mut cells = self.reader(store, KeyAddress { keyspace, key: &key }, now)?;
                kind = key::kinds(&mut cells)?.map(|kinds| kinds.shown);
            }
            keys.extend(kind.map(|kind| (key, kind)));
        }
        Ok(keys)
    }

    /// Returns whether any key of a keyspace has rows.
    ///
    /// # Errors
    /// The store failed.
    pub fn has_keyspace(
        &self,
        store: &mut dyn Store,
        keyspace: Keyspace,
    ) -> Result<bool, ReplicaError> {
        // A scan first sorts the shard's keys in memory.
        if self.key_count_of(keyspace) > 0 {
            return Ok(true);
        }
        let mut has_any = false;
        self.visit_keys(store, keyspace, 0, &mut |_, _| {
            has_any = true;
            ScanControl::Stop
        })?;
        Ok(has_any)
    }

    /// Visits the first row of each key, from a group on. `further` gets the columns and sizes of
    /// the rows that are passed on the way to the next key.
    fn scan_first_rows(
        &self,
        store: &mut dyn Store,
        from: &[u8],
        mut further: impl FnMut(&[u8], usize),
        visit: &mut VisitRow<'_>,
    ) -> Result<(), ReplicaError> {
        let mut from = Some(from.to_vec());
        let (mut last, mut rows) = (Vec::new(), 0);
        while let Some(start) = from.take() {
            scan_keys(store, self.rows, &start, &mut |row, key, bytes| {
                if row.group != last {
                    rows = 0;
                    row.group.clone_into(&mut last);
                    return visit(row, key, bytes);
                }
                further(row.column, bytes.len());
                rows += 1;
                if rows < ROWS_MAX {
                    return ScanControl::Continue;
                }
                from = Some(successor(&last));
                ScanControl::Stop
            })?;
        }
        Ok(())
    }
}

/// The type of a key, if its first row shows that it exists and has no other.
fn evident_kind(column: &[u8], bytes: &[u8], now: Millis) -> Option<Kind> {
    if column == REGISTER {
        let cell = decode_cell(bytes).ok()?;
        return (deadline::of_cell(Family::Register, &cell)?.at > now).then_some(Kind::String);
    }
    let metadata = KeyMetadata::decode(bytes).ok().filter(|_| column == METADATA_COLUMN)?;
    let typed = || metadata.families().filter(|family| *family != Family::KeyExpiry);
    let kind = Kind::of(typed().next()?)?;
    let is_evident = typed().all(|family| Kind::of(family) == Some(kind))
        && metadata.existence() == Existence::Present
        && !metadata.may_expire()
        && !metadata.has_expiring_fields()
        && kind != Kind::Bounded;
    is_evident.then_some(kind)
}

fn leftover(place: &[u8], key: KeyAddress<'_>, metadata: &KeyMetadata) -> Option<Leftover> {
    let has_spent = metadata.has_spent();
    let (keyspace, key, place) = (key.keyspace, key.key.to_vec(), place.to_vec());
    let has_marks = metadata.count(Family::StreamMark) > 0;
    let has_accounts = metadata.count(Family::Account) > 0;
    let has_contents = metadata.families().any(|it| it.is_inside_document() || it == Family::Patch);
    let leftover =
        Leftover { keyspace, key, has_marks, has_spent, has_accounts, has_contents, place };
    (has_marks || has_spent || has_accounts || has_contents).then_some(leftover)
}
