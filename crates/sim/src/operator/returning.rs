//! Nodes that return after missing a member's join and removal, or after losing their disk; and
//! nodes that do not return.

use api::{Call, CallOrder, Level, Outcome};
use causality::NodeId;
use node::{Loss, MemberChange, Node};
use placement::MemberState;
use storage::Crash;

use crate::actions::{self, Action, Place};
use crate::history::Record;
use crate::machine::SimStore;
use crate::setup::Setup;
use crate::trace::Trace;
use crate::world::{Due, World};

fn setup(founder_count: u32) -> Setup {
    Setup {
        datacenters: vec![founder_count],
        shards: 8,
        faults: vec!["members"],
        request_timeout_ms: 800,
        ..Setup::default()
    }
}

fn run(world: &mut World<'_>, span_ms: u64) {
    world.run_for(span_ms);
    assert_eq!(world.violation, None);
}

fn node<'a>(world: &'a World<'_>, at: usize) -> std::cell::Ref<'a, Node<SimStore>> {
    world.machines[at].node().unwrap()
}

fn ask(world: &mut World<'_>, at: usize, action: &Action) -> Option<Outcome> {
    let call = actions::command(action, (Level::LocalOne, Level::LocalQuorum), None);
    let asked = world.now;
    let outcome = world.look(at, Call { order: CallOrder::Near, ..call });
    assert_eq!(world.violation, None);
    outcome.filter(|_| world.now <= asked.plus(2_000))
}

/// Whether the restarted third node serves any shard right after it learns from one peer that a
/// member it never knew was forcibly removed.
fn serves_immediately() -> bool {
    let mut setup = setup(3);
    setup.coordination.spreads_primaries = true;
    let world = &mut World::start(1, &setup, Trace::new(None));
    run(world, 5_000);
    world.crash(2, Crash::Process);
    world.admit(0, 0, None, 0);
    run(world, 120_000);
    let owners = node(world, 0).owners();
    assert!(owners.iter().any(|owners| !owners.contains(&NodeId(3))), "no shard moved off n3");
    world.lose(3);
    run(world, 60_000);
    world.remove(0, NodeId(4), Loss::Accepted);
    assert!(world.orders.dismissed.contains(&NodeId(4)), "the removal was refused");
    run(world, 5_000);
    world.cut(&[(0, 2)]);
    world.boot(2);
    run(world, 3_000);
    assert_eq!(node(world, 1).view_hash(), node(world, 2).view_hash(), "n3 knows of the removal");
    (0..setup.shards).any(|shard| node(world, 2).serves(shard))
}

#[test]
fn a_node_that_missed_a_member_catches_up_before_serving() {
    marks::check!(removed_member_never_seen);
    assert!(!serves_immediately());
}

/// Whether a follower that was down during a join ever lacks its rank when it is back.
fn forgets_after_a_join() -> bool {
    let setup = setup(3);
    let world = &mut World::start(1, &setup, Trace::new(None));
    run(world, 5_000);
    world.crash(2, Crash::Process);
    world.admit(0, 0, None, 0);
    run(world, 60_000);
    world.boot(2);
    (0..2_000).any(|_| {
        run(world, 1);
        node(world, 2).has_forgotten()
    })
}

#[test]
fn a_node_that_missed_a_join_keeps_its_rank() {
    assert!(!forgets_after_a_join());
}

/// Whether a write succeeds after one founder was replaced, and the next was lost and removed right
/// after that. The two were a majority of the first owners.
fn writes_after_two_losses(seed: u64) -> bool {
    let setup = setup(3);
    let world = &mut World::start(seed, &setup, Trace::new(None));
    run(world, 5_000);
    world.lose(2);
    run(world, 20_000);
    world.admit(0, 0, Some(NodeId(3)), 0);
    let is_replaced = |world: &World<'_>, at: usize| {
        let mut members = world.machines[at].node().into_iter().flat_map(|node| node.members());
        members.any(|one| one.id == NodeId(3) && one.state == MemberState::Removed)
    };
    let is_over = (0..20_000).any(|_| {
        run(world, 10);
        [0, 1, 3].iter().all(|at| is_replaced(world, *at))
    });
    assert!(is_over, "n3 was not replaced");
    // Long enough for their messages, and shorter than a round.
    run(world, 60);
    world.lose(0);
    run(world, 20_000);
    world.remove(1, NodeId(1), Loss::Refused);
    assert!(world.orders.dismissed.contains(&NodeId(1)), "the removal was refused");
    run(world, 120_000);
    let write = Action::Write { place: Place::Register(0), number: 1 };
    [1, 3].iter().all(|at| ask(world, *at, &write) == Some(Outcome::Done))
}

#[test]
fn a_node_that_stops_right_after_a_change_is_known_to_have_adopted_it() {
    assert!((0..4).all(writes_after_two_losses));
}

/// Whether a restarted node still waits for a member that has left and is switched off, while the
/// next change is under way. That change may in turn wait for the node.
fn waits_for_former_member(seed: u64) -> bool {
    let mut setup = Setup { replication: 1, ..setup(3) };
    setup.coordination.spreads_primaries = true;
    let world = &mut World::start(seed, &setup, Trace::new(None));
    run(world, 5_000);
    assert!(world.order(0, &MemberChange::Leave(NodeId(2))).is_some());
    world.orders.dismissed.insert(NodeId(2));
    let has_left = |world: &World<'_>, at| {
        node(world, at).members().iter().any(|one| one.id == NodeId(2) && one.state.is_out())
    };
    let is_over = (0..20_000).any(|_| {
        run(world, 10);
        (0..3).all(|at| has_left(world, at))
    });
    assert!(is_over, "n2 has not left");
    run(world, 60);
    world.admit(2, 0, None, 0);
    run(world, 200);
    world.crash(3, Crash::Process);
    world.crash(1, Crash::Process);
    world.crash(0, Crash::Process);
    world.boot(0);
    run(world, 60_000);
    let [restarted, other] = [0, 2].map(|at| node(world, at).unavailable_at(Level::Quorum, &[]));
    restarted > other
}

#[test]
fn a_restarted_node_learns_during_a_change_that_former_owners_are_gone() {
    marks::check!(earlier_views_ended_by_peer);
    assert!(!(0..4).any(waits_for_former_member));
}

#[test]
fn a_node_that_has_left_is_switched_off_until_nobody_remembers_that() {
    let mut setup = Setup { replication: 1, ..setup(2) };
    setup.coordination.spreads_primaries = true;
    let world = &mut World::start(1, &setup, Trace::new(None));
    run(world, 3_000);
    assert!(world.order(0, &MemberChange::Leave(NodeId(2))).is_some());
    world.orders.dismissed.insert(NodeId(2));
    run(world, 20_000);
    assert!(!world.machines[1].is_up());
    world.crash(0, Crash::Power);
    world.replace_disk(0);
    run(world, 30_000);
    // Only n2 can have told it that the cluster had data.
    assert!(node(world, 0).lost_shards_count() > 0);
    world.found_if_forgotten();
    run(world, 3_000);
    let write = Action::Write { place: Place::Register(0), number: 1 };
    assert_eq!(ask(world, 0, &write), Some(Outcome::Done));
}

/// The cluster has grown from one founder, whose configuration lists no peers.
#[test]
fn a_founder_rejoins_its_cluster_after_disk_loss() {
    let setup = setup(1);
    let world = &mut World::start(5, &setup, Trace::new(None));
    run(world, 3_000);
    for _ in 0..2 {
        world.admit(0, 0, None, 0);
        run(world, 20_000);
    }
    for key in 0..50 {
        let write = Action::Write { place: Place::Register(key), number: key.into() };
        assert_eq!(ask(world, usize::from(key % 3), &write), Some(Outcome::Done));
    }
    world.crash(0, Crash::Power);
    world.machines[0].wipe();
    world.record_data_loss(0);
    run(world, 2_000);
    // Unlike `boot`, this lets the first read arrive before any link is up.
    world.machines[0].start(world.now, &setup).unwrap();
    (1..3).for_each(|peer| world.after(0, Due::Connect(0, peer)));
    for key in 0..50 {
        let read = ask(world, 0, &Action::Read { place: Place::Register(key) });
        assert_eq!(read, Some(Outcome::Value(key.to_string().into())), "right after its start");
    }
    run(world, 20_000);
    assert_eq!(node(world, 0).view_hash(), node(world, 1).view_hash());
    let now = world.machines[0].clock.monotonic(world.now);
    assert_eq!(node(world, 0).check_ready(now, 10_000).map(|_| ()), Ok(()));
}

/// The checkers must not take a write for safe from two more losses, and must again afterwards.
#[test]
#[ignore = "runs in CI"]
fn a_lost_member_counts_as_no_copy_until_it_is_replaced() {
    let setup = setup(3);
    let world = &mut World::start(1, &setup, Trace::new(None));
    let copies_when_equal = |world: &mut World<'_>| {
        run(world, 60_000);
        let writes = world.history.records().iter().filter(|record| !record.action.is_read());
        writes.map(Record::copies).max()
    };
    run(world, 5_000);
    let rng = &mut fastrand::Rng::with_seed(1);
    (0..setup.clients).for_each(|client| world.ask(client, rng));
    assert_eq!(copies_when_equal(world), Some(3));
    world.lose(2);
    assert_eq!(copies_when_equal(world), Some(2));
    world.admit(0, 0, Some(NodeId(3)), 0);
    assert_eq!(world.machines.len(), 4, "the replacement was refused");
    assert_eq!(copies_when_equal(world), Some(3));
}
