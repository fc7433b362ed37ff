//! Addresses a single value of a key: its string, a map field or a member.

use codec::put_slice;

use super::register;
use crate::{Family, Version};

/// One item of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Item<'a> {
    /// The string.
    String,
    /// A field of the map.
    Field(&'a [u8]),
    /// A member of the set; it has no value.
    Member(&'a [u8]),
    /// A member of the sorted set; its score is not read as a value.
    Scored(&'a [u8]),
}

impl Item<'_> {
    /// Returns the family of its cell.
    #[must_use]
    pub const fn family(self) -> Family {
        match self {
            Self::String => Family::Register,
            Self::Field(_) => Family::MapField,
            Self::Member(_) => Family::SetMember,
            Self::Scored(_) => Family::ZsetMember,
        }
    }

    /// Writes the column of its cell into `out`, which is cleared first.
    pub fn put_column(self, out: &mut Vec<u8>) {
        out.clear();
        out.push(self.family() as u8);
        match self {
            Self::String => {}
            Self::Field(name) => put_slice(out, name),
            Self::Member(name) | Self::Scored(name) => out.extend_from_slice(name),
        }
    }

    /// Writes the payload of a value into `out`, which is cleared first.
    pub fn put_payload(self, value: &[u8], out: &mut Vec<u8>) {
        out.clear();
        if !matches!(self, Self::Member(_)) {
            register::put_write(value, out);
        }
    }

    /// Returns the value of a cell's only version; `None` if its payload is malformed.
    #[must_use]
    #[inline]
    pub fn value_of<'v>(self, only: &Version<'v>) -> Option<&'v [u8]> {
        match self {
            Self::Member(_) => Some(&[]),
            Self::Scored(_) => None,
            _ => register::value_of(only),
        }
    }
}
