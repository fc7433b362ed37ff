//! The broadcast queue, with one rumour per subject. Status changes go before announcements, then
//! the least transmitted first. Each is sent a bounded number of times.
//!
//! Invariant: `order` and `queued` hold the same subjects; so the queue is bounded by the peers.

use std::collections::BTreeSet;

use causality::NodeId;
use sorted::VecMap;

use crate::message::{Claim, Rumor};

/// How often a rumour is transmitted per doubling of the cluster; more makes losses rarer.
const TRANSMITS_PER_DOUBLING: u32 = 2;

#[derive(Debug, Default)]
pub(crate) struct Rumors {
    queued: VecMap<NodeId, (Rank, Rumor)>,
    order: BTreeSet<(Rank, NodeId)>,
}

/// Which rumour goes first: the lower rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    urgency: Urgency,
    transmit_count: u32,
}

/// When many nodes start at once, their announcements must not delay the report of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    Verdict,
    Announcement,
}

impl Rumors {
    /// Queues a rumour, replacing an older one about the same node.
    pub(crate) fn enqueue(&mut self, rumor: Rumor) {
        self.forget(rumor.subject.node);
        self.put(Rank { urgency: urgency(&rumor), transmit_count: 0 }, rumor);
    }

    pub(crate) fn forget(&mut self, node: NodeId) {
        if let Some((rank, _)) = self.queued.remove(&node) {
            self.order.remove(&(rank, node));
        }
    }

    /// Picks rumours to piggyback on a message, none of them about the recipient.
    pub(crate) fn pick(&mut self, to: NodeId, count_max: usize, node_count: usize) -> Vec<Rumor> {
        let others = self.order.iter().map(|(_, node)| *node).filter(|node| *node != to);
        let chosen: Vec<NodeId> = others.take(count_max).collect();
        chosen
            .into_iter()
            .filter_map(|node| self.pick_one(node, transmit_max(node_count)))
            .collect()
    }

    fn pick_one(&mut self, node: NodeId, transmit_max: u32) -> Option<Rumor> {
        let (rank, rumor) = self.queued.remove(&node)?;
        self.order.remove(&(rank, node));
        let transmit_count = rank.transmit_count + 1;
        if transmit_count < transmit_max {
            self.put(Rank { transmit_count, ..rank }, rumor.clone());
        }
        Some(rumor)
    }

    fn put(&mut self, rank: Rank, rumor: Rumor) {
        let node = rumor.subject.node;
        self.order.insert((rank, node));
        self.queued.insert(node, (rank, rumor));
    }

    pub(crate) fn len(&self) -> usize {
        self.queued.len()
    }
}

const fn urgency(rumor: &Rumor) -> Urgency {
    match rumor.claim {
        // A later incarnation refutes something: that is a verdict too.
        Claim::Alive { .. } if rumor.incarnation.0 == 0 => Urgency::Announcement,
        Claim::Alive { .. } | Claim::Suspect { .. } | Claim::Down => Urgency::Verdict,
    }
}

const fn transmit_max(node_count: usize) -> u32 {
    let doublings = node_count.bit_width();
    TRANSMITS_PER_DOUBLING * (doublings + 1)
}

#[cfg(test)]
mod tests {
    use causality::NodeId;

    use super::{Rumors, transmit_max};
    use crate::ids::{Generation, Heartbeat, Identity, Incarnation};
    use crate::message::{Claim, Rumor};

    fn rumor(node: u32) -> Rumor {
        let subject = Identity { node: NodeId(node), generation: Generation(1) };
        Rumor { subject, incarnation: Incarnation(0), claim: Claim::Down }
    }

    fn subjects(rumors: &[Rumor]) -> Vec<u32> {
        rumors.iter().map(|rumor| rumor.subject.node.0).collect()
    }

    #[test]
    fn the_least_sent_rumor_goes_first_and_never_to_its_subject() {
        let mut rumors = Rumors::default();
        (1..=3).for_each(|node| rumors.enqueue(rumor(node)));
        assert_eq!(subjects(&rumors.pick(NodeId(1), 1, 8)), [2]);
        assert_eq!(subjects(&rumors.pick(NodeId(9), 2, 8)), [1, 3]);
        assert_eq!(subjects(&rumors.pick(NodeId(9), 9, 8)), [1, 2, 3]);
    }

    #[test]
    fn a_down_rumor_has_priority_over_alive_rumors() {
        let mut rumors = Rumors::default();
        for node in 1..=50 {
            let claim = Claim::Alive { heartbeat: Heartbeat(1) };
            rumors.enqueue(Rumor { claim, ..rumor(node) });
        }
        rumors.enqueue(rumor(99));
        for _ in 0..transmit_max(8) {
            assert_eq!(subjects(&rumors.pick(NodeId(9), 2, 8))[0], 99);
        }
    }

    #[test]
    fn a_rumor_stops_at_its_transmit_limit_until_requeued() {
        let mut rumors = Rumors::default();
        rumors.enqueue(rumor(1));
        for _ in 0..transmit_max(8) {
            assert_eq!(rumors.pick(NodeId(9), 4, 8).len(), 1);
        }
        assert_eq!((rumors.pick(NodeId(9), 4, 8).len(), rumors.len()), (0, 0));
        rumors.enqueue(rumor(1));
        assert_eq!(rumors.pick(NodeId(9), 4, 8).len(), 1);
    }
}
