//! A full disk has no room for a second copy of the rows that stay, so tables are merged in parts.

use std::collections::BTreeMap;

use storage::{Crash, DurableStore, Options, Pinned, Row, ScanControl, SimDisk, Store, Work};

use crate::workload::noise;

use crate::conformance::{SeedGuard, seeds};

const FREE_MIN: u64 = 6 << 20;
const SHARDS_COUNT: u16 = 3;

/// The rows by shard, group and column.
type Model = BTreeMap<(u16, [u8; 1], [u8; 2]), Vec<u8>>;

fn open(disk: &SimDisk) -> DurableStore {
    open_with(disk, FREE_MIN)
}

fn open_with(disk: &SimDisk, free_bytes_min: u64) -> DurableStore {
    let options = Options {
        segment_bytes: 16 << 10,
        memory_bytes: 200 << 20,
        free_bytes_min,
        ..Options::default()
    };
    DurableStore::open(disk.process(), disk.process(), options).unwrap().0
}

/// Writes random rows. A third are in one group, which takes several partitions and parts.
fn write(store: &mut DurableStore, model: &mut Model, count: usize, rng: &mut fastrand::Rng) {
    for _ in 0..count {
        let (shard, group, column) = match rng.u8(..3) {
            0 => (1, [100], rng.u16(..).to_be_bytes()),
            _ => (rng.u16(..SHARDS_COUNT), [rng.u8(..)], [0, rng.u8(..20)]),
        };
        let value = noise(rng.u8(..), rng.usize(..12_000));
        store.put(Row { shard, group: &group, column: &column }, &value).unwrap();
        model.insert((shard, group, column), value);
    }
}

fn remove_a_fourth(store: &mut DurableStore, model: &mut Model, rng: &mut fastrand::Rng) {
    for ((shard, group, column), _) in model.extract_if(.., |_, _| rng.u8(..4) == 0) {
        store.delete(Row { shard, group: &group, column: &column }).unwrap();
    }
}

/// Fills a disk with 30 MB in three tables, and then removes a fourth of the rows.
fn fill_and_remove(disk: &SimDisk, rng: &mut fastrand::Rng) -> (DurableStore, Model) {
    let (mut store, mut model) = (open(disk), Model::new());
    for _ in 0..3 {
        // So some tombstones are freed before the rows that they hide.
        remove_a_fourth(&mut store, &mut model, rng);
        write(&mut store, &mut model, 2_000, rng);
        store.checkpoint().unwrap();
    }
    disk.set_capacity(disk.used() + FREE_MIN * 3 / 4);
    (0..100).for_each(|_| store.write_turn().unwrap());
    assert!(store.admit().is_err());
    remove_a_fourth(&mut store, &mut model, rng);
    store.set_time(60_000);
    store.checkpoint().unwrap();
    (store, model)
}

/// Reads all rows from the tables, in every way there is.
fn check(store: &mut DurableStore, model: &Model) {
    let mut found = Model::new();
    store.drop_caches();
    for shard in 0..SHARDS_COUNT {
        let scanned = store.scan_shard(shard, &[], &mut |row, value| {
            let address = (shard, row.group.try_into().unwrap(), row.column.try_into().unwrap());
            assert_eq!(found.insert(address, value.to_vec()), None);
            ScanControl::Continue
        });
        scanned.unwrap();
    }
    assert!(found == *model, "the scans of the shards differ");
    for (shard, group) in (0..SHARDS_COUNT).flat_map(|it| (0..=255).map(move |one| (it, [one]))) {
        let (first, mut columns) = (Row { shard, group: &group, column: &[] }, Vec::new());
        let mut add = |column: &[u8], _: &[u8]| {
            columns.push(<[u8; 2]>::try_from(column).unwrap());
            ScanControl::Continue
        };
        store.scan_group_back(Row { column: &[255; 2], ..first }, &mut add).unwrap();
        store.scan_group(first, &mut add).unwrap();
        let rows = model.range((shard, group, [0; 2])..=(shard, group, [255; 2]));
        let expected = rows.map(|(address, _)| address.2);
        assert!(expected.clone().rev().chain(expected).eq(columns), "{first:?}");
    }
    for last in (0..=u16::MAX).step_by(4_000).map(u16::to_be_bytes) {
        let mut expected = model.range((1, [100], [0; 2])..=(1, [100], last)).rev();
        let from = Row { shard: 1, group: &[100], column: &last };
        let scanned = store.scan_group_back(from, &mut |column, _| {
            assert_eq!(Some(column), expected.next().map(|(address, _)| &address.2[..]));
            ScanControl::Continue
        });
        assert!(scanned.is_ok() && expected.next().is_none(), "{from:?}: {scanned:?}");
    }
    store.drop_caches();
    let small = (0..SHARDS_COUNT).flat_map(|it| (0..=255).map(move |one| (it, [one], [0, 7])));
    for address in small.chain((0..=u16::MAX).map(|it| (1, [100], it.to_be_bytes()))) {
        let row = Row { shard: address.0, group: &address.1, column: &address.2 };
        for round in 0.. {
            let Some(_) = store.read_ahead(row) else { break };
            assert!(round < 3, "{row:?} is read ahead for ever");
            while let Some(read) = store.begin_read() {
                store.end_read(read.run());
            }
        }
        assert_eq!(store.get(row).unwrap(), model.get(&address).map(Vec::as_slice), "{row:?}");
    }
}

#[test]
fn removing_a_part_of_the_rows_frees_space_long_before_all_are_merged() {
    let disk = SimDisk::new(1);
    let (mut store, model) = fill_and_remove(&disk, &mut fastrand::Rng::with_seed(1));
    let (before, mut slices_count, mut refused_count) = (disk.used(), 0, 0);
    let mut tables_count = 0;
    while store.maintain(128 << 10).unwrap() == Work::More {
        if std::mem::replace(&mut tables_count, store.usage().table_count) != tables_count {
            check(&mut store, &model);
        }
        slices_count += 1;
        refused_count += usize::from(store.admit().is_err());
        assert!(slices_count < 10_000, "the parts are merged for ever");
    }
    assert!(store.admit().is_ok() && disk.used() < before * 3 / 4, "{:?}", store.usage());
    assert!(refused_count < slices_count / 2, "{refused_count} of {slices_count}");
    check(&mut store, &model);
}

#[test]
fn merging_that_frees_nothing_ends() {
    let (disk, rng) = (SimDisk::new(1), &mut fastrand::Rng::with_seed(1));
    let (mut store, mut model) = fill_and_remove(&disk, rng);
    store.compact_all().unwrap();
    write(&mut store, &mut model, 1, rng);
    store.checkpoint().unwrap();
    disk.set_capacity(disk.used() + FREE_MIN * 3 / 4);
    (0..100).for_each(|_| store.write_turn().unwrap());
    store.set_time(120_000);
    let mut slices = (0..10_000).map(|_| store.maintain(128 << 10).unwrap());
    assert!(slices.position(|work| work == Work::Done).is_some_and(|count| count > 100));
    store.set_time(180_000);
    assert_eq!(store.maintain(128 << 10).unwrap(), Work::Done);
    check(&mut store, &model);
}

#[test]
fn writes_drops_pins_and_crashes_between_the_parts_change_no_row() {
    for seed in 0..seeds(3) {
        let _guard = SeedGuard(seed);
        let (disk, rng) = (SimDisk::new(seed), &mut fastrand::Rng::with_seed(seed));
        let (mut store, mut model) = fill_and_remove(&disk, rng);
        for round in 1..8 {
            let pin = store.pin();
            write(&mut store, &mut model, 5, rng);
            let (shard, from) = (rng.u16(..SHARDS_COUNT), rng.u8(..250));
            store.drop_groups(shard, &[from], &[from + 2]).unwrap();
            model.retain(|(of, [group], _), _| *of != shard || !(from..from + 2).contains(group));
            store.set_state(0, b"state").unwrap();
            store.set_time(round * 60_000);
            store.checkpoint().unwrap();
            let crashes = rng.u8(..3) == 0;
            (rng.u8(..4) > 0).then(|| store.unpin(pin));
            crashes.then(|| disk.die_at(disk.change_count() + rng.u64(1..60)));
            let _ = (0..rng.usize(5..80)).try_for_each(|_| store.maintain(128 << 10).map(drop));
            if crashes {
                disk.crash(if rng.bool() { Crash::Power } else { Crash::Process });
                store = open(&disk);
            } else if store.pinned(pin, 0) != Pinned::Gone {
                let first = Row { shard: 0, group: &[], column: &[] };
                store.scan_pinned(pin, first, usize::MAX, &mut |_, _| {}).unwrap();
                store.unpin(pin);
            }
            check(&mut store, &model);
        }
    }
}

#[test]
fn a_pin_goes_first_unless_little_room_is_left() {
    for (room, is_kept) in [(12 << 20, true), (7 << 20, false)] {
        let disk = SimDisk::new(1);
        let (mut store, _) = fill_and_remove(&disk, &mut fastrand::Rng::with_seed(1));
        store.compact_all().unwrap();
        store.close().unwrap();
        let mut store = open_with(&disk, 32 << 20);
        let first = Row { shard: 0, group: &[0], column: &[0, 0] };
        store.delete(first).unwrap();
        store.set_state(0, b"state").unwrap();
        let pin = store.pin();
        store.checkpoint().unwrap();
        disk.set_capacity(disk.used() + room);
        (0..100).for_each(|_| store.write_turn().unwrap());
        store.set_time(120_000);
        store.compact_all().unwrap();
        assert_eq!(store.pinned(pin, 0) != Pinned::Gone, is_kept, "{:?}", store.usage());
        store.unpin(pin);
        assert_eq!(store.maintain(1).unwrap() == Work::More, is_kept);
    }
}

/// Snapshot syncs leave many tables with few shards each.
#[test]
fn many_small_tables_are_merged_in_parts() {
    let disk = SimDisk::new(1);
    let mut store = open(&disk);
    let groups: Vec<[u8; 1]> = (0..60).map(|group| [group]).collect();
    let rows = |shard| groups.iter().map(move |group| Row { shard, group, column: b"c" });
    for shard in 0..40 {
        rows(shard).for_each(|row| store.put(row, &noise(shard, 8_000)).unwrap());
        store.checkpoint().unwrap();
    }
    (0..40).flat_map(rows).step_by(3).for_each(|row| store.delete(row).unwrap());
    store.checkpoint().unwrap();
    let before = disk.used();
    disk.set_capacity(before + FREE_MIN / 2);
    (0..100).for_each(|_| store.write_turn().unwrap());
    store.set_time(60_000);
    store.compact_all().unwrap();
    assert!(store.admit().is_ok() && disk.used() < before * 3 / 4, "{:?}", store.usage());
    for (number, row) in (0..40).flat_map(rows).enumerate() {
        assert_eq!(store.get(row).unwrap().is_some(), number % 3 > 0);
    }
}
