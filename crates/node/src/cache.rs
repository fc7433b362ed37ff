//! What every call knows of the memory limit: whether it counts as a use, and whether it may write.

pub(crate) mod victims;

use api::{Bytes, CacheSettings, Call, EvictionPolicy, Exemptions, Operation, StringOperation};
use causality::{Instant, Millis, NodeId};
use cells::types::key;
use cells::{Keyspace, ReadCells, TypeError};
use replica::{Frequencies, Replica, UseRules};
use sorted::VecMap;

use crate::context::Context;

/// What a key counts for besides its names and values: about what its row, its expiry and its use
/// take in memory.
const KEY_SIZE: u64 = 256;

/// For how long a follower's word that it is full holds, so that a dead one refuses nothing.
const FULL_MS: u64 = 1_000;

/// For how long after a write without a primary a node goes on evicting for it.
const STANDING_IN_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(crate) struct Cache {
    pub(crate) settings: CacheSettings,
    pub(crate) rules: UseRules,
    pub(crate) lookups: Lookups,
    /// Those of the call that is running.
    pub(crate) exemptions: Exemptions,
    /// At the end of the last turn the data was above the limit, with no prospect of room.
    pub(crate) is_full: bool,
    /// Until when each follower counts as full. Those have shards that this node lacks.
    pub(crate) full_followers: VecMap<NodeId, Instant>,
    stands_in_until: Instant,
}

/// The reads of clients' keys.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lookups {
    /// Those that have found their key, whether or not it had the element.
    pub hit_count: u64,
    /// The others.
    pub miss_count: u64,
}

impl Lookups {
    #[inline]
    pub(crate) fn note(&mut self, keyspace: Keyspace, has_key: bool) {
        if keyspace != Keyspace::OWN {
            *if has_key { &mut self.hit_count } else { &mut self.miss_count } += 1;
        }
    }
}

impl Cache {
    pub(crate) fn set(&mut self, settings: CacheSettings) {
        let frequencies = match settings.policy {
            Some(EvictionPolicy::Lfu { log_factor, decay_minutes }) => {
                Some(Frequencies { log_factor, decay_minutes })
            }
            _ => None,
        };
        let is_reported = frequencies.is_some() || settings.policy == Some(EvictionPolicy::Lru);
        self.rules = UseRules { frequencies, is_reported };
        self.settings = settings;
        self.full_followers.clear();
    }

    /// Notes that a client's write is for this node to run, although it is not the primary.
    pub(crate) const fn note_standing_in(&mut self, now: Instant) {
        self.stands_in_until = now.plus(STANDING_IN_MS);
    }

    /// Whether the policy lets a key be evicted. The node that has chosen the key may not have seen
    /// its last write.
    pub(crate) fn may_evict(&self, cells: &mut impl ReadCells) -> Result<bool, TypeError> {
        Ok(self.settings.policy.is_some()
            && key::exists(cells)?
            && (!self.settings.is_volatile || key::expiry(cells)?.is_some()))
    }

    /// Notes a call that has run, with the hash of its key if that exists.
    #[inline]
    pub(crate) fn note_call(
        &mut self,
        replica: &mut Replica,
        call: &Call<impl Bytes>,
        found: Option<u64>,
        now: Millis,
    ) {
        use StringOperation::{Exchange, Take, Touch};
        let gets =
            matches!(call.operation, Operation::String(Exchange { .. } | Take | Touch { .. }));
        if gets || !call.operation.is_write() {
            self.lookups.note(call.keyspace, found.is_some());
        }
        if let Some(hash) = found.filter(|_| call.operation.is_use()) {
            self.note_use(replica, hash, now);
        }
    }

    /// Notes that a call has found the key with a hash.
    #[inline]
    pub(crate) fn note_use(&self, replica: &mut Replica, hash: u64, now: Millis) {
        if !self.exemptions.no_touch {
            replica.uses.note(hash, now, self.rules);
        }
    }
}

/// Counts the clients' keys in a replica. The cluster's own keyspace has its own limits, and no
/// eviction could shrink it.
pub(crate) fn key_count(replica: &Replica) -> u64 {
    replica.key_count() - replica.key_count_of(Keyspace::OWN)
}

/// The size of the clients' data in a replica, without what is known to have expired.
pub(crate) fn data_size(replica: &Replica) -> u64 {
    (replica.client_bytes() + KEY_SIZE * key_count(replica)).saturating_sub(expired_size(replica))
}

pub(crate) const fn expired_size(replica: &Replica) -> u64 {
    let size = replica.expired_size();
    size.bytes + KEY_SIZE * size.key_count
}

impl Context {
    /// Whether this node has lately had writes to run that no primary has ordered.
    pub(crate) fn stands_in(&self) -> bool {
        self.now < self.cache.stands_in_until
    }

    /// What is compared with the limit.
    pub(crate) fn data_size(&self) -> u64 {
        self.replicas.values().map(data_size).sum()
    }

    /// Notes what a follower says of its memory. It takes every replicated write, so its primaries
    /// must refuse for it. A node that has all shards knows better itself.
    pub(crate) fn note_follower_memory(&mut self, follower: NodeId, is_full: bool) {
        let is_news = !self.topology.reads_all() && self.cache.settings.bytes_max.is_some();
        if is_full && is_news {
            marks::hit!(follower_reported_full);
            self.cache.full_followers.insert(follower, self.now.plus(FULL_MS));
        } else {
            self.cache.full_followers.remove(&follower);
        }
    }

    /// Whether writes are refused.
    #[inline]
    pub(crate) fn is_out_of_memory(&self) -> bool {
        !self.cache.full_followers.is_empty() || self.is_above_limit()
    }

    /// Whether this node itself is full. A removal earlier in this turn may have made room.
    #[inline]
    pub(crate) fn is_above_limit(&self) -> bool {
        self.cache.is_full && self.cache.settings.bytes_max.is_some_and(|it| self.data_size() > it)
    }

    /// Whether the limit refuses a call that may add data.
    #[inline]
    pub(crate) fn lacks_memory_for(&self, call: &Call<impl Bytes>) -> bool {
        self.is_out_of_memory()
            && call.keyspace != Keyspace::OWN
            && call.operation.adds_or_removes()
            && !self.cache.exemptions.allow_oom
    }
}
