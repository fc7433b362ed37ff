//! Retires actors that mint no more: those of removed members and of earlier incarnations.
//!
//! An actor that is not retired stays in every clock for ever. The owner of a shard with the lowest
//! id leads the rounds ([`super::sealing`]), so that no two lead at once; rounds need every owner,
//! so a substitute leader would not help. A few shards are looked at with each round.
//!
//! An actor provably mints no more if its node was removed, which is permanent, or has announced a
//! later incarnation. A fallback replica's actors are sealed when that replica is closed; they are
//! retired here only if a restored disk has undone that, or has lost the replica.
//!
//! Fallback nodes may still hold an actor's operations. If it were retired before they are
//! delivered, the receiver would give them new dots, which a removal made meanwhile would not name.
//! So the rounds wait until no member holds operations of past incarnations; each member gossips
//! that, and accepts no more of them from then on.

use causality::{Actor, Counters, NodeId};

use super::sealing::SealingRounds;
use crate::anti_entropy::snapshot_sync::SnapshotSyncs;
use crate::cluster::gossiping::{keeps_retired_ops, peers_keep_no_retired_ops};
use crate::context::Context;

/// The most shards scanned per round.
const SHARDS_PER_ROUND: usize = 128;

/// The most rounds under way at once.
const ROUNDS_MAX: usize = 16;

/// The position of the scan over the shards.
#[derive(Debug, Default)]
pub(crate) struct Retiring {
    /// The next shard to look at.
    next: u16,
}

impl Retiring {
    /// Begins to retire actors that mint no more, in the next few shards.
    pub(crate) fn retire_actors(
        &mut self,
        cx: &mut Context,
        snapshot_syncs: &SnapshotSyncs,
        rounds: &mut SealingRounds,
    ) {
        let shards = self.shards_to_look_at(cx);
        let is_last = shards.len() < SHARDS_PER_ROUND;
        for shard in shards {
            if rounds.open_count(cx.now) >= ROUNDS_MAX {
                return;
            }
            self.next = shard + 1;
            if let Some(actor) = actor_to_retire(cx, snapshot_syncs, shard) {
                if !are_retired_ops_delivered(cx) {
                    marks::hit!(retirement_awaits_hints);
                    return;
                }
                marks::hit!(actor_retirement_begun);
                rounds.start_sealing(cx, shard, actor);
            }
        }
        if is_last {
            self.next = 0;
        }
    }

    fn shards_to_look_at(&self, cx: &Context) -> Vec<u16> {
        let from = self.next;
        cx.replicas.shards().skip_while(|shard| *shard < from).take(SHARDS_PER_ROUND).collect()
    }
}

/// An actor of a shard that this node should retire.
fn actor_to_retire(cx: &Context, snapshot_syncs: &SnapshotSyncs, shard: u16) -> Option<Actor> {
    let owners = cx.topology.owners(shard);
    let leader = owners.iter().map(|owner| owner.node).min()?;
    if leader != cx.config.me || !snapshot_syncs.is_comparable(cx, shard) {
        return None;
    }
    let replica = cx.replicas.get(shard)?;
    // An owner refuses what it lacks of a frozen actor, and would have to take the rest unordered.
    let is_everywhere = |(actor, counters): &(Actor, &Counters)| {
        let is_reported = |node: &NodeId| {
            let theirs = replica.reported_by(*node).and_then(|clock| clock.get(*actor));
            theirs.is_some_and(|theirs| theirs.covers(counters))
        };
        counters.highest() <= replica.confirmed_through(*actor)
            || cx.topology.other_owners(shard).iter().all(is_reported)
    };
    let is_over = |actor| cx.is_over(actor) || cx.is_past_fallback(actor);
    let mut over = replica.clock().iter().filter(|(actor, _)| is_over(*actor));
    over.find(is_everywhere).map(|(actor, _)| actor)
}

/// Whether no member holds operations of past incarnations for other owners.
fn are_retired_ops_delivered(cx: &Context) -> bool {
    !keeps_retired_ops(cx) && peers_keep_no_retired_ops(cx)
}
