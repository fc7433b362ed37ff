//! Limits how often a peer that is far behind is offered a snapshot instead of operations.
//!
//! Many writes to few keys leave few versions. If a peer missed more operations than there are
//! versions, a snapshot is smaller, and nothing is read back from the log.
//!
//! A peer that asks for operations again soon after an offer could not use it, and gets them. So
//! replicas converge even if the snapshot sync keeps failing.

use std::collections::BTreeMap;

use causality::{Instant, NodeId};

/// How long after an offer a peer gets operations instead of another offer.
const PAUSE_MS: u64 = 30_000;

/// When each peer was last offered a snapshot of a shard.
#[derive(Debug, Default)]
pub(crate) struct Offers(BTreeMap<(NodeId, u16), Instant>);

impl Offers {
    /// Notes an offer; returns whether it may be made.
    pub(super) fn begin(&mut self, now: Instant, peer: NodeId, shard: u16) -> bool {
        self.0.retain(|_, at| now < at.plus(PAUSE_MS));
        let is_new = !self.0.contains_key(&(peer, shard));
        if is_new {
            self.0.insert((peer, shard), now);
        }
        is_new
    }
}
