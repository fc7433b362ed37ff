//! When a primary steps down because its claims are not confirmed, and when a busy node excuses it.
//!
//! A tenure ends so soon because an owner that has voted for another node may restart and forget
//! that. One whose link has held since the last confirmed claim has forgotten nothing. So while a
//! node is busy and no link is new, the primary keeps its term and its pending calls. It has no
//! lease meanwhile, and its followers count again only once they have shown that they still follow.
//! The same holds for a term that took so long to open that its first claim is not yet answered.

use causality::{Instant, NodeId};

use super::{Primaries, Role, ShardPrimary, Vacancy, near};
use crate::context::{Context, PATIENCE_MS};
use crate::mutation::Mutation;
use crate::notice::roles::RoleChange;
use crate::timing::{CLAIM_MS, TENURE_MS};

impl Primaries {
    /// Handles a peer's word that it is busy. If it is primary, that stands for its claims, but
    /// renews no lease.
    pub(crate) fn on_busy(&mut self, cx: &mut Context, peer: NodeId) {
        if !cx.topology.is_near(peer) {
            return;
        }
        cx.note_busy(cx.now);
        // After a new link it may be another process, which is primary of nothing.
        let has_claimed = self.lag.claimed_at(peer).is_some_and(|claimed| {
            linked_since(cx, peer) <= claimed && cx.now < claimed.plus(PATIENCE_MS)
        });
        for state in &mut self.shards {
            if has_claimed && state.term.node == peer && state.vacancy == Vacancy::No {
                state.heard = cx.now;
            }
        }
    }

    /// Updates the time at which this node steps down unless claims are confirmed.
    pub(super) fn update_tenure_end(&mut self, cx: &Context) {
        let oldest = self.own().filter_map(|(_, state)| confirmed(state)).min();
        self.tenure_end = oldest.map(|confirmed| self.tenure_end_after(cx, confirmed));
    }

    /// Steps down in the shards whose owners have confirmed nothing for too long.
    pub(crate) fn end_tenures(&mut self, cx: &mut Context) {
        if self.tenure_end.is_none_or(|end| cx.now < end) {
            return;
        }
        let mut is_prolonged = false;
        for shard in self.led().iter() {
            let Some(confirmed) = self.state(shard).and_then(confirmed) else { continue };
            if cx.now < confirmed.plus(tenure_ms(cx)) {
                continue;
            }
            let is_new = self.state(shard).is_some_and(|it| cx.now < it.opened.plus(CLAIM_MS));
            if (is_new || cx.now < cx.due(confirmed)) && remember_votes(cx, shard, confirmed) {
                marks::hit!(tenure_prolonged);
                is_prolonged = true;
            } else {
                self.leave(cx, shard, RoleChange::Unconfirmed);
            }
        }
        if is_prolonged {
            self.prolonged_at = cx.now;
        }
        self.update_tenure_end(cx);
    }

    /// Has the prolonged tenures judged again before a newly linked peer is heard.
    pub(super) fn doubt_tenures(&mut self, cx: &Context) {
        self.prolonged_at = Instant(0);
        self.update_tenure_end(cx);
    }

    fn tenure_end_after(&self, cx: &Context, confirmed: Instant) -> Instant {
        confirmed.max(self.prolonged_at).plus(tenure_ms(cx))
    }
}

/// When the last claim was made that a majority has confirmed; `None` unless this node is primary.
const fn confirmed(state: &ShardPrimary) -> Option<Instant> {
    match state.role {
        Role::Primary { confirmed, .. } => Some(confirmed),
        _ => None,
    }
}

/// Whether no owner can have restarted since a claim was confirmed.
fn remember_votes(cx: &Context, shard: u16, confirmed: Instant) -> bool {
    let remembers_votes = |owner| linked_since(cx, owner) <= confirmed;
    let are_votes_kept = near(cx.topology.all_owners(shard)).all(remembers_votes);
    if !are_votes_kept {
        marks::hit!(tenure_ended_by_new_link);
    }
    are_votes_kept
}

fn linked_since(cx: &Context, node: NodeId) -> Instant {
    cx.peers.get(&node).map_or(Instant(0), |peer| peer.linked_since)
}

fn tenure_ms(cx: &Context) -> u64 {
    if cx.is_mutated(Mutation::LeaseTooLong) { 3 * TENURE_MS } else { TENURE_MS }
}
