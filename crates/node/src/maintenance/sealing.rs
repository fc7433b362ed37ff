//! Retiring an actor of a shard: the rounds by which its owners agree what it minted.
//!
//! The replica implements the steps; this file sends them. A replica's promise leaves this node
//! only after a checkpoint holds it, which is written in the background. A stalled round is
//! restarted under a higher ballot by its leader, or by an owner that has promised and gets no
//! further step: the last step may be lost and the leader may be gone.

use std::collections::VecDeque;

use causality::{Actor, Instant, NodeId};
use replica::{Ballot, SealingRound};
use sorted::{VecMap, VecSet};
use storage::{Pin, Pinned};
use wire::shard::Sealing;
use wire::{Message, ShardId};

use crate::context::Context;
use crate::fetch::UNAWAITED;
use crate::mutation::Mutation;

/// The minimum timeout of a round.
const TIMEOUT_MS: u64 = 5_000;

/// How many exchange intervals a round is given: the exchange brings the agreed operations, and a
/// restarted round admits none until it has reached the same step.
const COMPARISONS: u64 = 3;

/// How many round timeouts an owner that has promised waits before it leads a round itself; plus
/// one for each owner with a lower id, so that leaders do not compete.
const OWNER_TIMEOUT_ROUNDS: u64 = 3;

/// How often a promise looks whether its checkpoint is written.
const POLL_MS: u64 = 10;

/// The rounds that this node leads, or takes part in.
#[derive(Debug, Default)]
pub(crate) struct SealingRounds {
    open: VecMap<(u16, Actor), Round>,
    /// When each frozen actor was first seen waiting for its round to end.
    frozen: VecMap<(u16, Actor), Instant>,
    /// The answers that wait for a checkpoint, oldest first.
    promises: VecDeque<Promise>,
    next_poll: Instant,
}

#[derive(Debug)]
struct Promise {
    checkpoint: Pin,
    shard: u16,
    leader: NodeId,
    answer: Sealing,
}

#[derive(Debug)]
struct Round {
    round: SealingRound,
    deadline: Instant,
}

impl SealingRounds {
    /// How many rounds are running and have not timed out.
    pub(crate) fn open_count(&self, now: Instant) -> usize {
        self.open.values().filter(|round| now < round.deadline).count()
    }

    /// Begins to retire an actor, unless that is under way or some owner cannot be reached.
    pub(super) fn start_sealing(&mut self, cx: &mut Context, shard: u16, actor: Actor) {
        let is_open = self.open.get(&(shard, actor)).is_some_and(|r| cx.now < r.deadline);
        let Some(owners) = stable_owners(cx, shard) else { return };
        // Ballots are timestamps: one from the future would block all later rounds.
        if is_open
            || !cx.clock.is_agreed()
            || owners.is_empty()
            || !owners.iter().all(|owner| cx.is_reachable(*owner))
        {
            return;
        }
        let (round, first) = SealingRound::start(actor, Ballot(cx.time().0), owners);
        let deadline = cx.now.plus(round_ms(cx));
        self.open.insert((shard, actor), Round { round, deadline });
        self.send_step_to_owners(cx, shard, &first);
    }

    /// Takes a step of a round, as one of its replicas or as its leader.
    pub(crate) fn on_step(&mut self, cx: &mut Context, from: NodeId, shard: u16, step: &Sealing) {
        match step {
            Sealing::Freeze { .. } | Sealing::Allow { .. } | Sealing::Seal { .. } => {
                let Some(replica) = cx.replicas.get_mut(shard) else { return };
                // A replica that cannot take the step now is asked again, or learns it by exchange.
                let answer = replica.handle_sealing(&mut cx.store, step).ok().flatten();
                cx.store.ask_for_checkpoint();
                if let Some(answer) = answer.filter(|_| replica.save_state(&mut cx.store).is_ok()) {
                    let checkpoint = cx.store.pin();
                    self.promises.push_back(Promise { checkpoint, shard, leader: from, answer });
                }
            }
            Sealing::Frozen { actor, .. } | Sealing::Complete { actor, .. } => {
                let owners = stable_owners(cx, shard);
                let Some(held) = self.open.get_mut(&(shard, *actor)) else { return };
                if owners.as_ref() != Some(held.round.replicas()) {
                    // New owners have promised nothing, so the round is void.
                    self.open.remove(&(shard, *actor));
                    return;
                }
                if let Some(next) = held.round.answered(from, step) {
                    held.deadline = cx.now.plus(round_ms(cx));
                    self.send_step_to_owners(cx, shard, &next);
                    if matches!(next, Sealing::Seal { .. }) {
                        self.open.remove(&(shard, *actor));
                        cx.fallbacks.sealed(shard, *actor);
                    }
                }
            }
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.promises.front().map(|_| self.next_poll)
    }

    /// Sends the promises that have become durable.
    pub(crate) fn send_promises(&mut self, cx: &mut Context) {
        self.next_poll = cx.now.plus(POLL_MS);
        while let Some(first) = self.promises.front() {
            let pinned = cx.store.pinned(first.checkpoint, first.shard);
            let Some(promise) = self.promises.pop_front_if(|_| !matches!(pinned, Pinned::Pending))
            else {
                return;
            };
            cx.store.unpin(promise.checkpoint);
            if matches!(pinned, Pinned::State(_)) {
                self.send_step(cx, promise.shard, promise.leader, promise.answer);
            }
        }
    }

    /// Takes the lead of the rounds that have stalled for long.
    pub(crate) fn finish_sealing(&mut self, cx: &mut Context) {
        let held = cx.replicas.iter();
        let frozen =
            held.flat_map(|(shard, one)| one.frozen_actors().map(move |actor| (shard, actor)));
        let before = std::mem::take(&mut self.frozen);
        let since = |at| (at, before.get(&at).copied().unwrap_or(cx.now));
        self.frozen = frozen.map(since).collect();
        let is_late = |&((shard, _), since): &(&(u16, Actor), &Instant)| {
            let owners = cx.topology.owners(*shard);
            let before_me = owners.iter().filter(|owner| owner.node < cx.config.me).count();
            let rounds = OWNER_TIMEOUT_ROUNDS + before_me as u64;
            cx.now.since(*since) >= rounds * round_ms(cx)
        };
        let late = self.frozen.iter().filter(is_late);
        let late: Vec<(u16, Actor)> = late.map(|(at, _)| *at).collect();
        for (shard, actor) in late {
            self.start_sealing(cx, shard, actor);
        }
    }

    fn send_step_to_owners(&mut self, cx: &mut Context, shard: u16, step: &Sealing) {
        for owner in cx.topology.owners(shard).iter() {
            self.send_step(cx, shard, owner.node, step.clone());
        }
    }

    fn send_step(&mut self, cx: &mut Context, shard: u16, to: NodeId, sealing: Sealing) {
        if to == cx.config.me {
            self.on_step(cx, to, shard, &sealing);
        } else {
            let (shard, request) = (ShardId(shard), UNAWAITED);
            cx.send(to, Message::Sealing { shard, request, sealing });
        }
    }

    /// Seals and closes the fallback replicas whose operations have all been delivered.
    pub(crate) fn close_fallbacks(&mut self, cx: &mut Context) {
        for shard in cx.fallbacks.delivered() {
            let unsealed = cx.fallbacks.unsealed(shard);
            if unsealed.is_some_and(|actor| !cx.fallbacks.stop_minting(cx.now, shard, actor)) {
                continue;
            }
            match unsealed.filter(|_| !cx.is_mutated(Mutation::FallbackNotSealed)) {
                Some(actor) => self.start_sealing(cx, shard, actor),
                None => cx.fallbacks.close(&mut cx.store, shard),
            }
        }
    }
}

/// The owners of a shard; `None` while it moves, because more nodes hold it then.
fn stable_owners(cx: &Context, shard: u16) -> Option<VecSet<NodeId>> {
    let owners = cx.topology.owners(shard);
    let owners: VecSet<NodeId> = owners.iter().map(|owner| owner.node).collect();
    (cx.topology.everyone(shard).len() == owners.len()).then_some(owners)
}

/// How long each step of a round may take.
fn round_ms(cx: &Context) -> u64 {
    TIMEOUT_MS.max(COMPARISONS * cx.config.exchange_interval_ms)
}
