//! Forwarded calls: which owner gets them, and when they are hedged to a second.

use api::{Call, Level, Operation, Outcome};
use causality::NodeId;

use crate::net::{Net, near};

fn at_one(operation: Operation) -> Call {
    let mut call = near("k", operation);
    (call.read, call.write) = (Level::One, Level::One);
    call
}

/// Returns a cluster, a non-owner of the key that has latency samples, and the owners.
fn warm(seed: u64) -> (Net, NodeId, Vec<NodeId>) {
    let mut net = Net::start(&[6], seed);
    net.run(2_000);
    let owners = net.owners("k");
    let other = net.nodes.keys().copied().find(|node| !owners.contains(node)).unwrap();
    for _ in 0..150 {
        net.ask(other, at_one(Operation::Get));
    }
    (net, other, owners)
}

fn hedges(net: &Net, node: NodeId) -> node::HedgeCounts {
    net.nodes[&node].status().hedges
}

#[test]
fn a_read_does_not_wait_for_a_frozen_owner() {
    for seed in 0..6 {
        let (mut net, other, owners) = warm(seed);
        let before = hedges(&net, other);
        net.freeze(owners[0]);
        for _ in 0..6 {
            let started = net.now;
            assert_eq!(net.ask(other, at_one(Operation::Get)), Outcome::Nothing);
            let took = net.now.0 - started.0;
            assert!(took < 60, "seed {seed}: {took} ms");
        }
        let now = hedges(&net, other);
        assert!(now.asked > before.asked && now.won > before.won, "{before:?}, {now:?}");
    }
}

/// A quiet node has no latency samples, and a burst of reads exhausts the budget for hedges.
#[test]
fn no_read_fails_for_one_frozen_owner() {
    for is_warm in [false, true] {
        let (mut net, other, owners) = warm(1);
        if !is_warm {
            net.run(25_000);
        }
        net.freeze(owners[0]);
        (0..90).for_each(|_| _ = net.ask_later(other, at_one(Operation::Get)));
        net.run(200);
        let outcomes = Vec::from_iter(net.take_replies().into_iter().map(|it| it.1));
        assert_eq!(outcomes, vec![Outcome::Nothing; 90], "warm: {is_warm}");
    }
}

#[test]
fn few_writes_wait_for_a_frozen_owner() {
    for seed in 0..6 {
        let (mut net, other, owners) = warm(seed);
        net.freeze(owners[0]);
        let mut waited = 0;
        for _ in 0..30 {
            net.ask_later(other, at_one(Operation::Increment { by: 1 }));
            net.run(10);
        }
        let sent = net.forwards_sent_to(owners[0]);
        for _ in 0..30 {
            let started = net.now;
            net.ask(other, at_one(Operation::Increment { by: 1 }));
            waited = waited.max(net.now.0 - started.0);
        }
        assert_eq!(net.forwards_sent_to(owners[0]), sent, "seed {seed}: it is frozen");
        assert!(waited < 60, "seed {seed}: {waited} ms");
    }
}

#[test]
fn at_most_five_percent_of_reads_are_hedged() {
    let (net, other, _) = warm(1);
    let asked = hedges(&net, other).asked;
    assert!(asked * 20 <= 150, "{asked} of 150");
}

#[test]
fn the_budget_holds_while_all_owners_are_slow() {
    let (mut net, other, owners) = warm(1);
    owners.iter().for_each(|owner| net.slow_down(*owner, 200));
    let mut hedges_in = |reads_count| {
        let before = hedges(&net, other).asked;
        for _ in 0..reads_count {
            net.ask_later(other, at_one(Operation::Get));
            net.run(5);
        }
        hedges(&net, other).asked - before
    };
    hedges_in(200);
    let count = hedges_in(400);
    assert!(count <= 400 / 20, "{count} of 400");
}

#[test]
fn calls_avoid_a_slow_owner_until_it_recovers() {
    for seed in 0..4 {
        let mut net = Net::start(&[6], seed);
        net.run(2_000);
        let owners = net.owners("k");
        let other = net.nodes.keys().copied().find(|node| !owners.contains(node)).unwrap();
        net.slow_down(owners[0], 60);
        for _ in 0..200 {
            net.ask(other, at_one(Operation::Get));
        }
        let before = net.forwards_sent_to(owners[0]);
        for _ in 0..100 {
            net.ask(other, at_one(Operation::Get));
        }
        assert_eq!(net.forwards_sent_to(owners[0]), before, "seed {seed}: it is slow");
        net.slow_down(owners[0], 0);
        net.run(25_000);
        for _ in 0..100 {
            net.ask(other, at_one(Operation::Get));
        }
        assert!(net.forwards_sent_to(owners[0]) > before, "seed {seed}: it is tried again");
    }
}

/// The owner that executes a write freezes for a while.
pub fn a_slow_write_runs_once(seed: u64) -> Result<(), String> {
    let (mut net, other, owners) = warm(seed);
    let slow = owners[usize::try_from(seed % 3).unwrap()];
    net.freeze(slow);
    for _ in 0..3 {
        net.ask_later(other, at_one(Operation::Increment { by: 1 }));
    }
    net.run(200);
    net.thaw(slow);
    net.run(20_000);
    let sum = net.ask(owners[0], at_one(Operation::Get));
    let most = Outcome::Value(b"3".to_vec());
    if sum == most { Ok(()) } else { Err(format!("{sum:?} after three increments")) }
}

/// The owners stay frozen until the call has timed out.
pub fn a_timed_out_call_is_not_run(seed: u64) -> Result<(), String> {
    marks::check!(request_expired_in_queue);
    let (mut net, other, owners) = warm(seed);
    owners.iter().for_each(|owner| net.freeze(*owner));
    let outcome = net.ask(other, at_one(Operation::Increment { by: 1 }));
    if outcome != Outcome::Failed(api::CallError::Unanswered) {
        return Err(format!("{outcome:?}"));
    }
    owners.iter().for_each(|owner| net.thaw(*owner));
    net.run(5_000);
    let value = net.ask(owners[0], at_one(Operation::Get));
    let late: u64 = net.nodes.values().map(|node| node.status().late_count).sum();
    if value == Outcome::Nothing && late == 1 { Ok(()) } else { Err(format!("{value:?}, {late}")) }
}
