//! Failure detection: all nodes notice dead peers, live ones stay up, and mistakes are corrected.

use causality::NodeId;
use gossip::{Liveness, Millis};

use crate::network::Net;
use crate::sim::{Observation, Sim};
use crate::{is_large_run, seeds};

fn warm(seed: u64, count: u32) -> Sim {
    let mut sim = Sim::cluster(seed, count);
    let took = sim.run_until(Millis(300_000), Millis(500), Sim::all_alive);
    assert!(took.is_some(), "seed {seed}: {count} nodes never saw each other alive");
    sim.watcher.observations.clear();
    sim
}

fn is_down(observation: &&Observation) -> bool {
    observation.liveness == Liveness::Down
}

#[test]
#[ignore = "runs in CI"]
fn all_nodes_detect_a_failure_within_15_seconds() {
    let counts: &[u32] = if is_large_run() { &[3, 10, 100, 1_000] } else { &[3, 10, 100] };
    for &count in counts {
        let mut slowest = Millis(0);
        for seed in if count <= 100 { seeds(10) } else { 0..3 } {
            let mut sim = warm(seed, count);
            sim.stop(count);
            let took = sim
                .run_until(Millis(15_000), Millis(100), |sim| sim.all_see(count, Liveness::Down));
            assert!(took.is_some(), "seed {seed}: {count} nodes do not all know");
            slowest = slowest.max(took.unwrap());
            let wrong =
                sim.watcher.observations.iter().filter(is_down).find(|o| o.subject.node.0 != count);
            assert_eq!(wrong, None, "seed {seed}: a live node was declared down");
        }
        println!("{count} nodes: all detect a failure within {slowest:?}");
    }
}

#[test]
fn no_live_node_is_declared_down_at_5_percent_loss() {
    for seed in seeds(2) {
        let mut sim = warm(seed, 100);
        sim.net = Net { loss_percent: 5, duplicate_percent: 1, ..Net::HEALTHY };
        sim.run(Millis(600_000));
        let suspicions =
            sim.watcher.observations.iter().filter(|o| o.liveness == Liveness::Suspect).count();
        println!("seed {seed}: {suspicions} suspicions, all refuted or pending");
        assert!(suspicions > 0, "the loss was too mild to test anything");
        assert_eq!(sim.watcher.observations.iter().find(is_down), None, "seed {seed}");
    }
}

/// Nearly every node has a rumour at this loss rate. With only 16 rumours per message, refutations
/// were delayed.
#[test]
#[ignore = "runs in CI"]
fn no_live_node_is_declared_down_at_25_percent_loss() {
    let mut sim = warm(1, 150);
    sim.net = Net { loss_percent: 25, ..Net::HEALTHY };
    sim.run(Millis(60_000));
    assert!(sim.watcher.observations.iter().any(|o| o.liveness == Liveness::Suspect));
    assert_eq!(sim.watcher.observations.iter().find(is_down), None);
}

#[test]
fn a_slow_node_causes_suspicion_but_no_node_is_declared_down() {
    for seed in seeds(6) {
        for count in [3, 5, 30] {
            let mut sim = warm(seed, count);
            // A round trip of three seconds: six times the probe's timeout.
            sim.slow_down(2, 1_500);
            let is_unhealthy = |sim: &Sim| sim.gossip(2).health() >= 2;
            assert!(sim.run_until(Millis(60_000), Millis(500), is_unhealthy).is_some());
            sim.run(Millis(60_000));
            let healthy = sim.gossip(1).health();
            assert!(healthy <= 1, "seed {seed}, {count} nodes: a healthy node scores {healthy}");
            assert!(sim.watcher.observations.iter().any(|o| o.liveness == Liveness::Suspect));
            assert_eq!(
                sim.watcher.observations.iter().find(is_down),
                None,
                "seed {seed}, {count} nodes"
            );
        }
    }
}

#[test]
fn a_paused_node_refutes_on_resume_and_declares_no_peer_down() {
    for seed in seeds(10) {
        let mut sim = warm(seed, 10);
        sim.pause(4, Millis(60_000));
        sim.run(Millis(59_000));
        assert!(sim.all_see(4, Liveness::Down), "seed {seed}");
        let back = sim.run_until(Millis(12_000), Millis(100), Sim::all_alive);
        assert!(back.is_some(), "seed {seed}: it does not come back");
        let accused =
            sim.watcher.observations.iter().filter(is_down).find(|o| o.observer == NodeId(4));
        assert_eq!(accused, None, "seed {seed}: the paused node declared a peer down");
    }
}

#[test]
fn both_sides_recover_after_a_partition() {
    for seed in seeds(5) {
        let mut sim = warm(seed, 20);
        sim.cut(|node| u8::from(node % 2 == 0));
        sim.run(Millis(60_000));
        assert!(sim.gossip(1).liveness(NodeId(2)) == Liveness::Down);
        assert!(sim.gossip(1).liveness(NodeId(3)) == Liveness::Alive);
        sim.heal();
        let took = sim.run_until(Millis(60_000), Millis(500), Sim::all_alive);
        assert!(took.is_some(), "seed {seed}: not recovered");
    }
}

#[test]
fn an_isolated_node_recovers() {
    let mut sim = warm(1, 5);
    sim.cut(|node| u8::from(node == 3));
    sim.run(Millis(120_000));
    assert!(
        (1..=5).filter(|n| *n != 3).all(|n| sim.gossip(3).liveness(NodeId(n)) == Liveness::Down)
    );
    sim.heal();
    assert!(sim.run_until(Millis(30_000), Millis(500), Sim::all_alive).is_some());
}

#[test]
fn a_replayed_heartbeat_does_not_mark_an_unknown_node_alive() {
    let mut sim = Sim::cluster(2, 2);
    // Replay one message of node 1, which does not prove that it is alive.
    sim.watcher.tap = Some(Vec::new());
    sim.cut(|node| u8::try_from(node).unwrap());
    sim.run(Millis(1_500));
    let first =
        sim.watcher.tap.take().unwrap().into_iter().find(|m| m.sender.node == NodeId(1)).unwrap();
    for _ in 0..10 {
        sim.handle(NodeId(2), gossip::Event::Received(first.clone()));
    }
    assert_eq!(sim.gossip(2).liveness(NodeId(1)), Liveness::Unknown);
    let mut second = first;
    second.heartbeat.0 += 1;
    sim.handle(NodeId(2), gossip::Event::Received(second));
    assert_eq!(sim.gossip(2).liveness(NodeId(1)), Liveness::Alive);
}
