//! The term with which a primary stamps the writes that it may still withdraw.

use causality::NodeId;

use super::Primaries;
use super::messages::Term;
use crate::context::Context;
use crate::mutation::Mutation;
use crate::notice::roles::RoleChange;

impl Primaries {
    /// The number of the term under which this node is primary of a shard.
    #[inline]
    pub(crate) fn own_term(&self, shard: u16) -> Option<u64> {
        self.state(shard).filter(|state| state.is_primary()).map(|state| state.term.count)
    }

    /// The number of the latest term that this node knows of a shard.
    pub(crate) fn term_of(&self, shard: u16) -> u64 {
        self.state(shard).map_or(0, |state| state.term.count)
    }

    /// Whether a stamp is of a term that is over. Its writes would come after those of the next
    /// primary, and are being withdrawn.
    #[inline]
    pub(crate) fn is_stale(&self, cx: &Context, shard: u16, node: NodeId, count: u64) -> bool {
        count > 0
            && self.state(shard).is_some_and(|state| Term { count, node } < state.term)
            && !cx.is_mutated(Mutation::StaleTermApplied)
            && !cx.is_mutated(Mutation::TermsIgnored)
    }

    /// Whether some part has such a stamp.
    #[inline]
    pub(crate) fn has_stale(&self, cx: &Context, node: NodeId, parts: &[wire::ShardOps]) -> bool {
        parts.iter().any(|part| self.is_stale(cx, part.shard.0, node, part.term))
    }

    /// Steps down if a stamp shows that another node has replaced this one.
    #[inline]
    pub(crate) fn note_stamp(&mut self, cx: &mut Context, shard: u16, node: NodeId, count: u64) {
        let is_later = self.own_term(shard).is_some_and(|own| own < count);
        if is_later && cx.topology.is_near(node) && !cx.is_mutated(Mutation::TermsIgnored) {
            self.leave(cx, shard, RoleChange::Replaced(node));
        }
    }

    /// Steps down as primary of a shard whose writes were withdrawn, if this node still is that.
    pub(crate) fn step_down(&mut self, cx: &mut Context, shard: u16) {
        if self.own_term(shard).is_some() {
            self.leave(cx, shard, RoleChange::Withdrew);
        }
    }
}
