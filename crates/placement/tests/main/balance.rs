//! No member owns much more than its share.

use placement::{Member, Placement, ShardCount, View, Weight};

use crate::cluster::{self, place};

/// Checks that the fullest member owns at most 1.12 times the mean.
fn check(view: &View, placement: &Placement, label: &str) {
    let loads = placement.loads();
    assert_eq!(loads.len(), view.members().len());
    let total: u64 = loads.values().map(|&load| u64::from(load)).sum();
    let most = u64::from(*loads.values().max().unwrap());
    let count = loads.len() as u64;
    assert!(most * count * 100 <= total * 112, "{label}: {most} of {total} on one of {count}");
}

/// Whether an even load is possible, given that a shard's three copies are spread over the racks.
fn can_be_even(count: usize, rack_count: usize) -> bool {
    let per_rack = if rack_count >= 3 { 1 } else { 3_usize.div_ceil(rack_count) };
    count.div_ceil(rack_count) * 3 <= count * per_rack
}

#[test]
fn from_3_to_100_members_the_fullest_is_within_12_percent_of_the_mean() {
    for count in 3..=100 {
        for rack_count in [1, 2, 3, 4, 5, 7, count] {
            if rack_count > count || !can_be_even(count, rack_count) {
                continue;
            }
            for seed in cluster::seeds(1) {
                let mut rng = fastrand::Rng::with_seed(seed);
                let view = cluster::even(&mut rng, count, rack_count);
                let label = format!("seed {seed}: {count} members, {rack_count} racks");
                check(&view, &place(&view), &label);
            }
        }
    }
}

/// Larger clusters need more shards: at a mean of three per member, some member owns four or more.
#[test]
fn hundreds_of_members_are_as_even_with_more_shards() {
    for (count, shards) in [(300, 4_096), (1_000, 16_384)] {
        let view = cluster::even(&mut fastrand::Rng::with_seed(count as u64), count, 10);
        let shards = ShardCount::new(shards).unwrap();
        let many = Placement::compute(&view, 3, shards).unwrap();
        check(&view, &many, &format!("{count} members"));
        let few = place(&view);
        let mean = (3 * 1_024) as f64 / count as f64;
        let most = *few.loads().values().max().unwrap();
        assert!(f64::from(most) < mean * 1.12 + 1.0, "{most} with a mean of {mean}");
    }
}

/// Each load is at most 12% above its share and at most five standard deviations below it (seed 273
/// has 44 shards for a share of 64). The members of one weight together own that weight's share.
#[test]
fn loads_follow_weights() {
    let mut by_weight = [(0.0, 0.0); 3];
    for seed in cluster::seeds(10) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut view = View::default();
        for _ in 0..24 {
            let weight = Weight(100 * rng.u32(1..4));
            let _ = view.merge_member(Member { weight, ..cluster::member(rng.u32(..)) });
        }
        let total: u32 = view.members().map(|member| member.weight.0).sum();
        let loads = place(&view).loads();
        for member in view.members() {
            let share = f64::from(3 * 1_024 * member.weight.0) / f64::from(total);
            let load = f64::from(loads[&member.id]);
            let least = share - 5.0 * share.sqrt();
            assert!(load <= share * 1.12 && load >= least, "seed {seed}: {load} of {share}");
            let (load_sum, share_sum) = &mut by_weight[member.weight.0 as usize / 100 - 1];
            *load_sum += load;
            *share_sum += share;
        }
    }
    println!("loads and shares by weight: {by_weight:.0?}");
    let is_near = |(load, share): &(f64, f64)| (load / share - 1.0).abs() < 0.03;
    assert!(by_weight.iter().all(is_near), "{by_weight:?}");
}

/// With three racks, the only member of one rack owns every shard; the other racks are balanced.
#[test]
fn a_small_rack_is_full_and_the_others_are_even() {
    let mut view = View::default();
    for id in 0..9 {
        let rack = ["small", "left", "right"][usize::from(id > 0) + usize::from(id > 4)];
        view.admit(Member { rack: rack.to_owned(), ..cluster::member(id) }).unwrap();
    }
    let loads = place(&view).loads();
    let (small, others) = (loads.values().next().unwrap(), loads.values().skip(1));
    assert_eq!(*small, 1_024);
    assert!(others.clone().all(|&load| (200..=286).contains(&load)), "{loads:?}");
}
