//! The table of waiting calls. Whatever a call waits for, it is here, with one deadline and in one
//! count of bytes. The components that it waits for keep only its id, and their own order.
//!
//! ```text
//! queued     it has not run: see [`WaitingFor`]
//! forwarded  another node runs it
//! pending    it runs here, and waits for other owners
//! ```
//!
//! A call that runs at once never enters the table. One that times out is taken out of it, so a
//! component skips the ids whose calls are gone.
//!
//! Invariant: every call of a client ends exactly once, in [`Calls::reply`].

pub(crate) mod admission;
pub(crate) mod call;
pub(crate) mod envelope;
pub(crate) mod fallback_nodes;
pub(crate) mod latencies;
pub(crate) mod next;
mod pending;
pub(crate) mod read_plan;

use std::collections::BTreeSet;

use api::{CallError, Outcome};
use causality::{Instant, NodeId};
use codec::Coded;
use wire::RequestId;

use crate::cluster::levels::RunAs;
use crate::context::Context;
use crate::event::Requester;
use crate::requests::{ByRequest, Deadlines};
use call::{Forwarded, IncomingCall, PendingCall};
use envelope::Role;
use latencies::{HedgeBudget, Latencies};

/// One event starts no more waiting calls once its answers have this many bytes.
const EVENT_ANSWERS_SIZE: usize = 4 << 20;

/// The calls that wait at this node, and the outcomes of those that have just ended.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    queued: ByRequest<QueuedCall>,
    forwarded: ByRequest<Forwarded>,
    pub(crate) pending: ByRequest<PendingCall>,
    deadlines: Deadlines,
    size: usize,
    /// The pending calls that wait for operations which their sessions have seen, by shard.
    pub(crate) behind: BTreeSet<(u16, RequestId)>,
    /// When each pending read asks its reserve owners.
    hedges: Deadlines,
    pub(crate) latencies: Latencies,
    pub(crate) budget: HedgeBudget,
    /// The forwarded calls by owner, and when each read among them goes to a second one.
    by_owner: BTreeSet<(NodeId, RequestId)>,
    pub(crate) forward_hedges: Deadlines,
    /// Delivered at the end of the event.
    pub(crate) replies: Vec<Queued>,
    /// The bytes of their outcomes.
    pub(crate) replies_size: usize,
    /// The clients' calls that have not ended. Only the test suite keeps them.
    open: BTreeSet<crate::event::RequestId>,
}

/// What a call waits for before it can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitingFor {
    /// The end of this node's startup.
    Startup,
    /// A primary, a home, or the end of a script.
    Primary,
    /// An earlier call of its session.
    EarlierCall,
    /// Room for its answer on the link to the peer that has sent it.
    Window(Resumption),
    /// Rows that are on disk.
    Disk(Resumption),
    /// The reads that fetch what it needs from other owners.
    Reads,
    /// The writes of another datacenter that precede it.
    Causes { from: NodeId, role: Role },
    /// The rights to a bounded counter.
    Rights,
    /// The next batch of a linearizable keyspace.
    Batch,
    /// The receipt that says whether a lost primary has run it.
    Receipt,
}

/// How a call goes on that was about to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Resumption {
    pub(crate) run_as: RunAs,
    /// The hash around its keys. If they change, what it has read may no longer be enough.
    pub(crate) hash: u128,
}

#[derive(Debug)]
pub(crate) struct QueuedCall {
    pub(crate) incoming: IncomingCall,
    pub(crate) reason: WaitingFor,
}

/// A call whose time is over.
#[derive(Debug)]
pub(crate) enum Late {
    Queued(Box<QueuedCall>),
    Forwarded(Box<Forwarded>),
    Pending(Box<PendingCall>),
}

/// An outcome on its way to the requester.
#[derive(Debug)]
pub(crate) struct Queued {
    pub(crate) requester: Requester,
    pub(crate) outcome: Outcome,
    pub(crate) is_sloppy: bool,
}

/// What the calls at a node wait for, as operators see it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WaitingCounts {
    startup: usize,
    primary: usize,
    pipeline: usize,
    flow_control: usize,
    disk: usize,
    replicas: usize,
    commit: usize,
    forwarded: usize,
    causes: usize,
    rights: usize,
    agreement: usize,
    receipt: usize,
}

impl WaitingCounts {
    /// Each reason with its count.
    #[must_use]
    pub const fn by_reason(&self) -> [(&'static str, usize); 12] {
        [
            ("startup", self.startup),
            ("primary", self.primary),
            ("pipeline", self.pipeline),
            ("flow_control", self.flow_control),
            ("disk", self.disk),
            ("replicas", self.replicas),
            ("commit", self.commit),
            ("forwarded", self.forwarded),
            ("causes", self.causes),
            ("rights", self.rights),
            ("agreement", self.agreement),
            ("receipt", self.receipt),
        ]
    }

    /// How many wait for other owners.
    #[must_use]
    pub const fn for_owners(&self) -> usize {
        self.replicas + self.commit
    }
}

impl QueuedCall {
    /// `None` if it waits for other calls, which have deadlines of their own, or for the startup,
    /// which ends by itself.
    const fn timeout_at(&self) -> Option<Instant> {
        match self.reason {
            WaitingFor::Startup | WaitingFor::EarlierCall | WaitingFor::Reads => None,
            _ => Some(self.incoming.deadline),
        }
    }
}

impl Calls {
    /// The number and the bytes of all waiting calls.
    pub(crate) const fn load(&self) -> (usize, usize) {
        (self.queued.len() + self.forwarded.len() + self.pending.len(), self.size)
    }

    pub(crate) fn counts(&self) -> WaitingCounts {
        let commit = self.pending.iter().filter(|(_, pending)| pending.is_undecided).count();
        let mut counts = WaitingCounts {
            commit,
            replicas: self.pending.len() - commit,
            forwarded: self.forwarded.len(),
            ..WaitingCounts::default()
        };
        for (_, queued) in self.queued.iter() {
            let count = match queued.reason {
                WaitingFor::Startup => &mut counts.startup,
                WaitingFor::Primary => &mut counts.primary,
                WaitingFor::EarlierCall => &mut counts.pipeline,
                WaitingFor::Window(_) => &mut counts.flow_control,
                WaitingFor::Disk(_) => &mut counts.disk,
                WaitingFor::Reads => &mut counts.replicas,
                WaitingFor::Causes { .. } => &mut counts.causes,
                WaitingFor::Rights => &mut counts.rights,
                WaitingFor::Batch => &mut counts.agreement,
                WaitingFor::Receipt => &mut counts.receipt,
            };
            *count += 1;
        }
        counts
    }

    pub(crate) fn next_deadline(&self, cx: &Context) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| cx.due(at))
    }

    /// Takes out a call whose time is over.
    pub(crate) fn take_late(&mut self, cx: &Context) -> Option<(RequestId, Late)> {
        let (_, id) = self.deadlines.first().filter(|(at, _)| cx.due(*at) <= cx.now)?;
        let late = (self.remove(id).map(Late::Pending))
            .or_else(|| self.remove_forwarded(id).map(Late::Forwarded))
            .or_else(|| self.dequeue(id).map(Late::Queued));
        Some((id, late.expect("a deadline is that of a call")))
    }

    /// Has a call wait; returns its id.
    pub(crate) fn queue(
        &mut self,
        cx: &mut Context,
        incoming: IncomingCall,
        reason: WaitingFor,
    ) -> RequestId {
        let id = cx.new_request();
        self.queue_as(id, incoming, reason);
        id
    }

    /// The same under an id that it has had before.
    pub(crate) fn queue_as(
        &mut self,
        id: RequestId,
        mut incoming: IncomingCall,
        reason: WaitingFor,
    ) {
        self.size += *incoming.size.get_or_insert_with(|| incoming.call.to_bytes().len());
        let queued = QueuedCall { incoming, reason };
        queued.timeout_at().inspect(|at| self.deadlines.insert(*at, id));
        self.queued.insert(id, Box::new(queued));
    }

    /// Takes a queued call out of the table; `None` if it has ended meanwhile.
    pub(crate) fn dequeue(&mut self, id: RequestId) -> Option<Box<QueuedCall>> {
        let queued = self.queued.remove(id)?;
        queued.timeout_at().inspect(|at| self.deadlines.remove(*at, id));
        self.size -= queued.incoming.size.unwrap_or_default();
        Some(queued)
    }

    /// The same for one whose reason is known.
    pub(crate) fn take(&mut self, id: RequestId) -> Option<IncomingCall> {
        self.dequeue(id).map(|queued| queued.incoming)
    }

    pub(crate) fn get(&self, id: RequestId) -> Option<&IncomingCall> {
        self.queued.get(id).map(|queued| &queued.incoming)
    }

    /// The ids of the queued calls that meet a condition, oldest first.
    pub(crate) fn find(&self, is_wanted: impl Fn(&QueuedCall) -> bool) -> Vec<RequestId> {
        self.queued.iter().filter(|(_, queued)| is_wanted(queued)).map(|(id, _)| id).collect()
    }

    /// Changes a queued call.
    pub(crate) fn update(&mut self, id: RequestId, change: impl FnOnce(&mut IncomingCall)) {
        if let Some(mut queued) = self.dequeue(id) {
            change(&mut queued.incoming);
            self.queue_as(id, queued.incoming, queued.reason);
        }
    }

    /// Lets the calls that wait for some reasons wait at least until a deadline.
    pub(crate) fn postpone(&mut self, deadline: Instant, is_meant: fn(WaitingFor) -> bool) {
        for id in self.find(|queued| is_meant(queued.reason)) {
            self.update(id, |incoming| incoming.deadline = incoming.deadline.max(deadline));
        }
    }

    pub(crate) fn insert_forwarded(&mut self, request: RequestId, forwarded: Box<Forwarded>) {
        assert!(!forwarded.attempts.is_empty(), "a forwarded call waits for somebody");
        self.deadlines.insert(forwarded.timeout_at(), request);
        self.by_owner.extend(forwarded.attempts.iter().map(|(to, _)| (*to, request)));
        forwarded.hedge_at.inspect(|at| self.forward_hedges.insert(*at, request));
        self.size += forwarded.size;
        self.forwarded.insert(request, forwarded);
    }

    pub(crate) fn remove_forwarded(&mut self, request: RequestId) -> Option<Box<Forwarded>> {
        let forwarded = self.forwarded.remove(request)?;
        self.deadlines.remove(forwarded.timeout_at(), request);
        forwarded.attempts.iter().for_each(|(to, _)| _ = self.by_owner.remove(&(*to, request)));
        forwarded.hedge_at.inspect(|at| self.forward_hedges.remove(*at, request));
        self.size -= forwarded.size;
        Some(forwarded)
    }

    pub(crate) const fn forwarded(&self) -> &ByRequest<Forwarded> {
        &self.forwarded
    }

    /// The calls in flight to an owner.
    pub(crate) fn sent_to(&self, owner: NodeId) -> impl Iterator<Item = RequestId> {
        let all = (owner, RequestId(0))..=(owner, RequestId(u64::MAX));
        self.by_owner.range(all).map(|(_, request)| *request)
    }

    /// Adds a call that waits for other owners.
    pub(crate) fn insert(&mut self, request: RequestId, pending: Box<PendingCall>) {
        if pending.is_behind() {
            self.behind.insert((pending.shard, request));
        }
        pending.hedge_at().inspect(|due| self.hedges.insert(*due, request));
        self.deadlines.insert(pending.timeout_at(), request);
        self.size += pending.size;
        self.pending.insert(request, pending);
    }

    pub(crate) fn remove(&mut self, request: RequestId) -> Option<Box<PendingCall>> {
        let pending = self.pending.remove(request)?;
        pending.hedge_at().inspect(|due| self.hedges.remove(*due, request));
        self.deadlines.remove(pending.timeout_at(), request);
        self.size -= pending.size;
        if pending.is_behind() {
            self.behind.remove(&(pending.shard, request));
        }
        Some(pending)
    }

    /// Ends a call.
    #[inline]
    pub(crate) fn reply(&mut self, requester: Requester, outcome: Outcome, is_sloppy: bool) {
        self.replies_size += outcome.size();
        self.replies.push(Queued { requester, outcome, is_sloppy });
    }

    pub(crate) fn fail(&mut self, requester: Requester, error: CallError) {
        self.reply(requester, Outcome::Failed(error), false);
    }

    /// Whether calls that have waited must wait for a later event: the driver can charge answers to
    /// their clients only between events.
    pub(crate) const fn has_answered_enough(&self) -> bool {
        self.replies_size >= EVENT_ANSWERS_SIZE
    }

    /// Notes that a client's call has begun.
    #[inline]
    pub(crate) fn note_begun(&mut self, request: crate::event::RequestId) {
        if cfg!(feature = "mutation") {
            self.open.insert(request);
        }
    }

    /// Notes that its reply leaves.
    #[inline]
    pub(crate) fn note_ended(&mut self, request: crate::event::RequestId) {
        assert!(!cfg!(feature = "mutation") || self.open.remove(&request), "a call ends once");
    }

    /// Asserts that the count of bytes is true, and that no call has been dropped, if the table is
    /// the only place in which one could be.
    pub(crate) fn audit(&self, is_any_running: bool) {
        let queued = self.queued.iter().filter_map(|(_, it)| it.incoming.size);
        let forwarded = self.forwarded.iter().map(|(_, it)| it.size);
        let pending = self.pending.iter().map(|(_, it)| it.size);
        assert_eq!(queued.chain(forwarded).chain(pending).sum::<usize>(), self.size);
        let is_idle = self.load().0 == 0 && self.replies.is_empty() && !is_any_running;
        assert!(!is_idle || self.open.is_empty(), "calls {:?} have never ended", self.open);
    }
}
