//! Owners by earlier views: who may still be read by somebody who has not heard of the present one.
//!
//! A reader counts the answers of those who act by its own view, and nobody goes back to a view. So
//! an owner that has moved on takes part in no read by an earlier view any more: for a write, that
//! is as good as having the write. Whoever is cut off while members change, with others or alone,
//! may still be read by what it knew; then writes elsewhere wait for it, or fail, as they would
//! have without the change.
//!
//! Who has been away for long is passed over when those who are left could not answer a quorum.

use std::collections::BTreeSet;

use causality::NodeId;
use placement::Transition;

use crate::cluster::levels::{Owner, Standing};

/// The owners by a view that was acted on before the present one.
#[derive(Debug)]
pub(super) struct Earlier {
    pub(super) transition: Transition,
    /// Who acts by a later view.
    pub(super) moved_on: BTreeSet<NodeId>,
    /// Whether everybody who can be reached does.
    pub(super) is_settled: bool,
}

/// Who has heard of the present view.
#[derive(Debug, Default)]
pub(crate) struct Heard {
    /// They act by it.
    pub(crate) moved_on: BTreeSet<NodeId>,
    /// They have been away for so long that nobody waits for them alone.
    pub(crate) passed_over: BTreeSet<NodeId>,
}

impl Earlier {
    pub(super) const fn new(transition: Transition) -> Self {
        Self { transition, moved_on: BTreeSet::new(), is_settled: false }
    }

    /// Notes who has moved on; true when somebody had not before.
    pub(super) fn note(&mut self, moved_on: &BTreeSet<NodeId>) -> bool {
        let before = (self.moved_on.len(), self.is_settled);
        self.moved_on.extend(moved_on);
        self.is_settled = true;
        before != (self.moved_on.len(), true)
    }

    /// How an owner by this view stands to it.
    pub(super) fn standing(&self, node: NodeId) -> Standing {
        if self.moved_on.contains(&node) { Standing::MovedOn } else { Standing::Unheard }
    }
}

/// Whether nobody can read what these owners had any more, so that writes need not care for them.
pub(super) fn is_over(owners: &[Owner], present: &[Owner], passed_over: &BTreeSet<NodeId>) -> bool {
    let is_left = |owner: &&Owner| owner.standing != Standing::MovedOn;
    if !owners.iter().filter(is_left).all(|owner| passed_over.contains(&owner.node)) {
        return false;
    }
    let can_answer = |owners: &[&Owner]| {
        let left = owners.iter().copied().filter(is_left).count();
        left * 2 > owners.len()
    };
    let all: Vec<&Owner> = owners.iter().collect();
    let datacenters: BTreeSet<usize> = owners.iter().map(|owner| owner.datacenter).collect();
    let is_over_in = |datacenter: usize| {
        let of = |owner: &&Owner| owner.datacenter == datacenter;
        let before: Vec<&Owner> = owners.iter().filter(of).collect();
        let now: Vec<&Owner> = present.iter().filter(of).collect();
        // With the owners it had its quorums meet anyway.
        are_same(&before, &now) || !can_answer(&before)
    };
    !can_answer(&all) && datacenters.into_iter().all(is_over_in)
}

/// Whether two lists, each by rising node, name the same owners.
fn are_same(some: &[&Owner], others: &[&Owner]) -> bool {
    some.iter().map(|owner| owner.node).eq(others.iter().map(|owner| owner.node))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Owners of two datacenters; negative numbers have moved on, those from ten on are far.
    fn owners(numbers: &[i32]) -> Vec<Owner> {
        let owner = |number: &i32| Owner {
            node: NodeId(number.unsigned_abs()),
            datacenter: usize::from(number.unsigned_abs() >= 10),
            is_local: number.unsigned_abs() < 10,
            standing: if *number < 0 { Standing::MovedOn } else { Standing::Unheard },
        };
        numbers.iter().map(owner).collect()
    }

    fn check(before: &[i32], now: &[i32], passed_over: &[u32], expected: bool) {
        let passed_over = passed_over.iter().copied().map(NodeId).collect();
        let is_over = is_over(&owners(before), &owners(now), &passed_over);
        assert_eq!(is_over, expected, "{before:?} then {now:?}, without {passed_over:?}");
    }

    #[test]
    fn owners_count_until_they_could_not_answer_a_quorum() {
        check(&[-1, -2, -3], &[1, 2, 4], &[], true);
        check(&[-1, -2, 3], &[1, 2, 4], &[], false);
        check(&[-1, -2, 3], &[1, 2, 4], &[3], true);
        check(&[-1, 2, 3], &[1, 2, 4], &[2, 3], false);
        check(&[1], &[2], &[1], false);
        check(&[-1, 2], &[1, 3], &[2], true);
    }

    #[test]
    fn a_datacenter_that_is_cut_off_counts_only_where_its_own_owners_changed() {
        check(&[-1, -2, -3, 10, 11, 12], &[1, 2, 4, 10, 11, 12], &[10, 11, 12], true);
        check(&[-1, -2, 3, 10, 11, 12], &[1, 2, 4, 10, 11, 12], &[3, 10, 11, 12], false);
        check(&[-1, -2, -3, 10, 11, 12], &[1, 2, 3, 10, 11, 13], &[10, 11, 12], false);
    }
}
