//! A dot: the name of one operation, unique in the cluster and for ever.

use std::fmt;

use smallvec::SmallVec;

use crate::Actor;

/// The name of one operation: its actor, and its position in that actor's sequence.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dot {
    /// The actor that minted the operation.
    pub actor: Actor,
    /// The position in the actor's sequence, starting at 1.
    pub counter: u64,
}

/// A few dots: nearly always none or one, so they live on the stack.
pub type Dots = SmallVec<Dot, 2>;

impl Dot {
    /// Creates a dot.
    #[must_use]
    pub const fn new(actor: Actor, counter: u64) -> Self {
        Self { actor, counter }
    }
}

impl fmt::Display for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.actor, self.counter)
    }
}

impl fmt::Debug for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
