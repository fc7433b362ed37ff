//! Fuzzes an archive: any names, and any content behind a correct checksum.

use std::sync::Arc;

use archive::{
    Archive, Archiver, Bucket, Catalog, ChangeReader, Error, Feed, Goal, Keeper, MemoryBucket,
    Options, Player, Position, Random,
};
use causality::{Instant, Millis};
use storage::{DurableStore, SimDisk};
use wire::archive::Cluster;

use crate::script::Script;

/// Begins an archive of one shard, which is the same each time.
///
/// # Panics
/// Never: memory does not fail.
#[must_use]
pub fn empty_archive() -> (Arc<MemoryBucket>, Archive) {
    let bucket = Arc::new(MemoryBucket::default());
    let random: Random = Arc::new(|| [0; 16]);
    let cluster = Cluster { shard_count: 1, ..Cluster::default() };
    let archive = Archive::open_or_create(&(Arc::clone(&bucket) as _), None, &random, &cluster);
    (bucket, archive.expect("memory does not fail"))
}

/// The input is objects: a name, a content, and 0 if that is stored without its envelope.
pub(crate) fn archive_objects(input: &[u8]) {
    let _ = use_archive(input);
}

/// Does all that the commands do with an archive. Returns how many operations it has verified.
///
/// # Errors
/// It is not sound.
pub fn use_archive(input: &[u8]) -> Result<u64, Error> {
    let (bucket, archive) = empty_archive();
    let mut script = Script::new(input);
    while !script.is_empty() {
        let name = String::from_utf8_lossy(script.part());
        let content = script.part();
        let bytes = if script.byte() == 0 { content.into() } else { archive.wrap(&name, content) };
        bucket.objects().insert(name.into(), bytes);
    }
    let _ = Archive::open(Arc::clone(&bucket) as Arc<dyn Bucket>, None, Arc::new(|| [0; 16]));
    let catalog = Catalog::resume(&archive)?;
    let _ = (catalog.losses.to_string(), catalog.is_latest_lost());
    let player = || Ok::<_, Error>(Player::new(archive.clone(), empty_store()?));
    let goal = Goal::Date(catalog.newest().unwrap_or_default());
    let _ = player()?.restore(&catalog, (&[0], goal), &mut |_| {});
    let verified = archive::verify((&archive, &catalog), player()?, &mut |_| {});
    let _ = follow_feed(&archive);

    let mut keeper = Keeper::new(archive.clone(), &catalog, 16);
    let findings = keeper.inspect(&catalog)?;
    while keeper.read_next()?.is_some() || keeper.merge_next()? {}
    archive::sweep(&archive, &catalog)?;
    let options = Options { keep_ms: Some(0), ..Options::default() };
    let mut archiver = Archiver::new(archive, catalog, options, &Cluster::default());
    archiver.on_findings(findings)?;
    archiver.store(Instant(1_000), Millis(u64::MAX))?;
    Ok(verified?.played.operations_count)
}

fn follow_feed(archive: &Archive) -> Result<(), Error> {
    if let Some(mut feed) = Feed::open(archive, empty_store)? {
        while feed.advance()? {}
        feed.next_expiry()?;
    }
    let mut reader = ChangeReader::new(archive.clone(), Position::oldest(archive)?)?;
    while reader.read()?.is_some() {}
    reader.check()
}

fn empty_store() -> Result<DurableStore, Error> {
    let disk = SimDisk::new(0);
    let options = storage::Options { free_bytes_min: 0, ..Default::default() };
    Ok(DurableStore::open(disk.process(), disk.process(), options)?.0)
}
