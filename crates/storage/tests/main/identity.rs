//! The identity file: directory ownership and detection of lost log tails.

use std::assert_matches;

use storage::{
    Crash, Disk, DurableStore, EntryId, FlushPolicy, Millis, Options, Report, SimDisk, Store,
    StoreError,
};

fn options() -> Options {
    let flush = FlushPolicy::Always;
    Options { store: 77, cluster: 9, flush, free_bytes_min: 0, ..Options::default() }
}

fn open(data: &SimDisk, identity: &SimDisk) -> (DurableStore, Report) {
    let opened = DurableStore::open(data.process(), identity.process(), options());
    opened.unwrap()
}

fn append(store: &mut DurableStore, counter: u64) {
    store.append(1, EntryId { actor: 8, counter }, b"record").unwrap();
    store.commit_turn(Millis(0)).unwrap();
}

#[test]
fn two_processes_do_not_share_a_directory() {
    let (data, identity) = (SimDisk::new(1), SimDisk::new(2));
    let (store, _) = open(&data, &identity);
    let second = DurableStore::open(data.process(), identity.process(), options());
    assert_matches!(second, Err(StoreError::Locked));
    drop(store);
    open(&data, &identity);
}

#[test]
fn another_cluster_and_mixed_up_directories_are_refused() {
    let (data, identity) = (SimDisk::new(1), SimDisk::new(2));
    drop(open(&data, &identity));
    let other = Options { cluster: 10, ..options() };
    let opened = DurableStore::open(data.process(), identity.process(), other);
    assert_matches!(opened, Err(StoreError::Foreign { .. }));

    let (other_data, other_identity) = (SimDisk::new(3), SimDisk::new(4));
    let other = Options { store: 78, ..options() };
    drop(DurableStore::open(other_data.process(), other_identity.process(), other).unwrap());
    let opened = DurableStore::open(data.process(), other_identity.process(), options());
    assert_matches!(opened, Err(StoreError::Foreign { .. }));
}

#[test]
fn a_lost_identity_is_reported_and_recreated() {
    let (data, identity) = (SimDisk::new(1), SimDisk::new(2));
    let (mut store, _) = open(&data, &identity);
    append(&mut store, 1);
    drop(store);
    let fresh = SimDisk::new(3);
    let (store, report) = open(&data, &fresh);
    assert!(report.is_identity_lost, "{report:?}");
    drop(store);
    let (_, report) = open(&data, &fresh);
    assert!(!report.is_identity_lost, "{report:?}");
}

#[test]
fn a_restored_backup_on_a_full_disk_opens_when_there_is_space() {
    for room in 0..200 {
        let (data, identity) = (SimDisk::new(1), SimDisk::new(2));
        let (mut store, _) = open(&data, &identity);
        append(&mut store, 1);
        let end = store.usage().log_bytes;
        let backup = data.copy(3);
        drop(store);
        for _ in 0..3 {
            drop(open(&data, &identity));
        }
        // Trim the last segment's preallocated space.
        backup.process().cut("log-00000001", end).unwrap();
        backup.crash(Crash::Process);
        backup.set_capacity(backup.used() + room);
        for _ in 0..3 {
            // Opening may fail partway through creating the next segment.
            let opened = DurableStore::open(backup.process(), identity.process(), options());
            drop(opened);
            backup.crash(Crash::Process);
        }
        backup.set_capacity(u64::MAX);
        let (mut store, report) = open(&backup, &identity);
        assert!(report.damage.is_empty(), "{room} bytes of room: {report:?}");
        let mut record = Vec::new();
        assert!(store.entry(1, EntryId { actor: 8, counter: 1 }, &mut record).unwrap());
    }
}

#[test]
fn a_lost_segment_before_a_partly_created_one_is_reported() {
    let (data, identity) = (SimDisk::new(1), SimDisk::new(2));
    let (mut store, _) = open(&data, &identity);
    append(&mut store, 1);
    drop(store);
    let (mut store, _) = open(&data, &identity);
    append(&mut store, 2);
    drop(store);
    data.crash(Crash::Process);
    data.process().remove("log-00000002").unwrap();
    data.process().append("log-00000003", b"half a star").unwrap();
    let (_, report) = open(&data, &identity);
    assert!(report.is_tail_lost, "{report:?}");
}

#[test]
fn a_lost_tail_is_reported() {
    let (data, identity) = (SimDisk::new(1), SimDisk::new(2));
    let (mut store, _) = open(&data, &identity);
    for counter in 1..20 {
        append(&mut store, counter);
    }
    let older = data.copy(3);
    append(&mut store, 20);
    store.checkpoint().unwrap();
    append(&mut store, 21);
    append(&mut store, 22);
    drop(store);
    let (_, report) = open(&older, &identity);
    assert!(report.is_tail_lost, "{report:?}");
}
