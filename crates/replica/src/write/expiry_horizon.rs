//! The expiry horizon: it drops versions with a [fixed
//! expiry](cells::CellAddress::has_fixed_expiry) without an operation, and keeps replicas
//! comparable.
//!
//! Such a version is hidden on read once its expiry has passed. It is dropped when the replica
//! moves its horizon past it; then none that expires up to the horizon is live here, and none is
//! ever inserted. So the rows are a function of the applied clock and the horizon. Two replicas
//! compare digests only at equal horizons: the one behind advances first. A horizon is rounded to a
//! coarse grid, and is in the past for every node within the skew bound.

use causality::Millis;
use cells::{Body, Op, OwnedCellAddress};
use storage::{ScanControl, Store};

use crate::error::ReplicaError;
use crate::format::layout::{Index, read_expiry_column};
use crate::mutation::Mutation;
use crate::replica::Replica;

impl Replica {
    /// Returns the latest horizon allowed at `now`.
    #[must_use]
    pub const fn horizon_limit(&self, now: Millis) -> Millis {
        let past = now.minus(self.settings.expiry_margin_ms).0;
        Millis(past - past % self.settings.expiry_grid_ms)
    }

    /// Advances the horizon as far as `now` allows, dropping expired versions.
    ///
    /// # Errors
    /// The store failed; versions dropped so far stay dropped, the horizon has not moved.
    pub fn expire(&mut self, store: &mut dyn Store, now: Millis) -> Result<(), ReplicaError> {
        self.check_serving()?;
        self.advance_horizon(store, self.horizon_limit(now))
    }

    /// Advances to a peer's horizon, so that both can be compared. Clock skew may put it past the
    /// local horizon limit. Up to `now` that is safe: what the peer dropped has expired here too.
    ///
    /// # Errors
    /// `HorizonAhead` when it lies in this node's future.
    pub fn adopt_horizon(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        horizon: Millis,
    ) -> Result<(), ReplicaError> {
        if horizon > self.state.horizon && horizon > now {
            return Err(ReplicaError::HorizonAhead(horizon));
        }
        self.advance_horizon(store, horizon)
    }

    /// Rewinds a horizon that is in the future because the clocks were ahead. Other replicas may
    /// still have the versions it dropped. Returns how far ahead it was.
    pub fn rewind_horizon(&mut self, now: Millis) -> Option<u64> {
        let ahead_ms = self.state.horizon.minus(now.0).0;
        if ahead_ms == 0 {
            return None;
        }
        self.state.horizon = self.horizon_limit(now);
        self.state.has_losses = true;
        self.abort_snapshot_sync();
        Some(ahead_ms)
    }

    pub(crate) fn advance_horizon(
        &mut self,
        store: &mut dyn Store,
        horizon: Millis,
    ) -> Result<(), ReplicaError> {
        if horizon <= self.state.horizon {
            return Ok(());
        }
        let mut expired: Vec<OwnedCellAddress> = Vec::new();
        self.scan_index(store, Index::Expiry, &[], |column| {
            let (expiry, address) = read_expiry_column(column)?;
            if expiry > horizon {
                return Ok(ScanControl::Stop);
            }
            expired.push(address.into());
            Ok(ScanControl::Continue)
        })?;
        for address in expired {
            self.update_cell(store, address.borrow(), |_, cell| {
                cell.live.retain(|version| !version.is_expired(horizon));
            })?;
        }
        if !self.is_mutated(Mutation::ExpiredDroppedEarly) {
            self.state.horizon = horizon;
        }
        Ok(())
    }

    /// Restores the horizon during replay. A logged dead version that nothing superseded must have
    /// expired, so the horizon had passed its expiry before the crash.
    pub(crate) fn replay_horizon(
        &mut self,
        store: &mut dyn Store,
        op: &Op<'_>,
    ) -> Result<(), ReplicaError> {
        let Body::Dead { expiry: Some(expiry) } = op.body else { return Ok(()) };
        if !op.cell.has_fixed_expiry() || self.is_superseded(store, op.cell, op.dot)? {
            return Ok(());
        }
        self.advance_horizon(store, expiry)
    }
}
