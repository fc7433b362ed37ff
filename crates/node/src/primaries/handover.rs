//! Hands the primary role over without failing calls: the primary starts no new calls, answers the
//! pending ones, and names its successor.
//!
//! A node that stops gives all its shards away, and so does one that cannot serve them or no longer
//! owns them. Where each shard has its own primary, the first owner in the order of candidates gets
//! it back, to spread the load, when it has kept up for a while. A primary of all shards stays,
//! unless an operator asks another owner to take over, or one is fitter ([`super::rivals`]).

use std::cmp::Reverse;

use causality::{Instant, NodeId};
use sorted::VecMap;

use super::messages::{NO_NODE, PrimaryMessage, Term};
use super::{Primaries, Role, Vacancy, has_one_primary, near_peers, send_message};
use crate::context::Context;
use crate::effect::Effect;
use crate::mutation::Mutation;
use crate::shard_set::ShardSet;

/// How long an owner must have been linked, serving and keeping up before it gets its shards back.
const FAILBACK_MS: u64 = 10_000;

/// The time by which an owner must have been healthy for that long, when there is no time to wait.
const AT_ONCE: Instant = Instant(u64::MAX);

/// For how long an owner that has asked to take over goes first: until all shards have followed.
const WANTED_MS: u64 = 1_000;

impl Primaries {
    /// Notes that an owner asks to take over. Of two that do, the first keeps its place.
    pub(crate) fn note_wanted(&mut self, now: Instant, node: NodeId) {
        if self.wanted(now).is_none_or(|first| first == node) {
            self.wanted = Some((node, now));
            self.schedule_now();
        }
    }

    fn wanted(&self, now: Instant) -> Option<NodeId> {
        self.wanted.filter(|(_, asked)| now < asked.plus(WANTED_MS)).map(|(node, _)| node)
    }

    /// Tells the others if this node has just been asked to take over.
    pub(super) fn announce_wanted(&self, cx: &mut Context) {
        if self.wanted.is_some_and(|(node, asked)| node == cx.config.me && self.last_tick <= asked)
        {
            near_peers(cx).into_iter().for_each(|to| send_message(cx, to, &PrimaryMessage::Wanted));
        }
    }

    /// Begins to hand the primary role of every shard over, because this node is about to stop.
    pub(crate) const fn resign(&mut self) {
        self.is_leaving = true;
        self.schedule_now();
    }

    /// Whether peers still depend on this node as primary, and another owner could succeed it.
    pub(crate) fn is_awaited_as_primary(&self, cx: &Context) -> bool {
        let mut led = self.own().filter(|(_, state)| state.is_primary());
        led.any(|(shard, _)| self.has_successor(cx, shard))
    }

    /// The owner that should take over from this node as primary of a shard. It must have been
    /// healthy for [`FAILBACK_MS`] by `now`.
    fn successor(&self, cx: &Context, shard: u16, now: Instant) -> Option<NodeId> {
        let (me, is_urgent) = (cx.config.me, now == AT_ONCE);
        let is_behind = |node: &NodeId| self.lag.behind.contains(node);
        if !cx.topology.is_reader(shard, me) {
            // It cannot keep the shard, whether or not another owner is ready.
            let candidates = cx.topology.candidates(shard).iter().copied();
            return Some(candidates.min_by_key(is_behind).unwrap_or(NO_NODE));
        }
        let wanted = self.wanted(cx.now).filter(|_| has_one_primary(cx));
        let is_choosy = has_one_primary(cx) && !is_urgent;
        if is_choosy && wanted.is_none() && !self.rivals.has_fitter(cx.now) {
            return None;
        }
        let now = if is_choosy { AT_ONCE } else { now };
        let is_eligible = |node: &NodeId| {
            if *node == me {
                let is_catching_up = is_urgent && self.lag.is_fetching_much(cx.now);
                return !self.is_leaving && cx.serves(shard) && !is_catching_up;
            }
            let peer = cx.peers.get(node).filter(|peer| peer.is_linked);
            let degraded_at = self.degraded_at.get(node).copied().unwrap_or_default();
            peer.is_some_and(|peer| peer.linked_since.max(degraded_at).plus(FAILBACK_MS) <= now)
                && self.is_in_sync(*node, shard)
                && !is_behind(node)
                && self.unserved.get(node).is_some_and(|unserved| !unserved.contains(shard))
        };
        // Where one node is primary of all shards, it should be one that serves them all.
        let is_degraded = |node: &NodeId| has_one_primary(cx) && self.is_degraded(*node);
        let eligible = cx.topology.candidates(shard).iter().copied().filter(is_eligible);
        let best = eligible.min_by_key(|node| {
            let fitness = self.rivals.fitness_of(cx, *node);
            (is_degraded(node), Some(*node) != wanted, Reverse(fitness))
        });
        let is_chosen = |node: NodeId| Some(node) == wanted || self.rivals.is_fitter(cx.now, node);
        best.filter(|node| *node != me && (!is_choosy || is_chosen(*node)))
    }

    /// The same where all shards have one primary, and go together.
    fn successor_of_all(&self, cx: &Context, now: Instant) -> Option<NodeId> {
        let me = cx.config.me;
        if self.won_term(0..cx.topology.shard_count()).is_none() {
            // The shards have just been joined. Their terms end, and one election follows.
            let mut candidates = cx.topology.candidates(0).iter().copied();
            return Some(candidates.find(|node| cx.is_reachable(*node)).unwrap_or(NO_NODE));
        }
        // Owners that are all damaged would pass the shards round.
        let may_stay = !self.is_leaving && cx.topology.reads_all();
        let is_better =
            |node: &NodeId| !(may_stay && self.is_degraded(me) && self.is_degraded(*node));
        let mut shards = 0..cx.topology.shard_count();
        shards.find_map(|shard| self.successor(cx, shard, now).filter(is_better))
    }

    /// Whether another owner could take a shard over at once.
    pub(super) fn has_successor(&self, cx: &Context, shard: u16) -> bool {
        match has_one_primary(cx) {
            true => self.successor_of_all(cx, AT_ONCE).is_some(),
            false => self.successor(cx, shard, AT_ONCE).is_some(),
        }
    }

    /// Whether a node owns a shard that it cannot serve.
    pub(super) fn is_degraded(&self, node: NodeId) -> bool {
        self.unserved.get(&node).is_some_and(|unserved| !unserved.is_empty())
    }

    /// Hands over the shards that have a successor, once their pending calls are answered.
    pub(super) fn hand_over(&mut self, cx: &mut Context, busy: &ShardSet) {
        let me = cx.config.me;
        let held = cx.replicas.iter().map(|(shard, _)| shard);
        let unserved = held.filter(|shard| cx.topology.is_reader(*shard, me) && !cx.serves(*shard));
        self.unserved.insert(me, unserved.collect());
        let led = self.led();
        let is_urgent = self.is_leaving || self.is_degraded(me);
        let at = if is_urgent { AT_ONCE } else { cx.now };
        let of_all =
            (has_one_primary(cx) && !led.is_empty()).then(|| self.successor_of_all(cx, at));
        let mut released: VecMap<(u64, NodeId), ShardSet> = VecMap::new();
        for shard in led.iter() {
            let successor = of_all.unwrap_or_else(|| self.successor(cx, shard, at));
            let Some(state) = self.state_mut(shard) else { continue };
            let Role::Primary { handing_to, .. } = &mut state.role else { continue };
            if *handing_to != successor {
                *handing_to = successor;
                self.update_lease(cx, shard);
            }
            let Some(to) = successor else { continue };
            let is_hasty = cx.is_mutated(Mutation::LostShardReleasedEarly)
                && !cx.topology.is_reader(shard, me);
            let is_busy = if of_all.is_some() { !busy.is_empty() } else { busy.contains(shard) };
            if is_busy && !is_hasty {
                continue;
            }
            let Some(state) = self.state_mut(shard) else { continue };
            let count = state.term.count;
            state.vacancy = Vacancy::Released(cx.now, Some(to));
            state.role = Role::Owner;
            // The successor's voters do not wait for silence, so the lease must have ended by now.
            state.assert_consistent(me);
            self.counts.handed_over += 1;
            cx.emit(Effect::Deposed { shard });
            released.entry((count, to)).or_default().insert(shard);
        }
        if self.primary_count() == 0 {
            self.rivals.end_term(cx.now, released.keys().next().map(|(_, to)| *to));
        }
        if released.is_empty() {
            return;
        }
        self.update_tenure_end(cx);
        for ((count, to), shards) in released {
            announce_release(cx, count, Some(to), shards);
        }
    }

    /// Records that a primary has released shards.
    pub(super) fn on_released(&mut self, cx: &Context, term: Term, to: NodeId, shards: &ShardSet) {
        let now = cx.now;
        // It may have asked to take over a moment ago, and be stopping now. Its successor would
        // hand the shards straight back, and the calls that follow them would end with its process.
        if self.wanted.take_if(|(node, _)| *node == term.node).is_some() {
            marks::hit!(takeover_request_withdrawn);
        }
        for shard in shards.iter() {
            // The release of an earlier term may arrive after its holder has won another.
            if let Some(state) = self.state_mut(shard).filter(|state| state.term == term) {
                state.stop_presuming(now);
                state.vacancy = Vacancy::Released(now, (to != NO_NODE).then_some(to));
            }
        }
        self.schedule_now();
    }
}

/// Announces to the datacenter that this node is not primary of `shards` under term `count`.
pub(super) fn announce_release(cx: &mut Context, count: u64, to: Option<NodeId>, shards: ShardSet) {
    let message = PrimaryMessage::Released { count, to: to.unwrap_or(NO_NODE), shards };
    near_peers(cx).into_iter().for_each(|peer| send_message(cx, peer, &message));
}
