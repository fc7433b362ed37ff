//! Consistency levels: if the owners of a write and of a later read must overlap, the read returns
//! that write or a later one.

use api::Level;

use super::shows;
use crate::history::Record;
use crate::setup::copies_among;
use crate::world::World;

pub(super) fn check(world: &World<'_>, read: &Record) -> Result<(), String> {
    if read.is_sloppy {
        return Ok(());
    }
    shows::check(world, read, |write| overlaps(world, read, write))
}

/// Returns whether the owners that a call reads must include one that has the write. A write reads
/// as many owners as it writes to.
pub(super) fn overlaps(world: &World<'_>, asker: &Record, write: &Record) -> bool {
    let level = if asker.action.is_read() { asker.levels.0 } else { asker.levels.1 };
    let setup = world.setup;
    if !write.is_at_owners(asker.asked) || are_apart(world, asker, level, write) {
        return false;
    }
    let is_local = matches!(level, Level::LocalOne | Level::LocalQuorum);
    let is_apart = is_local && setup.datacenters.len() > 1;
    let copies = write.copies_at(asker.asked);
    if !is_apart && copies + setup.copies(level) > setup.owner_count() {
        // Two of three overlap with two others, but not once there are four copies.
        let written = if write.is_settled_at(asker.asked) { Level::All } else { write.levels.1 };
        let lost = setup.copies(written).saturating_sub(copies);
        return world.holds_as_copies_grow(|counts| {
            let among = |level| copies_among(level, counts.iter().copied());
            among(written).saturating_sub(lost) + among(level) > among(Level::All)
        });
    }
    // If every node owns every shard, the node that is asked coordinates, so the local datacenter
    // is known.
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
fn are_apart(world: &World<'_>, asker: &Record, level: Level, write: &Record) -> bool {
    let view = |at: usize| world.machines[at].node().map(|node| node.view_hash());
    let is_single = |level| matches!(level, Level::Any | Level::One | Level::LocalOne);
    world.setup.replication > 1
        && (is_single(level) || is_single(write.levels.1))
        && view(asker.node) != view(write.node)
}
