//! The profiles whose clients are applications that speak the Redis protocol.

use api::CallOrder;
use fastrand::Rng;
use node::CoordinationConfig;
use storage::FlushPolicy;

use super::{calm, narrow, noise, pick, swarm, tight};
use crate::faults::DEFAULT_FAULTS;
use crate::setup::{Delay, Noise, Setup, Workload};

/// Clients that edit one text, under the faults of `applications`.
pub(super) fn editors(rng: &mut Rng) -> Setup {
    Setup { workload: Workload::Editors, ..applications(rng) }
}

/// Applications that were written for one Redis, under the faults that lose nothing flushed.
pub(super) fn applications(rng: &mut Rng) -> Setup {
    let setup = if rng.u8(0..5) == 0 { calm(rng) } else { narrow(rng) };
    let coordination =
        CoordinationConfig { spreads_primaries: rng.u8(0..4) == 0, ..setup.coordination };
    Setup {
        workload: Workload::Applications,
        clients: 8,
        ask_every_ms: *pick(rng, &[5, 10, 20]),
        fault_every_ms: setup.fault_every_ms.map(|every_ms| 2 * every_ms),
        faults: swarm(rng, &["cut", "crash", "kill", "pause", "jump", "slow", "clog"]),
        flush: FlushPolicy::Always,
        request_timeout_ms: 2_000,
        order: CallOrder::Primary,
        coordination,
        ..setup
    }
}

/// The same applications under every fault there is.
pub(super) fn ordeal(rng: &mut Rng) -> Setup {
    let setup = applications(rng);
    let mut faults = swarm(rng, &["cut", "kill", "pause", "split", "primary", "move"]);
    let others = [DEFAULT_FAULTS.as_slice(), &["date", "members", "low", "work"]].concat();
    faults.extend((0..rng.u8(1..=4)).map(|_| *pick(rng, &others)));
    let datacenters = [vec![3], vec![3], vec![3], vec![5], vec![3, 3], vec![4, 3], vec![3, 2, 1]];
    let datacenters = pick(rng, &datacenters).clone();
    if datacenters.contains(&1) {
        faults.retain(|fault| *fault != "members");
    }
    Setup {
        datacenters,
        replication: 3,
        clients: 24,
        duration_ms: 2 * setup.duration_ms,
        fault_every_ms: Some(*pick(rng, &[600, 1_500, 3_000])),
        timeout_ms: 300_000,
        faults,
        ..setup
    }
}

/// The same applications on the same keys in several datacenters, whose keyspace has a home.
pub(super) fn homes(rng: &mut Rng) -> Setup {
    let mut setup = if rng.bool() { ordeal(rng) } else { applications(rng) };
    let datacenters =
        [vec![3, 3], vec![3, 3], vec![4, 3], vec![1, 1], vec![1, 1, 1], vec![3, 2, 1]];
    let datacenters = pick(rng, &datacenters).clone();
    if datacenters.contains(&1) {
        setup.faults.retain(|fault| *fault != "members");
    }
    Setup {
        has_homes: true,
        datacenters,
        replication: 3,
        clients: 48,
        duration_ms: setup.duration_ms.max(10_000),
        fault_every_ms: setup.fault_every_ms.map(|every_ms| every_ms.max(1_500)),
        ..setup
    }
}

/// The same with a linearizable keyspace, in one datacenter or in several.
pub(super) fn linearizable(rng: &mut Rng) -> Setup {
    let mut setup = homes(rng);
    let datacenters =
        [vec![3], vec![4], vec![1, 1, 1], vec![1, 1, 1], vec![2, 2, 1], vec![3, 3], vec![3, 3, 3]];
    setup.datacenters.clone_from(pick(rng, &datacenters));
    match setup.datacenters.contains(&1) {
        true => setup.faults.retain(|fault| *fault != "members"),
        false => setup.faults.extend((rng.u8(..4) == 0).then_some("members")),
    }
    let fault_every_ms = setup.fault_every_ms.map(|_| *pick(rng, &[600, 1_500, 3_000]));
    let flush = *pick(rng, &[FlushPolicy::Always, FlushPolicy::Os]);
    Setup { is_linearizable: true, flush, fault_every_ms, timeout_ms: 300_000, ..setup }
}

/// The same applications on three nodes, with many clients, while primaries keep changing.
pub(super) fn failover(rng: &mut Rng) -> Setup {
    Setup {
        datacenters: vec![3],
        replication: 3,
        clients: 64,
        duration_ms: 12_000,
        ask_every_ms: 4,
        fault_every_ms: Some(*pick(rng, &[400, 1_000])),
        faults: [vec!["primary"; 4], swarm(rng, &["split", "cut", "clog", "work", "move"])]
            .concat(),
        noise: Noise { lost_permille: *pick(rng, &[0, 0, 20, 150]), ..noise(rng) },
        near: Delay::between(1, *pick(rng, &[2, 10])),
        ..applications(rng)
    }
}

/// Clients that keep their connections. Every other run has no faults, and is predicted exactly.
pub(super) fn connections(rng: &mut Rng) -> Setup {
    let datacenters = [vec![1], vec![3], vec![3], vec![3], vec![4], vec![3, 3], vec![1, 1]];
    let others = ["cut", "crash", "crash", "kill", "pause", "slow", "clog", "primary", "move"];
    Setup {
        workload: Workload::Connections,
        datacenters: pick(rng, &datacenters).clone(),
        clients: *pick(rng, &[8, 16]),
        duration_ms: 5_000,
        ask_every_ms: *pick(rng, &[2, 5]),
        fault_every_ms: rng.bool().then(|| *pick(rng, &[500, 1_500])),
        faults: swarm(rng, &others),
        near: Delay::between(1, *pick(rng, &[2, 10])),
        notice_ms: *pick(rng, &[0, 50, 700]),
        flush_ms_max: *pick(rng, &[0, 3, 10]),
        work_divisor: *pick(rng, &[1, 64, 1_000]),
        window_size: *pick(rng, &[7, 200, 1 << 16]),
        shards: *pick(rng, &[1, 4]),
        coordination: CoordinationConfig { spreads_primaries: rng.bool(), ..Default::default() },
        ..Setup::default()
    }
}

/// Sessions and rate limiters in several datacenters, which meet by log or by snapshot.
pub(super) fn sessions(rng: &mut Rng) -> Setup {
    let setup = applications(rng);
    let usual = setup.coordination.ops_given_max;
    let ops_given_max = *pick(rng, &[0, usual, usual]);
    let datacenters = [vec![1, 1], vec![1, 1, 1], vec![2, 2], vec![3, 3], vec![4, 2]];
    let mut faults = setup.faults.clone();
    faults.push("cut");
    Setup {
        workload: Workload::Sessions,
        datacenters: pick(rng, &datacenters).clone(),
        coordination: CoordinationConfig { ops_given_max, ..setup.coordination },
        faults,
        // Snapshots cross far links in pages of a row or two, and each lost one costs seconds.
        timeout_ms: 300_000,
        ..setup
    }
}

/// A bitmap and large collections in several datacenters, also while primaries and members change
/// and disks run low.
pub(super) fn large(rng: &mut Rng) -> Setup {
    let mut setup = sessions(rng);
    setup.faults.extend(swarm(rng, &["primary", "split", "low"]));
    if setup.datacenters[1] == 3 && rng.bool() {
        setup.faults.push("members");
    }
    Setup { workload: Workload::Large, ask_every_ms: 2 * setup.ask_every_ms, ..setup }
}

/// JSON documents under the same faults, for long enough that dropped edits are swept meanwhile.
pub(super) fn documents(rng: &mut Rng) -> Setup {
    let setup = large(rng);
    Setup { workload: Workload::Documents, duration_ms: 2 * setup.duration_ms, ..setup }
}

/// Datacenters sell a fixed stock through cuts, failovers, full disks and changes of members.
pub(super) fn stock(rng: &mut Rng) -> Setup {
    let setup = applications(rng);
    let datacenters = [vec![3, 3], vec![3, 3], vec![4, 3], vec![3, 3, 3], vec![1, 2, 1], vec![3]];
    let datacenters = pick(rng, &datacenters).clone();
    let mut faults = setup.faults.clone();
    faults.extend(swarm(rng, &["cut", "kill", "pause", "full", "split"]));
    if datacenters[0] > 1 && rng.u8(0..4) == 0 {
        faults.push("members");
    }
    Setup {
        workload: Workload::Stock,
        datacenters,
        replication: 3,
        duration_ms: 2 * setup.duration_ms,
        ask_every_ms: 2 * setup.ask_every_ms,
        timeout_ms: 300_000,
        faults,
        ..setup
    }
}

/// A rush on the stock, while primaries are cut off from their own datacenter and not from others.
pub(super) fn sellout(rng: &mut Rng) -> Setup {
    Setup {
        workload: Workload::Stock,
        datacenters: vec![3, 3],
        replication: 3,
        shards: 1,
        clients: 64,
        duration_ms: 8_000,
        ask_every_ms: 5,
        fault_every_ms: Some(2_000),
        faults: vec!["split"],
        near: Delay::between(1, *pick(rng, &[2, 30])),
        far: Delay::between(5, *pick(rng, &[10, 100])),
        notice_ms: *pick(rng, &[700, 3_000]),
        skew_ms: *pick(rng, &[0, 2_000]),
        request_timeout_ms: *pick(rng, &[200, 400]),
        flush: FlushPolicy::Always,
        order: CallOrder::Primary,
        ..tight()
    }
}
