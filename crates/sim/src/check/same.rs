//! All nodes show the same data at the end, lists in the same order.

use std::collections::BTreeMap;

use api::Outcome;

use super::{Checker, Shown};
use crate::actions::{Place, Seen};
use crate::world::World;

#[derive(Default)]
pub(super) struct Same {
    first: BTreeMap<Place, (usize, Seen, Outcome)>,
    /// The final reads start over when this changes.
    data_loss_count: usize,
}

impl Checker for Same {
    fn name(&self) -> &'static str {
        "equal final reads"
    }

    fn end(&mut self, world: &World<'_>, shown: &Shown) -> Result<(), String> {
        if self.data_loss_count != world.data_loss_count {
            *self = Self { first: BTreeMap::new(), data_loss_count: world.data_loss_count };
        }
        let Shown { at, place, seen, outcome, .. } = shown;
        // These keys may expire between two reads.
        if matches!(place, Place::Key(..)) {
            return Ok(());
        }
        let (first, first_seen, first_outcome) =
            self.first.entry(*place).or_insert_with(|| (*at, seen.clone(), outcome.clone()));
        let is_same = match place {
            Place::List(_) => first_outcome == outcome,
            _ => first_seen == seen,
        };
        if is_same {
            return Ok(());
        }
        let (first, at) = (*first + 1, at + 1);
        Err(format!("{place} is {first_outcome:?} at n{first} and {outcome:?} at n{at}"))
    }
}
