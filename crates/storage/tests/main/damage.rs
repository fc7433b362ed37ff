//! Flipped bytes, missing files and other disk faults. Every loss must be reported.

use std::assert_matches;
use std::collections::BTreeSet;

use storage::{
    Affected, Crash, Damage, Disk, DurableStore, EntryId, FlushPolicy, Millis, Options, Report,
    Row, ScanControl, SimDisk, Store, StoreError, SyncFault,
};

use crate::conformance::seeds;
use crate::workload::{History, SHARDS, Snapshot, Workload, noise};

/// Whether rows of some shard may be wrong.
fn loses_rows(damage: &Damage) -> bool {
    let is_harmless = matches!(&damage.affected, Affected::Shards(shards) if shards.is_empty());
    !damage.is_covered && !is_harmless
}

fn options() -> Options {
    Options {
        store: 5,
        flush: FlushPolicy::Always,
        segment_bytes: 700,
        free_bytes_min: 0,
        ..Options::default()
    }
}

/// A directory with some history that was all acknowledged.
fn populated(seed: u64) -> (SimDisk, History) {
    let disk = SimDisk::new(seed);
    let mut history = History::new();
    let mut rng = fastrand::Rng::with_seed(seed);
    for _ in 0..2 {
        let mut workload = Workload::open(disk.process(), disk.process(), &options()).unwrap();
        workload.run(&mut history, &mut rng, 120).unwrap();
        workload.store.commit_turn(Millis(0)).unwrap();
        disk.crash(Crash::PowerLosesAll);
    }
    (disk, history)
}

/// One shard's rows, state and entries.
fn of_shard(snapshot: &Snapshot, shard: u16) -> Snapshot {
    let mut part = snapshot.clone();
    part.rows.retain(|(held, _, _), _| *held == shard);
    part.entries.retain(|(held, _), _| *held == shard);
    part.last.retain(|held, _| *held == shard);
    part
}

/// Whether the report lists damage to a shard's rows, and whether to its log entries.
fn reported(report: &Report, shard: u16) -> (bool, bool) {
    let concerns = |affected: &Affected| match affected {
        Affected::All => true,
        Affected::Shards(shards) => shards.contains(&shard),
    };
    let mut damage = report.damage.iter().filter(|damage| concerns(&damage.affected));
    let any = damage.clone().next().is_some();
    (damage.any(|damage| !damage.is_covered), any)
}

/// Opens a damaged directory and checks that every difference is reported.
fn check(disk: &SimDisk, history: &History, what: &str) -> Report {
    // Replay reads no table blocks, so no damage may prevent opening.
    let mut workload = Workload::open(disk.process(), disk.process(), &options()).expect(what);
    let report = workload.report.clone();
    for shard in SHARDS {
        let (rows_reported, entries_reported) = reported(&report, shard);
        let expected = of_shard(history.last(), shard);
        let found = match workload.content_of(history, shard) {
            Ok(found) => found,
            Err(StoreError::Damaged { shard: named, .. }) if named == shard => continue,
            Err(error) => panic!("{what}: {error:?}"),
        };
        let is_cut = report.cut.is_some() || report.is_tail_lost;
        assert!(
            found.rows == expected.rows && found.last == expected.last || rows_reported || is_cut,
            "{what}: unreported difference in the rows of shard {shard}: {report:?}"
        );
        assert!(
            found.entries == expected.entries || rows_reported || entries_reported || is_cut,
            "{what}: unreported difference in the entries of shard {shard}: {report:?}"
        );
    }
    report
}

#[test]
fn any_flipped_byte_is_reported_or_harmless() {
    let mut reactions: BTreeSet<(String, &str)> = BTreeSet::new();
    for seed in 0..seeds(1) {
        let (disk, history) = populated(seed);
        for name in disk.process().list().unwrap() {
            let len = usize::try_from(disk.process().len(&name).unwrap()).unwrap();
            // Flip every third byte, or every byte if `STARLING_SEEDS` is above 1.
            let stride = if seeds(1) > 1 { 1 } else { 3 };
            for at in (0..len).step_by(stride) {
                let copy = disk.copy(seed);
                assert!(copy.flip(&name, at, 1 << (at % 8)));
                let what = format!("seed {seed}, byte {at} of {len} of {name}");
                let report = check(&copy, &history, &what);
                let reaction = if !report.damage.is_empty() {
                    "damage"
                } else if report.cut.is_some() {
                    "cut"
                } else if !report.healed.is_empty() {
                    "healed"
                } else {
                    "found when read"
                };
                let kind = name.split('-').next().unwrap_or_default().to_owned();
                reactions.insert((kind, reaction));
            }
        }
    }
    // The outcomes must be exactly those listed in docs/formats/store.md.
    let documented = [
        ("identity", "healed"),
        ("log", "cut"),
        ("log", "damage"),
        ("manifest", "healed"),
        ("table", "found when read"),
        ("table", "healed"),
    ];
    let documented = documented.map(|(kind, reaction)| (kind.to_owned(), reaction));
    assert_eq!(reactions, BTreeSet::from(documented));
}

#[test]
fn damage_to_both_copies_is_reported() {
    for seed in 0..8 {
        let (disk, history) = populated(seed);
        // Opening removes files that the manifest does not list.
        let opened = disk.copy(seed);
        drop(Workload::open(opened.process(), opened.process(), &options()).unwrap());
        let named = opened.process().list().unwrap();
        for name in disk.process().list().unwrap().iter().filter(|name| named.contains(name)) {
            let len = usize::try_from(disk.process().len(name).unwrap()).unwrap();
            let copy = disk.copy(seed);
            let what = format!("seed {seed}, both copies of {name}");
            match name.split('-').next() {
                Some("identity") => {
                    assert!(copy.flip(name, 25, 1) && copy.flip(name, len - 1, 1));
                    assert!(check(&copy, &history, &what).is_identity_lost, "{what}");
                }
                Some("manifest") => {
                    assert!(copy.flip(name, 25, 1) && copy.flip(name, len - 1, 1));
                    let report = check(&copy, &history, &what);
                    assert!(report.damage.iter().any(loses_rows), "{what}: {report:?}");
                }
                Some("table") => {
                    // Both copies are at the end of the file and start with the magic bytes.
                    let mut bytes = vec![0; len];
                    disk.process().read_at(name, 0, &mut bytes).unwrap();
                    let is_magic = |at: &usize| bytes[*at..].starts_with(b"starTAB");
                    let copies: Vec<usize> = (0..len).filter(is_magic).collect();
                    assert_eq!(copies.len(), 2, "{what}");
                    assert!(copies.into_iter().all(|at| copy.flip(name, at, 1)));
                    let report = check(&copy, &history, &what);
                    assert!(report.damage.iter().any(loses_rows), "{what}: {report:?}");
                }
                _ => {}
            }
        }
    }
}

#[test]
fn a_missing_file_is_reported() {
    let mut reported_count = 0;
    for seed in 0..10 {
        let (disk, history) = populated(seed);
        for name in disk.process().list().unwrap() {
            let copy = disk.copy(seed);
            copy.process().remove(&name).unwrap();
            let report = check(&copy, &history, &format!("seed {seed} without {name}"));
            if name == "identity" {
                assert!(report.is_identity_lost);
            } else {
                // A segment that was just begun, or is about to be removed, is no loss.
                reported_count += usize::from(report.is_tail_lost || !report.damage.is_empty());
            }
        }
    }
    assert!(reported_count > 50, "{reported_count}");
}

#[test]
fn a_misdirected_write_is_reported() {
    for seed in 0..40 {
        let (disk, mut history) = populated(seed);
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut workload = Workload::open(disk.process(), disk.process(), &options()).unwrap();
        workload.run(&mut history, &mut rng, 10).unwrap();
        workload.store.commit_turn(Millis(0)).unwrap();
        for counter in 0..3 {
            let id = EntryId { actor: 999, counter };
            workload.store.append(SHARDS[0], id, b"not in the history").unwrap();
            if counter == 1 {
                disk.misdirect_next_append(rng.u64(..100));
            }
            workload.store.commit_turn(Millis(0)).unwrap();
        }
        disk.crash(Crash::Process);
        let report = check(&disk, &history, &format!("seed {seed}"));
        let is_reported =
            report.cut.is_some() || report.is_tail_lost || report.damage.iter().any(loses_rows);
        assert!(is_reported, "seed {seed}: {report:?}");
    }
}

#[test]
fn a_disk_that_ignores_flushes_is_detected() {
    let mut reported_count = 0;
    for seed in 0..40 {
        let disk = SimDisk::new(seed);
        let mut history = History::new();
        let mut rng = fastrand::Rng::with_seed(seed);
        let other = SimDisk::new(seed);
        let mut workload = Workload::open(disk.process(), other.process(), &options()).unwrap();
        workload.run(&mut history, &mut rng, 60).unwrap();
        workload.store.commit_turn(Millis(0)).unwrap();
        disk.set_sync_fault(SyncFault::Lying);
        workload.run(&mut history, &mut rng, 60).unwrap();
        workload.store.commit_turn(Millis(0)).unwrap();
        disk.crash(Crash::PowerLosesAll);
        disk.set_sync_fault(SyncFault::Honest);
        let workload = Workload::open(disk.process(), other.process(), &options()).unwrap();
        reported_count += usize::from(workload.report.is_tail_lost);
    }
    assert!(reported_count > 30, "only {reported_count} lost tails were detected");
}

#[test]
fn nothing_is_acknowledged_after_a_failed_flush() {
    let disk = SimDisk::new(1);
    let mut workload = Workload::open(disk.process(), disk.process(), &options()).unwrap();
    let store = &mut workload.store;
    store.append(3, EntryId { actor: 1, counter: 1 }, b"safe").unwrap();
    store.commit_turn(Millis(0)).unwrap();
    let safe = store.flush_ticket();
    assert!(store.flushed() >= safe);
    store.append(3, EntryId { actor: 1, counter: 2 }, b"lost").unwrap();
    let ticket = store.flush_ticket();
    disk.set_sync_fault(SyncFault::Failing);
    assert_matches!(store.commit_turn(Millis(0)), Err(StoreError::Disk { .. }));
    disk.set_sync_fault(SyncFault::Honest);
    assert!(store.commit_turn(Millis(0)).is_err(), "a flush failure is permanent");
    assert!(store.append(3, EntryId { actor: 1, counter: 3 }, b"").is_err());
    assert!(store.flushed() >= safe);
    assert!(store.flushed() < ticket);
}

#[test]
fn a_full_disk_buffers_the_turn_until_there_is_space() {
    for seed in 0..40 {
        let disk = SimDisk::new(seed);
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut history = History::new();
        let mut workload = Workload::open(disk.process(), disk.process(), &options()).unwrap();
        workload.run(&mut history, &mut rng, 60).unwrap();
        disk.set_capacity(disk.used() + rng.u64(..400));
        let mut full_count = 0;
        for _ in 0..100 {
            // A step that hits the full disk still counts: entries and rows stay in memory, and
            // only turns and checkpoints fail.
            match workload.run(&mut history, &mut rng, 1) {
                Err(StoreError::Full { what: "disk" }) => full_count += 1,
                outcome => outcome.unwrap(),
            }
        }
        assert!(full_count > 0, "seed {seed}");
        assert_eq!(workload.content(&history).unwrap(), *history.last(), "seed {seed}");
        disk.set_capacity(u64::MAX);
        workload.store.commit_turn(Millis(0)).unwrap();
        workload.store.checkpoint().unwrap();
        assert_eq!(workload.content(&history).unwrap(), *history.last(), "seed {seed}");
        disk.crash(Crash::PowerLosesAll);
        let mut workload = Workload::open(disk.process(), disk.process(), &options()).unwrap();
        assert!(workload.report.damage.is_empty(), "seed {seed}: {:?}", workload.report);
        assert_eq!(workload.content(&history).unwrap(), *history.last(), "seed {seed}");
    }
}

#[test]
fn low_space_refuses_ordinary_writes_before_the_disk_is_full() {
    let disk = SimDisk::new(1);
    disk.set_capacity(100_000);
    let options = Options { free_bytes_min: 50_000, ..options() };
    let (mut store, _) = DurableStore::open(disk.process(), disk.process(), options).unwrap();
    let mut counter = 0;
    while store.admit().is_ok() {
        counter += 1;
        store.append(1, EntryId { actor: 1, counter }, &[0; 100]).unwrap();
        store.commit_turn(Millis(0)).unwrap();
        assert!(counter < 1000, "never refused");
    }
    assert_matches!(store.admit(), Err(StoreError::Full { what: "disk" }));
    assert!(store.usage().is_disk_low);
    counter += 1;
    store.append(1, EntryId { actor: 1, counter }, b"repair still works").unwrap();
    store.commit_turn(Millis(0)).unwrap();
    disk.set_capacity(u64::MAX);
    for _ in 0..100 {
        store.commit_turn(Millis(0)).unwrap();
    }
    store.admit().unwrap();
}

#[test]
fn a_read_error_is_never_an_absent_row() {
    let disk = SimDisk::new(1);
    let options = Options { memory_bytes: 400_000, ..options() };
    let (mut store, _) =
        DurableStore::open(disk.process(), disk.process(), options.clone()).unwrap();
    let row = Row { shard: 1, group: b"g", column: b"c" };
    store.put(row, b"value").unwrap();
    store.checkpoint().unwrap();
    store.close().unwrap();
    let (mut store, _) = DurableStore::open(disk.process(), disk.process(), options).unwrap();
    let names = disk.process().list().unwrap();
    let table = names.iter().find(|name| name.starts_with("table-")).unwrap();
    disk.fail_reads(Some(table));
    assert_matches!(store.get(row), Err(StoreError::Disk { .. }));
    let mut visit = |_: &[u8], _: &[u8]| ScanControl::Continue;
    assert!(store.scan_group(row, &mut visit).is_err());
    assert!(store.scan_group_back(row, &mut visit).is_err());
    assert!(store.scan_shard(1, b"", &mut |_, _| ScanControl::Continue).is_err());
    disk.fail_reads(None);
    assert!(disk.flip(table, 12, 1));
    assert_matches!(store.get(row), Err(StoreError::Damaged { shard: 1, .. }));
    assert!(disk.flip(table, 12, 1));
    assert_eq!(store.get(row).unwrap(), Some(&b"value"[..]));
}

/// A damaged shard is dropped and fetched again. Its blocks stay in their table until compaction.
#[test]
fn compaction_reads_no_dropped_blocks() {
    let column: &[u8] = b"c";
    let value_of = |shard: u16, group: [u8; 2]| noise(shard * 200 + u16::from_be_bytes(group), 500);
    for (seed, drops_shard) in (0..20_u16).zip([true, false].into_iter().cycle()) {
        let disk = SimDisk::new(seed.into());
        let open = || DurableStore::open(disk.process(), disk.process(), options()).unwrap().0;
        let mut store = open();
        let groups: Vec<[u8; 2]> = (0..200_u16).map(u16::to_be_bytes).collect();
        for (shard, group) in (1..=3).flat_map(|shard| groups.iter().map(move |it| (shard, it))) {
            store.put(Row { shard, group, column }, &value_of(shard, *group)).unwrap();
        }
        store.checkpoint().unwrap();
        store.close().unwrap();
        let names = disk.process().list().unwrap();
        let table = names.iter().find(|name| name.starts_with("table-")).unwrap();
        let mut bytes = vec![0; usize::try_from(disk.process().len(table).unwrap()).unwrap()];
        disk.process().read_at(table, 0, &mut bytes).unwrap();
        // A scan reads the blocks at the ends of a dropped range, and so may compaction.
        let (shard, row) = (1 + seed % 3, if drops_shard { seed / 6 * 60 } else { 100 });
        let value = value_of(shard, groups[0]);
        let first = bytes.windows(500).position(|it| it == value).unwrap();
        assert!(disk.flip(table, first + usize::from(row) * 500, 1));
        let mut store = open();
        assert!(store.scan_shard(shard, b"", &mut |_, _| ScanControl::Continue).is_err());
        match drops_shard {
            true => store.drop_shard(shard).unwrap(),
            false => store.drop_groups(shard, &groups[0], &[0xff]).unwrap(),
        }
        for group in &groups[..3] {
            store.put(Row { shard, group, column }, b"again").unwrap();
            store.checkpoint().unwrap();
        }
        store.compact_all().unwrap();
        assert!(!disk.process().list().unwrap().contains(table), "seed {seed}");
        for other in 1..=3 {
            let mut count = 0;
            let mut visit = |_: Row<'_>, _: &[u8]| {
                count += 1;
                ScanControl::Continue
            };
            store.scan_shard(other, b"", &mut visit).unwrap();
            assert_eq!(count, if other == shard { 3 } else { 200 }, "seed {seed}");
        }
    }
}
