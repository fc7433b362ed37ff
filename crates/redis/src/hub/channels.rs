//! This node's subscriptions, and the messages to push to each client.
//!
//! Invariant: a client is in a channel's set exactly if the channel is in the client's set.
//! Disconnected clients leave no entries.

use std::collections::{BTreeMap, BTreeSet};

use resp::Writer;

use crate::glob;
use crate::session::ClientId;

/// The kind of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A channel by its name.
    Channel,
    /// All channels that match a pattern.
    Pattern,
    /// A shard channel; these have their own namespace.
    Shard,
}
codec::coded_enum!(Kind { 0 => Channel, 1 => Shard, 2 => Pattern });

/// A published message, as sent between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publication {
    /// `Channel` or `Shard`.
    pub kind: Kind,
    /// The channel.
    pub channel: Vec<u8>,
    /// The message body.
    pub payload: Vec<u8>,
}
codec::coded_struct!(Publication { kind, channel, payload });

/// An out-of-band message to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Push {
    /// A message on a subscribed channel.
    Message {
        /// The message.
        publication: Publication,
        /// The pattern that matched, for a pattern subscription.
        pattern: Option<Vec<u8>>,
    },
    /// A line of `MONITOR` output.
    Command(Vec<u8>),
    /// Tracked keys have changed; `None` invalidates all keys.
    Invalidate(Option<Vec<Vec<u8>>>),
    /// The `REDIRECT` target has disconnected.
    RedirectBroken(ClientId),
}

impl Push {
    /// Writes the message in the client's protocol.
    pub fn write(&self, writer: &mut Writer<'_>) {
        match self {
            Self::Message { publication, pattern: None } => {
                writer.push(3);
                let is_shard = publication.kind == Kind::Shard;
                writer.bulk(if is_shard { b"smessage" } else { b"message" });
                writer.bulk(&publication.channel);
                writer.bulk(&publication.payload);
            }
            Self::Message { publication, pattern: Some(pattern) } => {
                writer.push(4);
                writer.bulk(b"pmessage");
                writer.bulk(pattern);
                writer.bulk(&publication.channel);
                writer.bulk(&publication.payload);
            }
            Self::Command(line) => writer.simple(line),
            Self::Invalidate(keys) => {
                let head: &[&[u8]] = match writer.protocol() {
                    resp::Protocol::Resp2 => &[b"message", b"__redis__:invalidate"],
                    resp::Protocol::Resp3 => &[b"invalidate"],
                };
                writer.push(head.len() + 1);
                head.iter().for_each(|word| writer.bulk(word));
                let Some(keys) = keys else { return writer.null() };
                writer.bulks(keys);
            }
            Self::RedirectBroken(client) => {
                writer.push(2);
                writer.bulk(b"tracking-redir-broken");
                writer.integer(client.0.cast_signed());
            }
        }
    }
}

/// The subscriptions on this node.
#[derive(Debug, Default)]
pub(crate) struct Channels {
    subscribers: BTreeMap<(Kind, Vec<u8>), BTreeSet<ClientId>>,
    of_client: BTreeMap<(ClientId, Kind), BTreeSet<Vec<u8>>>,
}

impl Channels {
    pub(crate) fn subscribe(&mut self, client: ClientId, kind: Kind, name: &[u8]) {
        self.subscribers.entry((kind, name.to_vec())).or_default().insert(client);
        self.of_client.entry((client, kind)).or_default().insert(name.to_vec());
    }

    pub(crate) fn unsubscribe(&mut self, client: ClientId, kind: Kind, name: &[u8]) {
        let subscription = (kind, name.to_vec());
        if let Some(clients) = self.subscribers.get_mut(&subscription) {
            clients.remove(&client);
            if clients.is_empty() {
                self.subscribers.remove(&subscription);
            }
        }
        if let Some(subscriptions) = self.of_client.get_mut(&(client, kind)) {
            subscriptions.remove(name);
            if subscriptions.is_empty() {
                self.of_client.remove(&(client, kind));
            }
        }
    }

    /// Removes all subscriptions of a client.
    pub(crate) fn leave(&mut self, client: ClientId) {
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            for name in self.names(client, kind) {
                self.unsubscribe(client, kind, &name);
            }
        }
    }

    /// Returns a client's subscriptions of one kind.
    pub(crate) fn names(&self, client: ClientId, kind: Kind) -> Vec<Vec<u8>> {
        self.of_client.get(&(client, kind)).into_iter().flatten().cloned().collect()
    }

    /// Counts a client's subscriptions of the given kinds.
    pub(crate) fn count(&self, client: ClientId, kinds: &[Kind]) -> usize {
        kinds
            .iter()
            .filter_map(|kind| self.of_client.get(&(client, *kind)))
            .map(BTreeSet::len)
            .sum()
    }

    /// Returns the active subscriptions with their subscriber counts.
    pub(crate) fn active(&self, kind: Kind) -> impl Iterator<Item = (&[u8], usize)> {
        let all = self.subscribers.iter().filter(move |((other, _), _)| *other == kind);
        all.map(|((_, name), clients)| (name.as_slice(), clients.len()))
    }

    /// Counts the subscribers of a channel.
    pub(crate) fn subscribers(&self, kind: Kind, name: &[u8]) -> usize {
        self.subscribers.get(&(kind, name.to_vec())).map_or(0, BTreeSet::len)
    }

    /// Returns the messages to push: direct subscriptions first, then patterns.
    pub(crate) fn deliver_locally(&self, publication: &Publication) -> Vec<(ClientId, Push)> {
        let subscription = (publication.kind, publication.channel.clone());
        let direct = self.subscribers.get(&subscription).into_iter().flatten();
        let direct = direct.map(|client| (*client, None));
        let mut recipients: Vec<(ClientId, Option<Vec<u8>>)> = direct.collect();
        if publication.kind == Kind::Channel {
            let patterns = (Kind::Pattern, Vec::new())..(Kind::Shard, Vec::new());
            for ((_, pattern), clients) in self.subscribers.range(patterns) {
                if glob::matches_exactly(pattern, &publication.channel) {
                    recipients
                        .extend(clients.iter().map(|client| (*client, Some(pattern.clone()))));
                }
            }
        }
        let push = |(client, pattern)| {
            (client, Push::Message { publication: publication.clone(), pattern })
        };
        recipients.into_iter().map(push).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_client_is_unsubscribed() {
        let mut channels = Channels::default();
        let (one, two) = (ClientId(1), ClientId(2));
        channels.subscribe(one, Kind::Channel, b"news");
        channels.subscribe(two, Kind::Pattern, b"n*");
        channels.subscribe(two, Kind::Channel, b"news");
        channels.subscribe(two, Kind::Shard, b"news");
        let publication =
            Publication { kind: Kind::Channel, channel: b"news".to_vec(), payload: b"x".to_vec() };
        assert_eq!(channels.deliver_locally(&publication).len(), 3);
        assert_eq!(channels.count(two, &[Kind::Channel, Kind::Pattern]), 2);
        channels.leave(two);
        assert_eq!(channels.deliver_locally(&publication).len(), 1);
        assert_eq!(channels.subscribers(Kind::Shard, b"news"), 0);
        channels.unsubscribe(one, Kind::Channel, b"news");
        channels.unsubscribe(one, Kind::Channel, b"never");
        assert!(channels.subscribers.is_empty() && channels.of_client.is_empty());
    }

    #[test]
    fn shard_channels_are_separate() {
        let mut channels = Channels::default();
        channels.subscribe(ClientId(1), Kind::Shard, b"c");
        channels.subscribe(ClientId(2), Kind::Channel, b"c");
        let publication =
            Publication { kind: Kind::Shard, channel: b"c".to_vec(), payload: Vec::new() };
        let recipients: Vec<ClientId> =
            channels.deliver_locally(&publication).into_iter().map(|(id, _)| id).collect();
        assert_eq!(recipients, [ClientId(1)]);
    }
}
