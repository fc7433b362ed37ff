//! Notices about membership and the cluster's settings, for the operator.

use std::fmt;

use api::keyspace_name;
use causality::NodeId;
use cells::Keyspace;
use placement::Disagreement;

use crate::notice::Subject;

/// A notice about a node's place in the cluster; each is one log line.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterNotice {
    /// This node started alone, but peers know it as a member of their cluster: its disk was lost.
    MembershipLost {
        /// The number of other members, including former ones.
        count: usize,
    },
    /// A majority of this datacenter's owners of some shards had lost their data at the same time.
    QuorumForgot {
        /// The number of shards.
        count: usize,
    },
    /// A peer was founded with other settings, and is not talked to.
    PeerIncompatible {
        /// The peer.
        peer: NodeId,
        /// The first setting that differs.
        conflict: Disagreement,
    },
    /// A setting of the cluster has changed, and this node's configuration states the old value.
    FileOutdated(Disagreement),
    /// This node is no longer a member.
    Removed,
    /// Another datacenter has handed out what this node has.
    HomeNeeded {
        /// The keyspace.
        keyspace: Keyspace,
        /// What it was.
        what: Handout,
        /// The start of the key.
        key: Vec<u8>,
        /// The node that has taken it there.
        other: NodeId,
        /// The first datacenter by name: all nodes advise the same.
        datacenter: String,
    },
}

/// What only one client should get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handout {
    /// One that is popped from a list, a set or a sorted set.
    Element,
    /// The next entries of a stream, for a consumer group.
    Delivery,
    /// The sum of a counter, which becomes part of a key's name.
    Id,
}

impl ClusterNotice {
    pub(crate) const fn subject(&self) -> Subject {
        match *self {
            Self::MembershipLost { .. } => Subject::named("disk_lost"),
            Self::QuorumForgot { .. } => Subject::named("quorum_lost_data"),
            Self::PeerIncompatible { peer, .. } => Subject::named("peer_incompatible").peer(peer),
            Self::FileOutdated(_) => Subject::named("configuration_outdated"),
            Self::Removed => Subject::named("removed"),
            Self::HomeNeeded { other, .. } => Subject::named("home_needed").peer(other),
        }
    }
}

const OUTDATED: &str = "remove it from the configuration, or the next start will be refused";

impl fmt::Display for ClusterNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MembershipLost { count } => write!(
                f,
                "this node belongs to a cluster with {count} others, which know an earlier \
                 incarnation of it: its disk was lost. Every shard is fetched before use"
            ),
            Self::QuorumForgot { count } => write!(
                f,
                "most replicas of {count} shard(s) in this datacenter had lost their data. \
                 Everything on the remaining replicas was fetched, but acknowledged writes may be \
                 lost"
            ),
            Self::PeerIncompatible { peer, conflict } => {
                write!(f, "{conflict} at node {}, which is ignored until they agree", peer.0)
            }
            Self::FileOutdated(stated) => write!(f, "{stated} in the cluster now: {OUTDATED}"),
            Self::HomeNeeded { keyspace, what, key, other: NodeId(other), datacenter } => {
                let (name, key) = (keyspace_name(*keyspace), key.escape_ascii());
                match what {
                    Handout::Element => write!(f, "an element of \"{key}\" in {name} was popped")?,
                    Handout::Delivery => {
                        write!(f, "the next entry of \"{key}\" in {name} went to a consumer")?;
                    }
                    Handout::Id => {
                        write!(f, "the id in \"{key}\" of {name} came from INCR or HINCRBY")?;
                    }
                }
                write!(
                    f,
                    " here, and node {other} in another datacenter has taken it too. Queues, ids \
                     and locks need one order: `STARLING KEYSPACE {name} HOME {datacenter}`"
                )
            }
            Self::Removed => f.write_str(
                "this node was removed from the cluster: once `starling node list` shows that it \
                 has given up its shards, stop it and delete its data",
            ),
        }
    }
}
