//! Worlds that are aimed at mutations. The generator's seeds catch these mutations too, but some
//! only once in hundreds of seeds, and in other seeds whenever the protocol changes.

use api::{CallOrder, Level};
use archive::Mutation as A;
use node::{CoordinationConfig, Mutation as M};
use storage::FlushPolicy;

use super::transactions::long_transactions;
use crate::faults::DEFAULT_FAULTS;
use crate::{Delay, Feature as F, Mix, Mutation, Noise, Setup, Workload as W};

/// Returns a world in which a mutation is likely to be caught, if it needs one.
pub(crate) fn aimed_at(mutation: Mutation, seed: u64) -> Option<Setup> {
    let mutation = match mutation {
        Mutation::Node(M::UnfinishedReplayed)
        | Mutation::Host(host::Mutation::CheckpointInTransaction) => {
            return Some(long_transactions(seed, 1, "tear"));
        }
        Mutation::Node(mutation) => mutation,
        // Peers report which dots a node has used. If all were restored from backups of different
        // ages, only a new incarnation prevents reuse.
        Mutation::IncarnationKept => {
            let noise = Noise { doubled_permille: 300, ..Noise::default() };
            let faults = vec!["restore"];
            return Some(Setup { faults, fault_every_ms: Some(150), noise, ..small(seed) });
        }
        Mutation::Host(host::Mutation::ReleasedBeforeFlush | host::Mutation::AllSentAhead) => {
            let (faults, fault_every_ms) = (vec!["crash"], Some(1_000));
            return Some(Setup { faults, fault_every_ms, flush_ms_max: 100, ..lossy(seed) });
        }
        // Writes take the fast path only where a shard has one owner.
        Mutation::Host(host::Mutation::PointReplyNotHeld) => {
            let (faults, fault_every_ms) = (vec!["crash"], Some(9_000));
            let usual = Setup { faults, fault_every_ms, ..connections(seed) };
            return Some(Setup {
                datacenters: vec![1],
                ask_every_ms: 1,
                flush_ms_max: 20,
                ..usual
            });
        }
        Mutation::Archive(mutation) => return aimed_at_the_archiver(mutation, seed),
        _ => return None,
    };
    let at = |read, write| Setup { levels: vec![(read, write)], ..lossy(seed) };
    Some(match mutation {
        M::WriteAnsweredEarly | M::ReadAnsweredEarly | M::AcknowledgementOfAnyCall => lossy(seed),
        M::ReadResponsesIgnored => at(Level::All, Level::One),
        M::ExpiryForgotten | M::TimeStandsStill | M::ExpiredEarly => {
            Setup { mix: Mix::expiring(), ..true_clocks(seed) }
        }
        M::SnapshotSyncEarly | M::RemovalNotSent => true_clocks(seed),
        M::TwoIsOne => at(Level::Two, Level::Two),
        M::ThreeIsTwo => at(Level::One, Level::Three),
        M::LocalQuorumIsOne => at(Level::LocalQuorum, Level::LocalQuorum),
        M::AllIsQuorum | M::TimeoutIsSuccess => at(Level::One, Level::All),
        M::RemovalReadsLocalOnly => at(Level::One, Level::Quorum),
        M::EachQuorumIsLocal => {
            Setup { datacenters: vec![1, 1], ..at(Level::LocalOne, Level::EachQuorum) }
        }
        M::SessionForgotten => Setup { sessions: 32, clients: 8, ..at(Level::One, Level::One) },
        M::HintCountsAsOwner => Setup {
            noise: Noise::default(),
            faults: vec!["cut"],
            fault_every_ms: Some(1_500),
            ..at(Level::One, Level::All)
        },
        M::RepeatedAnswerCounts => {
            let noise = Noise { doubled_permille: 500, ..lossy(seed).noise };
            Setup { noise, ..at(Level::One, Level::All) }
        }
        // An owner is busy while a write waits for the one that it replaces.
        M::BusyCounts => Setup { mix: Mix::values(1), ..at(Level::One, Level::All) },
        M::SnapshotSyncUnsaved => Setup {
            coordination: CoordinationConfig { ops_given_max: 0, ..CoordinationConfig::default() },
            faults: vec!["tear"],
            fault_every_ms: Some(400),
            flush_ms_max: 60,
            mix: Mix::values(1),
            order: CallOrder::Near,
            ..at(Level::One, Level::One)
        },
        // A replica has writes that are neither in the snapshot nor in its own log.
        M::SnapshotNotJoined => by_snapshots(seed),
        // Leaders are lost often, also between a proposal and its decision.
        M::ProposalDropped => Setup {
            faults: vec!["primary", "primary", "kill"],
            fault_every_ms: Some(1_500),
            ..linearizable(seed)
        },
        // Leaders in several datacenters compete, and their clients are busy.
        M::DecisionUnchecked => Setup {
            datacenters: vec![1, 1, 1],
            faults: vec!["cut", "cut", "pause", "slow", "clog"],
            fault_every_ms: Some(1_000),
            clients: 64,
            duration_ms: 20_000,
            ask_every_ms: 10,
            ..linearizable(seed)
        },
        M::SoleOwnerSkipsCommit => with_sole_owners(seed),
        M::ForwardedTwice | M::AnswerToAnyCall => small(seed).shipped(),
        // Primaries die while their followers hold forwarded writes.
        M::DoubtTakenForProof => failover(seed),
        M::LevelInOldOwnersOnly | M::ServedBeforeReady => moving(seed),
        _ => return None,
    })
}

/// Nodes join and leave while shards have one owner, so that some gain or lose their only follower.
pub(super) fn with_sole_owners(seed: u64) -> Setup {
    let count = 1 + u8::from(seed % 2 == 1);
    Setup {
        datacenters: vec![count.into()],
        replication: count,
        faults: vec!["members"],
        fault_every_ms: Some(1_000),
        levels: vec![(Level::One, Level::LocalQuorum)],
        ..members(seed)
    }
}

fn aimed_at_the_archiver(mutation: A, seed: u64) -> Option<Setup> {
    let deposed = Setup {
        has_archive: true,
        shards: 4,
        sessions: 0,
        clients: 8,
        duration_ms: 20_000,
        ask_every_ms: 30,
        faults: vec!["cut", "cut", "kill"],
        fault_every_ms: Some(1_500),
        ..Setup::default()
    };
    Some(match mutation {
        A::ProposalTaken => Setup { faults: vec!["split"], ask_every_ms: 10, ..deposed },
        // A primary loses its followers, and still gets the writes of another datacenter.
        A::ProposalHoldsDatesBack => Setup {
            datacenters: vec![2, 1],
            faults: vec!["crash"],
            ask_every_ms: 10,
            skew_ms: 0,
            ..deposed
        },
        // Followers lag, so the archiver gets writes long after they were acknowledged.
        A::LatenessUnsaid | A::FollowerTrusted => {
            Setup { noise: Noise { lost_permille: 150, ..Noise::default() }, ..deposed }
        }
        A::GapIgnored => Setup { log_history_size: 0, ..deposed },
        // Long enough for bases to outlive the retention.
        A::RetentionDropsBase => {
            Setup { duration_ms: 40_000, ask_every_ms: 200, fault_every_ms: None, ..deposed }
        }
        // After a cut, old writes of the other datacenter arrive behind newer local ones.
        A::TimeNotClamped => Setup { datacenters: vec![1, 1], faults: vec!["cut"], ..deposed },
        // Keys are deleted in one datacenter while the other adds to them.
        A::ClearMeansDeleted => Setup {
            has_archive: true,
            datacenters: vec![1, 1],
            ..only(&[F::Workload(W::Large)], seed)
        },
        // The node that the archiver follows is itself caught up by snapshots.
        A::DisorderIgnored => {
            Setup { has_archive: true, datacenters: vec![1, 1], ..by_snapshots(seed) }
        }
        _ => return None,
    })
}

/// A world of the generator with exactly these features, whose disks keep what they acknowledge.
pub(super) fn only(features: &[F], seed: u64) -> Setup {
    Setup { flush: FlushPolicy::Always, ..Setup::with_only(features, seed) }
}

/// Three nodes, few shards and a short timeout, so that calls meet. Any owner runs them, at quorum.
pub(super) fn small(seed: u64) -> Setup {
    let drawn = only(&[F::LostDisks], seed);
    Setup {
        shards: 4,
        request_timeout_ms: 400,
        exchange_interval_ms: 1_000,
        levels: vec![(Level::Quorum, Level::Quorum)],
        order: CallOrder::Near,
        faults: drawn.faults.into_iter().filter(|it| DEFAULT_FAULTS.contains(it)).collect(),
        mix: drawn.mix,
        ..Setup::default()
    }
}

/// The same with exact clocks: timestamps order writes as they really happened.
fn true_clocks(seed: u64) -> Setup {
    let faults = DEFAULT_FAULTS.into_iter().filter(|name| *name != "jump").collect();
    Setup { faults, ..small(seed) }
}

/// Single calls that any owner runs, in any cluster, over noisy links.
pub(super) fn near(features: &[F], seed: u64) -> Setup {
    Setup { order: CallOrder::Near, ..only(&[features, &[F::Noise]].concat(), seed) }
}

pub(super) fn members(seed: u64) -> Setup {
    near(&[F::Members], seed)
}

pub(super) fn connections(seed: u64) -> Setup {
    let features: &[F] = if seed.is_multiple_of(2) { &[F::Calm] } else { &[F::Failovers] };
    let drawn = only(&[features, &[F::Workload(W::Connections)]].concat(), seed);
    Setup { clients: 16, duration_ms: 5_000, ask_every_ms: 3, ..drawn }
}

pub(super) fn linearizable(seed: u64) -> Setup {
    only(&[F::Linearizable, F::Failovers], seed)
}

/// Applications on three nodes, with many clients, while primaries keep changing.
pub(super) fn failover(seed: u64) -> Setup {
    let drawn = only(&[F::Workload(W::Applications), F::Failovers], seed);
    Setup {
        datacenters: vec![3],
        clients: 64,
        duration_ms: 12_000,
        ask_every_ms: 4,
        fault_every_ms: Some([400, 1_000][usize::from(seed % 2 == 1)]),
        faults: [vec!["primary"; 4], drawn.faults].concat(),
        ..drawn
    }
}

/// A rush on the stock, while primaries are cut off from their own datacenter and not from others.
pub(super) fn sellout(seed: u64) -> Setup {
    Setup {
        datacenters: vec![3, 3],
        shards: 1,
        clients: 64,
        duration_ms: 8_000,
        ask_every_ms: 5,
        fault_every_ms: Some(2_000),
        faults: vec!["split"],
        far: Delay::between(5, 50),
        notice_ms: 3_000,
        request_timeout_ms: 400,
        ..only(&[F::Workload(W::Stock)], seed)
    }
}

/// Many cuts, each of which is repaired by a snapshot sync.
fn by_snapshots(seed: u64) -> Setup {
    let setup = near(&[F::Truncation], seed);
    let coordination = CoordinationConfig { ops_given_max: 0, ..setup.coordination };
    Setup { faults: vec!["cut"], fault_every_ms: Some(400), coordination, ..setup }
}

/// Busy clients without sessions, on links that lose much: owners differ most of the time.
fn lossy(seed: u64) -> Setup {
    Setup {
        clients: 32,
        sessions: 0,
        ask_every_ms: 8,
        faults: vec!["cut", "slow"],
        noise: Noise { lost_permille: 150, ..Noise::default() },
        ..small(seed)
    }
}

/// Shards with a single copy move under load, so no other owner hides a mistake.
fn moving(seed: u64) -> Setup {
    Setup {
        datacenters: vec![3],
        replication: 1,
        clients: 16,
        duration_ms: 20_000,
        ask_every_ms: 10,
        fault_every_ms: Some(3_000),
        order: CallOrder::Near,
        ..only(&[F::Churn], seed)
    }
}
