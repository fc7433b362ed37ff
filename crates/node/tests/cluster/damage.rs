//! Shards with untrusted rows: no read reports data as absent, nothing still in the log is lost,
//! and the shard is fetched again from a complete replica.

use api::{Level, Lifetime, Operation, Outcome, SetCondition};
use causality::Instant;
use node::Notice;
use wire::Message;
use wire::shard::LostVersion;

use crate::commits::add;
use crate::net::{Net, call, id, near};
use crate::verification::repaired;

/// The error describes the violation.
type CheckResult = Result<(), String>;

const KEYS: u64 = 60;

fn check(holds: bool, what: impl Fn() -> String) -> CheckResult {
    if holds { Ok(()) } else { Err(what()) }
}

fn set(value: u64) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.to_le_bytes().into(), lifetime, condition }
}

fn at(level: Level, key: &str, operation: Operation) -> api::Call {
    let mut call = call(key, operation);
    (call.read, call.write) = (level, level);
    call
}

fn value(value: u64) -> Outcome {
    Outcome::Value(value.to_le_bytes().into())
}

/// Three owners with some keys.
fn start(seed: u64) -> Net {
    let mut net = Net::start_with(&[3], seed, |config| config.verification.period_ms = 10_000);
    for at in 0..KEYS {
        let node = id(u32::try_from(at % 3).unwrap() + 1);
        assert_eq!(net.ask(node, call(&format!("k{at}"), set(at))), Outcome::Done);
    }
    net.run(3_000);
    net
}

/// Drops one row of a replica and corrupts another.
fn damage(net: &mut Net, node: u32, shard: u16) {
    let node = net.nodes.get_mut(&id(node)).unwrap();
    let live: Vec<LostVersion> = node.live_versions(shard);
    node.lose_row(shard, live[0].cell.borrow(), live[0].dot);
    node.garble(shard, &live[1]);
}

/// Returns a shard with more than three keys, and its keys.
fn shard_with_keys(net: &Net) -> (u16, Vec<u64>) {
    let keys_of = |shard: u16| -> Vec<u64> {
        (0..KEYS).filter(|at| net.shard_of(&format!("k{at}")) == shard).collect()
    };
    let shards = (0..16).map(|shard| (shard, keys_of(shard)));
    shards.into_iter().find(|(_, keys)| keys.len() > 3).expect("sixty keys in sixteen shards")
}

fn check_no_false_misses(net: &mut Net, node: u32, keys: &[u64]) -> CheckResult {
    for at in keys {
        let outcome = net.look(id(node), call(&format!("k{at}"), Operation::Get));
        let is_true = outcome == value(*at) || matches!(outcome, Outcome::Failed(_));
        check(is_true, || format!("k{at} at node {node}: {outcome:?}"))?;
    }
    Ok(())
}

fn check_all_keys(net: &mut Net) -> CheckResult {
    check(net.is_converged(), || "not converged".into())?;
    check(net.reused_dots.is_empty(), || format!("reused dots: {:?}", net.reused_dots))?;
    for at in 0..KEYS {
        for node in 1..=3 {
            let outcome = net.look(id(node), call(&format!("k{at}"), Operation::Get));
            check(outcome == value(at), || format!("k{at} at node {node}: {outcome:?}"))?;
        }
    }
    let damaged = net.nodes.values().map(|node| node.verification().damaged_count);
    let damaged: usize = damaged.sum();
    check(damaged == 0, || format!("{damaged} shards are still damaged"))
}

/// Unused keys of a shard.
fn other_keys(net: &Net, shard: u16, count: usize) -> Vec<String> {
    let keys = (0..).map(|at| format!("alone{at}"));
    keys.filter(|key| net.shard_of(key) == shard).take(count).collect()
}

/// The damaged owner has unreplicated writes that take several rounds to transfer.
fn damaged_owner_has_a_backlog(seed: u64) -> CheckResult {
    let mut net = start(seed);
    let (shard, _) = shard_with_keys(&net);
    net.isolate(id(2));
    let alone = other_keys(&net, shard, 6);
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    let large = Operation::Set { value: vec![7; 1 << 20], lifetime, condition };
    for key in &alone {
        let written = net.ask(id(2), at(Level::One, key, large.clone()));
        check(written == Outcome::Done, || format!("{written:?}"))?;
    }
    damage(&mut net, 2, shard);
    net.restart(id(2));
    net.slow_down(id(2), 400);
    net.heal();
    net.run(30_000);
    for key in &alone {
        for node in 1..=3 {
            let outcome = net.look(id(node), call(key, Operation::Get));
            let is_there = matches!(&outcome, Outcome::Value(value) if value.len() == 1 << 20);
            check(is_there, || format!("{key} is missing at node {node}"))?;
        }
    }
    check_all_keys(&mut net)
}

/// One owner is damaged, and has taken a write that no other owner has.
fn one_owner_is_damaged(seed: u64) -> CheckResult {
    let mut net = start(seed);
    let (shard, keys) = shard_with_keys(&net);
    net.isolate(id(2));
    let alone = other_keys(&net, shard, 1).remove(0);
    let written = net.ask(id(2), at(Level::One, &alone, set(7)));
    check(written == Outcome::Done, || format!("{written:?}"))?;
    damage(&mut net, 2, shard);
    net.restart(id(2));
    check_no_false_misses(&mut net, 2, &keys)?;
    net.run(5_000);
    check_no_false_misses(&mut net, 2, &keys)?;
    net.heal();
    for _ in 0..20 {
        check_no_false_misses(&mut net, 2, &keys)?;
        net.run(200);
    }
    net.run(10_000);
    for node in 1..=3 {
        let outcome = net.look(id(node), call(&alone, Operation::Get));
        check(outcome == value(7), || format!("{alone} at node {node}: {outcome:?}"))?;
    }
    // New writes at the rebuilt replica must not reuse dots.
    for at in &keys {
        net.ask(id(2), near(&format!("k{at}"), set(*at)));
    }
    net.run(5_000);
    check_all_keys(&mut net)?;
    let rebuilt = net.nodes[&id(2)].verification().counts.rebuilt;
    check(rebuilt == 1, || format!("{rebuilt} shards rebuilt"))?;
    let is_reported =
        |notice: &Notice| matches!(notice, Notice::Emptied { shard: at } if *at == shard);
    let reported =
        net.notices.iter().filter(|(who, notice)| *who == id(2) && is_reported(notice)).count();
    check(reported == 1, || format!("{reported} notices"))
}

/// A read detects damage, and the shard is rebuilt without a restart.
fn damage_found_by_a_read(seed: u64) -> CheckResult {
    let mut net = start(seed);
    let (shard, keys) = shard_with_keys(&net);
    let node = net.nodes.get_mut(&id(2)).unwrap();
    let live = node.live_versions(shard);
    node.garble(shard, &live[1]);
    let outcomes: Vec<Outcome> =
        keys.iter().map(|at| net.look(id(2), call(&format!("k{at}"), Operation::Get))).collect();
    let failed = outcomes.iter().filter(|one| matches!(one, Outcome::Failed(_))).count();
    check(failed == 1, || format!("{outcomes:?}"))?;
    net.run(15_000);
    check_all_keys(&mut net)?;
    let counts = net.nodes[&id(2)].verification().counts;
    check(counts.rebuilt == 1, || format!("{counts:?}"))
}

/// Every owner is damaged: the shard is neither cleared nor served until an operator decides.
fn every_owner_is_damaged(seed: u64) -> CheckResult {
    let mut net = start(seed);
    let (shard, keys) = shard_with_keys(&net);
    for node in 1..=3 {
        damage(&mut net, node, shard);
        net.restart(id(node));
    }
    for _ in 0..10 {
        for node in 1..=3 {
            check_no_false_misses(&mut net, node, &keys)?;
        }
        net.run(3_000);
    }
    for node in net.nodes.values() {
        let status = node.verification();
        check(status.damaged_count == 1 && status.counts.rebuilt == 0, || format!("{status:?}"))?;
    }
    let now = net.instant();
    net.nodes.get_mut(&id(1)).unwrap().begin_repair(now, None).unwrap();
    let repair = repaired(&mut net, 1);
    check(!repair.is_clean() && repair.unusable == 1, || format!("{repair:?}"))?;
    // The operator accepts the losses at one node; the others follow.
    let now = net.now;
    let node = net.nodes.get_mut(&id(2)).unwrap();
    check(node.accept_rows(Instant(now.0), shard + 1).is_err(), || {
        "that shard is not damaged".into()
    })?;
    let left = node.accept_rows(Instant(now.0), shard).map_err(|error| error.to_string())?;
    net.run(20_000);
    check(net.is_converged(), || "not converged".into())?;
    let mut shown = 0;
    for at in &keys {
        let first = net.look(id(1), call(&format!("k{at}"), Operation::Get));
        shown += u64::from(first == value(*at));
        for node in 2..=3 {
            let outcome = net.look(id(node), call(&format!("k{at}"), Operation::Get));
            check(outcome == first, || format!("k{at}: {outcome:?} and {first:?}"))?;
        }
    }
    check(shown == left && left == keys.len() as u64 - 2, || format!("{shown} of {left}"))?;
    let damaged = net.nodes.values().map(|node| node.verification().damaged_count);
    check(damaged.sum::<usize>() == 0, || "still damaged".into())
}

#[test]
fn a_damaged_shard_is_cleared_only_after_its_writes_are_replicated() {
    marks::check!(rebuild_awaits_handoff);
    assert_eq!(damaged_owner_has_a_backlog(1), Ok(()));
}

#[test]
fn a_damaged_shard_is_quarantined_and_rebuilt_without_loss() {
    marks::check!(shard_quarantined);
    (0..4).for_each(|seed| assert_eq!(one_owner_is_damaged(seed), Ok(()), "seed {seed}"));
}

#[test]
fn a_replica_that_was_emptied_just_before_a_crash_is_fetched_before_it_is_used() {
    let mut net = start(1);
    let (shard, keys) = shard_with_keys(&net);
    net.isolate(id(2));
    net.restart_emptied(id(2), shard);
    net.run(30_000);
    check_no_false_misses(&mut net, 2, &keys).unwrap();
    net.heal();
    net.run(10_000);
    check_all_keys(&mut net).unwrap();
}

#[test]
fn damage_found_by_a_read_is_repaired_online() {
    (0..4).for_each(|seed| assert_eq!(damage_found_by_a_read(seed), Ok(()), "seed {seed}"));
}

/// Seed 1798943399759 of `small`: the damaged owners waited for a report of the sound one, which
/// waited for a term, which waited for them.
#[test]
fn two_damaged_owners_are_rebuilt_while_the_third_has_undecided_proposals() {
    marks::check!(soundness_asked_with_proposals);
    let is_served = |damaged: [u32; 2]| {
        let mut net = start(1);
        let (shard, keys) = shard_with_keys(&net);
        let counter = other_keys(&net, shard, 1).remove(0);
        for node in damaged {
            damage(&mut net, node, shard);
            // Or the primary's rewind would undo the damage.
            net.nodes.get_mut(&id(node)).unwrap().save_states().unwrap();
        }
        net.tap = Some(Box::new(|_, _, it| matches!(it, Message::Held(_))));
        net.ask_later(id(1), add(&counter, 1));
        net.run(100);
        damaged.into_iter().for_each(|node| net.restart(id(node)));
        net.tap = None;
        net.run(30_000);
        check_no_false_misses(&mut net, 1, &keys).unwrap();
        let outcome = net.ask(id(2), add(&counter, 1));
        net.run(1_000);
        // Every owner had logged the first increment.
        outcome == Outcome::Integer(2) && check_all_keys(&mut net).is_ok()
    };
    assert_eq!([[2, 3], [1, 2], [1, 3]].map(is_served), [true; 3]);
}

#[test]
fn damage_on_every_owner_requires_an_operator() {
    (0..4).for_each(|seed| assert_eq!(every_owner_is_damaged(seed), Ok(()), "seed {seed}"));
}

#[test]
fn a_unit_that_the_disk_has_interrupted_leaves_its_replica_unordered() {
    let mut net = Net::start(&[1, 1], 1);
    net.run(5_000);
    assert!(!net.nodes[&id(2)].is_unordered());
    net.nodes.get_mut(&id(2)).unwrap().store_mut().fail_reads(true);
    let fields = ["a", "b"].map(|name| (name.into(), "x".into())).into();
    net.ask(id(1), call("h", Operation::MapSet { fields }));
    net.run(200);
    assert!(net.nodes[&id(2)].is_unordered());
}

#[test]
fn a_command_that_meets_damage_halfway_leaves_nothing() {
    marks::check!(half_minted_draft_undone);
    for good_reads_count in 0..10 {
        let mut net = crate::commits::start(&[3]);
        let fields = ["a", "b", "c"].map(|name| (name.into(), "x".into())).into();
        net.nodes.get_mut(&id(1)).unwrap().store_mut().fail_reads_after(good_reads_count);
        let outcome = net.ask(id(1), call("h", Operation::MapSet { fields }));
        net.nodes.get_mut(&id(1)).unwrap().store_mut().fail_reads(false);
        net.run(10_000);
        let counts = [1, 2, 3].map(|it| net.look(id(it), at(Level::One, "h", Operation::MapCount)));
        let is_everywhere = |count| counts.iter().all(|it| *it == Outcome::Integer(count));
        let has_failed = matches!(outcome, Outcome::Failed(_));
        assert!(is_everywhere(3) || has_failed && is_everywhere(0), "{outcome:?}, {counts:?}");
    }
}

#[test]
fn a_replica_that_could_not_apply_a_write_serves_no_more_and_is_reported() {
    let mut net = start(1);
    let fail_reads =
        |net: &mut Net, fails| net.nodes.get_mut(&id(3)).unwrap().store_mut().fail_reads(fails);
    fail_reads(&mut net, true);
    assert_eq!(net.ask(id(1), call("k0", set(100))), Outcome::Done);
    net.run(100);
    fail_reads(&mut net, false);
    assert_eq!(net.nodes[&id(3)].health(net.shard_of("k0")), Some(node::ReplicaHealth::Damaged));
    net.run(5_000);
    assert_eq!(net.look(id(3), at(Level::One, "k0", Operation::Get)), value(100));
    assert_eq!(net.failed, [(id(3), net.shard_of("k0"))].into());
    let saved = net.nodes.get_mut(&id(3)).unwrap().save_states();
    assert!(saved.is_err(), "a checkpoint would keep the next start from applying the write");
}
