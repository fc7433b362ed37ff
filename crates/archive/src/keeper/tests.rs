//! Merging under everything that can happen beside it, its arithmetic, and what stray files do.

use std::assert_matches;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use causality::{Instant, Millis};
use wire::archive::Cluster;

use super::merging::{MERGED_SIZE_MAX, plan};
use super::*;
use crate::archiver::bases::EARLIEST_PART;
use crate::bucket::{Bucket, BucketError, Creation, Listed, MemoryBucket};
use crate::feed::change::ChangesPart;
use crate::names::{LATEST, Object, changes_name, log_name, numbers_in};
use crate::records::{Base, LogObject, Time};
use crate::series::Listing;
use crate::{Archiver, ChangeReader, Options, Position, sweep};

/// The objects of each series. The first 32 are due to be merged.
const COUNT: u64 = 40;

type Hook = Box<dyn FnMut(u32) -> Result<(), BucketError> + Send>;

/// A bucket that tells a hook of each call, by its number, before it makes it.
struct Hooked(Arc<MemoryBucket>, Mutex<(u32, Hook)>);

impl Hooked {
    fn call(&self) -> Result<&MemoryBucket, BucketError> {
        let (count, hook) = &mut *self.1.lock().unwrap();
        *count += 1;
        hook(*count).map(|()| &*self.0)
    }
}

impl std::fmt::Debug for Hooked {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl Bucket for Hooked {
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BucketError> {
        self.call()?.get(name)
    }

    fn create(&self, name: &str, bytes: &[u8]) -> Result<Creation, BucketError> {
        self.call()?.create(name, bytes)
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), BucketError> {
        self.call()?.put(name, bytes)
    }

    fn delete(&self, names: &[String]) -> Result<(), BucketError> {
        names.chunks(1).try_for_each(|one| self.call()?.delete(one))
    }

    fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, BucketError> {
        self.call()?.list(folder, after)
    }
}

fn open(bucket: &Arc<dyn Bucket>) -> Archive {
    let cluster = Cluster { id: 7, shard_count: 1, ..Cluster::default() };
    Archive::open_or_create(bucket, None, &(Arc::new(|| [1_u8; 16]) as _), &cluster).unwrap()
}

/// An archive whose log and feed have [`COUNT`] objects.
fn filled() -> (Arc<MemoryBucket>, Archive) {
    let bucket = Arc::new(MemoryBucket::default());
    let archive = open(&(Arc::clone(&bucket) as _));
    let mut catalog = Catalog::load(&archive).unwrap();
    catalog.bases.push(Base::begin(&catalog, Time::default(), [(0, None)].into()));
    for number in 0..COUNT {
        catalog.next = number + 1;
        let object =
            LogObject { records: vec![], catalog_at: number, catalog: Some(catalog.clone()) };
        archive.put(&log_name(number), &archive.seal(&log_name(number), &object)).unwrap();
        let name = changes_name(number, 0);
        let part = ChangesPart { is_last: true, ..ChangesPart::default() };
        archive.put(&name, &archive.seal(&name, &part)).unwrap();
    }
    (bucket, archive)
}

fn merge_all(archive: &Archive) -> Result<Findings, Error> {
    let catalog = Catalog::load(archive)?;
    let mut keeper = Keeper::new(archive.clone(), &catalog, 16);
    let findings = keeper.inspect(&catalog)?;
    while keeper.merge_next()? {}
    Ok(findings)
}

/// Reads the log and the feed from a number on, in all ways.
fn check_readable(archive: &Archive, first: u64) {
    let read = archive.logs(first..COUNT).map(|object| object.unwrap().1.catalog_at);
    assert!(read.eq(first..COUNT));
    let oldest = Position::oldest(archive).unwrap();
    assert!(oldest.object() <= first);
    let mut reader = ChangeReader::new(archive.clone(), oldest).unwrap();
    reader.check().unwrap();
    while reader.read().unwrap().is_some() {}
    assert_eq!(reader.position().object(), COUNT);
    assert_eq!(archive.end().unwrap().next, COUNT);
}

/// Runs `main` once for each of its calls of the bucket, with `between` just before that call.
fn at_each_call(
    main: impl Fn(&Archive),
    between: fn(&Archive) -> Result<(), BucketError>,
    check: impl Fn(&MemoryBucket, &Archive),
) {
    // The first call opens the archive.
    for at in 2.. {
        let (bucket, archive) = filled();
        let other = archive.clone();
        let hook: Hook = Box::new(move |count| if count == at { between(&other) } else { Ok(()) });
        let hooked = Arc::new(Hooked(Arc::clone(&bucket), Mutex::new((0, hook))));
        main(&Archive::open(Arc::clone(&hooked) as _, None, Arc::new(|| [1_u8; 16])).unwrap());
        check(&bucket, &archive);
        if hooked.1.lock().unwrap().0 < at {
            return assert!(at > 40, "{at} calls");
        }
    }
}

fn check_merged(bucket: &MemoryBucket, archive: &Archive) {
    check_readable(archive, 0);
    assert!(merge_all(archive).unwrap().losses.is_empty());
    check_readable(archive, 0);
    // The labels, and in each series two merged objects and eight single ones.
    assert_eq!(bucket.objects().len(), 2 + 2 * (2 + 8));
}

#[test]
fn a_merge_that_ends_at_any_point_loses_nothing_and_is_finished_by_the_next() {
    at_each_call(|it| drop(merge_all(it)), |_| Err("killed".into()), check_merged);
}

#[test]
fn a_second_keeper_may_merge_at_any_point_of_the_first() {
    let merge = |archive: &Archive| assert!(merge_all(archive).unwrap().losses.is_empty());
    at_each_call(merge, |it| Ok(merge_all(it).map(drop)?), check_merged);
}

#[test]
fn a_merge_at_any_point_of_a_reader_goes_unnoticed() {
    at_each_call(|it| check_readable(it, 0), |it| Ok(merge_all(it).map(drop)?), check_merged);
}

#[test]
fn retention_at_any_point_of_a_merge_keeps_what_is_needed() {
    fn give_up(archive: &Archive) -> Result<(), BucketError> {
        let mut catalog = Catalog::load(archive)?;
        catalog.bases[0].log = 20;
        Ok(sweep(archive, &catalog)?)
    }
    let check = |bucket: &MemoryBucket, archive: &Archive| {
        give_up(archive).unwrap();
        check_readable(archive, 20);
        let objects = bucket.objects();
        assert!(objects.keys().filter_map(|name| numbers_in(name)).all(|it| it.end > 20));
    };
    at_each_call(|it| drop(merge_all(it).unwrap()), give_up, check);
}

#[test]
fn an_archiver_that_has_slept_through_a_merge_is_overtaken_and_not_read() {
    let (bucket, archive) = filled();
    let old = Catalog::load_before(&archive, 5).unwrap();
    merge_all(&archive).unwrap();
    // It has something to write at once, as it gives up the base that was being copied.
    let mut sleeper = Archiver::new(archive.clone(), old, Options::default(), &Cluster::default());
    assert_matches!(sleeper.store(Instant(0), Millis(0)), Err(Error::Overtaken(_)));
    assert!(bucket.objects().contains_key(&log_name(5)));
    assert!(archive.log(5).unwrap().records.is_empty());
    check_merged(&bucket, &archive);
}

/// Two archivers that have something to write. The second has started after the last object of the
/// first was lost.
fn beside_a_lost_end() -> (Archive, [Archiver; 2]) {
    let (bucket, archive) = filled();
    let start =
        |catalog| Archiver::new(archive.clone(), catalog, Options::default(), &Cluster::default());
    let mut first = start(Catalog::resume(&archive).unwrap());
    first.store(Instant(0), Millis(0)).unwrap();
    bucket.objects().retain(|name, _| *name != log_name(COUNT) && name != LATEST);
    let stored = first.stored_catalog();
    first.on_findings(Keeper::new(archive.clone(), &stored, 16).inspect(&stored).unwrap()).unwrap();
    let mut catalog = Catalog::resume(&archive).unwrap();
    assert_eq!(catalog.next, COUNT);
    // Or it would write the very object that is lost.
    catalog.doubts.push((Millis(1), Millis(2)));
    let second = start(catalog);
    (archive, [first, second])
}

#[test]
fn an_archiver_does_not_go_on_after_the_object_that_another_wrote_for_its_lost_one() {
    let (archive, [mut first, mut second]) = beside_a_lost_end();
    second.store(Instant(0), Millis(0)).unwrap();
    assert_matches!(first.store(Instant(0), Millis(0)), Err(Error::Overtaken(_)));
    assert_eq!(archive.end().unwrap().next, COUNT + 1);
}

#[test]
fn no_archiver_fills_a_hole_that_another_has_gone_on_after() {
    let (archive, [mut first, mut second]) = beside_a_lost_end();
    first.store(Instant(0), Millis(0)).unwrap();
    assert_matches!(second.store(Instant(0), Millis(0)), Err(Error::Overtaken(_)));
    assert_matches!(archive.log(COUNT), Err(Error::Missing(_)));
    let losses = Catalog::resume(&archive).unwrap().losses.to_string();
    assert!(losses.starts_with("the object log/000000000040 is missing"), "{losses}");
}

#[test]
fn a_new_archive_in_the_same_place_is_neither_mended_nor_swept() {
    let (bucket, archive) = filled();
    let catalog = Catalog::load(&archive).unwrap();
    bucket.objects().clear();
    let random: crate::Random = Arc::new(|| [2; 16]);
    Archive::open_or_create(&(bucket as _), None, &random, &Cluster::default()).unwrap();
    let inspected = Keeper::new(archive.clone(), &catalog, 16).inspect(&catalog);
    assert_matches!(inspected, Err(Error::Overtaken(_)));
    assert_matches!(sweep(&archive, &catalog), Err(Error::Overtaken(_)));
}

#[test]
fn a_damaged_object_is_found_and_never_merged_and_is_no_loss_once_it_is_back() {
    let (bucket, archive) = filled();
    let sound = bucket.objects().insert(log_name(3), b"rot".to_vec()).unwrap();
    let catalog = Catalog::load(&archive).unwrap();
    let mut keeper = Keeper::new(archive.clone(), &catalog, 16);
    let mut round = || {
        keeper.read_again();
        keeper.inspect(&catalog).unwrap();
        while keeper.merge_next().unwrap() || keeper.read_next().unwrap().is_some() {}
        keeper.inspect(&catalog).unwrap().losses.to_string()
    };
    assert!(round().starts_with("the object log/000000000003 is damaged"));
    bucket.objects().insert(log_name(3), sound);
    assert_eq!(round(), "no object is lost");
    check_merged(&bucket, &archive);
    bucket.objects().get_mut(&Series::Log.merged_name(&(16..32))).unwrap().pop();
    assert!(round().starts_with("the object log-merged/000000000016-000000000031 is damaged"));
}

#[test]
fn without_their_newest_objects_the_log_and_the_feed_end_after_the_merged_ones() {
    let (bucket, archive) = filled();
    // The first 16 stay single then.
    bucket.objects().retain(|name, _| numbers_in(name) != Some(0..1));
    merge_all(&archive).unwrap();
    bucket.objects().retain(|name, _| numbers_in(name).is_none_or(|it| it.start < 32));
    assert_eq!((archive.end().unwrap().next, end_of_feed(&archive).unwrap()), (32, Some(32)));
}

#[test]
fn stray_files_change_nothing_whatever_their_names() {
    let (bucket, archive) = filled();
    let names = "log/18446744073709551615 log/999999999999 log/000000000900 log/41 log/-1 \
        log/+00000000041 base/18446744073709551615-00000-000000 changes/999999999999-000000 \
        changes/18446744073709551615-000000 log-merged/000000000000-000000001023 \
        log-merged/000000000016-000000000000 changes-merged/000000000032-000000000047";
    bucket.objects().extend(names.split(' ').map(|name| (name.to_owned(), Vec::new())));
    check_readable(&archive, 0);
    assert!(merge_all(&archive).unwrap().losses.is_empty());
    check_readable(&archive, 0);
    assert_eq!(Catalog::resume(&archive).unwrap().next, COUNT);
}

/// The most objects that a series has while `count` objects of one size are written and kept.
fn objects_count(count: u64, size: u64) -> u64 {
    const PERIOD: u64 = Keeper::MERGED_COUNT;
    let object = |numbers: Range<u64>, size| Object { name: String::new(), size, numbers };
    let mut listing = Listing::default();
    let mut counts = Vec::new();
    for number in 0..4 * PERIOD {
        listing.single.push(object(number..number + 1, size));
        counts.push((listing.single.len() + listing.merged.len()) as u64);
        // An inspection comes after at most 100 objects.
        let is_inspected = number.is_multiple_of(128);
        let merges = if is_inspected { plan(&listing, number + 1, PERIOD) } else { Vec::new() };
        for merge in merges {
            let size = size * merge.members.len() as u64;
            assert!(size <= MERGED_SIZE_MAX);
            listing.single.retain(|it| !merge.numbers.contains(&it.numbers.start));
            listing.merged.push(object(merge.numbers, size));
        }
    }
    // From the second period on, each is the one before it with some more objects.
    let peak = |period: &[u64]| period.iter().copied().max().unwrap();
    let peaks: Vec<u64> = counts.chunks(counts.len() / 4).map(peak).collect();
    assert_eq!(peaks[3] - peaks[2], peaks[2] - peaks[1]);
    peaks[1] + count.div_ceil(PERIOD) * (peaks[2] - peaks[1])
}

#[test]
fn fourteen_days_of_constant_writes_are_fewer_than_50_000_objects() {
    // Retention keeps up to a day more: the base before the oldest moment, and its log.
    const DAYS: u64 = 15;
    let bases_count = DAYS * EARLIEST_PART * 64;
    // Objects in a second, in a directory and in S3; bytes in a second; 2 with a feed.
    let loads = [(5, 100, 2), (5, 120_000, 2), (5, 500_000, 1), (1, 120_000, 2), (1, 500_000, 1)];
    for (per_second, rate, series_count) in loads {
        let count = series_count * objects_count(DAYS * 86_400 * per_second, rate / per_second);
        assert!(bases_count + count < 50_000, "{per_second}, {rate}: {bases_count} + {count}");
    }
}

/// Seed 600002 of `backups`: an archiver gave up for good on one failed request.
#[test]
fn a_damaged_label_is_not_final_while_its_copy_cannot_be_fetched() {
    let sound = Arc::new(MemoryBucket::default());
    sound.put(crate::LABELS[0], b"damaged").unwrap();
    let hook: Hook = Box::new(|call| if call == 2 { Err("no answer".into()) } else { Ok(()) });
    let bucket = Arc::new(Hooked(sound, Mutex::new((0, hook))));
    let opened = Archive::open(bucket, None, Arc::new(Default::default));
    assert_matches!(opened, Err(Error::Bucket { .. }));
}
