//! Transfers between accounts are whole, whatever happens to the disks and the processes.

use super::profile;
use crate::{Plan, Setup, run_plan};

/// The configuration that ships, with transactions that take several turns.
pub(super) fn long_transactions(seed: u64, nodes: u32, fault: &'static str) -> Setup {
    let drawn = profile("failover").variant(seed).shipped();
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
fn a_disk_that_is_low_full_or_torn_leaves_all_of_a_transaction_or_none() {
    for (nodes, fault) in [(3, "low"), (3, "full"), (3, "tear"), (1, "tear"), (1, "crash")] {
        for seed in [0, 1] {
            let failure = run_plan(&Plan::draw(seed, long_transactions(seed, nodes, fault))).err();
            assert_eq!(failure, None, "seed {seed}, {nodes} nodes, {fault}");
        }
    }
}
