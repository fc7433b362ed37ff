//! The members as this node knows them, and its gossip state.

use std::ops::Range;

use causality::{Incarnation, Instant, Millis, NodeId};
use gossip::{Generation, Gossip, Identity};
use placement::{View, ViewHash};
use sorted::VecMap;
use wire::{Roster, RosterHash};

use super::homes::Homes;
use super::roster;
use super::roster::{Announced, SavedMembership};
use super::topology::Topology;
use crate::config::{Config, Origin};

/// This node's roster, base view and gossip state.
#[derive(Debug)]
pub(crate) struct Membership {
    pub(crate) gossip: Gossip,
    pub(crate) roster: Roster,
    /// What the roster's homes mean for this node.
    pub(crate) homes: Homes,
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
    /// The incarnations between the last one that has passed the startup check on this disk, and
    /// this start. If a peer knows one of them, the disk is an old copy.
    pub(crate) skipped: Range<Incarnation>,
    /// Since when this node has had no link to some members; see [`super::absences`].
    pub(crate) unlinked: VecMap<NodeId, Millis>,
    /// Whether this node may earn the first rank of the cluster. It is never saved.
    pub(crate) may_found: bool,
    /// Whether there is progress that a restart would lose without a checkpoint.
    pub(crate) is_unsaved: bool,
    /// The roster of a change that an operator has requested since the last turn.
    pub(crate) ordered: Option<Roster>,
    /// Counts the changes of the roster, for drivers.
    pub(crate) version: u64,
}

impl Membership {
    /// Starts from the saved roster and base view, or else from the configuration.
    pub(crate) fn new(
        now: Instant,
        started: Millis,
        config: &Config,
        saved: Option<&SavedMembership>,
    ) -> Result<Self, String> {
        let is_new = saved.is_none();
        let mut roster =
            saved.map_or_else(|| roster::first(config), |one| Ok(one.roster.clone()))?;
        let base = saved.map_or(&roster.view, |saved| &saved.base).clone();
        // Peers' addresses may have changed while this node was down.
        if let Origin::Admitted(admitted) = &config.gossip.origin {
            for (id, contact) in admitted.contacts.iter().filter(|(id, _)| **id != config.me) {
                let _ = roster::put_contact(&mut roster, *id, contact);
            }
        }
        if roster.view.get(config.me).is_none() {
            return Err(format!("node {} is not among the members", config.me.0));
        }
        let checked = config.checked_incarnation.unwrap_or(config.incarnation);
        let announced = if is_new { Announced::Current } else { Announced::Checked };
        roster::put_configured(&mut roster, started, config, announced);
        let trusted = saved.filter(|_| !config.is_old_copy);
        Ok(Self {
            gossip: start_gossip(now, config, Generation(started.0), &roster)?,
            view_hash: roster.view.hash(),
            roster_hash: roster::hash(&roster),
            homes: Homes::of(&roster, config),
            roster,
            base,
            since: now,
            rosters_sent: 0,
            is_new,
            unlinked: trusted.map(|saved| saved.unlinked.clone()).unwrap_or_default(),
            skipped: Incarnation(checked.0.saturating_add(1))..config.incarnation,
            may_found: config.gossip.origin == Origin::Founder && !config.gossip.awaits_init,
            is_unsaved: is_new || config.is_old_copy,
            ordered: None,
            version: 1,
        })
    }

    pub(super) fn note_roster_changed(&mut self) {
        self.roster_hash = roster::hash(&self.roster);
        self.version += 1;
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

/// Starts gossip with the other members.
pub(super) fn start_gossip(
    now: Instant,
    config: &Config,
    generation: Generation,
    roster: &Roster,
) -> Result<Gossip, String> {
    let mut seed = [0; 12];
    seed[..4].copy_from_slice(&config.me.0.to_le_bytes());
    seed[4..].copy_from_slice(&generation.0.to_le_bytes());
    let seed = xxhash_rust::xxh3::xxh3_64(&seed);
    let (now, me) = (gossip::Millis(now.0), Identity { node: config.me, generation });
    let started = Gossip::new(now, gossip_config(config), me, seed);
    let mut gossip = started.map_err(|error| format!("gossip: {error}"))?;
    for peer in roster::other_members(roster, config.me) {
        gossip.handle(now, gossip::Event::PeerAdded(peer), &mut Vec::new());
    }
    Ok(gossip)
}

/// The key under which a node publishes how busy it is.
pub(crate) const LOAD_KEY: &str = "load";
