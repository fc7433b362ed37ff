//! Relays: one copy of a write per remote datacenter, and relay failures.

use api::{CallError, Level, Lifetime, Operation, Outcome, SetCondition};
use causality::NodeId;
use node::Mutation;

use crate::net::{Net, call, id};

/// Two datacenters without a periodic exchange, so only replication delivers writes.
fn two_datacenters(seed: u64) -> Net {
    let mut net = Net::start_with(&[3, 3], seed, |config| config.exchange_interval_ms = 10_000_000);
    net.run(2_000);
    net
}

fn add(level: Level, member: u64) -> api::Call {
    let members = vec![member.to_string().into_bytes()];
    let mut call = call("set", Operation::SetAdd { members });
    call.write = level;
    call
}

/// How many of some nodes have a member.
fn holders(net: &mut Net, nodes: &[NodeId], member: u64) -> usize {
    let contains = Operation::SetContains { members: vec![member.to_string().into_bytes()] };
    let mut read = call("set", contains);
    read.read = Level::One;
    let has_it = |node: &&NodeId| net.look(**node, read.clone()) == Outcome::Integers(vec![1]);
    nodes.iter().filter(has_it).count()
}

const REMOTE: [NodeId; 3] = [id(4), id(5), id(6)];

#[test]
fn a_write_crosses_datacenters_once_and_meets_its_level() {
    let levels = [Level::LocalOne, Level::Quorum, Level::EachQuorum, Level::All];
    for (seed, level) in (0..).zip(levels) {
        let mut net = two_datacenters(seed);
        for member in 0..30 {
            let far_before = net.cross_datacenter_batches;
            assert_eq!(net.ask(id(1), add(level, member)), Outcome::Integer(1));
            let least = match level {
                Level::EachQuorum => 2,
                Level::All => 3,
                _ => 0,
            };
            assert!(holders(&mut net, &REMOTE, member) >= least, "{level}");
            net.run(50);
            assert_eq!(
                net.cross_datacenter_batches - far_before,
                1,
                "{level}: one copy for three owners"
            );
            assert_eq!(holders(&mut net, &REMOTE, member), 3);
        }
        let counts = net.nodes[&id(1)].status().relays;
        assert_eq!((counts.saved, counts.resent), (60, 0));
    }
}

#[test]
fn a_frozen_relay_is_replaced_before_the_call_fails() {
    for seed in 0..8 {
        let mut net = two_datacenters(seed);
        net.freeze(id(4));
        for member in 0..6 {
            let outcome = net.ask(id(1), add(Level::EachQuorum, member));
            assert_eq!(outcome, Outcome::Integer(1), "seed {seed}");
        }
        assert!(net.nodes[&id(1)].status().relays.resent > 0);
    }
}

#[test]
fn an_owner_alone_in_its_datacenter_is_sent_its_own_copy() {
    let mut net = Net::start_with(&[3, 1, 1, 1], 1, |_| {});
    net.run(2_000);
    assert_eq!(net.ask(id(1), add(Level::All, 1)), Outcome::Integer(1));
    assert_eq!(net.cross_datacenter_batches, 3);
    assert_eq!(net.nodes[&id(1)].status().relays.saved, 0);
}

/// Relayed messages are lost: in the remote datacenter only the relay has the write.
pub fn a_relay_acknowledges_only_for_itself(seed: u64) -> Result<(), String> {
    let mut net = two_datacenters(seed);
    for left in REMOTE {
        for right in REMOTE.into_iter().filter(|right| left < *right) {
            net.drop_between(left, right);
        }
    }
    let started = net.now;
    let outcome = net.ask(id(1), add(Level::EachQuorum, 1));
    let held = holders(&mut net, &REMOTE, 1);
    if outcome != Outcome::Integer(1) || held >= 2 {
        return Ok(());
    }
    Err(format!("answered after {} ms, held by {held}", net.now.0 - started.0))
}

/// Nothing fails, and no write waits for the relay timeout.
pub fn a_relay_forwards_the_write(seed: u64) -> Result<(), String> {
    marks::check!(unit_relayed);
    let mut net = two_datacenters(seed);
    let started = net.now;
    let outcome = net.ask(id(1), add(Level::All, 1));
    let took = net.now.0 - started.0;
    if outcome == Outcome::Integer(1) && took < 50 {
        return Ok(());
    }
    Err(format!("{outcome:?} after {took} ms"))
}

/// The link to the relay breaks while the write is in flight.
pub fn a_lost_relay_is_replaced_at_once(seed: u64) -> Result<(), String> {
    marks::check!(relay_bypassed);
    let mut net = two_datacenters(seed);
    let request = net.ask_later(id(1), add(Level::EachQuorum, 1));
    let relay = net.await_relay();
    net.cut(id(1), relay);
    net.run(30);
    let answered = net.take_replies().into_iter().find(|(of, ..)| *of == request);
    match answered {
        Some((_, Outcome::Integer(1), _)) => Ok(()),
        Some((_, Outcome::Failed(CallError::NotEnoughReplicas { .. }), _)) | None => {
            Err("no success although two remote owners are reachable".into())
        }
        Some((_, other, _)) => Err(format!("{other:?}")),
    }
}

/// A remote owner misses the second of three sequential writes. The third must not become a sibling
/// of the first there.
pub fn a_write_waits_for_its_dependencies(
    seed: u64,
    mutation: Option<Mutation>,
) -> Result<(), String> {
    let set = |value: &str| {
        let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
        call("k", Operation::Set { value: value.into(), lifetime, condition })
    };
    let mut net = two_datacenters(seed);
    net.mutate(mutation);
    net.ask(id(1), set("first"));
    net.run(100);
    net.ask_later(id(1), set("second"));
    let relay = net.await_relay();
    let other = REMOTE.into_iter().find(|node| *node != relay).expect("three remote owners");
    net.drop_between(relay, other);
    net.run(30);
    net.stop_dropping();
    net.ask(id(1), set("third"));
    net.run(30);
    let mut look = call("k", Operation::Siblings);
    look.read = Level::One;
    match net.look(other, look) {
        Outcome::Siblings(shown) if shown.versions.len() == 1 => Ok(()),
        shown => Err(format!("{other:?} shows {shown:?}")),
    }
}
