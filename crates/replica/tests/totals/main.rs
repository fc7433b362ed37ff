//! Key counts stay exact and each expiry is reported once, under random commands.

#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

#[path = "../backlog/mod.rs"]
mod backlog;
mod expiry;
mod large;
mod logouts;
mod races;

use std::collections::BTreeSet;

use causality::{Actor, Incarnation, Millis, NodeId};
use cells::types::key::ReapLimits;
use cells::types::{Draft, History, TypeError, key, map, set, string, zset};
use cells::{CellAddress, KeyAddress, Keyspace, ReadCells};
use fastrand::Rng;
use replica::{Ended, Ending, Replica, Settings, Suspected};
use storage::{MemoryStore, Row, ScanControl, Store as _};

const KEYSPACES: [Keyspace; 2] = [Keyspace(1), Keyspace(2)];
const OWNERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const KEYS: [&[u8]; 4] = [b"a", b"b", b"c", b"d"];

struct Side {
    replica: Replica,
    store: MemoryStore,
    writers: History,
    deletes_win: bool,
}

impl Side {
    fn new(node: u32) -> Self {
        let me = Actor::new(NodeId(node), Incarnation(1));
        let mut store = MemoryStore::new();
        // One side clears in bulk, the other cell by cell.
        let settings = Settings {
            bulk_clear_min: if node == 1 { 1 } else { 99 },
            spare_shard: Some(1),
            ..Settings::default()
        };
        let replica = Replica::open(0, me, settings, &mut store).unwrap();
        Self { replica, store, writers: History::Shared, deletes_win: false }
    }

    /// One random command on a random key.
    fn act(&mut self, now: Millis, rng: &mut Rng) {
        let keyspace = KEYSPACES[rng.usize(..KEYSPACES.len())];
        let key = KeyAddress { keyspace, key: KEYS[rng.usize(..KEYS.len())] };
        self.act_on(key, now, rng);
    }

    fn act_on(&mut self, key: KeyAddress<'_>, now: Millis, rng: &mut Rng) {
        self.run(key, now, |cells, draft| write(cells, rng, draft));
        // Seldom, so that the counts are also checked while there are spent entries.
        if rng.u8(..4) == 0 {
            self.settle_at(now);
        }
    }

    /// Settles races and sweeps spent entries, as a node in causal order does.
    fn settle_at(&mut self, now: Millis) {
        while !self.replica.settle_races(&mut self.store, now).is_empty() {}
        while let Some((cell, draft)) = self.replica.next_sweep(&mut self.store) {
            self.mint(cell.borrow().key, now, &draft);
        }
    }

    /// Takes the suspicions, and counts those of one kind.
    fn suspected_count(&mut self, kind: &Suspected) -> u64 {
        self.replica.take_suspicions().iter().filter(|it| it.kind == *kind).map(|it| it.count).sum()
    }

    /// Runs a command that adds or removes.
    fn run(
        &mut self,
        key: KeyAddress<'_>,
        now: Millis,
        command: impl FnOnce(&mut replica::Reader<'_>, &mut Draft) -> Result<(), TypeError>,
    ) {
        let mut may_be_emptied = false;
        self.draft(key, now, |cells, draft| {
            key::delete_expired(cells, draft)?;
            command(cells, draft)?;
            key::finish(cells, draft).map(|may| may_be_emptied = may)
        });
        if may_be_emptied {
            self.draft(key, now, |cells, draft| key::delete_expired(cells, draft));
        }
    }

    fn draft(
        &mut self,
        key: KeyAddress<'_>,
        now: Millis,
        command: impl FnOnce(&mut replica::Reader<'_>, &mut Draft) -> Result<(), TypeError>,
    ) {
        let draft = Draft::new(self.replica.next_dot()).with_history(self.writers);
        let mut draft = draft.with_deletes_winning(self.deletes_win);
        command(&mut self.replica.reader(&mut self.store, key, now).unwrap(), &mut draft).unwrap();
        self.mint(key, now, &draft);
    }

    fn reap(&mut self, CellAddress { key, column }: CellAddress<'_>, limits: ReapLimits) -> Draft {
        let mut draft = Draft::new(self.replica.next_dot());
        let mut stored = self.replica.stored_reader(&mut self.store, key).unwrap();
        key::reap(&mut stored, column, limits, &mut draft).unwrap();
        self.mint(key, limits.until, &draft);
        draft
    }

    /// Deletes what had expired by a time, and states the deadlines that races have left to stamps.
    fn reap_all(&mut self, until: Millis) {
        let limits = ReapLimits { until, born_after: None, may_state: true };
        let listed = self.replica.expirations(&mut self.store, None, (Millis(0), until), 999);
        listed.unwrap().iter().for_each(|one| _ = self.reap(one.cell.borrow(), limits));
    }

    fn mint(&mut self, key: KeyAddress<'_>, now: Millis, draft: &Draft) {
        if let Some(clear) = draft.first_clear(|| self.replica.whole_clock()) {
            self.replica.mint_range_clear(&mut self.store, now, key, clear).unwrap();
        }
        for change in draft.changes() {
            self.replica.mint(&mut self.store, now, key, change.clone()).unwrap();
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

    /// The visible keys.
    fn shown(&mut self, now: Millis) -> BTreeSet<(Keyspace, Vec<u8>)> {
        let all = KEYSPACES.iter().flat_map(|keyspace| KEYS.map(|key| (*keyspace, key)));
        let shown = all.filter(|(keyspace, key)| {
            let key = KeyAddress { keyspace: *keyspace, key };
            key::exists(&mut self.replica.reader(&mut self.store, key, now).unwrap()).unwrap()
        });
        shown.map(|(keyspace, key)| (keyspace, key.to_vec())).collect()
    }

    /// Lengths and pages, which use key metadata and seeks, agree with a scan of all cells.
    fn check_collections(&mut self, now: Millis, key: KeyAddress<'_>, context: &str) {
        let cells = &mut self.replica.reader(&mut self.store, key, now).unwrap();
        let fields = map::fields(cells).unwrap();
        let fields: Vec<_> = fields.into_iter().map(|field| field.name).collect();
        let members = zset::members(cells).unwrap();
        let mut members: Vec<_> = members.into_iter().map(|(member, _)| member).collect();
        members.sort();
        let scanned = [fields.len(), members.len(), set::members(cells).unwrap().len()];
        let counted = [map::count(cells), zset::count(cells), set::count(cells)];
        assert_eq!(counted.map(Result::unwrap), scanned.map(|count| count as u64), "{context}");
        for at in 0..=fields.len() {
            let page = map::page(cells, fields[..at].last().map(Vec::as_slice), 2).unwrap();
            assert!(page.iter().eq(fields[at..].iter().take(2)), "{context}");
        }
        for at in 0..=members.len() {
            let page = zset::page(cells, members[..at].last().map(Vec::as_slice), 2).unwrap();
            assert!(page.iter().eq(members[at..].iter().take(2)), "{context}");
        }
    }

    fn check(&mut self, now: Millis, context: &str) {
        let shown = self.shown(now);
        for keyspace in KEYSPACES {
            let expected = shown.iter().filter(|(of, _)| *of == keyspace).count() as u64;
            let counted = self.replica.count_keys(&mut self.store, keyspace, now).unwrap();
            assert_eq!(counted, expected, "{context}: {shown:?}");
            let (replica, store) = (&self.replica, &mut self.store);
            let scanned = replica.typed_keys(store, (keyspace, 0), now, &mut |_, _| true).unwrap();
            assert_eq!(scanned.len() as u64, expected, "{context}: {scanned:?}");
            for (key, kind) in scanned {
                let mut cells =
                    replica.reader(store, KeyAddress { keyspace, key: &key }, now).unwrap();
                assert!(key::is_shown(&mut cells, kind).unwrap(), "{context}: {key:?}, {kind:?}");
            }
        }
    }
}

fn write<R: ReadCells>(cells: &mut R, rng: &mut Rng, draft: &mut Draft) -> Result<(), TypeError> {
    let member = ["", "m", "mm", "n", "lo"][rng.usize(..5)].as_bytes().to_vec();
    let end = cells.now().plus(rng.u64(1..4_000));
    match rng.u8(..24) {
        0 => string::set(cells, b"text", None, draft)?,
        1 => string::set(cells, b"text", Some(end), draft)?,
        2 => _ = string::increment(cells, 1, draft).ok(),
        3 => _ = set::add(cells, &member, draft)?,
        4 | 5 => _ = set::remove(cells, &member, draft)?,
        6 => _ = map::increment(cells, &member, 1, draft)?,
        7 => _ = map::remove(cells, &member, draft)?,
        8 => _ = zset::increment(cells, &member, 1.5, draft)?,
        9 => _ = zset::remove(cells, &member, draft)?,
        10 | 11 => _ = key::expire(cells, end, draft)?,
        12 => _ = key::persist(cells, draft)?,
        13 => _ = map::set(cells, &member, b"1", draft)?,
        14 => _ = map::increment(cells, &member, -1, draft)?,
        15 => _ = zset::add(cells, &member, 2.0, draft)?,
        16 | 17 => _ = zset::increment(cells, &member, 1.0, draft)?,
        18..=20 => (0..30).try_for_each(|byte| set::add(cells, &[byte], draft).map(|_| ()))?,
        _ => _ = key::delete(cells, draft)?,
    }
    Ok(())
}

#[test]
fn the_size_of_expired_data_matches_a_new_walk() {
    let mut largest = 0;
    for seed in 0..300 {
        let mut rng = Rng::with_seed(seed);
        let (mut left, mut right) = (Side::new(1), Side::new(2));
        let mut now = Millis(1_000_000);
        for _ in 0..80 {
            now = now.plus(rng.u64(0..1_000));
            // The other side's clock is behind, so it writes to keys that have expired here.
            match rng.u8(0..16) {
                0..=3 => left.act(now, &mut rng),
                4..=8 => right.act(now.minus(3_000), &mut rng),
                9..=10 => left.pull(now, &mut right),
                11..=12 => right.pull(now.minus(3_000), &mut left),
                13 => left.reap_all(now.minus(2_000)),
                _ => left
                    .replica
                    .measure_expired(&mut left.store, now, &mut rng.usize(1..4))
                    .unwrap(),
            }
        }
        let mut measure = |replica: &mut Replica| {
            replica.measure_expired(&mut left.store, now, &mut 999).unwrap();
            replica.expired_size()
        };
        let followed = measure(&mut left.replica);
        left.replica.forget_expired_size();
        assert_eq!(followed.key_count, measure(&mut left.replica).key_count, "seed {seed}");
        largest = largest.max(followed.key_count);
        for (keyspace, key) in KEYSPACES.into_iter().flat_map(|it| KEYS.map(|key| (it, key))) {
            let key = KeyAddress { keyspace, key };
            left.run(key, now, |cells, draft| key::delete(cells, draft).map(drop));
        }
        assert_eq!(left.replica.expired_size(), replica::ExpiredSize::default(), "seed {seed}");
    }
    assert!(largest > 1);
}

#[test]
fn key_counts_match_a_scan() {
    for seed in 0..300 {
        let mut rng = Rng::with_seed(seed);
        let (mut left, mut right) = (Side::new(1), Side::new(2));
        let mut now = Millis(1_000_000);
        for step in 0..60 {
            now = now.plus(rng.u64(0..1_000));
            match rng.u8(0..8) {
                0..=2 => left.act(now, &mut rng),
                3..=4 => right.act(now, &mut rng),
                5 => left.pull(now, &mut right),
                6 => right.pull(now, &mut left),
                _ => left.reap_all(now),
            }
            left.check(now, &format!("seed {seed}, step {step}, left"));
            right.check(now, &format!("seed {seed}, step {step}, right"));
        }
        let bytes = (left.replica.data_bytes(), left.replica.client_bytes());
        left.replica.save_state(&mut left.store).unwrap();
        let me = left.replica.actor();
        left.replica = Replica::open(0, me, Settings::default(), &mut left.store).unwrap();
        left.check(now, &format!("seed {seed}, opened again"));
        assert_eq!((left.replica.data_bytes(), left.replica.client_bytes()), bytes, "seed {seed}");
    }
}

#[test]
fn every_key_expiry_is_reported_once() {
    for seed in 0..300 {
        let mut rng = Rng::with_seed(seed);
        let (mut side, mut now) = (Side::new(1), Millis(1_000_000));
        let mut before = side.shown(now);
        for step in 0..60 {
            let from = now;
            now = now.plus(rng.u64(0..2_000));
            let (ended, _) = side.replica.ended(&mut side.store, (from, now), 100).unwrap();
            let is_gone = |one: &Ended| matches!(one.2, Ending::Key | Ending::LastFields);
            let ended: BTreeSet<_> =
                ended.into_iter().filter(is_gone).map(|it| (it.0, it.1)).collect();
            let after = side.shown(now);
            let expected: BTreeSet<_> = before.difference(&after).cloned().collect();
            assert_eq!(ended, expected, "seed {seed}, step {step}");
            side.act(now, &mut rng);
            side.reap_all(now.minus(1_000));
            before = side.shown(now);
        }
    }
}

const BUSY_KEY: KeyAddress<'_> = KeyAddress { keyspace: Keyspace(1), key: b"a" };

#[test]
fn derived_data_of_a_busy_key_follows_its_cells() {
    for seed in 0..60 {
        let mut rng = Rng::with_seed(seed);
        let ([mut one, mut other], mut now) = ([1, 2].map(Side::new), Millis(1_000_000));
        for step in 0..80 {
            now = now.plus(rng.u64(0..100));
            match rng.u8(..8) {
                0 => one.pull(now, &mut other),
                1 => std::mem::swap(&mut one, &mut other),
                _ => one.act_on(BUSY_KEY, now, &mut rng),
            }
            let context = format!("seed {seed}, step {step}");
            one.check(now, &context);
            one.check_collections(now, BUSY_KEY, &context);
        }
        one.pull(now, &mut other);
        other.pull(now, &mut one);
        assert_eq!(one.replica.summary(), other.replica.summary(), "seed {seed}");
        assert_eq!(one.replica.data_bytes(), other.replica.data_bytes(), "seed {seed}");
    }
}

#[test]
fn lengths_do_not_count_rows_that_were_lost() {
    for seed in 0..100 {
        let (mut rng, mut side, now) = (Rng::with_seed(seed), Side::new(1), Millis(1_000_000));
        (0..20).for_each(|_| side.act_on(BUSY_KEY, now, &mut rng));
        let mut rows = Vec::new();
        let scanned = side.store.scan_shard(0, &[0, 0, 0, 1], &mut |row, _| {
            rows.push((row.group.to_vec(), row.column.to_vec()));
            ScanControl::Continue
        });
        scanned.unwrap();
        for (group, column) in rows.iter().filter(|_| rng.u8(..4) == 0) {
            side.store.delete(Row { shard: 0, group, column }).unwrap();
        }
        side.replica.accept_rows(&mut side.store).unwrap();
        side.check_collections(now, BUSY_KEY, &format!("seed {seed}"));
    }
}

#[test]
fn no_key_of_the_system_is_offered_for_eviction() {
    let (mut side, now) = (Side::new(1), Millis(1_000_000));
    for keyspace in [Keyspace::OWN, Keyspace(1)] {
        let key = KeyAddress { keyspace, key: b"a" };
        side.run(key, now, |cells, draft| string::set(cells, b"text", Some(now.plus(9)), draft));
    }
    let all = side.replica.sample_keys(&mut side.store, &(0..=u64::MAX)).unwrap();
    assert_eq!(all, [(Keyspace(1), b"a".to_vec())]);
    let next = side.replica.next_to_expire(&mut side.store, now, 4).unwrap();
    assert_eq!(next, all);
}
