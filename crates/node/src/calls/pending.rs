//! The calls that wait for other owners: whom a read has asked, and when it asks further ones.

use std::collections::BTreeSet;

use api::Call;
use causality::{Instant, NodeId};

use super::Calls;
use super::call::{PendingCall, Phase, ReadPlan, Scope};
use crate::cluster::levels::{Nodes, RunAs};
use crate::ledger::histogram::Micros;

impl Calls {
    /// How many calls wait for other owners.
    pub(crate) fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// One request of each call. A transaction may have one for each shard.
    pub(crate) fn requests(&self) -> impl Iterator<Item = wire::RequestId> {
        let mut seen = BTreeSet::new();
        let firsts = self.pending.iter().filter(move |(_, it)| seen.insert(it.reply_to.requester));
        firsts.map(|(request, _)| request)
    }

    /// Returns a call if it is in its read phase.
    pub(crate) fn reading(&self, request: wire::RequestId) -> Option<Reading<'_>> {
        let PendingCall { phase, reply_to, .. } = self.pending.get(request)?;
        match phase {
            Phase::Reading { call, scope, plan, .. } => {
                let (scope, is_exact) = (*scope, plan.is_exact);
                Some(Reading { call, scope, deadline: reply_to.deadline, is_exact })
            }
            Phase::Replicating(_) => None,
        }
    }

    /// All pending calls, oldest first.
    pub(crate) fn all(&self) -> Vec<wire::RequestId> {
        self.pending.iter().map(|(request, _)| request).collect()
    }

    /// The pending calls of a shard that this node runs as its primary.
    pub(crate) fn led(&self, shard: u16) -> impl Iterator<Item = (wire::RequestId, &Phase)> {
        let waiting = self.pending.iter();
        let led = waiting.filter(move |(_, waiting)| {
            waiting.reply_to.run_as == RunAs::Primary && waiting.shards().any(|own| own == shard)
        });
        led.map(|(request, waiting)| (request, &waiting.phase))
    }

    /// The shards with pending calls that this node runs as primary.
    pub(crate) fn led_shards(&self) -> impl Iterator<Item = u16> {
        let led =
            self.pending.iter().filter(|(_, waiting)| waiting.reply_to.run_as == RunAs::Primary);
        led.flat_map(|(_, waiting)| waiting.shards())
    }

    /// The oldest pending call.
    pub(crate) fn oldest(&self) -> Option<wire::RequestId> {
        self.pending.iter().next().map(|(request, _)| request)
    }

    /// The call with the earliest hedge deadline.
    pub(crate) fn next_hedge(&self) -> Option<(Instant, wire::RequestId)> {
        self.hedges.first()
    }

    fn plan(&mut self, request: wire::RequestId) -> Option<&mut ReadPlan> {
        match &mut self.pending.get_mut(request)?.phase {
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
        Some((self.pending.get(request)?.shard, reserve))
    }

    /// Postpones a hedge; false if it was postponed before, and an owner has been silent since.
    pub(crate) fn postpone_hedge(
        &mut self,
        request: wire::RequestId,
        due: Instant,
        now: Micros,
        wait_ms: u64,
    ) -> bool {
        let Some(PendingCall { phase: Phase::Reading { plan, .. }, requirement, .. }) =
            self.pending.get_mut(request)
        else {
            return false;
        };
        let mut awaited =
            plan.asked.iter().filter(|it| !requirement.is_answered_by(**it)).peekable();
        let is_queued = awaited.peek().is_some()
            && awaited.all(|it| self.latencies.is_queued(*it, plan.asked_at, now, wait_ms));
        if std::mem::replace(&mut plan.is_postponed, true) && !is_queued {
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
        requests.filter(|request| self.pending.get(*request).is_some_and(has_asked)).collect()
    }

    /// Notes an owner's empty response. It may only mean equal versions of the keys: the owner may
    /// have superseded other versions that arrive here later.
    pub(crate) fn note_equal(&mut self, from: NodeId, request: wire::RequestId) {
        if let Some(plan) = self.plan(request).filter(|plan| !plan.is_exact) {
            plan.equal.push(from);
        }
    }

    /// The owners that a call has asked.
    pub(crate) fn asked(&mut self, request: wire::RequestId) -> Nodes {
        self.plan(request).map(|plan| plan.asked.clone()).unwrap_or_default()
    }

    /// Notes how fast an owner has answered a call.
    pub(crate) fn note_latency(&mut self, from: NodeId, request: wire::RequestId, now: Micros) {
        let Some(plan) = self.plan(request) else { return };
        let (asked_at, is_first) = (plan.asked_at, plan.first().contains(&from));
        if is_first {
            self.latencies.answered(from, asked_at, now);
            self.latencies.note_progress(from, asked_at, now);
        }
    }

    /// Records a latency sample for the first-asked owners that have not answered: a lower bound.
    pub(crate) fn note_slow(&mut self, waiting: &PendingCall, now: Micros) {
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
