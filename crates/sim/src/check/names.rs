//! Dots are unique: while any node has an operation, no other operation with its dot reaches any
//! node. A dot may be reused once every copy is lost.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Dot, HybridTime, NodeId};
use cells::{OwnedBody, OwnedCellAddress};
use wire::{Message, ShardId};

use crate::world::World;

/// The fields that all copies of an operation share, even after it is superseded.
type OpHeader = (HybridTime, OwnedCellAddress, Vec<Dot>);

struct SeenOp {
    header: OpHeader,
    body: OwnedBody,
    /// The nodes that may have it on disk.
    holders: BTreeSet<usize>,
}

#[derive(Default)]
pub(super) struct UniqueDots {
    known: BTreeMap<(ShardId, Dot), SeenOp>,
}

impl UniqueDots {
    pub(super) fn data_lost(&mut self, world: &World<'_>, at: usize) {
        self.known.retain(|(shard, dot), known| {
            // The dots of a linearizable keyspace belong to no incarnation, so its home uses them
            // again unless it gets them back. A receiver that lacked their causes has dropped them.
            let has_dropped = |holder: &usize| {
                let node = world.machines[*holder].node();
                node.is_some_and(|node| node.may_still_apply(shard.0, *dot))
            };
            if known.holders.remove(&at) && dot.actor.node() == NodeId(0) {
                known.holders.retain(|holder| !has_dropped(holder));
            }
            !known.holders.is_empty()
        });
    }

    /// An owner that died before it had logged an operation does not hold it.
    pub(super) fn started(&mut self, world: &World<'_>, at: usize) {
        let Some(node) = world.machines[at].node() else { return };
        let summaries: BTreeMap<_, _> = node.shard_summaries().into_iter().collect();
        self.known.retain(|(shard, dot), known| {
            if summaries.get(&shard.0).is_some_and(|summary| !summary.clock.contains(*dot)) {
                known.holders.remove(&at);
            }
            !known.holders.is_empty()
        });
    }

    /// Checks the operations in a message, which its sender and its receiver now hold.
    pub(super) fn arrived(&mut self, holders: [usize; 2], message: &Message) -> Result<(), String> {
        for (shard, op) in message.ops() {
            let op = cells::OwnedOp::from(&op);
            let header = (op.time, op.cell, op.removed.to_vec());
            self.check(shard, op.dot, header, &op.body, holders)?;
        }
        Ok(())
    }

    fn check(
        &mut self,
        shard: ShardId,
        dot: Dot,
        header: OpHeader,
        body: &OwnedBody,
        holders: [usize; 2],
    ) -> Result<(), String> {
        let Some(known) = self.known.get_mut(&(shard, dot)) else {
            let (body, holders) = (body.clone(), BTreeSet::from(holders));
            self.known.insert((shard, dot), SeenOp { header, body, holders });
            return Ok(());
        };
        let is_dead = |body: &OwnedBody| matches!(body, OwnedBody::Dead { .. });
        if is_dead(&known.body) {
            known.body.clone_from(body);
        }
        if known.header == header && (known.body == *body || is_dead(body)) {
            known.holders.extend(holders);
            return Ok(());
        }
        let (one, other) = ((&known.header, &known.body), (header, body));
        Err(format!("{dot} of shard {} is both {one:?} and {other:?}", shard.0))
    }
}
