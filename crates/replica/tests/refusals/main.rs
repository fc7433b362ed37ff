//! Each kind of invalid input is refused with its own error and changes nothing.

#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

#[path = "../backlog/mod.rs"]
mod backlog;

use std::assert_matches;

use causality::{
    Actor, Clock, Counters, Dot, Dots, HybridTime, Incarnation, Millis, NodeId, Sealed,
};
use cells::{
    Change, Family, KeyAddress, Keyspace, OwnedBody, OwnedCellAddress, OwnedOp, ReadCells as _,
};
use replica::{Applied, Ballot, Replica, ReplicaError, Settings, Successors};
use storage::{EntryId, MemoryStore, Row, Store};
use wire::shard::{Reinstate, Sealing, StateVersion};

const NOW: Millis = Millis(1_700_000_000_000);
const SHARD: u16 = 3;

struct Side {
    replica: Replica,
    store: MemoryStore,
}

fn actor(node: u32) -> Actor {
    Actor::new(NodeId(node), Incarnation(1))
}

fn cell() -> OwnedCellAddress {
    let column = Family::Register.column(&[]).into();
    OwnedCellAddress { keyspace: Keyspace(1), key: b"key"[..].into(), column }
}

fn write(dot: Dot, payload: &[u8]) -> OwnedOp {
    let body = OwnedBody::Insert { payload: payload.into(), expiry: None };
    let time = HybridTime::at(NOW);
    OwnedOp { dot, time, cell: cell(), removed: Dots::new(), totals: [].into(), body }
}

impl Side {
    fn new() -> Self {
        let settings = Settings {
            spare_shard: Some(SHARD + 1),
            key_size_max: 8,
            column_size_max: 8,
            payload_size_max: 8,
            ..Settings::default()
        };
        let mut store = MemoryStore::new();
        let replica = Replica::open(SHARD, actor(1), settings, &mut store).unwrap();
        Self { replica, store }
    }

    fn apply(&mut self, op: &OwnedOp) -> Result<Applied, ReplicaError> {
        self.replica.apply(&mut self.store, NOW, &op.borrow())
    }

    /// Applies operations as a page of a log.
    fn page(&mut self, ops: &[OwnedOp]) -> Result<(), ReplicaError> {
        let successors = self.replica.successors(&mut self.store, ops.iter());
        ops.iter().try_for_each(|op| {
            self.replica.apply_log_entry(&mut self.store, NOW, &op.borrow(), &successors).map(drop)
        })
    }

    fn is_unchanged_by(&mut self, act: impl FnOnce(&mut Self) -> ReplicaError) -> ReplicaError {
        let before = self.replica.summary();
        let error = act(self);
        assert_eq!(self.replica.summary(), before, "{error}");
        error
    }
}

#[test]
fn two_operations_with_the_same_dot_are_refused_as_equivocation() {
    let mut side = Side::new();
    let dot = Dot::new(actor(2), 1);
    assert_eq!(side.apply(&write(dot, b"one")).unwrap(), Applied::Now);
    assert_eq!(side.apply(&write(dot, b"one")).unwrap(), Applied::Before);
    let mut late = write(dot, b"one");
    late.time = late.time.next();
    let mut wider = write(dot, b"one");
    wider.removed.push(Dot::new(actor(9), 9));
    for other in [write(dot, b"two"), late, wider] {
        let error = side.is_unchanged_by(|side| side.apply(&other).unwrap_err());
        assert_matches!(error, ReplicaError::Equivocation { dot: held } if held == dot);
    }
}

/// The second actor's operation with a counter, which supersedes the one before it.
fn overwrite(counter: u64, body: OwnedBody) -> OwnedOp {
    let removed = Dots::from_iter((counter > 1).then(|| Dot::new(actor(2), counter - 1)));
    OwnedOp { removed, body, ..write(Dot::new(actor(2), counter), b"") }
}

#[test]
fn a_dead_version_without_evidence_stays_missing() {
    let dead = |counter| overwrite(counter, OwnedBody::Dead { expiry: None });
    let last = overwrite(3, OwnedBody::Remove);
    let mut elsewhere = last.clone();
    elsewhere.cell.key = b"other"[..].into();
    let mut too_large = last.clone();
    too_large.body = write(last.dot, b"much too long").body;
    let mut side = Side::new();
    for end in [None, Some(elsewhere), Some(too_large)] {
        let ops = Vec::from_iter([dead(1), dead(2)].into_iter().chain(end));
        let error = side.is_unchanged_by(|side| side.page(&ops).unwrap_err());
        assert_matches!(error, ReplicaError::NoEvidence { dot } if dot == ops[0].dot);
    }
    side.page(&[dead(1), dead(2), last.clone()]).unwrap();
    // In a log of 0.2.0 the evidence comes first.
    Side::new().page(&[last, dead(2), dead(1)]).unwrap();
}

#[test]
fn a_dead_version_outside_a_page_is_refused() {
    let mut side = Side::new();
    let mut op = write(Dot::new(actor(2), 1), b"");
    op.body = OwnedBody::Dead { expiry: None };
    let error = side.is_unchanged_by(|side| side.apply(&op).unwrap_err());
    assert_matches!(error, ReplicaError::Unexpected(_));
}

#[test]
fn frozen_and_sealed_actors_give_distinct_errors() {
    let mut side = Side::new();
    let retired = actor(2);
    assert_eq!(side.apply(&write(Dot::new(retired, 1), b"a")).unwrap(), Applied::Now);
    let freeze = Sealing::Freeze { actor: retired, ballot: 1 };
    side.replica.handle_sealing(&mut side.store, &freeze).unwrap();
    let new = write(Dot::new(retired, 2), b"b");
    let error = side.is_unchanged_by(|side| side.apply(&new).unwrap_err());
    assert_matches!(error, ReplicaError::Frozen { .. });

    let counters = Counters::up_to(1);
    let seal = Sealing::Seal { actor: retired, counters };
    side.replica.handle_sealing(&mut side.store, &seal).unwrap();
    let error = side.is_unchanged_by(|side| side.apply(&new).unwrap_err());
    assert_matches!(error, ReplicaError::Sealed { .. });
    // The operation is kept under a new dot.
    let op = side.replica.remint(&mut side.store, NOW, &new.borrow()).unwrap();
    assert_eq!((op.dot, op.time), (Dot::new(actor(1), 1), new.time));
}

#[test]
fn a_frozen_replica_follows_a_log_and_then_takes_no_union_that_lacks_what_it_got() {
    let (mut side, retired) = (Side::new(), actor(2));
    let step = |side: &mut Side, step| side.replica.handle_sealing(&mut side.store, &step).unwrap();
    let fetch = |side: &mut Side, counter| {
        let op = write(Dot::new(retired, counter), b"a");
        side.replica.apply_log_entry(&mut side.store, NOW, &op.borrow(), &Successors::default())
    };
    let allow =
        |ballot, last| Sealing::Allow { actor: retired, ballot, counters: Counters::up_to(last) };
    step(&mut side, Sealing::Freeze { actor: retired, ballot: 1 });
    (1..=2).for_each(|counter| assert_eq!(fetch(&mut side, counter).unwrap(), Applied::Now));
    assert_eq!(step(&mut side, allow(1, 1)), None);
    assert_eq!(side.replica.sealing_progress(retired), None);

    step(&mut side, Sealing::Freeze { actor: retired, ballot: 2 });
    assert_eq!(step(&mut side, allow(2, 2)), Some(Sealing::Complete { actor: retired, ballot: 2 }));
    assert_matches!(fetch(&mut side, 3), Err(ReplicaError::Frozen { .. }));
}

/// A text would take such a character for deleted, and a document would sweep what belongs to it.
#[test]
fn data_types_expect_what_a_frozen_replica_can_still_fetch() {
    let (mut side, actor) = (Side::new(), actor(2));
    let mut expected_after = |step| {
        side.replica.handle_sealing(&mut side.store, &step).unwrap();
        let key = KeyAddress { keyspace: Keyspace(1), key: b"k" };
        let reader = side.replica.reader(&mut side.store, key, NOW).unwrap();
        [1, 2].map(|counter| reader.may_arrive(Dot::new(actor, counter)))
    };
    assert_eq!(expected_after(Sealing::Freeze { actor, ballot: 1 }), [true, true]);
    let counters = Counters::up_to(1);
    assert_eq!(expected_after(Sealing::Allow { actor, ballot: 1, counters }), [true, false]);
}

/// A dot outside the sealed set would stay in the rows without being in any clock.
#[test]
fn snapshot_sync_is_refused_if_either_side_has_a_dot_outside_the_sealed_set() {
    let retired = actor(2);
    let (mut with_seal, mut without_seal) = (Side::new(), Side::new());
    for side in [&mut with_seal, &mut without_seal] {
        side.apply(&write(Dot::new(retired, 1), b"a")).unwrap();
    }
    without_seal.apply(&write(Dot::new(retired, 2), b"b")).unwrap();
    let mut sealed = Sealed::default();
    sealed.insert(retired, Counters::up_to(1));
    with_seal.replica.learn_sealed(&mut with_seal.store, &sealed).unwrap();

    let refuses = |receiver: &mut Side, source: &mut Side| {
        receiver.replica.expect_snapshot().unwrap();
        let pin = source.replica.pin_snapshot(&mut source.store).unwrap();
        let snapshot = source.replica.open_snapshot(&source.store, pin, 1).unwrap().unwrap();
        let state = replica::SnapshotState::decode(snapshot.state()).unwrap();
        let error = receiver.is_unchanged_by(|receiver| {
            receiver.replica.begin_copying(&mut receiver.store, NOW, state).unwrap_err()
        });
        matches!(error, ReplicaError::Sealed { dot } if dot == Dot::new(retired, 2))
    };
    assert!(
        refuses(&mut with_seal, &mut without_seal) && refuses(&mut without_seal, &mut with_seal)
    );
}

#[test]
fn a_replica_refuses_to_seal_its_own_actor_or_dots_it_lacks() {
    let mut side = Side::new();
    let own = Sealing::Freeze { actor: actor(1), ballot: Ballot(1).0 };
    let error = side.replica.handle_sealing(&mut side.store, &own).unwrap_err();
    assert_matches!(error, ReplicaError::OwnActor(_));
    let seal = Sealing::Seal { actor: actor(2), counters: Counters::up_to(5) };
    let error = side.replica.handle_sealing(&mut side.store, &seal).unwrap_err();
    assert_matches!(error, ReplicaError::Unexpected(_));
    let mut sealed = Sealed::default();
    sealed.insert(actor(1), Counters::default());
    let error = side.replica.learn_sealed(&mut side.store, &sealed).unwrap_err();
    assert_matches!(error, ReplicaError::OwnActor(_));
}

#[test]
fn oversized_input_is_refused_on_every_path() {
    let mut side = Side::new();
    let dot = Dot::new(actor(2), 1);
    let mut long_key = write(dot, b"v");
    long_key.cell.key = b"much too long"[..].into();
    let mut long_column = write(dot, b"v");
    long_column.cell.column = Family::SetMember.column(b"much too long").into();
    for op in [long_key, long_column, write(dot, b"much too long")] {
        let error = side.is_unchanged_by(|side| side.apply(&op).unwrap_err());
        assert_matches!(error, ReplicaError::TooLarge { .. });
        let error = side.is_unchanged_by(|side| side.page(&[op]).unwrap_err());
        assert_matches!(error, ReplicaError::TooLarge { .. });
    }
    let insert = Some((b"much too long".to_vec(), None));
    let column = Family::Register.column(&[]);
    let change = Change { column, removed: Dots::new(), insert };
    let key = KeyAddress { keyspace: Keyspace(1), key: b"k" };
    let error = side.is_unchanged_by(|side| {
        side.replica.mint(&mut side.store, NOW, key, change.clone()).unwrap_err()
    });
    assert_matches!(error, ReplicaError::TooLarge { .. });
}

#[test]
fn malformed_operations_are_refused_on_every_path() {
    let mut side = Side::new();
    let dot = Dot::new(actor(2), 1);
    let mut supersedes_itself = write(dot, b"v");
    supersedes_itself.removed.push(dot);
    let mut supersedes_nothing = write(dot, b"v");
    supersedes_nothing.removed.push(Dot::new(actor(2), 0));
    for op in [supersedes_itself, supersedes_nothing, write(Dot::new(actor(2), 0), b"v")] {
        let error = side.is_unchanged_by(|side| side.apply(&op).unwrap_err());
        assert_matches!(error, ReplicaError::Unexpected(_));
        let error = side.is_unchanged_by(|side| side.page(&[op]).unwrap_err());
        assert_matches!(error, ReplicaError::Unexpected(_));
    }
}

#[test]
fn reinstatement_is_refused_without_proof_of_loss() {
    let mut side = Side::new();
    let (first, second) = (Dot::new(actor(2), 1), Dot::new(actor(2), 2));
    side.apply(&write(first, b"old")).unwrap();
    let mut newer = write(second, b"new");
    newer.removed.push(first);
    side.apply(&newer).unwrap();
    let given = |clock: &[Dot], dot| Reinstate {
        clock: clock.iter().copied().collect::<Clock>(),
        cell: cell(),
        version: StateVersion {
            dot,
            time: HybridTime::at(NOW),
            expiry: None,
            payload: Some(b"old"[..].into()),
        },
    };
    let unknown = Dot::new(actor(3), 1);
    // The source is behind; the dot was never applied here; the version is still live here.
    for offer in
        [given(&[first], first), given(&[unknown], unknown), given(&[first, second], second)]
    {
        let error = side
            .is_unchanged_by(|side| side.replica.reinstate(&mut side.store, &offer).unwrap_err());
        assert!(matches!(error, ReplicaError::NotReinstated { .. }), "{error}");
    }
}

/// A row is corrupted under an open replica, so an operation is logged but has no effect. The
/// replica stays quarantined, even after a restart with the row restored, but still serves the
/// operation from its log.
#[test]
fn a_quarantined_replica_serves_only_its_log() {
    let mut side = Side::new();
    let key = KeyAddress { keyspace: Keyspace(1), key: b"key" };
    let insert = Some((b"v".to_vec(), None));
    let column = Family::Register.column(&[]);
    let change = Change { column: column.clone(), removed: Dots::new(), insert };
    side.replica.mint(&mut side.store, NOW, key, change.clone()).unwrap();
    let mut group = Vec::new();
    side.store
        .scan_shard(SHARD, &[], &mut |row, _| {
            group = row.group.to_vec();
            storage::ScanControl::Continue
        })
        .unwrap();
    let row = Row { shard: SHARD, group: &group, column: &column };
    let sound = side.store.get(row).unwrap().unwrap().to_vec();
    side.store.put(row, &[0xff; 3]).unwrap();
    let foreign = write(Dot::new(actor(2), 1), b"w");
    assert_matches!(side.apply(&foreign), Err(ReplicaError::Damaged { .. }));
    assert_matches!(side.apply(&foreign), Err(ReplicaError::Quarantined));
    let minted = side.replica.mint(&mut side.store, NOW, key, change.clone());
    assert_matches!(minted, Err(ReplicaError::Quarantined));
    side.replica.scrub(&mut side.store).unwrap_err();

    let mut other = Side::new();
    let ops = backlog::read_backlog(&other.replica, &side.replica, &mut side.store);
    backlog::apply_backlog(&mut other.replica, &mut other.store, NOW, Millis(0), &ops);
    assert_eq!(ops.len(), 2);
    assert!(other.replica.covers(&side.replica.whole_clock()));

    side.store.put(row, &sound).unwrap();
    assert_eq!(side.replica.scrub(&mut side.store).unwrap(), replica::Scrubbed::Untrusted);
    side.replica.save_state(&mut side.store).unwrap();
    let settings = Settings::default();
    let opened = Replica::open(SHARD, actor(1), settings, &mut side.store).unwrap();
    assert_eq!(opened.condition(), replica::Condition::Quarantined);
    assert!(opened.is_applied(foreign.dot));
}

#[test]
fn damaged_rows_records_and_states_are_errors() {
    let mut side = Side::new();
    let dot = Dot::new(actor(2), 1);
    side.apply(&write(dot, b"v")).unwrap();
    let mut rows = Vec::new();
    side.store
        .scan_shard(SHARD, &[], &mut |row, _| {
            rows.push((row.group.to_vec(), row.column.to_vec()));
            storage::ScanControl::Continue
        })
        .unwrap();
    for (group, column) in rows {
        let row = Row { shard: SHARD, group: &group, column: &column };
        side.store.put(row, &[0xff; 3]).unwrap();
    }
    assert_matches!(side.replica.scrub(&mut side.store), Err(ReplicaError::Damaged { .. }));
    let refused = side.apply(&write(Dot::new(actor(2), 2), b"v")).unwrap_err();
    assert!(matches!(refused, ReplicaError::Quarantined), "{refused}");

    let mut store = MemoryStore::new();
    store.set_state(SHARD, &[9, 9]).unwrap();
    let opened = Replica::open(SHARD, actor(1), Settings::default(), &mut store);
    assert_matches!(opened, Err(ReplicaError::Damaged { .. }));

    let mut side = Side::new();
    let id = EntryId { actor: actor(2).bits(), counter: 1 };
    let entry = storage::Entry { shard: SHARD, id, record: vec![0xee; 4] };
    let replayed = side.replica.replay(&mut side.store, NOW, &entry);
    assert_matches!(replayed, Err(ReplicaError::Damaged { .. }));
}

/// The dot of a write outside its actor's sealed set, and the new dot that it is re-minted under.
fn excluded_and_late() -> (Dot, Dot) {
    (Dot::new(actor(2), 1), Dot::new(actor(7), 1))
}

fn remint_excluded(side: &mut Side) -> Vec<OwnedOp> {
    let (excluded, late) = excluded_and_late();
    let mut dots = Clock::new();
    dots.insert(excluded);
    side.replica.remint_uncounted(&mut side.store, NOW, &dots, |_| Some(late)).unwrap().minted
}

fn live_dots(side: &mut Side) -> Vec<Dot> {
    let mut dots = Vec::new();
    side.replica
        .for_each_cell(&mut side.store, &mut |_, cell| {
            dots.extend(cell.live.iter().map(|version| version.dot));
        })
        .unwrap();
    dots
}

#[test]
fn an_excluded_version_is_dropped_if_its_late_copy_is_here() {
    let (mut side, (excluded, late)) = (Side::new(), excluded_and_late());
    side.apply(&write(excluded, b"one")).unwrap();
    side.apply(&write(late, b"one")).unwrap();
    remint_excluded(&mut side);
    assert_eq!(live_dots(&mut side), [late]);
}

#[test]
fn deleting_an_excluded_version_deletes_its_late_copy_at_a_peer() {
    let (mut side, mut peer, (excluded, late)) = (Side::new(), Side::new(), excluded_and_late());
    peer.replica = Replica::open(SHARD, actor(4), Settings::default(), &mut peer.store).unwrap();
    let (removed, body) = (Dots::inline([excluded]), OwnedBody::Remove);
    let delete = OwnedOp { removed, body, ..write(Dot::new(actor(3), 1), b"") };
    side.apply(&write(excluded, b"one")).unwrap();
    side.apply(&delete).unwrap();
    for op in [write(late, b"one"), delete].into_iter().chain(remint_excluded(&mut side)) {
        peer.apply(&op).unwrap();
    }
    assert_eq!((live_dots(&mut side), live_dots(&mut peer)), (vec![], vec![]));
}
