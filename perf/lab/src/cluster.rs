//! The simulated network of the gossip tests as the experiments use it: nodes start warm, and only
//! counts are kept, so that thousands of nodes fit in memory. Node ids start at 1.

#[expect(dead_code, reason = "only the gossip tests cut links and look into nodes")]
#[path = "../../../crates/gossip/tests/simulation/network.rs"]
mod network;
mod opinions;
mod traffic;

use causality::NodeId;
use gossip::{
    Body, Config, Event, Generation, Gossip, Heartbeat, Identity, Incarnation, Liveness, Message,
    Millis, Output,
};

use network::{CLUSTER, Network, Watcher};
pub(crate) use opinions::Opinions;
pub(crate) use traffic::Traffic;

pub(crate) type Cluster = Network<Measures>;

/// What the experiments measure.
pub(crate) struct Measures {
    pub(crate) opinions: Opinions,
    pub(crate) traffic: Traffic,
    /// When each other node received the last write, earliest first.
    pub(crate) learned: Vec<Millis>,
    writer: Option<NodeId>,
}

impl Cluster {
    /// Starts `count` nodes that already see each other as alive.
    pub(crate) fn warm(seed: u64, count: usize, config: &Config) -> Self {
        let (opinions, traffic) = (Opinions::new(count), Traffic::default());
        let measures = Measures { opinions, traffic, learned: Vec::new(), writer: None };
        let mut cluster = Self::watched_by(measures, seed, config.clone());
        let (now, last) = (cluster.now, u32::try_from(count).expect("experiments are smaller"));
        for node in 1..=last {
            cluster.boot(node, 1, |gossip| introduce(gossip, now, last));
        }
        cluster
    }

    /// Sets a gossip value at a node and starts recording when the others receive it.
    pub(crate) fn write(&mut self, node: u32, value: &[u8]) {
        self.set(node, "key", value);
        self.watcher.writer = Some(NodeId(node));
        self.watcher.learned.clear();
    }

    /// Stops a node, whose opinions then no longer count.
    pub(crate) fn kill(&mut self, node: u32) {
        self.stop(node);
        self.watcher.opinions.forget_observer(node);
    }
}

impl Watcher for Measures {
    fn see(&mut self, now: Millis, node: NodeId, output: Output) -> Output {
        match output {
            Output::Send { to, message } => {
                return Output::Send { to, message: self.traffic.sent(message) };
            }
            Output::LivenessChanged { identity, liveness } => {
                self.opinions.change(now.0, node.0, identity.node.0, liveness);
            }
            Output::ValueChanged { identity, .. } => {
                self.learned.extend((self.writer == Some(identity.node)).then_some(now));
            }
            Output::IdentityTaken { seen } => panic!("unexpected identity conflict: {seen:?}"),
        }
        output
    }
}

pub(crate) fn defaults() -> Config {
    Config::new(CLUSTER)
}

/// Gives one node two increasing heartbeats from every other up to `last`, as at startup.
///
/// Peer tables dominate memory use. A B-tree filled in key order is half empty; this order packs it
/// better.
fn introduce(gossip: &mut Gossip, now: Millis, last: u32) {
    let is_first = |other: &u32| (other - 1) % 12 < 7;
    let first = (1..=last).filter(is_first);
    let then = (1..=last).filter(|other| !is_first(other));
    let (me, mut unsent) = (gossip.identity().node, Vec::new());
    for node in first.chain(then).map(NodeId).filter(|other| *other != me) {
        gossip.handle(now, Event::PeerAdded(node), &mut unsent);
        for heartbeat in [0, 1] {
            let message = Message {
                cluster: CLUSTER,
                sender: Identity { node, generation: Generation(1) },
                incarnation: Incarnation(0),
                heartbeat: Heartbeat(heartbeat),
                rumors: Vec::new(),
                body: Body::Notice,
            };
            gossip.handle(now, Event::Received(message), &mut unsent);
        }
        unsent.clear();
        assert_eq!(gossip.liveness(node), Liveness::Alive, "two signs of life are enough");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run() -> (u64, u64, Vec<Millis>) {
        let mut cluster = Cluster::warm(5, 40, &defaults());
        cluster.net.loss_percent = 5;
        cluster.run(Millis(5_000));
        cluster.write(3, b"new");
        cluster.run(Millis(20_000));
        (cluster.watcher.traffic.messages, cluster.watcher.traffic.bytes, cluster.watcher.learned)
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
        cluster.run(Millis(3_000));
        cluster.kill(7);
        cluster.slow_down(8, 200);
        cluster.run(Millis(30_000));
        assert!(cluster.watcher.opinions.is_down_for(7, cluster.nodes().len()));
        assert_eq!(
            cluster.watcher.opinions.declared_down.iter().filter(|(_, at)| *at != 7).count(),
            0
        );
        cluster.pause(9, Millis(30_000));
        cluster.run(Millis(29_000));
        assert!(cluster.watcher.opinions.is_down_for(9, cluster.nodes().len() - 1));
        cluster.run(Millis(20_000));
        assert!(!cluster.watcher.opinions.is_down_for(9, 1));
    }
}
