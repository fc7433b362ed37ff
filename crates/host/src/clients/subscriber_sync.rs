//! How far each peer has been told of this node's subscribers.

use std::collections::{BTreeSet, VecDeque};

use causality::{Instant, NodeId};
use redis::{ClientHub, ClientId, Topic};
use sorted::VecMap;
use wire::ClientMessage;

/// How often a message is sent without news. That finds a lost one, and a copy that was dropped.
const PROBE_MS: u64 = 1_000;
const COUNTS_MAX: usize = 512;

/// What the peers have been told, and who waits for that.
#[derive(Debug, Default)]
pub(super) struct SubscriberSync {
    pub(super) peers: VecMap<NodeId, Peer>,
    /// The version of the subscriptions whose changes are with the peers above.
    pub(super) version: u64,
    pub(super) last_number: u64,
    pub(super) waiting: VecDeque<Waiting>,
    pub(super) maintained_at: Instant,
    /// By how much probes are rarer, because there are many peers.
    pub(super) probe_wait_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct Peer {
    pub(super) unsent: BTreeSet<Topic>,
    /// The last message; `None` if the next one begins a new copy.
    pub(super) last_number: Option<u64>,
    sent_at: Instant,
    pub(super) silent_since: Option<Instant>,
    /// The last version that was sent whole, and the last that the peer is known to have.
    pub(super) sent_version: u64,
    pub(super) taken_version: u64,
}

#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) client: ClientId,
    pub(super) version: u64,
    pub(super) since: Instant,
}

impl Peer {
    pub(super) fn new(hub: &ClientHub) -> Self {
        Self { unsent: hub.topics(), ..Self::default() }
    }

    pub(super) fn is_silent_for(&self, span_ms: u64, now: Instant) -> bool {
        self.silent_since.is_some_and(|since| now.since(since) >= span_ms)
    }

    pub(super) fn has_news(&self) -> bool {
        !self.unsent.is_empty() || self.last_number.is_none()
    }

    pub(super) fn next_message(
        &mut self,
        hub: &ClientHub,
        number: u64,
        now: Instant,
        probe_wait_ms: u64,
    ) -> Option<ClientMessage> {
        let version = hub.subscriptions_version();
        let is_free = self.silent_since.is_none();
        let pause_ms = PROBE_MS + if is_free { probe_wait_ms } else { 0 };
        let is_probe_due = now.since(self.sent_at) >= pause_ms && (version > 0 || !is_free);
        if !(is_free && self.has_news() || is_probe_due) {
            return None;
        }
        let topics = std::iter::from_fn(|| self.unsent.pop_first());
        let topics = topics.take(if is_free { COUNTS_MAX } else { 0 });
        let counts = topics.map(|topic| hub.count_topic(topic)).collect();
        if self.unsent.is_empty() {
            self.sent_version = version;
        }
        self.sent_at = now;
        self.silent_since.get_or_insert(now);
        let previous = self.last_number.replace(number);
        Some(ClientMessage::Subscribers { number, previous, counts })
    }
}
