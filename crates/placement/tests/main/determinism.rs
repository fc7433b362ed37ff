//! Equal views give equal tables: in every order of arrival, build and platform.

use causality::{Incarnation, NodeId};
use placement::{Member, MemberState, Placement, ShardCount, ShardId, View, ViewHash, Weight};
use xxhash_rust::xxh3::Xxh3;

use crate::cluster::{self, place};

#[test]
fn the_order_of_arrival_does_not_matter() {
    for seed in cluster::seeds(30) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let view = cluster::any(&mut rng);
        let mut members: Vec<Member> = view.members().cloned().collect();
        rng.shuffle(&mut members);
        let other = View::restore(members, view.placement_version(), Default::default());
        assert_eq!(view.hash(), other.hash(), "seed {seed}");
        assert_eq!(place(&view), place(&other), "seed {seed}");
    }
}

/// A fixed cluster with mixed states, racks and weights.
fn fixed_view() -> View {
    let mut view = View::default();
    for id in 0..40_u32 {
        let state = match id % 11 {
            3 => MemberState::Joining,
            5 => MemberState::Leaving,
            7 => MemberState::Removed,
            _ => MemberState::Active,
        };
        let member = Member {
            id: NodeId(id * id * 1_000 + 1),
            incarnation: Incarnation(id % 3),
            state,
            datacenter: ["north", "south"][(id % 2) as usize].to_owned(),
            rack: format!("rack {}", id % 5),
            weight: Weight(50 + 25 * (id % 4)),
        };
        view.admit(member).unwrap();
    }
    view
}

/// Hashes the owners of every shard, using a separate table for each datacenter.
fn hash(tables: &[(&str, Placement)]) -> u64 {
    let shards = tables[0].1.shards();
    let mut hasher = Xxh3::new();
    hasher.update(b"placement 1\x01\x00");
    hasher.update(&shards.get().to_le_bytes());
    for (name, table) in tables {
        hasher.update(&(name.len() as u64).to_le_bytes());
        hasher.update(name.as_bytes());
        hasher.update(&(table.owners_in(ShardId(0), name).len() as u64).to_le_bytes());
        let owners = shards.shards().flat_map(|shard| table.owners_in(shard, name));
        owners.for_each(|owner| hasher.update(&owner.0.to_le_bytes()));
    }
    hasher.digest()
}

/// These hashes must never change: a build that fails here would disagree with running clusters
/// about ownership. To change the algorithm, add a new `PlacementVersion` and keep this one.
#[test]
fn version_1_matches_its_golden_table() {
    let view = fixed_view();
    assert_eq!(view.hash(), ViewHash(0xb8ca_194e_fa02_11ed));
    let tables = |shards| {
        let table = |copies| Placement::compute(&view, copies, ShardCount::new(shards).unwrap());
        [("north", table(3).unwrap()), ("south", table(2).unwrap())]
    };
    assert_eq!(hash(&tables(1_024)), 0xc4d5_cb69_9f15_8d36);
    assert_eq!(hash(&tables(16_384)), 0xe2fa_0634_9498_4bf7);
    let owners = |shard| {
        let of = |(name, table): (&str, Placement)| table.owners_in(ShardId(shard), name).to_vec();
        tables(1_024).map(of).concat().iter().map(|id| id.0).collect::<Vec<_>>()
    };
    assert_eq!(owners(0), [676_001, 1, 16_001, 361_001, 1_225_001]);
    assert_eq!(owners(1_023), [144_001, 1, 1_444_001, 441_001, 1_521_001]);
}

/// Six members in four uneven racks, so that some copies can only be placed by swapping owners.
#[test]
fn version_1_matches_its_golden_table_with_tight_racks() {
    let mut view = View::default();
    for id in 0..6 {
        let rack = format!("r{}", id % 4);
        view.admit(Member { rack, ..cluster::member(id) }).unwrap();
    }
    assert_eq!(hash(&[("dc0", place(&view))]), 0x178e_2653_01aa_acc4);
}
