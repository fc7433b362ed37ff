//! A load generator thread, which multiplexes its share of the connections with `poll`.
//!
//! One wake-up handles many replies. A thread per connection would wake for every reply, and take
//! CPU from servers on the same machine.

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

use crate::clock;
use crate::connection::{Connection, LoadError, TIMEOUT};
use crate::load::Shared;
use crate::requests::{Action, Encoder};
use crate::results::Tallies;

/// The size of one read.
const READ_SIZE: usize = 64 * 1024;
/// The longest sleep before a thread checks whether the run is over.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A request in flight.
struct Sent {
    action: &'static Action,
    key: u64,
    due: Instant,
    /// Whether this is the write of a read-modify-write.
    is_write_back: bool,
}

/// One connection under load.
struct Link {
    connection: Connection,
    sent: VecDeque<Sent>,
    sent_at: Instant,
    /// When its next request is due, in an open loop.
    due: Instant,
}

/// One load thread and its connections.
pub(crate) struct Worker<'a> {
    shared: &'a Shared<'a>,
    links: Vec<Link>,
    encoder: Encoder,
    /// The interval between a connection's requests; `None` in a closed loop.
    pause: Option<Duration>,
    tallies: Tallies,
}

impl<'a> Worker<'a> {
    /// Each connection comes with its index among all threads' connections.
    pub(crate) fn new(shared: &'a Shared<'a>, connections: Vec<(usize, Connection)>) -> Self {
        let plan = shared.plan;
        let step = |requests: u64, rate: u64| {
            Duration::from_nanos(1_000_000_000_u64.saturating_mul(requests) / rate.max(1))
        };
        let link = |(number, connection): (usize, Connection)| {
            let number = number as u64;
            Link {
                connection,
                sent: VecDeque::new(),
                sent_at: shared.start,
                due: shared.start + plan.rate.map_or(Duration::ZERO, |rate| step(number, rate)),
            }
        };
        let first = connections.first().map_or(0, |(number, _)| *number as u64);
        let seed = plan.seed.wrapping_mul(1_000_003).wrapping_add(first);
        Self {
            shared,
            links: connections.into_iter().map(link).collect(),
            encoder: Encoder::new(seed, plan.keys.count(), plan.value_size),
            pause: plan.rate.map(|rate| step(plan.connections.max(1) as u64, rate)),
            tallies: Tallies::default(),
        }
    }

    /// Sends requests until the run is over.
    pub(crate) fn run(mut self) -> Result<Tallies, LoadError> {
        let mut buffer = vec![0; READ_SIZE];
        let mut ready = Vec::new();
        while !self.shared.is_over() {
            let now = clock::now();
            let mut wait = POLL_INTERVAL;
            for at in 0..self.links.len() {
                if self.links[at].sent.is_empty() {
                    wait = wait.min(self.send(at, now)?);
                }
            }
            if self.shared.has_sent_all() && self.links.iter().all(|link| link.sent.is_empty()) {
                break;
            }
            self.wait(wait, &mut ready)?;
            for at in ready.drain(..) {
                self.receive(at, &mut buffer)?;
            }
        }
        Ok(self.tallies)
    }

    /// Sends the due requests of an idle connection; returns how long the thread may sleep.
    fn send(&mut self, at: usize, now: Instant) -> Result<Duration, LoadError> {
        let count = self.shared.plan.pipeline.max(1);
        let link = &mut self.links[at];
        match self.pause {
            None => (0..count).for_each(|_| link.push(self.shared, &mut self.encoder, now)),
            // The schedule does not shift when earlier requests were late.
            Some(pause) => {
                while link.due <= now && link.sent.len() < count && !self.shared.has_sent_all() {
                    link.push(self.shared, &mut self.encoder, link.due);
                    link.due += pause;
                }
            }
        }
        if link.sent.is_empty() {
            return Ok(link.due.saturating_duration_since(now));
        }
        link.sent_at = now;
        link.connection.flush()?;
        Ok(POLL_INTERVAL)
    }

    /// Polls the connections, and appends the indexes of the ready ones.
    fn wait(&self, timeout: Duration, ready: &mut Vec<usize>) -> Result<(), LoadError> {
        let flags = |link: &Link| match link.connection.has_unsent() {
            true => PollFlags::IN | PollFlags::OUT,
            false => PollFlags::IN,
        };
        let all = self.links.iter().map(|link| PollFd::new(&link.connection, flags(link)));
        let mut all: Vec<PollFd<'_>> = all.collect();
        let timeout = Timespec::try_from(timeout).expect("it is short");
        match poll(&mut all, Some(&timeout)) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(self.links[0].connection.io_error(error.into())),
        }
        let is_ready = |(_, one): &(usize, &PollFd<'_>)| !one.revents().is_empty();
        ready.extend(all.iter().enumerate().filter(is_ready).map(|(at, _)| at));
        let now = clock::now();
        let is_late = |(link, polled): &(&Link, &PollFd<'_>)| {
            polled.revents().is_empty() && !link.sent.is_empty() && now > link.sent_at + TIMEOUT
        };
        match self.links.iter().zip(&all).find(is_late) {
            Some((link, _)) => Err(link.connection.io_error(io::ErrorKind::TimedOut.into())),
            None => Ok(()),
        }
    }

    /// Reads and records the replies of a connection.
    fn receive(&mut self, at: usize, buffer: &mut [u8]) -> Result<(), LoadError> {
        let link = &mut self.links[at];
        link.connection.flush()?;
        link.connection.receive(buffer)?;
        let now = clock::now();
        while let Some(reply) = link.connection.arrived()? {
            let Some(Sent { action, key, due, is_write_back }) = link.sent.pop_front() else {
                return Err(link.connection.io_error(io::ErrorKind::InvalidData.into()));
            };
            if let Some(command) = action.write_back()
                && !is_write_back
                && !reply.is_error()
            {
                self.encoder.encode(link.connection.unsent(), command, key);
                link.sent.push_back(Sent { action, key, due, is_write_back: true });
            } else if self.shared.is_measuring() {
                let error = if reply.is_error() { reply.as_bytes() } else { None };
                self.tallies.note(action.name, now.saturating_duration_since(due), error);
            }
        }
        link.connection.flush()
    }
}

impl Link {
    /// Draws a request and appends it to the output buffer.
    fn push(&mut self, shared: &Shared<'_>, encoder: &mut Encoder, due: Instant) {
        if !shared.take_request() {
            return;
        }
        let action = shared.plan.mix.draw(&mut encoder.rng);
        let key = shared.draw_key(action, &mut encoder.rng);
        encoder.encode(self.connection.unsent(), action.command, key);
        self.sent.push_back(Sent { action, key, due, is_write_back: false });
    }
}
