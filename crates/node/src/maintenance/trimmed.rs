//! The rows of trimmed stream entries are reclaimed in the background, one range in a turn.
//!
//! The node that trimmed starts at once. When it stops or is no longer primary, the walk over all
//! keys ([`super::leftovers`]) finds the stream again.

use std::collections::BTreeSet;

use causality::Instant;
use cells::types::key::{Kind, Kinds, finish, kinds};
use cells::types::stream::{Stream, leaves_trimmed};
use cells::{Draft, KeyAddress};

use super::evidence::{Evidence, remove};
use crate::context::Context;
use crate::event::KeyOf;
use crate::primaries::Primaries;

/// The pause between two ranges.
const PAUSE_MS: u64 = 10;

/// The streams that may have rows to reclaim.
#[derive(Debug, Default)]
pub(crate) struct TrimmedStreams {
    due: Instant,
    keys: BTreeSet<KeyOf>,
}

impl TrimmedStreams {
    pub(crate) fn insert(&mut self, key: KeyOf) {
        self.keys.insert(key);
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        (!self.keys.is_empty()).then_some(self.due)
    }

    /// Reclaims the next range, if that is due.
    pub(crate) fn reclaim_trimmed(&mut self, cx: &mut Context, primaries: &Primaries) {
        if cx.now < self.due {
            return;
        }
        let Some((keyspace, key)) = self.keys.pop_first() else { return };
        self.due = cx.now.plus(1);
        let (shard, time) = (cx.topology.shard_of(&key), cx.time());
        let key = KeyAddress { keyspace, key: &key };
        if !cx.serves(shard) || !primaries.leads(cx.now, shard) {
            return;
        }
        let Some(replica) = cx.replicas.get(shard) else { return };
        let mut draft = Draft::new(replica.next_dot());
        // Unreadable rows are left to verification.
        let Ok(mut reader) = replica.reader(&mut cx.store, key, time) else { return };
        let is_stream = |it: &Kinds| it.shown == Kind::Stream || it.hidden.contains(&Kind::Stream);
        let has_stream = kinds(&mut reader).is_ok_and(|it| it.as_ref().is_some_and(is_stream));
        let reclaimed = Stream::open(&mut reader).and_then(|mut one| one.reclaim(&mut draft));
        if reclaimed.and_then(|()| finish(&mut reader, &mut draft)).is_ok()
            && let Some(evidence) = Evidence::trimmed(cx, shard, has_stream)
        {
            let is_more = leaves_trimmed(&draft);
            if remove(cx, evidence, key, draft) > 0 && is_more {
                self.insert((keyspace, key.key.to_vec()));
                self.due = cx.now.plus(PAUSE_MS);
            }
        }
    }
}
