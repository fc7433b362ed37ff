//! Homes and linearizable keyspaces, in races that are too narrow for the simulator to find.

use std::assert_matches;
use std::cell::RefCell;
use std::rc::Rc;

use api::bounded::BoundedOperation;
use api::{Away, Call, CallError, Home, Lifetime, Operation, Outcome, Reads, SetCondition};
use causality::NodeId;
use cells::Keyspace;
use node::{Event, HomeError, LossKind, Outbox, RunTime};
use wire::{ControlMessage, Message};

use crate::net::{Net, call, id, near};

const KEYSPACE: Keyspace = Keyspace(1);

fn set(key: &str, value: &str, lifetime: Lifetime) -> Call {
    call(key, Operation::Set { value: value.into(), lifetime, condition: SetCondition::Always })
}

fn get(net: &mut Net, at: NodeId) -> Outcome {
    net.ask(at, call("k", Operation::Get))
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

fn transaction(keyspaces: &[Keyspace]) -> Call {
    let operation = Operation::Atomic {
        keyspaces: keyspaces.iter().copied().collect(),
        command: Vec::new(),
        is_write: true,
        spans_all: true,
        needs_room: true,
        reads: Reads::Shard,
    };
    call("k", operation)
}

#[test]
fn only_the_home_runs_a_transaction_that_also_uses_a_keyspace_without_one() {
    let mut net = start(&[1, 1], 1, false);
    let both = transaction(&[KEYSPACE, Keyspace(2)]);
    assert_eq!(net.ask(id(2), both.clone()), Outcome::Failed(CallError::OtherHome));
    assert!(net.commands.is_empty());
    net.ask_later(id(1), both);
    net.run(100);
    assert_eq!(net.commands.pop().map(|(node, _)| node), Some(id(1)));
}

#[test]
fn an_answer_from_the_home_waits_for_a_majority_that_has_its_causes() {
    marks::check!(home_answer_awaits_majority);
    let mut net = start(&[1, 3], 1, false);
    let (now, shard) = (net.instant(), net.shard_of("k"));
    let primary = net.nodes[&id(2)].primary_of(now, shard).unwrap();
    let followers = || (2..=4).map(id).filter(|node| *node != primary);
    followers().for_each(|node| net.starve(node, true));
    net.ask(id(1), set("k", "job", Lifetime::Forever));
    let request = net.ask_later(primary, call("k", Operation::Get));
    net.run(200);
    let is_answered = net.has_reply(request);
    followers().for_each(|node| net.starve(node, false));
    net.run(1_000);
    assert!(net.has_reply(request));
    assert!(!is_answered);
}

#[test]
fn a_new_home_answers_only_when_it_has_the_writes_of_the_old_one() {
    let mut net = start(&[1, 1], 1, false);
    net.tap = Some(Box::new(|_, _, message| message.ops().any(|(_, op)| op.cell.key.key == b"k")));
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
    assert_ne!(early, Outcome::Nothing);
}

#[test]
fn a_job_does_not_reach_its_home_before_its_data() {
    marks::check!(home_call_awaits_causes);
    let mut net = start(&[1, 1], 1, false);
    net.starve(id(1), true);
    let data = |call| Call { keyspace: Keyspace(2), ..call };
    net.ask_later(id(2), data(set("k", "data", Lifetime::Forever)));
    net.ask_later(id(2), set("k", "job", Lifetime::Forever));
    net.run(200);
    assert_eq!(net.ask(id(1), data(call("k", Operation::Get))), Outcome::Nothing);
    assert_eq!(get(&mut net, id(1)), Outcome::Nothing);
}

#[test]
fn a_client_finds_what_its_home_has_answered_in_its_own_datacenter() {
    marks::check!(home_arrival_awaits_causes);
    let mut net = start(&[1, 1], 1, false);
    net.starve(id(2), true);
    let request = net.ask_later(id(2), set("k", "v", Lifetime::Forever));
    net.run(200);
    assert!(
        !(net.has_reply(request) && net.ask(id(2), near("k", Operation::Get)) == Outcome::Nothing)
    );
}

#[test]
fn a_leader_that_is_cut_off_answers_no_read() {
    let mut net = start(&[1, 1, 1], 1, true);
    net.ask(id(1), set("k", "old", Lifetime::Forever));
    net.run(100);
    [2, 3].into_iter().for_each(|node| net.drop_between(id(1), id(node)));
    net.run(2_000);
    assert_eq!(net.ask(id(2), set("k", "new", Lifetime::Forever)), Outcome::Done);
    assert_ne!(get(&mut net, id(1)), Outcome::Value("old".into()));
}

#[test]
fn a_majority_of_datacenters_goes_on_within_three_seconds_and_the_minority_refuses() {
    let mut net = start(&[3, 3, 3], 1, true);
    let increment = || call("k", Operation::Increment { by: 1 });
    assert_eq!(net.ask(id(8), increment()), Outcome::Integer(1));
    // The links stay up, so nothing tells the others.
    (1..=3).for_each(|left| (4..=9).for_each(|right| net.drop_between(id(left), id(right))));
    let read = net.ask_later(id(6), call("other", Operation::Get));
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
    assert_matches!(
        get(&mut net, id(1)),
        Outcome::Failed(CallError::NoMajority | CallError::Unanswered)
    );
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
    assert_eq!(round_trips(call("k", Operation::Get)), 1);
}

/// Sends a pipeline of commands on one key.
fn send_pipeline(net: &mut Net, at: NodeId, operations: &[Operation]) {
    for operation in operations {
        net.ask_later(
            at,
            Call { session: Some(api::SessionId(1)), ..call("k", operation.clone()) },
        );
    }
}

fn take_outcomes(net: &mut Net) -> Vec<Outcome> {
    net.take_replies().into_iter().map(|(_, outcome, _)| outcome).collect()
}

#[test]
fn a_pipeline_is_decided_in_batches_from_every_node() {
    for at in [1, 2, 3, 4].map(id) {
        let mut net = start(&[2, 2, 2], 1, true);
        (1..=6).for_each(|node| net.slow_down(id(node), 25));
        net.run(2_000);
        let mut total = 0;
        let mut time_of = |count: i64| {
            let before = net.now;
            let increments = Vec::from_iter((0..count).map(|_| Operation::Increment { by: 1 }));
            send_pipeline(&mut net, at, &increments);
            let mut replies = Vec::new();
            while replies.len() < increments.len() {
                net.run(1);
                replies.extend(net.take_replies());
            }
            replies.sort_by_key(|(request, ..)| *request);
            for (_, outcome, _) in replies {
                total += 1;
                assert_eq!(outcome, Outcome::Integer(total));
            }
            net.now.0 - before.0
        };
        let [one_ms, forty_ms] = [1, 40].map(&mut time_of);
        assert!(forty_ms <= 3 * one_ms, "at {at:?}: {forty_ms} ms against {one_ms} ms");
    }
}

#[test]
fn nothing_runs_behind_a_write_whose_batch_is_in_doubt() {
    marks::check!(call_left_its_batch);
    let mut net = start(&[1, 1, 1], 1, true);
    [2, 3].into_iter().for_each(|node| net.starve(id(node), true));
    send_pipeline(&mut net, id(1), &[Operation::Increment { by: 1 }]);
    net.run(1_000);
    send_pipeline(&mut net, id(1), &[Operation::Get, Operation::Increment { by: 10 }]);
    net.run(1_000);
    [2, 3].into_iter().for_each(|node| net.starve(id(node), false));
    net.run(3_000);
    let errors = [CallError::Unanswered, CallError::AfterUnanswered, CallError::AfterUnanswered];
    assert_eq!(take_outcomes(&mut net), errors.map(Outcome::Failed));
    assert_eq!(get(&mut net, id(1)), Outcome::Value(b"1".into()));
}

#[test]
fn an_owner_flushes_what_it_agrees_to() {
    marks::check!(agreement_record_flushed);
    let mut net = start(&[1, 1, 1], 1, true);
    let count =
        |net: &mut Net| net.nodes.get_mut(&id(2)).unwrap().store_mut().required_flushes_count();
    let before = count(&mut net);
    net.ask(id(1), set("k", "v", Lifetime::Forever));
    net.run(100);
    assert_eq!(count(&mut net) - before, 2, "the record, and the decided operation");
}

#[test]
fn a_batch_is_checked_only_when_a_majority_has_it() {
    let mut net = start(&[1, 1, 1], 1, true);
    [2, 3].into_iter().for_each(|node| net.starve(id(node), true));
    assert_eq!(
        net.ask(id(1), set("k", "v", Lifetime::Forever)),
        Outcome::Failed(CallError::Unanswered)
    );
}

/// Loses the operations of decided batches.
fn deliver_only_records(net: &mut Net) {
    net.tap = Some(Box::new(|_, _, message| {
        // As after a repair out of order. Otherwise a record would wait for the batch before it.
        let is_decided = message.ops().any(|(_, op)| node::is_group_actor(op.dot.actor));
        let Message::Frame(frame) = message else { return is_decided };
        let wire::Payload::Unit(unit) = &mut frame.payload else { return is_decided };
        unit.parts.iter_mut().for_each(|part| part.after.clear());
        // The frame arrives, or the stream would begin again.
        unit.parts.retain(|_| !is_decided);
        false
    }));
}

/// Reads a counter after its leader is lost, whose last increments are only in the records.
fn count_after_takeover(increments_count: i64) -> Outcome {
    let mut net = start(&[1, 1, 1], 1, true);
    deliver_only_records(&mut net);
    for count in 1..=increments_count {
        let outcome = net.ask(id(1), call("k", Operation::Increment { by: 1 }));
        assert_eq!(outcome, Outcome::Integer(count));
    }
    net.kill(id(1));
    net.tap = None;
    get(&mut net, id(2))
}

#[test]
fn a_new_leader_answers_no_read_before_it_has_decided_what_it_found() {
    marks::check!(batch_inherited);
    assert_eq!(count_after_takeover(1), Outcome::Value("1".into()));
}

#[test]
fn a_batch_stays_in_the_record_until_a_majority_has_its_operations() {
    marks::check!(unconfirmed_batch_proposed_again);
    assert_eq!(count_after_takeover(2), Outcome::Value("2".into()));
}

/// Node 1 proposes three operations to nobody. Node 2 has one decided in their place, and dies.
#[test]
fn a_proposal_that_was_never_decided_yields_to_a_later_one() {
    marks::check!(batch_inherited);
    let mut net = start(&[1, 1, 1], 1, true);
    [2, 3].into_iter().for_each(|node| net.drop_between(id(1), id(node)));
    let fields = ["a", "b", "c"].map(|name| (name.into(), Vec::new())).into();
    net.ask_later(id(1), call("k", Operation::MapSet { fields }));
    net.run(4_000);
    deliver_only_records(&mut net);
    assert_eq!(increment(&mut net, id(2)), Outcome::Integer(1));
    net.kill(id(2));
    net.tap = None;
    net.stop_dropping();
    net.run(5_000);
    assert_eq!(get(&mut net, id(1)), Outcome::Value("1".into()));
}

/// Makes an answer to a probe say that its sender would follow the requester.
fn hide_other_leaders(message: &mut Message) {
    if let Message::Gossip(bytes) = message
        && let Ok(ControlMessage::HomeResponse(mut probe)) = ControlMessage::decode(bytes)
    {
        probe.led_by_others.clear();
        *message = ControlMessage::HomeResponse(probe).into();
    }
}

/// Node 1 leads, and node 3 hears it. Node 2 hears only node 3, and so takes over. Each takes the
/// others for as fit as itself, or both would soon give way to node 3.
#[test]
fn two_leaders_give_no_number_twice() {
    let is_right = |seed| {
        let mut net = start(&[1, 1, 1], seed, true);
        net.cut(id(1), id(2));
        net.tap = Some(Box::new(|_, to, message| {
            hide_other_leaders(message);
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
            net.ask_later(id(1 + round % 2), call("k", Operation::Increment { by: 1 }));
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
    let mut net = start(&[1, 1, 1], 1, true);
    let increment = || call("k", Operation::Increment { by: 1 });
    assert_eq!(net.ask(id(1), increment()), Outcome::Integer(1));
    net.tap = Some(Box::new(|_, _, message| {
        hide_other_leaders(message);
        false
    }));
    net.run(2_000);
    let delayed = Rc::new(RefCell::new(Vec::new()));
    let kept = Rc::clone(&delayed);
    net.tap = Some(Box::new(move |from, _, message| {
        hide_other_leaders(message);
        let is_delayed = from == id(2) && message.ops().next().is_some();
        kept.borrow_mut().extend(is_delayed.then(|| message.clone()));
        is_delayed || message.ops().any(|(_, op)| op.cell.key.key == b"k")
    }));
    net.cut(id(1), id(2));
    net.run(300);
    assert_eq!(net.ask(id(1), increment()), Outcome::Integer(2));
    net.kill(id(1));
    net.tap = None;
    for message in delayed.take() {
        net.event(id(3), Event::Received { from: id(2), message });
    }
    assert_eq!(net.ask(id(2), increment()), Outcome::Integer(3));
}

fn begin_move(net: &mut Net, by: u32, to: u32) -> Result<(), HomeError> {
    let datacenter = net.datacenter_of(id(to));
    let home = Home { datacenter, away: Away::Refuse, is_linearizable: false };
    let now = net.instant();
    net.nodes.get_mut(&id(by)).unwrap().change_home(now, KEYSPACE, Some(home), false)?;
    net.event(id(by), Event::Woken);
    Ok(())
}

fn increment(net: &mut Net, at: NodeId) -> Outcome {
    net.ask(at, call("k", Operation::Increment { by: 1 }))
}

#[test]
fn a_home_moves_while_a_node_of_each_datacenter_is_away() {
    let mut net = start(&[3, 3], 1, false);
    assert_eq!(increment(&mut net, id(5)), Outcome::Integer(1));
    let away = [net.primary_beside(id(1), "k"), net.primary_beside(id(4), "k")];
    away.into_iter().for_each(|node| net.isolate(node));
    let by = (1..=3).find(|node| !away.contains(&id(*node))).unwrap();
    begin_move(&mut net, by, 4).unwrap();
    net.run(5_000);
    assert_eq!(increment(&mut net, id(by)), Outcome::Integer(2));
    // A latecomer needs only its own datacenter.
    (4..=6).for_each(|node| net.rejoin(away[1], id(node)));
    net.run(2_000);
    assert_eq!(increment(&mut net, away[1]), Outcome::Integer(3));
    net.heal();
    net.run(3_000);
    assert_eq!(increment(&mut net, away[0]), Outcome::Integer(4));
}

#[test]
fn a_move_outlives_a_node_that_dies_during_it() {
    let mut net = start(&[3, 3], 1, false);
    begin_move(&mut net, 2, 4).unwrap();
    net.run(8);
    net.kill(id(6));
    net.run(5_000);
    assert_eq!(increment(&mut net, id(2)), Outcome::Integer(1));
}

#[test]
fn a_move_does_not_wait_for_a_node_that_hangs() {
    for node in [1, 3, 6] {
        let mut net = start(&[3, 3], 1, false);
        net.freeze(id(node));
        begin_move(&mut net, 2, 4).unwrap();
        net.run(8_000);
        assert_eq!(increment(&mut net, id(2)), Outcome::Integer(1), "node {node}");
    }
}

/// The old primary still reaches the new home, but cannot learn what has become of its last write.
#[test]
fn a_move_does_not_wait_for_an_owner_that_holds_a_proposal() {
    marks::check!(new_home_falls_back_to_quorum);
    let mut net = start(&[3, 1], 1, false);
    assert_eq!(increment(&mut net, id(4)), Outcome::Integer(1));
    let old = net.primary_beside(id(1), "k");
    net.ask_later(old, call("k", Operation::Increment { by: 10 }));
    net.isolate_within_datacenter(old);
    net.run(5_000);
    begin_move(&mut net, 4, 4).unwrap();
    net.run(8_000);
    assert_eq!(increment(&mut net, id(4)), Outcome::Integer(2));
}

/// The old home has no primary. Its next one may commit the last write of the previous one.
#[test]
fn a_move_waits_until_the_writes_of_the_old_home_are_decided() {
    marks::check!(home_move_awaits_proposals);
    let mut net = start(&[3, 1], 1, false);
    let old = net.primary_beside(id(1), "k");
    net.ask_later(old, call("k", Operation::Increment { by: 10 }));
    (1..=3).for_each(|node| net.isolate_within_datacenter(id(node)));
    net.run(5_000);
    begin_move(&mut net, 4, 4).unwrap();
    net.run(8_000);
    let early = increment(&mut net, id(4));
    net.heal();
    net.run(8_000);
    assert_matches!(increment(&mut net, id(4)), Outcome::Integer(_));
    assert!(!matches!(early, Outcome::Integer(_)));
}

/// Its proposal needs a primary, and no other node of the old home is fit to be one.
#[test]
fn a_member_that_waits_for_its_proposals_is_elected_during_a_move() {
    marks::check!(home_move_awaits_proposals);
    let mut net = start(&[3, 1], 1, false);
    assert_eq!(increment(&mut net, id(4)), Outcome::Integer(1));
    let old = net.primary_beside(id(1), "k");
    net.ask_later(old, call("k", Operation::Increment { by: 10 }));
    net.isolate_within_datacenter(old);
    net.run(100);
    (1..=3).map(id).filter(|node| *node != old).for_each(|node| net.empty(node));
    net.run(5_000);
    begin_move(&mut net, 4, 4).unwrap();
    net.run(8_000);
    net.heal();
    net.run(30_000);
    assert_matches!(increment(&mut net, id(4)), Outcome::Integer(2 | 12));
}

#[test]
fn a_move_that_cannot_fence_the_absent_is_refused() {
    let mut net = start(&[3, 3], 1, false);
    (5..=6).for_each(|node| net.kill(id(node)));
    assert_matches!(begin_move(&mut net, 1, 4), Err(HomeError::MemberSilent(..)));
    let mut net = start(&[3, 3, 3], 1, true);
    net.kill(id(9));
    assert_matches!(begin_move(&mut net, 1, 4), Err(HomeError::MemberSilent(..)));
}

/// Returns the keys that the new home lists after a forced move in a cut.
fn superseded_keys(is_linearizable: bool, has_old_home_written: bool) -> Vec<Vec<u8>> {
    let mut net = start(&[1, 1], 1, false);
    let force = |net: &mut Net, at: NodeId, is_forced| {
        let home = Home { datacenter: net.datacenter_of(at), away: Away::Refuse, is_linearizable };
        let now = net.instant();
        net.nodes.get_mut(&at).unwrap().change_home(now, KEYSPACE, Some(home), is_forced).unwrap();
        net.event(at, Event::Woken);
        net.run(10_000);
    };
    if is_linearizable {
        force(&mut net, id(1), false);
    }
    assert_eq!(net.ask(id(1), set("early", "a", Lifetime::Forever)), Outcome::Done);
    net.run(2_000);
    net.cut(id(1), id(2));
    net.run(10_000);
    force(&mut net, id(2), true);
    assert_eq!(increment(&mut net, id(2)), Outcome::Integer(1));
    if has_old_home_written {
        assert_eq!(increment(&mut net, id(1)), Outcome::Integer(1));
    }
    net.heal();
    net.run(30_000);
    assert_eq!(net.ask(id(1), set("late", "a", Lifetime::Forever)), Outcome::Done);
    net.run(2_000);
    let mut losses = net.nodes[&id(2)].introspect(net.instant()).losses;
    let record = losses.remove(&LossKind::SupersededWrite).unwrap_or_default();
    record.keys.into_iter().map(|(_, key)| key).collect()
}

#[test]
fn the_writes_that_a_forced_move_supersedes_are_listed() {
    marks::check!(write_superseded_by_forced_move);
    for is_linearizable in [false, true] {
        assert_eq!(superseded_keys(is_linearizable, true), [b"k"], "{is_linearizable}");
        assert!(superseded_keys(is_linearizable, false).is_empty(), "{is_linearizable}");
    }
}

/// Keeps all news of the roster from a node.
fn keep_ignorant(net: &mut Net, node: NodeId) {
    net.tap = Some(Box::new(move |_, to, message| {
        let Message::Gossip(bytes) = message else { return false };
        to == node && matches!(ControlMessage::decode(bytes), Ok(ControlMessage::Roster(_)))
    }));
}

/// Whether the old home and the new one both count from the same number.
fn has_two_orders(net: &mut Net, old: NodeId) -> bool {
    let requests =
        [old, id(4)].map(|at| net.ask_later(at, call("k", Operation::Increment { by: 1 })));
    net.run(3_000);
    let replies = net.take_replies();
    requests.iter().all(|request| replies.contains(&(*request, Outcome::Integer(1), false)))
}

/// The old primary is cut off from one follower, keeps its lease by the other, and hears no news.
#[test]
fn a_primary_is_not_left_out_of_a_move_while_it_has_its_lease() {
    marks::check!(absent_member_delays_home_move);
    let mut net = start(&[3, 1], 1, false);
    let old = net.primary_beside(id(1), "k");
    let follower = (1..=3).find(|node| id(*node) != old).unwrap();
    keep_ignorant(&mut net, old);
    net.cut(old, id(follower));
    begin_move(&mut net, follower, 4).unwrap();
    net.run(5_000);
    assert!(!has_two_orders(&mut net, old));
}

#[test]
fn a_node_that_has_missed_a_move_is_not_elected_before_it_has_stopped() {
    marks::check!(member_late_for_home_move);
    let mut net = start(&[3, 1], 1, false);
    net.isolate(id(1));
    begin_move(&mut net, 2, 4).unwrap();
    net.run(5_000);
    keep_ignorant(&mut net, id(1));
    net.heal();
    net.run(2_000);
    let now = net.instant();
    net.nodes.get_mut(&id(1)).unwrap().take_over(now);
    net.run(3_000);
    assert!(!has_two_orders(&mut net, id(1)));
}

#[test]
fn a_home_stays_in_reach_when_only_the_link_between_the_primaries_fails() {
    let mut net = start(&[3, 3], 1, false);
    net.cut(net.primary_beside(id(1), "k"), net.primary_beside(id(4), "k"));
    net.run(5_000);
    assert_eq!(increment(&mut net, id(5)), Outcome::Integer(1));
}

/// Nodes 1 and 2 are equally fit, and each reaches a majority.
#[test]
fn only_one_of_two_datacenters_leads_that_do_not_reach_each_other() {
    marks::check!(leader_outvoted);
    let mut net = start(&[1, 1, 1, 1], 1, true);
    net.cut(id(1), id(2));
    net.cut(id(3), id(4));
    net.run(5_000);
    let is_served = |node: &u32| matches!(increment(&mut net, id(*node)), Outcome::Integer(_));
    assert_eq!((1..=4).filter(is_served).collect::<Vec<_>>(), [1, 3, 4]);
}

#[test]
fn no_write_ends_in_doubt_when_one_link_of_three_breaks() {
    marks::check!(leader_outvoted);
    let mut net = start(&[1, 1, 1], 1, true);
    net.cut(id(1), id(2));
    for round in 0..150 {
        net.ask_later(id(1 + round % 2), call("k", Operation::Increment { by: 1 }));
        net.run(10);
    }
    net.run(4_000);
    let is_in_doubt = |it: &Outcome| matches!(it, Outcome::Failed(it) if it.is_in_doubt());
    assert_eq!(net.take_replies().iter().filter(|(_, outcome, _)| is_in_doubt(outcome)).count(), 0);
}

/// Node 2 is restored where no peer can notice it, and decides a position again with node 3.
#[test]
fn an_order_that_has_forked_is_found_and_stopped() {
    let mut net = start(&[1, 1, 1], 1, true);
    let (copy, incarnation) = net.backup(id(2));
    net.isolate(id(3));
    net.run(5_000);
    assert_eq!(net.ask(id(1), set("k", "a", Lifetime::Forever)), Outcome::Done);
    net.run(100);
    net.isolate(id(1));
    net.rejoin(id(2), id(3));
    net.restore(id(2), (copy, causality::Incarnation(incarnation.0 + 1)));
    net.run(5_000);
    assert_eq!(net.ask(id(2), set("k", "b", Lifetime::Forever)), Outcome::Done);
    net.heal();
    net.run(10_000);
    let now = net.instant();
    net.nodes.get_mut(&id(1)).unwrap().begin_repair(now, None).unwrap();
    net.run(10_000);
    assert!(net.nodes[&id(1)].status().verification.counts.unrepaired > 0);
    assert_matches!(get(&mut net, id(1)), Outcome::Failed(CallError::Storage(_)));
}

#[test]
fn a_bounded_counter_can_be_read_after_its_keyspace_has_become_linearizable() {
    let mut net = start(&[1, 1, 1], 1, false);
    let add = || call("seats", BoundedOperation::Add { amount: 6, expiry: None }.into());
    assert_eq!(net.ask(id(1), add()), Outcome::Integer(6));
    net.run(1_000);
    let home = Home { datacenter: Home::ALL.into(), away: Away::Refuse, is_linearizable: true };
    let now = net.instant();
    net.nodes.get_mut(&id(1)).unwrap().change_home(now, KEYSPACE, Some(home), false).unwrap();
    net.event(id(1), Event::Woken);
    net.run(3_000);
    assert_matches!(net.ask(id(1), add()), Outcome::Failed(CallError::NotForBounded { .. }));
    let read = call("seats", BoundedOperation::Get.into());
    assert_eq!(net.ask(id(2), read), Outcome::Integer(6));
}

/// The leader takes in no writes of node 2 meanwhile, so it cannot answer the probes naming them.
#[test]
fn a_script_that_outlasts_the_timeout_is_decided_and_so_is_the_call_behind_it() {
    let mut net = start(&[1, 1, 1], 1, true);
    let count = call("k", Operation::Increment { by: 1 });
    assert_eq!(net.ask(id(1), count.clone()), Outcome::Integer(1));
    let script = net.ask_later(id(1), transaction(&[KEYSPACE]));
    let behind = net.ask_later(id(1), count.clone());
    net.run(20);
    let (leader, command) = net.commands.pop().unwrap();
    let now = net.instant();
    let counted = net.nodes.get_mut(&leader).unwrap().run_in_transaction(now, &count);
    assert_eq!(counted, Outcome::Integer(2));
    for _ in 0..30 {
        let mut out = Outbox::default();
        net.nodes.get_mut(&leader).unwrap().suspend_transaction(RunTime::Long, &mut out);
        net.take_outbox(leader, out);
        net.ask_later(id(2), Call { keyspace: Keyspace(2), ..count.clone() });
        net.run(100);
    }
    let now = net.instant();
    let mut out = Outbox::default();
    net.nodes.get_mut(&leader).unwrap().finish_transaction(now, command, Vec::new(), &mut out);
    net.take_outbox(leader, out);
    net.run(1_000);
    let replies = net.take_replies();
    assert!(replies.contains(&(script, Outcome::Value(Vec::new()), false)), "{replies:?}");
    assert!(replies.contains(&(behind, Outcome::Integer(3), false)), "{replies:?}");
}

#[test]
fn a_write_that_was_lost_with_its_link_does_not_reset_the_next_link() {
    marks::check!(write_lost_with_earlier_link);
    let mut net = start(&[3, 1], 1, false);
    let home = net.primary_beside(id(1), "k");
    net.tap = Some(Box::new(|_, _, message| matches!(message, Message::Forward { .. })));
    let request = net.ask_later(id(4), set("k", "job", Lifetime::Forever));
    net.run(500);
    net.cut(id(4), home);
    net.rejoin(id(4), home);
    net.run(3_000);
    assert!(net.has_reply(request));
    assert_eq!(net.resets_count, 0);
}
