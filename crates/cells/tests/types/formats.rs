//! Golden bytes of the formats on disk and on the wire. Their meaning must never change.

use causality::{Actor, Dot, Incarnation, Millis, NodeId};
use cells::types::list::{self, End};
use cells::types::map;
use cells::types::{between, key, register, set, sketch, string, text, zset};

use crate::cluster::Cluster;

/// Checks the only cell: its column, and its payload.
fn check(cluster: &Cluster, column: &[u8], payload: &[u8]) {
    let cells: Vec<_> = cluster.replicas[0].cells.iter().collect();
    let [(held_column, held)] = cells[..] else { panic!("one cell: {cells:?}") };
    assert_eq!(held_column, column);
    assert_eq!(held.live[0].3, payload);
}

/// The first dot of the first replica, as encoded in touches.
const BIRTH: [u8; 16] = [0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1];

/// A version of the counter entry that begins with that dot.
fn entry(tag: u8, amounts: &[u8]) -> Vec<u8> {
    [&[tag], &BIRTH[..8], &[1], amounts].concat()
}

#[test]
fn registers() {
    let mut cluster = Cluster::new(1);
    cluster.run(0, |v, d| string::set(v, b"v", None, d)).unwrap();
    check(&cluster, &[3], &[0, b'v']);
    assert_eq!(register::write_payload(b"v"), [0, b'v']);
    cluster.run(0, |v, d| key::expire(v, Millis(9_000), d)).unwrap();
    let setting = &cluster.replicas[0].cells[&vec![3]].live[1];
    // It has seen one value, written at 1000 ms (0x03e8), with this checksum.
    let time = [0, 0, 0xe8, 3, 0, 0, 0, 0];
    assert_eq!(
        (setting.2, &setting.3),
        (Some(Millis(9_000)), &[&[6, 1][..], &time, &[32, 89, 9, 60]].concat())
    );
}

#[test]
fn fields_with_a_deadline() {
    let mut cluster = Cluster::new(1);
    cluster.run(0, |v, d| map::set_until(v, b"f", b"7", Some(Millis(66_051)), d)).unwrap();
    let stamp = [0, 0, 0, 0, 0, 1, 2, 3];
    check(&cluster, &[7, 1, b'f'], &[&[8][..], &stamp, b"7"].concat());
    cluster.run(0, |v, d| map::increment(v, b"f", 1, d)).unwrap();
    let entry = &cluster.replicas[0].cells[&vec![7, 1, b'f']].live[1].3;
    assert_eq!(entry[..9], [&[12][..], &stamp].concat());
}

#[test]
fn counters_and_their_floors() {
    let mut cluster = Cluster::new(2);
    cluster.run(0, |v, d| string::increment(v, -3, d)).unwrap();
    check(&cluster, &[3], &entry(4, &[0, 0, 0, 3, 64, 3]));
    cluster.send(0, 1);
    cluster.run(0, |v, d| string::increment_decimal(v, b"12.5", d)).unwrap();
    check(&cluster, &[3], &entry(4, &[1, 125, 0, 3, 1, 125]));
    cluster.run(1, |v, d| key::delete(v, d)).unwrap();
    assert_eq!(*cluster.minted[2].op.totals, entry(0, &[0, 0, 0, 3])[1..]);
    cluster.send(1, 0);
    assert_eq!(cluster.replicas[0].cells[&vec![3]].live[1].3, entry(5, &[0, 0, 0, 3]));
}

#[test]
fn fields_and_members() {
    let mut cluster = Cluster::new(1);
    cluster.run(0, |v, d| map::set(v, b"ab", b"v", d)).unwrap();
    check(&cluster, &[7, 2, b'a', b'b'], &[0, b'v']);
    let mut cluster = Cluster::new(1);
    cluster.run(0, |v, d| map::increment(v, b"ab", 1, d)).unwrap();
    check(&cluster, &[7, 2, b'a', b'b'], &entry(4, &[0, 1, 0, 0, 0, 1]));
    let mut cluster = Cluster::new(1);
    cluster.run(0, |v, d| set::add(v, b"m", d)).unwrap();
    check(&cluster, &[6, b'm'], &[]);
    let mut cluster = Cluster::new(1);
    cluster.run(0, |v, d| zset::add(v, b"m", 1.0, d)).unwrap();
    check(&cluster, &[10, b'm'], &[0, 0xbf, 0xf0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(zset::score_key(-1.0), [0x40, 0x0f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff]);
    let mut cluster = Cluster::new(1);
    cluster.run(0, |v, d| zset::increment(v, b"m", 1.0, d)).unwrap();
    check(&cluster, &[10, b'm'], &entry(4, &[0, 1, 0, 0, 0, 1]));
}

#[test]
fn settings_of_collections() {
    let mut cluster = Cluster::new(1);
    cluster.run(0, |v, d| set::add(v, b"m", d)).unwrap();
    cluster.run(0, |v, d| key::expire(v, Millis(66_051), d)).unwrap();
    let setting = |cluster: &Cluster| cluster.replicas[0].cells[&vec![2]].live[0].3.clone();
    assert_eq!(setting(&cluster), [6, 0]);
    // The member was written at 1000 ms, after the deadline.
    cluster.run(0, |v, d| key::expire(v, Millis(258), d)).unwrap();
    assert_eq!(setting(&cluster), [6, 0, 1, 1, 0, 0, 0, 1, 0, 0, 0, 2, 0]);
}

#[test]
fn sketches() {
    let mut cluster = Cluster::new(1);
    cluster.run(0, |v, d| sketch::add(v, &[b"a", b"b"], d)).unwrap();
    check(&cluster, &[15], &[1, 167, 99, 2, 252, 23, 1]);
}

#[test]
fn positions() {
    let mut cluster = Cluster::new(1);
    cluster.run(0, |v, d| list::push(v, End::Back, &[b"x"], d)).unwrap();
    check(&cluster, &[13, 0xc3, 1, 0, 0, 0, 1, 1, 0, 0x80], b"x");
    let [one, other] = [1, 300].map(|node| Actor::new(NodeId(node), Incarnation(258)));
    let check = |left: Option<&[u8]>, right: Option<&[u8]>, dot, expected: &[&[u8]]| {
        let position = between(left, right, dot).unwrap();
        assert_eq!(position, expected.concat());
        position
    };
    let mine: &[u8] = &[0xc3, 1, 0, 0, 1, 2, 5];
    let theirs: &[u8] = &[0xf9, 1, 44, 0, 0, 1, 2];
    let first = check(None, None, Dot::new(one, 5), &[mine, &[0, 0x80]]);
    // The run continues 395 dots later; then an element is inserted just before that one.
    let further = [0xf9, 1, 139];
    let second = check(Some(&first), None, Dot::new(one, 400), &[mine, &further, &[0x80]]);
    let before = [0x40, 0xf9, 1, 145, 0xff, 0x80];
    check(Some(&first), Some(&second), Dot::new(one, 401), &[mine, &further, &before]);
    // Another actor: between the two, at the back, at the front.
    let dot = |counter| Dot::new(other, counter);
    let between_two: [&[u8]; 4] = [mine, &[0, 0xc3], theirs, &[9, 0, 0x80]];
    check(Some(&first), Some(&second), dot(9), &between_two);
    check(Some(&second), None, dot(10), &[&[0xe0, 1, 3], theirs, &[10, 0, 0x80]]);
    check(None, Some(&first), dot(11), &[&[0xa0, 0xfe, 2], theirs, &[11, 0xff, 0x80]]);
}

#[test]
fn texts_and_their_revisions() {
    let mut cluster = Cluster::new(2);
    cluster.run(0, |_, d| text::create("\u{e9}", d)).unwrap();
    check(&cluster, &[21, 0xc3, 1, 0, 0, 0, 1, 1, 0, 0x80], &[0xc3, 0xa9]);
    for (at, insert) in [(1, "abc"), (0, "de")] {
        cluster.send(1 - at, at);
        let splices = [text::Splice { index: 0, delete: 0, insert: insert.to_owned() }];
        cluster.run(at, |v, d| text::edit(v, None, &splices, d)).unwrap();
    }
    let (_, revision) = cluster.query(0, |v| text::get_with_revision(v));
    // Two characters of node 1 from counter 2, three of node 2 from 1, one of node 1 at 1.
    let first = [3, 0, 1, 0, 0, 0, 1, 0, 0, 0, 4];
    let second = [5, 1, 1, 0, 0, 0, 2, 0, 0, 0, 5];
    assert_eq!(revision.encode(), [&[2][..], &first, &second, &[1, 0, 5]].concat());
}
