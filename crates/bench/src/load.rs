//! Runs a benchmark: preload, warm-up, measurement.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::clock;
use crate::connection::{Connection, LoadError};
use crate::keys::Keys;
use crate::mix::Mix;
use crate::requests::{Action, Encoder};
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
    /// How many requests to send and measure, in place of a warm-up and a duration.
    pub requests: Option<u64>,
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
    /// How many more requests may be sent.
    left: AtomicU64,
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
    prepare(plan, &mut connections[0])?;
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
        left: AtomicU64::new(plan.requests.unwrap_or(u64::MAX)),
        is_measuring: AtomicBool::new(plan.requests.is_some()),
        is_over: AtomicBool::new(false),
    };
    measure(&shared, shares, &servers)
}

/// Runs a thread for each share of the connections.
fn measure(
    shared: &Shared<'_>,
    shares: Vec<Vec<(usize, Connection)>>,
    servers: &Servers,
) -> Result<Results, LoadError> {
    let (plan, look) = (shared.plan, || (clock::now(), servers.seconds()));
    std::thread::scope(|scope| {
        let (mut first, mut last) = (look(), None);
        let workers: Vec<_> = shares
            .into_iter()
            .map(|share| {
                let worker = Worker::new(shared, share);
                std::thread::Builder::new().spawn_scoped(scope, move || worker.run())
            })
            .collect();
        if plan.requests.is_none() {
            clock::sleep_until(shared.start + plan.warmup);
            shared.is_measuring.store(true, Ordering::Relaxed);
            first = look();
            clock::sleep_until(first.0 + plan.duration);
            shared.is_over.store(true, Ordering::Relaxed);
            last = Some(look());
        }
        let mut tallies = Tallies::default();
        for worker in workers {
            let worker = worker
                .map_err(|source| LoadError::Socket { address: "a load thread".into(), source })?;
            tallies.merge(&worker.join().expect("loaders do not panic")?);
        }
        let last = last.unwrap_or_else(look);
        let used = first.1.zip(last.1).map(|(before, after)| after - before);
        Ok(tallies.results(plan.to_string(), last.0 - first.0, used))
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

/// Loads the scripts, and writes what the requests are to find.
fn prepare(plan: &Plan, connection: &mut Connection) -> Result<(), LoadError> {
    let send = |connection: &mut Connection, count| {
        connection.flush()?;
        (0..count).try_for_each(|_| connection.success().map(drop))
    };
    let count = plan.mix.encode_scripts(connection.unsent());
    send(connection, count)?;
    let mut encoder = Encoder::new(plan.seed, plan.keys.count(), plan.value_size);
    for first in (0..plan.keys.count()).step_by(FILL_BATCH).take_while(|_| plan.is_filled) {
        let keys = (first..plan.keys.count()).take(FILL_BATCH);
        let out = connection.unsent();
        let count = keys.map(|key| plan.mix.encode_preload(&mut encoder, out, key)).sum();
        send(connection, count)?;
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

    /// Takes one of the requests that may be sent, if any is left.
    pub(crate) fn take_request(&self) -> bool {
        let take = |left: u64| left.checked_sub(1);
        self.plan.requests.is_none()
            || self.left.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok()
    }

    pub(crate) fn has_sent_all(&self) -> bool {
        self.left.load(Ordering::Relaxed) == 0
    }

    /// Picks the key for an action; inserts get a new one.
    pub(crate) fn draw_key(&self, action: &Action, rng: &mut fastrand::Rng) -> u64 {
        match action.is_insert() {
            true => self.plan.keys.count() + self.inserted.fetch_add(1, Ordering::Relaxed),
            false => self.plan.keys.draw(rng, self.inserted.load(Ordering::Relaxed)),
        }
    }
}

impl std::fmt::Display for Plan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let way = match self.rate {
            None => format!("pipeline {}", self.pipeline.max(1)),
            Some(rate) => format!("{rate} per second"),
        };
        let (mix, keys, size) = (&self.mix, self.keys.count(), self.value_size);
        write!(f, "{mix}; {} connections, {way}; {keys} keys, values of {size} B", self.connections)
    }
}
