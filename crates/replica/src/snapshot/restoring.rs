//! Replicas outside a cluster, made of a snapshot and a log that an archive has kept.

use causality::{Actor, Dot, HybridTime};
use cells::CellAddress;
use storage::Store;
use wire::archive::Sum;

use super::SnapshotState;
use super::receiver::Copying;
use super::source::Page;
use crate::error::ReplicaError;
use crate::format::record_cell;
use crate::replica::{Condition, Replica, Settings};

/// A snapshot that is being loaded in place of a shard's rows.
#[derive(Debug)]
pub struct Restoring {
    replica: Replica,
    copying: Copying,
}

impl Restoring {
    /// Drops the shard's rows, and begins to load others.
    pub fn begin(shard: u16, store: &mut dyn Store, mut snapshot: SnapshotState) -> Self {
        snapshot.0.state.is_in_spare = false;
        // It mints nothing, and no node has this actor.
        let nobody = Actor::from_bits(0);
        let mut replica = Replica::new(shard, nobody, Settings::default(), snapshot.0.state);
        replica.totals = snapshot.0.sums.expect("a snapshot has them").totals;
        Self { copying: Copying::begin(&replica, store), replica }
    }

    /// Loads the next page.
    ///
    /// # Errors
    /// `SnapshotDamaged`: the rows are not those that the state has summed.
    pub fn add(&mut self, store: &mut dyn Store, page: &Page) -> Result<(), ReplicaError> {
        self.copying.copy(&mut self.replica, store, page)
    }

    /// Returns the replica, after the last page. It may be used after the store's next checkpoint.
    #[must_use]
    pub fn finish(self) -> Replica {
        self.replica
    }
}

/// Returns the time and the cell of a logged operation; `None` if the record is malformed.
#[must_use]
pub fn describe_record(record: &[u8]) -> Option<(HybridTime, CellAddress<'_>)> {
    let time = u64::from_le_bytes(*record.get(1..)?.first_chunk()?);
    Some((HybridTime::from_bits(time), record_cell(record).ok()?))
}

impl Replica {
    /// Returns what the rows add up to, unless they are in doubt.
    #[must_use]
    pub fn sum(&self) -> Option<Sum> {
        self.state.sum().filter(|_| self.condition == Condition::Serving)
    }

    /// Forgets what only a replica in a cluster has a use for. A long replay calls it now and then.
    pub fn forget_side_effects(&mut self) {
        self.mint_times = Default::default();
        self.races = Default::default();
        self.retire_clears();
    }

    /// Retires every actor with the dots that are here, for a new cluster that begins with these
    /// rows.
    ///
    /// # Errors
    /// The store failed.
    pub fn seal_all(&mut self, store: &mut dyn Store) -> Result<(), ReplicaError> {
        // A removal or a clear may name a dot that never came. Its actor must be retired too.
        let mut actors: Vec<Actor> = self.state.applied.iter().map(|(actor, _)| actor).collect();
        for address in self.cells_with_gone(store)? {
            let row = self.read_row(store, address.borrow())?;
            actors.extend(self.decode_row(&row)?.gone.iter().map(|dot| dot.actor));
        }
        let covered = self.state.clears.iter().flat_map(|clear| clear.covered.iter());
        actors.extend(covered.map(|(actor, _)| actor));
        for actor in actors {
            self.seal(store, actor, &self.state.counters(actor))?;
        }
        self.retain_gone(store, |_, _: Dot| false)?;
        self.state.clears.retain(|_| false);
        self.state.freezes.clear();
        self.state.unconfirmed.clear();
        Ok(())
    }
}
