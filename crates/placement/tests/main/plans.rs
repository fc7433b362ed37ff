//! Shard moves and ownership during membership changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use causality::NodeId;
use placement::{
    ClusterSettings, Member, MemberState, Placement, Plan, PrimaryMode, SettingsRecord, ShardCount,
    Transition, View,
};

use crate::cluster::{self, place};

fn transition(view: &View) -> Transition {
    let sharded = ClusterSettings { primaries: PrimaryMode::Spread, ..ClusterSettings::DEFAULT };
    let view = view.clone().with_settings(SettingsRecord::founding(sharded));
    Transition::compute(&view, ShardCount::default()).unwrap()
}

#[test]
fn a_settled_cluster_has_one_table() {
    let view = cluster::even(&mut fastrand::Rng::with_seed(1), 7, 3);
    let transition = transition(&view);
    assert!(Arc::ptr_eq(&transition.old, &transition.new));
    assert_eq!(*transition.old, place(&view));
    assert!(transition.plan().moves().is_empty());
}

#[test]
fn leaving_members_own_before_and_joining_ones_after() {
    for seed in cluster::seeds(60) {
        let view = cluster::any(&mut fastrand::Rng::with_seed(seed));
        let transition = transition(&view);
        let (old, new) = (&transition.old, &transition.new);
        assert_eq!(**old, place(&view), "seed {seed}");
        assert_eq!(**new, place(&view.settled()), "seed {seed}");
        for shard in old.shards().shards() {
            let state = |id: NodeId| view.get(id).unwrap().state;
            assert!(old.owners(shard).all(|id| state(id) != MemberState::Joining));
            assert!(new.owners(shard).all(|id| state(id) != MemberState::Leaving));
        }
    }
}

/// Old owners minus losses plus gains are the new owners.
#[test]
fn plans_lead_from_one_table_to_the_other() {
    for seed in cluster::seeds(60) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let shards = ShardCount::new(256).unwrap();
        let table = |rng: &mut fastrand::Rng| {
            let view = cluster::any(&mut fastrand::Rng::with_seed(rng.u64(0..20)));
            Placement::compute(&view, rng.u8(0..5), shards).unwrap()
        };
        let (old, new) = (table(&mut rng), table(&mut rng));
        let plan = Plan::between(&old, &new);
        let mut moves = plan.moves().iter().peekable();
        for shard in shards.shards() {
            let mut owners: BTreeSet<NodeId> = old.owners(shard).collect();
            if let Some(one) = moves.next_if(|one| one.shard == shard) {
                assert!(!one.gains.is_empty() || !one.losses.is_empty());
                assert!(one.losses.iter().all(|id| owners.remove(id)), "seed {seed} {shard}");
                assert!(one.gains.iter().all(|id| owners.insert(*id)), "seed {seed} {shard}");
            }
            assert_eq!(owners, new.owners(shard).collect(), "seed {seed} {shard}");
        }
        assert!(moves.next().is_none());
        for (id, tally) in plan.tallies() {
            assert_eq!(
                tally.before + tally.gains,
                tally.after + tally.losses,
                "seed {seed} {id:?}"
            );
            assert_eq!(tally.before, old.loads().get(id).copied().unwrap_or(0));
            assert_eq!(tally.after, new.loads().get(id).copied().unwrap_or(0));
        }
        let gains: usize = plan.moves().iter().map(|one| one.gains.len()).sum();
        assert_eq!(plan.fetch_count(), gains as u64);
    }
}

#[test]
fn the_plan_includes_a_joining_member() {
    let mut view = cluster::even(&mut fastrand::Rng::with_seed(1), 3, 1);
    let newcomer = NodeId(77);
    let joining = Member { state: MemberState::Joining, ..cluster::member(newcomer.0) };
    view.admit(joining).unwrap();
    let plan = transition(&view).plan();
    let tally = plan.tallies()[&newcomer];
    assert_eq!((tally.before, tally.losses), (0, 0));
    assert!((700..=845).contains(&tally.after), "{tally:?}");
    assert_eq!(plan.fetch_count(), u64::from(tally.after));
    assert_eq!(plan.moves().len(), tally.after as usize);
}
