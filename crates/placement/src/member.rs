//! A cluster member: its id, incarnation and lifecycle state.
//!
//! Two reports of one member merge to the one that takes precedence. The order is total, so that
//! merging is commutative, associative and idempotent, whatever was reported.

use std::fmt;

use causality::{Incarnation, NodeId};
use codec::{coded_enum, coded_struct};

/// How much a member owns, relative to the others of its datacenter.
///
/// A member of weight zero owns nothing. Scores keep their full resolution up to about 65,536.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Weight(pub u32);

coded_struct!(Weight { 0 });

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
    /// It still owns shards, and is handing them off.
    Leaving,
    /// It is permanently removed; its id is never used again.
    Removed,
    /// It is removed, and data that only it stored is lost: no node waits for it.
    GivenUp,
}

// The numbers are also part of a view's hash.
coded_enum!(MemberState { 1 => Joining, 2 => Active, 3 => Leaving, 4 => Removed, 5 => GivenUp });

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
    /// Whether such a member owns shards in the current placement.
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

/// What the cluster knows of one member, except for its addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node's id.
    pub id: NodeId,
    /// The incarnation that this report is about.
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

coded_struct!(Member { id, incarnation, state, datacenter, rack, weight });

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
