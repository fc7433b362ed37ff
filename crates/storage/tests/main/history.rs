//! The log as an archiver reads it, also after peers and recovery are done with it.

use storage::{
    DurableStore, EntryId, FlushPolicy, LogHistory, Logged, Millis, Options, ScanControl, SimDisk,
    Store,
};

const FREE_MIN: u64 = 100 << 10;

fn open(disk: &SimDisk) -> DurableStore {
    let (flush, segment_bytes) = (FlushPolicy::Always, 4 << 10);
    let options = Options { flush, segment_bytes, free_bytes_min: FREE_MIN, ..Options::default() };
    DurableStore::open(disk.process(), disk.process(), options).unwrap().0
}

/// Logs entries that are forgotten at once, and lets the store drop their segments.
fn write(store: &mut DurableStore, counters: std::ops::RangeInclusive<u64>) {
    for counter in counters {
        store.admit().unwrap();
        store.set_time(counter);
        store.append(1, EntryId { actor: 1, counter }, &[7; 200]).unwrap();
        store.commit_turn(Millis(0)).unwrap();
        store.forget(1, 1, counter).unwrap();
        if counter % 50 == 0 {
            store.checkpoint().unwrap();
            store.maintain(1 << 20).unwrap();
        }
    }
}

/// The counters of all entries, read in pages that are smaller than a record.
fn read_all(store: &mut DurableStore) -> Vec<u64> {
    let (mut from, until, mut counters) = (0, store.mark(), Vec::new());
    store.commit_turn(Millis(0)).unwrap();
    while from < until {
        let mut visit = |logged: Logged<'_>| {
            if let Logged::Entry { id, .. } = logged {
                counters.push(id.counter);
            }
            ScanControl::Continue
        };
        from = store.read(from..until, 100, &mut visit).unwrap().unwrap().end;
    }
    counters
}

#[test]
fn history_is_kept_only_when_asked_for_and_across_a_restart() {
    let disk = SimDisk::new(1);
    let mut store = open(&disk);
    write(&mut store, 1..=500);
    assert_eq!(store.usage().history_bytes, 0);
    assert!(read_all(&mut store).len() < 200);
    store.keep_history(1 << 30);
    write(&mut store, 501..=1_000);
    store.close().unwrap();
    let mut store = open(&disk);
    write(&mut store, 1_001..=1_500);
    assert!(read_all(&mut store).ends_with(&Vec::from_iter(501..=1_500)));
}

#[test]
fn history_stays_within_its_limit() {
    let mut store = open(&SimDisk::new(1));
    store.keep_history(50 << 10);
    write(&mut store, 1..=2_000);
    let bytes = store.usage().history_bytes;
    assert!((30 << 10..80 << 10).contains(&bytes), "{bytes}");
    assert!(read_all(&mut store).ends_with(&Vec::from_iter(1_850..=2_000)));
}

#[test]
fn history_never_fills_a_disk() {
    let disk = SimDisk::new(1);
    disk.set_capacity(6 * FREE_MIN);
    let mut store = open(&disk);
    store.keep_history(1 << 30);
    write(&mut store, 1..=10_000);
    assert!(store.usage().history_bytes > 0);
}
