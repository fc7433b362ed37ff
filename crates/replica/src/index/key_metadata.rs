//! The metadata of a key: how many cells of each family have live versions.
//!
//! Derived and local: it gives a key's types and cardinalities without a scan. A key that is only a
//! plain string has no metadata row, so that the commonest write touches one row.
//!
//! ```text
//! count x (family 1 B, live cells varint), families ascending, no zero counts;
//! 0xf0 to 0xf3 instead of a family: the cells with a trait;
//! in a large key, last: 0xff | versions varint | bytes varint | latest write varint
//!                            | digest 16 B, of its elements
//! ```

use causality::Millis;
use cells::types::counter;
use cells::types::deadline::{self, ExpiryHints, NEVER};
use cells::{Cell, Families, Family};
use codec::{DecodeError, Reader, put_varint};
use smallvec::SmallVec;

use crate::format::COUNTER_MAX;
use crate::write::edit::Listed;

const SUMS: u8 = 0xff;

/// What is counted of a key's cells besides their families. The numbers are part of the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum Trait {
    /// A collection's settings, if they have a deadline.
    Expires = 0xf0,
    /// A field that has a deadline, or only settings.
    ExpiringField = 0xf1,
    /// It has a [spent](counter::has_spent) entry.
    Spent = 0xf2,
    /// An element that was written under a deadline.
    Stamped = 0xf3,
}

/// The traits of one cell, a bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Traits(u8);

impl Trait {
    const ALL: [Self; 4] = [Self::Expires, Self::ExpiringField, Self::Spent, Self::Stamped];

    const fn bit(self) -> u8 {
        1 << (self as u8 - Self::Expires as u8)
    }
}

impl Traits {
    /// `listed` is what [`deadline::listed`] gives for the cell.
    #[inline]
    pub(crate) fn of(family: Option<Family>, cell: &Cell<'_>, listed: Option<Millis>) -> Self {
        let bit = |one: Trait, has: bool| if has { one.bit() } else { 0 };
        Self(
            bit(Trait::Expires, listed.is_some() && family == Some(Family::KeyExpiry))
                | bit(Trait::ExpiringField, listed.is_some() && family == Some(Family::MapField))
                | bit(Trait::Spent, counter::has_spent(family, cell))
                | bit(Trait::Stamped, deadline::has_stamp(family, cell)),
        )
    }

    /// Whether the cell has a spent entry of a counter, so that it may be live and have no value.
    pub(crate) const fn has_spent(self) -> bool {
        self.has(Trait::Spent)
    }

    const fn has(self, one: Trait) -> bool {
        self.0 & one.bit() != 0
    }
}

/// Counts of cells with live versions, by family.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyMetadata {
    counts: SmallVec<(u8, u64), 4>,
    /// A [bit](bit_of) for each kind among the counts.
    kinds: u32,
    /// Only large keys have them.
    pub(crate) sums: Option<ElementSums>,
}

/// What the [elements](Family::is_collection) of a key add to the shard's digest and totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ElementSums {
    pub(crate) digest: u128,
    pub(crate) version_count: u64,
    pub(crate) bytes: u64,
    /// None of them was written later.
    pub(crate) written_until: Millis,
}

impl ElementSums {
    /// Adds a difference, which wraps around where it is negative.
    pub(crate) fn add(&mut self, other: Self) {
        self.digest = self.digest.wrapping_add(other.digest);
        self.version_count = self.version_count.wrapping_add(other.version_count);
        self.bytes = self.bytes.wrapping_add(other.bytes);
        self.written_until = self.written_until.max(other.written_until);
    }
}

/// Whether a key exists according to its metadata row, ignoring expiry and the string's register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Existence {
    Absent,
    /// Some live cells may have no value.
    Unsure,
    Present,
}

/// Whether a live version of this family makes its key exist, unless it is a spent entry's.
pub(crate) const fn is_element(family: Family) -> bool {
    family.is_clearable()
        && !family.is_inside_document()
        && !matches!(family, Family::Clear | Family::KeyExpiry | Family::StreamMark | Family::Patch)
}

/// The bit of a family is that of [`Families`]; traits have the highest four, other kinds none.
const fn bit_of(kind: u8) -> u32 {
    match kind {
        ..28 => 1 << kind,
        0xf0..=0xf3 => 1 << (kind - 0xf0 + 28),
        _ => 0,
    }
}

/// The bits of the known families for which a constant function holds.
macro_rules! bits_where {
    ($family:pat => $holds:expr) => {{
        let (mut bits, mut kind) = (0, 0);
        while kind < 28 {
            if let Some($family) = Family::from_byte(kind) {
                bits |= ($holds as u32) << kind;
            }
            kind += 1;
        }
        bits
    }};
}

const FAMILIES: u32 = bits_where!(_ => true);
const ELEMENTS: u32 = bits_where!(family => is_element(family));
const COLLECTIONS: u32 = bits_where!(family => family.is_collection());
const FIXED_EXPIRIES: u32 = bit_of(Family::Generation as u8) | bit_of(Family::Account as u8);

impl KeyMetadata {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut metadata = Self::default();
        metadata.replace(bytes).map(|()| metadata)
    }

    /// Decodes a row in place; no bytes are a key without one.
    #[inline]
    pub(crate) fn replace(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        self.counts.clear();
        self.kinds = 0;
        self.sums = None;
        if bytes.is_empty() { Ok(()) } else { self.read(Reader::new(bytes)) }
    }

    fn read(&mut self, mut reader: Reader<'_>) -> Result<(), DecodeError> {
        let mut last = None;
        while !reader.is_empty() {
            let (kind, count) = (reader.byte()?, reader.varint()?);
            if kind == SUMS {
                let (bytes, written_until) = (reader.varint()?, Millis(reader.varint()?));
                let digest = u128::from_le_bytes(reader.array()?);
                self.sums =
                    Some(ElementSums { digest, version_count: count, bytes, written_until });
                return reader.finish();
            }
            if count == 0 || count > COUNTER_MAX || last.replace(kind) >= Some(kind) {
                return Err(DecodeError::Inconsistent("head"));
            }
            self.counts.push((kind, count));
            self.kinds |= bit_of(kind);
        }
        Ok(())
    }

    /// Returns the only (kind, count) pair of a metadata row; `None` unless there is exactly one.
    /// Settings without a deadline do not count.
    pub(crate) fn only(bytes: &[u8]) -> Option<(u8, u64)> {
        let mut reader = Reader::new(bytes.trim_prefix(&[Family::KeyExpiry as u8, 1]));
        let only = (reader.byte().ok()?, reader.varint().ok()?);
        matches!(reader.rest(), [] | [SUMS, ..]).then_some(only)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.clear();
        for (family, count) in &self.counts {
            out.push(*family);
            put_varint(out, *count);
        }
        if let Some(ElementSums { digest, version_count, bytes, written_until }) = self.sums {
            out.push(SUMS);
            put_varint(out, version_count);
            put_varint(out, bytes);
            put_varint(out, written_until.0);
            out.extend_from_slice(&digest.to_le_bytes());
        }
    }

    /// Counts the cells of the [collections](Family::is_collection).
    pub(crate) fn summed_count(&self) -> u64 {
        let is_wanted = |kind: u8| bit_of(kind) & COLLECTIONS != 0;
        self.counts.iter().filter(|(kind, _)| is_wanted(*kind)).map(|(_, count)| count).sum()
    }

    pub(crate) fn count(&self, family: Family) -> u64 {
        self.count_of(family as u8)
    }

    /// Returns the families of which there are live versions; the string's register is not counted.
    pub(crate) fn families(&self) -> impl Iterator<Item = Family> {
        self.counts.iter().filter_map(|(kind, _)| Family::from_byte(*kind))
    }

    pub(crate) fn existence(&self) -> Existence {
        if self.has_spent() {
            Existence::Unsure
        } else if self.kinds & ELEMENTS != 0 {
            Existence::Present
        } else {
            Existence::Absent
        }
    }

    /// Returns which families a reader may see, and which it does unless the key has expired.
    pub(crate) fn visible_families(&self) -> Families {
        let possible = self.kinds & FAMILIES;
        Families::from_bits(possible, if self.hides() { 0 } else { possible & !FIXED_EXPIRIES })
    }

    /// Whether single cells may be hidden from a reader, wholly or in part.
    pub(crate) fn is_mixed(&self) -> bool {
        self.hides() || self.kinds & FIXED_EXPIRIES != 0
    }

    fn hides(&self) -> bool {
        self.has_expiring_fields() || self.has_spent() || self.has_only_settings()
    }

    const fn has(&self, kind: u8) -> bool {
        self.kinds & bit_of(kind) != 0
    }

    fn count_of(&self, kind: u8) -> u64 {
        self.counts.iter().find(|(counted, _)| *counted == kind).map_or(0, |(_, count)| *count)
    }

    /// Whether any field has an expiry, so that the field count may include expired ones.
    pub(crate) fn has_expiring_fields(&self) -> bool {
        self.has(Trait::ExpiringField as u8)
    }

    /// Whether any cell has a spent entry, so that the counts may include cells without a value.
    /// That seldom outlasts the turn in which a race is found.
    pub(crate) fn has_spent(&self) -> bool {
        self.has(Trait::Spent as u8)
    }

    /// Whether the key may expire by something other than its string.
    pub(crate) fn may_expire(&self) -> bool {
        self.has_deadline() || self.has_only_stamps()
    }

    /// Under which the key's settings are in the index of deadlines, besides their own. A race can
    /// leave stamps without settings, or settings without a key. That is due at once, so that the
    /// reaper looks at it.
    pub(crate) fn raced_deadline(&self) -> Option<Millis> {
        (self.has_only_stamps() || self.has_only_settings()).then_some(Millis(0))
    }

    fn has_deadline(&self) -> bool {
        self.has(Trait::Expires as u8)
    }

    /// The contents of a document do not count without their root, which may only be late or lost.
    fn has_only_stamps(&self) -> bool {
        self.has(Trait::Stamped as u8)
            && !self.has(Family::KeyExpiry as u8)
            && self.kinds & ELEMENTS != 0
    }

    fn has_only_settings(&self) -> bool {
        self.has(Family::KeyExpiry as u8) && self.kinds & COLLECTIONS == 0
    }

    /// Returns what the counts say about the key's expiry.
    pub(crate) fn expiry_hints(&self) -> ExpiryHints {
        ExpiryHints {
            deadline: None,
            hides: self.hides(),
            has_stamps: self.has(Trait::Stamped as u8),
            written_until: self.sums.map_or(NEVER, |sums| sums.written_until),
        }
    }

    /// Counts a cell that is found in a scan.
    pub(crate) fn include(&mut self, column: &[u8], cell: &Cell<'_>) {
        let family = Family::of_column(column);
        if family != Some(Family::Register) && !cell.live.is_empty() {
            self.raise(column[0]);
        }
        let traits = Traits::of(family, cell, deadline::listed(family, cell));
        Trait::ALL.into_iter().filter(|one| traits.has(*one)).for_each(|one| self.raise(one as u8));
    }

    /// Follows a change of a cell's traits; an error if a count would be negative.
    #[inline(never)]
    pub(crate) fn note_traits(&mut self, before: Traits, after: Traits) -> Result<(), DecodeError> {
        let mut changed = Trait::ALL.into_iter().filter(|one| before.has(*one) != after.has(*one));
        changed.try_for_each(|one| self.note(one as u8, Listed::when(after.has(one))))
    }

    /// Notes that one more cell of a family has live versions.
    fn raise(&mut self, family: u8) {
        match self.counts.binary_search_by_key(&family, |(counted, _)| *counted) {
            Ok(at) => self.counts[at].1 += 1,
            Err(at) => self.counts.insert(at, (family, 1)),
        }
        self.kinds |= bit_of(family);
    }

    /// Increments or decrements a family's count; an error if it would be negative.
    pub(crate) fn note(&mut self, family: u8, listed: Listed) -> Result<(), DecodeError> {
        if listed == Listed::Yes {
            self.raise(family);
            return Ok(());
        }
        let at = self.counts.binary_search_by_key(&family, |(counted, _)| *counted);
        let Ok(at) = at else { return Err(DecodeError::Inconsistent("head")) };
        self.counts[at].1 -= 1;
        if self.counts[at].1 == 0 {
            self.counts.remove(at);
            self.kinds &= !bit_of(family);
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }
}
