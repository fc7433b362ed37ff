//! Rate-limited writers, each of which fails over to the next node on an error.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kit::{Client, now, sleep};
use resp::Reply;

use crate::promises::{AttemptResult, Promises};

const WRITERS_COUNT: usize = 4;
/// How long a writer waits for a reply before it fails over.
const REPLY_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The pause before a failover; long enough for the next write to get a later timestamp.
const PAUSE: Duration = Duration::from_millis(5);

/// The writers' histories and their longest outage.
pub(crate) struct Load {
    pub(crate) promises: Vec<Promises>,
    /// The longest time that any writer went without a successful write.
    pub(crate) unavailable: Duration,
}

/// Runs the writers until `during` returns.
pub(crate) fn run<T>(
    nodes: &[SocketAddr],
    has_lossy_links: bool,
    rate: u64,
    seed: u64,
    during: impl FnOnce() -> T,
) -> (Load, T) {
    let is_over = AtomicBool::new(false);
    let pace = Duration::from_secs(1) * u32::try_from(WRITERS_COUNT).expect("few")
        / u32::try_from(rate).unwrap_or(u32::MAX).max(1);
    std::thread::scope(|scope| {
        let start = |writer| {
            let is_over = &is_over;
            scope
                .spawn(move || Writer::new(writer, nodes, has_lossy_links, seed).run(pace, is_over))
        };
        let writers: Vec<_> = (0..WRITERS_COUNT).map(start).collect();
        // The writers must stop after a panic too, or the scope never ends.
        let done = catch_unwind(AssertUnwindSafe(during));
        is_over.store(true, Ordering::Relaxed);
        let done = done.unwrap_or_else(|panic| resume_unwind(panic));
        let ended = writers.into_iter().map(|writer| writer.join().expect("writers do not panic"));
        let mut load = Load { promises: Vec::new(), unavailable: Duration::ZERO };
        for writer in ended {
            load.unavailable = load.unavailable.max(writer.unavailable);
            load.promises.push(writer.promises);
        }
        (load, done)
    })
}

struct Writer<'a> {
    promises: Promises,
    nodes: &'a [SocketAddr],
    has_lossy_links: bool,
    at: usize,
    client: Option<Client>,
    rng: fastrand::Rng,
    /// When the first attempt since the last acknowledgement failed.
    failing_since: Option<Instant>,
    unavailable: Duration,
}

impl<'a> Writer<'a> {
    fn new(writer: usize, nodes: &'a [SocketAddr], has_lossy_links: bool, seed: u64) -> Self {
        let rng = fastrand::Rng::with_seed(seed.wrapping_mul(1_000) + writer as u64);
        Self {
            promises: Promises::new(writer),
            nodes,
            has_lossy_links,
            at: writer,
            client: None,
            rng,
            failing_since: None,
            unavailable: Duration::ZERO,
        }
    }

    fn run(mut self, pace: Duration, is_over: &AtomicBool) -> Self {
        let mut due = now();
        while !is_over.load(Ordering::Relaxed) {
            due += pace;
            // A delayed writer does not catch up in a burst.
            due = due.max(now() - pace);
            sleep(due.saturating_duration_since(now()));
            let started = now();
            let action = self.promises.decide(&mut self.rng, started);
            let command = self.promises.command(&action);
            let result = self.attempt(&command);
            self.promises.ended(&action, result);
            if result == AttemptResult::Acknowledged {
                self.end_outage();
            } else {
                self.failing_since.get_or_insert(started);
            }
        }
        self.end_outage();
        self
    }

    fn attempt(&mut self, command: &[String]) -> AttemptResult {
        let node = self.nodes[self.at % self.nodes.len()];
        let connected =
            self.client.take().or_else(|| Client::with_timeout(node, REPLY_TIMEOUT).ok());
        let reply = connected.map(|mut client| (client.call(command), client));
        match reply {
            Some((Ok(reply), client)) if !matches!(reply, Reply::Error(_)) => {
                self.client = Some(client);
                AttemptResult::Acknowledged
            }
            failed => {
                // A node still works on a write that its client stops waiting for. And one that it
                // has given up may be at another node, which learns of that late on a lossy link.
                let is_under_way = matches!(&failed, Some((Err(error), _))
                    if self.has_lossy_links || error.kind() == ErrorKind::WouldBlock);
                drop(failed);
                self.at += 1;
                sleep(PAUSE);
                if is_under_way { AttemptResult::UnderWay(now()) } else { AttemptResult::InDoubt }
            }
        }
    }

    fn end_outage(&mut self) {
        if let Some(since) = self.failing_since.take() {
            self.unavailable = self.unavailable.max(since.elapsed());
        }
    }
}
