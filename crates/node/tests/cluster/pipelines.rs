//! The pipelined calls of a session take effect in the order in which they were sent.

use std::assert_matches;

use api::{
    Call, CallError, CallOrder, Level, Lifetime, Operation, Outcome, SessionId, SetCondition,
};

use crate::net::{Net, call, id, near};

const ROUNDS: i64 = 60;

/// A fault injected before a round of calls.
type Fault = fn(&mut Net, i64);

const NO_FAULT: Fault = |_, _| {};

const HAND_OVER: Fault = |net, round| {
    if round == 10 {
        net.nodes.get_mut(&id(1)).unwrap().resign();
    }
};

/// Delays the followers' replies so much that the primary's lease expires before each renewal.
const LEASE_GAP: Fault = |net, round| {
    if round == 0 {
        [2, 3].into_iter().for_each(|node| net.slow_down(id(node), 450));
        net.run(1_000);
    }
};

/// Node 2 reaches the primary only through node 3, until the primary resigns in round 30.
const PROXY: Fault = |net, round| {
    if round == 0 {
        net.cut(id(1), id(2));
        net.run(2_000);
    } else if round == 30 {
        net.nodes.get_mut(&id(1)).unwrap().resign();
    }
};

fn start(datacenters: &[u32], seed: u64) -> Net {
    let mut net = Net::start_with(datacenters, seed, |config| {
        config.coordination.call_bytes_max = 1 << 20;
        config.request_timeout_ms = 2_000;
    });
    net.run(2_500);
    net
}

fn set(value: &str) -> Operation {
    Operation::Set {
        value: value.into(),
        lifetime: Lifetime::Forever,
        condition: SetCondition::Always,
    }
}

fn pipelined(key: &str, level: Level, operation: Operation) -> Call {
    Call { session: Some(SessionId(1)), read: level, write: level, ..call(key, operation) }
}

/// Sends calls without waiting for replies; each reply depends on the call before it.
fn check(
    net: &mut Net,
    node: u32,
    (order, read, write): (CallOrder, Level, Level),
    fault: Fault,
) -> Result<(), String> {
    let mut expected = Vec::new();
    for round in 0..ROUNDS {
        fault(net, round);

        for (operation, outcome) in [
            (Operation::Delete, Outcome::Integer(i64::from(round >= 3))),
            (set(&round.to_string()), Outcome::Done),
            (Operation::Increment { by: 100 }, Outcome::Integer(round + 100)),
            (Operation::Get, Outcome::Value((round + 100).to_string().into())),
        ] {
            let (key, session) = (format!("k{}", round % 3), Some(SessionId(1)));
            let call = Call { order, read, write, session, ..call(&key, operation) };
            expected.push((net.ask_later(id(node), call), outcome, false));
            net.run(1);
        }
    }
    net.run(10_000);
    let mut replies = net.take_replies();
    replies.sort_by_key(|(request, ..)| *request);
    assert_eq!(replies.len(), expected.len());
    match replies.iter().zip(&expected).find(|(reply, expected)| reply != expected) {
        Some((reply, expected)) => Err(format!("{reply:?}, not {expected:?}")),
        None => Ok(()),
    }
}

pub fn calls_keep_their_order(seed: u64) -> Result<(), String> {
    marks::check!(forwarded_call_held_in_sequence, rest_of_sequence_refused);
    let usual = (CallOrder::Primary, Level::LocalOne, Level::LocalQuorum);
    let reading = (CallOrder::Primary, Level::LocalQuorum, Level::LocalQuorum);
    let nearest = (CallOrder::Near, Level::One, Level::LocalQuorum);
    let cases: [(&[u32], _, _, Fault); 12] = [
        (&[3], 1..=1, nearest, NO_FAULT),
        (&[5], 4..=5, nearest, NO_FAULT),
        (&[3, 3], 1..=2, (CallOrder::Primary, Level::One, Level::Quorum), NO_FAULT),
        (&[3], 2..=2, usual, NO_FAULT),
        (&[3], 1..=3, usual, HAND_OVER),
        (&[5], 1..=3, usual, HAND_OVER),
        (&[3], 1..=2, usual, LEASE_GAP),
        (&[3], 2..=2, usual, PROXY),
        (&[3], 1..=2, reading, NO_FAULT),
        (&[3], 1..=3, reading, HAND_OVER),
        (&[5], 2..=2, reading, HAND_OVER),
        (&[3], 2..=2, reading, PROXY),
    ];
    for (case, (datacenters, nodes, consistency, fault)) in cases.into_iter().enumerate() {
        for node in nodes {
            let mut net = start(datacenters, seed);
            check(&mut net, node, consistency, fault)
                .map_err(|found| format!("seed {seed}, case {case}, node {node}: {found}"))?;
        }
    }
    Ok(())
}

#[test]
fn large_reads_that_waited_for_a_primary_are_answered_a_few_at_a_time() {
    let (mut net, value) = (start(&[3], 1), "v".repeat(500_000));
    assert_eq!(net.ask(id(1), pipelined("k", Level::LocalQuorum, set(&value))), Outcome::Done);
    net.kill(id(1));
    for (node, number) in [2, 3].into_iter().flat_map(|node| (0..90).map(move |at| (node, at))) {
        // Some wait for the primary, and the others behind a call of their session.
        let session = Some(SessionId(number.min(45) + 1));
        let call = Call { session, ..pipelined("k", Level::LocalQuorum, Operation::Get) };
        net.ask_later(id(node), call);
    }
    net.run(3_000);
    let (replies, expected) = (net.take_replies(), Outcome::Value(value.into()));
    assert_eq!(replies.iter().filter(|(_, outcome, _)| *outcome == expected).count(), 180);
    assert!(net.answers_size_max < 5 << 20, "{}", net.answers_size_max);
}

#[test]
fn a_read_is_not_retried_after_a_later_write_may_have_run() {
    let mut net = start(&[3], 1);
    net.mute(id(2));
    for operation in [Operation::Get, set("later"), Operation::Get] {
        // A read of two owners could wait for the muted one, and the write would never run.
        let call = pipelined("k", Level::LocalQuorum, operation);
        net.ask_later(id(2), Call { read: Level::LocalOne, ..call });
    }
    net.run(50);
    net.unmute_all();
    net.kill(id(1));
    net.run(2_000);
    let outcomes: Vec<_> = net.take_replies().into_iter().map(|(_, outcome, _)| outcome).collect();
    let [lost, cancelled] =
        [CallError::Unanswered, CallError::AfterUnanswered].map(Outcome::Failed);
    assert_eq!(outcomes, [lost, Outcome::Done, cancelled]);
}

#[test]
fn calls_on_different_shards_cross_datacenters_concurrently() {
    let mut net = start(&[3, 3], 1);
    (4..=6).for_each(|node| net.slow_down(id(node), 100));
    for shard in 0..16 {
        let key = (0..).map(|n: u32| n.to_string()).find(|key| net.shard_of(key) == shard).unwrap();
        let operation = if shard % 2 == 0 { Operation::Get } else { set("v") };
        net.ask_later(id(2), pipelined(&key, Level::Quorum, operation));
    }
    net.run(400);
    assert_eq!(net.take_replies().len(), 16);
}

#[test]
fn a_pipeline_keeps_its_order_across_keys_at_levels_beyond_the_datacenter() {
    for node in [1, 2] {
        let mut net = start(&[3, 3], 1);
        (4..=6).for_each(|node| net.slow_down(id(node), 100));
        assert_ne!(net.shard_of("data"), net.shard_of("flag"));
        for (key, value) in [("data", "1"), ("data", "2"), ("data", "3"), ("flag", "set")] {
            net.ask_later(id(node), pipelined(key, Level::All, set(value)));
        }
        let is_set = (0..200).any(|_| {
            net.run(5);
            net.look(id(1), call("flag", Operation::Get)) == Outcome::Value("set".into())
        });
        assert!(is_set);
        assert_eq!(net.look(id(1), call("data", Operation::Get)), Outcome::Value("3".into()));
    }
}

#[test]
fn held_calls_count_against_the_memory_limit() {
    let mut net = start(&[3], 1);
    net.ask_later(id(1), pipelined("k", Level::All, Operation::Get));
    (0..3).for_each(|_| {
        _ = net.ask_later(id(1), pipelined("k", Level::All, set(&"v".repeat(600_000))));
    });
    assert_matches!(net.take_replies()[..], [(_, Outcome::Failed(CallError::Busy), _)]);
}

#[test]
fn a_pipeline_passes_a_proxy_in_a_few_round_trips() {
    let mut net = start(&[3], 1);
    PROXY(&mut net, 0);
    for _ in 0..100 {
        net.ask_later(id(2), pipelined("k", Level::LocalQuorum, Operation::Get));
    }
    net.run(100);
    assert_eq!(net.take_replies().len(), 100);
}

#[test]
fn pipelined_reads_at_a_quorum_share_their_round_trips_and_see_what_only_followers_have() {
    for node in [1, 2] {
        let mut net = start(&[3], 1);
        net.starve(id(1), true);
        let keys = || (0..40).map(|number| format!("k{number}"));
        for key in keys() {
            assert_eq!(net.ask(id(3), near(&key, set(&key))), Outcome::Done);
        }
        net.starve(id(1), false);
        for key in keys() {
            net.ask_later(id(node), pipelined(&key, Level::LocalQuorum, Operation::Get));
        }
        net.run(80);
        let outcomes = net.take_replies().into_iter().map(|(_, outcome, _)| outcome);
        let expected = keys().map(|key| Outcome::Value(key.into()));
        assert_eq!(outcomes.collect::<Vec<_>>(), expected.collect::<Vec<_>>(), "node {node}");
    }
}
