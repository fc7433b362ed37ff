//! Counters are exact: the value is the sum of the increments that no reset observed, under any
//! delivery order, resets and deletes.
//!
//! A reset that observed an increment observed all earlier ones of the same entry, which holds
//! their sum.

use std::collections::BTreeMap;

use causality::Dot;
use cells::types::counter::Increment;
use cells::types::{Draft, TypeError, key, string};
use cells::{Cell, Family, ReadCells, ReadControl};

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
            _ => {
                draft.clear_key();
                Ok(())
            }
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
        let column = Family::SetMember.column(&draft.actor().bits().to_be_bytes());
        let (removed, sum) = view.read(&column, |cell| (cell.dots(), Self::sum(cell)))?;
        let insert = Some(((sum + by).to_be_bytes().to_vec(), None));
        draft.push(cells::Change { column, removed, insert });
        Ok(())
    }

    fn reset(view: &mut View<'_>, _: u8, draft: &mut Draft) -> Result<(), TypeError> {
        view.scan(&[], &[Family::SetMember as u8], |column, cell| {
            let (column, removed) = (column.to_vec(), cell.dots());
            draft.push(cells::Change { column, removed, insert: None });
            Ok(ReadControl::Continue)
        })?;
        Ok(())
    }

    fn value(view: &mut View<'_>) -> Result<i64, TypeError> {
        let mut sum = 0;
        view.scan(&[], &[Family::SetMember as u8], |_, cell| {
            sum += Self::sum(cell);
            Ok(ReadControl::Continue)
        })?;
        Ok(sum)
    }
}

/// The expected state: all increments, and those that some reset has observed.
#[derive(Default)]
struct Truth {
    /// Each with the birth of its entry, if the counter has entries, and its amount.
    increments: BTreeMap<Dot, (Option<Dot>, i64)>,
    resets: Vec<causality::Clock>,
}

impl Truth {
    fn value(&self) -> i64 {
        let survivors = self.increments.iter().filter(|(dot, (birth, _))| {
            let later = self.increments.range(**dot..).take_while(|(it, _)| it.actor == dot.actor);
            let mut of_entry = later.filter(|(_, (other, _))| other == birth);
            !of_entry.any(|(later, _)| self.resets.iter().any(|seen| seen.contains(*later)))
        });
        survivors.map(|(_, (_, by))| by).sum()
    }
}

fn run<C: Counter>(seed: u64) -> (Cluster, Truth) {
    let mut rng = fastrand::Rng::with_seed(seed);
    let (mut cluster, mut truth) = (Cluster::new(3), Truth::default());
    for _ in 0..rng.usize(5..60) {
        let at = rng.usize(0..3);
        match rng.u8(0..20) {
            0..=8 => {
                let by = [1, 1, 2, -1, 1_000][rng.usize(0..5)];
                cluster.run(at, |view, draft| C::add(view, by, draft)).unwrap();
                let op = &cluster.minted.last().unwrap().op;
                let birth = Increment::of(&op.borrow()).map(|increment| increment.birth);
                truth.increments.insert(op.dot, (birth, by));
            }
            9..=11 => {
                truth.resets.push(cluster.replicas[at].applied.clone());
                let choice = rng.u8(..);
                cluster.run(at, |view, draft| C::reset(view, choice, draft)).unwrap();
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

#[test]
fn the_value_is_the_sum_of_the_increments_that_no_reset_has_seen() {
    for seed in 0..seed_count(3_000) {
        let (mut cluster, truth) = run::<Floors>(seed);
        assert_eq!(cluster.query(0, Floors::value), truth.value(), "seed {seed}");
        cluster.run(1, |view, draft| key::delete(view, draft)).unwrap();
        assert!(cluster.replicas[1].cells.is_empty(), "seed {seed}");
    }
}

#[test]
fn an_observed_remove_counter_fails_the_check() {
    let is_wrong = |seed: &u64| {
        let (cluster, truth) = run::<ObservedRemove>(*seed);
        cluster.query(0, ObservedRemove::value) != truth.value()
    };
    let wrong: Vec<u64> = (0..1_000).filter(is_wrong).collect();
    assert_eq!(wrong[..3], [0, 1, 3]);
    assert_eq!(wrong.len(), 415);
}

/// The first replica has added 10, and 1 more while the second deleted the 10.
fn race() -> Cluster {
    let mut cluster = Cluster::new(2);
    for _ in 0..10 {
        cluster.run(0, |view, draft| Floors::add(view, 1, draft)).unwrap();
    }
    cluster.send(0, 1);
    cluster.run(1, |view, draft| key::delete(view, draft)).unwrap();
    cluster.run(0, |view, draft| Floors::add(view, 1, draft)).unwrap();
    cluster.settle(&mut fastrand::Rng::with_seed(0));
    cluster
}

#[test]
fn only_the_concurrent_increment_survives_a_reset() {
    assert_eq!(race().query(0, Floors::value), 1);
}

#[test]
fn a_copy_under_a_new_dot_changes_nothing() {
    let mut cluster = race();
    for index in 0..cluster.minted.len() {
        cluster.remint(index % 2, index);
        cluster.settle(&mut fastrand::Rng::with_seed(0));
        assert_eq!(cluster.query(0, Floors::value), 1, "operation {index}");
    }
}

#[test]
fn an_entry_with_a_floor_is_not_continued() {
    let mut cluster = race();
    cluster.run(0, |view, draft| Floors::add(view, 7, draft)).unwrap();
    let increment = Increment::of(&cluster.minted.last().unwrap().op.borrow()).unwrap();
    assert!(increment.is_first());
    assert_eq!(cluster.query(0, Floors::value), 8);
}
