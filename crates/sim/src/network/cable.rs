//! A cable: bandwidth that several links share equally, as TCP connections do.

use std::collections::{BTreeMap, VecDeque};

use causality::Millis;

use super::{Arrival, Link};
use crate::setup::Delay;

/// Which links share a cable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CableId {
    /// All from one datacenter to another.
    Wan { from: usize, to: usize },
    /// All from one machine to its own datacenter.
    Lan { from: usize },
    /// A single link.
    Own(Link),
}

/// The messages that wait for a cable. It exists only while there are any.
#[derive(Debug)]
pub(super) struct Cable {
    bytes_per_ms: u64,
    carried_until: Millis,
    /// No queue is empty.
    queues: BTreeMap<Link, SendQueue>,
}

#[derive(Debug, Default)]
struct SendQueue {
    messages: VecDeque<Queued>,
    size: u64,
}

/// A message that has not left its sender yet.
#[derive(Debug)]
pub(super) struct Queued {
    pub(super) arrival: Arrival,
    /// Its latency once it has left.
    pub(super) delay: Delay,
    pub(super) unsent_size: u64,
}

impl Cable {
    pub(super) const fn new(now: Millis, bytes_per_ms: u64) -> Self {
        Self { bytes_per_ms, carried_until: now, queues: BTreeMap::new() }
    }

    pub(super) fn push(&mut self, message: Queued) {
        let queue = self.queues.entry(message.arrival.link()).or_default();
        queue.size += message.unsent_size;
        queue.messages.push_back(message);
    }

    /// Carries bytes until `now`, and moves the messages that have left to `sent`. Returns the
    /// number of bytes.
    pub(super) fn carry(&mut self, now: Millis, sent: &mut Vec<Queued>) -> u64 {
        let budget = (now.0 - self.carried_until.0).saturating_mul(self.bytes_per_ms);
        self.carried_until = now;
        let mut carried_size = 0;
        while let Some(least_size) = self.least_unsent_size() {
            let link_count = self.queues.len() as u64;
            let share = least_size.min((budget - carried_size) / link_count);
            if share == 0 {
                break;
            }
            carried_size += share * link_count;
            self.queues.retain(|_, queue| {
                queue.size -= share;
                queue.messages[0].unsent_size -= share;
                sent.extend(queue.messages.pop_front_if(|first| first.unsent_size == 0));
                !queue.messages.is_empty()
            });
        }
        carried_size
    }

    /// Drops the queues of some links, and returns how many messages they had.
    pub(super) fn lose(&mut self, is_lost: impl Fn(Link) -> bool) -> u64 {
        let lost = self.queues.extract_if(.., |link, _| is_lost(*link));
        lost.map(|(_, queue)| queue.messages.len() as u64).sum()
    }

    /// When the next message leaves; `None` if none waits.
    pub(super) fn next_due(&self) -> Option<Millis> {
        let size = self.least_unsent_size()? * self.queues.len() as u64;
        Some(self.carried_until.plus(size.div_ceil(self.bytes_per_ms)))
    }

    /// When all that a link has queued will have left, if no other link begins or ends sending.
    pub(super) fn drained_at(&self, link: Link) -> Millis {
        let size = self.queued_size(link) * self.queues.len() as u64;
        self.carried_until.plus(size / self.bytes_per_ms)
    }

    pub(super) fn queued_size(&self, link: Link) -> u64 {
        self.queues.get(&link).map_or(0, |queue| queue.size)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queues.is_empty()
    }

    fn least_unsent_size(&self) -> Option<u64> {
        self.queues.values().map(|queue| queue.messages[0].unsent_size).min()
    }
}

#[cfg(test)]
mod tests {
    use wire::Message;

    use super::*;

    #[test]
    fn links_share_a_cable_and_a_short_message_passes_a_long_one() {
        let mut cable = Cable::new(Millis(0), 100);
        for (from, unsent_size) in [(0, 10_000), (1, 500)] {
            let arrival = Arrival { from, to: 2, message: Message::Busy };
            cable.push(Queued { arrival, delay: Delay::between(0, 0), unsent_size });
        }
        let mut departures = Vec::new();
        while let Some(due) = cable.next_due() {
            let mut sent = Vec::new();
            cable.carry(due, &mut sent);
            departures.extend(sent.iter().map(|message| (message.arrival.from, due.0)));
        }
        assert_eq!(departures, [(1, 10), (0, 105)]);
    }
}
