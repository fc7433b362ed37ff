//! Hands the primary role over without failing calls: the primary starts no new calls, answers the
//! pending ones, and names its successor.
//!
//! The first owner in the order of candidates gets its shards back when it has been linked for a
//! while, and a node that stops gives all of them away.

use std::collections::BTreeMap;

use causality::{Instant, NodeId};

use super::messages::{NO_NODE, PrimaryMessage, Term};
use super::{Primaries, Role, ShardPrimary, Vacancy, has_one_primary, near_peers, send_message};
use crate::context::Context;
use crate::effect::Effect;
use crate::shard_set::ShardSet;

/// How long an owner must have been linked before it gets its shards back.
const FAILBACK_MS: u64 = 10_000;

impl Primaries {
    /// Begins to hand the primary role of every shard over, because this node is about to stop.
    pub(crate) const fn resign(&mut self) {
        self.is_leaving = true;
        self.schedule_now();
    }

    /// Whether peers still depend on this node as primary, and another owner could succeed it.
    pub(crate) fn is_awaited_as_primary(&self, cx: &Context) -> bool {
        let mut led = self.numbered().filter(|(_, state)| state.is_primary());
        led.any(|(shard, _)| self.successor(cx, shard, Instant(u64::MAX)).is_some())
    }

    /// The owner that should take over from this node as primary of a shard.
    fn successor(&self, cx: &Context, shard: u16, now: Instant) -> Option<NodeId> {
        let is_eligible = |node: &&NodeId| {
            let peer = cx.peers.get(node).filter(|peer| peer.is_linked);
            peer.is_some_and(|peer| peer.linked_since.plus(FAILBACK_MS) <= now)
                && self.in_sync.contains(&(**node, shard))
        };
        let (me, candidates) = (cx.config.me, cx.topology.candidates(shard));
        if self.is_leaving {
            return candidates.iter().filter(|node| **node != me).find(is_eligible).copied();
        }
        candidates.iter().take_while(|node| **node != me).find(is_eligible).copied()
    }

    /// Hands over the shards that have a successor, once their pending calls are answered.
    pub(super) fn hand_over(&mut self, cx: &mut Context, busy: &ShardSet) {
        let led = self.shards_where(ShardPrimary::is_primary);
        // Multi-shard commands wait while the primary role is split, so skip the usual delay.
        let is_of_other =
            |state: &ShardPrimary| state.holder(cx.now).is_some_and(|node| node != cx.config.me);
        let is_split =
            !led.is_empty() && self.shards.iter().any(is_of_other) && has_one_primary(cx);
        let at = if self.is_leaving || is_split { Instant(u64::MAX) } else { cx.now };
        let mut released: BTreeMap<(u64, NodeId), ShardSet> = BTreeMap::new();
        for shard in led.iter() {
            let successor = self.successor(cx, shard, at);
            let Some(state) = self.state_mut(shard) else { continue };
            let Role::Primary { handing_to, .. } = &mut state.role else { continue };
            if *handing_to != successor {
                *handing_to = successor;
                self.update_lease(cx, shard);
            }
            let Some(to) = successor else { continue };
            if busy.contains(shard) {
                continue;
            }
            let Some(state) = self.state_mut(shard) else { continue };
            let count = state.term.count;
            state.vacancy = Vacancy::Released(cx.now, Some(to));
            state.role = Role::Owner;
            self.counts.handed_over += 1;
            released.entry((count, to)).or_default().insert(shard);
        }
        if released.is_empty() {
            return;
        }
        self.update_tenure_end(cx);
        self.in_sync.retain(|(_, shard)| !released.values().any(|shards| shards.contains(*shard)));
        for ((count, to), shards) in released {
            announce_release(cx, count, Some(to), shards);
        }
    }

    /// Immediately gives up shards that this node no longer owns. Its pending writes are answered
    /// once enough owners that follow no other primary have them.
    pub(super) fn release(&mut self, cx: &mut Context, shards: &[u16]) {
        for shard in shards {
            cx.emit(Effect::Released { shard: *shard });
            let to = cx.topology.candidates(*shard).first().copied();
            let Some(state) = self.state_mut(*shard) else { continue };
            let count = state.term.count;
            state.vacancy = Vacancy::Released(cx.now, to);
            self.leave(cx, *shard);
            announce_release(cx, count, to, ShardSet::from_iter([*shard]));
        }
    }

    /// Records that a primary has released shards.
    pub(super) fn on_released(&mut self, now: Instant, term: Term, to: NodeId, shards: &ShardSet) {
        for shard in shards.iter() {
            if let Some(state) = self.state_mut(shard).filter(|state| state.term == term) {
                state.vacancy = Vacancy::Released(now, (to != NO_NODE).then_some(to));
            }
        }
        self.schedule_now();
    }
}

/// Announces to the datacenter that this node is not primary of `shards` under term `count`.
pub(super) fn announce_release(cx: &mut Context, count: u64, to: Option<NodeId>, shards: ShardSet) {
    let message = PrimaryMessage::Released { count, to: to.unwrap_or(NO_NODE), shards };
    near_peers(cx).into_iter().for_each(|peer| send_message(cx, peer, &message));
}
