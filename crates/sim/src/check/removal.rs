//! Deletes cover earlier writes: a removal that starts after a write was acknowledged, at
//! overlapping levels, sees that write and removes it permanently, whichever client and node it
//! uses. A removal reads as many owners as it writes to.

use std::collections::BTreeSet;

use super::levels::overlaps;
use super::{FinalRead, shows};
use crate::actions::{self, Action, Place, Seen};
use crate::history::Record;
use crate::world::World;

/// A removal finds an item that must exist, unless another client may have removed it.
pub(super) fn check_write(world: &World<'_>, removal: &Record) -> Result<(), String> {
    let is_removal = matches!(removal.action, Action::Remove { .. } | Action::Clear { .. });
    let (Some((answered, outcome)), true) = (&removal.answer, is_removal) else { return Ok(()) };
    if !actions::found_nothing(outcome) {
        return Ok(());
    }
    let place = removal.action.place();
    for (put, item) in world.history.puts(place) {
        let may_remove = |record: &Record| match record.action {
            Action::Remove { item: removed, .. } => removed == item,
            Action::Clear { .. } => !record.is_before(put),
            _ => false,
        };
        let mut others = world.history.of(place).filter(|other| !std::ptr::eq(*other, removal));
        let is_missed = may_remove(removal) && sees(world, removal, put);
        if is_missed && !shows::may_expire(world, put, *answered) && !others.any(may_remove) {
            let (action, node) = (&removal.action, removal.node + 1);
            return Err(format!("`{action}` at n{node} missed {item}, inserted earlier"));
        }
    }
    Ok(())
}

pub(super) fn check_read(world: &World<'_>, read: &Record) -> Result<(), String> {
    let (Some(Seen::Items(items)), false) = (&read.seen, read.is_sloppy) else { return Ok(()) };
    let must_see = |clear: &Record| clear.is_before(read) && overlaps(world, read, clear);
    check_cleared(world, read.action.place(), items, must_see)
}

pub(super) fn check_final(world: &World<'_>, read: &FinalRead) -> Result<(), String> {
    let Seen::Items(items) = &read.seen else { return Ok(()) };
    check_cleared(world, read.place, items, |_| true)
}

/// Returns whether a read-modify-write must see an earlier write.
fn sees(world: &World<'_>, actor: &Record, write: &Record) -> bool {
    let is_own = actor.session.is_some() && actor.session == write.session;
    write.is_promised()
        && write.is_before(actor)
        && !actor.is_sloppy
        && (is_own || overlaps(world, actor, write))
}

/// Returns whether a removed item stays removed: a concurrent change of its expiry rewrites it.
pub(super) fn is_final(world: &World<'_>, removal: &Record) -> bool {
    let Action::Remove { place: Place::Key(..), item } = removal.action else { return true };
    world.history.extensions(item).all(|extension| sees(world, removal, extension))
}

/// Checks that no item that a clear must have seen is read after that clear.
fn check_cleared(
    world: &World<'_>,
    place: Place,
    items: &BTreeSet<u64>,
    counts: impl Fn(&Record) -> bool,
) -> Result<(), String> {
    let clears = world.history.clears_of(place).filter(|clear| clear.is_promised());
    for clear in clears.filter(|clear| counts(clear)) {
        for (put, item) in world.history.puts(place) {
            if items.contains(&item) && sees(world, clear, put) {
                return Err(format!("{item} is in {place}, which was cleared after the insert"));
            }
        }
    }
    Ok(())
}
