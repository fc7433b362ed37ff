//! No lost writes: in the end every owner has every acknowledged item that no client tried to
//! remove, and counters include every acknowledged increment exactly once.

use super::{FinalRead, shows};
use crate::actions::Seen;
use crate::history::Record;
use crate::world::World;

pub(super) fn check(world: &World<'_>, read: &FinalRead) -> Result<(), String> {
    let (place, node) = (read.place, read.at + 1);
    match &read.seen {
        Seen::Sum(sum) => {
            let (least, most) = world.history.sum_bounds(place, Record::is_promised);
            if !(least..=most).contains(sum) {
                return Err(format!("{place} at n{node} shows {sum}, not {least} to {most}"));
            }
        }
        Seen::Items(items) => {
            for (put, item) in world.history.puts(place) {
                let is_missing = put.is_promised() && !items.contains(&item);
                if is_missing && shows::must_remain(world, put, read.answered) {
                    return Err(format!("{item} is not in {place} at n{node}"));
                }
            }
        }
        Seen::Numbers(numbers) => {
            let is_promised = world.history.writes(place).any(|(write, _)| write.is_promised());
            if is_promised && numbers.is_empty() {
                return Err(format!("{place} is missing at n{node}"));
            }
        }
    }
    Ok(())
}
