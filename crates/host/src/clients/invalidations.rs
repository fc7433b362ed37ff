//! Client-side caching across nodes: a node whose clients cache subscribes to the keys that change
//! at the primaries of its datacenter.
//!
//! Invariant: if a change may have been missed, clients are told to drop their whole cache. This
//! happens when primaries or links change, and on a gap in a node's invalidation sequence numbers.
//! Each renewal of a subscription is answered by an invalidation, so a gap shows within a second.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Instant, Millis, NodeId};
use codec::coded_struct;
use node::{KeyOf, Node};
use redis::{ClientId, Origin};

use super::{Clients, PeerMessage};
use storage::DurableStore;

/// How often a subscription is renewed, and how long it lasts.
const RENEWAL_MS: u64 = 500;
const LEASE_MS: u64 = 5_000;

/// An invalidation message for a subscribed node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Invalidation {
    number: u64,
    /// The subscriber's client that caused the changes, if known.
    client: Option<ClientId>,
    read: Vec<Vec<u8>>,
    changed: Vec<KeyOf>,
}
coded_struct!(Invalidation { number, client, read, changed });

/// This node's subscriptions at other nodes, and theirs at this node.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// When each subscriber's lease expires.
    leases: BTreeMap<NodeId, Instant>,
    /// The sequence numbers of the last invalidation sent to, and received from, each node.
    sent: BTreeMap<NodeId, u64>,
    received: BTreeMap<NodeId, u64>,
    renewed: Instant,
    /// Whether the replicas record which keys change.
    is_recording: bool,
}

impl Clients {
    /// Subscribes at the other nodes, ahead of the first read that a client may cache.
    pub(super) fn subscribe(&self) {
        self.send_to_peers(None, &PeerMessage::Subscribed { is_renewal: false });
    }

    /// Registers a subscription immediately, before the reads that follow it on the same link.
    pub(crate) fn on_subscription(
        &self,
        node: &mut Node<DurableStore>,
        now: Instant,
        from: NodeId,
        bytes: &[u8],
    ) {
        let Some(is_renewal) = PeerMessage::subscription(bytes).filter(|_| node.is_near(from))
        else {
            return;
        };
        let had_lapsed =
            self.subscriptions.borrow_mut().leases.insert(from, now.plus(LEASE_MS)).is_none();
        self.send_invalidations(node, now, None);
        let missed = (had_lapsed && is_renewal).then(KeyOf::default);
        self.notify(from, None, Vec::from_iter(missed));
    }

    /// Renews and expires subscriptions, and invalidates the keys that expired in the interval.
    pub(crate) fn maintain_subscriptions(
        &self,
        node: &mut Node<DurableStore>,
        now: Instant,
        from: Millis,
        until: Millis,
    ) {
        let mut all = self.subscriptions.borrow_mut();
        all.leases.retain(|_, end| now < *end);
        if self.hub.is_tracking() && now.since(all.renewed) >= RENEWAL_MS {
            all.renewed = now;
            self.send_to_peers(None, &PeerMessage::Subscribed { is_renewal: true });
        }
        if all.is_recording && (self.hub.is_tracking() || !all.leases.is_empty()) {
            drop(all);
            node.note_expired(from, until);
            self.send_invalidations(node, now, None);
        }
    }

    /// Sends invalidations for the keys changed since the last call, and notes those that clients
    /// are blocked on. `by` is the client that made all these changes, with the keys that it has
    /// read meanwhile.
    pub(crate) fn send_invalidations(
        &self,
        node: &mut Node<DurableStore>,
        now: Instant,
        by: Option<&(Origin, BTreeSet<Vec<u8>>)>,
    ) {
        let mut all = self.subscriptions.borrow_mut();
        let is_subscribed = self.hub.is_tracking() || !all.leases.is_empty();
        if !is_subscribed && !self.hub.has_waiters() {
            if std::mem::take(&mut all.is_recording) {
                node.ignore_changes();
            }
            return;
        }
        all.is_recording = true;
        let changed = node.take_changes(now);
        self.hub.note_changes(&changed);
        if !is_subscribed {
            return;
        }
        let nodes: Vec<NodeId> = all.leases.keys().copied().chain([self.view().me]).collect();
        drop(all);
        for to in nodes {
            let own = by.filter(|((at, _), _)| *at == to);
            if own.is_some() || !changed.is_empty() {
                self.notify(to, own.map(|((_, client), read)| (*client, read)), changed.clone());
            }
        }
    }

    fn notify(&self, to: NodeId, by: Option<(ClientId, &BTreeSet<Vec<u8>>)>, changed: Vec<KeyOf>) {
        let number = *self
            .subscriptions
            .borrow_mut()
            .sent
            .entry(to)
            .and_modify(|last| *last += 1)
            .or_default();
        let (client, read) = by.unzip();
        let notice = Invalidation {
            number,
            client,
            read: read.into_iter().flatten().cloned().collect(),
            changed,
        };
        match to == self.view().me {
            true => self.on_invalidation(to, &notice),
            false => self.send_to_peers(Some(to), &PeerMessage::Changed(notice)),
        }
    }

    pub(super) fn on_invalidation(
        &self,
        from: NodeId,
        Invalidation { number, client, read, changed }: &Invalidation,
    ) {
        let last = self.subscriptions.borrow_mut().received.insert(from, *number);
        if last.is_some_and(|last| last.wrapping_add(1) != *number) {
            self.hub.invalidate_all();
        }
        if let Some(client) = client {
            read.iter().for_each(|key| self.hub.track(*client, key));
        }
        self.hub.invalidate(changed, *client);
    }
}
