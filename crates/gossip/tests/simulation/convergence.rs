//! Gossip state converges quickly and cheaply after any faults.

use std::collections::BTreeMap;

use causality::NodeId;
use gossip::{Body, Config, Generation, Millis, Version};

use crate::network::{CLUSTER, Net};
use crate::sim::Sim;
use crate::{is_large_run, seeds};

/// Small bounds, so that every split and page is exercised by a handful of nodes.
fn tight_config() -> Config {
    Config {
        key_count_max: 8,
        key_bytes_max: 16,
        value_bytes_max: 64,
        rumor_count_max: 4,
        message_bytes_max: 700,
        ..Config::new(CLUSTER)
    }
}

/// The generation and version per observer and subject, which must never decrease.
#[derive(Default)]
struct Progress {
    seen: BTreeMap<(u32, Generation, NodeId), (Generation, Version)>,
}

impl Progress {
    fn check(&mut self, sim: &Sim, seed: u64) {
        for observer in sim.nodes() {
            let gossip = sim.gossip(observer);
            for report in gossip.peers().filter_map(|(_, digest)| digest) {
                let key = (observer, gossip.identity().generation, report.identity.node);
                let position = (report.identity.generation, report.version);
                let before = self.seen.insert(key, position);
                assert!(before <= Some(position), "seed {seed}: {key:?} went backwards");
            }
        }
    }
}

fn random_step(sim: &mut Sim, generations: &mut BTreeMap<u32, u64>) {
    let nodes = sim.nodes();
    let node = nodes[sim.rng.usize(..nodes.len())];
    let key = format!("key{}", sim.rng.u8(..8));
    match sim.rng.u8(..20) {
        0..13 => {
            let value = vec![sim.rng.u8(..); sim.rng.usize(..64)];
            sim.set(node, &key, &value);
        }
        13 => {
            let salt = sim.rng.u32(..);
            sim.cut(|node| u8::from((node ^ salt).count_ones().is_multiple_of(2)));
        }
        14 | 15 => sim.heal(),
        16 => {
            let span = Millis(sim.rng.u64(..20_000));
            sim.pause(node, span);
        }
        17 => {
            let generation = generations.entry(node).or_insert(1);
            *generation += 1;
            let peers: Vec<NodeId> = nodes.into_iter().map(NodeId).collect();
            sim.start(node, *generation, &peers);
        }
        18 => sim.net.loss_percent = sim.rng.u8(..40),
        _ => sim.net.delay_max = sim.rng.u64(20..2_000),
    }
}

fn assert_equal_to_owners(sim: &Sim, seed: u64) {
    for owner in sim.nodes() {
        let node = NodeId(owner);
        let truth: Vec<_> = sim.gossip(owner).values(node).collect();
        for observer in sim.nodes() {
            let seen: Vec<_> = sim.gossip(observer).values(node).collect();
            assert_eq!(seen, truth, "seed {seed}: {observer} differs about {owner}");
        }
    }
}

#[test]
fn state_always_converges_after_healing() {
    for seed in seeds(40) {
        let mut sim = Sim::new(seed, tight_config());
        let count = 3 + sim.rng.u32(..18);
        sim.start_all(count);
        let mut generations = BTreeMap::new();
        let mut progress = Progress::default();
        for _ in 0..100 {
            sim.net.duplicate_percent = 10;
            sim.net.stray_percent = 2;
            random_step(&mut sim, &mut generations);
            let span = Millis(sim.rng.u64(..1_500));
            sim.run(span);
            progress.check(&sim, seed);
        }
        sim.heal();
        sim.net = Net { loss_percent: 5, duplicate_percent: 5, ..Net::HEALTHY };
        let healed =
            sim.run_until(Millis(180_000), Millis(1_000), |sim| sim.all_equal() && sim.all_alive());
        assert!(healed.is_some(), "seed {seed}: {count} nodes do not agree");
        progress.check(&sim, seed);
        assert_equal_to_owners(&sim, seed);
    }
}

#[test]
fn equal_state_costs_a_constant_number_of_bytes() {
    let quiet_bytes_max = |count: u32, keys: u32| {
        let mut sim = Sim::cluster(u64::from(count), count);
        for node in 1..=count {
            (0..keys).for_each(|key| sim.set(node, &format!("key{key}"), &[7; 500]));
        }
        let settled = sim.run_until(Millis(120_000), Millis(1_000), |sim| {
            let is_quiet = |node: &u32| sim.gossip(*node).rumor_count() == 0;
            sim.all_equal() && sim.all_alive() && sim.nodes().iter().all(is_quiet)
        });
        assert!(settled.is_some(), "{count} nodes never became quiet");
        sim.watcher.tap = Some(Vec::new());
        sim.run(Millis(10_000));
        let sent = sim.watcher.tap.take().unwrap();
        let is_syn = |body: &Body| matches!(body, Body::Hash { .. } | Body::Syn { .. });
        let syns = sent.iter().filter(|message| is_syn(&message.body)).count();
        assert_eq!(syns, 10 * 3 * count as usize, "three hashes per node and round");
        assert!(sent.iter().all(|m| !matches!(m.body, Body::SynAck { .. } | Body::Ack { .. })));
        sent.iter().map(gossip::Message::size_estimate).max().unwrap()
    };
    let small = quiet_bytes_max(5, 1);
    assert_eq!(small, quiet_bytes_max(60, 20));
    assert!(small <= 64, "{small} bytes");
}

#[test]
fn a_change_reaches_nearly_all_within_two_log_rounds() {
    let counts: &[u32] = if is_large_run() { &[10, 100, 1_000] } else { &[10, 100, 300] };
    for &count in counts {
        let rounds_max = 2 * u64::from(count.next_power_of_two().ilog2());
        let mut sim = Sim::cluster(3, count);
        sim.run_until(Millis(120_000), Millis(1_000), Sim::all_equal).expect("warm");
        for change in 0..3_u8 {
            sim.set(1, "key", &[change]);
            let reached = |sim: &Sim| {
                let knows = |node: &&u32| {
                    sim.gossip(**node).get(NodeId(1), "key").is_some_and(|v| v[0] == change)
                };
                let known = sim.nodes().iter().filter(knows).count();
                known * 1_000 >= count as usize * 999
            };
            let took = sim.run_until(Millis(rounds_max * 1_000), Millis(100), reached);
            println!("{count} nodes, change {change}: {took:?} ms of {rounds_max} rounds");
            assert!(took.is_some(), "{count} nodes: not reached in {rounds_max} rounds");
        }
    }
}

#[test]
fn a_large_state_reaches_a_joiner_in_bounded_messages() {
    let mut sim = Sim::new(5, tight_config());
    sim.start_all(30);
    for node in 1..=30 {
        (0..8).for_each(|key| sim.set(node, &format!("key{key}"), &[key; 60]));
    }
    // With messages this small, that takes 250 to 370 seconds, depending on the seed.
    assert!(sim.run_until(Millis(400_000), Millis(1_000), Sim::all_equal).is_some());
    sim.start(31, 1, &[NodeId(1)]);
    let took = sim.run_until(Millis(120_000), Millis(1_000), Sim::all_equal);
    println!("joiner complete after {took:?} ms");
    assert!(took.is_some(), "the joiner starves");
}
