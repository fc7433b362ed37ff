//! Client actions. Every data type maps to one of three models, so that one checker serves all:
//! unique items that are inserted and removed, counters, and registers with increasing values.

mod command;
mod draw;
mod script;

use std::collections::BTreeSet;
use std::fmt;

use causality::Millis;

pub(crate) use command::{command, first_failure, found_nothing, look, seen};
pub(crate) use draw::draw;
pub(crate) use script::{outcome_of, scripted};

/// The target of an action: a key, or a part of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    /// A string used as a counter.
    Counter(u8),
    /// A map field used as a counter.
    FieldCounter(u8),
    /// A string that is repeatedly overwritten.
    Register(u8),
    /// A map field that is repeatedly overwritten.
    FieldRegister(u8),
    /// The members of a set.
    Set(u8),
    /// The fields of a map.
    Map(u8),
    /// A key that holds a single item.
    Key(Kind, u64),
    /// The members of a sorted set.
    Zset(u8),
    /// A member of a sorted set whose score is used as a counter.
    ScoreCounter(u8),
    /// A member of a sorted set whose score is repeatedly overwritten.
    Score(u8),
    /// The elements of a list.
    List(u8),
    /// Two sets of one shard, always written together.
    Pair(u8),
}

/// The data type of a single-item key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    String,
    Counter,
    Set,
    Map,
    Zset,
    List,
    Sketch,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Adds to a counter.
    Add { place: Place, by: i64 },
    /// Inserts a unique item.
    Put { place: Place, item: u64, until: Option<Millis> },
    /// Changes an item's expiry.
    Extend { place: Place, item: u64, until: Millis },
    /// Removes an item that a client has inserted, or tried to.
    Remove { place: Place, item: u64 },
    /// Deletes a whole collection.
    Clear { place: Place },
    /// Writes a number higher than any before.
    Write { place: Place, number: u64 },
    /// Reads the current value.
    Read { place: Place },
    /// Reads every concurrent version.
    ReadSiblings { place: Place },
}

/// The result of a read, in terms of its model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Seen {
    Sum(i64),
    Items(BTreeSet<u64>),
    /// A register's values; empty if it has none.
    Numbers(BTreeSet<u64>),
}

/// How often each kind of place is used, relative to the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mix {
    weights: [u32; KINDS.len()],
    /// Whether expiries are changed after a write.
    extends: bool,
    /// Whether single-item keys use every data type, or only strings.
    varies: bool,
    /// How many places of a kind there are.
    places: u8,
}

/// A constructor for each kind of place, given its number. A `Key`'s type and item are drawn later.
const KINDS: [fn(u8) -> Place; 12] = [
    Place::Counter,
    Place::FieldCounter,
    Place::Register,
    Place::FieldRegister,
    Place::Set,
    Place::Map,
    |_| Place::Key(Kind::String, 0),
    Place::Zset,
    Place::ScoreCounter,
    Place::Score,
    Place::List,
    Place::Pair,
];

impl Action {
    pub(crate) const fn place(&self) -> Place {
        match self {
            Self::Add { place, .. }
            | Self::Put { place, .. }
            | Self::Extend { place, .. }
            | Self::Remove { place, .. }
            | Self::Clear { place }
            | Self::Write { place, .. }
            | Self::Read { place }
            | Self::ReadSiblings { place } => *place,
        }
    }

    /// Returns the action with its expiry shifted by `by_ms`.
    pub(crate) fn later(&self, by_ms: i64) -> Self {
        let later = |at: Millis| Millis(at.0.saturating_add_signed(by_ms));
        match *self {
            Self::Put { place, item, until } => Self::Put { place, item, until: until.map(later) },
            Self::Extend { place, item, until } => {
                Self::Extend { place, item, until: later(until) }
            }
            _ => self.clone(),
        }
    }

    pub(crate) const fn is_read(&self) -> bool {
        matches!(self, Self::Read { .. } | Self::ReadSiblings { .. })
    }
}

impl Kind {
    const ALL: [Self; 7] =
        [Self::String, Self::Counter, Self::Set, Self::Map, Self::Zset, Self::List, Self::Sketch];

    const fn name(self) -> &'static str {
        match self {
            Self::String => "key",
            Self::Counter => "count",
            Self::Set => "members",
            Self::Map => "fields",
            Self::Zset => "ranks",
            Self::List => "queue",
            Self::Sketch => "sketch",
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, number) = match self {
            Self::Counter(number) => ("counter", u64::from(*number)),
            Self::FieldCounter(number) => ("tally", u64::from(*number)),
            Self::Register(number) => ("register", u64::from(*number)),
            Self::FieldRegister(number) => ("field", u64::from(*number)),
            Self::Set(number) => ("set", u64::from(*number)),
            Self::Map(number) => ("map", u64::from(*number)),
            Self::Key(kind, number) => (kind.name(), *number),
            Self::Zset(number) => ("zset", u64::from(*number)),
            Self::ScoreCounter(number) => ("points", u64::from(*number)),
            Self::Score(number) => ("score", u64::from(*number)),
            Self::List(number) => ("list", u64::from(*number)),
            Self::Pair(number) => ("pair", u64::from(*number)),
        };
        write!(f, "{name}{number}")
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add { place, by } => write!(f, "add {by} to {place}"),
            Self::Put { place, item, until: None } => write!(f, "insert {item} into {place}"),
            Self::Put { place, item, until: Some(until) } => {
                write!(f, "insert {item} into {place}, expiring at {}", until.0)
            }
            Self::Extend { place, item, until } => {
                write!(f, "expire {item} of {place} at {}", until.0)
            }
            Self::Remove { place, item } => write!(f, "remove {item} from {place}"),
            Self::Clear { place } => write!(f, "clear {place}"),
            Self::Write { place, number } => write!(f, "write {number} into {place}"),
            Self::Read { place } => write!(f, "read {place}"),
            Self::ReadSiblings { place } => write!(f, "read all versions of {place}"),
        }
    }
}
