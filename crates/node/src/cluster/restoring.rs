//! The first state of a node whose cluster begins with restored data.

use causality::{Incarnation, Millis};
use cells::Keyspace;
use sorted::VecMap;
use storage::{Store, StoreError};
use wire::{HomeChoice, HomeRecord};

use super::roster::{self, SavedMembership};
use super::topology::Topology;
use crate::config::Config;
use crate::losses::unconfirmed::Filter;

/// Returns the shards that a node owns in the cluster that it founds.
///
/// # Errors
/// The members cannot hold the copies.
pub fn founding_shards(config: &Config) -> Result<Vec<u16>, String> {
    Ok(Topology::new(config, &roster::founding(config).view)?.shards_of(config.me))
}

/// Saves that a founder has all its shards, and the homes that the old cluster had. Returns the
/// keyspaces whose home is in a datacenter that this cluster lacks: they merge.
///
/// # Errors
/// The store failed.
pub fn save_restored_founder(
    config: &Config,
    store: &mut dyn Store,
    homes: &VecMap<Keyspace, HomeChoice>,
) -> Result<Vec<Keyspace>, StoreError> {
    let (mut roster, mut homeless) = (roster::founding(config), Vec::new());
    roster::put_configured(&mut roster, Millis(0), config, roster::Announced::Current);
    for (keyspace, old) in homes {
        let is_there = |name: &str| config.members.iter().any(|one| one.datacenter == name);
        let home = old.home.clone().filter(|it| it.is_everywhere() || is_there(&it.datacenter));
        homeless.extend((home != old.home).then_some(*keyspace));
        // A later choice has other actors than the old groups, which are retired, and its groups
        // begin a new order.
        let choice = HomeChoice { revision: old.revision + 1, home, is_forced: false };
        roster.homes.insert(*keyspace, HomeRecord { choice, ..HomeRecord::default() });
    }
    roster.past.is_founded = true;
    roster.past.ranked.extend(config.members.iter().map(|member| (member.id, Incarnation(0))));
    let saved = SavedMembership {
        base: roster.view.clone(),
        roster,
        bootstrapping: Vec::new(),
        ranks: VecMap::new(),
        settled_until: Millis(0),
        unlinked: VecMap::new(),
        removals: Filter::default(),
    };
    saved.write(store, config.shard_count).map(|()| homeless)
}
