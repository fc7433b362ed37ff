//! The known-wrong rules of bounded counters; without the feature, these functions change nothing.

use api::bounded::GenerationId;
use causality::{Actor, Dot};
use cells::types::bounded::Bounded;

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

    /// Returns the name of a new generation.
    pub(crate) fn birth(self, dot: Dot) -> Dot {
        if self.is(Mutation::GenerationReused) { Dot::new(Actor::from_bits(1), 1) } else { dot }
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
