//! Holds the data to `maxmemory`.
//!
//! A shard's primary evicts at the end of each turn, in the unit of the turn's writes, and at least
//! as much as those have added. So writers pay for their room, and other datacenters get both
//! together. An eviction is an ordinary delete: no key vanishes silently. Without a primary, a
//! node evicts only for the writes that it takes itself.
//!
//! Expired keys do not count. They wait on disk for the reaper's evidence, as do the keys of
//! another datacenter's backlog that look expired, and whose deletes or renewals are still to come.

use api::{
    CacheSettings, Call, CallOrder, Exemptions, Keyspaces, Level, Operation, Outcome, SessionId,
};
use causality::{Instant, Millis};
use cells::Keyspace;
use storage::{ScanControl, Store};

use super::Node;
use crate::cache::victims::{Search, Sources, Victims};
use crate::cache::{Lookups, data_size, expired_size, key_count};
use crate::event::KeyOf;
use crate::maintenance::evidence::awaited_datacenters;
use crate::observations::{Observation, RemovalCause};
use crate::primaries::has_one_primary;
use crate::primaries::route::Route;

/// How many keys a turn examines on the way down to the limit, and how many to make up for growth.
const WORK: usize = 1_024;
const WORK_FOR_GROWTH: usize = 32 * WORK;

/// Writes are refused once they have outrun eviction by half of the limit and this.
const LAG_SIZE: u64 = 16 << 20;

/// Calls under way may take this part of the limit, and at least this size. Each byte of them is
/// also in messages, in the log's buffer, and in the copy of what it has evicted.
const PENDING_PART: u64 = 32;
const PENDING_SIZE_MIN: u64 = 1 << 20;

/// How many expired keys a round measures while the disk is low.
const MEASURED_PER_ROUND: usize = 16 * WORK;

/// The pause between two searches for expired keys, or for victims where there were none.
const PAUSE_MS: u64 = 100;

/// The most evictions that are under way as calls.
const CALLS_COUNT_MAX: u64 = 1_024;

/// For how long the keyspaces of other datacenters are spared after such a call has failed.
const SPARED_MS: u64 = 30_000;

/// It has seen nothing elsewhere, so its calls can run in place.
const SESSION: SessionId = SessionId(u64::MAX - 1);

/// The size of the clients' data in this node's shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataSize {
    /// Expired keys count until their rows are gone.
    pub key_count: u64,
    /// The bytes of names and values, and some for each key: what `maxmemory` limits.
    pub bytes: u64,
    /// The same for the expired keys that are still stored. They are measured only while they
    /// matter, above `maxmemory` or on a low disk, and count as live until then.
    pub expired_bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct Evictor {
    victims: Victims,
    /// The least that the data has been since the limit was set, but no less than that.
    ceiling: Option<u64>,
    /// When expired keys are measured again, if the data is above the limit.
    measuring_due: Instant,
    /// Set while the policy finds no victim: when to look again.
    exhausted_until: Option<Instant>,
    /// It needs another turn at once.
    pub(super) is_behind: bool,
    /// Evictions that cannot run in place, for the driver to make; and how many have not ended.
    calls: Vec<Call>,
    calls_count: u64,
    spared_until: Instant,
    evicted_count: u64,
}

impl Node<dyn Store> {
    /// Returns the size of the data in this node's shards.
    #[must_use]
    pub fn data_size(&self) -> DataSize {
        let key_count = self.cx.replicas.values().map(key_count).sum();
        let expired_bytes = self.cx.replicas.values().map(expired_size).sum();
        DataSize { key_count, bytes: self.cx.data_size(), expired_bytes }
    }

    /// Returns how many keys each shard holds of each keyspace, counted as in [`DataSize`].
    pub fn key_counts(&self) -> impl Iterator<Item = (Keyspace, u64)> {
        self.cx.replicas.values().flat_map(replica::Replica::key_counts)
    }

    /// Returns how many expired keys this node has deleted.
    #[must_use]
    pub const fn expired_count(&self) -> u64 {
        self.cx.counts.leftovers.expired
    }

    /// Visits the expiries of some keys of each shard, until the visitor stops.
    pub fn sample_expiries(
        &mut self,
        of: (Keyspace, Millis),
        visit: &mut dyn FnMut(Option<Millis>) -> ScanControl,
    ) {
        for replica in self.cx.replicas.values() {
            if let ScanControl::Stop = replica.sample_expiries(&mut self.cx.store, of, visit) {
                return;
            }
        }
    }

    /// Returns the datacenters for which expired keys are kept, because they may have renewed them.
    #[must_use]
    pub fn awaited_datacenters(&self) -> Vec<String> {
        awaited_datacenters(&self.cx)
    }

    /// Sets the limit and the policy.
    #[inline]
    pub fn set_cache(&mut self, settings: CacheSettings) {
        if settings != self.cx.cache.settings {
            self.cx.cache.set(settings);
            self.cx.cache.is_full = settings.bytes_max.is_some() && settings.policy.is_none();
            let Evictor { calls, calls_count, evicted_count, .. } =
                std::mem::take(&mut self.evictor);
            self.evictor = Evictor { calls, calls_count, evicted_count, ..Evictor::default() };
        }
    }

    /// Sets those of the current transaction's next calls. The driver resets them when it pauses.
    pub const fn set_exemptions(&mut self, exemptions: Exemptions) {
        self.cx.cache.exemptions = exemptions;
    }

    /// Whether the calls under way take more than their part of the limit. The driver then starts
    /// only one command of each connection at a time, and leaves the rest in the sockets.
    #[must_use]
    pub fn is_congested(&self) -> bool {
        self.cx.cache.settings.bytes_max.is_some_and(|limit| {
            self.coordinator.pending_size() as u64 > (limit / PENDING_PART).max(PENDING_SIZE_MIN)
        })
    }

    /// Whether the limit refuses writes.
    #[must_use]
    pub fn is_out_of_memory(&self) -> bool {
        self.cx.is_out_of_memory()
    }

    /// Returns the reads that have run on this node since it was last asked.
    pub fn take_lookups(&mut self) -> Lookups {
        std::mem::take(&mut self.cx.cache.lookups)
    }

    /// Returns how many keys this node has evicted since it was last asked.
    pub fn take_evicted_count(&mut self) -> u64 {
        std::mem::take(&mut self.evictor.evicted_count)
    }

    /// Returns the evictions that need another primary or an agreement, or have no primary. The
    /// driver makes the calls, and passes each outcome to [`Self::end_eviction`].
    pub fn take_evictions(&mut self) -> Vec<Call> {
        std::mem::take(&mut self.evictor.calls)
    }

    /// Returns how many of those calls have not ended.
    #[must_use]
    pub const fn evictions_under_way(&self) -> u64 {
        self.evictor.calls_count
    }

    /// Notes how such a call has ended.
    pub fn end_eviction(&mut self, outcome: &Outcome) {
        self.evictor.calls_count -= 1;
        self.evictor.evicted_count += u64::from(*outcome == Outcome::Integer(1));
        if let Outcome::Failed(_) = outcome {
            self.evictor.spared_until = self.cx.now.plus(SPARED_MS);
        }
    }

    /// Makes room if the data is above the limit, and decides whether writes are refused.
    pub(super) fn enforce_limit(&mut self, bytes_max: u64) {
        self.evictor.is_behind = false;
        self.cx.cache.full_followers.retain(|_, until| self.cx.now < *until);
        if self.cx.is_starting() || self.coordinator.is_in_transaction() {
            return;
        }
        let mut size = self.cx.data_size();
        let mut is_measuring = false;
        if size > bytes_max && self.is_measuring_due() {
            is_measuring = !self.measure_expired(WORK);
            size = self.cx.data_size();
            // While expired keys make the room, no live key is evicted without another look.
            let is_enough = is_measuring || size <= bytes_max;
            self.evictor.measuring_due = self.cx.now.plus(if is_enough { 0 } else { PAUSE_MS });
        }
        let ceiling = self.evictor.ceiling.unwrap_or(size);
        let may_evict = self.cx.cache.settings.policy.is_some();
        let is_hopeless = if size <= bytes_max {
            self.evictor.exhausted_until = None;
            false
        } else if is_measuring {
            self.evictor.is_behind = true;
            self.cx.cache.is_full
        } else {
            if may_evict && self.evictor.exhausted_until.is_none_or(|at| at <= self.cx.now) {
                self.evict(bytes_max, ceiling);
                size = self.cx.data_size();
            }
            !may_evict || self.evictor.exhausted_until.is_some()
        };
        self.cx.cache.is_full =
            is_hopeless || size.saturating_sub(ceiling) > bytes_max / 2 + LAG_SIZE;
        self.evictor.ceiling = Some(ceiling.min(size).max(bytes_max));
    }

    /// Measures expired keys while the disk is low, for the problem that names them.
    pub(super) fn measure_kept_keys(&mut self) {
        if self.cx.store.admit().is_err() {
            self.measure_expired(MEASURED_PER_ROUND);
        }
    }

    fn is_measuring_due(&self) -> bool {
        self.evictor.measuring_due <= self.cx.now
            || self.cx.replicas.values().any(replica::Replica::is_expired_size_stale)
    }

    /// Takes up to `left` expired keys out of the data's size; returns whether those were all.
    fn measure_expired(&mut self, mut left: usize) -> bool {
        let time = self.cx.time();
        for (_, replica) in self.cx.replicas.iter_mut() {
            // Unreadable rows count as live, and are left to verification.
            let _ = replica.measure_expired(&mut self.cx.store, time, &mut left);
            if left == 0 {
                return false;
            }
        }
        true
    }

    fn evict(&mut self, bytes_max: u64, ceiling: u64) {
        let sources = self.sources();
        let DataSize { key_count, bytes, expired_bytes } = self.data_size();
        let mean_size = (bytes + expired_bytes) / key_count.max(1);
        let mut size = bytes.saturating_sub(self.evictor.calls_count * mean_size);
        let mut work = 0;
        while size > bytes_max
            && self.evictor.calls_count < CALLS_COUNT_MAX
            && !sources.shards.is_empty()
        {
            let is_urgent = size > ceiling && self.evictor.exhausted_until.is_none();
            if work >= if is_urgent { WORK_FOR_GROWTH } else { WORK } {
                self.evictor.is_behind = self.evictor.exhausted_until.is_none();
                return;
            }
            match self.evictor.victims.step(&mut self.cx, &sources) {
                Search::Found(key) => {
                    let before = self.cx.counts.written;
                    size = size.saturating_sub(self.evict_key(key).unwrap_or(mean_size));
                    work += 1 + usize::try_from(self.cx.counts.written - before).unwrap_or(WORK);
                    self.evictor.exhausted_until = None;
                }
                Search::Going(count) => work += count,
                Search::Exhausted => {
                    self.evictor.exhausted_until = Some(self.cx.now.plus(PAUSE_MS));
                    return;
                }
            }
        }
    }

    /// Returns the size that was freed; `None` if the eviction is left to the driver.
    fn evict_key(&mut self, key: KeyOf) -> Option<u64> {
        marks::hit!(key_evicted);
        self.cx.observe(|cx| Observation::Removed {
            keyspace: key.0,
            key: key.1.clone(),
            cause: RemovalCause::Evicted { data_size: cx.data_size() },
        });
        let shard = self.cx.topology.shard_of(&key.1);
        let before = data_size(&self.cx.replicas[shard]);
        let call = Call { write: Level::LocalQuorum, session: Some(SESSION), ..eviction_of(key) };
        let Some((outcome, _)) = self.coordinator.run_in_place(&mut self.cx, shard, &call) else {
            marks::hit!(eviction_left_to_a_call);
            self.evictor.calls.push(eviction_of((call.keyspace, call.key)));
            self.evictor.calls_count += 1;
            return None;
        };
        self.evictor.evicted_count += u64::from(outcome == Outcome::Integer(1));
        Some(before.saturating_sub(data_size(&self.cx.replicas[shard])))
    }

    /// The shards that this node leads; and those that have no primary, if it takes their writes.
    /// In a sharded cluster it may be the only owner that is full, so there it takes from all.
    fn sources(&self) -> Sources {
        let Self { cx, coordinator, evictor, .. } = self;
        let any = eviction_of((Keyspace::OWN, Vec::new()));
        let is_own = |shard: &u16| match coordinator.primaries.route_to_primary(cx, *shard, &any) {
            Route::Here => true,
            Route::Primary(_) => cx.serves(*shard) && !has_one_primary(cx),
            Route::Near => cx.serves(*shard) && cx.stands_in(),
            _ => false,
        };
        let spares = cx.now < evictor.spared_until;
        let spared = if spares { cx.membership.homes.foreign } else { Keyspaces::default() };
        Sources { shards: cx.replicas.shards().filter(is_own).collect(), spared }
    }
}

fn eviction_of((keyspace, key): KeyOf) -> Call {
    Call {
        keyspace,
        key,
        read: Level::One,
        write: Level::One,
        session: None,
        staleness: None,
        order: CallOrder::Primary,
        operation: Operation::Evict,
    }
}
