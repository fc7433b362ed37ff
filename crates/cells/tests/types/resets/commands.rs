//! The commands on one key, what a client sees of it, and what a single Redis would do.

use std::collections::BTreeMap;

/// A moment, in ticks.
pub(super) type Time = u64;

/// The deadline of a key without expiry.
pub(super) const NEVER: Time = Time::MAX;

/// A field of a hash. A string has only [`STRING`].
pub(super) type Field = u8;

pub(super) const STRING: Field = 0;

/// What was added and subtracted. Each increment of a run is another power of two, so the sums tell
/// which increments they hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Totals {
    pub(super) plus: u64,
    pub(super) minus: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Command {
    /// `SET`, which brings its own deadline.
    Set { value: u64, deadline: Time },
    /// `HSET`.
    Put { field: Field, value: u64 },
    /// `INCRBY` or `HINCRBY`.
    Add { field: Field, by: Totals },
    /// `HDEL`.
    Remove { field: Field },
    /// `DEL`.
    Delete,
    /// `EXPIREAT`, or `PERSIST`.
    Expire { deadline: Time },
}

/// A key that exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct View {
    pub(super) fields: BTreeMap<Field, Shown>,
    pub(super) deadline: Time,
}

/// A field shows the sum of its value and its increments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Shown {
    pub(super) value: Option<u64>,
    pub(super) counted: Totals,
}

/// What a keyspace and its cluster have chosen.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Options {
    /// Whether creating a collection or counter states that it never expires.
    pub(super) states_creation: bool,
    /// Whether `DEL` also beats concurrent overwrites of the string that it deletes.
    pub(super) deletes_win: bool,
    /// Whether a whole key is deleted by a clear, as a large one is, and not by removals.
    pub(super) is_large: bool,
    /// How long after a deadline a write counts as late.
    pub(super) slack: Time,
}

impl Totals {
    pub(super) const NONE: Self = Self { plus: 0, minus: 0 };

    pub(super) const fn add(self, other: Self) -> Self {
        Self { plus: self.plus + other.plus, minus: self.minus + other.minus }
    }

    pub(super) fn max(self, other: Self) -> Self {
        Self { plus: self.plus.max(other.plus), minus: self.minus.max(other.minus) }
    }

    pub(super) const fn above(self, floor: Self) -> Self {
        Self {
            plus: self.plus.saturating_sub(floor.plus),
            minus: self.minus.saturating_sub(floor.minus),
        }
    }

    /// One bit for each increment.
    pub(super) const fn bits(self) -> u64 {
        self.plus | self.minus
    }
}

impl View {
    pub(super) fn has_only(&self, field: Field) -> bool {
        self.fields.keys().eq([&field])
    }
}

/// The key in a single Redis after a command.
pub(super) fn redis(before: Option<View>, now: Time, command: Command) -> Option<View> {
    let empty = || View { fields: BTreeMap::new(), deadline: NEVER };
    let written = |value| Shown { value: Some(value), counted: Totals::NONE };
    let mut view = before.filter(|view| now < view.deadline).unwrap_or_else(empty);
    match command {
        Command::Set { value, deadline } => {
            view = View { fields: [(STRING, written(value))].into(), deadline };
        }
        Command::Put { field, value } => _ = view.fields.insert(field, written(value)),
        Command::Add { field, by } => {
            let shown = view.fields.entry(field).or_default();
            shown.counted = shown.counted.add(by);
        }
        Command::Remove { field } => _ = view.fields.remove(&field),
        Command::Delete => view.fields.clear(),
        Command::Expire { deadline } => view.deadline = deadline,
    }
    (!view.fields.is_empty()).then_some(view)
}
