//! The calls that wait for other owners, by request and by deadline.

use std::collections::BTreeSet;

use api::Call;
use causality::{Instant, NodeId};

use super::call::{PendingCall, Phase, ReadPlan, Scope};
use super::latencies::{HedgeBudget, Latencies};
use crate::cluster::levels::{AckPolicy, Nodes};
use crate::context::Context;
use crate::ledger::histogram::Micros;
use crate::requests::{ByRequest, Deadlines};

/// The calls that wait.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    pub(super) waiting: ByRequest<PendingCall>,
    pub(super) deadlines: Deadlines,
    /// The calls that wait for operations which their sessions have seen, by shard.
    pub(super) behind: BTreeSet<(u16, wire::RequestId)>,
    /// When each read is hedged to its reserve owners.
    hedges: Deadlines,
    pub(crate) latencies: Latencies,
    pub(crate) budget: HedgeBudget,
    pub(super) bytes: usize,
}

impl Calls {
    pub(crate) fn next_deadline(&self, cx: &Context) -> Option<Instant> {
        let timeout = self.deadlines.first().map(|(at, _)| cx.due(at));
        timeout.into_iter().chain(self.hedges.first().map(|(at, _)| at)).min()
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// One request of each call. A transaction may have one for each shard.
    pub(crate) fn requests(&self) -> impl Iterator<Item = wire::RequestId> {
        let mut seen = BTreeSet::new();
        let firsts = self.waiting.iter().filter(move |(_, it)| seen.insert(it.reply_to.requester));
        firsts.map(|(request, _)| request)
    }

    /// Returns a call if it is in its read phase.
    pub(crate) fn reading(&self, request: wire::RequestId) -> Option<Reading<'_>> {
        let PendingCall { phase, reply_to, .. } = self.waiting.get(request)?;
        match phase {
            Phase::Reading { call, scope, plan, .. } => {
                let (scope, is_exact) = (*scope, plan.is_exact);
                Some(Reading { call, scope, deadline: reply_to.deadline, is_exact })
            }
            Phase::Replicating(_) => None,
        }
    }

    pub(super) fn insert(&mut self, request: wire::RequestId, waiting: Box<PendingCall>) {
        if waiting.is_behind() {
            self.behind.insert((waiting.shard, request));
        }
        if let Some(due) = waiting.hedge_at() {
            self.hedges.insert(due, request);
        }
        self.deadlines.insert(waiting.reply_to.deadline, request);
        self.bytes += waiting.size;
        self.waiting.insert(request, waiting);
    }

    /// All pending calls, oldest first.
    pub(super) fn all(&self) -> Vec<wire::RequestId> {
        self.waiting.iter().map(|(request, _)| request).collect()
    }

    /// The pending calls of a shard that this node runs as its primary.
    pub(crate) fn led(&self, shard: u16) -> impl Iterator<Item = (wire::RequestId, &Phase)> {
        let waiting = self.waiting.iter();
        let led = waiting.filter(move |(_, waiting)| {
            waiting.reply_to.ack_policy == AckPolicy::WithPrimary
                && waiting.shards().any(|own| own == shard)
        });
        led.map(|(request, waiting)| (request, &waiting.phase))
    }

    /// The shards with pending calls that this node runs as primary.
    pub(crate) fn led_shards(&self) -> impl Iterator<Item = u16> {
        let led = self
            .waiting
            .iter()
            .filter(|(_, waiting)| waiting.reply_to.ack_policy == AckPolicy::WithPrimary);
        led.flat_map(|(_, waiting)| waiting.shards())
    }

    /// The oldest pending call.
    pub(crate) fn oldest(&self) -> Option<wire::RequestId> {
        self.waiting.iter().next().map(|(request, _)| request)
    }

    pub(crate) fn remove(&mut self, request: wire::RequestId) -> Option<Box<PendingCall>> {
        let waiting = self.waiting.remove(request)?;
        if let Some(due) = waiting.hedge_at() {
            self.hedges.remove(due, request);
        }
        self.deadlines.remove(waiting.reply_to.deadline, request);
        self.bytes -= waiting.size;
        assert!(self.waiting.len() > 0 || self.bytes == 0, "a waiting call keeps its size");
        if waiting.is_behind() {
            self.behind.remove(&(waiting.shard, request));
        }
        Some(waiting)
    }

    /// The call with the earliest hedge deadline.
    pub(crate) fn next_hedge(&self) -> Option<(Instant, wire::RequestId)> {
        self.hedges.first()
    }

    fn plan(&mut self, request: wire::RequestId) -> Option<&mut ReadPlan> {
        match &mut self.waiting.get_mut(request)?.phase {
            Phase::Reading { plan, .. } => Some(plan),
            Phase::Replicating(_) => None,
        }
    }

    /// Returns the owners that a call has not asked yet, and marks them as asked.
    pub(crate) fn take_reserve(&mut self, request: wire::RequestId) -> Option<(u16, Nodes)> {
        let plan = self.plan(request)?;
        let (reserve, due) = (std::mem::take(&mut plan.reserve), plan.hedge_at.take());
        plan.asked.extend(reserve.iter().copied());
        due.inspect(|due| self.hedges.remove(*due, request));
        Some((self.waiting.get(request)?.shard, reserve))
    }

    /// Postpones a hedge; false if it was postponed before.
    pub(crate) fn postpone_hedge(
        &mut self,
        request: wire::RequestId,
        due: Instant,
        wait_ms: u64,
    ) -> bool {
        let Some(plan) = self.plan(request) else { return false };
        if std::mem::replace(&mut plan.is_postponed, true) {
            return false;
        }
        let later = due.plus(wait_ms);
        plan.hedge_at = Some(later);
        self.hedges.remove(due, request);
        self.hedges.insert(later, request);
        true
    }

    /// The reads that have asked an owner and are still due to be hedged.
    pub(crate) fn asking(&self, owner: NodeId) -> Vec<wire::RequestId> {
        let has_asked = |waiting: &PendingCall| match &waiting.phase {
            Phase::Reading { plan, .. } => plan.asked.contains(&owner),
            Phase::Replicating(_) => false,
        };
        let requests = self.hedges.iter().map(|(_, request)| request);
        requests.filter(|request| self.waiting.get(*request).is_some_and(has_asked)).collect()
    }

    /// Notes an owner's empty response. It may only mean equal versions of the keys: the owner may
    /// have superseded other versions that arrive here later.
    pub(crate) fn note_equal(&mut self, from: NodeId, request: wire::RequestId) {
        if let Some(plan) = self.plan(request).filter(|plan| !plan.is_exact) {
            plan.equal.push(from);
        }
    }

    /// The owners that a call has asked.
    pub(super) fn asked(&mut self, request: wire::RequestId) -> Nodes {
        self.plan(request).map(|plan| plan.asked.clone()).unwrap_or_default()
    }

    /// Notes how fast an owner has answered a call.
    pub(crate) fn note_latency(&mut self, from: NodeId, request: wire::RequestId, now: Micros) {
        let Some(plan) = self.plan(request) else { return };
        let (asked_at, is_first) = (plan.asked_at, plan.first().contains(&from));
        if is_first {
            self.latencies.answered(from, asked_at, now);
        }
    }

    /// Records a latency sample for the first-asked owners that have not answered: a lower bound.
    pub(super) fn note_slow(&mut self, waiting: &PendingCall, now: Micros) {
        let Phase::Reading { plan, .. } = &waiting.phase else { return };
        let is_slow = |node: &&NodeId| !waiting.requirement.is_answered_by(**node);
        for node in plan.first().iter().filter(is_slow) {
            self.latencies.answered(*node, plan.asked_at, now);
        }
    }
}

/// A call in its read phase.
pub(crate) struct Reading<'a> {
    pub(crate) call: &'a Call,
    pub(crate) scope: Scope,
    pub(crate) deadline: Instant,
    /// Whether it wants every missing operation on its keys, even if the versions are equal.
    pub(crate) is_exact: bool,
}
