//! Full repair on demand: every row is read again, then each shard is compared with every owner.
//!
//! One repair at a time. Shards are read one after the other, so that a turn reads one at most; a
//! shard is done when every other owner was compared, or could not be reached. Differences are
//! repaired and counted as in periodic verification.

use std::collections::VecDeque;

use causality::{Instant, NodeId};
use sorted::{VecMap, VecSet};
use thiserror::Error;

use super::report::VerificationCounts;
use super::schedule::Pair;
use super::{Verdict, Verification};
use crate::context::Context;

/// How many repairs are remembered.
const REMEMBERED_MAX: usize = 16;

/// The most attempts for an owner that is not down, but does not answer or cannot compare.
const TRIES_MAX: u32 = 5;

/// The pause between two tries.
const TRY_PAUSE_MS: u64 = 500;

/// The most shards that are read and not compared yet.
const AHEAD_MAX: usize = 8;

/// Why a repair did not begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum RepairError {
    /// Another repair, with this id, is running.
    #[error("repair {0} is in progress")]
    UnderWay(u64),
    /// A shard has no replica here.
    #[error("shard {0} is not owned by this node")]
    NotOwned(u16),
}

/// One repair, under way or ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Repair {
    /// Its number, from 1 since the node started.
    pub id: u64,
    /// When it began.
    pub began: Instant,
    /// When it ended.
    pub ended: Option<Instant>,
    /// Shards to repair.
    pub shards_total: u64,
    /// Shards whose rows were read and that were compared with every owner.
    pub shards_done: u64,
    /// Shards whose rows failed the integrity check.
    pub damaged: u64,
    /// Shards that were out of service after they were read, and so were not compared.
    pub unusable: u64,
    /// Comparisons that ended with equal rows.
    pub equal: u64,
    /// Comparisons that found equal clocks but different rows.
    pub different: u64,
    /// Versions that were lost here and were restored.
    pub restored: u64,
    /// Versions offered to other owners.
    pub offered: u64,
    /// Comparisons whose rows still differed after every possible repair.
    pub unrepaired: u64,
    /// Comparisons that could not be made: the owner does not answer, or is syncing.
    pub skipped: u64,
    /// Bytes of requests and answers, roughly.
    pub bytes: u64,
}

/// The repairs of this node.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    begun: u64,
    history: VecDeque<Repair>,
    active: Option<Active>,
    /// The large shard whose rows are being summed, a few in each turn.
    pub(super) stepwise: Option<u16>,
}

/// The repair that is under way.
#[derive(Debug)]
struct Active {
    /// The verification counters when the repair began.
    before: VerificationCounts,
    /// Shards that are not read yet.
    waiting: VecDeque<u16>,
    /// Shards that are read, with the owners to compare them with.
    open: VecMap<u16, VecMap<NodeId, Retry>>,
}

/// The retry state for one owner.
#[derive(Clone, Copy, Debug)]
struct Retry {
    due: Instant,
    count: u32,
}

impl Repair {
    /// Estimates when it ends, from its rate so far.
    #[must_use]
    pub const fn ends_at(&self, now: Instant) -> Option<Instant> {
        if self.ended.is_some() || self.shards_done == 0 {
            return self.ended;
        }
        let took_ms = now.since(self.began);
        let left = self.shards_total.saturating_sub(self.shards_done);
        Some(now.plus(took_ms.saturating_mul(left) / self.shards_done))
    }

    /// Whether every comparison was made, and none left a difference.
    #[must_use]
    pub const fn is_clean(&self) -> bool {
        self.unrepaired == 0 && self.skipped == 0 && self.unusable == 0
    }
}

impl Repairs {
    /// The pairs that may be compared now, one for each shard.
    pub(super) fn due(&self, now: Instant) -> Vec<Pair> {
        let open = self.active.iter().flat_map(|active| &active.open);
        let first = open.filter_map(|(shard, peers)| {
            let due = peers.iter().filter(|(_, one)| one.due <= now);
            due.min_by_key(|(_, one)| one.due).map(|(peer, _)| (*shard, *peer))
        });
        first.collect()
    }

    /// The earliest time at which a pair can be compared or a shard read.
    pub(super) fn next_due(&self, now: Instant) -> Option<Instant> {
        let active = self.active.as_ref()?;
        let tries = active.open.values().flat_map(VecMap::values).map(|one| one.due);
        let may_read = !active.waiting.is_empty() && active.open.len() < AHEAD_MAX;
        let reading = (may_read || self.stepwise.is_some()).then_some(now);
        tries.chain(reading).min()
    }

    /// Notes how a comparison ended.
    pub(super) fn compared(&mut self, now: Instant, (shard, peer): Pair, verdict: Verdict) {
        let peers = self.active.as_mut().and_then(|active| active.open.get_mut(&shard));
        let Some(one) = peers.and_then(|peers| peers.get_mut(&peer)) else { return };
        one.count += 1;
        if verdict == Verdict::Unknown && one.count < TRIES_MAX {
            one.due = now.plus(TRY_PAUSE_MS);
        } else {
            self.end((shard, peer), verdict);
        }
    }

    /// Gives up a comparison that is due, without further tries.
    pub(super) fn skip(&mut self, pair: Pair) {
        self.end(pair, Verdict::Unknown);
    }

    fn end(&mut self, (shard, peer): Pair, verdict: Verdict) {
        let (Some(active), Some(repair)) = (&mut self.active, self.history.back_mut()) else {
            return;
        };
        let Some(peers) = active.open.get_mut(&shard) else { return };
        repair.skipped += u64::from(verdict == Verdict::Unknown);
        peers.remove(&peer);
        if peers.is_empty() {
            active.open.remove(&shard);
            repair.shards_done += 1;
        }
    }

    /// Updates the active repair's counts, and ends it when nothing is left to do.
    pub(super) fn follow(&mut self, now: Instant, counts: &VerificationCounts) {
        let (Some(active), Some(repair)) = (&self.active, self.history.back_mut()) else { return };
        let before = &active.before;
        repair.damaged = counts.damaged - before.damaged;
        repair.equal = counts.verified - before.verified;
        repair.different = counts.different - before.different;
        repair.restored = counts.restored - before.restored;
        repair.offered = counts.offered - before.offered;
        repair.unrepaired = counts.unrepaired - before.unrepaired;
        repair.bytes = counts.bytes - before.bytes;
        if active.waiting.is_empty() && active.open.is_empty() && self.stepwise.is_none() {
            repair.ended = Some(now);
            self.active = None;
        }
    }

    /// The next shard to read.
    pub(super) fn next_shard(&mut self) -> Option<u16> {
        let active = self.active.as_mut()?;
        if active.open.len() >= AHEAD_MAX { None } else { active.waiting.pop_front() }
    }

    /// Queues the comparisons of a shard that has been read.
    pub(super) fn has_read(&mut self, cx: &Context, shard: u16) {
        let (Some(active), Some(repair)) = (&mut self.active, self.history.back_mut()) else {
            return;
        };
        let (is_usable, peers) = (cx.is_writable(shard), cx.topology.other_owners(shard));
        // It may have been handed over since the repair began.
        repair.unusable += u64::from(!is_usable && cx.replicas.get(shard).is_some());
        if !is_usable || peers.is_empty() {
            repair.shards_done += 1;
        } else {
            let first = Retry { due: cx.now, count: 0 };
            active.open.insert(shard, peers.into_iter().map(|peer| (peer, first)).collect());
        }
    }
}

impl Verification {
    /// Starts a repair of the given shards, or of all owned ones. The driver must wake the node.
    pub(crate) fn begin_repair(
        &mut self,
        cx: &Context,
        shards: Option<&VecSet<u16>>,
    ) -> Result<Repair, RepairError> {
        let me = cx.config.me;
        let owned = cx.replicas.shards().filter(|shard| cx.topology.is_owner(*shard, me));
        let owned: VecSet<u16> = owned.collect();
        if let Some(other) = shards.and_then(|some| some.difference(&owned).next()) {
            return Err(RepairError::NotOwned(*other));
        }
        let Repairs { begun, history, active, .. } = &mut self.repairs;
        if active.is_some() {
            return Err(RepairError::UnderWay(*begun));
        }
        *begun += 1;
        let waiting: VecDeque<u16> = shards.unwrap_or(&owned).iter().copied().collect();
        let shards_total = waiting.len() as u64;
        let repair = Repair { id: *begun, began: cx.now, shards_total, ..Repair::default() };
        *active = Some(Active { before: self.counts, waiting, open: VecMap::new() });
        history.push_back(repair);
        if history.len() > REMEMBERED_MAX {
            history.pop_front();
        }
        self.wake = cx.now;
        Ok(repair)
    }

    /// The most recent repairs since the node started, oldest first.
    pub(crate) fn repairs(&self) -> impl Iterator<Item = Repair> + '_ {
        self.repairs.history.iter().copied()
    }
}
