//! One copy of a write for each remote datacenter: a relay there passes it on.
//!
//! The coordinator sends a write once over the WAN, to one owner in each remote datacenter, and
//! lists the other owners there as its targets. Every owner answers the coordinator itself: an
//! acknowledgement covers only its sender, so levels count as they do without relays, whichever
//! view each owner uses. The relay is that datacenter's primary, and passes a write on when it has
//! applied it: so its followers get everything in its order, and never wait for the WAN.
//!
//! Invariants: if a relay times out or its link is lost, the coordinator sends the write directly
//! to the targets that have not acknowledged it, under the same request; if that fails too, it is
//! hinted like any write. An owner may get a write twice and applies it once.

use std::collections::BTreeMap;

use causality::{Instant, NodeId};
use sorted::{VecMap, VecSet};
use wire::{Message, Parts, RequestId, ShardOps, Unit};

use super::hints::Hints;
use crate::cluster::levels::Owner;
use crate::cluster::liveness::Liveness;
use crate::context::Context;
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
    /// By the request of their last part.
    open: BTreeMap<RequestId, Relayed>,
    /// The remote owners whose last acknowledgement in a scope said that they are primary.
    primaries: VecSet<(u16, NodeId)>,
    pub(crate) counts: RelayCounts,
}

#[derive(Debug)]
struct Relayed {
    due: Instant,
    /// Each relay, with its targets.
    groups: Vec<RelayGroup>,
    parts: Parts,
}

/// A relay, and the other owners in its datacenter.
#[derive(Debug)]
struct RelayGroup {
    relay: NodeId,
    others: Vec<NodeId>,
}

impl Relays {
    fn remove(&mut self, request: RequestId) -> Option<Relayed> {
        let relayed = self.open.remove(&request)?;
        self.due.remove(relayed.due, request);
        Some(relayed)
    }

    /// Notes whether a remote owner has acknowledged as the primary of a scope.
    pub(crate) fn note_role(&mut self, scope: u16, owner: NodeId, is_primary: bool) {
        match is_primary {
            true => self.primaries.insert((scope, owner)),
            false => self.primaries.remove(&(scope, owner)),
        };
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

    /// Sends a write to reachable owners: directly to local ones, and once per remote datacenter.
    pub(super) fn send_to_owners(
        &mut self,
        cx: &mut Context,
        hints: &Hints,
        owners: &[Owner],
        parts: Parts,
    ) {
        let mut by_datacenter: VecMap<usize, Vec<NodeId>> = VecMap::new();
        for (at, owner) in owners.iter().enumerate() {
            if owner.is_local && at + 1 == owners.len() && by_datacenter.is_empty() {
                // The last owner needs no copy.
                return send_directly(cx, owner.node, parts);
            } else if owner.is_local || !hints.has_room() || is_in_pieces(cx, &parts) {
                send_directly(cx, owner.node, parts.clone());
            } else {
                by_datacenter.entry(owner.datacenter).or_default().push(owner.node);
            }
        }
        let Some(&ShardOps { shard, request, .. }) = parts.last() else { return };
        let mut groups = Vec::new();
        for mut others in by_datacenter.into_values() {
            let relay = self.relay_of(cx, shard.0, &others);
            others.retain(|node| *node != relay);
            self.counts.saved += others.len() as u64;
            let unit = Unit { origin: None, targets: others.clone(), parts: parts.clone() };
            cx.send(relay, Message::Unit(unit));
            groups.extend((!others.is_empty()).then_some(RelayGroup { relay, others }));
        }
        if !groups.is_empty() {
            let due = cx.now.plus(cx.config.request_timeout_ms / TIMEOUT_PART);
            self.due.insert(due, request);
            self.open.insert(request, Relayed { due, groups, parts });
        }
    }

    /// Chooses the relay of a remote datacenter: its primary, or else its first healthy owner.
    fn relay_of(&self, cx: &Context, shard: u16, nodes: &[NodeId]) -> NodeId {
        let scope = cx.scope(shard).start;
        let rank = |node: &NodeId| {
            (cx.liveness(*node) != Liveness::Up, !self.primaries.contains(&(scope, *node)))
        };
        nodes.iter().copied().min_by_key(rank).expect("the datacenter has an owner")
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
        let Some(Relayed { groups, parts, .. }) = self.remove(request) else { return };
        let Some(lacking) = hints.lacking(request) else { return };
        for RelayGroup { relay, others } in groups {
            // Until it acknowledges again, a relay that has failed is not known to be primary.
            if lacking.contains(&relay) {
                self.note_role(cx.scope(parts[0].shard.0).start, relay, false);
            }
            for owner in others.into_iter().filter(|to| lacking.contains(to)) {
                if cx.is_reachable(owner) {
                    marks::hit!(relay_bypassed);
                    self.counts.resent += 1;
                    send_directly(cx, owner, parts.clone());
                }
            }
        }
    }
}

/// Passes a unit on to its targets, as their relay.
pub(super) fn relay(cx: &mut Context, origin: NodeId, unit: &Unit) {
    for target in unit.targets.iter().filter(|to| **to != origin) {
        marks::hit!(unit_relayed);
        let unit = Unit { origin: Some(origin), ..Unit::direct(unit.parts.clone()) };
        cx.send(*target, Message::Unit(unit));
    }
}

/// Sends a unit to one owner: as one message, or in pieces.
#[inline]
pub(super) fn send_directly(cx: &mut Context, owner: NodeId, parts: Parts) {
    if is_in_pieces(cx, &parts) {
        let (transaction, count) = (parts[0].request, parts.len() as u64);
        parts
            .into_iter()
            .for_each(|part| cx.send(owner, Message::Piece { transaction, count, part }));
    } else if !parts.is_empty() {
        cx.send(owner, Message::Unit(Unit::direct(parts)));
    }
}

fn is_in_pieces(cx: &Context, parts: &Parts) -> bool {
    parts.len() > 1
        && parts.iter().map(|part| part.ops.size()).sum::<usize>()
            > cx.config.limits.message_size_max
}
