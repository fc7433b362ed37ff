//! Verification: the digest recomputed from the rows, and versions reinstated after a loss.
//!
//! Two replicas with equal clocks and horizons must have equal digests. If not, one has lost rows.
//! The repair is union, never deletion: under equal clocks, no operation can have removed a version
//! that is still live on one side. The clocks need only agree on that version's cell: the log shows
//! which cells are touched by the operations that the source lacks.

use causality::{Clock, HybridTime};
use cells::{Cell, CellAddress, CellHash, Family, OwnedCellAddress, Version, version_digest};
use merkle::{Digest, Tree};
use storage::Store;
use wire::shard::{Detail, Reinstate, Summary};

use crate::error::ReplicaError;
use crate::index::totals::{Totals, TotalsBuilder};
use crate::mutation::Mutation;
use crate::repair::diff::state_version;
use crate::replica::{Condition, Replica};
use crate::state::DurableState;
use crate::write::edit::gone_digest;

/// What a scrub found. Anything but `Sound` quarantines the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scrubbed {
    /// The rows match the digests.
    Sound,
    /// The live versions do not match their digest; the gone dots are intact.
    VersionsLost,
    /// Gone dots were lost, or unapplied versions are live, so deleted data may have been
    /// resurrected. The replica must be rebuilt from peers.
    Untrusted,
}

/// The most operations unknown to the source that are searched for one version: a source that lacks
/// more must catch up first.
const UNKNOWN_COUNT_MAX: u64 = 256;

/// Digests recomputed from rows.
#[derive(Debug, Default)]
pub(crate) struct Digests {
    pub(crate) tree: Tree,
    pub(crate) gone: u128,
    pub(crate) newest: HybridTime,
    /// Live versions that were never applied: rows are corrupt, or do not match the clock.
    unknown_count: u64,
}

impl Digests {
    /// Adds a cell of the rows that belong to `state`.
    pub(crate) fn add(
        &mut self,
        state: &DurableState,
        address: CellAddress<'_>,
        key_hash: u64,
        cell: &Cell<'_>,
    ) {
        let hash = CellHash::new(address);
        for version in &cell.live {
            self.tree.add(key_hash, Digest(version_digest(hash, version)));
            self.newest = self.newest.max(version.time);
            self.unknown_count += u64::from(!state.is_applied(version.dot));
        }
        self.gone = self.gone.wrapping_add(gone_digest(address, &cell.gone));
    }

    /// Compares the sums of all rows with those that a state records.
    pub(crate) const fn judge(&self, state: &DurableState) -> Scrubbed {
        if self.gone != state.gone_digest || self.unknown_count > 0 {
            Scrubbed::Untrusted
        } else if self.tree.root().0 != state.digest || self.tree.count() != state.element_count {
            Scrubbed::VersionsLost
        } else {
            Scrubbed::Sound
        }
    }
}

impl Replica {
    /// Recomputes the digests from every row, and quarantines the replica when they differ.
    ///
    /// # Errors
    /// A row cannot be read; the replica is quarantined then too.
    pub fn scrub(&mut self, store: &mut dyn Store) -> Result<Scrubbed, ReplicaError> {
        let (digests, totals) = self.sum_rows(store).inspect_err(|_| self.quarantine())?;
        let found = digests.judge(&self.state);
        match found {
            Scrubbed::Sound => self.take_sums(digests, totals),
            Scrubbed::VersionsLost | Scrubbed::Untrusted => {
                self.quarantine();
            }
        }
        Ok(found)
    }

    /// Accepts the rows of a quarantined replica that has lost versions: the digest is recomputed
    /// from them. Versions that others still hold come back by reinstatement, since equal clocks
    /// will then show unequal digests. Until [`Replica::confirm`] this replica is not a source for
    /// snapshot sync.
    ///
    /// # Errors
    /// A row cannot be read, or the rows are not to be trusted: it stays quarantined.
    pub fn accept_rows(&mut self, store: &mut dyn Store) -> Result<(), ReplicaError> {
        if self.sum_rows(store)?.0.judge(&self.state) == Scrubbed::Untrusted {
            return Err(ReplicaError::Quarantined);
        }
        self.reindex(store)?;
        // Keys are counted by their metadata, so the totals are summed afterwards.
        self.recompute_digests(store)?;
        self.state.has_losses = true;
        if self.condition == Condition::Quarantined {
            self.condition = Condition::Serving;
        }
        Ok(())
    }

    /// Compares with a peer that has no losses of its own: equal clocks, horizons and digests prove
    /// that everything lost here is back. Returns whether the two are equal.
    pub fn confirm(&mut self, peer: &Summary) -> bool {
        let is_equal = *peer == self.summary();
        if is_equal {
            self.state.has_losses = false;
        }
        is_equal
    }

    /// Marks all losses as repaired: a peer without losses equals this replica, or no other owner
    /// holds more.
    pub const fn mark_losses_repaired(&mut self) {
        self.state.has_losses = false;
    }

    /// Returns whether the replica is quarantined or has unrepaired losses.
    #[must_use]
    pub fn is_in_doubt(&self) -> bool {
        self.condition == Condition::Quarantined || self.state.has_losses
    }

    /// Returns whether versions were lost here and may not all be restored.
    #[must_use]
    pub const fn has_losses(&self) -> bool {
        self.state.has_losses
    }

    /// Drops all data: the last resort for untrusted rows. Peers must first have fetched the
    /// operations that only this replica has, which it serves from its log even in quarantine. Its
    /// actor must have minted nothing here, or dots would be reused.
    ///
    /// # Errors
    /// The store failed.
    pub fn empty(&mut self, store: &mut dyn Store) -> Result<(), ReplicaError> {
        assert!(self.state.counters(self.me).is_empty(), "an emptied replica has a new name");
        self.destroy(store)?;
        *self = Self::open(self.shard, self.me, self.settings, store)?;
        Ok(())
    }

    /// Quarantines the replica, unless it is broken: only reopening clears that condition.
    fn quarantine(&mut self) {
        if self.condition != Condition::Broken {
            self.condition = Condition::Quarantined;
        }
        self.is_unverified = false;
        self.abort_snapshot_sync();
    }

    /// Returns a version for a peer that has lost it.
    ///
    /// # Errors
    /// The store failed, or the version is not live here.
    pub fn offer_version(
        &self,
        store: &mut dyn Store,
        cell: &OwnedCellAddress,
        dot: causality::Dot,
    ) -> Result<Reinstate, ReplicaError> {
        self.check_serving()?;
        let bytes = self.read_row(store, cell.borrow())?;
        let stored = self.decode_row(&bytes)?;
        let version = stored
            .version(dot)
            .ok_or(ReplicaError::NotReinstated { dot, why: "the sender does not hold it" })?;
        let version = state_version(version, Detail::Values);
        Ok(Reinstate { clock: self.state.whole_clock(), cell: cell.clone(), version })
    }

    /// Reinstates a version that was lost here. Allowed only if the source still held it after
    /// applying every operation on its cell that is applied here: then none of them removed it.
    ///
    /// # Errors
    /// `NotReinstated` when a condition fails; nothing was changed.
    pub fn reinstate(
        &mut self,
        store: &mut dyn Store,
        offered: &Reinstate,
    ) -> Result<(), ReplicaError> {
        self.check_serving()?;
        let dot = offered.version.dot;
        let refuse = |why| Err(ReplicaError::NotReinstated { dot, why });
        let Some(payload) = offered.version.payload.as_deref() else {
            return refuse("it came without its value");
        };
        if !self.state.is_applied(dot) {
            return refuse("it was never applied here");
        }
        if !self.is_mutated(Mutation::ReinstatedUnproven)
            && self.may_be_removed(store, offered.cell.borrow(), &offered.clock)?
        {
            return refuse("the sender has not seen all operations on its cell");
        }
        if offered.cell.borrow().is_dropped(offered.version.expiry, self.state.horizon) {
            return refuse("it has expired");
        }
        let bytes = self.read_row(store, offered.cell.borrow())?;
        let old = self.decode_row(&bytes)?;
        if old.version(dot).is_some() {
            return refuse("it is not lost here");
        }
        let mut new = old.clone();
        let (time, expiry) = (offered.version.time, offered.version.expiry);
        new.put(Version { dot, time, expiry, payload });
        self.replace_cell(store, offered.cell.borrow(), &old, &new)
    }

    /// Returns whether an operation applied here but not in `clock` may have removed a version of a
    /// cell. Those in `clock` did not: the sender of that clock still held the version.
    pub(crate) fn may_be_removed(
        &self,
        store: &mut dyn Store,
        cell: CellAddress<'_>,
        clock: &Clock,
    ) -> Result<bool, ReplicaError> {
        let unknown = self.state.whole_clock().difference(clock);
        if unknown.dot_count() > UNKNOWN_COUNT_MAX {
            return Ok(true);
        }
        let mut record = Vec::new();
        for dot in unknown.dots() {
            // A truncated entry may have touched any cell.
            let may_touch = dot.counter <= self.state.floor(dot.actor)
                || self
                    .logged_cell(store, dot, &mut record)?
                    .is_none_or(|touched| touched == cell || is_clear_of(touched, cell));
            if may_touch {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Takes digest and totals from the rows, whatever they were.
    pub(crate) fn recompute_digests(&mut self, store: &mut dyn Store) -> Result<(), ReplicaError> {
        let (digests, totals) = self.sum_rows(store)?;
        self.take_sums(digests, totals);
        (self.state.digest, self.state.element_count) = (self.tree.root().0, self.tree.count());
        self.ranks.clear();
        Ok(())
    }

    pub(crate) fn rebuild_tree(&mut self, store: &mut dyn Store) -> Result<(), ReplicaError> {
        match self.sum_rows(store) {
            Ok((digests, totals)) => {
                if digests.judge(&self.state) != Scrubbed::Sound {
                    self.quarantine();
                }
                self.time.note(digests.newest);
                self.take_sums(digests, totals);
                Ok(())
            }
            Err(error) if error.is_damage() => {
                self.quarantine();
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Returns empty sums, with a tree of the depth that the rows will need.
    pub(crate) fn empty_digests(&self) -> Digests {
        // The stored count may be corrupt, and so may that of a tree that was made from it.
        let counted = if self.is_unverified { 0 } else { self.tree.count() };
        let count = self.state.element_count.min(self.settings.expected_count_max.max(counted));
        Digests { tree: Tree::for_count(count), ..Digests::default() }
    }

    fn take_sums(&mut self, digests: Digests, totals: Totals) {
        if totals != self.totals {
            self.forget_expired_size();
        }
        (self.tree, self.totals) = (digests.tree, totals);
        (self.resize, self.is_unverified) = (None, false);
    }

    fn sum_rows(&self, store: &mut dyn Store) -> Result<(Digests, Totals), ReplicaError> {
        let (mut digests, mut builder) = (self.empty_digests(), TotalsBuilder::default());
        self.for_each_row(store, &mut |address, key_hash, cell| {
            builder.see(address, cell);
            digests.add(&self.state, address, key_hash, cell);
        })?;
        Ok((digests, self.finish_count(store, builder)))
    }
}

/// Returns whether an operation on one cell clears the key, or the keyspace, of another.
pub(crate) fn is_clear_of(clear: CellAddress<'_>, cell: CellAddress<'_>) -> bool {
    clear.family() == Some(Family::Clear)
        && clear.key.keyspace == cell.key.keyspace
        && (clear.key.key.is_empty() || clear.key.key == cell.key.key)
}
