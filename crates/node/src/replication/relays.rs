//! One copy of a write for each remote datacenter: a relay there passes it on.
//!
//! The coordinator sends a write once over the WAN, to one owner in each remote datacenter, and
//! lists the other owners there as its targets. Every owner answers the coordinator itself: an
//! acknowledgement covers only its sender, so levels count as they do without relays, whichever
//! view each owner uses.
//!
//! Invariants: if a relay times out or its link is lost, the coordinator sends the write directly
//! to the targets that have not acknowledged it, under the same request; if that fails too, it is
//! hinted like any write. An owner may get a write twice and applies it once.

use std::collections::BTreeMap;

use causality::{Instant, NodeId};
use wire::{Batch, Message, Ops, RequestId, ShardId};

use super::hints::Hints;
use super::hints::replay::logged_op;
use crate::cluster::levels::Owner;
use crate::cluster::liveness::Liveness;
use crate::context::Context;
use crate::mutation::Mutation;
use crate::mutation::calls::sent_ops;
use crate::requests::Deadlines;

/// A relay times out after the request timeout divided by this.
const TIMEOUT_PART: u64 = 4;

/// Statistics of relayed writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RelayCounts {
    /// Copies that did not cross the WAN, because a relay passed them on.
    pub saved: u64,
    /// Copies that were then sent directly, because the relay was lost or too slow.
    pub resent: u64,
}

/// The writes that relays pass on.
#[derive(Debug, Default)]
pub(crate) struct Relays {
    due: Deadlines,
    open: BTreeMap<RequestId, Relayed>,
    pub(crate) counts: RelayCounts,
}

#[derive(Debug)]
struct Relayed {
    due: Instant,
    /// Each relay, with its targets.
    groups: Vec<RelayGroup>,
}

/// A relay, and the other owners in its datacenter.
#[derive(Debug)]
struct RelayGroup {
    relay: NodeId,
    others: Vec<NodeId>,
}

impl Relays {
    fn remove(&mut self, request: RequestId) -> Vec<RelayGroup> {
        let Some(relayed) = self.open.remove(&request) else { return Vec::new() };
        self.due.remove(relayed.due, request);
        relayed.groups
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.due.first().map(|(due, _)| due)
    }

    /// Forgets a write once no acknowledgement of it is awaited.
    pub(crate) fn settled(&mut self, hints: &Hints, request: RequestId) {
        if self.open.contains_key(&request) && !hints.is_unacknowledged(request) {
            self.remove(request);
        }
    }

    /// The targets of a relay for a write.
    pub(crate) fn behind(&self, relay: NodeId, request: RequestId) -> Vec<NodeId> {
        let groups = self.open.get(&request).into_iter().flat_map(|relayed| &relayed.groups);
        groups.filter(|group| group.relay == relay).flat_map(|group| group.others.clone()).collect()
    }

    /// Sends a write to reachable owners: directly to local ones, and once per remote datacenter.
    pub(super) fn send_to_owners(
        &mut self,
        cx: &mut Context,
        hints: &Hints,
        batch: Batch,
        owners: &[Owner],
        ops: &Ops,
    ) {
        let Batch { shard, request } = batch;
        let mut by_datacenter: BTreeMap<usize, Vec<NodeId>> = BTreeMap::new();
        for owner in owners {
            if owner.is_local || !hints.has_room() {
                replicate_to(cx, owner.node, batch, ops);
            } else {
                by_datacenter.entry(owner.datacenter).or_default().push(owner.node);
            }
        }
        let mut groups = Vec::new();
        for nodes in by_datacenter.into_values() {
            let relay = relay_of(cx, &nodes, request);
            let others: Vec<NodeId> = nodes.into_iter().filter(|node| *node != relay).collect();
            if others.is_empty() {
                replicate_to(cx, relay, batch, ops);
                continue;
            }
            self.counts.saved += others.len() as u64;
            let (targets, ops) = (others.clone(), sent_ops(cx, ops));
            cx.send(relay, Message::Relay { shard, request, targets, ops });
            groups.push(RelayGroup { relay, others });
        }
        if !groups.is_empty() {
            let due = cx.now.plus(cx.config.request_timeout_ms / TIMEOUT_PART);
            self.due.insert(due, request);
            self.open.insert(request, Relayed { due, groups });
        }
    }

    /// Sends writes directly to the targets that relays have not reached in time.
    pub(crate) fn replace_slow_relays(&mut self, cx: &mut Context, hints: &Hints) {
        while let Some((due, request)) = self.due.first()
            && due <= cx.now
        {
            self.replace_relays(cx, hints, request);
        }
    }

    /// Sends writes directly to the targets of a relay whose link is lost.
    pub(crate) fn replace_relay(&mut self, cx: &mut Context, hints: &Hints, relay: NodeId) {
        let uses = |relayed: &Relayed| relayed.groups.iter().any(|group| group.relay == relay);
        let lost = self.open.iter().filter(|(_, relayed)| uses(relayed));
        let lost: Vec<RequestId> = lost.map(|(request, _)| *request).collect();
        lost.into_iter().for_each(|request| self.replace_relays(cx, hints, request));
    }

    fn replace_relays(&mut self, cx: &mut Context, hints: &Hints, request: RequestId) {
        let groups = self.remove(request);
        if cx.is_mutated(Mutation::LostRelayNotReplaced) {
            return;
        }
        let Some((op_refs, lacking)) = hints.lacking(request) else { return };
        let Some(shard) = op_refs.first().map(|op_ref| ShardId(op_ref.shard)) else { return };
        let others: Vec<NodeId> = groups.into_iter().flat_map(|group| group.others).collect();
        let is_due = |to: &NodeId| lacking.contains(to) && cx.is_reachable(*to);
        let others: Vec<NodeId> = others.into_iter().filter(is_due).collect();
        let ops: Ops = op_refs.into_iter().filter_map(|of| logged_op(cx, of)).collect();
        for owner in others.into_iter().filter(|_| !ops.is_empty()) {
            self.counts.resent += 1;
            replicate_to(cx, owner, Batch { shard, request }, &ops);
        }
    }
}

/// Passes a write on to its targets, as their relay.
pub(crate) fn relay_to(
    cx: &mut Context,
    targets: &[NodeId],
    origin: NodeId,
    batch: Batch,
    ops: &Ops,
) {
    let Batch { shard, request } = batch;
    let is_mutated = cx.is_mutated(Mutation::RelayDoesNotForward);
    for target in targets.iter().filter(|to| **to != origin && !is_mutated) {
        cx.send(*target, Message::Relayed { shard, request, origin, ops: ops.clone() });
    }
}

/// Chooses the relay of a remote datacenter: the healthy owners take turns.
fn relay_of(cx: &Context, nodes: &[NodeId], request: RequestId) -> NodeId {
    let up: Vec<NodeId> =
        nodes.iter().copied().filter(|node| cx.liveness(*node) == Liveness::Up).collect();
    let candidates = if up.is_empty() { nodes } else { &up };
    candidates[usize::try_from(request.0 % candidates.len() as u64).expect("less than a length")]
}

fn replicate_to(cx: &mut Context, owner: NodeId, Batch { shard, request }: Batch, ops: &Ops) {
    let ops = sent_ops(cx, ops);
    cx.send(owner, Message::Replicate { shard, request, term: 0, ops });
}
