//! The features that a seed can have: how likely each is, and which ones cannot meet.

use std::collections::BTreeSet;

use fastrand::Rng;

use crate::workload::Workload as W;

/// One ingredient of a random setup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feature {
    /// Clients of one kind.
    Workload(W),
    /// The applications share a keyspace whose home keeps moving.
    Homes,
    /// That keyspace is linearizable.
    Linearizable,
    /// Archivers and the feed of changes run beside the cluster.
    Backups,
    /// The nodes' lists of problems are checked.
    Watched,
    /// There are no faults.
    Calm,
    /// Links lose, repeat, reorder and hold up messages, and clocks differ.
    Noise,
    /// Faults are aimed at primaries.
    Failovers,
    /// Some faults, most often cuts between datacenters, last for 5 to 15 seconds.
    Outages,
    /// A datacenter or a node is cut off for most of the run, while keys are renewed and counted
    /// on both sides.
    Partition,
    /// Nodes join, leave, are replaced and are removed.
    Members,
    /// The same at quorum, with faults that are aimed at the changes.
    Churn,
    /// Disks are wiped, restored from backups or damaged, or lie.
    LostDisks,
    /// Disks are full, and fail flushes and reads.
    DiskErrors,
    /// Disks run low, so that nodes refuse writes.
    LowDisks,
    /// Wall clocks are hours off, on one machine or on all. No machine reboots.
    WrongDates,
    /// Machines reboot, and one clock is hours off.
    Reboots,
    /// Flushes are slow, disks have little throughput, and stall.
    SlowDisks,
    /// Events and commands take much processor time.
    SlowProcessors,
    /// The cache takes 30 to 80 % of the bandwidth between datacenters.
    BusyWan,
    /// The cache fills `maxmemory` under `noeviction`.
    FullMemory,
    /// The cache fills `maxmemory` under any other policy.
    Eviction,
    /// A replica that has missed a few writes is offered a snapshot sync.
    Snapshots,
    /// Logs are too small to be kept for a replica that is down.
    Truncation,
    /// Quorums are sloppy. That is not the default, so only the variants of the configuration are.
    Sloppy,
    /// Internal limits and timers shrink.
    SmallLimits,
}

use Feature::{
    Backups, BusyWan, Calm, Churn, DiskErrors, Eviction, Failovers, FullMemory, Homes,
    Linearizable, LostDisks, LowDisks, Members, Noise, Outages, Partition, Reboots, Sloppy,
    SlowDisks, SlowProcessors, SmallLimits, Snapshots, Truncation, Watched, Workload, WrongDates,
};

/// Every feature, with its name and its chance in percent. Conflicts make most of them rarer.
pub(super) const FEATURES: [(Feature, &str, u8); 36] = [
    (Workload(W::Calls), "calls", 50),
    (Workload(W::Applications), "applications", 30),
    (Workload(W::Connections), "connections", 20),
    (Workload(W::Sessions), "sessions", 14),
    (Workload(W::Stock), "stock", 10),
    (Workload(W::Editors), "editors", 7),
    (Workload(W::Large), "large", 7),
    (Workload(W::Documents), "documents", 7),
    (Workload(W::Renewals), "renewals", 45),
    (Workload(W::Counters), "counters", 35),
    (Workload(W::Users), "users", 40),
    (Workload(W::Cache), "cache", 5),
    (Homes, "homes", 6),
    (Linearizable, "linearizable", 5),
    (Backups, "backups", 9),
    (Watched, "watched", 8),
    (Calm, "calm", 7),
    (Noise, "noise", 40),
    (Failovers, "failovers", 35),
    (Outages, "outages", 25),
    (Partition, "partition", 14),
    (Members, "members", 18),
    (Churn, "churn", 7),
    (LostDisks, "lost_disks", 35),
    (DiskErrors, "disk_errors", 25),
    (LowDisks, "low_disks", 15),
    (WrongDates, "wrong_dates", 8),
    (Reboots, "reboots", 15),
    (SlowDisks, "slow_disks", 30),
    (SlowProcessors, "slow_processors", 20),
    (BusyWan, "busy_wan", 8),
    (FullMemory, "full_memory", 18),
    (Eviction, "eviction", 22),
    (Snapshots, "snapshots", 25),
    (Truncation, "truncation", 25),
    (SmallLimits, "small_limits", 65),
];

/// What makes a node decide without the other side of a partition. Each partition has one at least.
const PARTITION_COMPANIONS: [Feature; 6] =
    [Snapshots, FullMemory, Eviction, LowDisks, Reboots, Failovers];

/// More workloads would leave too few commands to each.
const WORKLOADS_COUNT_MAX: usize = 4;

/// The features of one seed.
#[derive(Clone, Debug, Default)]
pub(super) struct Features(BTreeSet<Feature>);

impl Features {
    /// Exactly these, with what they imply.
    pub(super) fn of(wanted: &[Feature]) -> Self {
        Self(wanted.iter().flat_map(|feature| feature.with_implied()).collect())
    }

    /// Adds each feature with its chance, unless it conflicts with those that are there by then.
    pub(super) fn add_random(&mut self, rng: &mut Rng) {
        let mut all = FEATURES;
        rng.shuffle(&mut all);
        // It is drawn first, so that conflicts do not make its companions rare.
        all.sort_by_key(|(feature, ..)| *feature != Partition);
        for (feature, _, percent) in all {
            if rng.u8(..100) < percent {
                self.add(feature);
            }
            if feature == Partition && self.has(Partition) {
                self.add(PARTITION_COMPANIONS[rng.usize(..PARTITION_COMPANIONS.len())]);
            }
        }
    }

    /// Adds a feature with what it implies, unless that conflicts with those that are there.
    pub(super) fn add(&mut self, feature: Feature) {
        let joined = Self(self.0.iter().copied().chain(feature.with_implied()).collect());
        if joined.is_consistent() {
            *self = joined;
        }
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.0.contains(&feature)
    }

    pub(super) fn has_any(&self, features: &[Feature]) -> bool {
        features.iter().any(|feature| self.has(*feature))
    }

    /// The workloads, in their order. Single calls meet every feature, and stand in for none.
    pub(super) fn workloads(&self) -> Vec<W> {
        let as_workload = |feature: &Feature| match feature {
            Workload(workload) => Some(*workload),
            _ => None,
        };
        let workloads: Vec<W> = self.0.iter().filter_map(as_workload).collect();
        if workloads.iter().all(|it| *it == W::Cache) {
            [W::Calls].into_iter().chain(workloads).collect()
        } else {
            workloads
        }
    }

    fn is_consistent(&self) -> bool {
        let allows_all = |one: &Feature| self.0.iter().all(|other| one.allows(*other));
        self.workloads().len() <= WORKLOADS_COUNT_MAX && self.0.iter().all(allows_all)
    }
}

impl Feature {
    /// The feature, and those that it needs.
    fn with_implied(self) -> Vec<Self> {
        let implied: &[Self] = match self {
            Homes => &[Workload(W::Applications)],
            Linearizable => &[Homes, Workload(W::Applications)],
            Partition => &[Workload(W::Renewals), Workload(W::Counters)],
            Churn => &[Members, Workload(W::Calls)],
            BusyWan | FullMemory | Eviction => &[Workload(W::Cache)],
            _ => &[],
        };
        [&[self], implied].concat()
    }

    /// Whether the checkers of this feature can judge a run that has another one. Every refusal
    /// here is a pair that no seed tests, so each has its reason.
    const fn allows(self, other: Self) -> bool {
        match (self, other) {
            // A model of one server, on databases 0 and 1 of the founders, predicts every reply.
            (
                Workload(W::Connections),
                Workload(W::Applications) | Members | LostDisks | DiskErrors | LowDisks
                | FullMemory | BusyWan | WrongDates,
            )
            // These say that nothing is lost or late only because there are no faults or limits.
            | (
                Calm,
                Noise | Failovers | Outages | Partition | Members | LostDisks | DiskErrors
                | LowDisks | WrongDates | Reboots | SlowDisks | SlowProcessors | BusyWan
                | FullMemory | Eviction,
            )
            // Each node is asked for its problems once, and must have none. A read stands in for a
            // write, which needs fewer owners if quorums are sloppy.
            | (Watched, Noise | Sloppy | WrongDates | Reboots | SlowDisks)
            | (Watched, BusyWan | FullMemory | Eviction)
            // Churn draws its own faults, and holds that no lost machine costs a write at quorum.
            | (Churn, Sloppy | LostDisks | Failovers | Eviction | BusyWan | Reboots)
            // Members change only while all are in touch, and the rest would excuse every loss.
            | (Partition, Members | LostDisks | BusyWan)
            // A cable of known load has values of one size, and one datacenter has one policy. If a
            // few missed writes call for a snapshot, a steady load calls for one after the other.
            | (BusyWan, FullMemory | Eviction | Snapshots)
            | (FullMemory, Eviction)
            // Only a majority of right clocks can outvote a wrong one.
            | (Reboots, WrongDates | Members | LostDisks | Backups) => false,
            // Only these workloads know which of their keys were evicted, or are hit by a wrong
            // date that the cluster has trusted.
            (Eviction, Workload(workload)) => {
                matches!(workload, W::Calls | W::Renewals | W::Counters | W::Users | W::Cache)
            }
            (Reboots, Workload(workload)) => {
                matches!(workload, W::Calls | W::Renewals | W::Counters | W::Cache)
            }
            // The others cause problems that are rightly listed, or need strict quorums.
            (Watched | Churn | Sloppy, Workload(workload)) => matches!(workload, W::Calls),
            _ => true,
        }
    }
}
