//! Sessions, wherever their clients connect: a session reads its own writes at any level, and what
//! it writes replaces what it had read or written before, on every replica.

use std::collections::{BTreeMap, BTreeSet};

use api::SessionId;
use node::QuorumMode;

use super::shows;
use crate::actions::{Action, Place, Seen};
use crate::history::Record;
use crate::world::World;

#[derive(Default)]
pub(super) struct Sessions {
    /// The numbers that a session has read or written at a place.
    known: BTreeMap<(SessionId, Place), BTreeSet<u64>>,
    /// By place and number: the numbers that its writer had seen, which it must supersede.
    replaced: BTreeMap<(Place, u64), BTreeSet<u64>>,
}

impl Sessions {
    /// A session is sequential, so each write replaces all that it has seen. A write taken by a
    /// fallback node replaces nothing.
    pub(super) fn note(&mut self, world: &World<'_>, record: &Record) {
        let Some(session) = record.session else { return };
        let place = record.action.place();
        let known = self.known.entry((session, place)).or_default();
        if let Action::Write { number, .. } = record.action {
            let is_done = record.succeeded_at().is_some();
            let is_strict = world.setup.coordination.quorum == QuorumMode::Strict;
            if record.is_at_owners(record.asked) && (is_strict || is_done) {
                self.replaced.insert((place, number), known.clone());
            }
            known.extend(is_done.then_some(number));
        } else if let Some(Seen::Numbers(seen)) = &record.seen {
            known.extend(seen);
        }
    }

    pub(super) fn check(&self, world: &World<'_>, read: &Record) -> Result<(), String> {
        if read.session.is_some() {
            shows::check(world, read, |write| write.session == read.session)?;
        }
        // No replica returns a number as a sibling of one that supersedes it. A fallback node may:
        // it has only what it was sent, and may lack the write between the two.
        let (Some(Seen::Numbers(seen)), false) = (&read.seen, read.is_sloppy) else {
            return Ok(());
        };
        let (place, node) = (read.action.place(), read.node + 1);
        for number in seen {
            let replaced = self.replaced.get(&(place, *number));
            if let Some(old) = replaced.and_then(|replaced| replaced.intersection(seen).next()) {
                return Err(format!(
                    "{place} shows {old} at n{node} beside {number}, its successor"
                ));
            }
        }
        Ok(())
    }
}
