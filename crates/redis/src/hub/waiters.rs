//! Clients blocked on keys, on this node and on others.
//!
//! The oldest waiter for a key, on any node, is woken first. After a successful pop it wakes the
//! next. Remote waiters are leased, so those that have left expire. A lost wake-up only delays a
//! waiter: see [`super::blocking`].
//!
//! Invariant: a client is registered here exactly while it is blocked.

use std::collections::{BTreeMap, BTreeSet};

use api::{BlockedKey, KeyHash};
use causality::{Instant, Millis, NodeId};
use cells::Keyspace;
use sorted::VecSet;

use crate::client_info::ClientId;

/// The limit on remote waiters. Beyond it, those with the longest leases are dropped.
const REMOTE_COUNT_MAX: usize = 1 << 18;
/// The most lapsed remote waiters that are forgotten at once.
const LAPSED_COUNT_MAX: usize = 16_384;

/// How long a waiter on another node is given to pop after it has been woken.
const WOKEN_MS: u64 = 20;

const ANY_KEY: BlockedKey = (Keyspace::OWN, Vec::new());

/// A waiter to wake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wake {
    /// A client of this node.
    Here(ClientId),
    /// The oldest waiter on another node.
    At(NodeId),
}

/// A waiter on another node.
#[derive(Clone, Copy, Debug)]
struct Remote {
    since: Millis,
    until: Instant,
}

/// The waiters that this node knows.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    /// Local waiters by key, ordered by start time and then by arrival.
    local: BTreeMap<BlockedKey, BTreeMap<(Millis, u64), ClientId>>,
    of_client: BTreeMap<ClientId, (Vec<BlockedKey>, (Millis, u64))>,
    remote: BTreeMap<(KeyHash, NodeId), Remote>,
    /// The remote waiters by the end of their leases.
    leases: BTreeSet<(Instant, KeyHash, NodeId)>,
    /// Keys whose remote waiter has been woken, each with the time until which it may be popping.
    woken: BTreeMap<KeyHash, Instant>,
    /// Keys with waiters that have changed, or have lost their first waiter.
    changed: BTreeSet<BlockedKey>,
    last: u64,
}

impl Waiters {
    /// Registers a blocked client. Its queue position follows from `since`, so a retry keeps it.
    pub(crate) fn wait(&mut self, client: ClientId, keys: &[BlockedKey], since: Millis) {
        self.leave(client);
        self.last += 1;
        let position = (since, self.last);
        for key in keys {
            self.local.entry(key.clone()).or_default().insert(position, client);
        }
        self.of_client.insert(client, (keys.to_vec(), position));
    }

    pub(crate) fn leave(&mut self, client: ClientId) {
        let Some((keys, position)) = self.of_client.remove(&client) else { return };
        for key in keys {
            if let Some(waiting) = self.local.get_mut(&key) {
                let was_first = waiting.keys().next() == Some(&position);
                waiting.remove(&position);
                if waiting.is_empty() {
                    self.local.remove(&key);
                } else if was_first {
                    // It may take a wake-up with it.
                    self.changed.insert(key);
                }
            }
        }
    }

    pub(crate) fn is_waiting(&self, client: ClientId) -> bool {
        self.of_client.contains_key(&client)
    }

    /// Returns the head of a client's queue, if that is another client blocked on the same keys.
    pub(crate) fn ahead_of(&self, client: ClientId) -> Option<ClientId> {
        let (keys, _) = self.of_client.get(&client)?;
        let (_, first) = self.local.get(keys.first()?)?.first_key_value()?;
        (*first != client && self.of_client.get(first)?.0 == *keys).then_some(*first)
    }

    /// Counts the local waiters.
    pub(crate) fn count(&self) -> usize {
        self.of_client.len()
    }

    /// Counts the keys that they wait for.
    pub(crate) fn keys_count(&self) -> usize {
        self.local.len()
    }

    /// Returns whether there are no known waiters.
    pub(crate) fn is_empty(&self) -> bool {
        self.local.is_empty() && self.remote.is_empty()
    }

    /// Returns the local waiters.
    pub(crate) fn clients(&self) -> impl Iterator<Item = ClientId> {
        self.of_client.keys().copied()
    }

    /// Returns the keys that a client is blocked on, each with the start of its oldest waiter here.
    pub(crate) fn awaited_by(&self, client: ClientId) -> Vec<(KeyHash, Millis)> {
        let keys = self.of_client.get(&client).into_iter().flat_map(|(keys, _)| keys);
        keys.filter_map(|key| Some((KeyHash::of(key), self.local(key).next()?.1))).collect()
    }

    /// Records a waiter on another node. A lease is never shortened: it may be another client's.
    pub(crate) fn add_remote(&mut self, node: NodeId, key: KeyHash, since: Millis, until: Instant) {
        let until = self.remove_remote(key, node).map_or(until, |old| old.until.max(until));
        self.remote.insert((key, node), Remote { since, until });
        self.leases.insert((until, key, node));
        if self.remote.len() > REMOTE_COUNT_MAX
            && let Some(&(_, key, node)) = self.leases.last()
        {
            self.remove_remote(key, node);
        }
    }

    fn remove_remote(&mut self, key: KeyHash, node: NodeId) -> Option<Remote> {
        self.remote.remove(&(key, node)).inspect(|old| {
            assert!(self.leases.remove(&(old.until, key, node)), "every remote waiter has a lease");
        })
    }

    pub(crate) fn keep_remote(&mut self, is_kept: impl Fn(NodeId) -> bool) {
        self.remote.retain(|(_, node), _| is_kept(*node));
        self.leases.retain(|(.., node)| is_kept(*node));
    }

    /// Returns the nodes with a waiter for a key, each with the start of its oldest.
    pub(crate) fn remote(
        &self,
        key: &BlockedKey,
        now: Instant,
    ) -> impl Iterator<Item = (NodeId, Millis)> {
        let key = KeyHash::of(key);
        let all = self.remote.range((key, NodeId(0))..=(key, NodeId(u32::MAX)));
        all.filter(move |(_, one)| one.until > now).map(|((_, node), one)| (*node, one.since))
    }

    /// Whether anybody waits for a key, or is on its way to take an element.
    pub(crate) fn is_awaited(&self, key: &BlockedKey, now: Instant) -> bool {
        self.local(key).next().is_some()
            || self.remote(key, now).next().is_some()
            || self.woken.get(&KeyHash::of(key)).is_some_and(|until| now < *until)
    }

    /// Notes a key whose waiters should look again soon; the empty key means any.
    pub(crate) fn note_changed(&mut self, key: BlockedKey) {
        self.changed.insert(if key.1.is_empty() { ANY_KEY } else { key });
    }

    /// Takes the changed keys, each with the other nodes that wait for it. Forgets lapsed leases.
    pub(crate) fn take_changes(&mut self, now: Instant) -> Vec<(BlockedKey, VecSet<NodeId>)> {
        let lapsed = self.leases.iter().take_while(|(until, ..)| *until <= now);
        for (_, key, node) in lapsed.take(LAPSED_COUNT_MAX).copied().collect::<Vec<_>>() {
            self.remove_remote(key, node);
        }
        self.woken.retain(|_, until| now < *until);
        let changed = std::mem::take(&mut self.changed);
        if changed.contains(&ANY_KEY) {
            return vec![(ANY_KEY, self.remote.keys().map(|(_, node)| *node).collect())];
        }
        let nodes = |key: &BlockedKey| self.remote(key, now).map(|(node, _)| node).collect();
        changed.into_iter().map(|key| (nodes(&key), key)).map(|(nodes, key)| (key, nodes)).collect()
    }

    /// Returns all waiters for a key: the local ones oldest first, then the remote ones.
    pub(crate) fn all(&self, key: &BlockedKey, now: Instant) -> Vec<Wake> {
        let local = self.local(key).map(|(client, _)| Wake::Here(client));
        local.chain(self.remote(key, now).map(|(node, _)| Wake::At(node))).collect()
    }

    /// Returns the local waiters for a key with their start times, oldest first.
    pub(crate) fn local(&self, key: &BlockedKey) -> impl Iterator<Item = (ClientId, Millis)> {
        self.local.get(key).into_iter().flatten().map(|((since, _), client)| (*client, *since))
    }

    /// Chooses the waiter to wake now that a key has data: the oldest.
    pub(crate) fn choose(&mut self, me: NodeId, key: &BlockedKey, now: Instant) -> Option<Wake> {
        let local = self.local(key).next().map(|(client, since)| ((since, me), Wake::Here(client)));
        let remote = self.remote(key, now).map(|(node, since)| ((since, node), Wake::At(node)));
        let (_, wake) = local.into_iter().chain(remote).min_by_key(|(position, _)| *position)?;
        if let Wake::At(node) = wake {
            // The node registers again if it still has a waiter.
            self.remove_remote(KeyHash::of(key), node);
            self.woken.insert(KeyHash::of(key), now.plus(WOKEN_MS));
        }
        Some(wake)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hub::{ClientAction, ClientHub, Wakes};
    use api::{ChangeKind, KeyChange};

    const ME: NodeId = NodeId(1);
    const LATER: Instant = Instant(3_000);

    #[test]
    fn a_wake_up_from_a_peer_is_passed_on_only_without_a_local_waiter() {
        let (hub, ready) = (ClientHub::default(), (key("a"), Wakes::First));
        hub.add_remote_waiters(NodeId(2), &[(KeyHash::of(&key("a")), Millis(10))], LATER);
        hub.wait(ClientId(7), &[key("a")], Millis(20));
        hub.wait(ClientId(8), &[key("a")], Millis(21));
        for (client, next) in [(ClientId(7), Some(Millis(21))), (ClientId(8), None)] {
            assert_eq!(hub.feed_from_peer(ME, &ready, Instant(30)), next);
            assert_eq!(hub.take_actions(), [ClientAction::Retry(client)]);
            hub.stop_waiting(client);
        }
        assert_eq!(hub.feed_from_peer(ME, &ready, Instant(30)), None);
        assert_eq!(hub.take_actions(), [ClientAction::RetryAt(NodeId(2), ready)]);
    }

    fn key(name: &str) -> BlockedKey {
        (Keyspace(1), name.into())
    }

    #[test]
    fn the_longest_waiter_on_any_node_is_woken() {
        let mut waiters = Waiters::default();
        waiters.wait(ClientId(7), &[key("a"), key("b")], Millis(20));
        waiters.wait(ClientId(8), &[key("a")], Millis(20));
        waiters.add_remote(NodeId(2), KeyHash::of(&key("a")), Millis(10), LATER);
        assert_eq!(waiters.choose(ME, &key("a"), Instant(31)), Some(Wake::At(NodeId(2))));
        assert_eq!(waiters.choose(ME, &key("a"), Instant(31)), Some(Wake::Here(ClientId(7))));
        waiters.leave(ClientId(7));
        assert_eq!(waiters.choose(ME, &key("a"), Instant(31)), Some(Wake::Here(ClientId(8))));
        assert_eq!(waiters.choose(ME, &key("b"), Instant(31)), None);
        assert_eq!(waiters.count(), 1);
        waiters.leave(ClientId(8));
        assert!(waiters.is_empty());
    }

    #[test]
    fn waiters_of_a_silent_node_are_dropped() {
        let mut waiters = Waiters::default();
        waiters.add_remote(NodeId(2), KeyHash::of(&key("a")), Millis(10), LATER);
        waiters.add_remote(NodeId(3), KeyHash::of(&key("b")), Millis(10), LATER.plus(1));
        assert_eq!(waiters.choose(ME, &key("a"), LATER), None);
        waiters.take_changes(LATER);
        assert_eq!(waiters.remote.len(), 1);
        waiters.keep_remote(|node| node != NodeId(3));
        assert!(waiters.is_empty() && waiters.leases.is_empty());
    }

    #[test]
    fn a_change_wakes_only_its_own_waiters_and_leaves_a_head_start_to_other_datacenters() {
        use ChangeKind::{Elements, Entries, Other, PopFront, PushBack};
        use ClientAction::{Recheck, Retry, RetryAt};
        let (own, near, far) = (ClientId(7), NodeId(2), NodeId(3));
        let soon = |node, key| RetryAt(node, (key, Wakes::Soon));
        for (name, kind, expected) in [
            ("d", PushBack, vec![]),
            ("a", PopFront, vec![]),
            ("a", PushBack, vec![RetryAt(near, (key("a"), Wakes::First))]),
            ("a", Elements, vec![RetryAt(near, (key("a"), Wakes::First))]),
            ("a", Entries, vec![Retry(own), RetryAt(near, (key("a"), Wakes::AllHere))]),
            ("b", PushBack, vec![RetryAt(far, (key("b"), Wakes::First))]),
            ("b", Elements, vec![Recheck(own), soon(far, key("b"))]),
            ("", Other, vec![Recheck(own), soon(near, ANY_KEY), soon(far, ANY_KEY)]),
        ] {
            let hub = ClientHub::default();
            hub.wait(own, &[key("a"), key("b")], Millis(20));
            hub.add_remote_waiters(near, &[(KeyHash::of(&key("a")), Millis(10))], LATER);
            hub.add_remote_waiters(far, &[(KeyHash::of(&key("b")), Millis(10))], LATER);
            let change = KeyChange { keyspace: Keyspace(1), key: name.into(), kind, origin: None };
            hub.wake(ME, |node| node != far, &[change], Instant(30));
            hub.recheck_changed(ME, Instant(30));
            assert_eq!(hub.take_actions(), expected, "{name} {kind:?}");
        }
    }

    #[test]
    fn idle_clients_look_at_as_many_keys_a_second_whatever_their_number() {
        let hub = ClientHub::default();
        assert_eq!(hub.recheck_interval_ms(1), 1_000);
        for count in 1..=10_000 {
            hub.wait(ClientId(count), &[key(&count.to_string())], Millis(20));
            assert!(count * 1_000 / hub.recheck_interval_ms(1) <= 100);
        }
    }
}
