//! The map: fields that are registers, counters, or both; writing wins over a concurrent removal.
//!
//! A field's subkey is its length-prefixed name. It expires like a small key: see [`deadline`].

use causality::{Dot, HybridTime, Millis};
use codec::{Reader, put_slice, varint_len};

use super::counter::Tally;
use super::number::{self, ValueAddress};
use super::{Draft, Elements, TypeError, deadline, register};
use crate::{Family, ReadCells, ReadControl};

/// Room for this many fields is made before a map is read.
const FIELDS_COUNT_USUAL: usize = 16;

/// A field with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// Its name.
    pub name: Vec<u8>,
    /// Its value.
    pub value: Vec<u8>,
    /// Its last write; `None` if it has only increments.
    pub written: Option<(HybridTime, Dot)>,
}

/// Returns a field's value.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn get(cells: &mut impl ReadCells, field: &[u8]) -> Result<Option<Vec<u8>>, TypeError> {
    address(&name_subkey(field)).show(cells)
}

/// Writes a field; returns whether it was new. Each field may occur only once per draft.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn set(
    cells: &mut impl ReadCells,
    field: &[u8],
    value: &[u8],
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    write(cells, field, value, None, draft)
}

/// Writes a field with an expiry, or removes the field if the expiry is in the past.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn set_until(
    cells: &mut impl ReadCells,
    field: &[u8],
    value: &[u8],
    expiry: Option<Millis>,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    if expiry.is_some_and(|at| at <= cells.now()) {
        return remove(cells, field, draft).map(|_| ());
    }
    write(cells, field, value, expiry, draft).map(drop)
}

/// Writes a field, and keeps its TTL and birth.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn set_keeping_ttl(
    cells: &mut impl ReadCells,
    field: &[u8],
    value: &[u8],
    draft: &mut Draft,
) -> Result<(), TypeError> {
    let subkey = name_subkey(field);
    delete_expired(cells, &subkey, draft)?;
    let old = address(&subkey).read(cells)?;
    address(&subkey).replace(&old, value, draft);
    Ok(())
}

fn write(
    cells: &mut impl ReadCells,
    field: &[u8],
    value: &[u8],
    expiry: Option<Millis>,
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    let mut column = Vec::with_capacity(1 + varint_len(field.len() as u64) + field.len());
    column.push(Family::MapField as u8);
    put_slice(&mut column, field);
    delete_expired(cells, &column[1..], draft)?;
    let removed = draft.superseded(cells, &column)?;
    let is_new = removed.is_empty();
    let mut payload = register::write_payload(value);
    deadline::stamp_field(&mut payload, expiry);
    draft.write(column, removed, payload, None);
    Ok(is_new)
}

/// Deletes what is stored of a field that has expired, so that a renewal cannot bring it back.
fn delete_expired(
    cells: &mut impl ReadCells,
    subkey: &[u8],
    draft: &mut Draft,
) -> Result<(), TypeError> {
    if cells.expiry_hints().hides
        && !draft.is_deleted()
        && cells.read_in(Family::MapField, subkey, |cell| cell.live.is_empty())?
    {
        cells.stored(|stored| draft.delete(stored, address(subkey).column()))?;
    }
    Ok(())
}

/// Sets or removes a field's expiry. Of two concurrent ones the later wins, and a concurrent write
/// keeps its own.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn expire(
    cells: &mut impl ReadCells,
    field: &[u8],
    expiry: Option<Millis>,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    if self::expiry(cells, field)?.is_none() {
        return Ok(());
    }
    if expiry.is_some_and(|at| at <= cells.now()) {
        return remove(cells, field, draft).map(drop);
    }
    let column = address(&name_subkey(field)).column();
    let at = expiry.unwrap_or(deadline::NEVER);
    draft.push(deadline::field_setting(cells, &column, at, draft.history())?);
    Ok(())
}

/// Returns the expiry of a field, if there is such a field.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn expiry(
    cells: &mut impl ReadCells,
    field: &[u8],
) -> Result<Option<Option<Millis>>, TypeError> {
    cells.read_in(Family::MapField, &name_subkey(field), |cell| {
        deadline::of_cell(Family::MapField, cell).map(deadline::Deadline::finite)
    })
}

/// Returns whether any field has an expiry.
///
/// # Errors
/// Reading failed.
pub fn has_expiries(cells: &mut impl ReadCells) -> Result<bool, TypeError> {
    let mut found = false;
    cells.scan_prefix(&[Family::MapField as u8], |_, cell| {
        found = deadline::listed(Some(Family::MapField), cell).is_some();
        Ok(if found { ReadControl::Stop } else { ReadControl::Continue })
    })?;
    Ok(found)
}

/// Removes a field with its increments; returns whether it existed.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn remove(
    cells: &mut impl ReadCells,
    field: &[u8],
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    let subkey = name_subkey(field);
    delete_expired(cells, &subkey, draft)?;
    draft.delete(cells, address(&subkey).column())
}

/// Adds an integer to a field; returns the sum. An absent field counts as zero.
///
/// # Errors
/// `NotAnInteger`, `Overflow`; reading failed, or `Malformed` cells.
pub fn increment(
    cells: &mut impl ReadCells,
    field: &[u8],
    by: i64,
    draft: &mut Draft,
) -> Result<i64, TypeError> {
    let subkey = name_subkey(field);
    delete_expired(cells, &subkey, draft)?;
    let number = address(&subkey).read(cells)?;
    address(&subkey).add_integer(&number, by, draft)
}

/// Adds a decimal number to a field; returns the sum. An absent field counts as zero.
///
/// # Errors
/// `NotANumber`, `NotFinite`; reading failed, or `Malformed` cells.
pub fn increment_decimal(
    cells: &mut impl ReadCells,
    field: &[u8],
    by: &[u8],
    draft: &mut Draft,
) -> Result<Vec<u8>, TypeError> {
    let subkey = name_subkey(field);
    delete_expired(cells, &subkey, draft)?;
    let number = address(&subkey).read(cells)?;
    address(&subkey).add_decimal(&number, by, draft)
}

/// Returns every field, in the order of their subkeys.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn fields(cells: &mut impl ReadCells) -> Result<Vec<Field>, TypeError> {
    let mut fields = Vec::with_capacity(FIELDS_COUNT_USUAL);
    cells.scan_prefix(&[Family::MapField as u8], |subkey, cell| {
        let winner = register::winner(cell)?;
        let value = match (winner, cell.live.len()) {
            (Some(only), 1) => Some(only.value.to_vec()),
            _ => number::show(winner.map(|one| one.value), &Tally::of(cell)?),
        };
        if let Some(value) = value {
            let written = winner.map(|winner| (winner.time, winner.dot));
            fields.push(Field { name: name_of(subkey)?, value, written });
        }
        Ok(ReadControl::Continue)
    })?;
    Ok(fields)
}

/// Counts the fields.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn count(cells: &mut impl ReadCells) -> Result<u64, TypeError> {
    cells.count(Family::MapField)
}

/// Returns the names of up to `limit` fields after `after`, in the order of their subkeys.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn page(
    cells: &mut impl ReadCells,
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<Vec<u8>>, TypeError> {
    let after = after.map(name_subkey);
    let subkeys = Elements { cells, family: Family::MapField }.page(after.as_deref(), limit)?;
    subkeys.iter().map(|subkey| name_of(subkey)).collect()
}

/// Returns the name of the field with a subkey.
///
/// # Errors
/// A `Malformed` subkey.
#[inline]
pub fn name_of(subkey: &[u8]) -> Result<Vec<u8>, TypeError> {
    read_name(subkey).map(<[u8]>::to_vec).ok_or(TypeError::Malformed(Family::MapField))
}

/// Returns the field of a cell; `None` for other cells, and malformed ones.
#[must_use]
pub fn field_of(column: &[u8]) -> Option<&[u8]> {
    read_name(column.strip_prefix(&[Family::MapField as u8])?)
}

fn name_subkey(name: &[u8]) -> Vec<u8> {
    let mut subkey = Vec::with_capacity(name.len() + 2);
    put_slice(&mut subkey, name);
    subkey
}

#[inline]
fn read_name(subkey: &[u8]) -> Option<&[u8]> {
    let mut reader = Reader::new(subkey);
    reader.slice("name", subkey.len()).ok().filter(|_| reader.is_empty())
}

const fn address(subkey: &[u8]) -> ValueAddress<'_> {
    ValueAddress { family: Family::MapField, subkey }
}
