//! Hands the node's stream of changes to those who listen: blocked clients, subscribers of keyspace
//! events at all nodes, and the nodes of this datacenter whose clients cache keys.
//!
//! Invariant: if a change may have been missed, clients are told to drop their whole cache. This
//! happens when primaries or links change, and on a gap in the numbers of a node's messages. Each
//! renewal of a subscription is answered by such a message, so a gap shows within a second.

use std::collections::BTreeSet;

use api::KeyChange;
use causality::{Instant, NodeId};
use node::Node;
use redis::{ClientId, Origin};
use sorted::VecMap;
use storage::DurableStore;
use wire::ClientMessage;

use super::Clients;

/// How often a subscription is renewed, and how long it lasts.
const RENEWAL_MS: u64 = 500;
const LEASE_MS: u64 = 5_000;

/// A message ends once its changes have so many bytes.
const MESSAGE_SIZE_MAX: usize = 1 << 20;

/// A client of the receiver, and keys that it has read.
type Read = Option<(u64, Vec<Vec<u8>>)>;

/// This node's subscriptions at other nodes, and theirs at this node.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// When each subscriber's lease expires.
    leases: VecMap<NodeId, Instant>,
    /// The numbers of the last message sent to, and received from, each node.
    sent: VecMap<NodeId, u64>,
    received: VecMap<NodeId, u64>,
    renewed: Instant,
}

impl Clients {
    /// Tells the node who listens to its changes.
    pub(crate) fn listen_to(&self, node: &mut Node<DurableStore>, now: Instant) {
        let mut listeners = self.hub.listeners();
        listeners.has_readers |= !self.subscriptions.borrow().leases.is_empty();
        node.listen(now, listeners);
    }

    /// Subscribes at the other nodes, ahead of the first read that a client may cache.
    pub(super) fn subscribe(&self) {
        self.send_to_peers(None, &ClientMessage::Subscribed { is_renewal: false });
    }

    /// Registers a subscription immediately, before the reads that follow it on the same link.
    pub(crate) fn on_subscription(
        &self,
        node: &mut Node<DurableStore>,
        now: Instant,
        from: NodeId,
        message: &ClientMessage,
    ) {
        if let ClientMessage::Subscribed { is_renewal } = *message
            && self.view().is_near(from)
        {
            let before = self.subscriptions.borrow_mut().leases.insert(from, now.plus(LEASE_MS));
            self.listen_to(node, now);
            let has_lapsed = before.is_none() && is_renewal;
            self.tell(from, None, Vec::from_iter(has_lapsed.then_some(KeyChange::ANY)));
        }
    }

    /// Renews this node's subscriptions, and ends those of other nodes that have lapsed.
    pub(super) fn maintain_subscriptions(&self, now: Instant) {
        let mut all = self.subscriptions.borrow_mut();
        all.leases.retain(|_, end| now < *end);
        if self.hub.is_tracking() && now.since(all.renewed) >= RENEWAL_MS {
            all.renewed = now;
            self.send_to_peers(None, &ClientMessage::Subscribed { is_renewal: true });
        }
    }

    /// Has a client's node track the keys that the client has read here, before any later change.
    pub(super) fn track_reads(&self, ((node, client), keys): (Origin, BTreeSet<Vec<u8>>)) {
        if !keys.is_empty() {
            self.tell(node, Some((client.0, Vec::from_iter(keys))), Vec::new());
        }
    }

    /// Passes on the changes of a flushed turn. [`Self::deliver`] follows.
    pub(crate) fn spread_changes(&self, changes: &[KeyChange]) {
        if changes.is_empty() {
            return;
        }
        let view = self.view();
        self.hub.wake(view.me, |node| view.is_near(node), changes, self.shared.platform.now());
        self.hub.publish_events(changes);
        self.hub.invalidate(view.me, changes);
        for peer in view.nodes.iter().filter(|node| node.id != view.me) {
            let is_subscribed = self.subscriptions.borrow().leases.contains_key(&peer.id);
            let is_event = |one: &KeyChange| {
                self.hub.is_published(one) && (peer.is_near || !one.kind.is_expiry())
            };
            let mut wanted = changes.iter().filter(|one| is_subscribed || is_event(one)).peekable();
            while wanted.peek().is_some() {
                let (mut part, mut size) = (Vec::new(), 0);
                while let Some(change) = wanted.next_if(|_| size < MESSAGE_SIZE_MAX) {
                    size += change.size();
                    part.push(change.clone());
                }
                self.tell(peer.id, None, part);
            }
        }
    }

    fn tell(&self, to: NodeId, read: Read, changes: Vec<KeyChange>) {
        let mut all = self.subscriptions.borrow_mut();
        let number = *all.sent.entry(to).and_modify(|last| *last += 1).or_default();
        drop(all);
        match to == self.view().me {
            true => self.on_changes(to, number, read, &changes),
            false => {
                self.send_to_peers(Some(to), &ClientMessage::Changed { number, read, changes });
            }
        }
    }

    /// Takes the next part of another node's stream.
    pub(super) fn on_changes(&self, from: NodeId, number: u64, read: Read, changes: &[KeyChange]) {
        if let Some((client, keys)) = read {
            keys.iter().for_each(|key| self.hub.track(ClientId(client), key));
        }
        self.hub.publish_events(changes);
        let view = self.view();
        // A write of another datacenter ages a cache only when it reaches the primary here.
        if !view.is_near(from) {
            return;
        }
        let last = self.subscriptions.borrow_mut().received.insert(from, number);
        if last.map_or(0, |last| last.wrapping_add(1)) != number {
            // What was lost may have told of a read, so a client without keys may have a cache.
            self.hub.invalidate_everyone();
        }
        self.hub.invalidate(view.me, changes);
    }
}
