//! Handles incoming messages: their sender, claims and requests.
//!
//! Messages are untrusted: each is applied or dropped.

use causality::NodeId;

use super::Gossip;
use crate::config::MESSAGE_BYTES_HARD_MAX;
use crate::event::Output;
use crate::ids::{Heartbeat, Identity, Incarnation};
use crate::liveness::{Liveness, Status};
use crate::message::{ACCUSER_COUNT_MAX, Body, Claim, Message, Rumor};

impl Gossip {
    pub(super) fn receive(&mut self, message: Message, out: &mut Vec<Output>) {
        let sender = message.sender;
        if !self.admit(&message, out) {
            return;
        }
        self.on_heartbeat(sender, message.incarnation, message.heartbeat, out);
        let incarnation_before = self.incarnation;
        for rumor in message.rumors {
            self.on_rumor(rumor, out);
        }
        let has_refuted = self.incarnation > incarnation_before;
        let is_notice = message.body == Body::Notice;
        match self.answer(sender, message.body, out) {
            Some(reply) => self.send(sender.node, reply, out),
            // The header of any message carries the refutation, so send one at once.
            None if has_refuted => self.send(sender.node, Body::Notice, out),
            // An accused node must learn of it to refute; never in answer to a notice, or two nodes
            // that cannot refute would talk for ever.
            None if !is_notice && self.claim_against(sender.node).is_some() => {
                self.send(sender.node, Body::Notice, out);
            }
            None => {}
        }
    }

    /// Returns whether to process a message.
    fn admit(&mut self, message: &Message, out: &mut Vec<Output>) -> bool {
        let is_oversized = message.size_estimate() > MESSAGE_BYTES_HARD_MAX;
        if message.cluster != self.config.cluster || is_oversized {
            return false;
        }
        if message.sender.node == self.me.node {
            if message.sender.generation >= self.me.generation {
                self.report_id_conflict(message.sender, out);
            }
            return false;
        }
        let is_current = self.discover(message.sender, out);
        if !is_current && message.body != Body::Notice {
            self.name_later_generation(message.sender.node, out);
        }
        is_current
    }

    /// Tells a node why it is ignored. It may be running, with a clock that was ahead at its last
    /// start. Nothing else tells it if that generation never lived long enough to be suspected.
    fn name_later_generation(&mut self, node: NodeId, out: &mut Vec<Output>) {
        let Some(generation) = self.peers.get(node).and_then(|peer| peer.generation) else {
            return;
        };
        let rumor = Rumor {
            subject: Identity { node, generation },
            incarnation: Incarnation(0),
            claim: Claim::Alive { heartbeat: Heartbeat::default() },
        };
        out.push(Output::Send { to: node, message: self.message(vec![rumor], Body::Notice) });
    }

    fn answer(&mut self, sender: Identity, body: Body, out: &mut Vec<Output>) -> Option<Body> {
        match body {
            Body::Hash { hash } => self.answer_hash(hash),
            Body::Syn { hash: _, page } => self.answer_page(page, out),
            Body::SynAck { deltas, wanted } => {
                self.apply(deltas, out);
                self.answer_wanted(&wanted)
            }
            Body::Ack { deltas } => {
                self.apply(deltas, out);
                None
            }
            Body::Ping { probe } => Some(Body::Pong { probe }),
            Body::Pong { probe } => {
                self.on_pong(sender, probe, out);
                None
            }
            Body::Relay { probe, target } => {
                self.relay(sender, probe, target, out);
                None
            }
            Body::Relayed { probe, target, incarnation, heartbeat } => {
                self.on_relayed(probe, target, incarnation, heartbeat, out);
                None
            }
            Body::Unreached { probe } => {
                self.on_unreached(sender.node, probe);
                None
            }
            Body::Notice => None,
        }
    }

    /// Handles a heartbeat of a peer's current generation.
    pub(super) fn on_heartbeat(
        &mut self,
        identity: Identity,
        incarnation: Incarnation,
        heartbeat: Heartbeat,
        out: &mut Vec<Output>,
    ) {
        let Some(peer) = self.peers.get_mut(identity.node) else { return };
        let before = peer.status.liveness();
        if !peer.on_heartbeat(incarnation, heartbeat) {
            return;
        }
        self.change_status(identity, Status::Alive, out);
        if before != Liveness::Unknown {
            let claim = Claim::Alive { heartbeat };
            self.rumors.enqueue(Rumor { subject: identity, incarnation, claim });
            // The refutation must overtake the suspicion at every node, or it comes too late.
            self.broadcast_urgent(out);
        }
    }

    fn on_rumor(&mut self, rumor: Rumor, out: &mut Vec<Output>) {
        if rumor.subject.node == self.me.node {
            return self.on_claim_about_self(&rumor, out);
        }
        if !self.discover(rumor.subject, out) {
            return;
        }
        match rumor.claim {
            Claim::Alive { heartbeat } => self.on_alive(rumor, heartbeat, out),
            Claim::Suspect { mut accusers } => {
                accusers.truncate(ACCUSER_COUNT_MAX);
                self.suspect(rumor.subject, rumor.incarnation, &accusers, out);
            }
            Claim::Down => self.on_down(rumor, out),
        }
    }

    fn on_alive(&mut self, rumor: Rumor, heartbeat: Heartbeat, out: &mut Vec<Output>) {
        let Rumor { subject, incarnation, .. } = rumor;
        self.on_heartbeat(subject, incarnation, heartbeat, out);
        let Some(peer) = self.peers.get_mut(subject.node) else { return };
        let is_contradicted = match peer.status {
            Status::Unknown | Status::Alive => incarnation < peer.incarnation,
            Status::Suspect(_) | Status::Down => true,
        };
        let announced = Some((incarnation, heartbeat));
        if !is_contradicted && announced > peer.announced {
            peer.announced = announced;
            self.rumors.enqueue(rumor);
        }
    }

    fn on_down(&mut self, rumor: Rumor, out: &mut Vec<Output>) {
        let Some(peer) = self.peers.get_mut(rumor.subject.node) else { return };
        let is_news = match peer.status {
            Status::Down => rumor.incarnation > peer.incarnation,
            Status::Unknown | Status::Alive | Status::Suspect(_) => {
                rumor.incarnation >= peer.incarnation
            }
        };
        if is_news {
            peer.incarnation = rumor.incarnation;
            self.change_status(rumor.subject, Status::Down, out);
            self.rumors.enqueue(rumor);
            self.broadcast_urgent(out);
        }
    }

    fn on_claim_about_self(&mut self, rumor: &Rumor, out: &mut Vec<Output>) {
        if rumor.subject.generation > self.me.generation {
            return self.report_id_conflict(rumor.subject, out);
        }
        if rumor.subject.generation < self.me.generation {
            return;
        }
        match rumor.claim {
            Claim::Alive { .. } if rumor.incarnation > self.incarnation => {
                self.report_id_conflict(rumor.subject, out);
            }
            Claim::Alive { .. } => {}
            Claim::Suspect { .. } | Claim::Down => self.refute(rumor.incarnation, out),
        }
    }
}
