//! A node that has lost its disk never counts before it has caught up with enough witnesses,
//! however long they stay away.

use std::assert_matches;
use std::cell::RefCell;
use std::rc::Rc;

use api::{Call, CallOrder, Level, Lifetime, Operation, Outcome, SetCondition};
use causality::NodeId;
use node::{Event, Loss, MemberChange, Notice, Wait};
use wire::{ControlMessage, Message, Standing};

use crate::net::{Backup, Net, call, id};

/// Twice as long as any time-out that could stand in for evidence.
const LONG_MS: u64 = 60_000;

fn start(datacenters: &[u32]) -> Net {
    let mut net = Net::start_with(datacenters, 1, |config| config.replication = 5);
    net.run(2_000);
    net
}

fn set(level: Level) -> Call {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Call { write: level, ..call("k", Operation::Set { value: "v".into(), lifetime, condition }) }
}

fn set_near(level: Level) -> Call {
    Call { order: CallOrder::Near, ..set(level) }
}

fn get(net: &mut Net, at: u32, level: Level) -> Outcome {
    net.ask(id(at), Call { read: level, ..call("k", Operation::Get) })
}

/// Node 1 writes while some owners are cut off, and goes away. Then others lose their disks.
fn forget_a_write(net: &mut Net, level: Level, lagging: &[u32], emptied: &[u32]) {
    lagging.iter().for_each(|node| net.isolate(id(*node)));
    assert_eq!(net.ask(id(1), set(level)), Outcome::Done);
    net.heal();
    net.isolate(id(1));
    emptied.iter().for_each(|node| net.empty(id(*node)));
    net.run(LONG_MS);
}

/// Whether no read misses the write: it is refused while node 1 is away, and right afterwards.
fn is_never_missed(net: &mut Net, readers: &[u32], level: Level) -> bool {
    let are_refused = readers.iter().all(|at| matches!(get(net, *at, level), Outcome::Failed(_)));
    net.heal();
    net.run(5_000);
    are_refused && readers.iter().all(|at| get(net, *at, level) == Outcome::Value("v".into()))
}

#[test]
fn an_emptied_node_is_not_its_own_witness() {
    marks::check!(bootstrap_lacks_witnesses);
    let mut net = start(&[3]);
    forget_a_write(&mut net, Level::LocalQuorum, &[3], &[2]);
    assert!(is_never_missed(&mut net, &[2, 3], Level::LocalQuorum));
}

#[test]
fn emptied_nodes_do_not_count_each_other() {
    marks::check!(bootstrap_lacks_witnesses);
    let mut net = start(&[5]);
    forget_a_write(&mut net, Level::Quorum, &[4, 5], &[2, 3]);
    assert!(is_never_missed(&mut net, &[2, 4], Level::Quorum));
}

#[test]
fn a_datacenter_that_is_emptied_serves_only_local_levels_without_a_majority() {
    marks::check!(only_local_rank_earned);
    let mut net = start(&[1, 1, 1]);
    forget_a_write(&mut net, Level::Quorum, &[3], &[2]);
    net.restart(id(2));
    net.run(5_000);
    assert_eq!(get(&mut net, 2, Level::LocalQuorum), Outcome::Nothing);
    assert!(is_never_missed(&mut net, &[2, 3], Level::Quorum));
}

#[test]
fn local_witnesses_do_not_make_each_other_whole() {
    marks::check!(only_local_rank_earned);
    let mut net = start(&[2, 2, 1]);
    forget_a_write(&mut net, Level::Quorum, &[2, 4], &[3, 5]);
    assert!(is_never_missed(&mut net, &[2, 5], Level::Quorum));
}

#[test]
fn the_only_owner_in_a_datacenter_needs_a_source() {
    marks::check!(bootstrap_source_unknown);
    let mut net = start(&[1, 1]);
    forget_a_write(&mut net, Level::All, &[], &[2]);
    assert!(is_never_missed(&mut net, &[2], Level::One));
}

#[test]
fn a_node_without_a_rank_counts_for_no_write() {
    let mut net = start(&[3]);
    forget_a_write(&mut net, Level::LocalQuorum, &[3], &[2]);
    let refusal = net.ask(id(3), set(Level::LocalQuorum));
    assert_matches!(refusal, Outcome::Failed(error) if !error.is_in_doubt());
}

/// Node 2 acknowledges a write, loses its disk, and catches up with three owners that lack the
/// write. One of those then acknowledges too: two of five have it, and that is no quorum.
#[test]
fn an_open_write_does_not_count_a_copy_that_is_gone() {
    marks::check!(acknowledgement_discarded);
    let mut net = Net::start_with(&[5], 1, |config| {
        (config.replication, config.request_timeout_ms) = (5, 10_000);
    });
    let delayed = Rc::new(RefCell::new(None));
    let kept = Rc::clone(&delayed);
    let mut has_sent = false;
    net.tap = Some(Box::new(move |_, to, message: &mut Message| {
        if to == id(3) && message.ops().next().is_some() {
            kept.borrow_mut().get_or_insert_with(|| message.clone());
        }
        let is_first = to == id(2) && message.ops().next().is_some() && !has_sent;
        has_sent |= is_first;
        !is_first && message.ops().next().is_some()
    }));
    let request = net.ask_later(id(1), set_near(Level::Quorum));
    net.run(50);
    net.cut(id(1), id(2));
    net.empty(id(2));
    net.run(3_000);
    net.heal();
    net.run(50);
    let message = delayed.take().unwrap();
    net.event(id(3), Event::Received { from: id(1), message });
    net.run(50);
    assert!(!net.has_reply(request));
}

#[test]
fn a_crash_beside_a_node_that_is_down_costs_only_a_restart() {
    let mut net = start(&[3]);
    net.kill(id(3));
    let (store, mut incarnation) = net.backup(id(1));
    net.ask_later(id(1), set_near(Level::LocalQuorum));
    net.run(8);
    incarnation.0 += 1;
    net.restore(id(1), (store, incarnation));
    net.run(3_000);
    assert!(net.notices.iter().any(|(_, it)| matches!(it, Notice::Unlogged { .. })));
    assert_eq!(get(&mut net, 1, Level::LocalQuorum), Outcome::Value("v".into()));
}

#[test]
fn a_crash_that_takes_a_write_which_has_left_suspends_no_causal_order() {
    let mut net = start(&[3]);
    let (store, mut incarnation) = net.backup(id(1));
    net.ask_later(id(1), set(Level::One));
    net.run(8);
    incarnation.0 += 1;
    net.restore(id(1), (store, incarnation));
    // Until it knows what it lacks, it fetches like any node.
    net.starve(id(1), true);
    net.run(200);
    net.starve(id(1), false);
    let is_ordered = (0..5_000).all(|_| {
        net.run(1);
        !net.nodes[&id(1)].is_unordered()
    });
    assert!(net.notices.iter().any(|(_, it)| matches!(it, Notice::Unlogged { .. })));
    assert!(is_ordered);
    assert!(net.is_converged());
}

/// The primary's rows have had a write that the next primary drops.
#[test]
fn a_rewind_is_no_rollback() {
    let mut net = Net::start_with(&[3], 1, |config| {
        (config.exchange_interval_ms, config.request_timeout_ms) = (100, 2_000);
    });
    net.run(2_000);
    net.starve(id(2), true);
    net.starve(id(3), true);
    net.ask_later(id(1), set(Level::LocalQuorum));
    net.run(600);
    net.isolate(id(1));
    net.run(2_000);
    assert!(net.notices.iter().any(|(_, it)| matches!(it, Notice::Rewound { .. })));
    let last = net.incarnation_of(id(1));
    net.restart_as(id(1), last + 1);
    net.rejoin(id(1), id(2));
    net.run(3_000);
    assert!(!net.nodes[&id(1)].has_forgotten());
}

/// The old copy lacks what the node has written and reported itself, and nothing else.
#[test]
fn a_restored_writer_has_forgotten() {
    let mut net = start(&[3]);
    let (store, mut incarnation) = net.backup(id(2));
    assert_eq!(net.ask(id(2), set_near(Level::All)), Outcome::Done);
    net.run(3_000);
    net.isolate(id(1));
    incarnation.0 += 1;
    net.restore(id(2), (store, incarnation));
    net.run(LONG_MS);
    assert!(is_never_missed(&mut net, &[2, 3], Level::LocalQuorum));
}

#[test]
fn a_lost_majority_is_reported() {
    let mut net = start(&[3]);
    let is_said = |net: &Net| net.notices.iter().any(|it| it.1.to_string().contains("may be lost"));
    assert_eq!(net.ask(id(1), set(Level::All)), Outcome::Done);
    net.empty(id(2));
    net.run(5_000);
    assert!(!is_said(&net));
    forget_a_write(&mut net, Level::All, &[], &[2, 3]);
    assert!(is_never_missed(&mut net, &[2, 3], Level::LocalOne));
    assert!(is_said(&net));
}

#[test]
fn an_emptied_node_does_not_wait_for_what_a_retired_actor_wrote() {
    let mut net = start(&[3]);
    assert_eq!(net.ask(id(1), set(Level::All)), Outcome::Done);
    net.restart_as(id(1), 5);
    net.run(15_000);
    net.empty(id(2));
    net.ask_later(id(1), set(Level::One));
    net.run(5_000);
    assert!(!net.nodes[&id(2)].progress().is_under_way());
}

fn is_served(net: &mut Net) -> bool {
    !matches!(get(net, 2, Level::One), Outcome::Failed(_))
}

fn init(net: &mut Net, at: u32) {
    let now = net.instant();
    net.nodes.get_mut(&id(at)).unwrap().found(now);
}

/// A cluster that was told that it is new, at a node that does not own `k` if there is one.
fn founded(nodes_count: u32) -> Net {
    let mut net = Net::found(&[nodes_count], 1, |config| config.gossip.awaits_init = true);
    let told = bystander(&net).map_or(1, |node| node.0);
    init(&mut net, told);
    net.run(3_000);
    net
}

fn bystander(net: &Net) -> Option<NodeId> {
    net.nodes.keys().copied().find(|node| !net.owners("k").contains(node))
}

#[test]
fn founders_that_have_all_lost_their_disks_serve_no_empty_database() {
    marks::check!(empty_shard_awaits_operator);
    let mut net = founded(3);
    assert_eq!(net.ask(id(3), set(Level::All)), Outcome::Done);
    (1..=3).for_each(|node| net.isolate(id(node)));
    (1..=3).for_each(|node| net.empty(id(node)));
    net.heal();
    net.run(LONG_MS);
    let has_waited = !is_served(&mut net);
    init(&mut net, 3);
    net.run(1_000);
    assert!(has_waited);
    assert!(is_served(&mut net));
}

/// Node 3 has learned of the cluster's past, but has earned no rank, when the last disks are lost.
/// A node that has only begun to join is in the same state.
#[test]
fn a_survivor_without_data_lets_nobody_serve_an_empty_database() {
    marks::check!(empty_shard_awaits_operator);
    let mut net = founded(3);
    net.isolate(id(2));
    net.empty(id(3));
    net.run(3_000);
    assert!(net.nodes[&id(3)].is_founded() && !net.nodes[&id(3)].awaits_founding());
    net.isolate(id(1));
    (1..=2).for_each(|node| net.empty(id(node)));
    net.heal();
    net.run(LONG_MS);
    let is_said = net.nodes.values().all(|node| node.progress().waits_for == Some(Wait::Init));
    let has_waited = is_said && !is_served(&mut net) && !net.nodes[&id(3)].is_founded();
    init(&mut net, 2);
    net.run(2_000);
    assert!(has_waited);
    assert!(is_served(&mut net));
    assert_eq!(net.nodes[&id(2)].lost_quorums().count(), 1);
}

/// Four nodes, of which the three owners of `k` have lost their disks.
fn lose_a_shard() -> (Net, Vec<NodeId>, Vec<Backup>) {
    let mut net = founded(4);
    assert_eq!(net.ask(id(1), set(Level::All)), Outcome::Done);
    net.run(3_000);
    let owners = net.owners("k");
    let backups = owners.iter().map(|node| net.backup(*node)).collect();
    owners.iter().for_each(|node| net.isolate(*node));
    owners.iter().for_each(|node| net.empty(*node));
    net.heal();
    net.run(10_000);
    (net, owners, backups)
}

#[test]
fn a_shard_that_all_owners_have_lost_waits_for_an_operator() {
    marks::check!(empty_shard_awaits_operator);
    let (mut net, owners, _) = lose_a_shard();
    let has_waited = (1..=4).all(|at| matches!(get(&mut net, at, Level::One), Outcome::Failed(_)));
    assert!(net.nodes.values().all(|node| node.is_founded()), "the other shards have data");
    init(&mut net, owners[0].0);
    net.run(3_000);
    assert!(has_waited);
    assert_eq!(get(&mut net, 1, Level::All), Outcome::Nothing);
}

#[test]
fn a_lost_shard_does_not_begin_empty_at_the_process_that_founded_the_cluster() {
    marks::check!(empty_shard_awaits_operator);
    let (mut net, owners, _) = lose_a_shard();
    let founder = bystander(&net).unwrap();
    net.isolate(owners[0]);
    net.run(10_000);
    let now = net.instant();
    let removal = MemberChange::Remove(owners[0], Loss::Accepted);
    net.nodes.get_mut(&founder).unwrap().change_members(now, &removal).unwrap();
    net.run(20_000);
    assert!(net.nodes[&founder].awaits_founding());
    assert_matches!(get(&mut net, founder.0, Level::One), Outcome::Failed(_));
}

#[test]
fn a_lost_shard_comes_back_with_the_disk_of_one_owner() {
    let (mut net, owners, mut backups) = lose_a_shard();
    net.restore(owners[0], backups.remove(0));
    net.run(10_000);
    assert_eq!(get(&mut net, owners[1].0, Level::One), Outcome::Value("v".into()));
    assert!(net.nodes.values().all(|node| !node.awaits_founding()));
}

/// Node 1 says that it is empty, and comes back with its disk. Then the others are told that the
/// cluster is new.
#[test]
fn an_owner_that_was_empty_is_asked_again() {
    let mut net = founded(3);
    assert_eq!(net.ask(id(1), set(Level::All)), Outcome::Done);
    let backup = net.backup(id(1));
    (1..=3).for_each(|node| net.isolate(id(node)));
    (1..=3).for_each(|node| net.empty(id(node)));
    net.heal();
    net.run(3_000);
    net.isolate(id(1));
    net.restore(id(1), backup);
    net.run(100);
    init(&mut net, 2);
    net.run(3_000);
    let has_waited = !is_served(&mut net);
    net.heal();
    net.run(10_000);
    assert!(has_waited);
    assert_eq!(get(&mut net, 2, Level::One), Outcome::Value("v".into()));
}

#[test]
fn a_cluster_is_founded_only_when_all_founders_have_met() {
    let mut net = Net::found(&[3, 3], 1, |config| config.gossip.awaits_init = true);
    net.isolate(id(6));
    init(&mut net, 1);
    net.run(LONG_MS);
    assert!(!is_served(&mut net));
    assert_eq!(net.nodes[&id(1)].progress().waits_for, Some(Wait::Founder(id(6))));
    net.rejoin(id(1), id(6));
    net.run(3_000);
    assert_eq!(net.ask(id(1), set(Level::LocalQuorum)), Outcome::Done);
    net.heal();
    net.run(3_000);
    assert_eq!(get(&mut net, 6, Level::All), Outcome::Value("v".into()));
    assert!(
        net.nodes.values().all(|node| node.lost_quorums().count() == 0),
        "latecomers lost nothing"
    );
}

/// For a while nodes 1 and 2 have ranks in all shards but one.
#[test]
fn founders_that_are_interrupted_have_lost_nothing() {
    let mut net = Net::found(&[3], 1, |_| {});
    let shard = net.shard_of("k");
    net.tap = Some(Box::new(move |_, to, message| {
        if let Message::Gossip(bytes) = message
            && let Ok(ControlMessage::ReportsResponse { view, mut reports }) =
                ControlMessage::decode(bytes)
        {
            reports.retain(|report| to == id(3) || report.shard.0 != shard);
            *message = ControlMessage::ReportsResponse { view, reports }.into();
        }
        false
    }));
    net.run(3_000);
    net.tap = None;
    net.run(3_000);
    assert_eq!(net.ask(id(1), set(Level::All)), Outcome::Done);
    assert!(net.nodes.values().all(|node| node.lost_quorums().count() == 0));
}

/// Node 3 is the last to earn its rank. The roster has told it of the others' ranks by then, but
/// their own announcements are late.
#[test]
fn founders_whose_first_ranks_are_announced_late_have_lost_nothing() {
    let mut net = Net::found(&[3], 1, |_| {});
    for lacks_reports in [true, false] {
        net.tap = Some(Box::new(move |_, to, message| {
            let Message::Gossip(bytes) = message else { return false };
            match ControlMessage::decode(bytes).ok().filter(|_| to == id(3)) {
                Some(ControlMessage::Views { view, roster, standing })
                    if standing.ranks.is_empty() =>
                {
                    // It is ignored as outdated, but still leads to an exchange of rosters.
                    let standing = Standing::default();
                    *message = ControlMessage::Views { view, roster, standing }.into();
                    false
                }
                Some(ControlMessage::ReportsResponse { .. }) => lacks_reports,
                _ => false,
            }
        }));
        net.run(3_000);
    }
    assert!(!net.nodes[&id(3)].has_forgotten());
    assert_eq!(net.nodes[&id(3)].lost_quorums().count(), 0);
}

/// Node 3 has restarted since the copy was made, and never had the write: it cannot tell.
#[test]
fn an_old_copy_that_is_announced_does_not_count_although_no_peer_notices_it() {
    let is_safe = |is_old_copy| {
        let mut net = start(&[3]);
        let copy = net.backup(id(2));
        net.isolate(id(3));
        assert_eq!(net.ask(id(1), set(Level::Quorum)), Outcome::Done);
        net.restart(id(3));
        net.isolate(id(1));
        net.rejoin(id(2), id(3));
        net.config_mut(id(2)).is_old_copy = is_old_copy;
        net.restore(id(2), copy);
        net.run(LONG_MS);
        is_never_missed(&mut net, &[2, 3], Level::Quorum)
    };
    assert!(is_safe(true));
    assert!(!is_safe(false));
}
