//! The clients of other nodes, whose [forwarded](super::forwarding) segments a primary runs.
//!
//! Forgetting one is safe: its segments in flight are then returned, and start anew.

use std::collections::BTreeMap;

use causality::{Incarnation, Instant, NodeId};
use codec::coded_struct;
use redis::{ClientId, PlainSettings, Session};

/// For at least so long the primary knows a connection's last segment.
const REMEMBERED_MS: u64 = 5_000;

/// A connection anywhere in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub(super) client: ClientId,
    pub(super) node: NodeId,
    pub(super) incarnation: Incarnation,
}
coded_struct!(Origin { client, node, incarnation });

/// What precedes the commands of a segment.
pub(super) struct Header {
    pub(super) origin: Origin,
    pub(super) number: u64,
    /// The segment with the number before is in flight.
    pub(super) is_behind: bool,
    pub(super) settings: PlainSettings,
}
coded_struct!(Header { origin, number, is_behind, settings });

/// What a primary keeps for the clients of its followers.
#[derive(Debug)]
pub(super) struct Guests {
    pub(super) session: Session,
    /// The last segment of each that has run to its end: lately, and in the period before.
    recent: BTreeMap<Origin, u64>,
    older: BTreeMap<Origin, u64>,
    period_end: Instant,
}

impl Guests {
    pub(super) fn new(session: Session) -> Self {
        Self { session, recent: BTreeMap::new(), older: BTreeMap::new(), period_end: Instant(0) }
    }

    pub(super) fn forget_old(&mut self, now: Instant) {
        if self.period_end <= now {
            self.older = std::mem::take(&mut self.recent);
            self.period_end = now.plus(REMEMBERED_MS);
        }
    }

    pub(super) fn note_ended(&mut self, header: &Header) {
        self.recent.insert(header.origin, header.number);
    }

    /// Whether a segment may run.
    pub(super) fn is_next(&self, Header { origin, number, is_behind, .. }: &Header) -> bool {
        let last = || self.recent.get(origin).or_else(|| self.older.get(origin));
        !is_behind || last().is_some_and(|last| number.checked_sub(*last) == Some(1))
    }
}
