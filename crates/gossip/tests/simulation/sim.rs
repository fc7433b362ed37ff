//! The simulated network as the tests use it: nodes start cold, and all that they do is recorded.

use std::hash::{DefaultHasher, Hash};

use causality::NodeId;
use gossip::{Config, Event, Identity, Liveness, Message, Millis, Output};

use crate::network::{CLUSTER, Network, Watcher};

pub(crate) type Sim = Network<Record>;

/// What the nodes have done.
#[derive(Default)]
pub(crate) struct Record {
    pub(crate) observations: Vec<Observation>,
    /// All outputs other than sends and liveness changes, in order.
    pub(crate) others: Vec<(NodeId, Output)>,
    /// Sent messages, if the test captures them.
    pub(crate) tap: Option<Vec<Message>>,
    /// A hash of all outputs, if the test wants one.
    pub(crate) trace: Option<DefaultHasher>,
}

/// A liveness change seen by one observer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Observation {
    pub(crate) at: Millis,
    pub(crate) observer: NodeId,
    pub(crate) subject: Identity,
    pub(crate) liveness: Liveness,
}

impl Sim {
    pub(crate) fn new(seed: u64, config: Config) -> Self {
        Self::watched_by(Record::default(), seed, config)
    }

    /// Starts nodes 1 to `count`, each with all the others as peers.
    pub(crate) fn cluster(seed: u64, count: u32) -> Self {
        let mut sim = Self::new(seed, Config::new(CLUSTER));
        sim.start_all(count);
        sim
    }

    pub(crate) fn start_all(&mut self, count: u32) {
        let peers: Vec<NodeId> = (1..=count).map(NodeId).collect();
        (1..=count).for_each(|node| self.start(node, 1, &peers));
    }

    pub(crate) fn start(&mut self, node: u32, generation: u64, peers: &[NodeId]) {
        self.boot(node, generation, |_| {});
        for peer in peers.iter().filter(|peer| peer.0 != node) {
            self.handle(NodeId(node), Event::PeerAdded(*peer));
        }
    }
}

impl Watcher for Record {
    fn see(&mut self, at: Millis, observer: NodeId, output: Output) -> Output {
        if let Some(trace) = &mut self.trace {
            format!("{at:?} {observer:?} {output:?}").hash(trace);
        }
        match &output {
            Output::Send { message, .. } => {
                self.tap.iter_mut().for_each(|tap| tap.push(message.clone()));
            }
            &Output::LivenessChanged { identity: subject, liveness } => {
                self.observations.push(Observation { at, observer, subject, liveness });
            }
            other => self.others.push((observer, other.clone())),
        }
        output
    }
}
