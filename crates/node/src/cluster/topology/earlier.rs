//! Owners in earlier views, which may still serve reads to nodes that lack the current view.
//!
//! A read counts only owners that use the coordinator's view, and no node returns to an earlier
//! view. So an owner that has moved on serves no more reads under the earlier one, and a write may
//! count it as acknowledged. Nodes that are cut off during a membership change may still serve
//! reads under their old view; writes elsewhere then wait for them, or fail, as they would have
//! without the change.
//!
//! Long-absent owners are skipped if those still in the earlier view cannot form a quorum.

use causality::NodeId;
use placement::Transition;
use sorted::VecSet;

use crate::cluster::levels::{Owner, OwnerStatus};

/// The owners in a view that this node used before the current one.
#[derive(Debug)]
pub(super) struct Earlier {
    pub(super) transition: Transition,
    /// The nodes that have adopted a later view.
    pub(super) adopted: VecSet<NodeId>,
    /// More such nodes, which have said so since `adopted` was last updated.
    pub(super) announced: VecSet<NodeId>,
    /// Whether every reachable member has adopted a later view.
    pub(super) is_settled: bool,
}

/// Which members have adopted the current view.
#[derive(Debug, Default)]
pub(crate) struct ViewAcks {
    /// The members that have adopted it, or that an operator has given up on.
    pub(crate) adopted: VecSet<NodeId>,
    /// Members absent for so long that writes wait for them only if they could form a quorum.
    pub(crate) long_absent: VecSet<NodeId>,
}

impl Earlier {
    pub(super) const fn new(transition: Transition) -> Self {
        Self { transition, adopted: VecSet::new(), announced: VecSet::new(), is_settled: false }
    }

    /// Records the nodes that have moved on and settles the view; true if anything changed.
    pub(super) fn note(&mut self, adopted: &VecSet<NodeId>) -> bool {
        let before = (self.adopted.len(), self.is_settled);
        self.adopted.extend(adopted.iter().copied());
        self.adopted.extend(std::mem::take(&mut self.announced));
        self.is_settled = true;
        before != (self.adopted.len(), true)
    }

    /// Whether an owner in this view has moved on.
    pub(super) fn status(&self, node: NodeId) -> OwnerStatus {
        if self.adopted.contains(&node) { OwnerStatus::Former } else { OwnerStatus::Unconfirmed }
    }
}

/// Whether these owners can serve no more reads, so that writes may ignore them.
pub(super) fn is_over(owners: &[Owner], present: &[Owner], long_absent: &VecSet<NodeId>) -> bool {
    let is_left = |owner: &&Owner| owner.status != OwnerStatus::Former;
    if !owners.iter().filter(is_left).all(|owner| long_absent.contains(&owner.node)) {
        return false;
    }
    let can_answer = |owners: &[&Owner]| {
        let left = owners.iter().copied().filter(is_left).count();
        left * 2 > owners.len()
    };
    let all: Vec<&Owner> = owners.iter().collect();
    let datacenters: VecSet<usize> = owners.iter().map(|owner| owner.datacenter).collect();
    let is_over_in = |datacenter: usize| {
        let of = |owner: &&Owner| owner.datacenter == datacenter;
        let before: Vec<&Owner> = owners.iter().filter(of).collect();
        let now: Vec<&Owner> = present.iter().filter(of).collect();
        // If a datacenter's owners are unchanged, its quorums overlap anyway.
        are_same(&before, &now) || !can_answer(&before)
    };
    !can_answer(&all) && datacenters.into_iter().all(is_over_in)
}

/// Whether two lists, both sorted by node, name the same owners.
fn are_same(some: &[&Owner], others: &[&Owner]) -> bool {
    some.iter().map(|owner| owner.node).eq(others.iter().map(|owner| owner.node))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Owners in two datacenters. Negative ids are `Former`; ids from 10 up are remote.
    fn owners(numbers: &[i32]) -> Vec<Owner> {
        let owner = |number: &i32| Owner {
            node: NodeId(number.unsigned_abs()),
            datacenter: usize::from(number.unsigned_abs() >= 10),
            is_local: number.unsigned_abs() < 10,
            status: if *number < 0 { OwnerStatus::Former } else { OwnerStatus::Unconfirmed },
        };
        numbers.iter().map(owner).collect()
    }

    fn check(before: &[i32], now: &[i32], long_absent: &[u32], expected: bool) {
        let long_absent = long_absent.iter().copied().map(NodeId).collect();
        let is_over = is_over(&owners(before), &owners(now), &long_absent);
        assert_eq!(is_over, expected, "{before:?} then {now:?}, without {long_absent:?}");
    }

    #[test]
    fn previous_owners_count_until_they_cannot_form_a_quorum() {
        check(&[-1, -2, -3], &[1, 2, 4], &[], true);
        check(&[-1, -2, 3], &[1, 2, 4], &[], false);
        check(&[-1, -2, 3], &[1, 2, 4], &[3], true);
        check(&[-1, 2, 3], &[1, 2, 4], &[2, 3], false);
        check(&[1], &[2], &[1], false);
        check(&[-1, 2], &[1, 3], &[2], true);
    }

    #[test]
    fn a_partitioned_datacenter_counts_only_if_its_owners_changed() {
        check(&[-1, -2, -3, 10, 11, 12], &[1, 2, 4, 10, 11, 12], &[10, 11, 12], true);
        check(&[-1, -2, 3, 10, 11, 12], &[1, 2, 4, 10, 11, 12], &[3, 10, 11, 12], false);
        check(&[-1, -2, -3, 10, 11, 12], &[1, 2, 3, 10, 11, 13], &[10, 11, 12], false);
    }
}
