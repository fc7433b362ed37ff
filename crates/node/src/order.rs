//! Causal order: a node takes only whole units, and only after their causes.
//!
//! Its log is then in causal order too. So one dot stands for all that its minter had, and any node
//! can repair any other by reading its log in order. That holds within a *scope*: all shards in a
//! cluster that is not sharded, and otherwise each shard alone.
//!
//! Invariant: a node that takes anything otherwise is *unordered*, and says so, until it has been
//! found equal as of a later time: with every owner, or across a whole scope with one that is
//! ordered. Its log stays out of order up to there. Replicas converge either way.

use std::ops::Range;

use causality::{Dot, HybridTime, Millis, NodeId, SKEW_BOUND_MS};
use smallvec::SmallVec;
use sorted::VecMap;
use wire::{After, ShardDot, ShardId};

use crate::context::Context;
use crate::mutation::Mutation;
use crate::trial::is_group_actor;

/// How long a cause is waited for that another node of this datacenter has minted.
const NEAR_MS: u64 = 10;

/// After how long a fetch is asked for again.
pub(crate) const AGAIN_MS: u64 = 100;

/// What this node's next unit must come after, and whether its order is intact.
#[derive(Debug, Default)]
pub(crate) struct Order {
    /// By shard, the last dot of each actor that was applied since the last unit, and one of that.
    news: Vec<SmallVec<Dot, 2>>,
    /// The shards that have news, where all are one scope.
    with_news: Vec<u16>,
    was_one_scope: bool,
    /// The time of the open transaction's operations, from its first write on.
    pub(crate) transaction_time: Option<HybridTime>,
    /// When something was last taken out of order.
    unordered_at: Option<Millis>,
    /// What that was when the order last resumed in this process.
    formerly_unordered_at: Option<Millis>,
    /// By shard, as of when its scope has last equalled that of an ordered owner.
    matched_at: VecMap<u16, Millis>,
}

/// How far a node shows whole transactions, and causes before their effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CausalOrder {
    /// Across all keys.
    Cluster,
    /// Among the keys of each shard.
    Shard,
    /// Not at all, until other owners have been compared with: a repair has gone around the logs.
    Suspended,
}

impl CausalOrder {
    /// Its name in `INFO` and in the status.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Shard => "shard",
            Self::Suspended => "suspended",
        }
    }
}

/// Where a cause is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// It is applied, or no owner will ever apply it.
    Here,
    Awaited,
    /// It cannot be waited for: its replica is being rebuilt, or its actor retired.
    Unreachable,
}

impl Order {
    /// Notes an operation that was applied here.
    #[inline]
    pub(crate) fn note(&mut self, shard: u16, dot: Dot) {
        let Some(news) = self.news.get_mut(usize::from(shard)) else { return };
        if news.is_empty() && self.was_one_scope {
            self.with_news.push(shard);
        }
        match news.iter_mut().find(|known| known.actor == dot.actor) {
            Some(known) => known.counter = known.counter.max(dot.counter),
            None => news.push(dot),
        }
    }

    /// The causes of whatever this node would send now in a shard's scope.
    pub(crate) fn causes(&self, shard: u16) -> After {
        let shards = if self.was_one_scope { &self.with_news[..] } else { &[shard] };
        let mut after = After::new();
        for shard in shards {
            for dot in self.news.get(usize::from(*shard)).into_iter().flatten() {
                after.push(ShardDot { shard: ShardId(*shard), dot: *dot });
            }
        }
        after
    }

    pub(crate) const fn unordered_at(&self) -> Option<Millis> {
        self.unordered_at
    }
}

impl Context {
    /// The shards that are ordered together with one.
    #[inline]
    pub(crate) const fn scope(&self, shard: u16) -> Range<u16> {
        match self.topology.is_one_scope() {
            true => 0..self.topology.shard_count(),
            false => shard..shard.saturating_add(1),
        }
    }

    /// Returns the causes of what this node has just minted in a shard, up to `last`.
    #[inline]
    pub(crate) fn take_causes(&mut self, shard: u16, last: Dot) -> After {
        let mut after = self.order.causes(shard);
        if is_group_actor(last.actor) {
            // Another leader may send the same dots, so they cannot stand for what this node has.
            after.retain(|cause| cause.shard.0 != shard || cause.dot.actor != last.actor);
            self.order.note(shard, last);
            return after;
        }
        for cause in &after {
            self.order.news[usize::from(cause.shard.0)].clear();
        }
        self.order.with_news.clear();
        if !self.is_mutated(Mutation::OwnPredecessorOmitted) {
            self.order.note(shard, last);
        }
        if self.is_mutated(Mutation::AfterPerShard) {
            after.retain(|cause| cause.shard.0 == shard);
        } else if self.is_mutated(Mutation::OwnOrderOnly) {
            after.retain(|cause| cause.dot.actor == last.actor);
        }
        after
    }

    /// Returns the time for a unit that may write to some shards: later than all that they have.
    pub(crate) fn unit_time(&self, shards: Range<u16>) -> HybridTime {
        let latest = shards.filter_map(|shard| Some(self.replicas.get(shard)?.last_time())).max();
        HybridTime::at(self.time()).max(latest.unwrap_or_default().next())
    }

    /// Makes the next units come after all that is here: the last one no longer stands for that.
    pub(crate) fn renew_causes(&mut self) {
        let (is_one_scope, count) = (self.topology.is_one_scope(), self.topology.shard_count());
        // When the scope narrows, units that are on their way still name causes in other shards.
        if is_one_scope != self.order.was_one_scope && !self.order.news.is_empty() {
            self.note_unordered();
        }
        let order = &mut self.order;
        (order.news, order.with_news) = (vec![SmallVec::new(); count.into()], Vec::new());
        order.was_one_scope = is_one_scope;
        for (shard, replica) in self.replicas.iter() {
            replica.clock().lasts().for_each(|dot| order.note(shard, dot));
        }
    }

    /// Whether a replica takes operations only in causal order. One that is being rebuilt, or has
    /// room only for removals, takes live writes without their causes.
    pub(crate) fn takes_in_order(&self, shard: u16) -> bool {
        // A primary that is killed often loses the last writes that it has sent ahead. It is then
        // refilled like an old backup, and both hold the beginning of a log in causal order.
        let is_only_behind = || self.transfers.is_refilling(shard) && self.is_writable(shard);
        (self.will_serve(shard) || is_only_behind())
            && self.store.has_room_for_copies()
            && !(self.topology.is_one_scope() && self.transfers.is_syncing(shard))
    }

    /// Whether a replica can take a peer's log, be it out of order.
    pub(crate) fn takes_log(&self, shard: u16) -> bool {
        self.is_writable(shard) && self.store.has_room_for_copies()
    }

    /// Whether a replica has a snapshot sync, and could take a peer's log otherwise.
    pub(crate) fn only_awaits_snapshot(&self, shard: u16) -> bool {
        self.transfers.is_syncing(shard)
            && self.will_serve(shard)
            && self.store.has_room_for_copies()
    }

    /// Whether [`Self::takes_in_order`] surely holds for every owned replica that is not damaged.
    #[inline]
    pub(crate) fn takes_all_in_order(&self) -> bool {
        self.transfers.has_all()
            && !self.transfers.is_any_syncing()
            && self.store.has_room_for_copies()
    }

    /// Where one of a unit's causes is.
    #[inline]
    pub(crate) fn find_cause(&self, ShardDot { shard, dot }: ShardDot) -> Cause {
        let Some(replica) = self.replicas.get(shard.0) else { return Cause::Unreachable };
        if replica.is_proposed(dot) {
            marks::hit!(cause_only_proposed);
            // A successor has committed it. This node will still rewind it when it steps down.
            Cause::Awaited
        } else if replica.is_applied(dot) || replica.sealed().is_retired(dot.actor) {
            Cause::Here
        } else if self.takes_in_order(shard.0) && replica.may_be_fetched(dot) {
            Cause::Awaited
        } else {
            Cause::Unreachable
        }
    }

    /// Notes that a replica begins empty. If it was here before, as when a node that has handed it
    /// off counts as its owner again, what the other shards hold may have had its causes there.
    pub(crate) fn note_emptied(&mut self) {
        let has_effects = self.replicas.values().any(|replica| !replica.whole_clock().is_empty());
        if has_effects && self.topology.is_one_scope() {
            self.note_unordered();
        }
    }

    /// Notes that something is taken out of order now.
    pub(crate) fn note_unordered(&mut self) {
        self.note_unordered_at(self.time());
    }

    /// Notes that something was taken out of order then, here or by a node whose log is followed.
    pub(crate) fn note_unordered_at(&mut self, time: Millis) {
        if !self.is_mutated(Mutation::DisorderUnsaid) {
            self.order.unordered_at = self.order.unordered_at.max(Some(time));
            // The time may be long past, and an owner that was equal may never have had this.
            self.order.matched_at.clear();
            self.store.set_unordered(true);
        }
    }

    /// When something was last taken out of order, if the log up to a mark may lack causes. That
    /// outlasts the disorder: what has ended it lies later in the log.
    pub(crate) fn log_unordered_at(&self, mark: u64) -> Option<Millis> {
        self.order.unordered_at.or_else(|| {
            self.store.log_order()?.last_unordered_mark().filter(|last| mark <= *last)?;
            Some(self.order.formerly_unordered_at.map_or(self.time(), |at| at.min(self.time())))
        })
    }

    /// Notes that one digest has shown shards to equal those of an ordered owner as of a moment.
    /// Equal clocks mean equal rows, so nothing older is here without its causes.
    pub(crate) fn note_equal_to_ordered(&mut self, shards: &[u16], moment: Millis) {
        let is_whole_scope = shards.first().is_some_and(|it| self.scope(*it).len() <= shards.len());
        if self.order.unordered_at.is_some() && is_whole_scope {
            let moment = moment.min(self.time());
            self.order.matched_at.extend(shards.iter().map(|shard| (*shard, moment)));
        }
    }

    /// Ends the disorder once all that was minted by then is here with its causes.
    pub(crate) fn restore_order(&mut self) {
        let Some(since) = self.order.unordered_at else { return };
        let is_equal = |shard| {
            let matched_at = self.order.matched_at.get(&shard).copied().unwrap_or_default();
            self.will_serve(shard)
                && !self.replicas[shard].is_installing()
                && since.plus(SKEW_BOUND_MS) < self.complete_until(self.now, shard).max(matched_at)
        };
        if self.replicas.shards().all(is_equal) {
            self.order.formerly_unordered_at = self.order.unordered_at.take();
            self.order.matched_at.clear();
            self.store.set_unordered(false);
        } else if self.time().plus(SKEW_BOUND_MS) < since {
            // Cluster time has been set back.
            self.order.unordered_at = Some(self.time());
            self.order.matched_at.clear();
        }
    }
}

/// How long a cause may take to come by itself.
pub(crate) fn patience_ms(cx: &Context, sender: NodeId, cause: Dot) -> u64 {
    let minter = cause.actor.node();
    let is_on_its_way = minter != sender && cx.is_reachable(minter);
    match (cx.topology.is_near(sender), is_on_its_way) {
        (true, true) if cx.topology.is_near(minter) => NEAR_MS,
        (true, _) => 0,
        // A stream is probably bringing it, here or to a neighbour.
        (false, _) => cx.ledger.lag.lag_ms(),
    }
}
