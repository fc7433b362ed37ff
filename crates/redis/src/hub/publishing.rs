//! Keyspace notifications: changes to keys, published on channels.
//!
//! The node that makes a change sends it to all nodes, and each publishes it to its own
//! subscribers. An expiry goes only to the nodes of its datacenter.

use api::{ChannelKind as Kind, KEYSPACE_COUNT, KeyChange, Publication};

use super::ClientHub;
use crate::client_info::Database;

impl ClientHub {
    /// Returns whether a change is a keyspace event of an enabled class.
    pub fn is_published(&self, change: &KeyChange) -> bool {
        let classes = self.classes.get();
        classes.is_enabled() && change.kind.event().is_some_and(|(class, _)| classes.has(class))
    }

    /// Publishes the keyspace events of changes to the subscribers of this node.
    pub fn publish_events(&self, changes: &[KeyChange]) {
        let classes = self.classes.get();
        for KeyChange { keyspace, key, kind, .. } in
            changes.iter().filter(|it| self.is_published(it))
        {
            let database = (0..KEYSPACE_COUNT).find(|at| Database(*at).keyspace() == *keyspace);
            let (Some(database), Some((_, name))) = (database, kind.event()) else { continue };
            let (key, name) = (&key[..], name.as_bytes());
            for (class, word, rest, payload) in
                [('K', "keyspace", key, name), ('E', "keyevent", name, key)]
            {
                if classes.has(class) {
                    let channel = [format!("__{word}@{database}__:").as_bytes(), rest].concat();
                    let payload = payload.to_vec();
                    self.deliver_locally(Publication { kind: Kind::Channel, channel, payload });
                }
            }
        }
    }
}
