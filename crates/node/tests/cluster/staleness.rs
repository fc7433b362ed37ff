//! Bounded staleness: a read includes every write of a majority older than the bound, or fails.

use std::assert_matches;

use api::{Call, CallError, Level, Operation, Outcome, Staleness};
use causality::Millis;

use crate::net::{Net, call, id};

fn add(net: &mut Net, node: u32) -> bool {
    let add = call("n", Operation::Increment { by: 1 });
    matches!(net.ask(id(node), add), Outcome::Integer(_))
}

fn read(net: &mut Net, node: u32, bound: u64) -> Outcome {
    let mut read = call("n", Operation::Get);
    read.read = Level::One;
    read.staleness = Some(Staleness(bound));
    net.ask(id(node), read)
}

fn number(outcome: &Outcome) -> Option<usize> {
    match outcome {
        Outcome::Value(text) => Some(String::from_utf8_lossy(text).parse().unwrap()),
        Outcome::Nothing => Some(0),
        _ => None,
    }
}

#[test]
fn an_idle_cluster_serves_bounded_reads_locally() {
    let mut net = Net::start(&[3], 1);
    assert!(add(&mut net, 1));
    net.run(5_000);
    let asked = net.now;
    assert_eq!(number(&read(&mut net, 3, 2_000)), Some(1));
    assert_eq!(net.now, asked, "no peer was contacted");
    // The exchange cannot prove such a tight bound, so the other owners are read.
    assert_eq!(number(&read(&mut net, 3, 50)), Some(1));
    assert!(net.now > asked);
}

#[test]
fn a_majority_speaks_for_its_datacenter() {
    let mut net = Net::start(&[3, 3], 2);
    net.run(10_000);
    net.isolate(id(1));
    net.isolate(id(4));
    net.run(2_000);
    assert!(add(&mut net, 5));
    net.run(15_000);
    let asked = net.now;
    assert_eq!(number(&read(&mut net, 3, 12_000)), Some(1));
    assert_eq!(net.now, asked, "no peer was contacted");
    assert_eq!(number(&read(&mut net, 3, 50)), Some(1), "the majorities are read");
}

#[test]
fn reads_fail_once_a_majority_is_unreachable_for_longer_than_the_bound() {
    let mut net = Net::start(&[3], 2);
    net.run(5_000);
    net.isolate(id(3));
    assert_eq!(number(&read(&mut net, 3, 3_000)), Some(0), "still within the bound");
    assert!(add(&mut net, 1));
    net.run(5_000);
    let refused = read(&mut net, 3, 3_000);
    assert_eq!(refused, Outcome::Failed(CallError::TooStale { bound_ms: 3_000 }));
    net.heal();
    assert_eq!(number(&read(&mut net, 3, 3_000)), Some(1));
}

#[test]
fn a_write_at_one_owner_is_read_while_all_owners_answer() {
    let mut net = Net::start(&[3], 2);
    net.run(5_000);
    net.drop_replication(1.0);
    let add = Call { write: Level::One, ..call("n", Operation::Increment { by: 1 }) };
    net.ask(id(1), add);
    net.run(60);
    assert_eq!(number(&read(&mut net, 3, 50)), Some(1));
}

/// Increments at random nodes under partitions and message loss. No read may miss an increment
/// older than its bound.
fn random_run(seed: u64, datacenters: &[u32]) -> Result<usize, String> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let mut net = Net::start(datacenters, seed);
    let nodes = datacenters.iter().sum();
    let mut added: Vec<Millis> = Vec::new();
    let mut served = 0;
    for _ in 0..60 {
        match rng.u32(..12) {
            0 => {
                let (left, right) = (rng.u32(1..=nodes), rng.u32(1..=nodes));
                if left != right {
                    net.cut(id(left), id(right));
                }
            }
            1 | 2 => net.heal(),
            3 => net.drop_replication(rng.f64() * 0.5),
            4 => net.run(rng.u64(..6_000)),
            _ => {}
        }
        if add(&mut net, rng.u32(1..=nodes)) {
            added.push(net.now);
        }
        net.run(rng.u64(..400));
        let bound = rng.u64(..4_000);
        let asked = net.now;
        if let Some(seen) = number(&read(&mut net, rng.u32(1..=nodes), bound)) {
            served += 1;
            let oldest = asked.minus(bound);
            let least = added.iter().filter(|at| **at < oldest).count();
            if seen < least {
                return Err(format!("seed {seed}: {seen} of {least} at a bound of {bound} ms"));
            }
        }
    }
    Ok(served)
}

#[test]
fn no_read_exceeds_its_staleness_bound() {
    let count = std::env::var("STARLING_SEEDS").map_or(60, |count| count.parse().unwrap());
    let mut served = 0;
    for seed in 0..count {
        served += random_run(seed, &[3]).unwrap_or_else(|error| panic!("{error}"));
        served += random_run(seed, &[2, 2]).unwrap_or_else(|error| panic!("{error}"));
    }
    assert!(served > 1_000, "only {served} reads were served");
}

#[test]
fn a_caller_that_writes_below_a_majority_is_refused_while_an_owner_is_silent() {
    let mut net = Net::start(&[3], 1);
    net.isolate(id(3));
    let at_one = |operation| Call { write: Level::One, ..call("n", operation) };
    assert_eq!(net.ask(id(3), at_one(Operation::Increment { by: 1 })), Outcome::Integer(1));
    net.run(5_000);
    let bounded = Call { staleness: Some(Staleness(2_000)), ..at_one(Operation::Get) };
    assert_eq!(net.ask(id(1), bounded), Outcome::Failed(CallError::TooStale { bound_ms: 2_000 }));
}

#[test]
fn a_bound_never_lowers_the_level_of_a_read() {
    let mut net = Net::start(&[3], 1);
    net.isolate(id(3));
    net.run(5_000);
    let staleness = Some(Staleness(1));
    let read = Call { read: Level::Three, staleness, ..call("n", Operation::Get) };
    assert_matches!(net.ask(id(1), read), Outcome::Failed(_));
}

/// A former primary reaches the reader, but cannot learn what has become of its last write.
#[test]
fn an_owner_that_holds_a_proposal_delays_only_the_first_read() {
    let mut net = Net::start(&[3, 1], 1);
    net.run(5_000);
    let ordered = |by| call("n", Operation::Increment { by });
    assert_eq!(net.ask(id(1), ordered(1)), Outcome::Integer(1));
    let old = net.primary_beside(id(1), "n");
    net.ask_later(old, ordered(10));
    net.isolate_within_datacenter(old);
    net.run(20_000);
    let first = number(&read(&mut net, 4, 50)).expect("it is answered");
    let asked = net.now;
    assert_eq!(number(&read(&mut net, 4, 50)), Some(first));
    assert!(net.now < asked.plus(500), "it is not waited for again");

    // Once it has been caught up with, a write that it alone has is read again.
    net.heal();
    net.run(30_000);
    net.drop_replication(1.0);
    let alone = Call { write: Level::One, ..call("n", Operation::Increment { by: 100 }) };
    let Outcome::Integer(sum) = net.ask(old, alone) else { panic!("it is an owner") };
    net.run(60);
    assert_eq!(number(&read(&mut net, 4, 50)), usize::try_from(sum).ok());
    assert_eq!(first, 1);
}

#[test]
fn a_read_that_was_forwarded_to_an_owner_that_hangs_outlasts_it_too() {
    let mut net = Net::start(&[5], 1);
    net.run(5_000);
    assert!(add(&mut net, 1));
    let owners = net.owners("n");
    let other = net.nodes.keys().copied().find(|node| !owners.contains(node)).unwrap();
    net.freeze(owners[1]);
    net.run(10);
    let (read, write, staleness) = (Level::One, Level::LocalQuorum, Some(Staleness(0)));
    let before = net.forwards_sent_to(owners[1]);
    for _ in 0..6 {
        net.ask_later(other, Call { read, write, staleness, ..call("n", Operation::Get) });
    }
    net.run(1_000);
    assert!(net.forwards_sent_to(owners[1]) > before);
    let numbers = Vec::from_iter(net.take_replies().iter().map(|reply| number(&reply.1)));
    assert_eq!(numbers, [Some(1); 6]);
}

#[test]
fn a_read_outlasts_an_owner_that_hangs_unless_its_levels_need_that_owner() {
    let ask = |read, write| {
        let mut net = Net::start(&[3], 1);
        net.run(5_000);
        assert!(add(&mut net, 1));
        net.freeze(id(2));
        net.run(10);
        let staleness = Some(Staleness(0));
        number(&net.ask(id(3), Call { read, write, staleness, ..call("n", Operation::Get) }))
    };
    assert_eq!(ask(Level::One, Level::LocalQuorum), Some(1));
    assert_eq!(ask(Level::Three, Level::LocalQuorum), None);
    assert_eq!(ask(Level::One, Level::One), None);
}
