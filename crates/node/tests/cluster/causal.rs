//! Whole transactions and causal order, where the simulator cannot see them: who wins, what it
//! costs on healthy links, and what the status says.

use api::{Call, CallOrder, Lifetime, Operation, Outcome, Reads, SetCondition};
use causality::NodeId;
use node::{CausalOrder, Mutation, Outbox, RunTime};
use wire::Kind;

use crate::net::{Net, call, id};

fn set(key: &str, value: &str) -> Call {
    let (value, lifetime) = (value.into(), Lifetime::Forever);
    let operation = Operation::Set { value, lifetime, condition: SetCondition::Always };
    Call { order: CallOrder::Primary, ..call(key, operation) }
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
    let winners = |mutation| {
        let mut net = Net::start(&[1, 1], 1);
        net.mutate(mutation);
        net.run(2_000);
        let keys = ["{x}a", "{x}b", "c", "d"];
        transact(&mut net, id(1), &keys.map(|key| set(key, "1")));
        let reversed: Vec<Call> = keys.iter().rev().map(|key| set(key, "2")).collect();
        transact(&mut net, id(2), &reversed);
        net.run(500);
        let mut values = keys.map(|key| net.ask(id(1), call(key, Operation::Get))).to_vec();
        values.dedup();
        assert!(values.iter().all(|value| matches!(value, Outcome::Value(_))));
        values.len()
    };
    assert_eq!(winners(None), 1);
    assert!(winners(Some(Mutation::TimePerOperation)) > 1);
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

#[test]
fn on_healthy_links_nothing_is_fetched() {
    let mut net = Net::start(&[3, 3], 1);
    net.run(2_000);
    net.sizes.clear();
    net.keeps_order = true;
    for round in 0..1_000 {
        for node in [1, 4] {
            net.ask_later(id(node), set(&format!("k{round}"), "v"));
        }
        net.run(1);
    }
    net.run(1_000);
    assert!(net.is_converged());
    assert_eq!(net.sizes.get(&Kind::LogRequest), None);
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

#[test]
fn a_snapshot_sync_suspends_the_order_until_all_owners_are_compared() {
    let mut net = Net::start(&[3], 1);
    net.nodes.values_mut().for_each(|node| node.store_mut().limit_log());
    net.isolate(id(3));
    net.ask(id(1), call("k", Operation::Increment { by: 1 }));
    net.run(5_000);
    net.rejoin(id(1), id(3));
    net.run(5_000);
    let orders = |net: &Net| [1, 3].map(|node| net.nodes[&id(node)].causal_order());
    assert_eq!(net.nodes[&id(3)].status().delivered.snapshot_syncs, 1);
    assert_eq!(orders(&net), [CausalOrder::Cluster, CausalOrder::Suspended]);
    net.heal();
    net.run(3_000);
    assert_eq!(orders(&net), [CausalOrder::Cluster; 2]);
}
