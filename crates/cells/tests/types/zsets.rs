//! Sorted sets without races: order, sums, infinities.

use cells::Family;
use cells::types::{TypeError, zset};

use crate::cluster::Cluster;

fn increment(cluster: &mut Cluster, member: &[u8], by: f64) -> Result<f64, TypeError> {
    cluster.run(0, |view, draft| zset::increment(view, member, by, draft))
}

#[test]
fn members_are_ordered_by_score_then_name() {
    let mut cluster = Cluster::new(1);
    let scores = [2.0, -1.5, f64::INFINITY, 0.0, -0.0, f64::NEG_INFINITY, 2.0];
    for (name, score) in (b'a'..).zip(scores) {
        let is_new = cluster.run(0, |view, draft| zset::add(view, &[name], score, draft));
        assert_eq!(is_new, Ok(true));
    }
    increment(&mut cluster, b"h", 1.0).unwrap();
    let members = cluster.query(0, |view| zset::members(view));
    let names: Vec<u8> = members.iter().map(|(member, _)| member[0]).collect();
    assert_eq!(names, b"fbdehagc");
    assert_eq!(cluster.query(0, |view| zset::count(view)), 8);
}

#[test]
fn scores_add_up_as_decimals_and_infinities_are_written() {
    let mut cluster = Cluster::new(1);
    assert_eq!(increment(&mut cluster, b"m", 0.1), Ok(0.1));
    assert_eq!(increment(&mut cluster, b"m", 0.2), Ok(0.3));
    assert_eq!(increment(&mut cluster, b"m", 1e300), Ok(1e300));
    assert_eq!(increment(&mut cluster, b"m", f64::INFINITY), Ok(f64::INFINITY));
    assert_eq!(increment(&mut cluster, b"m", 5.0), Ok(f64::INFINITY));
    assert_eq!(increment(&mut cluster, b"m", f64::NEG_INFINITY), Err(TypeError::NotFinite));
    assert_eq!(increment(&mut cluster, b"n", 1e-12), Ok(1e-12));
    assert_eq!(increment(&mut cluster, b"o", 0.0), Ok(0.0));
    assert_eq!(cluster.query(0, |view| zset::score(view, b"o")), Some(0.0));
    let refused = cluster.run(0, |view, draft| zset::add(view, b"m", f64::NAN, draft));
    assert_eq!(refused, Err(TypeError::NotANumber));
}

#[test]
fn an_increment_returns_the_score_that_is_read_afterwards() {
    let amounts = [1e9, -1e9, 1e-8, 0.1, 1e18, -1e18, 12_345_678.123_456_78, 1e300, -1e300];
    let mut rng = fastrand::Rng::with_seed(1);
    for _ in 0..100 {
        let mut cluster = Cluster::new(1);
        for _ in 0..12 {
            let score = increment(&mut cluster, b"m", rng.choice(amounts).unwrap()).unwrap();
            assert_eq!(cluster.query(0, |view| zset::score(view, b"m")), Some(score));
        }
    }
}

/// The score index relies on both lookups.
#[test]
fn every_cell_maps_to_its_member_and_the_member_to_its_score() {
    let mut cluster = Cluster::new(2);
    cluster.run(0, |view, draft| zset::add(view, b"m", 5.0, draft)).unwrap();
    increment(&mut cluster, b"m", 2.5).unwrap();
    cluster.send(0, 1);
    cluster.run(1, |view, draft| zset::add(view, b"m", 1.0, draft)).unwrap();
    increment(&mut cluster, b"m", 0.25).unwrap();
    cluster.settle(&mut fastrand::Rng::with_seed(0));
    let column = Family::ZsetMember.column(b"m");
    assert_eq!(cluster.replicas[0].cells[&column].live.len(), 3, "score, entry, floor");
    assert_eq!(zset::member_of(&column), Some(b"m".as_slice()));
    assert_eq!(zset::member_of(&Family::SetMember.column(b"m")), None);
    let score =
        cluster.query(0, |view| cells::ReadCells::read(view, &column, zset::visible_score)?);
    assert_eq!(score, Some(1.25));
}
