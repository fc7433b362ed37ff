//! Forwarded writes whose primary dies before it answers.

use api::{Call, CallError, Level, Lifetime, Operation, Outcome, SessionId, SetCondition};
use causality::NodeId;
use node::Event;
use wire::{Kind, Message};

use crate::net::{Net, call, id};

const UNKNOWN: Outcome = Outcome::Failed(CallError::Unanswered);

fn ordered(operation: Operation) -> Call {
    Call { read: Level::LocalQuorum, session: Some(SessionId(1)), ..call("a", operation) }
}

fn increment() -> Call {
    ordered(Operation::Increment { by: 1 })
}

fn start() -> Net {
    let mut net = Net::start(&[3], 1);
    net.run(3_000);
    assert_eq!(net.ask(id(2), increment()), Outcome::Integer(1));
    net.run(100);
    net
}

/// Lets the primary run a write of `asker`; what it then sends reaches only `reached`.
fn run_unanswered(net: &mut Net, asker: NodeId, write: Call, reached: &[NodeId]) {
    net.ask_later(asker, write);
    let is_forward = |(.., message): &&(_, _, Message)| matches!(message, Message::Forward { .. });
    let message = net.in_flight().find(is_forward).unwrap().2.clone();
    let (now, mut out) = (net.instant(), node::Outbox::default());
    let mut primary = net.nodes.remove(&id(1)).unwrap();
    primary.handle(now, Event::Received { from: asker, message }, &mut out);
    primary.send_receipts(&mut out);
    out.sends.retain(|(to, _)| reached.contains(to));
    for (to, message) in out.sends {
        net.event(to, Event::Received { from: id(1), message });
    }
}

/// Kills the primary, and returns the outcomes after the failover.
fn fail_over(net: &mut Net) -> Vec<Outcome> {
    net.kill(id(1));
    [id(2), id(3)].into_iter().for_each(|node| net.event(node, Event::Gone(id(1))));
    net.run(1_000);
    net.take_replies().into_iter().map(|(_, outcome, _)| outcome).collect()
}

#[test]
fn a_write_that_any_follower_has_gets_its_true_reply() {
    marks::check!(forwarded_call_in_doubt);
    for asker in [id(2), id(3)] {
        for reached in [&[id(2)][..], &[id(3)], &[id(2), id(3)]] {
            let mut net = start();
            run_unanswered(&mut net, asker, increment(), reached);
            net.ask_later(asker, ordered(Operation::Get));
            let expected = [Outcome::Integer(2), Outcome::Value(b"2".into())];
            assert_eq!(fail_over(&mut net), expected, "{asker:?}, {reached:?}");
        }
    }
}

#[test]
fn a_write_that_nobody_has_is_sent_again_before_the_rest_of_its_pipeline() {
    marks::check!(discarded_write_sent_again);
    for asker in [id(2), id(3)] {
        let mut net = start();
        run_unanswered(&mut net, asker, increment(), &[]);
        net.kill(id(1));
        net.ask_later(asker, increment());
        assert_eq!(fail_over(&mut net), [2, 3].map(Outcome::Integer));
        assert_eq!(net.ask(asker, increment()), Outcome::Integer(4));
    }
}

/// Its primary has committed it alone, and may bring it back.
#[test]
fn a_write_below_a_majority_is_unknown_and_the_rest_of_its_pipeline_does_not_run() {
    let mut net = start();
    run_unanswered(&mut net, id(3), Call { write: Level::One, ..increment() }, &[]);
    net.kill(id(1));
    net.ask_later(id(3), increment());
    assert_eq!(fail_over(&mut net), [UNKNOWN, Outcome::Failed(CallError::AfterUnanswered)]);
    assert_eq!(net.ask(id(3), increment()), Outcome::Integer(2));
}

#[test]
fn a_write_that_the_next_primary_has_is_not_sent_again_when_its_receipt_is_lost() {
    for holder in [id(2), id(3)] {
        let mut net = start();
        let is_lost = move |to, it: &Message| to != holder || matches!(it, Message::Receipts(_));
        net.tap = Some(Box::new(move |from, to, it| from == id(1) && is_lost(to, it)));
        net.ask_later(id(3), increment());
        net.run(50);
        net.tap = Some(Box::new(|from, _, _| from == id(1)));
        let outcomes = fail_over(&mut net);
        assert!(outcomes == [UNKNOWN] || outcomes == [Outcome::Integer(2)], "{outcomes:?}");
        assert_eq!(net.ask(id(3), increment()), Outcome::Integer(3));
    }
}

#[test]
fn a_read_that_has_outlasted_its_timeout_at_a_busy_primary_is_not_run_by_the_next() {
    marks::check!(stalling_read_not_repeated);
    for (busy_count, expected) in [(2, Outcome::Value(b"100".into())), (30, UNKNOWN)] {
        let mut net = crate::commits::start(&[3]);
        net.tap = Some(Box::new(|_, _, it| it.kind() == Kind::Forward));
        net.ask_later(id(3), ordered(Operation::Get));
        for _ in 0..busy_count {
            net.event(id(3), Event::Received { from: id(1), message: Message::Busy });
            net.run(100);
        }
        net.tap = None;
        assert_eq!(fail_over(&mut net), [expected]);
    }
}

/// The primary hears of no follower that holds its writes, and steps down. It refuses a call that
/// has seen one of them. The next primary has them all, also the delete behind that call.
#[test]
fn a_call_that_has_changed_nothing_is_not_retried_behind_a_later_write() {
    marks::check!(overtaken_call_failed);
    let outcome = |first: &Operation| {
        let mut net = Net::start_with(&[3], 1, |config| config.request_timeout_ms = 5_000);
        net.run(3_000);
        net.tap = Some(Box::new(|_, to, it| to == id(1) && it.kind() != Kind::Forward));
        net.ask_later(id(1), crate::commits::add("a", 1));
        let [first, _] = [first.clone(), Operation::Delete]
            .map(|it| net.ask_later(id(3), Call { read: Level::One, ..ordered(it) }));
        net.run(2_000);
        net.kill(id(1));
        net.run(3_000);
        let reply = net.take_replies().into_iter().find(|(request, ..)| *request == first);
        reply.expect("it is answered").1
    };
    let condition = SetCondition::IfAbsent;
    let set = Operation::Set { value: "new".into(), lifetime: Lifetime::Forever, condition };
    for first in [Operation::Get, set] {
        assert_eq!(outcome(&first), UNKNOWN);
    }
}

#[test]
fn a_receipt_without_its_write_is_not_believed() {
    marks::check!(receipt_disproved);
    let mut net = start();
    net.tap = Some(Box::new(|from, _, it| from == id(1) && !matches!(it, Message::Receipts(_))));
    net.ask_later(id(3), Call { write: Level::One, ..increment() });
    net.run(50);
    assert_eq!(fail_over(&mut net), [UNKNOWN]);
}

#[test]
fn a_write_that_waits_for_a_winner_to_catch_up_is_not_in_doubt() {
    let mut net = start();
    let lost = net.nodes[&id(2)].primary_of(net.instant(), 0).unwrap();
    let laggard = (1..=3).map(id).find(|node| *node != lost).unwrap();
    net.starve(laggard, true);
    assert_eq!(net.ask(lost, increment()), Outcome::Integer(2));
    net.run(100);
    net.kill(lost);
    net.run(1_000);
    for _ in 0..40 {
        for node in (1..=3).map(id).filter(|node| *node != lost) {
            net.ask_later(node, increment());
        }
        net.run(250);
    }
    net.run(4_000);
    let outcomes = Vec::from_iter(net.take_replies().into_iter().map(|(_, outcome, _)| outcome));
    let is_refused = |it: &Outcome| matches!(it, Outcome::Failed(error) if !error.is_in_doubt());
    assert!(outcomes.len() == 80 && outcomes.iter().all(is_refused), "{outcomes:?}");
}

#[test]
fn a_write_of_which_only_the_receipt_has_arrived_is_sent_again() {
    let mut net = start();
    net.drop_replication(1.0);
    net.ask_later(id(3), increment());
    net.run(50);
    net.kill(id(1));
    net.drop_replication(0.0);
    assert_eq!(fail_over(&mut net), [Outcome::Integer(2)]);
}

#[test]
fn a_write_that_has_changed_nothing_is_answered_although_a_later_one_is_inherited() {
    let mut net = start();
    net.tap = Some(Box::new(|_, _, it| matches!(it, Message::Forwarded { .. })));
    let condition = SetCondition::IfAbsent;
    let set = Operation::Set { value: "new".into(), lifetime: Lifetime::Forever, condition };
    let unchanged = net.ask(id(1), call("a", set.clone()));
    net.ask_later(id(3), ordered(set));
    net.run(20);
    net.ask_later(id(3), Call { session: Some(SessionId(2)), ..increment() });
    net.run(20);
    assert_eq!(fail_over(&mut net), [unchanged, Outcome::Integer(2)]);
}

#[test]
fn a_receipt_is_believed_although_the_next_primary_has_retired_one_of_its_actors() {
    marks::check!(receipt_named_retired_actor);
    let mut net = Net::start_with(&[3], 1, |config| config.request_timeout_ms = 2_000);
    net.run(3_000);
    assert_eq!(
        net.ask(id(3), crate::net::near("a", Operation::Increment { by: 1 })),
        Outcome::Integer(1)
    );
    net.run(100);
    let retired = net.nodes[&id(3)].clocks().find_map(|(_, clock)| clock.lasts().next()).unwrap();
    let has_actor =
        |net: &Net, node| net.nodes[&id(node)].clocks().any(|(_, clock)| clock.contains(retired));
    net.restart_as(id(3), net.incarnation_of(id(3)) + 1);
    // It runs the write just before the actor goes, and its answer is lost.
    net.tap = Some(Box::new(|_, _, it| matches!(it, Message::Forwarded { .. })));
    let mut count = 0;
    while has_actor(&net, 2) || has_actor(&net, 3) {
        count += 1;
        assert!(count < 200, "the actor is not retired");
        net.ask_later(id(2), Call { session: Some(SessionId(count)), ..increment() });
        net.run(500);
    }
    net.take_replies();
    let outcomes = fail_over(&mut net);
    assert!(outcomes.len() > 1 && !outcomes.contains(&UNKNOWN), "{outcomes:?}");
}
