//! Holds the data to `maxmemory`.
//!
//! A shard's primary evicts at the end of each turn, in the unit of the turn's writes, and at least
//! as much as those have added. So writers pay for their room, and other datacenters get both
//! together. An eviction is an ordinary delete: no key vanishes silently. Expired keys go first.
//!
//! After a partition, another datacenter's backlog brings keys that look expired, and whose deletes
//! or renewals are still to come. They get room of their own until then.

use api::{
    CacheSettings, Call, CallOrder, Exemptions, Keyspaces, Level, Operation, Outcome, SessionId,
};
use causality::{Instant, Millis, SKEW_BOUND_MS};
use cells::Keyspace;
use storage::{ScanControl, Store};

use super::Node;
use crate::cache::victims::{Search, Sources, Victims};
use crate::cache::{Lookups, data_size, key_count};
use crate::event::KeyOf;
use crate::maintenance::expiry::{Patience, awaits_backlog};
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

/// Expired keys are deleted until this part of the limit is free.
const ROOM_PART: u64 = 64;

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
}

#[derive(Debug, Default)]
pub(super) struct Evictor {
    victims: Victims,
    /// The least that the data has been since the limit was set, but no less than that.
    ceiling: Option<u64>,
    reaping_due: Instant,
    was_reaping: bool,
    /// Whether expired keys wait for a peer's backlog, and when to look again.
    awaits_backlog: bool,
    datacenter_count: u64,
    backlog_due: Instant,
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
        DataSize { key_count, bytes: self.cx.data_size() }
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

    /// Has expired keys deleted, also without having heard every datacenter, until the data has at
    /// most this size.
    pub fn make_room(&mut self, bytes_max: u64) {
        self.maintenance.reaper.make_room(&self.cx, bytes_max, Patience::Waits);
    }

    /// Whether expired keys may be left that [`Self::make_room`] will delete.
    #[must_use]
    pub const fn is_making_room(&self) -> bool {
        self.maintenance.reaper.is_making_room()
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
        let bytes_max = self.limit_with_backlog(bytes_max, size);
        let ceiling = self.evictor.ceiling.unwrap_or(size);
        let may_evict = self.cx.cache.settings.policy.is_some();
        let is_hopeless = if size <= bytes_max {
            self.evictor.exhausted_until = None;
            // Expired keys were enough, so more of them may be left for the next time.
            if std::mem::take(&mut self.evictor.was_reaping) {
                self.evictor.reaping_due = self.cx.now;
            }
            false
        } else if self.is_reaping(bytes_max) {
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

    /// Returns the limit for now. Every other datacenter has kept to the limit, so that much is
    /// enough for its backlog. As much again is left for what is written while that is read.
    fn limit_with_backlog(&mut self, bytes_max: u64, size: u64) -> u64 {
        let Self { evictor, cx, .. } = self;
        if size <= bytes_max || cx.cache.settings.policy.is_none() {
            evictor.awaits_backlog = false;
            return bytes_max;
        }
        // One page or snapshot may bring much, and must not be paid for with live keys.
        let has_jumped = evictor.ceiling.is_some_and(|it| size > it + bytes_max / ROOM_PART);
        if evictor.backlog_due <= cx.now || has_jumped && !evictor.awaits_backlog {
            evictor.backlog_due = cx.now.plus(PAUSE_MS);
            evictor.awaits_backlog = awaits_backlog(cx);
            evictor.datacenter_count = cx.topology.datacenter_count();
        }
        if evictor.awaits_backlog {
            marks::hit!(memory_limit_raised_for_backlog);
            bytes_max.saturating_mul(2 * evictor.datacenter_count.max(1) - 1)
        } else {
            bytes_max
        }
    }

    /// Has expired keys deleted; returns whether that is under way.
    fn is_reaping(&mut self, bytes_max: u64) -> bool {
        if !self.is_making_room() && self.evictor.reaping_due <= self.cx.now {
            self.evictor.reaping_due = self.cx.now.plus(PAUSE_MS);
            let past = (Millis(0), self.cx.time().minus(SKEW_BOUND_MS));
            let has_expired = self.cx.replicas.values().any(|replica| {
                let first = replica.expirations(&mut self.cx.store, None, past, 1);
                first.is_ok_and(|first| !first.is_empty())
            });
            if has_expired {
                let patience = if self.evictor.awaits_backlog {
                    marks::hit!(expired_keys_reaped_despite_backlog);
                    Patience::Exhausted
                } else {
                    Patience::Waits
                };
                let target = bytes_max - bytes_max / ROOM_PART;
                self.maintenance.reaper.make_room(&self.cx, target, patience);
            }
        }
        // If a whole pass does not free enough, eviction gets its turn.
        self.evictor.was_reaping = self.is_making_room();
        if self.evictor.was_reaping {
            self.evictor.reaping_due = self.cx.now.plus(PAUSE_MS);
        }
        self.evictor.was_reaping
    }

    fn evict(&mut self, bytes_max: u64, ceiling: u64) {
        let sources = self.sources();
        let DataSize { key_count, bytes } = self.data_size();
        let mean_size = bytes / key_count.max(1);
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

    /// The shards that this node leads; and of those that have no primary, the ones it maintains.
    /// In a sharded cluster it may be the only owner that is full, so there it takes from all.
    fn sources(&self) -> Sources {
        let Self { cx, coordinator, evictor, .. } = self;
        let any = eviction_of((Keyspace::OWN, Vec::new()));
        let is_own = |shard: &u16| match coordinator.primaries.route_to_primary(cx, *shard, &any) {
            Route::Here => true,
            Route::Primary(_) => cx.serves(*shard) && !has_one_primary(cx),
            Route::Near => cx.serves(*shard) && cx.maintains(*shard),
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
