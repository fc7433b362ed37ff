//! Transfers between accounts are whole, whatever happens to the disks and the processes.

use api::Level;

use super::aims::failover;
use crate::faults::Fault;
use crate::{Plan, Setup, run_plan};

/// The configuration that ships, with transactions that take several turns.
pub(super) fn long_transactions(seed: u64, nodes: u32, fault: &'static str) -> Setup {
    let drawn = failover(seed).shipped();
    Setup {
        datacenters: vec![nodes],
        faults: vec![fault],
        fault_every_ms: Some(600),
        duration_ms: if nodes == 1 { 15_000 } else { 5_000 },
        work_divisor: 100_000,
        ..drawn
    }
}

#[test]
#[ignore = "runs in CI"]
fn a_disk_that_is_low_full_or_torn_leaves_all_of_a_transaction_or_none() {
    for (nodes, fault) in [(3, "low"), (3, "full"), (3, "tear"), (1, "tear"), (1, "crash")] {
        for seed in [0, 1] {
            let failure = run_plan(&Plan::draw(seed, long_transactions(seed, nodes, fault))).err();
            assert_eq!(failure, None, "seed {seed}, {nodes} nodes, {fault}");
        }
    }
}

/// The primary hears nobody, and rewinds writes that the others hold.
#[test]
#[ignore = "runs in CI"]
fn a_primary_may_die_at_any_point_of_its_rewind() {
    let setup = Setup {
        datacenters: vec![3],
        levels: vec![(Level::One, Level::One), (Level::One, Level::LocalQuorum)],
        clients: 256,
        duration_ms: 2_200,
        ask_every_ms: 4,
        fault_every_ms: None,
        ..Setup::default()
    };
    for changes in 1..14 {
        let mut plan = Plan::draw(1, setup.clone());
        plan.steps.retain(|step| step.at_ms >= 1_900);
        plan.setup.duration_ms = 5_000;
        (1..3).for_each(|from| plan.inject(2_000, Fault::Clog { from, to: 0, span_ms: 2_500 }));
        plan.inject(2_400, Fault::Tear { node: 0, changes });
        assert_eq!(run_plan(&plan).err(), None, "after {changes} changes of its disk");
    }
}
