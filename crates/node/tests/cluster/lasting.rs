//! What goes on while a node, a link or a datacenter stays away.

use std::assert_matches;

use api::streams::{NewId, ReadFrom, StreamId, StreamOperation, StreamOutcome, StreamReads};
use api::{Call, Outcome};
use causality::NodeId;

use crate::net::{Net, call, id};

fn primary(net: &Net) -> NodeId {
    net.nodes[&id(2)].primary_of(net.instant(), 0).unwrap()
}

#[test]
fn a_primary_that_has_lost_the_other_datacenter_hands_over() {
    let mut net = Net::start(&[3, 1], 1);
    net.run(3_000);
    let first = primary(&net);
    net.cut(first, id(4));
    net.run(4_000);
    assert_ne!(primary(&net), first);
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
fn an_owner_that_has_lost_the_other_datacenter_leaves_elections_to_the_others() {
    let mut net = Net::start(&[3, 1], 1);
    net.run(3_000);
    let unfit = primary(&net);
    net.cut(unfit, id(4));
    net.run(4_000);
    for _ in 0..4 {
        let lost = primary(&net);
        assert_ne!(lost, unfit);
        net.freeze(lost);
        net.run(1_500);
        net.thaw(lost);
        net.run(500);
        assert_ne!(primary(&net), unfit);
        net.run(3_000);
    }
}

#[test]
fn an_unfit_owner_that_had_to_step_in_gives_way_as_soon_as_the_first_time() {
    let mut net = Net::start(&[3, 1], 1);
    let fit = id(3);
    net.cut(id(1), id(4));
    net.cut(id(2), id(4));
    for round in 0..8 {
        net.run(4_000);
        assert_eq!(primary(&net), fit, "round {round}");
        net.freeze(fit);
        net.run(2_000);
        net.thaw(fit);
    }
}

#[test]
fn an_election_ends_although_catching_up_takes_much_longer_than_the_votes() {
    let mut net = Net::start(&[3], 1);
    net.run(3_000);
    net.fetch_delay_ms = 600;
    net.kill(primary(&net));
    net.run(5_000);
    assert!(net.nodes.values().any(|node| node.has_lease(0)));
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

fn on_stream(operation: StreamOperation) -> Call {
    call("s", operation.into())
}

fn append(net: &mut Net, at: u32, millis: u64) {
    let (id_of_entry, fields) = (StreamId { millis, sequence: 0 }, vec!["f".into(), "v".into()]);
    let add =
        StreamOperation::Add { id: NewId::Exactly(id_of_entry), fields, trim: None, creates: true };
    assert_matches!(net.ask(id(at), on_stream(add)), Outcome::Stream(_));
}

/// The ids that a reader gets from the start, without a fence.
fn readable(net: &mut Net) -> Vec<u64> {
    let from = ReadFrom::After(StreamId::default());
    let read = StreamOperation::Read { from, limit: 10, reads: StreamReads::Complete };
    let Outcome::Stream(outcome) = net.ask(id(1), on_stream(read)) else { panic!("a stream") };
    let StreamOutcome::Read { entries, .. } = *outcome else { panic!("entries") };
    entries.iter().map(|entry| entry.id.millis).collect()
}

#[test]
fn old_entries_of_a_stream_stay_readable_while_a_datacenter_is_away() {
    let mut net = Net::start(&[3, 3], 1);
    net.run(2_000);
    append(&mut net, 1, 1);
    append(&mut net, 4, 2);
    net.run(50_000);
    (4..=6).for_each(|node| net.kill(id(node)));
    append(&mut net, 1, 3);
    net.run(15_000);
    assert_eq!(readable(&mut net), [1, 2]);
    (1..=3).for_each(|node| net.restart(id(node)));
    net.run(5_000);
    assert_eq!(readable(&mut net), [1, 2]);
}

/// The second datacenter has entry 2 and says so, but its own entry 1 never gets out.
#[test]
fn an_entry_that_every_owner_has_is_held_back_until_their_earlier_ones_are_here() {
    let mut net = Net::start(&[1, 1], 1);
    net.run(15_000);
    net.starve(id(1), true);
    append(&mut net, 2, 1);
    append(&mut net, 1, 2);
    append(&mut net, 2, 3);
    net.run(15_000);
    net.kill(id(2));
    assert_eq!(readable(&mut net), [0; 0]);
}

/// One follower gets the primary's writes only by the exchange with the other. Whether their clocks
/// are ever found equal, and by which of them, depends on how their rounds interleave.
#[test]
fn followers_become_ready_under_load_while_one_is_cut_from_the_primary() {
    let write_for = |net: &mut Net, leader, span_ms: u64| {
        for _ in 0..span_ms / 50 {
            net.ask_later(leader, call("k", api::Operation::Increment { by: 1 }));
            net.run(50);
        }
    };
    let mut unready = Vec::new();
    for offset_ms in (0..1_000).step_by(100) {
        let mut net = Net::start(&[3], 1);
        net.run(3_000);
        let leader = primary(&net);
        let followers: Vec<NodeId> = (1..=3).map(id).filter(|it| *it != leader).collect();
        net.cut(leader, followers[0]);
        for follower in &followers {
            write_for(&mut net, leader, 2_000 + offset_ms);
            net.restart(*follower);
        }
        write_for(&mut net, leader, 6_000);
        for follower in followers {
            let ready = net.nodes[&follower].check_ready(net.instant(), 3_000);
            unready.extend(ready.err().map(|why| (offset_ms, follower, why)));
        }
    }
    assert_eq!(unready, []);
}
