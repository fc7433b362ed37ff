//! When a peer that is far behind is told to take the state as it is, instead of the operations
//! that led to it.
//!
//! Many writes to few keys leave few versions. Who missed more operations than there are versions
//! is sent less that way, and nothing is read back from the log.
//!
//! An offer is never insisted on: who asks for operations again soon after one could not take it,
//! and gets them. So a snapshot sync that fails cannot keep two replicas apart.

use std::collections::BTreeMap;

use causality::{Instant, NodeId};

/// For how long operations are given after an offer.
const PAUSE_MS: u64 = 30_000;

/// What was offered to whom, and when.
#[derive(Debug, Default)]
pub(crate) struct Offers(BTreeMap<(NodeId, u16), Instant>);

impl Offers {
    /// Notes an offer; says whether it may be made.
    pub(super) fn begin(&mut self, now: Instant, peer: NodeId, shard: u16) -> bool {
        self.0.retain(|_, at| now < at.plus(PAUSE_MS));
        let is_new = !self.0.contains_key(&(peer, shard));
        if is_new {
            self.0.insert((peer, shard), now);
        }
        is_new
    }
}
