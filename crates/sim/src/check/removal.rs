//! Removals in real time: one that is begun when a write has been answered, at levels whose owners
//! overlap, sees the write, from any client and through any node, and removes it for good. A
//! removal looks at as many owners as it writes to.

use std::collections::BTreeSet;

use super::levels::overlaps;
use super::{Checker, Shown};
use crate::actions::{self, Action, Place, Seen};
use crate::history::Record;
use crate::observed::Observed;
use crate::world::World;

pub(super) struct Removal;

impl Checker for Removal {
    fn name(&self) -> &'static str {
        "deletes cover earlier writes"
    }

    fn observe(&mut self, world: &World<'_>, observed: &Observed<'_>) -> Result<(), String> {
        let Observed::Answered { record } = observed else { return Ok(()) };
        let record = world.history.record(*record);
        let (Some(_), Some((_, outcome))) = (record.succeeded_at(), &record.answer) else {
            return Ok(());
        };
        match record.action {
            Action::Remove { .. } | Action::Clear { .. } if actions::found_nothing(outcome) => {
                check_found_nothing(world, record)
            }
            Action::Read { place } => match actions::seen(place, outcome) {
                Some(Seen::Items(items)) => check_cleared(world, place, &items, |clear| {
                    let is_seen = overlaps(world, (record, record.levels.0), clear);
                    !record.is_sloppy && clear.is_before(record) && is_seen
                }),
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }

    fn end(&mut self, world: &World<'_>, shown: &Shown) -> Result<(), String> {
        let Seen::Items(items) = &shown.seen else { return Ok(()) };
        check_cleared(world, shown.place, items, |_| true)
    }
}

/// Returns whether a read-modify-write must see an earlier write.
fn sees(world: &World<'_>, actor: &Record, write: &Record) -> bool {
    let is_own = actor.session.is_some() && actor.session == write.session;
    write.is_promised()
        && write.is_before(actor)
        && !actor.is_sloppy
        && (is_own || overlaps(world, (actor, actor.levels.1), write))
}

/// Returns whether a removed item stays removed: a concurrent change of its expiry rewrites it.
pub(super) fn is_final(world: &World<'_>, take: &Record) -> bool {
    let Action::Remove { place: Place::Key(..), item } = take.action else { return true };
    world.history.extensions(item).all(|extension| sees(world, take, extension))
}

/// A removal finds an item that must exist, unless another client may have removed it.
fn check_found_nothing(world: &World<'_>, removal: &Record) -> Result<(), String> {
    let place = removal.action.place();
    let answered = removal.succeeded_at().unwrap_or(removal.asked);
    let lasts_until = answered.plus(world.setup.clock_error_ms(world.now));
    for put in world.history.of(place) {
        let Action::Put { item, .. } = put.action else { continue };
        let is_meant = match removal.action {
            Action::Remove { item: taken, .. } => taken == item,
            _ => true,
        };
        let others = world.history.of(place).filter(|other| !std::ptr::eq(*other, removal));
        let mut removals = others.filter(|other| match other.action {
            Action::Remove { item: taken, .. } => taken == item,
            Action::Clear { .. } => !other.is_before(put),
            _ => false,
        });
        let lasts = world.history.expiry_bounds(put).0.is_none_or(|end| end > lasts_until);
        if is_meant && lasts && sees(world, removal, put) && removals.next().is_none() {
            let (action, node) = (&removal.action, removal.node + 1);
            return Err(format!("`{action}` at n{node} missed {item}, inserted earlier"));
        }
    }
    Ok(())
}

/// What was there when a place was emptied is not there afterwards.
fn check_cleared(
    world: &World<'_>,
    place: Place,
    items: &BTreeSet<u64>,
    counts: impl Fn(&Record) -> bool,
) -> Result<(), String> {
    let clears = world.history.clears_of(place).filter(|clear| clear.is_promised());
    for clear in clears.filter(|clear| counts(clear)) {
        for put in world.history.of(place) {
            let Action::Put { item, .. } = put.action else { continue };
            if items.contains(&item) && sees(world, clear, put) {
                return Err(format!("{item} is in {place}, which was cleared after the insert"));
            }
        }
    }
    Ok(())
}
