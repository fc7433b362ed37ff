//! The read phase of a call.
//!
//! A call whose level needs several owners first fetches what other owners have of its keys and
//! this replica lacks. It then runs here, on everything that a quorum knows.
//! [`crate::calls::read_plan`] chooses the owners.

use api::{Call, CallError, Level, Operation, Staleness};
use causality::{Millis, NodeId};

use super::Coordinator;
use super::disk_reads::Miss;
use super::gathering::{is_behind_session, needs_gathering};
use super::routing::can_run;
use crate::calls::admission::{is_met_by_primary, is_one};
use crate::calls::call::{IncomingCall, Needs, PendingCall, Phase, ReadPlan, Scope, Touch};
use crate::calls::read_plan::{last_resort_ms, leaf_hash, scope_of};
use crate::cluster::homes::Place;
use crate::cluster::levels::{Nodes, Requirement, RunAs};
use crate::context::Context;
use crate::effect::Waiter;
use crate::event::{ReplyTo, Requester};
use crate::fetch::{Fetch, Fetched};
use crate::homes::may_run_here;
use crate::mutation::Mutation;
use crate::mutation::calls::asked_level;
use crate::primaries::route::{Route, needs_primary};

impl Coordinator {
    /// Runs a call on a local shard, or starts its read phase. Returns whether it has run.
    pub(super) fn coordinate(
        &mut self,
        cx: &mut Context,
        incoming: IncomingCall,
        run_as: RunAs,
    ) -> bool {
        let (shard, is_as_primary) = (incoming.shard, run_as == RunAs::Primary);
        assert!(!is_as_primary || self.primaries.leads(cx.now, shard), "it begins under a lease");
        // Takes may fill the node while they wait for rights.
        if self.is_full(cx) && !matches!(incoming.requester, Requester::Mover(_)) {
            self.fail(incoming.requester, CallError::Busy);
            return false;
        }
        if is_behind_session(cx, &incoming.needs) {
            self.gather_for_session(cx, incoming, run_as);
            return false;
        }
        let read = read_phase_level(cx, shard, &incoming.call, run_as);
        let read = if incoming.read_at == Some(read) { Level::One } else { read };
        if !is_one(read) && needs_gathering(&incoming.call, run_as) {
            self.gather(cx, incoming, read, run_as);
            return false;
        }
        self.read_and_run(cx, incoming, read, run_as)
    }

    /// Runs a call once it has read at a level. Returns whether it has run.
    #[inline]
    pub(super) fn read_and_run(
        &mut self,
        cx: &mut Context,
        incoming: IncomingCall,
        read: Level,
        run_as: RunAs,
    ) -> bool {
        if self.is_held_up(run_as) {
            self.park(cx, incoming);
            return false;
        }
        if !may_run_here(cx, &incoming.call) {
            self.park_for_home(cx, incoming);
            return false;
        }
        if is_one(read) && self.forwards.is_window_full(incoming.requester) {
            self.wait_for_window(cx, incoming, run_as);
            return false;
        }
        // Beside a read phase the disk has time enough.
        if let Some(on_disk) = self.awaited_read(cx, &incoming).filter(|_| is_one(read)) {
            self.wait_for_disk(cx, Miss::Named(on_disk), incoming, run_as);
            return false;
        }
        let IncomingCall { requester, shard, ref call, ref needs, deadline, .. } = incoming;
        for (shard, _) in needs.shards().iter().filter(|(shard, _)| cx.serves(*shard)) {
            self.sessions.touch(call.session, *shard, Touch::Read);
        }
        let has_forgotten = *needs == Needs::Forgotten;
        let level = if is_one(read) && has_forgotten { Level::Quorum } else { read };
        let awaited = call.operation.on_stream().and_then(|one| one.awaited_clock());
        let until = match needs {
            Needs::Clock(clock) => Some(clock),
            _ => awaited,
        };
        let until = until.filter(|clock| !cx.replicas[shard].covers_except_retired(clock)).cloned();
        let is_sloppy = is_cut_off(cx, shard, call);
        let reply_to = ReplyTo { requester, deadline, is_sloppy, run_as };
        if until.is_none() && is_one(level) {
            let ahead_size =
                incoming.may_wait_for_disk(cx).then(|| incoming.disk_waits.ahead_size());
            let ran = self.run_call(cx, reply_to, (shard, call), ahead_size);
            match ran {
                Ok(_) => {
                    if !call.operation.is_write() {
                        self.sampler.sample(cx, shard, call);
                    }
                    if ahead_size.is_some() {
                        self.keep_for_attempt(cx, incoming);
                    }
                }
                Err(read) => self.wait_for_disk(cx, Miss::Attempted(read), incoming, run_as),
            }
            ran == Ok(true)
        } else {
            let IncomingCall { call, needs, .. } = incoming;
            // A transaction may read more than the key that it is routed by.
            let is_atomic = matches!(call.operation, Operation::Atomic { .. });
            let scope = scope_of(&call, is_atomic || has_forgotten || until.is_some());
            let level = asked_level(cx, level);
            let requirement = Requirement::new(level, &cx.topology.owners(shard));
            let size = call.key.len();
            let phase = Phase::Reading { call, needs, until, scope, plan: Box::default() };
            let mut waiting = PendingCall::new(reply_to, shard, requirement, phase);
            waiting.size = size;
            self.begin_read(cx, waiting);
            false
        }
    }

    /// Goes on with a call that has waited here. The node may have lost its role, or the shard.
    /// And a write that was let in to be refused, for want of a majority, may now find one.
    pub(super) fn resume(&mut self, cx: &mut Context, incoming: IncomingCall, policy: RunAs) {
        let is_misplaced = match policy {
            RunAs::Primary => self.route(cx, &incoming) != Route::Here,
            RunAs::StandIn => needs_primary(cx, incoming.shard, &incoming.call),
            RunAs::Owner => false,
        };
        if is_misplaced {
            self.park(cx, incoming);
        } else if policy == RunAs::Primary || can_run(cx, &incoming) {
            self.coordinate(cx, incoming, policy);
        } else {
            self.forward(cx, incoming);
        }
    }

    /// Starts the read phase: asks enough other owners for the operations that this replica lacks.
    pub(super) fn begin_read(&mut self, cx: &mut Context, mut waiting: Box<PendingCall>) {
        let (shard, requirement) = (waiting.shard, &mut waiting.requirement);
        requirement.answered(cx.config.me);
        let level = requirement.level();
        let may_count = |node| cx.may_count_for(node, shard, level);
        if !requirement.can_be_met(may_count) {
            let error = waiting.refusal(may_count);
            self.fail(waiting.reply_to.requester, error);
            return;
        }
        let request = cx.new_request();
        if let Phase::Reading { call, scope, plan, .. } = &mut waiting.phase {
            **plan = self.calls.plan_read(cx, shard, *scope, &waiting.requirement);
            // A group must not wait for a datacenter that has just been lost.
            if matches!(waiting.reply_to.requester, Requester::Group(_)) {
                plan.asked.append(&mut plan.reserve);
                (plan.first_count, plan.hedge_at) = (plan.asked.len(), None);
            }
            if level == Level::All && may_settle(cx, shard, call) {
                // A forwarded read may have spent some of its time at the owner that hangs.
                let left_ms = waiting.reply_to.deadline.min(cx.deadline()).since(cx.now);
                let wait_ms = left_ms.checked_sub(last_resort_ms(cx)).filter(|ms| *ms > 0);
                plan.settle_at = wait_ms.map(|ms| cx.now.plus(ms));
            }
            plan.local_hash = leaf_hash(cx, shard, call);
            // Equal versions say nothing about one that arrives before the call runs.
            plan.is_exact = matches!(waiting.reply_to.requester, Requester::Gathering(_));
        }
        let shards = [wire::ShardId(shard)];
        waiting.is_undecided =
            !is_one(level) && self.proposals.holds_for(cx, cx.config.me, &shards);
        if waiting.is_undecided {
            self.proposals.await_held(cx, &shards, Waiter::Call(request));
        }
        self.calls.budget.asked();
        self.wait(cx, request, waiting);
        for owner in self.calls.asked(request) {
            self.calls.request_read(cx, Fetch::new(owner, shard, request));
        }
    }

    /// Lets a read with a staleness bound go on with a majority of each datacenter. The owners that
    /// have not answered it count as silent from now on.
    pub(super) fn settle_for_majorities(
        &mut self,
        cx: &mut Context,
        request: wire::RequestId,
        mut waiting: Box<PendingCall>,
    ) {
        let Phase::Reading { plan, .. } = &mut waiting.phase else { unreachable!("it is a read") };
        plan.settle_at = None;
        let time = cx.time();
        for node in plan.asked.iter().filter(|node| !waiting.requirement.is_answered_by(**node)) {
            if let Some(peer) = cx.peers.get_mut(node) {
                peer.note_withheld(waiting.shard, time);
            }
        }
        waiting.requirement.lower_to(Level::EachQuorum);
        self.calls.insert(request, waiting);
        self.finish_if_ready(cx, request);
    }

    /// If the keys have changed locally, re-reads from the owners that had reported equal versions.
    /// Returns the call if no owner has to be asked.
    pub(super) fn reread_if_changed(
        &mut self,
        cx: &mut Context,
        mut waiting: Box<PendingCall>,
    ) -> Option<Box<PendingCall>> {
        let shard = waiting.shard;
        let Phase::Reading { call, scope: Scope::Keys, plan, .. } = &mut waiting.phase else {
            return Some(waiting);
        };
        let equal = std::mem::take(&mut plan.equal);
        let is_same = equal.is_empty() || plan.local_hash == leaf_hash(cx, shard, call);
        if is_same {
            return Some(waiting);
        }
        marks::hit!(changed_key_read_again);
        let others = cx.topology.other_readers(shard).into_iter();
        let is_left = |node: &NodeId| !waiting.requirement.is_answered_by(*node);
        let reserve: Nodes = others.filter(is_left).collect();
        let hedge_at = (!reserve.is_empty()).then(|| cx.now.plus(last_resort_ms(cx)));
        let (asked, asked_at) = (equal.clone(), cx.steady_time());
        let again = ReadPlan { settle_at: plan.settle_at, is_exact: true, ..ReadPlan::default() };
        **plan = ReadPlan { asked, asked_at, reserve, hedge_at, ..again };
        equal.iter().for_each(|node| waiting.requirement.unanswered(*node));
        let request = cx.new_request();
        self.calls.insert(request, waiting);
        for owner in equal {
            self.calls.request_read(cx, Fetch::new(owner, shard, request));
        }
        None
    }

    /// Resumes a call when an owner has answered its read.
    pub(crate) fn on_fetched(&mut self, cx: &mut Context, fetch: Fetch, fetched: Fetched) {
        let Fetch { peer, request, .. } = fetch;
        let level = self.calls.pending.get(request).map(|waiting| waiting.requirement.level());
        match fetched {
            Fetched::Partly => self.calls.request_read(cx, fetch),
            // A rank that it earns later says nothing of this answer.
            Fetched::Completely { .. }
                if level.is_some_and(|level| !cx.is_witness(peer, fetch.shard, level)) =>
            {
                self.calls.request_from_reserve(cx, request);
                self.finish_if_ready(cx, request);
            }
            Fetched::Completely { was_empty } => {
                if was_empty {
                    self.calls.note_equal(peer, request);
                }
                self.calls.note_latency(peer, request, cx.steady_time());
                self.owner_answered(cx, peer, request);
            }
            Fetched::Missing => self.calls.request_from_reserve(cx, request),
            Fetched::SnapshotNeeded => self.read_elsewhere(cx, request),
        }
    }
}

/// The level at which a call reads before it runs here.
///
/// A read-modify-write reads at its write level too. So it sees everything written at that level,
/// to remove, extend or count it, whichever owner runs the call.
///
/// A primary has all writes that were ordered in its datacenter, so it reads no other owner for a
/// write at a level within it. A read level above one asks for more: its followers may have
/// acknowledged a write of another datacenter, or one with `ORDER near`, that it has not got yet.
pub(super) fn read_phase_level(cx: &Context, shard: u16, call: &Call, run_as: RunAs) -> Level {
    if call.operation.is_blind() || matches!(cx.place_of(call), Place::Agreed(..)) {
        return Level::One;
    }
    let level = read_level(cx, shard, call);
    let primary_meets = |level| is_met_by_primary(cx, shard, level);
    let is_write = call.operation.is_write();
    if run_as == RunAs::Primary && is_one(level) && (!is_write || primary_meets(call.write)) {
        return Level::One;
    }
    if !call.operation.is_write() || cx.is_mutated(Mutation::RemovalReadsLocalOnly) {
        return level;
    }
    if is_cut_off(cx, shard, call) { level } else { level_for_both(cx, shard, level, call.write) }
}

/// The lowest level that implies two others.
fn level_for_both(cx: &Context, shard: u16, one: Level, other: Level) -> Level {
    let owners = cx.topology.owners(shard);
    let [first, second] = [one, other].map(|level| Requirement::new(level, &owners));
    if first.implies(&second) {
        return one;
    }
    let implies_both = |level: &Level| {
        let both = Requirement::new(*level, &owners);
        both.implies(&first) && both.implies(&second)
    };
    [other, Level::EachQuorum].into_iter().find(implies_both).unwrap_or(Level::All)
}

/// Whether a sloppy read-modify-write reaches too few owners for its level. It proceeds anyway, on
/// the data of fewer owners.
fn is_cut_off(cx: &Context, shard: u16, call: &Call) -> bool {
    if !cx.is_sloppy() || !call.operation.is_write() || call.operation.is_blind() {
        return false;
    }
    let requirement = Requirement::new(call.write, &cx.topology.owners(shard));
    !requirement.can_be_met(|node| cx.is_reachable(node))
}

/// Returns a call's read level, which is higher if the local replica may be staler than the call
/// allows. While an owner is silent, a majority speaks for its datacenter, unless the caller's own
/// writes may be at that owner alone.
fn read_level(cx: &Context, shard: u16, call: &Call) -> Level {
    let Some(Staleness(bound)) = call.staleness else { return call.read };
    let is_stale = |until: Millis| cx.time().minus(until.0).0 > bound;
    let level_in = |shard| {
        let answers = |node| {
            cx.is_responsive(node)
                && cx.is_witness(node, shard, Level::All)
                && !withholds(cx, node, shard)
        };
        if !is_stale(cx.complete_until(cx.now, shard)) {
            None
        } else if !call.write.needs_a_majority()
            || cx.topology.other_readers(shard).into_iter().all(answers)
        {
            Some(Level::All)
        } else {
            is_stale(cx.majorities_complete_until(shard)).then_some(Level::EachQuorum)
        }
    };
    let level = match call.operation.spans_all() {
        true => cx.replicas.shards().filter_map(level_in).max_by_key(|level| *level == Level::All),
        false => level_in(shard),
    };
    match level {
        Some(Level::All) => Level::All,
        Some(level) => level_for_both(cx, shard, level, call.read),
        None => call.read,
    }
}

/// Whether an owner has left a read of a shard unanswered, and has not been caught up with since. A
/// former primary that is cut off from its successor does so for as long as the cut lasts: it
/// responds, but cannot decide its last proposal.
fn withholds(cx: &Context, node: NodeId, shard: u16) -> bool {
    let withheld_at = cx.peers.get(&node).and_then(|peer| peer.withheld_at.get(usize::from(shard)));
    withheld_at.is_some_and(|at| cx.complete_from(node, shard) < *at)
}

/// Whether a call has a staleness bound, and a majority of each datacenter would do for its levels.
pub(super) fn may_settle(cx: &Context, shard: u16, call: &Call) -> bool {
    let is_implied =
        |level| level_for_both(cx, shard, Level::EachQuorum, level) == Level::EachQuorum;
    call.staleness.is_some()
        && call.write.needs_a_majority()
        && is_implied(call.read)
        && (!call.operation.is_write() || is_implied(call.write))
}

/// Whether a primary meets a call's levels without reading other owners.
pub(super) fn needs_no_read_phase(cx: &Context, shard: u16, call: &Call) -> bool {
    is_one(read_phase_level(cx, shard, call, RunAs::Primary))
}
