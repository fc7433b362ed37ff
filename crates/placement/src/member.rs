//! A cluster member: its id, incarnation and lifecycle state.
//!
//! Two reports of one member merge to the one that takes precedence. The order is total, so that
//! merging is commutative, associative and idempotent, whatever was reported.

use std::fmt;

use causality::{Incarnation, NodeId};

/// How much a member owns, relative to the others of its datacenter.
///
/// A member of weight zero owns nothing. Scores keep their full resolution up to about 65,536.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Weight(pub u32);

impl Default for Weight {
    /// 100, which leaves room for lower and higher weights.
    fn default() -> Self {
        Self(100)
    }
}

/// A member's lifecycle state; within one incarnation it only advances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MemberState {
    /// It will own shards, and is fetching them.
    Joining,
    /// It owns shards.
    Active,
    /// It owns shards still, and will own none.
    Leaving,
    /// It is out for good; its id is never used again.
    Removed,
    /// It is out, and data that only it held is lost: no node waits for it.
    GivenUp,
}

impl fmt::Display for MemberState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Joining => "joining",
            Self::Active => "active",
            Self::Leaving => "leaving",
            Self::Removed | Self::GivenUp => "removed",
        })
    }
}

impl MemberState {
    /// Returns the number of the state in hashes and formats; it never changes.
    #[must_use]
    pub const fn code(self) -> u8 {
        match self {
            Self::Joining => 1,
            Self::Active => 2,
            Self::Leaving => 3,
            Self::Removed => 4,
            Self::GivenUp => 5,
        }
    }

    /// Returns the state with a code, if there is one.
    #[must_use]
    pub const fn from_code(code: u8) -> Option<Self> {
        match code {
            1 => Some(Self::Joining),
            2 => Some(Self::Active),
            3 => Some(Self::Leaving),
            4 => Some(Self::Removed),
            5 => Some(Self::GivenUp),
            _ => None,
        }
    }

    /// Whether such a member owns shards today.
    #[must_use]
    pub const fn owns_now(self) -> bool {
        matches!(self, Self::Active | Self::Leaving)
    }

    /// Whether the member is permanently removed.
    #[must_use]
    pub const fn is_out(self) -> bool {
        matches!(self, Self::Removed | Self::GivenUp)
    }

    /// Whether the member is joining or leaving.
    #[must_use]
    pub const fn is_joining_or_leaving(self) -> bool {
        self.owns_now() != self.owns_in_future()
    }

    /// Whether such a member owns shards once all joins and leaves are complete.
    #[must_use]
    pub const fn owns_in_future(self) -> bool {
        matches!(self, Self::Joining | Self::Active)
    }
}

/// What the cluster knows of one member. Where it listens is not known here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Which node.
    pub id: NodeId,
    /// Which of its incarnations.
    pub incarnation: Incarnation,
    /// Its lifecycle state.
    pub state: MemberState,
    /// Its datacenter.
    pub datacenter: String,
    /// Its rack; rack names are local to a datacenter.
    pub rack: String,
    /// How much it owns, relative to others.
    pub weight: Weight,
}

impl Member {
    /// Whether this report replaces `other`, a report of the same member.
    ///
    /// Removal always wins, then the newer incarnation, then the later state. Location and weight
    /// are fixed per incarnation; if two reports differ anyway, the greater wins as a deterministic
    /// tie-break.
    #[must_use]
    pub fn takes_precedence_over(&self, other: &Self) -> bool {
        self.precedence() > other.precedence()
    }

    fn precedence(&self) -> impl Ord + '_ {
        let out = self.state.is_out().then_some(self.state);
        (out, self.incarnation, self.state, self.weight, &self.datacenter, &self.rack)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_codes_round_trip() {
        let states = (0..=u8::MAX).filter_map(MemberState::from_code).collect::<Vec<_>>();
        assert_eq!(states.len(), 5);
        assert!(states.is_sorted());
        assert!(states.iter().all(|state| MemberState::from_code(state.code()) == Some(*state)));
    }

    #[test]
    fn precedence_is_removal_then_incarnation_then_state() {
        let member = |incarnation, state| Member {
            id: NodeId(1),
            incarnation: Incarnation(incarnation),
            state,
            datacenter: "a".to_owned(),
            rack: "r".to_owned(),
            weight: Weight::default(),
        };
        let ascending = [
            member(1, MemberState::Joining),
            member(1, MemberState::Active),
            member(1, MemberState::Leaving),
            member(2, MemberState::Joining),
            member(9, MemberState::Active),
            member(1, MemberState::Removed),
            member(2, MemberState::Removed),
            member(1, MemberState::GivenUp),
        ];
        for (low, one) in ascending.iter().enumerate() {
            for (high, other) in ascending.iter().enumerate() {
                assert_eq!(other.takes_precedence_over(one), high > low, "{one:?} {other:?}");
            }
        }
    }
}
