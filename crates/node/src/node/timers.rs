//! The background tasks: which there are, and when each is due.

use causality::Instant;
use storage::Store;

use super::Node;
use crate::cluster::{absences, clock_sync, fitness, gossiping, shard_reports, views};
use crate::coordinator::agreement::agreed_until;
use crate::handouts::review_handouts;
use crate::ledger::tracking;
use crate::maintenance::tasks::TaskKind;
use crate::withdrawn::forget_withdrawn;

type Task = fn(&mut Node<dyn Store>);

/// The tasks that run once in an exchange round, in this order.
const EACH_ROUND: &[Task] = &[
    |Node { cx, .. }| cx.report_failed_shard(),
    |Node { coordinator, cx, .. }| coordinator.age_latencies(cx.now),
    |Node { coordinator, cx, .. }| coordinator.disk_reads.time_out(cx),
    |Node { coordinator, cx, .. }| coordinator.receipts.forget_old(cx.now),
    |Node { coordinator, cx, .. }| coordinator.forwards.forget_sequences(cx),
    |Node { coordinator, .. }| coordinator.forget_unconfirmed(),
    |Node { cx, .. }| fitness::measure_fitness(cx),
    |Node { anti_entropy, cx, .. }| anti_entropy.begin_round(cx),
    |Node { anti_entropy, cx, .. }| {
        anti_entropy.verification.rebuild_damaged(cx, &mut anti_entropy.snapshot_syncs);
    },
    |Node { replication, cx, .. }| replication.hints.shed_hints(cx),
    |Node { replication, cx, .. }| replication.pieces.time_out(cx.now),
    |Node { maintenance, anti_entropy, coordinator, cx, .. }| {
        maintenance.begin_round(cx, &coordinator.primaries, &anti_entropy.snapshot_syncs);
    },
    |Node { pins, cx, .. }| pins.time_out(cx),
    |Node { cx, .. }| tracking::update_ledger_owners(cx),
    |Node { cx, .. }| forget_withdrawn(cx),
    |Node { cx, .. }| cx.restore_order(),
    |Node { cx, .. }| cx.advance_settling(),
    |Node { cx, .. }| review_handouts(cx),
    |Node { maintenance, cx, .. }| maintenance.sealing.finish_sealing(cx),
    |Node { maintenance, cx, .. }| maintenance.pruning.expire_and_prune(cx),
    Node::update_task_progress,
    |Node { cx, .. }| absences::note_unlinked(cx),
    |Node { cx, .. }| views::advance_view(cx),
    |Node { cx, .. }| shard_reports::move_shards(cx),
];

/// The tasks with deadlines of their own; [`Node::next_deadline`] is the earliest.
const BY_DEADLINE: &[Task] = &[
    Node::advance_cold_messages,
    Node::say_expired,
    |Node { maintenance, cx, .. }| maintenance.reaper.reap_expired(cx, agreed_until),
    |Node { maintenance, coordinator, cx, .. }| {
        maintenance.trimmed.reclaim_trimmed(cx, &coordinator.primaries);
    },
    |Node { maintenance, cx, .. }| maintenance.trees.resize_trees(cx),
    |Node { maintenance, cx, .. }| maintenance.sealing.send_promises(cx),
    |Node { anti_entropy, cx, .. }| anti_entropy.snapshot_syncs.advance(cx),
    Node::finish_startup,
    |Node { coordinator, cx, .. }| gossiping::gossip(cx, coordinator.calls.len()),
    |Node { replication, cx, .. }| replication.relays.replace_slow_relays(cx, &replication.hints),
    |Node { coordinator, cx, .. }| coordinator.hedge_forwards(cx),
    |Node { coordinator, cx, .. }| coordinator.calls.hedge_reads(cx),
    |Node { replication, cx, .. }| replication.hints.replay_hints(cx),
    |Node { anti_entropy, coordinator, cx, .. }| {
        anti_entropy.verification.verify(cx, &anti_entropy.snapshot_syncs, coordinator.calls.len());
    },
    |Node { replication, coordinator, cx, .. }| {
        replication.waiting.time_out(cx, &mut coordinator.primaries);
    },
    |Node { anti_entropy, coordinator, cx, .. }| {
        anti_entropy.log_fetches.time_out(cx, &coordinator.primaries);
    },
    |Node { coordinator, cx, .. }| coordinator.tick_primaries(cx),
    |Node { coordinator, cx, .. }| coordinator.release_held(cx),
    |Node { coordinator, cx, .. }| coordinator.advance_windows(cx),
    |Node { coordinator, cx, .. }| coordinator.advance_disk_reads(cx),
    |Node { coordinator, cx, .. }| coordinator.move_rights(cx),
    |Node { coordinator, cx, .. }| coordinator.take_arrivals(cx),
    |Node { coordinator, cx, .. }| coordinator.probe_homes(cx),
    |Node { coordinator, cx, .. }| coordinator.advance_moves(cx),
    |Node { coordinator, cx, .. }| coordinator.waits.poll(cx, &mut coordinator.sessions),
    |Node { coordinator, cx, .. }| coordinator.time_out(cx),
    |Node { coordinator, cx, .. }| coordinator.time_out_forwards(cx),
    |Node { coordinator, cx, .. }| coordinator.inquire(cx),
    // Last, so that a trial is still fresh when the driver runs a transaction on it.
    |Node { coordinator, cx, .. }| coordinator.advance_groups(cx),
];

/// Those of them that go on while a transaction that has written is suspended.
const IN_TRANSACTION: &[Task] = &[
    Node::advance_cold_messages,
    |Node { coordinator, cx, .. }| gossiping::gossip(cx, coordinator.calls.len()),
    |Node { coordinator, cx, .. }| coordinator.hedge_forwards(cx),
    |Node { coordinator, cx, .. }| coordinator.tick_primaries(cx),
    |Node { coordinator, cx, .. }| coordinator.release_held(cx),
    |Node { coordinator, cx, .. }| coordinator.advance_windows(cx),
    |Node { coordinator, cx, .. }| coordinator.advance_disk_reads(cx),
    |Node { coordinator, cx, .. }| coordinator.time_out(cx),
    |Node { coordinator, cx, .. }| coordinator.time_out_forwards(cx),
    |Node { coordinator, cx, .. }| coordinator.inquire(cx),
];

impl Node<dyn Store> {
    /// Returns when the node wants to be woken.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        if self.cx.has_unfinished_writes() {
            let of_members = self.cx.next_round.min(self.cx.membership.next_deadline());
            let of_calls = self.coordinator.next_deadline_in_transaction(&self.cx);
            return [of_members, of_calls]
                .into_iter()
                .chain(self.cold_messages.next_deadline())
                .min();
        }
        let deadlines = [
            Some(self.cx.next_round),
            Some(self.cx.membership.next_deadline()),
            Some(self.anti_entropy.verification.next_deadline()),
            Some(self.maintenance.next_deadline()),
            self.coordinator.next_deadline(&self.cx),
            self.replication.next_deadline(),
            self.anti_entropy.snapshot_syncs.next_deadline(),
            self.anti_entropy.log_fetches.next_deadline(),
            self.cold_messages.next_deadline(),
            self.expiries_deadline(),
            self.is_starting().then(|| self.startup.deadline()),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Runs the tasks that are due.
    pub(super) fn run_timers(&mut self) {
        let cx = &mut self.cx;
        if cx.now >= cx.next_round {
            cx.clock.detect_suspend(cx.now, cx.next_round);
            clock_sync::sync_time(cx);
            cx.next_round = cx.now.plus(cx.config.exchange_interval_ms);
            self.run_round();
        }
        self.deferred.has_tasks = self.cx.has_unfinished_writes();
        self.run_tasks(if self.deferred.has_tasks { IN_TRANSACTION } else { BY_DEADLINE });
    }

    pub(super) fn run_round(&mut self) {
        self.deferred.has_round = self.holds_view();
        if !self.deferred.has_round {
            self.run_tasks(EACH_ROUND);
        }
    }

    fn run_tasks(&mut self, tasks: &[Task]) {
        for task in tasks {
            task(self);
            self.run_effects();
        }
    }

    fn finish_startup(&mut self) {
        for (request, call) in self.startup.try_finish(&mut self.cx) {
            self.coordinator.on_call(&mut self.cx, request, call);
            self.seal();
        }
        if !self.startup.fetches.is_empty() && !self.cx.is_starting() {
            let fetches = std::mem::take(&mut self.startup.fetches);
            fetches.into_iter().for_each(|(from, request)| self.receive(from, request));
        }
    }

    fn update_task_progress(&mut self) {
        let (progress, cx) = (self.progress(), &self.cx);
        let left = progress.shards_total.saturating_sub(progress.shards_done);
        let differing = cx.peers.iter().map(|(id, peer)| (Some(*id), peer.shards_differing as u64));
        let exchanges = differing.map(|(peer, count)| (TaskKind::Exchange, peer, count));
        let hints = self.replication.hints.waiting_for();
        let hints = hints.map(|(owner, count)| (TaskKind::Hints, Some(owner), count as u64));
        let all = [(TaskKind::Fetching, None, left)].into_iter().chain(exchanges).chain(hints);
        self.maintenance.tasks.note_all(cx.now, cx.config.exchange_interval_ms, all);
    }
}
