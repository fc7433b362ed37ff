//! All nodes show the same data at the end, lists in the same order.

use std::collections::BTreeMap;

use api::Outcome;

use super::FinalRead;
use crate::actions::{Place, Seen};

#[derive(Default)]
pub(super) struct Same {
    first: BTreeMap<Place, (usize, Seen, Outcome)>,
}

impl Same {
    pub(super) fn check(&mut self, read: &FinalRead) -> Result<(), String> {
        let FinalRead { at, place, seen, outcome, .. } = read;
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
