//! Concurrent writes: one test per guarantee.

use causality::Millis;
use cells::types::key::{self, Kind};
use cells::types::list::{self, End};
use cells::types::map;
use cells::types::{set, sketch, string, zset};

use crate::cluster::Cluster;

/// Two replicas that both have the writes of `first`.
fn two_with(first: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut cluster = Cluster::new(2);
    first(&mut cluster);
    cluster.send(0, 1);
    cluster
}

fn settled(mut cluster: Cluster) -> Cluster {
    cluster.settle(&mut fastrand::Rng::with_seed(1));
    cluster
}

fn text(cluster: &Cluster) -> Option<String> {
    let shown = cluster.query(0, |view| string::get(view));
    assert_eq!(shown, cluster.query(1, |view| string::get(view)));
    shown.map(|bytes| String::from_utf8(bytes).unwrap())
}

fn strings(values: Vec<Vec<u8>>) -> String {
    let texts = values.into_iter().map(|value| String::from_utf8(value).unwrap());
    texts.collect::<Vec<_>>().join(" ")
}

#[test]
fn the_last_string_write_wins_and_the_loser_remains_a_sibling() {
    let mut cluster = Cluster::new(2);
    cluster.replicas[1].now = Millis(2_000);
    cluster.run(1, |view, draft| string::set(view, b"late", None, draft)).unwrap();
    cluster.run(0, |view, draft| string::set(view, b"early", None, draft)).unwrap();
    let mut cluster = settled(cluster);
    assert_eq!(text(&cluster).as_deref(), Some("late"));
    let siblings = cluster.query(0, |view| string::siblings(view));
    let values: Vec<_> = siblings.iter().map(|sibling| sibling.value.as_slice()).collect();
    assert_eq!(values, [b"late".as_slice(), b"early"]);
    cluster.run(0, |view, draft| string::set(view, b"seen both", None, draft)).unwrap();
    assert_eq!(cluster.query(0, |view| string::siblings(view)).len(), 1);
}

#[test]
fn each_concurrent_increment_counts_once() {
    let mut cluster = Cluster::new(2);
    for at in [0, 1, 0, 1, 1] {
        cluster.run(at, |view, draft| string::increment(view, 1, draft)).unwrap();
    }
    assert_eq!(text(&settled(cluster)).as_deref(), Some("5"));
}

#[test]
fn an_increment_concurrent_with_a_set_is_added_to_the_new_value() {
    let mut cluster = two_with(|cluster| {
        cluster.run(0, |view, draft| string::increment(view, 3, draft)).unwrap();
    });
    cluster.run(0, |view, draft| string::set(view, b"10", None, draft)).unwrap();
    cluster.run(1, |view, draft| string::increment(view, 1, draft)).unwrap();
    assert_eq!(text(&settled(cluster)).as_deref(), Some("11"));
}

#[test]
fn increments_concurrent_with_text_are_hidden_and_reset_by_the_next_write() {
    let mut cluster = Cluster::new(2);
    cluster.run(0, |view, draft| string::set(view, b"text", None, draft)).unwrap();
    cluster.run(1, |view, draft| string::increment(view, 5, draft)).unwrap();
    let mut cluster = settled(cluster);
    assert_eq!(text(&cluster).as_deref(), Some("text"));
    cluster.run(0, |view, draft| string::set(view, b"10", None, draft)).unwrap();
    assert_eq!(text(&settled(cluster)).as_deref(), Some("10"));
}

#[test]
fn append_has_the_semantics_of_a_register() {
    let mut cluster = two_with(|cluster| {
        cluster.run(0, |view, draft| string::increment(view, 7, draft)).unwrap();
    });
    cluster.replicas[1].now = Millis(2_000);
    cluster.run(0, |view, draft| string::append(view, b"a", draft)).unwrap();
    cluster.run(1, |view, draft| string::append(view, b"b", draft)).unwrap();
    assert_eq!(text(&settled(cluster)).as_deref(), Some("7b"));
}

#[test]
fn a_set_add_wins_over_a_concurrent_removal() {
    let mut cluster = two_with(|cluster| {
        cluster.run(0, |view, draft| set::add(view, b"m", draft)).unwrap();
    });
    assert!(cluster.run(0, |view, draft| set::remove(view, b"m", draft)).unwrap());
    assert!(!cluster.run(1, |view, draft| set::add(view, b"m", draft)).unwrap());
    let cluster = settled(cluster);
    assert!(cluster.query(0, |view| set::contains(view, b"m")));
    assert_eq!(cluster.query(0, |view| set::count(view)), 1);
}

#[test]
fn maps_merge_by_field_and_writing_wins_over_a_concurrent_removal() {
    let mut cluster = two_with(|cluster| {
        cluster.run(0, |view, draft| map::set(view, b"f", b"1", draft)).unwrap();
    });
    cluster.run(0, |view, draft| map::remove(view, b"f", draft)).unwrap();
    cluster.run(0, |view, draft| map::set(view, b"g", b"3", draft)).unwrap();
    cluster.run(1, |view, draft| map::set(view, b"f", b"2", draft)).unwrap();
    let cluster = settled(cluster);
    let fields = cluster.query(0, |view| map::fields(view));
    let fields: Vec<_> = fields.into_iter().flat_map(|field| [field.name, field.value]).collect();
    assert_eq!(strings(fields), "f 2 g 3");
}

#[test]
fn map_fields_and_scores_add_up_concurrent_increments() {
    let mut cluster = Cluster::new(2);
    for (at, by) in [(0, 2), (1, 3), (0, -1)] {
        cluster.run(at, |view, draft| map::increment(view, b"f", by, draft)).unwrap();
        let by = by as f64 + 0.5;
        cluster.run(at, |view, draft| zset::increment(view, b"m", by, draft)).unwrap();
    }
    let cluster = settled(cluster);
    assert_eq!(cluster.query(0, |view| map::get(view, b"f")), Some(b"4".to_vec()));
    assert_eq!(cluster.query(0, |view| zset::score(view, b"m")), Some(5.5));
}

#[test]
fn only_the_concurrent_increment_survives_a_field_removal() {
    let mut cluster = two_with(|cluster| {
        cluster.run(0, |view, draft| map::set(view, b"f", b"10", draft)).unwrap();
        cluster.run(0, |view, draft| map::increment(view, b"f", 5, draft)).unwrap();
    });
    assert!(cluster.run(0, |view, draft| map::remove(view, b"f", draft)).unwrap());
    cluster.run(1, |view, draft| map::increment(view, b"f", 2, draft)).unwrap();
    let cluster = settled(cluster);
    assert_eq!(cluster.query(0, |view| map::get(view, b"f")), Some(b"2".to_vec()));
    assert_eq!(cluster.query(0, |view| map::count(view)), 1);
}

#[test]
fn the_last_score_wins_and_an_add_wins_over_a_concurrent_removal() {
    let mut cluster = two_with(|cluster| {
        cluster.run(0, |view, draft| zset::add(view, b"m", 1.0, draft)).unwrap();
    });
    cluster.replicas[1].now = Millis(2_000);
    cluster.run(0, |view, draft| zset::add(view, b"m", 9.0, draft)).unwrap();
    cluster.run(1, |view, draft| zset::add(view, b"m", 2.0, draft)).unwrap();
    let mut cluster = settled(cluster);
    assert_eq!(cluster.query(0, |view| zset::score(view, b"m")), Some(2.0));
    cluster.run(0, |view, draft| zset::remove(view, b"m", draft)).unwrap();
    cluster.run(1, |view, draft| zset::add(view, b"m", 3.0, draft)).unwrap();
    let cluster = settled(cluster);
    assert_eq!(cluster.query(0, |view| zset::score(view, b"m")), Some(3.0));
}

#[test]
fn concurrent_pushes_all_survive_in_one_order() {
    let mut cluster = two_with(|cluster| {
        cluster.run(0, |view, draft| list::push(view, End::Back, &[b"x"], draft)).unwrap();
    });
    cluster.run(0, |v, d| list::push(v, End::Back, &[b"a", b"b"], d)).unwrap();
    cluster.run(1, |v, d| list::push(v, End::Back, &[b"c", b"d"], d)).unwrap();
    cluster.run(1, |v, d| list::push(v, End::Front, &[b"e"], d)).unwrap();
    let cluster = settled(cluster);
    let shown = strings(cluster.query(0, |view| list::range(view, 0, -1)));
    assert_eq!(shown, "e x a b c d");
    assert_eq!(strings(cluster.query(1, |view| list::range(view, 0, -1))), shown);
}

#[test]
fn concurrent_pops_may_return_the_same_element() {
    let mut cluster = two_with(|cluster| {
        cluster.run(0, |v, d| list::push(v, End::Back, &[b"a", b"b"], d)).unwrap();
    });
    for at in [0, 1] {
        let popped = cluster.run(at, |view, draft| list::pop(view, End::Front, 1, draft));
        assert_eq!(popped.unwrap(), [b"a"]);
    }
    let cluster = settled(cluster);
    assert_eq!(strings(cluster.query(0, |view| list::range(view, 0, -1))), "b");
}

#[test]
fn a_write_keeps_its_own_expiry_despite_a_concurrent_expire() {
    let mut cluster = two_with(|cluster| {
        cluster.run(0, |view, draft| string::set(view, b"old", None, draft)).unwrap();
    });
    cluster.run(1, |view, draft| string::set(view, b"new", None, draft)).unwrap();
    // The expire is later, but does not count as a write of the value.
    cluster.replicas[0].now = Millis(1_500);
    cluster.run(0, |view, draft| key::expire(view, Millis(5_000), draft)).unwrap();
    let mut cluster = settled(cluster);
    let shown = cluster.query(0, |view| string::shown(view)).unwrap();
    assert_eq!((shown.value.as_slice(), shown.expiry), (b"new".as_slice(), None));
    cluster.set_time(6_000);
    assert_eq!(text(&cluster).as_deref(), Some("new"));
}

#[test]
fn the_later_of_two_concurrent_expiries_wins() {
    let string: fn(&mut Cluster) = |cluster| {
        cluster.run(0, |view, draft| string::set(view, b"v", None, draft)).unwrap();
    };
    let set: fn(&mut Cluster) = |cluster| {
        cluster.run(0, |view, draft| set::add(view, b"m", draft)).unwrap();
    };
    for first in [string, set] {
        let mut cluster = two_with(first);
        cluster.run(0, |view, draft| key::expire(view, Millis(9_000), draft)).unwrap();
        cluster.run(1, |view, draft| key::expire(view, Millis(5_000), draft)).unwrap();
        let mut cluster = settled(cluster);
        assert_eq!(cluster.query(0, |view| key::expiry(view)), Some(Millis(9_000)));
        cluster.set_time(7_000);
        assert!(cluster.query(0, |view| key::exists(view)));
        cluster.set_time(9_000);
        assert!(!cluster.query(0, |view| key::exists(view)));
    }
}

#[test]
fn del_removes_what_it_observed_and_concurrent_adds_survive() {
    for member_count in [1, 20] {
        let mut cluster = two_with(|cluster| {
            for member in 0..member_count {
                cluster.run(0, |view, draft| set::add(view, &[member], draft)).unwrap();
            }
        });
        assert!(cluster.run(0, |view, draft| key::delete(view, draft)).unwrap());
        cluster.run(1, |view, draft| set::add(view, b"new", draft)).unwrap();
        let cluster = settled(cluster);
        assert_eq!(strings(cluster.query(0, |view| set::members(view))), "new");
    }
}

#[test]
fn the_newest_type_hides_a_concurrent_one_and_del_removes_both() {
    let mut cluster = Cluster::new(2);
    cluster.replicas[1].now = Millis(2_000);
    cluster.run(0, |view, draft| string::set(view, b"v", None, draft)).unwrap();
    cluster.run(1, |view, draft| set::add(view, b"m", draft)).unwrap();
    let mut cluster = settled(cluster);
    let kinds = cluster.query(0, |view| key::kinds(view)).unwrap();
    assert_eq!((kinds.shown, kinds.hidden), (Kind::Set, vec![Kind::String]));
    assert!(cluster.run(0, |view, draft| key::delete(view, draft)).unwrap());
    let cluster = settled(cluster);
    assert_eq!(cluster.query(1, |view| key::kinds(view)), None);
    assert!(cluster.replicas[1].cells.is_empty());
}

/// A set that hides an older string, which has this expiry.
fn set_over_string(expiry: Option<Millis>) -> Cluster {
    let mut cluster = Cluster::new(2);
    cluster.replicas[1].now = Millis(2_000);
    cluster.run(0, |view, draft| string::set(view, b"v", expiry, draft)).unwrap();
    cluster.run(1, |view, draft| set::add(view, b"m", draft)).unwrap();
    settled(cluster)
}

#[test]
fn an_expiry_does_not_bring_a_hidden_string_forward() {
    let mut cluster = set_over_string(None);
    cluster.replicas[1].now = Millis(3_000);
    assert!(cluster.run(1, |view, draft| key::expire(view, Millis(90_000), draft)).unwrap());
    let cluster = settled(cluster);
    assert_eq!(cluster.query(0, |view| key::kinds(view)).unwrap().shown, Kind::Set);
    assert_eq!(cluster.query(0, |view| key::expiry(view)), Some(Millis(90_000)));
}

#[test]
fn the_expiry_of_a_hidden_string_is_not_that_of_its_key() {
    let cluster = set_over_string(Some(Millis(90_000)));
    assert_eq!(cluster.query(0, |view| key::expiry(view)), None);
}

#[test]
fn concurrent_sketch_additions_are_merged() {
    let mut cluster = Cluster::new(2);
    cluster.run(0, |view, draft| sketch::add(view, &[b"a", b"b"], draft)).unwrap();
    cluster.run(1, |view, draft| sketch::add(view, &[b"b", b"c"], draft)).unwrap();
    let cluster = settled(cluster);
    assert_eq!(cluster.query(0, |view| sketch::get(view)).unwrap().count(), 3);
}
