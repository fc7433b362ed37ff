//! The memory budget holds for data several times its size. Writes are refused up front when
//! nothing can be evicted.

use storage::{
    DurableStore, EntryId, FlushPolicy, Millis, Options, Row, ScanControl, SimDisk, Store,
    StoreError, Work,
};

use crate::workload::noise;

const MEMORY_BYTES: usize = 4 << 20;
const ROWS: u32 = 62_000;

fn open(disk: &SimDisk) -> DurableStore {
    open_with(disk, MEMORY_BYTES)
}

fn open_with(disk: &SimDisk, memory_bytes: usize) -> DurableStore {
    let options = Options {
        flush: FlushPolicy::Os,
        segment_bytes: 64 << 10,
        memory_bytes,
        free_bytes_min: 0,
        replay_bytes_max: 1 << 20,
        ..Options::default()
    };
    DurableStore::open(disk.process(), disk.process(), options).unwrap().0
}

/// A common first byte and four distinct ones.
fn key(number: u32) -> [u8; 5] {
    let [a, b, c, d] = number.wrapping_mul(0x9E37_79B1).to_be_bytes();
    [b'k', a, b, c, d]
}

/// The first `group_len` bytes of the key are the group; with 1, all rows form one collection.
fn row(key: &[u8], group_len: usize) -> Row<'_> {
    Row { shard: 1, group: &key[..group_len], column: &key[group_len..] }
}

const PLAIN: usize = 4;
const COLLECTION: usize = 1;

fn put(store: &mut DurableStore, row: Row<'_>, version: u32) -> Result<(), StoreError> {
    let mut value = noise(crc32fast::hash(&[row.group, row.column].concat()), 200);
    value[..4].copy_from_slice(&version.to_le_bytes());
    store.put(row, &value)
}

fn held(store: &DurableStore) -> usize {
    let usage = store.usage();
    usage.rows_bytes + usage.cache_bytes + usage.other_bytes
}

#[test]
fn data_larger_than_memory_stays_within_the_budget() {
    check_larger_than_memory(PLAIN);
}

#[test]
fn a_collection_larger_than_memory_stays_within_the_budget() {
    check_larger_than_memory(COLLECTION);
}

fn check_larger_than_memory(group_len: usize) {
    let disk = SimDisk::new(1);
    let mut store = open(&disk);
    let mut rng = fastrand::Rng::with_seed(1);
    let mut versions = vec![0; ROWS as usize];
    let mut most = 0;
    for step in 0..2 * ROWS {
        let number = if step < ROWS { step } else { rng.u32(..ROWS) };
        versions[number as usize] = step;
        store.admit().unwrap();
        let id = EntryId { actor: 1, counter: u64::from(step) };
        store.append(1, id, &[1; 30]).unwrap();
        put(&mut store, row(&key(number), group_len), step).unwrap();
        if step % 16 == 0 {
            store.forget(1, 1, u64::from(step).saturating_sub(1000)).unwrap();
            store.commit_turn(Millis(0)).unwrap();
            if store.is_checkpoint_due() {
                store.begin_checkpoint().unwrap();
            }
            store.maintain(store.due_work()).unwrap();
            most = most.max(held(&store));
        }
    }
    assert!(most <= MEMORY_BYTES, "{most} bytes of {MEMORY_BYTES}");
    assert!(store.usage().log_bytes < 3 << 20, "{:?}", store.usage());
    let user_bytes = u64::from(ROWS) * 204;
    assert!(user_bytes > 3 * MEMORY_BYTES as u64);
    assert!(store.usage().table_bytes < 4 * user_bytes, "{:?}", store.usage());
    for (number, version) in (0..).zip(&versions) {
        let value = store.get(row(&key(number), group_len)).unwrap().expect("no row was removed");
        assert_eq!(value[..4], u32::to_le_bytes(*version), "row {number}");
    }
    assert!(held(&store) <= MEMORY_BYTES);
    let mut count = 0;
    let mut visit = |_: Row<'_>, _: &[u8]| {
        count += 1;
        ScanControl::Continue
    };
    store.scan_shard(1, b"", &mut visit).unwrap();
    assert_eq!(count, ROWS);
}

/// Writes rows, pausing during write stalls. Returns the longest stall in turns.
fn put_with_backpressure(
    store: &mut DurableStore,
    mut put: impl FnMut(&mut DurableStore) -> bool,
) -> u32 {
    let (mut waited, mut longest) = (0, 0);
    loop {
        if store.is_write_stalled() {
            waited += 1;
            longest = longest.max(waited);
        } else {
            waited = 0;
            store.admit().unwrap();
            if !put(store) {
                return longest;
            }
        }
        store.commit_turn(Millis(0)).unwrap();
        if store.is_checkpoint_due() {
            store.begin_checkpoint().unwrap();
        }
        store.maintain(store.due_work()).unwrap();
        assert!(held(store) <= MEMORY_BYTES + MEMORY_BYTES / 10, "{:?}", store.usage());
        assert!(waited < 1000, "the write stall does not end: {:?}", store.usage());
    }
}

#[test]
fn a_large_collection_after_many_small_keys_stalls_only_briefly() {
    const SMALL: u32 = 60_000;
    let disk = SimDisk::new(1);
    let mut store = open(&disk);
    let mut numbers = 0..SMALL;
    let small = |store: &mut DurableStore| {
        let next: Vec<u32> = numbers.by_ref().take(16).collect();
        next.iter().for_each(|number| put(store, row(&key(*number), PLAIN), *number).unwrap());
        !next.is_empty()
    };
    put_with_backpressure(&mut store, small);
    let mut columns = 0..SMALL;
    let large = |store: &mut DurableStore| {
        let next: Vec<u32> = columns.by_ref().take(16).collect();
        for column in &next {
            let column = column.to_be_bytes();
            store.put(Row { shard: 1, group: b"list", column: &column }, &[7; 300]).unwrap();
        }
        !next.is_empty()
    };
    let waited = put_with_backpressure(&mut store, large);
    assert!(waited < 20, "{waited} turns without a write: background work is not spread");
}

/// A large collection is copied in one turn, during which no row of the copy can be evicted.
#[test]
fn a_copy_larger_than_memory_does_bounded_work_per_row() {
    const COUNT: u32 = 200_000;
    const PART: u32 = 5_000;
    // The read and the write may each take about 64 eviction steps.
    const STEPS_MAX: u64 = 150;
    let disk = SimDisk::new(1);
    let mut store = open_with(&disk, MEMORY_BYTES / 2);
    fn at<'a>(group: &'a [u8], column: &'a [u8]) -> Row<'a> {
        Row { shard: 1, group, column }
    }
    for number in 0..COUNT {
        store.put(at(b"from", &number.to_be_bytes()), b"value").unwrap();
        if number % PART == 0 {
            store.checkpoint().unwrap();
        }
    }
    let (mut steps_most, reads_before) = (0, disk.read_count());
    for number in 0..COUNT {
        let (column, before) = (number.to_be_bytes(), store.usage().eviction_step_count);
        let value = store.get(at(b"from", &column)).unwrap().expect("it was put").to_vec();
        store.put(at(b"to", &column), &value).unwrap();
        steps_most = steps_most.max(store.usage().eviction_step_count - before);
        assert!(steps_most <= STEPS_MAX, "row {number}: {steps_most} eviction steps");
    }
    assert!(steps_most > 0, "eviction never ran");
    assert!(store.is_write_stalled(), "the copy fits in memory: {:?}", store.usage());
    let reads = disk.read_count() - reads_before;
    assert!(reads < u64::from(COUNT) / 50, "{reads} disk reads");
}

#[test]
fn a_write_stall_clears_through_maintenance_and_loses_nothing() {
    let disk = SimDisk::new(1);
    let mut store = open(&disk);
    let mut count = 0;
    while !store.is_write_stalled() {
        put(&mut store, row(&key(count), PLAIN), count).unwrap();
        count += 1;
        assert!(count < ROWS, "writes never stalled");
    }
    assert!(store.is_checkpoint_due());
    store.begin_checkpoint().unwrap();
    let turns = (0..1000).take_while(|_| {
        store.maintain(store.due_work()).unwrap();
        store.commit_turn(Millis(0)).unwrap();
        store.is_write_stalled()
    });
    assert!(turns.count() < 100, "the stall must clear without more writes");
    for number in 0..count {
        let value = store.get(row(&key(number), PLAIN)).unwrap().expect("no row was removed");
        assert_eq!(value[..4], number.to_le_bytes(), "row {number}");
    }
}

#[test]
fn checkpoint_and_compaction_slices_write_a_bounded_amount() {
    const ROWS: u32 = 400_000;
    const SLICE_BYTES: usize = 1000;
    // The size of a table's write buffer, plus a margin.
    const WRITE_BYTES: u64 = 300 << 10;
    let disk = SimDisk::new(1);
    let options = Options { memory_bytes: 1 << 30, free_bytes_min: 0, ..Options::default() };
    let (mut store, _) = DurableStore::open(disk.process(), disk.process(), options).unwrap();
    for round in 0..4 {
        for number in (round..ROWS).step_by(4) {
            let key = key(number);
            store.put(row(&key, PLAIN), b"v").unwrap();
        }
        store.begin_checkpoint().unwrap();
        let (mut used, mut changes) = (disk.used(), disk.change_count());
        while store.maintain(SLICE_BYTES).unwrap() == Work::More {
            // A slice adds at most one write, or frees a replaced table.
            assert!(disk.used().saturating_sub(used) <= WRITE_BYTES, "round {round}");
            assert!(disk.change_count() - changes <= 16, "round {round}");
            (used, changes) = (disk.used(), disk.change_count());
        }
    }
    let usage = store.usage();
    let index_and_filter_bytes = u64::from(ROWS) * 3;
    assert!(index_and_filter_bytes > 3 * WRITE_BYTES, "too little for the test to fail");
    assert_eq!(usage.table_count, 1, "the four were merged");
}

#[test]
fn dropping_a_range_writes_no_per_row_tombstones() {
    let disk = SimDisk::new(1);
    let mut store = open(&disk);
    let group = |number: u16| number.to_be_bytes();
    for number in 0..20_000_u16 {
        let row = Row { shard: 1, group: &group(number), column: b"" };
        store.put(row, &[7; 100]).unwrap();
        if number % 500 == 499 {
            store.checkpoint().unwrap();
        }
    }
    store.compact_all().unwrap();
    store.close().unwrap();
    let mut store = open(&disk);
    let (before, changes) = (store.usage(), disk.change_count());
    store.drop_groups(1, &group(100), &group(19_900)).unwrap();
    assert_eq!(disk.change_count(), changes, "nothing is written");
    assert!(store.usage().changed_bytes <= before.changed_bytes, "no per-row tombstones");
    let mut count = 0;
    let mut visit = |_: Row<'_>, _: &[u8]| {
        count += 1;
        ScanControl::Continue
    };
    // A scan skips the dropped blocks.
    let reads = disk.read_count();
    store.scan_shard(1, b"", &mut visit).unwrap();
    assert_eq!(count, 200);
    assert!(disk.read_count() - reads < 30, "dropped blocks were read");
    assert_eq!(store.get(Row { shard: 1, group: &group(5000), column: b"" }).unwrap(), None);
    store.checkpoint().unwrap();
    drop(store);
    let mut store = open(&disk);
    assert_eq!(store.get(Row { shard: 1, group: &group(5000), column: b"" }).unwrap(), None);
    for round in 0..8_u16 {
        store.put(Row { shard: 1, group: &group(round), column: b"" }, b"y").unwrap();
        store.checkpoint().unwrap();
        store.compact_all().unwrap();
    }
    let after = store.usage().table_bytes;
    assert!(after < before.table_bytes / 10, "compaction removes dropped rows: {after}");
}

#[test]
fn a_dropped_range_leaves_the_disk_although_nothing_more_is_written() {
    let mut store = open(&SimDisk::new(1));
    for number in 0..2_000_u16 {
        store.put(Row { shard: 1, group: &number.to_be_bytes(), column: b"" }, &[7; 100]).unwrap();
    }
    store.checkpoint().unwrap();
    let before = store.usage().table_bytes;
    store.drop_groups(1, &[0], &[255]).unwrap();
    assert!(!store.is_checkpoint_due(), "large keys may be deleted all the time");
    store.set_time(30_000);
    assert!(store.is_checkpoint_due());
    store.checkpoint().unwrap();
    store.compact_all().unwrap();
    assert!(store.usage().table_bytes < before / 10 && !store.is_checkpoint_due());
}

#[test]
fn dropping_a_shard_needs_no_immediate_io_and_removes_its_rows() {
    let disk = SimDisk::new(1);
    let mut store = open(&disk);
    for number in 0..2000 {
        put(&mut store, row(&key(number), PLAIN), number).unwrap();
        store.put(Row { shard: 2, group: b"other", column: &number.to_be_bytes() }, b"x").unwrap();
    }
    store.checkpoint().unwrap();
    let changes = disk.change_count();
    store.drop_shard(1).unwrap();
    assert_eq!(disk.change_count(), changes, "one record in the next turn");
    let mut visit = |_: Row<'_>, _: &[u8]| panic!("a row is left");
    store.scan_shard(1, b"", &mut visit).unwrap();
    assert_eq!(store.get(row(&key(0), PLAIN)).unwrap(), None);
    let before = store.usage().table_bytes;
    for round in 0..8_u8 {
        store.put(Row { shard: 2, group: b"other", column: &[round] }, b"y").unwrap();
        store.checkpoint().unwrap();
        store.compact_all().unwrap();
    }
    assert!(store.usage().table_bytes < before, "compaction removes dropped rows");
}

#[test]
fn later_writes_work_off_the_compaction_backlog() {
    const CHECKPOINTS: usize = 30;
    let disk = SimDisk::new(1);
    let mut store = open(&disk);
    let mut numbers = 0..ROWS;
    for _ in 0..CHECKPOINTS {
        for number in numbers.by_ref().take(50) {
            put(&mut store, row(&key(number), PLAIN), number).unwrap();
        }
        store.checkpoint().unwrap();
    }
    assert_eq!(store.usage().table_count, CHECKPOINTS);
    while !store.is_checkpoint_due() {
        let number = numbers.next().expect("a checkpoint is due before");
        put(&mut store, row(&key(number), PLAIN), number).unwrap();
        store.maintain(store.due_work()).unwrap();
    }
    let count = store.usage().table_count;
    assert!(count <= 6, "{count} tables are left");
}

#[test]
fn deleted_groups_leave_memory_without_a_shortage() {
    let disk = SimDisk::new(0);
    let options = Options { free_bytes_min: 0, ..Options::default() };
    let mut store = DurableStore::open(disk.process(), disk.process(), options).unwrap().0;
    let mut sizes = Vec::new();
    for round in 1..=20_u32 {
        for number in round * 2_000..(round + 1) * 2_000 {
            let row = Row { shard: 0, group: &number.to_be_bytes(), column: b"c" };
            store.put(row, &[0; 100]).unwrap();
            store.delete(Row { group: &(number - 2_000).to_be_bytes(), ..row }).unwrap();
        }
        store.begin_checkpoint().unwrap();
        while store.maintain(1 << 20).unwrap() == Work::More {}
        store.write_turn().unwrap();
        sizes.push(store.usage().rows_bytes);
    }
    assert!(sizes[19] < sizes[4] * 5 / 4, "{sizes:?}");
    assert!(!store.has_any_rows_on_disk());
}

#[test]
fn a_tombstone_does_not_keep_the_memory_of_its_value() {
    let mut store = open(&SimDisk::new(0));
    let row = Row { shard: 0, group: b"large", column: b"c" };
    store.put(row, &vec![0; 500_000]).unwrap();
    store.begin_checkpoint().unwrap();
    while store.maintain(1 << 20).unwrap() == Work::More {}
    store.delete(row).unwrap();
    assert!(store.usage().rows_bytes < 10_000, "{:?}", store.usage());
}

#[test]
fn the_work_after_a_large_turn_is_spread_and_keeps_up() {
    const TURN_BYTES: usize = 4 << 20;
    let mut store = open_with(&SimDisk::new(1), 32 << 20);
    let mut slices = Vec::new();
    for turn in 0..200 {
        for number in 0..64 {
            let row = Row { shard: 1, group: &[turn, number], column: b"" };
            store.put(row, &vec![0; TURN_BYTES / 64]).unwrap();
        }
        if store.is_checkpoint_due() {
            store.begin_checkpoint().unwrap();
        }
        slices.extend(Some(store.due_work()).filter(|bytes| *bytes > 0));
        store.maintain(store.due_work()).unwrap();
        // There are a hundred checkpoints.
        assert!(store.usage().table_count <= 30, "turn {turn}: {:?}", store.usage());
    }
    assert!(slices[0] <= TURN_BYTES / 2, "{slices:?}");
}
