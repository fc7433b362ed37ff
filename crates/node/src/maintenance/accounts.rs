//! Removes the accounts of deleted bounded counters.
//!
//! A primary that had the removal of its account, but not that of the generation, would forget the
//! takes in it and sell those units again. So one walk notes the dead generations together with
//! the replica's clock, and a later one removes
//!
//! - all their accounts, if every owner has reached that clock;
//! - at a primary, its own, if a majority of its datacenter has: every later primary has it then.
//!
//! So only the accounts of a datacenter that is away wait for it, and it opens no new ones here.

use std::collections::BTreeSet;

use causality::{Clock, Dot};
use cells::types::bounded::sweep;
use cells::{Draft, KeyAddress};

use super::evidence::{Evidence, remove};
use crate::cluster::datacenters::Datacenters;
use crate::context::Context;
use crate::primaries::Primaries;

/// The most generations per shard that one walk notes.
const NOTED_MAX: usize = 4_096;

/// The dead generations of one shard whose accounts are still stored.
#[derive(Debug, Default)]
pub(super) struct DeadGenerations {
    /// Those found by the last walk, and the replica's clock at its end.
    known: BTreeSet<Dot>,
    clock: Clock,
    /// Those found by the current walk.
    next: BTreeSet<Dot>,
}

impl DeadGenerations {
    /// Removes a key's accounts as far as that is safe; returns how many operations that took.
    pub(super) fn purge(
        &mut self,
        cx: &mut Context,
        primaries: &Primaries,
        shard: u16,
        key: KeyAddress<'_>,
    ) -> usize {
        let Some(replica) = cx.replicas.get(shard) else { return 0 };
        let everywhere = Evidence::stable(cx, shard, &self.clock);
        let inherited = Evidence::inherited(cx, primaries, shard, &self.clock);
        let own = inherited.map(|_| Datacenters::of(cx, shard).own.into_bytes());
        let is_settled = |birth, account: &[u8]| {
            let is_safe = everywhere.is_some() || own.as_deref() == Some(account);
            is_safe && self.known.contains(&birth)
        };
        let mut draft = Draft::new(replica.next_dot());
        let Ok(mut stored) = replica.stored_reader(&mut cx.store, key) else { return 0 };
        let Ok(kept) = sweep(&mut stored, is_settled, &mut draft) else { return 0 };
        for birth in kept.into_iter().take(NOTED_MAX.saturating_sub(self.next.len())) {
            // An account may have overtaken its generation, which is not dead then.
            let mut creation = Clock::new();
            creation.insert(birth);
            if replica.covers(&creation) {
                self.next.insert(birth);
            }
        }
        everywhere.or(inherited).map_or(0, |evidence| remove(cx, evidence, key, draft))
    }

    /// Finishes a walk; returns whether no dead generation remains.
    pub(super) fn end_walk(&mut self, cx: &Context, shard: u16) -> bool {
        self.known = std::mem::take(&mut self.next);
        let Some(replica) = cx.replicas.get(shard) else { return true };
        self.clock = replica.whole_clock();
        self.known.is_empty()
    }
}
