//! What every component may use: the time, the outbox, the store, the members and the replicas.

pub(crate) mod freshness;
mod members;
pub(crate) mod pauses;
pub(crate) mod shard_state;
pub(crate) mod winning_deletes;

use std::collections::BTreeMap;

use causality::{Clock, Counters, Dot, Instant, Millis, NodeId};
use cells::types::counter::SharedWriter;
use placement::QuorumMode;
use replica::{ProcessorClock, Replica, Stopwatch};
use sorted::{VecMap, VecSet};
use storage::{ByShard, Store};
use wire::{Fitness, Message, Path};

use crate::backlogs::Backlogs;
use crate::cache::Cache;
use crate::changes::Changes;
use crate::cluster::membership::Membership;
use crate::cluster::peer::Peer;
use crate::cluster::ranks::Ranks;
use crate::cluster::superseded::Superseded;
use crate::cluster::topology::Topology;
use crate::cluster::transfers::Transfers;
use crate::config::Config;
use crate::effect::{Effect, Write};
use crate::event::Outbox;
use crate::fallbacks::{Fallbacks, ReplicaKind};
use crate::handouts::Handouts;
use crate::ledger::Ledger;
use crate::ledger::histogram::Micros;
use crate::losses::Losses;
use crate::mutation::Mutation;
use crate::observations::Observation;
use crate::order::Order;
use crate::rewrites::Rewrites;
use crate::shard_set::ShardSet;
use crate::time::cluster_clock::ClusterClock;
use freshness::Settling;
use pauses::Pauses;

/// The longest that anything waits because a node is busy.
pub(crate) const PATIENCE_MS: u64 = 30_000;

/// The state that the components share.
#[derive(Debug)]
pub(crate) struct Context<S: ?Sized = dyn Store> {
    /// When the current event was passed in.
    pub(crate) now: Instant,
    /// The driver's outbox, while an event is handled.
    pub(crate) out: Outbox,
    /// Effects that were emitted and not yet delivered.
    pub(crate) effects: Vec<Effect>,
    pub(crate) clock: ClusterClock,
    /// The driver's monotonic clock in microseconds, if it has set it.
    pub(crate) steady: Option<Micros>,
    /// The clock by which commands run out of time.
    pub(crate) processor_clock: ProcessorClock,
    /// How long the event has waited in the driver's queue.
    pub(crate) waited_ms: u64,
    pub(crate) pauses: Pauses,
    /// When the next exchange round begins.
    pub(crate) next_round: Instant,
    pub(crate) next_request: u64,
    pub(crate) membership: Membership,
    pub(crate) topology: Topology,
    pub(crate) peers: VecMap<NodeId, Peer>,
    /// The peer that counts as a contact for this round only.
    pub(crate) visited: Option<NodeId>,
    pub(crate) replicas: ByShard<Replica>,
    pub(crate) fallbacks: Fallbacks,
    pub(crate) transfers: Transfers,
    pub(crate) ranks: Ranks,
    pub(crate) settling: Settling,
    /// Whether a majority of some datacenter was out of reach in the last round.
    pub(crate) is_apart: bool,
    /// The shards with the owners from whose rows they differ, although their clocks are equal.
    pub(crate) diverged: VecSet<(u16, NodeId)>,
    /// This node's, as of the last round.
    pub(crate) fitness: Fitness,
    pub(crate) winning_deletes: winning_deletes::WinningDeletes,
    pub(crate) cache: Cache,
    /// Shards whose log may hold operations that not every owner has reported.
    pub(crate) unstable: ShardSet,
    /// By shard, the first dot of a suspended transaction: a crash would take it back.
    pub(crate) unfinished: VecMap<u16, Dot>,
    pub(crate) order: Order,
    pub(crate) changes: Changes,
    pub(crate) handouts: Handouts,
    pub(crate) rewrites: Rewrites,
    pub(crate) ledger: Ledger,
    pub(crate) backlogs: Backlogs,
    pub(crate) losses: Losses,
    pub(crate) superseded: Superseded,
    /// By shard, the time of its oldest undecided proposal, as of the last comparison of clocks.
    pub(crate) undecided_since: VecMap<u16, Millis>,
    /// The followers that have said that their disks are too low for clients' writes.
    pub(crate) cramped_followers: VecSet<NodeId>,
    /// While a write runs that will need a majority: whose entries its increments continue.
    pub(crate) shared_writer: Option<SharedWriter>,
    /// While a call runs on a trial: the rows that it has changed, and the earliest time.
    pub(crate) overlay: Option<storage::Overlay>,
    pub(crate) not_before: Millis,
    pub(crate) counts: Counts,
    /// `None` unless the simulator checks them.
    pub(crate) observations: Option<Vec<Observation>>,
    /// Set by the test suite only.
    pub(crate) mutation: Option<Mutation>,
    pub(crate) config: Config,
    pub(crate) store: S,
}

/// Statistics to which several components add.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) delivered: Delivered,
    pub(crate) exchange: ExchangeCounts,
    pub(crate) leftovers: LeftoverCounts,
    /// Elements that calls have scanned or written.
    pub(crate) elements: u64,
    /// Of those, the written ones.
    pub(crate) written: u64,
    /// Requests of peers that were dropped, because they had timed out in the queue.
    pub(crate) late_count: u64,
    /// Changes of a member's liveness that this node has heard from another member.
    pub(crate) rumours_count: u64,
    /// Calls that have waited for rows to be read from disk.
    pub(crate) disk_waits: u64,
    /// Incarnations begun since startup because peers knew more of the previous one than this node.
    pub(crate) incarnations_begun: u64,
}

/// The remote operations that were applied here, each counted by what delivered it first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delivered {
    /// Sent when they were written.
    pub live: u64,
    /// Replayed from a log, because this node or its link was away or behind.
    pub by_backlog: u64,
    /// Handed over by fallback nodes, which had stored them while this node was unreachable.
    pub by_hint: u64,
    /// Found missing by a read.
    pub by_read_repair: u64,
    /// Found missing by a comparison of clocks.
    pub by_exchange: u64,
    /// Covered by a snapshot.
    pub by_snapshot: u64,
    /// Lost from the rows, and restored after a comparison of hash trees.
    pub by_verification: u64,
    /// Completed snapshot syncs.
    pub snapshot_syncs: u64,
}

impl Delivered {
    /// The counts, each with the name of its path.
    #[must_use]
    pub const fn by_path(&self) -> [(&'static str, u64); 7] {
        [
            ("live", self.live),
            ("backlog", self.by_backlog),
            ("hint", self.by_hint),
            ("read_repair", self.by_read_repair),
            ("exchange", self.by_exchange),
            ("snapshot", self.by_snapshot),
            ("verification", self.by_verification),
        ]
    }

    /// The sum over all paths.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.by_path().iter().map(|(_, count)| count).sum()
    }

    #[inline]
    pub(crate) const fn add(&mut self, path: Path, count: u64) {
        *match path {
            Path::Live => &mut self.live,
            Path::Backlog => &mut self.by_backlog,
            Path::ReadRepair => &mut self.by_read_repair,
            Path::Exchange => &mut self.by_exchange,
        } += count;
    }
}

/// Statistics of repairs from a peer's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExchangeCounts {
    /// Missing operations that repairs have brought.
    pub applied: u64,
    /// Operations from a log that had already been applied.
    pub duplicates: u64,
    /// Rounds in which the clock of some shard differed.
    pub rounds_differing: u64,
}

/// Statistics of the cleanup after deleted and expired keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeftoverCounts {
    /// Keys scanned.
    pub passed: u64,
    /// Operations minted to remove the leftovers of deleted and expired keys.
    pub removed: u64,
    /// Expired keys that this node has deleted.
    pub expired: u64,
    /// Values of documents with dropped edits, which wait until all owners have been found equal.
    pub dropped_edits: u64,
}

impl Context {
    /// Queues an effect, which is delivered after the emitting component has returned.
    pub(crate) fn emit(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Sends a message, unless there is no link.
    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        if self.is_reachable(to) {
            self.out.sends.push((to, message));
        }
    }

    /// Returns a new stopwatch for a command.
    #[inline]
    pub(crate) fn stopwatch(&self) -> Stopwatch {
        Stopwatch::new(self.processor_clock, self.config.coordination.command_time_max_ms)
    }

    /// Whether the node has just started, and does not serve yet.
    pub(crate) const fn is_starting(&self) -> bool {
        self.transfers.is_unconfirmed()
    }

    /// Whether a transaction that has written is suspended.
    #[inline]
    pub(crate) fn has_unfinished_writes(&self) -> bool {
        !self.unfinished.is_empty()
    }

    /// Whether a write to a shard is committed as soon as it is minted, and goes to nobody. Being
    /// its only owner is not enough: another shard of its scope may have a follower, or had one.
    #[inline]
    pub(crate) fn writes_alone(&self, shard: u16) -> bool {
        self.topology.is_sole_owner(shard) && !self.is_proposing(shard)
    }

    /// Whether what is minted in a shard is a proposal.
    #[inline]
    pub(crate) fn is_proposing(&self, shard: u16) -> bool {
        self.replicas.get(shard).is_some_and(Replica::is_proposing)
            && !self.is_mutated(Mutation::SoleOwnerSkipsCommit)
    }

    /// Returns a replica's clock for others to wait for: without its proposals, and without a
    /// suspended transaction's dots.
    pub(crate) fn finished_clock(&self, shard: u16, replica: &Replica) -> Clock {
        self.without_unfinished(shard, replica.without_proposed(replica.whole_clock()))
    }

    /// The same without retired actors.
    pub(crate) fn finished_live_clock(&self, shard: u16, replica: &Replica) -> Clock {
        self.without_unfinished(shard, replica.without_proposed(replica.clock().clone()))
    }

    fn without_unfinished(&self, shard: u16, mut clock: Clock) -> Clock {
        if let Some(first) = self.unfinished.get(&shard)
            && let Some(mut counters) = clock.remove(first.actor)
        {
            counters.intersect(&Counters::up_to(first.counter - 1));
            clock.insert_all(first.actor, &counters);
        }
        clock
    }

    /// Takes back what this node has minted in some shards, each from a dot on. None of it may have
    /// left the node.
    #[cold]
    pub(crate) fn take_back(&mut self, kind: ReplicaKind, firsts: &BTreeMap<u16, Dot>) {
        let time = self.time();
        for (shard, first) in firsts {
            if kind == ReplicaKind::Owned {
                let Some(replica) = self.replicas.get_mut(*shard) else { continue };
                replica.take_back(&mut self.store, *first);
            } else if let Some(fallback) = self.fallbacks.replica_mut(*shard) {
                fallback.take_back(&mut self.store, *first);
                replica::rewind(&mut self.store, time, &mut [fallback]);
            }
        }
        if kind == ReplicaKind::Owned && !firsts.is_empty() {
            self.rewind(&Vec::from_iter(firsts.keys().copied()));
        }
    }

    /// Takes void and held operations out of the rows of some shards, given in ascending order.
    pub(crate) fn rewind(&mut self, shards: &[u16]) {
        let time = self.time();
        let before = Vec::from_iter(
            shards.iter().filter_map(|it| self.replicas.get(*it)).map(Replica::rows),
        );
        let rewound = self.replicas.iter_mut().filter(|(shard, _)| shards.contains(shard));
        let mut replicas = Vec::from_iter(rewound.map(|(_, replica)| replica));
        replica::rewind(&mut self.store, time, &mut replicas);
        // Its checkpoint had a snapshot that was about to be installed.
        if !replicas.iter().map(|replica| replica.rows()).eq(before) {
            self.note_unordered();
            self.renew_causes();
        }
        self.unstable.extend(shards.iter().copied());
        self.report_failed_shard();
    }

    /// Proposes what a replica has minted from a dot on, outside any call: followers hold a
    /// primary's operations without gaps.
    pub(crate) fn propose_minted(&mut self, shard: u16, first: Dot) {
        let Some(replica) = self.replicas.get(shard).filter(|it| it.is_proposed(first)) else {
            return;
        };
        let dots = (first.counter..replica.next_dot().counter).map(|it| Dot::new(first.actor, it));
        let ops =
            Vec::from_iter(dots.filter_map(|dot| replica.log_entry(&mut self.store, dot).ok()?));
        let Some(last) = ops.last() else { return };
        let after = self.take_causes(shard, last.dot);
        let batch = wire::Batch { shard: wire::ShardId(shard), request: self.new_request() };
        let part = wire::ShardOps::new(batch, after, ops.into());
        self.emit(Effect::Replicate(Write::background([part].into())));
    }

    /// Runs a call whose increments are those of a shared writer, if there is one.
    #[inline]
    pub(crate) fn writing_as<T>(
        &mut self,
        writer: Option<SharedWriter>,
        run: impl FnOnce(&mut Self) -> T,
    ) -> T {
        self.shared_writer = writer;
        let result = run(self);
        self.shared_writer = None;
        result
    }

    pub(crate) const fn new_request(&mut self) -> wire::RequestId {
        self.next_request += 1;
        wire::RequestId(self.next_request)
    }

    /// Whether a known-wrong rule is switched on; constantly false outside the test suite.
    #[inline]
    pub(crate) fn is_mutated(&self, mutation: Mutation) -> bool {
        cfg!(feature = "mutation") && self.mutation == Some(mutation)
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.now.plus(self.config.request_timeout_ms)
    }

    /// Returns cluster time.
    pub(crate) fn time(&self) -> Millis {
        self.time_at(self.now).max(self.not_before)
    }

    pub(crate) fn time_at(&self, now: Instant) -> Millis {
        let is_mutated = self.is_mutated(Mutation::WallClockFollowed);
        if is_mutated { self.clock.wall(now) } else { self.clock.time(now) }
    }

    /// Whether cluster time is certain enough to remove expired data.
    pub(crate) fn may_remove_by_time(&self) -> bool {
        if !self.clock.is_certain() {
            marks::hit!(removal_awaits_certain_time);
        }
        self.clock.is_certain() || self.is_mutated(Mutation::WallClockFollowed)
    }

    pub(crate) fn steady_time(&self) -> Micros {
        self.steady_time_at(self.now)
    }

    pub(crate) fn steady_time_at(&self, now: Instant) -> Micros {
        self.steady.unwrap_or_else(|| Micros::from_millis(now))
    }

    pub(crate) fn is_sloppy(&self) -> bool {
        self.membership.roster.view.settings().now.quorum == QuorumMode::Sloppy
    }

    /// The duration of `rounds` gossip rounds.
    pub(crate) const fn rounds_ms(&self, rounds: u64) -> u64 {
        self.config.gossip.interval_ms.saturating_mul(rounds)
    }
}
