//! Whole keys: their type and their deletion.

use cells::types::key::{self, Kind};
use cells::types::list::{self, End};
use cells::types::map;
use cells::types::{set, sketch, string, zset};

use crate::cluster::Cluster;
use crate::commands::{Type, random_cluster};
use crate::seed_count;

fn kind(cluster: &Cluster) -> Option<Kind> {
    cluster.query(0, |view| key::kinds(view)).map(|kinds| {
        assert_eq!(kinds.hidden, []);
        kinds.shown
    })
}

#[test]
fn a_key_reports_its_type_and_disappears_with_its_last_element() {
    let mut cluster = Cluster::new(1);
    assert_eq!(kind(&cluster), None);
    cluster.run(0, |v, d| string::increment(v, 1, d)).unwrap();
    assert_eq!(kind(&cluster), Some(Kind::String));
    cluster.run(0, |v, d| key::delete(v, d)).unwrap();
    assert_eq!(kind(&cluster), None);
    cluster.run(0, |v, d| set::add(v, b"m", d)).unwrap();
    assert_eq!(kind(&cluster), Some(Kind::Set));
    cluster.run(0, |v, d| set::remove(v, b"m", d)).unwrap();
    cluster.run(0, |v, d| map::increment(v, b"f", 1, d)).unwrap();
    assert_eq!(kind(&cluster), Some(Kind::Map));
    cluster.run(0, |v, d| map::remove(v, b"f", d)).unwrap();
    cluster.run(0, |v, d| zset::increment(v, b"m", 1.0, d)).unwrap();
    assert_eq!(kind(&cluster), Some(Kind::Zset));
    cluster.run(0, |v, d| zset::remove(v, b"m", d)).unwrap();
    cluster.run(0, |v, d| list::push(v, End::Back, &[b"x"], d)).unwrap();
    assert_eq!(kind(&cluster), Some(Kind::List));
    cluster.run(0, |v, d| list::pop(v, End::Back, 1, d)).unwrap();
    cluster.run(0, |v, d| sketch::add(v, &[], d)).unwrap();
    assert_eq!(kind(&cluster), Some(Kind::Sketch));
}

#[test]
fn a_write_of_another_type_after_a_deletion_in_one_draft() {
    let mut cluster = Cluster::new(1);
    for member in 0..9 {
        cluster.run(0, |v, d| set::add(v, &[member], d)).unwrap();
    }
    cluster
        .run(0, |view, draft| {
            key::delete(view, draft)?;
            string::increment(view, 3, draft)
        })
        .unwrap();
    assert_eq!(kind(&cluster), Some(Kind::String));
    assert_eq!(cluster.run(0, |v, d| string::increment(v, 3, d)), Ok(6));
}

#[test]
fn a_deleted_key_is_absent_and_a_second_delete_mints_nothing() {
    for of in Type::ALL {
        for seed in 0..seed_count(60) {
            let (mut cluster, _) = random_cluster(seed, of, 25);
            cluster.settle(&mut fastrand::Rng::with_seed(seed));
            let was_there = cluster.query(1, |view| key::exists(view));
            let deleted = cluster.run(1, |view, draft| key::delete(view, draft)).unwrap();
            assert_eq!(was_there, deleted);
            cluster.settle(&mut fastrand::Rng::with_seed(seed));
            assert_eq!(cluster.query(0, |view| key::kinds(view)), None, "{of:?}, seed {seed}");
            let before = cluster.minted.len();
            assert!(!cluster.run(0, |view, draft| key::delete(view, draft)).unwrap());
            assert_eq!(cluster.minted.len(), before, "{of:?}, seed {seed}");
        }
    }
}

#[test]
fn small_keys_are_deleted_by_removals_and_large_ones_by_a_clear() {
    for (count, cleared) in [(4, false), (5, true)] {
        let mut cluster = Cluster::new(1);
        for member in 0..count {
            cluster.run(0, |v, d| set::add(v, &[member], d)).unwrap();
        }
        cluster
            .run(0, |view, draft| {
                key::delete(view, draft)?;
                assert_eq!(draft.clears_key(), cleared);
                assert_eq!(draft.changes().len(), if cleared { 0 } else { usize::from(count) });
                Ok(())
            })
            .unwrap();
        assert!(cluster.replicas[0].cells.is_empty());
    }
}

#[test]
fn a_key_may_be_deleted_twice_in_one_draft() {
    let mut cluster = Cluster::new(1);
    for member in 0..9 {
        cluster.run(0, |v, d| set::add(v, &[member], d)).unwrap();
    }
    cluster.run(0, |v, d| string::increment(v, 1, d)).unwrap();
    cluster
        .run(0, |view, draft| {
            key::delete(view, draft)?;
            key::delete(view, draft)
        })
        .unwrap();
    assert_eq!(kind(&cluster), None);
}
