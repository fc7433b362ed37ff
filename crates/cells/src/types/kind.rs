//! The types of keys, and the families of cells that each consists of.

use crate::{Families, Family};

/// The type of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A string with its counters.
    String,
    /// A set.
    Set,
    /// A map.
    Map,
    /// A sorted set.
    Zset,
    /// A list.
    List,
    /// A HyperLogLog.
    Sketch,
    /// A stream.
    Stream,
    /// A bounded counter.
    Bounded,
    /// A text.
    Text,
    /// A string in chunks.
    Bitmap,
    /// A JSON document.
    Json,
}

impl Kind {
    /// Every type, in the order of their families.
    pub(super) const ALL: [Self; 11] = [
        Self::String,
        Self::Set,
        Self::Map,
        Self::Zset,
        Self::List,
        Self::Sketch,
        Self::Stream,
        Self::Bounded,
        Self::Text,
        Self::Bitmap,
        Self::Json,
    ];

    /// Returns the type that a family belongs to, if any.
    #[must_use]
    pub const fn of(family: Family) -> Option<Self> {
        match family {
            Family::Clear | Family::KeyExpiry | Family::StreamMark | Family::Account => None,
            Family::Generation => Some(Self::Bounded),
            Family::StreamEntry | Family::StreamState => Some(Self::Stream),
            Family::Register | Family::Patch => Some(Self::String),
            Family::SetMember => Some(Self::Set),
            Family::MapField => Some(Self::Map),
            Family::ZsetMember => Some(Self::Zset),
            Family::ListItem => Some(Self::List),
            Family::Sketch => Some(Self::Sketch),
            Family::Text => Some(Self::Text),
            Family::Chunk => Some(Self::Bitmap),
            Family::JsonRoot | Family::JsonValue | Family::JsonPack | Family::JsonSum => {
                Some(Self::Json)
            }
        }
    }

    /// Returns the first family of a type; the families of one type have consecutive numbers.
    pub(super) const fn first_family(self) -> Family {
        match self {
            Self::String => Family::Register,
            Self::Set => Family::SetMember,
            Self::Map => Family::MapField,
            Self::Zset => Family::ZsetMember,
            Self::List => Family::ListItem,
            Self::Sketch => Family::Sketch,
            Self::Stream => Family::StreamEntry,
            Self::Text => Family::Text,
            Self::Bitmap => Family::Chunk,
            Self::Json => Family::JsonRoot,
            Self::Bounded => Family::Generation,
        }
    }

    /// The families whose versions can make a key exist as this type.
    pub(super) const fn showing(self) -> Families {
        let first = Families::NONE.with_possible(self.first_family());
        if matches!(self, Self::Stream) { first.with_possible(Family::StreamState) } else { first }
    }
}
