//! Streams: one copy of a write for each other datacenter, whichever end fails. The simulator has
//! the tests that need a link of finite capacity.

use api::{CallError, Level, Lifetime, Operation, Outcome, SetCondition};
use causality::NodeId;
use node::{CausalOrder, Delivered, Mutation};

use crate::net::{Net, call, id};

/// Two datacenters without a periodic exchange, so only replication delivers writes.
fn two_datacenters(seed: u64) -> Net {
    let mut net = Net::start_with(&[3, 3], seed, |config| config.exchange_interval_ms = 10_000_000);
    net.run(2_000);
    net
}

fn add(level: Level, member: u64) -> api::Call {
    let members = vec![member.to_string().into_bytes()];
    let mut call = call("set", Operation::SetAdd { members });
    call.write = level;
    call
}

/// How many of some nodes have a member.
fn holders(net: &mut Net, nodes: &[NodeId], member: u64) -> usize {
    let contains = Operation::SetContains { members: vec![member.to_string().into_bytes()] };
    let mut read = call("set", contains);
    read.read = Level::One;
    let has_it = |node: &&NodeId| net.look(**node, read.clone()) == Outcome::Integers(vec![1]);
    nodes.iter().filter(has_it).count()
}

const REMOTE: [NodeId; 3] = [id(4), id(5), id(6)];

#[test]
fn a_write_crosses_datacenters_once_and_meets_its_level() {
    let levels = [Level::LocalOne, Level::Quorum, Level::EachQuorum, Level::All];
    for (seed, level) in (0..).zip(levels) {
        let mut net = two_datacenters(seed);
        for member in 0..30 {
            let far_before = net.cross_datacenter_batches;
            assert_eq!(net.ask(id(1), add(level, member)), Outcome::Integer(1));
            let least = match level {
                Level::EachQuorum => 2,
                Level::All => 3,
                _ => 0,
            };
            assert!(holders(&mut net, &REMOTE, member) >= least, "{level}");
            net.run(50);
            assert_eq!(
                net.cross_datacenter_batches - far_before,
                1,
                "{level}: one copy for three owners"
            );
            assert_eq!(holders(&mut net, &REMOTE, member), 3);
        }
        let delivered = net.nodes[&id(6)].status().delivered;
        assert!(delivered.live >= 30 && delivered.live == delivered.total(), "{delivered:?}");
    }
}

#[test]
fn a_frozen_subscriber_fails_no_call() {
    for seed in 0..8 {
        let mut net = two_datacenters(seed);
        net.freeze(id(4));
        for member in 0..6 {
            let outcome = net.ask(id(1), add(Level::EachQuorum, member));
            assert_eq!(outcome, Outcome::Integer(1), "seed {seed}");
        }
    }
}

#[test]
fn an_owner_alone_in_its_datacenter_is_sent_its_own_copy() {
    let mut net = Net::start_with(&[3, 1, 1, 1], 1, |_| {});
    net.run(2_000);
    assert_eq!(net.ask(id(1), add(Level::All, 1)), Outcome::Integer(1));
    assert_eq!(net.cross_datacenter_batches, 3);
}

fn cut_datacenters(net: &mut Net, left: [u32; 3], right: [u32; 3]) {
    left.into_iter()
        .for_each(|one| right.into_iter().for_each(|other| net.cut(id(one), id(other))));
}

/// Each node writes to a key of its own, once every two milliseconds.
fn write_for(net: &mut Net, nodes: &[u32], span_ms: u64) {
    for _ in 0..span_ms / 2 {
        for node in nodes {
            let key = format!("k{node}-{}", net.random(0..100));
            net.ask_later(id(*node), call(&key, Operation::Increment { by: 1 }));
        }
        net.run(2);
    }
}

fn duplicates_count(net: &Net) -> u64 {
    net.nodes.values().map(|node| node.status().exchange.duplicates).sum()
}

#[test]
fn three_datacenters_replay_their_backlogs_at_once_and_in_causal_order() {
    marks::check!(page_awaits_other_stream, backlog_took_several_pages);
    let mut net = Net::start_with(&[3, 3, 3], 1, |config| config.coordination.page_size = 500);
    net.run(2_000);
    cut_datacenters(&mut net, [1, 2, 3], [7, 8, 9]);
    cut_datacenters(&mut net, [4, 5, 6], [7, 8, 9]);
    write_for(&mut net, &[1, 4, 7], 1_000);
    net.heal();
    write_for(&mut net, &[1, 4, 7], 500);
    net.run(500);
    assert!(net.is_converged());
    assert!(net.nodes.values().all(|node| node.causal_order() == CausalOrder::Cluster));
    let delivered = net.nodes[&id(7)].status().delivered;
    assert_eq!((delivered.live + delivered.by_backlog, delivered.total()), (1_500, 1_500));
    // Each writer's last write during the cut may commit after it.
    assert!(delivered.by_backlog >= 998, "{delivered:?}");
}

#[test]
fn behind_a_dead_link_writes_come_once_through_the_third_datacenter() {
    let mut net = Net::start(&[3, 3, 3], 1);
    net.run(2_000);
    cut_datacenters(&mut net, [1, 2, 3], [7, 8, 9]);
    net.run(1_000);
    let before = (net.cross_datacenter_batches, net.fetched_from_afar);
    for node in [1, 4, 7].repeat(20) {
        net.ask(id(node), call("k", Operation::Increment { by: 1 }));
    }
    net.run(100);
    assert!(net.is_converged());
    assert_eq!((net.cross_datacenter_batches - before.0, net.fetched_from_afar), (120, before.1));
    assert_eq!(duplicates_count(&net), 0);
}

#[test]
fn a_follower_subscribes_while_its_primary_has_no_link() {
    let mut net = Net::start(&[3, 3], 1);
    net.run(2_000);
    let primary = net.primary_beside(id(4), "k");
    (1..=3).for_each(|node| net.cut(id(node), primary));
    net.run(8_000);
    net.ask(id(1), call("k", Operation::Increment { by: 1 }));
    net.run(50);
    assert!(net.is_converged());
}

#[test]
fn a_repair_from_afar_ends_while_the_log_goes_on() {
    marks::check!(repair_ended_before_log);
    let mut net = Net::start_with(&[1, 1], 1, |config| config.coordination.page_size = 500);
    net.run(2_000);
    net.tap = Some(Box::new(|_, _, message| {
        matches!(message, wire::Message::Frame(_)) && !crate::net::is_repair(message)
    }));
    net.slow_down(id(1), 100);
    write_for(&mut net, &[1], 5_000);
    assert!(net.nodes[&id(2)].status().delivered.by_exchange > 1_000);
    net.tap = None;
    net.run(5_000);
    assert!(net.is_converged());
}

#[test]
fn a_lost_last_frame_is_noticed_without_the_exchange() {
    marks::check!(stream_had_gap);
    let mut net = two_datacenters(1);
    net.tap = Some(Box::new(|_, _, message| matches!(message, wire::Message::Frame(_))));
    net.ask(id(1), add(Level::LocalQuorum, 1));
    net.tap = None;
    net.run(500);
    assert_eq!(holders(&mut net, &REMOTE, 1), 3);
}

#[test]
fn a_large_write_crosses_in_chunks_and_meets_its_level() {
    marks::check!(frame_sent_in_chunks);
    let mut net = two_datacenters(1);
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    let write = call("k", Operation::Set { value: vec![7; 1 << 20], lifetime, condition });
    assert_eq!(net.ask(id(1), api::Call { write: Level::All, ..write }), Outcome::Done);
}

#[test]
fn each_operation_is_counted_once_by_what_delivered_it() {
    let mut net = Net::start_with(&[3, 3], 1, |config| config.verification.period_ms = 0);
    net.run(2_000);
    write_for(&mut net, &[1, 4], 100);
    cut_datacenters(&mut net, [1, 2, 3], [4, 5, 6]);
    write_for(&mut net, &[1, 4], 100);
    net.heal();
    net.run(3_000);
    // A follower misses a write that no proposal follows: first a read finds it, then the exchange.
    for is_read in [true, false] {
        net.starve(id(2), true);
        let near = api::Call { order: api::CallOrder::Near, ..add(Level::One, is_read.into()) };
        net.ask(id(3), near);
        net.run(20);
        net.starve(id(2), false);
        if is_read {
            net.look(id(2), api::Call { read: Level::All, ..call("set", Operation::SetMembers) });
        }
        net.run(3_000);
    }
    net.nodes.values_mut().for_each(|node| node.store_mut().limit_log());
    net.isolate(id(6));
    write_for(&mut net, &[1], 20);
    net.run(20_000);
    net.heal();
    net.run(20_000);
    assert!(net.is_converged());
    let mut sums = Delivered::default().by_path();
    for (id, node) in &net.nodes {
        let clocks = node.shard_summaries().into_iter().map(|(_, summary)| summary.clock);
        let count_in =
            |clock: causality::Clock| clock.dots().filter(|it| it.actor.node() != *id).count();
        let delivered = node.status().delivered;
        assert_eq!(delivered.total(), clocks.map(count_in).sum::<usize>() as u64, "{delivered:?}");
        sums.iter_mut().zip(delivered.by_path()).for_each(|(sum, own)| sum.1 += own.1);
    }
    let unused = Vec::from_iter(sums.iter().filter(|sum| sum.1 == 0).map(|sum| sum.0));
    assert_eq!(unused, ["hint", "verification"]);
}

/// What is passed on is lost: in the remote datacenter only the subscriber gets the live write.
pub fn a_subscriber_acknowledges_only_for_itself(seed: u64) -> Result<(), String> {
    let mut net = two_datacenters(seed);
    for left in REMOTE {
        for right in REMOTE.into_iter().filter(|right| left < *right) {
            net.drop_between(left, right);
        }
    }
    let started = net.now;
    let outcome = net.ask(id(1), add(Level::EachQuorum, 1));
    let held = holders(&mut net, &REMOTE, 1);
    if outcome != Outcome::Integer(1) || held >= 2 {
        return Ok(());
    }
    Err(format!("answered after {} ms, held by {held}", net.now.0 - started.0))
}

/// Nothing fails, and no write waits for a question.
pub fn a_subscriber_passes_the_write_on(seed: u64) -> Result<(), String> {
    marks::check!(unit_passed_on);
    let mut net = two_datacenters(seed);
    let started = net.now;
    let outcome = net.ask(id(1), add(Level::All, 1));
    let took = net.now.0 - started.0;
    if outcome == Outcome::Integer(1) && took < 50 {
        return Ok(());
    }
    Err(format!("{outcome:?} after {took} ms"))
}

/// The link to the subscriber breaks while the write is in flight.
pub fn a_lost_source_is_replaced_at_once(seed: u64) -> Result<(), String> {
    let mut net = two_datacenters(seed);
    let request = net.ask_later(id(1), add(Level::EachQuorum, 1));
    let subscriber = net.await_subscriber();
    net.cut(id(1), subscriber);
    // A subscription, a page, its passing on and an acknowledgement take 8 ms each at most.
    net.run(35);
    let answered = net.take_replies().into_iter().find(|(of, ..)| *of == request);
    match answered {
        Some((_, Outcome::Integer(1), _)) => Ok(()),
        Some((_, Outcome::Failed(CallError::NotEnoughReplicas { .. }), _)) | None => {
            Err("no success although two remote owners are reachable".into())
        }
        Some((_, other, _)) => Err(format!("{other:?}")),
    }
}

/// A remote owner misses the second of three sequential writes. The third must not become a sibling
/// of the first there.
pub fn a_write_waits_for_its_dependencies(
    seed: u64,
    mutation: Option<Mutation>,
) -> Result<(), String> {
    let set = |value: &str| {
        let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
        call("k", Operation::Set { value: value.into(), lifetime, condition })
    };
    let mut net = two_datacenters(seed);
    net.mutate(mutation);
    net.ask(id(1), set("first"));
    net.run(100);
    net.ask_later(id(1), set("second"));
    let subscriber = net.await_subscriber();
    let other = REMOTE.into_iter().find(|node| *node != subscriber).expect("three remote owners");
    net.drop_between(subscriber, other);
    net.run(30);
    net.stop_dropping();
    net.ask(id(1), set("third"));
    net.run(30);
    let mut look = call("k", Operation::Siblings);
    look.read = Level::One;
    match net.look(other, look) {
        Outcome::Siblings(shown) if shown.versions.len() == 1 => Ok(()),
        shown => Err(format!("{other:?} shows {shown:?}")),
    }
}

/// A replica with a replaced disk has no log, and so proposes a snapshot to whoever lacks a write.
#[test]
fn a_pause_in_a_long_backlog_is_no_reason_for_snapshots() {
    marks::check!(paused_backlog_outwaited);
    let mut net = Net::start_with(&[3, 3], 1, |config| {
        config.coordination.wan_bytes_per_second = 5_000;
        config.coordination.page_size = 500;
        config.coordination.ops_given_max = 50;
    });
    net.run(2_000);
    cut_datacenters(&mut net, [1, 2, 3], [4, 5, 6]);
    write_for(&mut net, &[1], 8_000);
    let replaced = id(if net.primary_beside(id(1), "k") == id(3) { 2 } else { 3 });
    net.empty(replaced);
    net.run(10_000);
    let snapshots_count = |net: &Net, node| net.nodes[&node].status().delivered.snapshot_syncs;
    assert!(snapshots_count(&net, replaced) > 0);

    net.heal();
    net.run(8_000);
    let arrived_count = net.nodes[&id(4)].status().delivered.total();
    assert!((100..3_000).contains(&arrived_count), "{arrived_count} writes have arrived");
    net.tap = Some(Box::new(|_, _, message| message.kind() == wire::Kind::Frame));
    net.run(7_000);
    net.tap = None;
    net.run(60_000);
    assert!(net.is_converged());
    assert_eq!([4, 5, 6].map(|node| snapshots_count(&net, id(node))), [0; 3]);
}
