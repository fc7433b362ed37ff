//! The events that a node keeps, their file, and the partitions that it follows.
//!
//! Bound: so many of each kind, so that a link that flaps does not push out last week's changes.

use std::cell::{Cell, RefCell};

use causality::{Instant, NodeId};
use http::documents::events::{Event, EventKind, Events};
use serde::{Deserialize, Serialize};
use sorted::{CompactSort as _, VecMap};

use crate::platform::Directory;
use crate::signal::Signal;

const FILE: &str = "events.json";
const COUNT_PER_KIND_MAX: usize = 100;

#[derive(Debug, Default, Deserialize, Serialize)]
pub(crate) struct Timeline {
    /// In the order of arrival, each with its number. A wrong clock must not decide what is kept.
    events: Vec<(u64, Event)>,
    /// The members and the settings as they were last seen, by name.
    seen: VecMap<EventKind, VecMap<String, String>>,
    #[serde(skip)]
    is_unsaved: bool,
    /// The number up to which each peer has been told.
    #[serde(skip)]
    told: VecMap<NodeId, u64>,
}

#[derive(Debug, Default)]
pub(crate) struct Partitions {
    /// What this node has seen of the last partition from each other datacenter.
    pub(super) last: RefCell<VecMap<String, Partition>>,
    /// A partition has been noticed, or a link has come up during one.
    pub(crate) changed: Signal,
    pub(super) has_new_link: Cell<bool>,
}

#[derive(Debug)]
pub(super) struct Partition {
    /// How long it had lasted at `seen_at`, if this node knows.
    pub(super) lasted: Option<Lasted>,
    /// The last look that found it cut off.
    pub(super) seen_at: Instant,
    pub(super) writes: VecMap<u16, Writes>,
    pub(super) phase: Phase,
    /// The link has been back in between, and `writes` count from the first cut.
    pub(super) has_flapped: bool,
    /// How long after `seen_at` the nodes that are alive over there had all those writes.
    pub(super) caught_up_ms: Option<u64>,
}

/// The [`node::WriteCounts`] of a shard: what had crossed before a partition, and what was made
/// here until it healed.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) struct Writes {
    pub(super) made: u64,
    pub(super) delivered: u64,
    pub(super) received: u64,
}

/// The length of a partition in milliseconds. What a node has seen ranks above what one remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(super) enum Lasted {
    /// This node has started since. It may have lost its links before the others did.
    Remembered(u64),
    Seen(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) enum Phase {
    Cut,
    Converging,
    Converged { took_ms: u64 },
}

impl Partitions {
    pub(crate) fn on_link_up(&self) {
        if self.last.borrow().values().any(|it| it.phase == Phase::Cut) {
            self.has_new_link.set(true);
            self.changed.notify();
        }
    }
}

impl Lasted {
    pub(super) const fn ms(self) -> u64 {
        let (Self::Remembered(ms) | Self::Seen(ms)) = self;
        ms
    }

    pub(super) const fn plus(self, more_ms: u64) -> Self {
        match self {
            Self::Remembered(ms) => Self::Remembered(ms + more_ms),
            Self::Seen(ms) => Self::Seen(ms + more_ms),
        }
    }
}

impl Timeline {
    /// Reads the file. One that a power failure has damaged counts as none.
    pub(crate) fn open(directory: &dyn Directory) -> Self {
        directory.read(FILE).and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
    }

    /// If the disk refuses the file, the next call tries again.
    pub(super) fn save(&mut self, directory: &dyn Directory) {
        if self.is_unsaved {
            let text = serde_json::to_string(self).expect("its keys are strings");
            self.is_unsaved = directory.write_unsynced(FILE, &text).is_err();
        }
    }

    pub(crate) fn add(&mut self, event: Event) {
        if self.events.iter().any(|(_, known)| *known == event) {
            return;
        }
        let number = self.last_number() + 1;
        let mut alike = (0..self.events.len()).filter(|at| self.events[*at].1.kind == event.kind);
        if let Some(oldest) = alike.nth_back(COUNT_PER_KIND_MAX - 1) {
            self.events.remove(oldest);
        }
        self.events.push((number, event));
        self.is_unsaved = true;
    }

    /// Tells a peer everything again: it may have crashed before saving, or missed a message.
    pub(crate) fn on_link_up(&mut self, peer: NodeId) {
        self.told.remove(&peer);
    }

    /// Takes the events that only this node knows and has not told a peer yet.
    pub(super) fn news_for(&mut self, peer: NodeId, me: u32) -> Vec<Event> {
        use EventKind::{Election, Healed, Started};
        let after = self.told.insert(peer, self.last_number()).unwrap_or(0);
        let newer = &self.events[self.events.partition_point(|(number, _)| *number <= after)..];
        let is_own = |it: &&Event| it.node == me && matches!(it.kind, Started | Election | Healed);
        newer.iter().map(|(_, event)| event).filter(is_own).cloned().collect()
    }

    /// Says what differs from the last look, if there was one.
    pub(super) fn changes(&mut self, kind: EventKind, now: VecMap<String, String>) -> Vec<String> {
        let before = self.seen.get(&kind);
        let describe = |(name, value): (&String, &String)| match before?.get(name) {
            Some(old) if old == value => None,
            Some(old) => Some(format!("{name} has changed from `{old}` to `{value}`")),
            None => Some(format!("{name} is now `{value}`")),
        };
        let changes = now.iter().filter_map(describe).collect();
        self.is_unsaved |= before != Some(&now);
        self.seen.insert(kind, now);
        changes
    }

    pub(crate) fn describe(&self) -> Events {
        let mut events = Vec::from_iter(self.events.iter().map(|(_, event)| event.clone()));
        events.compact_sort_by(|one, other| other.cmp(one));
        Events { events }
    }

    /// The report on the last partition.
    pub(crate) fn last_healed(&self) -> Option<&Event> {
        self.events.iter().map(|(_, event)| event).filter(|it| it.kind == EventKind::Healed).max()
    }

    /// When a partition between two datacenters was last reported; 0 if never.
    pub(super) fn last_healed_between(&self, pair: [&str; 2]) -> u64 {
        let is_theirs = |event: &&Event| {
            let sides = event.partition.iter().flat_map(|it| &it.sides);
            sides.filter(|side| pair.contains(&&side.datacenter[..])).count() == pair.len()
        };
        let events = self.events.iter().map(|(_, event)| event);
        events.filter(is_theirs).map(|event| event.at_ms).max().unwrap_or(0)
    }

    /// It changes with each event.
    pub(crate) fn last_number(&self) -> u64 {
        self.events.last().map_or(0, |(number, _)| *number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: EventKind, at_ms: u64) -> Event {
        Event { at_ms, kind, node: 1, what: String::new(), partition: None }
    }

    #[test]
    fn a_flood_of_one_kind_spares_the_others_and_each_event_is_told_once() {
        let mut timeline = Timeline::default();
        (0..2).for_each(|_| timeline.add(event(EventKind::Election, 0)));
        (1..1_000).for_each(|at| timeline.add(event(EventKind::Warning, at)));
        let times = timeline.describe().events.into_iter().map(|event| event.at_ms);
        assert!(times.eq((900..1_000).rev().chain([0])));
        let peer = NodeId(2);
        assert_eq!(timeline.news_for(peer, 1), [event(EventKind::Election, 0)]);
        assert!(timeline.news_for(peer, 1).is_empty());
        timeline.on_link_up(peer);
        assert_eq!(timeline.news_for(peer, 1).len(), 1);
    }
}
