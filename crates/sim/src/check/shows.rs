//! Checks a read against the writes that it must see; shared by several checkers.

use std::collections::BTreeSet;

use causality::Millis;

use super::removal;
use crate::actions::{Action, Seen};
use crate::history::Record;
use crate::world::World;

/// Checks that a read reflects every earlier durable write that `must_see` selects.
pub(super) fn check(
    world: &World<'_>,
    read: &Record,
    must_see: impl Fn(&Record) -> bool,
) -> Result<(), String> {
    let place = read.action.place();
    let Some((_, outcome)) = &read.answer else { return Ok(()) };
    let must_see = |write: &Record| write.is_promised() && write.is_before(read) && must_see(write);
    match &read.seen {
        Some(Seen::Sum(sum)) => check_sum(world, read, must_see, *sum),
        Some(Seen::Items(items)) => check_items(world, read, must_see, items),
        Some(Seen::Numbers(numbers)) => check_numbers(world, read, must_see, numbers),
        None => Err(format!("{place} shows {outcome:?}")),
    }
}

/// Returns whether an item must still be there at a true time: no client may have removed it.
pub(super) fn must_remain(world: &World<'_>, put: &Record, at: Millis) -> bool {
    !may_expire(world, put, at) && !world.history.may_be_removed(put)
}

/// Returns whether an item may have expired by a true time, on some node's clock.
pub(super) fn may_expire(world: &World<'_>, put: &Record, by: Millis) -> bool {
    let latest_clock = by.plus(world.setup.clock_error_ms(world.now));
    // A deadline that was computed from a slow date has passed when the date is corrected.
    let has_passed = |end| end <= latest_clock || world.has_had_slow_date;
    world.history.expiry_bounds(put).0.is_some_and(has_passed)
}

fn check_sum(
    world: &World<'_>,
    read: &Record,
    must_see: impl Fn(&Record) -> bool,
    sum: i64,
) -> Result<(), String> {
    let (least, most) = world.history.sum_bounds(read.action.place(), must_see);
    if (least..=most).contains(&sum) {
        return Ok(());
    }
    let place = read.action.place();
    Err(format!("{place} read at n{} as {sum}, not {least} to {most}", read.node + 1))
}

fn check_items(
    world: &World<'_>,
    read: &Record,
    must_see: impl Fn(&Record) -> bool,
    items: &BTreeSet<u64>,
) -> Result<(), String> {
    let (place, node) = (read.action.place(), read.node + 1);
    let answered = read.succeeded_at().unwrap_or(read.asked);
    for record in world.history.of(place) {
        match record.action {
            Action::Put { item, .. }
                if !items.contains(&item)
                    && must_see(record)
                    && must_remain(world, record, answered) =>
            {
                return Err(format!("{item} of {place} is missing at n{node}"));
            }
            Action::Remove { item, .. }
                if items.contains(&item)
                    && must_see(record)
                    && removal::is_final(world, record) =>
            {
                return Err(format!("{item} of {place} was read after its removal"));
            }
            _ => {}
        }
    }
    Ok(())
}

/// A register must show each such write or a later one. A plain read picks among siblings by
/// timestamp, so it is checked only when clocks are exact.
fn check_numbers(
    world: &World<'_>,
    read: &Record,
    must_see: impl Fn(&Record) -> bool,
    seen: &BTreeSet<u64>,
) -> Result<(), String> {
    let place = read.action.place();
    let has_siblings = matches!(read.action, Action::ReadSiblings { .. });
    if !has_siblings && world.setup.clock_error_ms(world.now) > 1 {
        return Ok(());
    }
    let shown = world.history.writes(place).filter(|(_, number)| seen.contains(number));
    let shown: Vec<&Record> = shown.map(|(write, _)| write).collect();
    for (write, _) in world.history.writes(place) {
        if shown.iter().all(|shown| shown.is_before(write)) && must_see(write) {
            let wrote = &write.action;
            return Err(format!("{place} shows {seen:?} at n{}, after `{wrote}`", read.node + 1));
        }
    }
    Ok(())
}
