//! Wakes blocked clients, here and at other nodes.
//!
//! A change that adds to a key wakes the oldest waiter at once. A client also looks unasked, in
//! case a message was lost: the more clients wait, the more seldom, so that idle ones cost the same
//! whatever their number.

use api::{ChangeKind, KeyChange};
use causality::{Instant, Millis, NodeId};

use super::waiters::Wake;
use super::{BlockedKey, ClientAction, ClientHub, KeyHash, ReadyKey, UnblockReason, Wakes};
use crate::client_info::ClientId;

/// The time between two keys that the blocked clients of a node look at unasked.
const KEY_INTERVAL_MS: u64 = 10;
/// The least and the most time between two such looks of one client.
const INTERVAL_MS: (u64, u64) = (1_000, 120_000);

impl ClientHub {
    /// Registers a client as blocked on keys.
    pub fn wait(&self, client: ClientId, keys: &[BlockedKey], since: Millis) {
        self.waiters.borrow_mut().wait(client, keys, since);
    }

    /// Returns whether an older waiter has the same pop command and keys. Only that one needs to
    /// retry: it wakes the next when it succeeds.
    #[must_use]
    pub fn is_queued(&self, client: ClientId) -> bool {
        let clients = self.clients.borrow();
        let pop = |id| {
            let command = clients.get(&id)?.command.get()?;
            (command.group != crate::command::Group::Stream).then_some(command.name)
        };
        let ahead = self.waiters.borrow().ahead_of(client).and_then(pop);
        ahead.is_some() && ahead == pop(client)
    }

    /// Unregisters a blocked client.
    pub fn stop_waiting(&self, client: ClientId) {
        self.waiters.borrow_mut().leave(client);
    }

    /// Returns the keys that a client is blocked on, each with the start of its oldest waiter here.
    pub fn awaited_by(&self, client: ClientId) -> Vec<(KeyHash, Millis)> {
        self.waiters.borrow().awaited_by(client)
    }

    /// Queues a retry for a blocked client.
    pub fn retry(&self, client: ClientId) {
        self.add_action(ClientAction::Retry(client));
    }

    /// Unblocks a client as if it had timed out.
    pub fn unblock(&self, client: ClientId) {
        self.add_action(ClientAction::Unblock(client, UnblockReason::Timeout));
    }

    /// Records that another node has clients blocked on keys, until it says so again.
    pub fn add_remote_waiters(&self, node: NodeId, keys: &[(KeyHash, Millis)], until: Instant) {
        let mut waiters = self.waiters.borrow_mut();
        keys.iter().for_each(|(key, since)| waiters.add_remote(node, *key, *since, until));
    }

    /// Wakes the clients that are blocked on keys which have changed at this node.
    pub fn wake(
        &self,
        me: NodeId,
        is_near: impl Fn(NodeId) -> bool,
        changes: &[KeyChange],
        now: Instant,
    ) {
        if self.waiters.borrow().is_empty() {
            return;
        }
        for KeyChange { keyspace, key, kind, .. } in changes {
            let wakes = match kind.unnamed() {
                _ if key.is_empty() => Wakes::Soon,
                ChangeKind::Elements => Wakes::First,
                ChangeKind::Entries => Wakes::All,
                _ => continue,
            };
            let (key, mut waiters) = ((*keyspace, key.clone()), self.waiters.borrow_mut());
            // Where the element was pushed, the oldest waiter of all datacenters has been woken. If
            // that one is elsewhere, a pop here must not race with its pop.
            let is_contested = *kind == ChangeKind::Elements
                && waiters.remote(&key, now).any(|(node, _)| !is_near(node));
            if wakes == Wakes::Soon || is_contested {
                waiters.note_changed(key);
            } else {
                drop(waiters);
                self.feed(me, &(key, wakes), now);
            }
        }
    }

    /// Wakes clients blocked on a key that may now have data.
    pub fn feed(&self, me: NodeId, (key, wakes): &ReadyKey, now: Instant) {
        let waiters = || self.waiters.borrow_mut();
        let (woken, remote_wakes) = match wakes {
            Wakes::First => (Vec::from_iter(waiters().choose(me, key, now)), Wakes::First),
            Wakes::All | Wakes::AllHere => (waiters().all(key, now), Wakes::AllHere),
            Wakes::Soon if key.1.is_empty() => return self.recheck_all(),
            Wakes::Soon => return self.recheck(key),
        };
        for wake in woken {
            match wake {
                Wake::Here(client) => self.retry(client),
                Wake::At(_) if *wakes == Wakes::AllHere => {}
                Wake::At(node) => {
                    self.add_action(ClientAction::RetryAt(node, (key.clone(), remote_wakes)));
                }
            }
        }
    }

    /// Returns the local client that has waited longest for a key.
    pub fn first_waiter(&self, key: &BlockedKey) -> Option<ClientId> {
        self.waiters.borrow().local(key).next().map(|(client, _)| client)
    }

    /// Handles a wake-up from another node. A local waiter goes first: an older remote one may have
    /// left, and the wake-up would not come back. Returns the start time of the next local waiter,
    /// which must be registered with the sender again.
    pub fn feed_from_peer(&self, me: NodeId, ready: &ReadyKey, now: Instant) -> Option<Millis> {
        let (Some(client), Wakes::First) = (self.first_waiter(&ready.0), ready.1) else {
            self.feed(me, ready, now);
            return None;
        };
        self.retry(client);
        self.waiters.borrow().local(&ready.0).nth(1).map(|(_, since)| since)
    }

    /// How long a client that is blocked on `keys_count` keys waits before it looks at them
    /// unasked, and announces them again.
    pub fn recheck_interval_ms(&self, keys_count: usize) -> u64 {
        let share = self.waiters.borrow().count() as u64 * keys_count as u64 * KEY_INTERVAL_MS;
        share.clamp(INTERVAL_MS.0, INTERVAL_MS.1)
    }

    /// Has the waiters of the keys that were noted look again, and forgets lapsed remote ones.
    pub fn recheck_changed(&self, me: NodeId, now: Instant) {
        let changed = self.waiters.borrow_mut().take_changes(now);
        for (key, nodes) in changed {
            let ready = (key, Wakes::Soon);
            self.feed(me, &ready, now);
            for node in nodes {
                self.add_action(ClientAction::RetryAt(node, ready.clone()));
            }
        }
    }

    /// Has every blocked client look again, and announce its keys.
    pub fn recheck_all(&self) {
        self.waiters.borrow().clients().for_each(|one| self.add_action(ClientAction::Recheck(one)));
    }

    /// Forgets the waiters of nodes that are not up, which would take wake-ups with them.
    pub fn keep_waiters_of(&self, is_up: impl Fn(NodeId) -> bool) {
        self.waiters.borrow_mut().keep_remote(is_up);
    }

    fn recheck(&self, key: &BlockedKey) {
        for (client, _) in self.waiters.borrow().local(key) {
            if !self.is_queued(client) {
                self.add_action(ClientAction::Recheck(client));
            }
        }
    }
}
