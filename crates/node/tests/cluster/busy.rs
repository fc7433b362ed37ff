//! Long commands: nodes that are busy are neither replaced nor given up, and commands end.

use std::cell::Cell;

use api::{Batch, CallError, Operation, Outcome, Part};
use causality::Millis;
use node::{Event, Liveness, Notice, RoleChange, RoleNotice};
use wire::Message;

use crate::net::{Net, call, id};

/// Three nodes, of which the first is primary.
fn start() -> Net {
    let mut net = Net::start_with(&[3], 1, |config| config.request_timeout_ms = 2_000);
    net.run(3_000);
    net
}

/// Lets time pass in which a node tells others that it is busy.
fn run_busy(net: &mut Net, busy: u32, told: &[u32], span_ms: u64) {
    for _ in 0..span_ms / 100 {
        for to in told {
            net.event(id(*to), Event::Received { from: id(busy), message: Message::Busy });
        }
        net.run(100);
    }
}

/// The changes of roles that were logged since the last call, by node.
fn take_changes(net: &mut Net) -> Vec<(u32, RoleChange)> {
    let change = |(node, notice): (causality::NodeId, _)| match notice {
        Notice::Role(RoleNotice { change, .. }) => Some((node.0, change)),
        _ => None,
    };
    let mut changes: Vec<_> = net.notices.drain(..).filter_map(change).collect();
    changes.dedup();
    changes
}

#[test]
fn an_election_is_logged_with_its_reason() {
    let mut net = start();
    assert_eq!(take_changes(&mut net), [(1, RoleChange::Elected)]);
    [2, 3].into_iter().for_each(|other| net.drop_between(id(1), id(other)));
    net.run(3_000);
    let mut changes = take_changes(&mut net);
    changes.sort_by_key(|(node, _)| *node);
    assert_eq!(changes, [(1, RoleChange::Unconfirmed), (2, RoleChange::ReplacedSilent(id(1)))]);
}

/// Both followers apply a large write, and go on a moment before they read the primary's claims.
fn changes_after_followers_pause() -> Vec<(u32, RoleChange)> {
    let mut net = start();
    take_changes(&mut net);
    for follower in [2, 3].map(id) {
        net.freeze(follower);
        net.drop_between(id(1), follower);
    }
    run_busy(&mut net, 2, &[1], 3_000);
    for follower in [2, 3].map(id) {
        net.thaw(follower);
        net.event(follower, Event::Woken);
    }
    net.run(100);
    net.stop_dropping();
    net.run(3_000);
    take_changes(&mut net)
}

#[test]
fn followers_do_not_blame_the_primary_for_their_own_pause() {
    marks::check!(own_pause_discounted);
    assert_eq!(changes_after_followers_pause(), []);
}

#[test]
fn followers_that_pause_again_and_again_still_replace_a_silent_primary() {
    let mut net = start();
    take_changes(&mut net);
    [2, 3].into_iter().for_each(|other| net.drop_between(id(1), id(other)));
    for _ in 0..4 {
        [2, 3].into_iter().for_each(|follower| net.freeze(id(follower)));
        net.run(2_000);
        // In the same millisecond they would vote for each other.
        net.thaw(id(2));
        net.run(10);
        net.thaw(id(3));
        net.run(40);
    }
    let changes = take_changes(&mut net);
    assert!(changes.iter().any(|it| it.1 == RoleChange::ReplacedSilent(id(1))), "{changes:?}");
}

#[test]
fn a_call_waits_for_the_backlog_of_a_long_delay_and_not_for_ever() {
    let mut net = start();
    [2, 3].into_iter().for_each(|follower| net.starve(id(follower), true));
    let write = call("key", Operation::Increment { by: 1 });
    let request = net.ask_later(id(2), write);
    run_busy(&mut net, 3, &[1, 2], 12_000);
    net.run(4_000);
    assert!(!net.has_reply(request), "a quarter of the delay is added to the timeout");
    net.run(2_000);
    let replies = net.take_replies();
    assert!(matches!(replies[..], [(_, Outcome::Failed(_), _)]), "{replies:?}");
}

#[test]
fn a_node_is_not_down_while_it_says_that_it_is_busy() {
    let mut net = start();
    let liveness = |net: &Net| net.nodes[&id(1)].liveness(id(3));
    net.freeze(id(3));
    run_busy(&mut net, 3, &[1, 2], 20_000);
    assert_eq!(liveness(&net), Liveness::Suspect);
    net.run(8_000);
    assert_eq!(liveness(&net), Liveness::Down);
}

#[test]
fn a_node_is_stalled_while_it_says_nothing_else() {
    let mut net = start();
    let stalled = |net: &Net| net.nodes[&id(2)].shards_with_stalled_primary(net.instant());
    run_busy(&mut net, 1, &[2, 3], 3_000);
    assert_eq!(stalled(&net), 0, "it sends a large message, and takes its turns");
    net.freeze(id(1));
    run_busy(&mut net, 1, &[2, 3], 3_000);
    assert!(stalled(&net) > 0);
    net.thaw(id(1));
    net.run(500);
    assert_eq!(stalled(&net), 0);
}

/// A clock on which a second passes between two looks.
fn hasty_clock() -> Millis {
    thread_local!(static LOOKS_COUNT: Cell<u64> = const { Cell::new(0) });
    LOOKS_COUNT.set(LOOKS_COUNT.get() + 1);
    Millis(1_000 * LOOKS_COUNT.get())
}

fn add(numbers: std::ops::Range<u32>) -> Operation {
    Operation::SetAdd { members: numbers.map(|number| number.to_string().into_bytes()).collect() }
}

fn set_clock(net: &mut Net, node: u32, clock: fn() -> Millis) {
    net.nodes.get_mut(&id(node)).unwrap().set_processor_clock(clock);
}

#[test]
fn an_operation_that_runs_out_of_time_fails_and_changes_nothing() {
    let mut net = start();
    assert_eq!(net.ask(id(1), call("k", add(0..10_000))), Outcome::Integer(10_000));
    set_clock(&mut net, 1, hasty_clock);
    for operation in [Operation::SetMembers, add(10_000..20_000)] {
        assert_eq!(net.ask(id(2), call("k", operation)), Outcome::Failed(CallError::OutOfTime));
    }
    assert_eq!(net.ask(id(2), call("k", Operation::SetCount)), Outcome::Integer(10_000));
}

#[test]
fn short_operations_and_replicated_writes_do_not_look_at_the_clock() {
    let mut net = start();
    [2, 3].into_iter().for_each(|node| set_clock(&mut net, node, || panic!("a follower looked")));
    assert_eq!(net.ask(id(1), call("large", add(0..10_000))), Outcome::Integer(10_000));
    set_clock(&mut net, 1, || panic!("the primary looked"));
    assert_eq!(net.ask(id(1), call("k", add(0..100))), Outcome::Integer(100));
    assert!(!matches!(net.ask(id(1), call("k", Operation::SetMembers)), Outcome::Failed(_)));
    net.run(1_000);
    assert!(net.is_converged());
}

#[test]
fn a_batch_runs_out_of_time_as_a_whole_but_finishes_its_writes() {
    let mut net = start();
    set_clock(&mut net, 1, hasty_clock);
    let mut ends_of = |first: Operation| {
        let reads = std::iter::repeat_n(Operation::SetCount, 1_000);
        let operations = [first].into_iter().chain(reads).chain([add(1..2)]);
        let keyspace = call("k", Operation::Get).keyspace;
        let parts = operations.map(|operation| Part { keyspace, key: "k".into(), operation });
        let batch = Batch { checks: Vec::new(), parts: parts.collect(), idempotency_key: None };
        let outcome = net.ask(id(1), call("k", Operation::Batch(batch)));
        let Outcome::Batch(mut outcomes) = outcome else { panic!("{outcome:?}") };
        outcomes.split_off(1_000)
    };
    let late = || Outcome::Failed(CallError::OutOfTime);
    assert_eq!(ends_of(Operation::SetCount), [late(), late()]);
    assert_eq!(ends_of(add(0..1)), [late(), Outcome::Integer(1)]);
}
