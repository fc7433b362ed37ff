//! The indexes of a key say what its cells say, in whatever order two replicas' writes arrive.

use std::collections::BTreeMap;

use causality::{Actor, Incarnation, Millis, NodeId};
use cells::types::deadline::{self, NEVER};
use cells::types::stream::{
    Consumer, Deliveries, Entry, GroupStart, IdRange, PendingFilter, Stream, StreamId,
};
use cells::types::{Draft, key, list, map, string, zset};
use cells::{CellAddress, Family, KeyAddress, Keyspace, OwnedOp, ReadCells, ReadControl};
use fastrand::Rng;
use storage::{MemoryStore, ScanControl, Store};

use crate::format::decode_cell;
use crate::format::layout::{Index, group_of};
use crate::index::conflicts::is_conflict;
use crate::index::key_metadata::is_element;
use crate::{Reader, Replica, Scrubbed, Settings};

const KEY: KeyAddress<'static> = KeyAddress { keyspace: Keyspace(1), key: b"k" };

type Write = fn(&mut Reader<'_>, &mut Draft, &mut Rng);

/// Runs random histories of writes and deletes, with a check after each step.
fn explore(write: Write, check: fn(&mut Reader<'_>)) {
    for seed in 0..40 {
        let rng = &mut Rng::with_seed(seed);
        let mut sides = [1, 2].map(|node| {
            let me = Actor::new(NodeId(node), Incarnation(1));
            let mut store = MemoryStore::new();
            if node == 1 {
                store.offer_ranks();
            }
            let settings = Settings { bulk_clear_min: 4, ..Settings::default() };
            (Replica::open(0, me, settings, &mut store).unwrap(), store)
        });
        let mut inboxes: [Vec<OwnedOp>; 2] = Default::default();
        for step in 1_000..1_400 {
            let at = rng.usize(..2);
            let (replica, store) = &mut sides[at];
            // The clocks differ.
            let now = Millis(step + 20 * at as u64);
            if rng.bool() && !inboxes[at].is_empty() {
                let op = inboxes[at].swap_remove(rng.usize(..inboxes[at].len()));
                replica.apply(store, now, &op.borrow()).unwrap();
            } else {
                let mut draft = Draft::new(replica.next_dot()).with_gathered_min(3);
                let mut reader = replica.reader(store, KEY, now).unwrap();
                if rng.u8(..60) == 0 {
                    key::delete(&mut reader, &mut draft).unwrap();
                } else {
                    write(&mut reader, &mut draft, rng);
                }
                let open = reader.into_key();
                inboxes[1 - at].extend(replica.mint_draft(store, now, KEY, open, draft).unwrap());
            }
            check(&mut replica.reader(store, KEY, now).unwrap());
            check_deadlines(replica, store, rng.usize(1..5));
            check_conflicts(replica, store);
            if step % 20 == 0 {
                let maintained = index_rows(store);
                replica.reindex(store).unwrap();
                assert_eq!(maintained, index_rows(store), "seed {seed}, step {step}");
            }
        }
        for ((replica, store), inbox) in sides.iter_mut().zip(&inboxes) {
            inbox
                .iter()
                .for_each(|op| _ = replica.apply(store, Millis(1_500), &op.borrow()).unwrap());
            assert_eq!(replica.scrub(store).unwrap(), Scrubbed::Sound, "seed {seed}");
        }
        assert_eq!(sides[0].0.summary(), sides[1].0.summary(), "seed {seed}");
    }
}

/// Page by page, the shard lists exactly the fields that expire, and at most one row for their map.
fn check_deadlines(replica: &Replica, store: &mut MemoryStore, page_size: usize) {
    let mut expected = Vec::new();
    let scanned = replica.scan_key(store, &group_of(KEY), &[1], |column, row| {
        let family = Family::of_column(column).filter(|it| *it == Family::MapField);
        let listed = deadline::listed(family, &decode_cell(row).unwrap());
        expected.extend(listed.map(|at| (at, Box::from(column))));
        true
    });
    scanned.unwrap();
    expected.sort();
    let mut found = Vec::new();
    let mut from = Vec::new();
    while let (page, next) =
        replica.find_expired(store, KEY.keyspace, (&from, NEVER), page_size).unwrap()
        && !page.is_empty()
    {
        assert!(page.len() <= page_size);
        let due = replica.find_expired(store, KEY.keyspace, (&from, page[0].at), 1).unwrap().0;
        assert_eq!(due, page[..1]);
        found.extend(page.into_iter().map(|it| (it.at, it.cell.column)));
        from = next;
    }
    found.retain(|(_, column)| column[0] == Family::MapField as u8);
    assert_eq!(found, expected);
    let mut count = 0;
    let scanned = replica.scan_index(store, Index::LargeMaps(KEY.keyspace), &[], |_| {
        count += 1;
        Ok(ScanControl::Continue)
    });
    assert!(scanned.is_ok() && count <= expected.len().min(1));
}

fn check_conflicts(replica: &Replica, store: &mut MemoryStore) {
    let mut expected = Vec::new();
    let mut kinds = Vec::new();
    let scanned = replica.scan_key(store, &group_of(KEY), &[1], |column, row| {
        let address = CellAddress { key: KEY, column };
        let cell = decode_cell(row).unwrap();
        expected.extend(is_conflict(address, &cell).then(|| Box::from(column)));
        let family = address.family().filter(|it| is_element(*it) && !cell.live.is_empty());
        kinds.extend(family.map(key::Kind::of));
        true
    });
    scanned.unwrap();
    if kinds.first() != kinds.last() {
        expected.insert(0, Box::default());
    }
    let mut found = Vec::new();
    let mut from = 0;
    while let Some(next) = replica.next_conflict(store, KEY.keyspace, from).unwrap() {
        from = next.position + 1;
        found.push(next.cell.column);
    }
    found.sort();
    assert_eq!(found, expected);
}

fn index_rows(store: &mut MemoryStore) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut rows = BTreeMap::new();
    let scanned = store.scan_shard(0, &[], &mut |row, value| {
        if row.group == group_of(KEY) && row.column[0] >= super::scores::SCORE_COLUMN {
            rows.insert(row.column.to_vec(), value.to_vec());
        }
        ScanControl::Continue
    });
    scanned.map(|()| rows).unwrap()
}

#[test]
fn a_map_counts_the_fields_that_it_shows() {
    let write: Write = |cells, draft, rng| {
        let field = [rng.u8(..12)];
        let end = rng.bool().then(|| cells.now().plus(rng.u64(..40)));
        match rng.u8(..5) {
            0 => map::set(cells, &field, &[rng.u8(b'1'..b'4')], draft).map(drop),
            1 => map::set_until(cells, &field, b"1", end, draft),
            2 => map::expire(cells, &field, end, draft),
            3 => map::increment(cells, &field, 1, draft).map(drop),
            _ => map::remove(cells, &field, draft).map(drop),
        }
        .unwrap();
    };
    explore(write, |cells| {
        assert_eq!(map::count(cells).unwrap(), map::fields(cells).unwrap().len() as u64);
    });
}

#[test]
fn long_values_stay_whole_while_their_deadlines_change() {
    let write: Write = |cells, draft, rng| {
        let value = vec![rng.u8(..); 17_000 + rng.usize(..3)];
        let end = rng.bool().then(|| cells.now().plus(rng.u64(..400)));
        match (rng.u8(..8), end) {
            (0, _) => string::set(cells, &value, end, draft),
            (1, _) => map::set_until(cells, b"f", &value, end, draft),
            (2..5, _) => map::expire(cells, b"f", end, draft),
            (_, Some(end)) => key::expire(cells, end, draft).map(drop),
            (_, None) => key::persist(cells, draft).map(drop),
        }
        .unwrap();
    };
    explore(write, |cells| {
        for value in string::get(cells).unwrap().into_iter().chain(map::get(cells, b"f").unwrap()) {
            assert!(value.len() >= 17_000 && value[1..] == value[..value.len() - 1]);
        }
    });
}

#[test]
fn consumers_hold_what_is_pending_in_their_group() {
    let write: Write = |cells, draft, rng| {
        let by = Consumer { group: vec![b'g'; rng.usize(1..3)], name: vec![b'c'; rng.usize(..3)] };
        let id = StreamId::from_bits(rng.u128(1..8));
        let entries = [Entry { id, fields: Vec::new() }];
        let mut stream = Stream::open(cells).unwrap();
        let start = GroupStart { after: None, read_count: None };
        if stream.create_group(&by.group, start, draft).is_ok() {
            return;
        }
        match rng.u8(..12) {
            0 => stream.remove_consumer(&by, draft).map(drop),
            1..4 => stream.acknowledge(&by.group, &[id], draft).map(drop),
            4..7 => {
                stream.release_pending(&by.group, &[id], Deliveries::Undo, false, draft).map(drop)
            }
            _ => stream.add_pending(&by, &entries, &[], draft),
        }
        .unwrap();
    };
    explore(write, |cells| {
        let mut stream = Stream::open(cells).unwrap();
        let groups = if stream.exists() { stream.groups(None, 99).unwrap() } else { Vec::new() };
        for group in groups {
            let all = &group.pending;
            assert_eq!(group.pending_count(), all.len() as u64);
            let ends = all.first().zip(all.last());
            let range = ends.map(|(first, last)| IdRange { first: first.id, last: last.id });
            assert_eq!(group.pending_range, range);
            for (name, consumer) in group.consumers {
                let own = all.iter().filter(|pending| pending.consumer == name);
                assert!(consumer.pending.iter().eq(own.clone()));
                assert_eq!(consumer.pending_count, own.clone().count() as u64);
                let consumer = Some(name.clone());
                let filter = PendingFilter { range: IdRange::ALL, limit: 2, idle_ms: 0, consumer };
                let found = stream.pending(&group.name, &filter).unwrap();
                assert!(found.iter().eq(own.filter(|it| !it.is_released()).take(2)));
            }
        }
    });
}

#[test]
fn the_order_by_score_follows_many_changes_at_once() {
    let write: Write = |cells, draft, rng| {
        let kind = rng.u8(..3);
        for member in rng.choose_multiple(0..16, 6) {
            match kind {
                0 => _ = zset::add(cells, &[member], rng.i8(-1..2).into(), draft).unwrap(),
                1 => _ = zset::increment(cells, &[member], 1.0, draft).unwrap(),
                _ => _ = zset::remove(cells, &[member], draft).unwrap(),
            }
        }
        draft.gather_removals(cells).unwrap();
    };
    explore(write, check_scores);
}

fn check_scores(cells: &mut Reader<'_>) {
    let mut indexed = Vec::new();
    let scanned = cells.scan_scores(None, zset::Toward::Up, |key| {
        indexed.extend(zset::split_index_key(key).map(|(score, name)| (name.to_vec(), score)));
        ReadControl::Continue
    });
    assert_eq!(scanned.map(|()| indexed), zset::members(cells));
}

/// A replica that is written to, and keeps the operations for another.
struct Side {
    replica: Replica,
    store: MemoryStore,
    minted: Vec<OwnedOp>,
}

impl Side {
    const NOW: Millis = Millis(1_000);

    fn open(node: u32) -> Self {
        let mut store = MemoryStore::new();
        let me = Actor::new(NodeId(node), Incarnation(1));
        let replica = Replica::open(0, me, Settings::default(), &mut store).unwrap();
        Self { replica, store, minted: Vec::new() }
    }

    fn cells(&mut self) -> Reader<'_> {
        self.replica.reader(&mut self.store, KEY, Self::NOW).unwrap()
    }

    fn write(&mut self, write: impl FnOnce(&mut Reader<'_>, &mut Draft)) {
        let mut draft = Draft::new(self.replica.next_dot()).with_gathered_min(2);
        let mut cells = self.cells();
        write(&mut cells, &mut draft);
        draft.gather_removals(&mut cells).unwrap();
        let open = cells.into_key();
        let ops = self.replica.mint_draft(&mut self.store, Self::NOW, KEY, open, draft);
        self.minted.extend(ops.unwrap());
    }

    fn increment(&mut self, member: u8, by: f64) {
        self.write(|cells, draft| _ = zset::increment(cells, &[member], by, draft).unwrap());
    }

    fn receive(&mut self, from: &Self) {
        let see = |_: &cells::Op<'_>, done: Result<_, _>| assert!(done.is_ok());
        self.replica
            .apply_all(&mut self.store, Self::NOW, &from.minted.iter().cloned().collect(), see)
            .unwrap();
        self.replica.settle_races(&mut self.store, Self::NOW);
    }
}

#[test]
fn a_member_may_return_to_its_score_within_one_run_of_operations() {
    let [mut writer, mut follower] = [1, 2].map(Side::open);
    let rng = &mut Rng::with_seed(1);
    for _ in 0..500 {
        writer.increment(rng.u8(..5), if rng.bool() { 1.0 } else { -1.0 });
    }
    follower.receive(&writer);
    check_scores(&mut follower.cells());
}

#[test]
fn a_trim_resets_only_the_increments_that_it_has_seen() {
    let [mut scorer, mut trimmer] = [1, 2].map(Side::open);
    for member in 0..4 {
        scorer.increment(member, 5.0);
    }
    trimmer.receive(&scorer);
    scorer.increment(2, 1.0);
    trimmer.write(|cells, draft| {
        assert!((0..3).all(|member| zset::remove(cells, &[member], draft).unwrap()));
    });
    assert_eq!(trimmer.minted.len(), 1);
    scorer.receive(&trimmer);
    assert_eq!(zset::members(&mut scorer.cells()), Ok(vec![(vec![2], 1.0), (vec![3], 5.0)]));
}

/// The cells of a list's elements, each with its column.
fn elements(cells: &mut Reader<'_>) -> Vec<(Vec<u8>, causality::Dots)> {
    let mut found = Vec::new();
    let scanned = cells.scan_prefix(&[Family::ListItem as u8], |position, cell| {
        found.push((Family::ListItem.column(position), cell.dots()));
        Ok(ReadControl::Continue)
    });
    scanned.map(|()| found).unwrap()
}

#[test]
fn a_list_has_its_ranks_whatever_is_trimmed_or_gone() {
    let write: Write = |cells, draft, rng| {
        let end = if rng.bool() { list::End::Front } else { list::End::Back };
        match rng.u8(..12) {
            0..6 => list::push(cells, end, &[b"a", b"b"], draft).unwrap(),
            6..8 => _ = list::pop(cells, end, 1, draft).unwrap(),
            8..10 => _ = list::set(cells, rng.i64(-3..3), b"c", draft),
            _ => {
                let start = rng.i64(-4..2);
                list::trim(cells, start, start + 1, draft).unwrap();
                let Some(clear) = draft.first_clear(|| cells.replica.whole_clock()) else { return };
                let kept = list::indices(list::count(cells).unwrap(), start, start + 1);
                for (at, (_, dots)) in (0..).zip(elements(cells)) {
                    assert!(
                        dots.iter().all(|it| clear.covered.contains(*it) != kept.contains(&at))
                    );
                }
            }
        }
    };
    explore(write, |cells| {
        for (at, (column, _)) in (0..).zip(elements(cells)) {
            assert_eq!(cells.column_with_rank(Family::ListItem, at).unwrap(), Some(column));
        }
    });
}
