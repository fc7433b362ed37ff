//! Clients that keep their connections, and use what lies between the socket and the node:
//! pipelines, transactions, keyspace events, cached keys, blocking pops and HTTP.
//!
//! Without faults every reply, event and wake-up is predicted exactly. Under faults a request may
//! fail and an event may be lost, but a reply is never wrong, no event is made up, and no cache
//! stays stale.

mod caches;
pub(crate) mod connection;
mod events;
mod model;
mod pipelines;
mod queue;

use std::collections::BTreeMap;

use fastrand::Rng;

use crate::workload::Workload;
use crate::world::World;
use caches::Cache;
use events::Subscriber;
use pipelines::Writer;
use queue::Queue;

/// How long the clients go on after the last fault: longer than a lease of waiters or caches.
const LAST_MS: u64 = 8_000;

/// What a client has found wrong, with the name of the promise.
type Checked = Result<(), (&'static str, String)>;

#[derive(Default)]
pub(crate) struct Connections {
    writers: BTreeMap<u32, Writer>,
    caches: BTreeMap<u32, Cache>,
    subscriber: Subscriber,
    queue: Queue,
}

impl Connections {
    /// How many pipelines were answered as predicted, and how many were sent.
    pub(crate) fn counts(&self) -> (usize, usize) {
        let writers = || self.writers.values();
        (writers().map(|one| one.done_count).sum(), writers().map(|one| one.begun_count).sum())
    }
}

impl World<'_> {
    /// Lets a client take its next step. Half of them write, and the others cache or share a queue.
    pub(crate) fn step_connection(&mut self, client: u32, rng: &mut Rng) {
        self.with_connections(|all, world| {
            if !all.subscriber.is_ready(world, rng) && !world.setup.has_faults() {
                return Ok(());
            }
            match client % 4 {
                0 => {
                    all.caches.entry(client).or_insert_with(|| Cache::new(client)).step(world, rng);
                }
                1 => return all.queue.step(world, rng),
                _ => {
                    let writer = all.writers.entry(client);
                    writer.or_insert_with(|| Writer::new(client, world.setup)).step(world, rng);
                }
            }
            Ok(())
        });
    }

    /// Lets the clients of a machine read what it has sent.
    pub(crate) fn read_connections(&mut self, at: usize) {
        if !self.setup.has(Workload::Connections) {
            return;
        }
        self.with_connections(|all, world| {
            all.subscriber.read(at);
            all.caches.values_mut().for_each(|cache| cache.read(at));
            all.queue.read(world, at)?;
            all.writers.values_mut().try_for_each(|writer| writer.read(world, at))
        });
    }

    /// Lets what is under way arrive, and checks what was never told.
    pub(crate) fn end_connections(&mut self) {
        self.end_faults();
        self.network.end_stalls();
        for _ in 0..LAST_MS / 100 {
            self.with_connections(|all, world| {
                all.writers.values_mut().for_each(|writer| writer.send_rest(world));
                all.queue.check_woken(world)
            });
            self.run_for(100);
        }
        self.with_connections(|all, world| {
            all.queue.check_end(world)?;
            all.writers.values().try_for_each(Writer::check_answered)?;
            let expected = all.writers.values().flat_map(Writer::events);
            all.subscriber.check(world.setup, expected)
        });
        let cached: Vec<_> = self.connections.caches.values().flat_map(Cache::entries).collect();
        for entry in cached {
            if let Err((promise, text)) = entry.check(self) {
                return self.fail(promise, text);
            }
        }
    }

    fn with_connections(&mut self, act: impl FnOnce(&mut Connections, &mut Self) -> Checked) {
        let mut all = std::mem::take(&mut self.connections);
        if let Err((promise, text)) = act(&mut all, self) {
            self.fail(promise, text);
        }
        self.connections = all;
    }
}
