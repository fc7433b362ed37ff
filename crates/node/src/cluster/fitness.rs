//! Fitness: one measure by which primaries, and the leaders of linearizable keyspaces, give way.
//!
//! Each node measures its own once a round, and tells its contacts with its view. It only chooses
//! who leads: safety never rests on it.

use causality::NodeId;
use sorted::{VecMap, VecSet};
use wire::Fitness;

use crate::context::Context;

/// For how long a difference must last before anybody gives way. Nodes notice the loss of a
/// datacenter at different times, and that must move nothing.
pub(crate) const LASTING_MS: u64 = 2_000;

pub(crate) fn measure_fitness(cx: &mut Context) {
    let far = cx.other_members().filter(|peer| !cx.topology.is_near(*peer));
    let heard: Vec<NodeId> = far.filter(|peer| cx.is_responsive(*peer)).collect();
    // Gossip takes many seconds to suspect all nodes of a datacenter.
    let watched = heard.iter().filter(|peer| cx.is_watched(**peer));
    let datacenters: VecSet<&str> = watched.filter_map(|peer| cx.datacenter_of(*peer)).collect();
    let datacenter_count = datacenters.len() as u64;
    let node_count = if cx.membership.homes.homed.is_empty() { 0 } else { heard.len() as u64 };
    cx.fitness = Fitness { has_room: cx.store.admit().is_ok(), datacenter_count, node_count };
}

impl Context {
    pub(crate) fn fitness_of(&self, node: NodeId) -> Fitness {
        self.peers.get(&node).map_or(self.fitness, |peer| peer.standing.fitness)
    }

    /// The datacenters that this node hears, or is in, and that are less fit than another of those.
    /// A datacenter is as fit as its fittest node, which will be its primary.
    pub(crate) fn less_fit_datacenters(&self) -> VecSet<&str> {
        let watched = self.other_members().filter(|peer| self.is_watched(*peer));
        let heard = watched.filter(|peer| self.is_responsive(*peer));
        let mut datacenters: VecMap<&str, Fitness> = VecMap::new();
        for node in heard.chain([self.config.me]) {
            let best = datacenters.entry(self.datacenter_of(node).unwrap_or_default()).or_default();
            // Each datacenter has another number of nodes to hear from.
            *best = Fitness { node_count: 0, ..self.fitness_of(node) }.max(*best);
        }
        let best = datacenters.values().copied().max();
        datacenters.into_iter().filter(|(_, it)| Some(*it) < best).map(|(name, _)| name).collect()
    }
}
