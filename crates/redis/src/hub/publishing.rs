//! Keyspace notifications: changes to keys, published on channels.
//!
//! The node that makes a change sends it to all nodes, and each publishes it to its own
//! subscribers. An expiry goes only to the nodes of its datacenter.

use api::{ChannelKind as Kind, KEYSPACE_COUNT, KeyChange, Publication};
use cells::Keyspace;

use super::ClientHub;
use crate::args::integer_in;
use crate::client_info::Database;

impl ClientHub {
    /// Returns whether a change is a keyspace event of an enabled class.
    pub fn is_published(&self, change: &KeyChange) -> bool {
        let classes = self.classes.get();
        classes.is_enabled() && change.kind.event().is_some_and(|(class, _)| classes.has(class))
    }

    /// Publishes the keyspace events of changes to the subscribers of this node.
    pub fn publish_events(&self, changes: &[KeyChange]) {
        for KeyChange { keyspace, key, kind, .. } in
            changes.iter().filter(|it| self.is_published(it))
        {
            let database = (0..KEYSPACE_COUNT).find(|at| Database(*at).keyspace() == *keyspace);
            let (Some(database), Some((_, name))) = (database, kind.event()) else { continue };
            self.messages_of(database, key, name)
                .into_iter()
                .for_each(|one| self.deliver_locally(one));
        }
    }

    /// Whether reads of absent keys are published. They change nothing, so they are not among the
    /// node's changes: reads then run as executions, which look for their keys first.
    pub(crate) const fn publishes_misses(&self) -> bool {
        self.classes.get().has_misses()
    }

    pub(crate) fn publish_miss(&self, Database(database): Database, key: &[u8]) {
        self.messages_of(database, key, "keymiss")
            .into_iter()
            .for_each(|one| _ = self.publish(one));
    }

    fn messages_of(&self, database: u32, key: &[u8], event: &str) -> Vec<Publication> {
        let (key, event) = (api::client_name(key), event.as_bytes());
        let all = [('K', "keyspace", key, event), ('E', "keyevent", event, key)];
        let wanted = all.into_iter().filter(|(class, ..)| self.classes.get().has(*class));
        let messages = wanted.map(|(_, word, rest, payload)| {
            let channel = [format!("__{word}@{database}__:").as_bytes(), rest].concat();
            Publication { kind: Kind::Channel, channel, payload: payload.to_vec() }
        });
        messages.collect()
    }
}

/// Returns the key that a message names, if its channel is one of keyspace events.
pub(crate) fn key_of_event<'a>(
    channel: &'a [u8],
    payload: &'a [u8],
) -> Option<(Keyspace, &'a [u8])> {
    let rest = channel.strip_prefix(b"__key")?;
    let (word, rest) = rest.split_at_checked("space@".len())?;
    let (digits, rest) = rest.split_at(rest.iter().position(|byte| *byte == b'_')?);
    let keyspace = Database(integer_in(digits, 0..KEYSPACE_COUNT)?).keyspace();
    match (word, rest.strip_prefix(b"__:")?) {
        (b"space@", key) => Some((keyspace, key)),
        (b"event@", _) => Some((keyspace, payload)),
        _ => None,
    }
}
