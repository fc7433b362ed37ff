//! Removes the edits of documents and long strings that a concurrent write has dropped.
//!
//! They are cells that no root leads to. But so is all that is inside a value whose row this
//! replica has lost, and removing that would delete it at every owner. So one walk notes the dead
//! ids, and a later one removes those that are still dead after verification has found all owners
//! equal.
//!
//! So documents are read only twice in a period of verification, and not in every walk.

use std::collections::BTreeSet;

use causality::Instant;
use cells::types::{key, patches};
use cells::{Draft, Family, KeyAddress, ReadCells};
use json::Id;

use super::evidence::{Evidence, remove};
use crate::anti_entropy::verification::Verification;
use crate::context::Context;

/// The most ids per shard that one walk notes.
const NOTED_MAX: usize = 16_384;

/// Reading so many cells counts as much as removing one.
const READ_FACTOR: u64 = 32;

/// The dropped edits of one shard.
#[derive(Debug, Default)]
pub(super) struct DroppedEdits {
    /// Those that wait for verification, and since when.
    known: BTreeSet<Id>,
    since: Instant,
    /// When a walk reads the documents next.
    due: Instant,
    /// Those found by the current walk, if it does.
    next: Option<BTreeSet<Id>>,
    /// That the known ones may be removed.
    evidence: Option<Evidence>,
}

impl DroppedEdits {
    pub(super) fn begin_walk(&mut self, cx: &Context, verification: &Verification, shard: u16) {
        // The answer to a comparison may have been on its way.
        let since = self.since.plus(cx.config.request_timeout_ms);
        self.evidence = Evidence::verified(cx, verification, shard, since);
        let may_remove = self.known.is_empty() || self.evidence.is_some();
        if !may_remove {
            marks::hit!(sweep_awaits_verification);
        }
        self.next = (may_remove && self.due <= cx.now).then(BTreeSet::new);
    }

    /// Sweeps a key; returns how much work that was, in operations.
    pub(super) fn sweep(&mut self, cx: &mut Context, shard: u16, key: KeyAddress<'_>) -> usize {
        let time = cx.time();
        let (Some(next), Some(replica)) = (&mut self.next, cx.replicas.get(shard)) else {
            return 0;
        };
        // What has expired is hidden. It is left to the reaper, or swept when it has been renewed.
        let Ok(mut cells) = replica.reader(&mut cx.store, key, time) else { return 0 };
        let mut draft = Draft::new(replica.next_dot());
        let budget = cells.budget_left().unwrap_or(0);
        let is_settled = |dot| self.known.contains(&Id::of(dot));
        if let Ok(Some(first)) = cells.stored(|it| patches::sweep(it, is_settled, &mut draft)) {
            next.extend((next.len() < NOTED_MAX).then_some(Id::of(first)));
        }
        if !draft.is_empty() || !cells.stored(has_document) {
            return self.remove(cx, key, draft);
        }
        let has_root = cells.stored(|it| it.families().may_have(Family::JsonRoot));
        let mut sweep = |cells: &mut replica::Reader<'_>| {
            json::sweep(cells, json::Rules::USUAL, |id| self.known.contains(&id), &mut draft)
        };
        let Ok(found) = (if has_root { sweep(&mut cells) } else { cells.stored(sweep) }) else {
            return 0;
        };
        next.extend(found.into_iter().take(NOTED_MAX.saturating_sub(next.len())));
        if has_root && !draft.is_empty() && key::finish(&mut cells, &mut draft).is_err() {
            return 0;
        }
        let read_count = budget - cells.budget_left().unwrap_or(0);
        usize::try_from(read_count / READ_FACTOR).unwrap_or(0) + self.remove(cx, key, draft)
    }

    fn remove(&self, cx: &mut Context, key: KeyAddress<'_>, draft: Draft) -> usize {
        self.evidence.map_or(0, |evidence| remove(cx, evidence, key, draft))
    }

    pub(super) fn end_walk(&mut self, cx: &Context) {
        if let Some(found) = self.next.take() {
            self.known = found;
            self.since = cx.now;
            self.due = cx.now.plus(cx.config.verification.period_ms / 2);
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.known.len() as u64
    }
}

fn has_document(stored: &mut replica::Reader<'_>) -> bool {
    let inside = [Family::JsonValue, Family::JsonPack, Family::JsonSum];
    inside.into_iter().any(|family| stored.families().may_have(family))
}
