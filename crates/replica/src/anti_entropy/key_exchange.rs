//! Names the missing operations of specific keys.
//!
//! A read that consults other owners needs one key, not the shard. The requester sends the keys,
//! its clock, and the digest of each key's hash tree leaf. If the digests are equal, both sides
//! hold the same versions of the key, and nothing is named. Otherwise the source names all
//! operations that the requester lacks on the key's cells, and the clears that apply to the key.
//!
//! The operations on a key are found in the log. While few are missing they are read one by one;
//! after an outage, an index is built on the first request and kept up to date.

use causality::{Actor, Clock, Counters, Dot, HybridTime};
use cells::{CellAddress, Family, KeyAddress};
use merkle::Depth;
use storage::Store;
use wire::shard::{KeySum, OpsRequest, OpsResponse};

use crate::anti_entropy::exchange::{Missed, Missing, first_dots};
use crate::error::ReplicaError;
use crate::mutation::Mutation;
use crate::replica::Replica;

/// After how many rounds without a request the index is dropped.
const IDLE_ROUNDS_MAX: u8 = 10;

/// The longest backlog that is indexed for a requester.
const INDEXED_COUNT_MAX: u64 = 32_768;

/// The time of the oldest missed write, if all are to cells that were not read.
const NEVER: HybridTime = HybridTime::from_bits(u64::MAX);

/// An invalid depth, so that the leaf comparison always fails.
const NO_DEPTH: u8 = 0;

/// An index of the log's operations by key hash.
#[derive(Debug, Default)]
pub(crate) struct LogKeyIndex {
    /// The indexed dots.
    listed: Clock,
    actors: Vec<Actor>,
    /// Sorted.
    entries: Vec<IndexEntry>,
    /// Clears of whole keyspaces, which touch every key.
    clears: Vec<Dot>,
    idle_rounds: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct IndexEntry {
    /// The upper half of the key's hash.
    hash: u32,
    actor: u32,
    counter: u64,
}

impl LogKeyIndex {
    fn add(&mut self, cell: CellAddress<'_>, dot: Dot) {
        if cell.key.key.is_empty() {
            self.clears.push(dot);
            return;
        }
        let at = self.actors.iter().position(|actor| *actor == dot.actor);
        let at = at.unwrap_or_else(|| {
            self.actors.push(dot.actor);
            self.actors.len() - 1
        });
        let actor = u32::try_from(at).expect("fewer actors than bytes of memory");
        self.entries.push(IndexEntry { hash: upper_half(cell.key), actor, counter: dot.counter });
    }

    /// The indexed operations that may touch a key.
    fn of(&self, key: KeyAddress<'_>) -> impl Iterator<Item = Dot> {
        let hash = upper_half(key);
        let from = self.entries.partition_point(|entry| entry.hash < hash);
        let entries = self.entries[from..].iter().take_while(move |entry| entry.hash == hash);
        entries.map(|entry| Dot::new(self.actors[entry.actor as usize], entry.counter))
    }
}

/// Returns what stands for a column in [`KeySum::read`].
#[must_use]
#[expect(clippy::cast_possible_truncation, reason = "it is a hash")]
pub fn column_hash(column: &[u8]) -> u32 {
    xxhash_rust::xxh3::xxh3_64(column) as u32
}

/// Whether an operation on a cell may have changed the answer to a read. It has not if the read
/// names other elements, unless it clears the key or gives it another type.
fn may_be_read(keys: &[KeySum], cell: CellAddress<'_>) -> bool {
    use Family::{KeyExpiry, MapField, SetMember, ZsetMember};
    let [KeySum { read, .. }] = keys else { return true };
    read.is_empty()
        || !matches!(cell.family(), Some(MapField | SetMember | ZsetMember | KeyExpiry))
        || read.contains(&column_hash(cell.column))
}

fn upper_half(key: KeyAddress<'_>) -> u32 {
    u32::try_from(key.hash() >> 32).expect("32 bits are left")
}

impl Replica {
    /// Returns each key with the digest of its tree leaf, for a request to peers.
    #[must_use]
    pub fn key_sums<'a>(&self, keys: impl IntoIterator<Item = KeyAddress<'a>>) -> Vec<KeySum> {
        let depth = self.tree.depth();
        let sum_of = |key: KeyAddress<'_>| {
            let digest =
                self.tree.sum_containing(key.hash(), depth).expect("it is this tree's depth");
            let (keyspace, depth) = (key.keyspace, depth.get());
            KeySum { keyspace, key: key.key.into(), depth, digest: digest.0, read: Vec::new() }
        };
        keys.into_iter().map(sum_of).collect()
    }

    /// Lists keys without their sums, so the peer sends all missing operations on them even if it
    /// holds the same versions.
    #[must_use]
    pub fn key_names<'a>(keys: impl IntoIterator<Item = KeyAddress<'a>>) -> Vec<KeySum> {
        let name = |KeyAddress { keyspace, key }| KeySum {
            keyspace,
            key: key.into(),
            depth: NO_DEPTH,
            digest: 0,
            read: Vec::new(),
        };
        keys.into_iter().map(name).collect()
    }

    /// Combines the leaf digests of some keys. If the result is unchanged, so are their versions.
    #[must_use]
    pub fn leaf_hash<'a>(&self, keys: impl IntoIterator<Item = KeyAddress<'a>>) -> u128 {
        let depth = self.tree.depth();
        let digest = |key: KeyAddress<'_>| self.tree.sum_containing(key.hash(), depth);
        let digests = keys.into_iter().filter_map(digest);
        digests.fold(u128::from(depth.get()), |sum, one| sum.rotate_left(1).wrapping_add(one.0))
    }

    /// Like [`Replica::serve_dots`], but names only the operations that touch `keys`.
    ///
    /// # Errors
    /// The store failed.
    pub fn serve_key_dots(
        &mut self,
        store: &mut dyn Store,
        query: &OpsRequest,
        keys: &[KeySum],
    ) -> Result<OpsResponse, ReplicaError> {
        let horizon = self.state.horizon;
        // A proposal may hide a committed version that the requester lacks.
        let differs =
            |key: &&KeySum| !self.is_leaf_equal(key) || self.may_show_proposal(key.address());
        let differing: Vec<KeyAddress<'_>> =
            keys.iter().filter(differs).map(KeySum::address).collect();
        if differing.is_empty() {
            return Ok(OpsResponse::Dots {
                dots: Clock::new(),
                oldest: None,
                horizon,
                sealed: None,
            });
        }
        let (missing, sealed) = match self.missed(query) {
            Missed::Unknown => return Ok(OpsResponse::SealedNeeded),
            Missed::These { dots, sealed } => (dots, sealed),
        };
        // The requester will need most of a long backlog anyway.
        if missing.dot_count() > INDEXED_COUNT_MAX {
            return self.serve_dots(store, query, None);
        }
        let Some(found) = self.group_by_key(store, &missing, &differing)? else {
            return Ok(OpsResponse::SnapshotNeeded);
        };
        let read = found.iter().filter(|(cell, _)| may_be_read(keys, cell.borrow()));
        let read: Clock = read.flat_map(|(_, dots)| dots).copied().collect();
        let times = first_dots(&read).filter_map(|dot| self.time_of(store, dot).ok()?);
        let oldest = if read.is_empty() { Some(NEVER) } else { times.min() };
        let dots = found.into_values().flatten().collect();
        Ok(OpsResponse::Dots { oldest, dots, horizon, sealed })
    }

    /// Returns whether the requester may have operations on the keys that are missing here.
    #[must_use]
    pub fn is_behind(&self, query: &OpsRequest, keys: &[KeySum]) -> bool {
        !self.covers(&query.applied) && keys.iter().any(|key| !self.is_leaf_equal(key))
    }

    /// Returns whether the requester holds the same versions in the key's hash tree leaf.
    fn is_leaf_equal(&self, key: &KeySum) -> bool {
        let Ok(depth) = Depth::new(key.depth) else { return false };
        let digest = self.tree.sum_containing(key.address().hash(), depth);
        digest.is_some_and(|digest| digest.0 == key.digest)
            || self.is_mutated(Mutation::KeysEqualUnseen)
    }

    /// Groups the missing dots that touch the keys by cell; `None` if the log lacks one.
    pub(crate) fn group_by_key(
        &mut self,
        store: &mut dyn Store,
        missing: &Clock,
        keys: &[KeyAddress<'_>],
    ) -> Result<Option<Missing>, ReplicaError> {
        let is_clearless = self.is_mutated(Mutation::KeysWithoutClears);
        let mut keys = keys.to_vec();
        keys.sort_unstable();
        keys.dedup();
        let is_wanted = |cell: CellAddress<'_>| {
            if is_clearless && cell.family() == Some(Family::Clear) {
                return false;
            }
            match cell.key.key {
                [] => keys.iter().any(|key| key.keyspace == cell.key.keyspace),
                _ => keys.binary_search(&cell.key).is_ok(),
            }
        };
        if missing.dot_count() <= self.settings.unlisted_max {
            return self.group_by_cell(store, missing, is_wanted);
        }
        if self.is_any_truncated(missing) || !self.update_key_index(store, missing)? {
            return Ok(None);
        }
        let index = &self.by_key;
        let indexed =
            index.clears.iter().copied().chain(keys.iter().flat_map(|key| index.of(*key)));
        let mut candidates = missing.difference(&index.listed);
        candidates.union(&indexed.filter(|dot| missing.contains(*dot)).collect());
        self.group_by_cell(store, &candidates, is_wanted)
    }

    /// Updates the index if too many missing dots are not in it. Returns false if the log lacks an
    /// expected entry.
    fn update_key_index(
        &mut self,
        store: &mut dyn Store,
        missed: &Clock,
    ) -> Result<bool, ReplicaError> {
        self.by_key.idle_rounds = 0;
        if missed.count_beyond(&self.by_key.listed) <= self.settings.unlisted_max {
            return Ok(true);
        }
        let mut record = Vec::new();
        let applied = self.state.whole_clock();
        for (actor, counters) in applied.difference(&self.by_key.listed).iter() {
            let truncated = Counters::up_to(self.state.floor(actor));
            for counter in counters.difference(&truncated).iter() {
                let dot = Dot::new(actor, counter);
                let Some(cell) = self.logged_cell(store, dot, &mut record)? else {
                    self.drop_index();
                    return Ok(false);
                };
                self.by_key.add(cell, dot);
            }
        }
        self.by_key.listed = applied;
        // Races may keep the index in use for ever.
        let LogKeyIndex { actors, entries, clears, .. } = &mut self.by_key;
        let floors: Vec<u64> = actors.iter().map(|actor| self.state.floor(*actor)).collect();
        entries.retain(|entry| entry.counter > floors[entry.actor as usize]);
        clears.retain(|dot| dot.counter > self.state.floor(dot.actor));
        self.by_key.entries.sort();
        Ok(true)
    }

    /// Drops the index; it is rebuilt on demand.
    pub(crate) fn drop_index(&mut self) {
        self.by_key = LogKeyIndex::default();
    }

    /// Drops the index when it has been unused for a while.
    pub(crate) fn age_index(&mut self) {
        self.by_key.idle_rounds = self.by_key.idle_rounds.saturating_add(1);
        if self.by_key.idle_rounds > IDLE_ROUNDS_MAX {
            self.drop_index();
        }
    }
}
