//! The pipelined calls of a session take effect in the order in which they were sent.

use api::{Call, CallOrder, Level, Lifetime, Operation, Outcome, SessionId, SetCondition};
use node::Mutation;

use crate::net::{Net, call, id};

const ROUNDS: i64 = 60;

/// What happens to the cluster before a round of calls.
type Fault = fn(&mut Net, i64);

const NO_FAULT: Fault = |_, _| {};

const HAND_OVER: Fault = |net, round| {
    if round == 10 {
        net.nodes.get_mut(&id(1)).unwrap().resign();
    }
};

/// Claims are confirmed so late that the primary's lease runs out before each renewal.
const LEASE_GAP: Fault = |net, round| {
    if round == 0 {
        [2, 3].into_iter().for_each(|node| net.slow_down(id(node), 450));
        net.run(1_000);
    }
};

/// Sends calls without waiting for replies; each reply depends on the call before it.
fn check(
    net: &mut Net,
    node: u32,
    (order, level): (CallOrder, Level),
    fault: Fault,
) -> Result<(), String> {
    let mut expected = Vec::new();
    for round in 0..ROUNDS {
        fault(net, round);
        let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
        let set = Operation::Set { value: round.to_string().into(), lifetime, condition };
        for (operation, outcome) in [
            (Operation::Delete, Outcome::Integer(i64::from(round >= 3))),
            (set, Outcome::Done),
            (Operation::Increment { by: 100 }, Outcome::Integer(round + 100)),
            (Operation::Get, Outcome::Value((round + 100).to_string().into())),
        ] {
            let (key, session) = (format!("k{}", round % 3), Some(SessionId(1)));
            let call = Call { order, write: level, session, ..call(&key, operation) };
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

pub fn calls_keep_their_order(seed: u64, mutation: Option<Mutation>) -> Result<(), String> {
    let usual = (CallOrder::Primary, Level::LocalQuorum);
    let cases: [(&[u32], _, _, Fault); 7] = [
        (&[3], 1..=1, (CallOrder::Near, Level::LocalQuorum), NO_FAULT),
        (&[5], 4..=5, (CallOrder::Near, Level::LocalQuorum), NO_FAULT),
        (&[3, 3], 1..=2, (CallOrder::Primary, Level::Quorum), NO_FAULT),
        (&[3], 2..=2, usual, NO_FAULT),
        (&[3], 1..=3, usual, HAND_OVER),
        (&[5], 1..=3, usual, HAND_OVER),
        (&[3], 1..=2, usual, LEASE_GAP),
    ];
    for (case, (datacenters, nodes, consistency, fault)) in cases.into_iter().enumerate() {
        for node in nodes {
            let mut net = Net::start_with(datacenters, seed, |config| {
                config.coordination.has_primaries = true;
                config.request_timeout_ms = 2_000;
            });
            net.run(2_500);
            net.mutate(mutation);
            check(&mut net, node, consistency, fault)
                .map_err(|found| format!("seed {seed}, case {case}, node {node}: {found}"))?;
        }
    }
    Ok(())
}
