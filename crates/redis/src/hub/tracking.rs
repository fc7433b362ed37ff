//! Client-side caching: which clients of this node may have cached which keys.
//!
//! A key is tracked before it is read, and invalidations are sent after the pending replies. So a
//! client may get extra invalidations, but never misses one. As in Redis, tracking ignores the
//! database number.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use causality::NodeId;
use cells::Keyspace;
use resp::Protocol;

use super::{ClientAction, ClientHub, Kind, Push};
use crate::client_info::ClientInfo;
use crate::session::ClientId;
use crate::users::Guard;

/// A client of any node.
pub type Origin = (NodeId, ClientId);

/// Which keys a client gets invalidations for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    /// The keys that the client has read.
    #[default]
    Reads,
    /// The keys read right after `CLIENT CACHING YES`.
    OptIn,
    /// The keys read, except right after `CLIENT CACHING NO`.
    OptOut,
    /// All keys that start with one of the client's prefixes.
    Broadcast,
}

/// The options of `CLIENT TRACKING ON`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    pub(crate) mode: Mode,
    pub(crate) redirect: Option<ClientId>,
    pub(crate) prefixes: BTreeSet<Vec<u8>>,
    pub(crate) skips_own_writes: bool,
}

/// A client with tracking enabled.
#[derive(Debug)]
pub(crate) struct Tracker {
    pub(crate) options: Options,
    pub(crate) info: Rc<ClientInfo>,
    pub(crate) guard: Rc<Guard>,
}

/// The tracking table. Disconnected clients are removed from `keys` lazily.
#[derive(Debug, Default)]
pub(crate) struct Tracking {
    pub(crate) trackers: BTreeMap<ClientId, Tracker>,
    /// The clients in `Broadcast` mode.
    broadcast: BTreeSet<ClientId>,
    keys: BTreeMap<Vec<u8>, BTreeSet<ClientId>>,
}

impl Tracking {
    /// The counters for `INFO`.
    pub(crate) fn counts(&self) -> [(&'static str, usize); 3] {
        let prefixes = self.trackers.values().flat_map(|tracker| &tracker.options.prefixes);
        [
            ("tracking_total_keys", self.keys.len()),
            ("tracking_total_items", self.keys.values().map(BTreeSet::len).sum()),
            ("tracking_total_prefixes", prefixes.collect::<BTreeSet<_>>().len()),
        ]
    }

    /// Stops tracking a key; returns the clients that may have cached it.
    fn take(&mut self, key: &[u8]) -> impl Iterator<Item = &Tracker> + use<'_> {
        let clients = self.keys.remove(key).into_iter().flatten();
        clients
            .filter(|one| !self.broadcast.contains(one))
            .filter_map(|one| self.trackers.get(&one))
    }
}

impl ClientHub {
    pub(crate) fn start_tracking(&self, tracker: Tracker) {
        if !self.is_tracking() {
            self.add_action(ClientAction::FollowChanges);
        }
        let (client, mut tracking) = (tracker.info.id, self.tracking.borrow_mut());
        tracking.broadcast.extend((tracker.options.mode == Mode::Broadcast).then_some(client));
        tracking.trackers.insert(client, tracker);
    }

    pub(crate) fn stop_tracking(&self, client: ClientId) {
        let mut tracking = self.tracking.borrow_mut();
        tracking.broadcast.remove(&client);
        if tracking.trackers.remove(&client).is_some() && tracking.trackers.is_empty() {
            tracking.keys.clear();
        }
    }

    /// Returns whether any local client has tracking enabled.
    pub fn is_tracking(&self) -> bool {
        !self.tracking.borrow().trackers.is_empty()
    }

    /// Records that a client may cache a key.
    pub fn track(&self, client: ClientId, key: &[u8]) {
        let mut tracking = self.tracking.borrow_mut();
        let Tracking { trackers, keys, .. } = &mut *tracking;
        if trackers.contains_key(&client) {
            let clients = keys.entry(key.to_vec()).or_default();
            if clients.insert(client) && clients.len() > 2 * trackers.len() {
                clients.retain(|client| trackers.contains_key(client));
            }
        }
        drop(tracking);
        self.limit_tracking();
    }

    /// Sends invalidations for changed keys; the empty key means all. `writer` is used for
    /// `NOLOOP`.
    pub fn invalidate(&self, keys: &[(Keyspace, Vec<u8>)], writer: Option<ClientId>) {
        if keys.iter().any(|(_, key)| key.is_empty()) {
            return self.invalidate_all();
        }
        let mut tracking = self.tracking.borrow_mut();
        let is_notified =
            |one: &&Tracker| !one.options.skips_own_writes || Some(one.info.id) != writer;
        for (_, key) in keys {
            // A writer that is not notified stays registered: it may have read the key since.
            let mut skipped = None;
            for tracker in tracking.take(key) {
                match is_notified(&tracker) {
                    true => self.send_invalidation(tracker, Some(vec![key.clone()])),
                    false => skipped = Some(tracker.info.id),
                }
            }
            tracking.keys.extend(skipped.map(|client| (key.clone(), BTreeSet::from([client]))));
        }
        let trackers = tracking.broadcast.iter().filter_map(|client| tracking.trackers.get(client));
        for tracker in trackers.filter(is_notified) {
            let user =
                tracker.info.user.borrow().as_ref().and_then(|name| tracker.guard.active(name));
            let Some(user) = user else { continue };
            let mut by_prefix: BTreeMap<_, BTreeSet<Vec<u8>>> = BTreeMap::new();
            for (keyspace, key) in keys {
                // Prefixes do not overlap, so only the nearest one can match.
                let nearest = tracker.options.prefixes.range::<Vec<u8>, _>(..=key).next_back();
                if nearest.is_some_and(|one| key.starts_with(one)) && user.may_read(*keyspace, key)
                {
                    by_prefix.entry(nearest).or_default().insert(key.clone());
                }
            }
            by_prefix
                .into_values()
                .for_each(|keys| self.send_invalidation(tracker, Some(Vec::from_iter(keys))));
        }
    }

    /// Invalidates the whole cache of every tracking client.
    pub fn invalidate_all(&self) {
        let mut tracking = self.tracking.borrow_mut();
        let mut clients = tracking.broadcast.clone();
        clients.extend(std::mem::take(&mut tracking.keys).into_values().flatten());
        let trackers = clients.iter().filter_map(|client| tracking.trackers.get(client));
        trackers.for_each(|tracker| self.send_invalidation(tracker, None));
    }

    /// Invalidates keys until no more are tracked than `tracking-table-max-keys`.
    pub(super) fn limit_tracking(&self) {
        let mut tracking = self.tracking.borrow_mut();
        let count_max = self.settings.borrow().number("tracking-table-max-keys").unsigned_abs();
        while count_max > 0
            && tracking.keys.len() as u64 > count_max
            && let Some(key) = tracking.keys.keys().next().cloned()
        {
            tracking
                .take(&key)
                .for_each(|tracker| self.send_invalidation(tracker, Some(vec![key.clone()])));
        }
    }

    fn send_invalidation(&self, tracker: &Tracker, keys: Option<Vec<Vec<u8>>>) {
        let (own, clients) = (tracker.info.id, self.clients.borrow());
        let to = tracker.options.redirect.unwrap_or(own);
        let is_listening = || self.channels.borrow().count(to, &[Kind::Channel, Kind::Pattern]) > 0;
        // In RESP2, only a subscribed client can receive pushes.
        match clients.get(&to) {
            Some(info) if info.protocol.get() == Protocol::Resp3 || is_listening() => {
                self.add_action(ClientAction::Push(to, Push::Invalidate(keys)));
            }
            None if tracker.info.protocol.get() == Protocol::Resp3 => {
                self.add_action(ClientAction::Push(own, Push::RedirectBroken(to)));
            }
            _ => {}
        }
    }
}
