//! Carrying calls out on a replica here, and sending what a write minted to whom it concerns.
//!
//! Invariants: a write whose level cannot be met by those who can be reached is refused before
//! anything is minted; an operation that was minted is on its way to every owner, or hinted for it.

use api::{Call, CallError, Level, Operation, Outcome};
use causality::{Instant, NodeId};
use cells::OwnedOp;
use smallvec::SmallVec;
use storage::{Store, StoreError};
use wire::{Message, Ops, ShardId};

use crate::calls::{Answering, Asked, Phase, Waiting};
use crate::event::Outbox;
use crate::execute::{Executed, replica_error};
use crate::fallback_nodes::FallbackNode;
use crate::hints::{Named, Names, Place};
use crate::levels::{Owner, Requirement};
use crate::mutation::Mutation;
use crate::node::Node;
use crate::sessions::{Needs, Touch};
use crate::whole_commands::WholeCommand;

impl Node<dyn Store> {
    /// Carries a call out on the replica of an owner.
    pub(crate) fn carry_out(
        &mut self,
        now: Instant,
        answering: Answering,
        shard: u16,
        call: &Call,
        out: &mut Outbox,
    ) {
        if let Operation::Whole { command, is_write, spans_all } = &call.operation {
            // Which shards it needs is not known before, and half of it could not be taken back.
            let mut shards = 0..self.topology.shard_count();
            if *is_write && *spans_all && !shards.all(|shard| self.serves(shard)) {
                return out.replies.push((answering.client, Outcome::Failed(CallError::NoOwner)));
            }
            return out.commands.push(WholeCommand::new(command.clone(), call.session, answering));
        }
        let fallback_nodes =
            if call.operation.is_write() { self.fallback_nodes(shard) } else { Vec::new() };
        let refusal =
            self.refusal(shard, call, &fallback_nodes).or_else(|| self.lack_of_room(call));
        if let Some(error) = refusal {
            self.sessions.touch(call.session, shard, Touch::Read);
            out.replies.push((answering.client, Outcome::Failed(error)));
            return;
        }
        // A node that is alone has tried this before the command became a call.
        let is_shared = !self.topology.others(shard).is_empty();
        let plainly = is_shared.then(|| self.carry_out_point_operation(now, shard, call)).flatten();
        let done = plainly.unwrap_or_else(|| {
            let done = self.execute(now, (shard, Place::Owned), call);
            done.unwrap_or_else(|error| (Outcome::Failed(error), Vec::new()))
        });
        let is_changed = !done.1.is_empty();
        let touch = if is_changed { Touch::Written } else { Touch::Read };
        self.sessions.touch(call.session, shard, touch);
        self.replicate(now, answering, (shard, call.write), done, out);
    }

    /// Sends what a call has written to the other owners. It is answered when enough of them have
    /// that.
    pub(crate) fn replicate(
        &mut self,
        now: Instant,
        answering: Answering,
        (shard, level): (u16, Level),
        (outcome, ops): Executed,
        out: &mut Outbox,
    ) {
        let Answering { client, is_sloppy, .. } = answering;
        let is_changed = !ops.is_empty();
        let fallback_nodes = if is_changed { self.fallback_nodes(shard) } else { Vec::new() };
        let is_alone = self.topology.others(shard).is_empty() && fallback_nodes.is_empty();
        if is_changed {
            self.unstable.insert(shard);
        }
        if is_changed && is_alone {
            let request = self.new_request();
            self.watch(now, shard, request, &ops);
        }
        if !is_changed || is_alone {
            // Nobody else has to have it. That the level can be met by one was asked before.
            out.sloppy.extend(is_sloppy.then_some(client));
            out.replies.push((client, outcome));
            return;
        }
        let level = self.promised_level(level);
        let mut requirement = Requirement::across(level, self.write_sets(shard));
        requirement.answered(self.config.me);
        let (phase, size) = (Phase::Replicating(outcome), 0);
        let waiting = Waiting { answering, shard, requirement, phase, fallback_nodes, size };
        self.spread(now, Place::Owned, &ops.into(), Box::new(waiting), out);
    }

    /// Carries a call out for owners of whom none can be reached, if the call allows that.
    pub(crate) fn visit_for(&mut self, now: Instant, shard: u16, asked: &Asked, out: &mut Outbox) {
        let (client, call) = (asked.client, &asked.call);
        if self.is_full() {
            out.replies.push((client, Outcome::Failed(CallError::Busy)));
            return;
        }
        // A write is taken all the same: it is kept beside what its session has seen.
        if !call.operation.is_write() && !self.visit_has(shard, &asked.needs) {
            out.replies.push((client, Outcome::Failed(CallError::SessionAhead)));
            return;
        }
        let fallback = self.fallback(now, shard, call);
        if let (Ok(_), Some(session), Some(fallback)) =
            (&fallback, call.session, self.fallbacks.replica(shard))
        {
            self.sessions.saw(session, shard, &fallback.whole_clock());
        }
        match fallback {
            Err(error) => out.replies.push((client, Outcome::Failed(error))),
            Ok((outcome, ops)) if ops.is_empty() => {
                out.sloppy.push(client);
                out.replies.push((client, outcome));
            }
            Ok((outcome, ops)) => {
                self.sessions.wrote(call.session, shard);
                self.spread_fallback(now, shard, asked, (outcome, &ops.into()), out);
            }
        }
    }

    /// Says whether what is kept here of a shard has all that a session has seen of it.
    fn visit_has(&self, shard: u16, needs: &Needs) -> bool {
        match needs {
            Needs::Nothing => true,
            Needs::Clock(clock) => {
                self.fallbacks.replica(shard).is_some_and(|replica| replica.covers(clock))
            }
            Needs::Forgotten => false,
        }
    }

    fn fallback(
        &mut self,
        now: Instant,
        shard: u16,
        call: &Call,
    ) -> Result<(Outcome, Vec<OwnedOp>), CallError> {
        let is_write = call.operation.is_write();
        let is_of_shard = matches!(call.operation, Operation::OnShard { .. });
        let is_allowed = self.is_sloppy() || (is_write && call.write == Level::Any);
        let is_allowed = is_allowed && !is_of_shard;
        if !is_allowed || (!is_write && self.fallbacks.replica(shard).is_none()) {
            return Err(CallError::NoOwner);
        }
        if let Some(error) = self.lack_of_room(call) {
            return Err(error);
        }
        if is_write {
            if self.fallbacks.bytes() > self.config.coordination.hint_bytes_max {
                return Err(CallError::Busy);
            }
            if call.write != Level::Any {
                let fallback_nodes = self.fallback_nodes_with_me(shard);
                if let Some(error) = self.refusal(shard, call, &fallback_nodes) {
                    return Err(error);
                }
            }
            let (time, is_new) = (self.time(now), self.fallbacks.replica(shard).is_none());
            if is_new && self.is_mutated(Mutation::FallbackNameReused) {
                self.fallbacks.repeat_names();
            }
            let fallback = self.fallbacks.fallback(&mut self.store, shard, time);
            fallback.map_err(|error| replica_error(&error))?;
        }
        self.execute(now, (shard, Place::Fallback), call)
    }

    fn spread_fallback(
        &mut self,
        now: Instant,
        shard: u16,
        Asked { client, call, deadline, .. }: &Asked,
        (outcome, ops): (Outcome, &Ops),
        out: &mut Outbox,
    ) {
        let owners = self.topology.owners(shard);
        let nodes: Vec<NodeId> = owners.iter().map(|owner| owner.node).collect();
        for op in ops.iter() {
            let named = Named::of(op, shard, Place::Fallback);
            self.fallbacks.owe(named, nodes.clone(), None);
        }
        let mut requirement = Requirement::new(call.write, &owners);
        let mut fallback_nodes = Vec::new();
        if call.write == Level::Any {
            nodes.first().into_iter().for_each(|owner| requirement.answered(*owner));
        } else {
            fallback_nodes = self.fallback_nodes_with_me(shard);
            let mine =
                fallback_nodes.iter().filter(|fallback_node| fallback_node.node == self.config.me);
            mine.for_each(|fallback_node| requirement.answered(fallback_node.owner));
        }
        let (client, deadline, counting) = (*client, *deadline, self.counting_near(call));
        let answering = Answering { client, deadline, is_sloppy: true, counting };
        let (phase, size) = (Phase::Replicating(outcome), 0);
        let waiting = Waiting { answering, shard, requirement, phase, fallback_nodes, size };
        self.spread(now, Place::Fallback, ops, Box::new(waiting), out);
    }

    /// The fallback nodes when this node, which owns nothing of the shard, is one of them.
    fn fallback_nodes_with_me(&self, shard: u16) -> Vec<FallbackNode> {
        let mut fallback_nodes = self.fallback_nodes(shard);
        let is_in = fallback_nodes.iter().any(|fallback_node| fallback_node.node == self.config.me);
        if let (false, Some(last)) = (is_in, fallback_nodes.last_mut()) {
            last.node = self.config.me;
        }
        fallback_nodes
    }

    /// Why the store takes no call like this now. Repair and removals have a reserve.
    pub(crate) fn lack_of_room(&mut self, call: &Call) -> Option<CallError> {
        if !call.operation.needs_room() {
            return None;
        }
        match self.store.admit() {
            Ok(()) => None,
            Err(StoreError::Full { what }) => Some(CallError::Full { what: what.into() }),
            Err(error) => Some(CallError::Storage(error.to_string())),
        }
    }

    /// Says why a write cannot be carried out: too few can be reached.
    pub(crate) fn refusal(
        &self,
        shard: u16,
        call: &Call,
        fallback_nodes: &[FallbackNode],
    ) -> Option<CallError> {
        if !call.operation.is_write() {
            return None;
        }
        let requirement = Requirement::across(call.write, self.write_sets(shard));
        let has_part = |node| {
            self.is_reachable(node)
                || self.is_mutated(Mutation::HintCountsAsOwner)
                || fallback_nodes.iter().any(|fallback_node| fallback_node.owner == node)
        };
        (!requirement.can_be_met(has_part)).then(|| requirement.missed(has_part))
    }

    /// Sends operations to every owner that can be reached and to the fallback nodes, and notes
    /// hints for the others; then the call waits until enough have applied them.
    fn spread(
        &mut self,
        now: Instant,
        place: Place,
        ops: &Ops,
        mut waiting: Box<Waiting>,
        out: &mut Outbox,
    ) {
        let (shard, request) = (waiting.shard, self.new_request());
        if place == Place::Owned {
            self.watch(now, shard, request, ops);
        }
        let others = self.topology.others(shard);
        let named: Names = ops.iter().map(|op| Named::of(op, shard, place)).collect();
        let mut sent: SmallVec<[Owner; 6]> = SmallVec::new();
        for owner in others.iter() {
            if self.is_reachable(owner.node) {
                sent.push(*owner);
                continue;
            }
            if self.is_mutated(Mutation::HintCountsAsOwner) {
                waiting.requirement.answered(owner.node);
            }
            named.iter().for_each(|named| self.hint(now, owner.node, *named));
        }
        self.send_to_owners(now, (ShardId(shard), request), &sent, ops, out);
        for FallbackNode { node, owner } in &waiting.fallback_nodes {
            let (shard, target, ops) = (ShardId(shard), *owner, ops.clone());
            if *node != self.config.me {
                self.send(*node, Message::Keep { shard, request, target, ops }, out);
            }
        }
        waiting.size = named.iter().map(|named| named.size as usize).sum();
        let sent = sent.into_iter().map(|owner| owner.node).collect();
        self.hints.sent(request, named, sent, waiting.answering.deadline);
        self.wait(request, waiting, now, out);
    }

    /// Says whether a message holds only what this node has written as primary. It need not wait
    /// for the disk: no later process uses these names, and no reply leaves before the flush.
    #[must_use]
    pub fn is_written_as_primary(&self, now: Instant, message: &Message) -> bool {
        let is_own = |ShardId(shard), ops: &Ops| {
            let actor = self.replicas.get(shard).map(replica::Replica::actor);
            self.primaries.leads(now, shard) && ops.iter().all(|op| Some(op.dot.actor) == actor)
        };
        match message {
            Message::Replicate { shard, ops, .. } => is_own(*shard, ops),
            Message::Transaction { parts } => parts.iter().all(|one| is_own(one.shard, &one.ops)),
            _ => false,
        }
    }

    pub(crate) fn deadline(&self, now: Instant) -> Instant {
        now.plus(self.config.request_timeout_ms)
    }
}
