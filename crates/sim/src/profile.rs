//! The generator of random setups. A seed draws [`features`], and then a world that has them.
//!
//! As in swarm testing, each setup enables only a random subset of faults, commands and levels. The
//! generator draws a variant of the configuration; [`Profile::setup`] decides which seeds keep the
//! variant, and which run the configuration that ships.

mod features;

use api::{CallOrder, Level, Staleness};
use fastrand::Rng;
use node::{CoordinationConfig, Limits, QuorumMode};
use storage::FlushPolicy;

use crate::actions::Mix;
use crate::faults::DAMAGING_FAULTS;
use crate::resources::{MemoryLimit, Resources};
use crate::setup::{Delay, Noise, Setup};
use crate::workload::Workload;
pub use features::Feature;
use features::{FEATURES, Features};

/// The generator, perhaps with one feature that all its setups have.
#[derive(Clone, Copy, Debug)]
pub struct Profile {
    /// Its name: `mixed`, or that of the feature.
    pub name: &'static str,
    feature: Option<Feature>,
}

impl Profile {
    /// Every feature has its usual chance.
    pub const MIXED: Self = Self { name: "mixed", feature: None };

    /// `mixed`, and a profile for each feature.
    pub fn all() -> impl Iterator<Item = Self> {
        let focused = FEATURES.map(|(feature, name, _)| Self { name, feature: Some(feature) });
        [Self::MIXED].into_iter().chain(focused)
    }

    /// Finds a profile by name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::all().find(|profile| profile.name == name)
    }

    /// Draws the setup for a seed. Of any four seeds in a row, three run the configuration that
    /// ships. The fourth runs a variant, and every other time its calls go to the nearest owner.
    /// The first ends with a fault that stays, if its world allows for one.
    #[must_use]
    pub fn setup(&self, seed: u64) -> Setup {
        let mut rng = generator(seed);
        let mut features = Features::of(self.feature.as_slice());
        if seed % 16 == 3 {
            features.add(Feature::Sloppy);
        }
        features.add_random(&mut rng);
        let variant = draw(&features, &mut rng);
        match seed % 8 {
            3 => Setup { order: CallOrder::Near, ..variant },
            7 => variant,
            0 | 4 => {
                Setup { has_lasting_fault: variant.suits_a_lasting_fault(), ..variant.shipped() }
            }
            _ => variant.shipped(),
        }
    }
}

impl Setup {
    /// Draws a variant that has exactly these features, for a test that aims at one thing.
    #[cfg(test)]
    pub(crate) fn with_only(features: &[Feature], seed: u64) -> Self {
        draw(&Features::of(features), &mut generator(seed))
    }
}

fn generator(seed: u64) -> Rng {
    // Consecutive seeds of `fastrand` begin with related numbers.
    Rng::with_seed(Rng::with_seed(seed ^ 0x5e7_0b5e_ed5e_7000).u64(..))
}

fn draw(features: &Features, rng: &mut Rng) -> Setup {
    let mut setup = Setup { workloads: features.workloads(), ..Setup::default() };
    draw_cluster(&mut setup, features, rng);
    draw_network(&mut setup, features, rng);
    draw_faults(&mut setup, features, rng);
    draw_clients(&mut setup, features, rng);
    draw_settings(&mut setup, features, rng);
    draw_resources(&mut setup, features, rng);
    draw_limits(&mut setup, features, rng);
    if features.has(Feature::Churn) {
        // Every call is at quorum, and every missing write shows.
        setup.levels = vec![(Level::Quorum, Level::Quorum)];
        setup.flush = FlushPolicy::Always;
        setup.sessions = 0;
        setup.coordination.calls_max = CoordinationConfig::default().calls_max;
    }
    if features.has(Feature::Reboots) {
        // A sole owner serves without a majority, and may then have only its own clock.
        setup.replication = setup.replication.max(2);
    }
    setup
}

fn draw_cluster(setup: &mut Setup, features: &Features, rng: &mut Rng) {
    /// The nodes of each datacenter, and a weight.
    const SHAPES: [(&[u32], usize); 13] = [
        (&[3], 14),
        (&[3, 3], 9),
        (&[3, 1], 2),
        (&[1, 1], 3),
        (&[2, 2], 2),
        (&[4, 2], 1),
        (&[5], 2),
        (&[4], 2),
        (&[2], 1),
        (&[1], 1),
        (&[1, 1, 1], 1),
        (&[1, 2, 1], 1),
        (&[3, 2, 2], 1),
    ];
    let lacks_room = features.has_any(&[Feature::FullMemory, Feature::Eviction]);
    let needs_wan = features.has(Feature::BusyWan)
        || features.has(Feature::Partition) && !lacks_room
        || features.has(Feature::Homes) && !features.has(Feature::Linearizable);
    let fits = |shape: &[u32]| {
        (shape.len() > 1 || !needs_wan)
            && (shape[0] >= 4 || !features.has(Feature::Sloppy))
            && (shape[0] >= 3 || !features.has(Feature::Reboots))
            && !(shape.contains(&1) && features.has(Feature::Members))
    };
    let fitting = SHAPES.into_iter().filter(|(shape, _)| fits(shape));
    let weighted = fitting.flat_map(|(shape, weight)| std::iter::repeat_n(shape, weight));
    setup.datacenters = pick(rng, &Vec::from_iter(weighted)).to_vec();
    setup.has_homes = features.has(Feature::Homes);
    if setup.datacenters.len() > 1 && (lacks_room || features.has(Feature::LowDisks)) {
        // The keyspace without a home goes on filling a datacenter that is cut off.
        let homed = pick(rng, &[None, Some(Workload::Renewals), Some(Workload::Cache)]);
        setup.homed_cache = homed.filter(|workload| setup.has(*workload));
    }
    setup.is_linearizable = features.has(Feature::Linearizable);
    setup.has_archive = features.has(Feature::Backups);
    setup.is_watched = features.has(Feature::Watched);
    setup.keeps_watch = rng.u8(..10) == 0;
    setup.announces_restores = rng.bool();
    setup.restarts_at_the_end = rng.bool();
    setup.has_zombies = rng.u8(..4) == 0;
    setup.timeout_ms = 300_000;
}

fn draw_network(setup: &mut Setup, features: &Features, rng: &mut Rng) {
    setup.near = Delay::between(1, pick(rng, &[2, 2, 10, 20]));
    setup.far = pick(rng, &[Delay::between(20, 60), Delay::between(5, 200)]);
    setup.notice_ms = pick(rng, &[0, 50, 700, 3_000]);
    if features.has_any(&[Feature::Calm, Feature::Watched]) {
        setup.near = Delay::between(1, pick(rng, &[2, 5]));
        setup.far = Delay::between(20, 60);
    }
    if features.has(Feature::Noise) {
        let stalling = Delay { least_ms: 1, usual_ms: 5, most_ms: 2_000, late_permille: 20 };
        setup.near = pick(rng, &[setup.near, setup.near, stalling, Delay::between(50, 150)]);
        setup.noise = Noise {
            lost_permille: pick(rng, &[0, 0, 10, 50]),
            doubled_permille: pick(rng, &[0, 0, 50, 300]),
            overtaking_permille: pick(rng, &[0, 0, 100]),
        };
        // A link of the product neither repeats nor reorders. The model of one server counts on the
        // order of a pipeline, and the bound on the backlog on each message crossing once.
        if features.has_any(&[Feature::Workload(Workload::Connections), Feature::BusyWan]) {
            setup.noise = Noise { lost_permille: setup.noise.lost_permille, ..Noise::default() };
        }
        setup.skew_ms = pick(rng, &[0, 20, 200, 2_000]);
        setup.drift_ppm = pick(rng, &[0, 200]);
    }
}

fn draw_faults(setup: &mut Setup, features: &Features, rng: &mut Rng) {
    const ORDINARY: [&str; 10] =
        ["cut", "cut", "crash", "kill", "stop", "tear", "pause", "slow", "clog", "double"];
    const BY_FEATURE: [(Feature, &[&str]); 9] = [
        (Feature::Noise, &["jump", "slow", "clog"]),
        (Feature::Failovers, &["primary", "primary", "primary", "split", "move", "work"]),
        (Feature::Outages, &["cut", "cut", "flap"]),
        (Feature::LostDisks, &["wipe", "amnesia", "amnesia", "restore", "rot", "misdirect", "lie"]),
        (Feature::DiskErrors, &["full", "full", "brownout", "flush", "unreadable"]),
        (Feature::LowDisks, &["low"]),
        (Feature::WrongDates, &["date"]),
        (Feature::Reboots, &["reboot", "reboot", "reboot", "reboot"]),
        (Feature::SlowDisks, &["stall", "crash"]),
    ];
    setup.has_outages = features.has(Feature::Outages);
    setup.has_bursts = rng.u8(..3) > 0;
    setup.has_churn = features.has(Feature::Churn);
    setup.faults = swarm(rng, &ORDINARY);
    for (_, names) in BY_FEATURE.iter().filter(|(feature, _)| features.has(*feature)) {
        let drawn = swarm(rng, names);
        // A feature of one fault gets as much room as one of several.
        setup.faults.extend(drawn.iter().cycle().take(drawn.len().max(2)));
    }
    if features.has(Feature::LostDisks) && rng.bool() {
        // Within what quorums tolerate, every checker holds.
        setup.loses_one_disk_at_a_time = true;
        setup.faults.retain(|name| *name != "restore" && !DAMAGING_FAULTS.contains(name));
        setup.faults.push("amnesia");
    }
    if features.has(Feature::WrongDates) {
        // After a reboot of all machines, only the wall clocks could tell the date.
        setup.faults.retain(|name| !["crash", "lie", "brownout", "jump"].contains(name));
        setup.drift_ppm = pick(rng, &[0, 500, 10_000]);
        // Clocks that have never agreed take the first date on which they do, even a wrong one.
        setup.skew_ms = setup.skew_ms.min(200);
    }
    let mut every_ms = pick(rng, &[300, 600, 1_000, 2_000]);
    setup.duration_ms = rng.u64(4_000..=8_000);
    if setup.has_outages {
        every_ms = pick(rng, &[1_000, 2_000, 3_000]);
        setup.duration_ms = rng.u64(10_000..=16_000);
    }
    setup.has_partition = features.has(Feature::Partition);
    if setup.has_partition {
        every_ms = pick(rng, &[1_500, 3_000]);
        setup.duration_ms = pick(rng, &[9_000, 11_000, 13_000, Setup::TWO_PARTITIONS_MS]);
    }
    if features.has(Feature::Members) {
        // About half of the faults are changes of members, which begin only if all are up.
        setup.faults.extend(vec!["members"; setup.faults.len()]);
        every_ms = pick(rng, &[1_000, 2_000, 3_000]);
        setup.duration_ms = rng.u64(10_000..=22_000);
    }
    if setup.has_churn {
        setup.faults = vec!["members"];
        every_ms = 5_000;
        setup.duration_ms = rng.u64(25_000..=45_000);
    }
    setup.fault_every_ms = (!features.has(Feature::Calm)).then_some(every_ms);
}

fn draw_clients(setup: &mut Setup, features: &Features, rng: &mut Rng) {
    let is_crowded = setup.has(Workload::Applications) || setup.has(Workload::Stock);
    setup.clients = pick(rng, if is_crowded { &[8, 24, 64] } else { &[4, 8, 16] });
    setup.sessions = pick(rng, &[0, 2, 8]);
    // A command costs in proportion to the nodes, and some are many writes.
    let has_heavy_jobs = [Workload::Stock, Workload::Large].iter().any(|it| setup.has(*it));
    let effort = pick(rng, &[500, 1_000, 1_500]) / if has_heavy_jobs { 2 } else { 1 };
    let effort = if setup.has_partition { effort + 500 } else { effort };
    let shares_count = setup.node_count().max(3) * setup.workloads.len().div_ceil(2);
    setup.ask_every_ms = (setup.duration_ms * shares_count as u64 / effort).clamp(4, 200);
    setup.scripts = rng.bool();
    setup.levels = levels(rng);
    if rng.u8(..4) == 0 {
        setup.levels.push((setup.levels[0].0, Level::Any));
    }
    setup.mix = match rng.u8(..8) {
        _ if features.has_any(&[Feature::Churn, Feature::Reboots]) => Mix::accumulating(),
        0..5 if features.has(Feature::WrongDates) => Mix::expiring(),
        0 => Mix::expiring(),
        1 => Mix::values(2),
        _ => Mix::swarm(rng),
    };
    if rng.u8(..3) == 0 && !features.has_any(&[Feature::Churn, Feature::Reboots]) {
        setup.staleness = vec![None, Some(Staleness(pick(rng, &[200, 1_000, 4_000])))];
    }
    if setup.has(Workload::Connections) {
        setup.window_size = pick(rng, &[7, 200, 1 << 16]);
    }
}

/// Draws what [`Setup::shipped`] sets back to the defaults.
fn draw_settings(setup: &mut Setup, features: &Features, rng: &mut Rng) {
    let usual = CoordinationConfig::default();
    let interval = FlushPolicy::Interval(storage::Millis(500));
    setup.shards = pick(rng, &[1, 4, 8]);
    setup.flush = pick(rng, &[FlushPolicy::Always, FlushPolicy::Always, interval, FlushPolicy::Os]);
    setup.exchange_interval_ms = pick(rng, &[200, 1_000, 1_000, 3_000]);
    setup.coordination = CoordinationConfig {
        spreads_primaries: rng.u8(..3) == 0,
        hint_ttl_ms: pick(rng, &[usual.hint_ttl_ms, 2_000]),
        hint_bytes_max: pick(rng, &[usual.hint_bytes_max, usual.hint_bytes_max, 500]),
        ..usual
    };
    if features.has(Feature::Members) {
        setup.gossip_interval_ms = pick(rng, &[100, 200, 500]);
        setup.exchange_interval_ms = pick(rng, &[200, 500, 1_000]);
    }
    if setup.has(Workload::Connections) {
        // Its clients cut the power as soon as they have an answer.
        setup.flush = FlushPolicy::Always;
    }
    // Applications take the guarantees of one Redis for granted, and no refusal for an answer.
    if setup.workloads == [Workload::Calls] {
        setup.replication = pick(rng, &[1, 2, 3, 3, 3]);
        if features.has(Feature::Sloppy) {
            setup.coordination.quorum = QuorumMode::Sloppy;
            setup.replication = pick(rng, &[1, 2, 3]);
        }
        if !setup.is_watched {
            setup.coordination.calls_max = pick(rng, &[usual.calls_max, usual.calls_max, 3]);
        }
        if !features.has_any(&[Feature::Calm, Feature::SlowDisks, Feature::Members]) {
            setup.request_timeout_ms = pick(rng, &[200, 400, 1_000, 2_000]);
        }
    }
}

fn draw_resources(setup: &mut Setup, features: &Features, rng: &mut Rng) {
    // Ample, but finite: 100 Mbit/s between datacenters, and disks that write 200 MB/s.
    let mut resources = Resources {
        wan_bytes_per_ms: Some(12_500),
        lan_bytes_per_ms: pick(rng, &[None, None, None, Some(1_250)]),
        send_queue_size: pick(rng, &[64 << 10, 1 << 20, 64 << 20]),
        disk_bytes_per_ms: Some(200_000),
        event_micros: pick(rng, &[2, 10]),
        memory: None,
    };
    setup.flush_ms_max = pick(rng, &[0, 1, 3, 10]);
    if features.has(Feature::SlowDisks) {
        setup.flush_ms_max = pick(rng, &[20, 50, 100, 200]);
        resources.disk_bytes_per_ms = Some(pick(rng, &[1_000, 5_000, 200_000]));
    }
    if features.has(Feature::SlowProcessors) {
        resources.event_micros = pick(rng, &[100, 300, 1_000]);
    }
    if setup.has(Workload::Users) {
        setup.hashing_ms = pick(rng, &[0, 50, 300]);
    }
    if features.has(Feature::BusyWan) {
        let bytes_per_ms = pick(rng, &[150, 300]);
        let value_size = bytes_per_ms * Workload::CACHE_EVERY_MS * rng.u64(30..=80) / 100;
        setup.cached_value_size = usize::try_from(value_size).expect("it is some kilobytes");
        resources.wan_bytes_per_ms = Some(bytes_per_ms);
        setup.coordination.replication_lag_max_ms = pick(rng, &[0, 0, 0, 1_000]);
        resources.lan_bytes_per_ms = None;
        // A follower catches up by one window, a quarter of the send queue, in each round trip. It
        // could never do so if the load were more than that.
        let round_trip_size = 2 * setup.near.usual_ms * value_size / Workload::CACHE_EVERY_MS;
        if resources.send_queue_size / 4 < round_trip_size {
            resources.send_queue_size = 1 << 20;
        }
        resources.disk_bytes_per_ms = resources.disk_bytes_per_ms.max(Some(5_000));
    }
    // Room for some dozens of keys.
    let bytes = rng.u64(8_000..24_000);
    if features.has(Feature::FullMemory) {
        resources.memory = Some(MemoryLimit { bytes, policy: "noeviction" });
    } else if features.has(Feature::Eviction) {
        resources.memory = Some(MemoryLimit { bytes, policy: pick(rng, &MemoryLimit::POLICIES) });
    }
    setup.resources = resources;
}

/// Draws the sizes and times that no run would reach otherwise.
fn draw_limits(setup: &mut Setup, features: &Features, rng: &mut Rng) {
    // A page has a row or two, or a dozen where each page costs a long round trip.
    if setup.datacenters.len() > 1 || setup.has(Workload::Cache) {
        setup.small_page_size = (2 * setup.cached_value_size).max(1_000);
    }
    if features.has(Feature::Snapshots) {
        setup.coordination.ops_given_max = pick(rng, &[0, 0, 3, 10]);
        setup.has_one_sided_snapshots = rng.bool();
    }
    if features.has(Feature::Truncation) {
        setup.log_bytes_max = pick(rng, &[0, 0, 16 << 10]);
    }
    if setup.has_archive {
        let usual = setup.log_history_size;
        setup.log_history_size = pick(rng, &[0, 16 << 10, usual, usual]);
    }
    // The sweep of dropped edits waits for verification.
    if setup.has(Workload::Documents) {
        setup.verification_period_ms = 4_000;
    }
    // With a margin within the skew of the clocks, a node would always seem far behind.
    let margin_ms = |short_ms: u64| short_ms.max(2 * setup.skew_ms);
    if setup.has_partition {
        setup.limits.reaping_margin_ms = margin_ms(1_000);
    }
    if !features.has(Feature::SmallLimits) {
        return;
    }
    let usual = Limits::USUAL;
    setup.limits = Limits {
        message_size_max: pick(rng, &[usual.message_size_max, 256, 4_096]),
        unit_ops_count_max: pick(rng, &[usual.unit_ops_count_max, 2]),
        tail_size_max: pick(rng, &[usual.tail_size_max, usual.tail_size_max, 2_000]),
        queued_proposals_size_max: pick(rng, &[usual.queued_proposals_size_max, 500]),
        waiting_units_count_max: pick(rng, &[usual.waiting_units_count_max, 3]),
        stream_queue_size_max: usual.stream_queue_size_max,
        reaped_keys_per_turn: pick(rng, &[usual.reaped_keys_per_turn, 1]),
        reaping_margin_ms: margin_ms(pick(rng, &[1_000, 2_000])),
        reaping_patience_ms: pick(rng, &[usual.reaping_patience_ms, 0, 2_000]),
        date_doubt_ms: pick(rng, &[usual.date_doubt_ms, 3_000, 8_000]),
    };
    setup.work_divisor = pick(rng, &[1, 64, 1_000]);
    if rng.u8(..4) == 0 {
        setup.verification_period_ms = 15_000.min(setup.verification_period_ms);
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
        _ => (0..3).map(|_| (pick(rng, &ANY_LEVEL), pick(rng, &ANY_LEVEL))).collect(),
    }
}

/// A random non-empty subset.
fn swarm(rng: &mut Rng, names: &[&'static str]) -> Vec<&'static str> {
    let sure = pick(rng, names);
    names.iter().copied().filter(|name| *name == sure || rng.u8(0..3) == 0).collect()
}

fn pick<T: Copy>(rng: &mut Rng, items: &[T]) -> T {
    items[rng.usize(0..items.len())]
}
