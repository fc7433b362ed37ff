//! The known-wrong rules of bounded counters; without the feature, these functions change nothing.

use api::Outcome;
use api::bounded::GenerationId;
use causality::{Actor, Dot};
use cells::types::bounded::{Account, Bounded, Gift};
use cells::{Cell, ReadCells, TypeError};

use super::Mutation;
use crate::context::Context;

/// The wrong rule that is switched on, for use while the context is borrowed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flaw(Option<Mutation>);

impl Flaw {
    pub(crate) const fn of(cx: &Context) -> Self {
        Self(cx.mutation)
    }

    fn is(self, mutation: Mutation) -> bool {
        cfg!(feature = "mutation") && self.0 == Some(mutation)
    }

    /// Alters what a datacenter reads of its own accounts.
    pub(crate) fn misread(
        self,
        cells: &mut impl ReadCells,
        counter: &mut Bounded,
        own: &str,
    ) -> Result<(), TypeError> {
        for generation in &mut counter.generations {
            if self.is(Mutation::AccountSiblingsIgnored) {
                // Not the newest: leases make that the successor's, unless clocks are far off.
                let first = |cell: &Cell<'_>| {
                    Account::of(&cell.live.first().copied().map(Cell::from).unwrap_or_default())
                };
                let account = cells.read(&generation.id.account_column(own), first)??;
                generation.accounts.insert(own.to_owned(), account);
            }
            if self.is(Mutation::GiftReadFromGiver) {
                for (from, giver) in generation.accounts.clone() {
                    let account = generation.accounts.entry(own.to_owned()).or_default();
                    let total = account.received_from(&from).max(giver.given_to(own));
                    account.received.insert(from, total);
                }
            }
        }
        Ok(())
    }

    /// Returns the name of a new generation.
    pub(crate) fn birth(self, dot: Dot) -> Dot {
        if self.is(Mutation::GenerationReused) { Dot::new(Actor::from_bits(1), 1) } else { dot }
    }

    /// Returns the value that a client is shown.
    pub(crate) fn shown(self, counter: &Bounded, value: u64) -> Outcome {
        if !self.is(Mutation::BoundedValueIsNet) {
            return Outcome::Integer(value.cast_signed());
        }
        let accounts = counter.generations.iter().flat_map(|one| one.accounts.values());
        Outcome::Integer(accounts.map(|one| one.added.wrapping_sub(one.taken).cast_signed()).sum())
    }

    /// Returns the total that a giver answers.
    pub(crate) fn told(self, gift: Gift) -> u64 {
        if self.is(Mutation::DebtIgnored) { gift.given } else { gift.total() }
    }

    /// Returns the total that a receiver stores.
    pub(crate) fn received(
        self,
        counter: &Bounded,
        id: GenerationId,
        (from, to): (&str, &str),
        total: u64,
    ) -> u64 {
        if !self.is(Mutation::ReceiveAdds) {
            return total;
        }
        let generation = counter.generations.iter().find(|one| one.id == id);
        let account = generation.and_then(|one| one.accounts.get(to));
        total.saturating_add(account.map_or(0, |account| account.received_from(from)))
    }
}
