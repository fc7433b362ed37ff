//! Routes a call from a client or a peer: it runs here, is forwarded, or waits for a primary.

use api::{Call, CallError, CallOrder, Operation, UserTag};
use causality::{Instant, NodeId};

use super::pipelines::{Access, Mode, Position, Sender};
use super::reads::needs_no_read_phase;
use super::transactions::RunTime;
use super::{Coordinator, role_without_primary};
use crate::calls::admission::shard_of_call;
use crate::calls::call::{IncomingCall, Needs};
use crate::calls::envelope::{ForwardedCall, Role};
use crate::calls::fallback_nodes::first_fallback_node;
use crate::calls::{WaitingFor, envelope};
use crate::cluster::homes::Place;
use crate::cluster::levels::{Requirement, RunAs};
use crate::context::Context;
use crate::event::{RequestId, Requester};
use crate::forwarding::{PeerCall, level_of};
use crate::homes::{order_at_home, route_to_first, routing_error};
use crate::mutation::Mutation;
use crate::primaries::has_one_primary;
use crate::primaries::route::{Route, is_for_primary, needs_primary};
use crate::timing::FAILOVER_MS;

/// The work budget per event for starting held calls: their number plus the elements they touch.
pub(super) const RELEASE_WORK_MAX: u64 = 512;

/// A call that waits for a primary.
#[derive(Debug)]
pub(super) struct Parked {
    id: wire::RequestId,
    since: Instant,
}

impl Coordinator {
    /// Handles a client's call.
    pub(crate) fn on_call(&mut self, cx: &mut Context, request: RequestId, mut call: Call) {
        self.calls.note_begun(request);
        if cx.is_starting() {
            return self.await_startup(cx, request, call);
        }
        if matches!(call.operation, Operation::Commands(_)) {
            return self.add_to_bundle(cx, request, call);
        }
        order_at_home(cx, &mut call);
        let requester = Requester::Client(request);
        let Some(shard) = shard_of_call(cx, &call) else {
            self.fail(requester, CallError::EmptyKey);
            return;
        };
        // No primary will ever be elected for a shard that does not exist.
        if shard >= cx.topology.shard_count() {
            return self.fail(requester, CallError::NoOwner);
        }
        let (needs, deadline) = (Needs::Nothing, cx.deadline());
        let incoming = IncomingCall::new(requester, shard, call, needs, deadline);
        self.enter_turn(cx, shard, &incoming.call);
        self.start_or_hold(cx, incoming);
        self.turn.is_joining = false;
    }

    /// Starts a client's call, unless it would overtake an earlier one of its session.
    fn start_or_hold(&mut self, cx: &mut Context, incoming: IncomingCall) {
        let IncomingCall { requester, shard, .. } = incoming;
        let route = self.route(cx, &incoming);
        let Some(session) = incoming.call.session else {
            self.dispatch(cx, incoming, route, None);
            return;
        };
        let position = self.pipelines.next_position(Sender::Session(session));
        let access = access(cx, &incoming, route);
        if !self.pipelines.must_hold(position, access) {
            self.start(cx, incoming, route, position, access);
        } else if self.is_full(cx) {
            self.fail(requester, CallError::Busy);
        } else {
            if matches!(route, Route::Here | Route::Near) {
                self.disk_reads.begin(cx, shard, &incoming.call);
            }
            self.pipelines.hold(cx, &mut self.calls, position, incoming);
        }
    }

    /// Starts the held calls that can no longer overtake an earlier call.
    pub(crate) fn release_held(&mut self, cx: &mut Context) {
        let mut work_end = cx.counts.elements + RELEASE_WORK_MAX;
        while cx.counts.elements < work_end && !self.calls.has_answered_enough() {
            work_end -= 1;
            let released = self.pipelines.release(&mut self.calls);
            let Some((mut held, mut call, needs_backoff)) = released else { return };
            call.deadline = cx.due(call.deadline);
            let position = held.position;
            let incoming = &call;
            if self.pipelines.is_cancelled(position) {
                self.fail(incoming.requester, CallError::AfterUnanswered);
                continue;
            }
            if held.is_overtaken {
                marks::hit!(overtaken_call_failed);
                self.pipelines.cancel_after(position);
                self.fail(incoming.requester, CallError::Unanswered);
                continue;
            }
            let route = if needs_backoff { Route::Later } else { self.route(cx, incoming) };
            let access = match (position.sender, route) {
                (Sender::Peer(..), _) => peer_access(cx, incoming, route),
                // Only for held calls: a proxy retries a single call itself.
                (_, Route::ViaProxy(node))
                    if cx.topology.is_near(node) && may_join_sequence(cx, incoming) =>
                {
                    Access { mode: Mode::ProxiedSequence(node), ..access(cx, incoming, route) }
                }
                _ => access(cx, incoming, route),
            };
            let is_late = incoming.deadline <= cx.now;
            if self.pipelines.must_hold(position, access)
                || !is_late && route == Route::Here && self.read_ahead(cx, &mut held, incoming)
            {
                self.pipelines.put_back(&mut self.calls, held, call);
            } else if let Sender::Peer(from, role) = position.sender {
                // The peer knows whether its client still waits, and then sends the call again.
                let route = if is_late { Route::Near } else { route };
                self.start_for_peer(cx, call, (from, role), route, Some(position));
            } else if is_late {
                self.fail(call.requester, call.timeout_error(CallError::Busy));
            } else {
                self.start(cx, call, route, position, access);
            }
        }
    }

    /// Dispatches a session's call, and records it as in flight unless it has run.
    #[inline]
    fn start(
        &mut self,
        cx: &mut Context,
        incoming: IncomingCall,
        route: Route,
        position: Position,
        access: Access,
    ) {
        let (requester, is_write) = (incoming.requester, incoming.call.operation.is_write());
        // The driver runs a transaction later, perhaps over several turns.
        let is_atomic = matches!(incoming.call.operation, Operation::Atomic { .. });
        if let Mode::Sequence(_) | Mode::ProxiedSequence(_) = access.mode {
            let sequence = self.pipelines.begin(requester, position, access, is_write);
            self.dispatch(cx, incoming, route, Some(sequence));
        } else if let Mode::Batch(..) = access.mode {
            self.pipelines.begin(requester, position, access, is_write);
            self.dispatch(cx, incoming, route, None);
        } else if !self.dispatch(cx, incoming, route, None) || is_atomic {
            self.pipelines.begin(requester, position, access, is_write);
        }
    }

    /// Returns where a call on a shard runs.
    pub(super) fn route(&self, cx: &Context, incoming: &IncomingCall) -> Route {
        if self.is_abandoned(incoming.requester, incoming.shard) {
            // A peer's call for a primary never takes this route: it is sent back.
            return Route::Near;
        }
        let local = self.primaries.route_to_primary(cx, incoming.shard, &incoming.call);
        let route = match cx.place_of(&incoming.call) {
            Place::Anywhere | Place::Here => local,
            // Its sender has yet to hear of the home, and takes the proposals for all that counts.
            _ if self.forwards.fenced(incoming.requester).is_some() => Route::Near,
            Place::Afar(home, away) => self.homing.route(cx, incoming.shard, (home, away), local),
            Place::Agreed(_, home) => self.homing.route_to_leader(cx, incoming.shard, home, local),
            Place::First(name) => route_to_first(cx, incoming.shard, name, local),
            Place::Moving => Route::Later,
            Place::Several => Route::Nowhere,
        };
        match route {
            Route::Here | Route::Home(_) if self.is_in_transaction() => Route::Later,
            Route::Here if self.awaits_followers(cx, incoming.shard, &incoming.call) => {
                Route::Later
            }
            Route::Here if cx.backlogs.is_throttling(cx.now) && is_throttled(&incoming.call) => {
                marks::hit!(write_throttled);
                Route::Later
            }
            route => route,
        }
    }

    #[inline]
    pub(super) fn is_abandoned(&self, requester: Requester, shard: u16) -> bool {
        matches!(requester, Requester::Peer(_))
            && self.forwards.is_abandoned(requester, self.primaries.term_of(shard))
    }

    /// Whether a write must wait until a majority takes this primary's proposals. If none is in
    /// reach, it is refused instead.
    pub(super) fn awaits_followers(&self, cx: &Context, shard: u16, call: &Call) -> bool {
        call.operation.is_write()
            && !self.may_propose(cx, shard, call.write)
            && needs_primary(cx, shard, call)
    }

    /// Runs, forwards or parks a call, according to its route; returns whether it has run.
    pub(super) fn dispatch(
        &mut self,
        cx: &mut Context,
        mut incoming: IncomingCall,
        route: Route,
        sequence: Option<u64>,
    ) -> bool {
        let shard = incoming.shard;
        let is_here = match route {
            Route::Here => true,
            Route::Near => can_run(cx, &incoming),
            _ => false,
        };
        // A forwarded call already carries its session's needs.
        let session = incoming.call.session;
        if session.is_some() && incoming.call.operation.spans_all() {
            let owner = match route {
                Route::Primary(node) | Route::Home(node) => Some(node),
                _ => is_here.then_some(cx.config.me),
            };
            incoming.needs = self.sessions.needs_of_transaction(cx, session, shard, owner);
        } else if session.is_some() {
            incoming.needs = self.sessions.needs_of(cx, session, shard, is_here);
        }
        if route == Route::Near && is_for_primary(cx, &incoming.call) {
            self.primaries.counts.unordered += 1;
        }
        match route {
            Route::Here => return self.coordinate(cx, incoming, RunAs::Primary),
            Route::Later => self.park(cx, incoming),
            _ if self.forwards.is_from_afar(incoming.requester) => {
                self.fail(incoming.requester, CallError::NoPrimary);
            }
            // A peer's write that has waited here while this node gave up its term. Its sender may
            // get the proof that the term has discarded it, so it must take effect nowhere else.
            _ if self.forwards.fenced(incoming.requester).is_some() => {
                marks::hit!(fenced_write_sent_back);
                self.fail(incoming.requester, CallError::NoPrimary);
            }
            Route::Near if is_here => {
                let run_as = role_without_primary(cx, &incoming.call);
                return self.coordinate(cx, incoming, run_as);
            }
            Route::Near => self.forward(cx, incoming),
            Route::Primary(node) | Route::ViaProxy(node) => {
                self.primaries.counts.forwarded += 1;
                let role = if route == Route::Primary(node) { Role::Primary } else { Role::Proxy };
                self.forward_to(cx, node, incoming, role(sequence));
            }
            Route::Home(node) => {
                self.forward_to(cx, node, incoming, Role::Home(sequence));
            }
            Route::Nowhere => {
                self.fail(incoming.requester, routing_error(cx, incoming.shard, &incoming.call));
            }
        }
        false
    }

    /// Parks a call until its shard has a primary; fails it with `Busy` if too many are pending.
    pub(super) fn park(&mut self, cx: &mut Context, incoming: IncomingCall) {
        if self.is_full(cx) {
            return self.fail(incoming.requester, CallError::Busy);
        }
        if self.pipelines.is_in_batch(incoming.requester) {
            marks::hit!(call_left_its_batch);
            return self.pipelines.retry(cx, &mut self.calls, incoming);
        }
        self.primaries.note_waiting(cx.now);
        let id = self.calls.queue(cx, incoming, WaitingFor::Primary);
        self.parked.push(Parked { id, since: cx.now });
    }

    /// Resumes the calls that have waited for a primary.
    fn retry_parked(&mut self, cx: &mut Context) {
        for Parked { id, mut since } in std::mem::take(&mut self.parked) {
            let Some(mut incoming) = self.calls.take(id) else { continue };
            if self.is_in_transaction() {
                // Time spent waiting for a script does not count.
                incoming.deadline = cx.deadline();
                since = cx.now;
            }
            let route = self.route(cx, &incoming);
            let is_late = cx.due(incoming.deadline) <= cx.now;
            let must_run_unordered = || {
                cx.due(since.plus(FAILOVER_MS)) <= cx.now
                    && cx.serves(incoming.shard)
                    && !cx.backlogs.is_throttling(cx.now)
                    && !needs_primary(cx, incoming.shard, &incoming.call)
                    && self.forwards.fenced(incoming.requester).is_none()
                    && self.may_run_unordered(cx, &incoming)
            };
            if self.transactions.run_time == RunTime::TooLong {
                self.fail(incoming.requester, CallError::HeldUp);
            } else if is_late
                || self.calls.has_answered_enough()
                || route == Route::Later && !must_run_unordered()
            {
                self.calls.queue_as(id, incoming, WaitingFor::Primary);
                self.parked.push(Parked { id, since });
            } else if route == Route::Near && self.forwards.is_for_primary(incoming.requester) {
                marks::hit!(parked_call_lost_majority);
                // This node has lost its majority. The sender may still find the primary.
                self.fail(incoming.requester, CallError::NoPrimary);
            } else {
                incoming.deadline = cx.due(incoming.deadline);
                if route == Route::Later {
                    self.primaries.counts.unordered += 1;
                    self.coordinate(cx, incoming, RunAs::StandIn);
                } else {
                    self.dispatch(cx, incoming, route, None);
                }
            }
        }
    }

    /// Forwards a call to the nearest owner, or to a fallback node if there is none.
    pub(super) fn forward(&mut self, cx: &mut Context, incoming: IncomingCall) {
        let shard = incoming.shard;
        let role = match incoming.call.order {
            CallOrder::Primary => Role::NoPrimary,
            CallOrder::Near => Role::Near,
        };
        if let Some(to) = self.forwards.next_owner(cx, &self.calls, &incoming, &[]) {
            self.forward_to(cx, to, incoming, role);
            return;
        }
        let owners = cx.topology.owners(shard);
        let level = level_of(&incoming.call);
        let mut others = owners.iter().filter(|owner| owner.node != cx.config.me);
        if cx.topology.is_owner(shard, cx.config.me) {
            // This owner cannot serve the shard yet, and no other is available.
            self.fail(incoming.requester, CallError::NoOwner);
            return;
        }
        let is_out_of_reach = others.all(|owner| !cx.is_reachable(owner.node));
        if !is_out_of_reach && !cx.is_sloppy() {
            let missed = Requirement::new(level, &owners).missed(|_| false);
            self.fail(incoming.requester, missed);
            return;
        }
        match first_fallback_node(cx, shard) {
            me if me == cx.config.me => self.run_on_fallback(cx, &incoming),
            to => self.forward_to(cx, to, incoming, role),
        }
    }

    /// Forwards a call to a node; fails it with `Busy` if too many are pending.
    pub(super) fn forward_to(
        &mut self,
        cx: &mut Context,
        to: NodeId,
        incoming: IncomingCall,
        role: Role,
    ) {
        assert!(self.forwards.fenced(incoming.requester).is_none(), "a fenced write stays here");
        if self.is_full(cx) && !matches!(incoming.requester, Requester::Mover(_)) {
            return self.fail(incoming.requester, CallError::Busy);
        }
        self.forwarder().forward_to(cx, to, incoming, role, Vec::new());
    }

    /// Runs a call for a peer. Malformed requests are dropped: the peer's deadline ends the wait.
    pub(crate) fn on_forward(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        request: wire::RequestId,
        user: UserTag,
        bytes: &[u8],
    ) {
        let Ok(mut forwarded) = envelope::decode_call(bytes) else { return };
        cx.hear_winning_deletes(forwarded.winning_deletes);
        order_at_home(cx, &mut forwarded.call);
        let shard = shard_of_call(cx, &forwarded.call);
        let peer_call = PeerCall::new(from, request, user, &forwarded, shard);
        let PeerCall { is_ordered, at_home, .. } = peer_call;
        let ForwardedCall { call, role, needs, timeout_ms, causes, .. } = forwarded;
        let requester = self.forwards.accept(peer_call);
        let Some(timeout_ms) = cx.time_left(timeout_ms) else {
            // After a stall the age of a call is a guess. A peer that still waits sends it again.
            self.forwards.pin_sequence(cx, from, role, requester, None);
            let error = if is_ordered { CallError::NoPrimary } else { CallError::NoOwner };
            return self.fail(requester, error);
        };
        if let Operation::Commands(commands) = call.operation {
            return self.admit_bundle(cx, requester, call.write, &needs, commands);
        }
        let Some(shard) = shard else { return self.fail(requester, CallError::EmptyKey) };
        // An answer to another datacenter names its causes, which unsealed writes are not yet.
        if at_home.is_some() {
            self.seal(cx);
        } else {
            self.enter_turn(cx, shard, &call);
        }
        let deadline = cx.deadline().min(cx.now.plus(timeout_ms));
        let incoming = IncomingCall::new(requester, shard, call, needs, deadline);
        if cx.is_mutated(Mutation::ForwardedTwice) && cx.serves(shard) {
            let again = IncomingCall { requester: Requester::Peer(u64::MAX), ..incoming.clone() };
            self.coordinate(cx, again, RunAs::Owner);
        }
        if at_home.is_some() {
            self.on_call_from_afar(cx, (from, role), causes, incoming);
        } else if role.is_ordered() {
            self.on_forward_as_primary(cx, incoming, from, role);
        } else if needs_primary(cx, shard, &incoming.call) {
            // The sender reaches no majority, but this node does.
            self.on_forward_as_primary(cx, incoming, from, Role::Proxy(None));
        } else if can_run(cx, &incoming) {
            let run_as = role_without_primary(cx, &incoming.call);
            self.coordinate(cx, incoming, run_as);
        } else if cx.topology.is_owner(shard, cx.config.me) {
            // An owner that cannot serve yet is not its own fallback; other owners may serve.
            self.fail(requester, CallError::NoOwner);
        } else {
            // Never forwarded twice: two nodes that disagree would bounce it back and forth.
            self.run_on_fallback(cx, &incoming);
        }
        self.turn.is_joining = false;
    }

    /// Handles a call from a peer that believes this node is the primary, or a proxy to it.
    pub(super) fn on_forward_as_primary(
        &mut self,
        cx: &mut Context,
        incoming: IncomingCall,
        from: NodeId,
        role: Role,
    ) {
        let sender = role.sequence().map(|_| Sender::Peer(from, role));
        let route = self.route(cx, &incoming);
        match sender.map(|sender| self.pipelines.next_position(sender)) {
            Some(position)
                if self.pipelines.must_hold(position, peer_access(cx, &incoming, route)) =>
            {
                marks::hit!(forwarded_call_held_in_sequence);
                if self.is_full(cx) {
                    self.forwards.pin_sequence(cx, from, role, incoming.requester, None);
                    return self.fail(incoming.requester, CallError::Busy);
                }
                self.disk_reads.begin(cx, incoming.shard, &incoming.call);
                self.pipelines.hold(cx, &mut self.calls, position, incoming);
            }
            position => self.start_for_peer(cx, incoming, (from, role), route, position),
        }
    }

    /// Runs, passes on or refuses a peer's call that no earlier one of its sequence holds up.
    fn start_for_peer(
        &mut self,
        cx: &mut Context,
        incoming: IncomingCall,
        (from, role): (NodeId, Role),
        route: Route,
        position: Option<Position>,
    ) {
        let (requester, mut passed_to) = (incoming.requester, None);
        // Should two sequences get the same id, calls are only refused and retried.
        let own_id = |id: u64| id ^ u64::from(from.0) << 32;
        match route {
            _ if self.forwards.could_overtake(from, role, route) => {
                marks::hit!(rest_of_sequence_refused);
                self.fail(requester, CallError::NoPrimary);
            }
            Route::Here
                if let Some(position) = position
                    && let access @ Access { mode: Mode::Batch(..), .. } =
                        peer_access(cx, &incoming, route) =>
            {
                let is_write = incoming.call.operation.is_write();
                self.pipelines.begin(requester, position, access, is_write);
                self.coordinate(cx, incoming, RunAs::Primary);
                return;
            }
            Route::Here => {
                let is_atomic = matches!(incoming.call.operation, Operation::Atomic { .. });
                let has_run = self.coordinate(cx, incoming, RunAs::Primary);
                // The driver runs a transaction after this event, and it may wait for the disk or
                // take long. What its client has sent behind it waits, and is not told `BUSY`.
                if let Some(position) = position
                    && (!has_run || is_atomic)
                {
                    self.pipelines.begin(requester, position, Access::ALONE, false);
                }
                return;
            }
            Route::Primary(node) if let Role::Proxy(sequence) = role => {
                passed_to = Some(route);
                self.forward_to(cx, node, incoming, Role::Primary(sequence.map(own_id)));
            }
            Route::Home(node) if let Role::Primary(sequence) | Role::Proxy(sequence) = role => {
                passed_to = Some(route);
                self.forward_to(cx, node, incoming, Role::Home(sequence.map(own_id)));
            }
            Route::Nowhere => {
                return self.fail(requester, routing_error(cx, incoming.shard, &incoming.call));
            }
            Route::Later => self.park(cx, incoming),

            // The sender has newer information on the primary, or will soon.
            Route::Primary(_) | Route::ViaProxy(_) | Route::Home(_) | Route::Near => {
                self.fail(incoming.requester, CallError::NoPrimary);
            }
        }
        self.forwards.pin_sequence(cx, from, role, requester, passed_to);
    }

    /// Runs elections and claims when they are due, and routes the calls that wait for a primary.
    pub(crate) fn tick_primaries(&mut self, cx: &mut Context) {
        if !self.primaries.is_due(cx.now) {
            return;
        }
        // A transaction that the driver has yet to run may write to any shard.
        let busy = match self.is_in_transaction() || !cx.out.commands.is_empty() {
            true => (0..cx.topology.shard_count()).collect(),
            false => self.calls.led_shards().chain(self.proposals.busy_shards()).collect(),
        };
        self.primaries.note_in_sync(self.proposals.in_sync());
        self.primaries.run_elections(cx, &busy);
        self.retry_parked(cx);
        self.primaries.schedule(cx.now, !self.parked.is_empty());
    }
}

/// Whether a call waits while `replication_lag_max_ms` slows writes down. An operator's does not.
pub(super) fn is_throttled(call: &Call) -> bool {
    call.operation.is_write() && call.keyspace != cells::Keyspace::OWN
}

/// Whether this node serves all that a call for any owner may use.
pub(super) fn can_run(cx: &Context, IncomingCall { shard, call, .. }: &IncomingCall) -> bool {
    let is_for_all = call.operation.spans_all() && has_one_primary(cx);
    if is_for_all { cx.serves_all() } else { cx.serves(*shard) }
}

/// Decides with which calls of its session a call may be in flight.
#[inline]
fn access(cx: &Context, incoming: &IncomingCall, route: Route) -> Access {
    let (shard, call) = (incoming.shard, &incoming.call);
    let spans_all = has_one_order(cx, incoming) || call.operation.spans_all();
    let mode = match route {
        Route::Primary(node) | Route::Home(node) if may_join_sequence(cx, incoming) => {
            match cx.place_of(call) {
                Place::Afar(..) | Place::Agreed(..) => Mode::ProxiedSequence(node),
                _ => Mode::Sequence(node),
            }
        }
        Route::Here if let Place::Agreed(keyspace, _) = cx.place_of(call) => {
            Mode::Batch(keyspace, shard)
        }
        _ if spans_all || call.operation.is_write() => Mode::Exclusive,
        _ => Mode::Read,
    };
    Access { shard: (!spans_all).then_some(shard), mode }
}

/// The same for a call of a peer's sequence.
fn peer_access(cx: &Context, incoming: &IncomingCall, route: Route) -> Access {
    match (route, cx.place_of(&incoming.call)) {
        (Route::Here, Place::Agreed(keyspace, _)) => {
            Access { shard: None, mode: Mode::Batch(keyspace, incoming.shard) }
        }
        _ => Access::ALONE,
    }
}

/// Whether a call is kept in order with those of its session on all keys. With agreement, that
/// would cost a round trip for each call.
#[inline]
pub(super) fn has_one_order(cx: &Context, IncomingCall { call, .. }: &IncomingCall) -> bool {
    call.order == CallOrder::Primary
        && cx.topology.has_same_candidates()
        && !matches!(cx.place_of(call), Place::Agreed(..))
}

/// Whether a call may travel behind others. Reads that need no order among themselves are quicker
/// side by side, if the primary must ask other owners for each.
fn may_join_sequence(cx: &Context, incoming: &IncomingCall) -> bool {
    needs_no_read_phase(cx, incoming.shard, &incoming.call) || has_one_order(cx, incoming)
}
