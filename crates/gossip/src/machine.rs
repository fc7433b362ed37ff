//! The gossip state machine: its state, deadlines and event handler.
//!
//! Each concern has its file: `receive` dispatches messages, `reconcile` runs rounds and exchanges,
//! `detect` detects failures. None of them touches anything but this state and the outputs.

mod detect;
mod receive;
mod reconcile;
mod roster;

use causality::NodeId;
use sorted::VecSet;

use reconcile::pick;

use crate::config::{Config, ConfigError};
use crate::event::{Event, Output};
use crate::ids::{Generation, Heartbeat, Identity, Incarnation, Millis, StateHash, Version};
use crate::liveness::{Health, Liveness, Peers, Probe, Relays, Rumors};
use crate::message::{Body, Digest, Key, Message, Rumor, Value};
use crate::store::{Contents, Store, WriteError};
use crate::timers::{Timer, Timers};

/// One node's part in the gossip of its cluster.
#[derive(Debug)]
pub struct Gossip {
    me: Identity,
    config: Config,
    rng: fastrand::Rng,
    now: Millis,
    incarnation: Incarnation,
    heartbeat: Heartbeat,
    timers: Timers,
    store: Store,
    peers: Peers,
    removed: VecSet<NodeId>,
    rumors: Rumors,
    health: Health,
    probe: Option<Probe>,
    relays: Relays,
    /// Rate limit: until this time, urgent rumours are only piggybacked.
    urgent_after: Millis,
    /// The highest conflicting generation seen under this node's id; reported once.
    taken: Option<Generation>,
}

impl Gossip {
    /// Starts a node. Every start needs a generation above all earlier ones of this node.
    ///
    /// # Errors
    /// The settings do not fit each other; nothing was started.
    pub fn new(now: Millis, config: Config, me: Identity, seed: u64) -> Result<Self, ConfigError> {
        config.check()?;
        let mut gossip = Self {
            me,
            rng: fastrand::Rng::with_seed(seed),
            now,
            incarnation: Incarnation(0),
            heartbeat: Heartbeat(0),
            timers: Timers::default(),
            store: Store::new(me, &config),
            peers: Peers::default(),
            removed: VecSet::new(),
            rumors: Rumors::default(),
            health: Health::default(),
            probe: None,
            relays: Relays::default(),
            urgent_after: now,
            taken: None,
            config,
        };
        // Jitter, so that nodes that start together do not stay in lockstep.
        let round_in = gossip.rng.u64(..gossip.config.round_interval.0);
        let probe_in = gossip.rng.u64(..gossip.config.probe_interval.0);
        gossip.timers.set(Timer::Round, now.plus(Millis(round_in)));
        gossip.timers.set(Timer::Probe, now.plus(Millis(probe_in)));
        Ok(gossip)
    }

    /// Handles an event, fires the due timers, and pushes the outputs to `out`.
    ///
    /// If `now` goes backwards, the previous time is used.
    pub fn handle(&mut self, now: Millis, event: Event, out: &mut Vec<Output>) {
        self.now = self.now.max(now);
        self.absorb_stall();
        match event {
            Event::Woken => {}
            Event::Received(message) => self.receive(message, out),
            Event::PeerAdded(node) => self.add_peer(node),
            Event::PeerRemoved(node) => self.remove_peer(node),
        }
        // Bounded by the count, since a saturated deadline would be due again at once.
        for _ in 0..self.timers.count() {
            let Some(timer) = self.timers.pop_due(self.now) else { break };
            self.fire(timer, out);
        }
    }

    /// Writes a key of this node's own map. Rewriting the same value creates no new version.
    ///
    /// # Errors
    /// A size or key limit would be exceeded; nothing was written.
    pub fn set(&mut self, key: &str, value: &[u8]) -> Result<Version, WriteError> {
        self.store.set(key, value)
    }

    /// When the machine wants to be woken at the latest.
    #[must_use]
    pub fn next_deadline(&self) -> Millis {
        self.timers.next().expect("the round is always due some time")
    }

    /// This node's identity.
    #[must_use]
    pub const fn identity(&self) -> Identity {
        self.me
    }

    /// Returns a node's liveness; this node itself is always alive.
    #[must_use]
    pub fn liveness(&self, node: NodeId) -> Liveness {
        if node == self.me.node {
            return Liveness::Alive;
        }
        self.peers.get(node).map_or(Liveness::Unknown, |peer| peer.status.liveness())
    }

    /// The value of a key in a node's map, as far as known here.
    #[must_use]
    pub fn get(&self, node: NodeId, key: &str) -> Option<&Value> {
        self.store.contents(node)?.get(key)
    }

    /// All keys and values of a node's map, as far as known here, in write order.
    pub fn values(&self, node: NodeId) -> impl Iterator<Item = (&Key, &Value)> {
        self.store.contents(node).into_iter().flat_map(Contents::iter)
    }

    /// Returns a hash that is equal on two nodes with the same records.
    #[must_use]
    pub fn state_hash(&self) -> StateHash {
        self.store.hash()
    }

    /// Every known peer, by id, with how much of its map is held here.
    pub fn peers(&self) -> impl Iterator<Item = (NodeId, Option<Digest>)> {
        self.peers.nodes().map(|node| (node, self.store.published(node)))
    }

    /// The local health score: zero is healthy, more stretches this node's probes.
    #[must_use]
    pub const fn health(&self) -> u32 {
        self.health.score()
    }

    /// How many rumours wait to be passed on.
    #[must_use]
    pub fn rumor_count(&self) -> usize {
        self.rumors.len()
    }

    fn fire(&mut self, timer: Timer, out: &mut Vec<Output>) {
        match timer {
            Timer::Round => self.run_round(out),
            Timer::Probe => self.run_probe(out),
            Timer::ProbeRelays => self.ask_relays(out),
            Timer::Relay(probe) => self.give_up_relay(probe, out),
            Timer::Suspicion(node) => self.declare_down(node, out),
        }
    }

    /// After a local pause, answers may still wait in a socket. Extends every deadline by the
    /// pause, so that no peer is suspected because of it.
    fn absorb_stall(&mut self) {
        let late = self.now.since(self.next_deadline());
        if late <= self.config.probe_interval {
            return;
        }
        self.timers.delay_all(late);
        for peer in self.peers.iter_mut() {
            peer.delay_suspicion(late);
        }
        self.health.worsen();
    }

    /// Sends a message with piggybacked rumours, including any claim against the receiver.
    fn send(&mut self, to: NodeId, body: Body, out: &mut Vec<Output>) {
        let mut rumors: Vec<_> = self.claim_against(to).into_iter().collect();
        let node_count = self.node_count();
        rumors.extend(self.rumors.pick(to, self.config.rumor_count_max, node_count));
        let message = self.message(rumors, body);
        let bytes = message.size_estimate();
        assert!(bytes <= self.config.message_bytes_max, "every body is packed to its bound");
        out.push(Output::Send { to, message });
    }

    const fn message(&self, rumors: Vec<Rumor>, body: Body) -> Message {
        Message {
            cluster: self.config.cluster,
            sender: self.me,
            incarnation: self.incarnation,
            heartbeat: self.heartbeat,
            rumors,
            body,
        }
    }

    /// Sends urgent rumours to a few peers immediately. At most once per probe timeout, so that a
    /// mass failure or a faulty peer cannot cause a message storm.
    fn broadcast_urgent(&mut self, out: &mut Vec<Output>) {
        if self.now < self.urgent_after {
            return;
        }
        self.urgent_after = self.now.plus(self.config.probe_timeout);
        for node in pick(&mut self.rng, self.peers.reachable(), self.config.fanout) {
            self.send(node, Body::Notice, out);
        }
    }

    /// The number of reachable nodes, including this one.
    fn node_count(&self) -> usize {
        self.peers.reachable().len() + 1
    }

    /// Reports a conflicting use of this node's id, once per generation.
    fn report_id_conflict(&mut self, seen: Identity, out: &mut Vec<Output>) {
        if self.taken < Some(seen.generation) {
            self.taken = Some(seen.generation);
            out.push(Output::IdentityTaken { seen });
        }
    }
}
