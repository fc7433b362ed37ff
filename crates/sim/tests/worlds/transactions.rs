//! Transfers between accounts are whole, whatever happens to the disks and the processes.

use sim::{Mutation, Plan, Profile, Setup, run_plan};

/// The configuration that ships, with transactions that take several turns.
fn plan(seed: u64, nodes: u32, fault: &'static str, mutation: Option<Mutation>) -> Plan {
    let drawn = Profile::named("failover").expect("the profile exists").variant(seed).shipped();
    let setup = Setup {
        datacenters: vec![nodes],
        faults: vec![fault],
        fault_every_ms: Some(600),
        duration_ms: if nodes == 1 { 15_000 } else { 5_000 },
        work_divisor: 100_000,
        mutation,
        ..drawn
    };
    Plan::draw(seed, setup)
}

#[test]
fn a_disk_that_is_low_full_or_torn_leaves_all_of_a_transaction_or_none() {
    for (nodes, fault) in [(3, "low"), (3, "full"), (3, "tear"), (1, "tear"), (1, "crash")] {
        for seed in [0, 1] {
            let failure = run_plan(&plan(seed, nodes, fault, None)).err();
            assert_eq!(failure, None, "seed {seed}, {nodes} nodes, {fault}");
        }
    }
}

#[test]
fn wrong_rules_of_transactions_are_caught() {
    for (mutation, nodes, known) in [
        (Mutation::Node(node::Mutation::UnfinishedReplayed), 1, 0),
        (Mutation::Host(host::Mutation::CheckpointInTransaction), 1, 0),
    ] {
        let fails = |seed: &u64| run_plan(&plan(*seed, nodes, "tear", Some(mutation))).is_err();
        let seed = std::iter::once(known).chain(0..40).find(fails);
        let seed = seed.unwrap_or_else(|| panic!("{mutation:?} survived all seeds"));
        println!("{mutation:?}: caught by seed {seed}");
        assert_eq!(run_plan(&plan(seed, nodes, "tear", None)).err(), None, "seed {seed}");
    }
}
