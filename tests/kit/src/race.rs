//! Clients that use a cluster as one Redis, and the history of their calls.

use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use histories::{Call, Jobs, Slots};
use resp::Reply;

use crate::{Client, TIMEOUT, now, sleep, until};

/// What the clients of a race share.
struct Race {
    start: Instant,
    database: u32,
    slots: Slots,
    jobs: Mutex<Jobs>,
    calls: Mutex<Vec<Call>>,
    is_over: AtomicBool,
}

impl Race {
    /// Runs jobs at one node until the race is over. Reconnects on failure.
    fn use_as_one_redis(&self, node: usize, address: SocketAddr, seed: u64) {
        let (mut client, mut rng) = (None, fastrand::Rng::with_seed(seed));
        while !self.is_over.load(Ordering::Relaxed) {
            let Some(mut connected) = client.take().or_else(|| self.connect(address)) else {
                sleep(Duration::from_millis(10));
                continue;
            };
            let job = self.jobs.lock().unwrap().draw(&mut rng, (0, node), self.slots);
            let (commands, begun) = (job.commands(), self.start.elapsed());
            let send = |line: &String| connected.call(&line.split(' ').collect::<Vec<_>>()).ok();
            let replies: Vec<Reply> = commands.iter().map_while(send).collect();
            let ended = Some(self.start.elapsed());
            client = (replies.len() == commands.len()).then_some(connected);
            self.jobs.lock().unwrap().end(job, &replies);
            let call = Call { node, begun, ended, commands, replies, ..Call::default() };
            self.calls.lock().unwrap().push(call);
            // Keys are replaced after some hundred jobs, and are to outlast a failover.
            sleep(Duration::from_millis(5));
        }
    }

    fn connect(&self, address: SocketAddr) -> Option<Client> {
        let mut client = Client::connect(address).ok()?;
        let selected = client.call(&["SELECT", &self.database.to_string()]).ok()?;
        (!selected.is_error()).then_some(client)
    }

    fn go_on(&self) {
        let count = || self.calls.lock().unwrap().len();
        // In steps, since this checks that they make progress, and not the machine's speed.
        for _ in 0..4 {
            let enough = count() + 300;
            until("clients go on", 2 * TIMEOUT, || (count() > enough).then_some(()));
        }
    }
}

/// Runs two clients at each of three nodes while something happens to the cluster. Returns their
/// calls, and when it began.
pub fn record(
    addresses: &[SocketAddr],
    (database, slots): (u32, Slots),
    happen: impl FnOnce(),
) -> (Vec<Call>, Duration) {
    assert!(Client::connect(addresses[0]).unwrap().call(&["INCR", "ready"]).is_ok());
    let (jobs, calls, is_over) = Default::default();
    let race = &Race { start: now(), database, slots, jobs, calls, is_over };
    let happened_at = thread::scope(|scope| {
        for (seed, node) in (0..).zip([1, 1, 2, 2, 3, 3]) {
            scope.spawn(move || race.use_as_one_redis(node, addresses[node - 1], seed));
        }
        let happened = catch_unwind(AssertUnwindSafe(|| {
            race.go_on();
            let happened_at = race.start.elapsed();
            happen();
            race.go_on();
            happened_at
        }));
        race.is_over.store(true, Ordering::Relaxed);
        happened.unwrap()
    });
    (std::mem::take(&mut *race.calls.lock().unwrap()), happened_at)
}
