//! The background tasks: which there are, and when each is due.

use causality::Instant;
use storage::Store;

use super::Node;
use crate::agreement::agreed_until;
use crate::calls::WaitingFor;
use crate::cluster::{
    absences, clock_sync, contacts, fitness, gossiping, shard_reports, superseded, views,
};
use crate::event::Requester;
use crate::handouts::review_handouts;
use crate::ledger::tracking;
use crate::maintenance::tasks::TaskKind;
use crate::replication::stream::incoming::Incoming;

type Task = fn(&mut Node<dyn Store>);
type Due = fn(&Node<dyn Store>) -> Option<Instant>;

/// The tasks that run once in an exchange round, in this order.
const EACH_ROUND: &[Task] = &[
    |Node { cx, .. }| cx.report_failed_shard(),
    |Node { coordinator, cx, .. }| coordinator.age_latencies(cx.now),
    |Node { coordinator, .. }| coordinator.audit(),
    |Node { coordinator, cx, .. }| coordinator.forwards.receipts.forget_old(cx.now),
    |Node { coordinator, cx, .. }| coordinator.forwards.forget_sequences(cx),
    |Node { coordinator: it, .. }| it.arrivals.forget_unconfirmed(&it.calls),
    |Node { cx, .. }| contacts::review_contacts(cx),
    |Node { cx, .. }| fitness::measure_fitness(cx),
    |Node { coordinator: it, cx, .. }| it.proposals.tick(cx, &mut it.primaries, true),
    |Node { coordinator, cx, .. }| coordinator.proposals.note_ages(cx),
    |Node { anti_entropy, cx, .. }| anti_entropy.begin_round(cx),
    |Node { anti_entropy, cx, .. }| {
        anti_entropy.verification.rebuild_damaged(cx, &mut anti_entropy.snapshot_syncs);
    },
    |Node { replication, cx, .. }| replication.hints.shed_hints(cx),
    |Node { replication, cx, .. }| replication.pieces.time_out(cx.now),
    |Node { maintenance, anti_entropy, coordinator, cx, .. }| {
        maintenance.begin_round(cx, &coordinator.primaries, anti_entropy);
    },
    |Node { pins, cx, .. }| pins.time_out(cx),
    |Node { cx, .. }| tracking::update_ledger_owners(cx),
    |Node { cx, .. }| tracking::report_replayed(cx),
    |Node { cx, .. }| cx.restore_order(),
    |Node { cx, .. }| cx.advance_settling(),
    |Node { cx, .. }| review_handouts(cx),
    |Node { maintenance, cx, .. }| maintenance.sealing.finish_sealing(cx),
    |Node { maintenance, cx, .. }| maintenance.pruning.expire_and_prune(cx),
    Node::update_task_progress,
    Node::measure_kept_keys,
    |Node { cx, .. }| cx.review_losses(),
    |Node { cx, .. }| superseded::review_forced_moves(cx),
    |Node { cx, .. }| absences::note_unlinked(cx),
    |Node { cx, .. }| views::advance_view(cx),
    |Node { cx, .. }| shard_reports::move_shards(cx),
];

/// A task with a deadline of its own.
#[derive(Clone, Copy)]
struct Timer {
    due: Due,
    /// It finds out by itself what is due, and may be run early.
    run: Task,
    /// It goes on while a transaction that has written is suspended.
    runs_in_transaction: bool,
    /// It starts calls that have waited, so it must not wait for a coarse clock.
    is_urgent: bool,
}

/// All timers, in the order in which they run.
const TIMERS: &[Timer] = &[
    Timer::new(|node| node.cold_messages.next_deadline(), Node::advance_cold_messages)
        .in_transaction(),
    Timer::new(Node::expiries_deadline, Node::say_expired),
    Timer::new(
        |node| Some(node.maintenance.reaper.next_deadline()),
        |Node { coordinator, maintenance, cx, .. }| {
            maintenance.reaper.reap_expired(cx, &coordinator.primaries, agreed_until);
        },
    ),
    Timer::new(
        |node| node.maintenance.trimmed.next_deadline(),
        |Node { coordinator, maintenance, cx, .. }| {
            maintenance.trimmed.reclaim_trimmed(cx, &coordinator.primaries);
        },
    ),
    Timer::new(
        |node| Some(node.maintenance.trees.next_deadline()),
        |Node { maintenance, cx, .. }| maintenance.trees.resize_trees(cx),
    ),
    Timer::new(
        |node| node.maintenance.sealing.next_deadline(),
        |Node { maintenance, cx, .. }| maintenance.sealing.send_promises(cx),
    ),
    Timer::new(
        |node| node.anti_entropy.snapshot_syncs.next_deadline(),
        |Node { anti_entropy, coordinator, cx, .. }| {
            anti_entropy.snapshot_syncs.advance(cx, &coordinator.primaries);
        },
    ),
    Timer::new(|node| node.is_starting().then(|| node.startup.deadline()), Node::finish_startup),
    Timer::new(
        |node| Some(node.cx.membership.next_deadline()),
        |Node { coordinator, cx, .. }| {
            gossiping::gossip(cx, coordinator.calls.pending_count());
        },
    )
    .in_transaction(),
    Timer::new(
        |node| node.replication.questions.next_deadline(),
        |Node { replication, cx, .. }| replication.questions.ask_again(cx),
    ),
    Timer::new(
        |node| node.coordinator.calls.forward_hedges.first().map(|(at, _)| at),
        |Node { coordinator, cx, .. }| coordinator.forwarder().hedge_forwards(cx),
    )
    .in_transaction()
    .urgent(),
    Timer::new(
        |node| node.coordinator.calls.next_hedge().map(|(at, _)| at),
        |Node { coordinator, cx, .. }| coordinator.calls.hedge_reads(cx),
    ),
    Timer::new(
        |node| node.replication.hints.next_deadline(),
        |Node { replication, cx, .. }| replication.hints.replay_hints(cx),
    ),
    Timer::new(
        |node| Some(node.anti_entropy.verification.next_deadline()),
        |Node { anti_entropy, coordinator, cx, .. }| {
            anti_entropy.verification.verify(
                cx,
                &anti_entropy.snapshot_syncs,
                coordinator.calls.pending_count(),
            );
        },
    ),
    Timer::new(
        |node| node.replication.waiting.next_deadline(),
        |Node { replication, cx, .. }| replication.waiting.time_out(cx, &mut replication.outgoing),
    ),
    Timer::new(
        |node| node.replication.awaited.next_deadline(),
        |Node { replication, cx, .. }| replication.awaited.time_out(cx, &mut replication.incoming),
    ),
    Timer::new(Node::incoming_deadline, Node::tick_incoming),
    Timer::new(
        |node| node.replication.outgoing.next_deadline(),
        |Node { replication, coordinator, cx, .. }| {
            replication.outgoing.tick(cx, &coordinator.primaries);
        },
    ),
    Timer::new(
        |node| Some(node.coordinator.primaries.next_deadline()),
        |Node { coordinator, cx, .. }| coordinator.tick_primaries(cx),
    )
    .in_transaction(),
    Timer::new(
        |node| node.coordinator.proposals.next_deadline(),
        |Node { coordinator, cx, .. }| {
            coordinator.proposals.tick(cx, &mut coordinator.primaries, false);
        },
    )
    .in_transaction(),
    Timer::new(
        |node| node.coordinator.pipelines.next_deadline(),
        |Node { coordinator, cx, .. }| coordinator.release_held(cx),
    )
    .in_transaction()
    .urgent(),
    Timer::new(
        |node| node.coordinator.forwards.windows.next_deadline(&node.cx),
        |Node { coordinator, cx, .. }| coordinator.advance_windows(cx),
    )
    .in_transaction()
    .urgent(),
    Timer::new(
        |node| node.coordinator.disk_reads.next_deadline(),
        |Node { coordinator, cx, .. }| coordinator.advance_disk_reads(cx),
    )
    .in_transaction(),
    Timer::new(
        |node| node.coordinator.rights.next_deadline(),
        |Node { coordinator, cx, .. }| {
            coordinator.rights.move_rights(cx, &mut coordinator.calls, &coordinator.primaries);
        },
    )
    .urgent(),
    Timer::new(
        |node| node.coordinator.arrivals.next_deadline(),
        |Node { coordinator, cx, .. }| coordinator.take_arrivals(cx),
    ),
    Timer::new(
        |node| node.coordinator.homing.next_deadline(&node.cx),
        |Node { coordinator, cx, .. }| coordinator.probe_homes(cx),
    ),
    Timer::new(
        |node| node.coordinator.moves.next_deadline(&node.cx),
        |Node { coordinator, cx, .. }| coordinator.advance_moves(cx),
    ),
    Timer::new(
        |node| node.coordinator.waits.next_deadline(),
        |Node { coordinator, cx, .. }| coordinator.waits.poll(cx, &mut coordinator.sessions),
    ),
    Timer::new(
        |node| node.coordinator.calls.next_deadline(&node.cx),
        |Node { coordinator, cx, .. }| coordinator.time_out(cx),
    )
    .in_transaction(),
    Timer::new(
        |node| node.coordinator.forwards.next_inquiry(),
        |Node { coordinator, cx, .. }| coordinator.forwarder().inquire(cx),
    )
    .in_transaction(),
    // Last, so that a trial is still fresh when the driver runs a transaction on it.
    Timer::new(
        |node| {
            node.coordinator
                .groups
                .next_deadline()
                .filter(|_| !node.coordinator.is_in_transaction())
        },
        |Node { coordinator, cx, .. }| coordinator.leader().advance_groups(cx),
    )
    .urgent(),
];

impl Timer {
    const fn new(due: Due, run: Task) -> Self {
        Self { due, run, runs_in_transaction: false, is_urgent: false }
    }

    const fn in_transaction(self) -> Self {
        Self { runs_in_transaction: true, ..self }
    }

    const fn urgent(self) -> Self {
        Self { is_urgent: true, ..self }
    }
}

impl Node<dyn Store> {
    /// The timers that may run now.
    fn timers(&self) -> impl Iterator<Item = &'static Timer> + use<> {
        let is_suspended = self.cx.has_unfinished_writes();
        TIMERS.iter().filter(move |timer| timer.runs_in_transaction || !is_suspended)
    }

    /// Returns when the node wants to be woken.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        Some(
            self.timers()
                .filter_map(|timer| (timer.due)(self))
                .fold(self.cx.next_round, Instant::min),
        )
    }

    /// Whether waiting calls can go on now. A driver with a coarse timer wakes the node at once.
    #[must_use]
    pub fn has_ready_calls(&self) -> bool {
        let is_due = |timer: &Timer| (timer.due)(self).is_some_and(|due| due <= self.cx.now);
        self.evictor.is_behind || self.timers().any(|timer| timer.is_urgent && is_due(timer))
    }

    /// Runs the tasks that are due.
    pub(super) fn run_timers(&mut self) {
        let cx = &mut self.cx;
        if cx.now >= cx.next_round {
            clock_sync::sync_time(cx);
            cx.next_round = cx.now.plus(cx.config.exchange_interval_ms);
            self.run_round();
        }
        self.deferred.has_tasks = self.cx.has_unfinished_writes();
        self.run_tasks(self.timers().map(|timer| timer.run));
    }

    pub(super) fn run_round(&mut self) {
        self.deferred.has_round = self.holds_view();
        if !self.deferred.has_round {
            self.run_tasks(EACH_ROUND.iter().copied());
        }
    }

    fn run_tasks(&mut self, tasks: impl Iterator<Item = Task>) {
        for task in tasks {
            task(self);
            self.run_effects();
        }
    }

    /// No write of another node is applied while a transaction is open.
    fn incoming_deadline(&self) -> Option<Instant> {
        self.replication.incoming.next_deadline().filter(|_| !self.coordinator.is_in_transaction())
    }

    fn tick_incoming(&mut self) {
        if self.incoming_deadline().is_some_and(|due| due <= self.cx.now) {
            self.with_incoming(Incoming::tick);
        }
    }

    fn finish_startup(&mut self) {
        if self.startup.try_finish(&mut self.cx) {
            self.run_effects();
            self.replication.review_streams(self.cx.now);
            let Self { coordinator, startup, cx, .. } = self;
            if startup.is_confirmed {
                coordinator.proposals.on_disk_confirmed();
            }
            coordinator.proposals.tick(cx, &mut coordinator.primaries, true);
            self.run_effects();
            for id in self.coordinator.calls.find(|queued| queued.reason == WaitingFor::Startup) {
                if let Some(incoming) = self.coordinator.calls.take(id)
                    && let Requester::Client(request) = incoming.requester
                {
                    self.coordinator.on_call(&mut self.cx, request, incoming.call);
                    self.seal();
                }
            }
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
        let backlogs =
            cx.peers.keys().map(|id| (TaskKind::Backlog, Some(*id), cx.backlog_count(*id)));
        let all = [(TaskKind::Fetching, None, left)].into_iter().chain(exchanges).chain(hints);
        let all = all.chain(backlogs);
        self.maintenance.tasks.note_all(cx.now, cx.config.exchange_interval_ms, all);
    }
}
