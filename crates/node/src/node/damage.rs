//! Known-wrong rules and damaged rows, for the test suite.

use storage::Store;
use wire::shard::LostVersion;

use super::Node;
use crate::mutation::Mutation;

impl Node<dyn Store> {
    /// Breaks one rule.
    pub const fn mutate(&mut self, mutation: Option<Mutation>) {
        self.cx.mutation = mutation;
    }

    /// Begins a new incarnation, as after a clock correction or a rebuilt shard.
    pub fn advance_incarnation(&mut self) {
        crate::cluster::incarnations::advance_incarnation(&mut self.cx);
        self.run_effects();
    }

    /// Drops a version and every local trace of it: only a comparison with a peer can notice.
    pub fn lose_unnoticed(
        &mut self,
        shard: u16,
        cell: cells::CellAddress<'_>,
        dot: causality::Dot,
    ) {
        let replica = self.cx.replicas.get_mut(shard).expect("it is held here");
        replica.lose_unnoticed(&mut self.cx.store, cell, dot);
    }

    /// Deletes a version's row in the store, bypassing the replica.
    pub fn lose_row(&mut self, shard: u16, cell: cells::CellAddress<'_>, dot: causality::Dot) {
        let rows = self.cx.replicas.get(shard).map_or(shard, replica::Replica::rows);
        replica::lose_version(&mut self.cx.store, rows, cell, dot);
    }

    /// Corrupts a row in the store, bypassing the replica.
    pub fn garble(&mut self, shard: u16, row: &LostVersion) {
        let rows = self.cx.replicas.get(shard).map_or(shard, replica::Replica::rows);
        replica::garble(&mut self.cx.store, rows, row.cell.borrow());
    }

    /// The live versions of a shard.
    pub fn live_versions(&mut self, shard: u16) -> Vec<LostVersion> {
        let mut live = Vec::new();
        let Some(replica) = self.cx.replicas.get(shard) else { return live };
        let scanned = replica.for_each_cell(&mut self.cx.store, &mut |cell, held| {
            let dots = held.live.iter().map(|version| version.dot);
            live.extend(dots.map(|dot| LostVersion { cell: cell.into(), dot }));
        });
        scanned.expect("a store in memory");
        live
    }
}
