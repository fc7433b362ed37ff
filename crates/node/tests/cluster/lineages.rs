//! The primaries of a datacenter share one entry in a counter, unless that could lose an increment.

use api::{Call, Level, Operation, Outcome};
use causality::{Incarnation, NodeId, Tag};
use node::Event;

use crate::commits::{add, heal, silence, start};
use crate::net::{Net, call, id};

/// The versions of all keys. Once a counter is settled, each is an entry.
fn entries_count(net: &mut Net) -> u64 {
    net.run(100);
    net.nodes[&id(1)].status().element_count
}

fn primary(net: &Net) -> NodeId {
    *net.nodes.iter().find(|(_, node)| node.has_lease(0)).unwrap().0
}

fn restart(net: &mut Net, node: NodeId) {
    net.restart_as(node, net.incarnation_of(node) + 1);
}

/// Has the other two nodes of the first datacenter replace its primary, which then restarts.
pub fn replace_primary(net: &mut Net) {
    let former = primary(net);
    net.isolate_within_datacenter(former);
    net.run(2_000);
    restart(net, former);
    for other in 1..=3 {
        net.rejoin(former, id(other));
    }
    net.run(3_000);
}

#[test]
fn failovers_add_no_entry() {
    for datacenters in [&[3][..], &[3, 3]] {
        let mut net = start(datacenters);
        for round in 1..=4 {
            replace_primary(&mut net);
            assert_eq!(net.ask(id(1), add("a", 1)), Outcome::Integer(100 + round));
        }
        assert_eq!(entries_count(&mut net), 1);
    }
}

#[test]
fn nor_do_restarts_of_a_whole_datacenter() {
    for count in [1, 3] {
        let mut net = start(&[count]);
        for round in 1..=4 {
            (1..=count).for_each(|node| restart(&mut net, id(node)));
            net.run(3_000);
            assert_eq!(net.ask(id(1), add("a", 1)), Outcome::Integer(100 + round));
        }
        assert_eq!(entries_count(&mut net), 1, "of {count} nodes");
    }
}

#[test]
fn a_delete_in_another_datacenter_takes_only_what_it_saw_of_an_inherited_entry() {
    let mut net = start(&[3, 1]);
    net.isolate(id(4));
    net.ask(id(4), call("a", Operation::Delete));
    replace_primary(&mut net);
    assert_eq!(net.ask(id(1), add("a", 2)), Outcome::Integer(102));
    assert_eq!(entries_count(&mut net), 1);
    assert_eq!(heal(&mut net, &["a"]), ["2"]);
}

#[test]
fn an_increment_at_one_counts_beside_those_of_the_next_primary() {
    let mut net = start(&[3]);
    silence(&mut net);
    net.ask(id(1), Call { write: Level::One, ..add("a", 5) });
    net.run(2_500);
    net.ask(id(2), add("a", 2));
    assert_eq!(heal(&mut net, &["a"]), ["107"]);
}

/// Nobody in reach knows that node 2 has had more, so it keeps its rank.
#[test]
fn so_does_one_that_a_voter_has_lost_with_an_old_copy_of_its_disk() {
    marks::check!(lineage_not_inherited);
    let mut net = start(&[3]);
    net.isolate(id(3));
    let copy = net.backup(id(2));
    assert_eq!(net.ask(id(1), add("a", 5)), Outcome::Integer(105));
    net.isolate(id(1));
    net.restore(id(2), copy);
    net.rejoin(id(2), id(3));
    net.run(4_000);
    assert_eq!(net.ask(id(2), add("a", 2)), Outcome::Integer(102));
    assert_eq!(heal(&mut net, &["a"]), ["107"]);
}

/// Nodes 1 and 2 go back to before a term of which node 3 holds a proposal, and open it again.
#[test]
fn a_term_whose_number_is_given_twice_replaces_the_tail_of_the_first() {
    marks::check!(term_number_reused);
    let mut net = start(&[3]);
    let copies = [id(1), id(2)].map(|node| (node, net.backup(node).0));
    let open_second_term = |net: &mut Net, tag| {
        (1..=3).for_each(|node| net.isolate(id(node)));
        net.run(100);
        restart(net, id(3));
        for (node, store) in copies.clone() {
            net.config_mut(node).tag = tag;
            net.restore(node, (store, Incarnation(net.incarnation_of(node) + 1)));
        }
        net.rejoin(id(1), id(2));
        net.run(2_500);
        net.heal();
        net.run(3_000);
        assert_eq!((primary(net), net.nodes[&id(3)].term_of(0)), (id(1), 2));
    };
    open_second_term(&mut net, Tag(1));
    net.ask_later(id(1), add("a", 5));
    let proposal = net.in_flight().find(|(_, to, it)| *to == id(3) && it.ops().count() > 0);
    let (from, to, message) = proposal.unwrap().clone();
    net.event(to, Event::Received { from, message });
    open_second_term(&mut net, Tag(2));
    assert!(!net.nodes[&id(3)].has_undecided());
}
