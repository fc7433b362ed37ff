//! Hinted handoff and fallback replicas: limits, replay, durability and backoff.

use std::assert_matches;

use api::{CallError, Level, Lifetime, Operation, Outcome, SetCondition};
use causality::{Incarnation, NodeId};
use node::{Config, HandoffStatus, HintCounts, QuorumMode};
use storage::MemoryStore;

use crate::net::{Net, call, id};

const MINUTE_MS: u64 = 60 * 1_000;

fn set(value: &str) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.into(), lifetime, condition }
}

fn at(level: Level, key: &str, operation: Operation) -> api::Call {
    let mut call = call(key, operation);
    (call.read, call.write) = (level, level);
    call
}

/// Hints live for a minute, which is cheaper to wait for than three hours.
fn short_hint_ttl(config: &mut Config) {
    config.coordination.hint_ttl_ms = MINUTE_MS;
}

fn sloppy(config: &mut Config) {
    config.coordination.quorum = QuorumMode::Sloppy;
}

fn handoff(net: &Net, node: NodeId) -> HandoffStatus {
    net.nodes[&node].status().handoff
}

fn hints(net: &Net, node: NodeId) -> HintCounts {
    handoff(net, node).hints
}

/// The owners of a key, and the other nodes.
fn split(net: &Net, key: &str) -> (Vec<NodeId>, Vec<NodeId>) {
    let owners = net.owners(key);
    net.nodes.keys().copied().partition(|node| owners.contains(node))
}

#[test]
fn hints_are_replayed_with_backoff() {
    for seed in 0..5 {
        let mut net = Net::start(&[6], seed);
        let (owners, others) = split(&net, "k");
        owners.iter().for_each(|owner| net.isolate(*owner));
        for _ in 0..50 {
            assert_eq!(net.ask(others[0], at(Level::Any, "k", set("v"))), Outcome::Done);
        }
        let holder = *others.iter().find(|node| hints(&net, **node).stored == 150).unwrap();
        owners.iter().for_each(|owner| net.starve(*owner, true));
        let before = net.batches_sent_to(owners[0]);
        net.heal();
        net.run(2 * MINUTE_MS);
        let sent = net.batches_sent_to(owners[0]) - before;
        assert!((2..=16).contains(&sent), "seed {seed}: {sent} batches in two minutes");
        owners.iter().for_each(|owner| net.starve(*owner, false));
        net.run(MINUTE_MS);
        assert_eq!(hints(&net, holder).replayed, 150, "seed {seed}");
        assert_eq!(net.nodes[&owners[0]].status().delivered.by_hint, 50);
        assert_eq!(handoff(&net, holder).hint_count, 0);
        assert!(net.is_converged(), "seed {seed}");
    }
}

#[test]
fn an_owner_keeps_no_hints_and_replays_its_log() {
    let mut net = Net::start(&[3], 2);
    net.run(2_000);
    net.isolate(id(3));
    for number in 0..50 {
        assert_eq!(net.ask(id(1), call(&format!("k{number}"), set("v"))), Outcome::Done);
    }
    net.heal();
    net.run(2_000);
    assert_eq!(hints(&net, id(1)), HintCounts::default());
    assert_eq!(net.nodes[&id(3)].status().delivered.by_backlog, 50);
    assert!(net.is_converged());
}

#[test]
fn writes_at_any_succeed_without_owners_and_apply_once() {
    for seed in 0..10 {
        let mut net = Net::start_with(&[6], seed, short_hint_ttl);
        let (owners, others) = split(&net, "n");
        assert_eq!((owners.len(), others.len()), (3, 3));
        owners.iter().for_each(|owner| net.isolate(*owner));
        let add = |level| at(level, "n", Operation::Increment { by: 1 });
        for _ in 0..10 {
            let asked = others[usize::try_from(net.random(0..3)).unwrap()];
            assert_matches!(net.ask(asked, add(Level::Any)), Outcome::Integer(_));
        }
        let refused = net.ask(others[0], add(Level::One));
        assert_eq!(refused, Outcome::Failed(CallError::NoOwner), "any is the only level met");
        net.restart(others[0]);
        net.run(3 * MINUTE_MS);
        net.heal();
        net.run(20_000);
        let get = || at(Level::One, "n", Operation::Get);
        for owner in &owners {
            assert_eq!(net.look(*owner, get()), Outcome::Value(b"10".to_vec()), "seed {seed}");
        }
        assert!(net.is_converged());
        assert!(others.iter().all(|node| handoff(&net, *node).fallback_count == 0), "seed {seed}");
        let fallback = net.fallback_actors();
        assert!(fallback.is_empty(), "seed {seed}: not sealed: {fallback:?}");
    }
}

#[test]
fn successive_fallback_replicas_never_reuse_dots() {
    let mut net = Net::start(&[6], 7);
    let (owners, others) = split(&net, "n");
    for round in 1..=5 {
        owners.iter().for_each(|owner| net.isolate(*owner));
        let add = at(Level::Any, "n", Operation::Increment { by: 1 });
        assert_matches!(net.ask(others[0], add), Outcome::Integer(_));
        net.heal();
        net.run(20_000);
        assert_eq!(handoff(&net, others[0]).fallback_count, 0);
        let get = at(Level::One, "n", Operation::Get);
        let sum = Outcome::Value(round.to_string().into_bytes());
        assert_eq!(net.ask(owners[0], get), sum);
    }
}

#[test]
fn a_hint_that_cannot_be_read_for_a_while_is_delivered_afterwards() {
    let mut net = Net::start_with(&[6], 1, sloppy);
    let (owners, others) = split(&net, "k");
    owners.iter().for_each(|owner| net.isolate(*owner));
    let write = at(Level::Quorum, "k", set("v"));
    assert_eq!(net.ask_with_sloppy(others[0], write), (Outcome::Done, true));
    net.run(1_000);
    let fail_reads = |net: &mut Net, do_fail| {
        for node in &others {
            net.nodes.get_mut(node).unwrap().store_mut().fail_log_reads(do_fail);
        }
    };
    fail_reads(&mut net, true);
    net.heal();
    net.run(20_000);
    fail_reads(&mut net, false);
    net.run(2 * MINUTE_MS);
    let read = at(Level::One, "k", Operation::Get);
    assert_eq!(net.look(owners[0], read), Outcome::Value(b"v".to_vec()));
    assert!(net.is_converged());
}

#[test]
fn fallback_nodes_count_in_sloppy_mode_and_the_reply_says_so() {
    for seed in 0..20 {
        let mut net = Net::start_with(&[6], seed, sloppy);
        let (owners, others) = split(&net, "k");
        let write = |value: &str| at(Level::Quorum, "k", set(value));
        assert_eq!(net.ask_with_sloppy(owners[0], write("a")), (Outcome::Done, false));
        net.isolate(owners[1]);
        net.isolate(owners[2]);
        assert_eq!(
            net.ask_with_sloppy(owners[0], write("b")),
            (Outcome::Done, true),
            "seed {seed}"
        );
        net.isolate(owners[0]);
        assert_eq!(
            net.ask_with_sloppy(others[0], write("c")),
            (Outcome::Done, true),
            "seed {seed}"
        );
        let read = at(Level::Quorum, "k", Operation::Get);
        let c = Outcome::Value(b"c".to_vec());
        assert_eq!(net.ask_with_sloppy(others[1], read), (c.clone(), true), "seed {seed}");
        others.iter().for_each(|node| net.restart(*node));
        net.heal();
        net.run(20_000);
        for node in 1..=6 {
            assert_eq!(net.look(id(node), at(Level::One, "k", Operation::Get)), c);
        }
        assert!(net.is_converged(), "seed {seed}");
        assert!(others.iter().all(|node| handoff(&net, *node).fallback_count == 0), "seed {seed}");
    }
}

#[test]
fn in_strict_mode_fallback_nodes_do_not_count() {
    let mut net = Net::start(&[6], 9);
    let (owners, others) = split(&net, "k");
    net.isolate(owners[1]);
    net.isolate(owners[2]);
    let write = at(Level::Quorum, "k", set("b"));
    let missed = |answered| {
        let (level, needed, owners) = (Level::Quorum, 2, 3);
        Outcome::Failed(CallError::NotEnoughReplicas {
            level,
            needed,
            owners,
            answered,
            is_written: false,
        })
    };
    assert_eq!(net.ask(owners[0], write.clone()), missed(1));
    net.isolate(owners[0]);
    assert_eq!(net.ask(others[0], write), Outcome::Failed(CallError::NoOwner));
}

#[test]
fn a_fallback_write_does_not_expire_until_an_owner_has_it() {
    let mut net = Net::start_with(&[6], 11, short_hint_ttl);
    let (owners, others) = split(&net, "k");
    owners.iter().for_each(|owner| net.isolate(*owner));
    assert_eq!(net.ask(others[0], at(Level::Any, "k", set("v"))), Outcome::Done);
    net.run(10 * MINUTE_MS);
    net.heal();
    net.run(20_000);
    let get = at(Level::All, "k", Operation::Get);
    assert_eq!(net.ask(owners[2], get), Outcome::Value(b"v".to_vec()));
}

/// The owner returns after the hint's TTL, and cannot check its data: the other owners are away.
#[test]
fn a_hint_outlives_an_owner_that_returns_without_the_write() {
    let mut net = Net::start_with(&[6], 1, short_hint_ttl);
    let (owners, others) = split(&net, "k");
    owners.iter().for_each(|owner| net.isolate(*owner));
    let backup = net.backup(owners[0]);
    assert_eq!(net.ask(others[0], at(Level::Any, "k", set("v"))), Outcome::Done);
    others.iter().for_each(|other| net.rejoin(*other, owners[0]));
    net.run(20_000);
    assert_eq!(net.nodes[&owners[0]].status().delivered.by_hint, 1);
    net.isolate(owners[0]);
    net.run(2 * MINUTE_MS);
    net.restore(owners[0], backup);
    others.iter().for_each(|other| net.rejoin(*other, owners[0]));
    net.run(20_000);
    net.heal();
    net.run(20_000);
    let get = at(Level::All, "k", Operation::Get);
    assert_eq!(net.ask(owners[2], get), Outcome::Value(b"v".to_vec()));
}

/// Only a fallback node and one owner have a write. The owner dies just before the hint expires,
/// and returns without its disk.
pub fn a_hint_outlives_an_owner_that_dies(seed: u64) -> Result<(), String> {
    let mut net = Net::start_with(&[6], seed, short_hint_ttl);
    let (owners, others) = split(&net, "k");
    owners.iter().for_each(|owner| net.isolate(*owner));
    assert_eq!(net.ask(others[0], at(Level::Any, "k", set("v"))), Outcome::Done);
    others.iter().for_each(|other| net.rejoin(*other, owners[0]));
    net.run(MINUTE_MS - 500);
    let taken = net.nodes[&owners[0]].status().delivered;
    assert_eq!((taken.by_hint, taken.by_exchange), (1, 0), "by the fallback node");
    net.freeze(owners[0]);
    net.run(2_000);
    net.thaw(owners[0]);
    net.restore(owners[0], (MemoryStore::rewindable(), Incarnation(2)));
    net.heal();
    net.run(20_000);
    match net.ask(owners[2], at(Level::All, "k", Operation::Get)) {
        Outcome::Value(_) => Ok(()),
        other => Err(format!("the write is lost: {other:?}")),
    }
}
