//! Probing, suspecting, refuting: SWIM with Lifeguard's three amendments.
//!
//! Each period one peer is pinged. If it does not answer, other peers are asked to ping it. If that
//! fails too, it is suspected and notified, and has time to refute. Otherwise rumours and timers
//! mark it down on all nodes, until it announces a later incarnation.

use causality::NodeId;
use sorted::VecSet;

use super::Gossip;
use super::reconcile::pick;
use crate::event::Output;
use crate::ids::{Heartbeat, Identity, Incarnation, Millis, ProbeId};
use crate::liveness::{Probe, Relayed, Status, Suspicion, SuspicionTimes};
use crate::message::{Body, Claim, Rumor};
use crate::timers::Timer;

/// How many other peers are asked to probe a peer that has not answered.
const RELAY_COUNT: usize = 3;

impl Gossip {
    /// Ends the probe in flight, if it is still unanswered, and starts the next.
    pub(super) fn run_probe(&mut self, out: &mut Vec<Output>) {
        self.conclude_probe(out);
        let period = self.health.stretch(self.config.probe_interval);
        self.timers.set(Timer::Probe, self.now.plus(period));
        let Some(target) = self.peers.next_target(&mut self.rng) else { return };
        let id = self.new_probe_id();
        self.probe = Some(Probe { id, target, relays_silent: VecSet::new() });
        let timeout = self.health.stretch(self.config.probe_timeout);
        self.timers.set(Timer::ProbeRelays, self.now.plus(timeout));
        self.send(target.node, Body::Ping { probe: id }, out);
    }

    fn conclude_probe(&mut self, out: &mut Vec<Output>) {
        self.timers.clear(Timer::ProbeRelays);
        let Some(probe) = self.probe.take() else { return };
        // If a relay did not answer either, the failure may be this node's own.
        if !probe.relays_silent.is_empty() {
            self.health.worsen();
        }
        let Some(peer) = self.peers.get(probe.target.node) else { return };
        if peer.generation == Some(probe.target.generation) {
            self.suspect(probe.target, peer.incarnation, &[self.me.node], out);
            self.send(probe.target.node, Body::Notice, out);
        }
    }

    pub(super) fn ask_relays(&mut self, out: &mut Vec<Output>) {
        let Some(Probe { id, target, .. }) = self.probe else { return };
        // One more than needed, in case the target is drawn.
        let mut relays = pick(&mut self.rng, self.peers.reachable(), RELAY_COUNT + 1);
        relays.retain(|node| *node != target.node);
        relays.truncate(RELAY_COUNT);
        for node in &relays {
            self.send(*node, Body::Relay { probe: id, target: target.node }, out);
        }
        if let Some(probe) = &mut self.probe {
            probe.relays_silent.extend(relays);
        }
    }

    pub(super) fn on_pong(&mut self, sender: Identity, id: ProbeId, out: &mut Vec<Output>) {
        if self.probe.as_ref().is_some_and(|probe| (probe.id, probe.target) == (id, sender)) {
            self.succeed();
        }
        let Some(relayed) = self.relays.close_answered(id, sender.node) else { return };
        self.timers.clear(Timer::Relay(id));
        let Some(peer) = self.peers.get(sender.node) else { return };
        let body = Body::Relayed {
            probe: relayed.origin_probe,
            target: sender,
            incarnation: peer.incarnation,
            heartbeat: peer.heartbeat.unwrap_or_default(),
        };
        self.answer_origin(relayed, body, out);
    }

    pub(super) fn on_relayed(
        &mut self,
        id: ProbeId,
        target: Identity,
        incarnation: Incarnation,
        heartbeat: Heartbeat,
        out: &mut Vec<Output>,
    ) {
        if self.probe.as_ref().is_some_and(|probe| (probe.id, probe.target) == (id, target)) {
            self.succeed();
            self.on_heartbeat(target, incarnation, heartbeat, out);
        }
    }

    pub(super) fn on_unreached(&mut self, relay: NodeId, id: ProbeId) {
        if let Some(probe) = self.probe.as_mut().filter(|probe| probe.id == id) {
            probe.relays_silent.remove(&relay);
        }
    }

    fn succeed(&mut self) {
        self.probe = None;
        self.timers.clear(Timer::ProbeRelays);
        self.health.improve();
    }

    /// Pings for another node, if it is a peer and the table of relays has room.
    pub(super) fn relay(
        &mut self,
        origin: Identity,
        origin_probe: ProbeId,
        target: NodeId,
        out: &mut Vec<Output>,
    ) {
        if self.peers.get(target).is_none() {
            return;
        }
        let id = self.new_probe_id();
        let relayed = Relayed { origin: origin.node, origin_probe, target };
        if self.relays.open(id, relayed) {
            // Shorter than the origin's timeout, so that the negative answer arrives in time.
            let timeout = Millis(self.config.probe_timeout.0 * 4 / 5);
            self.timers.set(Timer::Relay(id), self.now.plus(timeout));
            self.send(target, Body::Ping { probe: id }, out);
        }
    }

    pub(super) fn give_up_relay(&mut self, id: ProbeId, out: &mut Vec<Output>) {
        if let Some(relayed) = self.relays.close(id) {
            let body = Body::Unreached { probe: relayed.origin_probe };
            self.answer_origin(relayed, body, out);
        }
    }

    /// Answers the node that asked for a relay, unless it was removed in the meantime.
    fn answer_origin(&mut self, relayed: Relayed, body: Body, out: &mut Vec<Output>) {
        if self.peers.get(relayed.origin).is_some() {
            self.send(relayed.origin, body, out);
        }
    }

    /// Handles a suspicion against one incarnation of a peer.
    pub(super) fn suspect(
        &mut self,
        subject: Identity,
        incarnation: Incarnation,
        accusers: &[NodeId],
        out: &mut Vec<Output>,
    ) {
        let times = SuspicionTimes::new(&self.config, self.node_count());
        let Some(peer) = self.peers.get_mut(subject.node) else { return };
        let is_later = incarnation > peer.incarnation;
        let is_same = incarnation == peer.incarnation;
        let starts = match &mut peer.status {
            // A peer never heard from already counts as down.
            Status::Unknown => false,
            Status::Alive => is_same || is_later,
            Status::Suspect(suspicion) if is_same => {
                if suspicion.confirm(accusers) {
                    self.spread_suspicion(subject);
                }
                return;
            }
            Status::Suspect(_) | Status::Down => is_later,
        };
        if starts && !accusers.is_empty() {
            peer.incarnation = incarnation;
            let suspicion = Suspicion::new(self.now, accusers, times);
            self.change_status(subject, Status::Suspect(Box::new(suspicion)), out);
            self.spread_suspicion(subject);
        }
    }

    /// Resets the deadline of a suspicion and gossips its accusers.
    fn spread_suspicion(&mut self, subject: Identity) {
        let Some(rumor) = self.claim_against(subject.node) else { return };
        let Some(peer) = self.peers.get(subject.node) else { return };
        if let Status::Suspect(suspicion) = &peer.status {
            self.timers.set(Timer::Suspicion(subject.node), suspicion.deadline());
            self.rumors.enqueue(rumor);
        }
    }

    /// The suspect did not refute in time.
    pub(super) fn declare_down(&mut self, node: NodeId, out: &mut Vec<Output>) {
        let Some(peer) = self.peers.get(node) else { return };
        let (Status::Suspect(_), Some(generation)) = (&peer.status, peer.generation) else {
            return;
        };
        let (subject, incarnation) = (Identity { node, generation }, peer.incarnation);
        self.change_status(subject, Status::Down, out);
        self.rumors.enqueue(Rumor { subject, incarnation, claim: Claim::Down });
        self.broadcast_urgent(out);
    }

    /// Refutes a claim about this node by moving to a later incarnation.
    pub(super) fn refute(&mut self, claimed: Incarnation, out: &mut Vec<Output>) {
        if claimed < self.incarnation {
            return;
        }
        let Some(later) = claimed.0.checked_add(1) else {
            return self.report_id_conflict(self.me, out);
        };
        self.incarnation = Incarnation(later);
        self.health.worsen();
        self.announce();
        self.broadcast_urgent(out);
    }

    /// Changes a peer's status, and reports it if its liveness changed.
    pub(super) fn change_status(
        &mut self,
        identity: Identity,
        status: Status,
        out: &mut Vec<Output>,
    ) {
        let liveness = status.liveness();
        self.timers.clear(Timer::Suspicion(identity.node));
        if self.peers.set_status(identity.node, status, &mut self.rng) {
            out.push(Output::LivenessChanged { identity, liveness });
        }
    }

    /// The rumour that a peer is suspect or down, if it is.
    pub(super) fn claim_against(&self, node: NodeId) -> Option<Rumor> {
        let peer = self.peers.get(node)?;
        let subject = Identity { node, generation: peer.generation? };
        let claim = match &peer.status {
            Status::Unknown | Status::Alive => return None,
            Status::Suspect(suspicion) => Claim::Suspect { accusers: suspicion.accusers() },
            Status::Down => Claim::Down,
        };
        Some(Rumor { subject, incarnation: peer.incarnation, claim })
    }

    pub(super) fn new_probe_id(&mut self) -> ProbeId {
        ProbeId(self.rng.u64(..))
    }
}
