//! View merges are commutative, associative and idempotent.

use causality::{Incarnation, NodeId};
use codec::Coded;
use placement::{Change, Epoch, Member, MemberState, PlacementVersion, View, ViewError, Weight};

use crate::cluster::{self, member};

/// A view of few members, so that views disagree about most of them.
fn any_view(rng: &mut fastrand::Rng) -> View {
    let members: Vec<Member> = (0..rng.u32(0..8))
        .map(|_| Member {
            id: NodeId(rng.u32(0..6)),
            incarnation: Incarnation(rng.u32(0..3)),
            state: MemberState::from_bytes(&[rng.u8(1..=5)]).unwrap(),
            datacenter: format!("dc{}", rng.u32(0..2)),
            rack: format!("r{}", rng.u32(0..2)),
            weight: Weight(rng.u32(0..3)),
        })
        .collect();
    View::restore(members, PlacementVersion(rng.u16(1..3)), Epoch(rng.u64(0..9)))
}

fn merged(one: &View, other: &View) -> View {
    let mut merged = one.clone();
    let _ = merged.merge(other);
    merged
}

/// The part of a view that nodes must agree on; the epoch is informational.
fn content(view: &View) -> (Vec<Member>, PlacementVersion) {
    (view.members().cloned().collect(), view.placement_version())
}

#[test]
fn merging_is_commutative_associative_and_idempotent() {
    for seed in cluster::seeds(3_000) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let [a, b, c] = [(); 3].map(|()| any_view(&mut rng));
        assert_eq!(merged(&a, &b), merged(&b, &a), "seed {seed}: epochs too");
        assert_eq!(merged(&a, &a), a, "seed {seed}: epochs too");
        let left = merged(&merged(&a, &b), &c);
        let right = merged(&a, &merged(&b, &c));
        assert_eq!(content(&left), content(&right), "seed {seed}");
        assert_eq!(left.hash(), right.hash(), "seed {seed}");
        assert_eq!(content(&merged(&left, &b)), content(&left), "seed {seed}: merged again");
    }
}

#[test]
fn hashes_are_equal_exactly_when_contents_are() {
    for seed in cluster::seeds(3_000) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (a, b) = (any_view(&mut rng), any_view(&mut rng));
        assert_eq!(a.hash() == b.hash(), content(&a) == content(&b), "seed {seed}");
        let mut again = View::restore(
            a.members().cloned().collect::<Vec<_>>().into_iter().rev(),
            a.placement_version(),
            Epoch(99),
        );
        assert_eq!(again.hash(), a.hash(), "seed {seed}");
        let _ = again.merge(&View::restore([], PlacementVersion(9), Epoch(0)));
        assert_ne!(again.hash(), a.hash(), "seed {seed}");
    }
}

#[test]
fn hashes_depend_on_label_boundaries() {
    let hash = |datacenter: &str, rack: &str| {
        let mut view = View::default();
        let (datacenter, rack) = (datacenter.to_owned(), rack.to_owned());
        view.admit(Member { datacenter, rack, ..member(1) }).unwrap();
        view.hash()
    };
    assert_ne!(hash("ab", "c"), hash("a", "bc"));
    assert_ne!(hash("ab", ""), hash("", "ab"));
}

/// On one node an epoch identifies one view, and a change is reported only if there was one.
#[test]
fn every_change_is_reported_and_raises_the_epoch() {
    for seed in cluster::seeds(500) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut view = any_view(&mut rng);
        for _ in 0..30 {
            let before = view.clone();
            let other = any_view(&mut rng);
            let change = match rng.u8(0..3) {
                0 | 1 => view.merge(&other),
                _ => other
                    .members()
                    .next()
                    .map_or(Change::Nothing, |first| view.merge_member(first.clone())),
            };
            let is_changed = content(&view) != content(&before);
            assert_eq!(change == Change::Changed, is_changed, "seed {seed}");
            assert!(view.epoch() >= before.epoch(), "seed {seed}");
            assert!(!is_changed || view.epoch() > before.epoch(), "seed {seed}");
        }
    }
    let mut last = View::restore([], PlacementVersion::V1, Epoch(u64::MAX));
    let _ = last.merge_member(member(1));
    assert_eq!(last.epoch(), Epoch(u64::MAX), "the epoch saturates");
}

/// Nodes that pass their views around, each changing its own now and then, end with one view.
#[test]
fn gossip_converges_on_one_view() {
    for seed in cluster::seeds(200) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut nodes = vec![any_view(&mut rng); 5];
        for _ in 0..20 {
            let (from, to) = (rng.usize(0..5), rng.usize(0..5));
            let heard = nodes[from].clone();
            let _ = nodes[to].merge(&heard);
            let _ = nodes[from].merge(&any_view(&mut rng));
        }
        for _ in 0..2 {
            for from in 0..5 {
                let heard = nodes[from].clone();
                nodes.iter_mut().for_each(|node| {
                    let _ = node.merge(&heard);
                });
            }
        }
        let all = nodes.iter().skip(1);
        assert!(all.clone().all(|node| content(node) == content(&nodes[0])), "seed {seed}");
    }
}

#[test]
fn removed_members_stay_removed_and_their_ids_taken() {
    let mut view = View::default();
    view.admit(member(5)).unwrap();
    assert_eq!(view.admit(member(5)), Err(ViewError::IdTaken(NodeId(5))));
    assert_eq!(view.advance(NodeId(5), MemberState::Removed), Ok(Change::Changed));
    assert_eq!(view.advance(NodeId(5), MemberState::Removed), Ok(Change::Nothing));
    assert_eq!(view.admit(member(5)), Err(ViewError::IdTaken(NodeId(5))));
    let reborn = Member { incarnation: Incarnation(u32::MAX), ..member(5) };
    assert_eq!(view.merge_member(reborn), Change::Nothing);

    assert_eq!(view.get(NodeId(5)).unwrap().state, MemberState::Removed);
}

#[test]
fn states_only_advance() {
    let id = NodeId(5);
    let mut view = View::default();
    assert_eq!(view.advance(id, MemberState::Active), Err(ViewError::NotAMember(id)));
    view.admit(member(5)).unwrap();
    assert_eq!(view.advance(id, MemberState::Leaving), Ok(Change::Changed));
    let backwards = view.advance(id, MemberState::Active).unwrap_err();
    assert_eq!(backwards.to_string(), "n5 is leaving and cannot become active");
}

#[test]
fn a_settled_view_has_no_joining_or_leaving_members() {
    for seed in cluster::seeds(500) {
        let view = any_view(&mut fastrand::Rng::with_seed(seed));
        let settled = view.settled();
        for (before, after) in view.members().zip(settled.members()) {
            let expected = match before.state {
                MemberState::Joining | MemberState::Active => MemberState::Active,
                MemberState::Leaving | MemberState::Removed => MemberState::Removed,
                MemberState::GivenUp => MemberState::GivenUp,
            };
            assert_eq!((after.id, after.state), (before.id, expected), "seed {seed}");
        }
        assert_eq!(content(&merged(&view, &settled)), content(&settled), "seed {seed}");
    }
}
