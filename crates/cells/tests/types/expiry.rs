//! Key expiry: examples. The crate `replica` holds these rules to their specification.

use causality::Millis;
use cells::Family;
use cells::types::key::ReapLimits;
use cells::types::{Draft, key, list, map, set, string};

use crate::cluster::{Cluster, Visibility};

fn settle(cluster: &mut Cluster) {
    cluster.settle(&mut fastrand::Rng::with_seed(3));
}

/// Deletes the key at a replica if it has expired, as the reaper does.
fn reap(cluster: &mut Cluster, at: usize) {
    let replica = &cluster.replicas[at];
    let mut draft = Draft::new(replica.next_dot());
    let limits = ReapLimits { until: replica.now, born_after: None, may_state: true };
    let mut stored = replica.view_with(Visibility::Stored);
    key::reap(&mut stored, &[Family::KeyExpiry as u8], limits, &mut draft).unwrap();
    cluster.mint(at, &draft);
}

fn text(cluster: &Cluster, at: usize) -> Option<String> {
    cluster.query(at, |view| string::get(view)).map(|text| String::from_utf8(text).unwrap())
}

#[test]
fn a_string_expires_with_its_version_and_set_clears_the_ttl() {
    let mut cluster = Cluster::new(1);
    cluster.run(0, |v, d| string::set(v, b"a", Some(Millis(2_000)), d)).unwrap();
    assert_eq!(cluster.query(0, |view| key::expiry(view)), Some(Millis(2_000)));
    cluster.run(0, |v, d| string::append(v, b"b", d)).unwrap();
    assert_eq!(cluster.query(0, |view| key::expiry(view)), Some(Millis(2_000)));
    cluster.run(0, |v, d| string::set(v, b"c", None, d)).unwrap();
    assert_eq!(cluster.query(0, |view| key::expiry(view)), None);
    assert!(cluster.run(0, |v, d| key::expire(v, Millis(3_000), d)).unwrap());
    assert!(cluster.run(0, |v, d| key::persist(v, d)).unwrap());
    assert!(!cluster.run(0, |v, d| key::persist(v, d)).unwrap());
    cluster.run(0, |v, d| key::expire(v, Millis(4_000), d)).unwrap();
    cluster.set_time(4_000);
    assert_eq!(text(&cluster, 0), None);
    assert!(!cluster.run(0, |v, d| key::expire(v, Millis(9_000), d)).unwrap());
}

#[test]
fn persist_wins_over_a_concurrent_expire() {
    let mut cluster = Cluster::new(2);
    cluster.run(0, |v, d| string::set(v, b"a", Some(Millis(2_000)), d)).unwrap();
    settle(&mut cluster);
    cluster.run(0, |v, d| key::persist(v, d)).unwrap();
    cluster.run(1, |v, d| key::expire(v, Millis(5_000), d)).unwrap();
    settle(&mut cluster);
    cluster.set_time(10_000);
    assert_eq!(text(&cluster, 1).as_deref(), Some("a"));
}

/// A per-minute rate limit: the count restarts, even if a replica incremented before it knew the
/// expiry.
#[test]
fn concurrent_increments_expire_with_their_key() {
    let mut cluster = Cluster::new(2);
    assert_eq!(cluster.run(0, |v, d| string::increment(v, 1, d)), Ok(1));
    settle(&mut cluster);
    cluster.run(0, |v, d| key::expire(v, Millis(61_000), d)).unwrap();
    assert_eq!(cluster.run(1, |v, d| string::increment(v, 1, d)), Ok(2));
    settle(&mut cluster);
    assert_eq!(cluster.query(1, |view| key::expiry(view)), Some(Millis(61_000)));
    cluster.set_time(61_000);
    assert_eq!(text(&cluster, 0), None);
    assert!(!cluster.query(0, |view| key::exists(view)));
    assert_eq!(cluster.run(1, |v, d| string::increment(v, 1, d)), Ok(1));
    settle(&mut cluster);
    assert_eq!(text(&cluster, 0).as_deref(), Some("1"));
    assert_eq!(cluster.query(0, |view| key::expiry(view)), None);
}

#[test]
fn increments_expire_with_their_string() {
    let mut cluster = Cluster::new(1);
    cluster.run(0, |v, d| string::set(v, b"5", Some(Millis(2_000)), d)).unwrap();
    cluster.run(0, |v, d| string::increment(v, 1, d)).unwrap();
    cluster.run(0, |v, d| string::increment(v, 1, d)).unwrap();
    assert_eq!(text(&cluster, 0).as_deref(), Some("7"));
    assert_eq!(cluster.query(0, |view| key::expiry(view)), Some(Millis(2_000)));
    cluster.set_time(2_000);
    assert_eq!(text(&cluster, 0), None);
}

#[test]
fn increments_do_not_expire_after_set_clears_the_ttl() {
    let mut cluster = Cluster::new(1);
    cluster.run(0, |v, d| string::increment(v, 1, d)).unwrap();
    cluster.run(0, |v, d| string::set(v, b"3", None, d)).unwrap();
    cluster.run(0, |v, d| key::expire(v, Millis(2_000), d)).unwrap();
    cluster.run(0, |v, d| string::set(v, b"5", None, d)).unwrap();
    cluster.run(0, |v, d| string::increment(v, 1, d)).unwrap();
    cluster.set_time(3_000);
    assert_eq!(text(&cluster, 0).as_deref(), Some("6"));
}

#[test]
fn a_collection_expires_as_a_whole_and_can_be_recreated() {
    let mut cluster = Cluster::new(2);
    for member in 0..10 {
        cluster.run(0, |v, d| set::add(v, &[member], d)).unwrap();
    }
    settle(&mut cluster);
    cluster.run(0, |v, d| key::expire(v, Millis(5_000), d)).unwrap();
    // Added concurrently with the expire, so it expires with the key.
    cluster.run(1, |v, d| set::add(v, b"late", d)).unwrap();
    settle(&mut cluster);
    assert_eq!(cluster.query(1, |view| set::count(view)), 11);
    cluster.set_time(5_000);
    assert_eq!(cluster.query(1, |view| set::count(view)), 0);
    cluster.run(1, |v, d| set::add(v, b"new", d)).unwrap();
    assert_eq!(cluster.query(1, |view| set::members(view)), [b"new"]);
    assert_eq!(cluster.query(1, |view| set::count(view)), 1);
    assert_eq!(cluster.query(1, |view| key::expiry(view)), None);
    // A new expiry does not resurrect expired members.
    cluster.run(1, |v, d| key::expire(v, Millis(9_000), d)).unwrap();
    assert_eq!(cluster.query(1, |view| set::members(view)), [b"new"]);
    cluster.run(1, |v, d| key::persist(v, d)).unwrap();
    cluster.set_time(20_000);
    assert_eq!(cluster.query(1, |view| set::members(view)), [b"new"]);
}

#[test]
fn a_delete_does_not_resurrect_expired_fields() {
    let mut cluster = Cluster::new(1);
    for member in 0..9 {
        cluster.run(0, |v, d| map::increment(v, &[member], 1, d)).unwrap();
        cluster.run(0, |v, d| map::set(v, &[member, b'x'], b"v", d)).unwrap();
    }
    cluster.run(0, |v, d| key::expire(v, Millis(2_000), d)).unwrap();
    cluster.set_time(3_000);
    for member in 0..9 {
        cluster.run(0, |v, d| map::set(v, &[member], b"n", d)).unwrap();
    }
    assert_eq!(cluster.query(0, |view| map::count(view)), 9);
    assert!(cluster.run(0, |v, d| key::delete(v, d)).unwrap());
    assert_eq!(cluster.query(0, |view| map::fields(view)), []);
}

#[test]
fn reaping_removes_all_types_of_an_expired_key_and_no_write_that_it_has_not_seen() {
    let mut cluster = Cluster::new(2);
    for member in 0..10 {
        cluster.run(0, |v, d| set::add(v, &[member], d)).unwrap();
        cluster.run(1, |v, d| list::push(v, list::End::Back, &[&[member]], d)).unwrap();
    }
    cluster.run(0, |v, d| string::increment(v, 4, d)).unwrap();
    settle(&mut cluster);
    cluster.run(0, |v, d| key::expire(v, Millis(5_000), d)).unwrap();
    reap(&mut cluster, 0);
    assert!(cluster.query(0, |view| key::exists(view)), "not expired yet");
    cluster.set_time(6_000);
    reap(&mut cluster, 0);
    cluster.run(1, |v, d| set::add(v, b"new", d)).unwrap();
    settle(&mut cluster);
    let columns: Vec<_> = cluster.replicas[0].cells.keys().cloned().collect();
    assert_eq!(columns, [Family::SetMember.column(b"new")]);
}

/// The wall clocks differ, and the versions' timestamps are ahead of both.
#[test]
fn a_write_from_a_clock_that_is_ahead_still_expires() {
    for ahead_ms in [1, 20, 499, 5_000, 3_600_000] {
        let mut cluster = Cluster::new(2);
        cluster.replicas[1].now = Millis(1_000 + ahead_ms);
        assert_eq!(cluster.run(1, |v, d| string::increment(v, 1, d)), Ok(1));
        settle(&mut cluster);
        assert_eq!(cluster.run(0, |v, d| string::increment(v, 1, d)), Ok(2));
        cluster.run(0, |v, d| key::expire(v, Millis(1_001), d)).unwrap();
        cluster.set_time(1_001);
        assert_eq!(text(&cluster, 0), None, "{ahead_ms} ms ahead");
        assert_eq!(cluster.run(0, |v, d| string::increment(v, 1, d)), Ok(1));
        settle(&mut cluster);
        // The new key has no expiry, and setting one does not resurrect the old value.
        cluster.set_time(1_400);
        assert_eq!(text(&cluster, 1).as_deref(), Some("1"), "{ahead_ms} ms ahead");
        cluster.run(1, |v, d| key::expire(v, Millis(2_000), d)).unwrap();
        assert_eq!(text(&cluster, 1).as_deref(), Some("1"), "{ahead_ms} ms ahead");
        cluster.set_time(20_000_000);
        assert_eq!(text(&cluster, 1), None, "{ahead_ms} ms ahead");
    }
}

/// One replica has expired and recreated the key; the other has not expired it yet.
#[test]
fn a_write_just_before_expiry_keeps_its_deadline_when_the_key_is_deleted() {
    let mut cluster = Cluster::new(2);
    cluster.run(0, |v, d| set::add(v, b"first", d)).unwrap();
    cluster.run(0, |v, d| key::expire(v, Millis(2_000), d)).unwrap();
    settle(&mut cluster);
    cluster.replicas[0].now = Millis(1_999);
    cluster.replicas[1].now = Millis(2_001);
    cluster.run(0, |v, d| set::add(v, b"last", d)).unwrap();
    cluster.run(1, |v, d| key::delete(v, d)).unwrap();
    settle(&mut cluster);
    assert_eq!(cluster.query(0, |view| set::members(view)), [b"last"]);
    assert!(!cluster.query(1, |view| key::exists(view)));
}

/// One replica shortens the expiry; the other goes on counting under the longer one.
#[test]
fn what_is_written_under_a_shortened_expiry_ends_with_the_longer_one() {
    let mut cluster = Cluster::new(2);
    cluster.run(0, |v, d| string::increment(v, 1, d)).unwrap();
    cluster.run(0, |v, d| key::expire(v, Millis(60_000), d)).unwrap();
    settle(&mut cluster);
    cluster.run(0, |v, d| key::expire(v, Millis(2_000), d)).unwrap();
    cluster.set_time(30_000);
    assert_eq!(cluster.run(1, |v, d| string::increment(v, 1, d)), Ok(2));
    reap(&mut cluster, 0);
    settle(&mut cluster);
    assert_eq!(cluster.query(0, |view| key::expiry(view)), Some(Millis(60_000)));
    cluster.set_time(60_000);
    assert_eq!(text(&cluster, 0), None);
}

#[test]
fn a_new_key_does_not_inherit_the_expiry_of_a_deleted_or_shortened_one() {
    for is_deleted in [false, true] {
        let mut cluster = Cluster::new(1);
        cluster.run(0, |v, d| string::increment(v, 1, d)).unwrap();
        cluster.run(0, |v, d| key::expire(v, Millis(60_000), d)).unwrap();
        match is_deleted {
            true => cluster.run(0, |v, d| key::delete(v, d)).unwrap(),
            false => cluster.run(0, |v, d| key::expire(v, Millis(2_000), d)).unwrap(),
        };
        cluster.set_time(3_000);
        assert_eq!(cluster.query(0, |view| key::expiry(view)), None);
        assert_eq!(cluster.run(0, |v, d| string::increment(v, 1, d)), Ok(1));
        cluster.set_time(70_000);
        assert_eq!(text(&cluster, 0).as_deref(), Some("1"));
    }
}

#[test]
fn a_collection_that_replaces_a_counter_has_no_expiry() {
    for field_count in [0, 9] {
        let mut cluster = Cluster::new(1);
        cluster.run(0, |v, d| map::increment(v, b"n", 1, d)).unwrap();
        for field in 0..field_count {
            cluster.run(0, |v, d| map::set(v, &[field], b"v", d)).unwrap();
        }
        cluster.run(0, |v, d| key::expire(v, Millis(60_000), d)).unwrap();
        cluster.run(0, |v, d| key::delete(v, d).and_then(|_| set::add(v, b"m", d))).unwrap();
        cluster.set_time(70_000);
        assert_eq!(cluster.query(0, |view| set::members(view)), [b"m"]);
    }
}

#[test]
fn settings_go_with_the_last_element() {
    let mut cluster = Cluster::new(1);
    cluster.run(0, |v, d| set::add(v, b"m", d)).unwrap();
    cluster.run(0, |v, d| key::expire(v, Millis(60_000), d)).unwrap();
    cluster.run(0, |v, d| key::persist(v, d)).unwrap();
    assert_eq!(cluster.replicas[0].cells.len(), 2);
    cluster.run(0, |v, d| set::remove(v, b"m", d)).unwrap();
    assert_eq!(cluster.replicas[0].cells.len(), 0);
}

#[test]
fn concurrent_renewals_do_not_multiply() {
    let mut cluster = Cluster::new(2);
    cluster.run(0, |v, d| string::set(v, b"session", None, d)).unwrap();
    for round in 0..8 {
        settle(&mut cluster);
        cluster.run(0, |v, d| key::expire(v, Millis(60_000 + 2 * round), d)).unwrap();
        cluster.run(1, |v, d| key::expire(v, Millis(60_001 + 2 * round), d)).unwrap();
    }
    settle(&mut cluster);
    let [cell] = Vec::from_iter(cluster.replicas[0].cells.values())[..] else { panic!("one cell") };
    assert_eq!(cell.live.len(), 3, "the value, and a setting of each side");
}
