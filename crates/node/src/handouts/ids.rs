//! Notices that two datacenters have drawn the same id from a counter, and made a key of it. A
//! field of a hash counts as a key here.
//!
//! No command says that a sum is an id, and a cache has numbers in its keys too. So all of this
//! must hold:
//!
//! - most of the counter's sums here soon appear in the name of a new key, and too often to be
//!   chance if other counters give the same sums, or many sums that become no keys;
//! - another datacenter increments it too;
//! - that one has put something else into such a key, without knowing that it was created here;
//!   or it was quicker, and this node overwrites what it has created.

use std::collections::BTreeMap;

use causality::{HybridTime, Millis, NodeId};
use cells::types::counter;
use cells::{Body, CellAddress, Insert, Keyspace, Op, OpList, OwnedCellAddress};
use smallvec::SmallVec;
use sorted::VecMap;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::cluster::topology::Topology;

/// For how many sums a key is expected at a time.
const SUMS_COUNT: usize = 256;
const COUNTERS_COUNT_MAX: usize = 4_096;
const KEYS_COUNT_MAX: usize = 4_096;
/// A counter with fewer sums, and no key, is the first to be forgotten.
const FEW_COUNT: u64 = 16;
/// How many of its sums must have become keys before an overwrite counts against a counter.
const OVERWRITING_COUNT_MIN: u64 = 3;
/// So many keys are no chance, even among counters that all pass the same small numbers.
const CERTAIN_COUNT_MIN: u64 = 12;
/// Beside so many sums that have not become keys, a few that have are chance.
const CHANCE_SUMS_COUNT: u64 = 16;

/// How many cells of a new key are compared.
const CELLS_COUNT: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Ids {
    /// Recent sums, each at its [`slot_of`].
    sums: Vec<Option<Sum>>,
    /// By the hash of the cell.
    counters: BTreeMap<u64, Counter>,
    /// By [`Name::hash`].
    created: BTreeMap<u64, Created>,
    /// How many sums of each keyspace have not become keys.
    unused_counts: VecMap<Keyspace, u64>,
}

#[derive(Clone, Copy, Debug)]
struct Sum {
    value: u64,
    keyspace: Keyspace,
    counter: u64,
    /// Another counter of its keyspace has had the same sum lately.
    is_common: bool,
    /// By [`Name`], whether one has it yet. An index may get the id before the record does.
    is_used: [bool; 2],
}

/// Where an id may stand.
#[derive(Clone, Copy, Debug)]
enum Name {
    Key,
    Field,
}

impl Name {
    fn hash(self, op: &Op<'_>) -> u64 {
        match self {
            Self::Key => op.cell.key.hash(),
            Self::Field => hash_of_cell(op),
        }
    }
}

#[derive(Debug, Default)]
struct Counter {
    last_sum: u64,
    sums_count: u64,
    keys_count: u64,
    /// Those of its keys whose number no other counter has had.
    own_keys_count: u64,
    /// How far the counter was ahead when a key was last made of one of its sums.
    last_lead: u64,
    /// Whether that lead has ever shrunk, as it does when requests overlap.
    has_overlaps: bool,
    /// Whether a key [looked like a record](is_record), with a sum for its only number.
    has_clear_key: bool,
    is_shared: bool,
    /// It may arrive before the increment, if that is of another shard.
    collision: Option<Box<Collision>>,
}

impl Counter {
    fn note_collision(&mut self, cell: CellAddress<'_>, other: NodeId) {
        let count = self.collision.as_ref().map_or(0, |it| it.count) + 1;
        self.collision = Some(Collision { cell: cell.into(), other, count }.into());
    }

    /// `unused_count` is that of its whole keyspace.
    const fn gives_ids(&self, unused_count: u64) -> bool {
        // Among the thousands of counters of a shop, some pass the number of the next new cart.
        if unused_count >= CHANCE_SUMS_COUNT && self.keys_count < CERTAIN_COUNT_MIN {
            return false;
        }
        // Every new rate limiter gives 1 and 2, and so do the versions in the keys of a cache.
        let is_chance = self.last_sum <= 2 && !self.has_clear_key;
        let counted = match self.keys_count >= CERTAIN_COUNT_MIN {
            true => self.keys_count,
            false => self.own_keys_count,
        };
        2 * counted > self.sums_count && !is_chance
    }
}

#[derive(Debug)]
struct Created {
    counter: u64,
    time: HybridTime,
    contents: SmallVec<u64, CELLS_COUNT>,
}

/// The last of some keys that another node has created too.
#[derive(Debug)]
pub(super) struct Collision {
    pub(super) cell: OwnedCellAddress,
    pub(super) other: NodeId,
    pub(super) count: u64,
}

impl Ids {
    pub(super) fn is_empty(&self) -> bool {
        self.counters.is_empty()
    }

    /// Notes the sum that an increment here has returned.
    pub(super) fn note_sum(&mut self, increment: &Op<'_>, value: u64) {
        if self.counters.len() >= COUNTERS_COUNT_MAX {
            // Rate limiters come and go.
            self.counters.retain(|_, it| it.keys_count > 0 || it.sums_count >= FEW_COUNT);
            if self.counters.len() > COUNTERS_COUNT_MAX / 2 {
                self.counters.clear();
            }
        }
        let (hash, keyspace) = (hash_of_cell(increment), increment.cell.key.keyspace);
        let counter = self.counters.entry(hash).or_default();
        counter.last_sum = value;
        counter.sums_count += 1;
        *self.unused_counts.entry(keyspace).or_default() += 1;
        self.sums.resize(SUMS_COUNT, None);
        let slot = &mut self.sums[slot_of(value)];
        let is_same = |it: Sum| (it.value, it.keyspace) == (value, keyspace) && it.counter != hash;
        let is_common = slot.is_some_and(is_same);
        *slot = Some(Sum { value, keyspace, counter: hash, is_common, is_used: [false; 2] });
    }

    /// Looks at the operations of any other write here.
    pub(super) fn note_write(&mut self, topology: &Topology, ops: &OpList) {
        if self.is_empty() {
            return;
        }
        self.note_name(topology, Name::Key, &ops.iter());
        for field in ops.iter().filter(is_field) {
            self.note_name(topology, Name::Field, &std::iter::once(field));
        }
    }

    fn note_name<'a>(
        &mut self,
        topology: &Topology,
        name: Name,
        ops: &(impl Iterator<Item = Op<'a>> + Clone),
    ) {
        let Some(first) = &ops.clone().find(|op| matches!(op.body, Body::Insert(_))) else {
            return;
        };
        let overwritten = ops.clone().find_map(|op| Some(op.removed.first()?.actor.node()));
        if overwritten.is_some_and(|node| topology.is_near(node)) {
            return;
        }
        let text: &[u8] = match name {
            Name::Key => first.cell.key.key,
            Name::Field => first.cell.column,
        };
        let words = text.split(|byte| !byte.is_ascii_digit());
        let numbers = words.filter_map(|word| str::from_utf8(word).ok()?.parse().ok());
        for number in numbers.clone() {
            let is_new = |sum: &&mut Sum| sum.value == number && !sum.is_used[name as usize];
            let Some(sum) = self.sums[slot_of(number)].as_mut().filter(is_new) else { continue };
            let Some(counter) = self.counters.get_mut(&sum.counter) else { continue };
            let lead = counter.last_sum.saturating_sub(number);
            if !sum.is_used.contains(&true) {
                counter.keys_count += 1;
                *self.unused_counts.entry(sum.keyspace).or_default() -= 1;
                counter.own_keys_count += u64::from(!sum.is_common);
                counter.has_overlaps |= lead < std::mem::replace(&mut counter.last_lead, lead);
            }
            sum.is_used[name as usize] = true;
            // Fields such as `address1` are too common to go by.
            counter.has_clear_key |=
                matches!(name, Name::Key) && numbers.clone().count() == 1 && is_record(first);
            // A loop over numbered keys may trail a counter of its requests, and never catches up.
            let is_overlap = counter.has_overlaps && counter.keys_count >= CERTAIN_COUNT_MIN;
            if counter.last_sum != number && !is_overlap {
                continue;
            }
            if let Some(other) = overwritten {
                // A cache overwrites all the time, so one match says little.
                if counter.keys_count >= OVERWRITING_COUNT_MIN {
                    counter.note_collision(first.cell, other);
                }
            } else if self.created.len() < KEYS_COUNT_MAX {
                let contents = ops.clone().filter_map(|op| hash_of_content(&op));
                let contents = contents.take(CELLS_COUNT).collect();
                let created = Created { counter: sum.counter, time: first.time, contents };
                self.created.insert(name.hash(first), created);
            }
        }
    }

    /// Looks at an operation of another datacenter.
    pub(super) fn note_remote(&mut self, op: &Op<'_>) {
        if is_increment(op) {
            self.counters.entry(hash_of_cell(op)).and_modify(|it| it.is_shared = true);
            return;
        }
        self.compare(Name::Key, op);
        if is_field(op) {
            self.compare(Name::Field, op);
        }
    }

    fn compare(&mut self, name: Name, op: &Op<'_>) {
        let key = name.hash(op);
        // One that knew of the key would have a later time. So the later of two creators notices.
        if let Some(created) = self.created.get(&key)
            && op.time <= created.time
            && hash_of_content(op).is_some_and(|content| !created.contents.contains(&content))
            && let Some(counter) = self.counters.get_mut(&created.counter)
        {
            counter.note_collision(op.cell, op.dot.actor.node());
            self.created.remove(&key);
        }
    }

    pub(super) fn has_keys(&self) -> bool {
        !self.created.is_empty()
    }

    pub(super) fn forget_keys(&mut self, is_known_everywhere: impl Fn(Millis) -> bool) {
        self.created.retain(|_, it| !is_known_everywhere(it.time.millis()));
    }

    /// Takes the collisions of the counters that give out ids.
    pub(super) fn take_collisions(&mut self) -> Vec<Collision> {
        let shared = self.counters.values_mut().filter(|it| it.is_shared);
        let take = |counter: &mut Counter| {
            let unused_count =
                self.unused_counts.get(&counter.collision.as_ref()?.cell.keyspace)?;
            counter.gives_ids(*unused_count).then(|| counter.collision.take()).flatten()
        };
        shared.filter_map(take).map(|collision| *collision).collect()
    }
}

pub(super) fn is_increment(op: &Op<'_>) -> bool {
    op.cell.family().is_some_and(cells::Family::has_counters)
        && matches!(&op.body, Body::Insert(insert) if counter::is_entry(insert.payload))
}

/// Whether a write is unlike a cache's: it does not expire, and the key's number follows a word, as
/// in `job:1`. In `:1:home` and `cache:v1:home` it is a version.
fn is_record(insert: &Op<'_>) -> bool {
    let prefix = insert.cell.key.key.split(u8::is_ascii_digit).next().unwrap_or_default();
    matches!(insert.body, Body::Insert(Insert { expiry: None, .. }))
        && prefix.iter().any(u8::is_ascii_alphabetic)
        && !matches!(prefix, [.., b'v' | b'V'])
}

fn is_field(op: &Op<'_>) -> bool {
    op.cell.family() == Some(cells::Family::MapField)
}

const fn slot_of(sum: u64) -> usize {
    sum.to_le_bytes()[0] as usize
}

fn hash_of_cell(op: &Op<'_>) -> u64 {
    xxh3_64_with_seed(op.cell.column, op.cell.key.hash())
}

fn hash_of_content(op: &Op<'_>) -> Option<u64> {
    let Body::Insert(Insert { payload, .. }) = &op.body else { return None };
    let is_data = op.cell.family() != Some(cells::Family::KeyExpiry);
    is_data.then(|| xxh3_64_with_seed(payload, xxh3_64(op.cell.column)))
}
