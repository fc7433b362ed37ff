//! Monotonic reads: an item once returned by a node that owns every shard, or to a session by any
//! node, is returned again until a client tries to remove it or a
//! disk loses data. A node that is far behind on a shard forwards reads, so its replies do not
//! count as its own.

use std::collections::{BTreeMap, BTreeSet};

use api::SessionId;
use causality::Millis;
use wire::Message;

use super::shows;
use crate::actions::{Action, Place, Seen};
use crate::history::Record;
use crate::world::World;

/// The items that were last read, and when.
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
    /// When each node was last seen fetching or forwarding a call. A read sent before then may have
    /// been answered by another node.
    fetched: BTreeMap<usize, Millis>,
}

impl Monotonic {
    pub(super) fn data_lost(&mut self, at: usize) {
        self.shown.retain(|(viewer, _), _| matches!(viewer, Viewer::Node(node) if *node != at));
    }

    /// A primary that crashes may lose the record of its last commits. It holds those writes, and
    /// shows them again when a term has been opened.
    pub(super) fn started(&mut self, world: &World<'_>, at: usize) {
        if world.machines[at].node().is_some_and(|node| node.has_undecided()) {
            self.shown.retain(|(viewer, _), _| *viewer != Viewer::Node(at));
        }
    }

    pub(super) fn turned(&mut self, world: &World<'_>, at: usize) {
        if is_fetching(world, at) {
            self.shown.retain(|(viewer, _), _| *viewer != Viewer::Node(at));
            self.fetched.insert(at, world.now);
        }
    }

    pub(super) fn sent(&mut self, world: &World<'_>, at: usize, message: &Message) {
        if matches!(message, Message::Forward { .. }) {
            self.fetched.insert(at, world.now);
        }
    }

    pub(super) fn check(&mut self, world: &World<'_>, read: &Record) -> Result<(), String> {
        // Sloppy reads give no guarantee.
        let (Some(Seen::Items(items)), false) = (&read.seen, read.is_sloppy) else { return Ok(()) };
        let place = read.action.place();
        let has_fetched = self.fetched.get(&read.node).is_none_or(|at| *at < read.asked);
        let shows_own = world.setup.owns_all() && has_fetched && !is_fetching(world, read.node);
        let node = shows_own.then_some(Viewer::Node(read.node));
        for viewer in node.into_iter().chain(read.session.map(Viewer::Session)) {
            if let Some((before, at)) = self.shown.get(&(viewer, place))
                && *at < read.asked
                && let Some(item) =
                    before.difference(items).find(|item| !may_go(world, place, **item))
            {
                return Err(format!("{viewer:?} saw {item} of {place} and no longer does"));
            }
            self.shown.insert((viewer, place), (items.clone(), world.now));
        }
        Ok(())
    }
}

/// Whether a node forwards reads for some of its shards.
fn is_fetching(world: &World<'_>, at: usize) -> bool {
    world.machines[at]
        .node()
        .is_some_and(|process| process.clocks().any(|(shard, _)| !process.serves(shard)))
}

/// Returns whether an item may have been removed, or may have expired.
fn may_go(world: &World<'_>, place: Place, item: u64) -> bool {
    world.history.of(place).any(|record| match record.action {
        Action::Remove { item: removed, .. } => removed == item,
        Action::Clear { .. } => true,
        Action::Put { item: put, .. } if put == item => shows::may_expire(world, record, world.now),
        _ => false,
    })
}
