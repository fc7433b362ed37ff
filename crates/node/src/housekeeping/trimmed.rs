//! The rows of trimmed stream entries are reclaimed in the background, one range in a turn.
//!
//! The node that trimmed goes on at once. When it stops or is primary no more, the walk over all
//! keys ([`super::leftovers`]) finds the stream again.

use std::collections::BTreeSet;

use causality::Instant;
use cells::types::stream::{Stream, leaves_trimmed};
use cells::{Draft, KeyAddress};
use storage::Store;

use crate::KeyOf;
use crate::event::Outbox;
use crate::node::Node;

/// The rest between two ranges.
const REST_MS: u64 = 10;

/// The streams that may have rows to reclaim.
#[derive(Debug, Default)]
pub(crate) struct TrimmedStreams {
    due: Instant,
    keys: BTreeSet<KeyOf>,
}

impl TrimmedStreams {
    pub(crate) fn insert(&mut self, key: KeyAddress<'_>) {
        self.keys.insert((key.keyspace, key.key.to_vec()));
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        (!self.keys.is_empty()).then_some(self.due)
    }
}

impl Node<dyn Store> {
    /// Reclaims the next range, if that is due.
    pub(crate) fn reclaim_trimmed(&mut self, now: Instant, out: &mut Outbox) {
        let trimmed = &mut self.housekeeping.trimmed;
        if now < trimmed.due {
            return;
        }
        let Some((keyspace, key)) = trimmed.keys.pop_first() else { return };
        trimmed.due = now.plus(1);
        let (shard, time) = (self.topology.shard_of(&key), self.time(now));
        let key = KeyAddress { keyspace, key: &key };
        if !self.serves(shard) || self.has_primaries() && !self.primaries.leads(now, shard) {
            return;
        }
        let Some(replica) = self.replicas.get(shard) else { return };
        let mut draft = Draft::new(replica.next_dot());
        let mut reader = replica.reader(&mut self.store, time);
        // Rows that cannot be read are the business of verification.
        if Stream::open(&mut reader, key).and_then(|mut one| one.reclaim(&mut draft)).is_ok() {
            let is_more = leaves_trimmed(&draft);
            if self.mint_unawaited(now, shard, (key, draft), out) > 0 && is_more {
                self.housekeeping.trimmed.insert(key);
                self.housekeeping.trimmed.due = now.plus(REST_MS);
            }
        }
    }
}
