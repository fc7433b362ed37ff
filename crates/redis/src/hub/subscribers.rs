//! The subscribers of all nodes, as `PUBSUB` and the reply of `PUBLISH` count them.
//!
//! A node keeps a copy of each peer's counts, so a command asks nobody, and works in a script. At
//! the cluster port only its own count: a cluster client asks every node.
//!
//! The copies are in no budget here, where other users would pay for them. Each subscriber has paid
//! for them at its own node, so those of all peers together are smaller than one node's budget.

use std::collections::BTreeSet;

use api::{ChannelKind as Kind, PortRole, SubscriberCount};
use causality::NodeId;

use super::ClientHub;
use super::channels::{Name, PeerSubscribers, Topic};
use super::delivery::ALLOWANCE;
use crate::glob;

impl ClientHub {
    /// Returns a number that grows with each change of this node's subscriptions.
    #[must_use]
    #[inline]
    pub fn subscriptions_version(&self) -> u64 {
        self.channels.borrow().version
    }

    /// Takes the topics whose counts have changed here.
    pub fn take_changed_topics(&self) -> Vec<Topic> {
        self.sentinel_channels.borrow_mut().changed = Vec::new();
        std::mem::take(&mut self.channels.borrow_mut().changed)
    }

    /// Returns the topics that have subscribers here.
    #[must_use]
    pub fn topics(&self) -> BTreeSet<Topic> {
        let channels = self.channels.borrow();
        let of_kind = |kind| channels.active(kind).map(move |name| (kind, Name::clone(name)));
        [Kind::Channel, Kind::Shard, Kind::Pattern].into_iter().flat_map(of_kind).collect()
    }

    /// Counts the subscribers of a topic here.
    #[must_use]
    pub fn count_topic(&self, (kind, name): Topic) -> SubscriberCount {
        let count = self.channels.borrow().subscribers(kind, &name).len();
        SubscriberCount { kind, name: name.to_vec(), count }
    }

    /// Applies a peer's message; false if the `previous` one is missing.
    #[must_use]
    pub fn copy_subscribers(
        &self,
        from: NodeId,
        previous: Option<u64>,
        number: u64,
        counts: Vec<SubscriberCount>,
    ) -> bool {
        let mut peers = self.peer_subscribers.borrow_mut();
        let copy = peers.entry(from).or_default();
        if previous.is_none() {
            *copy = PeerSubscribers::default();
        }
        if copy.last != previous {
            return false;
        }
        copy.last = Some(number);
        for SubscriberCount { kind, name, count } in counts {
            let known = &mut copy.counts[kind as usize];
            if count > 0 {
                known.insert(name.into(), count);
            } else {
                known.remove(&name[..]);
            }
        }
        true
    }

    /// Forgets the subscribers of the nodes that no message reaches.
    pub fn keep_subscribers_of(&self, is_reached: impl Fn(NodeId) -> bool) {
        self.peer_subscribers.borrow_mut().retain(|node, _| is_reached(*node));
    }

    /// Returns the names that have subscribers.
    pub(crate) fn active_names(&self, role: PortRole, kind: Kind) -> BTreeSet<Name> {
        let mut names: BTreeSet<Name> = self.channels.borrow().active(kind).cloned().collect();
        if role == PortRole::Standalone {
            for peer in self.peer_subscribers.borrow().values() {
                names.extend(peer.counts[kind as usize].keys().cloned());
            }
        }
        self.work.spend_step(0, names.len() as u64);
        names
    }

    /// Counts the subscribers of a channel at other nodes.
    pub(crate) fn count_elsewhere(&self, role: PortRole, kind: Kind, name: &[u8]) -> usize {
        let peers = self.peer_subscribers.borrow();
        let peers = peers.values().filter(|_| role == PortRole::Standalone);
        peers.filter_map(|peer| peer.counts[kind as usize].get(name)).sum()
    }

    /// Counts those that a message would reach at this node.
    pub(crate) fn recipients_here(&self, kind: Kind, name: &[u8]) -> usize {
        let channels = self.channels.borrow();
        let mut total = channels.subscribers(kind, name).len();
        if kind == Kind::Channel {
            let patterns =
                channels.pattern_users().flat_map(|it| channels.patterns_after(it, None));
            total += self.count_matches(name, patterns.map(|(pattern, all)| (pattern, all.len())));
        }
        total
    }

    /// Counts those that it reaches at other nodes.
    pub(crate) fn recipients_elsewhere(&self, role: PortRole, kind: Kind, name: &[u8]) -> usize {
        let mut total = self.count_elsewhere(role, kind, name);
        if role == PortRole::Standalone && kind == Kind::Channel {
            let peers = self.peer_subscribers.borrow();
            let patterns = peers.values().flat_map(|peer| &peer.counts[Kind::Pattern as usize]);
            total += self.count_matches(name, patterns.map(|(pattern, count)| (pattern, *count)));
        }
        total
    }

    /// Sums the subscribers of the patterns that match, as far as a turn can compare them.
    fn count_matches<'a>(
        &self,
        name: &[u8],
        patterns: impl Iterator<Item = (&'a Name, usize)>,
    ) -> usize {
        let share = self.work.share(ALLOWANCE);
        patterns
            .take_while(|_| !self.work.has_used(share))
            .filter(|(pattern, _)| glob::matches_counted(pattern, name, &self.work))
            .map(|(_, count)| count)
            .sum()
    }
}
