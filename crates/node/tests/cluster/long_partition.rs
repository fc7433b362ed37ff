//! A node that returns after a year resurrects no deleted key and loses no write.

use api::{Call, Level, Lifetime, Operation, Outcome, SetCondition};

use crate::net::{Net, call, id};

const HOUR_MS: u64 = 3_600 * 1_000;
const DAY_MS: u64 = 24 * HOUR_MS;

fn set(value: &str) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.into(), lifetime, condition }
}

fn at_one(key: &str, operation: Operation) -> Call {
    let mut call = call(key, operation);
    (call.read, call.write) = (Level::One, Level::One);
    call
}

#[test]
#[ignore = "runs in CI"]
fn a_year_long_partition_resurrects_no_key_and_loses_no_write() {
    let mut net = Net::start_with(&[3], 7, |config| config.verification.period_ms = 0);
    for at in 0..60 {
        assert_eq!(net.ask(id(at % 3 + 1), call(&format!("k{at}"), set("old"))), Outcome::Done);
    }
    net.run_in_bursts(DAY_MS, 6 * HOUR_MS);
    assert!(net.is_converged());
    net.isolate(id(3));
    // Writes on both sides of the partition must survive.
    assert_eq!(net.ask(id(3), at_one("away", set("kept"))), Outcome::Done);
    for at in 0..60 {
        let (key, node) = (format!("k{at}"), id(at % 2 + 1));
        match at % 3 {
            0 => assert_eq!(net.ask(node, call(&key, Operation::Delete)), Outcome::Integer(1)),
            1 => assert_eq!(net.ask(node, call(&key, set("new"))), Outcome::Done),
            _ => {}
        }
    }
    for month in 0..12 {
        net.run_in_bursts(30 * DAY_MS, 6 * HOUR_MS);
        net.restart(id(month % 2 + 1));
    }
    net.run_in_bursts(5 * DAY_MS, 6 * HOUR_MS);
    assert_eq!(net.ask(id(3), at_one("k0", Operation::Get)), Outcome::Value(b"old".to_vec()));
    net.heal();
    net.run_in_bursts(5 * DAY_MS, 6 * HOUR_MS);
    assert!(net.is_converged());
    for node in 1..=3 {
        let kept = net.look(id(node), at_one("away", Operation::Get));
        assert_eq!(kept, Outcome::Value(b"kept".to_vec()), "node {node}");
        for at in 0..60 {
            let expected = match at % 3 {
                0 => Outcome::Nothing,
                1 => Outcome::Value(b"new".to_vec()),
                _ => Outcome::Value(b"old".to_vec()),
            };
            let shown = net.look(id(node), at_one(&format!("k{at}"), Operation::Get));
            assert_eq!(shown, expected, "k{at} at node {node}");
        }
    }
}
