//! Nodes that return after missing a member's join and removal, or after losing their disk.

use api::{Call, CallOrder, Level, Lifetime, Operation, Outcome, SetCondition};
use causality::NodeId;
use cells::Keyspace;
use fastrand::Rng;
use node::{Loss, MemberChange, MemberConfig, Mutation};
use storage::Crash;

use super::machine::{Machine, Settings};
use super::sim::{Sim, admission};

/// Starts three members, each of which owns every shard.
fn three(mutation: Option<Mutation>) -> Sim {
    let mut sims = (0..).map(|seed| Sim::start(seed, mutation));
    let owns_all = |sim: &Sim| {
        let mut machines = sim.machines.iter();
        sim.settings.replication == 3
            && sim.machines.len() == 3
            && machines.all(|machine| machine.datacenter == "dc0")
    };
    sims.find(owns_all).unwrap()
}

/// Whether the restarted third node serves any shard right after it learns from one peer that a
/// member it never knew was forcibly removed.
fn serves_immediately(mutation: Option<Mutation>) -> bool {
    let mut sim = three(mutation);
    sim.run_for(5_000).unwrap();
    sim.crash(2, Crash::Process);
    let guest = NodeId(4);
    let roster = sim.change_members(0, &admission(guest, "dc0", None)).unwrap();
    sim.machines.push(Machine::new(guest, "dc0", Vec::new(), sim.settings, 4));
    sim.machines[3].admit(roster);
    sim.machines[3].start(sim.now);
    sim.run_for(120_000).unwrap();
    let owners = sim.machines[0].process.as_ref().unwrap().owners();
    assert!(owners.iter().any(|owners| !owners.contains(&NodeId(3))), "no shard moved off node 3");
    sim.crash(3, Crash::Power);
    sim.run_for(60_000).unwrap();
    sim.change_members(0, &MemberChange::Remove(guest, Loss::Accepted)).unwrap();
    sim.run_for(5_000).unwrap();
    sim.machines[2].start(sim.now);
    sim.cut(0, 2);
    sim.run_for(3_000).unwrap();
    let [knowing, back] = [1, 2].map(|at| sim.machines[at].process.as_ref().unwrap());
    assert_eq!(knowing.view_hash(), back.view_hash(), "the removal has propagated");
    (0..8).any(|shard| back.serves(shard))
}

#[test]
fn a_node_that_missed_a_member_catches_up_before_serving() {
    assert!(!serves_immediately(None));
    assert!(
        serves_immediately(Some(Mutation::RejoinSkipsBootstrap)),
        "the mutation was not caught"
    );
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

/// A cluster grown from one founder, whose configuration lists no peers.
fn grown_from_one() -> Sim {
    let settings = Settings::default();
    let founder = MemberConfig { id: NodeId(1), datacenter: "dc0".into(), rack: "r".into() };
    let mut sim = Sim::found(&[founder], settings, Rng::with_seed(5));
    sim.run_for(3_000).unwrap();
    for id in [2, 3] {
        let roster = sim.change_members(0, &admission(NodeId(id), "dc0", None)).unwrap();
        let mut machine = Machine::new(NodeId(id), "dc0", Vec::new(), settings, u64::from(id));
        machine.admit(roster);
        machine.start(sim.now);
        sim.machines.push(machine);
        sim.run_for(20_000).unwrap();
    }
    sim
}

#[test]
fn a_founder_rejoins_its_cluster_after_disk_loss() {
    let mut sim = grown_from_one();
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    for key in 0..50 {
        let set = Operation::Set { value: vec![key], lifetime, condition };
        assert_eq!(sim.call_and_wait(usize::from(key % 3), call(key, set)), Ok(Outcome::Done));
    }
    sim.crash(0, Crash::Power);
    sim.machines[0].lose_disk();
    sim.run_for(2_000).unwrap();
    sim.machines[0].start(sim.now);
    for key in 0..50 {
        let read = sim.call_and_wait(0, call(key, Operation::Get));
        assert_eq!(read, Ok(Outcome::Value(vec![key])), "right after its start");
    }
    sim.run_for(20_000).unwrap();
    let [first, second] = [0, 1].map(|at| sim.machines[at].process.as_ref().unwrap());
    assert_eq!(first.view_hash(), second.view_hash());
    assert_eq!(first.check_ready(causality::Instant(sim.now.0), 10_000).map(|_| ()), Ok(()));
}
