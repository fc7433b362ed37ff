//! Dots are unique: while any node has an operation, no other operation with its dot reaches any
//! node. A dot may be reused once every copy is lost.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Dot, HybridTime};
use cells::{OwnedBody, OwnedCellAddress};
use wire::shard::OpsResponse;
use wire::{Message, ShardId};

use super::Checker;
use crate::observed::Observed;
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
    fn check(
        &mut self,
        shard: ShardId,
        dot: Dot,
        (header, body): (OpHeader, &OwnedBody),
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

impl Checker for UniqueDots {
    fn name(&self) -> &'static str {
        "unique dots"
    }

    fn observe(&mut self, _: &World<'_>, observed: &Observed<'_>) -> Result<(), String> {
        let (holders, message) = match observed {
            Observed::Arrived { from, at, message } => ([*from, *at], message),
            Observed::DataLost { at } => {
                self.known.retain(|_, known| {
                    known.holders.remove(at);
                    !known.holders.is_empty()
                });
                return Ok(());
            }
            _ => return Ok(()),
        };
        for (shard, op) in message.ops() {
            let header = (op.time, op.cell.clone(), op.removed.to_vec());
            self.check(shard, op.dot, (header, &op.body), holders)?;
        }
        match message {
            Message::OpsResponse {
                shard, response: OpsResponse::Groups { groups, .. }, ..
            } => {
                let mut members = groups
                    .iter()
                    .flat_map(|group| group.members.iter().map(move |one| (group, one)));
                members.try_for_each(|(group, one)| {
                    let header = (one.time, group.cell.clone(), one.removed.to_vec());
                    self.check(*shard, one.dot, (header, &one.body), holders)
                })
            }
            _ => Ok(()),
        }
    }
}
