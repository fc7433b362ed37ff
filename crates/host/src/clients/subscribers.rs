//! Keeps every peer's copy of this node's counts of subscribers up to date.
//!
//! One message to a peer is under way at a time, and changes gather behind it. Each names the one
//! before it. A peer that lacks that one says so, and gets all counts again.
//!
//! Invariant: a client gets the confirmation of a subscription only when the nodes of its
//! datacenter count it, except those that are late.

use causality::{Instant, NodeId};
use redis::{ClientId, Liveness};
use sorted::VecSet;

use super::Clients;
use super::subscriber_sync::{Peer, Waiting};
use crate::admin::peer_queries::turn_wait_ms;

/// No client waits longer for a peer, or for one that has been silent for so long.
const LATE_MS: u64 = 500;
/// After this long without an answer the changes for a peer are dropped, and it starts over.
const SILENT_MS: u64 = 10_000;

impl Clients {
    /// Notes that a client's output is held until the peers have a version of the subscriptions.
    pub(super) fn await_peers(&self, client: ClientId, version: u64, since: Instant) {
        self.subscriber_sync.borrow_mut().waiting.push_back(Waiting { client, version, since });
    }

    #[inline]
    pub(super) fn share_changed_subscribers(&self) {
        if self.subscriber_sync.borrow().version != self.hub.subscriptions_version() {
            self.share_subscribers();
        }
    }

    /// Does what time has made due.
    pub(super) fn poll_subscribers(&self, now: Instant) {
        let sync = self.subscriber_sync.borrow();
        let is_due = !sync.waiting.is_empty() || now.since(sync.maintained_at) >= LATE_MS;
        drop(sync);
        if is_due {
            self.maintain_subscribers(now);
        }
    }

    /// Follows the links, and sends what is due.
    pub(super) fn maintain_subscribers(&self, now: Instant) {
        let view = self.view();
        let up = view.nodes.iter().filter(|it| it.id != view.me && it.liveness == Liveness::Up);
        let reached = up.map(|it| it.id).filter(|id| self.shared.peers.state(*id).is_up);
        let reached = VecSet::from_iter(reached);
        self.hub.keep_subscribers_of(|id| reached.contains(&id));
        let mut sync = self.subscriber_sync.borrow_mut();
        sync.maintained_at = now;
        sync.probe_wait_ms = turn_wait_ms(reached.len());
        sync.peers.retain(|id, peer| reached.contains(id) && !peer.is_silent_for(SILENT_MS, now));
        for id in reached {
            sync.peers.entry(id).or_insert_with(|| Peer::new(&self.hub));
        }
        drop(sync);
        self.share_subscribers();
    }

    pub(super) fn on_subscribers_taken(&self, from: NodeId, number: u64, has_gap: bool) {
        let mut sync = self.subscriber_sync.borrow_mut();
        if let Some(peer) = sync.peers.get_mut(&from)
            && peer.last_number == Some(number)
        {
            peer.silent_since = None;
            peer.taken_version = peer.sent_version;
            if has_gap {
                marks::hit!(subscribers_resent_after_gap);
                *peer = Peer::new(&self.hub);
            }
        }
        // Most answers are to probes, and each would cost a walk through all peers.
        let is_due = !sync.waiting.is_empty() || sync.peers.get(&from).is_some_and(Peer::has_news);
        drop(sync);
        if is_due {
            self.share_subscribers();
        }
    }

    /// Sends what is due, and releases the confirmations that need wait no longer.
    fn share_subscribers(&self) {
        let now = self.shared.platform.now();
        let sync = &mut *self.subscriber_sync.borrow_mut();
        let changed = self.hub.take_changed_topics();
        sync.version = self.hub.subscriptions_version();
        sync.last_number += 1;
        let mut common_version = sync.version;
        for (id, peer) in &mut sync.peers {
            self.work().spend_step(0, changed.len() as u64);
            peer.unsent.extend(changed.iter().cloned());
            if let Some(message) =
                peer.next_message(&self.hub, sync.last_number, now, sync.probe_wait_ms)
            {
                self.shared.peers.send([(*id, message.into())]);
            }
            if peer.taken_version < common_version
                && self.view().is_near(*id)
                && !peer.is_silent_for(LATE_MS, now)
            {
                marks::hit!(subscription_awaits_peer);
                common_version = peer.taken_version;
            }
        }
        let is_over =
            |it: &mut Waiting| it.version <= common_version || now.since(it.since) >= LATE_MS;
        while let Some(Waiting { client, .. }) = sync.waiting.pop_front_if(is_over) {
            if let Some(client) = self.connected.borrow().get(&client) {
                client.state.borrow_mut().replies.release_subscription();
                client.changed.notify();
            }
        }
    }
}
