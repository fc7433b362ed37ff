//! The roster: members and their addresses, merged from any peer and saved across restarts.
//!
//! Invariant: merging is commutative, associative and idempotent; a merged view is saved before it
//! is sent to any peer.

use causality::{Incarnation, Millis, NodeId};
use codec::{Coded, coded_struct};
use placement::{
    Change, Epoch, Member, MemberState, PlacementVersion, SLOT_COUNT, SettingsRecord, View, Weight,
};
use sorted::VecMap;
use storage::{Store, StoreError};
use wire::{Contact, Rank, Roster, RosterHash, ShardId};

use super::homes;
use crate::config::{Config, Origin};
use crate::losses::unconfirmed::Filter;

/// The roster's shard number in the store: after the shards and the fallback replicas.
const fn place(shards: u16) -> u16 {
    2 * shards
}

/// The membership state that a node saves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SavedMembership {
    pub(crate) roster: Roster,
    /// The last view under which every owner had bootstrapped its shards.
    pub(crate) base: View,
    /// The shards that this node has not bootstrapped yet.
    pub(crate) bootstrapping: Vec<u16>,
    /// The replicas that rank below `Whole`.
    pub(crate) ranks: VecMap<ShardId, Rank>,
    /// See [`crate::context::freshness::Settling`].
    pub(crate) settled_until: Millis,
    /// See [`super::absences`].
    pub(crate) unlinked: VecMap<NodeId, Millis>,
    /// The keys that were removed for their TTL while some member could still renew them.
    pub(crate) removals: Filter,
}

coded_struct!(SavedMembership {
    roster,
    base,
    bootstrapping,
    ranks,
    settled_until,
    unlinked,
    removals
});

impl SavedMembership {
    /// Reads the saved state, if any. Its place tells the number of shards: no later one is used.
    pub(crate) fn read(store: &mut dyn Store) -> Result<Option<Self>, String> {
        for shard_count in (0..=SLOT_COUNT.ilog2()).rev().map(|bits| 1 << bits) {
            let bytes = store.state(place(shard_count)).map_err(|error| error.to_string())?;
            let Some(bytes) = bytes else { continue };
            return Self::from_bytes(&bytes)
                .map(Some)
                .map_err(|error| format!("the stored membership is damaged: {error}"));
        }
        Ok(None)
    }

    /// Saves the state; the next checkpoint makes it durable.
    pub(crate) fn write(&self, store: &mut dyn Store, shards: u16) -> Result<(), StoreError> {
        store.set_state(place(shards), &self.to_bytes())
    }

    /// Removes all states of a node that has no data.
    pub(crate) fn erase(store: &mut dyn Store, shards: u16) -> Result<(), StoreError> {
        for shard in 0..=place(shards) {
            if store.state(shard)?.is_some() {
                store.drop_shard(shard)?;
            }
        }
        Ok(())
    }
}

/// The initial roster of a node without saved state.
pub(super) fn first(config: &Config) -> Result<Roster, String> {
    match &config.gossip.origin {
        Origin::Founder => Ok(founding(config)),
        Origin::Admitted(roster) => Ok(Roster::clone(roster)),
        Origin::Member => Err(format!(
            "node {} has no stored membership: join it to the cluster again",
            config.me.0
        )),
    }
}

/// The roster of a new cluster: all configured members.
pub(super) fn founding(config: &Config) -> Roster {
    let members = config.members.iter().map(|member| Member {
        id: member.id,
        incarnation: Incarnation(0),
        state: MemberState::Active,
        datacenter: member.datacenter.clone(),
        rack: member.rack.clone(),
        weight: Weight::default(),
    });
    let view = View::restore(members, PlacementVersion::V1, Epoch(1));
    Roster {
        view: view.with_settings(SettingsRecord::founding(config.settings())),
        ..Roster::default()
    }
}

/// Merges the newer entries of `other`.
pub(super) fn merge(roster: &mut Roster, other: &Roster) -> Change {
    let mut change =
        if roster.view == other.view { Change::Nothing } else { roster.view.merge(&other.view) };
    for (id, contact) in &other.contacts {
        if put_contact(roster, *id, contact) == Change::Changed {
            change = Change::Changed;
        }
    }
    for (keyspace, record) in &other.homes {
        if homes::merge(roster.homes.entry(*keyspace).or_default(), record) == Change::Changed {
            change = Change::Changed;
        }
    }
    if roster.past.merge(&other.past) { Change::Changed } else { change }
}

/// Keeps a contact if it is later than the known one.
pub(super) fn put_contact(roster: &mut Roster, id: NodeId, contact: &Contact) -> Change {
    if roster.contacts.get(&id).is_some_and(|known| known >= contact) {
        return Change::Nothing;
    }
    roster.contacts.insert(id, contact.clone());
    Change::Changed
}

/// The other members, except removed ones.
pub(crate) fn other_members(roster: &Roster, me: NodeId) -> impl Iterator<Item = NodeId> {
    let members = roster.view.members().filter(|member| !member.state.is_out());
    members.map(|member| member.id).filter(move |id| *id != me)
}

/// The incarnation that a member has announced; 0 if it has announced none.
pub(crate) fn incarnation_of(roster: &Roster, id: NodeId) -> Incarnation {
    roster.contacts.get(&id).map(|contact| contact.incarnation).unwrap_or_default()
}

/// Which incarnation a node tells its peers of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Announced {
    Current,
    /// The startup check is not over. Peers must keep the incarnation that they know: it may be
    /// the only evidence that the disk is an old copy, and this process may die before it acts.
    Checked,
}

/// Adds the configured addresses. This node's own get a new stamp if they have changed; those of
/// other nodes only fill gaps.
pub(super) fn put_configured(
    roster: &mut Roster,
    now: Millis,
    config: &Config,
    announced: Announced,
) {
    let own = config.gossip.contacts.iter().find(|(id, ..)| *id == config.me);
    let (redis, peers) =
        own.map(|(_, redis, peers)| (redis.clone(), peers.clone())).unwrap_or_default();
    let ports = config.gossip.ports;
    let known = roster.contacts.get(&config.me);
    let checked = config.checked_incarnation.filter(|_| announced == Announced::Checked);
    let incarnation =
        checked.map_or(config.incarnation, |it| it.max(incarnation_of(roster, config.me)));
    let is_known = known.is_some_and(|one| {
        (&one.redis, &one.peers, one.ports) == (&redis, &peers, ports)
            && (one.incarnation == incarnation || checked.is_some())
    });
    if !is_known {
        let after = known.map_or(0, |known| known.stamp + 1);
        let contact = Contact { stamp: now.0.max(after), incarnation, redis, peers, ports };
        let _ = put_contact(roster, config.me, &contact);
    }
    for (id, redis, peers) in &config.gossip.contacts {
        let first = || Contact { redis: redis.clone(), peers: peers.clone(), ..Contact::default() };
        roster.contacts.entry(*id).or_insert_with(first);
    }
}

/// Hashes a roster without its epoch, in which equal rosters may differ.
pub(super) fn hash(roster: &Roster) -> RosterHash {
    let Roster { view, contacts, homes, past } = roster;
    let mut bytes = view.hash().to_bytes();
    contacts.put(&mut bytes);
    homes.put(&mut bytes);
    past.put(&mut bytes);
    RosterHash(xxhash_rust::xxh3::xxh3_64(&bytes))
}

#[cfg(test)]
mod tests {
    use storage::MemoryStore;
    use wire::{HomeChoice, HomeRecord, MoveStep};

    use super::*;

    fn member(id: u32, state: MemberState) -> Member {
        Member {
            id: NodeId(id),
            incarnation: Incarnation(1),
            state,
            datacenter: "a".into(),
            rack: "r".into(),
            weight: Weight::default(),
        }
    }

    fn random_roster(rng: &mut fastrand::Rng) -> Roster {
        let mut roster = Roster::default();
        for id in 1..6 {
            if rng.bool() {
                let state = MemberState::from_bytes(&[rng.u8(1..=5)]).unwrap();
                let _ = roster.view.merge_member(member(id, state));
            }
            let contact = Contact { stamp: rng.u64(..3), ..Contact::default() };
            let _ = put_contact(&mut roster, NodeId(rng.u32(1..6)), &contact);
            let choice = HomeChoice { revision: rng.u64(1..3), home: None, is_forced: rng.bool() };
            let steps = [(NodeId(id), MoveStep::from_bytes(&[rng.u8(..4)]).unwrap())].into();
            let known = roster.homes.entry(cells::Keyspace(rng.u32(1..3))).or_default();
            let fenced = [(NodeId(id), [rng.u16(..3)].into())].into();
            let record = HomeRecord { choice, steps, may_skip_absent: rng.bool(), fenced };
            let _ = homes::merge(known, &record);
            roster.past.is_founded = rng.bool();
            roster.past.ranked.insert(NodeId(rng.u32(1..9)), Incarnation(rng.u32(1..4)));
            roster.past.note_loss("a", rng.u16(..3), Millis(rng.u64(..9)));
        }
        roster
    }

    #[test]
    fn roster_merge_is_order_independent() {
        for seed in 0..500 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut rosters: Vec<Roster> = (0..3).map(|_| random_roster(&mut rng)).collect();
            let merged = |rosters: &[Roster]| {
                let mut all = Roster::default();
                for one in rosters {
                    let _ = merge(&mut all, one);
                }
                assert_eq!(merge(&mut all, &rosters[0]), Change::Nothing, "seed {seed}");
                hash(&all)
            };
            let before = merged(&rosters);
            rng.shuffle(&mut rosters);
            assert_eq!(merged(&rosters), before, "seed {seed}");
        }
    }

    #[test]
    fn a_stored_roster_round_trips_and_truncation_is_an_error() {
        let mut rng = fastrand::Rng::with_seed(3);
        let (roster, base) = (random_roster(&mut rng), random_roster(&mut rng).view);
        let ranks = [(ShardId(7), Rank::None), (ShardId(8), Rank::Local)].into();
        let bootstrapping = vec![0, 7, 1023];
        let kept = SavedMembership {
            roster,
            base,
            bootstrapping,
            ranks,
            settled_until: Millis(9),
            unlinked: [(NodeId(2), Millis(7))].into(),
            removals: Filter::default(),
        };
        let mut store = MemoryStore::new();
        assert_eq!(SavedMembership::read(&mut store), Ok(None));
        kept.write(&mut store, 1024).unwrap();
        assert_eq!(SavedMembership::read(&mut store), Ok(Some(kept.clone())));
        let bytes = kept.to_bytes();
        store.set_state(place(1024), &bytes[..bytes.len() - 1]).unwrap();
        assert!(SavedMembership::read(&mut store).is_err());
    }
}
