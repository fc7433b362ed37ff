//! Blocked clients: no element lies in a list while a client waits for one, wherever it is
//! connected, and a client that has hung up takes none with it.

use std::collections::BTreeSet;

use causality::Millis;
use fastrand::Rng;
use host::Host;

use super::Checked;
use super::connection::{Connection, show};
use crate::world::World;

const PROMISE: &str = "wake-ups";

/// How long a wake-up may take without faults. A client that is not woken looks after a second.
const WAKE_MS: u64 = 300;
/// For so long other nodes may believe in a waiter that has left, and a wake-up may take as long
/// as until the next unasked look.
const LEASE_MS: u64 = 3_000;
const LOOK_MS: u64 = 1_500;

/// One producer and up to two workers, in the first datacenter.
#[derive(Default)]
pub(super) struct Queue {
    /// Each is blocked, and leaves with its element.
    waiters: Vec<(Connection, Millis)>,
    /// The producer's connection, its element, and how many replies are to come.
    producer: Option<(Connection, u32, usize)>,
    last_element: u32,
    /// The elements that were pushed for certain, and those that were handed out.
    pushed: BTreeSet<u32>,
    taken: BTreeSet<u32>,
    /// When an element was last pushed or taken, and when a waiter last left.
    changed: Millis,
    left: Millis,
}

impl Queue {
    pub(super) fn step(&mut self, world: &mut World<'_>, rng: &mut Rng) -> Checked {
        let (at, now) = (world.any_of(0, rng), world.now);
        let is_quiet = self.producer.is_none() && self.changed.plus(100) < now;
        // Pushes come in bursts, or the next one would make up for a wake-up that was lost.
        let may_push = self.producer.is_none() && self.left.plus(100) < now && now.0 % 600 < 150;
        match rng.u8(..40) {
            0..=7 if self.waiters.len() < rng.usize(1..=8) / 8 + 1 => {
                if let Some(connection) = world.connect_to(at, Host::accept_redis) {
                    world.send(&connection, &["BLPOP jobs 0"]);
                    self.waiters.push((connection, now));
                }
            }
            // A pop that is under way when its client leaves is lost, as in Redis.
            8 if is_quiet && self.pushed.is_subset(&self.taken) && rng.u8(..8) == 0 => {
                self.waiters
                    .pop()
                    .into_iter()
                    .for_each(|(connection, _)| world.hang_up(connection));
                (self.changed, self.left) = (now, now);
            }
            9..=30 if may_push => {
                let Some(connection) = world.connect_to(at, Host::accept_redis) else {
                    return Ok(());
                };
                self.last_element += 1;
                let push = format!("RPUSH jobs {}", self.last_element);
                // Waiters that are woken for an element which the producer takes back find nothing.
                let lines = match rng.u8(..3) {
                    0 => vec!["MULTI", &push, "RPOP jobs", "EXEC"],
                    1 => vec![&push, "RPOP jobs"],
                    _ => vec![push.as_str()],
                };
                world.send(&connection, &lines);
                self.producer = Some((connection, self.last_element, lines.len()));
            }
            _ => {}
        }
        self.check_woken(world)
    }

    pub(super) fn read(&mut self, world: &mut World<'_>, at: usize) -> Checked {
        let mut taken = Vec::new();
        while let Some((connection, element, left)) =
            self.producer.as_mut().filter(|one| one.0.at == at)
        {
            let Some(reply) = connection.reply() else {
                self.producer.take_if(|(connection, ..)| connection.is_closed());
                break;
            };
            let parts = if let resp::Reply::Array(parts) = reply { parts } else { vec![reply] };
            for part in parts {
                match part {
                    resp::Reply::Integer(_) => drop(self.pushed.insert(*element)),
                    resp::Reply::Bulk(_) => taken.push(show(&part)),
                    _ => {}
                }
            }
            (*left, self.changed) = (*left - 1, world.now);
            self.producer.take_if(|(.., left)| *left == 0);
        }
        self.waiters.retain_mut(|(connection, _)| {
            let reply = (connection.at == at).then(|| connection.reply()).flatten();
            taken.extend(
                reply.as_ref().and_then(|reply| show(reply).strip_prefix("[jobs ").map(Into::into)),
            );
            reply.is_none() && !connection.is_closed()
        });
        for element in taken {
            self.changed = world.now;
            world.log(at, || format!("hands out job {element}"));
            let number = element.trim_end_matches(']').parse().expect("elements are numbers");
            // Under faults the search for linearizability judges queues.
            if !self.taken.insert(number) && !world.setup.has_faults() {
                return Err((PROMISE, format!("job {number} was handed out twice")));
            }
        }
        Ok(())
    }

    /// Checks, in a run without faults, that no wake-up is overdue.
    pub(super) fn check_woken(&self, world: &World<'_>) -> Checked {
        let (Some((_, since)), false) = (self.waiters.first(), world.setup.has_faults()) else {
            return Ok(());
        };
        let Some(element) = self.pushed.difference(&self.taken).next() else { return Ok(()) };
        let since = self.changed.max(*since);
        let limit_ms = if since < self.left.plus(LEASE_MS) { LOOK_MS } else { WAKE_MS };
        if world.now <= since.plus(limit_ms) {
            return Ok(());
        }
        Err((PROMISE, format!("a client waits for more than {limit_ms} ms beside job {element}")))
    }

    /// Checks that no client waits beside an element, long after the last fault.
    pub(super) fn check_end(&self, world: &World<'_>) -> Checked {
        for (connection, _) in &self.waiters {
            let address = cells::KeyAddress { keyspace: cells::Keyspace(1), key: b"jobs" };
            let Some(process) = world.machines[connection.at].awake(world.now) else { continue };
            let now = world.machines[connection.at].clock.monotonic(world.now);
            let versions = process.host.node_mut().trace(now, address).versions.unwrap_or_default();
            let item = cells::Family::ListItem as u8;
            if versions.iter().any(|version| version.column.first() == Some(&item)) {
                return Err((
                    PROMISE,
                    format!("a client at n{} is never woken", connection.at + 1),
                ));
            }
        }
        Ok(())
    }
}
