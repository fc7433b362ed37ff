//! A checkpoint is a snapshot of the store at the time it began.

use std::collections::BTreeMap;

use storage::{
    Crash, DurableStore, FlushPolicy, Options, Row, ScanControl, SimDisk, Splice, Store, Work,
};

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
            store.begin_checkpoint().unwrap();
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
fn a_checkpoint_has_the_splices_before_it_and_none_after() {
    let splice = |store: &mut DurableStore, rows: &mut Memtable, rng: &mut fastrand::Rng| {
        for ((group, column), value) in rows.iter_mut() {
            let start = rng.usize(..value.len() - 20);
            let bytes = &vec![rng.u8(..); rng.usize(..20)];
            let splice = Splice { range: start..start + rng.usize(..20), bytes };
            if rng.bool() {
                store.splice(Row { shard: SHARD, group, column }, &splice).unwrap();
                value.splice(splice.range, bytes.clone());
            }
        }
    };
    for seed in 0..seeds(40) {
        let _guard = SeedGuard(seed);
        let rng = &mut fastrand::Rng::with_seed(seed);
        let disk = SimDisk::new(seed);
        let mut store = open(&disk);
        let mut rows = Memtable::new();
        for (group, column) in [(b"a", b"0"), (b"b", b"0"), (b"b", b"1"), (b"b", b"2")] {
            let value = vec![0; rng.choice([8_200, 20_000, 70_000]).unwrap()];
            store.put(Row { shard: SHARD, group, column }, &value).unwrap();
            rows.insert((group.into(), column.into()), value);
        }
        for _ in 0..6 {
            splice(&mut store, &mut rows, rng);
            let snapshot = rows.clone();
            store.set_state(SHARD, b"state").unwrap();
            store.begin_checkpoint().unwrap();
            splice(&mut store, &mut rows, rng);
            while store.maintain(1 << 14).unwrap() == Work::More {}
            assert!(content(&mut store) == rows);
            if rng.bool() {
                drop(store);
                disk.crash(Crash::PowerLosesAll);
                store = open(&disk);
                rows = content(&mut store);
                assert!(rows == snapshot);
            }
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
        is_checkpointing.then(|| store.begin_checkpoint().unwrap());
        let full = store.usage().rows_bytes;
        store.drop_groups(SHARD, from, if from.is_empty() { b"b" } else { b"a\0" }).unwrap();
        assert!(store.usage().rows_bytes >= full, "nothing is freed at once");
        assert_eq!(content(&mut store), Memtable::new());
        while store.maintain(1 << 18).unwrap() == Work::More {}
        assert!(store.usage().rows_bytes < full / 10, "{} of {full}", store.usage().rows_bytes);
    }
}

/// One group that is large enough for leaves, used as a queue and at random.
struct Collection {
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    pushed_count: u16,
}

impl Collection {
    fn row(column: &[u8]) -> Row<'_> {
        Row { shard: SHARD, group: b"large", column }
    }

    fn change(&mut self, store: &mut DurableStore, rng: &mut fastrand::Rng, deleted_in_ten: u8) {
        let is_deleted = rng.u8(..10) < deleted_in_ten;
        let near_the_end = self.pushed_count.saturating_sub(rng.u16(..200)).to_be_bytes().to_vec();
        let column = match (rng.bool(), is_deleted) {
            (true, _) => near_the_end,
            (false, true) => self.rows.keys().next().cloned().unwrap_or(near_the_end),
            (false, false) => {
                self.pushed_count += 1;
                self.pushed_count.to_be_bytes().to_vec()
            }
        };
        if is_deleted {
            store.delete(Self::row(&column)).unwrap();
            self.rows.remove(&column);
        } else {
            let value = vec![rng.u8(..); rng.usize(..20)];
            store.put(Self::row(&column), &value).unwrap();
            self.rows.insert(column.clone(), value);
        }
        let expected = self.rows.get(&column).map(Vec::as_slice);
        assert_eq!(store.get(Self::row(&column)).unwrap(), expected);
        self.check_scans(store, [&[][..], &[0xff; 2], &column][rng.usize(..3)], 2);
    }

    fn check_scans(&self, store: &mut DurableStore, from: &[u8], count: usize) {
        let mut found = Vec::new();
        let mut visit = |column: &[u8], value: &[u8]| {
            found.push((column.to_vec(), value.to_vec()));
            if found.len() < count { ScanControl::Continue } else { ScanControl::Stop }
        };
        let expected: Vec<_> = if self.pushed_count.is_multiple_of(2) {
            store.scan_group(Self::row(from), &mut visit).unwrap();
            self.rows.range(from.to_vec()..).take(count).collect()
        } else {
            store.scan_group_back(Self::row(from), &mut visit).unwrap();
            self.rows.range(..=from.to_vec()).rev().take(count).collect()
        };
        assert!(found.iter().map(|(column, value)| (column, value)).eq(expected), "{from:?}");
    }

    fn check(&self, store: &mut DurableStore) {
        let stored = content(store);
        assert!(stored.iter().map(|((_, column), value)| (column, value)).eq(&self.rows));
    }
}

#[test]
fn a_large_group_keeps_exactly_its_rows_across_checkpoints_and_crashes() {
    for seed in 0..seeds(30) {
        let _guard = SeedGuard(seed);
        let (mut rng, disk) = (fastrand::Rng::with_seed(seed), SimDisk::new(seed));
        let mut store = open(&disk);
        let mut large = Collection { rows: BTreeMap::new(), pushed_count: 0 };
        for round in 0..12 {
            let deleted_in_ten = if round % 4 == 0 { 1 } else { rng.u8(3..10) };
            for _ in 0..rng.usize(..600) {
                large.change(&mut store, &mut rng, deleted_in_ten);
            }
            let snapshot = large.rows.clone();
            store.begin_checkpoint().unwrap();
            while store.maintain(rng.usize(1..400)).unwrap() == Work::More {
                for _ in 0..rng.usize(..10) {
                    large.change(&mut store, &mut rng, deleted_in_ten);
                }
            }
            large.check(&mut store);
            if rng.u8(..5) == 0 {
                drop(store);
                disk.crash(Crash::PowerLosesAll);
                (store, large.rows) = (open(&disk), snapshot);
                large.check(&mut store);
            }
        }
    }
}

#[test]
fn rows_that_come_and_go_between_two_checkpoints_are_never_written() {
    let mut store = open(&SimDisk::new(1));
    let mut written = Vec::new();
    for round in 0..2_u32 {
        for number in round * 20_000..(round + 1) * 20_000 {
            store.put(Collection::row(&(number + 200).to_be_bytes()), b"value").unwrap();
            store.delete(Collection::row(&number.to_be_bytes())).unwrap();
        }
        store.checkpoint().unwrap();
        written.push(store.usage().table_bytes);
    }
    // 200 rows and 200 tombstones, not 20,000 tombstones.
    assert!(written[1] - written[0] < 20_000, "{written:?}");
}
