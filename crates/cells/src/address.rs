//! Where a cell lives: keyspace, key, and the column within the key.
//!
//! A column is one byte that names the family (which data type, or which part of one), then the
//! subkey. Columns sort bytewise, so the elements of one family of a key are contiguous and sorted.

use causality::Millis;
use xxhash_rust::xxh3::xxh3_64;

use crate::concat::with_concatenated;

/// A named set of keys with its own policies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Keyspace(pub u32);
codec::coded_struct!(Keyspace { 0 });

impl Keyspace {
    /// The system keyspace, for users and settings. Clients cannot access it.
    pub const OWN: Self = Self(0);
}

/// What a column holds. The numbers are part of the disk and wire formats: never reuse one.
/// Those that are missing are retired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Family {
    /// Clear operations; their cell holds no versions. For a range clear, the subkey is the first
    /// and the last column of the range, both of the same length.
    Clear = 1,
    /// The settings of a collection's [deadline](crate::types::deadline).
    KeyExpiry = 2,
    /// The string: a register with siblings, and its increments.
    Register = 3,
    /// Set members.
    SetMember = 6,
    /// Map fields: registers, and their increments.
    MapField = 7,
    /// Sorted set members with their scores, and the increments of those.
    ZsetMember = 10,
    /// List elements by position.
    ListItem = 13,
    /// HyperLogLog registers as one merged sketch.
    Sketch = 15,
    /// Stream entries; the subkey is the node that added the entry, then its id.
    StreamEntry = 16,
    /// The header of a stream, and its consumer groups.
    StreamState = 17,
    /// Stream bookkeeping; these cells alone do not make a key exist.
    StreamMark = 18,
    /// One creation of a bounded counter; the subkey is the dot that created it.
    Generation = 19,
    /// A datacenter's totals in a bounded counter; the subkey is the generation, then its name.
    Account = 20,
    /// The characters of a text by position.
    Text = 21,
    /// The chunks of a bitmap by number.
    Chunk = 22,
    /// The outermost value of a JSON document. The crate `json` has its layout.
    JsonRoot = 23,
    /// Its members and elements, by their containers.
    JsonValue = 24,
    /// The contents of its small containers, each in one cell.
    JsonPack = 25,
    /// The increments of its numbers.
    JsonSum = 26,
    /// The [edits](crate::types::patches) of a long string; they alone make no key exist.
    Patch = 27,
}

/// A key in its keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyAddress<'a> {
    /// The keyspace.
    pub keyspace: Keyspace,
    /// The key's bytes; empty names the keyspace as a whole (clears only).
    pub key: &'a [u8],
}

/// One cell of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CellAddress<'a> {
    /// The key.
    pub key: KeyAddress<'a>,
    /// Family byte and subkey.
    pub column: &'a [u8],
}

impl Family {
    /// Returns the family of a column's first byte.
    #[must_use]
    #[inline]
    pub const fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Self::Clear,
            2 => Self::KeyExpiry,
            3 => Self::Register,
            6 => Self::SetMember,
            7 => Self::MapField,
            10 => Self::ZsetMember,
            13 => Self::ListItem,
            15 => Self::Sketch,
            16 => Self::StreamEntry,
            17 => Self::StreamState,
            18 => Self::StreamMark,
            19 => Self::Generation,
            20 => Self::Account,
            21 => Self::Text,
            22 => Self::Chunk,
            23 => Self::JsonRoot,
            24 => Self::JsonValue,
            25 => Self::JsonPack,
            26 => Self::JsonSum,
            27 => Self::Patch,
            _ => return None,
        })
    }

    /// Returns the family of a column, or `None` for one of a future format.
    #[must_use]
    #[inline]
    pub fn of_column(column: &[u8]) -> Option<Self> {
        Self::from_byte(*column.first()?)
    }

    /// Returns whether a whole-key clear hides the family's versions. Accounts are cumulative
    /// totals, and end with their generation instead.
    #[must_use]
    pub const fn is_clearable(self) -> bool {
        !matches!(self, Self::Account)
    }

    /// Returns whether the family's cells hold a [counter](crate::types::counter) beside the
    /// written values.
    #[must_use]
    #[inline]
    pub const fn has_counters(self) -> bool {
        matches!(self, Self::Register | Self::MapField | Self::ZsetMember)
    }

    /// Returns whether the family holds the elements of a type that is made of many cells.
    #[must_use]
    #[inline]
    pub const fn is_collection(self) -> bool {
        match self {
            Self::Clear
            | Self::KeyExpiry
            | Self::Register
            | Self::Patch
            | Self::StreamMark
            | Self::Generation
            | Self::Account => false,
            Self::SetMember
            | Self::MapField
            | Self::ZsetMember
            | Self::ListItem
            | Self::Sketch
            | Self::StreamEntry
            | Self::StreamState
            | Self::Text
            | Self::Chunk
            | Self::JsonRoot
            | Self::JsonValue
            | Self::JsonPack
            | Self::JsonSum => true,
        }
    }

    /// Returns whether the family holds what is below the root of a document. That alone makes no
    /// key exist: an edit may have raced the deletion of the root.
    #[must_use]
    #[inline]
    pub const fn is_inside_document(self) -> bool {
        matches!(self, Self::JsonValue | Self::JsonPack | Self::JsonSum)
    }

    /// Builds a column of this family.
    #[must_use]
    pub fn column(self, subkey: &[u8]) -> Vec<u8> {
        let mut column = Vec::with_capacity(1 + subkey.len());
        column.push(self as u8);
        column.extend_from_slice(subkey);
        column
    }

    /// Calls `see` with a column of this family, which is not allocated if it is short.
    #[inline]
    pub fn with_column<T>(self, subkey: &[u8], see: impl FnOnce(&[u8]) -> T) -> T {
        with_concatenated([self as u8], [subkey, &[]], see)
    }
}

impl KeyAddress<'_> {
    /// Returns the 64-bit hash that places the key in the hash tree and in the store's order.
    #[must_use]
    pub fn hash(self) -> u64 {
        // Not as a seed: short keys collide between seeds that are close.
        xxh3_64(self.key) ^ u64::from(self.keyspace.0).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }
}

impl<'a> CellAddress<'a> {
    /// Creates an address.
    #[must_use]
    pub const fn new(keyspace: Keyspace, key: &'a [u8], column: &'a [u8]) -> Self {
        Self { key: KeyAddress { keyspace, key }, column }
    }

    /// Returns the family, or `None` for a column of a future format.
    #[must_use]
    #[inline]
    pub fn family(self) -> Option<Family> {
        Family::of_column(self.column)
    }

    /// Whether nobody can change the expiry of the cell's versions, so that each replica drops them
    /// by itself, at its expiry horizon. Everything else is removed by an operation.
    #[must_use]
    #[inline]
    pub fn has_fixed_expiry(self) -> bool {
        self.key.keyspace == Keyspace::OWN
            || matches!(self.family(), Some(Family::Generation | Family::Account))
    }

    /// Whether a replica with this horizon has dropped the cell's versions with this expiry.
    #[must_use]
    #[inline]
    pub fn is_dropped(self, expiry: Option<Millis>, horizon: Millis) -> bool {
        expiry.is_some_and(|expiry| expiry <= horizon && self.has_fixed_expiry())
    }

    /// Returns the subkey after the family byte.
    #[must_use]
    pub fn subkey(self) -> &'a [u8] {
        self.column.get(1..).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_keep_their_numbers() {
        for number in 0..=u8::MAX {
            let is_used = (1..=27).contains(&number) && ![4, 5, 8, 9, 11, 12, 14].contains(&number);
            let read = Family::from_byte(number).map(|family| family as u8);
            assert_eq!(read, is_used.then_some(number));
        }
    }

    #[test]
    fn key_hashes_depend_on_the_keyspace_and_never_change() {
        let hash = |keyspace, key| KeyAddress { keyspace: Keyspace(keyspace), key }.hash();
        assert_ne!(hash(1, b"a"), hash(2, b"a"));
        // Golden: disks and peers hold data placed by it.
        assert_eq!(hash(1, b"starling"), GOLDEN);
    }

    const GOLDEN: u64 = 10_269_839_271_061_741_490;
}
