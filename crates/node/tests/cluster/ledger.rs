//! Compares the convergence ledger's reports with the true state of the cluster.

use api::{CallOrder, Level, Lifetime, Operation, Outcome, SetCondition};
use causality::NodeId;
use node::{Introspection, LedgerReport};

use crate::commits;
use crate::net::{Net, call, id};

fn set(value: u64) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.to_le_bytes().into(), lifetime, condition }
}

fn write(net: &mut Net, node: u32, key: &str) {
    write_in_order(net, CallOrder::Primary, node, key);
}

fn write_near(net: &mut Net, node: u32, key: &str) {
    write_in_order(net, CallOrder::Near, node, key);
}

fn write_in_order(net: &mut Net, order: CallOrder, node: u32, key: &str) {
    let value = net.random(0..u64::MAX);
    let mut write = call(key, set(value));
    (write.order, write.write) = (order, Level::One);
    net.ask_later(id(node), write);
}

fn introspect(net: &Net, node: u32) -> Introspection {
    net.nodes[&id(node)].introspect(net.instant())
}

fn ledgers(net: &Net) -> Vec<LedgerReport> {
    net.nodes.values().map(|node| node.introspect(net.instant()).ledger).collect()
}

/// How many operations a node minted, and how many of those every owner has applied.
fn truth(net: &Net, minter: NodeId) -> (u64, u64) {
    let (mut minted, mut everywhere) = (0, 0);
    let summaries: Vec<_> = net.nodes.values().map(|node| node.shard_summaries()).collect();
    let own = net.nodes[&minter].shard_summaries();
    for (shard, summary) in &own {
        for (actor, counters) in summary.clock.iter().filter(|(actor, _)| actor.node() == minter) {
            minted += counters.count();
            let mut common = counters.clone();
            for owner in summaries.iter().flatten().filter(|(held, _)| held == shard) {
                common.intersect(&owner.1.clock.get(actor).cloned().unwrap_or_default());
            }
            everywhere += common.count();
        }
    }
    (minted, everywhere)
}

/// Checks that convergence is never over-reported and that each write is counted once.
fn check(net: &Net, seed: u64) {
    for node in net.nodes.keys() {
        let (minted, everywhere) = truth(net, *node);
        let ledger = net.nodes[node].introspect(net.instant()).ledger;
        assert_eq!(ledger.minted, minted, "seed {seed}, {node:?}");
        let reported = ledger.converged;
        assert!(reported <= everywhere, "seed {seed}, {node:?}: {reported} of {everywhere}");
        assert_eq!(ledger.everywhere.count(), reported);
    }
}

#[test]
fn every_minted_operation_is_counted() {
    let mut net = Net::start(&[3], 1);
    net.ask(id(1), call("k", set(1)));
    let minted: u64 = ledgers(&net).iter().map(|ledger| ledger.minted).sum();
    assert_eq!(minted, net.nodes.keys().map(|node| truth(&net, *node).0).sum::<u64>());
}

/// Writes at every node under message loss and changing partitions.
fn run_with_faults(datacenters: &[u32], seed: u64) -> Net {
    let mut net = Net::start(datacenters, seed);
    net.drop_replication(0.2);
    let count = datacenters.iter().sum::<u32>();
    for _ in 0..300 {
        let (left, right) = (net.random(0..u64::from(count)), net.random(0..u64::from(count)));
        match net.random(0..40) {
            0 if left != right => net.cut(number(left), number(right)),
            1 => net.heal(),
            _ => {}
        }
        let key = format!("k{}", net.random(0..30));
        write(&mut net, u32::try_from(left).unwrap() + 1, &key);
        let span = net.random(1..60);
        net.run(span);
        check(&net, seed);
    }
    net
}

fn number(at: u64) -> NodeId {
    NodeId(u32::try_from(at).unwrap() + 1)
}

#[test]
fn convergence_is_reported_eventually_and_never_early() {
    for (datacenters, seed) in [&[3][..], &[5], &[3, 3]].into_iter().zip(0..).cycle().take(6) {
        let mut net = run_with_faults(datacenters, seed);
        net.heal();
        net.drop_replication(0.0);
        net.run(20_000);
        assert!(net.is_converged(), "seed {seed}");
        for ledger in ledgers(&net) {
            assert_eq!(ledger.open, 0, "seed {seed}: {:?}", ledger.peers);
            assert!(ledger.peers.iter().all(|peer| peer.writes_behind == 0), "seed {seed}");
        }
    }
}

#[test]
fn one_dead_link_does_not_hide_convergence() {
    let mut net = Net::start(&[3], 2);
    net.cut(id(1), id(2));
    for n in 0..200 {
        write(&mut net, 1 + n % 3, &format!("k{n}"));
        net.run(20);
    }
    net.run(10_000);
    assert!(net.is_converged(), "writes propagate through node 3");
    for ledger in ledgers(&net) {
        assert_eq!(ledger.open, 0, "{:?}", ledger.peers);
    }
}

#[test]
fn reported_latencies_match_the_network_delay() {
    let mut net = Net::start_without_elections(&[3], 4, |_| {});
    for n in 0..500 {
        write_near(&mut net, 1 + n % 3, &format!("k{n}"));
        net.run(3);
    }
    net.run(50);
    for ledger in ledgers(&net) {
        assert_eq!(ledger.open, 0);
        // One way takes 1 to 7 ms, so a round trip takes 2 to 14, within a bucket's width.
        let (least, most) = (ledger.everywhere.quantile(0.0), ledger.everywhere.max());
        assert!(least >= 2_000 && most <= 14_000, "{least} to {most}");
        let ages = &ledger.arrivals["a"].ages;
        assert!(ages.quantile(0.0) >= 1_000 && ages.max() <= 7_000);
        assert_eq!((ledger.closed_by_clock, ledger.answered.max()), (0, 0));
    }
}

#[test]
fn an_unreachable_peers_lag_is_reported_in_writes_and_time() {
    let mut net = Net::start(&[3], 5);
    net.run(2_000);
    net.isolate(id(3));
    for n in 0..40 {
        write(&mut net, 1, &format!("k{n}"));
        net.run(100);
    }
    let ledger = introspect(&net, 1).ledger;
    let lag = |ledger: &LedgerReport, peer: u32| {
        ledger.peers.iter().find(|lag| lag.id == id(peer)).cloned().unwrap()
    };
    assert_eq!(lag(&ledger, 3).writes_behind, 40);
    assert_eq!(lag(&ledger, 3).behind_micros, Some(4_000_000));
    assert_eq!(lag(&ledger, 2).writes_behind, 0);
    assert_eq!((ledger.open, ledger.converged), (40, 0));
    net.heal();
    // Allow time for node 3 to catch up and for node 1 to learn of it.
    net.run(4_000);
    let ledger = introspect(&net, 1).ledger;
    assert_eq!(lag(&ledger, 3).writes_behind, 0);
    assert_eq!(ledger.closed_by_clock, 40);
    assert!(ledger.everywhere.quantile(1.0) >= 4_000_000);
}

#[test]
fn only_concurrent_writes_count_as_conflicts() {
    let mut net = Net::start(&[3], 6);
    write_near(&mut net, 1, "calm");
    net.run(100);
    write_near(&mut net, 2, "calm");
    net.run(100);
    assert_eq!(introspect(&net, 1).conflicts, 0, "sequential writes do not conflict");
    write_near(&mut net, 1, "torn");
    write_near(&mut net, 2, "torn");
    net.run(100);
    for node in 1..=3 {
        assert_eq!(
            (introspect(&net, node).conflicts, introspect(&net, node).losers_removed),
            (1, 0)
        );
    }
    write_near(&mut net, 3, "torn");
    net.run(100);
    assert_eq!((introspect(&net, 1).conflicts, introspect(&net, 1).losers_removed), (1, 1));
}

#[test]
fn sampled_reads_are_as_often_stale_as_a_client_finds() {
    let mut net = Net::start_with(&[1, 1], 7, |config| {
        config.coordination.read_repair_per_mille = 1_000;
    });
    [id(1), id(2)].into_iter().for_each(|node| net.slow_down(node, 30));
    let mut stale_count = 0;
    for round in 0..40 {
        net.ask(id(1), call("k", Operation::Increment { by: 1 }));
        for _ in 0..5 {
            net.run(20);
            let seen = net.ask(id(2), call("k", Operation::Get));
            stale_count += u64::from(seen != Outcome::Value((round + 1).to_string().into()));
        }
        // The next write is made while the last question is on its way.
        net.run(5);
    }
    net.run(500);
    let reads = introspect(&net, 2).ledger.reads;
    assert!((30..100).contains(&stale_count), "{stale_count}");
    assert_eq!((reads.compared, reads.stale), (200, stale_count));
    assert!((20_000..=40_000).contains(&reads.age.max()), "{reads:?}");
}

/// Two datacenters, in which every read is sampled.
fn sampling(datacenters: &[u32]) -> Net {
    let mut net = Net::start_with(datacenters, 7, |config| {
        config.coordination.read_repair_per_mille = 1_000;
    });
    net.run(2_000);
    net
}

#[test]
fn a_read_that_an_owner_cannot_confirm_is_unknown_and_has_a_possible_age() {
    let faults: [fn(&mut Net, NodeId); 2] = [Net::isolate, Net::freeze];
    for (near_count, fault) in [1, 2].into_iter().flat_map(|it| faults.map(|one| (it, one))) {
        let mut net = sampling(&[near_count, 1]);
        fault(&mut net, id(near_count + 1));
        net.run(3_000);
        net.ask(id(1), call("k", Operation::Get));
        net.run(6_000);
        let reads = introspect(&net, 1).ledger.reads;
        assert_eq!((reads.compared, reads.unknown), (0, 1));
        assert!((3_000..5_000).contains(&reads.possible_age_ms.unwrap()), "{reads:?}");
    }
}

#[test]
fn a_read_is_stale_only_if_its_field_is_also_in_a_transaction() {
    for (field, stale_count) in [("busy", 2), ("calm", 0)] {
        let mut net = sampling(&[1, 1]);
        [id(1), id(2)].into_iter().for_each(|node| net.slow_down(node, 30));
        net.ask(id(2), call("a", Operation::MapSet { fields: vec![("busy".into(), vec![1])] }));
        let read = call("a", Operation::MapGet { fields: vec![field.into()] });
        net.ask(id(1), read.clone());
        let command = commits::begin(&mut net, &[read, commits::add("b", 1)]);
        let out = commits::finish(&mut net, command);
        net.take_outbox(id(1), out);
        net.run(500);
        let reads = introspect(&net, 1).ledger.reads;
        assert_eq!((reads.compared, reads.stale, reads.unknown), (2, stale_count, 0));
    }
}

#[test]
fn a_read_of_a_range_is_stale_only_if_the_missed_write_changes_it() {
    use api::{ListEnd, ListOperation, PushRule};
    for (end, stale_count) in [(ListEnd::Front, 1), (ListEnd::Back, 0)] {
        let mut net = sampling(&[1, 1]);
        let push = |end, value: &str| {
            let push =
                ListOperation::Push { end, values: vec![value.into()], rule: PushRule::Always };
            call("a", Operation::List(push))
        };
        net.ask(id(2), push(ListEnd::Back, "first"));
        net.run(500);
        [id(1), id(2)].into_iter().for_each(|node| net.slow_down(node, 30));
        net.ask(id(2), push(end, "missed"));
        net.ask(id(1), call("a", Operation::List(ListOperation::Range { start: 0, stop: 0 })));
        net.run(500);
        let reads = introspect(&net, 1).ledger.reads;
        assert_eq!((reads.compared, reads.stale, reads.unknown), (1, stale_count, 0), "{end:?}");
    }
}

#[test]
fn a_restarted_node_resumes_tracking_unconverged_writes() {
    let mut net = Net::start(&[3], 8);
    net.cut(id(1), id(2));
    net.cut(id(1), id(3));
    for n in 0..20 {
        write(&mut net, 1, &format!("k{n}"));
        net.run(10);
    }
    net.restart(id(1));
    let ledger = introspect(&net, 1).ledger;
    assert_eq!((ledger.open, ledger.minted), (20, 0), "recovered from the log");
    net.heal();
    net.run(4_000);
    let ledger = introspect(&net, 1).ledger;
    assert_eq!(ledger.open, 0);
}

#[test]
fn writes_are_not_counted_or_timed_again_after_a_restart() {
    let mut net = Net::start(&[3], 8);
    for n in 0..20 {
        write(&mut net, 1, &format!("k{n}"));
    }
    net.run(300);
    assert_eq!(introspect(&net, 1).ledger.converged, 20);
    net.restart(id(1));
    net.run(4_000);
    let ledger = introspect(&net, 1).ledger;
    assert_eq!((ledger.open, ledger.minted, ledger.converged), (0, 0, 0));
    assert_eq!(ledger.everywhere.max(), 0);
    assert!(ledger.peers.iter().all(|peer| peer.heard.count() == 0), "{:?}", ledger.peers);
}

/// Node 1 writes while some nodes are cut off and all logs are too large, and then restarts.
fn with_logs_too_large(absent: &[u32]) -> Net {
    let mut net = Net::start(&[3], 1);
    net.nodes.values_mut().for_each(|node| node.store_mut().limit_log());
    absent.iter().for_each(|node| net.isolate(id(*node)));
    (0..5).for_each(|_| write(&mut net, 1, "k"));
    net.run(5_000);
    net.restart(id(1));
    net.run(5_000);
    net
}

fn logged_count(net: &mut Net) -> usize {
    let shard = net.shard_of("k");
    net.nodes.get_mut(&id(1)).unwrap().store_mut().entry_count(shard)
}

#[test]
fn writes_truncated_from_the_log_stay_open_until_every_owner_has_them() {
    marks::check!(log_truncated_past_absent_owner);
    let mut net = with_logs_too_large(&[3]);
    assert_eq!(logged_count(&mut net), 0);
    assert_eq!(net.nodes[&id(1)].writes_behind(id(3)), 5);
    net.heal();
    net.run(5_000);
    assert!(net.is_converged());
    assert_eq!(net.nodes[&id(1)].open_writes(), 0);
}

#[test]
fn a_minority_keeps_a_log_that_is_too_large() {
    assert_eq!(logged_count(&mut with_logs_too_large(&[2, 3])), 5);
}

#[test]
fn a_log_that_is_too_large_is_not_kept_for_a_lost_datacenter() {
    let mut net = Net::start(&[2, 2], 1);
    net.nodes.values_mut().for_each(|node| node.store_mut().limit_log());
    [(1, 3), (1, 4), (2, 3), (2, 4)].into_iter().for_each(|(a, b)| net.cut(id(a), id(b)));
    for node in [1, 3, 1, 3] {
        net.ask(id(node), call("k", Operation::Increment { by: 1 }));
    }
    net.run(10_000);
    assert_eq!(logged_count(&mut net), 0);
    net.heal();
    net.run(10_000);
    assert!(net.is_converged() && net.nodes.values().all(|node| !node.is_unordered()));
    assert_eq!(net.ask(id(4), call("k", Operation::Get)), Outcome::Value("4".into()));
}
