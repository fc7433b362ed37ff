//! Levels: when the owners of a write and those of a later read must overlap, the read shows the
//! write or what replaced it.

use api::Level;

use super::{Checker, shows};
use crate::history::Record;
use crate::observed::Observed;
use crate::world::World;

pub(super) struct Levels;

impl Checker for Levels {
    fn name(&self) -> &'static str {
        "consistency levels"
    }

    fn observe(&mut self, world: &World<'_>, observed: &Observed<'_>) -> Result<(), String> {
        let Some(read) = observed.read(world).filter(|read| !read.is_sloppy) else { return Ok(()) };
        shows::check(world, read, |write| overlaps(world, (read, read.levels.0), write))
    }
}

/// Returns whether the owners read at `level` must include one that has the write.
pub(super) fn overlaps(
    world: &World<'_>,
    (asker, level): (&Record, Level),
    write: &Record,
) -> bool {
    let setup = world.setup;
    if !write.is_at_owners(asker.asked) || are_apart(world, (asker, level), write) {
        return false;
    }
    let is_local = matches!(level, Level::LocalOne | Level::LocalQuorum);
    let is_apart = is_local && setup.datacenters.len() > 1;
    let copies = write.copies_at(asker.asked);
    if !is_apart && copies + setup.copies(level) > setup.owner_count() {
        return true;
    }
    // Where every node owns everything, the one that is asked coordinates: it is known which
    // datacenter is the local one.
    let lost = setup.copies(write.levels.1).saturating_sub(copies);
    setup.owns_all()
        && (0..setup.datacenters.len()).any(|datacenter| {
            let lost = lost.max(write.lost_in(setup.nodes_of(datacenter)));
            let wrote = setup.copies_in(datacenter, write.levels.1, write.node);
            let reads = setup.copies_in(datacenter, level, asker.node);
            wrote.saturating_sub(lost) + reads > setup.datacenters[datacenter]
        })
}

/// Returns whether two nodes have different views and a level relies on a single owner. Nothing is
/// guaranteed in that case.
fn are_apart(world: &World<'_>, (asker, level): (&Record, Level), write: &Record) -> bool {
    let view = |at: usize| world.machines[at].process.as_ref().map(|node| node.view_hash());
    let is_single = |level| matches!(level, Level::Any | Level::One | Level::LocalOne);
    world.setup.replication > 1
        && (is_single(level) || is_single(write.levels.1))
        && view(asker.node) != view(write.node)
}
