//! What a primary has taken over from the one before it.
//!
//! A write that it had when it won its term precedes all that it has done since. One that arrives
//! later is merged, and the answer that its own primary had prepared may be wrong.
//!
//! A forwarded write above the [`HighWater`] of the term before is in none of the proposals that
//! this term began with. It never takes effect, so its sender may send it again.

use api::Level;
use causality::{Actor, Clock, Incarnation, NodeId};
use codec::coded_struct;
use sorted::VecMap;

use super::{Primaries, Term, is_majority};
use crate::cluster::levels::meet_level;
use crate::context::Context;
use crate::timing::DOUBT_MS;

/// Names a write that a node has forwarded. Its later writes have higher ids, also after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ForwardId {
    pub(crate) incarnation: Incarnation,
    pub(crate) request: u64,
}
coded_struct!(ForwardId { incarnation, request });

/// For each node that forwards writes, the highest that some proposals may contain.
#[derive(Clone, Debug, Default)]
pub(crate) struct HighWater {
    by_sender: VecMap<NodeId, ForwardId>,
}
coded_struct!(HighWater { by_sender });

/// The term before a primary's own, and a bound on all of it that was committed or inherited.
#[derive(Clone, Debug)]
pub(crate) struct Predecessor {
    pub(crate) term: Term,
    pub(crate) high_water: HighWater,
}

impl HighWater {
    pub(crate) fn raise(&mut self, sender: NodeId, id: ForwardId) {
        let highest = self.by_sender.entry(sender).or_insert(id);
        *highest = id.max(*highest);
    }

    #[inline]
    pub(crate) fn merge(&mut self, other: &Self) {
        for (sender, id) in &other.by_sender {
            self.raise(*sender, *id);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_sender.is_empty()
    }

    fn is_below(&self, sender: NodeId, id: ForwardId) -> bool {
        self.by_sender.get(&sender).is_none_or(|highest| *highest < id)
    }
}

impl Primaries {
    /// Whether this node can prove that a write which was fenced to a term never takes effect.
    /// `None` if this node is not primary.
    pub(crate) fn has_discarded(
        &self,
        shard: u16,
        term: Term,
        sender: NodeId,
        id: ForwardId,
    ) -> Option<bool> {
        let state = self.state(shard).filter(|state| state.is_primary())?;
        let proves = |it: &Predecessor| it.term == term && it.high_water.is_below(sender, id);
        Some(state.predecessor.as_ref().is_some_and(proves))
    }

    /// Whether this node began its term with all that a former primary had at some moment of its
    /// own, and no third primary has written in between. `None` if this node is not primary.
    pub(crate) fn has_inherited(
        &self,
        cx: &Context,
        shard: u16,
        (former, count): (NodeId, u64),
        clock: &Clock,
    ) -> Option<bool> {
        let state = self.state(shard).filter(|state| state.is_primary())?;
        let is_next = count.checked_add(1) == Some(state.term.count);
        let is_of_third = |actor: Actor| {
            let is_of_former = actor.node() == former && clock.get(actor).is_some();
            cx.topology.is_near(actor.node()) && !is_of_former
        };
        let has_third = || state.inherited.difference(clock).iter().any(|(by, _)| is_of_third(by));
        // The former primary may not have heard yet that an actor is retired.
        let rest = clock.difference(&state.inherited);
        let has_all = state.inherited_retired.covers(&rest);
        if has_all && !rest.is_empty() {
            marks::hit!(receipt_named_retired_actor);
        }
        Some(has_all && (is_next || !has_third()))
    }

    /// Whether another node is still this node's primary, and has just shown it.
    pub(crate) fn still_follows(&self, cx: &Context, shard: u16, node: NodeId) -> bool {
        let is_claimed = self.state(shard).is_some_and(|state| cx.now < state.heard.plus(DOUBT_MS));
        is_claimed && node != cx.config.me && self.primary_of(cx.now, shard) == Some(node)
    }

    /// Whether a majority, and enough owners for a level, have all that this node has inherited.
    pub(crate) fn is_passed_on(&self, cx: &Context, shard: u16, level: Level) -> bool {
        let has = |node| node == cx.config.me || self.is_in_sync(node, shard);
        is_majority(cx, shard, has) && meet_level(level, cx.write_sets(shard), has)
    }
}
