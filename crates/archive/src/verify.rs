//! Verification: reads every object that a restore may need, and compares with the cluster's
//! digests.

use causality::Millis;
use replica::SnapshotState;

use crate::catalog::Catalog;
use crate::error::Error;
use crate::feed::reader::{ChangeReader, Position};
use crate::names::{LABELS, LATEST, base_name};
use crate::objects::Archive;
use crate::player::{Played, Player};
use crate::records::{Base, BasePart, Latest, Record};

/// What a verification has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// Complete bases.
    pub bases_count: usize,
    /// Objects of the log.
    pub objects_count: u64,
    /// Their content.
    pub played: Played,
}

/// Replays a whole archive. Each base must add up to its own digests, and the log before it to the
/// same. It leaves out the losses that the catalog has.
///
/// # Errors
/// The first other object that is missing, damaged, or differs.
pub fn verify(
    (archive, catalog): (&Archive, &Catalog),
    mut player: Player,
    progress: &mut dyn FnMut(&Verified),
) -> Result<Verified, Error> {
    let mut verified = Verified::default();
    let mut first = catalog.first();
    let holes = catalog.losses.holes.iter().map(|hole| hole.first..hole.end);
    for hole in holes.chain(std::iter::once(catalog.next..catalog.next)) {
        for object in archive.logs(first..hole.start.min(catalog.next)) {
            let (name, object) = object?;
            for record in &object.records {
                player.play(&name, record, Millis(u64::MAX))?;
                let Record::Base { base, .. } = record else { continue };
                let is_it = |listed: &&Base| listed.id == base.id && listed.is_complete();
                let base = catalog.bases.iter().find(is_it);
                let Some(base) = base.filter(|it| !catalog.losses.has_base(it)) else { continue };
                base.shards.keys().try_for_each(|it| take_base(archive, &mut player, base, *it))?;
                verified.bases_count += 1;
            }
            verified.objects_count += 1;
            verified.played = player.played();
            progress(&verified);
        }
        player.end_all();
        first = first.max(hole.end);
    }
    LABELS.into_iter().try_for_each(|name| archive.check_label(name))?;
    archive.find::<Latest>(LATEST)?;
    match Position::oldest(archive) {
        Err(Error::NoFeed) => {}
        oldest => {
            let (end, mut reader) = (catalog.next, ChangeReader::new(archive.clone(), oldest?)?);
            while reader.position().object() < end && reader.read()?.is_some() {}
            reader.check()?;
        }
    }
    Ok(verified)
}

fn take_base(archive: &Archive, player: &mut Player, base: &Base, shard: u16) -> Result<(), Error> {
    let name = base_name(base.id, shard, 0);
    if player.is_playing(shard)
        && let Some(state) = archive.get::<BasePart>(&name)?.state
        && let Some(sum) = SnapshotState::decode(&state).and_then(|state| state.sum())
    {
        player.compare(&name, (shard, base.time), sum)?;
    }
    player.replace(base, shard)
}
