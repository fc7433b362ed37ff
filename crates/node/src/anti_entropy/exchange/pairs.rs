//! Which shards two nodes compare.
//!
//! Within a datacenter, they compare all shards that both own, before or after the current
//! membership change. A node that still holds a shard it no longer owns compares it with every
//! owner. Between two datacenters, one pair of owners compares each shard, and the pair rotates
//! every round: what one pair fetches spreads within its datacenters, and a pair that is down
//! blocks nothing. The turn is derived from the round's timestamp, so both sides agree on it, and
//! advances by one per round, so that no pair is always skipped.

use causality::{Millis, NodeId};
use sorted::CompactSort as _;

use crate::cluster::levels::Owner;
use crate::cluster::topology::Topology;

/// The number of a round, derived from its timestamp. It selects the pair that compares a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Turn(u64);

impl Turn {
    pub(crate) fn at(moment: Millis, round_ms: u64) -> Self {
        Self(moment.0.checked_div(round_ms).unwrap_or(moment.0))
    }
}

/// Returns the local shards to compare with a peer in this round, in order.
pub(super) fn compared_shards(
    topology: &Topology,
    mut shards: Vec<u16>,
    me: NodeId,
    peer: NodeId,
    turn: Turn,
) -> Vec<u16> {
    let is_elected = |shard: &u16| is_elected(topology.all_owners(*shard), *shard, me, peer, turn);
    shards.retain(|shard| {
        topology.is_owner(*shard, peer) && (!topology.is_owner(*shard, me) || is_elected(shard))
    });
    shards
}

/// Returns whether two owners are the pair that compares a shard in this round.
fn is_elected(owners: &[Owner], shard: u16, left: NodeId, right: NodeId, turn: Turn) -> bool {
    let Some(left_at) = rank_of(owners, left) else { return false };
    let Some(right_at) = rank_of(owners, right) else { return false };
    let is_same_datacenter = left_at.datacenter == right_at.datacenter;
    let pairs = left_at.owner_count * right_at.owner_count;
    let turn = turn.0.wrapping_add(u64::from(shard)) % pairs;
    // Order the two by datacenter, so that both sides number the pairs alike.
    let (low, high) = if left_at.datacenter < right_at.datacenter {
        (left_at, right_at)
    } else {
        (right_at, left_at)
    };
    is_same_datacenter || turn == low.number * high.owner_count + high.number
}

/// An owner's position among those of its datacenter.
#[derive(Clone, Copy)]
struct Rank {
    datacenter: usize,
    number: u64,
    owner_count: u64,
}

fn rank_of(owners: &[Owner], node: NodeId) -> Option<Rank> {
    let datacenter = owners.iter().find(|owner| owner.node == node)?.datacenter;
    let mut nodes: Vec<NodeId> =
        owners.iter().filter(|o| o.datacenter == datacenter).map(|o| o.node).collect();
    nodes.compact_sort();
    let number = nodes.iter().position(|one| *one == node)? as u64;
    Some(Rank { datacenter, number, owner_count: nodes.len() as u64 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::levels::OwnerStatus;

    fn owner(id: u32, datacenter: usize) -> Owner {
        Owner {
            node: NodeId(id),
            datacenter,
            is_local: datacenter == 0,
            status: OwnerStatus::Current,
        }
    }

    #[test]
    fn one_cross_datacenter_pair_is_elected_per_turn_in_rotation() {
        let owners = [owner(3, 0), owner(1, 0), owner(7, 1), owner(2, 0), owner(5, 1)];
        for shard in [0, 1, 700] {
            let mut seen = std::collections::BTreeSet::new();
            for turn in 0..6 {
                let at = Turn::at(Millis(5_000_100 + turn * 3_000), 3_000);
                let mut elected = Vec::new();
                for left in [1, 2, 3].map(NodeId) {
                    for right in [5, 7].map(NodeId) {
                        let is = is_elected(&owners, shard, left, right, at);
                        assert_eq!(is, is_elected(&owners, shard, right, left, at));
                        elected.extend(is.then_some((left, right)));
                    }
                }
                assert_eq!(elected.len(), 1, "shard {shard}, turn {turn}");
                seen.extend(elected);
            }
            assert_eq!(seen.len(), 6);
        }
    }

    #[test]
    fn local_owners_always_pair_and_non_owners_never_do() {
        let owners = [owner(1, 0), owner(2, 0), owner(3, 0), owner(4, 1)];
        for turn in (0..9).map(Turn) {
            assert!(is_elected(&owners, 1, NodeId(1), NodeId(3), turn));
            assert!(is_elected(&owners, 1, NodeId(3), NodeId(2), turn));
            assert!(!is_elected(&owners, 1, NodeId(1), NodeId(9), turn));
        }
    }
}
