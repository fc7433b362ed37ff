//! Client-side caching: which clients of this node may have cached which keys.
//!
//! A key is tracked before it is read, and invalidations are sent after the pending replies. So a
//! client may get extra invalidations, but never misses one. As in Redis, tracking ignores the
//! database number.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use api::KeyChange;
use causality::NodeId;
use resp::Protocol;
use sorted::VecSet;

use super::{ClientAction, ClientHub, Kind, Push};
use crate::client_info::{ClientId, ClientInfo};
use crate::memory::Charge;
use crate::mutation::Mutation;
use crate::users::Guard;
use crate::work::Work;

/// The memory of a tracked key or prefix besides its bytes.
pub(crate) const ENTRY_SIZE: usize = 256;
/// The most memory of one client's tracked keys, which leaves room for its replies.
const TRACKED_SIZE_MAX: usize = 64 << 20;
/// The most work that naming changed keys to broadcast clients may take at once.
const BROADCAST_WORK_MAX: u64 = 10 * Work::PHASE;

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
    /// The memory of the prefixes.
    pub(crate) _charge: Charge,
}

/// The keys that one client may have cached.
#[derive(Debug)]
struct Tracked {
    keys: BTreeSet<Rc<[u8]>>,
    charge: Charge,
}

/// The tracking table. A client is in a key's set exactly if the key is in the client's.
#[derive(Debug, Default)]
pub(crate) struct Tracking {
    pub(crate) trackers: BTreeMap<ClientId, Tracker>,
    /// The clients in `Broadcast` mode.
    broadcast: BTreeSet<ClientId>,
    keys: BTreeMap<Rc<[u8]>, BTreeSet<ClientId>>,
    of_client: BTreeMap<ClientId, Tracked>,
}

impl Tracking {
    /// The counters for `INFO`.
    pub(crate) fn counts(&self) -> [(&'static str, usize); 3] {
        let prefixes = self.trackers.values().flat_map(|tracker| &tracker.options.prefixes);
        [
            ("tracking_total_keys", self.keys.len()),
            ("tracking_total_items", self.of_client.values().map(|own| own.keys.len()).sum()),
            ("tracking_total_prefixes", prefixes.collect::<VecSet<_>>().len()),
        ]
    }

    /// Returns the clients that may have cached a key.
    fn clients_of(&self, key: &[u8]) -> Vec<ClientId> {
        self.keys.get(key).into_iter().flatten().copied().collect()
    }

    fn forget(&mut self, client: ClientId, key: &[u8]) {
        let own = self.of_client.get_mut(&client).expect("both sides know a tracked key");
        own.keys.remove(key);
        own.charge.shrink(ENTRY_SIZE + key.len());
        let clients = self.keys.get_mut(key).expect("both sides know a tracked key");
        clients.remove(&client);
        if clients.is_empty() {
            self.keys.remove(key);
        }
    }

    /// Tracks a key for a client; false if its budget has no room.
    fn insert(&mut self, client: ClientId, key: &[u8]) -> bool {
        let account = || self.trackers[&client].info.account.borrow().charge();
        let own = self.of_client.entry(client);
        let own = own.or_insert_with(|| Tracked { keys: BTreeSet::new(), charge: account() });
        if own.keys.contains(key) {
            return true;
        }
        let size = ENTRY_SIZE + key.len();
        if own.charge.size() + size > TRACKED_SIZE_MAX || own.charge.grow(size).is_err() {
            return false;
        }
        let key = self.keys.get_key_value(key).map_or_else(|| key.into(), |one| Rc::clone(one.0));
        own.keys.insert(Rc::clone(&key));
        self.keys.entry(key).or_default().insert(client);
        true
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
        tracking.trackers.remove(&client);
        let keys = tracking.of_client.get_mut(&client).map(|own| std::mem::take(&mut own.keys));
        keys.into_iter().flatten().for_each(|key| tracking.forget(client, &key));
        tracking.of_client.remove(&client);
    }

    /// Returns whether any local client has tracking enabled.
    pub fn is_tracking(&self) -> bool {
        !self.tracking.borrow().trackers.is_empty()
    }

    /// Records that a client may cache a key. Over its budget, it is told to drop others for it.
    pub fn track(&self, client: ClientId, key: &[u8]) {
        let mut tracking = self.tracking.borrow_mut();
        self.work.spend_step(key.len(), 0);
        let is_tracked = tracking.trackers.contains_key(&client);
        while is_tracked && !tracking.broadcast.contains(&client) && !tracking.insert(client, key) {
            let Some(other) = tracking.of_client[&client].keys.first().cloned() else {
                self.send_invalidation(&tracking.trackers[&client], None);
                break;
            };
            self.invalidate_at(&mut tracking, client, &other);
        }
        drop(tracking);
        self.limit_tracking();
    }

    fn invalidate_at(&self, tracking: &mut Tracking, client: ClientId, key: &[u8]) {
        self.work.spend_step(key.len(), 0);
        tracking.forget(client, key);
        self.send_invalidation(
            &tracking.trackers[&client],
            Some(vec![api::client_name(key).to_vec()]),
        );
    }

    /// Sends invalidations for changes; the empty key means all. `me` is this node, for `NOLOOP`.
    pub fn invalidate(&self, me: NodeId, changes: &[KeyChange]) {
        if !self.is_tracking() {
            return;
        }
        if changes.iter().any(|change| change.key.is_empty()) {
            return self.invalidate_all();
        }
        let mut tracking = self.tracking.borrow_mut();
        let is_notified = |one: &Tracker, change: &KeyChange| {
            !one.options.skips_own_writes || change.origin != Some((me, one.info.id.0))
        };
        for change in changes {
            for client in tracking.clients_of(&change.key) {
                // A writer that is not notified stays registered: it may have read the key since.
                if is_notified(&tracking.trackers[&client], change) {
                    self.invalidate_at(&mut tracking, client, &change.key);
                } else if self.is_mutated(Mutation::OwnWriteEndsTracking) {
                    tracking.forget(client, &change.key);
                }
            }
        }
        let share = self.work.share(BROADCAST_WORK_MAX);
        let trackers = tracking.broadcast.iter().filter_map(|client| tracking.trackers.get(client));
        for tracker in trackers {
            let mut changes = changes.iter().filter(|it| is_notified(tracker, it)).peekable();
            let user =
                tracker.info.user.borrow().as_ref().and_then(|name| tracker.guard.active(name));
            let Some(user) = user.filter(|_| changes.peek().is_some()) else { continue };
            if self.work.has_used(share) {
                // Many clients times many keys. Dropping a whole cache is always correct.
                self.send_invalidation(tracker, None);
                continue;
            }
            let mut by_prefix: BTreeMap<_, BTreeSet<Vec<u8>>> = BTreeMap::new();
            for KeyChange { keyspace, key, .. } in changes {
                self.work.spend(2);
                // Prefixes do not overlap, so only the nearest one can match.
                let nearest = tracker.options.prefixes.range::<Vec<u8>, _>(..=key).next_back();
                if nearest.is_some_and(|one| key.starts_with(one)) && user.may_read(*keyspace, key)
                {
                    self.work.spend_step(key.len(), 0);
                    by_prefix.entry(nearest).or_default().insert(key.clone());
                }
            }
            by_prefix
                .into_values()
                .for_each(|keys| self.send_invalidation(tracker, Some(Vec::from_iter(keys))));
        }
    }

    /// Invalidates the whole cache of every client that is known to have one.
    pub fn invalidate_all(&self) {
        let broadcast = self.tracking.borrow().broadcast.clone();
        self.invalidate_all_and(broadcast);
    }

    /// Invalidates the whole cache of every tracking client, because some reads may be unknown.
    pub fn invalidate_everyone(&self) {
        let everyone = self.tracking.borrow().trackers.keys().copied().collect();
        self.invalidate_all_and(everyone);
    }

    fn invalidate_all_and(&self, mut clients: BTreeSet<ClientId>) {
        let mut tracking = self.tracking.borrow_mut();
        tracking.keys.clear();
        let tracked = std::mem::take(&mut tracking.of_client).into_iter();
        clients.extend(tracked.filter(|(_, own)| !own.keys.is_empty()).map(|(client, _)| client));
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
            for client in tracking.clients_of(&key) {
                self.invalidate_at(&mut tracking, client, &key);
            }
        }
    }

    fn send_invalidation(&self, tracker: &Tracker, keys: Option<Vec<Vec<u8>>>) {
        let (own, clients) = (tracker.info.id, self.clients.borrow());
        let to = tracker.options.redirect.unwrap_or(own);
        let is_listening = || self.channels.borrow().count(to, &[Kind::Channel, Kind::Pattern]) > 0;
        // No client fills the output of another user's connection.
        let target = clients.get(&to).filter(|info| info.user == tracker.info.user);
        // In RESP2, only a subscribed client can receive pushes.
        match target {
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
