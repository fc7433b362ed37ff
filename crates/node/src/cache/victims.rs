//! Finds the keys to evict: the coldest of a sample, as in Redis.
//!
//! A *round* examines one range of hashes in all shards and keyspaces, so that keys compete with
//! those of others; the next round takes the next range. The coldest keys wait in a pool, and each
//! eviction pays for examining `maxmemory-samples` more. A range is large, because a shard that has
//! changed is sorted before it is read.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use api::{EvictionPolicy, Keyspaces};
use causality::Millis;
use cells::KeyAddress;
use fastrand::Rng;

use super::key_count;
use crate::context::Context;
use crate::event::KeyOf;

/// A round has at least about so many keys, and so many rounds at most pass over all hashes.
const ROUND_COUNT_MIN: u64 = 1_024;
const ROUNDS_COUNT_MAX: u64 = 32;

/// The pool keeps the victims of two rounds, and at least so many.
const POOL_COUNT_MIN: usize = 256;

/// The work of beginning to read a shard, in keys.
const SEEK_WORK: usize = 4;

/// The lowest is evicted first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    frequency: u8,
    time: Millis,
}

/// Where victims may be taken from.
pub(crate) struct Sources {
    pub(crate) shards: Vec<u16>,
    pub(crate) spared: Keyspaces,
}

/// The result of a step.
pub(crate) enum Search {
    Found(KeyOf),
    /// It has examined so many keys.
    Going(usize),
    /// The policy allows no key to be evicted.
    Exhausted,
}

#[derive(Debug, Default)]
pub(crate) struct Victims {
    pool: BTreeSet<(Rank, KeyOf)>,
    /// How many more keys have been examined than the evictions have paid for.
    credit: usize,
    round: Option<Round>,
    next_hash: u64,
    /// How many keys of the last whole round could be evicted.
    eligible_count: usize,
    /// The hashes that have been passed since any could.
    fruitless: u64,
}

#[derive(Debug)]
struct Round {
    hashes: RangeInclusive<u64>,
    /// Into how many such ranges all hashes divide.
    parts_count: u64,
    shards: Vec<u16>,
    eligible_count: usize,
    /// The indexes by expiry have listed all keys that could be evicted.
    has_seen_all: bool,
}

impl Victims {
    /// Takes the next victim, or examines one shard.
    pub(crate) fn step(&mut self, cx: &mut Context, sources: &Sources) -> Search {
        let is_random = cx.cache.settings.policy == Some(EvictionPolicy::Random);
        let price = if is_random { 1 } else { usize::from(cx.cache.settings.samples_count.max(1)) };
        if self.eligible_count > 0
            && self.credit > 0
            && let Some((rank, key)) = self.pool.pop_first()
        {
            self.credit = self.credit.saturating_sub(price);
            let shard = cx.topology.shard_of(&key.1);
            // It may have been used or deleted since.
            let is_cold = sources.shards.binary_search(&shard).is_ok()
                && !sources.spared.contains(key.0)
                && rank_of(cx, shard, &key).is_some_and(|now| now <= rank || is_random);
            return if is_cold { Search::Found(key) } else { Search::Going(1) };
        }
        if self.pool.is_empty() {
            // The next shard alone may have only hot keys.
            self.eligible_count = 0;
        }
        let mut round = self.round.take().unwrap_or_else(|| self.begin_round(cx, sources));
        let Some(shard) = round.shards.pop() else { return self.end_round(&round) };
        let keys = sample(cx, shard, &mut round);
        let work = SEEK_WORK + keys.len();
        for key in keys.into_iter().filter(|(keyspace, _)| !sources.spared.contains(*keyspace)) {
            let Some(rank) = rank_of(cx, shard, &key) else { continue };
            round.eligible_count += 1;
            self.credit += usize::from(self.eligible_count > 0);
            self.pool.insert((rank, key));
        }
        let count_max = 2 * self.eligible_count.max(round.eligible_count).div_ceil(price);
        while self.pool.len() > count_max.max(POOL_COUNT_MIN) {
            self.pool.pop_last();
        }
        self.round = Some(round);
        Search::Going(work)
    }

    fn begin_round(&mut self, cx: &Context, sources: &Sources) -> Round {
        let count: u64 = sources.shards.iter().map(|shard| key_count(&cx.replicas[*shard])).sum();
        let parts_count = (count / ROUND_COUNT_MIN).next_power_of_two().min(ROUNDS_COUNT_MAX);
        let width = u64::MAX / parts_count;
        let hashes = self.next_hash & !width..=self.next_hash | width;
        self.next_hash = hashes.end().wrapping_add(1);
        let shards = sources.shards.clone();
        Round { hashes, parts_count, shards, eligible_count: 0, has_seen_all: true }
    }

    fn end_round(&mut self, round: &Round) -> Search {
        self.eligible_count = round.eligible_count.max(self.pool.len().min(1));
        if self.eligible_count > 0 {
            self.credit = self.credit.max(1);
            self.fruitless = 0;
            return Search::Going(1);
        }
        let width = (round.hashes.end() - round.hashes.start()).saturating_add(1);
        self.fruitless = self.fruitless.saturating_add(width);
        if round.has_seen_all || self.fruitless == u64::MAX {
            self.fruitless = 0;
            return Search::Exhausted;
        }
        Search::Going(1)
    }
}

/// Returns a round's keys of one shard. Unreadable rows are left to verification.
fn sample(cx: &mut Context, shard: u16, round: &mut Round) -> Vec<KeyOf> {
    let time = cx.time();
    let Some(replica) = cx.replicas.get(shard) else { return Vec::new() };
    let mut keys = Vec::new();
    if cx.cache.settings.is_volatile {
        let count = usize::try_from(key_count(replica) / round.parts_count).unwrap_or(0) + 1;
        keys = replica.next_to_expire(&mut cx.store, time, count).unwrap_or_default();
        // Few keys with an expiry would be hard to find among many without.
        if keys.len() < count {
            return keys;
        }
        if cx.cache.settings.policy != Some(EvictionPolicy::Ttl) {
            keys.clear();
        }
    }
    round.has_seen_all = false;
    keys.extend(replica.sample_keys(&mut cx.store, &round.hashes).unwrap_or_default());
    keys
}

/// `None` if the key does not exist, or the policy spares it.
fn rank_of(cx: &mut Context, shard: u16, (keyspace, key): &KeyOf) -> Option<Rank> {
    let key = KeyAddress { keyspace: *keyspace, key };
    let now = cx.time();
    let usage = cx.replicas.get(shard)?.usage(&mut cx.store, key, now, cx.cache.rules).ok()??;
    let (frequency, time) = match cx.cache.settings.policy? {
        _ if cx.cache.settings.is_volatile && usage.expiry.is_none() => return None,
        EvictionPolicy::Random => (0, Millis(Rng::with_seed(key.hash() ^ now.0).u64(..))),
        EvictionPolicy::Lru => (0, usage.used_at),
        EvictionPolicy::Lfu { .. } => (usage.frequency, usage.used_at),
        EvictionPolicy::Ttl => (0, usage.expiry?),
    };
    Some(Rank { frequency, time })
}
