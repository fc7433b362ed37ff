//! Simulates many production gossip state machines on one network, in virtual time.
//!
//! Scales to thousands of nodes: the cost is per event, and all liveness states are one byte
//! matrix. The same seed gives the same run.

mod opinions;
mod traffic;

use std::collections::BTreeMap;

use causality::NodeId;
use gossip::{
    Body, ClusterHash, Config, Event, Generation, Gossip, Heartbeat, Identity, Incarnation,
    Liveness, Message, Millis, Output,
};

pub(crate) use opinions::Opinions;
pub(crate) use traffic::Traffic;

const CLUSTER: ClusterHash = ClusterHash(7);
const START_MS: u64 = 1_000_000;

/// The one-way message delay.
const DELAY_MS: std::ops::RangeInclusive<u64> = 1..=20;

/// One node.
#[derive(Debug)]
struct SimNode {
    gossip: Gossip,
    is_up: bool,
    /// When its pause ends.
    asleep_until: u64,
    /// The messages that arrived during the pause.
    inbox: Vec<Message>,
    /// Extra latency for all its messages.
    slow_ms: u64,
    /// Its earliest scheduled wake-up.
    wakes_at: u64,
}

#[derive(Debug)]
enum Due {
    Wake(usize),
    Arrive(usize, Box<Message>),
}

#[derive(Debug)]
pub(crate) struct Cluster {
    now: u64,
    pub(crate) rng: fastrand::Rng,
    pub(crate) lost_percent: f64,
    nodes: Vec<SimNode>,
    /// Pending events, bucketed by millisecond; a map entry per event would dominate the run time.
    agenda: BTreeMap<u64, Vec<Due>>,
    pub(crate) opinions: Opinions,
    pub(crate) traffic: Traffic,
    /// The watched writer, and when each other node learned of its change.
    watched: Option<(NodeId, Vec<u64>)>,
    outbox: Vec<Output>,
}

impl Cluster {
    /// Starts `count` nodes that already see each other as alive.
    pub(crate) fn warm(seed: u64, count: usize, config: &Config) -> Self {
        let mut cluster = Self {
            now: START_MS,
            rng: fastrand::Rng::with_seed(seed),
            lost_percent: 0.0,
            nodes: Vec::with_capacity(count),
            agenda: BTreeMap::new(),
            opinions: Opinions::new(count),
            traffic: Traffic::default(),
            watched: None,
            outbox: Vec::new(),
        };
        for at in 0..count {
            let seed = cluster.rng.u64(..);
            let started = Gossip::new(Millis(START_MS), config.clone(), identity(at), seed);
            let gossip = started.expect("the settings are valid");
            let sim_node = SimNode {
                gossip,
                is_up: true,
                asleep_until: 0,
                inbox: Vec::new(),
                slow_ms: 0,
                wakes_at: u64::MAX,
            };
            cluster.nodes.push(sim_node);
        }
        for at in 0..count {
            cluster.introduce(at);
            cluster.schedule(at);
        }
        cluster
    }

    /// Gives one node two increasing heartbeats from every other, as at startup.
    ///
    /// Peer tables dominate memory use. A B-tree filled in key order is half empty; this order
    /// packs it better.
    fn introduce(&mut self, at: usize) {
        let is_first = |other: &usize| other % 12 < 7;
        let first = (0..self.nodes.len()).filter(is_first);
        let then = (0..self.nodes.len()).filter(|other| !is_first(other));
        for other in first.chain(then).filter(|other| *other != at) {
            let gossip = &mut self.nodes[at].gossip;
            gossip.handle(Millis(START_MS), Event::PeerAdded(node(other)), &mut self.outbox);
            for heartbeat in [0, 1] {
                let message = Message {
                    cluster: CLUSTER,
                    sender: identity(other),
                    incarnation: Incarnation(0),
                    heartbeat: Heartbeat(heartbeat),
                    rumors: Vec::new(),
                    body: Body::Notice,
                };
                let event = Event::Received(message);
                gossip.handle(Millis(START_MS), event, &mut self.outbox);
            }
            self.outbox.clear();
            assert_eq!(
                gossip.liveness(node(other)),
                Liveness::Alive,
                "two signs of life are enough"
            );
        }
    }

    pub(crate) fn run(&mut self, span_ms: u64) {
        let end = self.now + span_ms;
        self.run_until(end, |_| false);
    }

    /// Runs until the condition holds or until `end_ms`, checking every millisecond. Returns
    /// whether it held.
    pub(crate) fn run_until(&mut self, end_ms: u64, mut holds: impl FnMut(&Self) -> bool) -> bool {
        while self.now < end_ms {
            self.pass_millisecond();
            if holds(self) {
                return true;
            }
        }
        false
    }

    fn pass_millisecond(&mut self) {
        while let Some(dues) = self.agenda.remove(&self.now) {
            for due in dues {
                match due {
                    Due::Wake(at) => self.wake(at),
                    Due::Arrive(at, message) => self.arrive(at, *message),
                }
            }
        }
        self.now += 1;
    }

    fn wake(&mut self, at: usize) {
        let now = self.now;
        let sim_node = &mut self.nodes[at];
        sim_node.wakes_at = u64::MAX;
        if !sim_node.is_up {
            return;
        }
        if sim_node.asleep_until <= now {
            let inbox = std::mem::take(&mut sim_node.inbox);
            // Like the real driver, handle timers before messages.
            if sim_node.gossip.next_deadline().0 <= now {
                self.handle(at, Event::Woken);
            }
            for message in inbox {
                self.handle(at, Event::Received(message));
            }
        }
        self.schedule(at);
    }

    fn arrive(&mut self, at: usize, message: Message) {
        let now = self.now;
        let sim_node = &mut self.nodes[at];
        if !sim_node.is_up {
            return;
        }
        if sim_node.asleep_until > now {
            sim_node.inbox.push(message);
            return;
        }
        self.handle(at, Event::Received(message));
        self.schedule(at);
    }

    fn schedule(&mut self, at: usize) {
        let sim_node = &mut self.nodes[at];
        let wanted = sim_node.gossip.next_deadline().0.max(sim_node.asleep_until).max(self.now);
        if wanted < sim_node.wakes_at {
            sim_node.wakes_at = wanted;
            self.agenda.entry(wanted).or_default().push(Due::Wake(at));
        }
    }

    fn handle(&mut self, at: usize, event: Event) {
        let mut outbox = std::mem::take(&mut self.outbox);
        self.nodes[at].gossip.handle(Millis(self.now), event, &mut outbox);
        for output in outbox.drain(..) {
            self.take(at, output);
        }
        self.outbox = outbox;
    }

    fn take(&mut self, at: usize, output: Output) {
        match output {
            Output::Send { to, message } => self.send(at, index(to), message),
            Output::LivenessChanged { identity, liveness } => {
                self.opinions.change(self.now, at, index(identity.node), liveness);
            }
            Output::ValueChanged { identity, .. } => {
                if let Some((origin, learned)) = &mut self.watched
                    && *origin == identity.node
                {
                    learned.push(self.now);
                }
            }
            Output::IdentityTaken { seen } => panic!("unexpected identity conflict: {seen:?}"),
        }
    }

    fn send(&mut self, from: usize, to: usize, message: Message) {
        let message = self.traffic.sent(message);
        if self.rng.f64() * 100.0 < self.lost_percent {
            return;
        }
        let slow = self.nodes[from].slow_ms + self.nodes[to].slow_ms;
        let at = self.now + self.rng.u64(DELAY_MS) + slow;
        self.agenda.entry(at).or_default().push(Due::Arrive(to, Box::new(message)));
    }

    /// Sets a gossip value at a node and starts recording when the others receive it.
    pub(crate) fn write(&mut self, at: usize, value: &[u8]) {
        self.nodes[at].gossip.set("key", value).expect("it fits");
        self.watched = Some((node(at), Vec::new()));
    }

    /// When each other node received the last write, earliest first.
    pub(crate) fn learned(&self) -> &[u64] {
        self.watched.as_ref().map_or(&[], |(_, learned)| learned)
    }

    pub(crate) fn kill(&mut self, at: usize) {
        self.nodes[at].is_up = false;
        self.opinions.forget_observer(at);
    }

    pub(crate) fn pause(&mut self, at: usize, span_ms: u64) {
        let sim_node = &mut self.nodes[at];
        sim_node.asleep_until = self.now + span_ms;
        sim_node.wakes_at = u64::MAX;
        self.schedule(at);
    }

    /// Adds latency to all messages to and from a node.
    pub(crate) fn slow_down(&mut self, at: usize, slow_ms: u64) {
        self.nodes[at].slow_ms = slow_ms;
    }

    pub(crate) const fn now(&self) -> u64 {
        self.now
    }

    /// The number of nodes that have not been killed.
    pub(crate) fn up_count(&self) -> usize {
        self.nodes.iter().filter(|sim_node| sim_node.is_up).count()
    }

    /// Whether all live nodes have the same state hash.
    pub(crate) fn is_equal(&self) -> bool {
        let mut hashes = self.nodes.iter().filter(|b| b.is_up).map(|b| b.gossip.state_hash());
        let first = hashes.next();
        hashes.all(|hash| Some(hash) == first)
    }
}

pub(crate) fn defaults() -> Config {
    Config::new(CLUSTER)
}

/// Node ids start at 1.
fn node(at: usize) -> NodeId {
    NodeId(u32::try_from(at + 1).expect("experiments are smaller"))
}

const fn index(node: NodeId) -> usize {
    node.0 as usize - 1
}

fn identity(at: usize) -> Identity {
    Identity { node: node(at), generation: Generation(1) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run() -> (u64, u64, Vec<u64>) {
        let mut cluster = Cluster::warm(5, 40, &defaults());
        cluster.lost_percent = 5.0;
        cluster.run(5_000);
        cluster.write(3, b"new");
        cluster.run(20_000);
        (cluster.traffic.messages, cluster.traffic.bytes, cluster.learned().to_vec())
    }

    #[test]
    fn gossip_is_deterministic_and_reaches_all_nodes() {
        let first = run();
        assert_eq!(first, run());
        assert_eq!(first.2.len(), 39);
    }

    #[test]
    fn dead_and_paused_nodes_are_detected_and_slow_ones_stay_up() {
        let mut cluster = Cluster::warm(6, 30, &defaults());
        cluster.run(3_000);
        cluster.kill(7);
        cluster.slow_down(8, 200);
        cluster.run(30_000);
        assert!(cluster.opinions.is_down_for(7, cluster.up_count()));
        assert_eq!(cluster.opinions.declared_down.iter().filter(|(_, at)| *at != 7).count(), 0);
        cluster.pause(9, 30_000);
        cluster.run(29_000);
        assert!(cluster.opinions.is_down_for(9, cluster.up_count() - 1));
        cluster.run(20_000);
        assert!(!cluster.opinions.is_down_for(9, 1));
    }
}
