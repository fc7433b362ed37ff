//! The score index of a sorted set always matches its cells.

#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

#[path = "../backlog/mod.rs"]
mod backlog;

use causality::{Actor, Incarnation, Millis, NodeId};
use cells::types::zset::{self, Toward};
use cells::types::{Draft, key};
use cells::{KeyAddress, Keyspace, ReadControl};
use replica::{Reader, Replica, Settings};
use storage::MemoryStore;

const KEY: KeyAddress<'_> = KeyAddress { keyspace: Keyspace(1), key: b"board" };

struct Side {
    replica: Replica,
    store: MemoryStore,
}

impl Side {
    fn new(node: u32) -> Self {
        let me = Actor::new(NodeId(node), Incarnation(1));
        let mut store = MemoryStore::new();
        let replica = Replica::open(0, me, Settings::default(), &mut store).unwrap();
        Self { replica, store }
    }

    /// One random command on the sorted set.
    fn act(&mut self, now: Millis, rng: &mut fastrand::Rng) {
        let mut draft = Draft::new(self.replica.next_dot());
        let mut reader = self.replica.reader(&mut self.store, KEY, now).unwrap();
        let member = [b'a' + rng.u8(0..6)];
        let score = f64::from(rng.i32(-4..4)) / 2.0;
        match rng.u8(0..10) {
            0..=4 => _ = zset::add(&mut reader, &member, score, &mut draft).unwrap(),
            5 | 6 => _ = zset::increment(&mut reader, &member, score, &mut draft).unwrap(),
            7 | 8 => _ = zset::remove(&mut reader, &member, &mut draft).unwrap(),
            _ => _ = key::delete(&mut reader, &mut draft).unwrap(),
        }
        if let Some(clear) = draft.first_clear(|| self.replica.whole_clock()) {
            self.replica.mint_range_clear(&mut self.store, now, KEY, clear).unwrap();
        }
        for change in draft.changes() {
            self.replica.mint(&mut self.store, now, KEY, change.clone()).unwrap();
        }
    }

    fn pull(&mut self, now: Millis, from: &mut Self) {
        let ops = backlog::read_backlog(&self.replica, &from.replica, &mut from.store);
        backlog::apply_backlog(
            &mut self.replica,
            &mut self.store,
            now,
            from.replica.horizon(),
            &ops,
        );
    }

    fn check(&mut self, seed: u64) {
        let mut reader = self.replica.reader(&mut self.store, KEY, Millis(0)).unwrap();
        let mut expected: Vec<(f64, Vec<u8>)> = zset::members(&mut reader)
            .unwrap()
            .into_iter()
            .map(|(member, score)| (score, member))
            .collect();
        expected.sort_by(|left, right| left.partial_cmp(right).unwrap());
        assert_eq!(zset::count(&mut reader).unwrap(), expected.len() as u64, "seed {seed}");
        assert_eq!(walk(&mut reader, None, Toward::Up), expected, "seed {seed}");
        let middle = zset::index_key(0.5, b"c");
        let is_behind =
            |(score, member): &(f64, Vec<u8>)| zset::index_key(*score, member) >= middle;
        let behind: Vec<_> = expected.iter().filter(|one| is_behind(one)).cloned().collect();
        assert_eq!(walk(&mut reader, Some(&middle), Toward::Up), behind, "seed {seed}");
        expected.reverse();
        assert_eq!(walk(&mut reader, None, Toward::Down), expected, "seed {seed}, downwards");
        expected.retain(|one| !is_behind(one) || zset::index_key(one.0, &one.1) == middle);
        assert_eq!(walk(&mut reader, Some(&middle), Toward::Down), expected, "seed {seed}");
    }
}

fn walk(reader: &mut Reader<'_>, from: Option<&[u8]>, toward: Toward) -> Vec<(f64, Vec<u8>)> {
    let mut found = Vec::new();
    let mut note = |key: &[u8]| {
        let (score, member) = zset::split_index_key(key).unwrap();
        found.push((score, member.to_vec()));
        ReadControl::Continue
    };
    reader.scan_scores(from, toward, &mut note).unwrap();
    found
}

#[test]
fn the_score_index_follows_local_and_replicated_writes() {
    for seed in 0..400 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (mut left, mut right) = (Side::new(1), Side::new(2));
        let mut now = Millis(1_000_000);
        for _ in 0..40 {
            now = now.plus(rng.u64(0..5));
            match rng.u8(0..6) {
                0..=1 => left.act(now, &mut rng),
                2..=3 => right.act(now, &mut rng),
                4 => left.pull(now, &mut right),
                _ => right.pull(now, &mut left),
            }
            left.check(seed);
            right.check(seed);
        }
        left.pull(now, &mut right);
        right.pull(now, &mut left);
        assert_eq!(left.replica.summary().digest, right.replica.summary().digest);
    }
}

/// Ranks are computed from marks that earlier queries left and later writes adjusted.
#[test]
fn ranks_stay_correct_under_adds_and_removals() {
    let mut rng = fastrand::Rng::with_seed(7);
    let (mut side, now) = (Side::new(1), Millis(1_000_000));
    for round in 0..12 {
        for _ in 0..1_000 {
            let member = rng.u16(..8_000).to_be_bytes();
            let mut draft = Draft::new(side.replica.next_dot());
            let mut reader = side.replica.reader(&mut side.store, KEY, now).unwrap();
            if rng.u8(..8) < 2 + round / 6 * 4 {
                zset::remove(&mut reader, &member, &mut draft).unwrap();
            } else {
                let score = f64::from(rng.i32(-50..50));
                zset::add(&mut reader, &member, score, &mut draft).unwrap();
            }
            for change in draft.changes() {
                side.replica.mint(&mut side.store, now, KEY, change.clone()).unwrap();
            }
        }
        let mut reader = side.replica.reader(&mut side.store, KEY, now).unwrap();
        let members = zset::members(&mut reader).unwrap();
        for _ in 0..20 {
            let rank = rng.usize(..members.len());
            let place = zset::index_key(members[rank].1, &members[rank].0);
            assert_eq!(reader.count_before(&place).unwrap(), rank as u64);
            let mut found = None;
            let mut note = |place: &[u8]| {
                found = Some(place.to_vec());
                ReadControl::Stop
            };
            reader.scan_ranks(rank as u64, &mut note).unwrap();
            assert_eq!(found, Some(place));
        }
    }
}
