//! Replication: sends writes to the other owners, and applies those that they send ([`receive`]).
//!
//! Invariant: a client's write is on its way to every owner, or a hint is kept for that owner.

pub(crate) mod apply;
pub(crate) mod hints;
mod pieces;
mod receive;
pub(crate) mod relays;
pub(crate) mod waiting;

use causality::NodeId;
use smallvec::SmallVec;
use wire::{Message, Parts, ShardOps};

use crate::cluster::levels::{FallbackNode, Owner};
use crate::context::Context;
use crate::effect::Write;
use crate::fallbacks::{OpRef, ReplicaKind};
use crate::mutation::Mutation;
use crate::mutation::calls::sent_ops;
use crate::observations::Observation;
use hints::replay::{note_held, settle};
use hints::{Hints, OpRefs};
use pieces::Pieces;
use relays::{Relays, send_directly};
use waiting::WaitingUnits;

/// The writes that are on their way from this node, or wait here to be applied.
#[derive(Debug, Default)]
pub(crate) struct Replication {
    pub(crate) hints: Hints,
    pub(crate) pieces: Pieces,
    pub(crate) relays: Relays,
    pub(crate) waiting: WaitingUnits,
    /// The parts of the transaction that is being committed, each with the owners in reach.
    unit: Option<Vec<(Parts, Reachable)>>,
}

type Reachable = SmallVec<Owner, 6>;

impl Replication {
    /// Sends a write to the reachable owners and its fallback nodes; keeps hints for other owners.
    /// Those that are `following` have got it as a proposal.
    pub(crate) fn send_write(&mut self, cx: &mut Context, write: Write, following: &[NodeId]) {
        let Write { parts, kind, fallback_nodes, deadline, .. } = write;
        let Some(deadline) = deadline else { return self.broadcast(cx, parts, following) };
        assert!(parts.len() == 1 || fallback_nodes.is_empty(), "they differ from shard to shard");
        let ShardOps { shard, request, .. } = parts[0];
        let mut op_refs = OpRefs::with_capacity(parts.iter().map(|part| part.ops.len()).sum());
        for part in &parts {
            for op in part.ops.iter() {
                op_refs.push(OpRef::of(&op, part.shard.0, kind));
            }
        }
        let mut sent = Reachable::new();
        for owner in cx.topology.others(shard.0).iter() {
            if cx.is_reachable(owner.node) {
                sent.push(*owner);
            } else {
                op_refs.iter().for_each(|op_ref| self.hints.hint(cx, owner.node, *op_ref));
            }
        }
        for FallbackNode { node, owner } in fallback_nodes {
            if node != cx.config.me {
                let (target, ops) = (owner, parts[0].ops.clone());
                cx.send(node, Message::Hints { shard, request, target, ops });
            }
        }
        let nodes = sent.iter().map(|owner| owner.node).collect();
        sent.retain(|owner| !following.contains(&owner.node));
        self.send_parts(cx, parts, sent);
        self.hints.sent(request, op_refs, nodes, deadline);
    }

    /// Sends operations to the reachable owners, and keeps no hints.
    fn broadcast(&mut self, cx: &mut Context, parts: Parts, following: &[NodeId]) {
        let owners = cx.topology.others(parts[0].shard.0);
        let is_sent =
            |owner: &Owner| cx.is_reachable(owner.node) && !following.contains(&owner.node);
        let owners = owners.iter().copied().filter(is_sent).collect();
        self.send_parts(cx, parts, owners);
    }

    #[inline]
    fn send_parts(&mut self, cx: &mut Context, mut parts: Parts, owners: Reachable) {
        if cx.is_mutated(Mutation::RemovalNotSent) {
            parts.iter_mut().for_each(|part| part.ops = sent_ops(cx, &part.ops));
        }
        match &mut self.unit {
            Some(unit) => unit.push((parts, owners)),
            None => self.relays.send_to_owners(cx, &self.hints, &owners, parts),
        }
    }

    /// Keeps the writes that follow for [`Self::end_unit`].
    pub(crate) fn begin_unit(&mut self) {
        self.unit = Some(Vec::new());
    }

    /// Sends a transaction's writes, so that each owner gets all of its part or none.
    pub(crate) fn end_unit(&mut self, cx: &mut Context) {
        let Some(mut unit) = self.unit.take() else { return };
        if unit.windows(2).all(|two| two[0].1 == two[1].1) {
            let Some((_, owners)) = unit.first_mut() else { return };
            let owners = std::mem::take(owners);
            let parts = unit.into_iter().flat_map(|(parts, _)| parts).collect();
            return self.relays.send_to_owners(cx, &self.hints, &owners, parts);
        }
        for node in cx.linked_peers() {
            let its = unit.iter().filter(|(_, owners)| owners.iter().any(|it| it.node == node));
            send_directly(cx, node, its.flat_map(|(parts, _)| parts.clone()).collect());
        }
    }

    /// Stops waiting for an owner to get a write. Returns its last operation in each shard.
    pub(crate) fn settle_write(
        &mut self,
        cx: &mut Context,
        owner: NodeId,
        request: wire::RequestId,
    ) -> OpRefs {
        // A replay of hints spans shards, and its receiver does not check it for gaps.
        let is_write = self.hints.is_unacknowledged(request);
        let acknowledged = self.hints.acknowledged(owner, request);
        for op_ref in &acknowledged {
            note_held(cx, owner, *op_ref);
            settle(cx, owner, *op_ref);
            // An owner gets by a snapshot what the log has dropped.
            let is_pruned = || {
                let replica = cx.replicas.get(op_ref.shard);
                op_ref.kind == ReplicaKind::Owned
                    && replica.and_then(|it| it.log_position(&cx.store, op_ref.dot)).is_none()
            };
            if !is_write && !is_pruned() {
                cx.observe(|_| Observation::HintSettled {
                    owner,
                    shard: op_ref.shard,
                    dot: op_ref.dot,
                });
            }
        }
        self.relays.settled(&self.hints, request);
        let parts = acknowledged.chunk_by(|one, next| one.shard == next.shard);
        parts.filter(|_| is_write).filter_map(<[OpRef]>::last).copied().collect()
    }
}

/// Sends what this primary has fetched from another datacenter to the other owners in its own.
pub(crate) fn pass_on(cx: &mut Context, parts: &Parts) {
    let Some(first) = parts.first() else { return };
    for owner in cx.topology.others(first.shard.0).iter().filter(|owner| owner.is_local) {
        send_directly(cx, owner.node, parts.clone());
    }
}
