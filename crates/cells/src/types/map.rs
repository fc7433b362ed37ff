//! The map: fields that are registers, counters, or both; writing wins over a concurrent removal.
//!
//! A field's subkey is its length-prefixed name. A field that was only ever incremented has no
//! register; it exists as long as one of its increments has not been reset.

use causality::{Dot, HybridTime, Millis};

use super::counter::{self, Part, name_subkey};
use super::number::{self, Number, ValueAddress};
use super::{Draft, Elements, TypeError, register};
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
    address(&name_subkey(field)).write(cells, value, draft)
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
    let subkey = name_subkey(field);
    let number = Number { expiry, ..address(&subkey).read(cells)? };
    address(&subkey).replace(&number, value, draft);
    Ok(())
}

/// Sets or removes a field's expiry. Of two concurrent ones the later wins, and a concurrent write
/// wins over both. Increments become a part of the value, so that they expire with it.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn expire(
    cells: &mut impl ReadCells,
    field: &[u8],
    expiry: Option<Millis>,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    let subkey = name_subkey(field);
    let number = address(&subkey).read(cells)?;
    let Some(value) = number.show() else { return Ok(()) };
    if number.tally.total().is_some() || expiry.is_some_and(|at| at <= cells.now()) {
        return set_until(cells, field, &value, expiry, draft);
    }
    register::touch(cells, &address(&subkey).column(), expiry, draft)
}

/// Returns the expiry of a field, if there is such a field.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn expiry(
    cells: &mut impl ReadCells,
    field: &[u8],
) -> Result<Option<Option<Millis>>, TypeError> {
    let Number { written, expiry, tally, .. } = address(&name_subkey(field)).read(cells)?;
    Ok((written.is_some() || tally.total().is_some()).then_some(expiry))
}

/// Returns whether any field has an expiry.
///
/// # Errors
/// Reading failed.
pub fn has_expiries(cells: &mut impl ReadCells) -> Result<bool, TypeError> {
    let mut found = false;
    cells.scan_prefix(&[Family::MapField as u8], |_, cell| {
        found = cell.has_expiry();
        Ok(if found { ReadControl::Stop } else { ReadControl::Continue })
    })?;
    Ok(found)
}

/// Removes a field and resets the observed increments; returns whether it existed.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn remove(
    cells: &mut impl ReadCells,
    field: &[u8],
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    address(&name_subkey(field)).remove(cells, draft)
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
    let number = address(&subkey).read(cells)?;
    address(&subkey).add_decimal(&number, by, draft)
}

/// Returns every field, in the order of their subkeys.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn fields(cells: &mut impl ReadCells) -> Result<Vec<Field>, TypeError> {
    let (mut tallies, nothing) = (counter::tallies(cells, Part::Map)?, counter::Tally::default());
    let mut fields = Vec::with_capacity(FIELDS_COUNT_USUAL);
    cells.scan_prefix(&[Family::MapField as u8], |subkey, cell| {
        let (winner, tally) = (register::winner(cell)?, tallies.remove(subkey));
        let value = number::show(winner.map(|one| one.value), tally.as_ref().unwrap_or(&nothing));
        if let Some(value) = value {
            let written = winner.map(|winner| (winner.time, winner.dot));
            fields.push(Field { name: name_of(subkey)?, value, written });
        }
        Ok(ReadControl::Continue)
    })?;
    let written_count = fields.len();
    for (subkey, tally) in tallies {
        if let Some(value) = number::show(None, &tally) {
            fields.push(Field { name: name_of(&subkey)?, value, written: None });
        }
    }
    if fields.len() > written_count {
        fields.sort_by_cached_key(|field| name_subkey(&field.name));
    }
    Ok(fields)
}

/// Counts the fields.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn count(cells: &mut impl ReadCells) -> Result<u64, TypeError> {
    match cells.cardinality(Part::Map)? {
        Some(count) => Ok(count),
        None => Ok(cells.count(Family::MapField)? + count_counter_fields(cells)?),
    }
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
    let after = after.as_deref();
    let mut subkeys = Elements { cells, family: Family::MapField }.page(after, limit)?;
    let (from, fits) = (after.unwrap_or_default(), |subkey: &[u8]| Some(subkey) != after);
    subkeys.extend(counter::page(cells, Part::Map, &[], from, limit, fits)?);
    subkeys.sort_unstable();
    subkeys.dedup();
    subkeys.iter().take(limit).map(|subkey| name_of(subkey)).collect()
}

/// Returns the name of the field with a subkey.
///
/// # Errors
/// A `Malformed` subkey.
pub fn name_of(subkey: &[u8]) -> Result<Vec<u8>, TypeError> {
    counter::read_name(subkey, Family::MapField).map(<[u8]>::to_vec)
}

/// Returns the field whose value a cell is part of; `None` for other cells, and malformed ones.
#[must_use]
pub fn field_of(column: &[u8]) -> Option<&[u8]> {
    let (family, subkey) = (Family::of_column(column)?, column.get(1..)?);
    let name = match family {
        Family::MapField => subkey,
        Family::MapCount | Family::MapFloor => counter::split_birth(subkey, family).ok()?.0,
        _ => return None,
    };
    counter::read_name(name, family).ok()
}

/// Whether a field has increments that were not reset, and no register.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn is_counter_field(cells: &mut impl ReadCells, subkey: &[u8]) -> Result<bool, TypeError> {
    Ok(cells.read_in(Family::MapField, subkey, |cell| cell.live.is_empty())?
        && counter::tally(cells, Part::Map, subkey)?.total().is_some())
}

/// Counts the fields that have increments and no register, by scanning all counters.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn count_counter_fields(cells: &mut impl ReadCells) -> Result<u64, TypeError> {
    let mut count = 0;
    for (subkey, tally) in counter::tallies(cells, Part::Map)? {
        let column = Family::MapField.column(&subkey);
        if tally.total().is_some() && cells.read(&column, |cell| cell.live.is_empty())? {
            count += 1;
        }
    }
    Ok(count)
}

const fn address(subkey: &[u8]) -> ValueAddress<'_> {
    ValueAddress { register: Family::MapField, part: Part::Map, subkey }
}
