//! Known peers: restarts, permanent removals and eviction of non-members. Gossip never changes
//! membership.

use causality::NodeId;
use gossip::{
    Body, Claim, Config, Event, Generation, Heartbeat, Identity, Incarnation, Liveness, Message,
    Millis, Output, Rumor,
};

use crate::network::{CLUSTER, Net};
use crate::seeds;
use crate::sim::Sim;

fn peers(count: u32) -> Vec<NodeId> {
    (1..=count).map(NodeId).collect()
}

#[test]
fn a_restart_replaces_the_old_generation_for_good() {
    for seed in seeds(5) {
        let mut sim = Sim::cluster(seed, 8);
        sim.net = Net { stray_percent: 10, duplicate_percent: 20, ..Net::HEALTHY };
        sim.set(3, "old", b"1");
        sim.run(Millis(20_000));
        sim.start(3, 2, &peers(8));
        sim.set(3, "new", b"2");
        sim.watcher.observations.clear();
        // Messages of the first generation keep arriving for a minute.
        sim.run(Millis(90_000));
        let settled =
            sim.run_until(Millis(30_000), Millis(100), |sim| sim.all_equal() && sim.all_alive());
        assert!(settled.is_some(), "seed {seed}");
        for node in sim.nodes() {
            let gossip = sim.gossip(node);
            assert_eq!(gossip.get(NodeId(3), "old"), None, "seed {seed}");
            assert_eq!(gossip.get(NodeId(3), "new").map(|v| &**v), Some(&b"2"[..]), "seed {seed}");
        }
        let old = Identity { node: NodeId(3), generation: Generation(1) };
        let revived = sim.watcher.observations.iter().find(|o| {
            o.subject == old && o.liveness == Liveness::Alive && o.at > Millis(1_030_000)
        });
        assert_eq!(revived, None, "seed {seed}: the old generation came back");
    }
}

/// Node 2 was started with a clock that was ahead, said one word, and was started again.
#[test]
fn a_node_that_is_ignored_for_a_later_generation_is_told_so() {
    let seen = Identity { node: NodeId(2), generation: Generation(7) };
    let mut sim = Sim::new(1, Config::new(CLUSTER));
    sim.start(1, 1, &[NodeId(2)]);
    let word = Message {
        cluster: CLUSTER,
        sender: seen,
        incarnation: Incarnation(0),
        heartbeat: Heartbeat(1),
        rumors: Vec::new(),
        body: Body::Notice,
    };
    sim.handle(NodeId(1), Event::Received(word));
    sim.start(2, 3, &[NodeId(1)]);
    sim.run(Millis(10_000));
    assert!(sim.watcher.others.contains(&(NodeId(2), Output::IdentityTaken { seen })));
}

#[test]
fn messages_of_an_older_generation_are_ignored() {
    let identity = |generation| Identity { node: NodeId(2), generation: Generation(generation) };
    let message = |generation, heartbeat, rumors| Message {
        cluster: CLUSTER,
        sender: identity(generation),
        incarnation: Incarnation(generation),
        heartbeat: Heartbeat(heartbeat),
        rumors,
        body: Body::Notice,
    };
    let mut sim = Sim::new(1, Config::new(CLUSTER));
    sim.start(1, 1, &[]);
    sim.handle(NodeId(1), Event::Received(message(7, 1, Vec::new())));
    for heartbeat in 50..60 {
        sim.handle(NodeId(1), Event::Received(message(6, heartbeat, Vec::new())));
    }
    assert_eq!(sim.gossip(1).liveness(NodeId(2)), Liveness::Unknown);
    // A claim about the first generation never affects the second.
    let claim = |generation| Rumor {
        subject: identity(generation),
        incarnation: Incarnation(90),
        claim: Claim::Down,
    };
    sim.handle(NodeId(1), Event::Received(message(7, 2, vec![claim(6)])));
    assert_eq!(sim.gossip(1).liveness(NodeId(2)), Liveness::Alive);
    sim.handle(NodeId(1), Event::Received(message(7, 3, vec![claim(7)])));
    assert_eq!(sim.gossip(1).liveness(NodeId(2)), Liveness::Down);
}

#[test]
fn a_removed_node_is_never_relearned() {
    let mut sim = Sim::cluster(4, 6);
    sim.set(6, "key", b"value");
    assert!(sim.run_until(Millis(30_000), Millis(500), Sim::all_alive).is_some());
    sim.stop(6);
    sim.run(Millis(20_000));
    for node in 1..=4 {
        sim.handle(NodeId(node), Event::PeerRemoved(NodeId(6)));
    }
    // Node 5 has not heard of the removal and gossips about node 6.
    sim.watcher.tap = Some(Vec::new());
    sim.run(Millis(120_000));
    let wants = |message: &Message| {
        let Body::SynAck { wanted, .. } = &message.body else { return false };
        wanted.iter().any(|digest| digest.identity.node == NodeId(6))
    };
    assert!(!sim.watcher.tap.take().unwrap().iter().any(wants), "a removed node was requested");
    for node in 1..=4 {
        assert_eq!(sim.gossip(node).get(NodeId(6), "key"), None);
        assert!(sim.gossip(node).peers().all(|(peer, _)| peer != NodeId(6)));
    }
    // It stays removed even if it restarts with a new generation.
    sim.start(6, 2, &peers(6));
    sim.run(Millis(30_000));
    assert_eq!(sim.gossip(1).liveness(NodeId(6)), Liveness::Unknown);
    sim.handle(NodeId(1), Event::PeerAdded(NodeId(6)));
    assert!(sim.gossip(1).peers().all(|(peer, _)| peer != NodeId(6)));
}

#[test]
fn failure_detection_never_forgets_a_member() {
    let mut sim = Sim::cluster(6, 4);
    sim.set(4, "key", b"value");
    assert!(sim.run_until(Millis(30_000), Millis(500), Sim::all_alive).is_some());
    sim.stop(4);
    sim.run(Millis(3_600_000));
    assert!(sim.all_see(4, Liveness::Down));
    assert_eq!(sim.gossip(1).get(NodeId(4), "key").map(|v| &**v), Some(&b"value"[..]));
}

#[test]
fn a_joiner_discovers_all_nodes_from_one_seed() {
    let mut sim = Sim::cluster(7, 30);
    assert!(sim.run_until(Millis(60_000), Millis(500), Sim::all_alive).is_some());
    sim.start(31, 1, &[NodeId(9)]);
    let took = sim.run_until(Millis(30_000), Millis(500), |w| w.all_alive() && w.all_equal());
    println!("a joiner is alive to all, and all to it, after {took:?} ms");
    assert!(took.is_some());
}

#[test]
fn members_evict_non_members_from_a_full_peer_table() {
    let config = Config { node_count_max: 4, ..Config::new(CLUSTER) };
    let mut sim = Sim::new(8, config);
    sim.start(1, 1, &peers(3));
    for non_member in 100..110 {
        sim.start(non_member, 1, &[NodeId(1)]);
    }
    sim.run(Millis(500));
    for non_member in 100..110 {
        sim.stop(non_member);
    }
    sim.run(Millis(60_000));
    let known = |sim: &Sim| -> Vec<u32> { sim.gossip(1).peers().map(|(peer, _)| peer.0).collect() };
    assert!(matches!(known(&sim)[..], [2, 3, 100..110, 100..110]), "{:?}", known(&sim));
    for member in [4, 5, 6] {
        sim.handle(NodeId(1), Event::PeerAdded(NodeId(member)));
    }
    assert_eq!(known(&sim), [2, 3, 4, 5], "only non-members are evicted");
}

#[test]
fn a_second_process_with_the_same_id_is_reported() {
    let mut sim = Sim::cluster(10, 3);
    sim.run(Millis(10_000));
    sim.start(4, 2, &peers(3));
    sim.run(Millis(5_000));
    // The same node id starts again with an older generation: a restored disk, say.
    sim.start(4, 1, &peers(3));
    sim.run(Millis(10_000));
    let seen = Identity { node: NodeId(4), generation: Generation(2) };
    assert!(sim.watcher.others.contains(&(NodeId(4), Output::IdentityTaken { seen })));
}
