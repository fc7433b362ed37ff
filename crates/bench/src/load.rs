//! Runs a benchmark: preload, warm-up, measurement.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::clock;
use crate::connection::{Connection, LoadError};
use crate::keys::Keys;
use crate::mix::{Action, Mix};
use crate::requests::encode;
use crate::results::{Results, Tallies};
use crate::server_cpu::Servers;
use crate::worker::Worker;

/// The keys per pipelined batch of the preload.
const FILL_BATCH: usize = 200;

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The servers, as `host:port`; connections are spread over them.
    pub servers: Vec<String>,
    /// Setup commands for every connection, which must succeed.
    pub setup_commands: Vec<Vec<String>>,
    /// How many connections.
    pub connections: usize,
    /// How many threads serve them.
    pub threads: usize,
    /// The batch size of a connection (closed loop), or its largest batch (open loop).
    pub pipeline: usize,
    /// Requests per second over all connections; `None` for a closed loop.
    pub rate: Option<u64>,
    /// How long to send requests before measuring.
    pub warmup: Duration,
    /// How long to measure.
    pub duration: Duration,
    /// The request mix.
    pub mix: Mix,
    /// The key distribution.
    pub keys: Keys,
    /// The size of values, in bytes.
    pub value_size: usize,
    /// Whether to write all keys first.
    pub is_filled: bool,
    /// The random seed.
    pub seed: u64,
}

/// What all connections share.
pub(crate) struct Shared<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) start: Instant,
    /// Keys inserted since the beginning.
    inserted: AtomicU64,
    is_measuring: AtomicBool,
    is_over: AtomicBool,
}

/// Runs a benchmark.
///
/// # Errors
/// A server cannot be reached, disconnects, or refuses a setup command.
pub fn run(plan: &Plan) -> Result<Results, LoadError> {
    if plan.servers.is_empty() {
        return Err(LoadError::NoServer);
    }
    let mut connections = (0..plan.connections.max(1))
        .map(|number| connect(plan, number))
        .collect::<Result<Vec<_>, _>>()?;
    // Connections are assigned round-robin, so the first ones cover each server once.
    let one_each = plan.servers.len().min(connections.len());
    let servers = Servers::find(&mut connections[..one_each]);
    if plan.is_filled {
        fill(plan, &mut connections[0])?;
    }
    for connection in &mut connections {
        connection.set_nonblocking()?;
    }
    let threads = plan.threads.clamp(1, connections.len());
    let mut shares: Vec<Vec<(usize, Connection)>> = (0..threads).map(|_| Vec::new()).collect();
    for (number, connection) in connections.into_iter().enumerate() {
        shares[number % threads].push((number, connection));
    }
    let shared = Shared {
        plan,
        start: clock::now(),
        inserted: AtomicU64::new(0),
        is_measuring: AtomicBool::new(false),
        is_over: AtomicBool::new(false),
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = shares
            .into_iter()
            .map(|share| {
                let worker = Worker::new(&shared, share);
                std::thread::Builder::new().spawn_scoped(scope, move || worker.run())
            })
            .collect();
        clock::sleep_until(shared.start + plan.warmup);
        shared.is_measuring.store(true, Ordering::Relaxed);
        let (start, used) = (clock::now(), servers.seconds());
        clock::sleep_until(start + plan.duration);
        shared.is_over.store(true, Ordering::Relaxed);
        let (span, used_after) = (start.elapsed(), servers.seconds());
        let mut tallies = Tallies::default();
        for worker in workers {
            let worker = worker
                .map_err(|source| LoadError::Socket { address: "a load thread".into(), source })?;
            tallies.merge(&worker.join().expect("loaders do not panic")?);
        }
        let used = used.zip(used_after).map(|(before, after)| after - before);
        Ok(tallies.results(plan.to_string(), span, used))
    })
}

fn connect(plan: &Plan, number: usize) -> Result<Connection, LoadError> {
    let mut connection = Connection::open(&plan.servers[number % plan.servers.len()])?;
    for command in &plan.setup_commands {
        let args: Vec<&[u8]> = command.iter().map(String::as_bytes).collect();
        connection.call(&args)?;
    }
    Ok(connection)
}

/// Writes every key once, and the index when the mix reads it.
fn fill(plan: &Plan, connection: &mut Connection) -> Result<(), LoadError> {
    let value = vec![b'v'; plan.value_size];
    let actions = plan.mix.preload();
    let mut rng = fastrand::Rng::with_seed(plan.seed);
    for first in (0..plan.keys.count()).step_by(FILL_BATCH) {
        let keys = (first..plan.keys.count()).take(FILL_BATCH);
        let mut expected = 0;
        for key in keys {
            for action in &actions {
                encode(connection.unsent(), *action, key, &value, &mut rng);
                expected += 1;
            }
        }
        connection.flush()?;
        for _ in 0..expected {
            connection.success()?;
        }
    }
    Ok(())
}

impl Shared<'_> {
    pub(crate) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Whether replies are recorded now.
    pub(crate) fn is_measuring(&self) -> bool {
        self.is_measuring.load(Ordering::Relaxed) && !self.is_over()
    }

    /// Picks the key for an action; inserts get a new one.
    pub(crate) fn draw_key(&self, action: Action, rng: &mut fastrand::Rng) -> u64 {
        let keys = &self.plan.keys;
        match action {
            Action::Insert | Action::Index => {
                keys.count() + self.inserted.fetch_add(1, Ordering::Relaxed)
            }
            _ => keys.draw(rng, self.inserted.load(Ordering::Relaxed)),
        }
    }
}

impl std::fmt::Display for Plan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let way = match self.rate {
            None => format!("pipeline {}", self.pipeline.max(1)),
            Some(rate) => format!("{rate} a second"),
        };
        let (mix, keys, size) = (&self.mix, self.keys.count(), self.value_size);
        write!(f, "{mix}; {} connections, {way}; {keys} keys, values of {size} B", self.connections)
    }
}
