//! Keeps the pipelined calls of a session in order.
//!
//! Most calls run as they arrive. One that is forwarded, waits for a primary or reads other owners
//! first is *in flight*, and later calls of its session are held back until they cannot overtake
//! it. Where one node is primary of all shards, the order spans all keys; otherwise it is per
//! shard.
//!
//! Calls for the same primary do not wait for each other: they travel in order, as one *sequence*.
//! If the primary cannot run one of them at once, it holds the rest back in the same way. If it
//! cannot run one at all, it refuses the rest, and the sender retries those in order.
//!
//! The calls on one shard of a linearizable keyspace do not wait for each other either: they join
//! the queue of its leader in order, and are decided in one *batch*. If one has to leave that
//! queue, all are retried like a sequence.
//!
//! A call that has run and changed nothing is refused too, if the proposals that it has seen stay
//! undecided. The calls behind it have run by then, so it is *overtaken*, and is not retried.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use api::{CallError, Outcome, SessionId};
use causality::{Instant, NodeId};
use cells::Keyspace;
use hashbrown::HashMap;
use smallvec::SmallVec;
use wire::RequestId;

use crate::calls::call::IncomingCall;
use crate::calls::envelope::Role;
use crate::calls::{Calls, WaitingFor};
use crate::context::Context;
use crate::event::Requester;

/// The sessions with calls in flight or held back.
#[derive(Debug, Default)]
pub(crate) struct Pipelines {
    /// Neither hash map is ever iterated.
    open: HashMap<Sender, Pipeline>,
    in_flight: HashMap<Requester, InFlight>,
    /// Sessions whose first held call may be free to start.
    ready: BTreeSet<Sender>,
    last_number: u64,
}

#[derive(Clone, Copy, Debug)]
struct InFlight {
    position: Position,
    /// That of its [`Access`].
    shard: Option<u16>,
    is_write: bool,
}

/// Whose calls are kept in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Sender {
    Session(SessionId),
    /// A peer, for one of its sequences.
    Peer(NodeId, Role),
}

#[derive(Debug, Default)]
struct Pipeline {
    groups: SmallVec<Group, 1>,
    /// The held calls, by their position numbers.
    held: BTreeMap<u64, Held>,
    /// Held calls do not time out before this; it is extended as earlier calls are answered.
    deadline: Instant,
    /// A primary has refused a call, so the next one pauses before it is sent.
    needs_backoff: bool,
    /// The position numbers of the calls that were waiting behind one that got no answer.
    cancelled: Range<u64>,
}

/// A call that waits for earlier ones of its session.
#[derive(Debug)]
pub(super) struct Held {
    pub(super) position: Position,
    /// It is queued under this id.
    pub(super) id: RequestId,
    /// Its keys are being read ahead, or that has been tried.
    pub(super) is_read_ahead: bool,
    /// A later call may have run, and one of the two is a write.
    pub(super) is_overtaken: bool,
}

/// Calls that are in flight together.
#[derive(Debug)]
struct Group {
    access: Access,
    count: usize,
    /// The sequence id, if the group is a sequence.
    id: u64,
    /// The position number of its last write; 0 if it has none.
    last_write: u64,
    /// The same for its last call, and its last write, that may have run.
    last_run: u64,
    last_written: u64,
    /// Its calls that are held for a retry.
    refused: Vec<InFlight>,
    /// It has begun as a batch, which a retry does not change.
    is_batch: bool,
    /// Its last call is not in the leader's queue yet, and could be overtaken there.
    is_joining: bool,
}

impl Group {
    const fn new(access: Access, id: u64, last_write: u64) -> Self {
        let is_batch = matches!(access.mode, Mode::Batch(..));
        Self {
            access,
            count: 1,
            id,
            last_write,
            last_run: 0,
            last_written: 0,
            refused: Vec::new(),
            is_batch,
            is_joining: is_batch,
        }
    }

    fn holds_up(&self, access: Access) -> bool {
        self.access.conflicts_with(access) || self.is_joining && self.access == access
    }

    /// The position numbers of its refused calls that would take effect out of order.
    fn overtaken(&self) -> impl Iterator<Item = u64> {
        self.refused.iter().filter_map(|InFlight { position, is_write, .. }| {
            let last = if *is_write { self.last_run } else { self.last_written };
            (position.number < last).then_some(position.number)
        })
    }
}

/// A call's position in the order of its session.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    pub(super) sender: Sender,
    number: u64,
}

/// Decides which calls may be in flight together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Access {
    /// `None` means all shards.
    pub(super) shard: Option<u16>,
    pub(super) mode: Mode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Exclusive,
    Read,
    /// Part of a sequence to this primary.
    Sequence(NodeId),
    /// Part of a sequence through this proxy, or to the home of its keyspace.
    ProxiedSequence(NodeId),
    /// Part of a batch on this shard of a linearizable keyspace, which this node leads.
    Batch(Keyspace, u16),
}

impl Access {
    /// In flight with no other call.
    pub(super) const ALONE: Self = Self { shard: None, mode: Mode::Exclusive };

    fn conflicts_with(self, other: Self) -> bool {
        let overlaps = self.shard.zip(other.shard).is_none_or(|(one, other)| one == other);
        overlaps && (self != other || self.mode == Mode::Exclusive)
    }
}

impl Pipeline {
    fn holds_up(&self, position: Position, access: Access) -> bool {
        let is_behind =
            self.held.first_key_value().is_some_and(|(first, _)| *first < position.number);
        is_behind || self.groups.iter().any(|group| group.holds_up(access))
    }
}

impl Pipelines {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        (!self.ready.is_empty()).then_some(Instant(0))
    }

    pub(super) const fn next_position(&mut self, sender: Sender) -> Position {
        self.last_number += 1;
        Position { sender, number: self.last_number }
    }

    /// Whether a sender has calls in flight or held back.
    pub(super) fn is_open(&self, sender: Sender) -> bool {
        self.open.contains_key(&sender)
    }

    /// Whether a call could overtake an earlier one.
    #[inline]
    pub(super) fn must_hold(&self, position: Position, access: Access) -> bool {
        self.open.get(&position.sender).is_some_and(|pipeline| pipeline.holds_up(position, access))
    }

    /// The held calls of a sender, in order.
    pub(super) fn held(&mut self, sender: Sender) -> impl Iterator<Item = &mut Held> {
        self.open.get_mut(&sender).into_iter().flat_map(|pipeline| pipeline.held.values_mut())
    }

    pub(super) fn hold(
        &mut self,
        cx: &mut Context,
        calls: &mut Calls,
        position: Position,
        incoming: IncomingCall,
    ) {
        let id = calls.queue(cx, incoming, WaitingFor::EarlierCall);
        self.insert(Held { position, id, is_read_ahead: false, is_overtaken: false });
    }

    fn insert(&mut self, held: Held) {
        let pipeline = self.open.entry(held.position.sender).or_default();
        let before = pipeline.held.insert(held.position.number, held);
        assert!(before.is_none(), "a position is given out once");
    }

    /// Records that a call is in flight; returns the id of its sequence.
    pub(super) fn begin(
        &mut self,
        requester: Requester,
        position: Position,
        access: Access,
        is_write: bool,
    ) -> u64 {
        let last_write = if is_write { position.number } else { 0 };
        let call = InFlight { position, shard: access.shard, is_write };
        let before = self.in_flight.insert(requester, call);
        assert!(before.is_none(), "a call is in flight once");
        let pipeline = self.open.entry(position.sender).or_default();
        assert!(!pipeline.holds_up(position, access), "no call overtakes an earlier one");
        pipeline.needs_backoff = false;
        if let Some(group) = pipeline.groups.iter_mut().find(|group| group.access == access) {
            group.count += 1;
            group.is_joining = group.is_batch;
            group.last_write = group.last_write.max(last_write);
            return group.id;
        }
        self.last_number += 1;
        pipeline.groups.push(Group::new(access, self.last_number, last_write));
        self.last_number
    }

    /// Whether a call is in flight as a part of a batch.
    pub(super) fn is_in_batch(&self, requester: Requester) -> bool {
        self.in_flight.get(&requester).is_some_and(|InFlight { position, shard, .. }| {
            let mut groups = self.open[&position.sender].groups.iter();
            groups.any(|group| group.access.shard == *shard && group.is_batch)
        })
    }

    /// Records that a call joins the queue of a leader, so that the next may follow it. Returns
    /// false if it must not: an earlier call has left that queue meanwhile.
    pub(super) fn join_batch(&mut self, requester: Requester) -> bool {
        let Some(&InFlight { position, shard, .. }) = self.in_flight.get(&requester) else {
            return true;
        };
        let pipeline = self.open.get_mut(&position.sender).expect("it has a call in flight");
        let is_its = |group: &&mut Group| group.access.shard == shard && group.is_batch;
        let Some(group) = pipeline.groups.iter_mut().find(is_its) else { return true };
        if !group.refused.is_empty() || pipeline.cancelled.contains(&position.number) {
            return false;
        }
        group.is_joining = false;
        if !pipeline.held.is_empty() {
            self.ready.insert(position.sender);
        }
        true
    }

    /// Records that a call has run, so that those behind it may start before it is answered.
    pub(super) fn end_run(&mut self, cx: &Context, requester: Requester) {
        self.end(requester, cx.deadline(), true);
    }

    /// Records that a call is no longer in flight; extends the held calls' timeout to `deadline`.
    /// Returns its sender if it was in flight.
    fn end(
        &mut self,
        requester: Requester,
        deadline: Instant,
        may_have_run: bool,
    ) -> Option<Sender> {
        let InFlight { position, shard, is_write } = self.in_flight.remove(&requester)?;
        let Position { sender, number } = position;
        let pipeline = self.open.get_mut(&sender).expect("it has a call in flight");
        // A peer's call must not run after the peer has stopped waiting for it.
        if let Sender::Session(_) = sender {
            pipeline.deadline = pipeline.deadline.max(deadline);
        }
        // Two groups on one shard would conflict, so the shard names the call's group.
        let mut groups = pipeline.groups.iter_mut().filter(|group| group.access.shard == shard);
        let group = groups.next().expect("a call in flight is in a group");
        assert!(groups.next().is_none(), "a call in flight is in one group");
        group.count -= 1;
        if may_have_run {
            group.last_run = group.last_run.max(number);
            group.last_written = group.last_written.max(if is_write { number } else { 0 });
        }
        if group.count == 0 {
            for number in group.overtaken() {
                pipeline.held.entry(number).and_modify(|held| held.is_overtaken = true);
            }
            pipeline.groups.retain(|group| group.count > 0);
        }
        if !pipeline.held.is_empty() {
            self.ready.insert(sender);
        } else if pipeline.groups.is_empty() {
            self.open.remove(&sender);
        }
        Some(sender)
    }

    /// Records that a call was answered; returns its sender if it was in flight.
    #[inline]
    pub(super) fn end_answered(
        &mut self,
        cx: &Context,
        requester: Requester,
        outcome: &Outcome,
    ) -> Option<Sender> {
        if self.in_flight.is_empty() {
            return None;
        }
        if *outcome == Outcome::Failed(CallError::Unanswered)
            && let Some(call) = self.in_flight.get(&requester)
        {
            self.cancel_after(call.position);
        }
        let deadline = if is_unavailable(outcome) { Instant(0) } else { cx.deadline() };
        let has_failed = matches!(outcome, Outcome::Failed(error) if !error.is_in_doubt());
        self.end(requester, deadline, !has_failed)
    }

    /// Keeps the calls behind one from running: they must not take effect if it has not.
    pub(super) fn cancel_after(&mut self, position: Position) {
        let pipeline = self.open.get_mut(&position.sender).expect("the call is just ending");
        let first = if pipeline.cancelled.is_empty() { u64::MAX } else { pipeline.cancelled.start };
        pipeline.cancelled = first.min(position.number)..self.last_number + 1;
    }

    pub(super) fn is_cancelled(&self, position: Position) -> bool {
        self.open
            .get(&position.sender)
            .is_some_and(|open| open.cancelled.contains(&position.number))
    }

    /// Whether a write was sent after this call of a sequence. A retry could then see that write.
    pub(super) fn is_before_write(&self, requester: Requester) -> bool {
        self.in_flight.get(&requester).is_some_and(|InFlight { position, shard, .. }| {
            let mut groups = self.open[&position.sender].groups.iter();
            groups.any(|group| group.access.shard == *shard && group.last_write > position.number)
        })
    }

    /// Holds a call of a sequence or a batch that had no effect for a retry, and closes its group.
    pub(super) fn retry(&mut self, cx: &mut Context, calls: &mut Calls, incoming: IncomingCall) {
        let requester = incoming.requester;
        let call @ InFlight { position, shard, .. } = self.in_flight[&requester];
        let pipeline = self.open.get_mut(&position.sender).expect("it has a call in flight");
        pipeline.needs_backoff = true;
        for group in pipeline.groups.iter_mut().filter(|group| group.access.shard == shard) {
            // It is exclusive already if another call of the sequence was refused before.
            assert_ne!(group.access.mode, Mode::Read, "only a sequence is retried in order");
            group.access.mode = Mode::Exclusive;
            group.refused.push(call);
        }
        self.hold(cx, calls, position, incoming);
        self.end(requester, Instant(0), false);
    }

    /// Takes the first held call of a ready session. The caller starts it, or puts it back.
    /// Also returns whether it must pause first.
    pub(super) fn release(&mut self, calls: &mut Calls) -> Option<(Held, IncomingCall, bool)> {
        loop {
            let sender = *self.ready.first()?;
            if let Some(pipeline) = self.open.get_mut(&sender) {
                if let Some((_, held)) = pipeline.held.pop_first() {
                    let mut incoming = calls.take(held.id).expect("a held call does not time out");
                    incoming.deadline = incoming.deadline.max(pipeline.deadline);
                    return Some((held, incoming, pipeline.needs_backoff));
                }
                if pipeline.groups.is_empty() {
                    self.open.remove(&sender);
                }
            }
            self.ready.pop_first();
        }
    }

    /// Holds a released call until another call of its session has ended.
    pub(super) fn put_back(&mut self, calls: &mut Calls, held: Held, incoming: IncomingCall) {
        calls.queue_as(held.id, incoming, WaitingFor::EarlierCall);
        let sender = held.position.sender;
        let is_awaiting = self.open.get(&sender).is_some_and(|open| !open.groups.is_empty());
        assert!(is_awaiting, "only the end of a call in flight releases it again");
        self.ready.remove(&sender);
        self.insert(held);
    }
}

/// Whether a call failed for lack of answers. This does not extend the deadline of held calls, or
/// they would each wait out a full timeout.
const fn is_unavailable(outcome: &Outcome) -> bool {
    matches!(
        outcome,
        Outcome::Failed(
            CallError::NotEnoughReplicas { .. }
                | CallError::Unanswered
                | CallError::NoPrimary
                | CallError::NotFounded
                | CallError::HomeAway
                | CallError::NoMajority
                | CallError::Backlog { .. }
                | CallError::SessionAhead
                | CallError::TooStale { .. }
        )
    )
}
