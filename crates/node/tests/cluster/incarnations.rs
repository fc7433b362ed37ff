//! A node restored from a backup starts a new incarnation, reuses no dot and loses no acknowledged
//! write.

use std::collections::BTreeMap;

use api::{Call, Level, Lifetime, Operation, Outcome, SetCondition};
use causality::{Incarnation, Tag};
use node::{Mutation, Notice};
use storage::MemoryStore;

use crate::net::{Net, call, id, near};

/// The error describes the violation.
type CheckResult = Result<(), String>;

/// Every value that was acknowledged.
type Acknowledged = BTreeMap<String, u64>;

fn set(value: u64) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.to_le_bytes().into(), lifetime, condition }
}

fn check(holds: bool, what: impl Fn() -> String) -> CheckResult {
    if holds { Ok(()) } else { Err(what()) }
}

fn start(seed: u64) -> Net {
    Net::start_with(&[3], seed, |config| config.verification.period_ms = 10_000)
}

/// Writes random keys through one node.
fn write(net: &mut Net, node: u32, count: u64, acknowledged: &mut Acknowledged) -> CheckResult {
    for _ in 0..count {
        let kind = if net.random(0..4) == 0 { "_k" } else { "k" };
        let (key, value) = (format!("{kind}{}", net.random(0..40)), net.random(1..u64::MAX));
        let mut write = near(&key, set(value));
        write.write = Level::Quorum;
        let outcome = net.ask(id(node), write);
        check(outcome == Outcome::Done, || format!("{key} at node {node}: {outcome:?}"))?;
        acknowledged.insert(key, value);
    }
    Ok(())
}

fn check_all_keys(net: &mut Net, acknowledged: &Acknowledged) -> CheckResult {
    net.run(15_000);
    check(net.is_converged(), || "not converged".into())?;
    check(net.reused_dots.is_empty(), || format!("reused dots: {:?}", net.reused_dots))?;
    for (key, value) in acknowledged {
        for node in 1..=3 {
            let expected = Outcome::Value(value.to_le_bytes().into());
            let outcome = net.look(id(node), call(key, Operation::Get));
            check(outcome == expected, || format!("{key} at node {node}: {outcome:?}"))?;
        }
    }
    Ok(())
}

fn reported(net: &Net, is: fn(&Notice) -> bool) -> usize {
    net.notices.iter().filter(|(who, notice)| *who == id(2) && is(notice)).count()
}

/// Restores a backup that the node cannot recognise as one from local state.
fn restore_backup(seed: u64, mutation: Option<Mutation>) -> CheckResult {
    let (mut net, mut acknowledged) = (start(seed), Acknowledged::new());
    net.mutate(mutation);
    write(&mut net, 2, 40, &mut acknowledged)?;
    let copy = net.backup(id(2));
    (1..=3).try_for_each(|node| write(&mut net, node, 40, &mut acknowledged))?;
    net.restore(id(2), copy);
    write(&mut net, 2, 60, &mut acknowledged)?;
    check_all_keys(&mut net, &acknowledged)?;
    let incarnation = net.incarnation_of(id(2));
    check(incarnation > 1, || format!("incarnation {incarnation}"))?;
    let begun = net.nodes[&id(2)].status().incarnations_begun;
    check(begun == 1, || format!("{begun} incarnations begun"))?;
    let count = reported(&net, |notice| matches!(notice, Notice::RolledBack { .. }));
    check(count == 1, || format!("{count} notices: {:?}", net.notices))
}

/// Restores a backup of an incarnation that has since been retired.
fn restore_retired_incarnation(seed: u64, mutation: Option<Mutation>) -> CheckResult {
    let (mut net, mut acknowledged) = (start(seed), Acknowledged::new());
    net.mutate(mutation);
    write(&mut net, 2, 40, &mut acknowledged)?;
    let copy = net.backup(id(2));
    net.restart_as(id(2), 5);
    (1..=3).try_for_each(|node| write(&mut net, node, 20, &mut acknowledged))?;
    // The earlier incarnation is retired meanwhile.
    net.run(10_000);
    net.restore(id(2), copy);
    write(&mut net, 2, 60, &mut acknowledged)?;
    check_all_keys(&mut net, &acknowledged)?;
    let incarnation = net.incarnation_of(id(2));
    check(incarnation > 5, || format!("incarnation {incarnation}"))
}

/// Restores a node repeatedly, sometimes from the same backup.
fn restore_repeatedly(seed: u64, mutation: Option<Mutation>) -> CheckResult {
    let (mut net, mut acknowledged) = (start(seed), Acknowledged::new());
    net.mutate(mutation);
    let mut copies: Vec<(MemoryStore, Incarnation)> = Vec::new();
    let mut incarnations = vec![1];
    for _ in 0..5 {
        write(&mut net, 2, 20, &mut acknowledged)?;
        copies.push(net.backup(id(2)));
        write(&mut net, 2, 20, &mut acknowledged)?;
        write(&mut net, 3, 5, &mut acknowledged)?;
        let at = usize::try_from(net.random(0..copies.len() as u64)).unwrap();
        let copy = copies[at].clone();
        net.restore(id(2), copy);
        write(&mut net, 2, 5, &mut acknowledged)?;
        net.run(2_500);
        let incarnation = net.incarnation_of(id(2));
        check(!incarnations.contains(&incarnation), || {
            format!("incarnation {incarnation} was reused: {incarnations:?}")
        })?;
        incarnations.push(incarnation);
    }
    write(&mut net, 2, 20, &mut acknowledged)?;
    check_all_keys(&mut net, &acknowledged)
}

/// The backup holds a write that no other node had when its incarnation was retired.
fn restore_unreplicated_writes(seed: u64) -> CheckResult {
    let (mut net, mut acknowledged) = (start(seed), Acknowledged::new());
    write(&mut net, 2, 40, &mut acknowledged)?;
    // An incarnation is retired only in the shards that it has written to.
    check(net.ask(id(2), near("alone", set(6))) == Outcome::Done, || "not written".into())?;
    let without = net.backup(id(2));
    net.isolate(id(2));
    for (key, value) in [("alone", 7), ("k1", 8)] {
        let mut alone = near(key, set(value));
        alone.write = Level::One;
        let outcome = net.ask(id(2), alone);
        check(outcome == Outcome::Done, || format!("{key}: {outcome:?}"))?;
    }
    acknowledged.insert("alone".into(), 7);
    let with = net.backup(id(2));
    net.restore(id(2), without);
    net.restart_as(id(2), 5);
    net.heal();
    net.run(10_000);
    write(&mut net, 1, 5, &mut acknowledged)?;
    net.restore(id(2), with);
    net.run(5_000);
    // Either write to this key may win.
    acknowledged.remove("k1");
    write(&mut net, 2, 20, &mut acknowledged)?;
    check_all_keys(&mut net, &acknowledged)?;
    let count = reported(&net, |notice| matches!(notice, Notice::Reminted { .. }));
    check(count > 0, || format!("no notice: {:?}", net.notices))
}

/// A founder restarts with an empty disk. It must not serve reads until it has caught up.
fn a_founder_has_lost_its_disk(seed: u64) -> CheckResult {
    let mut net = Net::start_with(&[3], seed, |config| {
        // Slow repair leaves time for a stale read.
        config.exchange_interval_ms = 4_000;
        config.verification.period_ms = 0;
    });
    let mut acknowledged = Acknowledged::new();
    (1..=3).try_for_each(|node| write(&mut net, node, 20, &mut acknowledged))?;
    net.run(10_000);
    net.restore(id(2), (MemoryStore::rewindable(), Incarnation(9)));
    // Read early: once a snapshot sync starts, reads are forwarded anyway.
    net.run(20);
    for (key, value) in &acknowledged {
        let mut read = call(key, Operation::Get);
        read.read = Level::One;
        let (expected, outcome) =
            (Outcome::Value(value.to_le_bytes().into()), net.look(id(2), read));
        check(outcome == expected, || format!("{key}, at once: {outcome:?}"))?;
    }
    net.run(30_000);
    check_all_keys(&mut net, &acknowledged)?;
    let is_bootstrapped =
        net.nodes[&id(2)].progress().shards_done == net.nodes[&id(2)].progress().shards_total;
    check(is_bootstrapped, || "the bootstrap did not finish".into())
}

const SCENARIOS: [fn(u64, Option<Mutation>) -> CheckResult; 3] =
    [restore_backup, restore_retired_incarnation, restore_repeatedly];

#[test]
fn a_restored_node_starts_a_new_incarnation() {
    (0..6).for_each(|seed| assert_eq!(restore_backup(seed, None), Ok(()), "seed {seed}"));
}

#[test]
fn a_retired_incarnation_is_not_reused() {
    (0..6).for_each(|seed| {
        assert_eq!(restore_retired_incarnation(seed, None), Ok(()), "seed {seed}");
    });
}

#[test]
fn repeated_restores_never_reuse_an_incarnation() {
    (0..6).for_each(|seed| assert_eq!(restore_repeatedly(seed, None), Ok(()), "seed {seed}"));
}

#[test]
fn writes_found_only_in_a_backup_get_new_dots() {
    marks::check!(sealed_operations_reminted);
    (0..6).for_each(|seed| assert_eq!(restore_unreplicated_writes(seed), Ok(()), "seed {seed}"));
}

#[test]
fn a_founder_that_lost_its_disk_catches_up_before_serving_reads() {
    (0..6).for_each(|seed| assert_eq!(a_founder_has_lost_its_disk(seed), Ok(()), "seed {seed}"));
}

#[test]
fn a_restored_node_catches_up_before_serving_reads() {
    let (mut net, mut acknowledged) = (start(9), Acknowledged::new());
    write(&mut net, 2, 40, &mut acknowledged).unwrap();
    let copy = net.backup(id(2));
    (1..=3).for_each(|node| write(&mut net, node, 100, &mut acknowledged).unwrap());
    net.restore(id(2), copy);
    let mut old = 0;
    for (key, value) in &acknowledged {
        let outcome = net.look(id(2), call(key, Operation::Get));
        old += usize::from(outcome != Outcome::Value(value.to_le_bytes().into()));
    }
    assert_eq!(old, 0, "stale reads");
}

#[test]
fn every_restore_fails_if_rollbacks_are_ignored() {
    for (at, run) in SCENARIOS.iter().enumerate() {
        let caught = (0..3).any(|seed| run(seed, Some(Mutation::RollbackIgnored)).is_err());
        assert!(caught, "scenario {at} does not catch the mutation");
    }
}

/// A backup takes an incarnation that has been used since, and writes while it reaches no peer.
fn take_an_incarnation_twice(seed: u64, tag: Tag) -> CheckResult {
    let mut net = Net::start_with(&[3], seed, |config| config.verification.period_ms = 0);
    let (copy, mut acknowledged) = (net.backup(id(2)), Acknowledged::new());
    write(&mut net, 2, 40, &mut acknowledged)?;
    net.isolate(id(2));
    net.config_mut(id(2)).tag = tag;
    net.restore(id(2), copy);
    net.run(3_000);
    for value in 0..40 {
        let key = format!("alone{value}");
        let outcome = net.ask(id(2), Call { write: Level::One, ..call(&key, set(value)) });
        check(outcome == Outcome::Done, || format!("{key}: {outcome:?}"))?;
        acknowledged.insert(key, value);
    }
    net.heal();
    check_all_keys(&mut net, &acknowledged)?;
    let clocks = net.nodes[&id(1)].open_clocks();
    let mut actors = clocks.iter().flat_map(|(_, clock)| clock.iter());
    check(actors.all(|(actor, _)| actor.node() != id(2)), || "both are not retired".into())
}

#[test]
fn tags_keep_two_runs_of_one_incarnation_apart() {
    (0..3).for_each(|seed| assert_eq!(take_an_incarnation_twice(seed, Tag(7)), Ok(())));
    assert!(take_an_incarnation_twice(0, Tag(0)).is_err(), "equal tags reuse dots");
}

#[test]
fn a_restored_node_that_never_wrote_is_noticed() {
    let (mut net, mut acknowledged) = (start(4), Acknowledged::new());
    write(&mut net, 1, 40, &mut acknowledged).unwrap();
    let copy = net.backup(id(2));
    write(&mut net, 1, 100, &mut acknowledged).unwrap();
    net.run(2_500);
    net.restore(id(2), copy);
    for (key, value) in &acknowledged {
        let outcome = net.look(id(2), Call { read: Level::One, ..call(key, Operation::Get) });
        assert_eq!(outcome, Outcome::Value(value.to_le_bytes().into()), "{key}");
    }
    assert_eq!(reported(&net, |notice| matches!(notice, Notice::RolledBack { .. })), 1);
}

#[test]
fn a_disk_that_has_missed_a_whole_run_is_noticed() {
    for (previous, expected_count) in [(5, 0), (1, 1)] {
        let mut net = start(4);
        let (store, _) = net.backup(id(2));
        net.restart_as(id(2), 5);
        net.run(3_000);
        net.config_mut(id(2)).checked_incarnation = Some(Incarnation(previous));
        net.restore(id(2), (store, Incarnation(9)));
        net.run(3_000);
        let count = reported(&net, |notice| matches!(notice, Notice::IncarnationOutdated { .. }));
        assert_eq!(count, expected_count, "after incarnation {previous}");
    }
}
