//! Fuzzes the stored formats. They are private, so a replica is opened over the input and
//! exercised.
//!
//! Corruption that passes the checksums must cause errors, never panics.

use causality::{Actor, Clock, Dot, HybridTime, Incarnation, Millis, NodeId};
use cells::types::bounded::Bounded;
use cells::types::zset::{self, Toward};
use cells::types::{Draft, list, map, set, string, text};
use cells::{Body, CellAddress, Change, Family, Insert, KeyAddress, Keyspace, Op, ReadControl};
use replica::{Condition, Replica, ReplicaError, SealedDetail, Settings};
use storage::{Entry, EntryId, MemoryStore, Row, Store};
use wire::shard::{CellsRequest, Detail, OpsRequest, SealedPart, Sealing};

use crate::script::Script;

pub(crate) const SHARD: u16 = 3;
pub(crate) const NOW: Millis = Millis(1_760_000_000_000);
pub(crate) const KEY: KeyAddress<'static> = KeyAddress { keyspace: Keyspace(1), key: b"key" };
/// The highest counter that peers accept.
const COUNTER_MAX: u64 = (1 << 48) - 1;
/// Cells that also occur in the seed corpus.
const WRITTEN: [(Family, &[u8]); 3] =
    [(Family::Register, b""), (Family::SetMember, b"m\x01"), (Family::ZsetMember, b"m\x01")];
const EXPIRY_INDEX: &[u8] = &[0, 0, 0, 0, 1];
const GONE_INDEX: &[u8] = &[0, 0, 0, 0, 2];

/// The actor of every replica here.
pub(crate) fn me() -> Actor {
    Actor::new(NodeId(1), Incarnation(1))
}

pub(crate) fn open(store: &mut MemoryStore) -> Result<Replica, ReplicaError> {
    let settings = Settings { spare_shard: Some(SHARD + 1), ..Settings::default() };
    Replica::open(SHARD, me(), settings, store)
}

/// The input is the state blob.
pub(crate) fn replica_state(input: &[u8]) {
    let mut store = MemoryStore::new();
    store.set_state(SHARD, input).expect("memory does not fail");
    let Ok(mut replica) = open(&mut store) else { return };
    read_everything(&mut replica, &mut store);
    // The state must survive a round trip.
    let Ok(()) = replica.save_state(&mut store) else { panic!("memory does not fail") };
    let again = open(&mut store).expect("it was written by a replica");
    assert_eq!(again.summary(), replica.summary());
    assert_eq!(again.retired(), replica.retired());
    let _ = change_everything(&mut replica, &mut store);
}

/// The input is entries of the log: they are replayed as after a crash, then given to a peer.
pub(crate) fn replica_records(input: &[u8]) {
    let mut script = Script::new(input);
    let mut store = MemoryStore::new();
    let mut replica = open(&mut store).expect("an empty store opens");
    let mut is_recovered = true;
    while !script.is_empty() {
        let dot = script.dot();
        let id = EntryId { actor: dot.actor.bits(), counter: dot.counter };
        let record = script.part().to_vec();
        let is_known = store.entry(SHARD, id, &mut Vec::new()).expect("memory does not fail");
        if is_known {
            continue;
        }
        store.append(SHARD, id, &record).expect("memory does not fail");
        // Unlike a server, continue after an error.
        let replayed = replica.replay(&mut store, NOW, &Entry { shard: SHARD, id, record });
        is_recovered &= replayed.is_ok();
    }
    read_everything(&mut replica, &mut store);
    if is_recovered {
        let _ = change_everything(&mut replica, &mut store);
    }
}

/// The input is rows: of a key, of others, and of the indexes.
pub(crate) fn replica_rows(input: &[u8]) {
    let mut script = Script::new(input);
    let mut store = MemoryStore::new();
    while !script.is_empty() {
        let group = match script.byte() % 5 {
            0 | 1 => group_of(KEY),
            2 => EXPIRY_INDEX.to_vec(),
            3 => GONE_INDEX.to_vec(),
            _ => script.part().to_vec(),
        };
        let (column, value) = (script.part(), script.part());
        let at = Row { shard: SHARD, group: &group, column };
        store.put(at, value).expect("memory does not fail");
    }
    let Ok(mut replica) = open(&mut store) else { return };
    read_everything(&mut replica, &mut store);
    if replica.condition() == Condition::Serving {
        // Nothing was noticed, so there are at most derived rows, which no digest covers.
        let _ = change_everything(&mut replica, &mut store);
    } else if replica.accept_rows(&mut store).is_ok() {
        read_everything(&mut replica, &mut store);
    }
}

/// The storage group of a key's rows.
fn group_of(key: KeyAddress<'_>) -> Vec<u8> {
    let keyspace = key.keyspace.0.to_be_bytes();
    [&keyspace[..], &key.hash().to_be_bytes(), key.key].concat()
}

/// Calls every read operation of a replica, ignoring errors.
pub(crate) fn read_everything(replica: &mut Replica, store: &mut MemoryStore) {
    let clock = replica.whole_clock();
    let known = replica.clock().iter().map(|(actor, _)| actor).next();
    let _ = (replica.summary(), replica.next_dot(), replica.limits(), replica.is_log_pruned());
    let _ = known.map(|actor| (replica.floor(actor), replica.stable_base(actor, &[NodeId(2)])));
    let _ = replica.frozen_actors().filter_map(|actor| replica.sealing_progress(actor)).count();
    give_everything(replica, store);
    view_everything(replica, store);
    let _ = replica.for_each_cell(store, &mut |_, _| {});
    for detail in [Detail::Metadata, Detail::Values] {
        let wanted = CellsRequest { first: 0, last: u64::MAX, after: None, detail, budget: 1000 };
        let _ = replica.version_list(store, &wanted);
    }
    if let Ok(pin) = replica.pin_snapshot(store)
        && let Ok(Some(mut snapshot)) = replica.open_snapshot(store, pin, 1000)
    {
        let _ = snapshot.page(store, 0);
    }
    let _ = replica.scrub(store);
    assert_eq!(replica.whole_clock(), clock, "reading changed the clock");
}

/// Changes a replica in every way a client or a peer may, until damage is found: from then on its
/// owner must open it again. Other errors are ignored.
fn change_everything(replica: &mut Replica, store: &mut MemoryStore) -> Result<(), ReplicaError> {
    ignore_refusal(replica.mint_clear(store, NOW, KEY))?;
    let mut counters = [1, 2, 3, 4, 5, 6, 7, 8, 9, COUNTER_MAX].into_iter().cycle();
    for node in [2, 2, 2, 2, 3, 3, 3] {
        let actor = Actor::new(NodeId(node), Incarnation(1));
        for (family, subkey) in WRITTEN {
            let counter = counters.next().expect("it goes round");
            let column = family.column(subkey);
            let cell = CellAddress { key: KEY, column: &column };
            let removed = [Dot::new(actor, counter + 1), Dot::new(me(), counter)];
            let insert = Insert { payload: b"\0value", expiry: Some(NOW.plus(counter)) };
            let (dot, time, body) = (Dot::new(actor, counter), HybridTime::at(NOW), insert);
            let op =
                Op { dot, time, cell, removed: &removed, totals: &[], body: Body::Insert(body) };
            ignore_refusal(replica.apply(store, NOW, &op))?;
            let change = Change { column, removed: removed.into(), insert: None };
            ignore_refusal(replica.mint(store, NOW, KEY, change))?;
        }
    }
    for actor in [2, 3].map(|node| Actor::new(NodeId(node), Incarnation(1))) {
        let counters = replica.clock().get(actor).cloned().unwrap_or_default();
        ignore_refusal(replica.handle_sealing(store, &Sealing::Freeze { actor, ballot: 1 }))?;
        ignore_refusal(replica.handle_sealing(store, &Sealing::Seal { actor, counters }))?;
    }
    ignore_refusal(replica.expire(store, NOW.plus(1 << 20)))?;
    ignore_refusal(replica.prune_log(store, &[me().node()], &[]))?;
    ignore_refusal(replica.fit_tree(store, usize::MAX))
}

fn ignore_refusal<T>(outcome: Result<T, ReplicaError>) -> Result<(), ReplicaError> {
    match outcome {
        Err(damage @ (ReplicaError::Damaged { .. } | ReplicaError::Store(_))) => Err(damage),
        _ => Ok(()),
    }
}

/// Serves an exchange to an empty peer.
fn give_everything(replica: &Replica, store: &mut MemoryStore) {
    let whole = replica.ops_request(SealedDetail::Whole);
    let hash = replica.ops_request(SealedDetail::Hash);
    for sealed in [whole.sealed, hash.sealed, SealedPart::Hash(0)] {
        let (applied, horizon) = (Clock::new(), replica.horizon());
        let wanted = OpsRequest { applied, sealed, horizon, is_ordered: true };
        let _ = replica.serve_dots(store, &wanted, None);
    }
    for dot in replica.beyond(&Clock::new()).dots().take(1_000) {
        let _ = replica.log_entry(store, dot);
    }
}

/// Reads the key as every data type.
pub(crate) fn view_everything(replica: &Replica, store: &mut MemoryStore) {
    let Ok(mut reader) = replica.reader(store, KEY, NOW) else { return };
    let _ = string::get(&mut reader);
    let _ = string::siblings(&mut reader);
    let _ = set::members(&mut reader);
    let _ = cells::types::Elements { cells: &mut reader, family: Family::SetMember }
        .page(Some(b"m"), 3);
    let _ = Bounded::read(&mut reader).map(|counter| counter.value(|name| name.len() > 1));
    let _ = map::fields(&mut reader);
    let _ = zset::members(&mut reader);
    let _ = list::range(&mut reader, -100, 100);
    let base = text::get_with_revision(&mut reader).ok().map(|(_, revision)| revision);
    let splices = [text::Splice { index: 0, delete: 1, insert: "ab".to_owned() }];
    let _ = text::edit(&mut reader, base.as_ref(), &splices, &mut Draft::new(replica.next_dot()));
    let _ = (set::count(&mut reader), map::count(&mut reader));
    let _ = (zset::count(&mut reader), list::count(&mut reader));
    let _ = reader.scan_scores(None, Toward::Up, |_| ReadControl::Continue);
    let _ = reader.scan_scores(None, Toward::Down, |_| ReadControl::Continue);
}
