//! Session guarantees: read-your-writes and monotonic reads, on any node.
//!
//! The checker uses counters that only grow, not clocks. A session must never see a counter shrink
//! or miss its own increments.

use std::collections::BTreeMap;

use api::{Call, CallError, CallOrder, Level, Operation, Outcome, SessionId, SetCondition};
use causality::ContextKey;

use crate::net::{Net, call, id, near};

const SESSION: SessionId = SessionId(1);

fn at_one(key: &str, operation: Operation, session: SessionId) -> Call {
    let mut call = near(key, operation);
    (call.read, call.write) = (Level::One, Level::One);
    call.session = Some(session);
    call
}

/// Moves a session from one node to another.
fn move_session(net: &mut Net, session: SessionId, from: u32, to: u32) {
    let token = net.nodes[&id(from)].session_token(session);
    let there = net.nodes.get_mut(&id(to)).unwrap();
    there.adopt_token(session, &token).unwrap();
}

fn set(value: &str) -> Operation {
    let lifetime = api::Lifetime::Forever;
    Operation::Set { value: value.into(), lifetime, condition: SetCondition::Always }
}

#[test]
fn a_session_reads_its_writes_at_a_stale_node() {
    for seed in 0..50 {
        let mut net = Net::start(&[3], seed);
        let write = at_one("k", set("mine"), SESSION);
        assert_eq!(net.ask(id(1), write), Outcome::Done);
        // Another session gets a stale read.
        let other_session = at_one("k", Operation::Get, SessionId(2));
        assert_eq!(net.ask(id(3), other_session), Outcome::Nothing, "seed {seed}");
        move_session(&mut net, SESSION, 1, 3);
        let read = at_one("k", Operation::Get, SESSION);
        assert_eq!(net.ask(id(3), read), Outcome::Value(b"mine".to_vec()), "seed {seed}");
    }
}

#[test]
fn a_session_ahead_of_all_reachable_owners_fails_until_the_partition_heals() {
    let mut net = Net::start(&[3], 1);
    net.cut(id(1), id(2));
    net.cut(id(1), id(3));
    assert_eq!(net.ask(id(1), at_one("k", set("mine"), SESSION)), Outcome::Done);
    move_session(&mut net, SESSION, 1, 2);
    let read = at_one("k", Operation::Get, SESSION);
    let refused = Outcome::Failed(CallError::SessionAhead);
    assert_eq!(net.ask(id(2), read.clone()), refused);
    assert_eq!(net.ask(id(2), at_one("k", set("later"), SESSION)), refused);
    let other_session = at_one("k", Operation::Get, SessionId(2));
    assert_eq!(net.ask(id(2), other_session), Outcome::Nothing, "others are served");
    net.heal();
    assert_eq!(net.ask(id(2), read), Outcome::Value(b"mine".to_vec()));
}

#[test]
fn a_session_ahead_of_a_primary_is_told_so_at_every_node() {
    let mut net = Net::start(&[3, 3], 1);
    net.run(1_500);
    (1..=3).for_each(|one| (4..=6).for_each(|other| net.cut(id(one), id(other))));
    let ordered = |operation| Call { order: CallOrder::Primary, ..at_one("k", operation, SESSION) };
    assert_eq!(net.ask(id(1), ordered(set("mine"))), Outcome::Done);
    for node in 4..=6 {
        move_session(&mut net, SESSION, 1, node);
        for operation in [Operation::Get, set("later")] {
            let outcome = net.ask(id(node), ordered(operation));
            assert_eq!(outcome, Outcome::Failed(CallError::SessionAhead), "node {node}");
        }
    }
}

#[test]
fn the_later_write_of_a_session_wins_on_any_node() {
    for seed in 0..50 {
        let mut net = Net::start(&[3], seed);
        assert_eq!(net.ask(id(1), at_one("k", set("first"), SESSION)), Outcome::Done);
        move_session(&mut net, SESSION, 1, 3);
        assert_eq!(net.ask(id(3), at_one("k", set("second"), SESSION)), Outcome::Done);
        net.run(3_000);
        for node in 1..=3 {
            let versions = net.look(id(node), call("k", Operation::Siblings));
            let Outcome::Siblings(versions) = versions else { panic!("{versions:?}") };
            let values: Vec<_> =
                versions.versions.iter().map(|version| &version.value[..]).collect();
            assert_eq!(values, [b"second"], "seed {seed}: the first is superseded");
        }
    }
}

#[test]
fn a_forged_or_foreign_token_is_rejected() {
    let mut net = Net::start(&[3], 1);
    assert_eq!(net.ask(id(1), at_one("k", set("mine"), SESSION)), Outcome::Done);
    let mut token = net.nodes[&id(1)].session_token(SESSION);
    let last = token.0.len() - 1;
    token.0[last] ^= 1;
    let there = net.nodes.get_mut(&id(3)).unwrap();
    assert_eq!(there.adopt_token(SESSION, &token), Err(api::TokenError::Foreign));
    let other_id = Net::start_with(&[3], 1, |config| config.cluster += 1);
    let other_secret = Net::start_with(&[3], 1, |config| config.secret = ContextKey::new([2; 16]));
    for (what, mut other) in [("another cluster id", other_id), ("another secret", other_secret)] {
        assert_eq!(other.ask(id(1), at_one("k", set("mine"), SESSION)), Outcome::Done);
        let token = other.nodes[&id(1)].session_token(SESSION);
        assert_eq!(there.adopt_token(SESSION, &token), Err(api::TokenError::Foreign), "{what}");
    }
    let read = at_one("k", Operation::Get, SESSION);
    assert_eq!(net.ask(id(3), read), Outcome::Nothing, "nothing was adopted");
}

/// A session's current node and the lowest counter values it may see.
#[derive(Default)]
struct Known {
    node: u32,
    counts: BTreeMap<String, i64>,
}

/// Moves sessions between owners and non-owners, under partitions.
fn random_run(seed: u64, nodes: u32) -> Result<u64, String> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let mut net = Net::start(&[nodes], seed);
    let mut sessions: BTreeMap<u64, Known> = BTreeMap::new();
    let mut served = 0;
    for _ in 0..60 {
        match rng.u32(..10) {
            0 => {
                let (left, right) = (rng.u32(1..=nodes), rng.u32(1..=nodes));
                if left != right {
                    net.cut(id(left), id(right));
                }
            }
            1 => net.heal(),
            _ => {}
        }
        let name = rng.u64(1..4);
        let known = sessions.entry(name).or_default();
        let node = rng.u32(1..=nodes);
        if known.node != 0 && known.node != node {
            move_session(&mut net, SessionId(name), known.node, node);
        }
        known.node = node;
        let key = format!("counter{}", rng.u32(..3));
        let is_write = rng.bool();
        let by = i64::from(is_write);
        let operation = if is_write { Operation::Increment { by } } else { Operation::Get };
        let outcome = net.ask(id(node), at_one(&key, operation, SessionId(name)));
        let seen = match outcome {
            Outcome::Integer(value) => value,
            Outcome::Value(text) => String::from_utf8_lossy(&text).parse().unwrap(),
            Outcome::Nothing => 0,
            Outcome::Failed(_) => continue,
            other => return Err(format!("seed {seed}: {other:?}")),
        };
        served += 1;
        let least = known.counts.entry(key.clone()).or_default();
        if seen < *least + by {
            return Err(format!("seed {seed}: session {name} saw {key} at {least}, then {seen}"));
        }
        *least = seen;
        net.run(rng.u64(..6));
    }
    Ok(served)
}

#[test]
fn moving_sessions_keep_monotonic_reads() {
    let count = std::env::var("STARLING_SEEDS").map_or(150, |count| count.parse().unwrap());
    let mut served = 0_u64;
    for seed in 0..count {
        served += random_run(seed, 3).unwrap_or_else(|error| panic!("{error}"));
        served += random_run(seed, 6).unwrap_or_else(|error| panic!("{error}"));
    }
    assert!(served > count * 60, "only {served} calls were served");
}

#[test]
fn a_write_that_was_lost_with_its_node_is_never_shown_as_synced() {
    let mut net = Net::start(&[3], 1);
    assert_eq!(net.ask(id(1), at_one("k", set("kept"), SESSION)), Outcome::Done);
    let kept = net.nodes[&id(1)].session_token(SESSION);
    net.run(2_000);
    net.isolate(id(1));
    assert_eq!(net.ask(id(1), at_one("k", set("lost"), SESSION)), Outcome::Done);
    let lost = net.nodes[&id(1)].session_token(SESSION);
    net.empty(id(1));
    net.heal();
    net.run(120_000);
    let holders_count = |token| {
        let holders = net.nodes[&id(2)].datacenters_with(token).unwrap();
        holders.into_iter().map(|of_shard| of_shard.unwrap().len()).min()
    };
    assert_eq!([&kept, &lost].map(holders_count), [Some(1), Some(0)]);
}
