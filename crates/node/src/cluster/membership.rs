//! The members as this node knows them, and its gossip state.

use causality::{Instant, Millis, NodeId};
use gossip::{Generation, Gossip, Identity};
use placement::{View, ViewHash};
use wire::{Roster, RosterHash};

use super::roster;
use super::topology::Topology;
use crate::config::{Config, Origin};

/// What this node knows of the others.
#[derive(Debug)]
pub(crate) struct Membership {
    pub(crate) gossip: Gossip,
    /// The settings, for starting the machine again under a higher generation.
    pub(super) config: gossip::Config,
    pub(crate) roster: Roster,
    pub(crate) view_hash: ViewHash,
    pub(super) roster_hash: RosterHash,
    /// The last view under which every owner had bootstrapped its shards.
    pub(crate) base: View,
    /// When this node adopted the current view.
    pub(super) since: Instant,
    /// How many peers were sent addresses since the last round.
    pub(super) rosters_sent: u32,
    /// Whether the store had no saved membership, so that this may be the first start.
    pub(crate) is_new: bool,
    /// Whether there is progress that a restart would lose without a checkpoint.
    pub(crate) is_unsaved: bool,
    /// The roster of a change that an operator has requested since the last turn.
    pub(super) ordered: Option<Roster>,
    /// Counts the changes of the roster, for drivers.
    pub(crate) version: u64,
}

impl Membership {
    /// Starts from the saved roster and base view, or else from the configuration.
    pub(crate) fn new(
        (now, started): (Instant, Millis),
        config: &Config,
        kept: Option<(Roster, View)>,
    ) -> Result<Self, String> {
        let is_new = kept.is_none();
        let (mut roster, base) = match kept {
            Some(mut kept) => {
                // Peers' addresses may have changed while this node was down.
                if let Origin::Admitted(admitted) = &config.gossip.origin {
                    let others = admitted.contacts.iter().filter(|(id, _)| **id != config.me);
                    others.for_each(|(id, contact)| {
                        let _ = roster::put_contact(&mut kept.0, *id, contact.clone());
                    });
                }
                kept
            }
            None => {
                let roster = roster::first(config)?;
                let base = roster.view.clone();
                (roster, base)
            }
        };
        if roster.view.get(config.me).is_none() {
            return Err(format!("node {} is not among the members", config.me.0));
        }
        roster::put_configured(&mut roster, started, config);
        let settings = gossip_config(config);
        let gossip = start(
            now,
            &settings,
            Identity { node: config.me, generation: Generation(started.0) },
            peers_of(&roster, config.me),
        )?;
        Ok(Self {
            gossip,
            config: settings,
            view_hash: roster.view.hash(),
            roster_hash: roster::hash(&roster),
            roster,
            base,
            since: now,
            rosters_sent: 0,
            is_new,
            is_unsaved: is_new,
            ordered: None,
            version: 1,
        })
    }

    /// Computes the topology, including the base view, which the last incarnation may have used.
    pub(crate) fn topology(&self, config: &Config) -> Result<Topology, String> {
        let mut topology = Topology::new(config, &self.roster.view)?;
        if self.base != self.roster.view {
            topology.set_base(&self.base)?;
            topology.add_earlier_view(&self.base, &self.roster.view)?;
        }
        Ok(topology)
    }

    /// Every other node that is or was a member: a removed node may still have data.
    pub(crate) fn others(&self, me: NodeId) -> Vec<NodeId> {
        let members = self.roster.view.members().map(|member| member.id);
        members.filter(|id| *id != me).collect()
    }

    /// When gossip is due next.
    pub(crate) fn next_deadline(&self) -> Instant {
        Instant(self.gossip.next_deadline().0)
    }
}

/// The other members, the removed ones apart.
pub(super) fn peers_of(roster: &Roster, me: NodeId) -> Vec<NodeId> {
    let members = roster.view.members().filter(|one| !one.state.is_out());
    members.map(|one| one.id).filter(|id| *id != me).collect()
}

fn gossip_config(config: &Config) -> gossip::Config {
    let interval = gossip::Millis(config.gossip.interval_ms);
    gossip::Config {
        round_interval: interval,
        probe_interval: interval,
        probe_timeout: gossip::Millis(config.gossip.interval_ms / 2),
        suspicion_base: gossip::Millis(config.gossip.interval_ms * 42 / 10),
        suspicion_per_doubling: gossip::Millis(config.gossip.interval_ms / 10),
        fanout: config.gossip.fanout,
        ..gossip::Config::new(gossip::ClusterHash(config.cluster))
    }
}

/// Starts gossip with the given peers.
pub(super) fn start(
    now: Instant,
    config: &gossip::Config,
    me: Identity,
    peers: Vec<NodeId>,
) -> Result<Gossip, String> {
    let mut seed = [0; 12];
    seed[..4].copy_from_slice(&me.node.0.to_le_bytes());
    seed[4..].copy_from_slice(&me.generation.0.to_le_bytes());
    let seed = xxhash_rust::xxh3::xxh3_64(&seed);
    let now = gossip::Millis(now.0);
    let started = Gossip::new(now, config.clone(), me, seed);
    let mut gossip = started.map_err(|error| format!("gossip: {error}"))?;
    let mut outputs = Vec::new();
    for peer in peers {
        gossip.handle(now, gossip::Event::PeerAdded(peer), &mut outputs);
    }
    Ok(gossip)
}

/// The key under which a node publishes how busy it is.
pub(crate) const LOAD_KEY: &str = "load";
