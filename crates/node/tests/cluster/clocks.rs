//! Nodes whose clocks are wrong while no peer is there to correct them.

use api::{Level, Lifetime, Operation, Outcome, SetCondition};
use causality::Millis;
use node::LossKind;

use crate::net::{Net, call, id};

const HOUR_MS: u64 = 3_600_000;

fn one(key: &str, operation: Operation) -> api::Call {
    let mut call = call(key, operation);
    (call.read, call.write) = (Level::One, Level::One);
    call
}

fn set(value: &str, lifetime: Lifetime) -> Operation {
    Operation::Set { value: value.into(), lifetime, condition: SetCondition::Always }
}

/// Restarts all nodes in isolation, then reconnects them.
fn restart_all_at(net: &mut Net, ahead_ms: u64) {
    (1..=3).for_each(|node| net.isolate(id(node)));
    (1..=3).for_each(|node| net.restart_at(id(node), ahead_ms));
    net.heal();
}

/// An isolated node restarts with its clock ahead, so it sees the value as expired.
#[test]
fn a_value_overwritten_while_it_appears_expired_is_not_resurrected() {
    let mut net = Net::start(&[3], 1);
    let end = Lifetime::Until(Millis(net.now.0 + HOUR_MS / 2));
    for key in ["a", "b"] {
        net.ask(id(2), call(key, set("old", end)));
    }
    net.run(3_000);
    net.isolate(id(1));
    net.restart_at(id(1), HOUR_MS);
    assert_eq!(net.ask(id(1), one("a", Operation::Get)), Outcome::Nothing);
    for key in ["a", "b"] {
        net.ask(id(1), one(key, set("new", Lifetime::Forever)));
    }
    assert_eq!(net.ask(id(1), one("a", Operation::Delete)), Outcome::Integer(1));
    net.heal();
    net.run(20_000);
    for node in 1..=3 {
        assert_eq!(net.look(id(node), one("a", Operation::Get)), Outcome::Nothing);
        assert_eq!(net.look(id(node), one("b", Operation::Get)), Outcome::Value(b"new".to_vec()));
    }
    assert!(net.is_converged());
}

/// All nodes run with a future date until they trust it, then restart with the right date.
#[test]
fn ttls_are_correct_after_all_clocks_were_ahead() {
    let mut net = Net::start(&[3], 2);
    net.ask(id(1), call("n", Operation::Increment { by: 1 }));
    restart_all_at(&mut net, HOUR_MS);
    net.run(HOUR_MS / 4);
    net.ask(id(1), call("m", Operation::Increment { by: 1 }));
    restart_all_at(&mut net, 0);
    net.run(20_000);
    let time = |net: &Net| net.nodes[&id(2)].time(net.instant());
    assert!(time(&net).0.abs_diff(net.now.0) < 1_000, "{:?} against {:?}", net.now, time(&net));
    let end = Lifetime::Until(time(&net).plus(60_000));
    assert_eq!(net.ask(id(1), call("k", set("v", end))), Outcome::Done);
    for key in ["n", "m"] {
        net.ask(id(1), call(key, Operation::ExpireAt { at: time(&net).plus(60_000) }));
    }
    net.run(50_000);
    for node in 1..=3 {
        for key in ["k", "n", "m"] {
            let value = net.look(id(node), one(key, Operation::Get));
            assert!(matches!(value, Outcome::Value(_)), "{key}: {value:?}");
        }
    }
    net.run(11_000);
    for key in ["k", "n", "m"] {
        assert_eq!(net.ask(id(3), one(key, Operation::Get)), Outcome::Nothing, "{key}");
    }
    net.run(HOUR_MS / 4);
    assert!(net.is_converged());
    // No repair is pending: all replicas removed the same data under the wrong date.
    let repairing = net.nodes.values().map(|node| node.status().verification.repairing_count);
    assert_eq!(repairing.sum::<usize>(), 0);
}

/// All nodes restart with a future date, which an operator later corrects.
fn left_after_a_wrong_date() -> Vec<Outcome> {
    let mut net = Net::start(&[3], 3);
    let end = net.now.plus(HOUR_MS / 2);
    net.ask(id(1), call("string", set("v", Lifetime::Until(end))));
    net.ask(id(1), call("set", Operation::SetAdd { members: vec![b"m".to_vec()] }));
    net.ask(id(1), call("set", Operation::ExpireAt { at: end }));
    restart_all_at(&mut net, HOUR_MS);
    net.run(300_000);
    assert_eq!(net.ask(id(1), one("string", Operation::Get)), Outcome::Nothing);
    (1..=3).for_each(|node| net.set_wall_clock(id(node), 0));
    net.run(10_000);
    let reads = [one("string", Operation::Get), one("set", Operation::SetMembers)];
    reads.into_iter().map(|read| net.ask(id(2), read)).collect()
}

#[test]
fn expiry_removes_nothing_while_time_is_uncertain() {
    marks::check!(removal_awaits_certain_time);
    let all = [Outcome::Value(b"v".to_vec()), Outcome::Values(vec![b"m".to_vec()])];
    assert_eq!(left_after_a_wrong_date(), all);
}

fn lock(net: &Net, holder: &str) -> api::Call {
    let lifetime = Lifetime::Until(net.now.plus(HOUR_MS));
    call(
        "lock",
        Operation::Set { value: holder.into(), lifetime, condition: SetCondition::IfAbsent },
    )
}

#[test]
fn one_wrong_clock_gives_no_lock_away_when_a_datacenter_reboots() {
    marks::check!(time_taken_from_majority);
    for (wrong, up_count) in [(1, 3), (2, 3), (3, 3), (1, 2), (2, 2)] {
        let mut net = Net::start(&[3], 4);
        assert_eq!(net.ask(id(1), lock(&net, "first")), Outcome::Done);
        net.run(3_000);
        (1..=3).for_each(|node| net.isolate(id(node)));
        for node in 1..=3 {
            net.restart_at(id(node), if node == wrong { 2 * HOUR_MS } else { 0 });
        }
        (up_count + 1..=3).for_each(|node| net.kill(id(node)));
        net.heal();
        net.run(3_000);
        for node in 1..=up_count {
            assert_eq!(net.ask(id(node), lock(&net, "second")), Outcome::Nothing, "{wrong}");
            assert!(net.nodes[&id(node)].time(net.instant()).0.abs_diff(net.now.0) < 1_000);
        }
    }
}

#[test]
fn a_live_key_that_is_replaced_under_a_wrong_date_is_counted() {
    marks::check!(live_key_replaced_by_wrong_date);
    let mut net = Net::start(&[3], 5);
    assert_eq!(net.ask(id(1), lock(&net, "first")), Outcome::Done);
    net.ask(id(1), call("dead", set("v", Lifetime::Until(net.now.plus(1_000)))));
    net.run(3_000);
    restart_all_at(&mut net, 2 * HOUR_MS);
    net.run(5_000);
    for key in ["lock", "dead"] {
        net.ask(id(1), call(key, Operation::Increment { by: 1 }));
    }
    (1..=3).for_each(|node| net.set_wall_clock(id(node), 0));
    net.run(10_000);
    assert_eq!(net.loss_count(LossKind::DoubtedExpiry), 1);
}

#[test]
fn a_ttl_that_is_set_while_the_date_is_behind_is_counted() {
    marks::check!(ttl_shortened_by_wrong_date);
    let mut net = Net::start(&[3], 5);
    assert_eq!(net.ask(id(1), lock(&net, "first")), Outcome::Done);
    net.run(3_000);
    restart_all_at(&mut net, 2 * HOUR_MS);
    net.run(5_000);
    let end = net.nodes[&id(1)].time(net.instant()).plus(HOUR_MS);
    net.ask(id(1), call("session", set("v", Lifetime::Until(end))));
    net.ask(id(1), call("plain", set("v", Lifetime::Forever)));
    (1..=3).for_each(|node| net.set_wall_clock(id(node), 4 * HOUR_MS));
    net.run(10_000);
    assert_eq!(net.ask(id(1), call("session", Operation::Get)), Outcome::Nothing);
    assert_eq!(net.loss_count(LossKind::ShortenedTtl), 1);
}

/// The owners were found equal under a date that was ahead, which says nothing once it is correct.
#[test]
fn comparisons_under_a_wrong_date_clear_no_key_later() {
    marks::check!(cluster_time_stepped);
    let mut net = Net::start(&[1, 1], 6);
    net.ask(id(1), call("n", Operation::Increment { by: 1 }));
    net.run(3_000);
    net.cut(id(1), id(2));
    (1..=2).for_each(|node| net.restart_at(id(node), 2 * HOUR_MS));
    net.heal();
    net.run(20_000);
    (1..=2).for_each(|node| net.set_wall_clock(id(node), 0));
    net.run(HOUR_MS / 4);
    net.ask(id(1), call("k", set("v", Lifetime::Until(net.now.plus(60_000)))));
    net.run(5_000);
    net.cut(id(1), id(2));
    assert_eq!(net.ask(id(2), call("k", Operation::Persist)), Outcome::Integer(1));
    net.run(180_000);
    net.heal();
    net.run(20_000);
    assert_eq!(net.ask(id(1), call("k", Operation::Get)), Outcome::Value(b"v".to_vec()));
}
