//! Homes and linearizable keyspaces, in races that are too narrow for the simulator to find.

use std::cell::RefCell;
use std::rc::Rc;

use api::{Away, Call, CallError, CallOrder, Home, Lifetime, Operation, Outcome, SetCondition};
use causality::NodeId;
use cells::Keyspace;
use node::{Event, Mutation};
use wire::{ControlMessage, Message};

use crate::net::{Net, call, id};

const KEYSPACE: Keyspace = Keyspace(1);

fn ordered(key: &str, operation: Operation) -> Call {
    Call { keyspace: KEYSPACE, order: CallOrder::Primary, ..call(key, operation) }
}

fn set(key: &str, value: &str, lifetime: Lifetime) -> Call {
    ordered(key, Operation::Set { value: value.into(), lifetime, condition: SetCondition::Always })
}

fn get(net: &mut Net, at: NodeId) -> Outcome {
    net.ask(at, ordered("k", Operation::Get))
}

/// Starts a cluster whose keyspace is at home in the datacenter of node 1, or linearizable in all.
fn start(datacenters: &[u32], seed: u64, is_linearizable: bool) -> Net {
    let mut net = Net::start_with(datacenters, seed, |config| config.request_timeout_ms = 2_000);
    net.run(2_000);
    let datacenter = if is_linearizable { Home::ALL.into() } else { net.datacenter_of(id(1)) };
    let (home, now) = (Home { datacenter, away: Away::Refuse, is_linearizable }, net.instant());
    let chosen = net.nodes.get_mut(&id(1)).unwrap().change_home(now, KEYSPACE, Some(home), false);
    net.event(id(1), Event::Woken);
    net.run(2_000);
    assert!(net.nodes.values().all(|node| node.home_choice(KEYSPACE) == chosen.clone().ok()));
    net
}

#[test]
fn an_answer_from_the_home_waits_for_a_majority_that_has_its_causes() {
    let is_answered = |mutation| {
        let mut net = start(&[1, 3], 1, false);
        net.mutate(mutation);
        let (now, shard) = (net.instant(), net.shard_of("k"));
        let primary = net.nodes[&id(2)].primary_of(now, shard).unwrap();
        let followers = || (2..=4).map(id).filter(|node| *node != primary);
        followers().for_each(|node| net.starve(node, true));
        net.ask(id(1), set("k", "job", Lifetime::Forever));
        let request = net.ask_later(primary, ordered("k", Operation::Get));
        net.run(200);
        let is_answered = net.has_reply(request);
        followers().for_each(|node| net.starve(node, false));
        net.run(1_000);
        assert!(net.has_reply(request));
        is_answered
    };
    assert!(!is_answered(None));
    assert!(is_answered(Some(Mutation::HomeAnswerUnconfirmed)));
}

#[test]
fn a_new_home_answers_only_when_it_has_the_writes_of_the_old_one() {
    let is_stale = |mutation| {
        let mut net = start(&[1, 1], 1, false);
        net.mutate(mutation);
        net.tap =
            Some(Box::new(|_, _, message| message.ops().any(|(_, op)| *op.cell.key == *b"k")));
        net.ask(id(1), set("k", "job", Lifetime::Forever));
        let datacenter = net.datacenter_of(id(2));
        let home = Home { datacenter, away: Away::Refuse, is_linearizable: false };
        let now = net.instant();
        net.nodes.get_mut(&id(1)).unwrap().change_home(now, KEYSPACE, Some(home), false).unwrap();
        net.event(id(1), Event::Woken);
        net.run(5_000);
        let early = get(&mut net, id(2));
        net.tap = None;
        net.run(10_000);
        assert_eq!(get(&mut net, id(2)), Outcome::Value("job".into()));
        early == Outcome::Nothing
    };
    assert!(!is_stale(None));
    assert!(is_stale(Some(Mutation::HomeNotCaughtUp)));
}

#[test]
fn a_job_does_not_reach_its_home_before_its_data() {
    let is_early = |mutation| {
        let mut net = start(&[1, 1], 1, false);
        net.mutate(mutation);
        net.starve(id(1), true);
        let data = |call| Call { keyspace: Keyspace(2), ..call };
        net.ask_later(id(2), data(set("k", "data", Lifetime::Forever)));
        net.ask_later(id(2), set("k", "job", Lifetime::Forever));
        net.run(200);
        assert_eq!(net.ask(id(1), data(call("k", Operation::Get))), Outcome::Nothing);
        get(&mut net, id(1)) != Outcome::Nothing
    };
    assert!(!is_early(None));
    assert!(is_early(Some(Mutation::HomeCallEarly)));
}

#[test]
fn a_client_finds_what_its_home_has_answered_in_its_own_datacenter() {
    let is_stale = |mutation| {
        let mut net = start(&[1, 1], 1, false);
        net.mutate(mutation);
        net.starve(id(2), true);
        let request = net.ask_later(id(2), set("k", "v", Lifetime::Forever));
        net.run(200);
        net.has_reply(request) && net.ask(id(2), call("k", Operation::Get)) == Outcome::Nothing
    };
    assert!(!is_stale(None));
    assert!(is_stale(Some(Mutation::HomeAnswerEarly)));
}

#[test]
fn a_leader_that_is_cut_off_answers_no_read() {
    let is_stale = |mutation| {
        let mut net = start(&[1, 1, 1], 1, true);
        net.ask(id(1), set("k", "old", Lifetime::Forever));
        net.run(100);
        net.mutate(mutation);
        [2, 3].into_iter().for_each(|node| net.drop_between(id(1), id(node)));
        net.run(2_000);
        assert_eq!(net.ask(id(2), set("k", "new", Lifetime::Forever)), Outcome::Done);
        get(&mut net, id(1)) == Outcome::Value("old".into())
    };
    assert!(!is_stale(None));
    assert!(is_stale(Some(Mutation::AgreedReadUnchecked)));
}

#[test]
fn a_majority_of_datacenters_goes_on_within_three_seconds_and_the_minority_refuses() {
    let mut net = start(&[3, 3, 3], 1, true);
    let increment = || ordered("k", Operation::Increment { by: 1 });
    assert_eq!(net.ask(id(8), increment()), Outcome::Integer(1));
    // The links stay up, so nothing tells the others.
    (1..=3).for_each(|left| (4..=9).for_each(|right| net.drop_between(id(left), id(right))));
    let read = net.ask_later(id(6), ordered("other", Operation::Get));
    net.run(900);
    let requests = [5, 8].map(|node| net.ask_later(id(node), increment()));
    net.run(2_000);
    let replies = net.take_replies();
    assert!(replies.contains(&(read, Outcome::Nothing, false)), "a read is repeated: {replies:?}");
    let replies = replies.into_iter().filter(|(request, ..)| requests.contains(request));
    let outcomes: Vec<Outcome> = replies.map(|(_, outcome, _)| outcome).collect();
    assert!(
        outcomes.contains(&Outcome::Integer(2)) && outcomes.contains(&Outcome::Integer(3)),
        "{outcomes:?}"
    );
    assert!(matches!(
        get(&mut net, id(1)),
        Outcome::Failed(CallError::NoMajority | CallError::Unanswered)
    ));
    net.stop_dropping();
    net.run(5_000);
    assert_eq!(get(&mut net, id(1)), Outcome::Value("3".into()));
}

#[test]
fn a_write_takes_two_round_trips_and_a_read_one() {
    let mut net = start(&[1, 1, 1], 1, true);
    (1..=3).for_each(|node| net.slow_down(id(node), 200));
    net.run(2_000);
    let mut round_trips = |call| {
        let before = net.now;
        assert!(!matches!(net.ask(id(1), call), Outcome::Failed(_)));
        let took_ms = net.now.0 - before.0;
        net.run(1_000);
        took_ms / 400
    };
    assert_eq!(round_trips(set("k", "v", Lifetime::Forever)), 2);
    assert_eq!(round_trips(ordered("k", Operation::Get)), 1);
}

#[test]
fn an_owner_flushes_what_it_agrees_to() {
    let flushes_count = |mutation| {
        let mut net = start(&[1, 1, 1], 1, true);
        net.mutate(mutation);
        let count =
            |net: &mut Net| net.nodes.get_mut(&id(2)).unwrap().store_mut().required_flushes_count();
        let before = count(&mut net);
        net.ask(id(1), set("k", "v", Lifetime::Forever));
        net.run(100);
        count(&mut net) - before
    };
    assert_eq!(flushes_count(None), 2, "the record, and the decided operation");
    assert_eq!(flushes_count(Some(Mutation::AgreementUnflushed)), 0);
}

#[test]
fn a_batch_is_checked_only_when_a_majority_has_it() {
    let outcome = |mutation| {
        let mut net = start(&[1, 1, 1], 1, true);
        net.mutate(mutation);
        [2, 3].into_iter().for_each(|node| net.starve(id(node), true));
        net.ask(id(1), set("k", "v", Lifetime::Forever))
    };
    assert_eq!(outcome(None), Outcome::Failed(CallError::Unanswered));
    assert_eq!(outcome(Some(Mutation::CheckOverlapsWrite)), Outcome::Done);
}

/// Reads a counter after its leader is lost, whose last increments are only in the records.
fn count_after_takeover(increments_count: i64, mutation: Option<Mutation>) -> Outcome {
    let mut net = start(&[1, 1, 1], 1, true);
    net.mutate(mutation);
    net.tap = Some(Box::new(|_, _, message| {
        // As after a repair out of order. Otherwise a record would wait for the batch before it.
        if let Message::Unit(unit) = message {
            unit.parts.iter_mut().for_each(|part| part.after.clear());
        }
        message.ops().any(|(_, op)| node::is_group_actor(op.dot.actor))
    }));
    for count in 1..=increments_count {
        let outcome = net.ask(id(1), ordered("k", Operation::Increment { by: 1 }));
        assert_eq!(outcome, Outcome::Integer(count));
    }
    net.kill(id(1));
    net.tap = None;
    get(&mut net, id(2))
}

#[test]
fn a_new_leader_answers_no_read_before_it_has_decided_what_it_found() {
    assert_eq!(count_after_takeover(1, None), Outcome::Value("1".into()));
    assert_eq!(count_after_takeover(1, Some(Mutation::ReadBeforeTakeover)), Outcome::Nothing);
}

#[test]
fn a_batch_stays_in_the_record_until_a_majority_has_its_operations() {
    assert_eq!(count_after_takeover(2, None), Outcome::Value("2".into()));
    let lost = count_after_takeover(2, Some(Mutation::BatchForgottenEarly));
    assert!(matches!(lost, Outcome::Failed(_)), "{lost:?}");
}

/// Node 1 leads, and node 3 hears it. Node 2 hears only node 3, and so takes over. Each takes the
/// others for as fit as itself, or both would soon give way to node 3.
#[test]
fn two_leaders_give_no_number_twice() {
    let is_right = |seed| {
        let mut net = start(&[1, 1, 1], seed, true);
        net.cut(id(1), id(2));
        net.tap = Some(Box::new(|_, to, message| {
            if let Message::Gossip(bytes) = message
                && let Ok(ControlMessage::Views { view, roster, mut standing }) =
                    ControlMessage::decode(bytes)
            {
                standing.fitness.datacenter_count = if to == id(3) { 2 } else { 1 };
                *message = ControlMessage::Views { view, roster, standing }.into();
            }
            false
        }));
        for round in 0..600 {
            net.ask_later(id(1 + round % 2), ordered("k", Operation::Increment { by: 1 }));
            let pause_ms = net.random(1..20);
            net.run(pause_ms);
        }
        net.run(3_000);
        let number =
            |(_, outcome, _)| if let Outcome::Integer(n) = outcome { Some(n) } else { None };
        let numbers: Vec<i64> = net.take_replies().into_iter().filter_map(number).collect();
        assert!(numbers.len() > 300, "they take turns: {}", numbers.len());
        numbers.iter().collect::<std::collections::BTreeSet<_>>().len() == numbers.len()
    };
    assert!((0..10).all(is_right));
}

/// Node 2 takes over, but its first write of the record is delayed. Meanwhile node 1 has another
/// increment decided, answers it, and dies before its operation is sent.
#[test]
fn a_new_leader_writes_its_promise_before_it_reads() {
    let next_number = |mutation| {
        let mut net = start(&[1, 1, 1], 1, true);
        net.mutate(mutation);
        let increment = || ordered("k", Operation::Increment { by: 1 });
        assert_eq!(net.ask(id(1), increment()), Outcome::Integer(1));
        net.run(2_000);
        let delayed = Rc::new(RefCell::new(Vec::new()));
        let kept = Rc::clone(&delayed);
        net.tap = Some(Box::new(move |from, _, message| {
            let is_delayed = from == id(2) && message.ops().next().is_some();
            kept.borrow_mut().extend(is_delayed.then(|| message.clone()));
            is_delayed || message.ops().any(|(_, op)| *op.cell.key == *b"k")
        }));
        net.cut(id(1), id(2));
        net.run(300);
        assert_eq!(net.ask(id(1), increment()), Outcome::Integer(2));
        net.kill(id(1));
        net.tap = None;
        for message in delayed.take() {
            net.event(id(3), Event::Received { from: id(2), message });
        }
        net.ask(id(2), increment())
    };
    assert_eq!(next_number(None), Outcome::Integer(3));
    assert_eq!(next_number(Some(Mutation::PromiseUnwritten)), Outcome::Integer(2));
}
