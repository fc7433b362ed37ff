//! What a primary has taken over from the one before it.
//!
//! A write that it had when it won its term precedes all that it has done since. One that arrives
//! later is merged, and the answer that its own primary had prepared may be wrong.

use api::Level;
use causality::{Actor, Clock, NodeId};

use super::{Primaries, is_majority};
use crate::cluster::levels::meet_level;
use crate::context::Context;
use crate::timing::DOUBT_MS;

impl Primaries {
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
        Some(state.inherited.covers(clock) && (is_next || !has_third()))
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
