//! Quorums after changes of members: once the cluster has settled, every member answers a read at
//! quorum, at the first try and in time, with the data that a single owner has.

use api::{Call, Level};

use super::FinalRead;
use crate::actions;
use crate::world::World;

const WAIT_MS_MAX: u64 = 2_000;

pub(super) fn check(world: &mut World<'_>, read: &FinalRead) -> Result<(), String> {
    let (place, asked) = (read.place, world.now);
    let outcome = world.look(read.at, Call { read: Level::Quorum, ..actions::look(place) });
    let seen = outcome.as_ref().and_then(|outcome| actions::seen(place, outcome));
    let took_ms = world.now.0 - asked.0;
    if seen.as_ref() == Some(&read.seen) && took_ms <= WAIT_MS_MAX {
        return Ok(());
    }
    let (node, expected) = (read.at + 1, &read.outcome);
    Err(format!("{place} at n{node} is {outcome:?} after {took_ms} ms, not {expected:?}"))
}
