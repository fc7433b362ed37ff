//! Coordination of client calls: catching up before a read, waiting for owners after a write.
//!
//! The coordinator is an owner of the key. A read above one owner first takes what the other
//! owners have of its key and this one misses (a clock one way, nothing back while nothing is
//! missing), and is then answered here: what a quorum knows of the key is what this replica then
//! knows. What is asked is said in [`crate::questions`]. How a write is
//! carried out and sent is in [`crate::writes`]; it is answered when enough have applied it.

mod following;
mod rounds;
mod waiting;

use std::collections::BTreeSet;

use api::{Call, CallError, Level, Operation, Outcome};
use causality::{Instant, NodeId};
use replica::SealedDetail;
use storage::Store;

use crate::event::{Outbox, RequestId};
use crate::latencies::{HedgeBudget, Latencies};
use crate::levels::{Nodes, Owners, Requirement};
use crate::mutation::Mutation;
use crate::node::Node;
use crate::questions::{CatchingUp, Scope};
use crate::requests::{ByRequest, Deadlines};
use crate::sessions::Needs;

pub(crate) use rounds::Round;
pub(crate) use waiting::{Answering, Asked, Counting, Phase, Waiting};

/// The calls that wait.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    waiting: ByRequest<Waiting>,
    deadlines: Deadlines,
    /// Those that wait for operations which their sessions have seen, by shard.
    behind: BTreeSet<(u16, wire::RequestId)>,
    /// When further owners are asked.
    rest: Deadlines,
    pub(crate) latencies: Latencies,
    pub(crate) budget: HedgeBudget,
    bytes: usize,
}

impl Calls {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let waits = [self.deadlines.first(), self.rest.first()];
        waits.into_iter().flatten().map(|(at, _)| at).min()
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// A call that waits for what other owners have, and how much of that it needs.
    pub(crate) fn catching_up(&self, request: wire::RequestId) -> Option<CatchingUp<'_>> {
        let Waiting { phase, answering, .. } = self.waiting.get(request)?;
        match phase {
            Phase::CatchingUp { call, scope, round, .. } => {
                let (scope, is_exact) = (*scope, round.is_exact);
                Some(CatchingUp { call, scope, deadline: answering.deadline, is_exact })
            }
            Phase::Replicating(_) => None,
        }
    }

    fn insert(&mut self, request: wire::RequestId, waiting: Box<Waiting>) {
        if waiting.is_behind() {
            self.behind.insert((waiting.shard, request));
        }
        if let Some(due) = waiting.rest_at() {
            self.rest.insert(due, request);
        }
        self.deadlines.insert(waiting.answering.deadline, request);
        self.bytes += waiting.size;
        self.waiting.insert(request, waiting);
    }

    /// All that wait, the oldest first.
    fn all(&self) -> Vec<wire::RequestId> {
        self.waiting.iter().map(|(request, _)| request).collect()
    }

    /// Those of a shard that this node carries out as its primary.
    pub(crate) fn led(&self, shard: u16) -> impl Iterator<Item = (wire::RequestId, &Phase)> {
        let waiting = self.waiting.iter();
        let led = waiting.filter(move |(_, held)| {
            held.shard == shard && held.answering.counting == Counting::Led
        });
        led.map(|(request, held)| (request, &held.phase))
    }

    /// Lets what was written in a shard as its primary wait on as what any owner has written.
    pub(crate) fn lead_no_more(&mut self, shard: u16) {
        let led: Vec<wire::RequestId> = self
            .led(shard)
            .filter_map(|(request, phase)| {
                matches!(phase, Phase::Replicating(_)).then_some(request)
            })
            .collect();
        for request in led {
            if let Some(waiting) = self.waiting.get_mut(request) {
                waiting.answering.counting = Counting::Unled;
            }
        }
    }

    /// Whose acknowledgements count for a call.
    pub(crate) fn counting(&self, request: wire::RequestId) -> Counting {
        self.waiting.get(request).map_or(Counting::All, |waiting| waiting.answering.counting)
    }

    /// The call that waits longest.
    pub(crate) fn oldest(&self) -> Option<wire::RequestId> {
        self.waiting.iter().next().map(|(request, _)| request)
    }

    pub(crate) fn remove(&mut self, request: wire::RequestId) -> Option<Box<Waiting>> {
        let waiting = self.waiting.remove(request)?;
        if let Some(due) = waiting.rest_at() {
            self.rest.remove(due, request);
        }
        self.deadlines.remove(waiting.answering.deadline, request);
        self.bytes -= waiting.size;
        if waiting.is_behind() {
            self.behind.remove(&(waiting.shard, request));
        }
        Some(waiting)
    }
}

impl Node<dyn Store> {
    /// Whether as many calls wait here as may, or as many bytes of them.
    pub(crate) fn is_full(&self) -> bool {
        let (count, bytes) = self.forwards.load();
        let limits = &self.config.coordination;
        self.calls.waiting.len() + count + self.primaries.parked_count() >= limits.calls_max
            || self.calls.bytes + bytes >= limits.call_bytes_max
    }

    /// Takes a client's call.
    pub(crate) fn called(&mut self, now: Instant, client: RequestId, call: Call, out: &mut Outbox) {
        let Some(shard) = self.shard_of_call(&call) else {
            out.replies.push((client, Outcome::Failed(CallError::EmptyKey)));
            return;
        };
        let asked = Asked { client, call, needs: Needs::Nothing, deadline: self.deadline(now) };
        self.dispatch(now, shard, asked, out);
    }

    /// Takes a call for a shard of this node.
    pub(crate) fn called_here(
        &mut self,
        now: Instant,
        shard: u16,
        (Asked { client, call, needs, deadline }, counting): (Asked, Counting),
        out: &mut Outbox,
    ) {
        if self.is_full() {
            out.replies.push((client, Outcome::Failed(CallError::Busy)));
            return;
        }
        let read = self.level_looked_at(now, shard, &call, counting);
        let is_one = |level| matches!(level, Level::One | Level::LocalOne);
        let has_forgotten = needs == Needs::Forgotten;
        let level = if is_one(read) && has_forgotten { Level::Quorum } else { read };
        let awaited = call.operation.on_stream().and_then(|one| one.awaited_clock());
        let until = match needs {
            Needs::Clock(clock) => Some(clock),
            _ => awaited.cloned(),
        };
        let until = until.filter(|clock| !self.replicas[shard].covers(clock));
        let is_sloppy = self.is_cut_off(shard, &call);
        let answering = Answering { client, deadline, is_sloppy, counting };
        if until.is_none() && is_one(level) {
            self.carry_out(now, answering, shard, &call, out);
            self.sample(now, shard, &call, out);
        } else {
            // A command that is carried out whole may look at more than the key it is named by.
            let is_whole = matches!(call.operation, Operation::Whole { .. });
            let scope = self.scope_of(&call, is_whole || has_forgotten || until.is_some());
            let level = self.asked_level(level);
            let requirement = Requirement::new(level, &self.topology.owners(shard));
            let (fallback_nodes, size) = (Vec::new(), call.key.len());
            let phase = Phase::CatchingUp { call, until, scope, round: Box::default() };
            let waiting = Waiting { answering, shard, requirement, phase, fallback_nodes, size };
            self.catch_up(now, Box::new(waiting), out);
        }
    }

    /// How many owners a call looks at before it is carried out here.
    ///
    /// A write that acts on what it sees looks at as many as it writes to: then what was written
    /// at that level is there to be removed, extended or counted, whoever carries the call out.
    ///
    /// A primary has everything that a majority of its datacenter has, so it looks at others only
    /// for levels that go beyond that.
    fn level_looked_at(&self, now: Instant, shard: u16, call: &Call, counting: Counting) -> Level {
        if call.operation.is_blind() {
            return Level::One;
        }
        let level = self.read_level(now, shard, call);
        let is_had = |level| self.is_had_by_primary(shard, level);
        let is_write = call.operation.is_write();
        if counting == Counting::Led && is_had(level) && (!is_write || is_had(call.write)) {
            return Level::One;
        }
        if !call.operation.is_write() || self.is_mutated(Mutation::RemovalLooksHereOnly) {
            return level;
        }
        let owners = self.topology.owners(shard);
        let [read, write] = [level, call.write].map(|level| Requirement::new(level, &owners));
        if read.implies(&write) || self.is_cut_off(shard, call) {
            return level;
        }
        let implies_both = |level: &Level| {
            let both = Requirement::new(*level, &owners);
            both.implies(&read) && both.implies(&write)
        };
        let levels = [call.write, Level::EachQuorum];
        levels.into_iter().find(implies_both).unwrap_or(Level::All)
    }

    /// Fallback nodes let a write go on where too few owners can be asked; what it acts on is then
    /// what a few of them have.
    fn is_cut_off(&self, shard: u16, call: &Call) -> bool {
        if !self.is_sloppy() || !call.operation.is_write() || call.operation.is_blind() {
            return false;
        }
        let looks = Requirement::new(call.write, &self.topology.owners(shard));
        !looks.can_be_met(|node| self.is_reachable(node))
    }

    /// Asks enough other owners for what is missing here.
    fn catch_up(&mut self, now: Instant, mut waiting: Box<Waiting>, out: &mut Outbox) {
        let (shard, requirement) = (waiting.shard, &mut waiting.requirement);
        requirement.answered(self.config.me);
        if !requirement.can_be_met(|node| self.is_reachable(node)) {
            let error = waiting.refusal(|node| self.is_reachable(node));
            out.replies.push((waiting.answering.client, Outcome::Failed(error)));
            return;
        }
        let request = self.new_request();
        if let Phase::CatchingUp { call, scope, round, .. } = &mut waiting.phase {
            **round = self.new_round(now, (shard, *scope), &waiting.requirement);
            round.held = self.held_near(shard, call);
        }
        self.calls.budget.asked();
        self.wait(request, waiting, now, out);
        for owner in self.calls.asked(request) {
            self.ask_for(now, (owner, shard), request, SealedDetail::Hash, out);
        }
    }

    pub(crate) fn wait(
        &mut self,
        request: wire::RequestId,
        waiting: Box<Waiting>,
        now: Instant,
        out: &mut Outbox,
    ) {
        if self.is_ready(&waiting) {
            self.note_level_met(now, waiting.shard, request);
            self.finish(waiting, now, out);
        } else {
            self.calls.insert(request, waiting);
        }
    }

    /// Notes that an owner has done its part of a call.
    pub(crate) fn owner_answered(
        &mut self,
        now: Instant,
        from: NodeId,
        request: wire::RequestId,
        out: &mut Outbox,
    ) {
        let is_mutated = self.is_mutated(Mutation::RepeatedAnswerCounts);
        let Some(waiting) = self.calls.waiting.get_mut(request) else { return };
        if is_mutated {
            waiting.answered_again(from, &self.topology.owners(waiting.shard));
        }
        waiting.answered(from);
        self.finish_if_ready(now, request, out);
    }

    fn finish_if_ready(&mut self, now: Instant, request: wire::RequestId, out: &mut Outbox) {
        if self.calls.waiting.get(request).is_some_and(|waiting| self.is_ready(waiting))
            && let Some(waiting) = self.calls.remove(request)
            && let Some(waiting) = self.ask_exactly(now, waiting, out)
        {
            self.note_level_met(now, waiting.shard, request);
            let steady = self.steady_time(now);
            self.calls.note_slow(&waiting, steady);
            self.finish(waiting, now, out);
        }
    }

    /// Asks those again who held the same as was here, if other versions of the keys are here now.
    /// Returns the call when nobody has to be asked.
    fn ask_exactly(
        &mut self,
        now: Instant,
        mut waiting: Box<Waiting>,
        out: &mut Outbox,
    ) -> Option<Box<Waiting>> {
        let shard = waiting.shard;
        let Phase::CatchingUp { call, scope: Scope::Keys, round, .. } = &mut waiting.phase else {
            return Some(waiting);
        };
        let equal = std::mem::take(&mut round.equal);
        let is_same = equal.is_empty() || round.held == self.held_near(shard, call);
        if is_same || self.is_mutated(Mutation::EqualForEver) {
            return Some(waiting);
        }
        let others = self.topology.other_readers(shard).into_iter();
        let is_left = |node: &NodeId| !waiting.requirement.is_answered_by(*node);
        let rest: Nodes = others.filter(is_left).collect();
        let rest_at = (!rest.is_empty()).then(|| now.plus(self.last_resort_ms()));
        let (asked, asked_at) = (equal.clone(), self.steady_time(now));
        **round = Round { asked, asked_at, rest, rest_at, is_exact: true, ..Round::default() };
        equal.iter().for_each(|node| waiting.requirement.unanswered(*node));
        let request = self.new_request();
        self.calls.insert(request, waiting);
        for owner in equal {
            self.ask_for(now, (owner, shard), request, SealedDetail::Hash, out);
        }
        None
    }

    /// Whether a call can go on: by owners that act by this node's view.
    fn is_ready(&self, waiting: &Waiting) -> bool {
        let replica = self.replicas.get(waiting.shard);
        waiting.is_ready(replica, |node| self.acts_with_me(node))
    }

    /// Whether the answers of a node count: it acts by this node's view, as it said on this link.
    pub(crate) fn acts_with_me(&self, node: NodeId) -> bool {
        let view = Some(self.view_hash());
        node == self.config.me || self.peers.get(&node).is_some_and(|peer| peer.view == view)
    }

    /// Where a write must satisfy its level, in each.
    pub(crate) fn write_sets(&self, shard: u16) -> &[Owners] {
        let sets = self.topology.sets(shard);
        if self.is_mutated(Mutation::LevelInOldOwnersOnly) {
            return sets.get(..1).unwrap_or_default();
        }
        sets
    }

    /// Goes on with the calls whose sessions have seen what has just arrived.
    pub(crate) fn operations_arrived(&mut self, now: Instant, shard: u16, out: &mut Outbox) {
        self.apply_explained(now, shard, out);
        self.note_covered_primary(shard, out);
        let all = (shard, wire::RequestId(0))..=(shard, wire::RequestId(u64::MAX));
        let behind: Vec<wire::RequestId> =
            self.calls.behind.range(all).map(|(_, request)| *request).collect();
        for request in behind {
            self.finish_if_ready(now, request, out);
        }
    }

    fn finish(&mut self, waiting: Box<Waiting>, now: Instant, out: &mut Outbox) {
        match waiting.phase {
            Phase::Replicating(outcome) => {
                let Answering { client, is_sloppy, .. } = waiting.answering;
                out.sloppy.extend(is_sloppy.then_some(client));
                out.replies.push((client, outcome));
            }
            Phase::CatchingUp { call, .. } => {
                self.carry_out(now, waiting.answering, waiting.shard, &call, out);
            }
        }
    }

    /// Fails the calls whose owners did not answer in time.
    pub(crate) fn give_up_late(&mut self, now: Instant, out: &mut Outbox) {
        while let Some((deadline, request)) = self.calls.deadlines.first()
            && deadline <= now
        {
            let late = self.calls.remove(request).expect("its deadline is noted");
            let error = late.refusal(|node| late.requirement.is_answered_by(node));
            let outcome = match late.phase {
                Phase::Replicating(done) if self.is_mutated(Mutation::LateIsDone) => done,
                _ => Outcome::Failed(error),
            };
            out.replies.push((late.answering.client, outcome));
        }
    }
}
