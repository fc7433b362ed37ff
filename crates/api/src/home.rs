//! The home of a keyspace: the datacenter whose primaries run its calls for all datacenters.

use cells::Keyspace;
use codec::{coded_enum, coded_struct};

use crate::{Call, KEYSPACE_COUNT, Operation, ShardOperation};

/// Where a keyspace's calls run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Home {
    /// The name of the datacenter.
    pub datacenter: String,
    /// What the others do while they cannot reach it.
    pub away: Away,
    /// Whether a majority of the owners there agrees on each call before it is applied anywhere.
    pub is_linearizable: bool,
}
coded_struct!(Home { datacenter, away, is_linearizable });

impl Home {
    /// In place of a datacenter's name: the owners of all datacenters agree.
    pub const ALL: &str = "all";

    /// Whether it is no single datacenter.
    #[must_use]
    pub fn is_everywhere(&self) -> bool {
        self.is_linearizable && self.datacenter == Self::ALL
    }
}

/// What a datacenter does with calls whose home it cannot reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Away {
    /// Refuses them: there is always one order.
    Refuse,
    /// Runs them at its own primary, as without a home: ids and jobs may repeat.
    Merge,
}
coded_enum!(Away { 0 => Refuse, 1 => Merge });

impl Away {
    /// Returns its name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Refuse => "refuse",
            Self::Merge => "merge",
        }
    }

    /// Finds it by its name, ignoring case.
    #[must_use]
    pub fn named(name: &[u8]) -> Option<Self> {
        let mut all = [Self::Refuse, Self::Merge].into_iter();
        all.find(|away| name.eq_ignore_ascii_case(away.name().as_bytes()))
    }
}

/// A set of the clients' keyspaces. The system keyspace is never in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Keyspaces(u32);
coded_struct!(Keyspaces { 0 });

impl Keyspaces {
    /// All of them.
    pub const ALL: Self = Self((1 << KEYSPACE_COUNT) - 1);

    /// The set of one keyspace.
    #[must_use]
    pub const fn of(keyspace: Keyspace) -> Self {
        Self(if matches!(keyspace.0, 1..=KEYSPACE_COUNT) { 1 << (keyspace.0 - 1) } else { 0 })
    }

    /// Adds a keyspace.
    pub const fn insert(&mut self, keyspace: Keyspace) {
        self.0 |= Self::of(keyspace).0;
    }

    /// Whether a keyspace is in it.
    #[must_use]
    pub const fn contains(self, keyspace: Keyspace) -> bool {
        self.0 & Self::of(keyspace).0 != 0
    }

    /// Whether none is.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Those that are in either.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Those that are in both.
    #[must_use]
    pub const fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// Those that are not in `other`.
    #[must_use]
    pub const fn difference(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Iterates over them in order.
    pub fn iter(self) -> impl Iterator<Item = Keyspace> {
        (1..=KEYSPACE_COUNT).map(Keyspace).filter(move |keyspace| self.contains(*keyspace))
    }
}

impl FromIterator<Keyspace> for Keyspaces {
    fn from_iter<I: IntoIterator<Item = Keyspace>>(keyspaces: I) -> Self {
        Self(keyspaces.into_iter().fold(0, |bits, keyspace| bits | Self::of(keyspace).0))
    }
}

impl<B> Call<B> {
    /// The keyspaces that it is known to use. A script may select others.
    #[must_use]
    pub fn keyspaces(&self) -> Keyspaces {
        match &self.operation {
            Operation::Atomic { keyspaces, .. } => *keyspaces,
            Operation::Batch(batch) => {
                let checked = batch.checks.iter().map(|check| check.keyspace);
                batch.parts.iter().map(|part| part.keyspace).chain(checked).collect()
            }
            Operation::OnShard { operation: ShardOperation::Clear { keyspaces }, .. } => {
                keyspaces.iter().copied().collect()
            }
            _ => Keyspaces::of(self.keyspace),
        }
    }
}
