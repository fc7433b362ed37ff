//! Batches: order, isolation at one coordinator, version checks and forwarding.

use api::{
    Batch, CallError, Check, IdempotencyKey, Lifetime, Operation, Outcome, Part, SetCondition,
};
use cells::Keyspace;

use crate::net::{Net, call, id};

const KEYSPACE: Keyspace = Keyspace(1);

fn set(value: &str) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.into(), lifetime, condition }
}

fn part(key: &str, operation: Operation) -> Part {
    Part { keyspace: KEYSPACE, key: key.into(), operation }
}

fn batch(net: &mut Net, node: u32, checks: Vec<Check>, parts: Vec<Part>) -> Outcome {
    net.ask(id(node), call("{a}", Operation::Batch(Batch { checks, parts, idempotency_key: None })))
}

fn version(net: &mut Net, node: u32, key: &str) -> i64 {
    match net.look(id(node), call(key, Operation::Version)) {
        Outcome::Integer(version) => version,
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_part_sees_the_effects_of_earlier_parts() {
    for node in 1..=5 {
        let mut net = Net::start(&[5], u64::from(node));
        let parts = vec![
            part("{a}1", set("5")),
            part("{a}1", Operation::Increment { by: 2 }),
            part("{a}2", set("x")),
            part("{a}2", Operation::Increment { by: 1 }),
            part("{a}1", Operation::Get),
            part("{a}2", Operation::Get),
        ];
        let expected = vec![
            Outcome::Done,
            Outcome::Integer(7),
            Outcome::Done,
            Outcome::Failed(CallError::NotAnInteger),
            Outcome::Value(b"7".to_vec()),
            Outcome::Value(b"x".to_vec()),
        ];
        assert_eq!(batch(&mut net, node, vec![], parts), Outcome::Batch(expected), "{node}");
        net.run(3_000);
        assert!(net.is_converged());
    }
}

#[test]
fn a_changed_key_aborts_the_batch() {
    let mut net = Net::start(&[3], 1);
    let changes = [
        set("5"),
        set("5"),
        Operation::Increment { by: 1 },
        Operation::Delete,
        Operation::SetAdd { members: vec![b"m".to_vec()] },
        Operation::SetAdd { members: vec![b"n".to_vec()] },
        Operation::SetRemove { members: vec![b"m".to_vec()] },
        Operation::ExpireAt { at: causality::Millis(1 << 40) },
    ];
    assert_eq!(version(&mut net, 1, "{a}"), 0, "no key");
    for change in changes {
        let before = version(&mut net, 1, "{a}");
        let check = || vec![Check { keyspace: KEYSPACE, key: b"{a}".to_vec(), version: before }];
        let done = batch(&mut net, 1, check(), vec![part("{a}other", set("done"))]);
        assert_eq!(done, Outcome::Batch(vec![Outcome::Done]), "before {change:?}");
        let outcome = net.ask(id(1), call("{a}", change.clone()));
        assert!(!matches!(outcome, Outcome::Failed(_)), "{change:?}: {outcome:?}");
        let stopped = batch(&mut net, 1, check(), vec![part("{a}other", Operation::Delete)]);
        assert_eq!(stopped, Outcome::Nothing, "after {change:?}");
        let kept = net.ask(id(1), call("{a}other", Operation::Exists));
        assert_eq!(kept, Outcome::Integer(1), "after {change:?}");
    }
}

/// In Redis, `INCRBY key 0` would abort a watching transaction; docs/redis/ lists the difference.
#[test]
fn an_increment_by_zero_keeps_the_key_version() {
    let mut net = Net::start(&[3], 1);
    net.ask(id(1), call("{a}", set("5")));
    let before = version(&mut net, 1, "{a}");
    assert_eq!(net.ask(id(1), call("{a}", Operation::Increment { by: 0 })), Outcome::Integer(5));
    assert_eq!(version(&mut net, 1, "{a}"), before);
}

#[test]
fn converged_owners_report_the_same_key_version() {
    let mut net = Net::start(&[3], 2);
    net.ask(id(1), call("{a}", Operation::SetAdd { members: vec![b"m".to_vec()] }));
    net.run(100);
    let versions: Vec<i64> = (1..=3).map(|node| version(&mut net, node, "{a}")).collect();
    assert_ne!(versions[0], 0);
    assert!(versions.iter().all(|one| *one == versions[0]), "{versions:?}");
}

#[test]
fn exactly_one_of_two_concurrent_checked_batches_succeeds() {
    let mut net = Net::start(&[3], 3);
    net.ask(id(1), call("{a}", set("0")));
    for round in 0..50 {
        let before = version(&mut net, 1, "{a}");
        let check = Check { keyspace: KEYSPACE, key: b"{a}".to_vec(), version: before };
        let increment = part("{a}", Operation::Increment { by: 1 });
        let both = Batch { checks: vec![check], parts: vec![increment], idempotency_key: None };
        let first = net.ask_later(id(1), call("{a}", Operation::Batch(both.clone())));
        let second = net.ask(id(1), call("{a}", Operation::Batch(both)));
        net.run(500);
        let replies = net.take_replies();
        let (_, first, _) = replies.into_iter().find(|(one, ..)| *one == first).unwrap();
        // Either batch may finish reading the other owners first.
        let refused = [first, second].iter().filter(|one| **one == Outcome::Nothing).count();
        assert_eq!(refused, 1, "round {round}");
    }
    let sum = net.ask(id(1), call("{a}", Operation::Get));
    assert_eq!(sum, Outcome::Value(b"50".to_vec()));
}

#[test]
fn invalid_parts_fail_and_the_other_parts_run() {
    let mut net = Net::start(&[3], 4);
    let elsewhere = (0..100).map(|number| format!("key-{number}"));
    let parts: Vec<Part> = elsewhere.map(|key| part(&key, set("v"))).collect();
    let Outcome::Batch(outcomes) = batch(&mut net, 1, vec![], parts) else { panic!("a batch") };
    let refused = Outcome::Failed(CallError::NoOwner);
    assert!(outcomes.contains(&refused) && outcomes.contains(&Outcome::Done));
    let nested = Operation::Batch(Batch::default());
    let outcome = batch(&mut net, 1, vec![], vec![part("{a}", nested), part("", set("v"))]);
    let empty = || Outcome::Failed(CallError::EmptyKey);
    assert_eq!(outcome, Outcome::Batch(vec![empty(), empty()]));
}

#[test]
fn each_user_has_receipts_and_a_limit_of_its_own() {
    let mut net = Net::start_with(&[3], 1, |config| {
        config.coordination.receipt_bytes_max = 1_000;
        // Few timers, so that an hour passes quickly.
        config.exchange_interval_ms = 10_000;
    });
    net.run(1_500);
    let once = |net: &mut Net, user: &str, name: u8| {
        let idempotency_key = Some(IdempotencyKey { user: user.into(), name: vec![name] });
        let parts = vec![part("n", Operation::Increment { by: 1 })];
        let batch = call("n", Operation::Batch(Batch { idempotency_key, ..Batch::of(parts) }));
        net.ask(id(2), batch)
    };
    let counted = |count: u8| Outcome::Batch(vec![Outcome::Integer(count.into())]);
    let refused = (1..100).find(|name| once(&mut net, "ann", *name) != counted(*name)).unwrap();
    assert!(refused > 10, "{refused}");
    assert_eq!(once(&mut net, "ann", refused), Outcome::Failed(CallError::TooManyReceipts));
    assert_eq!(once(&mut net, "ann", 1), counted(1), "a repeat is still answered");
    assert_eq!(once(&mut net, "bob", 1), counted(refused), "neither her answer nor her limit");
    net.run(3_700_000);
    assert_eq!(once(&mut net, "ann", refused), counted(refused + 1), "expiry makes room");
}
