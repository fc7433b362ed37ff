//! Fast reads and writes of plain keys: those with only a string, only fields or only members.
//!
//! A plain string has no metadata row, and the metadata of a plain collection lists one family.
//! Other keys need a [`crate::Reader`] and a draft, which would give the same result for a plain
//! key. Every function here returns `None` for a key that is not plain.

use causality::{Dot, Millis};
use cells::types::{History, Item, counter, deadline, logins};
use cells::{Body, Cell, CellAddress, Family, Insert, KeyAddress, Op, Version};
use storage::{Row, Store};

use crate::error::ReplicaError;
use crate::format::layout::{METADATA_COLUMN, REGISTER, put_group};
use crate::format::{decode_cell, only_version};
use crate::index::key_metadata::KeyMetadata;
use crate::replica::Replica;
use crate::write::mint::Minted;

/// The result of [`Replica::overwrite`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overwritten {
    /// The new dot; `None` if the member was not rewritten, see [`cells::types::set::ensure`].
    pub dot: Option<Dot>,
    /// There was no previous value.
    pub is_new: bool,
}

/// Reusable buffers for the cell being written.
#[derive(Debug, Default)]
pub(crate) struct WriteBuffers {
    column: Vec<u8>,
    payload: Vec<u8>,
    before: Vec<u8>,
}

impl Replica {
    /// Calls `see` with the value of a plain key at `now`, if it has one.
    ///
    /// # Errors
    /// The store failed.
    pub fn point_read<T>(
        &mut self,
        store: &mut dyn Store,
        (key, item): (KeyAddress<'_>, Item<'_>),
        now: Millis,
        see: impl FnOnce(Option<&[u8]>) -> T,
    ) -> Result<Option<T>, ReplicaError> {
        let seen = self.with_row(store, key, item, |row| {
            let Some(row) = row else { return Some(see(None)) };
            let shown = match only_version(row) {
                Some(only) => Some(only).filter(|only| !only.is_expired(now))?,
                None => value_with_setting(row, item, now)?,
            };
            Some(see(Some(item.value_of(&shown)?)))
        })?;
        Ok(seen.flatten())
    }

    /// Writes a value without expiry to a plain key; also `None` if the old value had an expiry or
    /// logins.
    /// `on_minted` is called with the operation, if there is one.
    ///
    /// # Errors
    /// Nothing was minted; see [`ReplicaError`].
    pub fn overwrite(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        (key, item): (KeyAddress<'_>, Item<'_>),
        (value, history): (&[u8], History),
        on_minted: impl FnOnce(&Op<'_>),
    ) -> Result<Option<Overwritten>, ReplicaError> {
        self.check_serving()?;
        let mut written = std::mem::take(&mut self.scratch.written);
        written.before.clear();
        let looked = self.with_row(store, key, item, |row| {
            written.before.extend_from_slice(row.unwrap_or_default());
        });
        let done = looked.and_then(|looked| {
            // A new collection needs a setting if it may have a namesake.
            let may_be_new =
                history == History::Remote && item != Item::String && written.before.is_empty();
            if looked.is_none()
                || may_be_new && self.read_metadata(store, &self.scratch.group)?.is_empty()
            {
                return Ok(None);
            }
            item.put_column(&mut written.column);
            item.put_payload(value, &mut written.payload);
            let may_stay = history == History::Own && matches!(item, Item::Member(_));
            self.overwrite_cell(store, now, (key, may_stay), &written, on_minted)
        });
        self.scratch.written = written;
        done
    }

    fn overwrite_cell(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        (key, may_stay): (KeyAddress<'_>, bool),
        WriteBuffers { column, payload, before }: &WriteBuffers,
        on_minted: impl FnOnce(&Op<'_>),
    ) -> Result<Option<Overwritten>, ReplicaError> {
        let removed;
        let before = match before.as_slice() {
            [] => Cell::default(),
            row => self.decode_row(row)?,
        };
        let is_plain = |Version { expiry, payload, .. }: &Version<'_>| {
            expiry.is_none() && !deadline::is_setting(payload) && !logins::has_logins(payload)
        };
        if before.live.iter().any(|version| !is_plain(version)) {
            return Ok(None);
        }
        if may_stay && !before.live.is_empty() {
            return Ok(Some(Overwritten { dot: None, is_new: false }));
        }
        removed = before.dots();
        let body = Body::Insert(Insert { payload, expiry: None });
        let cell = CellAddress { key, column };
        let Minted { dot, time, totals } =
            self.mint_over(store, now, cell, (&removed, body.clone()), &before)?;
        on_minted(&Op { dot, time, cell, removed: &removed, totals: &totals, body });
        Ok(Some(Overwritten { dot: Some(dot), is_new: removed.is_empty() }))
    }

    /// Increments a string that does not exist, or that was never set, does not expire and that
    /// only this actor has incremented. Returns the operation's dot and the new value.
    ///
    /// # Errors
    /// Nothing was minted; see [`ReplicaError`].
    pub fn add(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        key: KeyAddress<'_>,
        by: i64,
        on_minted: &mut dyn FnMut(&Op<'_>),
    ) -> Result<Option<(Dot, i64)>, ReplicaError> {
        self.check_serving()?;
        put_group(key, &mut self.scratch.group);
        let row = match store.opening(self.rows, &self.scratch.group) {
            Some([Some((REGISTER, row)), _]) => row,
            Some([None, _]) => &[],
            _ => return Ok(None),
        };
        let mut written = std::mem::take(&mut self.scratch.written);
        written.before.clear();
        written.before.extend_from_slice(row);
        let done = self.add_to_entry(store, now, (key, by), &mut written, on_minted);
        self.scratch.written = written;
        done
    }

    fn add_to_entry(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        (key, by): (KeyAddress<'_>, i64),
        WriteBuffers { payload, before, .. }: &mut WriteBuffers,
        on_minted: &mut dyn FnMut(&Op<'_>),
    ) -> Result<Option<(Dot, i64)>, ReplicaError> {
        let only = only_version(before).filter(|only| only.expiry.is_none());
        let sum = match only {
            Some(only) => counter::grow(only.payload, self.me, by, payload),
            None if before.is_empty() => counter::begin(self.next_dot(), by, payload).map(|()| by),
            None => None,
        };
        let Some(sum) = sum else { return Ok(None) };
        let removed = only.map(|only| only.dot);
        let removed = removed.as_slice();
        let body = Body::Insert(Insert { payload, expiry: None });
        let cell = CellAddress { key, column: REGISTER };
        let before = only.map(Cell::from).unwrap_or_default();
        let Minted { dot, time, totals } =
            self.mint_over(store, now, cell, (removed, body.clone()), &before)?;
        on_minted(&Op { dot, time, cell, removed, totals: &totals, body });
        Ok(Some((dot, sum)))
    }

    /// Calls `see` with the cell's row, if there is one.
    fn with_row<T>(
        &mut self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        item: Item<'_>,
        see: impl FnOnce(Option<&[u8]>) -> T,
    ) -> Result<Option<T>, ReplicaError> {
        put_group(key, &mut self.scratch.group);
        let row = |column| Row { shard: self.rows, group: &self.scratch.group, column };
        let is_only = |metadata: &[u8]| {
            KeyMetadata::only(metadata).is_some_and(|(kind, _)| kind == item.family() as u8)
        };
        let is_plain = match (item, store.opening(self.rows, &self.scratch.group)) {
            (_, Some([None, _])) => return Ok(Some(see(None))),
            (Item::String, Some([Some((first, value)), _])) => {
                return Ok((first == REGISTER).then(|| see(Some(value))));
            }
            (Item::String, None) => store.get(row(METADATA_COLUMN))?.is_none(),
            (_, Some([Some((METADATA_COLUMN, metadata)), second]))
                if second.is_none_or(|(column, _)| column > REGISTER) =>
            {
                is_only(metadata)
            }
            _ => {
                store.get(row(METADATA_COLUMN))?.is_some_and(is_only)
                    && store.get(row(REGISTER))?.is_none()
            }
        };
        if !is_plain {
            return Ok(None);
        }
        let column = &mut self.scratch.index;
        item.put_column(column);
        let at = Row { shard: self.rows, group: &self.scratch.group, column };
        Ok(Some(see(store.get(at)?)))
    }
}

/// The value of a string that has a setting beside it, as after `EXPIRE`, unless it has expired.
#[inline(never)]
fn value_with_setting<'a>(row: &'a [u8], item: Item<'_>, now: Millis) -> Option<Version<'a>> {
    let cell = decode_cell(row).ok().filter(|_| item == Item::String)?;
    let mut others = cell.live.iter().filter(|version| !deadline::is_setting(version.payload));
    let value = others.next().filter(|_| others.next().is_none())?;
    (deadline::of_cell(Family::Register, &cell)?.at > now).then_some(*value)
}
