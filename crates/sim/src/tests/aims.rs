//! Worlds that are aimed at one mutation each. Random profiles catch these mutations too, but only
//! once in hundreds of seeds, and in other seeds whenever the protocol changes.

use api::Level;
use archive::Mutation as A;
use node::{CoordinationConfig, Mutation as M};

use super::profile;
use super::transactions::long_transactions;
use crate::{Mix, Mutation, Noise, Setup};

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
            let echoes = variant("echoes", seed);
            return Some(Setup { faults: vec!["restore"], fault_every_ms: Some(150), ..echoes });
        }
        Mutation::Host(host::Mutation::ReleasedBeforeFlush | host::Mutation::AllSentAhead) => {
            let (faults, fault_every_ms) = (vec!["crash"], Some(1_000));
            return Some(Setup { faults, fault_every_ms, flush_ms_max: 100, ..lossy(seed) });
        }
        // Writes take the fast path only where a shard has one owner.
        Mutation::Host(host::Mutation::PointReplyNotHeld) => {
            let (faults, fault_every_ms) = (vec!["crash"], Some(9_000));
            let usual = Setup { faults, fault_every_ms, ..variant("connections", seed) };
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
        M::ExpiryForgotten | M::TimeStandsStill | M::ExpiredEarly => variant("true_clocks", seed),
        M::SnapshotSyncEarly | M::RemovalNotSent => variant("true_clocks", seed),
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
            order: api::CallOrder::Near,
            ..at(Level::One, Level::One)
        },
        // A replica has writes that are neither in the snapshot nor in its own log.
        M::SnapshotNotJoined => by_snapshots(seed),
        // Leaders are lost often, also between a proposal and its decision.
        M::ProposalDropped => Setup {
            faults: vec!["primary", "primary", "kill"],
            fault_every_ms: Some(1_500),
            ..variant("linearizable", seed)
        },
        M::SoleOwnerSkipsCommit => with_sole_owners(seed),
        M::ForwardedTwice | M::AnswerToAnyCall => variant("small", seed).shipped(),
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
        ..variant("members", seed)
    }
}

fn aimed_at_the_archiver(mutation: A, seed: u64) -> Option<Setup> {
    let deposed = Setup { shards: 4, ..variant("deposed", seed) };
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
        A::ClearMeansDeleted => {
            Setup { has_archive: true, datacenters: vec![1, 1], ..variant("large", seed) }
        }
        // The node that the archiver follows is itself caught up by snapshots.
        A::DisorderIgnored => {
            Setup { has_archive: true, datacenters: vec![1, 1], ..by_snapshots(seed) }
        }
        _ => return None,
    })
}

fn variant(name: &str, seed: u64) -> Setup {
    profile(name).variant(seed)
}

/// Many cuts, each of which is repaired by a snapshot sync.
fn by_snapshots(seed: u64) -> Setup {
    let setup = variant("truncated", seed);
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
        ..variant("small", seed)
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
        ..variant("churn", seed)
    }
}
