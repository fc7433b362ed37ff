//! The map: fields that are registers, counters, or both; writing wins over a concurrent removal.
//!
//! A field is named by its path, so maps nest without a limit: every component of the path is
//! written with its length before it, and what lies below a path begins with the path's bytes.
//! A field that was only ever incremented has no register; it is there as long as an increment of
//! it has not been reset.

use std::collections::BTreeMap;

use causality::{Dot, HybridTime, Millis};
use codec::{Reader, put_slice};

use super::counter::{self, Part};
use super::number::{self, Number, ValueAddress};
use super::{Draft, Elements, TypeError, register};
use crate::{Family, ReadCells, ReadControl};

/// The most bytes of one component of a path.
const COMPONENT_SIZE_MAX: usize = 1 << 30;

/// The name of a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Path(Vec<u8>);

impl Path {
    /// The path of a top-level field.
    #[must_use]
    pub fn field(name: &[u8]) -> Self {
        Self::default().child(name)
    }

    /// Creates a path from the subkey of a field's cell.
    #[must_use]
    pub const fn from_subkey(subkey: Vec<u8>) -> Self {
        Self(subkey)
    }

    /// Returns the subkey of the field's cell.
    #[must_use]
    pub fn subkey(&self) -> &[u8] {
        &self.0
    }

    /// The path of a field nested under this one.
    #[must_use]
    pub fn child(mut self, name: &[u8]) -> Self {
        put_component(&mut self.0, name);
        self
    }

    /// Returns the components.
    ///
    /// # Errors
    /// `Malformed` paths.
    pub fn components(&self) -> Result<Vec<&[u8]>, TypeError> {
        let mut reader = Reader::new(&self.0);
        let mut components = Vec::new();
        while !reader.is_empty() {
            let component = reader.slice("path", COMPONENT_SIZE_MAX);
            components.push(component.map_err(|_| TypeError::Malformed(Family::MapField))?);
        }
        Ok(components)
    }

    fn address(&self) -> ValueAddress<'_> {
        ValueAddress { register: Family::MapField, part: Part::Map, subkey: &self.0 }
    }
}

/// Appends one component to a path.
pub(crate) fn put_component(path: &mut Vec<u8>, name: &[u8]) {
    put_slice(path, name);
}

/// Returns a field's value.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn get(cells: &mut impl ReadCells, path: &Path) -> Result<Option<Vec<u8>>, TypeError> {
    path.address().show(cells)
}

/// Writes a field; returns whether it was new. Each field may occur only once per draft.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn set(
    cells: &mut impl ReadCells,
    path: &Path,
    value: &[u8],
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    path.address().write(cells, value, draft)
}

/// Writes a field with an expiry, or removes it when that has passed.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn set_until(
    cells: &mut impl ReadCells,
    path: &Path,
    (value, expiry): (&[u8], Option<Millis>),
    draft: &mut Draft,
) -> Result<(), TypeError> {
    if expiry.is_some_and(|at| at <= cells.now()) {
        return remove(cells, path, draft).map(|_| ());
    }
    path.address().replace(&Number { expiry, ..path.address().read(cells)? }, value, draft);
    Ok(())
}

/// Sets or removes a field's expiry. Of two concurrent ones the later wins, and a concurrent write
/// wins over both. Increments become a part of the value, so that they expire with it.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn expire(
    cells: &mut impl ReadCells,
    path: &Path,
    expiry: Option<Millis>,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    let number = path.address().read(cells)?;
    let Some(value) = number.show() else { return Ok(()) };
    if number.tally.total().is_some() || expiry.is_some_and(|at| at <= cells.now()) {
        return set_until(cells, path, (&value, expiry), draft);
    }
    register::touch(cells, &path.address().column(), expiry, draft).map(|_| ())
}

/// Returns the expiry of a field, if there is such a field.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn expiry(
    cells: &mut impl ReadCells,
    path: &Path,
) -> Result<Option<Option<Millis>>, TypeError> {
    let Number { written, expiry, tally, .. } = path.address().read(cells)?;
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
    path: &Path,
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    path.address().remove(cells, draft)
}

/// Adds an integer to a field; returns the sum. An absent field counts as zero.
///
/// # Errors
/// `NotAnInteger`, `Overflow`; reading failed, or `Malformed` cells.
pub fn increment(
    cells: &mut impl ReadCells,
    path: &Path,
    by: i64,
    draft: &mut Draft,
) -> Result<i64, TypeError> {
    let number = path.address().read(cells)?;
    path.address().add_integer(&number, by, draft)
}

/// Adds a decimal number to a field; returns the sum. An absent field counts as zero.
///
/// # Errors
/// `NotANumber`, `NotFinite`; reading failed, or `Malformed` cells.
pub fn increment_decimal(
    cells: &mut impl ReadCells,
    path: &Path,
    by: &[u8],
    draft: &mut Draft,
) -> Result<Vec<u8>, TypeError> {
    let number = path.address().read(cells)?;
    path.address().add_decimal(&number, by, draft)
}

/// Returns every field at or below a path with its value; the empty path is the whole map.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn below(cells: &mut impl ReadCells, path: &Path) -> Result<Vec<(Path, Vec<u8>)>, TypeError> {
    let fields = ranked_below(cells, path)?;
    Ok(fields.into_iter().map(|(path, value, _)| (path, value)).collect())
}

/// Orders fields by their last write; those with only increments sort last.
pub type Rank = (bool, Option<(HybridTime, Dot)>);

/// A field, its value and when it was written.
pub type Ranked = (Path, Vec<u8>, Rank);

/// The same as [`below`], with when each field was written last.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn ranked_below(cells: &mut impl ReadCells, path: &Path) -> Result<Vec<Ranked>, TypeError> {
    type Written = (Vec<u8>, (HybridTime, Dot));
    let mut written: BTreeMap<Vec<u8>, Option<Written>> = BTreeMap::new();
    let column = Family::MapField.column(&path.0);
    cells.scan_prefix(&column, |rest, cell| {
        let winner = register::winner(cell)?;
        let winner = winner.map(|winner| (winner.value.to_vec(), (winner.time, winner.dot)));
        written.insert([&path.0, rest].concat(), winner);
        Ok(ReadControl::Continue)
    })?;
    let tallies = counter::tallies(cells, Part::Map)?;
    for subkey in tallies.keys().filter(|subkey| subkey.starts_with(&path.0)) {
        written.entry(subkey.clone()).or_default();
    }
    let nothing = counter::Tally::default();
    let fields = written.into_iter().filter_map(|(subkey, written)| {
        let tally = tallies.get(&subkey).unwrap_or(&nothing);
        let (value, rank) = written.unzip();
        let value = number::show(value.as_deref(), tally)?;
        Some((Path(subkey), value, (rank.is_none(), rank)))
    });
    Ok(fields.collect())
}

/// Counts the fields of the whole map.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn count(cells: &mut impl ReadCells) -> Result<u64, TypeError> {
    match cells.cardinality(Part::Map)? {
        Some(count) => Ok(count),
        None => Ok(cells.count(Family::MapField)? + count_counter_fields(cells)?),
    }
}

/// Returns up to `limit` top-level fields after one, in the order of their subkeys.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn page(
    cells: &mut impl ReadCells,
    after: Option<&Path>,
    limit: usize,
) -> Result<Vec<Path>, TypeError> {
    let after = after.map(Path::subkey);
    let fits = |subkey: &[u8]| {
        Some(subkey) != after && Path(subkey.to_vec()).components().is_ok_and(|all| all.len() == 1)
    };
    let mut subkeys = Elements { cells, family: Family::MapField }.page(after, limit, fits)?;
    let from = after.unwrap_or_default();
    subkeys.extend(counter::page(cells, Part::Map, (&[], from), limit, fits)?);
    subkeys.sort_unstable();
    subkeys.dedup();
    Ok(subkeys.into_iter().take(limit).map(Path).collect())
}

/// Whether a field has increments that were not reset, and no register.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn is_counter_field(cells: &mut impl ReadCells, subkey: &[u8]) -> Result<bool, TypeError> {
    Ok(cells.read(&Family::MapField.column(subkey), |cell| cell.live.is_empty())?
        && counter::tally(cells, Part::Map, subkey)?.total().is_some())
}

/// Counts those fields by scanning all counters.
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
