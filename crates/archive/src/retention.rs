//! Retention: old bases and the log before the remaining ones are first given up, then deleted.

use causality::Millis;

use crate::catalog::Catalog;
use crate::error::Error;
use crate::mutation::Mutation;
use crate::names::{BASE, LABELS, Object, Series};
use crate::objects::Archive;
use crate::records::{Base, BaseState};

/// Returns the oldest base that a restore to `limit` or later needs, if there are older ones.
pub(crate) fn oldest_needed(archive: &Archive, catalog: &Catalog, limit: Millis) -> Option<u64> {
    let needed = |shard| {
        let complete = || catalog.bases_of(shard).filter(|base| base.is_complete());
        let is_old = |base: &&Base| base.time.date <= limit;
        let base = match archive.is_mutated(Mutation::RetentionDropsBase) {
            true => complete().find(|base| !is_old(base)),
            false => complete().rfind(|base| is_old(base) && !catalog.losses.has_base(base)),
        };
        base.or_else(|| complete().next()).map_or(0, |base| base.id)
    };
    let oldest = (0..archive.shard_count()).map(needed).min()?;
    (oldest > catalog.bases.first()?.id).then_some(oldest)
}

/// Deletes the objects that a stored catalog has given up. An old catalog does no harm.
///
/// # Errors
/// The bucket failed; the next call deletes the rest. `Overtaken` if it holds another archive.
pub fn sweep(archive: &Archive, catalog: &Catalog) -> Result<(), Error> {
    // The place may have been emptied, and hold a new archive with the same names.
    if let Err(error @ (Error::Overtaken(_) | Error::Bucket { .. })) =
        archive.check_label(LABELS[0])
    {
        return Err(error);
    }
    let is_given_up = |id: u64| {
        let is_kept = |base: &Base| base.id == id && base.state != BaseState::Abandoned;
        id < catalog.next_base() && !catalog.bases.iter().any(is_kept)
    };
    let delete = |folder, is_unneeded: &dyn Fn(&Object) -> bool| {
        let unneeded = archive.list(folder, "")?.into_iter().filter(is_unneeded);
        archive.delete(&unneeded.map(|object| object.name).collect::<Vec<_>>())
    };
    delete(BASE, &|object| is_given_up(object.numbers.start))?;
    for series in [Series::Changes, Series::Log] {
        for folder in [series.merged_folder(), series.folder()] {
            delete(folder, &|object| object.numbers.end <= catalog.first())?;
        }
    }
    Ok(())
}
