//! One shard replica: what it holds, how it is opened, and its status.
//!
//! Invariants (checked by the property suite after every step):
//! - a dot is applied iff its complete effect is in the rows;
//! - the rows are a function of (applied clock, expiry horizon);
//! - live dots are applied, gone dots are not;
//! - the log holds every applied dot above its actor's truncation point; own dots
//!   have no gaps;
//! - the digest of the live versions equals the stored digest.

use std::collections::BTreeMap;

use causality::{Actor, Clock, Dot, HybridClock, HybridTime, Millis, NodeId, SKEW_BOUND_MS};
use cells::Cell;
use codec::Coded;
use merkle::Tree;
use storage::{Entry, Store};
use wire::shard::Summary;

use crate::anti_entropy::clock_cutoff::{CachedHash, MintTimes};
use crate::anti_entropy::key_exchange::LogKeyIndex;
use crate::anti_entropy::tree_resize::TreeResize;
use crate::error::ReplicaError;
use crate::format::{decode_cell, decode_record};
use crate::index::ranks::Ranks;
use crate::index::reused_keys::ReusedKeys;
use crate::index::totals::Totals;
use crate::point_operations::WriteBuffers;
use crate::sealing::Freeze;
use crate::snapshot::Snapshots;
use crate::state::DurableState;
use crate::tracking::changed_keys::ChangedKeys;
use crate::tracking::conflicts::ConflictLog;
use crate::tracking::orphans::Orphan;
use crate::tracking::watches::Watches;
use crate::write::undo::UndoLog;

/// Limits and bounds of a replica.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Times further ahead of this node's clock than this do not advance the hybrid clock.
    pub skew_bound_ms: u64,
    /// How long after its expiry a version is dropped: skew and delivery lag together.
    pub expiry_margin_ms: u64,
    /// Expiry horizons are multiples of this, so that replicas arrive at the same values.
    pub expiry_grid_ms: u64,
    /// The largest key.
    pub key_size_max: usize,
    /// The largest subkey, family byte included.
    pub column_size_max: usize,
    /// The largest value.
    pub payload_size_max: usize,
    /// The most bytes of preimages kept for one state snapshot.
    pub snapshot_bytes_max: usize,
    /// From this many cells on, a key is cleared with a range tombstone.
    pub bulk_clear_min: u64,
    /// A request for specific keys reads up to this many missing operations from the log one by
    /// one; above that, the log is indexed by key.
    pub unlisted_max: u64,
    /// The most elements that a hash tree is sized for before they are counted. It bounds the
    /// memory that a corrupt count can cost.
    pub expected_count_max: u64,
}

/// The replica's status, which decides what it may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Normal operation.
    Serving,
    /// It is in a snapshot sync and accepts no other changes.
    Fetching,
    /// Its rows do not match their digest: it waits to be rebuilt.
    Quarantined,
    /// An operation is in the log and its effect is not in the rows, because the store failed in
    /// between: it must be opened again, which applies the log.
    Broken,
}

/// One shard replica. All calls take the store of its worker.
#[derive(Debug)]
pub struct Replica {
    pub(crate) shard: u16,
    pub(crate) me: Actor,
    pub(crate) settings: Settings,
    pub(crate) state: DurableState,
    pub(crate) condition: Condition,
    pub(crate) time: HybridClock,
    pub(crate) tree: Tree,
    /// A deeper tree being built.
    pub(crate) resize: Option<TreeResize>,
    pub(crate) snapshots: Snapshots,
    /// The clocks that the other owners last reported.
    pub(crate) reported: BTreeMap<NodeId, Clock>,
    /// The mint times of the last few seconds' operations.
    pub(crate) mint_times: MintTimes,
    /// The log's index by key.
    pub(crate) by_key: LogKeyIndex,
    /// How many keys and bytes there are.
    pub(crate) totals: Totals,
    /// Cached ranks in large sorted sets.
    pub(crate) ranks: Ranks,
    pub(crate) reused_keys: ReusedKeys,
    pub(crate) cached_hash: Option<CachedHash>,
    pub(crate) conflict_log: ConflictLog,
    pub(crate) orphans: Vec<Orphan>,
    pub(crate) changes: ChangedKeys,
    pub(crate) watches: Watches,
    pub(crate) undo: UndoLog,
    pub(crate) scratch: Scratch,
    #[cfg(feature = "mutation")]
    pub(crate) mutation: Option<crate::mutation::Mutation>,
}

/// Reusable buffers.
#[derive(Debug, Default)]
pub(crate) struct Scratch {
    pub(crate) group: Vec<u8>,
    pub(crate) row: Vec<u8>,
    pub(crate) record: Vec<u8>,
    pub(crate) before: Vec<u8>,
    pub(crate) index: Vec<u8>,
    pub(crate) written: WriteBuffers,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            skew_bound_ms: SKEW_BOUND_MS,
            expiry_margin_ms: 10_000,
            expiry_grid_ms: 1_000,
            key_size_max: 64 * 1024,
            column_size_max: 64 * 1024,
            payload_size_max: 64 * 1024 * 1024,
            snapshot_bytes_max: 64 * 1024 * 1024,
            bulk_clear_min: 8_192,
            unlisted_max: 256,
            expected_count_max: 8 << 20,
        }
    }
}

impl Replica {
    /// Opens a replica from its store. `me` must be an actor that has minted either exactly the
    /// dots found here, or none at all. If that is uncertain, use a new incarnation.
    ///
    /// # Errors
    /// The store failed or holds a malformed state.
    pub fn open(
        shard: u16,
        me: Actor,
        settings: Settings,
        store: &mut dyn Store,
    ) -> Result<Self, ReplicaError> {
        let state = match store.state(shard)? {
            Some(blob) => DurableState::from_bytes(&blob)
                .map_err(|source| ReplicaError::Damaged { shard, what: "state", source })?,
            None => DurableState::default(),
        };
        let mut replica = Self {
            shard,
            me,
            settings,
            time: HybridClock::new(state.last_time, settings.skew_bound_ms),
            state,
            condition: Condition::Serving,
            tree: Tree::new(),
            resize: None,
            snapshots: Snapshots::default(),
            reported: BTreeMap::new(),
            mint_times: MintTimes::default(),
            by_key: LogKeyIndex::default(),
            totals: Totals::default(),
            ranks: Ranks::default(),
            reused_keys: ReusedKeys::default(),
            cached_hash: None,
            conflict_log: ConflictLog::default(),
            orphans: Vec::new(),
            changes: ChangedKeys::default(),
            watches: Watches::default(),
            undo: UndoLog::default(),
            scratch: Scratch::default(),
            #[cfg(feature = "mutation")]
            mutation: None,
        };
        replica.rebuild_tree(store)?;
        Ok(replica)
    }

    /// Replays one log entry after a crash; an entry that is already applied changes nothing.
    ///
    /// # Errors
    /// The record is malformed or the store failed.
    pub fn replay(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
        entry: &Entry,
    ) -> Result<(), ReplicaError> {
        assert_eq!(entry.shard, self.shard, "entries go to their own shard");
        let dot = Dot::new(Actor::from_bits(entry.id.actor), entry.id.counter);
        let mut removed = causality::Dots::new();
        let op = decode_record(dot, &entry.record, &mut removed)
            .map_err(|source| self.damaged("record", source))?;
        if self.state.is_applied(dot) {
            return Ok(());
        }
        let done =
            self.replay_horizon(store, &op).and_then(|()| self.apply_logged(store, now, &op, None));
        if dot.actor == self.me {
            self.time.resume(op.time);
        }
        match done {
            // Quarantine the rows; peers can still fetch the operation from the log.
            Err(error) if error.is_damage() => {
                self.note_failure(&error, &op);
                self.time.observe(now, op.time);
                Ok(())
            }
            done => done,
        }
    }

    /// Writes the state blob, so that the next checkpoint of the store covers it.
    ///
    /// # Errors
    /// The store failed.
    pub fn save_state(&mut self, store: &mut dyn Store) -> Result<(), ReplicaError> {
        self.state.last_time = self.time.last();
        Ok(store.set_state(self.shard, &self.state.to_bytes())?)
    }

    /// Switches to a new incarnation; called whenever it is uncertain which dots were minted.
    pub fn reincarnate(&mut self, now: Millis, me: Actor) {
        assert_eq!(me.node(), self.me.node(), "a node does not become another");
        assert!(me > self.me, "incarnations only rise");
        assert!(self.state.counters(me).is_empty(), "a new incarnation has minted nothing");
        self.me = me;
        self.time.begin(now);
    }

    /// Returns the actor that mints here.
    #[must_use]
    pub const fn actor(&self) -> Actor {
        self.me
    }

    /// Returns the shard.
    #[must_use]
    pub const fn shard(&self) -> u16 {
        self.shard
    }

    /// Returns the replica's status.
    #[must_use]
    pub const fn condition(&self) -> Condition {
        self.condition
    }

    /// Returns the applied clock, without retired actors.
    #[must_use]
    pub const fn clock(&self) -> &Clock {
        &self.state.applied
    }

    /// Returns the applied clock, including retired actors.
    #[must_use]
    pub fn whole_clock(&self) -> Clock {
        self.state.whole_clock()
    }

    /// Returns whether an earlier dot of the same actor is missing.
    #[must_use]
    pub fn has_gap_before(&self, dot: Dot) -> bool {
        self.state.applied.get(dot.actor).is_none_or(|counters| counters.base() + 1 < dot.counter)
    }

    /// Returns whether every operation in a clock has been applied here.
    #[must_use]
    pub fn covers(&self, clock: &Clock) -> bool {
        self.state.covers(clock)
    }

    /// Like [`Self::covers`], but ignores missing dots of retired actors, which can never arrive.
    #[must_use]
    pub fn covers_except_retired(&self, clock: &Clock) -> bool {
        clock.iter().all(|(actor, counters)| {
            self.state.applied.get(actor).is_some_and(|known| known.covers(counters))
                || self.state.sealed.is_retired(actor)
        })
    }

    /// Returns whether an operation is unapplied and would still be accepted.
    #[must_use]
    pub fn may_arrive(&self, dot: Dot) -> bool {
        let is_refused = |freeze: &Freeze| !freeze.allows(dot.counter);
        !self.state.is_applied(dot)
            && !self.state.sealed.is_retired(dot.actor)
            && !self.state.freezes.get(&dot.actor).is_some_and(is_refused)
    }

    /// Returns whether an operation has been applied here.
    #[must_use]
    pub fn is_applied(&self, dot: Dot) -> bool {
        self.state.is_applied(dot)
    }

    /// Returns the expiry horizon: versions that expire up to this time have been dropped.
    #[must_use]
    pub const fn horizon(&self) -> Millis {
        self.state.horizon
    }

    /// Returns the current value of the hybrid clock.
    #[must_use]
    pub const fn last_time(&self) -> HybridTime {
        self.time.last()
    }

    /// Returns an actor's truncation point: the log may lack its operations up to this counter.
    #[must_use]
    pub fn floor(&self, actor: Actor) -> u64 {
        self.state.floor(actor)
    }

    /// Returns the summary by which replicas of the shard are compared.
    #[must_use]
    pub fn summary(&self) -> Summary {
        Summary {
            clock: self.state.whole_clock(),
            horizon: self.state.horizon,
            digest: self.state.digest,
            element_count: self.state.element_count,
        }
    }

    pub(crate) const fn damaged(
        &self,
        what: &'static str,
        source: codec::DecodeError,
    ) -> ReplicaError {
        ReplicaError::Damaged { shard: self.shard, what, source }
    }

    /// Decodes the row of a cell.
    #[inline]
    pub(crate) fn decode_row<'a>(&self, row: &'a [u8]) -> Result<Cell<'a>, ReplicaError> {
        decode_cell(row).map_err(|source| self.damaged("row", source))
    }

    pub(crate) const fn check_serving(&self) -> Result<(), ReplicaError> {
        match self.condition {
            Condition::Serving => Ok(()),
            Condition::Fetching => Err(ReplicaError::Fetching),
            Condition::Quarantined => Err(ReplicaError::Quarantined),
            Condition::Broken => Err(ReplicaError::Broken),
        }
    }
}
