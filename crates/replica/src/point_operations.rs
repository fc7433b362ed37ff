//! Fast reads and writes of plain keys: those with only a string, only fields or only members.
//!
//! A plain string has no metadata row, and the metadata of a plain collection lists one family.
//! Other keys need a [`crate::Reader`] and a draft, which would give the same result for a plain
//! key. Every function here returns `None` for a key that is not plain.

use causality::{Dot, Millis};
use cells::types::{History, Item, counter, deadline, logins};
use cells::{Body, CellAddress, Family, Insert, KeyAddress, Op, Version};
use storage::{Opening, Row, Store};

use crate::error::ReplicaError;
use crate::format::layout::{METADATA_COLUMN, REGISTER, put_group};
use crate::format::{decode_cell, only_version};
use crate::index::key_metadata::KeyMetadata;
use crate::open_key::Buffers;
use crate::replica::Replica;
use crate::tracking::uses::UseRules;
use crate::write::mint::{Minted, Unminted};

/// The result of [`Replica::overwrite`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overwritten {
    /// The new dot; `None` if the member was not rewritten, see [`cells::types::set::ensure`].
    pub dot: Option<Dot>,
    /// There was no previous value.
    pub is_new: bool,
    /// There was no such key.
    pub is_created: bool,
}

/// What a plain key has of an item.
#[derive(Clone, Copy)]
enum Found<'a> {
    NoKey,
    NoItem,
    Row(&'a [u8]),
}

impl Replica {
    /// Calls `see` with the value of a plain key at `now`, if it has one, and with whether the key
    /// exists. With `uses`, that counts as a use of the key.
    ///
    /// # Errors
    /// The store failed.
    pub fn point_read<T>(
        &mut self,
        store: &mut dyn Store,
        (key, item): (KeyAddress<'_>, Item<'_>),
        (now, uses): (Millis, Option<UseRules>),
        see: impl FnOnce(Option<&[u8]>, bool) -> T,
    ) -> Result<Option<T>, ReplicaError> {
        let mut has_key = true;
        let hash = put_group(key, &mut self.scratch.group);
        let start = Row { shard: self.rows, group: &self.scratch.group, column: &[] };
        let seen = with_row(store, start, item, &mut self.scratch.index, |found| {
            let Found::Row(row) = found else {
                has_key = matches!(found, Found::NoItem);
                return Some(see(None, has_key));
            };
            let shown = match only_version(row) {
                Some(only) => Some(only).filter(|only| !only.is_expired(now))?,
                None => value_with_setting(row, item, now)?,
            };
            Some(see(Some(item.value_of(&shown)?), true))
        })?;
        if let (Some(rules), Some(Some(_)), true) = (uses, &seen, has_key) {
            self.uses.note(hash, now, rules);
        }
        Ok(seen.flatten())
    }

    /// Writes a value without expiry to a plain key; also `None` if the old value had an expiry,
    /// logins or siblings. `on_minted` is called with the operation, if there is one.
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
        self.with_key(store, key, |this, store, open| {
            let Buffers { key: opened, before, column, payload } = open;
            before.clear();
            let start = Row { shard: this.rows, group: &opened.group, column: &[] };
            let mut is_created = false;
            let copy = |found: Found<'_>| {
                is_created = matches!(found, Found::NoKey);
                if let Found::Row(row) = found {
                    before.extend_from_slice(row);
                }
            };
            let Some(()) = with_row(store, start, item, column, copy)? else { return Ok(None) };
            let old = only_version(before).filter(is_plain).map(|only| only.dot);
            if old.is_none() && !before.is_empty() {
                return Ok(None);
            }
            // A new collection needs a setting if it may have a namesake.
            if history.has_namesakes() && item != Item::String && old.is_none() {
                this.load_key(store, opened)?;
                if opened.metadata.is_empty() {
                    return Ok(None);
                }
            }
            if history == History::Own && matches!(item, Item::Member(_)) && old.is_some() {
                return Ok(Some(Overwritten { dot: None, is_new: false, is_created }));
            }
            item.put_column(column);
            item.put_payload(value, payload);
            let dot = this.mint_point(store, now, (key, open), old, on_minted)?;
            Ok(Some(Overwritten { dot: Some(dot), is_new: old.is_none(), is_created }))
        })
    }

    /// Mints the column and the payload in the buffers, in place of the version `old`.
    #[inline]
    fn mint_point(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        (key, open): (KeyAddress<'_>, &mut Buffers),
        old: Option<Dot>,
        on_minted: impl FnOnce(&Op<'_>),
    ) -> Result<Dot, ReplicaError> {
        let removed = old.as_slice();
        let insert = Insert { payload: &open.payload, expiry: None };
        let cell = CellAddress { key, column: &open.column };
        let new = Unminted { cell, removed, body: Body::Insert(insert), before: &open.before };
        let Minted { dot, time, totals } = self.mint_over(store, now, &mut open.key, new)?;
        on_minted(&Op { dot, time, cell, removed, totals: &totals, body: Body::Insert(insert) });
        Ok(dot)
    }

    /// Increments a string that does not exist, or that was never set, does not expire and that
    /// only this writer has incremented. Returns the operation's dot and the new value.
    ///
    /// # Errors
    /// Nothing was minted; see [`ReplicaError`].
    pub fn add(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        key: KeyAddress<'_>,
        (by, writer): (i64, Option<counter::SharedWriter>),
        on_minted: &mut dyn FnMut(&Op<'_>),
    ) -> Result<Option<(Dot, i64)>, ReplicaError> {
        self.check_serving()?;
        self.with_key(store, key, |this, store, open| {
            let row = match store.opening(this.rows, &open.key.group) {
                Opening::Row { column: REGISTER, value, .. } => value,
                Opening::Empty => &[],
                _ => return Ok(None),
            };
            let only = only_version(row).filter(|only| only.expiry.is_none());
            let payload = &mut open.payload;
            let sum = match only {
                Some(only) => counter::grow(only.payload, this.me, writer, by, payload),
                None if row.is_empty() => {
                    counter::begin(this.next_dot(), writer, by, payload).map(|()| by)
                }
                None => None,
            };
            let Some(sum) = sum else { return Ok(None) };
            let old = only.map(|only| only.dot);
            open.before.clear();
            open.before.extend_from_slice(row);
            Item::String.put_column(&mut open.column);
            Ok(Some((this.mint_point(store, now, (key, open), old, on_minted)?, sum)))
        })
    }
}

#[inline]
fn is_plain(Version { expiry, payload, .. }: &Version<'_>) -> bool {
    expiry.is_none() && !deadline::is_setting(payload) && !logins::has_logins(payload)
}

/// Calls `see` with the row of an item in the group of `start`, if it has one.
#[inline]
fn with_row<T>(
    store: &mut dyn Store,
    start: Row<'_>,
    item: Item<'_>,
    column: &mut Vec<u8>,
    see: impl FnOnce(Found<'_>) -> T,
) -> Result<Option<T>, ReplicaError> {
    let row = |column| Row { column, ..start };
    let is_only = |metadata: &[u8]| {
        KeyMetadata::only(metadata).is_some_and(|(kind, _)| kind == item.family() as u8)
    };
    let is_plain = match (item, store.opening(start.shard, start.group)) {
        (_, Opening::Empty) => return Ok(Some(see(Found::NoKey))),
        (Item::String, Opening::Row { column: first, value, .. }) => {
            return Ok((first == REGISTER).then(|| see(Found::Row(value))));
        }
        (Item::String, Opening::Unknown) => store.get(row(METADATA_COLUMN))?.is_none(),
        (_, Opening::Row { column: METADATA_COLUMN, value: metadata, next_family })
            if next_family.is_none_or(|family| family > REGISTER[0]) =>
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
    item.put_column(column);
    let absent = if item == Item::String { Found::NoKey } else { Found::NoItem };
    Ok(Some(see(store.get(Row { column, ..start })?.map_or(absent, Found::Row))))
}

/// The value of a string that has a setting beside it, as after `EXPIRE`, unless it has expired.
#[inline(never)]
fn value_with_setting<'a>(row: &'a [u8], item: Item<'_>, now: Millis) -> Option<Version<'a>> {
    let cell = decode_cell(row).ok().filter(|_| item == Item::String)?;
    let mut others = cell.live.iter().filter(|version| !deadline::is_setting(version.payload));
    let value = others.next().filter(|_| others.next().is_none())?;
    (deadline::of_cell(Family::Register, &cell)?.at > now).then_some(*value)
}
