//! Transactions at levels beyond the primary, at owners that are no primary, and at fallback nodes.

use std::assert_matches;

use api::{Call, CallError, CallOrder, Level, Lifetime, Operation, Outcome, Reads, SetCondition};
use causality::NodeId;
use cells::Keyspace;
use node::{AtomicCommand, Outbox, QuorumMode, RequestId, RunTime};

use crate::net::{Net, call, id, near};

const INCREMENT: Operation = Operation::Increment { by: 1 };

fn unit(key: &str, order: CallOrder, level: Level, reads: Reads) -> Call {
    let spans_all = order == CallOrder::Primary;
    let operation = Operation::Atomic {
        keyspaces: api::Keyspaces::of(Keyspace(1)),
        command: Vec::new(),
        is_write: true,
        spans_all,
        needs_room: true,
        reads,
    };
    Call { order, read: level, write: level, ..call(key, operation) }
}

/// Waits until a node hands a transaction to its driver.
fn admitted(net: &mut Net) -> (NodeId, AtomicCommand) {
    for _ in 0..400 {
        if let Some(found) = net.commands.pop() {
            return found;
        }
        net.run(1);
    }
    panic!("nothing was admitted: {:?}", net.take_replies());
}

fn run(net: &mut Net, node: NodeId, call: &Call) -> Outcome {
    let now = net.instant();
    net.nodes.get_mut(&node).unwrap().run_in_transaction(now, call)
}

fn suspend(net: &mut Net, node: NodeId) {
    let mut out = Outbox::default();
    net.nodes.get_mut(&node).unwrap().suspend_transaction(RunTime::Long, &mut out);
    net.take_outbox(node, out);
}

/// Commits a transaction, and returns the answers of the next while.
fn commit(
    net: &mut Net,
    (node, command): (NodeId, AtomicCommand),
) -> Vec<(RequestId, Outcome, bool)> {
    let (now, mut out) = (net.instant(), Outbox::default());
    net.nodes.get_mut(&node).unwrap().finish_transaction(now, command, Vec::new(), &mut out);
    net.take_outbox(node, out);
    net.run(200);
    net.take_replies()
}

#[test]
fn a_transaction_sees_what_its_level_has_on_every_shard() {
    let keys = ["a", "b", "c"];
    for reads in [Reads::Keys(keys.map(|key| (Keyspace(1), key.into())).into()), Reads::All] {
        let mut net = Net::start_with(&[3, 3], 1, |config| config.exchange_interval_ms = 100_000);
        net.run(3_000);
        net.drop_replication(1.0);
        for key in keys {
            net.ask(id(4), Call { write: Level::One, ..call(key, INCREMENT) });
        }
        net.drop_replication(0.0);
        assert_eq!(net.ask(id(1), call("b", Operation::Get)), Outcome::Nothing);
        let request = net.ask_later(id(2), unit("a", CallOrder::Primary, Level::All, reads));
        let (node, command) = admitted(&mut net);
        for key in keys {
            let increment = Call { write: Level::All, ..call(key, INCREMENT) };
            assert_eq!(run(&mut net, node, &increment), Outcome::Integer(2), "{key}");
        }
        let done = (request, Outcome::Value(Vec::new()), false);
        assert_eq!(commit(&mut net, (node, command)), [done]);
    }
}

#[test]
fn a_transaction_whose_level_is_out_of_reach_does_not_begin() {
    let mut net = Net::start(&[3], 1);
    net.run(3_000);
    net.kill(id(3));
    net.run(100);
    let blind = unit("a", CallOrder::Primary, Level::All, Reads::Keys(Vec::new()));
    let outcome = net.ask(id(1), blind);
    assert_matches!(outcome, Outcome::Failed(CallError::NotEnoughReplicas { .. }));
    assert!(net.commands.is_empty());
}

#[test]
fn no_call_of_the_same_order_runs_within_a_long_transaction() {
    for order in [CallOrder::Primary, CallOrder::Near] {
        let mut net = Net::start(&[3], 1);
        net.run(3_000);
        // The first has begun to read other owners before the transaction, the second comes later.
        let read = Call { order, read: Level::All, ..call("a", Operation::Get) };
        net.ask_later(id(1), read.clone());
        net.ask_later(id(1), unit("a", order, Level::LocalOne, Reads::Shard));
        let (node, command) = admitted(&mut net);
        run(&mut net, node, &call("a", INCREMENT));
        suspend(&mut net, node);
        net.ask_later(id(1), Call { read: Level::LocalOne, ..read });
        net.run(100);
        assert_eq!(net.take_replies(), [], "{order:?}");
        run(&mut net, node, &call("a", INCREMENT));
        let outcomes = commit(&mut net, (node, command)).into_iter().map(|reply| reply.1);
        assert_eq!(outcomes.filter(|one| *one == Outcome::Value(b"2".into())).count(), 2);
    }
}

#[test]
fn a_fallback_node_runs_a_transaction_and_delivers_it() {
    let mut net =
        Net::start_with(&[6], 1, |config| config.coordination.quorum = QuorumMode::Sloppy);
    net.run(3_000);
    let owners = net.owners("a");
    let other = (1..=6).map(id).find(|node| !owners.contains(node)).unwrap();
    owners.iter().for_each(|owner| net.isolate(*owner));
    net.run(20_000);
    let blind = Reads::Keys(Vec::new());
    let request = net.ask_later(other, unit("a", CallOrder::Near, Level::One, blind));
    let (node, command) = admitted(&mut net);
    let increment = Call { write: Level::One, ..call("a", INCREMENT) };
    assert_eq!(run(&mut net, node, &increment), Outcome::Integer(1));
    // Its replica owes nothing yet, and must not be sealed and closed for that.
    net.heal();
    for _ in 0..200 {
        suspend(&mut net, node);
        net.run(100);
    }
    assert_eq!(run(&mut net, node, &increment), Outcome::Integer(2));
    let done = (request, Outcome::Value(Vec::new()), true);
    assert_eq!(commit(&mut net, (node, command)), [done]);
    net.run(30_000);
    assert_eq!(net.ask(owners[0], call("a", Operation::Get)), Outcome::Value(b"2".into()));
}

/// A net in which no owner of `a` can be reached, with a session at a node that is no owner. The
/// session has written `a` before, or else only a key of another shard.
fn without_owners(has_written: bool) -> (Net, NodeId, impl Fn(Call) -> Call) {
    let mut net =
        Net::start_with(&[6], 1, |config| config.coordination.quorum = QuorumMode::Sloppy);
    net.run(3_000);
    let owners = net.owners("a");
    let other = (1..=6).map(id).find(|node| !owners.contains(node)).unwrap();
    let mut keys = (0..).map(|number| format!("k{number}"));
    let elsewhere = keys.find(|key| net.owners(key).contains(&other)).unwrap();
    let (session, order) = (Some(api::SessionId(1)), CallOrder::Near);
    let in_session = move |call| Call { session, order, write: Level::One, ..call };
    for key in [elsewhere.as_str(), "a"].into_iter().take(1 + usize::from(has_written)) {
        assert_eq!(net.ask(other, in_session(call(key, INCREMENT))), Outcome::Integer(1));
    }
    owners.iter().for_each(|owner| net.isolate(*owner));
    net.run(20_000);
    (net, other, in_session)
}

#[test]
fn a_fallback_node_shows_a_session_no_less_in_a_write_than_in_a_read() {
    let (mut net, other, in_session) = without_owners(true);
    let refused = Outcome::Failed(CallError::SessionAhead);
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::IfAbsent);
    let lock = Operation::Set { value: b"1".to_vec(), lifetime, condition };
    for operation in [Operation::String(api::StringOperation::Take), Operation::Delete, lock] {
        let outcome = net.ask(other, in_session(call("a", operation)));
        assert_eq!(outcome, refused);
    }
    net.ask(other, in_session(call("a", Operation::Delete)));
    assert_eq!(net.ask(other, in_session(call("a", INCREMENT))), Outcome::Integer(1));
    net.ask_later(other, in_session(unit("a", CallOrder::Near, Level::One, Reads::Shard)));
    net.run(400);
    let outcomes: Vec<_> = net.take_replies().into_iter().map(|reply| reply.1).collect();
    assert_eq!(outcomes, [refused]);
    assert!(net.commands.is_empty());
}

#[test]
fn a_fallback_node_runs_a_script_whatever_its_session_has_seen_of_other_shards() {
    let (mut net, other, in_session) = without_owners(false);
    net.ask_later(other, in_session(unit("a", CallOrder::Near, Level::One, Reads::Shard)));
    admitted(&mut net);
}

#[test]
fn a_transaction_sees_what_its_session_wrote_in_another_shard() {
    marks::check!(session_needs_other_shards);
    let mut net = Net::start(&[3], 1);
    net.run(3_000);
    assert_ne!(net.shard_of("a"), net.shard_of("b"));
    let session = Some(api::SessionId(1));
    net.drop_replication(1.0);
    net.ask(id(2), Call { session, write: Level::One, ..near("b", INCREMENT) });
    let atomic = unit("a", CallOrder::Primary, Level::One, Reads::All);
    net.ask_later(id(2), Call { session, ..atomic });
    let (node, _) = admitted(&mut net);
    assert_eq!(run(&mut net, node, &call("b", Operation::Get)), Outcome::Value(b"1".into()));
}

/// Begins a transaction at the primary, and has it write to a key.
fn begin_writing(net: &mut Net, key: &str) -> (NodeId, AtomicCommand) {
    net.ask_later(id(1), unit(key, CallOrder::Primary, Level::LocalQuorum, Reads::Keys(vec![])));
    let (node, command) = admitted(net);
    run(net, node, &call(key, INCREMENT));
    (node, command)
}

fn near_get(key: &str) -> Call {
    Call { order: CallOrder::Near, read: Level::One, ..call(key, Operation::Get) }
}

#[test]
fn peers_get_nothing_of_an_open_transaction_and_their_writes_wait_for_it() {
    marks::check!(message_deferred);
    let mut net = Net::start(&[3], 1);
    net.run(3_000);
    let (node, command) = begin_writing(&mut net, "a");
    suspend(&mut net, node);
    net.ask(id(2), Call { order: CallOrder::Near, write: Level::One, ..call("b", INCREMENT) });
    net.run(5_000);
    assert_eq!(net.ask(id(2), near_get("a")), Outcome::Nothing);
    let seen = run(&mut net, node, &call("b", Operation::Get));
    assert_eq!(seen, Outcome::Nothing);
    let replies = commit(&mut net, (node, command));
    assert_eq!(replies[0].1, Outcome::Value(Vec::new()), "it is still primary");
    assert_eq!(net.ask(node, near_get("b")), Outcome::Value(b"1".into()));
}

#[test]
fn an_owner_applies_no_piece_of_a_large_transaction_before_it_has_all() {
    let mut net = Net::start(&[3], 1);
    net.run(3_000);
    let (node, command) = begin_writing(&mut net, "a");
    for key in ["b", "c", "d"] {
        let (value, condition) = (vec![0; 9 << 20], SetCondition::Always);
        let set = Operation::Set { value, lifetime: Lifetime::Forever, condition };
        run(&mut net, node, &call(key, set));
    }
    let (now, mut out) = (net.instant(), Outbox::default());
    net.nodes.get_mut(&node).unwrap().finish_transaction(now, command, Vec::new(), &mut out);
    let last = out.sends.iter().rposition(|(to, _)| *to == id(2)).unwrap();
    out.sends.remove(last);
    net.take_outbox(node, out);
    net.run(50);
    assert_eq!(net.take_replies()[0].1, Outcome::Value(Vec::new()));
    assert_eq!(net.ask(id(2), near_get("a")), Outcome::Nothing);
    assert_eq!(net.ask(id(3), near_get("a")), Outcome::Value(b"1".into()));
}

#[test]
fn a_transaction_is_one_call_of_the_quota_from_its_admission_on() {
    let mut net = Net::start_with(&[3], 1, |config| config.coordination.calls_max = 3);
    net.run(2_000);
    for _ in 0..5 {
        let unit = unit("a", CallOrder::Primary, Level::LocalQuorum, Reads::All);
        net.ask_later(id(1), Call { read: Level::LocalOne, ..unit });
    }
    assert_eq!(net.commands.len(), 3);
    assert_ne!(net.shard_of("a"), net.shard_of("b"));
    let now = net.instant();
    let node = net.nodes.get_mut(&id(1)).unwrap();
    for (_, command) in net.commands.drain(..) {
        for key in ["a", "b"] {
            node.run_in_transaction(now, &call(key, INCREMENT));
        }
        node.finish_transaction(now, command, Vec::new(), &mut Outbox::default());
    }
    assert_eq!(node.pending_calls().count(), 3);
}

/// The primary is lost with its answer. What it has delivered must not be published again.
#[test]
fn a_forwarded_transaction_that_has_only_published_does_not_run_twice() {
    marks::check!(mark_proposed_alone);
    let mut net = Net::start(&[3], 1);
    net.run(3_000);
    net.tap = Some(Box::new(|_, _, it| matches!(it, wire::Message::Forwarded { .. })));
    let script = unit("a", CallOrder::Primary, Level::LocalQuorum, Reads::Shard);
    net.ask_later(id(3), script);
    let (primary, command) = admitted(&mut net);
    let kind = api::ChannelKind::Channel;
    let message = api::Publication { kind, channel: "paid".into(), payload: "100".into() };
    net.nodes.get_mut(&primary).unwrap().publish(vec![message]);
    assert_eq!(commit(&mut net, (primary, command)), []);
    assert_eq!(net.publications.len(), 1);
    net.kill(primary);
    net.run(1_900);
    assert!(net.commands.is_empty(), "it has run again");
    assert_eq!(net.take_replies()[0].1, Outcome::Failed(CallError::Unanswered));
}
