//! Profiles generate a setup from a seed. As in swarm testing, each setup enables only a random
//! subset of faults, commands and levels.
//!
//! A profile draws a world and a variant of the configuration; [`Profile::setup`] decides for all
//! of them which seeds keep the variant, and which run the configuration that ships.

mod applications;

use api::{CallOrder, Level, Staleness};
use fastrand::Rng;
use node::{CoordinationConfig, QuorumMode};
use storage::FlushPolicy;

use crate::actions::Mix;
use crate::faults::DEFAULT_FAULTS;
use crate::setup::{Delay, Noise, Setup};
use applications::{
    applications, connections, documents, editors, failover, homes, large, linearizable, ordeal,
    sellout, sessions, stock,
};

/// A generator of setups.
#[derive(Clone, Copy, Debug)]
pub struct Profile {
    /// Its name.
    pub name: &'static str,
    draw: fn(&mut Rng) -> Setup,
}

impl Profile {
    /// Every profile.
    pub const ALL: [Self; 28] = [
        Self { name: "mixed", draw: mixed },
        Self { name: "narrow", draw: narrow },
        Self { name: "small", draw: small },
        Self { name: "true_clocks", draw: true_clocks },
        Self { name: "calm", draw: calm },
        Self { name: "members", draw: members },
        Self { name: "churn", draw: churn },
        Self { name: "wilder", draw: wilder },
        Self { name: "echoes", draw: echoes },
        Self { name: "behind", draw: behind },
        Self { name: "clocks", draw: clocks },
        Self { name: "ordered", draw: ordered },
        Self { name: "applications", draw: applications },
        Self { name: "ordeal", draw: ordeal },
        Self { name: "failover", draw: failover },
        Self { name: "connections", draw: connections },
        Self { name: "sessions", draw: sessions },
        Self { name: "stock", draw: stock },
        Self { name: "sellout", draw: sellout },
        Self { name: "editors", draw: editors },
        Self { name: "large", draw: large },
        Self { name: "documents", draw: documents },
        Self { name: "truncated", draw: truncated },
        Self { name: "homes", draw: homes },
        Self { name: "linearizable", draw: linearizable },
        Self { name: "backups", draw: backups },
        Self { name: "deposed", draw: deposed },
        Self { name: "watched", draw: watched },
    ];

    /// Finds a profile by name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|profile| profile.name == name)
    }

    /// Draws the setup for a seed. Of any four seeds in a row, three run the configuration that
    /// ships. The fourth runs a variant, and every other time its calls go to the nearest owner.
    /// The first ends with a fault that stays, if its world allows for one. In odd seeds a restored
    /// node is told so.
    #[must_use]
    pub fn setup(&self, seed: u64) -> Setup {
        let variant = Setup { announces_restores: seed % 2 == 1, ..self.variant(seed) };
        match seed % 8 {
            3 => variant,
            7 => Setup { order: CallOrder::Primary, ..variant },
            0 | 4 => {
                Setup { has_lasting_fault: variant.suits_a_lasting_fault(), ..variant.shipped() }
            }
            _ => variant.shipped(),
        }
    }

    /// Draws the setup for a seed, always with a variant of the configuration.
    #[must_use]
    pub fn variant(&self, seed: u64) -> Setup {
        (self.draw)(&mut Rng::with_seed(seed ^ 0x5e7_0b5e_ed5e_7000))
    }
}

/// What variants start from: few shards and a short timeout, so that calls meet, and calls at
/// quorum that any owner runs.
fn tight() -> Setup {
    Setup {
        shards: 4,
        request_timeout_ms: 400,
        exchange_interval_ms: 1_000,
        levels: vec![(Level::Quorum, Level::Quorum)],
        order: CallOrder::Near,
        ..Setup::default()
    }
}

/// A `narrow` setup with the additions of `widened`.
fn mixed(rng: &mut Rng) -> Setup {
    let setup = narrow(rng);
    widened(setup, rng)
}

/// A random cluster, network and faults. Keep the order of draws: regression seeds depend on it.
fn narrow(rng: &mut Rng) -> Setup {
    let datacenters = match rng.u8(0..8) {
        0..=2 => vec![3],
        3 => vec![5],
        4 => vec![2, 2],
        5 => vec![3, 3],
        6 => vec![1, 2, 1],
        _ => vec![4, 2],
    };
    Setup {
        datacenters,
        replication: *pick(rng, &[1, 2, 3, 3, 3]),
        shards: *pick(rng, &[1, 4, 8]),
        clients: rng.u32(1..=8),
        sessions: *pick(rng, &[0, 2, 8]),
        duration_ms: rng.u64(4_000..=12_000),
        ask_every_ms: *pick(rng, &[10, 20, 40, 80]),
        fault_every_ms: Some(*pick(rng, &[150, 300, 600, 1_500])),
        near: delay(rng),
        far: *pick(rng, &[Delay::between(20, 60), Delay::between(5, 200)]),
        noise: noise(rng),
        notice_ms: *pick(rng, &[0, 50, 700, 3_000]),
        skew_ms: *pick(rng, &[0, 0, 20, 200, 2_000]),
        drift_ppm: *pick(rng, &[0, 0, 200]),
        flush: *pick(
            rng,
            &[
                FlushPolicy::Always,
                FlushPolicy::Always,
                FlushPolicy::Interval(storage::Millis(500)),
                FlushPolicy::Os,
            ],
        ),
        request_timeout_ms: *pick(rng, &[200, 400, 1_000]),
        exchange_interval_ms: *pick(rng, &[200, 1_000, 1_000, 3_000]),
        faults: swarm(rng, &DEFAULT_FAULTS),
        mix: Mix::swarm(rng),
        levels: levels(rng),
        timeout_ms: 120_000,
        ..tight()
    }
}

/// Adds more kinds of commands, staleness bounds, sloppy quorums and tight limits.
fn widened(setup: Setup, rng: &mut Rng) -> Setup {
    let mut levels = setup.levels;
    if rng.u8(0..4) == 0 {
        let read = levels[0].0;
        levels.push((read, Level::Any));
    }
    let bound = |rng: &mut Rng| Some(Staleness(*pick(rng, &[200, 1_000, 4_000])));
    Setup {
        mix: setup.mix.widened(rng),
        levels,
        staleness: match rng.u8(0..3) {
            0 => vec![None, bound(rng)],
            _ => Vec::new(),
        },
        coordination: coordination(rng),
        ..setup
    }
}

fn coordination(rng: &mut Rng) -> CoordinationConfig {
    let usual = CoordinationConfig::default();
    CoordinationConfig {
        quorum: *pick(rng, &[QuorumMode::Strict, QuorumMode::Strict, QuorumMode::Sloppy]),
        hint_ttl_ms: *pick(rng, &[usual.hint_ttl_ms, 2_000]),
        hint_bytes_max: *pick(rng, &[usual.hint_bytes_max, usual.hint_bytes_max, 500]),
        calls_max: *pick(rng, &[usual.calls_max, usual.calls_max, 3]),
        ..usual
    }
}

/// Three nodes that own everything, few keys, every level a quorum: the strongest guarantees.
fn small(rng: &mut Rng) -> Setup {
    Setup {
        sessions: *pick(rng, &[0, 4]),
        faults: swarm(rng, &DEFAULT_FAULTS),
        skew_ms: *pick(rng, &[0, 200]),
        shards: *pick(rng, &[1, 4]),
        mix: Mix::swarm(rng),
        ..tight()
    }
}

/// Like `small`, with exact clocks: timestamps order writes as they really happened.
fn true_clocks(rng: &mut Rng) -> Setup {
    let faults = DEFAULT_FAULTS.into_iter().filter(|name| *name != "jump").collect();
    Setup { faults, skew_ms: 0, drift_ppm: 0, ..small(rng) }
}

/// Members come and go, while links and processes fail. Flushed data survives except on machines
/// that are lost for good: otherwise nothing would be promised while shards move.
fn members(rng: &mut Rng) -> Setup {
    let replication = *pick(rng, &[1, 2, 3, 3, 3]);
    let more = rng.u32(0..=1);
    let datacenters = match rng.u8(0..4) {
        0 => vec![u32::from(replication) + more, u32::from(replication)],
        _ => vec![u32::from(replication).max(2) + more],
    };
    let others = ["cut", "crash", "tear", "pause", "slow", "clog", "double"];
    let mut faults = swarm(rng, &others);
    // About half of the faults are membership changes.
    faults.extend(std::iter::repeat_n("members", faults.len()));
    Setup {
        datacenters,
        replication,
        shards: 8,
        sessions: *pick(rng, &[0, 4]),
        duration_ms: rng.u64(20_000..=60_000),
        ask_every_ms: *pick(rng, &[50, 100, 200]),
        fault_every_ms: Some(*pick(rng, &[1_000, 2_000, 4_000])),
        notice_ms: *pick(rng, &[0, 50, 700]),
        exchange_interval_ms: *pick(rng, &[200, 500, 1_000]),
        gossip_interval_ms: *pick(rng, &[100, 200, 500]),
        request_timeout_ms: 800,
        noise: noise(rng),
        faults,
        mix: Mix::swarm(rng).widened(rng),
        levels: levels(rng),
        timeout_ms: 300_000,
        flush: FlushPolicy::Always,
        ..tight()
    }
}

/// Members come and go under calls at quorum, and faults are aimed at the changes. A datacenter may
/// begin with fewer members than copies.
fn churn(rng: &mut Rng) -> Setup {
    Setup {
        datacenters: match rng.u8(0..4) {
            0 => vec![rng.u32(1..=2), 2],
            _ => vec![rng.u32(3..=4)],
        },
        replication: *pick(rng, &[1, 2, 3, 3, 3]),
        shards: 8,
        clients: 8,
        sessions: 0,
        duration_ms: rng.u64(40_000..=100_000),
        ask_every_ms: 100,
        fault_every_ms: Some(6_000),
        near: Delay::between(1, 30),
        exchange_interval_ms: *pick(rng, &[500, 2_000, 4_000]),
        request_timeout_ms: 800,
        faults: vec!["members"],
        has_churn: true,
        mix: Mix::accumulating(),
        timeout_ms: 300_000,
        ..tight()
    }
}

/// Members come and go while disks are lost or restored, dates are wrong, and fallback nodes take
/// writes.
fn wilder(rng: &mut Rng) -> Setup {
    let mut setup = members(rng);
    setup.faults.extend(swarm(rng, &["wipe", "restore", "kill", "jump", "date"]));
    widened(setup, rng)
}

/// Many messages arrive twice, and disks lose what they had: replicas use snapshot sync, and any
/// reply may belong to an earlier request.
fn echoes(rng: &mut Rng) -> Setup {
    Setup {
        faults: swarm(rng, &["restore", "wipe", "crash", "cut"]),
        noise: Noise {
            doubled_permille: *pick(rng, &[200, 500]),
            overtaking_permille: *pick(rng, &[0, 100]),
            ..Noise::default()
        },
        near: *pick(rng, &[Delay::between(1, 20), Delay::between(1, 100)]),
        fault_every_ms: Some(*pick(rng, &[500, 1_500])),
        ..small(rng)
    }
}

/// A replica that missed a few operations uses snapshot sync, as after a long outage.
fn behind(rng: &mut Rng) -> Setup {
    let setup = mixed(rng);
    let ops_given_max = *pick(rng, &[0, 3, 10]);
    Setup { coordination: CoordinationConfig { ops_given_max, ..setup.coordination }, ..setup }
}

/// Logs are too small to be kept for owners that are down, on top of several other profiles.
fn truncated(rng: &mut Rng) -> Setup {
    let setup = match rng.u8(0..16) {
        0 => members(rng),
        1 | 2 => applications(rng),
        3 | 4 => echoes(rng),
        5..=8 => small(rng),
        _ => mixed(rng),
    };
    Setup { log_bytes_max: *pick(rng, &[0, 0, 16 << 10]), ..setup }
}

/// Archivers and the feed of changes, on top of several other profiles.
fn backups(rng: &mut Rng) -> Setup {
    let setup = match rng.u8(0..24) {
        0 => wilder(rng),
        1 => clocks(rng),
        2 => large(rng),
        3 => editors(rng),
        4 => sessions(rng),
        5 => stock(rng),
        6 => linearizable(rng),
        7 => failover(rng),
        8 => ordeal(rng),
        9 | 10 => truncated(rng),
        11 | 12 => behind(rng),
        13 => documents(rng),
        14..=16 => applications(rng),
        22 => members(rng),
        23 => homes(rng),
        _ => mixed(rng),
    };
    let log_history_size =
        *pick(rng, &[0, 16 << 10, setup.log_history_size, setup.log_history_size]);
    Setup { has_archive: true, log_history_size, ..setup }
}

/// An archiver follows busy primaries that are cut off again and again. Nothing excuses a gap.
fn deposed(rng: &mut Rng) -> Setup {
    Setup {
        has_archive: true,
        shards: *pick(rng, &[4, 4, 4, 4, 4, 64]),
        sessions: 0,
        clients: 8,
        duration_ms: 20_000,
        ask_every_ms: 30,
        faults: vec!["cut", "cut", "kill"],
        fault_every_ms: Some(1_500),
        ..Setup::default()
    }
}

/// Changes of members, or all other faults, while the nodes tell each other their problems. No
/// message is lost: the checker asks each node once.
fn watched(rng: &mut Rng) -> Setup {
    let setup = if rng.bool() { members(rng) } else { narrow(rng) };
    let (near, far) = (Delay::between(1, 5), Delay::between(20, 60));
    Setup { is_watched: true, noise: Noise::default(), skew_ms: 0, near, far, ..setup }
}

/// Wall clocks drift and are hours off, at one node or all, while keys of every type expire.
/// Machines never reboot, so cluster time is preserved; a cold start with wrong clocks is tested
/// separately.
fn clocks(rng: &mut Rng) -> Setup {
    let mut faults = swarm(rng, &["kill", "pause", "cut", "restore", "wipe"]);
    faults.extend(std::iter::repeat_n("date", faults.len()));
    Setup {
        datacenters: pick(rng, &[vec![3], vec![3], vec![5], vec![1]]).clone(),
        sessions: 0,
        duration_ms: rng.u64(20_000..=60_000),
        ask_every_ms: *pick(rng, &[50, 100]),
        fault_every_ms: Some(*pick(rng, &[1_000, 3_000])),
        drift_ppm: *pick(rng, &[0, 500, 10_000]),
        faults,
        mix: Mix::expiring(),
        ..tight()
    }
}

/// Calls go to primaries, some as scripts, on top of several other profiles.
fn ordered(rng: &mut Rng) -> Setup {
    let setup = match rng.u8(0..4) {
        // Many clients, few keys, and nothing that could excuse an old value.
        0 => Setup {
            datacenters: vec![*pick(rng, &[3, 5])],
            clients: 8,
            sessions: 0,
            ask_every_ms: *pick(rng, &[2, 5]),
            mix: Mix::values(2),
            near: Delay::between(1, 20),
            ..calm(rng)
        },
        1 => members(rng),
        _ => mixed(rng),
    };
    let coordination = CoordinationConfig { spreads_primaries: rng.bool(), ..setup.coordination };
    let levels = match rng.u8(0..3) {
        0 => setup.levels,
        _ => vec![(Level::LocalOne, Level::LocalQuorum)],
    };
    let (order, scripts) = (CallOrder::Primary, rng.bool());
    Setup { coordination, levels, order, request_timeout_ms: 2_000, scripts, ..setup }
}

/// No faults.
fn calm(rng: &mut Rng) -> Setup {
    Setup {
        fault_every_ms: None,
        noise: Noise::default(),
        skew_ms: 0,
        drift_ppm: 0,
        request_timeout_ms: 2_000,
        near: Delay::between(1, 10),
        far: Delay::between(20, 60),
        replication: *pick(rng, &[2, 3]),
        ..narrow(rng)
    }
}

fn delay(rng: &mut Rng) -> Delay {
    let delays = [
        Delay::between(1, 2),
        Delay::between(1, 20),
        Delay { least_ms: 1, usual_ms: 5, most_ms: 2_000, late_permille: 20 },
        Delay::between(50, 150),
    ];
    *pick(rng, &delays)
}

fn noise(rng: &mut Rng) -> Noise {
    Noise {
        lost_permille: *pick(rng, &[0, 0, 0, 10, 50]),
        doubled_permille: *pick(rng, &[0, 0, 0, 50]),
        overtaking_permille: *pick(rng, &[0, 0, 0, 100]),
    }
}

fn levels(rng: &mut Rng) -> Vec<(Level, Level)> {
    const ANY_LEVEL: [Level; 8] = [
        Level::One,
        Level::Two,
        Level::Three,
        Level::Quorum,
        Level::LocalOne,
        Level::LocalQuorum,
        Level::EachQuorum,
        Level::All,
    ];
    match rng.u8(0..6) {
        0 | 1 => vec![(Level::Quorum, Level::Quorum)],
        2 => vec![(Level::All, Level::One), (Level::One, Level::One)],
        3 => vec![(Level::LocalOne, Level::LocalQuorum), (Level::LocalQuorum, Level::LocalQuorum)],
        _ => (0..3).map(|_| (*pick(rng, &ANY_LEVEL), *pick(rng, &ANY_LEVEL))).collect(),
    }
}

/// A random non-empty subset.
fn swarm(rng: &mut Rng, names: &[&'static str]) -> Vec<&'static str> {
    let sure = *pick(rng, names);
    names.iter().copied().filter(|name| *name == sure || rng.u8(0..3) == 0).collect()
}

fn pick<'a, T>(rng: &mut Rng, items: &'a [T]) -> &'a T {
    &items[rng.usize(0..items.len())]
}
