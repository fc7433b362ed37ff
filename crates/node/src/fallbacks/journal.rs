//! The incarnations that fallback replicas have minted under: each only once, also after a restart.
//!
//! Each new one is an entry in the log of a shard of its own, written before anything is minted
//! under it. A node whose disk was lost, or restored from a backup, does not reuse earlier ones:
//! the least incarnation derives from the seconds since 2020 and from the incarnation of the node,
//! which is kept elsewhere.

use causality::{Actor, Incarnation, Millis};
use replica::ReplicaError;
use storage::{Entry, EntryId, Store};

/// Incarnations of fallback replicas have the top bit set; those of nodes do not.
const FALLBACK_BIT: u32 = 1 << 31;

/// The offset between the fallback incarnations of two consecutive node incarnations: more than
/// there are seconds in half a year, or fallback replicas that an incarnation could have begun
/// ahead of its clock.
const INCARNATION_SPAN: u32 = 1 << 24;

/// The offsets wrap after this many incarnations; by then the seconds have advanced.
const INCARNATION_COUNT: u32 = 64;

/// The actor of all journal entries.
const ACTOR: u64 = 0;

/// Seconds from 1970 to 2020, where incarnations begin.
pub(crate) const EPOCH_SECONDS: u64 = 1_577_836_800;

/// The last incarnation that was used.
#[derive(Debug)]
pub(super) struct Journal {
    shard: u16,
    incarnation: Incarnation,
    last: u32,
    is_repeating: bool,
}

impl Journal {
    pub(super) fn open(
        (shard, incarnation): (u16, Incarnation),
        store: &mut dyn Store,
        entries: &[Entry],
    ) -> Result<Self, ReplicaError> {
        let state = store.state(shard)?;
        let saved = state.and_then(|state| Some(u32::from_le_bytes(*state.first_chunk()?)));
        let own = entries.iter().filter(|entry| entry.shard == shard);
        let logged = own.map(|entry| entry.id.counter).max();
        let logged = logged.map_or(0, |counter| u32::try_from(counter).unwrap_or(u32::MAX));
        Ok(Self { shard, incarnation, last: saved.unwrap_or(0).max(logged), is_repeating: false })
    }

    /// Moves to the offset of a new node incarnation, since `last` may come from an old backup.
    pub(super) const fn begin_incarnation(&mut self, incarnation: Incarnation) {
        self.incarnation = incarnation;
    }

    /// A known-wrong rule: the next incarnation is the first again.
    pub(super) const fn repeat(&mut self) {
        self.is_repeating = true;
    }

    /// Takes an incarnation that no fallback replica ever had.
    pub(super) fn next(
        &mut self,
        store: &mut dyn Store,
        now: Millis,
    ) -> Result<Incarnation, ReplicaError> {
        if std::mem::take(&mut self.is_repeating) {
            return Ok(Incarnation(FALLBACK_BIT));
        }
        let seconds = (now.0 / 1_000).saturating_sub(EPOCH_SECONDS);
        let seconds = u32::try_from(seconds).unwrap_or(0);
        let least =
            seconds.saturating_add(self.incarnation.0 % INCARNATION_COUNT * INCARNATION_SPAN);
        let next = least.max(self.last.saturating_add(1)) & !FALLBACK_BIT;
        let counter = u64::from(next);
        store.append(self.shard, EntryId { actor: ACTOR, counter }, &[])?;
        store.forget(self.shard, ACTOR, counter - 1)?;
        self.last = next;
        Ok(Incarnation(next | FALLBACK_BIT))
    }

    pub(super) fn save(&self, store: &mut dyn Store) -> Result<(), ReplicaError> {
        if self.last > 0 {
            store.set_state(self.shard, &self.last.to_le_bytes())?;
        }
        Ok(())
    }
}

/// Returns whether an actor mints for a fallback replica, not for a node's own shards.
#[must_use]
pub const fn is_fallback_actor(actor: Actor) -> bool {
    is_fallback(actor.incarnation())
}

/// Returns whether an incarnation is one of a fallback replica.
pub(crate) const fn is_fallback(incarnation: Incarnation) -> bool {
    incarnation.0 & FALLBACK_BIT != 0
}

#[cfg(test)]
mod tests {
    use storage::MemoryStore;

    use super::*;

    #[test]
    fn incarnations_are_not_reused() {
        let mut store = MemoryStore::new();
        let place = (9, Incarnation(INCARNATION_COUNT));
        let mut journal = Journal::open(place, &mut store, &[]).unwrap();
        let early = Millis(1_000);
        let first = journal.next(&mut store, early).unwrap();
        let second = journal.next(&mut store, early).unwrap();
        assert!(is_fallback(first) && first < second);
        let late = Millis((EPOCH_SECONDS + 500) * 1_000);
        let third = journal.next(&mut store, late).unwrap();
        assert_eq!(third.0 & !FALLBACK_BIT, 500);
        let id = EntryId { actor: ACTOR, counter: 500 };
        let entry = Entry { shard: 9, id, record: Vec::new() };
        let mut saved = store.clone();
        journal.save(&mut saved).unwrap();
        for (mut store, entries) in [(store, vec![entry]), (saved, vec![])] {
            let mut again = Journal::open(place, &mut store, &entries).unwrap();
            assert!(again.next(&mut store, early).unwrap() > third, "clocks may go back");
        }
    }

    #[test]
    fn incarnations_are_not_reused_after_disk_loss() {
        let now = Millis((EPOCH_SECONDS + 200_000_000) * 1_000);
        let mut seen = std::collections::BTreeSet::new();
        for incarnation in 1..INCARNATION_COUNT {
            let mut store = MemoryStore::new();
            let mut journal =
                Journal::open((9, Incarnation(incarnation)), &mut store, &[]).unwrap();
            for _ in 0..1_000 {
                assert!(
                    seen.insert(journal.next(&mut store, now).unwrap()),
                    "incarnation {incarnation}"
                );
            }
        }
    }
}
