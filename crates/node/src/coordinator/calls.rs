//! The calls that wait for other owners, by request and by deadline.

use std::collections::BTreeSet;

use api::Call;
use causality::{Instant, NodeId};

use super::call::{Phase, Round, Scope, Waiting};
use super::latencies::{HedgeBudget, Latencies};
use crate::cluster::levels::{Counting, Nodes};
use crate::ledger::histogram::Micros;
use crate::requests::{ByRequest, Deadlines};

/// The calls that wait.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    pub(super) waiting: ByRequest<Waiting>,
    pub(super) deadlines: Deadlines,
    /// Those that wait for operations which their sessions have seen, by shard.
    pub(super) behind: BTreeSet<(u16, wire::RequestId)>,
    /// When further owners are asked.
    rest: Deadlines,
    pub(crate) latencies: Latencies,
    pub(crate) budget: HedgeBudget,
    pub(super) bytes: usize,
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

    pub(super) fn insert(&mut self, request: wire::RequestId, waiting: Box<Waiting>) {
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
    pub(super) fn all(&self) -> Vec<wire::RequestId> {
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

    /// The shards in which calls wait that this node carries out as primary.
    pub(crate) fn led_shards(&self) -> impl Iterator<Item = u16> {
        let led = self.waiting.iter().filter(|(_, held)| held.answering.counting == Counting::Led);
        led.map(|(_, held)| held.shard)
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

impl Calls {
    /// The call that asks further owners next.
    pub(crate) fn next_rest(&self) -> Option<(Instant, wire::RequestId)> {
        self.rest.first()
    }

    fn round(&mut self, request: wire::RequestId) -> Option<&mut Round> {
        match &mut self.waiting.get_mut(request)?.phase {
            Phase::CatchingUp { round, .. } => Some(round),
            Phase::Replicating(_) => None,
        }
    }

    /// Hands out the owners that a call has not asked; from now on it has.
    pub(crate) fn take_rest(&mut self, request: wire::RequestId) -> Option<(u16, Nodes)> {
        let round = self.round(request)?;
        let (rest, due) = (std::mem::take(&mut round.rest), round.rest_at.take());
        round.asked.extend(rest.iter().copied());
        due.inspect(|due| self.rest.remove(*due, request));
        Some((self.waiting.get(request)?.shard, rest))
    }

    /// Puts off asking further owners; false when that was done before.
    pub(crate) fn postpone_rest(
        &mut self,
        request: wire::RequestId,
        due: Instant,
        wait_ms: u64,
    ) -> bool {
        let Some(round) = self.round(request) else { return false };
        if std::mem::replace(&mut round.is_postponed, true) {
            return false;
        }
        let later = due.plus(wait_ms);
        round.rest_at = Some(later);
        self.rest.remove(due, request);
        self.rest.insert(later, request);
        true
    }

    /// The calls that have asked an owner and not all others.
    pub(crate) fn asking(&self, owner: NodeId) -> Vec<wire::RequestId> {
        let has_asked = |waiting: &Waiting| match &waiting.phase {
            Phase::CatchingUp { round, .. } => round.asked.contains(&owner),
            Phase::Replicating(_) => false,
        };
        let requests = self.rest.iter().map(|(_, request)| request);
        requests.filter(|request| self.waiting.get(*request).is_some_and(has_asked)).collect()
    }

    /// An owner has nothing to give to a call: it may hold the same versions of its keys, and have
    /// superseded others that come here later.
    pub(crate) fn note_equal(&mut self, from: NodeId, request: wire::RequestId) {
        if let Some(round) = self.round(request).filter(|round| !round.is_exact) {
            round.equal.push(from);
        }
    }

    /// Whom a call has asked.
    pub(super) fn asked(&mut self, request: wire::RequestId) -> Nodes {
        self.round(request).map(|round| round.asked.clone()).unwrap_or_default()
    }

    /// Notes how fast an owner has answered a call.
    pub(crate) fn note_latency(&mut self, from: NodeId, request: wire::RequestId, now: Micros) {
        let Some(round) = self.round(request) else { return };
        let (asked_at, is_first) = (round.asked_at, round.first().contains(&from));
        if is_first {
            self.latencies.answered(from, asked_at, now);
        }
    }

    /// Notes the owners that a call asked first and did not have to wait for: they take longer.
    pub(super) fn note_slow(&mut self, waiting: &Waiting, now: Micros) {
        let Phase::CatchingUp { round, .. } = &waiting.phase else { return };
        let is_slow = |node: &&NodeId| !waiting.requirement.is_answered_by(**node);
        for node in round.first().iter().filter(is_slow) {
            self.latencies.answered(*node, round.asked_at, now);
        }
    }
}

/// A call that waits for what other owners have.
pub(crate) struct CatchingUp<'a> {
    pub(crate) call: &'a Call,
    pub(crate) scope: Scope,
    pub(crate) deadline: Instant,
    /// It wants what is missing of its keys, whatever is held of them.
    pub(crate) is_exact: bool,
}
