//! Counters are exact: the value is the sum of the increments that no reset observed, under any
//! delivery order, resets, deletes, sweeps and re-minting.
//!
//! A reset that observed an increment observed all earlier ones of the same actor, because an entry
//! holds their sum.

use std::collections::BTreeMap;

use causality::Dot;
use cells::types::counter::{Fate, sweep};
use cells::types::{Draft, TypeError, key, string};
use cells::{Cell, Family, OwnedBody, ReadCells, ReadControl};

use crate::cluster::{Cluster, View};
use crate::seed_count;

/// A counter implementation.
trait Counter {
    fn add(view: &mut View<'_>, by: i64, draft: &mut Draft) -> Result<(), TypeError>;
    fn reset(view: &mut View<'_>, choice: u8, draft: &mut Draft) -> Result<(), TypeError>;
    fn value(view: &mut View<'_>) -> Result<i64, TypeError>;
}

/// The production counter: entries with floors.
struct Floors;

impl Counter for Floors {
    fn add(view: &mut View<'_>, by: i64, draft: &mut Draft) -> Result<(), TypeError> {
        string::increment(view, by, draft).map(drop)
    }

    fn reset(view: &mut View<'_>, choice: u8, draft: &mut Draft) -> Result<(), TypeError> {
        match choice % 3 {
            0 => string::set(view, b"0", None, draft),
            1 => key::delete(view, draft).map(drop),
            _ => key::delete(view, draft).map(drop),
        }
    }

    fn value(view: &mut View<'_>) -> Result<i64, TypeError> {
        let shown = string::get(view)?;
        Ok(shown.map_or(0, |text| String::from_utf8(text).unwrap().parse().unwrap()))
    }
}

/// A deliberately wrong counter: each actor's sum is in an observed-remove cell. An increment
/// concurrent with a reset brings the old sum back.
struct ObservedRemove;

impl ObservedRemove {
    fn sum(cell: &Cell<'_>) -> i64 {
        let payloads = cell.live.iter().map(|version| version.payload.try_into().unwrap());
        payloads.map(i64::from_be_bytes).max().unwrap_or(0)
    }
}

impl Counter for ObservedRemove {
    fn add(view: &mut View<'_>, by: i64, draft: &mut Draft) -> Result<(), TypeError> {
        let column = Family::MapField.column(&draft.actor().bits().to_be_bytes());
        let (removed, sum) = view.read(&column, |cell| (cell.dots(), Self::sum(cell)))?;
        let insert = Some(((sum + by).to_be_bytes().to_vec(), None));
        draft.push(cells::Change { column, removed, insert });
        Ok(())
    }

    fn reset(view: &mut View<'_>, _: u8, draft: &mut Draft) -> Result<(), TypeError> {
        view.scan(&[], &[Family::MapField as u8], |column, cell| {
            let (column, removed) = (column.to_vec(), cell.dots());
            draft.push(cells::Change { column, removed, insert: None });
            Ok(ReadControl::Continue)
        })?;
        Ok(())
    }

    fn value(view: &mut View<'_>) -> Result<i64, TypeError> {
        let mut sum = 0;
        view.scan(&[], &[Family::MapField as u8], |_, cell| {
            sum += Self::sum(cell);
            Ok(ReadControl::Continue)
        })?;
        Ok(sum)
    }
}

/// Extra steps besides increments, resets and deliveries.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extras {
    None,
    /// Owners delete entries that were reset, and operations are re-minted under new dots.
    SweepsAndRemints,
}

/// The expected state: all increments, and those that some reset has observed.
#[derive(Default)]
struct Truth {
    increments: BTreeMap<Dot, i64>,
    /// The original dot of each re-minted operation.
    reminted: BTreeMap<Dot, Dot>,
    resets: Vec<causality::Clock>,
}

impl Truth {
    fn value(&self) -> i64 {
        let survivors = self.increments.iter().filter(|(dot, _)| !self.is_reset(**dot));
        survivors.map(|(_, by)| by).sum()
    }

    fn is_reset(&self, dot: Dot) -> bool {
        let mut later = self.increments.range(dot..).map(|(dot, _)| *dot);
        let mut later_of_actor = later.by_ref().take_while(|one| one.actor == dot.actor);
        later_of_actor.any(|later| self.is_seen(later))
    }

    fn is_seen(&self, dot: Dot) -> bool {
        let copies = self.reminted.iter().filter(|(_, original)| **original == dot);
        let mut names = copies.map(|(copy, _)| *copy).chain([dot]);
        names.any(|name| self.resets.iter().any(|seen| seen.contains(name)))
    }
}

fn run<C: Counter>(seed: u64, extras: Extras) -> (Cluster, Truth) {
    let mut rng = fastrand::Rng::with_seed(seed);
    let (mut cluster, mut truth) = (Cluster::new(3), Truth::default());
    for _ in 0..rng.usize(5..60) {
        let at = rng.usize(0..3);
        match rng.u8(0..20) {
            0..=8 => {
                let by = [1, 1, 2, -1, 1_000][rng.usize(0..5)];
                cluster.run(at, |view, draft| C::add(view, by, draft)).unwrap();
                truth.increments.insert(cluster.minted.last().unwrap().op.dot, by);
            }
            9..=11 => {
                truth.resets.push(cluster.replicas[at].applied.clone());
                let choice = rng.u8(..);
                cluster.run(at, |view, draft| C::reset(view, choice, draft)).unwrap();
            }
            12..=13 if extras == Extras::SweepsAndRemints => sweep_own(&mut cluster, at),
            14 if extras == Extras::SweepsAndRemints => {
                remint_random(&mut rng, &mut cluster, &mut truth, at);
            }
            _ => {
                let count = rng.usize(0..8);
                cluster.deliver(&mut rng, count);
            }
        }
    }
    cluster.settle(&mut rng);
    (cluster, truth)
}

fn sweep_own(cluster: &mut Cluster, at: usize) {
    let me = cluster.replicas[at].me;
    let fate = |birth: Dot| if birth.actor == me { Fate::Owned } else { Fate::Kept };
    cluster.run(at, |view, draft| sweep(view, &[], usize::MAX, fate, draft)).unwrap();
}

/// A replica mints a copy of any entry or floor that was ever written.
fn remint_random(rng: &mut fastrand::Rng, cluster: &mut Cluster, truth: &mut Truth, at: usize) {
    let is_counter = |column: &[u8]| !Family::from_byte(column[0]).unwrap().is_clearable();
    let inserts = cluster.minted.iter().enumerate().filter(|(_, minted)| {
        is_counter(&minted.op.cell.column) && matches!(minted.op.body, OwnedBody::Insert { .. })
    });
    let candidates: Vec<usize> = inserts.map(|(index, _)| index).collect();
    let Some(index) = rng.choice(candidates) else { return };
    cluster.remint(at, index);
    let original = cluster.minted[index].op.dot;
    let original = truth.reminted.get(&original).copied().unwrap_or(original);
    truth.reminted.insert(cluster.minted.last().unwrap().op.dot, original);
}

#[test]
fn the_value_is_the_sum_of_the_increments_that_no_reset_has_seen() {
    for extras in [Extras::None, Extras::SweepsAndRemints] {
        for seed in 0..seed_count(3_000) {
            let (cluster, truth) = run::<Floors>(seed, extras);
            assert_eq!(cluster.query(0, Floors::value), truth.value(), "seed {seed}");
        }
    }
}

#[test]
fn settled_entries_and_floors_are_swept() {
    for seed in 0..seed_count(500) {
        let (mut cluster, truth) = run::<Floors>(seed, Extras::SweepsAndRemints);
        for _ in 0..2 {
            // Entries are swept first, then the floors that no longer cover any entry.
            cluster
                .run(0, |view, draft| sweep(view, &[], usize::MAX, |_| Fate::Settled, draft))
                .unwrap();
            cluster.settle(&mut fastrand::Rng::with_seed(seed));
        }
        assert_eq!(cluster.query(0, Floors::value), truth.value(), "seed {seed}");
        cluster.run(1, |view, draft| key::delete(view, draft)).unwrap();
        for _ in 0..2 {
            cluster
                .run(1, |view, draft| sweep(view, &[], usize::MAX, |_| Fate::Settled, draft))
                .unwrap();
        }
        assert!(cluster.replicas[1].cells.is_empty(), "seed {seed}");
    }
}

/// The wrong counter is caught by seed 0 and by 415 of the first thousand.
#[test]
fn an_observed_remove_counter_fails_the_check() {
    let is_wrong = |seed: &u64| {
        let (cluster, truth) = run::<ObservedRemove>(*seed, Extras::None);
        cluster.query(0, ObservedRemove::value) != truth.value()
    };
    let wrong: Vec<u64> = (0..1_000).filter(is_wrong).collect();
    assert_eq!(wrong[..3], [0, 1, 3]);
    assert_eq!(wrong.len(), 415);
}

#[test]
fn only_the_concurrent_increment_survives_a_reset() {
    let mut cluster = Cluster::new(2);
    for _ in 0..10 {
        cluster.run(0, |view, draft| Floors::add(view, 1, draft)).unwrap();
    }
    cluster.send(0, 1);
    cluster.run(1, |view, draft| key::delete(view, draft)).unwrap();
    cluster.run(0, |view, draft| Floors::add(view, 1, draft)).unwrap();
    cluster.settle(&mut fastrand::Rng::with_seed(0));
    assert_eq!(cluster.query(0, Floors::value), 1);
}

#[test]
fn an_owner_starts_a_new_entry_after_a_sweep() {
    let mut cluster = Cluster::new(2);
    cluster.run(0, |view, draft| Floors::add(view, 5, draft)).unwrap();
    let birth = cluster.minted[0].op.cell.column.clone();
    cluster.run(0, |view, draft| key::delete(view, draft)).unwrap();
    sweep_own(&mut cluster, 0);
    cluster.run(0, |view, draft| Floors::add(view, 7, draft)).unwrap();
    assert_ne!(cluster.minted.last().unwrap().op.cell.column, birth);
    // The swept entry is re-minted under a new dot and still does not count.
    cluster.remint(1, 0);
    cluster.settle(&mut fastrand::Rng::with_seed(0));
    assert_eq!(cluster.query(1, Floors::value), 7);
}
