//! Which shards the other owners in this datacenter are copying from another datacenter.
//!
//! All nodes of a datacenter that returns lack the same. One of them copies a shard over the WAN,
//! and the others wait and copy it from that one. This is only advice: when it is lost or late, a
//! shard crosses the WAN twice.

use causality::{Instant, NodeId};
use sorted::VecMap;
use wire::shard::FarSync;
use wire::{Message, ShardId};

use crate::anti_entropy::believed_until;
use crate::context::Context;

/// The last that was heard of each shard.
#[derive(Debug, Default)]
pub(super) struct Neighbours {
    heard: VecMap<u16, Heard>,
    /// Until when they are expected to go on to further shards.
    expected_until: Instant,
}

#[derive(Debug)]
struct Heard {
    from: NodeId,
    state: FarSync,
    until: Instant,
}

impl Neighbours {
    pub(super) fn note(&mut self, cx: &Context, from: NodeId, shard: u16, state: FarSync) {
        self.heard.insert(shard, Heard { from, state, until: believed_until(cx) });
        if state != FarSync::Abandoned {
            self.expect(cx);
        }
    }

    /// Gives them some time to begin: they probably lack what this node lacks.
    pub(super) fn expect(&mut self, cx: &Context) {
        self.expected_until = believed_until(cx);
    }

    pub(super) fn are_expected(&self, cx: &Context) -> bool {
        cx.now < self.expected_until
    }

    /// Whether a neighbour is copying a shard.
    pub(super) fn is_copying(&self, cx: &Context, shard: u16) -> bool {
        self.heard.get(&shard).is_some_and(|it| it.state == FarSync::Running && it.is_fresh(cx))
    }

    /// Returns a neighbour that has just copied a shard, once: it may not have had all of it.
    pub(super) fn take_source(&mut self, cx: &Context, shard: u16) -> Option<NodeId> {
        self.heard.get(&shard).filter(|it| it.state == FarSync::Installed && it.is_fresh(cx))?;
        self.heard.remove(&shard).map(|it| it.from)
    }
}

impl Heard {
    fn is_fresh(&self, cx: &Context) -> bool {
        cx.now < self.until && cx.is_reachable(self.from)
    }
}

/// Tells the other owners in this datacenter of a sync, if its source is in another.
pub(super) fn announce(cx: &mut Context, shard: u16, source: NodeId, state: FarSync) {
    if cx.topology.is_near(source) {
        return;
    }
    for owner in cx.topology.other_owners(shard) {
        if cx.topology.is_near(owner) {
            cx.send(owner, Message::FarSync { shard: ShardId(shard), state });
        }
    }
}
