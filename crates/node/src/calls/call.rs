//! A call and what it waits for.

use api::{Call, CallError, Level, Outcome, Staleness};
use causality::{Clock, Incarnation, Instant, NodeId};
use placement::ViewHash;
use replica::Replica;
use storage::ReadId;

use super::envelope::Role;
use crate::cluster::levels::{FallbackNode, Nodes, Owner, Requirement};
use crate::event::{ReplyTo, Requester};
use crate::ledger::histogram::Micros;

/// How much longer than its own timeout an owner may take to answer.
const GRACE_MS: u64 = 500;

/// What an owner must hold before it runs a call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Needs {
    /// Nothing: no session, or it has seen nothing of the shard.
    #[default]
    Nothing,
    /// Everything in this clock.
    Clock(Clock),
    /// The session's clock was evicted: everything that a quorum holds.
    Forgotten,
    /// For a transaction: a clock for each of several shards, or `None` where it was evicted.
    Shards(Vec<(u16, Option<Clock>)>),
}
codec::coded_enum!(Needs { 0 => Nothing, 1 => Clock(clock), 2 => Forgotten, 3 => Shards(shards) });

impl Needs {
    /// The shards of a transaction's needs.
    pub(crate) fn shards(&self) -> &[(u16, Option<Clock>)] {
        if let Self::Shards(shards) = self { shards } else { &[] }
    }
}

/// What a session did with a shard of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Touch {
    Read,
    Written,
}

/// How often a call has waited for the disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskWaits {
    pub(crate) count: u8,
    /// How many of these waits followed an attempt.
    pub(crate) attempts_count: u8,
    pub(crate) newest: Option<ReadId>,
}

/// A call that has arrived and has not run yet.
#[derive(Clone, Debug)]
pub(crate) struct IncomingCall {
    pub(crate) requester: Requester,
    pub(crate) shard: u16,
    pub(crate) call: Call,
    /// What its session has seen of the shard.
    pub(crate) needs: Needs,
    /// When the caller stops waiting.
    pub(crate) deadline: Instant,
    /// Its last attempt was refused, because the owner lacked what its session has seen.
    pub(crate) is_ahead: bool,
    /// The level at which its keys have been fetched into this replica since it arrived.
    pub(crate) read_at: Option<Level>,
    pub(crate) disk_waits: DiskWaits,
    /// Its encoded size, once it has had to wait.
    pub(crate) size: Option<usize>,
}

impl IncomingCall {
    pub(crate) fn new(
        requester: Requester,
        shard: u16,
        call: Call,
        needs: Needs,
        deadline: Instant,
    ) -> Self {
        let (read_at, disk_waits) = (None, DiskWaits::default());
        Self {
            requester,
            shard,
            call,
            needs,
            deadline,
            is_ahead: false,
            read_at,
            disk_waits,
            size: None,
        }
    }

    /// The error for a call that waits to be retried at its deadline.
    pub(crate) fn timeout_error(&self, otherwise: CallError) -> CallError {
        if self.is_ahead { CallError::SessionAhead } else { otherwise }
    }
}

/// A call that another node runs.
#[derive(Debug)]
pub(crate) struct Forwarded {
    pub(crate) incoming: IncomingCall,
    pub(crate) role: Role,
    pub(crate) fence: Option<Fence>,
    /// The nodes that it was sent to, and when.
    pub(crate) attempts: Vec<(NodeId, Micros)>,
    pub(crate) hedge_at: Option<Instant>,
    pub(crate) tried: Vec<NodeId>,
    pub(crate) size: usize,
}

/// Confines a forwarded write to the proposals of one term, so that the next primary can prove that
/// it never takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fence {
    pub(crate) term: u64,
    /// The sender's, when it sent the write. After a forced removal, a majority of the next view
    /// may have missed what was committed.
    pub(crate) view: ViewHash,
    pub(crate) incarnation: Incarnation,
}
codec::coded_struct!(Fence { term, view, incarnation });

impl Forwarded {
    pub(crate) fn timeout_at(&self) -> Instant {
        self.incoming.deadline.plus(GRACE_MS)
    }
}

/// A call that waits for other owners.
#[derive(Debug)]
pub(crate) struct PendingCall {
    pub(crate) reply_to: ReplyTo,
    /// Of a write to several shards, the last: its acknowledgements name that.
    pub(crate) shard: u16,
    pub(crate) other_shards: Vec<u16>,
    pub(crate) requirement: Requirement,
    pub(crate) phase: Phase,
    /// The nodes that store its operations for owners that are down.
    pub(crate) fallback_nodes: Vec<FallbackNode>,
    /// Its approximate size in memory.
    pub(crate) size: usize,
    /// It waits for proposals: its own, or those that it may have seen or missed.
    pub(crate) is_undecided: bool,
    /// It has made operations.
    pub(crate) has_written: bool,
}

#[derive(Debug)]
pub(crate) enum Phase {
    /// The read phase: missing operations are fetched from other owners, then the call runs.
    Reading {
        call: Call,
        /// What its session needs of any node that runs it.
        needs: Needs,
        /// A clock that this replica does not cover yet, and must.
        until: Option<Clock>,
        /// What the owners are asked for.
        scope: Scope,
        /// Which owners are asked, and when.
        plan: Box<ReadPlan>,
    },
    /// The operations are being replicated; this is the reply once the level is met.
    Replicating(Outcome),
}

impl PendingCall {
    pub(crate) fn new(
        reply_to: ReplyTo,
        shard: u16,
        requirement: Requirement,
        phase: Phase,
    ) -> Box<Self> {
        Box::new(Self {
            reply_to,
            shard,
            other_shards: Vec::new(),
            requirement,
            phase,
            fallback_nodes: Vec::new(),
            size: 0,
            is_undecided: false,
            has_written: false,
        })
    }

    pub(crate) fn shards(&self) -> impl Iterator<Item = u16> {
        self.other_shards.iter().copied().chain([self.shard])
    }

    /// Records a node's answer, for itself and for any owner whose fallback node it is.
    pub(crate) fn answered(&mut self, from: NodeId) {
        let substitutes =
            self.fallback_nodes.iter().filter(|fallback_node| fallback_node.node == from);
        for fallback_node in substitutes {
            self.reply_to.is_sloppy = true;
            self.requirement.answered(fallback_node.owner);
        }
        self.requirement.answered(from);
    }

    /// A known-wrong rule: counts a repeated answer for another owner.
    pub(crate) fn answered_again(&mut self, from: NodeId, owners: &[Owner]) {
        let before = self.requirement.answered_count();
        self.answered(from);
        for owner in owners {
            if self.requirement.answered_count() == before {
                self.requirement.answered(owner.node);
            }
        }
    }

    /// Whether the call can proceed. `counts` filters the owners, unless the write is sloppy.
    pub(crate) fn is_ready(
        &self,
        replica: Option<&Replica>,
        counts: impl Fn(NodeId) -> bool,
    ) -> bool {
        !self.is_undecided
            && self.requirement.is_met_among(|node| self.reply_to.is_sloppy || counts(node))
            && match (&self.phase, replica) {
                (Phase::Reading { until: Some(clock), .. }, Some(here)) => {
                    here.covers_except_retired(clock)
                }
                _ => true,
            }
    }

    /// The error to return when only these nodes answer.
    pub(crate) fn refusal(&self, answers: impl Fn(NodeId) -> bool) -> CallError {
        match &self.phase {
            _ if self.is_undecided && self.requirement.is_met() => self.undecided_error(),
            Phase::Reading { until: Some(_), .. } if self.requirement.is_met() => {
                CallError::SessionAhead
            }
            Phase::Reading { call, .. } if !call.operation.is_write() => match call.staleness {
                Some(Staleness(bound_ms)) => CallError::TooStale { bound_ms },
                None => self.requirement.missed(answers),
            },
            Phase::Reading { .. } => self.requirement.missed(answers),
            Phase::Replicating(_) => self.requirement.missed(answers).after_writing(),
        }
    }

    /// The error of a call whose proposals are not decided here. One that has changed nothing may
    /// be sent again, unless it shares the fate of a unit.
    pub(crate) const fn undecided_error(&self) -> CallError {
        let is_unit = matches!(self.reply_to.requester, Requester::Unit(_));
        if is_unit || self.has_written { CallError::Unanswered } else { CallError::NoPrimary }
    }

    /// Returns the call if it has not run yet, or else its requester.
    pub(crate) fn into_incoming(self) -> Result<IncomingCall, Requester> {
        let ReplyTo { requester, deadline, .. } = self.reply_to;
        match self.phase {
            Phase::Reading { call, needs, .. } => {
                Ok(IncomingCall::new(requester, self.shard, call, needs, deadline))
            }
            Phase::Replicating(_) => Err(requester),
        }
    }

    /// When the read is hedged to further owners.
    pub(crate) fn hedge_at(&self) -> Option<Instant> {
        match &self.phase {
            Phase::Reading { plan, .. } => plan.hedge_at,
            Phase::Replicating(_) => None,
        }
    }

    /// See [`ReadPlan::settle_at`].
    pub(crate) fn settle_at(&self) -> Option<Instant> {
        match &self.phase {
            Phase::Reading { plan, .. } => plan.settle_at,
            Phase::Replicating(_) => None,
        }
    }

    /// When it stops waiting for its present level.
    pub(crate) fn timeout_at(&self) -> Instant {
        self.settle_at().unwrap_or(self.reply_to.deadline)
    }

    /// Whether it waits for the replica to cover a clock, with operations from any source.
    pub(crate) const fn is_behind(&self) -> bool {
        matches!(self.phase, Phase::Reading { until: Some(_), .. })
    }
}

/// The owners that a read has asked, and those in reserve.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadPlan {
    pub(crate) asked: Nodes,
    /// How many of them were asked at first.
    pub(crate) first_count: usize,
    pub(crate) asked_at: Micros,
    pub(crate) reserve: Nodes,
    /// When the reserve is asked too.
    pub(crate) hedge_at: Option<Instant>,
    /// Whether that was postponed because the hedge budget was spent.
    pub(crate) is_postponed: bool,
    /// When a read of all owners for a staleness bound makes do with a majority of each datacenter.
    pub(crate) settle_at: Option<Instant>,
    /// The local hash around the keys when the owners were asked.
    pub(crate) local_hash: u128,
    /// The owners whose response was empty when compared with that hash.
    pub(crate) equal: Nodes,
    /// Whether owners send every missing operation, even if their versions are equal.
    pub(crate) is_exact: bool,
}

impl ReadPlan {
    /// The owners that were asked first.
    pub(crate) fn first(&self) -> &[NodeId] {
        self.asked.get(..self.first_count).unwrap_or_default()
    }
}

/// What a call fetches from other owners before it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Missing operations on its keys.
    Keys,
    /// Missing operations of the whole shard.
    Shard,
}
