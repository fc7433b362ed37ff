//! Rewinding: replicas take their last operations back by returning to the store's checkpoint and
//! replaying the log without them. So a write costs nothing for the chance that it is taken back.
//!
//! Invariant: apart from those operations a replica is as before. What a restart would lose because
//! it is in no log is carried over: sealing, truncation points, the horizon, what peers have
//! reported. Only a snapshot sync and repairs of rows since the checkpoint have to be done again.

use causality::{Clock, Dot, Millis};
use storage::{EntryRange, Proposal, Store};

use super::proposals::clock_of;
use crate::error::ReplicaError;
use crate::replica::{Condition, Replica};

impl Replica {
    /// Makes what was minted here from a dot on void. No other node may have it, so the dots are
    /// used again. [`rewind`] must follow at once.
    pub fn take_back(&mut self, store: &mut dyn Store, first: Dot) {
        assert_eq!(first.actor, self.me, "only its minter knows that an operation has not left");
        // The operation at which a replica has stopped serving is in its log, and not in its clock.
        let last = self.next_dot().counter - u64::from(self.condition == Condition::Serving);
        let range = EntryRange { actor: first.actor.bits(), first: first.counter, last };
        store.void(self.shard, range);
        self.proposals.undecided.void(range);
        self.withdraw(&clock_of([range].into_iter()));
    }

    /// Holds the proposals that were applied here, and makes no more. The actor must not mint
    /// again, and [`rewind`] must follow at once.
    pub fn hold_proposed(&mut self, store: &mut dyn Store) {
        self.set_proposing(false);
        self.withdraw(&clock_of(self.proposals.undecided.ranges(Proposal::Applied)));
        self.proposals.undecided.hold_all();
        store.hold_proposals(self.shard);
    }

    /// The rewind may fail and leave this clock in place. Peers would then be offered these dots.
    fn withdraw(&mut self, dots: &Clock) {
        self.state.applied = self.state.applied.difference(dots);
    }

    /// Takes over what the log does not have, from the replica as it was before the rewind.
    fn carry_over(&mut self, store: &mut dyn Store, old: Self) -> Result<(), ReplicaError> {
        self.time = old.time;
        self.reported = old.reported;
        self.covered_reports = old.covered_reports;
        self.conflicts = old.conflicts;
        self.changes = old.changes;
        self.uses = old.uses;
        self.watches = old.watches;
        self.proposals = old.proposals;
        self.races.extend(old.races);
        if old.condition != Condition::Serving {
            self.condition = old.condition;
            self.state.gone_digest = self.state.gone_digest.wrapping_add(1);
        }
        if self.condition != Condition::Serving {
            return Ok(());
        }
        self.state.has_losses |= old.state.has_losses;
        self.state.freezes.extend(old.state.freezes);
        for (actor, floor) in old.state.floors {
            self.state.raise_floor(actor, floor);
        }
        self.state.unconfirmed.extend(old.state.unconfirmed);
        self.end_replay(store);
        // Like a peer's news, this is learnt again if it does not fit yet.
        let _ = self.learn_sealed(store, &old.state.sealed);
        self.advance_horizon(store, old.state.horizon)
    }
}

/// Gives some replicas the rows of their logs, without void and held operations. One that the store
/// fails stops serving.
pub fn rewind(store: &mut dyn Store, now: Millis, replicas: &mut [&mut Replica]) {
    let mut shards = Vec::new();
    for replica in replicas.iter_mut() {
        shards.extend([replica.shard].into_iter().chain(replica.settings.spare_shard));
        replica.sync.take().into_iter().for_each(|sync| sync.unpin(store));
    }
    store.rewind(&shards);
    let reopened = match replay(store, now, replicas) {
        Ok(reopened) => reopened,
        Err(error) => return replicas.iter_mut().for_each(|replica| replica.stop_serving(&error)),
    };
    for (replica, reopened) in replicas.iter_mut().zip(reopened) {
        let old = std::mem::replace(*replica, reopened);
        if let Err(error) = replica.carry_over(store, old) {
            replica.stop_serving(&error);
        }
    }
}

/// Opens replicas again as after a start.
fn replay(
    store: &mut dyn Store,
    now: Millis,
    replicas: &[&mut Replica],
) -> Result<Vec<Replica>, ReplicaError> {
    assert!(replicas.is_sorted_by_key(|replica| replica.shard), "they are looked up by shard");
    let mut reopened = Vec::new();
    for old in replicas {
        reopened.push(Replica::open(old.shard, old.me, old.settings, store)?);
        #[cfg(feature = "mutation")]
        reopened.last_mut().into_iter().for_each(|new| new.mutation = old.mutation);
    }
    let mut entries = Vec::new();
    while store.replay(&mut entries)? {
        for entry in entries.drain(..) {
            if let Ok(index) = reopened.binary_search_by_key(&entry.shard, |it| it.shard) {
                reopened[index].replay(store, now, &entry)?;
            }
        }
    }
    Ok(reopened)
}

#[cfg(test)]
mod tests {
    use causality::{Actor, Counters, Incarnation, NodeId};
    use cells::{KeyAddress, Keyspace};
    use storage::MemoryStore;
    use wire::shard::Sealing;

    use super::*;
    use crate::Settings;

    #[test]
    fn a_rewind_that_fails_offers_nobody_what_was_to_be_taken_back() {
        let me = Actor::new(NodeId(1), Incarnation(1));
        let store = &mut MemoryStore::rewindable();
        let mut replica = Replica::open(0, me, Settings::default(), store).unwrap();
        replica.save_state(store).unwrap();
        let key = KeyAddress { keyspace: Keyspace(1), key: b"hits" };
        let now = Millis(9);
        replica.add(store, now, key, (1, None), &mut |_| ()).unwrap();
        let committed = replica.clock().clone();
        replica.set_proposing(true);
        replica.add(store, now, key, (1, None), &mut |_| ()).unwrap();

        replica.hold_proposed(store);
        store.fail_reads(true);
        rewind(store, now, &mut [&mut replica]);
        assert_ne!(replica.condition(), Condition::Serving);
        assert_eq!(replica.without_proposed(replica.clock().clone()), committed);
    }

    #[test]
    fn what_peers_were_promised_outlasts_a_rewind() {
        let [me, frozen, sealed] = [1, 2, 3].map(|node| Actor::new(NodeId(node), Incarnation(1)));
        let store = &mut MemoryStore::rewindable();
        let mut replica = Replica::open(0, me, Settings::default(), store).unwrap();
        replica.save_state(store).unwrap();
        let key = KeyAddress { keyspace: Keyspace(1), key: b"hits" };
        let now = Millis(9);
        replica.add(store, now, key, (1, None), &mut |_| ()).unwrap();
        replica.handle_sealing(store, &Sealing::Freeze { actor: frozen, ballot: 1 }).unwrap();
        replica.seal(store, sealed, &Counters::default()).unwrap();
        replica.advance_horizon(store, Millis(5)).unwrap();
        replica.report(NodeId(2), Clock::new());
        let before = replica.summary();

        let (dot, _) = replica.add(store, now, key, (1, None), &mut |_| ()).unwrap().unwrap();
        replica.take_back(store, dot);
        rewind(store, now, &mut [&mut replica]);
        assert_eq!(replica.summary(), before);
        assert!(replica.is_frozen(Dot::new(frozen, 1)));
        assert!(replica.sealed().is_retired(sealed));
        assert!(replica.reported_by(NodeId(2)).is_some());
    }
}
