//! Monotonic reads: what a node that owns everything showed once, or what a session was shown
//! anywhere, is shown again until a client tries to remove it, or a disk loses what it had. While a
//! node lacks much of a shard it forwards reads, and shows nothing of its own.

use std::collections::{BTreeMap, BTreeSet};

use api::SessionId;
use causality::Millis;
use wire::Message;

use super::Checker;
use crate::actions::{self, Action, Place, Seen};
use crate::observed::Observed;
use crate::world::World;

/// What was shown last, and when.
type Last = (BTreeSet<u64>, Millis);

/// A reader that must not see less than before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Viewer {
    Node(usize),
    Session(SessionId),
}

#[derive(Default)]
pub(super) struct Monotonic {
    shown: BTreeMap<(Viewer, Place), Last>,
    /// When nodes were last seen fetching, or forwarding a call: what was asked before may be
    /// another node's answer.
    fetched: BTreeMap<usize, Millis>,
}

impl Checker for Monotonic {
    fn name(&self) -> &'static str {
        "monotonic reads"
    }

    fn observe(&mut self, world: &World<'_>, observed: &Observed<'_>) -> Result<(), String> {
        let record = match observed {
            Observed::DataLost { at } => {
                self.shown
                    .retain(|(viewer, _), _| matches!(viewer, Viewer::Node(node) if node != at));
                return Ok(());
            }
            Observed::Turned { at } if is_fetching(world, *at) => {
                self.forget(*at);
                self.fetched.insert(*at, world.now);
                return Ok(());
            }
            Observed::Sent { at, message: Message::Forward { .. } } => {
                self.fetched.insert(*at, world.now);
                return Ok(());
            }
            observed => observed.read(world),
        };
        // Sloppy reads give no guarantee.
        let Some(record) = record.filter(|record| !record.is_sloppy) else { return Ok(()) };
        let Some((_, outcome)) = &record.answer else { return Ok(()) };
        let place = record.action.place();
        let Some(Seen::Items(items)) = actions::seen(place, outcome) else { return Ok(()) };
        let has_fetched = self.fetched.get(&record.node).is_none_or(|at| *at < record.asked);
        let is_whole = has_fetched && !is_fetching(world, record.node);
        let shows_own = world.setup.owns_all() && is_whole;
        let node = shows_own.then_some(Viewer::Node(record.node));
        for viewer in node.into_iter().chain(record.session.map(Viewer::Session)) {
            let (items, key) = (items.clone(), (viewer, place));
            if let Some((before, at)) = self.shown.get(&key)
                && *at < record.asked
            {
                let gone: Vec<u64> = before.difference(&items).copied().collect();
                check_gone(world, key, &gone)?;
            }
            self.shown.insert(key, (items, world.now));
        }
        Ok(())
    }
}

impl Monotonic {
    fn forget(&mut self, at: usize) {
        self.shown.retain(|(viewer, _), _| *viewer != Viewer::Node(at));
    }
}

/// Whether a node forwards reads for some of its shards.
fn is_fetching(world: &World<'_>, at: usize) -> bool {
    world.machines[at].process.as_ref().is_some_and(|process| {
        let is_held = |shard: &u16| process.health(*shard).is_some();
        (0..world.setup.shards).filter(is_held).any(|shard| !process.serves(shard))
    })
}

/// Checks that each missing item may have been removed or may have expired.
fn check_gone(world: &World<'_>, at: (Viewer, Place), gone: &[u64]) -> Result<(), String> {
    let lasts_until = world.now.plus(world.setup.clock_error_ms(world.now));
    for item in gone {
        let may_go = world.history.of(at.1).any(|record| match record.action {
            Action::Remove { item: taken, .. } => taken == *item,
            Action::Clear { .. } => true,
            Action::Put { item: put, .. } if put == *item => {
                world.history.expiry_bounds(record).0.is_some_and(|end| end <= lasts_until)
            }
            _ => false,
        });
        if !may_go {
            return Err(format!("{:?} saw {item} of {} and no longer does", at.0, at.1));
        }
    }
    Ok(())
}
