//! Strings and map fields without races: numbers, bytes, contexts.

use causality::Dot;
use cells::types::map;
use cells::types::register::SIBLING_COUNT_MAX;
use cells::types::{TypeError, string};

use crate::cluster::Cluster;

fn set(cluster: &mut Cluster, value: &str) {
    cluster.run(0, |view, draft| string::set(view, value.as_bytes(), None, draft)).unwrap();
}

fn get(cluster: &Cluster) -> String {
    String::from_utf8(cluster.query(0, |view| string::get(view)).unwrap()).unwrap()
}

fn check_decimal(before: &str, by: &str, expected: Result<&str, TypeError>) {
    let mut cluster = Cluster::new(1);
    set(&mut cluster, before);
    let sum = cluster.run(0, |v, d| string::increment_decimal(v, by.as_bytes(), d));
    let sum = sum.map(|text| String::from_utf8(text).unwrap());
    assert_eq!(sum.as_deref(), expected.as_ref().copied(), "{before} + {by}");
    let after = expected.unwrap_or(before);
    assert_eq!(get(&cluster), after, "{before} + {by}");
}

#[test]
fn decimals_are_added_exactly() {
    check_decimal("10.50", "0.1", Ok("10.6"));
    check_decimal("10.6", "-5", Ok("5.6"));
    check_decimal("5.0e3", "2.0e2", Ok("5200"));
    check_decimal("3.0", "0.25", Ok("3.25"));
    check_decimal("9223372036854775807", "-1", Ok("9223372036854775806"));
    // Outside the counter range, the sum is written as a float.
    check_decimal("1e300", "1", Ok(&format!("{}", 1e300)));
    check_decimal("9223372036854775807", "1", Ok("9223372036854775808"));
    check_decimal("1.7e308", "1.7e308", Err(TypeError::NotFinite));
    check_decimal("1", "inf", Err(TypeError::NotFinite));
    check_decimal("1", "nan", Err(TypeError::NotANumber));
    check_decimal("text", "1", Err(TypeError::NotANumber));
    check_decimal("1", "one", Err(TypeError::NotANumber));
}

/// The sum of the increments exceeds the counter range; the total with the base does not.
#[test]
fn the_value_is_exact_when_increments_alone_overflow() {
    let mut cluster = Cluster::new(1);
    set(&mut cluster, "-7");
    for (by, sum) in [(i64::MAX, i64::MAX - 7), (5, i64::MAX - 2), (-1, i64::MAX - 3)] {
        assert_eq!(cluster.run(0, |view, draft| string::increment(view, by, draft)), Ok(sum));
        assert_eq!(get(&cluster), sum.to_string());
    }
}

#[test]
fn ten_tenths_add_up_to_one() {
    let mut cluster = Cluster::new(1);
    for _ in 0..10 {
        cluster.run(0, |v, d| map::increment_decimal(v, b"f", b"0.1", d)).unwrap();
    }
    assert_eq!(cluster.query(0, |view| map::get(view, b"f")), Some(b"1".to_vec()));
    assert_eq!(cluster.run(0, |v, d| map::increment(v, b"f", 1, d)), Ok(2));
}

#[test]
fn overflow_and_non_integers_fail_without_changing_the_value() {
    let mut cluster = Cluster::new(1);
    set(&mut cluster, "9223372036854775807");
    let sum = cluster.run(0, |view, draft| string::increment(view, 1, draft));
    assert_eq!(sum, Err(TypeError::Overflow));
    let texts = [TypeError::Overflow, TypeError::NotAnInteger].map(|error| error.to_string());
    assert_eq!(texts[0], "increment or decrement would overflow");
    assert_eq!(texts[1], "value is not an integer or out of range");
    for text in ["", " 1", "01", "-0", "+1", "1.5", "9223372036854775808", "x"] {
        set(&mut cluster, text);
        let sum = cluster.run(0, |view, draft| string::increment(view, 1, draft));
        assert_eq!(sum, Err(TypeError::NotAnInteger), "{text:?}");
        assert_eq!(get(&cluster), text);
    }
}

#[test]
fn concurrent_increments_saturate() {
    let mut cluster = Cluster::new(2);
    for at in [0, 1] {
        let sum = cluster.run(at, |view, draft| string::increment(view, i64::MAX, draft));
        assert_eq!(sum, Ok(i64::MAX));
    }
    cluster.settle(&mut fastrand::Rng::with_seed(0));
    assert_eq!(get(&cluster), i64::MAX.to_string());
    let sum = cluster.run(0, |view, draft| string::increment(view, 1, draft));
    assert_eq!(sum, Err(TypeError::Overflow));
}

#[test]
fn a_counter_outlasts_the_capacity_of_one_entry() {
    let mut cluster = Cluster::new(1);
    for _ in 0..3_000 {
        let up = cluster.run(0, |view, draft| string::increment(view, i64::MAX, draft));
        assert_eq!(up, Ok(i64::MAX));
        let down = cluster.run(0, |view, draft| string::increment(view, -i64::MAX, draft));
        assert_eq!(down, Ok(0));
    }
    assert_eq!(get(&cluster), "0");
}

#[test]
fn an_increment_by_zero_creates_the_key() {
    let mut cluster = Cluster::new(1);
    assert_eq!(cluster.run(0, |view, draft| string::increment(view, 0, draft)), Ok(0));
    assert_eq!(get(&cluster), "0");
    let before = cluster.minted.len();
    assert_eq!(cluster.run(0, |view, draft| string::increment(view, 0, draft)), Ok(0));
    assert_eq!(cluster.minted.len(), before, "the key already exists");
}

#[test]
fn bytes_are_appended_and_overwritten() {
    let mut cluster = Cluster::new(1);
    assert_eq!(cluster.run(0, |v, d| string::append(v, b"ab", d)), Ok(2));
    assert_eq!(cluster.run(0, |v, d| string::set_range(v, 4, b"e", d)), Ok(5));
    assert_eq!(get(&cluster), "ab\0\0e");
    assert_eq!(cluster.run(0, |v, d| string::set_range(v, 1, b"B", d)), Ok(5));
    assert_eq!(get(&cluster), "aB\0\0e");
    let refused = cluster.run(0, |v, d| string::set_range(v, usize::MAX, b"x", d));
    assert_eq!(refused, Err(TypeError::TooLong));
}

#[test]
fn an_increment_is_one_small_operation_that_reuses_its_entry() {
    let mut cluster = Cluster::new(1);
    for count in 1..=100 {
        let before = cluster.minted.len();
        assert_eq!(cluster.run(0, |v, d| string::increment(v, 1, d)), Ok(count));
        assert_eq!(cluster.minted.len(), before + 1);
    }
    assert_eq!(cluster.replicas[0].cells.len(), 1);
    let held = cluster.replicas[0].cells.values().next().unwrap();
    assert_eq!(held.live.len(), 1);
    assert!(held.live[0].3.len() <= 16);
}

#[test]
fn a_context_supersedes_only_its_own_dots() {
    let mut cluster = Cluster::new(3);
    for (at, value) in [(0, b"a"), (1, b"b"), (2, b"c")] {
        cluster.run(at, |view, draft| string::set(view, value, None, draft)).unwrap();
    }
    cluster.send(1, 0);
    let read: Vec<Dot> =
        cluster.query(0, |view| string::siblings(view)).iter().map(|one| one.dot).collect();
    assert_eq!(read.len(), 2);
    let seen = string::Seen { dots: read, ..string::Seen::default() };
    // The client moves to a replica that does not have the first value yet.
    cluster.send(2, 1);
    cluster.run(1, |v, d| string::resolve(v, b"a+b", None, &seen, d)).unwrap();
    cluster.settle(&mut fastrand::Rng::with_seed(0));
    let mut values: Vec<_> =
        cluster.query(0, |view| string::siblings(view)).into_iter().map(|s| s.value).collect();
    values.sort();
    assert_eq!(values, [b"a+b".to_vec(), b"c".to_vec()]);
}

fn read_context(cluster: &Cluster) -> string::Seen {
    cluster.query(0, |view| string::seen(view))
}

#[test]
fn reusing_a_context_resets_its_increments_only_once() {
    for (replicas, is_delivered) in [([0, 0], true), ([0, 1], true), ([1, 1], false)] {
        let mut cluster = Cluster::new(2);
        cluster.run(0, |v, d| string::increment(v, 5, d)).unwrap();
        let seen = read_context(&cluster);
        cluster.run(0, |v, d| string::increment(v, 2, d)).unwrap();
        if is_delivered {
            cluster.send(0, 1);
        }
        for at in replicas {
            cluster.run(at, |v, d| string::remove_observed(v, &seen, d)).unwrap();
        }
        cluster.settle(&mut fastrand::Rng::with_seed(0));
        assert_eq!(get(&cluster), "2", "{replicas:?}");
    }
}

#[test]
fn increments_after_the_read_survive_a_resolution() {
    let mut cluster = Cluster::new(2);
    cluster.run(0, |v, d| string::set(v, b"10", None, d)).unwrap();
    cluster.run(0, |v, d| string::increment(v, 2, d)).unwrap();
    let seen = read_context(&cluster);
    cluster.run(0, |v, d| string::increment(v, 5, d)).unwrap();
    cluster.send(0, 1);
    for expected in ["25", "20"] {
        let seen = if expected == "25" { seen.clone() } else { read_context(&cluster) };
        cluster.run(0, |v, d| string::resolve(v, b"20", None, &seen, d)).unwrap();
        assert_eq!(get(&cluster), expected);
    }
    cluster.settle(&mut fastrand::Rng::with_seed(0));
    assert_eq!(cluster.query(1, |v| string::get(v)), Some(b"20".to_vec()));
}

#[test]
fn too_many_siblings_cause_an_error() {
    let mut cluster = Cluster::new(1);
    for _ in 0..SIBLING_COUNT_MAX {
        cluster.run(0, |v, d| string::resolve(v, b"v", None, &string::Seen::default(), d)).unwrap();
    }
    let refused =
        cluster.run(0, |v, d| string::resolve(v, b"v", None, &string::Seen::default(), d));
    let (count, limit) = (SIBLING_COUNT_MAX + 1, SIBLING_COUNT_MAX);
    assert_eq!(refused, Err(TypeError::Siblings { count, limit }));
    assert_eq!(cluster.query(0, |view| string::siblings(view)).len(), SIBLING_COUNT_MAX);
}
