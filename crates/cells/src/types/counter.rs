//! The counter that is part of strings, map fields and scores: every increment counts once.
//!
//! Each actor that increments owns an entry, keyed by its birth: the dot of the change that created
//! it. An entry holds the totals that its owner has added and subtracted, and only the owner writes
//! it. A floor with the same birth holds how much of that was reset. The value is the sum, over all
//! entries, of what exceeds their floors. A reset raises the floors to the totals it has read, so
//! concurrent increments survive exactly, and concurrent resets do not subtract twice.
//!
//! Siblings of one entry or floor are merged by maximum. An entry only grows, so a version that
//! arrives twice, or late under a new dot, changes nothing. For the same reason an entry may be
//! deleted only when its floor hides all of it, and the floor must outlive every copy of the entry
//! that may still arrive: see [`sweep()`].
//!
//! ```text
//! column:  family | subkey of the register | birth actor 8 B | birth counter 8 B (big-endian)
//! payload: added | subtracted, each: places 1 B, digits varint [, high digits varint]
//! ```

mod changing;
mod integer;
mod sweep;

use std::collections::BTreeMap;

use causality::{Actor, Dot, Dots};
use codec::{DecodeError, Reader, put_slice, put_varint};
use smallvec::SmallVec;

use super::pick::Ordered;
use super::{Draft, Elements, Fixed, TypeError};
use crate::{Cell, Family, ReadCells, ReadControl};

pub(crate) use changing::tallies_around;
pub use integer::{begin, grow};
pub(crate) use sweep::reset_entry;
pub use sweep::{Fate, Swept, sweep};

/// An entry that would exceed this is continued in a new one, so that every amount fits an `i128`.
const AMOUNT_MAX: u128 = 1 << 126;
const PLACES: u8 = 17;
/// The number 1, in units of 10^-17.
const ONE: u128 = 10u128.pow(17);
const HIGH: u8 = 0x20;
const BIRTH_SIZE: usize = 16;
/// The encoded size of two small integer amounts.
const AMOUNTS_SIZE_USUAL: usize = 4;

/// Which counters: those of the string, of map fields, or of scores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// Increments of the string.
    String,
    /// Increments of map fields.
    Map,
    /// Increments of scores.
    Zset,
}

/// The totals added and subtracted, in units of 10^-17.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Amounts {
    plus: u128,
    minus: u128,
}

/// The entry and floor of one birth.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Entry {
    counted: Amounts,
    counted_dots: Dots,
    floor: Amounts,
    floor_dots: Dots,
}

/// All entries of one counter, sorted by birth; about one for each actor that increments it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    entries: SmallVec<[(Dot, Entry); 1]>,
}

/// The amounts that a client has read of a counter's entries, by birth.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed(Vec<(Dot, Amounts)>);

impl Observed {
    /// Encodes each birth as two varints, followed by its amounts.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (birth, amounts) in &self.0 {
            put_varint(&mut out, birth.actor.bits());
            put_varint(&mut out, birth.counter);
            out.extend(amounts.encode());
        }
        out
    }

    /// Decodes what [`Self::encode`] wrote.
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (reader, mut entries) = (&mut Reader::new(bytes), Vec::new());
        while !reader.is_empty() {
            let birth = Dot::new(Actor::from_bits(reader.varint()?), reader.varint()?);
            entries.push((birth, Amounts { plus: amount(reader)?, minus: amount(reader)? }));
        }
        Ok(Self(entries))
    }

    /// Raises a string's floors to these amounts, also where the entries have not arrived yet.
    pub(crate) fn reset(
        &self,
        cells: &mut impl ReadCells,
        draft: &mut Draft,
    ) -> Result<(), TypeError> {
        for &(birth, counted) in &self.0 {
            let column = column(Part::String.floor(), &[], birth);
            let entry = sweep::read_entry(cells, Part::String, &column[1..])?;
            Entry { counted, ..entry }.reset(column, draft);
        }
        Ok(())
    }
}

impl Part {
    /// Every part.
    pub const ALL: [Self; 3] = [Self::String, Self::Map, Self::Zset];

    /// Returns the part whose entries are stored in `family`, if any.
    #[must_use]
    pub const fn of_count(family: Family) -> Option<Self> {
        match family {
            Family::RegisterCount => Some(Self::String),
            Family::MapCount => Some(Self::Map),
            Family::ZsetCount => Some(Self::Zset),
            _ => None,
        }
    }

    /// Returns the family of the entries.
    #[must_use]
    pub const fn count(self) -> Family {
        match self {
            Self::String => Family::RegisterCount,
            Self::Map => Family::MapCount,
            Self::Zset => Family::ZsetCount,
        }
    }

    /// Returns the family of the floors.
    #[must_use]
    pub const fn floor(self) -> Family {
        match self {
            Self::String => Family::RegisterFloor,
            Self::Map => Family::MapFloor,
            Self::Zset => Family::ZsetFloor,
        }
    }
}

impl Amounts {
    fn join(self, other: Self) -> Self {
        Self { plus: self.plus.max(other.plus), minus: self.minus.max(other.minus) }
    }

    fn add(self, amount: Fixed) -> Option<Self> {
        let (plus, minus) = amount.split();
        let sum = Self { plus: self.plus + plus, minus: self.minus + minus };
        (sum.plus <= AMOUNT_MAX && sum.minus <= AMOUNT_MAX).then_some(sum)
    }

    fn difference(self) -> i128 {
        let signed = |amount: u128| i128::try_from(amount).expect("amounts are bounded");
        signed(self.plus) - signed(self.minus)
    }

    fn encode(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(AMOUNTS_SIZE_USUAL);
        put_amount(&mut out, self.plus);
        put_amount(&mut out, self.minus);
        out
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let amounts = Self { plus: amount(&mut reader)?, minus: amount(&mut reader)? };
        reader.finish()?;
        Ok(amounts)
    }

    /// Joins the siblings of an entry or floor.
    fn of(cell: &Cell<'_>, family: Family) -> Result<Self, TypeError> {
        let decoded = cell.live.iter().map(|version| Self::decode(version.payload));
        let joined = decoded.reduce(|a, b| Ok(a?.join(b?)));
        joined.unwrap_or(Ok(Self::default())).map_err(|_| TypeError::Malformed(family))
    }
}

impl Entry {
    /// The totals above the floor; zero where a stale copy of the entry is below it.
    fn excess(&self) -> Amounts {
        Amounts {
            plus: self.counted.plus.saturating_sub(self.floor.plus),
            minus: self.counted.minus.saturating_sub(self.floor.minus),
        }
    }

    fn is_reset(&self) -> bool {
        self.excess() == Amounts::default()
    }

    fn reset(&self, floor_column: Vec<u8>, draft: &mut Draft) {
        if !self.is_reset() {
            let raised = self.counted.join(self.floor).encode();
            draft.insert(floor_column, self.floor_dots.clone(), raised, None);
        }
    }
}

impl Tally {
    /// Returns the entry of a birth, creating it if needed.
    fn entry(&mut self, birth: Dot) -> &mut Entry {
        let at = self.find(birth).unwrap_or_else(|at| {
            self.entries.insert(at, (birth, Entry::default()));
            at
        });
        &mut self.entries[at].1
    }

    fn find(&self, birth: Dot) -> Result<usize, usize> {
        self.entries.binary_search_by_key(&birth, |(birth, _)| *birth)
    }

    /// Returns the sum of the increments that were not reset; `None` if there are none. That
    /// differs from zero: a counter that was incremented and decremented again exists.
    #[must_use]
    #[inline]
    pub fn total(&self) -> Option<Fixed> {
        if self.entries.is_empty() { None } else { self.sum() }
    }

    fn sum(&self) -> Option<Fixed> {
        let mut excesses = self.entries.iter().filter(|(_, entry)| !entry.is_reset()).peekable();
        excesses.peek()?;
        let differences = excesses.map(|(_, entry)| entry.excess().difference());
        Some(Fixed::of_sum(differences))
    }

    /// The versions of the entries and floors that still count. Removing the others, as [`sweep()`]
    /// does, changes nothing for a client.
    pub fn effective_dots(&self) -> impl Iterator<Item = &Dot> {
        let entries = self.entries.iter().filter(|(_, entry)| !entry.is_reset());
        entries.flat_map(|(_, entry)| entry.counted_dots.iter().chain(entry.floor_dots.iter()))
    }

    pub(crate) fn observed(&self) -> Observed {
        let entries = self.entries.iter().filter(|(_, entry)| !entry.is_reset());
        Observed(entries.map(|(birth, entry)| (*birth, entry.counted)).collect())
    }

    /// Adds to the counter through the minter's own entry, or a new one.
    pub fn add(&self, part: Part, subkey: &[u8], amount: Fixed, draft: &mut Draft) {
        let me = draft.actor();
        // Use the newest own entry. If it is a stale copy of a deleted entry, its floor has the
        // latest totals.
        let mut own = self.entries.iter().rev().filter(|(birth, _)| birth.actor == me);
        let found = own.find_map(|(birth, entry)| {
            let is_live = !entry.counted_dots.is_empty();
            let grown = entry.counted.join(entry.floor).add(amount).filter(|_| is_live)?;
            Some((*birth, entry.counted_dots.clone(), grown))
        });
        let (birth, removed, grown) = found.unwrap_or_else(|| {
            let grown = Amounts::default().add(amount).expect("one increment fits a new entry");
            (draft.next_dot(), Dots::new(), grown)
        });
        draft.insert(column(part.count(), subkey, birth), removed, grown.encode(), None);
    }

    /// Resets every increment in this tally.
    pub fn reset(&self, part: Part, subkey: &[u8], draft: &mut Draft) {
        for (birth, entry) in &self.entries {
            entry.reset(column(part.floor(), subkey, *birth), draft);
        }
    }
}

/// Reads one counter.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
#[inline]
pub fn tally(cells: &mut impl ReadCells, part: Part, subkey: &[u8]) -> Result<Tally, TypeError> {
    let mut tally = Tally::default();
    if cells.families().may_have(part.count()) {
        read_entries(cells, part, subkey, &mut tally)?;
    }
    Ok(tally)
}

fn read_entries(
    cells: &mut impl ReadCells,
    part: Part,
    subkey: &[u8],
    tally: &mut Tally,
) -> Result<(), TypeError> {
    let read = |rest: &[u8], cell: &Cell<'_>| {
        let counted = Amounts::of(cell, part.count())?;
        let birth = read_birth(rest, part.count())?;
        let entry = tally.entry(birth);
        (entry.counted, entry.counted_dots) = (counted, cell.dots());
        Ok(ReadControl::Continue)
    };
    part.count().with_column(subkey, |prefix| cells.scan_prefix(prefix, read))?;
    if !tally.entries.is_empty() && cells.families().may_have(part.floor()) {
        read_floors(cells, part, subkey, tally)?;
    }
    Ok(())
}

/// Reads every counter of one part of the key, indexed by the subkey of its register.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn tallies(
    cells: &mut impl ReadCells,
    part: Part,
) -> Result<BTreeMap<Vec<u8>, Tally>, TypeError> {
    let mut tallies: BTreeMap<Vec<u8>, Tally> = BTreeMap::new();
    if ![part.count(), part.floor()].into_iter().any(|family| cells.families().may_have(family)) {
        return Ok(tallies);
    }
    cells.scan_prefix(&[part.count() as u8], |rest, cell| {
        let (subkey, birth) = split_birth(rest, part.count())?;
        let entry = tallies.entry(subkey.to_vec()).or_default().entry(birth);
        entry.counted = Amounts::of(cell, part.count())?;
        entry.counted_dots = cell.dots();
        Ok(ReadControl::Continue)
    })?;
    cells.scan_prefix(&[part.floor() as u8], |rest, cell| {
        let (subkey, birth) = split_birth(rest, part.floor())?;
        let entry = tallies.entry(subkey.to_vec()).or_default().entry(birth);
        entry.floor = Amounts::of(cell, part.floor())?;
        entry.floor_dots = cell.dots();
        Ok(ReadControl::Continue)
    })?;
    Ok(tallies)
}

/// Whether a part has an increment that was not reset. Call only if it has no live registers.
pub(crate) fn has_any(cells: &mut impl ReadCells, part: Part) -> Result<bool, TypeError> {
    match cells.cardinality(part)? {
        Some(count) => Ok(count > 0),
        None => Ok(!page(cells, part, &[], &[], 1, |_| true)?.is_empty()),
    }
}

/// Returns the subkeys of up to `limit` counters that were not reset, in order from `from`. Only
/// subkeys that begin with `prefix` and satisfy `fits` are returned.
pub(crate) fn page(
    cells: &mut impl ReadCells,
    part: Part,
    prefix: &[u8],
    from: &[u8],
    limit: usize,
    fits: impl Fn(&[u8]) -> bool,
) -> Result<Vec<Vec<u8>>, TypeError> {
    let (family, mut from) = (part.count(), from.to_vec());
    let mut found: Vec<Vec<u8>> = Vec::new();
    while found.len() < limit
        && let Some(name) = (Elements { cells, family }).first_from(&from)?
        && name.starts_with(prefix)
    {
        let (subkey, _) = split_birth(&name, family)?;
        let is_new = found.last().is_none_or(|last| last != subkey);
        if is_new && fits(subkey) && tally(cells, part, subkey)?.total().is_some() {
            found.push(subkey.to_vec());
        }
        from = [&name[..], &[0]].concat();
    }
    Ok(found)
}

fn read_floors(
    cells: &mut impl ReadCells,
    part: Part,
    subkey: &[u8],
    tally: &mut Tally,
) -> Result<(), TypeError> {
    cells.scan_prefix(&part.floor().column(subkey), |rest, cell| {
        // A floor without an entry has nothing to hide.
        if let Ok(at) = tally.find(read_birth(rest, part.floor())?) {
            let entry = &mut tally.entries[at].1;
            entry.floor = Amounts::of(cell, part.floor())?;
            entry.floor_dots = cell.dots();
        }
        Ok(ReadControl::Continue)
    })
}

pub(super) fn column(family: Family, subkey: &[u8], birth: Dot) -> Vec<u8> {
    let mut column = Vec::with_capacity(1 + subkey.len() + BIRTH_SIZE);
    column.push(family as u8);
    column.extend_from_slice(subkey);
    column.extend_from_slice(&birth.actor.bits().to_be_bytes());
    column.extend_from_slice(&birth.counter.to_be_bytes());
    column
}

/// Splits the subkey of an entry or floor into that of its register, and its birth.
///
/// # Errors
/// A `Malformed` subkey.
pub fn split_birth(subkey: &[u8], family: Family) -> Result<(&[u8], Dot), TypeError> {
    let at = subkey.len().checked_sub(BIRTH_SIZE).ok_or(TypeError::Malformed(family))?;
    Ok((&subkey[..at], read_birth(&subkey[at..], family)?))
}

/// Returns the subkey for the name of a field or member: its length, then its bytes. The length
/// keeps the entries of different names from interleaving.
pub(crate) fn name_subkey(name: &[u8]) -> Vec<u8> {
    let mut subkey = Vec::with_capacity(name.len() + 2);
    put_slice(&mut subkey, name);
    subkey
}

/// Decodes a [`name_subkey`].
pub(crate) fn read_name(subkey: &[u8], family: Family) -> Result<&[u8], TypeError> {
    let mut reader = Reader::new(subkey);
    let name = reader.slice("name", subkey.len()).ok();
    name.filter(|_| reader.is_empty()).ok_or(TypeError::Malformed(family))
}

pub(super) fn read_birth(bytes: &[u8], family: Family) -> Result<Dot, TypeError> {
    let ([actor, counter], []) = bytes.as_chunks() else {
        return Err(TypeError::Malformed(family));
    };
    Ok(Dot::new(Actor::from_bits(u64::from_be_bytes(*actor)), u64::from_be_bytes(*counter)))
}

/// Splits an amount into its digits without trailing decimal zeros, and the number of decimal
/// places. Integers are checked first: they are common, and 128-bit division is slow.
fn without_zeros(amount: u128) -> (u128, u8) {
    if amount.is_multiple_of(ONE) {
        return (amount / ONE, 0);
    }
    let (mut digits, mut places) = (amount, PLACES);
    while digits.is_multiple_of(10) {
        digits /= 10;
        places -= 1;
    }
    (digits, places)
}

/// Most amounts are integers, so trailing zeros are left out: one byte holds the number of decimal
/// places.
fn put_amount(out: &mut Vec<u8>, amount: u128) {
    let (digits, places) = without_zeros(amount);
    let high = u64::try_from(digits >> 64).expect("half of 128 bits");
    let low = u64::try_from(digits & u128::from(u64::MAX)).expect("half of 128 bits");
    out.push(places | if high > 0 { HIGH } else { 0 });
    put_varint(out, low);
    if high > 0 {
        put_varint(out, high);
    }
}

fn amount(reader: &mut Reader<'_>) -> Result<u128, DecodeError> {
    let tag = reader.byte()?;
    let low = reader.varint()?;
    let high = if tag & HIGH > 0 { reader.varint()? } else { 0 };
    let places = tag & !HIGH;
    let zeros = PLACES.checked_sub(places).ok_or(DecodeError::Unknown("number of places"))?;
    let digits = u128::from(high) << 64 | u128::from(low);
    let unit = if zeros == PLACES { ONE } else { 10u128.pow(u32::from(zeros)) };
    let amount = digits.checked_mul(unit);
    amount.filter(|amount| *amount <= AMOUNT_MAX).ok_or(DecodeError::Limit("amount"))
}

#[cfg(test)]
mod tests;
