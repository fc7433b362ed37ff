//! More data than memory: what a start reads, reads in the background, pins and loads.

use std::assert_matches;

use storage::{
    Crash, DurableStore, FlushPolicy, Millis, Options, Pin, Pinned, Row, ScanControl, SimDisk,
    Store, StoreError,
};

use crate::workload::noise;

const SHARD: u16 = 1;
const SPARE: u16 = 2;
const MEMORY: usize = 4 << 20;

fn open(disk: &SimDisk) -> DurableStore {
    let (flush, memory_bytes) = (FlushPolicy::Always, MEMORY);
    let options = Options { flush, memory_bytes, free_bytes_min: 0, ..Options::default() };
    DurableStore::open(disk.process(), disk.process(), options).unwrap().0
}

fn row(shard: u16, number: &[u8; 4]) -> Row<'_> {
    Row { shard, group: number, column: b"c" }
}

/// Writes every row, and leaves nothing to do.
fn fill(store: &mut DurableStore, count: u32, value: u8) {
    for number in 0..count {
        store.put(row(SHARD, &number.to_be_bytes()), &[value; 20]).unwrap();
        if store.is_checkpoint_due() {
            store.checkpoint().unwrap();
            store.compact_all().unwrap();
            store.commit_turn(Millis(0)).unwrap();
        }
    }
    store.set_state(SHARD, &[value]).unwrap();
    store.commit_turn(Millis(0)).unwrap();
    store.checkpoint().unwrap();
    store.compact_all().unwrap();
}

fn reopened(disk: &SimDisk, count: u32) -> DurableStore {
    fill(&mut open(disk), count, 7);
    disk.crash(Crash::PowerLosesAll);
    open(disk)
}

/// The values of a pinned shard, read in small steps.
fn pinned_values(store: &mut DurableStore, pin: Pin) -> Vec<u8> {
    let (mut values, mut next) = (Vec::new(), Some((Vec::new(), Vec::new())));
    while let Some((group, column)) = next {
        let from = Row { shard: SHARD, group: &group, column: &column };
        next = store.scan_pinned(pin, from, 999, &mut |_, value| values.push(value[0])).unwrap();
    }
    values
}

#[test]
fn filters_and_indexes_are_neither_read_at_a_start_nor_kept_beyond_the_budget() {
    let (disk, count) = (SimDisk::new(1), 100_000);
    let mut store = reopened(&disk, count);
    let held = |store: &DurableStore| {
        let usage = store.usage();
        usage.rows_bytes + usage.cache_bytes + usage.other_bytes
    };
    let empty = held(&open(&SimDisk::new(2)));
    // The filters alone have more than a byte for each row.
    assert!(held(&store) - empty < count as usize / 8, "{:?}", store.usage());
    for number in (0..count).step_by(7) {
        assert_eq!(store.get(row(SHARD, &number.to_be_bytes())).unwrap(), Some(&[7; 20][..]));
        assert!(held(&store) <= MEMORY, "{:?}", store.usage());
    }
}

#[test]
fn after_reading_ahead_a_lookup_does_not_touch_the_disk() {
    let disk = SimDisk::new(1);
    let mut store = reopened(&disk, 50_000);
    for number in [0u32, 777, 25_000, 49_999, 50_000].map(u32::to_be_bytes) {
        store.drop_caches();
        let mut rounds_count = 0;
        loop {
            let before = disk.read_count();
            let Some(awaited) = store.read_ahead(row(SHARD, &number)) else { break };
            assert_eq!(disk.read_count(), before, "asking does not read");
            let reads: Vec<_> = std::iter::from_fn(|| store.begin_read()).collect();
            let ended: Vec<_> = reads.into_iter().map(|read| store.end_read(read.run())).collect();
            assert!(ended.contains(&awaited));
            rounds_count += 1;
            assert!(rounds_count <= 2, "a filter, and a block");
        }
        let (before, is_there) = (disk.read_count(), u32::from_be_bytes(number) < 50_000);
        assert_eq!(store.get(row(SHARD, &number)).unwrap().is_some(), is_there);
        assert_eq!(disk.read_count(), before, "{number:?}");
        assert!(rounds_count > 0 || !is_there);
    }
}

#[test]
fn a_read_may_end_after_its_table_has_been_compacted() {
    let disk = SimDisk::new(1);
    let mut store = reopened(&disk, 5_000);
    store.read_ahead(row(SHARD, &[0; 4])).unwrap();
    let read = store.begin_read().unwrap();
    (8..16).for_each(|value| fill(&mut store, 5_000, value));
    store.end_read(read.run());
    assert_eq!(store.get(row(SHARD, &[0; 4])).unwrap(), Some(&[15; 20][..]));
}

#[test]
fn a_pin_outlives_overwrites_and_compactions_and_then_frees_its_files() {
    let disk = SimDisk::new(1);
    let mut store = reopened(&disk, 5_000);
    let pin = store.pin();
    assert!(store.pinned(pin, SHARD) == Pinned::Pending && store.is_checkpoint_due());
    store.checkpoint().unwrap();
    (8..16).for_each(|value| fill(&mut store, 5_000, value));
    store.drop_groups(SHARD, &[0; 4], &[255; 4]).unwrap();
    assert_eq!(store.pinned(pin, SHARD), Pinned::State(vec![7]));
    assert_eq!(pinned_values(&mut store, pin), [7; 5_000]);

    let before = disk.used();
    store.unpin(pin);
    assert!(disk.used() < before);
    let scanned = store.scan_pinned(pin, row(SHARD, &[0; 4]), 1, &mut |_, _| {});
    assert_matches!(scanned, Err(StoreError::Unpinned));
}

#[test]
fn a_load_takes_no_memory_and_is_durable_with_the_next_checkpoint() {
    for is_checkpointed in [false, true] {
        let (disk, count) = (SimDisk::new(1), 100_000u32);
        let mut store = reopened(&disk, 1_000);
        let before = disk.used();
        store.begin_load(SPARE, 10 << 20);
        (0..count)
            .for_each(|at| store.load(row(SPARE, &at.to_be_bytes()), &noise(at, 100)).unwrap());
        store.end_load(SPARE).unwrap();
        assert_eq!(store.usage().changed_bytes, 0);
        if is_checkpointed {
            store.checkpoint().unwrap();
        }
        drop(store);
        disk.crash(Crash::Process);
        let mut store = open(&disk);
        for number in [0, count / 2, count - 1].map(u32::to_be_bytes) {
            assert_eq!(store.get(row(SPARE, &number)).unwrap().is_some(), is_checkpointed);
        }
        assert_eq!(disk.used() > before + (5 << 20), is_checkpointed, "no file is left over");
    }
}

/// Repeats an attempt until it succeeds, and checks that none reads. Returns what the last one has
/// found, and how many reads ran in the background.
fn attempted<T>(
    (store, disk): (&mut DurableStore, &SimDisk),
    mut read: impl FnMut(&mut DurableStore) -> Result<T, StoreError>,
) -> (T, usize) {
    store.drop_caches();
    let mut reads_count = 0;
    for attempts_count in 0..8 {
        let before = disk.read_count();
        store.begin_attempt(16 << 10 << (2 * attempts_count));
        let found = read(store);
        assert_eq!(disk.read_count(), before, "an attempt does not read");
        assert_eq!(store.commit_attempt(), found.is_ok());
        let Some(awaited) = store.end_attempt() else { return (found.unwrap(), reads_count) };
        let mut ended = Vec::new();
        while let Some(read) = store.begin_read() {
            ended.push(store.end_read(read.run()));
        }
        assert!(ended.contains(&awaited));
        reads_count += ended.len();
    }
    panic!("the attempts do not end");
}

#[test]
fn scans_are_read_in_the_background_in_few_and_long_reads() {
    let disk = SimDisk::new(1);
    let mut store = reopened(&disk, 5_000);
    let group = &777u32.to_be_bytes();
    let columns: Vec<_> = (0..3_000u32).map(u32::to_be_bytes).collect();
    // The group's 300 kB are interleaved over three tables.
    for part in 0..3 {
        for column in columns.iter().skip(part).step_by(3) {
            store.put(Row { shard: SHARD, group, column }, &[1; 90]).unwrap();
        }
        store.checkpoint().unwrap();
    }
    let scan = |count_max: usize, from: &'static [u8], is_up: bool| {
        move |store: &mut DurableStore| {
            let (mut seen, from) = (Vec::new(), Row { shard: SHARD, group, column: from });
            let visit = &mut |column: &[u8], _: &[u8]| {
                seen.push(column.to_vec());
                if seen.len() < count_max { ScanControl::Continue } else { ScanControl::Stop }
            };
            if is_up { store.scan_group(from, visit) } else { store.scan_group_back(from, visit) }
                .map(|()| seen)
        }
    };
    for (count_max, reads_count_max) in [(10, 12), (3_000, 30)] {
        let (up, reads_count) = attempted((&mut store, &disk), scan(count_max, &[], true));
        assert!(up.iter().eq(&columns[..count_max]));
        assert!(reads_count <= reads_count_max, "{reads_count}");
        let (down, reads_count) = attempted((&mut store, &disk), scan(count_max, &[1], false));
        assert!(down.iter().eq(columns.iter().rev().take(count_max)));
        assert!(reads_count <= reads_count_max, "{reads_count}");
    }
    let (count, _) = attempted((&mut store, &disk), |store| {
        let mut count = 0;
        let visit = &mut |_: Row<'_>, _: &[u8]| {
            count += 1;
            ScanControl::Continue
        };
        store.scan_shard(SHARD, &[], visit).map(|()| count)
    });
    assert_eq!(count, 8_000);
}
