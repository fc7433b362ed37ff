//! The exchange under load and when idle: duplicates, cost per round, and time to repair.

use api::{CallOrder, Level, Lifetime, Operation, Outcome, SetCondition};
use node::ExchangeCounts;

use crate::net::{Net, call, id, near};

fn set(value: u64) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.to_le_bytes().into(), lifetime, condition }
}

/// Every node writes once per millisecond, at ONE.
fn write_for(net: &mut Net, order: CallOrder, node_count: u32, span_ms: u64) -> u64 {
    let mut writes = 0;
    for _ in 0..span_ms {
        for node in 1..=node_count {
            let mut write = call(&format!("k{}", net.random(0..5_000)), set(writes));
            (write.order, write.write) = (order, Level::One);
            net.ask_later(id(node), write);
            writes += 1;
        }
        net.run(1);
    }
    writes
}

fn counts(net: &Net) -> ExchangeCounts {
    let mut sum = ExchangeCounts::default();
    for node in net.nodes.values() {
        let counts = node.status().exchange;
        sum.applied += counts.applied;
        sum.duplicates += counts.duplicates;
        sum.rounds_differing += counts.rounds_differing;
    }
    sum
}

#[test]
fn in_flight_writes_are_not_sent_twice() {
    for seed in 0..2 {
        let mut net = Net::start_without_elections(&[3], seed, |_| {});
        write_for(&mut net, CallOrder::Near, 3, 2_500);
        net.run(3_000);
        assert!(net.is_converged(), "seed {seed}");
        assert_eq!(counts(&net), ExchangeCounts::default(), "seed {seed}");
    }
}

/// The fetch of a lost write brings those that wait behind it too, but not again and again.
#[test]
fn writes_lost_under_load_are_fetched_with_what_is_in_flight() {
    for seed in 0..4 {
        let mut net = Net::start_without_elections(&[3], seed, |_| {});
        net.drop_replication(0.002);
        let writes = write_for(&mut net, CallOrder::Near, 3, 2_500);
        net.run(3_000);
        assert!(net.is_converged(), "seed {seed}");
        let counts = counts(&net);
        // Two copies of each write were sent, and one in 500 lost. A fetch takes 25 ms at most.
        let (lost_count, in_flight_count) = (2 * writes / 500, 2 * 25);
        assert!(counts.applied > lost_count / 2, "seed {seed}: {counts:?}");
        assert!(counts.duplicates < 2 * lost_count * in_flight_count, "seed {seed}: {counts:?}");
    }
}

#[test]
fn a_round_between_equal_nodes_is_one_small_message() {
    let mut net = Net::start(&[3], 1);
    write_for(&mut net, CallOrder::Primary, 3, 500);
    net.run(5_000);
    net.sizes.clear();
    net.run(10_000);
    let rounds = &net.sizes[&wire::Kind::RootDigest];
    assert!(rounds.iter().all(|size| *size <= 32), "{rounds:?}");
    // One per second and direction, for three pairs.
    assert!((54..=66).contains(&rounds.len()), "{}", rounds.len());
    assert_eq!(net.sizes.get(&wire::Kind::ShardDigests), None);
    assert_eq!(net.sizes.get(&wire::Kind::OpsRequest), None);
}

#[test]
fn a_healed_partition_converges_within_one_round_plus_the_lag() {
    for seed in 0..8 {
        let mut net = Net::start_without_elections(&[3], seed, |_| {});
        net.cut(id(3), id(1));
        net.cut(id(3), id(2));
        write_for(&mut net, CallOrder::Near, 3, 300);
        net.heal();
        let lag_and_round_ms = 200 + 100 + 1_000;
        net.run(lag_and_round_ms + 50);
        assert!(net.is_converged(), "seed {seed}");
        assert_eq!(counts(&net).duplicates, 0, "seed {seed}");
    }
}

#[test]
fn one_pair_of_owners_repairs_a_shard_across_datacenters() {
    for seed in 0..4 {
        let mut net = Net::start(&[3, 3], seed);
        for left in 1..=3 {
            for right in 4..=6 {
                net.cut(id(left), id(right));
            }
        }
        write_for(&mut net, CallOrder::Primary, 6, 300);
        net.heal();
        net.run(4_000);
        assert!(net.is_converged(), "seed {seed}");
    }
}

#[test]
fn a_single_open_link_between_datacenters_suffices() {
    for seed in 0..3 {
        let mut net = Net::start(&[3, 3], seed);
        let links = (1..=3).flat_map(|left| (4..=6).map(move |right| (left, right)));
        for (left, right) in links.filter(|link| *link != (2, 5)) {
            net.cut(id(left), id(right));
        }
        write_for(&mut net, CallOrder::Primary, 6, 300);
        net.run(15_000);
        assert!(net.is_converged(), "seed {seed}: the connected pair must be elected");
    }
}

/// Node 3 misses many writes to few keys, so a snapshot is smaller than the log.
fn start_far_behind(seed: u64) -> Net {
    let mut net = Net::start_without_elections(&[3], seed, |config| {
        // In a cluster that is not sharded the peer must be much further behind.
        let is_sharded = seed.is_multiple_of(2);
        config.coordination.spreads_primaries = is_sharded;
        config.coordination.ops_given_max = if is_sharded { 200 } else { 1 };
        config.coordination.page_size = 4 << 10;
    });
    net.run(2_000);
    net.isolate(id(3));
    for number in 0..6_000 {
        net.ask_later(id(1 + number % 2), near(&format!("k{}", number % 50), set(7)));
        if number % 4 == 0 {
            net.run(1);
        }
    }
    net.run(1_000);
    net.take_replies();
    net.heal();
    net
}

/// Writes and reads at a quorum, through some nodes in turn; none may fail.
fn write_and_read(net: &mut Net, through: &[u32]) {
    for number in 0..3_000 {
        let operation = if number % 2 == 0 { set(8) } else { Operation::Get };
        let mut asked = near(&format!("k{}", number % 49), operation);
        asked.read = Level::Quorum;
        net.ask_later(id(through[number % through.len()]), asked);
        // Each read fetches its key's writes, so faster reads would leave the snapshots little.
        net.run(2);
    }
    net.run(2_000);
    let replies = net.take_replies();
    let failed = replies.iter().find(|(_, outcome, _)| matches!(outcome, Outcome::Failed(_)));
    assert_eq!((replies.len(), failed), (3_000, None));
}

#[test]
fn a_lagging_node_serves_clients_during_its_snapshot_sync() {
    for seed in 0..8 {
        let mut net = start_far_behind(seed);
        net.run(5);
        write_and_read(&mut net, &[3]);
        assert!(net.is_converged(), "seed {seed}");
        let delivered = net.nodes[&id(3)].status().delivered;
        assert!(delivered.snapshot_syncs > 0, "seed {seed}: {delivered:?}");
        assert!(
            delivered.by_exchange + delivered.by_read_repair + delivered.by_backlog < 3_000,
            "seed {seed}: {delivered:?}"
        );
    }
}

#[test]
fn a_quorum_waits_for_a_required_owner_to_finish_its_snapshot_sync() {
    for seed in 0..8 {
        let mut net = start_far_behind(seed);
        net.isolate(id(2));
        net.run(5);
        write_and_read(&mut net, &[1, 3, 3, 1]);
        assert!(net.nodes[&id(3)].status().delivered.snapshot_syncs > 0, "seed {seed}");
        net.heal();
        net.run(4_000);
        assert!(net.is_converged(), "seed {seed}");
    }
}

/// On a long link, a node without data copies shards of several pages each.
pub fn a_small_snapshot_is_asked_for_at_once(seed: u64) -> Result<(), String> {
    let mut net = Net::start_without_elections(&[3], seed, |config| {
        config.shard_count = 64;
        config.coordination.spreads_primaries = false;
        config.coordination.ops_given_max = 0;
        config.coordination.page_size = 96;
    });
    net.isolate(id(3));
    for round in 0..5 {
        for key in (0..600).map(|number| format!("k{number}")) {
            net.ask_later(id(1), near(&key, set(round)));
        }
        net.run(100);
    }
    net.run(1_000);
    net.data_delay_ms = 100;
    net.heal();
    // Eight shards at a time take two round trips each, and not twice as many.
    net.run(5_000);
    match net.nodes[&id(3)].status().delivered.snapshot_syncs {
        60.. => Ok(()),
        count => Err(format!("only {count} shards are copied")),
    }
}

/// On a long link without a queue, a node copies some shards whole and then compares the others.
pub fn comparing_pages_leaves_the_window_open(seed: u64) -> Result<(), String> {
    marks::check!(compared_page_timed_anew);
    let mut net = Net::start_without_elections(&[3], seed, |config| {
        config.shard_count = 64;
        config.coordination.spreads_primaries = false;
        config.coordination.ops_given_max = 0;
    });
    let write = |net: &mut Net, first_shard: u16, rounds_count: u64| {
        for round in 0..rounds_count {
            for key in (0..400).map(|number| format!("k{number}")) {
                if net.shard_of(&key) >= first_shard {
                    net.ask_later(id(1), near(&key, set(round)));
                }
            }
            net.run(100);
        }
        net.run(1_000);
    };
    write(&mut net, 8, 1);
    net.isolate(id(3));
    write(&mut net, 0, 20);
    net.data_delay_ms = 100;
    net.heal();
    // Eight shards at a time take three round trips each: about five seconds for sixty.
    net.run(5_500);
    match net.nodes[&id(3)].status().delivered.snapshot_syncs {
        60.. => Ok(()),
        count => Err(format!("only {count} shards are copied")),
    }
}
