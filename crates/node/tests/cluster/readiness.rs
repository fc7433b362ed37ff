//! Readiness: once a node reports ready, the next one can safely be taken down.

use std::collections::BTreeMap;

use api::{Level, Lifetime, Operation, Outcome, SetCondition};
use causality::{Incarnation, NodeId};
use node::NotReady;
use storage::MemoryStore;

use crate::net::{Net, call, id};

const LAG_MS: u64 = 10_000;

fn set(value: u64) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.to_le_bytes().into(), lifetime, condition }
}

fn ready(net: &Net, node: NodeId) -> Result<(), NotReady> {
    net.nodes[&node].check_ready(net.instant(), LAG_MS).map(|_| ())
}

/// Writes until a node is ready, and records the acknowledged values.
fn write_until_ready(net: &mut Net, node: NodeId, acked: &mut BTreeMap<String, u64>) {
    let start = net.now;
    while ready(net, node).is_err() {
        assert!(net.now < start.plus(60_000), "{node:?}: {:?}", ready(net, node));
        let kind = if net.random(0..4) == 0 { "_k" } else { "k" };
        let (key, value) = (format!("{kind}{}", net.random(0..300)), net.random(1..u64::MAX));
        let asked = id(u32::try_from(net.random(1..4)).unwrap());
        acked.remove(&key);
        if net.ask(asked, call(&key, set(value))) == Outcome::Done {
            acked.insert(key, value);
        }
        net.run(20);
    }
}

/// Counting nodes instead of each shard's owners would report health while a quarter of all writes
/// fail.
#[test]
fn shards_without_enough_owners_are_counted() {
    let mut net = Net::start_with(&[6], 1, |_| {});
    net.run(3_000);
    let coverage = net.nodes[&id(1)].coverage();
    assert_eq!((coverage.unavailable_at(Level::All), coverage.under_replicated()), (0, 0));
    net.kill(id(5));
    net.kill(id(6));
    net.run(10_000);
    let owners = net.nodes[&id(1)].owners();
    let lost = |owners: &&Vec<NodeId>| owners.iter().filter(|owner| owner.0 >= 5).count();
    let coverage = net.nodes[&id(1)].coverage();
    let with = |count: usize| owners.iter().filter(|owners| lost(owners) >= count).count();
    assert!(with(2) > 0, "the two lost nodes must share a shard");
    assert_eq!(coverage.unavailable_at(Level::LocalQuorum), with(2));
    assert_eq!(coverage.unavailable_at(Level::All), with(1));
    assert_eq!(coverage.under_replicated(), with(1));
}

#[test]
fn disks_are_replaced_in_turn_and_nothing_is_lost() {
    for seed in 0..6 {
        let mut net = Net::start(&[3], seed);
        let mut acked = BTreeMap::new();
        (1..=3).for_each(|node| write_until_ready(&mut net, id(node), &mut acked));
        for (incarnation, node) in (5..).zip([1, 2, 3, 1]) {
            net.restore(id(node), (MemoryStore::new(), Incarnation(incarnation)));
            assert!(ready(&net, id(node)).is_err(), "its disk is empty");
            write_until_ready(&mut net, id(node), &mut acked);
        }
        assert!(acked.len() > 50);
        for (key, value) in &acked {
            for node in 1..=3 {
                let mut read = call(key, Operation::Get);
                read.read = Level::LocalQuorum;
                let expected = Outcome::Value(value.to_le_bytes().into());
                assert_eq!(net.ask(id(node), read), expected, "seed {seed}: {key} at {node}");
            }
        }
    }
}

/// Founders cannot tell a new cluster from one of which the absent founder has the only copy.
#[test]
fn a_new_cluster_starts_only_with_all_its_founders() {
    let mut net = Net::found(&[3], 1, |_| {});
    net.isolate(id(3));
    net.run(120_000);
    assert!(ready(&net, id(1)).is_err() && ready(&net, id(2)).is_err());
    net.heal();
    net.run(3_000);
    for node in [1, 2, 3].map(id) {
        assert_eq!(ready(&net, node), Ok(()));
        assert_eq!(net.ask(node, call("k", set(1))), Outcome::Done);
    }
}

#[test]
fn a_node_is_not_ready_until_it_has_reached_a_peer() {
    let mut net = Net::start(&[3], 1);
    net.run(5_000);
    net.isolate(id(1));
    net.run(60_000);
    assert_eq!(ready(&net, id(1)), Ok(()), "it was up to date when isolated");
    net.restart(id(1));
    net.run(60_000);
    assert_eq!(ready(&net, id(1)), Err(NotReady::Alone));
    net.heal();
    net.run(5_000);
    assert_eq!(ready(&net, id(1)), Ok(()));
}
