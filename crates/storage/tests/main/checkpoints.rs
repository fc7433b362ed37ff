//! A checkpoint is a snapshot of the store at the time it began.

use std::collections::BTreeMap;

use storage::{Crash, DurableStore, FlushPolicy, Options, Row, ScanControl, SimDisk, Store, Work};

use crate::conformance::{SeedGuard, seeds};

type Memtable = BTreeMap<(Vec<u8>, Vec<u8>), Vec<u8>>;

const SHARD: u16 = 5;

fn open(disk: &SimDisk) -> DurableStore {
    let options = Options { flush: FlushPolicy::Always, free_bytes_min: 0, ..Options::default() };
    DurableStore::open(disk.process(), disk.process(), options).unwrap().0
}

fn change(store: &mut DurableStore, rows: &mut Memtable, rng: &mut fastrand::Rng) {
    let (group, column) = (vec![b'a' + rng.u8(..6)], vec![b'0'; rng.usize(..4)]);
    let row = Row { shard: SHARD, group: &group, column: &column };
    if rng.u8(..10) == 0 {
        let to = if rng.bool() { vec![group[0], 0] } else { vec![b'a' + rng.u8(..7)] };
        let group = if rng.u8(..3) == 0 { Vec::new() } else { group };
        store.drop_groups(SHARD, &group, &to).unwrap();
        rows.retain(|(held, _), _| *held < group || *held >= to);
    } else if rng.u8(..4) == 0 {
        store.delete(row).unwrap();
        rows.remove(&(group, column));
    } else {
        let value = vec![rng.u8(..); rng.usize(..20)];
        store.put(row, &value).unwrap();
        rows.insert((group, column), value);
    }
}

/// Reads the rows. Before replay, these are the checkpoint's.
fn content(store: &mut DurableStore) -> Memtable {
    let mut rows = Memtable::new();
    let mut visit = |row: Row<'_>, value: &[u8]| {
        rows.insert((row.group.to_vec(), row.column.to_vec()), value.to_vec());
        ScanControl::Continue
    };
    store.scan_shard(SHARD, b"", &mut visit).unwrap();
    rows
}

#[test]
fn a_checkpoint_excludes_concurrent_changes() {
    for seed in 0..seeds(200) {
        let _guard = SeedGuard(seed);
        let mut rng = fastrand::Rng::with_seed(seed);
        let disk = SimDisk::new(seed);
        let mut rows = Memtable::new();
        for _ in 0..4 {
            let mut store = open(&disk);
            for _ in 0..rng.usize(..40) {
                change(&mut store, &mut rows, &mut rng);
            }
            store.set_state(SHARD, b"at the moment").unwrap();
            let snapshot = rows.clone();
            store.begin_checkpoint();
            store.set_state(SHARD, b"later").unwrap();
            loop {
                for _ in 0..rng.usize(..6) {
                    change(&mut store, &mut rows, &mut rng);
                }
                let before = disk.change_count();
                let work = store.maintain(rng.usize(1..150)).unwrap();
                // The manifest is the last thing that a checkpoint writes.
                let is_over = work == Work::Done || disk.change_count() > before;
                if is_over {
                    break;
                }
            }
            assert_eq!(content(&mut store), rows, "the open store has the latest rows");
            drop(store);
            disk.crash(Crash::PowerLosesAll);
            let mut store = open(&disk);
            assert_eq!(content(&mut store), snapshot, "the checkpoint has the earlier rows");
            assert_eq!(store.state(SHARD).unwrap().unwrap(), b"at the moment");
            rows = snapshot;
        }
    }
}

#[test]
fn the_memory_of_what_is_dropped_comes_back_in_slices() {
    for (from, is_checkpointing) in [(&b"a"[..], false), (b"a", true), (b"", false), (b"", true)] {
        let mut store = open(&SimDisk::new(1));
        for column in (0..50_000_u32).map(u32::to_be_bytes) {
            store.put(Row { shard: SHARD, group: b"a", column: &column }, b"value").unwrap();
        }
        is_checkpointing.then(|| store.begin_checkpoint());
        let full = store.usage().rows_bytes;
        store.drop_groups(SHARD, from, if from.is_empty() { b"b" } else { b"a\0" }).unwrap();
        assert!(store.usage().rows_bytes >= full, "nothing is freed at once");
        assert_eq!(content(&mut store), Memtable::new());
        while store.maintain(1 << 18).unwrap() == Work::More {}
        assert!(store.usage().rows_bytes < full / 10, "{} of {full}", store.usage().rows_bytes);
    }
}
