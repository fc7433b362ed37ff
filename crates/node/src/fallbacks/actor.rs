//! The actor that fallback replicas mint as.
//!
//! It derives from the node's own actor, so it is as unique as that is, also after a restored
//! backup. A shard uses it once: after it is sealed there, the node needs a new incarnation.

use causality::{Actor, Incarnation};

/// Incarnations of fallback replicas have the top bit set; those of nodes do not.
const FALLBACK_BIT: u32 = 1 << 31;

/// The first incarnation of fallback replicas; a node's own uses neither of these two bits.
const FALLBACK_BASE: u32 = FALLBACK_BIT | 1 << 30;

/// Returns the actor of a node's fallback replicas while the node is `actor`.
pub(crate) const fn fallback_actor(actor: Actor) -> Actor {
    actor.with_incarnation(Incarnation(actor.incarnation().0 | FALLBACK_BASE))
}

/// Returns the incarnation that a node was in when it minted as an actor.
pub(crate) fn node_incarnation(actor: Actor) -> Incarnation {
    let incarnation = actor.incarnation();
    incarnation.0.checked_sub(FALLBACK_BASE).map_or(incarnation, Incarnation)
}

/// Returns whether an actor mints for a fallback replica, not for a node's own shards.
#[must_use]
pub const fn is_fallback_actor(actor: Actor) -> bool {
    actor.incarnation().0 & FALLBACK_BIT != 0
}
