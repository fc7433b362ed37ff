//! Whole transactions and causal order, where the simulator cannot see them: who wins, what it
//! costs on healthy links, and what the status says.

use std::cell::RefCell;
use std::rc::Rc;

use api::{Call, CallOrder, Level, Lifetime, Operation, Outcome, Reads, SetCondition};
use causality::{Clock, Millis, NodeId, Sealed};
use node::{CausalOrder, Event, Outbox, RunTime};
use wire::shard::{OpsRequest, SealedPart};
use wire::{
    Kind, LogPage, Message, Payload, RequestId, ShardId, ShardQuery, StreamId, StreamKind,
    Subscription, Unit,
};

use crate::net::{Net, call, id, is_page, is_repair};

fn set(key: &str, value: &str) -> Call {
    let (value, lifetime) = (value.into(), Lifetime::Forever);
    let operation = Operation::Set { value, lifetime, condition: SetCondition::Always };
    call(key, operation)
}

fn transact(net: &mut Net, at: NodeId, calls: &[Call]) {
    let (command, reads) = (Vec::new(), Reads::All);
    let operation = Operation::Atomic {
        command,
        is_write: true,
        spans_all: true,
        needs_room: true,
        reads,
        keyspaces: api::Keyspaces::of(cells::Keyspace(1)),
    };
    net.ask_later(at, Call { operation, ..calls[0].clone() });
    let ((_, command), now) = (net.commands.pop().unwrap(), net.instant());
    let (node, mut out) = (net.nodes.get_mut(&at).unwrap(), Outbox::default());
    calls.iter().for_each(|call| drop(node.run_in_transaction(now, call)));
    node.finish_transaction(now, command, Vec::new(), &mut out);
    net.take_outbox(at, out);
}

#[test]
fn of_two_concurrent_transactions_the_same_wins_in_every_key() {
    let mut net = Net::start(&[1, 1], 1);
    net.run(2_000);
    let keys = ["{x}a", "{x}b", "c", "d"];
    transact(&mut net, id(1), &keys.map(|key| set(key, "1")));
    let reversed: Vec<Call> = keys.iter().rev().map(|key| set(key, "2")).collect();
    transact(&mut net, id(2), &reversed);
    net.run(500);
    let mut values = keys.map(|key| net.ask(id(1), call(key, Operation::Get))).to_vec();
    values.dedup();
    assert!(values.iter().all(|value| matches!(value, Outcome::Value(_))));
    assert_eq!(values.len(), 1);
}

#[test]
fn a_long_transaction_that_only_reads_sees_no_half_of_another() {
    let mut net = Net::start(&[1, 1], 1);
    net.run(2_000);
    let (command, reads) = (Vec::new(), Reads::All);
    let operation = Operation::Atomic {
        command,
        is_write: false,
        spans_all: true,
        needs_room: false,
        reads,
        keyspaces: api::Keyspaces::of(cells::Keyspace(1)),
    };
    net.ask_later(id(2), Call { operation, ..set("a", "") });
    let ((_, command), mut out) = (net.commands.pop().unwrap(), Outbox::default());
    let read = |net: &mut Net, key| {
        let now = net.instant();
        net.nodes.get_mut(&id(2)).unwrap().run_in_transaction(now, &call(key, Operation::Get))
    };
    assert_eq!(read(&mut net, "a"), Outcome::Nothing);
    net.nodes.get_mut(&id(2)).unwrap().suspend_transaction(RunTime::Long, &mut out);
    transact(&mut net, id(1), &[set("a", "1"), set("b", "1")]);
    net.run(100);
    assert_eq!(read(&mut net, "b"), Outcome::Nothing);
    let now = net.instant();
    net.nodes.get_mut(&id(2)).unwrap().finish_transaction(now, command, Vec::new(), &mut out);
    assert_eq!(net.ask(id(2), call("b", Operation::Get)), Outcome::Value("1".into()));
}

fn writes(message: &Message, key: &str) -> bool {
    message.ops().any(|(_, op)| op.cell.key.key == key.as_bytes())
}

fn page_of(message: &mut Message) -> Option<&mut LogPage> {
    let Message::Frame(frame) = message else { return None };
    if let Payload::Page(page) = &mut frame.payload { Some(page) } else { None }
}

fn has(net: &mut Net, at: NodeId, key: &str) -> bool {
    net.look(at, Call { read: Level::One, ..call(key, Operation::Get) }) != Outcome::Nothing
}

#[test]
fn a_unit_whose_cause_does_not_come_is_never_applied() {
    marks::check!(unit_without_causes_refused);
    let mut net = Net::start(&[3], 1);
    net.run(2_000);
    net.tap = Some(Box::new(|_, _, message| writes(message, "cause")));
    for key in ["cause", "effect"] {
        net.ask(id(1), Call { order: CallOrder::Near, write: Level::One, ..set(key, "v") });
    }
    net.run(5_000);
    assert!(!has(&mut net, id(2), "effect"));
}

#[test]
fn a_transaction_over_two_shards_arrives_whole_or_not_at_all() {
    let is_torn = |lost: &'static str| {
        let mut net = Net::start(&[1, 1], 1);
        net.run(2_000);
        assert_ne!(net.shard_of("a"), net.shard_of("b"));
        net.tap = Some(Box::new(move |_, _, message| writes(message, lost)));
        transact(&mut net, id(1), &[set("a", "1"), set("b", "1")]);
        net.run(2_000);
        has(&mut net, id(2), "a") != has(&mut net, id(2), "b")
    };
    assert!(!is_torn("a") && !is_torn("b"));
}

#[test]
fn the_first_write_after_a_restart_waits_for_what_its_node_had_before() {
    let mut net = Net::start(&[1, 1, 1], 1);
    net.run(2_000);
    net.tap = Some(Box::new(|_, to, message| to == id(3) && writes(message, "cause")));
    net.ask(id(1), set("cause", "v"));
    net.run(500);
    net.restart_as(id(2), 2);
    net.run(2_000);
    assert!(has(&mut net, id(2), "cause"));
    net.ask(id(2), set("effect", "v"));
    net.run(2_000);
    assert!(has(&mut net, id(1), "effect"));
    assert!(!has(&mut net, id(3), "effect"));
}

#[test]
fn a_page_that_a_primary_passes_on_waits_for_what_that_primary_had() {
    marks::check!(page_passed_on);
    let mut net = Net::start(&[3, 1], 1);
    net.run(2_000);
    assert_eq!(net.nodes[&id(1)].primary_of(net.instant(), 0), Some(id(1)));
    // Node 3 never gets the cause, and only the primary gets the effect, by a fetch.
    net.tap = Some(Box::new(|from, to, message| {
        let is_fetched = to == id(1) && is_page(message);
        to == id(3) && writes(message, "cause")
            || from == id(4) && writes(message, "effect") && !is_fetched
    }));
    for (node, key) in [(1, "cause"), (4, "effect")] {
        net.ask(id(node), set(key, "v"));
        net.run(8_000);
    }
    assert!(has(&mut net, id(2), "effect"));
    assert!(!has(&mut net, id(3), "effect"));
}

#[test]
fn a_write_that_its_node_alone_has_at_a_restart_is_a_cause_while_its_actor_is_retired() {
    let mut net = Net::start(&[1, 1], 1);
    net.ask(id(2), set("{one}old", "v"));
    net.run(2_000);
    // Node 1 has all that it knows of, and freezes the actor. The round gets no further.
    let is_step = |message: &Message| matches!(message, Message::Sealing { .. });
    net.tap = Some(Box::new(move |_, _, it| is_step(it) || writes(it, "{one}cause")));
    net.ask(id(2), set("{one}cause", "v"));
    net.restart_as(id(2), 2);
    net.run(8_000);
    net.tap = Some(Box::new(move |_, _, message| is_step(message)));
    net.ask(id(2), set("effect", "v"));
    net.run(8_000);
    let order = net.nodes[&id(1)].causal_order();
    assert_eq!(
        (["{one}cause", "effect"].map(|key| has(&mut net, id(1), key)), order),
        ([true, true], CausalOrder::Cluster)
    );
}

#[test]
fn on_healthy_links_nothing_is_fetched() {
    let mut net = Net::start(&[3, 3], 1);
    net.run(2_000);
    net.sizes.clear();
    for round in 0..1_000 {
        for node in [1, 4] {
            net.ask_later(id(node), set(&format!("k{round}"), "v"));
        }
        net.run(1);
    }
    net.run(1_000);
    assert!(net.is_converged());
    assert!(!net.sizes.contains_key(&Kind::Subscribe));
}

#[test]
fn a_backlog_crosses_to_the_other_datacenter_about_once() {
    let mut net = Net::start_with(&[3, 3], 1, |config| config.coordination.page_size = 200);
    net.run(2_000);
    (1..=3).for_each(|left| (4..=6).for_each(|right| net.cut(id(left), id(right))));
    (0..2_000).for_each(|round| drop(net.ask(id(1), set(&format!("k{round}"), "v"))));
    net.heal();
    net.run(3_000);
    assert!(net.is_converged());
    assert!(net.nodes.values().all(|node| node.causal_order() == CausalOrder::Cluster));
    assert!((2_000..3_000).contains(&net.fetched_from_afar), "{}", net.fetched_from_afar);
}

/// Node 3 gets a key by a snapshot sync from node 1, and does not reach node 2.
fn after_snapshot_sync() -> Net {
    let mut net = Net::start(&[3], 1);
    net.nodes.values_mut().for_each(|node| node.store_mut().limit_log());
    net.isolate(id(3));
    net.ask(id(1), call("k", Operation::Increment { by: 1 }));
    net.run(5_000);
    net.rejoin(id(1), id(3));
    let end = net.now.plus(5_000);
    while net.nodes[&id(3)].status().delivered.snapshot_syncs == 0 && net.now < end {
        net.run(10);
    }
    net
}

#[test]
fn what_a_snapshot_sync_has_brought_is_a_cause_of_the_next_write() {
    marks::check!(snapshot_installed);
    let mut net = after_snapshot_sync();
    let write = Call { order: CallOrder::Near, write: Level::One, ..set("other", "v") };
    net.ask_later(id(3), write);
    let unit = net.in_flight().find_map(|(_, _, message)| match message {
        Message::Unit(unit) if writes(message, "other") => Some(unit),
        _ => None,
    });
    assert!(unit.unwrap().parts[0].after.iter().any(|cause| cause.shard.0 == net.shard_of("k")));
}

#[test]
fn a_snapshot_sync_suspends_the_order_until_an_ordered_owner_is_equal() {
    let mut net = after_snapshot_sync();
    let orders = |net: &Net| [1, 3].map(|node| net.nodes[&id(node)].causal_order());
    assert_eq!(net.nodes[&id(3)].status().delivered.snapshot_syncs, 1);
    net.tap = Some(Box::new(|_, _, message| {
        if let Message::RootDigest { is_ordered, .. } = message {
            *is_ordered = false;
        }
        false
    }));
    net.run(5_000);
    assert_eq!(orders(&net), [CausalOrder::Cluster, CausalOrder::Suspended]);
    net.tap = None;
    net.run(3_000);
    assert_eq!(orders(&net), [CausalOrder::Cluster; 2]);
}

/// A follower may lack only that, and its primary's proposals wait until it has it.
#[test]
fn what_was_logged_before_a_snapshot_sync_is_still_served() {
    let mut net = Net::start(&[3], 1);
    net.run(2_000);
    let write = || Call { order: CallOrder::Near, write: Level::One, ..set("k", "v") };
    // Node 3 does not learn that node 2 has the first write, and so keeps it in its log.
    net.cut(id(2), id(3));
    net.ask(id(1), write());
    net.run(500);
    net.isolate(id(3));
    net.nodes.get_mut(&id(1)).unwrap().store_mut().limit_log();
    net.ask(id(1), write());
    net.run(5_000);
    net.rejoin(id(1), id(3));
    net.run(5_000);
    assert_eq!(net.nodes[&id(3)].status().delivered.snapshot_syncs, 1);

    net.rejoin(id(2), id(3));
    let query = OpsRequest {
        applied: Clock::new(),
        sealed: SealedPart::Whole(Sealed::default()),
        horizon: Millis(0),
        is_ordered: true,
    };
    let shards = vec![ShardQuery { shard: ShardId(net.shard_of("k")), query }];
    let shard = shards[0].shard;
    let stream = StreamId { shard, kind: StreamKind::Repair, request: RequestId(u64::MAX) };
    let subscription = Subscription { stream, last_shard: shard, skip: Vec::new(), shards };
    let message = Message::Subscribe(subscription);
    net.event(id(3), Event::Received { from: id(2), message });
    assert_eq!(net.take_in_flight(Kind::Frame).ops().count(), 1);
}

/// Node 2 is ordered again, and its log has an effect before its cause. Nodes 4 and 5 are cut off.
fn after_rebuild() -> Net {
    let mut net = Net::start_with(&[3, 2], 1, |config| config.coordination.page_size = 1);
    net.run(2_000);
    (1..=3).for_each(|left| (4..=5).for_each(|right| net.cut(id(left), id(right))));
    net.ask(id(1), set("cause", "v"));
    net.run(2_000);
    net.tap = Some(Box::new(|_, to, message| to == id(2) && message.kind() == Kind::OpsResponse));
    net.empty(id(2));
    net.run(200);
    net.ask(id(1), set("effect", "v"));
    net.run(200);
    net.tap = None;
    net.run(15_000);
    assert_eq!(net.nodes[&id(2)].causal_order(), CausalOrder::Cluster);
    net
}

#[test]
fn a_page_from_where_a_log_is_out_of_order_suspends_the_order_after_that_has_resumed() {
    let mut net = after_rebuild();
    net.tap = Some(Box::new(|_, to, message| to == id(4) && writes(message, "cause")));
    net.rejoin(id(2), id(4));
    net.run(5_000);
    assert_eq!(["cause", "effect"].map(|key| has(&mut net, id(4), key)), [false, true]);
    assert_eq!(net.nodes[&id(4)].causal_order(), CausalOrder::Suspended);
    net.tap = None;
    net.heal();
    net.run(10_000);
    assert!(net.nodes.values().all(|node| node.causal_order() == CausalOrder::Cluster));
}

#[test]
fn having_equalled_an_ordered_owner_does_not_vouch_for_a_later_page() {
    let mut net = after_rebuild();
    let held = Rc::new(RefCell::new([None, None]));
    let (now, kept) = (net.now, Rc::clone(&held));
    // Node 5 suspends the order at node 4. What would resume it is held back, as is node 2's page.
    net.tap = Some(Box::new(move |from, to, message| {
        let place = match message {
            _ if to != id(4) => return false,
            Message::RootDigest { .. } if from == id(5) => 0,
            Message::Frame(_) if from == id(5) => {
                page_of(message).into_iter().for_each(|page| page.unordered_at = now);
                return false;
            }
            Message::Frame(frame)
                if frame.number == 0
                    && frame.stream.kind == StreamKind::Standing
                    && matches!(frame.payload, Payload::Page(_)) =>
            {
                1
            }
            _ => return matches!(message.kind(), Kind::Unit | Kind::Frame),
        };
        kept.borrow_mut()[place] = Some(Event::Received { from, message: message.clone() });
        true
    }));
    net.ask(id(5), Call { order: CallOrder::Near, write: Level::One, ..set("other", "v") });
    net.rejoin(id(2), id(4));
    net.run(8_000);
    assert_eq!(net.nodes[&id(4)].causal_order(), CausalOrder::Suspended);
    held.take().into_iter().for_each(|event| net.event(id(4), event.unwrap()));
    net.run(1_000);
    assert_eq!(["cause", "effect"].map(|key| has(&mut net, id(4), key)), [false, true]);
    assert_eq!(net.nodes[&id(4)].causal_order(), CausalOrder::Suspended);
}

/// While members change, a peer may take all shards for one scope before this node does.
#[test]
fn a_page_of_more_than_its_sources_scope_is_unordered() {
    marks::check!(page_wider_than_scope);
    let mut unsharded = Net::start(&[3], 1);
    unsharded.run(2_000);
    let seen = Rc::new(RefCell::new(None));
    let kept = Rc::clone(&seen);
    unsharded.tap = Some(Box::new(move |_, to, message| {
        if message.kind() == Kind::Subscribe && is_repair(message) {
            kept.replace(Some(message.clone()));
        }
        to == id(3) && writes(message, "a")
    }));
    unsharded.ask(id(1), set("a", "v"));
    unsharded.run(3_000);
    let request = seen.take().unwrap();

    let is_unordered = |is_sharded| {
        let mut net =
            Net::start_with(&[3], 1, |config| config.coordination.spreads_primaries = is_sharded);
        net.run(5_000);
        net.event(id(1), Event::Received { from: id(3), message: request.clone() });
        page_of(&mut net.take_in_flight(Kind::Frame)).map(|page| page.unordered_at.0 > 0)
    };
    assert_eq!(is_unordered(false), Some(false));
    assert_eq!(is_unordered(true), Some(true));
}

/// Seed 1798947362030 of `members`. The third write names only the second, which is in another
/// shard than the first.
#[test]
fn a_unit_of_more_than_its_receivers_scope_is_unordered() {
    marks::check!(unit_wider_than_scope);
    let mut unsharded = Net::start(&[1, 1], 1);
    unsharded.run(2_000);
    let seen = Rc::new(RefCell::new(Vec::new()));
    let kept = Rc::clone(&seen);
    unsharded.tap = Some(Box::new(move |_, _, message| {
        if let Message::Frame(frame) = message
            && let Payload::Unit(unit) = &frame.payload
        {
            kept.borrow_mut().push(Message::Unit(Unit::direct(unit.parts.clone())));
        }
        false
    }));
    assert_ne!(unsharded.shard_of("a"), unsharded.shard_of("b"));
    for key in ["a", "b", "{a}c"] {
        unsharded.ask(id(1), set(key, "v"));
    }
    let mut units = seen.take().split_off(1);
    // As if the second had come in a page of its shard.
    let Message::Unit(second) = &mut units[0] else { unreachable!() };
    second.parts[0].after.clear();

    let mut net =
        Net::start_with(&[1, 3], 1, |config| config.coordination.spreads_primaries = true);
    net.run(5_000);
    for message in units.clone() {
        net.event(id(2), Event::Received { from: id(1), message });
    }
    assert_eq!(net.nodes[&id(2)].causal_order(), CausalOrder::Suspended);
}

/// Seed 1799119998485 of `ordered`: it was down while the cluster was sharded.
#[test]
fn so_is_a_term_of_less_than_its_followers_scope() {
    marks::check!(term_narrower_than_scope);
    let mut sharded =
        Net::start_with(&[3], 1, |config| config.coordination.spreads_primaries = true);
    sharded.run(5_000);
    let seen = Rc::new(RefCell::new(None));
    let kept = Rc::clone(&seen);
    sharded.tap = Some(Box::new(move |from, to, message| {
        let is_accept = matches!(message, Message::Proposal { step, .. } if step[0] == 3);
        if is_accept && from == id(2) && to == id(3) {
            kept.replace(Some(message.clone()));
        }
        false
    }));
    sharded.kill(id(1));
    sharded.run(5_000);
    let accept = seen.take().expect("node 2 has taken over some shard");

    let mut net = Net::start(&[3], 1);
    net.run(5_000);
    net.event(id(3), Event::Received { from: id(2), message: accept.clone() });
    assert_eq!(net.nodes[&id(3)].causal_order(), CausalOrder::Suspended);
}

#[test]
fn a_node_that_starts_without_one_of_its_shards_is_unordered_until_it_has_that_again() {
    let mut net = Net::start(&[3], 1);
    net.run(2_000);
    net.ask(id(1), set("cause", "1"));
    net.ask(id(1), set("effect", "2"));
    net.run(5_000);
    assert!(net.shard_of("cause") != net.shard_of("effect") && !net.nodes[&id(3)].is_unordered());
    net.restart_emptied(id(3), net.shard_of("cause"));
    assert!(net.nodes[&id(3)].is_unordered());
    net.run(10_000);
    assert!(net.is_converged() && !net.nodes[&id(3)].is_unordered());
}

/// A successor commits a primary's last proposal, and an effect of it reaches that primary just
/// before it steps down and rewinds.
#[test]
fn a_deposed_primary_takes_no_effect_of_its_own_proposal() {
    marks::check!(cause_only_proposed, page_refused_without_lease);
    let mut net = Net::start(&[3], 1);
    net.run(3_000);
    let shard = net.shard_of("cause");
    let old = net.primary_beside(id(1), "cause");
    let others = Vec::from_iter((1..=3).map(id).filter(|node| *node != old));
    net.tap = Some(Box::new(move |from, to, message| {
        let is_step = matches!(message.kind(), Kind::Proposal | Kind::Held);
        let is_of_election = matches!(message.kind(), Kind::Primaries | Kind::Heartbeat);
        to == old && (is_step || is_of_election) || from == old && is_of_election
    }));
    net.ask_later(old, set("cause", "1"));
    net.run(20);
    others.iter().for_each(|node| net.event(*node, Event::Gone(old)));
    while !net.nodes[&others[0]].has_lease(shard) && !net.nodes[&others[1]].has_lease(shard) {
        net.run(1);
    }
    net.run(30);
    assert!(has(&mut net, others[0], "cause"));
    let effect = Call { order: CallOrder::Near, write: Level::One, ..set("effect", "1") };
    net.ask_later(others[0], effect);
    let has_tail = |net: &Net| net.nodes[&old].ordered_proposals().next().is_some();
    net.run(100);
    assert!(has_tail(&net), "it has stepped down too early for this test");
    net.isolate(old);
    net.run(2_000);
    let read = |net: &mut Net, key| {
        net.nodes.get_mut(&old).unwrap().read_locally(&call(key, Operation::Get))
    };
    assert_eq!(read(&mut net, "cause"), Outcome::Nothing, "it is rewound");
    let is_alone = read(&mut net, "effect") != Outcome::Nothing;
    net.tap = None;
    net.heal();
    net.run(5_000);
    assert!(net.is_converged());
    assert!(!is_alone);
}
