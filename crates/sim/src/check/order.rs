//! Calls on a key have one order within a datacenter: while nothing is wrong there, a read shows
//! the last write that was answered before it, or a later one, whichever nodes were asked.

use crate::actions::Seen;
use crate::history::Record;
use crate::world::World;

pub(super) fn check(world: &World<'_>, read: &Record) -> Result<(), String> {
    let (setup, place) = (world.setup, read.action.place());
    let is_promised = setup.order == api::CallOrder::Primary
        && setup.datacenters.len() == 1
        && setup.fault_every_ms.is_none();
    let (Some(Seen::Numbers(shown)), true) = (&read.seen, is_promised) else { return Ok(()) };
    for (write, _) in world.history.writes(place).filter(|(write, _)| write.is_before(read)) {
        let mut seen = world.history.writes(place).filter(|(_, number)| shown.contains(number));
        if seen.all(|(seen, _)| seen.is_before(write)) {
            return Err(format!("{place} shows {shown:?} after {}", write.action));
        }
    }
    Ok(())
}
