//! The client keyspaces, `db0` to `db15`, and their default consistency.

use std::cell::Cell;
use std::fmt;

use cells::Keyspace;
use thiserror::Error;

use crate::streams::StreamReads;
use crate::{CallOrder, Keyspaces, Level, LevelError, Staleness};

/// The number of keyspaces available to clients.
pub const KEYSPACE_COUNT: u32 = 16;

/// The key of the cluster's Redis parameters, in the system keyspace.
pub const PARAMETERS_KEY: &str = "parameters";

/// Parses a keyspace name such as `db0`.
#[must_use]
pub fn parse_keyspace(name: &[u8]) -> Option<Keyspace> {
    let digits = std::str::from_utf8(name.strip_prefix(b"db")?).ok()?;
    let is_plain = digits.bytes().all(|byte| byte.is_ascii_digit());
    let is_short = digits.len() == 1 || !digits.starts_with('0');
    let number: u32 = digits.parse().ok().filter(|_| is_plain && is_short)?;
    // Keyspace 0 is never a client's.
    (number < KEYSPACE_COUNT).then_some(Keyspace(number + 1))
}

/// Returns the name of a client keyspace.
#[must_use]
pub fn keyspace_name(keyspace: Keyspace) -> String {
    format!("db{}", keyspace.0.saturating_sub(1))
}

/// Iterates over the client keyspaces, each with its name.
pub fn keyspaces() -> impl Iterator<Item = (Keyspace, String)> {
    (1..=KEYSPACE_COUNT).map(Keyspace).map(|keyspace| (keyspace, keyspace_name(keyspace)))
}

/// The consistency options of calls that do not set their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Consistency {
    /// How many owners take part in a read.
    pub read: Level,
    /// How many owners must have applied a write before it is answered.
    pub write: Level,
    /// How stale an answer may be; `None` when it may be as stale as the level allows.
    pub staleness: Option<Staleness>,
    /// Which node executes calls.
    pub order: CallOrder,
    /// Which entries a stream read may return.
    pub streams: StreamReads,
    /// What becomes of a transaction whose keys have several primaries. Only keyspaces set it.
    pub atomicity: Atomicity,
    /// What a delete of a string removes. Only keyspaces set it.
    pub deletes: Deletes,
}

/// What a delete of a string removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletes {
    /// What it has seen: a concurrent `SET` survives.
    Observed,
    /// Also concurrent overwrites of what it has seen, as a logout must.
    Win,
}

/// What becomes of a transaction or an atomic command on several shards of a sharded cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Atomicity {
    /// It is refused, since it would not be atomic as a whole.
    Whole,
    /// It runs, and only its part in each shard is atomic.
    Shard,
}

/// Why a consistency option was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConsistencyError {
    /// No such option.
    #[error(
        "expected READ, WRITE, STALENESS, ORDER, STREAMS, ATOMICITY or DELETES, each with a value"
    )]
    Unknown,
    /// No such level.
    #[error("{0}")]
    Level(#[from] LevelError),
    /// The level is valid only for writes.
    #[error("level any is for writes only")]
    WritesOnly,
    /// The value is not a staleness bound.
    #[error("'{0}' is not a staleness bound: expected milliseconds, or off")]
    Staleness(String),
    /// No such order.
    #[error("'{0}' is not a valid order: expected primary or near")]
    Order(String),
    /// No such stream read mode.
    #[error("'{0}' is not a stream read mode: expected complete or fast")]
    Streams(String),
    /// No such atomicity.
    #[error("'{0}' is not a valid atomicity: expected whole or shard")]
    Atomicity(String),
    /// No such kind of deletes.
    #[error("'{0}' is not a valid delete mode: expected observed or win")]
    Deletes(String),
}

impl Default for Consistency {
    fn default() -> Self {
        let (read, write) = (Level::LocalOne, Level::LocalQuorum);
        Self {
            read,
            write,
            staleness: None,
            order: CallOrder::Primary,
            streams: StreamReads::Complete,
            atomicity: Atomicity::Whole,
            deletes: Deletes::Observed,
        }
    }
}

impl Consistency {
    /// Sets one of the options that [`Self::describe`] names, ignoring case.
    ///
    /// # Errors
    /// The option or its value is invalid; nothing was changed.
    pub fn set(&mut self, what: &str, value: &str) -> Result<(), ConsistencyError> {
        match what.to_ascii_lowercase().as_str() {
            "read" => match value.parse()? {
                Level::Any => return Err(ConsistencyError::WritesOnly),
                level => self.read = level,
            },
            "write" => self.write = value.parse()?,
            "staleness" if value.eq_ignore_ascii_case("off") => self.staleness = None,
            "staleness" => {
                let is_number = value.bytes().all(|byte| byte.is_ascii_digit());
                let ms = value.parse().ok().filter(|_| is_number);
                let wrong = || ConsistencyError::Staleness(value.to_owned());
                self.staleness = Some(Staleness(ms.ok_or_else(wrong)?));
            }
            "order" => {
                let wrong = || ConsistencyError::Order(value.to_owned());
                self.order = CallOrder::named(value).ok_or_else(wrong)?;
            }
            "streams" => {
                let wrong = || ConsistencyError::Streams(value.to_owned());
                self.streams = StreamReads::named(value).ok_or_else(wrong)?;
            }
            "atomicity" if value.eq_ignore_ascii_case("whole") => self.atomicity = Atomicity::Whole,
            "atomicity" if value.eq_ignore_ascii_case("shard") => self.atomicity = Atomicity::Shard,
            "atomicity" => return Err(ConsistencyError::Atomicity(value.to_owned())),
            "deletes" if value.eq_ignore_ascii_case("observed") => self.deletes = Deletes::Observed,
            "deletes" if value.eq_ignore_ascii_case("win") => self.deletes = Deletes::Win,
            "deletes" => return Err(ConsistencyError::Deletes(value.to_owned())),
            _ => return Err(ConsistencyError::Unknown),
        }
        Ok(())
    }

    /// Returns every option with its value, in the form that [`Self::set`] accepts.
    #[must_use]
    pub fn describe(&self) -> [(&'static str, String); 7] {
        let staleness = self.staleness.map_or("off".to_owned(), |Staleness(ms)| ms.to_string());
        [
            ("read", self.read.name().to_owned()),
            ("write", self.write.name().to_owned()),
            ("staleness", staleness),
            ("order", self.order.name().to_owned()),
            ("streams", self.streams.name().to_owned()),
            (
                "atomicity",
                if self.atomicity == Atomicity::Whole { "whole" } else { "shard" }.into(),
            ),
            ("deletes", if self.deletes == Deletes::Win { "win" } else { "observed" }.into()),
        ]
    }
}

/// The consistency of every keyspace at one node, shared by all its clients.
#[derive(Default)]
pub struct KeyspaceConsistency {
    options: [Cell<Consistency>; KEYSPACE_COUNT as usize],
    /// The keyspaces that are linearizable.
    pub linearizable: Cell<Keyspaces>,
    winning_deletes: Cell<Keyspaces>,
}

impl fmt::Debug for KeyspaceConsistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.options.iter().map(Cell::get)).finish()
    }
}

impl KeyspaceConsistency {
    /// Returns a keyspace's consistency options.
    #[must_use]
    pub fn of(&self, keyspace: Keyspace) -> Consistency {
        self.cell(keyspace).map_or_default(Cell::get)
    }

    /// Sets a keyspace's consistency options.
    pub fn set(&self, keyspace: Keyspace, consistency: Consistency) {
        if let Some(cell) = self.cell(keyspace) {
            cell.set(consistency);
            let mut winning = self.winning_deletes.get().difference(Keyspaces::of(keyspace));
            if consistency.deletes == Deletes::Win {
                winning.insert(keyspace);
            }
            self.winning_deletes.set(winning);
        }
    }

    /// Returns the keyspaces whose deletes [win](Deletes::Win).
    #[must_use]
    pub const fn winning_deletes(&self) -> Keyspaces {
        self.winning_deletes.get()
    }

    fn cell(&self, keyspace: Keyspace) -> Option<&Cell<Consistency>> {
        self.options.get(usize::try_from(keyspace.0.checked_sub(1)?).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_canonical_keyspace_names_parse() {
        for (keyspace, name) in keyspaces() {
            assert_eq!(parse_keyspace(name.as_bytes()), Some(keyspace));
        }
        for name in ["", "db", "db16", "db-1", "db+1", "db01", "DB1", "1", "db1 "] {
            assert_eq!(parse_keyspace(name.as_bytes()), None, "{name}");
        }
    }

    #[test]
    fn consistency_settings_round_trip_and_invalid_values_are_refused() {
        let mut consistency = Consistency::default();
        for (what, value) in [
            ("READ", "quorum"),
            ("write", "ALL"),
            ("Staleness", "500"),
            ("order", "NEAR"),
            ("streams", "complete"),
            ("atomicity", "Shard"),
            ("deletes", "WIN"),
        ] {
            consistency.set(what, value).unwrap();
        }
        let expected = [
            ("read", "quorum"),
            ("write", "all"),
            ("staleness", "500"),
            ("order", "near"),
            ("streams", "complete"),
            ("atomicity", "shard"),
            ("deletes", "win"),
        ];
        let shown = consistency.describe();
        assert_eq!(shown.each_ref().map(|(what, value)| (*what, value.as_str())), expected);
        let mut other = Consistency::default();
        shown.iter().for_each(|(what, value)| other.set(what, value).unwrap());
        assert_eq!(other, consistency);
        for (what, value) in [
            ("read", "any"),
            ("read", "most"),
            ("staleness", "soon"),
            ("staleness", "-1"),
            ("staleness", ""),
            ("order", "far"),
            ("atomicity", "some"),
            ("deletes", "lose"),
            ("ttl", "5"),
        ] {
            assert!(other.set(what, value).is_err(), "{what} {value}");
            assert_eq!(other, consistency);
        }
        consistency.set("staleness", "OFF").unwrap();
        assert_eq!(consistency.staleness, None);
    }

    #[test]
    fn each_keyspace_has_a_consistency_of_its_own() {
        let usual_consistency = KeyspaceConsistency::default();
        let strict = Consistency { read: Level::Quorum, ..Consistency::default() };
        usual_consistency.set(Keyspace(3), strict);
        usual_consistency.set(Keyspace(0), strict);
        usual_consistency.set(Keyspace(17), strict);
        for (keyspace, _) in keyspaces() {
            let expected = if keyspace == Keyspace(3) { strict } else { Consistency::default() };
            assert_eq!(usual_consistency.of(keyspace), expected, "{keyspace:?}");
        }
        assert_eq!(usual_consistency.of(Keyspace(0)), Consistency::default());
    }
}
