//! A peer's liveness, from gossip and from the state of its link.

/// A node's liveness, as this node estimates it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Liveness {
    /// It responds.
    Up,
    /// A probe got no answer from it. Use it only if no other node is available.
    Suspect,
    /// It has no link, or gossip has declared it down.
    Down,
}

impl Liveness {
    /// A peer without a link is down, regardless of gossip; a linked peer that gossip does not know
    /// yet has just arrived, and is up.
    pub(crate) const fn of(is_reachable: bool, seems: gossip::Liveness) -> Self {
        match seems {
            _ if !is_reachable => Self::Down,
            gossip::Liveness::Alive | gossip::Liveness::Unknown => Self::Up,
            gossip::Liveness::Suspect => Self::Suspect,
            gossip::Liveness::Down => Self::Down,
        }
    }

    /// Returns the name shown to users.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Suspect => "suspect",
            Self::Down => "down",
        }
    }
}
