//! Nodes that come back: from a time in which a member came and went, or without their disk.

use api::{Call, CallOrder, Level, Lifetime, Operation, Outcome, SetCondition};
use causality::NodeId;
use cells::Keyspace;
use fastrand::Rng;
use node::{Loss, MemberChange, MemberConfig, Mutation};
use storage::Crash;

use super::machine::{Machine, Rules};
use super::world::{World, admission};

/// Three members that own everything.
fn three(mutation: Option<Mutation>) -> World {
    let mut worlds = (0..).map(|seed| World::start(seed, mutation));
    let owns_all = |world: &World| {
        let mut machines = world.machines.iter();
        world.rules.replication == 3
            && world.machines.len() == 3
            && machines.all(|machine| machine.datacenter == "dc0")
    };
    worlds.find(owns_all).unwrap()
}

/// Whether the third node answers for some shard as soon as it is back and has heard, from one of
/// the others, that a member it never knew has been removed by force.
fn answers_at_once(mutation: Option<Mutation>) -> bool {
    let mut world = three(mutation);
    world.run_for(5_000).unwrap();
    world.crash(2, Crash::Process);
    let guest = NodeId(4);
    let roster = world.order(0, &admission(guest, "dc0", None)).unwrap();
    world.machines.push(Machine::new(guest, "dc0", Vec::new(), world.rules, 4));
    world.machines[3].admit(roster);
    world.machines[3].start(world.now);
    world.run_for(120_000).unwrap();
    let owners = world.machines[0].process.as_ref().unwrap().owners();
    assert!(owners.iter().any(|owners| !owners.contains(&NodeId(3))), "the guest took its shards");
    world.crash(3, Crash::Power);
    world.run_for(60_000).unwrap();
    world.order(0, &MemberChange::Remove(guest, Loss::Accepted)).unwrap();
    world.run_for(5_000).unwrap();
    world.machines[2].start(world.now);
    world.cut(0, 2);
    world.run_for(3_000).unwrap();
    let [knowing, back] = [1, 2].map(|at| world.machines[at].process.as_ref().unwrap());
    assert_eq!(knowing.view_hash(), back.view_hash(), "it has heard of it");
    (0..8).any(|shard| back.serves(shard))
}

#[test]
fn who_missed_a_member_asks_the_others_before_it_answers() {
    assert!(!answers_at_once(None));
    assert!(answers_at_once(Some(Mutation::ReturnIgnored)), "the rule is what makes it ask");
}

fn call(key: u8, operation: Operation) -> Call {
    Call {
        keyspace: Keyspace(1),
        key: vec![key],
        read: Level::LocalOne,
        write: Level::LocalQuorum,
        session: None,
        staleness: None,
        order: CallOrder::Near,
        operation,
    }
}

/// A cluster that was begun by one node, which knows of no other by its configuration.
fn grown_from_one() -> World {
    let rules = Rules { replication: 3, exchange_interval_ms: 500, mutation: None };
    let founder = MemberConfig { id: NodeId(1), datacenter: "dc0".into(), rack: "r".into() };
    let mut world = World::found(&[founder], rules, Rng::with_seed(5));
    world.run_for(3_000).unwrap();
    for id in [2, 3] {
        let roster = world.order(0, &admission(NodeId(id), "dc0", None)).unwrap();
        let mut machine = Machine::new(NodeId(id), "dc0", Vec::new(), rules, u64::from(id));
        machine.admit(roster);
        machine.start(world.now);
        world.machines.push(machine);
        world.run_for(20_000).unwrap();
    }
    world
}

#[test]
fn a_founder_without_its_disk_comes_back_into_its_cluster() {
    let mut world = grown_from_one();
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    for key in 0..50 {
        let set = Operation::Set { value: vec![key], lifetime, condition };
        assert_eq!(world.look(usize::from(key % 3), call(key, set)), Ok(Outcome::Done));
    }
    world.crash(0, Crash::Power);
    world.machines[0].lose_disk();
    world.run_for(2_000).unwrap();
    world.machines[0].start(world.now);
    for key in 0..50 {
        let read = world.look(0, call(key, Operation::Get));
        assert_eq!(read, Ok(Outcome::Value(vec![key])), "right after its start");
    }
    world.run_for(20_000).unwrap();
    let [first, second] = [0, 1].map(|at| world.machines[at].process.as_ref().unwrap());
    assert_eq!(first.view_hash(), second.view_hash());
    assert_eq!(first.check_ready(causality::Instant(world.now.0), 10_000).map(|_| ()), Ok(()));
}
