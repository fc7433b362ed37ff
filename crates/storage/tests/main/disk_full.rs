//! On a full disk, reads and deletes still work and space is reclaimed automatically.

use std::assert_matches;

use storage::{
    Crash, Disk as _, DurableStore, EntryId, FlushPolicy, Millis, Options, Row, SimDisk, Store,
    StoreError,
};

use crate::workload::noise;

const FREE_MIN: u64 = 10 << 20;
const ALL: u64 = 24 << 20;

fn open(disk: &SimDisk) -> DurableStore {
    let options = Options {
        flush: FlushPolicy::Always,
        segment_bytes: 256 << 10,
        memory_bytes: 24 << 20,
        free_bytes_min: FREE_MIN,
        replay_bytes_max: 64 << 20,
        ..Options::default()
    };
    DurableStore::open(disk.process(), disk.process(), options).unwrap().0
}

fn row(number: &[u8; 4]) -> Row<'_> {
    Row { shard: 1, group: number, column: b"" }
}

/// Ends a turn as a node does.
fn end_turn(store: &mut DurableStore) {
    store.commit_turn(Millis(0)).unwrap();
    if store.is_checkpoint_due() {
        store.begin_checkpoint().unwrap();
    }
    // Maintenance is postponed if there is no space for a table.
    let _ = store.maintain(store.due_work());
}

/// Writes until the store refuses; returns how many rows it took.
fn fill(store: &mut DurableStore) -> u32 {
    for number in 0.. {
        match store.admit() {
            Ok(()) => {}
            Err(StoreError::Full { what: "disk" }) => return number,
            Err(error) => panic!("{error}"),
        }
        assert!(store.has_room_for_copies(), "clients are refused first");
        store.put(row(&number.to_be_bytes()), &noise(number, 500)).unwrap();
        let id = EntryId { actor: 1, counter: u64::from(number) + 1 };
        store.append(1, id, &[7; 20]).unwrap();
        end_turn(store);
    }
    unreachable!("no disk is that large")
}

#[test]
fn dropping_a_range_frees_space_without_a_restart() {
    check_space_comes_back(|store, _| store.drop_groups(1, &[0; 4], &[255; 5]).unwrap());
}

#[test]
fn deleting_rows_frees_space_without_a_restart() {
    check_space_comes_back(|store, count| {
        (0..count).for_each(|number| store.delete(row(&number.to_be_bytes())).unwrap());
    });
}

fn check_space_comes_back(remove: impl FnOnce(&mut DurableStore, u32)) {
    let disk = SimDisk::new(1);
    disk.set_capacity(ALL);
    let mut store = open(&disk);
    let count = fill(&mut store);
    assert!(count > 5_000, "{count}");
    store.checkpoint().unwrap();
    (0..1_000).for_each(|_| end_turn(&mut store));
    assert!(store.admit().is_err(), "tables take the space");
    remove(&mut store, count);
    store.forget(1, 1, u64::from(count)).unwrap();
    for _ in 0..1_000 {
        end_turn(&mut store);
    }
    assert!(store.admit().is_ok(), "{:?}", store.usage());
    assert!(disk.process().free_bytes().unwrap() > ALL / 2, "{:?}", store.usage());
}

#[test]
fn deletes_and_reopening_work_on_an_externally_filled_disk() {
    let disk = SimDisk::new(1);
    disk.set_capacity(ALL);
    let mut store = open(&disk);
    for number in 0..1_000_u32 {
        store.put(row(&number.to_be_bytes()), &noise(number, 500)).unwrap();
        end_turn(&mut store);
    }
    disk.set_capacity(disk.used());
    for number in 0..500_u32 {
        store.delete(row(&number.to_be_bytes())).unwrap();
        let id = EntryId { actor: 1, counter: u64::from(number) + 1 };
        store.append(1, id, &[7; 50]).unwrap();
        end_turn(&mut store);
        assert!(store.flushed() >= store.flush_ticket(), "turn {number} waits for space");
    }
    assert!(!store.has_room_for_copies());
    assert_matches!(store.admit(), Err(StoreError::Full { what: "disk" }));
    drop(store);
    disk.crash(Crash::Process);
    let mut store = open(&disk);
    let mut entries = Vec::new();
    while store.replay(&mut entries).unwrap() {}
    assert_eq!(entries.len(), 500);
    disk.set_capacity(u64::MAX);
    for _ in 0..200 {
        end_turn(&mut store);
    }
    store.admit().unwrap();
}

#[test]
fn a_compaction_of_dropped_rows_runs_in_slices() {
    let slice_count = |range_count: u32| {
        let disk = SimDisk::new(1);
        let mut store = open(&disk);
        for number in 0..4_000_u32 {
            store.put(row(&number.to_be_bytes()), &noise(number, 500)).unwrap();
        }
        store.checkpoint().unwrap();
        let length = 4_000 / range_count;
        for from in (0..range_count).map(|number| number * length) {
            store.drop_groups(1, &from.to_be_bytes(), &(from + length).to_be_bytes()).unwrap();
        }
        store.checkpoint().unwrap();
        (0..).take_while(|_| store.maintain(32 << 10).unwrap() == storage::Work::More).count()
    };
    assert!(slice_count(200) > 10);
    assert_eq!(slice_count(1), 1, "a range is passed over in one seek");
}

#[test]
fn removing_a_few_large_rows_frees_space_within_half_a_minute() {
    let disk = SimDisk::new(1);
    disk.set_capacity(ALL);
    let mut store = open(&disk);
    (10..5_000_u32).for_each(|number| store.put(row(&number.to_be_bytes()), b"small").unwrap());
    (0..7_u32).for_each(|number| store.put(row(&number.to_be_bytes()), &vec![7; 2 << 20]).unwrap());
    store.checkpoint().unwrap();
    (0..1_000).for_each(|_| end_turn(&mut store));
    assert!(store.admit().is_err());
    (0..7_u32).for_each(|number| store.delete(row(&number.to_be_bytes())).unwrap());
    for time in (0..30_000).step_by(50) {
        store.set_time(time);
        end_turn(&mut store);
    }
    assert!(store.admit().is_ok(), "{:?}", store.usage());
}

#[test]
fn removals_are_refused_before_the_log_is_stuck() {
    let disk = SimDisk::new(1);
    // Too little for the whole reserve.
    disk.set_capacity(FREE_MIN / 2);
    let mut store = open(&disk);
    (0..1_000).for_each(|_| end_turn(&mut store));
    disk.set_capacity(disk.used());
    store.put(row(&[0; 4]), b"state").unwrap();
    store.checkpoint().unwrap();
    let mut counter = 0;
    while store.has_room_for_removals() {
        counter += 1;
        store.append(1, EntryId { actor: 1, counter }, &[7; 50]).unwrap();
        end_turn(&mut store);
        assert!(store.flushed() >= store.flush_ticket(), "turn {counter} waits for space");
    }
    assert!(counter > 1_000, "{counter}");
}

#[test]
fn the_active_segment_is_freed_too() {
    for flush in [FlushPolicy::Always, FlushPolicy::Os] {
        let disk = SimDisk::new(1);
        let options = Options { flush, free_bytes_min: FREE_MIN, ..Options::default() };
        let open = || DurableStore::open(disk.process(), disk.process(), options.clone()).unwrap();
        let (mut store, count) = (open().0, 8_000);
        for counter in 1..=count {
            store.append(1, EntryId { actor: 1, counter }, &[7; 1_000]).unwrap();
            end_turn(&mut store);
        }
        disk.set_capacity(disk.used() + FREE_MIN / 2);
        (0..1_000).for_each(|_| end_turn(&mut store));
        assert!(store.admit().is_err(), "a peer may still ask for the entries");
        store.flush().unwrap();
        store.forget(1, 1, count).unwrap();
        store.set_time(5_000);
        (0..1_000).for_each(|_| end_turn(&mut store));
        store.flush().unwrap();
        (0..1_000).for_each(|_| end_turn(&mut store));
        assert!(store.admit().is_ok(), "{flush:?}: {:?}", store.usage());
        drop(store);
        disk.crash(Crash::PowerLosesAll);
        assert_eq!(open().1.damage, []);
    }
}

#[test]
fn a_segment_that_found_no_room_does_not_return_after_a_power_loss() {
    let options = Options {
        flush: FlushPolicy::Always,
        segment_bytes: 200,
        free_bytes_min: 0,
        ..Options::default()
    };
    let append = |store: &mut DurableStore, counter| {
        store.append(1, EntryId { actor: 1, counter }, &[7; 100])?;
        store.commit_turn(Millis(0))
    };
    for seed in 0..2_000 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let disk = SimDisk::new(seed);
        let open = || DurableStore::open(disk.process(), disk.process(), options.clone()).unwrap();
        let (mut store, _) = open();
        disk.set_capacity(disk.used() + rng.u64(..600));
        let mut acked = (1..).take_while(|counter| append(&mut store, *counter).is_ok()).count();
        disk.set_capacity(u64::MAX);
        disk.die_at(disk.change_count() + rng.u64(1..6));
        acked += usize::from(store.commit_turn(Millis(0)).is_ok());
        drop(store);
        disk.crash(Crash::Power);

        let (mut store, report) = open();
        assert!(report.damage.is_empty(), "seed {seed}: {report:?}");
        let mut entries = Vec::new();
        while store.replay(&mut entries).unwrap() {}
        assert!(entries.len() >= acked, "seed {seed}: {} of {acked} are left", entries.len());
    }
}
