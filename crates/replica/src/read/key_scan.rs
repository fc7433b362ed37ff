//! Scans the keys of a keyspace, each once however many rows it has, and finds those with hidden
//! rows.

use causality::Millis;
use cells::{Family, KeyAddress, Keyspace};
use storage::{Row, ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::layout::{
    Index, METADATA_COLUMN, first_group, put_group, read_key_expiry_column, scan_keys, successor,
};
use crate::index::key_metadata::KeyMetadata;
use crate::replica::Replica;

/// After this many rows of one key, a scan seeks to the next key.
const ROWS_MAX: u32 = 16;

/// A key with metadata that may need cleanup: an expiry record, stream marks or counter floors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leftover {
    /// The keyspace.
    pub keyspace: Keyspace,
    /// The key.
    pub key: Vec<u8>,
    /// It has an expiry record.
    pub has_expiry: bool,
    /// It has marks of a stream.
    pub has_marks: bool,
    /// It has floors of counters.
    pub has_floors: bool,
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
    /// Where to resume; `None` at the end.
    pub next: Option<Vec<u8>>,
}

impl Replica {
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
        let mut from = Some(from.unwrap_or(&first).to_vec());
        let (mut found, mut failed) = (Leftovers::default(), Ok(()));
        let (mut last, mut rows): (Vec<u8>, u32) = (Vec::new(), 0);
        while let Some(start) = from.take() {
            scan_keys(store, self.shard, &start, &mut |row, (key, _), value| {
                if row.group == last {
                    rows += 1;
                    if rows < ROWS_MAX {
                        return ScanControl::Continue;
                    }
                    from = Some(successor(&last));
                    return ScanControl::Stop;
                }
                if found.passed == count_max {
                    found.next = Some(row.group.to_vec());
                    return ScanControl::Stop;
                }
                (found.passed, rows) = (found.passed + 1, 0);
                last.clear();
                last.extend_from_slice(row.group);
                // Only a plain string has no metadata row, and it has no leftovers.
                if row.column == METADATA_COLUMN {
                    match KeyMetadata::decode(value) {
                        Ok(metadata) => found.keys.extend(leftover(row.group, key, &metadata)),
                        Err(source) => failed = Err(self.damaged("head", source)),
                    }
                }
                ScanControl::Continue
            })?;
        }
        failed.map(|()| found)
    }

    /// Returns keys with expired data, in order of expiry, up to a given time; and where to resume
    /// if there may be more.
    ///
    /// # Errors
    /// The store failed, or an index or key metadata is malformed.
    pub fn find_expired(
        &self,
        store: &mut dyn Store,
        (from, until): (&[u8], Millis),
        count_max: usize,
    ) -> Result<(Vec<Leftover>, Option<Vec<u8>>), ReplicaError> {
        let (mut columns, mut next) = (Vec::new(), None);
        let at = Row { shard: self.shard, group: Index::KeyExpiry.group(), column: from };
        store.scan_group(at, &mut |column, _| {
            if columns.len() == count_max {
                next = Some(column.to_vec());
                return ScanControl::Stop;
            }
            if read_key_expiry_column(column).is_ok_and(|(end, _)| end > until) {
                return ScanControl::Stop;
            }
            columns.push(column.to_vec());
            ScanControl::Continue
        })?;
        let mut found = Vec::with_capacity(columns.len());
        for column in &columns {
            let read = read_key_expiry_column(column);
            let (_, key) = read.map_err(|source| self.damaged("index of ends", source))?;
            let mut group = Vec::new();
            put_group(key, &mut group);
            let metadata =
                store.get(Row { shard: self.shard, group: &group, column: METADATA_COLUMN })?;
            let Some(metadata) = metadata.map(KeyMetadata::decode) else { continue };
            let metadata = metadata.map_err(|source| self.damaged("head", source))?;
            found.extend(leftover(&group, key, &metadata));
        }
        Ok((found, next))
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
        let mut from = Some(first_group(keyspace, from_hash));
        let mut last: Vec<u8> = Vec::new();
        while let Some(start) = from.take() {
            let mut rows = 0;
            scan_keys(store, self.shard, &start, &mut |row, (key, hash), _| {
                if key.keyspace != keyspace {
                    return ScanControl::Stop;
                }
                if row.group != last {
                    rows = 0;
                    last.clear();
                    last.extend_from_slice(row.group);
                    return visit(key.key, hash);
                }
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

    /// Returns whether any key of a keyspace has rows.
    ///
    /// # Errors
    /// The store failed.
    pub fn has_keyspace(
        &self,
        store: &mut dyn Store,
        keyspace: Keyspace,
    ) -> Result<bool, ReplicaError> {
        let mut has_any = false;
        self.visit_keys(store, keyspace, 0, &mut |_, _| {
            has_any = true;
            ScanControl::Stop
        })?;
        Ok(has_any)
    }
}

fn leftover(place: &[u8], key: KeyAddress<'_>, metadata: &KeyMetadata) -> Option<Leftover> {
    let has_floors = metadata.families().any(Family::is_floor);
    let has_expiry = metadata.count(Family::KeyExpiry) > 0;
    let (keyspace, key, place) = (key.keyspace, key.key.to_vec(), place.to_vec());
    let has_marks = metadata.count(Family::StreamMark) > 0;
    let leftover = Leftover { keyspace, key, has_expiry, has_marks, has_floors, place };
    (has_expiry || has_marks || has_floors).then_some(leftover)
}
