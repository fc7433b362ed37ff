//! Clients blocked on keys, on this node and on others.
//!
//! The oldest waiter for a key, on any node, is woken first. After a successful pop it wakes the
//! next. Remote waiters are leased, so those of a dead node expire. A lost wake-up is harmless:
//! each waiter retries every second.
//!
//! Invariant: a client is registered here exactly while it is blocked.

use std::collections::BTreeMap;

use api::streams::StreamOperation;
use api::{Call, ListOperation, Operation, ZsetOperation};
use causality::{Instant, Millis, NodeId};
use cells::Keyspace;

use crate::session::ClientId;

/// A key that a client is blocked on.
pub type BlockedKey = (Keyspace, Vec<u8>);

/// A key that may now have data, and which waiters to wake.
pub type ReadyKey = (BlockedKey, Wakes);

/// Which waiters a key wakes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wakes {
    /// The oldest waiter, because only one client can pop an element.
    First,
    /// All waiters, because every reader and group may read a stream entry.
    All,
    /// All waiters on this node; the other nodes have been notified.
    AllHere,
}
codec::coded_enum!(Wakes { 0 => First, 1 => All, 2 => AllHere });

/// Returns the keys on which a call may unblock clients.
#[must_use]
pub fn ready_keys_of(call: &Call) -> Vec<ReadyKey> {
    let fed = |keyspace, key: &[u8], operation| {
        wakes(operation).map(|whom| ((keyspace, key.to_vec()), whom))
    };
    match &call.operation {
        Operation::Batch(batch) => batch
            .parts
            .iter()
            .filter_map(|one| fed(one.keyspace, &one.key, &one.operation))
            .collect(),
        operation => Vec::from_iter(fed(call.keyspace, &call.key, operation)),
    }
}

fn wakes(operation: &Operation) -> Option<Wakes> {
    match operation {
        Operation::List(ListOperation::Push { values, .. }) if values.is_empty() => None,
        Operation::List(
            ListOperation::Push { .. }
            | ListOperation::Insert { .. }
            | ListOperation::Replace { .. },
        )
        | Operation::Zset(
            ZsetOperation::Add { .. }
            | ZsetOperation::Increment { .. }
            | ZsetOperation::Replace { .. },
        ) => Some(Wakes::First),
        _ => match operation.on_stream()? {
            StreamOperation::Add { .. }
            | StreamOperation::Replace(_)
            | StreamOperation::MoveGroup { .. }
            | StreamOperation::DestroyGroup(_) => Some(Wakes::All),
            _ => None,
        },
    }
}

/// How long a remote waiter stays registered without a renewal.
const LEASE_MS: u64 = 3_000;
/// The limit on keys with remote waiters.
const REMOTE_COUNT_MAX: usize = 65_536;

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
    remote: BTreeMap<BlockedKey, BTreeMap<NodeId, Remote>>,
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
                waiting.remove(&position);
                if waiting.is_empty() {
                    self.local.remove(&key);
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

    /// Returns whether there are no known waiters.
    pub(crate) fn is_empty(&self) -> bool {
        self.local.is_empty() && self.remote.is_empty()
    }

    /// Returns the keys that a client is blocked on, each with the time it first blocked.
    pub(crate) fn awaited_by(&self, client: ClientId) -> Vec<(BlockedKey, Millis)> {
        let waiting = self.of_client.get(&client).into_iter();
        waiting
            .flat_map(|(keys, (since, _))| keys.iter().map(|key| (key.clone(), *since)))
            .collect()
    }

    /// Records a waiter on another node.
    pub(crate) fn add_remote(
        &mut self,
        node: NodeId,
        key: BlockedKey,
        since: Millis,
        now: Instant,
    ) {
        self.remote.retain(|_, nodes| {
            nodes.retain(|_, remote| remote.until > now);
            !nodes.is_empty()
        });
        if self.remote.len() < REMOTE_COUNT_MAX {
            let remote = Remote { since, until: now.plus(LEASE_MS) };
            self.remote.entry(key).or_default().insert(node, remote);
        }
    }

    /// Returns all waiters for a key: the local ones oldest first, then the remote ones.
    pub(crate) fn all(&self, key: &BlockedKey, now: Instant) -> Vec<Wake> {
        let local = self.local(key).map(|(client, _)| Wake::Here(client));
        let nodes = self.remote.get(key).into_iter().flatten();
        let live = nodes.filter(|(_, remote)| remote.until > now);
        local.chain(live.map(|(node, _)| Wake::At(*node))).collect()
    }

    /// Returns the local waiters for a key with their start times, oldest first.
    pub(crate) fn local(&self, key: &BlockedKey) -> impl Iterator<Item = (ClientId, Millis)> {
        self.local.get(key).into_iter().flatten().map(|((since, _), client)| (*client, *since))
    }

    /// Chooses the waiter to wake now that a key has data: the oldest.
    pub(crate) fn choose(&mut self, me: NodeId, key: &BlockedKey, now: Instant) -> Option<Wake> {
        let local = self.local(key).next().map(|(client, since)| ((since, me), Wake::Here(client)));
        let nodes = self.remote.get(key).into_iter().flatten();
        let live = nodes.filter(|(_, remote)| remote.until > now);
        let remote = live.map(|(node, remote)| ((remote.since, *node), Wake::At(*node)));
        let (_, wake) = local.into_iter().chain(remote).min_by_key(|(position, _)| *position)?;
        if let Wake::At(node) = wake
            && let Some(nodes) = self.remote.get_mut(key)
        {
            // The node registers again if it still has a waiter.
            nodes.remove(&node);
            if nodes.is_empty() {
                self.remote.remove(key);
            }
        }
        Some(wake)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hub::{ClientAction, ClientHub};

    const ME: NodeId = NodeId(1);

    #[test]
    fn a_wake_up_from_a_peer_is_passed_on_only_without_a_local_waiter() {
        let (hub, ready) = (ClientHub::default(), (key("a"), Wakes::First));
        hub.add_remote_waiter(NodeId(2), key("a"), Millis(10), Instant(10));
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
        waiters.add_remote(NodeId(2), key("a"), Millis(10), Instant(30));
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
        waiters.add_remote(NodeId(2), key("a"), Millis(10), Instant(10));
        assert_eq!(waiters.choose(ME, &key("a"), Instant(10 + LEASE_MS)), None);
        waiters.add_remote(NodeId(3), key("b"), Millis(10), Instant(10 + LEASE_MS));
        assert_eq!(waiters.remote.len(), 1);
    }
}
