//! A shard's owners and fallback nodes, and a member's shards.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Incarnation, NodeId};
use placement::{
    Epoch, Member, MemberState, Placement, PlacementError, PlacementVersion, ShardCount, ShardId,
    View, Weight,
};

use crate::cluster::{self, place};

/// The number of members in each rack.
fn racks<'a>(members: &[&'a Member]) -> BTreeMap<&'a str, usize> {
    let mut racks = BTreeMap::new();
    for member in members {
        *racks.entry(member.rack.as_str()).or_default() += 1;
    }
    racks
}

/// The lowest feasible limit on copies per rack: 1 if there are at least as many racks as copies.
fn per_rack_min(members: &[&Member], copies: usize) -> usize {
    let racks = racks(members);
    let places = |limit| racks.values().map(|&size| size.min(limit)).sum::<usize>();
    (0..).find(|&limit| places(limit) >= copies).unwrap()
}

/// Checks every row of a table against the members that may be in it.
fn check(seed: u64, view: &View, wanted: u8, placement: &Placement) {
    let mut eligible: BTreeMap<&str, Vec<&Member>> = BTreeMap::new();
    for member in view.members().filter(|member| member.state.owns_now() && member.weight.0 > 0) {
        eligible.entry(&member.datacenter).or_default().push(member);
    }
    eligible.retain(|_, _| wanted > 0);
    assert!(placement.datacenters().eq(eligible.keys().copied()), "seed {seed}");
    for shard in placement.shards().shards() {
        for (name, here) in &eligible {
            let owners = placement.owners_in(shard, name);
            let copies = here.len().min(usize::from(wanted));
            let members: Vec<&Member> = owners.iter().map(|id| view.get(*id).unwrap()).collect();
            assert!(members.iter().all(|member| here.contains(member)), "seed {seed}");
            let distinct: BTreeSet<NodeId> = owners.iter().copied().collect();
            assert_eq!((owners.len(), distinct.len()), (copies, copies), "seed {seed} {shard}");
            let most = racks(&members).into_values().max().unwrap_or(0);
            assert_eq!(most, per_rack_min(here, copies), "seed {seed} {shard}: racks");
        }
    }
}

#[test]
fn owners_are_distinct_members_in_distinct_racks_wherever_there_are_enough() {
    for seed in cluster::seeds(300) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let view = cluster::any(&mut rng);
        let copies = rng.u8(0..6);
        let shards = ShardCount::new(1 << rng.u32(0..9)).unwrap();
        let placement = Placement::compute(&view, copies, shards).unwrap();
        check(seed, &view, copies, &placement);
    }
}

#[test]
fn all_placement_queries_are_consistent() {
    for seed in cluster::seeds(40) {
        let view = cluster::any(&mut fastrand::Rng::with_seed(seed));
        let placement = place(&view);
        let loads = placement.loads();
        for member in view.members() {
            let owned = placement.shards().shards().filter(|at| placement.is_owner(*at, member.id));
            assert_eq!(owned.count(), loads.get(&member.id).map_or(0, |&load| load as usize));
            let home = placement.datacenter_of(member.id);
            assert_eq!(home.is_some(), loads.contains_key(&member.id));
            assert!(home.is_none_or(|home| home == member.datacenter));
        }
    }
}

/// With as many copies as members, a shard's owner list is its full preference order.
#[test]
fn owners_and_successors_are_in_the_order_of_preference() {
    let shards = ShardCount::default();
    let view = cluster::even(&mut fastrand::Rng::with_seed(3), 30, 4);
    let place = |copies| Placement::compute(&view, copies, shards).unwrap();
    let (placement, full) = (place(3), place(30));
    let mut first_choices = 0;
    for shard in shards.shards() {
        let order = full.owners_in(shard, "dc0");
        let owners = placement.owners_in(shard, "dc0");
        let (own, others): (Vec<NodeId>, Vec<NodeId>) =
            order.iter().copied().partition(|id| owners.contains(id));
        assert_eq!((order.len(), owners), (30, own.as_slice()), "{shard}");
        assert_eq!(placement.successors(shard, "dc0"), others, "{shard}");
        first_choices += u32::from(owners[0] == order[0]);
    }
    assert!(first_choices > 900, "only {first_choices} shards have their first choice");
}

#[test]
fn queries_for_unknown_shards_members_and_datacenters_are_empty() {
    let placement = place(&cluster::even(&mut fastrand::Rng::with_seed(1), 5, 2));
    let beyond = ShardId(placement.shards().get());
    assert_eq!(placement.owners(beyond).count(), 0);
    assert_eq!(placement.owners(ShardId(u16::MAX)).count(), 0);
    assert_eq!(placement.successors(beyond, "dc0").len(), 0);
    assert_eq!(placement.successors(ShardId(0), "elsewhere").len(), 0);
    assert!(placement.owners_in(ShardId(0), "elsewhere").is_empty());
    assert_eq!(placement.datacenter_of(NodeId(0)), None);

    let empty = place(&View::default());
    assert_eq!(empty.owners(ShardId(0)).count(), 0);
    assert_eq!(empty.loads().len(), 0);
}

#[test]
fn only_active_and_leaving_members_with_weight_own() {
    use MemberState::{Active, Joining, Leaving, Removed};
    let mut view = View::default();
    let states =
        [(1, Joining, 5), (2, Active, 5), (3, Leaving, 5), (4, Removed, 5), (5, Active, 0)];
    for (id, state, weight) in states {
        view.admit(Member { state, weight: Weight(weight), ..cluster::member(id) }).unwrap();
    }
    let owners: BTreeSet<NodeId> = place(&view).owners(ShardId(7)).collect();
    assert_eq!(owners, BTreeSet::from([NodeId(2), NodeId(3)]));
}

/// A restart moves nothing.
#[test]
fn incarnations_do_not_matter() {
    let view = cluster::even(&mut fastrand::Rng::with_seed(1), 9, 3);
    let mut restarted = view.clone();
    for member in view.members() {
        let _ = restarted.merge_member(Member { incarnation: Incarnation(7), ..member.clone() });
    }
    assert_ne!(view.hash(), restarted.hash());
    assert_eq!(place(&view), place(&restarted));
}

#[test]
fn unknown_placement_versions_are_refused() {
    let version = PlacementVersion(2);
    let refused =
        Placement::compute(&View::restore([], version, Epoch(0)), 3, ShardCount::default());
    let error = refused.unwrap_err();
    assert_eq!(error, PlacementError::UnknownVersion(version));
    assert_eq!(error.to_string(), "this build cannot compute placements of version 2");
}
