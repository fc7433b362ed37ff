//! Known-wrong variants of the rules, each behind a switch that only the test suite can set.
//!
//! Each variant checks that the tests catch a violation of one rule. Without the feature
//! `mutation`, [`Replica::is_mutated`] is always false and the variants are not compiled in.

use cells::{Cell, Effect};

#[cfg(feature = "mutation")]
use cells::{CellAddress, Version};

use crate::replica::Replica;

/// One wrong rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    not(feature = "mutation"),
    expect(dead_code, unreachable_pub, reason = "set by the suite only")
)]
pub enum Mutation {
    /// Dots that a context names count as applied (as in bigset, section 6.5.2).
    ContextCountsAsApplied,
    /// Dots superseded before they arrive are not remembered.
    GoneForgotten,
    /// A version declared dead needs no evidence.
    DeadNeedsNoEvidence,
    /// Operations missing from the log are treated as superseded.
    TruncatedMeansSuperseded,
    /// The clock is joined when a session ends, not with each operation.
    ClockJoinedAtEnd,
    /// A session marks everything its source had as applied, also when it was cut short.
    ClockJoinedUnseen,
    /// The loser of last-writer-wins is dropped at once.
    LoserDropped,
    /// Clears are forgotten at once, although covered versions may still arrive.
    ClearForgotten,
    /// Expired versions are dropped by the local clock, without moving the horizon.
    ExpiredDroppedEarly,
    /// A join ignores the snapshot's pending clears.
    JoinIgnoresClears,
    /// A join ignores the snapshot's gone dots.
    JoinIgnoresGone,
    /// Snapshot sync does not raise the log's truncation points.
    FloorsNotRaised,
    /// A snapshot shows rows as they are now.
    SnapshotNotFrozen,
    /// A snapshot replaces the rows without what was logged here meanwhile.
    NoReplay,
    /// A snapshot replaces the rows although it lacks operations that are in no log here.
    ReplacesAlways,
    /// A snapshot is installed, and its clock told, before a checkpoint has it.
    InstalledUnsaved,
    /// A snapshot is saved without the operations that came since its last step.
    SavedBehind,
    /// An aborted snapshot's rows are dropped at once, although a saved state may name them.
    DroppedWhileSaved,
    /// Nothing checks the rows of a snapshot against their digest.
    SourceUnverified,
    /// A version is reinstated from any replica that offers it.
    ReinstatedUnproven,
    /// A frozen actor's new dots are still accepted.
    FreezeIgnored,
    /// An actor is sealed before every replica has all it minted.
    SealedIncomplete,
    /// A restarted node keeps its actor and continues counting from the end of its surviving log.
    DotReused,
    /// Clocks are cut by when operations arrived, not by when they were minted.
    CutByArrival,
    /// A key's leaf digests are assumed equal without a comparison.
    KeysEqualUnseen,
    /// The reply for a key omits the clears that cover it.
    KeysWithoutClears,
    /// The clear of a large key also drops the elements that its minter had not seen.
    BulkClearDropsUnseen,
    /// An entry that survives a removal gets no floor from the totals of that.
    TotalsIgnored,
    /// An increment of an entry that was reset gets no floor.
    IncrementUnchecked,
    /// A delete that wins leaves the overwrites that have come before it.
    LogoutUnchecked,
    /// An overwrite is not compared with the deletes that have come before it.
    OverwriteUnchecked,
    /// A session is logged out if a dead version has taken its value.
    DeadTakenForLogout,
    /// A session is logged out if its value is gone, although the log shows an eviction.
    EvictionTakenForLogout,
    /// After a start, the log is taken to have what was truncated since the last checkpoint.
    FloorsStaleAfterStart,
    /// A search for a race finds nothing in a log that has lost an entry.
    GapEndsSearch,
    /// An entry that survives a clear gets no floor from the log.
    ClearUnchecked,
    /// An entry that is absent was reset, although the log would have that reset.
    AbsenceIsEvidence,
    /// An entry that is absent was not reset unless the log has that, although it may lack it.
    AbsenceIsNoEvidence,
    /// An operation leaves the log when all owners have it, before what is concurrent has arrived.
    PrunedWhenAllHaveIt,
    /// A floor with nothing above it stays.
    SpentKept,
}

#[cfg(feature = "mutation")]
impl Mutation {
    /// The wrong rules that the model of replicas catches; those of counters have scenes.
    pub const ALL: [Self; 27] = [
        Self::ContextCountsAsApplied,
        Self::GoneForgotten,
        Self::DeadNeedsNoEvidence,
        Self::TruncatedMeansSuperseded,
        Self::ClockJoinedAtEnd,
        Self::ClockJoinedUnseen,
        Self::LoserDropped,
        Self::ClearForgotten,
        Self::ExpiredDroppedEarly,
        Self::JoinIgnoresClears,
        Self::JoinIgnoresGone,
        Self::FloorsNotRaised,
        Self::SnapshotNotFrozen,
        Self::NoReplay,
        Self::ReplacesAlways,
        Self::InstalledUnsaved,
        Self::SavedBehind,
        Self::DroppedWhileSaved,
        Self::SourceUnverified,
        Self::ReinstatedUnproven,
        Self::FreezeIgnored,
        Self::SealedIncomplete,
        Self::DotReused,
        Self::CutByArrival,
        Self::KeysEqualUnseen,
        Self::KeysWithoutClears,
        Self::BulkClearDropsUnseen,
    ];
}

#[cfg(feature = "mutation")]
impl Replica {
    /// Breaks one rule.
    pub const fn mutate(&mut self, mutation: Option<Mutation>) {
        self.mutation = mutation;
    }

    /// Replaces the clock, for the mutations that affect only the clock.
    pub fn overwrite_clock(&mut self, clock: causality::Clock) {
        self.state.applied = clock;
    }

    pub(crate) fn is_mutated(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    /// Breaks what an operation does to its cell.
    pub(crate) fn mutate_effect<'a>(&self, cell: &mut Cell<'a>, effect: &mut Effect<'a>) {
        if self.is_mutated(Mutation::GoneForgotten) {
            cell.gone.clear();
        }
        let Some(winner) = cell.winner().map(|winner| winner.dot) else { return };
        if self.is_mutated(Mutation::LoserDropped) {
            let came = effect.inserted.map(|inserted| inserted.dot);
            let is_old_loser = |v: &&Version<'_>| v.dot != winner && Some(v.dot) != came;
            effect.dropped.extend(cell.live.iter().filter(is_old_loser).copied());
            cell.live.retain(|version| version.dot == winner);
            effect.inserted = effect.inserted.filter(|inserted| inserted.dot == winner);
        }
    }
}

#[cfg(not(feature = "mutation"))]
#[expect(clippy::unused_self, reason = "the same calls as with the feature")]
impl Replica {
    #[inline]
    pub(crate) const fn is_mutated(&self, _mutation: Mutation) -> bool {
        false
    }

    #[inline]
    pub(crate) const fn mutate_effect<'a>(&self, _: &mut Cell<'a>, _: &mut Effect<'a>) {}
}

#[cfg(feature = "mutation")]
impl Replica {
    /// Drops a live version and updates the digests, so that only a comparison with another replica
    /// can detect the loss.
    pub fn lose_unnoticed(
        &mut self,
        store: &mut dyn storage::Store,
        address: CellAddress<'_>,
        dot: causality::Dot,
    ) {
        let lose = |_: &Self, cell: &mut Cell<'_>| _ = cell.take(dot).expect("the version is live");
        self.update_cell(store, address, lose).expect("a store in memory");
    }
}

/// Removes a live version directly in the store, bypassing the replica.
#[cfg(feature = "mutation")]
pub fn lose_version(
    store: &mut dyn storage::Store,
    shard: u16,
    address: CellAddress<'_>,
    dot: causality::Dot,
) {
    let group = crate::format::layout::group_of(address.key);
    let at = storage::Row { shard, group: &group, column: address.column };
    let old_row = store.get(at).expect("a store in memory").expect("the row is there").to_vec();
    let mut cell = crate::format::decode_cell(&old_row).expect("the row was written whole");
    cell.take(dot).expect("the version is live");
    let mut row = Vec::new();
    crate::format::encode_cell(&cell, &mut row);
    store.put(at, &row).expect("a store in memory");
}

/// Corrupts a row directly in the store, bypassing the replica.
#[cfg(feature = "mutation")]
pub fn garble(store: &mut dyn storage::Store, shard: u16, address: CellAddress<'_>) {
    let group = crate::format::layout::group_of(address.key);
    let at = storage::Row { shard, group: &group, column: address.column };
    store.put(at, &[0xff]).expect("a store in memory");
}
