//! Takes what comes from the datacenters with which this one shares a home: see [`crate::homes`].

use api::{Away, CallError};
use causality::NodeId;
use wire::{Causes, ControlMessage, HomeProbe, RequestId};

use super::Coordinator;
use crate::calls::WaitingFor;
use crate::calls::call::IncomingCall;
use crate::calls::envelope::{Role, note_taken};
use crate::cluster::homes::Place;
use crate::context::Context;
use crate::homes::arrivals::Arrival;
use crate::homes::moves::Activity;
use crate::homes::order_at_home;

impl Coordinator {
    /// Takes a call for this datacenter as its keyspace's home, now or when its causes are here.
    pub(super) fn on_call_from_afar(
        &mut self,
        cx: &mut Context,
        (from, role): (NodeId, Role),
        mut causes: Causes,
        incoming: IncomingCall,
    ) {
        if !self.arrivals.must_wait(cx, from, &mut causes) {
            self.on_forward_as_primary(cx, incoming, from, role);
        } else if self.is_full(cx) {
            self.forwards.pin_sequence(cx, from, role, incoming.requester, None);
            self.fail(incoming.requester, CallError::Busy);
        } else {
            marks::hit!(home_call_awaits_causes);
            let id = self.calls.queue(cx, incoming, WaitingFor::Causes { from, role });
            self.arrivals.push(cx, from, causes, Arrival::Call(id));
        }
    }

    /// The same for anything else.
    pub(crate) fn arrive(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        mut causes: Causes,
        arrival: Arrival,
    ) {
        if self.arrivals.must_wait(cx, from, &mut causes) {
            marks::hit!(home_arrival_awaits_causes);
            self.arrivals.push(cx, from, causes, arrival);
        } else {
            self.take(cx, from, arrival);
        }
    }

    /// Takes the arrivals whose causes have come.
    #[inline]
    pub(crate) fn take_arrivals(&mut self, cx: &mut Context) {
        for from in self.arrivals.peers() {
            while !self.calls.has_answered_enough()
                && let Some(arrival) = self.arrivals.pop(cx, &self.calls, from)
            {
                self.take(cx, from, arrival);
            }
        }
    }

    fn take(&mut self, cx: &mut Context, from: NodeId, arrival: Arrival) {
        match arrival {
            Arrival::Call(id) => {
                let queued = self.calls.dequeue(id).expect("it is in time");
                let WaitingFor::Causes { role, .. } = queued.reason else {
                    unreachable!("an arrival waits for its causes");
                };
                self.on_forward_as_primary(cx, queued.incoming, from, role);
            }
            Arrival::Answer(request, answer, size) => {
                note_taken(cx, from, request, size);
                if let Some(answer) = self.arrivals.confirm(cx, &self.calls, from, request, answer)
                {
                    self.forwarder().on_answer(cx, from, request, *answer);
                }
            }
            Arrival::Request(probe) => self.homing.answer_probe(cx, &self.primaries, from, probe),
            Arrival::Response(probe) => self.homing.note_answer(cx, from, &probe),
            Arrival::Confirm(request) => {
                cx.send(from, ControlMessage::CausesResponse { request }.into());
            }
        }
    }

    pub(crate) fn on_causes_response(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        request: RequestId,
    ) {
        if let Some((home, answer)) = self.arrivals.on_confirmed(from, request) {
            self.forwarder().on_answer(cx, home, request, *answer);
        }
    }

    /// Probes the homes, and acts on their silence.
    pub(crate) fn probe_homes(&mut self, cx: &mut Context) {
        if self.homing.next_deadline(cx).is_none_or(|due| cx.now < due) {
            return;
        }
        let is_held = self.is_in_transaction();
        let is_held_long = self.homing.probe_homes(cx, &self.primaries, is_held);
        self.leave_silent_homes(cx);
        self.leader().review_groups(cx);
        if is_held_long {
            self.wait_for_script(cx);
        }
    }

    pub(crate) fn on_homes_changed(&mut self, cx: &Context) {
        self.moves.on_homes_changed(cx);
        self.primaries.schedule_now();
        self.groups.wake_all();
    }

    pub(crate) fn advance_moves(&mut self, cx: &mut Context) {
        let activity = Activity {
            calls: &self.calls,
            primaries: &self.primaries,
            is_in_transaction: self.is_in_transaction(),
            may_write: &|keyspace| {
                self.transactions.may_write(keyspace) || self.groups.has(keyspace)
            },
        };
        self.moves.advance(cx, &activity);
    }

    /// Keeps a long script from being taken for the loss of a leader, or of its majority.
    fn wait_for_script(&mut self, cx: &mut Context) {
        self.calls.postpone(cx.deadline(), |reason| reason == WaitingFor::Batch);
        if !self.groups.is_running_transaction() {
            return;
        }
        self.calls.postpone(cx.deadline(), |reason| matches!(reason, WaitingFor::Causes { .. }));
        let is_afar = |node| cx.datacenter_of(node) != Some(&cx.config.datacenter);
        let told = cx.other_members().filter(|node| is_afar(*node) && cx.is_reachable(*node));
        for node in Vec::from_iter(told) {
            cx.send(node, ControlMessage::HomeResponse(HomeProbe::default()).into());
        }
    }

    pub(crate) fn on_home_request(&mut self, cx: &mut Context, from: NodeId, mut probe: HomeProbe) {
        if self.primaries.primary_count() > 0 {
            let causes = std::mem::take(&mut probe.causes);
            self.arrive(cx, from, causes, Arrival::Request(probe));
        }
    }

    pub(crate) fn on_home_response(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        mut probe: HomeProbe,
    ) {
        let causes = std::mem::take(&mut probe.causes);
        self.arrive(cx, from, causes, Arrival::Response(probe));
    }

    /// Parks a call that was routed before its keyspace got a home, or another one.
    pub(super) fn park_for_home(&mut self, cx: &mut Context, mut incoming: IncomingCall) {
        order_at_home(cx, &mut incoming.call);
        self.park(cx, incoming);
    }

    /// Whether a call that has found no primary may run without one, as far as homes go.
    pub(super) fn may_run_unordered(&self, cx: &Context, incoming: &IncomingCall) -> bool {
        match cx.place_of(&incoming.call) {
            _ if self.forwards.is_from_afar(incoming.requester) => false,
            Place::Anywhere | Place::Here => true,
            // A primary waits until it knows whether the home is away.
            Place::Afar(_, Away::Merge) => !self.primaries.leads(cx.now, incoming.shard),
            Place::Afar(_, Away::Refuse)
            | Place::Agreed(..)
            | Place::First(_)
            | Place::Moving
            | Place::Several => false,
        }
    }
}
