//! One owner's map and its copies, under partial, late, duplicated and reordered deltas.

use std::assert_matches;
use std::collections::BTreeMap;

use causality::NodeId;

use super::{Store, WriteError};
use crate::config::Config;
use crate::ids::{ClusterHash, Generation, Identity, Version};
use crate::message::{DIGEST_BYTES, Delta, Entry, Key, Page, Value};

const OWNER: Identity = Identity { node: NodeId(1), generation: Generation(1) };

fn config() -> Config {
    Config {
        key_count_max: 6,
        key_bytes_max: 8,
        value_bytes_max: 16,
        ..Config::new(ClusterHash(1))
    }
}

fn store(node: u32) -> Store {
    Store::new(Identity { node: NodeId(node), generation: Generation(1) }, &config())
}

fn copy(node: u32) -> Store {
    let mut store = store(node);
    store.renew(OWNER);
    store
}

fn live(store: &Store) -> BTreeMap<Key, Value> {
    let contents = store.contents(OWNER.node).expect("all stores know the owner");
    contents.iter().map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn position(store: &Store) -> Version {
    let contents = store.contents(OWNER.node).expect("all stores know the owner");
    contents.version
}

fn page(store: &mut Store, rng: &mut fastrand::Rng) -> Page {
    let mut page = store.page(rng, 4_096);
    page.digests.retain(|digest| digest.identity == OWNER);
    Page { first: OWNER.node, last: OWNER.node, ..page }
}

/// An owner, its copies, and the owner's map at every version.
struct Sim {
    stores: Vec<Store>,
    history: BTreeMap<Version, BTreeMap<Key, Value>>,
    late: Vec<(usize, Delta)>,
    rng: fastrand::Rng,
}

impl Sim {
    fn new(seed: u64) -> Self {
        let stores = std::iter::once(store(1)).chain((2..=5).map(copy)).collect();
        let rng = fastrand::Rng::with_seed(seed);
        let (history, late) = (BTreeMap::new(), Vec::new());
        Self { stores, history, late, rng }
    }

    fn write(&mut self) {
        let key = format!("k{}", self.rng.u8(..9));
        let value = vec![self.rng.u8(..); self.rng.usize(..16)];
        // Nine keys for six slots cause refusals.
        let _ = self.stores[0].set(&key, &value);
        let live = live(&self.stores[0]);
        let before = self.history.insert(position(&self.stores[0]), live.clone());
        assert!(before.is_none_or(|before| before == live), "a version names one state");
    }

    /// One direction of an exchange, with a small size limit.
    fn exchange(&mut self, source: usize, target: usize) {
        let bytes_max = 120 + self.rng.usize(..200);
        let list = page(&mut self.stores[target], &mut self.rng);
        let (deltas, _) = self.stores[source].answer(&list, &mut self.rng, bytes_max);
        for delta in deltas {
            if self.rng.u8(..3) == 0 {
                self.late.push((target, delta.clone()));
            }
            self.apply(target, &delta);
        }
    }

    fn replay(&mut self) {
        if self.late.is_empty() {
            return;
        }
        let index = self.rng.usize(..self.late.len());
        let (target, delta) = self.late.swap_remove(index);
        // Not only late: also to the wrong recipient.
        let target = if self.rng.bool() { target } else { self.rng.usize(1..5) };
        self.apply(target, &delta);
    }

    fn apply(&mut self, target: usize, delta: &Delta) {
        if target == 0 {
            return;
        }
        let before = position(&self.stores[target]);
        let applied = self.stores[target].apply(delta);
        assert!(applied.is_some(), "valid deltas are accepted");
        let after = position(&self.stores[target]);
        assert!(before <= after, "a copy went backwards");
        self.check(target);
    }

    /// Checks that a copy equals the owner's map at the copy's version.
    fn check(&self, target: usize) {
        let version = position(&self.stores[target]);
        if version > Version(0) {
            assert_eq!(live(&self.stores[target]), self.history[&version], "at {version:?}");
        }
    }

    fn is_done(&self) -> bool {
        let done = position(&self.stores[0]);
        self.stores.iter().all(|store| position(store) == done)
    }
}

#[test]
fn copies_stay_consistent_and_converge() {
    for seed in 0..1_500 {
        let mut sim = Sim::new(seed);
        for _ in 0..150 {
            match sim.rng.u8(..10) {
                0..4 => sim.write(),
                4 => sim.replay(),
                _ => {
                    let (source, target) = (sim.rng.usize(..5), sim.rng.usize(1..5));
                    sim.exchange(source, target);
                }
            }
        }
        let mut turns = 0;
        while !sim.is_done() {
            turns += 1;
            assert!(turns < 2_000, "seed {seed}: not converged");
            let (source, target) = (sim.rng.usize(..5), sim.rng.usize(1..5));
            sim.exchange(source, target);
        }
        let truth = live(&sim.stores[0]);
        assert!(sim.stores.iter().all(|store| live(store) == truth), "seed {seed}");
    }
}

#[test]
fn copies_converge_when_the_owner_dies_during_a_partial_delta() {
    for seed in 0..1_500 {
        let mut sim = Sim::new(seed);
        for _ in 0..120 {
            match sim.rng.u8(..10) {
                0..5 => sim.write(),
                _ => {
                    let (source, target) = (sim.rng.usize(..2), sim.rng.usize(1..5));
                    sim.exchange(source, target);
                }
            }
        }
        // The owner dies, along with the only copy that was nearly up to date.
        let survivors = 2..5_usize;
        let agreed = (0..3_000).any(|_| {
            let source = sim.rng.usize(survivors.clone());
            let target = sim.rng.usize(survivors.clone());
            sim.exchange(source, target);
            let mut versions = survivors.clone().map(|index| position(&sim.stores[index]));
            let first = versions.next();
            versions.all(|version| Some(version) == first)
        });
        assert!(agreed, "seed {seed}: the survivors never agree");
        let maps: Vec<_> = survivors.map(|index| live(&sim.stores[index])).collect();
        assert!(maps.windows(2).all(|pair| pair[0] == pair[1]), "seed {seed}");
    }
}

#[test]
fn the_hash_depends_only_on_the_records() {
    let mut left = copy(9);
    let mut right = copy(9);
    assert_eq!(left.hash(), right.hash());
    let entry = |version, value: &[u8]| Entry {
        key: format!("k{version}").into(),
        version: Version(version),
        value: value.into(),
    };
    let delta = |base, through, entries| Delta {
        identity: OWNER,
        base: Version(base),
        through: Version(through),
        latest: Version(through),
        entries,
    };
    left.apply(&delta(0, 1, vec![entry(1, b"a")]));
    assert_ne!(left.hash(), right.hash());
    left.apply(&delta(1, 2, vec![entry(2, b"b")]));
    right.apply(&delta(0, 2, vec![entry(1, b"a"), entry(2, b"b")]));
    assert_eq!(left.hash(), right.hash());
    left.remove(OWNER.node);
    assert_ne!(left.hash(), right.hash());
    right.remove(OWNER.node);
    assert_eq!(left.hash(), right.hash());
}

#[test]
fn invalid_deltas_change_nothing() {
    let entry = |key: &str, version, bytes: usize| Entry {
        key: key.into(),
        version: Version(version),
        value: vec![0; bytes].into(),
    };
    let seven = || (1..=7).map(|version| entry(&version.to_string(), version, 1)).collect();
    let check = |entries: Vec<Entry>, through, expected: Option<Vec<Key>>| {
        let mut store = copy(2);
        let hash = store.hash();
        let (through, base) = (Version(through), Version(0));
        let delta = Delta { identity: OWNER, base, through, latest: through, entries };
        assert_eq!(store.apply(&delta), expected);
        assert_eq!(store.hash() == hash, expected.is_none());
    };
    check(vec![entry("a", 1, 16)], 1, Some(vec!["a".into()]));
    check(vec![entry("a", 1, 17)], 1, None);
    check(vec![entry("too long!", 1, 1)], 1, None);
    check(vec![entry("a", 2, 1)], 1, None);
    check(vec![entry("a", 0, 1)], 1, None);
    check(vec![entry("a", 2, 1), entry("b", 2, 1)], 3, None);
    check(seven(), 7, None);
}

#[test]
fn writes_respect_limits() {
    let mut store = store(1);
    assert_matches!(store.set("too long!", b""), Err(WriteError::KeyTooLong { .. }));
    assert_matches!(store.set("k", &[0; 17]), Err(WriteError::ValueTooLarge { .. }));
    for key in 1..=6 {
        assert_eq!(store.set(&key.to_string(), b"v"), Ok(Version(key)));
    }
    assert_eq!(store.set("3", b"v"), Ok(Version(3)), "the same value takes no version");
    assert_eq!(store.set("7", b"v"), Err(WriteError::KeysFull { count_max: 6 }));
}

#[test]
fn a_page_lists_every_node_in_its_range() {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut store = store(1);
    for node in 2..=100 {
        store.renew(Identity { node: NodeId(node * 7), generation: Generation(1) });
    }
    let mut listed_ever = std::collections::BTreeSet::new();
    for _ in 0..200 {
        let page = store.page(&mut rng, 500);
        assert!(page.digests.len() * DIGEST_BYTES <= 500);
        let listed = |node| page.digests.iter().any(|digest| digest.identity.node == node);
        for node in store.records.keys() {
            assert!(!page.covers(*node) || listed(*node), "{node:?} is covered but not listed");
        }
        let freshest = store.recency.values().next_back().expect("records exist");
        assert!(listed(*freshest), "the freshest is always listed");
        listed_ever.extend(page.digests.iter().map(|digest| digest.identity.node));
    }
    assert_eq!(listed_ever.len(), 100, "every node is eventually listed");
    let whole = store.page(&mut rng, 10_000);
    assert_eq!((whole.digests.len(), whole.first, whole.last.0), (100, NodeId(0), u32::MAX));
}

#[test]
fn a_large_record_is_not_starved_by_fresh_ones() {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut store = store(1);
    for node in 2..=50 {
        let identity = Identity { node: NodeId(node), generation: Generation(1) };
        store.renew(identity);
        let value = vec![0; 16].into();
        let entries = vec![Entry { key: "key".into(), version: Version(1), value }];
        let (through, base) = (Version(1), Version(0));
        store.apply(&Delta { identity, base, through, latest: through, entries });
    }
    let nothing = Page { digests: Vec::new(), first: NodeId(0), last: NodeId(u32::MAX) };
    let stalest = NodeId(2);
    let served = (0..500).any(|_| {
        let (deltas, _) = store.answer(&nothing, &mut rng, 300);
        deltas.iter().any(|delta| delta.identity.node == stalest)
    });
    assert!(served);
}
