//! What kind of Redis a node says it is, and the announcement of a new primary to Sentinel's
//! clients.

use api::{ChannelKind, Publication};

use super::ClientHub;
use crate::cluster_view::{ClusterNode, ClusterView};

/// What a node says it is. It serves every command as any of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Appearance {
    /// A single Redis.
    Standalone,
    /// The master of the datacenter's other nodes.
    Master,
    /// A replica of this node.
    Replica(ClusterNode),
    /// A node of Redis Cluster.
    Cluster,
}

impl Appearance {
    pub(crate) const fn mode(&self) -> &'static str {
        if matches!(self, Self::Cluster) { "cluster" } else { "standalone" }
    }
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
            let (channel, payload) = (b"+switch-master".to_vec(), payload.into_bytes());
            self.deliver_locally(Publication { kind: ChannelKind::Channel, channel, payload });
        }
    }

    /// A sharded cluster is a cluster, whatever `redis-mode` says.
    pub(crate) fn appearance(&self) -> Appearance {
        match (&*self.primary.borrow(), self.settings.borrow().get("redis-mode")) {
            (None, _) | (_, Some("cluster")) => Appearance::Cluster,
            (Some((_, true)), Some("replicated")) => Appearance::Master,
            (Some((primary, false)), Some("replicated")) => Appearance::Replica(primary.clone()),
            _ => Appearance::Standalone,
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
