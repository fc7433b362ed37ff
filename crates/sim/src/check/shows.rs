//! Checks a read against the writes that it must see; shared by several checkers.

use std::collections::BTreeSet;

use super::removal;
use crate::actions::{self, Action, Seen};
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
    match actions::seen(place, outcome) {
        Some(Seen::Sum(sum)) => check_sum(world, read, must_see, sum),
        Some(Seen::Items(items)) => check_items(world, read, must_see, &items),
        Some(Seen::Numbers(numbers)) => check_numbers(world, read, must_see, &numbers),
        None => Err(format!("{place} shows {outcome:?}")),
    }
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
    let lasts_until = answered.plus(world.setup.clock_error_ms(world.now));
    for record in world.history.of(place) {
        match record.action {
            Action::Put { item, .. } if !items.contains(&item) && must_see(record) => {
                let lasts =
                    world.history.expiry_bounds(record).0.is_none_or(|end| end > lasts_until);
                if lasts && !world.history.may_be_removed(record) {
                    return Err(format!("{item} of {place} is missing at n{node}"));
                }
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
    let is_wide = matches!(read.action, Action::ReadSiblings { .. });
    if !is_wide && world.setup.clock_error_ms(world.now) > 1 {
        return Ok(());
    }
    let is_write = |record: &&Record| matches!(record.action, Action::Write { .. });
    let writes: Vec<&Record> = world.history.of(place).filter(is_write).collect();
    for write in writes.iter().filter(|write| must_see(write)) {
        let is_it_or_later = |other: &&&Record| {
            let Action::Write { number, .. } = other.action else { return false };
            seen.contains(&number) && !other.is_before(write)
        };
        if writes.iter().find(is_it_or_later).is_none() {
            let wrote = &write.action;
            return Err(format!("{place} shows {seen:?} at n{}, after `{wrote}`", read.node + 1));
        }
    }
    Ok(())
}
