//! The initiator's side of verification: runs comparisons step by step, within the rate limit.

use std::collections::BTreeSet;

use causality::Instant;
use cells::OwnedCellAddress;
use merkle::{HashRange, WalkResponse};
use wire::shard::{CellsRequest, Comparison, Detail};
use wire::{Message, RequestId, ShardId};

use super::report::Descent;
use super::schedule::Pair;
use super::{Check, CheckState, Step, Verdict, Verification};
use crate::anti_entropy::Rpc;
use crate::anti_entropy::snapshot_sync::SnapshotSyncs;
use crate::cluster::liveness::Liveness;
use crate::context::Context;
use crate::notice::Notice;

/// The most shards compared at once.
const CHECKS_MAX: usize = 16;

/// How long an answer may take.
const TIMEOUT_MS: u64 = 5_000;

/// The delay before differing clocks are compared again; it grows with each attempt.
const MISMATCH_PAUSE_MS: u64 = 150;

/// How often clocks may differ before versions are compared while operations are in flight.
const MISMATCH_COUNT_MAX: u32 = 6;

/// How many rounds of repair are tried before a difference is reported as unrepairable.
const ROUNDS_MAX: u32 = 3;

/// The retry delay for a pair that could not be compared.
const RETRY_MS: u64 = 10_000;

/// The same for a shard with lost rows.
const LOSSES_RETRY_MS: u64 = 1_000;

/// How often the list of (shard, owner) pairs is refreshed; owners change rarely.
const FOLLOW_MS: u64 = 5_000;

/// How many bytes of rows are listed per request.
const LIST_BUDGET: u32 = 64 * 1024;

/// The approximate overhead of a message.
const ENVELOPE_SIZE: usize = 64;

/// A node with lost rows is not ready until a comparison succeeds, and has no link after a start.
fn retry_ms(cx: &Context, shard: u16) -> u64 {
    if cx.replicas.get(shard).is_some_and(replica::Replica::has_losses) {
        marks::hit!(lost_rows_compared_soon);
        return LOSSES_RETRY_MS;
    }
    RETRY_MS
}

impl Verification {
    /// The comparison that an answer belongs to.
    pub(super) fn awaiting_check(&mut self, now: Instant, rpc: Rpc) -> Option<&mut Check> {
        self.wake = now;
        let check = self.open.get_mut(&rpc.shard.0)?;
        let is_answer = check.peer == rpc.peer && check.request == rpc.request;
        (is_answer && matches!(check.at, CheckState::Asked(_))).then_some(check)
    }

    pub(crate) const fn next_deadline(&self) -> Instant {
        self.wake
    }

    /// Takes the next step of every comparison that is due, within the rate limit.
    pub(crate) fn verify(
        &mut self,
        cx: &mut Context,
        snapshot_syncs: &SnapshotSyncs,
        waiting: usize,
    ) {
        if cx.now < self.wake {
            return;
        }
        self.flush_notices(cx);
        self.rate_limit.refill(cx.now, &cx.config.verification, waiting);
        if cx.now >= self.next_follow {
            self.next_follow = cx.now.plus(FOLLOW_MS.max(cx.config.gossip.interval_ms));
            self.refresh_pairs(cx);
        }
        self.time_out_checks(cx);
        self.read_for_repair(cx);
        self.begin_repair_checks(cx, snapshot_syncs);
        self.begin_checks(cx, snapshot_syncs);
        let due = |check: &Check| matches!(check.at, CheckState::Due(at) if at <= cx.now);
        let open = self.open.iter().filter(|(_, check)| due(check));
        let due: Vec<u16> = open.map(|(shard, _)| *shard).collect();
        for shard in due {
            if !self.rate_limit.may_ask() {
                break;
            }
            self.ask_next_step(cx, snapshot_syncs, shard);
        }
        self.repairs.follow(cx.now, &self.counts);
        self.wake = self.verification_wake(cx);
    }

    fn verification_wake(&self, cx: &Context) -> Instant {
        let ready = if self.rate_limit.may_ask() {
            cx.now.plus(1)
        } else {
            marks::hit!(verification_throttled);
            self.rate_limit.ready_at(cx.now, &cx.config.verification)
        };
        let at = |check: &Check| match check.at {
            CheckState::Due(at) => at.max(ready),
            CheckState::Asked(deadline) => deadline,
        };
        let steps = self.open.values().map(at);
        let first = self.schedule.first().filter(|_| self.open.len() < CHECKS_MAX);
        let first = first.map(|(due, _)| due.max(ready));
        let repair = self.repairs.next_due(cx.now).map(|due| due.max(cx.now.plus(1)));
        steps.chain(first).chain(repair).chain([self.next_follow]).min().unwrap_or(self.next_follow)
    }

    /// Refreshes the pairs to verify: every shard that this node owns, with every other owner.
    fn refresh_pairs(&mut self, cx: &mut Context) {
        let me = cx.config.me;
        let owned = cx.replicas.shards().filter(|shard| cx.topology.is_owner(*shard, me));
        let mut pairs: BTreeSet<Pair> = BTreeSet::new();
        // With a period of 0, shards are compared only on demand.
        let is_off = cx.config.verification.period_ms == 0;
        for shard in owned.filter(|_| !is_off) {
            pairs.extend(cx.topology.other_owners(shard).into_iter().map(|owner| (shard, owner)));
        }
        cx.diverged.retain(|(shard, peer)| cx.topology.is_owner(*shard, *peer));
        let replicas = &cx.replicas;
        let has_losses = |shard: u16| replicas.get(shard).is_some_and(replica::Replica::has_losses);
        let period_ms = cx.config.verification.period_ms;
        self.schedule.follow(cx.now, me, period_ms, &pairs, has_losses);
        let is_alone = |shard: &u16| cx.topology.other_owners(*shard).is_empty();
        let alone = cx.replicas.shards().filter(|shard| has_losses(*shard)).filter(is_alone);
        let complete: Vec<u16> = self.schedule.complete_again().into_iter().chain(alone).collect();
        for shard in complete {
            cx.replicas.get_mut(shard).into_iter().for_each(replica::Replica::mark_losses_repaired);
        }
    }

    fn time_out_checks(&mut self, cx: &Context) {
        let late =
            |check: &Check| matches!(check.at, CheckState::Asked(deadline) if deadline <= cx.now);
        let open = self.open.iter().filter(|(_, check)| late(check));
        let late: Vec<u16> = open.map(|(shard, _)| *shard).collect();
        late.into_iter().for_each(|shard| self.end_check(cx, shard, Verdict::Unknown));
    }

    /// Starts the comparisons of a full repair, which precede the periodic ones.
    fn begin_repair_checks(&mut self, cx: &Context, snapshot_syncs: &SnapshotSyncs) {
        for (shard, peer) in self.repairs.due(cx.now) {
            if self.open.len() >= CHECKS_MAX {
                return;
            }
            if self.open.contains_key(&shard) {
                continue;
            }
            if cx.liveness(peer) == Liveness::Down {
                self.repairs.skip((shard, peer));
            } else if snapshot_syncs.is_comparable(cx, shard) {
                self.open.insert(shard, Check::new(peer, cx.now));
                let retry = cx.now.plus(RETRY_MS);
                self.schedule.reschedule((shard, peer), retry);
            } else {
                self.repairs.compared(cx.now, (shard, peer), Verdict::Unknown);
            }
        }
    }

    fn begin_checks(&mut self, cx: &Context, snapshot_syncs: &SnapshotSyncs) {
        let due: Vec<Pair> = self.schedule.due(cx.now).take(4 * CHECKS_MAX).collect();
        for (shard, peer) in due {
            if self.open.len() >= CHECKS_MAX {
                return;
            }
            if self.open.contains_key(&shard) {
                // The shard is being compared with another peer: try again shortly.
                self.schedule.reschedule((shard, peer), cx.now.plus(MISMATCH_PAUSE_MS));
                continue;
            }
            if snapshot_syncs.is_comparable(cx, shard) && cx.is_reachable(peer) {
                self.open.insert(shard, Check::new(peer, cx.now));
            }
            self.schedule.reschedule((shard, peer), cx.now.plus(retry_ms(cx, shard)));
        }
    }

    fn ask_next_step(&mut self, cx: &mut Context, snapshot_syncs: &SnapshotSyncs, shard: u16) {
        if !snapshot_syncs.is_comparable(cx, shard) {
            self.end_check(cx, shard, Verdict::Unknown);
            return;
        }
        let request = cx.new_request();
        let Some(message) = self.step_message(cx, shard, request) else {
            // A walk without a next request has already ended.
            self.compare_again(cx, shard);
            return;
        };
        let Some(check) = self.open.get_mut(&shard) else { return };
        check.request = request;
        check.at = CheckState::Asked(cx.now.plus(TIMEOUT_MS));
        let peer = check.peer;
        self.rate_limit.spend_request();
        cx.send(peer, message);
    }

    fn step_message(&mut self, cx: &Context, shard: u16, request: RequestId) -> Option<Message> {
        let replica = cx.replicas.get(shard)?;
        let check = self.open.get(&shard)?;
        let at = ShardId(shard);
        let message = match &check.step {
            Step::Compare => {
                let summary = replica.summary();
                let size = ENVELOPE_SIZE + clock_size(&summary.clock);
                self.charge(size);
                Message::Summary { shard: at, request, summary }
            }
            Step::Walk(walk) => {
                let query = replica.walk_request(walk)?;
                self.charge(ENVELOPE_SIZE);
                Message::TreeRequest { shard: at, request, query }
            }
            Step::List { ranges, after } => {
                let query = list_request(*ranges.last()?, after.clone(), LIST_BUDGET);
                self.charge(ENVELOPE_SIZE);
                Message::CellsRequest { shard: at, request, query }
            }
        };
        Some(message)
    }

    /// Handles the result of a peer's comparison of summaries.
    pub(crate) fn on_summary_response(
        &mut self,
        cx: &mut Context,
        rpc: Rpc,
        comparison: Comparison,
    ) {
        let Some(check) = self.awaiting_check(cx.now, rpc) else { return };
        let (from, shard) = (rpc.peer, rpc.shard.0);
        if !matches!(check.step, Step::Compare) {
            return;
        }
        check.at = CheckState::Due(cx.now);
        match comparison {
            Comparison::Equal | Comparison::EqualWithLosses => {
                if comparison == Comparison::Equal
                    && let Some(replica) = cx.replicas.get_mut(shard)
                {
                    replica.mark_losses_repaired();
                }
                cx.diverged.remove(&(shard, from));
                self.end_check(cx, shard, Verdict::Verified);
            }
            Comparison::ClocksDiffer { horizon } => {
                // Usually an operation is in flight, and the clocks are equal soon after.
                check.clock_mismatch_count += 1;
                let time = cx.time();
                if let Some(replica) = cx.replicas.get_mut(shard) {
                    // A horizon in this node's future is adopted later.
                    let _ = replica.adopt_horizon(&mut cx.store, time, horizon);
                }
                if check.clock_mismatch_count < MISMATCH_COUNT_MAX {
                    let pause_ms = MISMATCH_PAUSE_MS * u64::from(check.clock_mismatch_count);
                    check.at = CheckState::Due(cx.now.plus(pause_ms));
                } else if cx.peers.get(&from).is_some_and(|peer| peer.shards_differing > 0) {
                    // Let the exchange deliver the missing operations first.
                    self.end_check(cx, shard, Verdict::Unknown);
                } else {
                    check.is_moving = true;
                    check.step = Step::Walk(Box::new(cx.replicas[shard].start_walk()));
                }
                self.counts.apart += 1;
            }
            Comparison::Different => {
                check.rounds += 1;
                check.step = Step::Walk(Box::new(cx.replicas[shard].start_walk()));
                if check.rounds == 1 {
                    self.counts.different += 1;
                    cx.out.notices.push(Notice::Diverged { shard, peer: from });
                } else if check.rounds > ROUNDS_MAX {
                    self.counts.unrepaired += 1;
                    cx.diverged.insert((shard, from));
                    cx.out.notices.push(Notice::Unrepaired { shard, peer: from });
                    self.end_check(cx, shard, Verdict::Unrepaired);
                }
            }
            Comparison::Unable => self.end_check(cx, shard, Verdict::Unknown),
        }
    }

    /// Advances a tree walk with the peer's response.
    pub(crate) fn on_tree_response(&mut self, cx: &mut Context, rpc: Rpc, response: &WalkResponse) {
        let size = match response {
            WalkResponse::Children { sums, .. } => sums.len() * size_of::<merkle::ChildSums>(),
            WalkResponse::Same | WalkResponse::Shallow { .. } => 0,
        };
        self.charge(ENVELOPE_SIZE + size);
        let Some(check) = self.awaiting_check(cx.now, rpc) else { return };
        let shard = rpc.shard.0;
        let Step::Walk(walk) = &mut check.step else { return };
        check.at = CheckState::Due(cx.now);
        let Some(replica) = cx.replicas.get_mut(shard) else { return };
        if replica.walk_reply(walk, response).is_err() {
            self.end_check(cx, shard, Verdict::Unknown);
            return;
        }
        if !walk.is_done() {
            return;
        }
        let ranges = walk.take_ranges();
        if ranges.is_empty() {
            self.compare_again(cx, shard);
        } else {
            // Trees with operations in flight differ although nothing is lost.
            let descent = (!check.is_moving).then(|| Descent::new(shard, rpc.peer, &ranges));
            check.step = Step::List { ranges, after: None };
            self.last_descent = descent.or(self.last_descent.take());
        }
    }

    /// Compares again after a repair. With operations in flight the summaries cannot be compared,
    /// so the comparison of versions counts as the verification.
    pub(super) fn compare_again(&mut self, cx: &Context, shard: u16) {
        let Some(check) = self.open.get_mut(&shard) else { return };
        if check.is_moving {
            self.end_check(cx, shard, Verdict::Verified);
        } else {
            check.step = Step::Compare;
            check.at = CheckState::Due(cx.now);
        }
    }

    /// Ends the comparison that is under way, if there is one, without a verdict.
    pub(crate) fn abort_check(&mut self, cx: &Context, shard: u16) {
        self.end_check(cx, shard, Verdict::Unknown);
    }

    pub(super) fn end_check(&mut self, cx: &Context, shard: u16, verdict: Verdict) {
        let Some(check) = self.open.remove(&shard) else { return };
        let pair = (shard, check.peer);
        self.repairs.compared(cx.now, pair, verdict);
        let period_ms = cx.config.verification.period_ms;
        match verdict {
            Verdict::Verified => {
                self.counts.verified += 1;
                let due = cx.now.plus(period_ms - period_ms / 4);
                self.schedule.verified(pair, cx.now, due);
            }
            Verdict::Unrepaired => {
                self.schedule.reschedule(pair, cx.now.plus(period_ms / 8));
            }
            Verdict::Unknown => {
                let retry_ms = retry_ms(cx, shard).min(period_ms / 8);
                self.schedule.reschedule(pair, cx.now.plus(retry_ms));
            }
        }
    }

    /// Scrubs the next shard of a full repair, and queues its comparisons.
    fn read_for_repair(&mut self, cx: &mut Context) {
        let stepwise = self.repairs.stepwise.take();
        let Some(shard) = stepwise.or_else(|| self.repairs.next_shard()) else { return };
        let replica = cx.replicas.get_mut(shard);
        let is_busy = match stepwise {
            Some(_) => replica.is_some_and(|replica| replica.is_unverified()),
            None => replica.is_some_and(replica::Replica::verify_in_steps),
        };
        if is_busy {
            self.repairs.stepwise = Some(shard);
            return;
        }
        if stepwise.is_none() || !cx.is_writable(shard) {
            self.scrub_shard(cx, shard);
        }
        self.repairs.has_read(cx, shard);
    }
}

/// Asks for the live versions in a range, without their values.
pub(super) fn list_request(
    range: HashRange,
    after: Option<OwnedCellAddress>,
    budget: u32,
) -> CellsRequest {
    CellsRequest { first: range.first, last: range.last, after, detail: Detail::Metadata, budget }
}

/// The approximate encoded size of a clock, in bytes.
pub(super) fn clock_size(clock: &causality::Clock) -> usize {
    clock.iter().map(|(_, counters)| 6 + 3 * counters.spans().count()).sum()
}
