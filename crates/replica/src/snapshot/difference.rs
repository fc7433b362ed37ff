//! Sending only those rows of a page that its receiver does not have.
//!
//! Both sides cut their rows into *runs*. Where a run ends depends only on its last row, so a
//! change disturbs no other part of the page. The source sends the hashes of its runs, and the
//! receiver asks for the page without those that it finds among its own rows.
//!
//! ```text
//! hashes   first row | last row | 8 B for each run; nothing if the page is empty
//! row      group (length, bytes) | column (length, bytes)
//! omitted  a bit for each run, the lowest first
//! ```
//!
//! Invariant: the receiver puts together the very page that the source has read. So nothing depends
//! on which state its own rows are in, and the sums of the snapshot check them like any others.

use codec::{DecodeError, Reader, put_slice};
use sorted::VecMap;
use storage::{Row, RowKey, ScanControl, Store};
use wire::shard::SnapshotId;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::source::Page;
use crate::error::ReplicaError;
use crate::format::layout::successor;
use crate::format::page::{PageReader, PageWriter};
use crate::replica::Replica;

/// The average bytes of a run of short rows. A hash then takes 1.6 % of them.
const RUN_SIZE: u64 = 512;

/// What the receiver has of a page.
#[derive(Debug, Default)]
pub struct KnownRows {
    /// For [`Page::omit`].
    pub omitted: Box<[u8]>,
    rows: Vec<u8>,
}

/// The rows of a page, one at a time.
struct Cursor<'a> {
    reader: PageReader,
    rest: Reader<'a>,
    /// `None` after the last row.
    value: Option<&'a [u8]>,
}

struct Run {
    hash: u64,
    row_count: usize,
}

impl Page {
    /// Describes a page that was read here, for [`Replica::find_known`].
    #[must_use]
    pub fn hashes(&self, session: SnapshotId) -> Box<[u8]> {
        let mut out = Vec::new();
        if let Ok(mut cursor) = Cursor::of(&self.rows)
            && cursor.value.is_some()
        {
            put_row_key(&mut out, cursor.reader.last());
            let runs = cursor.runs(session);
            put_row_key(&mut out, cursor.reader.last());
            out.extend(runs.iter().flat_map(|run| run.hash.to_le_bytes()));
        }
        out.into()
    }

    /// Leaves out of a page that was read here what its receiver has.
    pub fn omit(&mut self, session: SnapshotId, omitted: &[u8]) {
        if omitted.iter().any(|bits| *bits != 0) {
            let is_sent =
                |at: usize, _| omitted.get(at / 8).is_none_or(|it| it >> (at % 8) & 1 == 0);
            self.rows = select(&self.rows, session, is_sent).into();
        }
    }

    /// Puts the omitted rows back.
    ///
    /// # Errors
    /// The page is malformed.
    pub fn complete(&mut self, known: &KnownRows) -> Result<(), ReplicaError> {
        if !known.rows.is_empty() {
            let merged = merge(&self.rows, &known.rows);
            self.rows = merged.map_err(|_| ReplicaError::Unexpected("page"))?.into();
        }
        Ok(())
    }
}

impl Replica {
    /// Looks for the runs of a page among about `size` bytes of this replica's rows. Rows that
    /// cannot be read are just not found.
    ///
    /// # Errors
    /// The hashes are malformed.
    pub fn find_known(
        &self,
        store: &mut dyn Store,
        session: SnapshotId,
        hashes: &[u8],
        size: usize,
    ) -> Result<KnownRows, ReplicaError> {
        if hashes.is_empty() {
            return Ok(KnownRows::default());
        }
        let reader = &mut Reader::new(hashes);
        let first = read_row_key(reader, self.rows);
        let last = read_row_key(reader, self.rows);
        let (Ok(first), Ok(last), (hashes, [])) = (first, last, reader.rest().as_chunks()) else {
            return Err(ReplicaError::Unexpected("hashes of a page"));
        };
        let places = VecMap::from_iter(hashes.iter().copied().map(u64::from_le_bytes).zip(0..));
        let mut omitted = vec![0; hashes.len().div_ceil(8)];
        let rows = select(&read_rows(store, first, last, size), session, |_, hash| {
            places.get(&hash).inspect(|&&at: &&usize| omitted[at / 8] |= 1 << (at % 8)).is_some()
        });
        Ok(KnownRows { omitted: omitted.into(), rows })
    }
}

impl<'a> Cursor<'a> {
    fn of(rows: &'a [u8]) -> Result<Self, DecodeError> {
        let mut cursor =
            Self { reader: PageReader::default(), rest: Reader::new(rows), value: None };
        cursor.advance().map(|()| cursor)
    }

    fn advance(&mut self) -> Result<(), DecodeError> {
        self.value = None;
        if !self.rest.is_empty() {
            self.value = Some(self.reader.next(&mut self.rest)?.1);
        }
        Ok(())
    }

    fn copy_to(&self, page: &mut PageWriter) {
        let (group, column) = self.reader.last();
        self.value.inspect(|value| page.add(Row { shard: 0, group, column }, value));
    }

    /// The hashes depend on the session, so that a collision is not repeated by the next attempt.
    fn runs(&mut self, SnapshotId(seed): SnapshotId) -> Vec<Run> {
        let mut runs = Vec::new();
        let mut run = Run { hash: 0, row_count: 0 };
        while let Some(value) = self.value {
            let (group, column) = self.reader.last();
            let parts = [group, column, value];
            let hash = parts.iter().fold(seed, |hash, part| xxh3_64_with_seed(part, hash));
            let is_end = hash % RUN_SIZE < (column.len() + value.len()) as u64;
            run = Run { hash: run.hash.wrapping_add(hash), row_count: run.row_count + 1 };
            _ = self.advance();
            if is_end || self.value.is_none() {
                runs.push(std::mem::replace(&mut run, Run { hash: 0, row_count: 0 }));
            }
        }
        runs
    }
}

/// Keeps the runs that are wanted, by their index and their hash. A row out of order, as only
/// damage makes one, ends the rows.
fn select(
    rows: &[u8],
    session: SnapshotId,
    mut is_wanted: impl FnMut(usize, u64) -> bool,
) -> Vec<u8> {
    let (Ok(mut ahead), Ok(mut cursor)) = (Cursor::of(rows), Cursor::of(rows)) else {
        return Vec::new();
    };
    let mut page = PageWriter::default();
    for (index, run) in ahead.runs(session).into_iter().enumerate() {
        let is_kept = is_wanted(index, run.hash);
        for _ in 0..run.row_count {
            if is_kept {
                cursor.copy_to(&mut page);
            }
            _ = cursor.advance();
        }
    }
    page.bytes
}

fn merge(one: &[u8], other: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let mut cursors = [Cursor::of(one)?, Cursor::of(other)?];
    let mut page = PageWriter::default();
    page.bytes.reserve(one.len() + other.len());
    loop {
        let unended = cursors.iter_mut().filter(|cursor| cursor.value.is_some());
        let Some(next) = unended.min_by(|a, b| a.reader.last().cmp(b.reader.last())) else {
            return Ok(page.bytes);
        };
        next.copy_to(&mut page);
        next.advance()?;
    }
}

/// Encodes the rows from one to another, both included, or about `size` bytes of them.
fn read_rows(store: &mut dyn Store, first: Row<'_>, last: Row<'_>, mut size: usize) -> Vec<u8> {
    let mut page = PageWriter::default();
    let mut add = |row: Row<'_>, value: &[u8]| {
        if size == 0 || (row.group, row.column) > (last.group, last.column) {
            return ScanControl::Stop;
        }
        size = size.saturating_sub(row.group.len() + row.column.len() + value.len());
        page.add(row, value);
        ScanControl::Continue
    };
    _ = store.scan_group(first, &mut |column, value| add(Row { column, ..first }, value));
    if first.group < last.group {
        _ = store.scan_shard(first.shard, &successor(first.group), &mut add);
    }
    page.bytes
}

fn put_row_key(out: &mut Vec<u8>, (group, column): &RowKey) {
    put_slice(out, group);
    put_slice(out, column);
}

fn read_row_key<'a>(reader: &mut Reader<'a>, shard: u16) -> Result<Row<'a>, DecodeError> {
    let group = reader.slice("group", usize::MAX)?;
    Ok(Row { shard, group, column: reader.slice("column", usize::MAX)? })
}
