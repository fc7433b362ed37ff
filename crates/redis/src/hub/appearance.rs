//! Whether a node says that it is a master or a replica, and Sentinel's news of a failover.

use std::cell::RefCell;
use std::rc::Rc;

use api::{ChannelKind, PortRole, Publication};

use super::{Channels, ClientHub, Message};
use crate::cluster_view::{ClusterNode, ClusterView};
use crate::glob;

/// What a node says about replication. It takes writes as any of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Appearance {
    /// A master without replicas.
    Alone,
    /// The master of the datacenter's other nodes.
    Master,
    /// A replica of this node.
    Replica(ClusterNode),
}

impl ClientHub {
    /// Takes note of the primary, and announces a new one.
    pub fn follow_primary(&self, view: &ClusterView) {
        let new = view.sole_primary().map(|node| (node.clone(), node.id == view.me));
        let (Some((old, _)), Some((new, _))) = (self.primary.replace(new.clone()), new) else {
            return;
        };
        for name in self.sentinel_names().iter().filter(|_| old.id != new.id) {
            let payload = format!("{name} {} {} {} {}", old.host, old.port, new.host, new.port);
            self.publish_as_sentinel(b"+switch-master", payload.into_bytes());
        }
    }

    fn publish_as_sentinel(&self, channel: &[u8], payload: Vec<u8>) {
        let kind = ChannelKind::Channel;
        let message =
            Rc::new(Message::from(Publication { kind, channel: channel.into(), payload }));
        let channels = self.sentinel_channels.borrow();
        self.push_to(channels.subscribers(kind, channel), &message, None);
        for pattern in channels.active(ChannelKind::Pattern) {
            if glob::matches_counted(pattern, channel, &self.work) {
                let clients = channels.subscribers(ChannelKind::Pattern, pattern);
                self.push_to(clients, &message, Some(pattern));
            }
        }
    }

    /// The subscriptions at a port. A Sentinel has its own: its clients often subscribe to `*`.
    pub(crate) fn channels_at(&self, role: PortRole) -> &RefCell<Channels> {
        if role == PortRole::Sentinel { &self.sentinel_channels } else { &self.channels }
    }

    pub(crate) fn appearance(&self, role: PortRole) -> Appearance {
        let has_replicas = role == PortRole::Cluster
            || self.settings.borrow().get("redis-mode") == Some("replicated");
        match &*self.primary.borrow() {
            Some((_, true)) if has_replicas => Appearance::Master,
            Some((primary, false)) if has_replicas => Appearance::Replica(primary.clone()),
            _ => Appearance::Alone,
        }
    }

    pub(crate) fn sentinel_names(&self) -> Vec<String> {
        let settings = self.settings.borrow();
        let names = settings.get("sentinel-names").unwrap_or_default().split_whitespace();
        names.take(NAMES_COUNT_MAX).map(String::from).collect()
    }
}

/// Each name is one more message when the primary changes.
const NAMES_COUNT_MAX: usize = 64;
