//! Notices for the operator; each is one log line.

pub(crate) mod roles;

use std::fmt;

use causality::{Incarnation, NodeId};

use crate::cluster::notice::ClusterNotice;
use crate::event::KeyOf;
use crate::time::notice::ClockNotice;
use roles::{RoleChange, RoleNotice};

/// An event that an operator should know of.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// Two owners have equal clocks and different rows: one has lost some.
    Diverged {
        /// The shard.
        shard: u16,
        /// The other owner.
        peer: NodeId,
    },
    /// Versions that were lost here have been restored.
    Restored {
        /// The shard.
        shard: u16,
        /// The peer that sent them.
        peer: NodeId,
        /// The number of versions restored.
        count: u64,
    },
    /// Two owners still differ after every possible repair.
    Unrepaired {
        /// The shard.
        shard: u16,
        /// The other owner.
        peer: NodeId,
    },
    /// The rows of a shard failed the integrity check.
    Damaged {
        /// The shard.
        shard: u16,
        /// Whether the remaining rows stay in use while the lost ones are restored from peers.
        is_usable: bool,
    },
    /// A shard whose rows were untrusted was emptied: another owner has everything, and it is
    /// fetched from there.
    Emptied {
        /// The shard.
        shard: u16,
    },
    /// A snapshot sync has failed, and changed nothing. The exchange begins another.
    SyncFailed {
        /// The shard.
        shard: u16,
        /// The source.
        peer: NodeId,
        /// The error.
        why: String,
    },
    /// The log is too large, and is no longer kept for an owner that is down or far behind.
    LogNotKept {
        /// The owner.
        owner: NodeId,
    },
    /// A replica may lack, or is about to forget, this node's own dots. The node begins a new
    /// incarnation, so that it does not mint them again.
    IncarnationRenewed {
        /// The shard.
        shard: u16,
    },
    /// A peer has operations of this node's own that are not here: the store was rolled back. The
    /// node begins a new incarnation.
    RolledBack {
        /// The shard.
        shard: u16,
        /// The peer that has them.
        peer: NodeId,
        /// An upper bound on the number of those operations.
        unknown: u64,
    },
    /// A peer has writes that this node had sent, and not yet logged, when its process ended.
    Unlogged {
        /// The peer that has them.
        peer: NodeId,
    },
    /// This node had operations of an incarnation that the others retired without them, as after
    /// restoring a backup. They were minted again, so that every owner accepts them.
    Reminted {
        /// The shard.
        shard: u16,
        /// The peer that sent the seals.
        peer: NodeId,
        /// The number of operations minted again.
        count: u64,
    },
    /// This node has stepped down as primary, and has taken its uncommitted writes out of its rows.
    Rewound {
        /// The number of operations.
        count: u64,
    },
    /// A peer has retired this node's current incarnation. The node begins a new one.
    IncarnationRetired {
        /// The shard.
        shard: u16,
        /// The peer.
        peer: NodeId,
    },
    /// The members know a later incarnation of this node than its current one. It begins a new one.
    IncarnationOutdated {
        /// The later incarnation.
        reported: Incarnation,
    },
    /// A write of a former home has arrived after a forced move.
    Superseded {
        /// Its key; empty if it has come in a snapshot, or has cleared the keyspace.
        key: KeyOf,
    },
    /// A notice about this node's place in the cluster.
    Cluster(ClusterNotice),
    /// A notice about clocks.
    Clock(ClockNotice),
    /// A notice about an election.
    Role(RoleNotice),
}

/// What a notice is about: the fields of its log event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subject {
    /// The name of the event. Operators filter by it, so it stays the same between releases.
    pub event: &'static str,
    /// The shard, if it is about one.
    pub shard: Option<u16>,
    /// The other node, if it is about one.
    pub peer: Option<NodeId>,
}

impl Subject {
    pub(crate) const fn named(event: &'static str) -> Self {
        Self { event, shard: None, peer: None }
    }

    const fn shard(self, shard: u16) -> Self {
        Self { shard: Some(shard), ..self }
    }

    pub(crate) const fn peer(self, peer: NodeId) -> Self {
        Self { peer: Some(peer), ..self }
    }
}

impl Notice {
    /// Returns what it is about.
    #[must_use]
    pub fn subject(&self) -> Subject {
        let named = Subject::named;
        match *self {
            Self::Diverged { shard, peer } => named("replicas_diverged").shard(shard).peer(peer),
            Self::Restored { shard, peer, .. } => named("rows_restored").shard(shard).peer(peer),
            Self::Unrepaired { shard, peer } => named("repair_failed").shard(shard).peer(peer),
            Self::Damaged { shard, .. } => named("shard_damaged").shard(shard),
            Self::Emptied { shard } => named("shard_emptied").shard(shard),
            Self::SyncFailed { shard, peer, .. } => named("sync_failed").shard(shard).peer(peer),
            Self::Superseded { .. } => named("write_superseded"),
            Self::LogNotKept { owner } => named("log_not_kept").peer(owner),
            Self::IncarnationRenewed { shard } => named("incarnation_renewed").shard(shard),
            Self::RolledBack { shard, peer, .. } | Self::IncarnationRetired { shard, peer } => {
                named("old_data").shard(shard).peer(peer)
            }
            Self::IncarnationOutdated { .. } => named("old_data"),
            Self::Unlogged { peer } => named("log_tail_lost").peer(peer),
            Self::Reminted { shard, peer, .. } => named("writes_reissued").shard(shard).peer(peer),
            Self::Rewound { .. } => named("writes_rolled_back"),
            Self::Cluster(ref notice) => notice.subject(),
            Self::Clock(notice) => notice.subject(),
            Self::Role(notice) => notice.subject(),
        }
    }

    /// Whether it is part of normal operation, and so no warning.
    #[must_use]
    pub const fn is_routine(&self) -> bool {
        use RoleChange::{Elected, TookOver};
        matches!(self, Self::Role(RoleNotice { change: Elected | TookOver(_), .. }))
    }
}

const OLD: &str = "the data here is an old copy";
const FETCHED: &str = "is being fetched from other replicas";
const REFETCH: &str =
    "The node starts a new incarnation, and fetches every shard before serving reads from it";

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Diverged { shard, peer: NodeId(peer) } => write!(
                f,
                "shard {shard} differs from node {peer} despite equal clocks: rows were lost"
            ),
            Self::Restored { shard, peer, count } => {
                write!(f, "{count} lost versions of shard {shard} restored from node {}", peer.0)
            }
            Self::Unrepaired { shard, peer } => {
                write!(f, "shard {shard} still differs from node {} after its repair", peer.0)
            }
            Self::Damaged { shard, is_usable: true } => {
                write!(f, "rows of shard {shard} are missing on disk: restoring them from peers")
            }
            Self::Damaged { shard, is_usable: false } => write!(
                f,
                "shard {shard} is damaged: it is quarantined, and will be fetched again from a \
                 replica with a complete copy"
            ),
            Self::IncarnationRenewed { shard } => write!(
                f,
                "starting a new incarnation, because this node's own writes to shard {shard} are \
                 being fetched from other nodes"
            ),
            Self::Emptied { shard } => write!(f, "shard {shard} was emptied, and {FETCHED}"),
            Self::SyncFailed { shard, peer: NodeId(peer), why } => {
                write!(f, "shard {shard} was not fetched from node {peer}; retrying: {why}")
            }
            Self::Superseded { key } => describe_superseded(f, key),
            Self::LogNotKept { owner } => write!(
                f,
                "node {} is down or far behind, and the log is larger than `log_size_max` or the \
                 free disk space: it is no longer kept for that node, which will need a \
                 snapshot sync",
                owner.0
            ),
            Self::RolledBack { shard, peer: NodeId(peer), unknown } => write!(
                f,
                "node {peer} has up to {unknown} writes to shard {shard} that this node once had: \
                 {OLD}, or its log has lost them. {REFETCH}"
            ),
            Self::Unlogged { peer: NodeId(peer) } => {
                write!(f, "a crash truncated the log: its end is being fetched from node {peer}")
            }
            Self::Reminted { shard, peer: NodeId(peer), count } => write!(
                f,
                "{count} writes to shard {shard} exist only on this node, and node {peer} no \
                 longer accepts their incarnation: {OLD}. They are being written again"
            ),
            Self::Rewound { count } => write!(
                f,
                "no longer primary: {count} changes were not committed, and their clients got \
                 errors. They take effect only if the next primary has them when it takes over"
            ),
            Self::IncarnationRetired { shard, peer: NodeId(peer) } => write!(
                f,
                "node {peer} has retired this node's incarnation in shard {shard}: {OLD}. {REFETCH}"
            ),
            Self::IncarnationOutdated { reported } => write!(
                f,
                "other members know incarnation {} of this node, but the node has no record of it: \
                 {OLD}. {REFETCH}",
                reported.0
            ),
            Self::Cluster(notice) => notice.fmt(f),
            Self::Clock(notice) => notice.fmt(f),
            Self::Role(notice) => notice.fmt(f),
        }
    }
}

fn describe_superseded(f: &mut fmt::Formatter<'_>, (keyspace, key): &KeyOf) -> fmt::Result {
    let name = api::keyspace_name(*keyspace);
    if key.is_empty() {
        write!(f, "keys of {name} that cannot be named may have been written")?;
    } else {
        write!(f, "the key \"{}\" of {name} was written", key.escape_ascii())?;
    }
    f.write_str(" by the former home during a forced move, outside the new order")
}
