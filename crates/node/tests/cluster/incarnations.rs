//! Nodes that are put back to their own past: they begin a new incarnation, no name ever stands for
//! two operations, and what was acknowledged stays.

use std::collections::BTreeMap;

use api::{Level, Lifetime, Operation, Outcome, SetCondition};
use causality::Incarnation;
use node::{Mutation, Notice};
use storage::MemoryStore;

use crate::net::{Net, call, id};

/// What a check found.
type Found = Result<(), String>;

/// Every value that was acknowledged.
type Acknowledged = BTreeMap<String, u64>;

fn set(value: u64) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.to_le_bytes().into(), lifetime, condition }
}

fn check(holds: bool, what: impl Fn() -> String) -> Found {
    if holds { Ok(()) } else { Err(what()) }
}

fn start(seed: u64, mutation: Option<Mutation>) -> Net {
    let mut net = Net::start_with(&[3], seed, |config| config.verification.period_ms = 10_000);
    net.mutate(mutation);
    net
}

/// Writes some of a few keys through one node.
fn write(net: &mut Net, node: u32, count: u64, acknowledged: &mut Acknowledged) -> Found {
    for _ in 0..count {
        let kind = if net.random(0..4) == 0 { "_k" } else { "k" };
        let (key, value) = (format!("{kind}{}", net.random(0..40)), net.random(1..u64::MAX));
        let mut write = call(&key, set(value));
        write.write = Level::Quorum;
        let outcome = net.ask(id(node), write);
        check(outcome == Outcome::Done, || format!("{key} at node {node}: {outcome:?}"))?;
        acknowledged.insert(key, value);
    }
    Ok(())
}

fn all_is_there(net: &mut Net, acknowledged: &Acknowledged) -> Found {
    net.run(15_000);
    check(net.is_converged(), || "the owners do not hold the same".into())?;
    check(net.named_twice.is_empty(), || format!("named twice: {:?}", net.named_twice))?;
    for (key, value) in acknowledged {
        for node in 1..=3 {
            let expected = Outcome::Value(value.to_le_bytes().into());
            let outcome = net.ask(id(node), call(key, Operation::Get));
            check(outcome == expected, || format!("{key} at node {node}: {outcome:?}"))?;
        }
    }
    Ok(())
}

fn told(net: &Net, is: fn(&Notice) -> bool) -> usize {
    net.notices.iter().filter(|(who, notice)| *who == id(2) && is(notice)).count()
}

/// A copy of the data is put back, and nothing here tells that it is one.
fn a_copy_is_put_back(seed: u64, mutation: Option<Mutation>) -> Found {
    let (mut net, mut acknowledged) = (start(seed, mutation), Acknowledged::new());
    write(&mut net, 2, 40, &mut acknowledged)?;
    let copy = net.copy_of(id(2));
    (1..=3).try_for_each(|node| write(&mut net, node, 40, &mut acknowledged))?;
    net.put_back(id(2), copy);
    write(&mut net, 2, 60, &mut acknowledged)?;
    all_is_there(&mut net, &acknowledged)?;
    let incarnation = net.incarnation_of(id(2));
    check(incarnation > 1, || format!("incarnation {incarnation}"))?;
    let begun = net.nodes[&id(2)].status().incarnations_begun;
    check(begun == 1, || format!("{begun} incarnations begun"))?;
    let count = told(&net, |notice| matches!(notice, Notice::BehindItself { .. }));
    check(count == 1, || format!("told {count} times: {:?}", net.notices))
}

/// The copy is of an incarnation whose names are retired by now.
fn the_incarnation_is_over(seed: u64, mutation: Option<Mutation>) -> Found {
    let (mut net, mut acknowledged) = (start(seed, mutation), Acknowledged::new());
    write(&mut net, 2, 40, &mut acknowledged)?;
    let copy = net.copy_of(id(2));
    net.restart_as(id(2), 5);
    (1..=3).try_for_each(|node| write(&mut net, node, 20, &mut acknowledged))?;
    // The earlier incarnation is retired meanwhile.
    net.run(10_000);
    net.put_back(id(2), copy);
    write(&mut net, 2, 60, &mut acknowledged)?;
    all_is_there(&mut net, &acknowledged)?;
    let incarnation = net.incarnation_of(id(2));
    check(incarnation > 5, || format!("incarnation {incarnation}"))
}

/// A node is put back again and again, also to copies of the same incarnation.
fn again_and_again(seed: u64, mutation: Option<Mutation>) -> Found {
    let (mut net, mut acknowledged) = (start(seed, mutation), Acknowledged::new());
    let mut copies: Vec<(MemoryStore, Incarnation)> = Vec::new();
    let mut incarnations = vec![1];
    for _ in 0..5 {
        write(&mut net, 2, 20, &mut acknowledged)?;
        copies.push(net.copy_of(id(2)));
        write(&mut net, 2, 20, &mut acknowledged)?;
        write(&mut net, 3, 5, &mut acknowledged)?;
        let at = usize::try_from(net.random(0..copies.len() as u64)).unwrap();
        let copy = copies[at].clone();
        net.put_back(id(2), copy);
        write(&mut net, 2, 5, &mut acknowledged)?;
        net.run(2_500);
        let incarnation = net.incarnation_of(id(2));
        check(!incarnations.contains(&incarnation), || {
            format!("incarnation {incarnation} is lived twice: {incarnations:?}")
        })?;
        incarnations.push(incarnation);
    }
    write(&mut net, 2, 20, &mut acknowledged)?;
    all_is_there(&mut net, &acknowledged)
}

/// The copy holds a write that no other node had when its incarnation was retired.
fn the_copy_has_what_nobody_counts(seed: u64, mutation: Option<Mutation>) -> Found {
    let (mut net, mut acknowledged) = (start(seed, mutation), Acknowledged::new());
    write(&mut net, 2, 40, &mut acknowledged)?;
    let without = net.copy_of(id(2));
    net.isolate(id(2));
    for (key, value) in [("alone", 7), ("k1", 8)] {
        let mut alone = call(key, set(value));
        alone.write = Level::One;
        let outcome = net.ask(id(2), alone);
        check(outcome == Outcome::Done, || format!("{key}: {outcome:?}"))?;
    }
    acknowledged.insert("alone".into(), 7);
    let with = net.copy_of(id(2));
    net.put_back(id(2), without);
    net.restart_as(id(2), 5);
    net.heal();
    net.run(10_000);
    write(&mut net, 1, 5, &mut acknowledged)?;
    net.put_back(id(2), with);
    net.run(5_000);
    // Which of two writes to one key counts is not the point here.
    acknowledged.remove("k1");
    write(&mut net, 2, 20, &mut acknowledged)?;
    all_is_there(&mut net, &acknowledged)?;
    let count = told(&net, |notice| matches!(notice, Notice::Uncounted { .. }));
    check(count > 0, || format!("not told: {:?}", net.notices))
}

/// A founder's disk is lost, and it is started again: it is not read before it has everything.
fn a_founder_has_lost_its_disk(seed: u64, mutation: Option<Mutation>) -> Found {
    let mut net = Net::start_with(&[3], seed, |config| {
        // So that it has time to show what it does not have.
        config.exchange_interval_ms = 4_000;
        config.verification.period_ms = 0;
    });
    let mut acknowledged = Acknowledged::new();
    net.mutate(mutation);
    (1..=3).try_for_each(|node| write(&mut net, node, 20, &mut acknowledged))?;
    net.run(10_000);
    net.put_back(id(2), (MemoryStore::default(), Incarnation(9)));
    // Soon: once it starts a snapshot sync, it forwards its reads anyway.
    net.run(20);
    for (key, value) in &acknowledged {
        let mut read = call(key, Operation::Get);
        read.read = Level::One;
        let (expected, outcome) =
            (Outcome::Value(value.to_le_bytes().into()), net.ask(id(2), read));
        check(outcome == expected, || format!("{key}, at once: {outcome:?}"))?;
    }
    net.run(30_000);
    all_is_there(&mut net, &acknowledged)?;
    let is_whole =
        net.nodes[&id(2)].progress().shards_done == net.nodes[&id(2)].progress().shards_total;
    check(is_whole, || "it is never whole".into())
}

const SCENARIOS: [fn(u64, Option<Mutation>) -> Found; 3] =
    [a_copy_is_put_back, the_incarnation_is_over, again_and_again];

#[test]
fn who_is_put_back_to_its_past_begins_a_new_incarnation() {
    (0..6).for_each(|seed| assert_eq!(a_copy_is_put_back(seed, None), Ok(()), "seed {seed}"));
}

#[test]
fn a_incarnation_that_is_over_is_not_lived_again() {
    (0..6).for_each(|seed| assert_eq!(the_incarnation_is_over(seed, None), Ok(()), "seed {seed}"));
}

#[test]
fn no_incarnation_is_lived_twice_however_often_a_node_is_put_back() {
    (0..6).for_each(|seed| assert_eq!(again_and_again(seed, None), Ok(()), "seed {seed}"));
}

#[test]
fn what_only_an_old_copy_has_is_named_anew() {
    let run = the_copy_has_what_nobody_counts;
    (0..6).for_each(|seed| assert_eq!(run(seed, None), Ok(()), "seed {seed}"));
    let wrong = Some(Mutation::UncountedKept);
    assert!((0..3).any(|seed| run(seed, wrong).is_err()), "nobody notices that it is kept");
}

#[test]
fn a_founder_without_its_disk_is_not_read_before_it_has_everything() {
    let run = a_founder_has_lost_its_disk;
    (0..6).for_each(|seed| assert_eq!(run(seed, None), Ok(()), "seed {seed}"));
    let wrong = Some(Mutation::LossIgnored);
    assert!((0..3).any(|seed| run(seed, wrong).is_err()), "nobody notices the empty store");
}

#[test]
fn what_is_put_back_is_not_read_before_it_has_caught_up() {
    let (mut net, mut acknowledged) = (start(9, None), Acknowledged::new());
    write(&mut net, 2, 40, &mut acknowledged).unwrap();
    let copy = net.copy_of(id(2));
    (1..=3).for_each(|node| write(&mut net, node, 100, &mut acknowledged).unwrap());
    net.put_back(id(2), copy);
    let mut old = 0;
    for (key, value) in &acknowledged {
        let outcome = net.ask(id(2), call(key, Operation::Get));
        old += usize::from(outcome != Outcome::Value(value.to_le_bytes().into()));
    }
    assert_eq!(old, 0, "reads that were answered from the past");
}

#[test]
fn rules_that_are_wrong_on_purpose_are_noticed() {
    for mutation in Mutation::OF_INCARNATIONS {
        for (at, run) in SCENARIOS.iter().enumerate() {
            let caught = (0..3).any(|seed| run(seed, Some(mutation)).is_err());
            assert!(caught, "scenario {at} does not notice {mutation:?}");
        }
    }
}
