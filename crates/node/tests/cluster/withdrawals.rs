//! A deposed primary withdraws the writes that no owner has acknowledged, and only those.

use api::{Call, CallOrder, Level, Lifetime, Operation, Outcome, Reads, SetCondition};
use causality::NodeId;
use node::{Event, Mutation, Notice, Outbox, RunTime};
use wire::Message;

use crate::net::{Net, call, id};

pub fn ordered(key: &str, operation: Operation) -> Call {
    Call { order: CallOrder::Primary, ..call(key, operation) }
}

pub fn add(key: &str, by: i64) -> Call {
    ordered(key, Operation::Increment { by })
}

pub fn set(key: &str, value: &str) -> Call {
    let (value, lifetime) = (value.into(), Lifetime::Forever);
    ordered(key, Operation::Set { value, lifetime, condition: SetCondition::Always })
}

/// A cluster whose first node is primary, and has 100 in `a`.
pub fn start(datacenters: &[u32], mutation: Option<Mutation>) -> Net {
    let mut net = Net::start_with(datacenters, 1, |config| {
        (config.request_timeout_ms, config.exchange_interval_ms) = (2_000, 500);
    });
    net.mutate(mutation);
    net.run(2_000);
    assert_eq!(net.nodes[&id(1)].primary_of(net.instant(), 0), Some(id(1)));
    assert_eq!(net.ask(id(1), add("a", 100)), Outcome::Integer(100));
    net.run(100);
    net
}

/// Loses all that the primary and its followers send each other; the links stay up.
pub fn silence(net: &mut Net) {
    net.drop_between(id(1), id(2));
    net.drop_between(id(1), id(3));
}

/// Ends all faults, and returns the values of some keys, on which all nodes must agree.
pub fn heal(net: &mut Net, keys: &[&str]) -> Vec<String> {
    net.stop_dropping();
    net.heal();
    net.run(8_000);
    assert!(net.is_converged() && net.reused_dots.is_empty());
    assert!(net.nodes.values().all(|node| node.open_writes() == 0), "the ledger is closed");
    let value = |key: &&str| match net.ask(id(1), call(key, Operation::Get)) {
        Outcome::Value(bytes) => String::from_utf8(bytes).unwrap(),
        Outcome::Nothing => "-".to_owned(),
        other => panic!("{other:?}"),
    };
    keys.iter().map(value).collect()
}

/// Begins a transaction at the primary, and runs its calls.
pub fn begin(net: &mut Net, calls: &[Call]) -> node::AtomicCommand {
    net.ask_later(id(1), transaction());
    let ((_, command), now) = (net.commands.pop().unwrap(), net.instant());
    for call in calls {
        net.nodes.get_mut(&id(1)).unwrap().run_in_transaction(now, call);
    }
    command
}

fn transaction() -> Call {
    let (command, reads) = (Vec::new(), Reads::All);
    let unit = Operation::Atomic {
        command,
        is_write: true,
        spans_all: true,
        needs_room: true,
        reads,
        keyspaces: api::Keyspaces::of(cells::Keyspace(1)),
    };
    ordered("a", unit)
}

pub fn finish(net: &mut Net, command: node::AtomicCommand) -> Outbox {
    let (now, mut out) = (net.instant(), Outbox::default());
    net.nodes.get_mut(&id(1)).unwrap().finish_transaction(now, command, Vec::new(), &mut out);
    out
}

/// Moves the 100 from `a` to `b` at the silenced primary; returns its message for node 2.
fn transfer(net: &mut Net) -> Message {
    silence(net);
    let command = begin(net, &[add("a", -100), add("b", 100)]);
    let out = finish(net, command);
    let (_, message) = out.sends.iter().find(|(to, _)| *to == id(2)).unwrap().clone();
    net.take_outbox(id(1), out);
    message
}

/// Waits for the failover, in which every call fails.
fn fail_over(net: &mut Net) {
    net.run(2_500);
    let replies = net.take_replies();
    assert!(replies.iter().all(|(_, it, _)| matches!(it, Outcome::Failed(_))), "{replies:?}");
}

fn receive(net: &mut Net, to: NodeId, message: Message) {
    net.event(to, Event::Received { from: id(1), message });
}

/// The balances when the transfer to `b` has failed, and the next primary has made one to `c`.
fn balances(datacenters: &[u32], mutation: Option<Mutation>) -> Vec<String> {
    let mut net = start(datacenters, mutation);
    let stalled = transfer(&mut net);
    fail_over(&mut net);
    net.ask(id(2), add("a", -100));
    net.ask(id(2), add("c", 100));
    receive(&mut net, id(2), stalled);
    heal(&mut net, &["a", "b", "c"])
}

#[test]
fn a_failed_transfer_does_not_come_after_the_next_primarys() {
    let (right, wrong) = (["0", "-", "100"], ["-100", "100", "100"]);
    assert_eq!(balances(&[3], None), right);
    assert_eq!(balances(&[3, 3], None), right);
    assert_eq!(balances(&[3], Some(Mutation::NothingWithdrawn)), wrong);
    assert_eq!(balances(&[3], Some(Mutation::StaleTermApplied)), wrong);
    assert_eq!(balances(&[3, 3], Some(Mutation::TentativeNotHeld)), wrong);
    assert_eq!(balances(&[3, 3], Some(Mutation::HeldSentLater)), wrong);
}

#[test]
fn a_failed_transfer_does_not_come_late_with_the_answer_to_a_fetch() {
    let balances = |mutation| {
        let mut net = start(&[3], mutation);
        transfer(&mut net);
        let (sender, answers) = std::sync::mpsc::channel();
        net.tap = Some(Box::new(move |_, to, message| {
            let has_ops = message.ops().next().is_some();
            if has_ops && to == id(2) && matches!(message, Message::LogResponse { .. }) {
                sender.send(message.clone()).unwrap();
            }
            has_ops
        }));
        net.stop_dropping();
        let asked = (0..1_500).find_map(|_| answers.try_recv().inspect_err(|_| net.run(1)).ok());
        net.tap = None;
        silence(&mut net);
        fail_over(&mut net);
        receive(&mut net, id(2), asked.expect("node 2 fetches"));
        heal(&mut net, &["a", "b"])
    };
    assert_eq!(balances(None), ["100", "-"]);
    assert_eq!(balances(Some(Mutation::AnswerNotStamped)), ["0", "100"]);
}

#[test]
fn a_primary_that_is_busy_while_it_is_cut_off_still_withdraws() {
    let balances = |mutation| {
        let mut net = start(&[3], mutation);
        transfer(&mut net);
        net.run(300);
        let now = net.instant();
        net.nodes.get_mut(&id(1)).unwrap().note_busy(now);
        net.run(1_000);
        fail_over(&mut net);
        heal(&mut net, &["a", "b"])
    };
    assert_eq!(balances(None), ["100", "-"]);
    assert_eq!(balances(Some(Mutation::SettledWithoutLease)), ["0", "100"]);
}

#[test]
fn overwritten_and_deleted_values_come_back_and_the_actor_is_retired() {
    let mut net = start(&[3], None);
    let members = ["x", "y"].map(Into::into).into();
    net.ask(id(1), set("text", "old"));
    net.ask(id(1), ordered("set", Operation::SetAdd { members }));
    let actor =
        net.nodes[&id(1)].open_clocks().iter().find_map(|(_, it)| it.dots().next()).unwrap();
    silence(&mut net);
    for key in ["text", "text", "new"] {
        net.ask_later(id(1), set(key, "lost"));
    }
    for key in ["a", "set"] {
        net.ask_later(id(1), ordered(key, Operation::Delete));
    }
    fail_over(&mut net);
    assert!(net.notices.iter().any(|(_, notice)| matches!(notice, Notice::Withdrawn { .. })));
    assert_eq!(heal(&mut net, &["a", "text", "new"]), ["100", "old", "-"]);
    assert_eq!(net.ask(id(1), call("set", Operation::SetCount)), Outcome::Integer(2));
    let shard = net.shard_of("new");
    let clocks: Vec<_> = net.nodes.values().flat_map(|node| node.open_clocks()).collect();
    assert!(clocks.iter().all(|(_, clock)| clock.get(actor.actor).is_none()), "{clocks:?}");
    let summaries = net.nodes[&id(3)].shard_summaries();
    let sealed = summaries.iter().find(|(of, _)| *of == shard).unwrap();
    assert!(sealed.1.clock.get(actor.actor).is_some(), "nobody waits for its dots there");
}

#[test]
fn a_write_at_a_lower_level_keeps_what_it_rests_on() {
    let values = |mutation| {
        let mut net = start(&[3], mutation);
        silence(&mut net);
        net.ask_later(id(1), add("b", 1));
        net.ask_later(id(1), ordered("a", Operation::Delete));
        net.ask_later(id(1), add("c", 1));
        let weak = |call| Call { write: Level::One, ..call };
        assert_eq!(net.ask(id(1), weak(add("d", 1))), Outcome::Integer(1));
        assert_eq!(net.ask(id(1), weak(ordered("a", Operation::Delete))), Outcome::Integer(0));
        fail_over(&mut net);
        heal(&mut net, &["a", "b", "c", "d"])
    };
    assert_eq!(values(None), ["-", "1", "-", "1"]);
    assert_eq!(values(Some(Mutation::OtherWritesIgnored))[0], "100");
}

#[test]
fn a_write_that_changes_nothing_fails_with_the_one_before() {
    let answered_count = |mutation| {
        let mut net = start(&[3], mutation);
        silence(&mut net);
        (0..2).for_each(|_| _ = net.ask_later(id(1), ordered("a", Operation::Delete)));
        net.run(2_500);
        let replies = net.take_replies();
        assert_eq!((replies.len(), &heal(&mut net, &["a"])[0][..]), (2, "100"));
        replies.iter().filter(|(_, it, _)| !matches!(it, Outcome::Failed(_))).count()
    };
    assert_eq!(answered_count(None), 0);
    assert_eq!(answered_count(Some(Mutation::UnchangedAnsweredAtOnce)), 1);
}

#[test]
fn a_transaction_of_which_an_owner_has_a_part_is_revived_with_what_came_before() {
    let values = |mutation| {
        let mut net = start(&[3], mutation);
        silence(&mut net);
        net.ask_later(id(1), add("before", 1));
        let Message::Unit(mut unit) = transfer(&mut net) else { panic!("two shards") };
        net.ask_later(id(1), add("after", 1));
        unit.parts.retain(|part| part.shard.0 == net.shard_of("b"));
        // As if a repair had brought it out of order.
        unit.parts[0].after.clear();
        receive(&mut net, id(2), Message::Unit(unit));
        fail_over(&mut net);
        heal(&mut net, &["before", "a", "b", "after"])
    };
    assert_eq!(values(None), ["1", "0", "100", "-"]);
    assert_eq!(values(Some(Mutation::NothingRevived)), ["-", "100", "100", "-"]);
    assert_eq!(values(Some(Mutation::RevivedSingly)), ["-", "0", "100", "-"]);
}

#[test]
fn a_running_transaction_is_withdrawn_at_its_end() {
    let mut net = start(&[3], None);
    silence(&mut net);
    let (command, mut out) = (begin(&mut net, &[add("a", -100)]), Outbox::default());
    net.nodes.get_mut(&id(1)).unwrap().suspend_transaction(RunTime::Long, &mut out);
    net.run(2_500);
    let now = net.instant();
    let credit = net.nodes.get_mut(&id(1)).unwrap().run_in_transaction(now, &add("b", 100));
    assert_eq!(credit, Outcome::Integer(100));
    let out = finish(&mut net, command);
    net.take_outbox(id(1), out);
    fail_over(&mut net);
    assert_eq!(heal(&mut net, &["a", "b"]), ["100", "-"]);
}

#[test]
fn a_new_link_brings_the_tentative_writes_whole() {
    let is_whole = |(.., message): &(_, _, Message)| match message {
        Message::Unit(unit) => unit.parts.len() == 2,
        _ => false,
    };
    let is_sent = |mutation| {
        let mut net = start(&[3], mutation);
        transfer(&mut net);
        net.stop_dropping();
        net.cut(id(1), id(2));
        net.heal();
        let is_sent = net.in_flight().any(is_whole);
        assert_eq!(heal(&mut net, &["a", "b"]), ["0", "100"]);
        is_sent
    };
    assert!(is_sent(None));
    assert!(!is_sent(Some(Mutation::TentativeNotResent)));
}

#[test]
fn the_next_primary_waits_for_the_one_follower_that_has_a_write() {
    let first_read = |mutation| {
        let mut net = start(&[3], mutation);
        let message = transfer(&mut net);
        receive(&mut net, id(3), message);
        // Only the election can bring it to node 2, which hears the former primary first.
        net.starve(id(2), true);
        net.slow_down(id(3), 60);
        net.run(900);
        net.freeze(id(2));
        net.run(200);
        net.stop_dropping();
        net.drop_between(id(1), id(3));
        net.starve(id(2), false);
        net.thaw(id(2));
        let shard = net.shard_of("b");
        while net.nodes.values().all(|node| node.own_term(shard).is_none()) {
            net.run(1);
        }
        let primary = net.nodes.values().find(|node| node.own_term(shard).is_some()).unwrap().id();
        (primary, net.ask(primary, call("b", Operation::Get)))
    };
    assert_eq!(first_read(None).1, Outcome::Value(b"100".into()));
    assert_eq!(first_read(Some(Mutation::CaughtUpFromFirstMajority)).1, Outcome::Nothing);
}

#[test]
fn a_killed_script_is_not_run_again_at_the_next_primary() {
    let is_run_again = |is_killed| {
        let mut net = start(&[3], None);
        net.ask_later(id(2), transaction());
        net.run(10);
        let (_, mut command) = net.commands.pop().unwrap();
        silence(&mut net);
        net.run(1_000);
        net.stop_dropping();
        command.is_killed = is_killed;
        let out = finish(&mut net, command);
        net.take_outbox(id(1), out);
        net.run(900);
        !net.commands.is_empty()
    };
    assert!(is_run_again(false));
    assert!(!is_run_again(true));
}

/// Seed 5006 of `ordeal`: the answer was stale, although the client's node had given up no order.
#[test]
fn a_deposed_primary_does_not_answer_a_forwarded_read_by_itself() {
    let unordered_count = |mutation| {
        let mut net = start(&[3], mutation);
        net.ask_later(id(2), ordered("a", Operation::Get));
        let forward = net.take_in_flight(wire::Kind::Forward);
        silence(&mut net);
        while net.nodes[&id(1)].has_lease(0) {
            net.run(1);
        }
        net.event(id(1), Event::Received { from: id(2), message: forward });
        net.isolate(id(1));
        net.run(1_400);
        net.nodes[&id(1)].primary_counts().unordered
    };
    assert_eq!([None, Some(Mutation::ParkedRunUnordered)].map(unordered_count), [0, 1]);
}
