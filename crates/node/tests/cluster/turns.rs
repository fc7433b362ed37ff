//! The writes of a turn are replicated as one unit, and share its fate.

use api::{Call, Level, Lifetime, Listeners, Operation, Outcome, SessionId, SetCondition};
use node::{Event, Node, Notice, Outbox, RequestId, RunTime, UnitId};
use storage::MemoryStore;
use wire::{Kind, Message};

use crate::commits::{add, begin, finish, heal, set, silence, start, start_five};
use crate::net::{Net, call, id};

fn primary(net: &mut Net) -> &mut Node<MemoryStore> {
    net.nodes.get_mut(&id(1)).unwrap()
}

/// Runs a call in place in the first node's turn, and returns the unit that its reply waits for.
fn write(net: &mut Net, call: Call) -> Option<UnitId> {
    let now = net.instant();
    net.begin_turn(id(1));
    let shard = primary(net).shard_of(&call.key);
    primary(net).run_in_place(now, shard, &Call { session: Some(SessionId(1)), ..call })?.1
}

fn in_flight(net: &Net, kind: Kind) -> usize {
    net.in_flight().filter(|(.., message)| message.kind() == kind).count()
}

/// For each unit that has ended, whether it has met its level.
fn endings(net: &Net) -> Vec<bool> {
    net.confirmations.iter().map(|one| one.error.is_none()).collect()
}

#[test]
fn a_turn_is_one_message_and_one_acknowledgement_for_each_follower() {
    let mut net = start(&[3]);
    for number in 0..100 {
        write(&mut net, add(&format!("key{number}"), 1)).unwrap();
    }
    let request = net.ask_later(id(1), add("a", 1));
    net.ask_later(id(2), add("a", 1));
    let forward = net.take_in_flight(Kind::Forward);
    net.event(id(1), Event::Received { from: id(2), message: forward });
    assert_eq!(in_flight(&net, Kind::Proposal), 0);
    net.end_turn(id(1));
    assert_eq!(in_flight(&net, Kind::Proposal), 2);
    [2, 3].into_iter().for_each(|node| net.slow_down(id(node), 20));
    net.run(10);
    assert_eq!(in_flight(&net, Kind::Held), 2);
    assert!(endings(&net).is_empty() && net.take_replies().is_empty());
    net.run(40);
    assert_eq!(endings(&net), [true]);
    let replies = [(request, 101), (RequestId(request.0 + 1), 102)];
    assert_eq!(net.take_replies(), replies.map(|(to, sum)| (to, Outcome::Integer(sum), false)));
    net.run(60);
    assert!(net.is_converged() && primary(&mut net).open_writes() == 0);
}

#[test]
fn a_failed_turn_is_rewound_whole_and_fails_what_rests_on_it() {
    for datacenters in [&[3][..], &[3, 3]] {
        let mut net = start(datacenters);
        silence(&mut net);
        assert_eq!(write(&mut net, add("a", -100)), write(&mut net, add("b", 100)));
        net.end_turn(id(1));
        let condition = SetCondition::IfAbsent;
        let lock = Operation::Set { value: Vec::new(), lifetime: Lifetime::Forever, condition };
        assert!(write(&mut net, call("b", lock)).is_some());
        net.end_turn(id(1));
        net.run(2_500);
        assert_eq!(endings(&net), [false, false]);
        assert_eq!(heal(&mut net, &["a", "b"]), ["100", "-"]);
    }
}

#[test]
fn writes_of_another_level_or_beyond_the_size_begin_another_unit() {
    let mut net = start(&[3]);
    let large = "v".repeat(2 << 20);
    let calls =
        [add("a", 1), set("b", &large), add("a", 1), Call { write: Level::One, ..add("c", 1) }];
    let units = calls.map(|call| write(&mut net, call).unwrap());
    assert!(units.is_sorted_by(|one, next| one < next));
    net.end_turn(id(1));
    assert!(endings(&net).is_empty(), "the last rests on the proposals before it");
    net.run(100);
    assert_eq!(endings(&net), [true; 4]);
}

#[test]
fn an_owner_counts_only_if_it_has_taken_every_part() {
    marks::check!(unit_part_not_applied);
    let mut net = start_five();
    net.tap = Some(Box::new(|_, _, message| {
        if let Message::Unit(unit) = message {
            unit.parts[0].shard = wire::ShardId(999);
        }
        false
    }));
    for key in ["a", "b"] {
        write(&mut net, Call { write: Level::Two, ..set(key, "v") }).unwrap();
    }
    net.end_turn(id(1));
    net.run(50);
    assert_ne!(endings(&net), [true]);
}

#[test]
fn a_bulk_clear_is_dropped_with_the_rest_of_its_turn() {
    let mut net = Net::start_with(&[3], 1, |config| config.coordination.bulk_clear_min = 8);
    net.run(2_000);
    let members = (0..=255).map(|member| vec![member]).collect();
    net.ask(id(1), call("a", Operation::SetAdd { members }));
    silence(&mut net);
    write(&mut net, call("a", Operation::Delete)).unwrap();
    write(&mut net, add("b", 1)).unwrap();
    net.end_turn(id(1));
    net.run(2_500);
    assert_eq!(heal(&mut net, &["b"]), ["-"]);
    assert_eq!(net.ask(id(1), call("a", Operation::Exists)), Outcome::Integer(1));
}

#[test]
fn changes_leave_with_the_confirmation() {
    let mut net = start(&[3]);
    let now = net.instant();
    primary(&mut net).listen(now, Listeners { has_subscribers: true, has_readers: true });
    write(&mut net, add("a", 1)).unwrap();
    let mut out = Outbox::default();
    primary(&mut net).end_turn(&mut out);
    assert!(out.changes.is_empty());
}

#[test]
fn each_shard_of_a_sharded_cluster_has_its_own_unit() {
    let mut net = Net::start(&[5], 1);
    net.run(3_000);
    let units = (0..100).filter_map(|number| write(&mut net, add(&format!("key{number}"), 1)));
    let writes_count = units.count();
    net.end_turn(id(1));
    net.run(20);
    assert!(endings(&net).len() < writes_count);
    assert!(net.is_converged());
    assert!(primary(&mut net).pending_calls().next().is_none());
}

#[test]
fn a_transaction_joins_the_turn_and_one_that_is_suspended_holds_nothing_up() {
    let mut net = start(&[3]);
    let first = write(&mut net, add("a", 1));
    let quick = begin(&mut net, &[add("a", -50), add("b", 50)]);
    assert!(finish(&mut net, quick).sends.is_empty());
    assert_eq!(write(&mut net, add("b", 1)), first);
    let slow = begin(&mut net, &[add("a", -50), add("c", 50)]);
    let mut out = Outbox::default();
    primary(&mut net).suspend_transaction(RunTime::Long, &mut out);
    let sent = out.sends.iter().map(|(_, message)| message.ops().count());
    assert_eq!(Vec::from_iter(sent), [4, 4]);
    net.take_outbox(id(1), out);
    net.end_turn(id(1));
    net.run(50);
    assert_eq!((endings(&net), net.take_replies().len()), (vec![true], 1));
    let out = finish(&mut net, slow);
    net.take_outbox(id(1), out);
    assert_eq!(heal(&mut net, &["a", "b", "c"]), ["1", "51", "50"]);
}

#[test]
fn a_turn_leaves_before_a_call_that_asks_other_owners() {
    marks::check!(turn_sealed_by_call);
    let mut net = start(&[3]);
    write(&mut net, add("a", 1)).unwrap();
    net.ask_later(id(1), Call { read: Level::Quorum, ..call("a", Operation::Get) });
    assert_eq!(in_flight(&net, Kind::Proposal), 2);
}

/// What the event brings may rest on the turn's writes, so it must not become one of their causes.
#[test]
fn a_turn_leaves_before_an_event_that_is_no_call() {
    let mut net = start(&[3]);
    write(&mut net, add("a", 1)).unwrap();
    net.event(id(1), Event::Woken);
    assert_eq!(in_flight(&net, Kind::Proposal), 2);
}

#[test]
fn a_primary_that_is_paused_in_a_turn_writes_no_more_and_rewinds_the_rest() {
    let mut net = start(&[3]);
    silence(&mut net);
    write(&mut net, add("a", 1)).unwrap();
    net.freeze(id(1));
    net.run(3_000);
    assert_eq!(write(&mut net, add("b", 1)), None);
    net.stop_dropping();
    net.run(500);
    silence(&mut net);
    net.thaw(id(1));
    net.run(1);
    net.end_turn(id(1));
    assert!(net.notices.iter().any(|it| matches!(it.1, Notice::Rewound { .. })));
    assert_eq!(heal(&mut net, &["a"]), ["100"]);
}
