//! Keys that go by themselves: which have ended of late, and which may go to make room.
//!
//! Both are for one owner of a shard to say: the first that can be reached. While owners cannot
//! reach each other, each side has its own. What goes to make room goes by an ordinary removal,
//! which is for the caller to ask for: nothing vanishes in silence.

use std::collections::BTreeSet;

use api::Leaving;
use causality::{Instant, Millis};
use cells::types::key;
use cells::{KeyAddress, Keyspace};
use fastrand::Rng;
use storage::{ScanControl, Store};

use crate::node::Node;

/// The most ended keys of one shard that are told of at once.
const ENDED_MAX: usize = 4_096;

/// A key of a keyspace.
pub type KeyOf = (Keyspace, Vec<u8>);

/// How much this node's shards hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Holding {
    /// Keys of all keyspaces; those whose time is over count until their rows are gone.
    pub key_count: u64,
    /// Names and values.
    pub bytes: u64,
}

impl Node<dyn Store> {
    /// Returns the keys that have ended after one moment and until another, of the shards that this
    /// node speaks for.
    pub fn ended(&mut self, from: Millis, until: Millis) -> Vec<KeyOf> {
        let mut ended = Vec::new();
        for shard in self.led_shards() {
            let Some(replica) = self.replicas.get(shard) else { continue };
            // Rows that cannot be read are the business of verification.
            let found = replica.ended(&mut self.store, (from, until), ENDED_MAX);
            ended.extend(found.into_iter().flatten().filter(|(of, _)| *of != Keyspace::OWN));
        }
        ended
    }

    /// Returns how much this node's shards hold.
    #[must_use]
    pub fn holding(&self) -> Holding {
        self.replicas.values().fold(Holding::default(), |sum, replica| Holding {
            key_count: sum.key_count + replica.key_count(),
            bytes: sum.bytes + replica.data_bytes(),
        })
    }

    /// Returns how many keys of a keyspace this node's shards hold, counted as in [`Holding`].
    #[must_use]
    pub fn key_count_of(&self, keyspace: Keyspace) -> u64 {
        self.replicas.values().map(|replica| replica.key_count_of(keyspace)).sum()
    }

    /// Visits the expiries of some keys of each shard, until told to stop.
    pub fn sample_expiries(
        &mut self,
        of: (Keyspace, Millis),
        visit: &mut dyn FnMut(Option<Millis>) -> ScanControl,
    ) {
        for replica in self.replicas.values() {
            if let ScanControl::Stop = replica.sample_expiries(&mut self.store, of, visit) {
                return;
            }
        }
    }

    /// Chooses about so many keys to go, out of the shards that this node speaks for; nothing when
    /// none may.
    pub fn choose_leaving(
        &mut self,
        now: Instant,
        leaving: Leaving,
        (seed, count): (u64, usize),
    ) -> BTreeSet<KeyOf> {
        let (shards, time) = (self.led_shards(), self.time(now));
        if leaving == Leaving::Ending {
            return self.next_to_end(time, &shards, count);
        }
        let mut rng = Rng::with_seed(seed);
        let looks = if let Leaving::Oldest(looks) = leaving { looks } else { 1 };
        // Some look where nothing is.
        let tries = 0..count + shards.len();
        let chosen = tries.filter_map(|_| {
            let replica = self.replicas.get(*rng.choice(&shards)?)?;
            let found = replica.some_keys(&mut self.store, time, rng.u64(..), looks).ok()?;
            let mut reader = replica.reader(&mut self.store, time);
            found.into_iter().min_by_key(|(keyspace, key)| {
                key::written_about(&mut reader, KeyAddress { keyspace: *keyspace, key }).ok()
            })
        });
        chosen.take(count).collect()
    }

    fn next_to_end(&mut self, time: Millis, shards: &[u16], count: usize) -> BTreeSet<KeyOf> {
        let mut next = Vec::new();
        for replica in shards.iter().filter_map(|shard| self.replicas.get(*shard)) {
            next.extend(replica.next_to_end(&mut self.store, time, count).into_iter().flatten());
        }
        next.sort_unstable();
        next.into_iter().take(count).map(|(_, keyspace, key)| (keyspace, key)).collect()
    }

    fn led_shards(&self) -> Vec<u16> {
        let led = |shard: &u16| self.serves(*shard) && self.leads(*shard);
        self.replicas.shards().filter(led).collect()
    }
}
