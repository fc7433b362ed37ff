//! Bundles: the commands that a follower's clients have sent in a turn, forwarded as one call.
//!
//! ```text
//! bundle := (length | segment) ...                          a segment is from one connection
//! answer := (shards used | shards written | length | replies) ...        one for each segment
//! ```
//!
//! A bundle has one deadline, one receipt, and one clock for each shard. The primary runs it in
//! place as far as it can, and keeps none of it for later. The follower's driver starts what is
//! left as ordinary calls; it also keeps the segments of a connection in order.
//!
//! In a sharded cluster a bundle, like a unit, is of one shard.
//!
//! Invariants: a bundle is sent once. An error that is not in doubt means that none of it takes
//! effect.
//! Its answer waits for every unit that it has joined, so segments that only read travel apart.

use std::collections::BTreeMap;

use api::{Call, CallError, Commands, Level, Operation, Outcome, SessionId};
use causality::{Clock, NodeId};
use codec::{DecodeError, Reader, put_slice};

use super::Coordinator;
use super::gathering::is_behind_session;
use super::sessions::Used;
use super::turn::Mark;
use super::writes::are_shards_united;
use crate::calls::Queued;
use crate::calls::admission::{is_met_by_primary, is_one};
use crate::calls::call::{IncomingCall, Needs};
use crate::calls::envelope::{ForwardedAnswer, Role};
use crate::cluster::levels::RunAs;
use crate::context::Context;
use crate::event::{Bundle, ReplyTo, RequestId, Requester};
use crate::primaries::route::Route;
use crate::shard_set::ShardSet;

/// The bundles of this node's clients.
#[derive(Debug, Default)]
pub(crate) struct Bundles {
    /// In the order in which they are sent.
    unsent: Vec<Unsent>,
    sent: BTreeMap<RequestId, Vec<Member>>,
}

#[derive(Debug)]
struct Unsent {
    primary: NodeId,
    /// That of its first segment, without the commands. A bundle of all shards keeps its session if
    /// the primary may lack what that has seen, and then no other segment joins.
    call: Call,
    commands: Commands,
    members: Vec<Member>,
    /// In a bundle of one shard, what its sessions together have seen of that.
    seen: Clock,
}

/// Who waits for the replies to a segment.
#[derive(Clone, Copy, Debug)]
struct Member {
    request: RequestId,
    session: SessionId,
}

/// The answer to a bundle that this node is running.
#[derive(Debug)]
pub(crate) struct Answer {
    bytes: Vec<u8>,
    used: Used,
    begun: Mark,
}

impl Bundles {
    pub(super) const fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Finds a bundle that a segment can join without overtaking the one before it.
    fn find(&mut self, session: SessionId, fits: impl Fn(&Unsent) -> bool) -> Option<&mut Unsent> {
        let is_before = |one: &Unsent| one.members.last().is_some_and(|it| it.session == session);
        self.unsent.iter_mut().rfind(|one| fits(one) || is_before(one)).filter(|one| fits(one))
    }
}

impl Unsent {
    fn add(&mut self, member: Member, segment: &Commands, seen: &Clock) {
        self.seen.union(seen);
        put_slice(&mut self.commands.bytes, &segment.bytes);
        self.commands.is_write |= segment.is_write;
        self.commands.count += segment.count;
        self.commands.weight += segment.weight;
        self.members.push(member);
    }
}

impl Coordinator {
    /// Returns the other node that could run a call's commands in place.
    pub(crate) fn primary_for_bundles(&self, cx: &Context, call: &Call) -> Option<NodeId> {
        let Operation::Commands(Commands { shard: only, .. }) = call.operation else { return None };
        let shard = routing_shard(only);
        let Route::Primary(node) = self.primaries.route_to_primary(cx, shard, call) else {
            return None;
        };
        let is_usual = (only.is_some() || are_shards_united(cx))
            && is_one(call.read)
            && is_met_by_primary(cx, shard, call.write)
            && !cx.membership.homes.foreign.contains(call.keyspace);
        is_usual.then_some(node)
    }

    /// Adds a client's segment to a bundle of this turn.
    pub(super) fn add_to_bundle(&mut self, cx: &Context, request: RequestId, mut call: Call) {
        let primary = self.primary_for_bundles(cx, &call).filter(|_| self.turn.is_open);
        let (Some(primary), Some(session), Operation::Commands(segment)) =
            (primary, call.session, &mut call.operation)
        else {
            return self.fail(Requester::Client(request), CallError::NoPrimary);
        };
        let segment = std::mem::take(segment);
        let member = Member { request, session };
        let is_covered = self.sessions.is_covered_by(session, primary);
        let shard = segment.shard.filter(|_| !is_covered);
        let seen = match shard.map(|shard| self.sessions.needs_of(cx, call.session, shard, false)) {
            None | Some(Needs::Nothing) => Clock::new(),
            Some(Needs::Clock(clock)) => {
                marks::hit!(bundle_carries_session_clock);
                clock
            }
            Some(_) => return self.fail(Requester::Client(request), CallError::SessionAhead),
        };
        if is_covered || segment.shard.is_some() {
            call.session = None;
        }
        let fits = |one: &Unsent| {
            one.commands.shard == segment.shard
                && one.primary == primary
                && one.call.session == call.session
                && one.call.write == call.write
                && one.commands.is_write == segment.is_write
                && one.commands.weight < Commands::WEIGHT_MAX
                && one.members[0].request.user() == request.user()
        };
        if let Some(bundle) = self.bundles.find(session, fits) {
            return bundle.add(member, &segment, &seen);
        }
        let commands = Commands { shard: segment.shard, ..Commands::default() };
        let mut new = Unsent { primary, call, commands, members: Vec::new(), seen: Clock::new() };
        new.add(member, &segment, &seen);
        self.bundles.unsent.push(new);
    }

    /// Forwards the bundles, before anything can change their links.
    pub(crate) fn send_bundles(&mut self, cx: &mut Context) {
        for Unsent { primary, mut call, commands, members, seen } in
            std::mem::take(&mut self.bundles.unsent)
        {
            let first = members[0].request;
            self.bundles.sent.insert(first, members);
            self.primaries.counts.forwarded += commands.count;
            let shard = routing_shard(commands.shard);
            call.operation = Operation::Commands(commands);
            let needs = if seen.is_empty() {
                self.sessions.needs_of_transaction(cx, call.session, shard, Some(primary))
            } else {
                Needs::Clock(seen)
            };
            let incoming =
                IncomingCall::new(Requester::Bundle(first), shard, call, needs, cx.deadline());
            self.forward_to(cx, primary, incoming, Role::Primary(None));
        }
    }

    /// Gives each segment its replies, and its session the clocks of the shards that it has used.
    /// `primary` is `None` if the answer is from a receipt.
    pub(super) fn split_answer(
        &mut self,
        first: RequestId,
        primary: Option<NodeId>,
        answer: ForwardedAnswer,
    ) {
        let Outcome::Value(bytes) = answer.outcome else {
            return self.fail_bundle(first, answer.outcome);
        };
        let mut reader = Reader::new(&bytes);
        for Member { request, session } in self.bundles.sent.remove(&first).unwrap_or_default() {
            let Ok((used, replies)) = read_segment(&mut reader) else {
                self.fail(Requester::Client(request), CallError::Unanswered);
                continue;
            };
            self.sessions.ran_at(session, primary, &used, &answer.written);
            self.reply(Requester::Client(request), Outcome::Value(replies.to_vec()), false);
        }
    }

    pub(super) fn fail_bundle(&mut self, first: RequestId, outcome: Outcome) {
        let error =
            if let Outcome::Failed(error) = outcome { error } else { CallError::Unanswered };
        for Member { request, .. } in self.bundles.sent.remove(&first).unwrap_or_default() {
            self.fail(Requester::Client(request), error.clone());
        }
    }

    /// Hands a follower's bundle to the driver, or refuses all of it.
    pub(super) fn admit_bundle(
        &mut self,
        cx: &mut Context,
        requester: Requester,
        level: Level,
        needs: &Needs,
        commands: Commands,
    ) {
        let Commands { bytes, shard, .. } = commands;
        let replica = cx.replicas.get(routing_shard(shard));
        let has_seen = |clock| replica.is_some_and(|it| it.covers_except_retired(clock));
        let has_all = match needs {
            Needs::Nothing => true,
            Needs::Clock(clock) => has_seen(clock),
            Needs::Shards(_) => cx.serves_all() && !is_behind_session(cx, needs),
            Needs::Forgotten => false,
        };
        if !has_all {
            return self.fail(requester, CallError::SessionAhead);
        }
        if self.forwards.is_window_full(requester) {
            return self.fail(requester, CallError::Busy);
        }
        let run_as = RunAs::Primary;
        let reply_to = ReplyTo { requester, deadline: cx.deadline(), is_sloppy: false, run_as };
        let user = self.forwards.user_of(requester);
        cx.out.bundles.push(Bundle { user, bytes, shard, level, reply_to });
    }

    /// Returns `None` if the bundle is refused after all. Each of its calls checks its own lease.
    pub(crate) fn begin_bundle(&mut self, cx: &Context, bundle: &Bundle) -> Option<Answer> {
        if !self.turn.is_open
            || bundle.shard.is_none() && !are_shards_united(cx)
            || self.is_abandoned(bundle.reply_to.requester, routing_shard(bundle.shard))
        {
            self.fail(bundle.reply_to.requester, CallError::NoPrimary);
            return None;
        }
        let bytes = Vec::with_capacity(bundle.bytes.len());
        let begun = self.turn.mark(cx, routing_shard(bundle.shard));
        Some(Answer { bytes, used: Used::default(), begun })
    }

    pub(crate) fn end_segment(&mut self, answer: &mut Answer, replies: &[u8]) {
        let used = self.sessions.take_used(Bundle::SESSION);
        used.touched.put_bits(&mut answer.bytes);
        used.written.put_bits(&mut answer.bytes);
        put_slice(&mut answer.bytes, replies);
        answer.used.touched.insert_all(&used.touched);
        answer.used.written.insert_all(&used.written);
    }

    /// Issues the receipt of a bundle, and answers it once its units have met their level.
    pub(crate) fn end_bundle(&mut self, cx: &Context, bundle: &Bundle, answer: Answer) {
        let Answer { bytes, used, begun } = answer;
        let requester = bundle.reply_to.requester;
        let outcome = Outcome::Value(bytes);
        self.forwards.note_used(requester, &used.touched);
        let fenced = self.forwards.fenced(requester);
        if let Some((sender, id)) = fenced
            && !used.written.is_empty()
        {
            self.proposals.note_forwarded(routing_shard(bundle.shard), sender, id);
        }
        // The receipt vouches for what was only read, too: that may have been a proposal. A fenced
        // bundle needs one even if it has not written, since a later one may raise the mark.
        if !used.written.is_empty() || fenced.is_some() {
            let shards = Vec::from_iter(used.touched.iter());
            let shards = (routing_shard(bundle.shard), shards.iter().copied());
            self.forwarder().issue_receipt(cx, bundle.reply_to, shards, bundle.level, &outcome);
        }
        let id = self.transactions.new_id();
        let units_count = self.turn.await_since(begun, Requester::Transaction(id));
        if units_count == 0 {
            self.reply(requester, outcome, false);
        } else {
            let reply = Queued { requester, outcome, is_sloppy: false };
            self.transactions.await_parts(id, units_count, reply);
        }
    }
}

/// The shard by which a bundle is routed: its only one, or any if all have the same primary.
fn routing_shard(only: Option<u16>) -> u16 {
    only.unwrap_or(0)
}

fn read_segment<'a>(reader: &mut Reader<'a>) -> Result<(Used, &'a [u8]), DecodeError> {
    let used =
        Used { touched: ShardSet::read_bits(reader)?, written: ShardSet::read_bits(reader)? };
    Ok((used, reader.slice("replies", usize::MAX)?))
}
