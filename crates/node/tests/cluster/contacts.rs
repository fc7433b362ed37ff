//! A node speaks regularly only with the peers that it shares shards or calls with.

use std::cell::Cell;
use std::rc::Rc;

use api::{Call, Operation, Outcome};
use causality::NodeId;

use crate::net::{Net, call, id};

fn start(node_count: u32, shard_count: u16) -> Net {
    let mut net = Net::start_with(&[node_count], 1, |config| config.shard_count = shard_count);
    net.run(10_000);
    net
}

/// The messages of ten idle seconds, for each node.
fn idle_count(net: &mut Net) -> usize {
    let count = Rc::new(Cell::new(0));
    let counted = Rc::clone(&count);
    net.tap = Some(Box::new(move |_, _, _| {
        counted.update(|count| count + 1);
        false
    }));
    net.run(10_000);
    net.tap = None;
    count.get() / net.nodes.len()
}

fn increment() -> Call {
    call("k", Operation::Increment { by: 1 })
}

fn owners(net: &Net) -> Vec<NodeId> {
    net.nodes.iter().filter(|(_, node)| node.status().shard_count > 0).map(|(id, _)| *id).collect()
}

/// The primary of the only shard, and a node that does not own it.
fn primary_and_stranger(net: &Net) -> (NodeId, NodeId) {
    let primary = net.nodes.iter().find(|(_, node)| node.status().primary_count == 1);
    let stranger = net.nodes.keys().find(|node| !owners(net).contains(node));
    (*primary.unwrap().0, *stranger.unwrap())
}

#[test]
fn an_idle_node_sends_no_more_in_a_larger_cluster() {
    let [small, large] = [(20, 8), (80, 32)].map(|(nodes, shards)| {
        let mut net = start(nodes, shards);
        // Until then the founders pass each other's addresses on.
        net.run(20_000);
        idle_count(&mut net)
    });
    assert!(large * 100 <= small * 115, "{small} among 20, {large} among 80");
}

#[test]
fn a_node_stops_watching_the_primary_that_it_has_called() {
    let mut net = start(12, 1);
    let before = idle_count(&mut net);
    for node in 1..=12 {
        assert_eq!(net.ask(id(node), increment()), Outcome::Integer(node.into()));
    }
    net.run(6_000);
    let after = idle_count(&mut net);
    assert!(after * 100 <= before * 110, "{before} before, {after} after");
}

#[test]
fn a_stranger_calls_the_primary_at_once_and_follows_a_failover() {
    let mut net = start(12, 1);
    let (primary, stranger) = primary_and_stranger(&net);
    let mut is_direct = true;
    for sum in 1..=20 {
        // Before some calls, the pause is longer than a watch.
        for _ in 0..if sum % 10 == 1 { 200 } else { 3 } {
            net.run(100);
            is_direct &= net.nodes[&stranger].shards_without_primary(net.instant(), &[]) == 0;
        }
        let count = net.forwards_sent_to(primary);
        let asked = net.now;
        is_direct &= net.ask(stranger, increment()) == Outcome::Integer(sum)
            && net.forwards_sent_to(primary) == count + 1
            && net.now.0 < asked.0 + 50;
    }
    net.freeze(primary);
    net.run(2_000);
    assert!(is_direct);
    assert_eq!(net.ask(stranger, increment()), Outcome::Integer(21));
}

#[test]
fn a_stranger_that_has_missed_a_failover_finds_the_next_primary() {
    let mut net = start(12, 1);
    let (primary, stranger) = primary_and_stranger(&net);
    for owner in owners(&net) {
        net.drop_between(stranger, owner);
    }
    net.freeze(primary);
    net.run(2_000);
    net.stop_dropping();
    net.run(4_000);
    let asked = net.now;
    assert_eq!(net.ask(stranger, increment()), Outcome::Integer(1));
    assert!(net.now.0 < asked.0 + 50, "it has gone straight to the new primary");
}

#[test]
fn a_node_that_calls_a_primary_notices_its_silence_without_gossip() {
    marks::check!(primary_followed_by_caller);
    let mut net = start(12, 1);
    let (primary, stranger) = primary_and_stranger(&net);
    assert_eq!(net.ask(stranger, increment()), Outcome::Integer(1));
    // Gossip reaches the primary through others, and never suspects it.
    net.drop_between(stranger, primary);
    net.run(1_500);
    assert_eq!(net.ask(stranger, increment()), Outcome::Integer(2));
}
