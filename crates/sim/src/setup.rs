//! The parameters of a run: cluster, network, workload and faults.

use std::ops::Range;

use api::{CallOrder, Consistency, Level, Staleness};
use causality::{Millis, NodeId};
use node::{Config, CoordinationConfig, GossipConfig, Limits, VerificationConfig};
use storage::FlushPolicy;

use crate::actions::Mix;
use crate::faults::{DAMAGING_FAULTS, DEFAULT_FAULTS, JUMP_MS_MAX};
use crate::resources::Resources;
use crate::workload::Workload;
use crate::world::START;

/// The tolerated difference in cluster time when wall clocks are wrong.
const AGREED_WITHIN_MS: u64 = 600;

/// A latency distribution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delay {
    /// The minimum latency.
    pub least_ms: u64,
    /// The maximum latency of messages that are not late.
    pub usual_ms: u64,
    /// The maximum latency of late messages.
    pub most_ms: u64,
    /// How many messages in a thousand are late.
    pub late_permille: u32,
}

/// Random loss, duplication and reordering on healthy links.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Noise {
    /// How many of a thousand messages are lost.
    pub lost_permille: u32,
    /// How many of a thousand arrive twice.
    pub doubled_permille: u32,
    /// How many of a thousand overtake others.
    pub overtaking_permille: u32,
}

/// Everything that is fixed for one run.
#[derive(Clone, Debug)]
pub struct Setup {
    /// How many nodes each datacenter has.
    pub datacenters: Vec<u32>,
    /// Copies of each shard in each datacenter.
    pub replication: u8,
    /// How many shards there are; a power of two.
    pub shards: u16,
    /// The number of clients of each workload; each has at most one command in flight.
    pub clients: u32,
    /// How many of them have sessions.
    pub sessions: u32,
    /// How long the workload and the faults run.
    pub duration_ms: u64,
    /// The mean time between two commands of a workload, all its clients together.
    pub ask_every_ms: u64,
    /// The mean time between two faults; `None` for no faults.
    pub fault_every_ms: Option<u64>,
    /// The latency within a datacenter.
    pub near: Delay,
    /// The latency between datacenters.
    pub far: Delay,
    /// Random loss, duplication and reordering of messages.
    pub noise: Noise,
    /// For how long after the start no message is lost.
    pub lossless_ms: u64,
    /// How long nodes take to notice a broken link.
    pub notice_ms: u64,
    /// The maximum difference between wall clocks at the start.
    pub skew_ms: u64,
    /// The maximum clock drift, in parts per million.
    pub drift_ppm: u32,
    /// When disks flush.
    pub flush: FlushPolicy,
    /// The longest that a flush or a read takes, unless the disk stalls or has much to write.
    pub flush_ms_max: u64,
    /// What is finite.
    pub resources: Resources,
    /// The nodes' internal limits.
    pub limits: Limits,
    /// How often shards are verified.
    pub verification_period_ms: u64,
    /// Turns do this many times less work than in production.
    pub work_divisor: u64,
    /// How long the hashing of a password takes.
    pub hashing_ms: u64,
    /// Whether small limits make the few rows of a run meet what many rows meet.
    pub is_scaled: bool,
    /// The size of the pages of snapshots and logs at the machines that are scaled.
    pub small_page_size: usize,
    /// How many bytes of replies can be on their way to a client.
    pub window_size: usize,
    /// Above this size, logs are not kept for owners that are down.
    pub log_bytes_max: u64,
    /// How long a request waits for enough answers before it fails.
    pub request_timeout_ms: u64,
    /// The interval of the anti-entropy exchange with each peer.
    pub exchange_interval_ms: u64,
    /// The names of the enabled faults.
    pub faults: Vec<&'static str>,
    /// Whether some faults are preceded by a burst of commands.
    pub has_bursts: bool,
    /// No disk is wiped while another in its datacenter has lost data.
    pub loses_one_disk_at_a_time: bool,
    /// Whether some faults last for 5 to 15 seconds.
    pub has_outages: bool,
    /// Whether a datacenter or a node is cut off from early in the run until its end.
    pub has_partition: bool,
    /// Whether more faults are aimed at changes of members. All levels must then be `Quorum`, at
    /// which a lost machine excuses no missing write.
    pub has_churn: bool,
    /// Whether every other machine that has left keeps running, and with churn, whether every other
    /// lost machine comes back. Otherwise they are gone for good.
    pub has_zombies: bool,
    /// Whether all processes restart when the faults end. That tests what their disks hold, and
    /// hides what is stuck in their memory.
    pub restarts_at_the_end: bool,
    /// Whether a phase follows in which one fault stays, and the rest of the cluster must work.
    pub has_lasting_fault: bool,
    /// Whether a node whose disk is put back from a copy is told so, as by `serve --restored`.
    pub announces_restores: bool,
    /// The configured password of the user `default`.
    pub password: Option<&'static str>,
    /// What clients do.
    pub mix: Mix,
    /// Whether some commands are sent as scripts.
    pub scripts: bool,
    /// What kinds of clients there are; at least one.
    pub workloads: Vec<Workload>,
    /// The size of the values of [`Workload::Cache`].
    pub cached_value_size: usize,
    /// Whether applications use keyspaces with homes, which move.
    pub has_homes: bool,
    /// The workload whose keyspace gets its home in the first datacenter.
    pub homed_cache: Option<Workload>,
    /// Whether the keyspace that they share is linearizable.
    pub is_linearizable: bool,
    /// Whether archivers run beside the cluster.
    pub has_archive: bool,
    /// Whether nodes exchange their problems and events, as servers do.
    pub keeps_watch: bool,
    /// Whether they do, and their lists of problems are checked.
    pub is_watched: bool,
    /// The racks of each datacenter, which take its nodes in turn; `None` for a rack each.
    pub racks: Option<u32>,
    /// How much of the old log nodes keep for them.
    pub log_history_size: u64,
    /// Read and write levels; each command takes one of these.
    pub levels: Vec<(Level, Level)>,
    /// Where single calls run.
    pub order: CallOrder,
    /// How stale reads may be; each read takes one of these, or none if there are none.
    pub staleness: Vec<Option<Staleness>>,
    /// The nodes' coordination settings.
    pub coordination: CoordinationConfig,
    /// Whether `ops_given_max` holds only in the first datacenter, as if that had written more.
    pub has_one_sided_snapshots: bool,
    /// How long the cluster has to converge once all faults have ended.
    pub timeout_ms: u64,
    /// How often nodes gossip.
    pub gossip_interval_ms: u64,
    /// The deliberate bug that is enabled, if any.
    #[cfg(test)]
    pub mutation: Option<crate::mutation::Mutation>,
}

impl Delay {
    /// A uniform distribution.
    #[must_use]
    pub const fn between(least_ms: u64, most_ms: u64) -> Self {
        Self { least_ms, usual_ms: most_ms, most_ms, late_permille: 0 }
    }

    pub(crate) fn draw(&self, rng: &mut fastrand::Rng) -> u64 {
        if rng.u32(0..1000) < self.late_permille {
            rng.u64(self.usual_ms..=self.most_ms.max(self.usual_ms))
        } else {
            rng.u64(self.least_ms..=self.usual_ms.max(self.least_ms))
        }
    }
}

impl Setup {
    /// In a run of this length, a partition heals for a moment.
    pub(crate) const TWO_PARTITIONS_MS: u64 = 19_000;

    /// The limits of a node. As on a server, streams leave room in the send queue of a link.
    pub(crate) fn node_limits(&self) -> Limits {
        let share = usize::try_from(self.resources.send_queue_size / 4).unwrap_or(usize::MAX);
        Limits {
            stream_queue_size_max: share.min(self.limits.stream_queue_size_max),
            ..self.limits
        }
    }

    /// Returns the same world with the configuration that ships: every setting is the default, and
    /// the default levels are among those of the calls.
    ///
    /// Two limits stay as they are, since they stand for sizes that no run reaches: `log_bytes_max`
    /// for the room on a disk, and `ops_given_max` for the writes of a long outage. So do the
    /// internal limits, `maxmemory` and the period of verification.
    #[must_use]
    pub fn shipped(mut self) -> Self {
        let usual = Self::default();
        // With churn the checkers rely on every call being at quorum.
        if !self.has_churn && !self.levels.contains(&usual.levels[0]) {
            self.levels.push(usual.levels[0]);
        }
        let ops_given_max = self.coordination.ops_given_max;
        Self {
            replication: usual.replication,
            shards: usual.shards,
            flush: usual.flush,
            request_timeout_ms: usual.request_timeout_ms,
            exchange_interval_ms: usual.exchange_interval_ms,
            gossip_interval_ms: usual.gossip_interval_ms,
            order: usual.order,
            coordination: CoordinationConfig { ops_given_max, ..usual.coordination },
            ..self
        }
    }

    pub(crate) const fn has_faults(&self) -> bool {
        self.fault_every_ms.is_some()
    }

    pub(crate) fn has(&self, workload: Workload) -> bool {
        self.workloads.contains(&workload)
    }

    /// The workload that a client belongs to.
    pub(crate) fn workload_of(&self, client: u32) -> Workload {
        self.workloads[(client / Workload::CLIENTS_MAX) as usize]
    }

    /// The numbers of the clients of a workload of this run.
    pub(crate) fn clients_of(&self, workload: Workload) -> Range<u32> {
        let earlier = self.workloads.iter().take_while(|other| **other != workload);
        let first: u32 = earlier.map(|_| Workload::CLIENTS_MAX).sum();
        first..first + self.clients.max(1)
    }

    /// Whether any of these faults is enabled.
    pub(crate) fn has_any_fault(&self, names: &[&str]) -> bool {
        self.faults.iter().any(|name| names.contains(name))
    }

    /// Whether a fault may stay. Its demands are judged for the founders, and its disturbances
    /// empty disks, which a model of one server does not allow for. A damaged disk may have to be
    /// emptied at any later time. And with only a bare majority left, a primary keeps its lease
    /// only if a round trip and a flush take less than two thirds of the lease.
    pub(crate) fn suits_a_lasting_fault(&self) -> bool {
        const RENEWAL_MS_MAX: u64 = 400;
        self.has_faults()
            && 2 * self.near.usual_ms + self.flush_ms_max < RENEWAL_MS_MAX
            && self.node_count() > 1
            && !self.has(Workload::Connections)
            && !self.has_changes()
            && !self.has_archive
            && !self.has_any_fault(&DAMAGING_FAULTS)
    }

    /// Whether nodes refuse writes before their disk is full. The fault `full` needs them not to.
    pub(crate) fn refuses_at_low_disks(&self) -> bool {
        self.faults.contains(&"low")
            || self.has_lasting_fault && !self.has_any_fault(&["full", "brownout"])
    }

    /// Whether the cluster is founded with one primary of everything in each datacenter.
    pub(crate) fn has_one_primary(&self) -> bool {
        !self.coordination.spreads_primaries && self.owner_count() as usize == self.node_count()
    }

    /// Whether any one datacenter can be lost, and a majority of the owners is left.
    pub(crate) fn has_spare_datacenter(&self) -> bool {
        self.owner_counts().all(|count| 2 * count < self.owner_count())
    }

    /// How many nodes there are.
    #[must_use]
    pub fn node_count(&self) -> usize {
        self.datacenters.iter().map(|count| *count as usize).sum()
    }

    /// How many owners a shard has at first.
    #[must_use]
    pub fn owner_count(&self) -> u32 {
        self.owner_counts().sum()
    }

    /// How many owners a shard has in each datacenter.
    pub fn owner_counts(&self) -> impl Iterator<Item = u32> {
        self.datacenters.iter().map(|count| (*count).min(u32::from(self.replication)))
    }

    /// Returns whether every node owns every shard.
    pub(crate) fn owns_all(&self) -> bool {
        !self.has_changes() && self.owner_count() as usize == self.node_count()
    }

    /// Returns whether members come and go.
    pub(crate) fn has_changes(&self) -> bool {
        self.faults.contains(&"members")
    }

    /// Whether a running node may find a replica unreadable, empty it, and fetch it again.
    pub(crate) fn may_empty_replicas(&self) -> bool {
        self.faults.iter().any(|name| ["unreadable", "misdirect"].contains(name))
    }

    /// The minimum number of owners that have a write acknowledged at a level.
    pub(crate) fn copies(&self, level: Level) -> u32 {
        copies_among(level, self.owner_counts())
    }

    /// The founding nodes, each with its datacenter.
    pub(crate) fn founders(&self) -> impl Iterator<Item = (NodeId, usize)> {
        let counts = self.datacenters.iter().enumerate();
        let datacenters =
            counts.flat_map(|(datacenter, count)| (0..*count).map(move |_| datacenter));
        (1..).map(NodeId).zip(datacenters)
    }

    /// The number of a node's rack.
    #[must_use]
    pub fn rack_of(&self, NodeId(id): NodeId) -> u32 {
        self.racks.map_or(id, |count| (id - 1) % count + 1)
    }

    /// The indexes of the founding nodes of a datacenter.
    #[must_use]
    pub fn nodes_of(&self, datacenter: usize) -> Range<usize> {
        let first: u32 = self.datacenters[..datacenter].iter().sum();
        first as usize..(first + self.datacenters[datacenter]) as usize
    }

    /// The minimum number of owners in a datacenter that a level involves when `node` coordinates.
    /// Assumes that every node owns every shard.
    pub(crate) fn copies_in(&self, datacenter: usize, level: Level, node: usize) -> u32 {
        let owners = self.datacenters[datacenter];
        let is_local = self.nodes_of(datacenter).contains(&node);
        match level {
            Level::All => owners,
            Level::EachQuorum => owners / 2 + 1,
            Level::LocalQuorum if is_local => owners / 2 + 1,
            Level::LocalOne if is_local => 1,
            _ => 0,
        }
    }

    /// How far any clock may be from the true time by now.
    pub(crate) fn clock_error_ms(&self, now: Millis) -> u64 {
        let since_ms = now.0 - START.0;
        let drift = since_ms.saturating_mul(u64::from(self.drift_ppm)) / 1_000_000;
        let jump = if self.faults.contains(&"jump") { JUMP_MS_MAX } else { 0 };
        let date = if self.has_any_fault(&["date", "reboot"]) { AGREED_WITHIN_MS } else { 0 };
        self.skew_ms + drift + jump + date + 1
    }
}

/// The same for any numbers of owners in the datacenters.
pub(crate) fn copies_among(level: Level, owner_counts: impl Iterator<Item = u32>) -> u32 {
    let majority = |owners: u32| owners / 2 + 1;
    match level {
        Level::Any | Level::One | Level::LocalOne => 1,
        Level::Two => 2,
        Level::Three => 3,
        Level::Quorum => majority(owner_counts.sum()),
        Level::LocalQuorum => owner_counts.map(majority).min().unwrap_or(1),
        Level::EachQuorum => owner_counts.map(majority).sum(),
        Level::All => owner_counts.sum(),
    }
}

impl Default for Setup {
    /// Three nodes with the configuration that ships.
    fn default() -> Self {
        let (consistency, store) = (Consistency::default(), storage::Options::default());
        Self {
            datacenters: vec![3],
            replication: Config::REPLICATION,
            shards: Config::SHARD_COUNT,
            clients: 4,
            sessions: 2,
            duration_ms: 6_000,
            ask_every_ms: 20,
            fault_every_ms: Some(500),
            near: Delay::between(1, 20),
            far: Delay::between(20, 60),
            noise: Noise::default(),
            lossless_ms: 0,
            notice_ms: 0,
            skew_ms: 0,
            drift_ppm: 0,
            flush: store.flush,
            flush_ms_max: 3,
            resources: Resources::UNLIMITED,
            limits: Limits::USUAL,
            verification_period_ms: VerificationConfig::default().period_ms,
            work_divisor: 64,
            hashing_ms: 0,
            is_scaled: true,
            small_page_size: 96,
            window_size: 1 << 16,
            log_bytes_max: store.log_bytes_max,
            request_timeout_ms: Config::REQUEST_TIMEOUT_MS,
            exchange_interval_ms: Config::EXCHANGE_INTERVAL_MS,
            faults: DEFAULT_FAULTS.into(),
            has_bursts: false,
            loses_one_disk_at_a_time: false,
            has_outages: false,
            has_partition: false,
            has_churn: false,
            has_zombies: false,
            restarts_at_the_end: true,
            has_lasting_fault: false,
            announces_restores: false,
            password: None,
            mix: Mix::default(),
            scripts: false,
            workloads: vec![Workload::Calls],
            cached_value_size: 200,
            has_homes: false,
            homed_cache: None,
            is_linearizable: false,
            has_archive: false,
            keeps_watch: false,
            is_watched: false,
            racks: None,
            log_history_size: host::Config::LOG_HISTORY_SIZE,
            levels: vec![(consistency.read, consistency.write)],
            order: consistency.order,
            staleness: Vec::new(),
            coordination: CoordinationConfig::default(),
            has_one_sided_snapshots: false,
            timeout_ms: 60_000,
            gossip_interval_ms: GossipConfig::default().interval_ms,
            #[cfg(test)]
            mutation: None,
        }
    }
}
