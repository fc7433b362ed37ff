//! Failure detection: links, probes, suspicion; none of it changes membership.

use api::{Operation, Outcome};
use causality::NodeId;
use node::{Liveness, Loss, MemberChange};

use crate::net::{Net, call, id};

fn seen_by_others(net: &Net, node: NodeId) -> Vec<Liveness> {
    let others = net.nodes.iter().filter(|(id, _)| **id != node);
    others.map(|(_, other)| other.liveness(node)).collect()
}

#[test]
fn running_nodes_are_up() {
    let mut net = Net::start(&[3, 2], 1);
    net.run(10_000);
    for node in 1..=5 {
        assert_eq!(seen_by_others(&net, id(node)), [Liveness::Up; 4], "node {node}");
        assert_eq!(net.nodes[&id(1)].load(id(node)), Some(0));
    }
}

#[test]
fn a_frozen_node_is_suspected_then_down_then_up_again() {
    for seed in 0..20 {
        let mut net = Net::start(&[5], seed);
        net.run(10_000);
        net.freeze(id(3));
        let mut has_been_suspect = false;
        for _ in 0..40 {
            net.run(500);
            has_been_suspect |= seen_by_others(&net, id(3)).contains(&Liveness::Suspect);
        }
        assert!(has_been_suspect, "seed {seed}");
        assert_eq!(seen_by_others(&net, id(3)), [Liveness::Down; 4], "seed {seed}");
        assert_eq!(seen_by_others(&net, id(4))[0], Liveness::Up, "seed {seed}");
        net.thaw(id(3));
        net.run(10_000);
        assert_eq!(seen_by_others(&net, id(3)), [Liveness::Up; 4], "seed {seed}");
    }
}

#[test]
fn a_node_is_down_only_across_the_broken_link_and_stays_an_owner() {
    let mut net = Net::start(&[3], 7);
    net.run(5_000);
    net.cut(id(1), id(2));
    assert_eq!(net.nodes[&id(1)].liveness(id(2)), Liveness::Down);
    assert_eq!(net.nodes[&id(3)].liveness(id(2)), Liveness::Up);
    net.run(600_000);
    assert_eq!(net.nodes[&id(1)].status().shard_count, 16);
    net.heal();
    net.run(5_000);
    assert_eq!(net.nodes[&id(1)].liveness(id(2)), Liveness::Up);
    assert_eq!(net.ask(id(2), call("k", Operation::Get)), Outcome::Nothing);
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let trace = |seed| {
        let mut net = Net::found(&[4], seed, |_| {});
        net.trace = Some(0);
        net.run(20_000);
        net.trace
    };
    assert_eq!(trace(5), trace(5));
    assert_ne!(trace(5), trace(6));
}

#[test]
fn the_plan_for_a_suspected_node_is_the_plan_for_a_dead_one() {
    let mut net = Net::start(&[2, 1], 1);
    net.run(10_000);
    net.freeze(id(3));
    let removal = MemberChange::Remove(id(3), Loss::Refused);
    let plans = [Liveness::Suspect, Liveness::Down].map(|liveness| {
        while net.nodes[&id(1)].liveness(id(3)) != liveness {
            net.run(10);
        }
        net.nodes[&id(1)].forecast(net.instant(), &removal).unwrap()
    });
    assert!(!plans[0].endangered.is_empty());
    assert_eq!(plans[0], plans[1]);
}

#[test]
fn a_node_that_hangs_before_gossip_has_seen_it_alive_is_down_too() {
    let mut net = Net::start(&[1, 1], 1);
    net.freeze(id(2));
    net.restart(id(1));
    net.run(30_000);
    assert_eq!(seen_by_others(&net, id(2)), [Liveness::Down]);
    net.thaw(id(2));
    net.run(5_000);
    assert_eq!(seen_by_others(&net, id(2)), [Liveness::Up]);
}
