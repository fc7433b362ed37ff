//! Client-side caching across nodes: a node whose clients cache subscribes to the keys that change
//! at the primaries of its datacenter.
//!
//! Invariant: when a change may have been missed, clients are told to drop everything. That is so
//! when primaries or links change, and when the numbers of a node's notices have a gap. Each
//! renewal of a subscription is answered by a notice, so a gap shows within a second.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Instant, Millis, NodeId};
use codec::coded_struct;
use node::{KeyOf, Node};
use redis::{ClientId, Origin};

use super::{Clients, Rumour};
use crate::disk::store::Body;

/// How often a subscription is renewed, and how long it lasts.
const RENEWAL_MS: u64 = 500;
const LEASE_MS: u64 = 5_000;

/// An invalidation message for a subscribed node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Notice {
    number: u64,
    /// The subscriber's client that caused the changes, if known.
    client: Option<ClientId>,
    read: Vec<Vec<u8>>,
    changed: Vec<KeyOf>,
}
coded_struct!(Notice { number, client, read, changed });

/// Both sides of the subscriptions of one node.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// Until when each node is subscribed here.
    leases: BTreeMap<NodeId, Instant>,
    /// The numbers of the last notices to each node, and from each.
    sent: BTreeMap<NodeId, u64>,
    heard: BTreeMap<NodeId, u64>,
    renewed: Instant,
    /// Whether the replicas record which keys change.
    is_noting: bool,
}

impl Clients {
    /// Subscribes at the other nodes, ahead of the first read that a client may cache.
    pub(super) fn subscribe(&self) {
        self.tell(None, &Rumour::Subscribed { is_renewal: false });
    }

    /// Takes a subscription at once, before the reads that follow it on its link.
    pub(crate) fn take_subscription(
        &self,
        node: &mut Node<Body>,
        now: Instant,
        from: NodeId,
        bytes: &[u8],
    ) {
        let Some(is_renewal) = Rumour::subscription(bytes).filter(|_| node.is_near(from)) else {
            return;
        };
        let had_lapsed =
            self.subscriptions.borrow_mut().leases.insert(from, now.plus(LEASE_MS)).is_none();
        self.tell_changes(node, now, None);
        let missed = (had_lapsed && is_renewal).then(KeyOf::default);
        self.notify(from, None, Vec::from_iter(missed));
    }

    /// Renews and expires subscriptions, and invalidates the keys that expired in the interval.
    pub(crate) fn keep_subscriptions(
        &self,
        node: &mut Node<Body>,
        now: Instant,
        (from, until): (Millis, Millis),
    ) {
        let mut all = self.subscriptions.borrow_mut();
        all.leases.retain(|_, end| now < *end);
        if self.hub.is_tracking() && now.since(all.renewed) >= RENEWAL_MS {
            all.renewed = now;
            self.tell(None, &Rumour::Subscribed { is_renewal: true });
        }
        if all.is_noting {
            drop(all);
            node.note_expired(from, until);
            self.tell_changes(node, now, None);
        }
    }

    /// Sends invalidations for the keys changed since the last call. `by` is the client that made
    /// all these changes, with the keys that it has read meanwhile.
    pub(crate) fn tell_changes(
        &self,
        node: &mut Node<Body>,
        now: Instant,
        by: Option<&(Origin, BTreeSet<Vec<u8>>)>,
    ) {
        let mut all = self.subscriptions.borrow_mut();
        if !self.hub.is_tracking() && all.leases.is_empty() {
            if std::mem::take(&mut all.is_noting) {
                node.ignore_changes();
            }
            return;
        }
        all.is_noting = true;
        let nodes: Vec<NodeId> = all.leases.keys().copied().chain([self.view().me]).collect();
        drop(all);
        let changed = node.take_changes(now);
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
        let notice =
            Notice { number, client, read: read.into_iter().flatten().cloned().collect(), changed };
        match to == self.view().me {
            true => self.take_notice(to, &notice),
            false => self.tell(Some(to), &Rumour::Changed(notice)),
        }
    }

    pub(super) fn take_notice(
        &self,
        from: NodeId,
        Notice { number, client, read, changed }: &Notice,
    ) {
        let last = self.subscriptions.borrow_mut().heard.insert(from, *number);
        if last.is_some_and(|last| last.wrapping_add(1) != *number) {
            self.hub.invalidate_all();
        }
        if let Some(client) = client {
            read.iter().for_each(|key| self.hub.track(*client, key));
        }
        self.hub.invalidate(changed, *client);
    }
}
