//! A crash leaves every turn and every transaction whole, or nothing of it.

use storage::{Crash, DurableStore, EntryId, FlushPolicy, Options, SimDisk, Store, StoreError};

fn open(disk: &SimDisk) -> Result<DurableStore, StoreError> {
    let (flush, segment_bytes) = (FlushPolicy::Always, 400);
    let options = Options { flush, segment_bytes, free_bytes_min: 0, ..Options::default() };
    let (store, report) = DurableStore::open(disk.process(), disk.process(), options)?;
    assert_eq!(report.damage, []);
    Ok(store)
}

fn append(store: &mut DurableStore, counters: impl Iterator<Item = u64>) -> Result<(), StoreError> {
    for counter in counters {
        let shard = u16::from(counter % 2 == 0);
        store.append(shard, EntryId { actor: 1, counter }, &[7; 90])?;
    }
    Ok(())
}

/// Writes groups of ten entries; a transaction begins in the turn in which the last one ends.
fn write(store: &mut DurableStore, answered: &mut u64) -> Result<(), StoreError> {
    append(store, 0..10)?;
    for first in [10, 20, 30] {
        store.begin_transaction();
        for counter in first..first + 9 {
            append(store, counter..counter + 1)?;
            store.commit_turn(storage::Millis(0))?;
            *answered = first;
        }
        append(store, first + 9..first + 10)?;
        assert!(store.end_transaction());
    }
    Ok(())
}

/// Counts the entries, which must be the same for a replay and for peers.
fn count(store: &mut DurableStore) -> u64 {
    let mut entries = Vec::new();
    while store.replay(&mut entries).unwrap() {}
    let count = entries.len() as u64;
    for counter in 0..40 {
        let (shard, id) = (u16::from(counter % 2 == 0), EntryId { actor: 1, counter });
        assert_eq!(store.entry(shard, id, &mut Vec::new()).unwrap(), counter < count);
    }
    count
}

#[test]
fn a_crash_at_any_write_leaves_whole_transactions_and_all_that_were_answered() {
    for seed in 0..400 {
        let disk = SimDisk::new(seed);
        let (mut store, mut answered) = (open(&disk).unwrap(), 0);
        disk.die_at(disk.change_count() + seed / 4);
        _ = write(&mut store, &mut answered);
        drop(store);
        let crash = if seed % 2 == 0 { Crash::Process } else { Crash::Power };
        disk.crash(crash);
        // Recovery is interrupted too.
        disk.die_at(disk.change_count() + seed % 13);
        drop(open(&disk));
        disk.crash(crash);
        let kept = count(&mut open(&disk).unwrap());
        assert!(kept.is_multiple_of(10) && kept >= answered, "seed {seed}: {kept}, {answered}");
        assert_eq!(count(&mut open(&disk).unwrap()), kept, "seed {seed}");
    }
}

#[test]
fn a_transaction_that_ends_in_its_turn_is_one_with_it() {
    for seed in 0..100 {
        let disk = SimDisk::new(seed);
        let mut store = open(&disk).unwrap();
        append(&mut store, 0..10).unwrap();
        for counters in [10..20, 20..20, 20..30] {
            let before = store.flush_ticket();
            store.begin_transaction();
            append(&mut store, counters.clone()).unwrap();
            assert!(!store.end_transaction());
            assert_eq!(store.flush_ticket() == before, counters.is_empty());
        }
        disk.die_at(disk.change_count() + seed % 4);
        _ = store.commit_turn(storage::Millis(0));
        drop(store);
        disk.crash(Crash::Power);
        assert!(count(&mut open(&disk).unwrap()).is_multiple_of(30), "seed {seed}");
    }
}

#[test]
fn no_checkpoint_is_due_in_a_transaction() {
    let mut store = open(&SimDisk::new(1)).unwrap();
    store.begin_transaction();
    store.ask_for_checkpoint();
    assert!(!store.is_checkpoint_due());
    store.end_transaction();
    assert!(store.is_checkpoint_due());
}

#[test]
fn disorder_is_durable_with_what_caused_or_ended_it() {
    let disk = SimDisk::new(1);
    let reopen = |store: DurableStore| {
        drop(store);
        disk.crash(Crash::Power);
        open(&disk).unwrap()
    };
    let mut store = open(&disk).unwrap();
    // A snapshot changes rows, and logs nothing.
    store.set_unordered(true);
    store.checkpoint().unwrap();
    let mut store = reopen(reopen(store));
    assert!(store.is_unordered());

    append(&mut store, 0..1).unwrap();
    store.set_unordered(false);
    let mut store = reopen(store);
    assert_eq!((count(&mut store), store.is_unordered()), (0, true));

    store.set_unordered(false);
    store.commit_turn(storage::Millis(0)).unwrap();
    let last_unordered = |store: &DurableStore| store.log_order().unwrap().last_unordered_mark();
    assert!(last_unordered(&store).is_some());
    let store = reopen(store);
    assert!(!store.is_unordered() && last_unordered(&store).is_some());
}
