//! Rounds and exchanges: hashes first, lists only where they differ, deltas only where needed.

use causality::NodeId;

use super::Gossip;
use crate::event::Output;
use crate::ids::StateHash;
use crate::message::{Body, Claim, Delta, Digest, Page, Rumor};
use crate::timers::Timer;

/// The rounds after its start in which a node announces itself. Two rising heartbeats show peers
/// that it is alive; the third covers a lost one. They are spaced out so that each spreads as a
/// separate rumour.
const ANNOUNCING_ROUNDS: [u64; 3] = [1, 4, 7];

/// How many unknown peers a round also contacts, so that a joiner soon knows which are alive.
const GREET_COUNT_MAX: usize = 16;

impl Gossip {
    pub(super) fn run_round(&mut self, out: &mut Vec<Output>) {
        self.timers.set(Timer::Round, self.now.plus(self.config.round_interval));
        self.heartbeat.0 += 1;
        if ANNOUNCING_ROUNDS.contains(&self.heartbeat.0) {
            self.announce();
        }
        let hash = self.store.hash();
        for node in self.pick_partners() {
            self.send(node, Body::Hash { hash }, out);
        }
        let greeted = pick(&mut self.rng, self.peers.unknown(), GREET_COUNT_MAX);
        for node in greeted {
            let probe = self.new_probe_id();
            self.send(node, Body::Ping { probe }, out);
        }
    }

    /// Picks random reachable peers, and others if there are too few, so that an isolated node
    /// reconnects. Always includes a down peer if there is one, so that a node that was declared
    /// down during a partition is contacted when it heals.
    fn pick_partners(&mut self) -> Vec<NodeId> {
        let fanout = self.config.fanout;
        let mut partners = pick(&mut self.rng, self.peers.reachable(), fanout);
        let missing = fanout - partners.len();
        partners.extend(pick(&mut self.rng, self.peers.unknown(), missing));
        let missing = fanout - partners.len();
        partners.extend(pick(&mut self.rng, self.peers.down(), missing.max(1)));
        partners
    }

    pub(super) fn announce(&mut self) {
        let claim = Claim::Alive { heartbeat: self.heartbeat };
        self.rumors.enqueue(Rumor { subject: self.me, incarnation: self.incarnation, claim });
    }

    pub(super) fn answer_hash(&mut self, theirs: StateHash) -> Option<Body> {
        let hash = self.store.hash();
        if hash == theirs {
            return None;
        }
        let page = self.store.page(&mut self.rng, self.config.body_bytes_max());
        Some(Body::Syn { hash, page })
    }

    pub(super) fn answer_page(&mut self, mut page: Page, out: &mut Vec<Output>) -> Option<Body> {
        let ahead = page.digests.iter().find(|digest| self.is_ahead_of_me(digest));
        if let Some(digest) = ahead {
            self.report_id_conflict(digest.identity, out);
        }
        page.digests.retain(|digest| self.may_discover(digest.identity.node));
        let bytes_max = self.config.body_bytes_max();
        let (deltas, wanted) = self.store.answer(&page, &mut self.rng, bytes_max);
        let is_empty = deltas.is_empty() && wanted.is_empty();
        (!is_empty).then_some(Body::SynAck { deltas, wanted })
    }

    pub(super) fn answer_wanted(&mut self, wanted: &[Digest]) -> Option<Body> {
        let bytes_max = self.config.body_bytes_max();
        let deltas = self.store.serve(wanted, &mut self.rng, bytes_max);
        (!deltas.is_empty()).then_some(Body::Ack { deltas })
    }

    pub(super) fn apply(&mut self, deltas: Vec<Delta>, out: &mut Vec<Output>) {
        for delta in deltas {
            let identity = delta.identity;
            if identity.node == self.me.node {
                // Only this node writes its map. A newer delta means an id conflict.
                if self.is_ahead_of_me(&Digest { identity, version: delta.through }) {
                    self.report_id_conflict(identity, out);
                }
                continue;
            }
            if !self.discover(identity, out) {
                continue;
            }
            let keys = self.store.apply(&delta).unwrap_or_default();
            out.extend(keys.into_iter().map(|key| Output::ValueChanged { identity, key }));
        }
    }

    /// Whether a digest shows a later state of this node's map than this node has written.
    fn is_ahead_of_me(&self, digest: &Digest) -> bool {
        let written = self.store.contents(self.me.node).map(|contents| contents.version);
        digest.identity.node == self.me.node
            && (digest.identity.generation, Some(digest.version)) > (self.me.generation, written)
    }
}

/// Picks `count` distinct nodes at random, or all of them if there are fewer.
pub(super) fn pick(rng: &mut fastrand::Rng, nodes: &[NodeId], count: usize) -> Vec<NodeId> {
    if nodes.len() <= count {
        return nodes.to_vec();
    }
    let mut picked: Vec<NodeId> = Vec::with_capacity(count);
    // Floyd's sampling (Bentley and Floyd, 1987): one draw per pick, however many are asked for.
    for index_max in nodes.len() - count..nodes.len() {
        let drawn = nodes[rng.usize(..=index_max)];
        picked.push(if picked.contains(&drawn) { nodes[index_max] } else { drawn });
    }
    picked
}

#[cfg(test)]
mod tests {
    use causality::NodeId;

    use super::pick;

    #[test]
    fn picks_are_distinct_and_uniform() {
        let nodes: Vec<NodeId> = (0..10).map(NodeId).collect();
        let mut rng = fastrand::Rng::with_seed(1);
        let mut counts = [0; 10];
        for _ in 0..3_000 {
            let mut picked = pick(&mut rng, &nodes, 3);
            picked.iter().for_each(|node| counts[node.0 as usize] += 1);
            picked.sort_unstable();
            picked.dedup();
            assert_eq!(picked.len(), 3);
        }
        assert!(counts.iter().all(|count| (750..1_050).contains(count)), "{counts:?}");
        assert_eq!(pick(&mut rng, &nodes, 20), nodes);
    }
}
