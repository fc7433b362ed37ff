//! Runs one hot path of the core many times, for `perf/run instructions` to count and to time:
//! `hot_paths SCENARIO COUNT`.
//!
//! Invariants: a scenario does the same warm-up whatever COUNT is, and its memory does not grow
//! with COUNT, so the difference between two counts is the cost of the operations alone. Every
//! scenario is seeded and checks its own outcome, or it would measure refusals.
//!
//! The script isolates the replica's own cost by subtraction: `store-fresh` makes exactly the store
//! calls that `apply-fresh` makes.
#![expect(clippy::print_stdout, reason = "a measurement prints its result")]
#![expect(clippy::disallowed_methods, reason = "a measurement reads the clock")]

mod plain_store;

use std::hint::black_box;
use std::time::Instant;

use causality::{
    Actor, Clock, Context, ContextKey, ContextScope, Counters, Dot, Dots, HybridTime, Incarnation,
    Millis, NodeId, Run,
};
use cells::{Body, CellAddress, Change, Family, Insert, KeyAddress, Keyspace, Op};
use merkle::{Digest, Tree};
use plain_store::PlainStore;
use replica::{Applied, Replica, Settings};
use storage::{EntryId, Row, Store};
use wire::{
    Decoder, Encoder, FrameLimit, Message, ProtocolVersion, RequestId, Scan, ShardId, scan,
};

const NOW: Millis = Millis(1_760_000_000_000);
const SHARD: u16 = 3;
const KEYSPACE: Keyspace = Keyspace(1);
const PAYLOAD: [u8; 100] = [7; 100];
/// The maximum number of keys in the store, chosen so that they fit in the L2 cache.
const KEY_COUNT: u64 = 1024;
const WARM_UP_COUNT: u64 = 2 * KEY_COUNT;
/// The number of sibling versions in the `apply-siblings` cell.
const SIBLING_COUNT: u64 = 8;
const SIBLING_PAYLOAD: [u8; 16] = [7; 16];
const ACTOR_COUNT: u32 = 9;
const CHANGE_COUNT: usize = 1 << 14;
/// The number of elements that the Merkle tree is sized for.
const ELEMENT_COUNT: u64 = 1_000_000;
/// Dummy data with the real sizes of a register's row and of the log records of a first write and
/// an overwrite.
const ROW: [u8; 123] = [7; 123];
const FRESH_RECORD: [u8; 130] = [7; 130];
const OVERWRITE_RECORD: [u8; 142] = [7; 142];

/// One hot path. `make` does the setup and returns the closure that is measured.
struct Scenario {
    name: &'static str,
    make: fn() -> Box<dyn FnMut(u64)>,
}

const SCENARIOS: &[Scenario] = &[
    Scenario { name: "store-fresh", make: store_fresh },
    Scenario { name: "apply-fresh", make: apply_fresh },
    Scenario { name: "store-overwrite", make: store_overwrite },
    Scenario { name: "apply-overwrite", make: apply_overwrite },
    Scenario { name: "apply-duplicate", make: apply_duplicate },
    Scenario { name: "apply-siblings", make: apply_siblings },
    Scenario { name: "mint-fresh", make: mint_fresh },
    Scenario { name: "clock-copy", make: || clocks(0, |mine, _| drop(black_box(mine.clone()))) },
    Scenario { name: "clock-union", make: || clocks(0, union) },
    Scenario { name: "clock-difference", make: || clocks(0, difference) },
    Scenario {
        name: "clock-copy-runs",
        make: || clocks(10, |mine, _| drop(black_box(mine.clone()))),
    },
    Scenario { name: "clock-union-runs", make: || clocks(10, union) },
    Scenario { name: "clock-difference-runs", make: || clocks(10, difference) },
    Scenario { name: "merkle-add", make: merkle_add },
    Scenario { name: "wire-encode", make: wire_encode },
    Scenario { name: "wire-decode", make: wire_decode },
    Scenario { name: "context-seal", make: context_seal },
    Scenario { name: "context-open", make: context_open },
];

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if let [list] = &arguments[..]
        && list == "--list"
    {
        SCENARIOS.iter().for_each(|scenario| println!("{}", scenario.name));
        return;
    }
    let found = |name: &String| SCENARIOS.iter().find(|scenario| scenario.name == name);
    let (scenario, count) = match &arguments[..] {
        [name, count] => (found(name), count.parse::<u64>().ok()),
        _ => (None, None),
    };
    let (Some(scenario), Some(count)) = (scenario, count) else {
        println!("usage: hot_paths --list | SCENARIO COUNT");
        std::process::exit(2);
    };
    let mut step = (scenario.make)();
    (0..WARM_UP_COUNT).for_each(&mut step);
    let start = Instant::now();
    (WARM_UP_COUNT..WARM_UP_COUNT + count).for_each(&mut step);
    println!("{:.1}", start.elapsed().as_secs_f64() * 1e9 / count.max(1) as f64);
}

fn actor(number: u32) -> Actor {
    Actor::new(NodeId(number), Incarnation(180_000_000 + number))
}

/// A dot of the peer; its counter takes four bytes, as after some million operations.
fn dot(step: u64) -> Dot {
    Dot::new(actor(2), (1 << 24) + step)
}

fn time(step: u64) -> HybridTime {
    HybridTime::at(Millis(NOW.0 + step / 64))
}

/// A key of 16 bytes.
fn key(number: u64) -> [u8; 16] {
    let mut key = *b"user:\0\0\0\0\0\0\0\0:ok";
    key[5..13].copy_from_slice(&number.to_be_bytes());
    key
}

/// A 28-byte row group shaped like a replica's, with a cheap multiplication in place of the hash.
fn group(number: u64) -> [u8; 28] {
    let mut group = [1; 28];
    group[4..12].copy_from_slice(&number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes());
    group[12..].copy_from_slice(&key(number));
    group
}

fn insert(payload: &[u8]) -> Body<'_> {
    Body::Insert(Insert { payload, expiry: None })
}

fn open() -> (Replica, PlainStore) {
    let mut store = PlainStore::new(2 * KEY_COUNT);
    let replica = Replica::open(SHARD, actor(1), Settings::default(), &mut store);
    (replica.expect("an empty store opens"), store)
}

/// Applies the register write of a step to a key.
fn write(replica: &mut Replica, store: &mut PlainStore, step: u64, at: u64, removed: &[Dot]) {
    let (key, column) = (key(at), [Family::Register as u8]);
    let cell = CellAddress::new(KEYSPACE, &key, &column);
    let op =
        Op { dot: dot(step), time: time(step), cell, removed, totals: &[], body: insert(&PAYLOAD) };
    let applied = replica.apply(store, NOW, black_box(&op)).expect("the operation is sound");
    assert_eq!(applied, Applied::Now);
    if step < WARM_UP_COUNT {
        let record = if removed.is_empty() { &FRESH_RECORD[..] } else { &OVERWRITE_RECORD };
        assert_eq!(store.record_size(dot(step).counter), record.len());
        assert!(store.has_row_of(ROW.len()), "no row of that size");
    }
}

/// Makes the store calls of one write, with a row and a log record of the real sizes.
fn touch(store: &mut PlainStore, step: u64, at: u64, row: &[u8], record: &[u8]) {
    let group = group(at);
    let at = Row { shard: SHARD, group: &group, column: &[Family::Register as u8] };
    let id = EntryId { actor: actor(2).bits(), counter: dot(step).counter };
    store.append(SHARD, id, black_box(record)).expect("it never fails");
    black_box(store.get(at).expect("it never fails"));
    store.put(at, black_box(row)).expect("it never fails");
}

fn store_fresh() -> Box<dyn FnMut(u64)> {
    let mut store = PlainStore::new(2 * KEY_COUNT);
    Box::new(move |step| {
        if step.is_multiple_of(KEY_COUNT) {
            store.clear();
        }
        touch(&mut store, step, step, &ROW, &FRESH_RECORD);
    })
}

fn apply_fresh() -> Box<dyn FnMut(u64)> {
    let (mut replica, mut store) = open();
    Box::new(move |step| {
        if step.is_multiple_of(KEY_COUNT) {
            store.clear();
        }
        write(&mut replica, &mut store, step, step, &[]);
    })
}

fn store_overwrite() -> Box<dyn FnMut(u64)> {
    let mut store = PlainStore::new(2 * KEY_COUNT);
    Box::new(move |step| touch(&mut store, step, step % KEY_COUNT, &ROW, &OVERWRITE_RECORD))
}

fn apply_overwrite() -> Box<dyn FnMut(u64)> {
    let (mut replica, mut store) = open();
    Box::new(move |step| {
        let older = step.checked_sub(KEY_COUNT).map(dot);
        write(&mut replica, &mut store, step, step % KEY_COUNT, older.as_slice());
    })
}

/// Reapplies known operations, as after a lost acknowledgement. Each is compared with the log.
fn apply_duplicate() -> Box<dyn FnMut(u64)> {
    let (mut replica, mut store) = open();
    (0..KEY_COUNT).for_each(|step| write(&mut replica, &mut store, step, step, &[]));
    Box::new(move |step| {
        let at = step % KEY_COUNT;
        let (key, column) = (key(at), [Family::Register as u8]);
        let cell = CellAddress::new(KEYSPACE, &key, &column);
        let op = Op {
            dot: dot(at),
            time: time(at),
            cell,
            removed: &[],
            totals: &[],
            body: insert(&PAYLOAD),
        };
        let applied = replica.apply(&mut store, NOW, black_box(&op)).expect("it is the same");
        assert_eq!(applied, Applied::Before);
    })
}

/// Each write replaces the oldest of a cell's eight siblings. Reading and writing the cell's row is
/// most of the work.
fn apply_siblings() -> Box<dyn FnMut(u64)> {
    let (mut replica, mut store) = open();
    Box::new(move |step| {
        let (key, column) = (key(0), [Family::Register as u8]);
        let older = step.checked_sub(SIBLING_COUNT).map(dot);
        let op = Op {
            dot: dot(step),
            time: time(step),
            cell: CellAddress::new(KEYSPACE, &key, &column),
            removed: older.as_slice(),
            totals: &[],
            body: insert(&SIBLING_PAYLOAD),
        };
        let applied = replica.apply(&mut store, NOW, black_box(&op)).expect("it is sound");
        assert_eq!(applied, Applied::Now);
    })
}

fn mint_fresh() -> Box<dyn FnMut(u64)> {
    let (mut replica, mut store) = open();
    let column = Family::Register.column(&[]);
    let change = Change { column, removed: Dots::new(), insert: Some((PAYLOAD.to_vec(), None)) };
    Box::new(move |step| {
        if step.is_multiple_of(KEY_COUNT) {
            store.clear();
        }
        let key = key(step);
        let key = KeyAddress { keyspace: KEYSPACE, key: &key };
        let minted = replica.mint(&mut store, NOW, key, black_box(change.clone()));
        black_box(minted.expect("nothing speaks against it"));
    })
}

/// Two concurrent clocks, each with `run_count` runs of counters per actor.
fn two_clocks(run_count: u64) -> (Clock, Clock) {
    let (mut mine, mut theirs) = (Clock::new(), Clock::new());
    for number in 1..=ACTOR_COUNT {
        let base = 1_000_000 + u64::from(number);
        let ahead = u64::from(number % 2);
        let (mut held, mut given) =
            (Counters::up_to(base + ahead), Counters::up_to(base + 1 - ahead));
        for run in 0..run_count {
            let first = base + 100 * (run + 1);
            held.insert_run(Run { first, last: first + 20 });
            given.insert_run(Run { first: first + 10, last: first + 40 });
        }
        mine.insert_all(actor(number), &held);
        theirs.insert_all(actor(number), &given);
    }
    (mine, theirs)
}

fn clocks(run_count: u64, each: fn(&Clock, &Clock)) -> Box<dyn FnMut(u64)> {
    let (mine, theirs) = two_clocks(run_count);
    assert!(!mine.covers(&theirs) && !theirs.covers(&mine), "each has news for the other");
    Box::new(move |_| each(black_box(&mine), black_box(&theirs)))
}

fn union(mine: &Clock, theirs: &Clock) {
    let mut both = mine.clone();
    both.union(theirs);
    black_box(both);
}

fn difference(mine: &Clock, theirs: &Clock) {
    black_box(mine.difference(theirs));
}

fn merkle_add() -> Box<dyn FnMut(u64)> {
    let mut rng = fastrand::Rng::with_seed(1);
    let changes: Vec<(u64, Digest)> =
        (0..CHANGE_COUNT).map(|_| (rng.u64(..), Digest(rng.u128(..)))).collect();
    let mut tree = Tree::for_count(ELEMENT_COUNT);
    let mut next = changes.clone().into_iter().cycle();
    Box::new(move |_| {
        let (hash, digest) = next.next().expect("it goes round");
        tree.add(black_box(hash), black_box(digest));
    })
}

/// A replication message that carries one overwrite.
fn replicate(step: u64) -> Message {
    let (key, column) = (key(step), [Family::Register as u8]);
    let cell = CellAddress::new(KEYSPACE, &key, &column);
    let removed = [dot(step)];
    let (dot, time) = (dot(step + KEY_COUNT), time(step));
    let op = Op { dot, time, cell, removed: &removed, totals: &[], body: insert(&PAYLOAD) };
    let ops = std::iter::once(cells::OwnedOp::from(&op)).collect();
    let batch = wire::Batch { shard: ShardId(SHARD), request: RequestId(200_000_000) };
    let after = [wire::ShardDot { shard: batch.shard, dot: removed[0] }].into();
    Message::Unit(wire::ShardOps::new(batch, after, ops).into())
}

fn encode(encoder: &mut Encoder, message: &Message, out: &mut Vec<u8>) {
    out.clear();
    encoder.message(black_box(message), out).expect("it fits a frame");
}

fn wire_encode() -> Box<dyn FnMut(u64)> {
    let mut encoder = Encoder::new(ProtocolVersion::CURRENT, FrameLimit::USUAL);
    let mut out = Vec::new();
    let message = replicate(1);
    Box::new(move |_| {
        encode(&mut encoder, &message, &mut out);
        black_box(&out);
    })
}

/// Decodes a frame of a warm link, on which the actor is known.
fn wire_decode() -> Box<dyn FnMut(u64)> {
    let mut encoder = Encoder::new(ProtocolVersion::CURRENT, FrameLimit::USUAL);
    let mut decoder = Decoder::new();
    let mut bytes = Vec::new();
    encode(&mut encoder, &replicate(0), &mut bytes);
    decode(&mut decoder, &bytes);
    encode(&mut encoder, &replicate(1), &mut bytes);
    Box::new(move |_| decode(&mut decoder, black_box(&bytes)))
}

fn decode(decoder: &mut Decoder, bytes: &[u8]) {
    let Ok(Scan::Complete { frame, .. }) = scan(bytes, FrameLimit::USUAL) else {
        unreachable!("a whole frame was encoded")
    };
    black_box(decoder.message(&frame).expect("the frame was encoded by our own end"));
}

const SECRET: ContextKey = ContextKey::new([5; 16]);
const SCOPE: ContextScope = ContextScope { cluster: 7, shard: SHARD, key: 99 };

fn context() -> Context {
    Context::new([dot(1), dot(2)])
}

fn context_seal() -> Box<dyn FnMut(u64)> {
    let context = context();
    Box::new(move |_| drop(black_box(black_box(&context).seal(&SECRET, SCOPE))))
}

fn context_open() -> Box<dyn FnMut(u64)> {
    let sealed = context().seal(&SECRET, SCOPE);
    Box::new(move |_| {
        let opened = Context::open(black_box(&sealed), &SECRET, SCOPE);
        black_box(opened.expect("we sealed it"));
    })
}
