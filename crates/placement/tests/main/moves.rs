//! A membership change moves close to the minimum number of shards.

use causality::{Incarnation, NodeId};
use placement::{Member, MemberState, Placement, Plan, ShardCount, View, Weight};

use crate::cluster;

/// Shards moved relative to the minimum, for each change.
#[derive(Default)]
struct Ratios(Vec<f64>);

impl Ratios {
    fn add(&mut self, moved: u64, least: u32) {
        assert!(moved >= u64::from(least), "{moved} moved of at least {least}");
        self.0.push(moved as f64 / f64::from(least));
    }

    fn mean(&self) -> f64 {
        self.0.iter().sum::<f64>() / self.0.len() as f64
    }

    fn report(&mut self, label: &str) {
        self.0.sort_unstable_by(f64::total_cmp);
        let at = |percent: usize| self.0[(self.0.len() - 1) * percent / 100];
        let (mean, p50, p95, max) = (self.mean(), at(50), at(95), at(100));
        println!("{label}: mean {mean:.3}, p50 {p50:.3}, p95 {p95:.3}, max {max:.3} x ideal");
    }
}

fn place(view: &View, shards: u32) -> Placement {
    Placement::compute(view, 3, ShardCount::new(shards).unwrap()).unwrap()
}

fn any_id(rng: &mut fastrand::Rng, view: &View) -> NodeId {
    view.members().nth(rng.usize(0..view.members().len())).unwrap().id
}

/// Lets one member join an even cluster, and another leave it.
fn join_and_leave(count: usize, rack_count: usize, shards: u32, seed: u64) -> [(u64, u32); 2] {
    let mut rng = fastrand::Rng::with_seed(seed << 8 | count as u64);
    let view = cluster::even(&mut rng, count, rack_count);
    let now = place(&view, shards);

    let mut more = view.clone();
    let newcomer =
        Member { rack: format!("r{}", count % rack_count), ..cluster::member(rng.u32(..)) };
    let id = newcomer.id;
    more.admit(newcomer).unwrap();
    let with_newcomer = place(&more, shards);
    let join = Plan::between(&now, &with_newcomer);
    assert_eq!(join.tallies()[&id].gains, with_newcomer.loads()[&id]);

    let gone = any_id(&mut rng, &view);
    let mut less = view.clone();
    let _ = less.advance(gone, MemberState::Removed).unwrap();
    let leave = Plan::between(&now, &place(&less, shards));
    let join_least = with_newcomer.loads()[&id];
    [(join.fetch_count(), join_least), (leave.fetch_count(), now.loads()[&gone])]
}

/// Small shares vary more, so balancing members of about 30 shards takes more moves. With 1,024
/// shards, changes above 65 members exceed the bound; such clusters should have more shards. The
/// average over all sizes meets it.
#[test]
fn joins_and_leaves_average_at_most_30_percent_extra_moves() {
    for rack_count in [1, 5] {
        let [mut joins, mut leaves, mut all] = [(); 3].map(|()| Ratios::default());
        for count in (5..=100).step_by(3) {
            let mut here = Ratios::default();
            for seed in cluster::seeds(2) {
                let [join, leave] = join_and_leave(count, rack_count, 1_024, seed);
                joins.add(join.0, join.1);
                leaves.add(leave.0, leave.1);
                for (moved, least) in [join, leave] {
                    here.add(moved, least);
                    all.add(moved, least);
                }
            }
            assert!(count > 65 || here.mean() <= 1.3, "{count} members: {:.3}", here.mean());
        }
        joins.report(&format!("join, 5 to 100 members, 1,024 shards, {rack_count} racks"));
        leaves.report(&format!("leave, 5 to 100 members, 1,024 shards, {rack_count} racks"));
        assert!(all.mean() <= 1.3, "{:.3}", all.mean());
    }
}

#[test]
fn with_more_shards_every_single_change_keeps_to_the_bound() {
    let mut all = Ratios::default();
    for count in [6, 20, 45, 70, 85, 98, 99, 100] {
        for seed in cluster::seeds(1) {
            for (moved, least) in join_and_leave(count, 1, 4_096, seed) {
                all.add(moved, least);
                assert!(moved * 10 <= u64::from(least) * 13, "seed {seed}, {count}: {moved}");
            }
        }
    }
    all.report("join and leave, 6 to 100 members, 4,096 shards");
}

#[test]
fn a_change_of_weight_moves_about_the_difference() {
    let mut all = Ratios::default();
    for seed in cluster::seeds(10) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let count = rng.usize(5..40);
        let view = cluster::even(&mut rng, count, 1);
        let id = any_id(&mut rng, &view);
        let heavier = Member { weight: Weight(200), ..view.get(id).unwrap().clone() };
        let mut changed = view.clone();
        let _ = changed.merge_member(heavier);
        let (now, then) = (place(&view, 1_024), place(&changed, 1_024));
        let plan = Plan::between(&now, &then);
        all.add(plan.fetch_count(), then.loads()[&id] - now.loads()[&id]);
    }
    all.report("twice the weight, 5 to 40 members, 1,024 shards");
    assert!(all.mean() <= 1.3, "{:.3}", all.mean());
}

/// A change in one datacenter, or of a member that owns nothing, moves nothing elsewhere.
#[test]
fn unrelated_changes_move_no_shard_in_a_datacenter() {
    for seed in cluster::seeds(20) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let view = cluster::any(&mut rng);
        let id = rng.u32(..);
        let mut changed = view.clone();
        let _ = changed.merge_member(Member { weight: Weight(0), ..cluster::member(id) });
        assert_eq!(place(&view, 256), place(&changed, 256), "seed {seed}");

        let _ = changed.merge_member(Member {
            datacenter: "dc1".to_owned(),
            incarnation: Incarnation(2),
            ..cluster::member(id)
        });
        let (now, then) = (place(&view, 256), place(&changed, 256));
        for shard in now.shards().shards() {
            for datacenter in ["dc0", "dc2"] {
                let owners = now.owners_in(shard, datacenter);
                assert_eq!(owners, then.owners_in(shard, datacenter), "seed {seed}");
            }
        }
    }
}
