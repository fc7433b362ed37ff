//! Leftover rows of deleted and expired keys are removed without changing visible data.

use api::{FieldAction, Level, Lifetime, Operation, Outcome, SetCondition, StringOperation};
use causality::{Instant, NodeId};
use node::{Loss, LossKind, MemberChange, QuorumMode};
use storage::{MemoryStore, ScanControl, Store as _};
use wire::Message;

use crate::net::{Net, call, id, near};

/// The error describes the violation.
type CheckResult = Result<(), String>;

const SECOND_MS: u64 = 1_000;
const HOUR_MS: u64 = 3_600 * SECOND_MS;

fn check(holds: bool, what: impl Fn() -> String) -> CheckResult {
    if holds { Ok(()) } else { Err(what()) }
}

fn at(level: Level, key: &str, operation: Operation) -> api::Call {
    let mut call = call(key, operation);
    (call.read, call.write) = (level, level);
    call
}

fn near_at(level: Level, key: &str, operation: Operation) -> api::Call {
    api::Call { read: level, write: level, ..near(key, operation) }
}

fn add(members: &[&str]) -> Operation {
    Operation::SetAdd { members: members.iter().map(|one| one.as_bytes().to_vec()).collect() }
}

fn set(value: &str) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.into(), lifetime, condition }
}

/// Counts the rows of user keys over all nodes.
fn rows(net: &mut Net) -> usize {
    let mut count = 0;
    for node in net.nodes.values_mut() {
        for shard in 0..16 {
            let rows = node.store_mut().scan_shard(shard, &[0, 0, 0, 1], &mut |_, _| {
                count += 1;
                ScanControl::Continue
            });
            rows.expect("a store in memory");
        }
    }
    count
}

/// Starts a cluster with long exchange and gossip intervals, so that days are cheap to simulate.
fn slow(seed: u64) -> Net {
    slow_in(&[3], seed)
}

fn slow_in(datacenters: &[u32], seed: u64) -> Net {
    Net::start_with(datacenters, seed, |config| {
        config.exchange_interval_ms = 30 * SECOND_MS;
        config.gossip.interval_ms = 30 * SECOND_MS;
        config.verification.period_ms = 0;
    })
}

fn members(net: &mut Net, node: NodeId, key: &str) -> usize {
    match net.look(node, at(Level::One, key, Operation::SetMembers)) {
        Outcome::Values(values) => values.len(),
        _ => 0,
    }
}

fn number(net: &mut Net, node: NodeId, key: &str) -> Option<i64> {
    match net.look(node, at(Level::One, key, Operation::Get)) {
        Outcome::Value(value) => String::from_utf8(value).unwrap().parse().ok(),
        _ => None,
    }
}

/// Sets, strings and counters expire, are deleted and are recreated.
fn all_leftovers_are_removed(seed: u64) -> CheckResult {
    let mut net = slow(seed);
    for at in 0..60u64 {
        let node = id(u32::try_from(net.random(0..3)).unwrap() + 1);
        let key = format!("k{}", at % 20);
        let operation = match at % 20 {
            0..=6 => add(&[&format!("m{at}"), &format!("n{at}")]),
            7..=12 => Operation::Increment { by: 3 },
            13..=15 => set("x"),
            _ => add(&["a", "b", "c", "d", "e", "f", "g"]),
        };
        net.ask(node, call(&key, operation));
    }
    // More cells than one round removes.
    for chunk in 0..8 {
        let many: Vec<String> = (0..100).map(|at| format!("{chunk}-{at}")).collect();
        let many: Vec<&str> = many.iter().map(String::as_str).collect();
        net.ask(id(1), call("large", add(&many)));
    }
    let end = net.now.plus(60 * SECOND_MS);
    net.ask(id(2), call("large", Operation::ExpireAt { at: end }));
    for at in 0..20u64 {
        let node = id(u32::try_from(net.random(0..3)).unwrap() + 1);
        let operation =
            if at % 2 == 0 { Operation::ExpireAt { at: end } } else { Operation::Delete };
        net.ask(node, call(&format!("k{at}"), operation));
    }
    net.run(90 * SECOND_MS);
    // An expired key and a reset counter start afresh.
    net.ask(id(1), call("k0", add(&["again"])));
    net.ask(id(2), call("k9", Operation::Increment { by: 5 }));
    net.run_in_bursts(26 * HOUR_MS, HOUR_MS);
    for node in 1..=3 {
        check(members(&mut net, id(node), "k0") == 1, || format!("node {node}: k0 changed"))?;
        let nine = number(&mut net, id(node), "k9");
        check(nine == Some(5), || format!("node {node}: {nine:?}"))?;
        let large = members(&mut net, id(node), "large");
        check(large == 0, || format!("node {node}: {large} members came back"))?;
    }
    check(net.is_converged(), || "not converged".into())?;
    // A set member with its key's metadata row, and a counter.
    let left = rows(&mut net);
    check(left == 3 * 3, || format!("{left} rows are left"))?;
    net.ask(id(1), call("k0", Operation::Delete));
    net.ask(id(1), call("k9", Operation::Delete));
    net.run(HOUR_MS);
    let left = rows(&mut net);
    check(left == 0, || format!("{left} rows are left in the end"))
}

#[test]
fn the_floors_of_other_owners_are_no_writes_for_watch() {
    let mut net = Net::start_with(&[3], 1, |config| config.verification.period_ms = 0);
    net.run(2 * SECOND_MS);
    let watch = |net: &mut Net| net.look(id(1), at(Level::One, "k", Operation::Watch));
    net.ask(id(1), near_at(Level::All, "k", Operation::Increment { by: 5 }));
    // Both find the race, and mint a floor. That of node 1 is there first.
    net.slow_down(id(2), 20);
    for (node, operation) in [(1, Operation::Increment { by: 2 }), (2, Operation::Delete)] {
        net.ask_later(id(node), near_at(Level::One, "k", operation));
    }
    let versions_count = |net: &Net| net.nodes[&id(1)].status().element_count;
    while versions_count(&net) < 2 {
        net.run(1);
    }
    net.isolate(id(1));
    let (before, count_before) = (watch(&mut net), versions_count(&net));
    net.heal();
    net.run(10 * SECOND_MS);
    assert!(versions_count(&net) > count_before, "another floor has come");
    assert_eq!(number(&mut net, id(1), "k"), Some(2));
    assert_eq!(watch(&mut net), before);
    for by in [1, -1] {
        net.ask(id(1), call("k", Operation::Increment { by }));
        assert_ne!(watch(&mut net), before);
    }
}

/// A common workload: many sets and counters with short TTLs.
#[test]
fn rows_of_short_lived_keys_are_removed_promptly() {
    let mut net = Net::start_with(&[3], 1, |config| config.verification.period_ms = 0);
    net.run(2 * SECOND_MS);
    let end = net.now.plus(60 * SECOND_MS);
    for number in 0..400 {
        let (key, node) = (format!("k{number}"), id(number % 3 + 1));
        let made = match number % 2 {
            0 => add(&["a", "b", "c", "d", "e", "f"]),
            _ => Operation::Increment { by: 1 },
        };
        net.ask(node, call(&key, made));
        net.ask(node, call(&key, Operation::ExpireAt { at: end }));
    }
    assert!(net.now < end && rows(&mut net) > 3 * 400);
    net.run(end.minus(net.now.0).0 + 30 * SECOND_MS);
    assert_eq!(rows(&mut net), 0);
    assert!(net.is_converged());
}

/// A key expires in one datacenter, after its expiry was extended in another that is cut off.
fn extend_expiry_during_partition(seed: u64) -> CheckResult {
    let mut net = slow_in(&[2, 1], seed);
    let owners = [1, 2, 3].map(id);
    let end = net.now.plus(120 * SECOND_MS);
    for key in ["a", "b"] {
        net.ask(id(1), call(key, add(&["x", "y"])));
        net.ask(id(1), call(key, Operation::ExpireAt { at: end }));
    }
    net.run(60 * SECOND_MS);
    net.isolate(id(3));
    let persisted = net.ask(id(3), at(Level::One, "a", Operation::Persist));
    check(persisted == Outcome::Integer(1), || format!("{persisted:?}"))?;
    // This element reaches no other node before the key has expired there.
    net.ask(id(3), at(Level::One, "b", add(&["late"])));
    net.run(HOUR_MS);
    check(members(&mut net, id(3), "a") == 2, || "the persisted key expired".into())?;
    net.heal();
    net.run(HOUR_MS);
    for node in owners {
        let shown = members(&mut net, node, "a");
        check(shown == 2, || format!("{node:?} shows {shown} of 2 members"))?;
        check(members(&mut net, node, "b") == 0, || format!("{node:?}: b came back"))?;
    }
    check(net.is_converged(), || "not converged".into())
}

/// Two datacenters with a session, which the second renews after they are cut apart. The first
/// writes another key then. Both keys have expired there when this returns.
fn renewed_beyond_a_cut() -> Net {
    let mut net = Net::start_with(&[2, 2], 1, |config| config.verification.period_ms = 0);
    let write = |net: &mut Net, key| {
        net.ask(id(1), call(key, set("x")));
        net.ask(id(1), call(key, Operation::ExpireAt { at: net.now.plus(60 * SECOND_MS) }));
    };
    write(&mut net, "session");
    net.run(5 * SECOND_MS);
    for (left, right) in [(1, 3), (1, 4), (2, 3), (2, 4)] {
        net.cut(id(left), id(right));
    }
    assert_eq!(net.ask(id(3), call("session", Operation::Persist)), Outcome::Integer(1));
    net.run(30 * SECOND_MS);
    write(&mut net, "new");
    net.run(120 * SECOND_MS);
    net
}

fn has_session_after_healing(mut net: Net) -> bool {
    net.heal();
    net.run(30 * SECOND_MS);
    assert!(net.is_converged());
    net.ask(id(1), call("session", Operation::Exists)) == Outcome::Integer(1)
}

fn only_new_keys_are_reaped_in_a_cut() -> CheckResult {
    let net = renewed_beyond_a_cut();
    let count = net.nodes[&id(1)].data_size().key_count;
    check(has_session_after_healing(net), || "the renewed session is lost".into())?;
    check(count == 1, || format!("{count} keys were stored in the cut"))
}

#[test]
fn a_cut_keeps_the_expired_keys_that_the_other_side_has() {
    marks::check!(reaping_limited_by_outage);
    assert_eq!(only_new_keys_are_reaped_in_a_cut(), Ok(()));
}

/// Writes keys in all shards, which expire in a minute.
fn write_sessions(net: &mut Net) -> Vec<String> {
    let keys: Vec<String> = (0..40).map(|number| format!("{}-{number}", net.now.0)).collect();
    for key in &keys {
        assert_eq!(net.ask(id(1), call(key, set("x"))), Outcome::Done);
        net.ask(id(1), call(key, Operation::ExpireAt { at: net.now.plus(60 * SECOND_MS) }));
    }
    keys
}

#[test]
fn a_write_that_does_nothing_leaves_an_expired_key_alone() {
    let mut net = renewed_beyond_a_cut();
    let (lifetime, condition) = (Lifetime::Keep, SetCondition::IfPresent);
    let write = Operation::Set { value: "y".into(), lifetime, condition };
    assert_eq!(net.ask(id(1), call("session", write)), Outcome::Nothing);
    assert!(has_session_after_healing(net));
}

/// The other datacenter cannot have renewed such keys, but this one's majority can.
#[test]
fn keys_that_are_born_in_a_cut_still_wait_for_their_own_datacenter() {
    let mut net = Net::start_with(&[3, 1], 1, |config| config.verification.period_ms = 0);
    net.run(2 * SECOND_MS);
    net.isolate(id(4));
    net.run(20 * SECOND_MS);
    let keys = write_sessions(&mut net);
    net.run(SECOND_MS);
    let primary = net.primary_beside(id(1), &keys[0]);
    let lagging = (1..=3).map(id).find(|node| *node != primary).unwrap();
    net.tap = Some(Box::new(move |_, to, message| {
        let has_data = matches!(
            message,
            Message::Proposal { .. }
                | Message::Unit(_)
                | Message::OpsResponse { .. }
                | Message::Frame(_)
        );
        to == lagging && has_data
    }));
    for key in &keys {
        assert_eq!(net.ask(primary, call(key, Operation::Persist)), Outcome::Integer(1));
    }
    net.run(120 * SECOND_MS);
    net.tap = None;
    net.heal();
    net.run(30 * SECOND_MS);
    assert_eq!(key_counts(&net), [40; 4]);
}

#[test]
fn a_datacenter_without_a_primary_reaps_the_keys_that_it_creates() {
    let mut net = Net::start_with(&[2], 1, |config| config.verification.period_ms = 0);
    net.run(2 * SECOND_MS);
    net.kill(id(2));
    net.run(20 * SECOND_MS);
    let lifetime = Lifetime::Until(net.now.plus(10 * SECOND_MS));
    let write = Operation::Set { value: "x".into(), lifetime, condition: SetCondition::Always };
    assert_eq!(net.ask(id(1), near_at(Level::One, "k", write)), Outcome::Done);
    net.run(60 * SECOND_MS);
    assert_eq!(net.nodes[&id(1)].data_size().key_count, 0);
}

#[test]
fn the_lost_renewal_of_a_field_is_counted_when_its_map_is_emptied_or_replaced() {
    let write = |name: &str, lifetime| {
        let (values, condition) = (vec!["x".into()], SetCondition::Always);
        FieldAction::Set { values, lifetime, condition }.on(vec![name.into()])
    };
    for is_emptied in [false, true] {
        let mut net = Net::start_with(&[1, 1], 1, |config| config.verification.period_ms = 0);
        net.ask(id(1), call("h", write("a", Lifetime::Until(net.now.plus(10 * SECOND_MS)))));
        if is_emptied {
            net.ask(id(1), call("h", write("b", Lifetime::Forever)));
        }
        net.run(5 * SECOND_MS);
        net.cut(id(1), id(2));
        net.ask(id(2), call("h", FieldAction::Persist.on(vec!["a".into()])));
        net.run(10 * SECOND_MS);
        let removal = Operation::MapRemove { fields: vec!["b".into()] };
        net.ask(id(1), call("h", if is_emptied { removal } else { write("c", Lifetime::Forever) }));
        net.heal();
        net.run(10 * SECOND_MS);
        assert_eq!(net.loss_count(LossKind::LateRenewal), 1, "{is_emptied}");
    }
}

#[test]
fn the_lost_renewal_of_a_field_is_counted_in_a_large_map_and_beside_live_fields() {
    let write = |names: &[String], lifetime| {
        let (values, condition) = (vec!["x".into(); names.len()], SetCondition::Always);
        let names = names.iter().map(|name| name.clone().into_bytes()).collect();
        call("h", FieldAction::Set { values, lifetime, condition }.on(names))
    };
    let names = Vec::from_iter((1_000..3_000).map(|number| number.to_string()));
    let (last, other) = (&names[names.len() - 1..], ["other".to_owned()]);
    for has_live_field in [false, true] {
        let mut net = Net::start_with(&[1, 1], 1, |config| config.verification.period_ms = 0);
        net.ask(id(1), write(&names, Lifetime::Until(net.now.plus(10 * SECOND_MS))));
        if has_live_field {
            net.ask(id(1), write(&other, Lifetime::Forever));
        }
        net.run(5 * SECOND_MS);
        net.cut(id(1), id(2));
        net.ask(id(2), call("h", FieldAction::Persist.on(vec![last[0].clone().into()])));
        net.run(10 * SECOND_MS);
        net.ask(id(1), write(if has_live_field { last } else { &other }, Lifetime::Keep));
        net.heal();
        net.run(10 * SECOND_MS);
        assert_eq!(net.loss_count(LossKind::LateRenewal), 1, "{has_live_field}");
    }
}

#[test]
fn restarts_in_a_cut_keep_no_further_keys() {
    let mut net = renewed_beyond_a_cut();
    write_sessions(&mut net);
    net.restart_as(id(1), 9);
    net.restart_as(id(2), 9);
    net.run(700 * SECOND_MS);
    assert_eq!(net.nodes[&id(1)].data_size().key_count, 1);
    assert!(has_session_after_healing(net));
}

#[test]
fn a_datacenter_is_cut_off_only_when_its_last_link_breaks() {
    let mut net = Net::start_with(&[2, 1], 1, |config| config.verification.period_ms = 0);
    net.run(2 * SECOND_MS);
    net.cut(id(1), id(3));
    net.run(20 * SECOND_MS);
    let keys = write_sessions(&mut net);
    net.run(20 * SECOND_MS);
    net.cut(id(2), id(3));
    for key in &keys {
        assert_eq!(net.ask(id(3), call(key, Operation::Persist)), Outcome::Integer(1));
    }
    net.run(120 * SECOND_MS);
    net.heal();
    net.run(30 * SECOND_MS);
    assert!(
        keys.iter().all(|key| net.ask(id(1), call(key, Operation::Exists)) == Outcome::Integer(1))
    );
}

/// The second datacenter persists a key while the first, cut off, saves all of it again.
fn survives_a_save_in_a_cut(save: &Operation, resave: &Operation, is_renewed: bool) -> bool {
    let mut net = Net::start_with(&[1, 1], 1, |config| config.verification.period_ms = 0);
    let expire = |net: &Net| Operation::ExpireAt { at: net.now.plus(60 * SECOND_MS) };
    net.ask(id(1), call("session", save.clone()));
    net.ask(id(1), call("session", expire(&net)));
    net.run(5 * SECOND_MS);
    net.cut(id(1), id(2));
    assert_eq!(net.ask(id(2), call("session", Operation::Persist)), Outcome::Integer(1));
    net.run(30 * SECOND_MS);
    net.ask(id(1), call("session", resave.clone()));
    if is_renewed {
        net.ask(id(1), call("session", expire(&net)));
    }
    net.run(180 * SECOND_MS);
    has_session_after_healing(net)
}

#[test]
fn a_key_that_is_saved_again_keeps_its_birth() {
    let values = vec!["x".into()];
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    let hash = FieldAction::Set { values, lifetime, condition }.on(vec!["f".into()]);
    for save in [hash, add(&["a"])] {
        assert!(survives_a_save_in_a_cut(&save, &save, true), "{save:?}");
    }
}

#[test]
fn an_edit_cancels_no_concurrent_renewal() {
    let (lifetime, condition) = (Lifetime::Keep, SetCondition::Always);
    let keeping = Operation::Set { value: "y".into(), lifetime, condition };
    for edit in [Operation::String(StringOperation::Append { bytes: "y".into() }), keeping] {
        assert!(survives_a_save_in_a_cut(&set("x"), &edit, false), "{edit:?}");
    }
}

fn key_counts(net: &Net) -> Vec<u64> {
    net.nodes.values().map(|node| node.data_size().key_count).collect()
}

#[test]
fn reaping_goes_on_behind_one_dead_link() {
    let mut net = Net::start_with(&[1, 1, 1], 1, |config| config.verification.period_ms = 0);
    write_sessions(&mut net);
    net.cut(id(1), id(2));
    net.run(150 * SECOND_MS);
    assert_eq!(key_counts(&net), [0, 0, 0]);
}

#[test]
fn one_owner_that_is_never_found_equal_only_delays_reaping() {
    let mut net = Net::start_with(&[3], 1, |config| config.verification.period_ms = 0);
    write_sessions(&mut net);
    net.tap = Some(Box::new(|from, to, message| {
        [from, to].contains(&id(3))
            && matches!(
                message,
                Message::RootDigest { .. }
                    | Message::ShardDigests { .. }
                    | Message::OpsRequest { .. }
            )
    }));
    net.run(85 * SECOND_MS);
    assert_eq!(key_counts(&net), [40, 40, 40]);
    net.run(30 * SECOND_MS);
    assert_eq!(key_counts(&net)[..2], [0, 0]);
}

#[test]
fn a_late_renewal_is_counted_although_its_remover_has_restarted() {
    for restart in [Net::restart, Net::crash] {
        let mut net = Net::start_with(&[1, 1], 1, |config| config.verification.period_ms = 0);
        let on_field = |action: FieldAction, name: &str| call("h", action.on(vec![name.into()]));
        let write = |name, lifetime| {
            let values = vec!["x".into()];
            on_field(FieldAction::Set { values, lifetime, condition: SetCondition::Always }, name)
        };
        net.ask(id(1), write("a", Lifetime::Until(net.now.plus(10 * SECOND_MS))));
        net.run(5 * SECOND_MS);
        net.restart(id(1));
        net.run(SECOND_MS);
        net.cut(id(1), id(2));
        net.ask(id(2), on_field(FieldAction::Persist, "a"));
        net.run(10 * SECOND_MS);
        net.ask(id(1), write("c", Lifetime::Forever));
        restart(&mut net, id(1));
        net.heal();
        net.run(10 * SECOND_MS);
        assert_eq!(net.loss_count(LossKind::LateRenewal), 1);
    }
}

#[test]
fn a_renewal_that_a_minority_has_kept_for_too_long_is_counted() {
    marks::check!(renewal_arrived_late);
    let mut net = Net::start_with(&[3], 1, |config| config.verification.period_ms = 0);
    net.run(2 * SECOND_MS);
    let end = net.now.plus(10 * SECOND_MS);
    let keys = [("string", set("x")), ("set", add(&["a"])), ("abandoned", set("x"))];
    for (key, operation) in keys {
        net.ask(id(1), at(Level::All, key, operation));
        net.ask(id(1), at(Level::All, key, Operation::ExpireAt { at: end }));
    }
    let on_field = |action: FieldAction, name: &str| action.on(vec![name.into()]);
    for (name, lifetime) in [("kept", Lifetime::Forever), ("renewed", Lifetime::Until(end))] {
        let values = vec!["x".into()];
        let write = FieldAction::Set { values, lifetime, condition: SetCondition::Always };
        net.ask(id(1), at(Level::All, "hash", on_field(write, name)));
    }
    net.isolate(id(3));
    net.ask(id(3), at(Level::One, "string", Operation::ExpireAt { at: end.plus(HOUR_MS) }));
    net.ask(id(3), at(Level::One, "set", Operation::Persist));
    net.ask(id(3), at(Level::One, "hash", on_field(FieldAction::Persist, "renewed")));
    net.run(60 * SECOND_MS);
    net.heal();
    net.run(60 * SECOND_MS);
    assert_eq!(net.loss_count(LossKind::LateRenewal), 3);
    assert_eq!(net.ask(id(1), call("hash", Operation::MapCount)), Outcome::Integer(1));
}

/// Only a fallback node has an increment when its owner dies and is removed. Meanwhile the counter
/// is reset. The actor is retired only after the fallback node loses its disk. When that disk is
/// restored, the increment must count and the reset amount must not.
///
/// Returns `None` if the placement does not suit the given roles.
fn an_increment_outlives_its_owner(
    key: &str,
    (gone, fallback): (usize, usize),
) -> Result<Option<()>, String> {
    let mut net = Net::start_with(&[5], 1, |config| {
        config.coordination.quorum = QuorumMode::Sloppy;
        config.verification.period_ms = 0;
    });
    net.run(3_000);
    let owners = net.owners(key);
    let gone = owners[gone];
    let others: Vec<NodeId> = owners.into_iter().filter(|owner| *owner != gone).collect();
    let is_non_owner = |node: &NodeId| *node != gone && !others.contains(node);
    let non_owners: Vec<NodeId> = net.nodes.keys().copied().filter(is_non_owner).collect();
    let (fallback, new_owner) = (non_owners[fallback], non_owners[1 - fallback]);
    net.ask(gone, near_at(Level::All, key, Operation::Increment { by: 5 }));
    net.run(2_000);
    // Its owner reaches only the fallback node, and is then lost.
    for other in [others[0], others[1], new_owner] {
        net.cut(gone, other);
        net.cut(fallback, other);
    }
    let outcome = net.ask(gone, near_at(Level::Quorum, key, Operation::Increment { by: 2 }));
    check(outcome == Outcome::Integer(7), || format!("{outcome:?}"))?;
    net.kill(gone);
    let reset = net.ask(others[0], near_at(Level::One, key, Operation::Delete));
    check(reset == Outcome::Integer(1), || format!("{reset:?}"))?;
    net.run(60_000);
    let order = MemberChange::Remove(gone, Loss::Accepted);
    let now = net.now;
    let node = net.nodes.get_mut(&others[0]).unwrap();
    node.change_members(Instant(now.0), &order).map_err(|error| error.to_string())?;
    net.run(300_000);
    let shard = net.shard_of(key);
    if net.nodes[&others[0]].owners()[usize::from(shard)].contains(&fallback) {
        return Ok(None);
    }
    let is_in_a_clock = |net: &Net| {
        let clocks = [others[0], others[1], new_owner].map(|node| net.nodes[&node].open_clocks());
        let mut clocks = clocks.iter().flatten().filter(|(held, _)| *held == shard);
        clocks.any(|(_, clock)| clock.iter().any(|(actor, _)| actor.node() == gone))
    };
    check(is_in_a_clock(&net), || "the actor was retired with an undelivered increment".into())?;
    // The fallback node loses its disk, which is restored after the actor is retired.
    let (store, incarnation) = net.backup(fallback);
    net.restore(fallback, (MemoryStore::rewindable(), incarnation));
    net.heal();
    net.run(120_000);
    check(!is_in_a_clock(&net), || "a clock still lists the removed node".into())?;
    net.restore(fallback, (store, incarnation));
    net.run(120_000);
    for node in [others[0], others[1], new_owner] {
        let shown = number(&mut net, node, key);
        check(shown == Some(2), || format!("{node:?} shows {shown:?} instead of 2"))?;
    }
    check(net.is_converged(), || "not converged".into())?;
    Ok(Some(()))
}

/// Tries keys and roles until the placement fits.
fn any_increment_outlives_its_owner() -> CheckResult {
    for at in 0..6 {
        for roles in [(0, 0), (1, 1), (2, 0), (0, 1), (1, 0), (2, 1)] {
            if an_increment_outlives_its_owner(&format!("c{at}"), roles)?.is_some() {
                return Ok(());
            }
        }
    }
    Err("no placement fits".into())
}

#[test]
fn expired_and_reset_keys_leave_no_rows() {
    assert_eq!(all_leftovers_are_removed(1), Ok(()));
}

#[test]
#[ignore = "runs in CI"]
fn an_expiry_extended_during_a_partition_holds() {
    (0..3).for_each(|seed| assert_eq!(extend_expiry_during_partition(seed), Ok(())));
}

#[test]
fn an_increment_survives_the_removal_of_its_owner() {
    marks::check!(retirement_awaits_hints, counter_floor_minted);
    assert_eq!(any_increment_outlives_its_owner(), Ok(()));
}

#[test]
fn a_deleted_hash_of_many_counters_leaves_no_rows() {
    let mut net = slow(1);
    for field in 0..9_000 {
        let increment = Operation::MapIncrement { field: field.to_string().into(), by: 1 };
        net.ask(id(1), at(Level::One, "h", increment));
    }
    assert_eq!(net.ask(id(1), call("h", Operation::Delete)), Outcome::Integer(1));
    net.run(SECOND_MS);
    assert_eq!(rows(&mut net), 0);
}

#[test]
fn each_expired_key_is_counted_once_in_a_datacenter() {
    let mut net = slow(1);
    let many: Vec<String> = (0..800).map(|at| at.to_string()).collect();
    let (many, increment) =
        (Vec::from_iter(many.iter().map(String::as_str)), |by| Operation::Increment { by });
    for (key, operation) in [
        ("string", set("x")),
        ("set", add(&["a"])),
        ("large", add(&many)),
        ("counter", increment(1)),
        ("deleted", increment(1)),
        ("kept", set("x")),
    ] {
        net.ask(id(1), call(key, operation));
        net.ask(id(1), call(key, Operation::ExpireAt { at: net.now.plus(60 * SECOND_MS) }));
    }
    net.ask(id(1), call("deleted", Operation::Delete));
    net.ask(id(1), call("kept", set("y")));
    net.run_in_bursts(26 * HOUR_MS, HOUR_MS);
    assert_eq!(net.nodes.values().map(|node| node.expired_count()).sum::<u64>(), 4);
}
