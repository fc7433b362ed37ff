//! No resurrection: an item is not read after its removal was acknowledged or it has expired. Each
//! item is inserted once, so a removal that found it has seen its only version.

use std::collections::BTreeSet;

use causality::Millis;

use super::levels::overlaps;
use super::{FinalRead, removal};
use crate::actions::{Action, Kind, Place, Seen};
use crate::history::Record;
use crate::world::World;

/// An item that was never inserted, or has expired, is never shown.
pub(super) fn check_read(world: &World<'_>, read: &Record) -> Result<(), String> {
    let Some(Seen::Items(items)) = &read.seen else { return Ok(()) };
    let place = read.action.place();
    // Only strings carry their expiry; for other types it is a separate write, and may be late.
    let is_string = matches!(place, Place::Key(Kind::String, _));
    for (put, item) in world.history.puts(place) {
        let mut expiries = world.history.extensions(item).chain([put]);
        if items.contains(&item)
            && has_expired(world, put, read.asked)
            && (is_string || expiries.all(|write| overlaps(world, read, write)))
        {
            return Err(format!("n{} returns expired {item} of {place}", read.node + 1));
        }
    }
    check_inserted(world, place, items)
}

pub(super) fn check_final(world: &World<'_>, read: &FinalRead) -> Result<(), String> {
    let Seen::Items(items) = &read.seen else { return Ok(()) };
    for record in world.history.of(read.place) {
        let (item, is_gone) = match record.action {
            Action::Remove { item, .. } => {
                (item, record.is_promised() && removal::is_final(world, record))
            }
            Action::Put { item, .. } => (item, has_expired(world, record, read.asked)),
            _ => continue,
        };
        if is_gone && items.contains(&item) {
            return Err(format!("{item} is in {} at n{} again", read.place, read.at + 1));
        }
    }
    check_inserted(world, read.place, items)
}

/// Returns whether an item has expired by a true time, whatever the nodes' clocks show.
fn has_expired(world: &World<'_>, put: &Record, by: Millis) -> bool {
    let surely_past = by.minus(world.setup.clock_error_ms(world.now));
    world.history.expiry_bounds(put).1.is_some_and(|end| end < surely_past)
}

fn check_inserted(world: &World<'_>, place: Place, items: &BTreeSet<u64>) -> Result<(), String> {
    let inserted: BTreeSet<u64> = world.history.puts(place).map(|(_, item)| item).collect();
    match items.difference(&inserted).next() {
        None => Ok(()),
        Some(item) => Err(format!("{item} of {place} was never inserted")),
    }
}
