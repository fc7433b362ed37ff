//! The owners that a consistency level requires in one shard.

use std::sync::Arc;

use api::{CallError, Level};
use causality::NodeId;
use smallvec::SmallVec;
use sorted::VecMap;

/// One owner of a shard, as the coordinator sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) node: NodeId,
    pub(crate) datacenter: usize,
    pub(crate) is_local: bool,
    pub(crate) status: OwnerStatus,
}

/// Whether an owner can take part in a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnerStatus {
    /// It is, or may be, an owner in the current view: it counts when it answers.
    Current,
    /// It was an owner in an earlier view and has adopted a later one. It serves no more reads
    /// under the earlier view, so it counts as having acknowledged a write.
    Former,
    /// It may still use an earlier view: its answers do not count.
    Unconfirmed,
}

impl Owner {
    /// Whether it counts towards a level; `participates` decides for current owners.
    fn participates(&self, participates: impl Fn(&Self) -> bool) -> bool {
        match self.status {
            OwnerStatus::Current => participates(self),
            OwnerStatus::Former => true,
            OwnerStatus::Unconfirmed => false,
        }
    }
}

/// The owners of one shard, shared by all calls that wait for them.
pub(crate) type Owners = Arc<[Owner]>;

/// Some owners of one shard.
pub(crate) type Nodes = SmallVec<NodeId, 6>;

/// How many owners must take part, and which.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Requirement {
    level: Level,
    /// The owner sets that must each meet the level: while shards move, the old and the new owners.
    sets: SmallVec<Owners, 1>,
    /// Owners that have taken part.
    answered: Nodes,
}

impl Requirement {
    pub(crate) fn new(level: Level, owners: &Owners) -> Self {
        Self::across(level, std::slice::from_ref(owners))
    }

    /// Requires the level in each of the owner sets.
    pub(crate) fn across(level: Level, sets: &[Owners]) -> Self {
        Self { level, sets: sets.iter().cloned().collect(), answered: SmallVec::new() }
    }

    /// Requires the level in further owner sets.
    pub(crate) fn widen(&mut self, sets: &[Owners]) {
        for set in sets {
            if !self.sets.contains(set) {
                self.sets.push(Owners::clone(set));
            }
        }
    }

    pub(crate) const fn level(&self) -> Level {
        self.level
    }

    /// Returns whether meeting this requirement also meets another one on the same owners.
    pub(crate) fn implies(&self, other: &Self) -> bool {
        let owners = self.sets.iter().flat_map(|set| set.iter());
        let far_count = owners.filter(|owner| !owner.is_local).count();
        let (needed, others) = (self.needed_count(), other.needed_count());
        let is_near = |level| matches!(level, Level::LocalOne | Level::LocalQuorum);
        match (self.level, other.level) {
            (Level::All, _) => true,
            (one, other) if one == other => true,
            (Level::EachQuorum, other) if is_near(other) => true,
            (_, Level::EachQuorum) => far_count == 0 && needed >= others,
            // The answers may include every remote owner.
            (one, other) if is_near(other) && !is_near(one) => needed >= others + far_count,
            _ => needed >= others,
        }
    }

    /// Asks for less. The answers so far still count.
    pub(crate) const fn lower_to(&mut self, level: Level) {
        self.level = level;
    }

    /// Discards an owner's answer.
    pub(crate) fn unanswered(&mut self, node: NodeId) {
        self.answered.retain(|answered| *answered != node);
    }

    /// Records an owner's answer; nodes that are not owners are ignored.
    pub(crate) fn answered(&mut self, node: NodeId) {
        let is_owner = self.sets.iter().flat_map(|set| set.iter()).any(|owner| owner.node == node);
        if is_owner && !self.answered.contains(&node) {
            self.answered.push(node);
        }
    }

    /// Returns whether an owner has taken part.
    pub(crate) fn is_answered_by(&self, node: NodeId) -> bool {
        self.answered.contains(&node)
    }

    /// Returns whether enough owners have answered, counting only those for which `counts` holds.
    pub(crate) fn is_met_among(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        meet_level(self.level, &self.sets, |node| self.answered.contains(&node) && counts(node))
    }

    /// Returns whether enough owners have taken part.
    pub(crate) fn is_met(&self) -> bool {
        self.is_met_among(|_| true)
    }

    /// Returns whether the level can be met by the owners that can be reached.
    pub(crate) fn can_be_met(&self, is_reachable: impl Fn(NodeId) -> bool) -> bool {
        meet_level(self.level, &self.sets, is_reachable)
    }

    /// How many owners have taken part.
    pub(crate) fn answered_count(&self) -> usize {
        self.answered.len()
    }

    /// Returns the error for a missed level, with the counts of the first set that falls short.
    pub(crate) fn missed(&self, participates: impl Fn(NodeId) -> bool) -> CallError {
        let participates = |owner: &Owner| participates(owner.node);
        let set = self.lacking(participates);
        let owners = counted(self.level, set).count();
        CallError::NotEnoughReplicas {
            level: self.level,
            needed: needed(self.level, owners),
            owners,
            answered: counted(self.level, set)
                .filter(|owner| owner.participates(participates))
                .count(),
            is_written: false,
        }
    }

    /// The set that an error describes: the first that misses the level, or else the first of all.
    fn lacking(&self, participates: impl Fn(&Owner) -> bool) -> &[Owner] {
        let unmet = self.sets.iter().find(|set| !is_met_in(self.level, set, &participates));
        unmet.or(self.sets.first()).map_or(&[], |set| set)
    }

    /// How many owners must answer in total.
    pub(crate) fn needed_count(&self) -> usize {
        let counted = |set: &Owners| needed_in(self.level, set);
        self.sets.iter().map(counted).max().unwrap_or(0)
    }
}

/// Returns whether the nodes for which `counts` holds meet a level in every owner set.
pub(crate) fn meet_level(level: Level, sets: &[Owners], counts: impl Fn(NodeId) -> bool) -> bool {
    sets.iter().all(|set| is_met_in(level, set, |owner| counts(owner.node)))
}

/// Returns whether a level includes a majority of this datacenter in every owner set.
pub(crate) fn implies_local_quorum(level: Level, sets: &[Owners]) -> bool {
    let majority = |set| Requirement::new(Level::LocalQuorum, set);
    level != Level::Any
        && sets.iter().all(|set| Requirement::new(level, set).implies(&majority(set)))
}

fn is_met_in(level: Level, set: &[Owner], participates: impl Fn(&Owner) -> bool) -> bool {
    let participates = |owner: &Owner| owner.participates(&participates);
    if level == Level::EachQuorum {
        let mut by_datacenter: VecMap<usize, (usize, usize)> = VecMap::new();
        for owner in set {
            let (parts, owners) = by_datacenter.entry(owner.datacenter).or_default();
            *owners += 1;
            *parts += usize::from(participates(owner));
        }
        return by_datacenter.values().all(|(parts, owners)| *parts > owners / 2);
    }
    let parts = counted(level, set).filter(|owner| participates(owner)).count();
    parts >= needed(level, counted(level, set).count())
}

/// The owners of a set that count for the level.
fn counted(level: Level, set: &[Owner]) -> impl Iterator<Item = &Owner> {
    let is_local = matches!(level, Level::LocalOne | Level::LocalQuorum);
    set.iter().filter(move |owner| owner.is_local || !is_local)
}

fn needed_in(level: Level, set: &[Owner]) -> usize {
    if level != Level::EachQuorum {
        return needed(level, counted(level, set).count());
    }
    let mut by_datacenter: VecMap<usize, usize> = VecMap::new();
    for owner in set {
        *by_datacenter.entry(owner.datacenter).or_default() += 1;
    }
    by_datacenter.values().map(|owners| owners / 2 + 1).sum()
}

const fn needed(level: Level, owners: usize) -> usize {
    match level {
        Level::Any | Level::One | Level::LocalOne => 1,
        Level::Two => 2,
        Level::Three => 3,
        Level::Quorum | Level::LocalQuorum | Level::EachQuorum => owners / 2 + 1,
        Level::All => owners,
    }
}

/// In which role a node runs a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunAs {
    /// Any owner may run it.
    Owner,
    /// It is for the primary, and there is none.
    StandIn,
    Primary,
}

/// A node that stores writes on behalf of an owner that is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FallbackNode {
    pub(crate) node: NodeId,
    pub(crate) owner: NodeId,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Six owners, three in each of two datacenters; the first is local.
    fn owners() -> Owners {
        let owner = |id: u32| Owner {
            node: NodeId(id),
            datacenter: usize::from(id > 3),
            is_local: id <= 3,
            status: OwnerStatus::Current,
        };
        (1..=6).map(owner).collect()
    }

    fn check(level: Level, nodes: &[u32], expected: bool) {
        let mut requirement = Requirement::new(level, &owners());
        for node in nodes {
            requirement.answered(NodeId(*node));
            requirement.answered(NodeId(*node));
        }
        assert_eq!(requirement.is_met(), expected, "{level} by {nodes:?}");
        let reach = |node: NodeId| nodes.contains(&node.0);
        assert_eq!(requirement.can_be_met(reach), expected, "{level} by {nodes:?}");
    }

    #[test]
    fn each_level_requires_the_right_owners() {
        for level in [Level::Any, Level::One, Level::LocalOne] {
            check(level, &[], false);
            check(level, &[2], true);
        }
        check(Level::One, &[6], true);
        check(Level::LocalOne, &[6], false);
        check(Level::Two, &[1], false);
        check(Level::Two, &[1, 6], true);
        check(Level::Three, &[1, 6], false);
        check(Level::Three, &[1, 5, 6], true);
        check(Level::Quorum, &[1, 2, 3], false);
        check(Level::Quorum, &[1, 2, 3, 4], true);
        check(Level::LocalQuorum, &[1, 5, 6], false);
        check(Level::LocalQuorum, &[1, 3], true);
        check(Level::EachQuorum, &[1, 2, 3, 4], false);
        check(Level::EachQuorum, &[1, 2, 4, 5], true);
        check(Level::All, &[1, 2, 3, 4, 5], false);
        check(Level::All, &[1, 2, 3, 4, 5, 6], true);
    }

    #[test]
    fn a_moving_shard_needs_the_level_among_old_and_new_owners() {
        let after = (4..=9).map(|id| Owner { node: NodeId(id), is_local: id > 6, ..owners()[3] });
        let mut requirement = Requirement::new(Level::Quorum, &owners());
        requirement.widen(&[after.collect(), owners()]);
        for node in [1, 2, 3, 4] {
            requirement.answered(NodeId(node));
        }
        assert!(!requirement.is_met(), "one of six new owners is not a quorum");
        let missed = |nodes: &[u32]| match requirement.missed(|node| nodes.contains(&node.0)) {
            CallError::NotEnoughReplicas { needed, answered, .. } => (needed, answered),
            other => panic!("{other}"),
        };
        assert_eq!(missed(&[1, 2, 3, 4]), (4, 1), "the error counts the new owners");
        assert_eq!(missed(&[7, 8, 9]), (4, 0), "the error counts the old owners");
        for node in [5, 8, 9] {
            requirement.answered(NodeId(node));
        }
        assert!(requirement.is_met());
        assert!(!requirement.is_met_among(|node| node != NodeId(1) && node != NodeId(9)));
    }

    #[test]
    fn implies_matches_a_check_of_every_owner_subset() {
        let near: Owners = owners().iter().filter(|owner| owner.is_local).copied().collect();
        let levels = [
            Level::One,
            Level::LocalOne,
            Level::Two,
            Level::Three,
            Level::Quorum,
            Level::LocalQuorum,
            Level::EachQuorum,
            Level::All,
        ];
        for (owners, level) in [owners(), near].iter().flat_map(|of| levels.map(|one| (of, one))) {
            for other in levels {
                let [one, other] = [level, other].map(|level| Requirement::new(level, owners));
                let is_implied = (0_u32..1 << owners.len()).all(|subset| {
                    let takes_part = |node: NodeId| subset & 1 << (node.0 - 1) != 0;
                    !one.can_be_met(takes_part) || other.can_be_met(takes_part)
                });
                assert_eq!(one.implies(&other), is_implied, "{level} and {}", other.level);
            }
        }
    }

    #[test]
    fn non_owners_do_not_count() {
        check(Level::One, &[9], false);
    }
}
