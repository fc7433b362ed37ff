//! The account of one datacenter in a bounded counter: totals that only rise.

use std::fmt;

use codec::{Coded, coded_struct};
use sorted::VecMap;

use crate::{Cell, Family, TypeError};

/// What one datacenter has added, taken, given and received. Only its primary writes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Account {
    /// The units added there.
    pub added: u64,
    /// The units taken there.
    pub taken: u64,
    /// The rights given to each other datacenter.
    pub given: VecMap<String, u64>,
    /// The rights received from each other datacenter.
    pub received: VecMap<String, u64>,
}
coded_struct!(Account { added, taken, given, received });

impl Account {
    /// Merges the versions of a cell by the maximum of each total.
    ///
    /// Siblings come from a primary that was replaced. Its successor has every acknowledged
    /// version, so the maximum is never below what a client was told.
    ///
    /// # Errors
    /// A `Malformed` payload.
    pub fn of(cell: &Cell<'_>) -> Result<Self, TypeError> {
        let mut merged = Self::default();
        for version in &cell.live {
            let one = Self::from_bytes(version.payload);
            let one = one.map_err(|_| TypeError::Malformed(Family::Account))?;
            merged.added = merged.added.max(one.added);
            merged.taken = merged.taken.max(one.taken);
            one.given.into_iter().for_each(|(to, total)| raise(&mut merged.given, to, total));
            for (from, total) in one.received {
                raise(&mut merged.received, from, total);
            }
        }
        Ok(merged)
    }

    /// The units that the datacenter may take or give.
    #[must_use]
    pub fn rights(&self) -> u64 {
        clamp(self.balance())
    }

    /// By how much it has spent more than it had. Only unacknowledged writes cause a debt.
    #[must_use]
    pub fn debt(&self) -> u64 {
        clamp(-self.balance())
    }

    /// The total given to a datacenter.
    #[must_use]
    pub fn given_to(&self, to: &str) -> u64 {
        self.given.get(to).copied().unwrap_or(0)
    }

    /// The total received from a datacenter.
    #[must_use]
    pub fn received_from(&self, from: &str) -> u64 {
        self.received.get(from).copied().unwrap_or(0)
    }

    /// The balance without the gifts that it has made.
    pub(super) fn before_gifts(&self) -> i128 {
        i128::from(self.added) + sum(&self.received) - i128::from(self.taken)
    }

    fn balance(&self) -> i128 {
        self.before_gifts() - sum(&self.given)
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "added {}, taken {}", self.added, self.taken)?;
        self.given.iter().try_for_each(|(to, total)| write!(f, ", {total} to {to}"))?;
        self.received.iter().try_for_each(|(from, total)| write!(f, ", {total} from {from}"))
    }
}

pub(super) fn raise(totals: &mut VecMap<String, u64>, name: String, total: u64) {
    let known = totals.entry(name).or_default();
    *known = total.max(*known);
}

/// Limits an amount to what a reply can hold: zero to `i64::MAX`.
pub(super) fn clamp(amount: i128) -> u64 {
    i64::try_from(amount.max(0)).unwrap_or(i64::MAX).unsigned_abs()
}

fn sum(totals: &VecMap<String, u64>) -> i128 {
    totals.values().copied().map(i128::from).sum()
}
