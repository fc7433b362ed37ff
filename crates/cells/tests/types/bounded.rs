//! Bounded counters. Replicas 0 and 1 are successive primaries of datacenter `a`; 2 is that of `b`.

use causality::Millis;
use cells::Family;
use cells::types::bounded::{Bounded, GenerationId, Gift, receive, sweep};
use cells::types::key::{self, Kind};
use cells::types::{Draft, TypeError, string};

use crate::cluster::{Cluster, Visibility};

const NAMES: [&str; 3] = ["a", "a", "b"];

fn read(cluster: &Cluster, at: usize) -> Bounded {
    Bounded::read(&mut cluster.replicas[at].view()).unwrap()
}

fn value(cluster: &Cluster, at: usize) -> u64 {
    read(cluster, at).value(|_| true)
}

fn try_add(
    cluster: &mut Cluster,
    at: usize,
    amount: u64,
    expiry: Option<Millis>,
) -> Result<(), TypeError> {
    cluster.run(at, |v, d| {
        let new = GenerationId { birth: d.next_dot(), expiry };
        Bounded::read(v)?.add(v, (NAMES[at], amount), new, d)
    })
}

fn add(cluster: &mut Cluster, at: usize, amount: u64) {
    try_add(cluster, at, amount, None).unwrap();
}

fn take(cluster: &mut Cluster, at: usize, amount: u64) -> bool {
    cluster.run(at, |v, d| Bounded::read(v)?.take(v, (NAMES[at], amount), d)).unwrap()
}

fn give_to_b(cluster: &mut Cluster, at: usize, amount: u64) -> Gift {
    let id = read(cluster, at).generations[0].id;
    let gift = cluster.run(at, |v, d| Bounded::read(v)?.give(v, id, ("a", "b"), amount, d));
    gift.unwrap().unwrap()
}

fn receive_from_a(cluster: &mut Cluster, total: u64) {
    let id = read(cluster, 0).generations[0].id;
    cluster.run(2, |v, d| receive(v, id, ("a", "b"), total, d)).unwrap();
}

fn settle(cluster: &mut Cluster) {
    cluster.settle(&mut fastrand::Rng::with_seed(1));
}

fn account_count(cluster: &Cluster, at: usize) -> usize {
    let columns = cluster.replicas[at].cells.keys();
    columns.filter(|column| column[0] == Family::Account as u8).count()
}

/// Ten units, all in `a`, known everywhere.
fn stocked() -> Cluster {
    let mut cluster = Cluster::new(3);
    add(&mut cluster, 0, 10);
    settle(&mut cluster);
    cluster
}

#[test]
fn a_datacenter_takes_only_its_own_rights() {
    let mut cluster = stocked();
    assert!(!take(&mut cluster, 2, 1) && !take(&mut cluster, 0, 11));
    assert!(take(&mut cluster, 0, 10) && !take(&mut cluster, 0, 1));
    assert_eq!(value(&cluster, 0), 0);
    assert!(cluster.query(0, |v| key::exists(v)), "an empty counter exists");
}

#[test]
fn a_gift_counts_once_it_is_received_and_only_once() {
    let mut cluster = stocked();
    let total = give_to_b(&mut cluster, 0, 4).total();
    settle(&mut cluster);
    assert_eq!(read(&cluster, 2).generations[0].open_gift("a", "b"), 4);
    assert!(!take(&mut cluster, 2, 1), "the giver's account is no proof of a gift");
    assert_eq!(value(&cluster, 2), 10);
    for repeated in [total, total, 1] {
        receive_from_a(&mut cluster, repeated);
    }
    assert_eq!((read(&cluster, 2).rights("b"), value(&cluster, 2)), (4, 10));
    assert_eq!(give_to_b(&mut cluster, 0, 100).total(), 10, "it gives no more than it has");
}

#[test]
fn a_gift_of_nothing_writes_nothing() {
    let mut cluster = stocked();
    let before = cluster.minted.len();
    assert_eq!(give_to_b(&mut cluster, 0, 0).total(), 0);
    assert_eq!(cluster.minted.len(), before);
}

#[test]
fn siblings_merge_by_the_maximum_of_each_total() {
    let mut cluster = stocked();
    assert!(take(&mut cluster, 0, 7) && take(&mut cluster, 1, 3));
    add(&mut cluster, 1, 5);
    settle(&mut cluster);
    assert_eq!(read(&cluster, 1).rights("a"), 15 - 7);
}

#[test]
fn a_lost_gift_that_meets_a_take_is_a_debt_and_is_not_passed_on() {
    let mut cluster = stocked();
    give_to_b(&mut cluster, 0, 8);
    assert!(take(&mut cluster, 1, 7));
    settle(&mut cluster);
    assert_eq!(value(&cluster, 2), 3);
    assert!(!take(&mut cluster, 1, 1));
    assert_eq!(give_to_b(&mut cluster, 1, 1), Gift { given: 8, debt: 5 });
    receive_from_a(&mut cluster, 3);
    add(&mut cluster, 1, 6);
    settle(&mut cluster);
    assert_eq!((read(&cluster, 1).rights("a"), value(&cluster, 1)), (1, 9));
}

#[test]
fn the_value_is_not_negative_when_takes_overtake_the_addition() {
    let mut cluster = stocked();
    add(&mut cluster, 0, 90);
    let total = give_to_b(&mut cluster, 0, 50).total();
    receive_from_a(&mut cluster, total);
    assert!(take(&mut cluster, 2, 50));
    assert_eq!(value(&cluster, 2), 0);
    settle(&mut cluster);
    assert_eq!(value(&cluster, 2), 50);
}

#[test]
fn concurrent_creations_both_count_and_a_take_spans_them() {
    let mut cluster = Cluster::new(3);
    add(&mut cluster, 0, 3);
    try_add(&mut cluster, 1, 4, Some(Millis(5_000))).unwrap();
    settle(&mut cluster);
    assert_eq!((value(&cluster, 2), cluster.query(2, |v| key::expiry(v))), (7, None));
    assert!(take(&mut cluster, 0, 5));
    add(&mut cluster, 0, 10);
    cluster.set_time(5_000);
    assert_eq!(value(&cluster, 0), 12, "what expires is taken first, and gets no additions");
}

#[test]
fn an_expiry_is_fixed_at_creation() {
    let mut cluster = Cluster::new(3);
    try_add(&mut cluster, 0, 4, Some(Millis(5_000))).unwrap();
    try_add(&mut cluster, 0, 1, Some(Millis(9_000))).unwrap();
    assert_eq!(cluster.query(0, |v| key::expiry(v)), Some(Millis(5_000)));
    cluster.set_time(5_000);
    assert!(!cluster.query(0, |v| key::exists(v)));
    add(&mut cluster, 0, 2);
    assert_eq!(value(&cluster, 0), 2);
}

#[test]
fn deletion_wins_and_a_new_counter_starts_afresh() {
    let mut cluster = stocked();
    assert!(cluster.run(2, |v, d| key::delete(v, d)).unwrap());
    add(&mut cluster, 0, 5);
    settle(&mut cluster);
    assert!(!cluster.query(0, |v| key::exists(v)));
    add(&mut cluster, 0, 1);
    assert_eq!(value(&cluster, 0), 1);
}

#[test]
fn takes_do_not_change_which_of_two_concurrent_types_is_shown() {
    let mut cluster = Cluster::new(3);
    add(&mut cluster, 0, 10);
    cluster.set_time(2_000);
    cluster.run(2, |v, d| string::set(v, b"text", None, d)).unwrap();
    cluster.set_time(3_000);
    assert!(take(&mut cluster, 0, 1));
    settle(&mut cluster);
    let kinds = cluster.query(0, |v| key::kinds(v)).unwrap();
    assert_eq!((kinds.shown, kinds.hidden), (Kind::String, vec![Kind::Bounded]));
}

#[test]
fn a_clear_leaves_accounts() {
    let mut cluster = stocked();
    assert!(take(&mut cluster, 0, 10));
    cluster.send(0, 2);
    let mut clear = Draft::new(cluster.replicas[2].next_dot());
    clear.clear_key();
    cluster.mint(2, &clear);
    settle(&mut cluster);
    assert!(!cluster.query(0, |v| key::exists(v)));
    assert_eq!(account_count(&cluster, 0), 1);
}

#[test]
fn only_the_settled_accounts_of_dead_generations_are_swept() {
    let mut cluster = stocked();
    let dead = read(&cluster, 0).generations[0].id.birth;
    cluster.run(0, |v, d| key::delete(v, d)).unwrap();
    add(&mut cluster, 0, 3);
    for (is_settled, kept, left) in [(false, vec![dead], 2), (true, Vec::new(), 1)] {
        let mut draft = Draft::new(cluster.replicas[0].next_dot());
        let mut stored = cluster.replicas[0].view_with(Visibility::Stored);
        assert_eq!(sweep(&mut stored, |_, _| is_settled, &mut draft), Ok(kept));
        cluster.mint(0, &draft);
        assert_eq!((account_count(&cluster, 0), value(&cluster, 0)), (left, 3));
    }
}

#[test]
fn a_stranded_datacenter_and_gifts_to_it_leave_the_value() {
    let mut cluster = stocked();
    let total = give_to_b(&mut cluster, 0, 4).total();
    receive_from_a(&mut cluster, total);
    give_to_b(&mut cluster, 0, 1);
    settle(&mut cluster);
    assert_eq!(read(&cluster, 0).value(|name| name == "a"), 5);
}

#[test]
fn the_value_cannot_leave_the_range_of_a_reply() {
    let mut cluster = stocked();
    let room = i64::MAX.unsigned_abs() - 10;
    assert_eq!(try_add(&mut cluster, 2, room + 1, None), Err(TypeError::Overflow));
    add(&mut cluster, 2, room);
    add(&mut cluster, 0, room);
    settle(&mut cluster);
    assert_eq!(value(&cluster, 0), i64::MAX.unsigned_abs());
}

#[test]
fn cells_keep_their_format() {
    let mut cluster = stocked();
    take(&mut cluster, 0, 3);
    give_to_b(&mut cluster, 0, 4);
    receive_from_a(&mut cluster, 4);
    settle(&mut cluster);
    let birth = [0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1];
    let cells = cluster.replicas[0].cells.iter();
    let cells: Vec<_> = cells.map(|(column, held)| (column.clone(), &held.live[0].3[..])).collect();
    let expected: [(Vec<u8>, &[u8]); 3] = [
        ([&[19][..], &birth].concat(), &[]),
        ([&[20][..], &birth, b"a"].concat(), &[10, 3, 1, 1, b'b', 4, 0]),
        ([&[20][..], &birth, b"b"].concat(), &[0, 0, 0, 1, 1, b'a', 4]),
    ];
    assert_eq!(cells, expected);
}
