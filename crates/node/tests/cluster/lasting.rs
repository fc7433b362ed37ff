//! What goes on while a node, a link or a datacenter stays away.

use causality::NodeId;
use node::Mutation;

use crate::net::{Net, call, id};

fn primary(net: &Net) -> NodeId {
    net.nodes[&id(2)].primary_of(net.instant(), 0).unwrap()
}

#[test]
fn a_primary_that_has_lost_the_other_datacenter_hands_over() {
    let hands_over = |mutation| {
        let mut net = Net::start(&[3, 1], 1);
        net.mutate(mutation);
        net.run(3_000);
        let first = primary(&net);
        net.cut(first, id(4));
        net.run(4_000);
        primary(&net) != first
    };
    assert!(hands_over(None));
    assert!(!hands_over(Some(Mutation::UnfitLeaderStays)));
}

#[test]
fn links_that_come_and_go_move_each_primary_only_once() {
    let mut net = Net::start(&[3, 1], 1);
    net.run(3_000);
    let mut moves_count = 0;
    for _ in 0..20 {
        let before = primary(&net);
        net.cut(before, id(4));
        net.run(3_000);
        net.heal();
        net.run(2_000);
        moves_count += usize::from(primary(&net) != before);
    }
    assert!((1..=3).contains(&moves_count), "{moves_count} handovers");
}

#[test]
fn a_datacenter_that_reboots_alone_agrees_on_the_time_when_its_doubt_is_over() {
    let mut net = Net::start(&[2, 2], 1);
    net.ask(id(1), call("k", api::Operation::Increment { by: 1 }));
    net.kill(id(3));
    net.kill(id(4));
    net.restart(id(1));
    net.restart(id(2));
    let certain_count =
        |net: &Net| net.nodes.values().filter(|it| it.clock_status().is_certain).count();
    net.run(590_000);
    assert_eq!(certain_count(&net), 0);
    net.run(20_000);
    assert_eq!(certain_count(&net), 2);
}

#[test]
fn causal_order_resumes_with_one_ordered_owner() {
    let mut net = Net::start(&[3, 1], 1);
    net.ask(id(1), call("k", api::Operation::Increment { by: 1 }));
    net.run(5_000);
    net.kill(id(4));
    net.empty(id(2));
    let was_unordered = (0..300).any(|_| {
        net.run(10);
        net.nodes[&id(2)].is_unordered()
    });
    assert!(was_unordered);
    net.run(10_000);
    assert!(!net.nodes[&id(2)].is_unordered());
}
