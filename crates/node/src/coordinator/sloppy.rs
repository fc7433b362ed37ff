//! Calls that run on a fallback replica, because no owner of their shard can be reached.

use api::{Call, CallError, Level, Operation, SessionId};
use causality::NodeId;
use smallvec::SmallVec;

use super::finishing::Ran;
use super::{Coordinator, role_without_primary};
use crate::calls::admission::{Target, admit};
use crate::calls::call::{IncomingCall, Needs, PendingCall, Phase};
use crate::calls::fallback_nodes::fallback_nodes_with_me;
use crate::cluster::homes::Place;
use crate::cluster::incarnations::advance_incarnation;
use crate::cluster::levels::Requirement;
use crate::context::Context;
use crate::event::ReplyTo;
use crate::execute::execute;
use crate::execute::outcomes::{Executed, replica_error};
use crate::fallbacks::{OpRef, ReplicaKind};
use crate::homes::{may_run_here, routing_error};

impl Coordinator {
    /// Runs a call on a fallback replica, if its level or the quorum mode allows that.
    pub(super) fn run_on_fallback(&mut self, cx: &mut Context, incoming: &IncomingCall) {
        let IncomingCall { requester, shard, ref call, .. } = *incoming;
        if self.is_full(cx) {
            self.fail(requester, CallError::Busy);
            return;
        }
        if cx.has_unfinished_writes() {
            return self.fail(requester, CallError::Busy);
        }
        if !may_run_here(cx, call) || matches!(cx.place_of(call), Place::Agreed(..)) {
            return self.fail(requester, routing_error(cx, shard, call));
        }
        // A blind write is accepted: it becomes a sibling of what its session has seen.
        if depends_on_data(&call.operation) && !fallback_has(cx, shard, &incoming.needs) {
            self.fail(requester, CallError::SessionAhead);
            return;
        }
        let (deadline, run_as) = (incoming.deadline, role_without_primary(cx, call));
        let reply_to = ReplyTo { requester, deadline, is_sloppy: true, run_as };
        let at = (shard, ReplicaKind::Fallback);
        let executed = match open_fallback(cx, shard, call) {
            Ok(()) if matches!(call.operation, Operation::Atomic { .. }) => {
                return self.begin_transaction(cx, reply_to, at, (call, reply_to.requester));
            }
            admitted => admitted.and_then(|()| execute(cx, &self.primaries, at, call)),
        };
        let (outcome, ops) = match executed {
            Ok(executed) => executed,
            Err(error) => return self.fail(requester, error),
        };
        self.saw_fallback(cx, call.session, shard);
        if !ops.is_empty() {
            self.sessions.wrote(call.session, shard);
        }
        self.finish(cx, reply_to, Ran::on(shard, ReplicaKind::Fallback, call.write, ops), outcome);
    }

    /// Notes that a session has seen a fallback replica.
    pub(super) fn saw_fallback(&mut self, cx: &Context, session: Option<SessionId>, shard: u16) {
        if let Some((session, fallback)) = session.zip(cx.fallbacks.replica(shard)) {
            self.sessions.saw(session, shard, &fallback.whole_clock());
        }
    }

    pub(super) fn replicate_from_fallback(
        &mut self,
        cx: &mut Context,
        reply_to: ReplyTo,
        shard: u16,
        level: Level,
        (outcome, ops): Executed,
    ) {
        let owners = cx.topology.owners(shard);
        let nodes: Vec<NodeId> = owners.iter().map(|owner| owner.node).collect();
        for op in &ops {
            let op_ref = OpRef::of(&op, shard);
            cx.fallbacks.owe(op_ref, nodes.clone(), None);
        }
        let mut requirement = Requirement::new(level, &owners);
        let mut fallback_nodes = Vec::new();
        if level == Level::Any {
            nodes.first().into_iter().for_each(|owner| requirement.answered(*owner));
        } else {
            fallback_nodes = fallback_nodes_with_me(cx, shard);
            let mine =
                fallback_nodes.iter().filter(|fallback_node| fallback_node.node == cx.config.me);
            mine.for_each(|fallback_node| requirement.answered(fallback_node.owner));
        }
        let mut waiting =
            PendingCall::new(reply_to, shard, requirement, Phase::Replicating(outcome));
        waiting.fallback_nodes = fallback_nodes;
        self.send_and_wait(cx, ReplicaKind::Fallback, SmallVec::inline([(shard, ops)]), waiting);
    }
}

/// Whether the reply or the effect of an operation depends on what it finds: a read, a pop, a
/// removal, a condition, a script.
fn depends_on_data(operation: &Operation) -> bool {
    !operation.is_write() || !operation.is_blind()
}

/// Returns whether a shard's fallback replica has all that a session has seen of it.
fn fallback_has(cx: &Context, shard: u16, needs: &Needs) -> bool {
    let covers = |clock| cx.fallbacks.replica(shard).is_some_and(|replica| replica.covers(clock));
    match needs {
        Needs::Nothing => true,
        Needs::Clock(clock) => covers(clock),
        Needs::Forgotten => false,
        // A transaction on a fallback replica can use no other shard.
        Needs::Shards(shards) => {
            shards.iter().all(|(of, clock)| *of != shard || clock.as_ref().is_some_and(covers))
        }
    }
}

/// Admits a call to a fallback replica, which is opened for a write.
fn open_fallback(cx: &mut Context, shard: u16, call: &Call) -> Result<(), CallError> {
    admit(cx, call, Target::Fallback(shard))?;
    if call.operation.is_write() {
        if cx.fallbacks.is_actor_spent(shard) {
            marks::hit!(fallback_actor_spent);
            advance_incarnation(cx);
            cx.fallbacks.delay_sealing(cx.now);
        }
        cx.fallbacks.fallback(&mut cx.store, shard).map_err(|error| replica_error(&error))?;
    }
    Ok(())
}
