//! This node's subscriptions, and the messages to push to each client.
//!
//! Invariant: a client is in a channel's set exactly if the channel is in the client's set.
//! Disconnected clients leave no entries.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::rc::Rc;

use api::{ChannelKind as Kind, Publication};
use resp::Writer;

use crate::client_info::ClientId;
use crate::memory::{Account, Charge, OverBudget};

/// A payload of this size or more is sent from its one copy, instead of being copied for each
/// subscriber.
const SHARED_SIZE_MIN: usize = 4096;

/// The memory of a subscription besides its name.
const SUBSCRIPTION_SIZE: usize = 384;

/// The same of the copy that each other node keeps.
const COPY_SIZE: usize = 96;

/// A publication on this node, which all its subscribers share.
#[derive(Debug)]
pub struct Message {
    /// What was published.
    pub publication: Publication,
    pub(super) charge: Charge,
}

impl From<Publication> for Message {
    fn from(publication: Publication) -> Self {
        Self { publication, charge: Charge::default() }
    }
}

impl PartialEq for Message {
    fn eq(&self, other: &Self) -> bool {
        self.publication == other.publication
    }
}

impl Eq for Message {}

/// An out-of-band message to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Push {
    /// A message on a subscribed channel.
    Message {
        /// The message.
        message: Rc<Message>,
        /// The pattern that matched, for a pattern subscription.
        pattern: Option<Rc<[u8]>>,
    },
    /// A line of `MONITOR` output.
    Command(Rc<[u8]>),
    /// Tracked keys have changed; `None` invalidates all keys.
    Invalidate(Option<Vec<Vec<u8>>>),
    /// The `REDIRECT` target has disconnected.
    RedirectBroken(ClientId),
}

impl Push {
    /// Writes the push in the client's protocol. A long payload is left out: then this returns the
    /// offset where it belongs, and the message that has it.
    #[must_use]
    pub fn write(&self, writer: &mut Writer<'_>) -> Option<(usize, &Rc<Message>)> {
        match self {
            Self::Message { message, pattern } => {
                let Publication { kind, channel, payload } = &message.publication;
                writer.push(3 + usize::from(pattern.is_some()));
                match pattern {
                    Some(pattern) => writer.field("pmessage").bulk(pattern),
                    None if *kind == Kind::Shard => writer.bulk(b"smessage"),
                    None => writer.bulk(b"message"),
                }
                writer.bulk(channel);
                if payload.len() >= SHARED_SIZE_MIN {
                    return Some((writer.bulk_frame(payload.len()), message));
                }
                writer.bulk(payload);
            }
            Self::Command(line) => writer.simple(line),
            Self::Invalidate(keys) => {
                let head: &[&[u8]] = match writer.protocol() {
                    resp::Protocol::Resp2 => &[b"message", b"__redis__:invalidate"],
                    resp::Protocol::Resp3 => &[b"invalidate"],
                };
                writer.push(head.len() + 1);
                head.iter().for_each(|word| writer.bulk(word));
                match keys {
                    Some(keys) => writer.bulks(keys),
                    None => writer.null(),
                }
            }
            Self::RedirectBroken(client) => {
                writer.push(2);
                writer.bulk(b"tracking-redir-broken");
                writer.integer(client.0.cast_signed());
            }
        }
        None
    }
}

/// A channel or a pattern.
pub(crate) type Name = Rc<[u8]>;

/// What a client can subscribe to.
pub type Topic = (Kind, Rc<[u8]>);

/// The subscriptions on this node.
#[derive(Debug, Default)]
pub(crate) struct Channels {
    /// One map for each [`Kind`].
    subscribers: [BTreeMap<Name, BTreeSet<ClientId>>; 3],
    /// The patterns once more, by user.
    patterns: BTreeMap<Rc<str>, BTreeMap<Name, BTreeSet<ClientId>>>,
    of_client: BTreeMap<(ClientId, Kind), Subscriptions>,
    /// Counts the changes, and names those that the driver has not taken yet.
    pub(super) version: u64,
    pub(super) changed: Vec<Topic>,
}

/// The copy of one peer's counts of subscribers.
#[derive(Debug, Default)]
pub(super) struct PeerSubscribers {
    /// The number of the last message that is in it.
    pub(super) last: Option<u64>,
    /// One map for each [`Kind`].
    pub(super) counts: [BTreeMap<Name, usize>; 3],
}

/// One client's subscriptions of one kind.
#[derive(Debug)]
struct Subscriptions {
    names: BTreeSet<Name>,
    charge: Charge,
    /// The client's user, and how many other nodes there were, when it subscribed to the first.
    user: Rc<str>,
    peers_count: usize,
}

impl Subscriptions {
    /// The memory of one of them in the whole cluster.
    const fn size_of(&self, name: &[u8]) -> usize {
        SUBSCRIPTION_SIZE + name.len() + self.peers_count * (COPY_SIZE + name.len())
    }
}

fn remove(subscribers: &mut BTreeMap<Name, BTreeSet<ClientId>>, name: &[u8], client: ClientId) {
    let clients = subscribers.get_mut(name).expect("both sides know a subscription");
    clients.remove(&client);
    if clients.is_empty() {
        subscribers.remove(name);
    }
}

impl Channels {
    /// Subscribes a client to all names, or to none if they are over its budget.
    pub(crate) fn subscribe(
        &mut self,
        (client, account): (ClientId, &Account),
        kind: Kind,
        names: &[&[u8]],
        peers_count: usize,
        mut confirm: impl FnMut(&Self, &[u8]),
    ) -> Result<(), OverBudget> {
        let (charge, user) = (account.charge(), account.user());
        let none =
            Subscriptions { names: BTreeSet::new(), charge, user: Rc::clone(&user), peers_count };
        let own = self.of_client.entry((client, kind)).or_insert(none);
        if own.names.is_empty() {
            own.user = user;
            own.peers_count = peers_count;
        }
        own.charge.grow(names.iter().map(|name| own.size_of(name)).sum())?;
        for name in names {
            let own = self.of_client.get_mut(&(client, kind)).expect("it was entered");
            let shared = Name::from(*name);
            if !own.names.insert(Rc::clone(&shared)) {
                own.charge.shrink(own.size_of(name));
            } else if kind == Kind::Pattern {
                let patterns = self.patterns.entry(Rc::clone(&own.user)).or_default();
                patterns.entry(Rc::clone(&shared)).or_default().insert(client);
            }
            self.note_change(kind, Rc::clone(&shared));
            self.subscribers[kind as usize].entry(shared).or_default().insert(client);
            confirm(self, name);
        }
        Ok(())
    }

    pub(crate) fn unsubscribe(&mut self, client: ClientId, kind: Kind, name: &[u8]) {
        let Some(own) = self.of_client.get_mut(&(client, kind)) else { return };
        let Some(shared) = own.names.take(name) else { return };
        own.charge.shrink(own.size_of(name));
        remove(&mut self.subscribers[kind as usize], name, client);
        if kind == Kind::Pattern {
            let patterns = self.patterns.get_mut(&own.user).expect("its user has a pattern");
            remove(patterns, name, client);
            if patterns.is_empty() {
                self.patterns.remove(&own.user);
            }
        }
        self.note_change(kind, shared);
    }

    fn note_change(&mut self, kind: Kind, name: Name) {
        self.version += 1;
        self.changed.push((kind, name));
    }

    /// Removes all subscriptions of a client.
    pub(crate) fn leave(&mut self, client: ClientId) {
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            for name in self.names(client, kind) {
                self.unsubscribe(client, kind, &name);
            }
            self.of_client.remove(&(client, kind));
        }
    }

    /// Returns a client's subscriptions of one kind.
    pub(crate) fn names(&self, client: ClientId, kind: Kind) -> Vec<Name> {
        let own = self.of_client.get(&(client, kind));
        own.into_iter().flat_map(|own| &own.names).cloned().collect()
    }

    /// Counts a client's subscriptions of the given kinds.
    pub(crate) fn count(&self, client: ClientId, kinds: &[Kind]) -> usize {
        let own = kinds.iter().filter_map(|kind| self.of_client.get(&(client, *kind)));
        own.map(|own| own.names.len()).sum()
    }

    /// Returns the names that have subscribers.
    pub(crate) fn active(&self, kind: Kind) -> impl ExactSizeIterator<Item = &Name> {
        self.subscribers[kind as usize].keys()
    }

    /// Returns the subscribers of a channel.
    pub(crate) fn subscribers(&self, kind: Kind, name: &[u8]) -> &BTreeSet<ClientId> {
        const NONE: &BTreeSet<ClientId> = &BTreeSet::new();
        self.subscribers[kind as usize].get(name).unwrap_or(NONE)
    }

    /// Returns the users that have patterns.
    pub(super) fn pattern_users(&self) -> impl Iterator<Item = &Rc<str>> {
        self.patterns.keys()
    }

    /// Returns a user's patterns after one, in order, with their subscribers.
    pub(super) fn patterns_after<'a>(
        &'a self,
        user: &str,
        last: Option<&'a [u8]>,
    ) -> impl Iterator<Item = (&'a Name, &'a BTreeSet<ClientId>)> + use<'a> {
        let range = (last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        self.patterns.get(user).into_iter().flat_map(move |own| own.range::<[u8], _>(range))
    }

    /// Returns a user's clients that have patterns, each with the memory of its patterns.
    pub(super) fn pattern_subscribers(&self, user: &str) -> Vec<(ClientId, usize)> {
        let all = self.of_client.iter().filter(|((_, kind), _)| *kind == Kind::Pattern);
        let all = all.filter(|(_, own)| *own.user == *user && !own.names.is_empty());
        all.map(|((client, _), own)| (*client, own.charge.size())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::MemoryBudget;

    #[test]
    fn subscriptions_are_charged_once_and_a_closed_client_leaves_nothing() {
        let (mut channels, client) = (Channels::default(), ClientId(1));
        let account = Rc::new(MemoryBudget::default()).open(4 * SUBSCRIPTION_SIZE, || {});
        let mut subscribe = |kind, names: &[&[u8]]| {
            channels.subscribe((client, &account), kind, names, 0, |_, _| {})
        };
        assert_eq!(subscribe(Kind::Channel, &[b"news", b"news"]), Ok(()));
        assert_eq!(subscribe(Kind::Shard, &[b"news"]), Ok(()));
        assert!(subscribe(Kind::Pattern, &[b"a*", b"b*"]).is_err());
        assert_eq!(account.size(), 2 * (SUBSCRIPTION_SIZE + 4));
        assert_eq!(channels.count(client, &[Kind::Channel, Kind::Pattern]), 1);
        channels.unsubscribe(client, Kind::Channel, b"never");
        channels.leave(client);
        assert!(channels.subscribers.iter().all(BTreeMap::is_empty));
        assert!(channels.of_client.is_empty() && account.size() == 0);
    }

    #[test]
    fn a_subscriber_pays_for_the_copies_at_other_nodes() {
        let (mut channels, client) = (Channels::default(), ClientId(1));
        let account = Rc::new(MemoryBudget::default()).open(usize::MAX, || {});
        let subscriber = (client, &account);
        channels.subscribe(subscriber, Kind::Channel, &[b"news"], 2, |_, _| {}).unwrap();
        assert_eq!(account.size(), SUBSCRIPTION_SIZE + 2 * COPY_SIZE + 3 * 4);
        channels.subscribe(subscriber, Kind::Channel, &[b"more"], 5, |_, _| {}).unwrap();
        channels.unsubscribe(client, Kind::Channel, b"news");
        channels.unsubscribe(client, Kind::Channel, b"more");
        assert_eq!(account.size(), 0);
    }
}
