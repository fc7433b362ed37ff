//! Accepts the local rows as authoritative at an operator's request: the last resort when every
//! replica of a shard is damaged and none can restore the loss.

use cells::{Cell, CellAddress, OwnedCellAddress};
use merkle::Tree;
use storage::{ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::layout::{is_cell_column, scan_keys};
use crate::format::{decode_cell, encode_cell};
use crate::index::totals::Totals;
use crate::replica::{Condition, Replica};

impl Replica {
    /// Accepts the remaining rows of a replica that is quarantined or has lost versions: drops
    /// invalid rows and versions that never arrived, and rebuilds derived state. The log is dropped
    /// too, so lagging peers need a snapshot sync. Returns how many versions are live. The next
    /// checkpoint must follow at once.
    ///
    /// # Errors
    /// The rows are not in doubt (nothing was changed), or the store failed.
    pub fn trust_rows(&mut self, store: &mut dyn Store) -> Result<u64, ReplicaError> {
        if !self.is_in_doubt() {
            return Err(ReplicaError::Unexpected("trust in rows that are not in doubt"));
        }
        let cells = self.valid_cells(store)?;
        self.abort_snapshot_sync();
        // Not `destroy`, which is logged: a crash before the checkpoint would leave nothing.
        store.drop_groups(self.rows, &[], &[u8::MAX; 8])?;
        self.tree = Tree::for_count(cells.len() as u64);
        self.resize = None;
        self.ranks.clear();
        self.totals = Totals::default();
        self.forget_expired_size();
        (self.state.digest, self.state.element_count, self.state.gone_digest) = (0, 0, 0);
        let clock = self.whole_clock();
        for (actor, counters) in clock.iter() {
            self.state.floors.insert(actor, counters.highest());
            store.forget(self.shard, actor.bits(), counters.highest())?;
        }
        for (cell, row) in &cells {
            let decoded = self.decode_row(row)?;
            self.replace_cell(store, cell.borrow(), &Cell::default(), &decoded)?;
        }
        self.state.has_losses = false;
        self.condition = Condition::Serving;
        self.save_state(store)?;
        Ok(self.state.element_count)
    }

    /// The decodable cells, without versions and gone dots that contradict the clock.
    fn valid_cells(
        &self,
        store: &mut dyn Store,
    ) -> Result<Vec<(OwnedCellAddress, Vec<u8>)>, ReplicaError> {
        let mut cells = Vec::new();
        scan_keys(store, self.rows, &[], &mut |row, (key, _), bytes| {
            let Ok(mut cell) = decode_cell(bytes) else { return ScanControl::Continue };
            if is_cell_column(row.column) {
                cell.live.retain(|version| self.state.is_applied(version.dot));
                cell.gone =
                    cell.gone.iter().copied().filter(|dot| !self.state.is_applied(*dot)).collect();
                let mut out = Vec::new();
                encode_cell(&cell, &mut out);
                cells.push((CellAddress { key, column: row.column }.into(), out));
            }
            ScanControl::Continue
        })?;
        Ok(cells)
    }
}
