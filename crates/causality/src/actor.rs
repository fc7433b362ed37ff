//! The source of dots: a node in one of its incarnations.
//!
//! A node takes a new incarnation whenever it is unsure which dots it has minted, so that no dot is
//! ever minted twice. A restored backup cannot know which incarnations were taken after it was
//! made; for that case there is the tag.

use std::fmt;

/// A node's id in its cluster; assigned at join, never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u32);

/// Distinguishes the runs of a node, each with its own counters; it only increases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub u32);

impl NodeId {
    /// The highest id: an [`Actor`] has 16 bits for it.
    pub const MAX: Self = Self(0xffff);

    /// The node of the actors that mint for linearizable keyspaces. No member has that id.
    pub const GROUP: Self = Self(0);
}

/// Tells apart two processes that have taken the same incarnation. Each draws its own at random.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tag(pub u16);

/// A node in one incarnation: the unit that mints dots. The order of actors means nothing.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Actor(u64);

impl Actor {
    /// Creates an actor with the tag 0.
    #[must_use]
    pub const fn new(node: NodeId, incarnation: Incarnation) -> Self {
        Self::from_halves(node.0 & NodeId::MAX.0, incarnation.0)
    }

    /// Returns the same actor with another tag.
    #[must_use]
    pub const fn with_tag(self, tag: Tag) -> Self {
        Self(self.0 << 16 >> 16 | (tag.0 as u64) << 48)
    }

    /// Returns the same actor in another incarnation.
    #[must_use]
    pub const fn with_incarnation(self, incarnation: Incarnation) -> Self {
        Self::from_halves(self.halves().0, incarnation.0)
    }

    /// Restores an actor from [`Actor::bits`].
    #[must_use]
    pub const fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// Returns the actor as 64 bits. From the top: 16 of the tag, 16 of the node, the incarnation.
    #[must_use]
    pub const fn bits(self) -> u64 {
        self.0
    }

    /// Restores an actor from [`Actor::halves`].
    #[must_use]
    pub const fn from_halves(high: u32, low: u32) -> Self {
        Self((high as u64) << 32 | low as u64)
    }

    /// Returns the high and the low half of [`Actor::bits`].
    #[must_use]
    #[expect(clippy::cast_possible_truncation, reason = "the low 32 bits are meant")]
    pub const fn halves(self) -> (u32, u32) {
        ((self.0 >> 32) as u32, self.0 as u32)
    }

    /// Returns the node.
    #[must_use]
    pub const fn node(self) -> NodeId {
        NodeId(self.halves().0 & NodeId::MAX.0)
    }

    /// Returns the incarnation.
    #[must_use]
    pub const fn incarnation(self) -> Incarnation {
        Incarnation(self.halves().1)
    }

    /// Returns the tag.
    #[must_use]
    pub const fn tag(self) -> Tag {
        Tag((self.0 >> 48) as u16)
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}.{}", self.node().0, self.incarnation().0)?;
        match self.tag() {
            Tag(0) => Ok(()),
            Tag(tag) => write!(f, ".{tag:04x}"),
        }
    }
}

impl fmt::Debug for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_an_actor_are_independent() {
        let plain = Actor::new(NodeId::MAX, Incarnation(7));
        let actor =
            plain.with_tag(Tag(0xffff)).with_tag(Tag(0xab)).with_incarnation(Incarnation(8));
        assert_eq!((actor.node(), actor.tag()), (NodeId::MAX, Tag(0xab)));
        assert_eq!(actor.incarnation(), Incarnation(8));
        assert_eq!(Actor::from_bits(actor.bits()), actor);
        assert_eq!([plain, actor].map(|it| it.to_string()), ["n65535.7", "n65535.8.00ab"]);
    }
}
