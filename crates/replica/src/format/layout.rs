//! The layout of a replica's rows in its store.
//!
//! A client key's group is `keyspace 4 B, key hash 8 B, key`, all sorting bytewise: a keyspace is
//! one range, and a range of key hashes (a leaf of the hash tree) is one range within it. Groups
//! too short for a key, and columns outside of [`is_cell_column`], hold derived rows, which are
//! neither replicated nor part of the digest.

use causality::{Dot, Millis};
use cells::{CellAddress, Family, KeyAddress, Keyspace};
use codec::{DecodeError, Reader};
use storage::{Row, ScanControl, Store, StoreError};

/// The column of a key's metadata row.
pub(crate) const METADATA_COLUMN: &[u8] = &[0];
/// The column of a string's register.
pub(crate) const REGISTER: &[u8] = &[Family::Register as u8];

/// Groups that index the whole shard. They are shorter than the group of any key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Index {
    /// The versions with a fixed expiry: column = expiry 8 B, dot 16 B, cell.
    Expiry,
    /// Cells with gone dots: column = cell.
    Gone,
    /// What expires in a keyspace, among whose keys it sorts: column = deadline 8 B, key, column.
    Deadlines(Keyspace),
    /// The same for large maps, each under the first end of a field and without a column.
    LargeMaps(Keyspace),
    /// The [conflicts](crate::index::conflicts) of a keyspace.
    Conflicts(Keyspace),
}

const LOCAL_KEYSPACE_SIZE: usize = 4;
const HASH_SIZE: usize = 8;

/// The bytes before the key in a group.
const GROUP_PREFIX_SIZE: usize = LOCAL_KEYSPACE_SIZE + HASH_SIZE;

impl Index {
    pub(crate) const fn group(self) -> [u8; LOCAL_KEYSPACE_SIZE + 1] {
        let (keyspace, number) = match self {
            Self::Expiry => (Keyspace::OWN, 1),
            Self::Gone => (Keyspace::OWN, 2),
            Self::Deadlines(keyspace) => (keyspace, 3),
            Self::LargeMaps(keyspace) => (keyspace, 4),
            Self::Conflicts(keyspace) => (keyspace, 5),
        };
        let [a, b, c, d] = keyspace.0.to_be_bytes();
        [a, b, c, d, number]
    }
}

/// Writes the group of a key into `out`, unless `out` already holds it; returns the key's hash.
pub(crate) fn put_group(key: KeyAddress<'_>, out: &mut Vec<u8>) -> u64 {
    if let Some((present, hash)) = split_group(out)
        && present == key
    {
        debug_assert_eq!(hash, key.hash(), "only groups of keys are put here");
        return hash;
    }
    let hash = key.hash();
    let mut prefix = [0; GROUP_PREFIX_SIZE];
    prefix[..LOCAL_KEYSPACE_SIZE].copy_from_slice(&key.keyspace.0.to_be_bytes());
    prefix[LOCAL_KEYSPACE_SIZE..].copy_from_slice(&hash.to_be_bytes());
    out.clear();
    out.reserve(GROUP_PREFIX_SIZE + key.key.len());
    out.extend_from_slice(&prefix);
    out.extend_from_slice(key.key);
    hash
}

/// Returns the group of a key.
pub(crate) fn group_of(key: KeyAddress<'_>) -> Vec<u8> {
    let mut group = Vec::new();
    put_group(key, &mut group);
    group
}

/// The first group of a keyspace whose key hash is at least `hash`.
pub(crate) fn first_group(keyspace: Keyspace, hash: u64) -> Vec<u8> {
    let mut group = keyspace.0.to_be_bytes().to_vec();
    group.extend_from_slice(&hash.to_be_bytes());
    group
}

/// Drops the keys of a keyspace with their deadlines, and not the indexes of the whole shard,
/// which sort among the keys of keyspace 0.
pub(crate) fn drop_keys(
    store: &mut dyn Store,
    shard: u16,
    keyspace: Keyspace,
) -> Result<(), StoreError> {
    let (mut from, end) = (first_group(keyspace, 0), first_group(Keyspace(keyspace.0 + 1), 0));
    for index in &[Index::Expiry, Index::Gone].map(Index::group) {
        if from[..] < index[..] {
            store.drop_groups(shard, &from, index)?;
            from = successor(index);
        }
    }
    store.drop_groups(shard, &from, &end)
}

/// The smallest byte string greater than `group`.
pub(crate) fn successor(group: &[u8]) -> Vec<u8> {
    [group, &[0]].concat()
}

/// A row visitor; it gets the row's address, its key with the key's hash, and its bytes.
pub(crate) type VisitRow<'v> = dyn FnMut(Row<'_>, (KeyAddress<'_>, u64), &[u8]) -> ScanControl + 'v;

/// Scans the rows of all keys from a group on. Index groups sort among them and are skipped
/// with one seek each.
pub(crate) fn scan_keys(
    store: &mut dyn Store,
    shard: u16,
    from: &[u8],
    visit: &mut VisitRow<'_>,
) -> Result<(), StoreError> {
    let mut from = Some(from.to_vec());
    while let Some(start) = from.take() {
        store.scan_shard(shard, &start, &mut |row, bytes| match split_group(row.group) {
            Some(key) => visit(row, key, bytes),
            None => {
                from = Some(successor(row.group));
                ScanControl::Stop
            }
        })?;
    }
    Ok(())
}

/// Scans the cells from a row on (inclusive).
pub(crate) fn scan_cells(
    store: &mut dyn Store,
    from: Row<'_>,
    visit: &mut VisitRow<'_>,
) -> Result<(), StoreError> {
    let mut control = ScanControl::Continue;
    let mut visit_cell = |row: Row<'_>, key: (KeyAddress<'_>, u64), bytes: &[u8]| {
        if is_cell_column(row.column) { visit(row, key, bytes) } else { ScanControl::Continue }
    };
    if let Some(key) = split_group(from.group) {
        store.scan_group(from, &mut |column, bytes| {
            control = visit_cell(Row { column, ..from }, key, bytes);
            control
        })?;
    }
    match control {
        ScanControl::Continue => {
            scan_keys(store, from.shard, &successor(from.group), &mut visit_cell)
        }
        ScanControl::Stop => Ok(()),
    }
}

/// Splits a group into key and key hash; `None` for derived groups.
pub(crate) fn split_group(group: &[u8]) -> Option<(KeyAddress<'_>, u64)> {
    let (keyspace, rest) = group.split_first_chunk::<LOCAL_KEYSPACE_SIZE>()?;
    let (hash, key) = rest.split_first_chunk::<HASH_SIZE>()?;
    let key = KeyAddress { keyspace: Keyspace(u32::from_be_bytes(*keyspace)), key };
    Some((key, u64::from_be_bytes(*hash)))
}

/// Returns whether a column of a client key holds a replicated cell.
pub(crate) fn is_cell_column(column: &[u8]) -> bool {
    column.first().is_some_and(|family| (1..0xf0).contains(family))
}

/// Writes a column of the gone index.
pub(crate) fn put_gone_column(cell: CellAddress<'_>, out: &mut Vec<u8>) {
    out.clear();
    put_index_cell(cell, out);
}

/// Writes a column of the expiry index: one per version, since versions of one cell may expire
/// together.
pub(crate) fn put_expiry_column(
    expiry: Millis,
    dot: Dot,
    cell: CellAddress<'_>,
    out: &mut Vec<u8>,
) {
    out.clear();
    out.extend_from_slice(&expiry.0.to_be_bytes());
    out.extend_from_slice(&dot.actor.bits().to_be_bytes());
    out.extend_from_slice(&dot.counter.to_be_bytes());
    put_index_cell(cell, out);
}

/// Writes a column of the index of deadlines.
pub(crate) fn put_deadline_column(at: Millis, cell: CellAddress<'_>, out: &mut Vec<u8>) {
    out.clear();
    out.extend_from_slice(&at.0.to_be_bytes());
    codec::put_slice(out, cell.key.key);
    out.extend_from_slice(cell.column);
}

/// Reads a column of a keyspace's index of deadlines.
pub(crate) fn read_deadline_column(
    keyspace: Keyspace,
    column: &[u8],
) -> Result<(Millis, CellAddress<'_>), DecodeError> {
    let mut reader = Reader::new(column);
    let at = Millis(u64::from_be_bytes(reader.array()?));
    let key = reader.slice("key", usize::MAX)?;
    Ok((at, CellAddress::new(keyspace, key, reader.rest())))
}

fn put_index_cell(cell: CellAddress<'_>, out: &mut Vec<u8>) {
    out.extend_from_slice(&cell.key.keyspace.0.to_be_bytes());
    codec::put_slice(out, cell.key.key);
    out.extend_from_slice(cell.column);
}

/// Reads a column of the expiry index.
pub(crate) fn read_expiry_column(column: &[u8]) -> Result<(Millis, CellAddress<'_>), DecodeError> {
    let mut reader = Reader::new(column);
    let expiry = Millis(u64::from_be_bytes(reader.array()?));
    reader.take(16)?;
    Ok((expiry, read_index_cell(reader.rest())?))
}

/// Reads a column of the gone index, or the cell part of another index's column.
pub(crate) fn read_index_cell(column: &[u8]) -> Result<CellAddress<'_>, DecodeError> {
    let mut reader = Reader::new(column);
    let keyspace = u32::from_be_bytes(reader.array()?);
    let key = reader.slice("key", usize::MAX)?;
    Ok(CellAddress::new(Keyspace(keyspace), key, reader.rest()))
}
