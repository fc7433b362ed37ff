//! Chooses keys to evict.
//!
//! One reachable owner of each shard does that; during a partition each side has its own. Eviction
//! is an ordinary delete, which the caller must issue: no key vanishes silently.

use std::collections::BTreeSet;

use api::EvictionPolicy;
use causality::{Instant, Millis};
use cells::types::key;
use cells::{KeyAddress, Keyspace};
use fastrand::Rng;
use storage::{ScanControl, Store};

use super::Node;
use crate::event::KeyOf;

/// The size of the clients' data in this node's shards. The cluster's own keyspace is left out: it
/// has its own limits, and no eviction could shrink it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataSize {
    /// Expired keys count until their rows are gone.
    pub key_count: u64,
    /// The bytes of names and values.
    pub bytes: u64,
}

impl Node<dyn Store> {
    /// Returns the size of the data in this node's shards.
    #[must_use]
    pub fn data_size(&self) -> DataSize {
        self.cx.replicas.values().fold(DataSize::default(), |sum, replica| DataSize {
            key_count: sum.key_count + replica.key_count() - replica.key_count_of(Keyspace::OWN),
            bytes: sum.bytes + replica.client_bytes(),
        })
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
        self.maintenance.reaper.make_room(&self.cx, bytes_max);
    }

    /// Whether expired keys may be left that [`Self::make_room`] will delete.
    #[must_use]
    pub const fn is_making_room(&self) -> bool {
        self.maintenance.reaper.is_making_room()
    }

    /// Chooses up to `count` keys to evict from the shards that this node maintains.
    pub fn choose_evicted(
        &mut self,
        now: Instant,
        leaving: EvictionPolicy,
        (seed, count): (u64, usize),
    ) -> BTreeSet<KeyOf> {
        let (shards, time) = (self.led_shards(), self.cx.time_at(now));
        if leaving == EvictionPolicy::Ending {
            return self.next_to_expire(time, &shards, count);
        }
        let mut rng = Rng::with_seed(seed);
        let looks = if let EvictionPolicy::Oldest(looks) = leaving { looks } else { 1 };
        // Extra tries, since some samples find no key.
        let tries = 0..count + shards.len();
        let chosen = tries.filter_map(|_| {
            let replica = self.cx.replicas.get(*rng.choice(&shards)?)?;
            let found = replica.random_keys(&mut self.cx.store, time, rng.u64(..), looks).ok()?;
            found.into_iter().min_by_key(|(keyspace, key)| {
                let key = KeyAddress { keyspace: *keyspace, key };
                let mut cells = replica.reader(&mut self.cx.store, key, time).ok()?;
                key::approximate_write_time(&mut cells).ok()
            })
        });
        chosen.take(count).collect()
    }

    fn next_to_expire(&mut self, time: Millis, shards: &[u16], count: usize) -> BTreeSet<KeyOf> {
        let mut next = Vec::new();
        for replica in shards.iter().filter_map(|shard| self.cx.replicas.get(*shard)) {
            next.extend(
                replica.next_to_expire(&mut self.cx.store, time, count).into_iter().flatten(),
            );
        }
        next.sort_unstable();
        next.into_iter().take(count).map(|(_, keyspace, key)| (keyspace, key)).collect()
    }

    fn led_shards(&self) -> Vec<u16> {
        let led = |shard: &u16| self.cx.serves(*shard) && self.cx.maintains(*shard);
        self.cx.replicas.shards().filter(led).collect()
    }
}
