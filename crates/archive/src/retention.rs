//! Retention: old bases and the log before the remaining ones are first given up, then deleted.

use causality::Millis;

use crate::catalog::Catalog;
use crate::error::Error;
use crate::mutation::Mutation;
use crate::objects::{Archive, BASE, CHANGES, LOG, number_in};
use crate::records::{Base, BaseState};

/// Returns the oldest base that a restore to `limit` or later needs, if there are older ones.
pub(crate) fn oldest_needed(archive: &Archive, catalog: &Catalog, limit: Millis) -> Option<u64> {
    let needed = |shard| {
        let complete = || catalog.bases_of(shard).filter(|base| base.is_complete());
        let is_old = |base: &&Base| base.time.date <= limit;
        let base = match archive.is_mutated(Mutation::RetentionDropsBase) {
            true => complete().find(|base| !is_old(base)),
            false => complete().rfind(is_old),
        };
        base.or_else(|| complete().next()).map_or(0, |base| base.id)
    };
    let oldest = (0..archive.shard_count()).map(needed).min()?;
    (oldest > catalog.bases.first()?.id).then_some(oldest)
}

/// Deletes the objects that a stored catalog has given up. An old catalog does no harm.
///
/// # Errors
/// The bucket failed; the next call deletes the rest.
pub fn sweep(archive: &Archive, catalog: &Catalog) -> Result<(), Error> {
    let is_given_up = |id: u64| {
        let is_kept = |base: &Base| base.id == id && base.state != BaseState::Abandoned;
        id < catalog.next_base() && !catalog.bases.iter().any(is_kept)
    };
    let is_old = |number| number < catalog.first();
    let rules: [(_, &dyn Fn(u64) -> bool); 3] =
        [(BASE, &is_given_up), (CHANGES, &is_old), (LOG, &is_old)];
    for (folder, is_unneeded) in rules {
        let mut names = archive.list(folder, "")?;
        names.retain(|name| number_in(name).is_some_and(is_unneeded));
        archive.delete(&names)?;
    }
    Ok(())
}
