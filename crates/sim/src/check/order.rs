//! Calls on a key have one order within a datacenter: while nothing is wrong there, a read shows
//! the last write that was answered before it, or a later one, whichever nodes were asked.

use super::{Checker, actions};
use crate::actions::{Action, Seen};
use crate::history::Record;
use crate::observed::Observed;
use crate::world::World;

pub(super) struct Order;

impl Checker for Order {
    fn name(&self) -> &'static str {
        "per-key ordering"
    }

    fn observe(&mut self, world: &World<'_>, observed: &Observed<'_>) -> Result<(), String> {
        let setup = world.setup;
        let is_promised = setup.coordination.has_primaries
            && setup.datacenters.len() == 1
            && setup.fault_every_ms.is_none();
        let Some(read) = observed.read(world).filter(|_| is_promised) else { return Ok(()) };
        let place = read.action.place();
        let seen = read.answer.as_ref().and_then(|(_, outcome)| actions::seen(place, outcome));
        let Some(Seen::Numbers(shown)) = seen else { return Ok(()) };
        let number = |write: &Record| match write.action {
            Action::Write { number, .. } => Some(number),
            _ => None,
        };
        let writes = || world.history.of(place).filter(|write| number(write).is_some());
        let is_over = |write: &Record| {
            let is_shown =
                |one: &&Record| number(one).is_some_and(|number| shown.contains(&number));
            write.is_before(read) && writes().filter(is_shown).all(|one| one.is_before(write))
        };
        match writes().find(|write| is_over(write)) {
            Some(missed) => Err(format!("{place} shows {shown:?} after {}", missed.action)),
            None => Ok(()),
        }
    }
}
