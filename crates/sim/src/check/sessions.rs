//! Sessions, wherever their clients connect: a session reads its own writes at any level, and what
//! it writes replaces what it had read or written before, on every replica.

use std::collections::{BTreeMap, BTreeSet};

use api::SessionId;
use node::QuorumMode;

use super::{Checker, shows};
use crate::actions::{self, Action, Place, Seen};
use crate::history::Record;
use crate::observed::Observed;
use crate::world::World;

#[derive(Default)]
pub(super) struct Sessions {
    /// The numbers that a session has read or written at a place.
    known: BTreeMap<(SessionId, Place), BTreeSet<u64>>,
    /// By place and number: what its writer had known when it wrote it.
    replaced: BTreeMap<(Place, u64), BTreeSet<u64>>,
}

impl Checker for Sessions {
    fn name(&self) -> &'static str {
        "session guarantees"
    }

    fn observe(&mut self, world: &World<'_>, observed: &Observed<'_>) -> Result<(), String> {
        let Observed::Answered { record } = observed else { return Ok(()) };
        let record = world.history.record(*record);
        if let Some(session) = record.session {
            let is_strict = world.setup.coordination.quorum == QuorumMode::Strict;
            self.note(session, record, is_strict);
        }
        let Some(read) = observed.read(world) else { return Ok(()) };
        if read.session.is_some() {
            shows::check(world, read, |write| write.session == read.session)?;
        }
        self.check_replaced(read)
    }
}

impl Sessions {
    /// A session is sequential, so each write replaces all that it has seen. A write taken by a
    /// fallback node replaces nothing.
    fn note(&mut self, session: SessionId, record: &Record, is_strict: bool) {
        let place = record.action.place();
        let known = self.known.entry((session, place)).or_default();
        let is_done = record.succeeded_at().is_some();
        let is_at_owners = record.is_at_owners(record.asked) && (is_strict || is_done);
        if let (Action::Write { number, .. }, true) = (&record.action, is_at_owners) {
            self.replaced.insert((place, *number), known.clone());
        }
        let Some((_, outcome)) = &record.answer else { return };
        match (&record.action, record.succeeded_at().and_then(|_| actions::seen(place, outcome))) {
            (Action::Write { number, .. }, _) if record.succeeded_at().is_some() => {
                known.insert(*number);
            }
            (Action::Read { .. } | Action::ReadSiblings { .. }, Some(Seen::Numbers(seen))) => {
                known.extend(seen);
            }
            _ => {}
        }
    }

    /// No replica shows a number beside one that was written by a client that knew it. A fallback
    /// node may: it keeps what it was sent, and perhaps not the write between the two.
    fn check_replaced(&self, read: &Record) -> Result<(), String> {
        if read.is_sloppy {
            return Ok(());
        }
        let (place, Some((_, outcome))) = (read.action.place(), &read.answer) else {
            return Ok(());
        };
        let Some(Seen::Numbers(seen)) = actions::seen(place, outcome) else { return Ok(()) };
        for number in &seen {
            let replaced = self.replaced.get(&(place, *number));
            if let Some(old) = replaced.and_then(|replaced| replaced.intersection(&seen).next()) {
                let node = read.node + 1;
                return Err(format!(
                    "{place} shows {old} at n{node} beside {number}, its successor"
                ));
            }
        }
        Ok(())
    }
}
