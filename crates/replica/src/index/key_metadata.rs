//! The metadata of a key: how many cells of each family have live versions.
//!
//! Derived and local: it gives a key's types and cardinalities without a scan. A key that is only a
//! plain string has no metadata row, so that the commonest write touches one row.
//!
//! ```text
//! count x (family 1 B, live cells varint), families ascending, no zero counts;
//! 0xf1 instead of a family: versions of fields that have an expiry;
//! 0xf2: cells with a spent entry of a counter;
//! in a large key, last: 0xf3 | versions varint | bytes varint | digest 16 B, of its elements
//! ```

use cells::Family;
use codec::{DecodeError, Reader, put_varint};
use smallvec::SmallVec;

use crate::format::COUNTER_MAX;
use crate::write::edit::Listed;

/// The tag under which field versions with an expiry are counted.
pub(crate) const EXPIRING_FIELDS: u8 = 0xf1;

/// The tag under which cells with [spent](cells::types::counter::has_spent) entries are counted.
pub(crate) const SPENT: u8 = 0xf2;

const SUMS: u8 = 0xf3;

/// Counts of cells with live versions, by family.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyMetadata {
    counts: SmallVec<[(u8, u64); 3]>,
    /// Only large keys have them.
    pub(crate) sums: Option<ElementSums>,
}

/// What the [summed](is_summed) cells of a key add to the shard's digest and totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ElementSums {
    pub(crate) digest: u128,
    pub(crate) version_count: u64,
    pub(crate) bytes: u64,
}

impl ElementSums {
    /// Adds a difference, which wraps around where it is negative.
    pub(crate) const fn add(&mut self, other: Self) {
        self.digest = self.digest.wrapping_add(other.digest);
        self.version_count = self.version_count.wrapping_add(other.version_count);
        self.bytes = self.bytes.wrapping_add(other.bytes);
    }
}

/// Whether a family holds the elements of a collection.
pub(crate) const fn is_summed(family: Family) -> bool {
    is_element(family) && !matches!(family, Family::Register | Family::Generation)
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
        && !matches!(family, Family::Clear | Family::KeyExpiry | Family::StreamMark)
}

impl KeyMetadata {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let mut metadata = Self::default();
        while !reader.is_empty() {
            let (family, count) = (reader.byte()?, reader.varint()?);
            if family == SUMS {
                let (bytes, digest) = (reader.varint()?, u128::from_le_bytes(reader.array()?));
                metadata.sums = Some(ElementSums { digest, version_count: count, bytes });
                return reader.finish().map(|()| metadata);
            }
            if count == 0
                || count > COUNTER_MAX
                || metadata.counts.last().is_some_and(|(last, _)| *last >= family)
            {
                return Err(DecodeError::Inconsistent("head"));
            }
            metadata.counts.push((family, count));
        }
        Ok(metadata)
    }

    /// Whether a metadata row is long enough to have sums.
    pub(crate) const fn may_have_sums(bytes: &[u8]) -> bool {
        bytes.len() > size_of::<u128>()
    }

    /// Returns the only (kind, count) pair of a metadata row; `None` unless there is exactly one.
    pub(crate) fn only(bytes: &[u8]) -> Option<(u8, u64)> {
        let mut reader = Reader::new(bytes);
        let only = (reader.byte().ok()?, reader.varint().ok()?);
        matches!(reader.rest(), [] | [SUMS, ..]).then_some(only)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.clear();
        for (family, count) in &self.counts {
            out.push(*family);
            put_varint(out, *count);
        }
        if let Some(ElementSums { digest, version_count, bytes }) = self.sums {
            out.push(SUMS);
            put_varint(out, version_count);
            put_varint(out, bytes);
            out.extend_from_slice(&digest.to_le_bytes());
        }
    }

    /// Counts the cells of the [summed](is_summed) families.
    pub(crate) fn summed_count(&self) -> u64 {
        let is_wanted = |kind: u8| Family::from_byte(kind).is_some_and(is_summed);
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
        } else if self.families().any(is_element) {
            Existence::Present
        } else {
            Existence::Absent
        }
    }

    fn count_of(&self, kind: u8) -> u64 {
        self.counts.iter().find(|(counted, _)| *counted == kind).map_or(0, |(_, count)| *count)
    }

    /// Whether any field has an expiry, so that the field count may include expired ones.
    pub(crate) fn has_expiring_fields(&self) -> bool {
        self.count_of(EXPIRING_FIELDS) > 0
    }

    /// Whether any cell has a spent entry, so that the counts may include cells without a value.
    /// That seldom outlasts the turn in which a race is found.
    pub(crate) fn has_spent(&self) -> bool {
        self.count_of(SPENT) > 0
    }

    /// Notes that one more cell of a family has live versions.
    pub(crate) fn raise(&mut self, family: u8) {
        match self.counts.binary_search_by_key(&family, |(counted, _)| *counted) {
            Ok(at) => self.counts[at].1 += 1,
            Err(at) => self.counts.insert(at, (family, 1)),
        }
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
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }
}
