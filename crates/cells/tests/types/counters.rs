//! Counters are exact: the value is the sum of the increments that no reset has seen, whatever is
//! delivered when, reset, deleted, swept, or minted anew.
//!
//! A reset that saw an increment saw all earlier ones of the same actor: an entry holds their sum.

use std::collections::BTreeMap;

use causality::Dot;
use cells::types::counter::{Fate, sweep};
use cells::types::{Draft, TypeError, key, string};
use cells::{Cell, Family, OwnedBody, ReadCells, ReadControl};

use crate::seed_count;
use crate::world::{KEY, View, World};

/// A way to count.
trait Counter {
    fn add(view: &mut View<'_>, by: i64, draft: &mut Draft) -> Result<(), TypeError>;
    fn reset(view: &mut View<'_>, choice: u8, draft: &mut Draft) -> Result<(), TypeError>;
    fn value(view: &mut View<'_>) -> Result<i64, TypeError>;
}

/// Ours: entries with floors.
struct Floors;

impl Counter for Floors {
    fn add(view: &mut View<'_>, by: i64, draft: &mut Draft) -> Result<(), TypeError> {
        string::increment(view, KEY, by, draft).map(drop)
    }

    fn reset(view: &mut View<'_>, choice: u8, draft: &mut Draft) -> Result<(), TypeError> {
        match choice % 3 {
            0 => string::set(view, KEY, b"0", None, draft),
            1 => string::remove(view, KEY, draft).map(drop),
            _ => key::delete(view, KEY, draft).map(drop),
        }
    }

    fn value(view: &mut View<'_>) -> Result<i64, TypeError> {
        let shown = string::get(view, KEY)?;
        Ok(shown.map_or(0, |text| String::from_utf8(text).unwrap().parse().unwrap()))
    }
}

/// The tempting wrong one: each actor's sum in a cell that a reset removes by observation. An
/// increment concurrent with the reset carries the old sum past it.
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
        let (removed, sum) = view.read(KEY, &column, |cell| (cell.dots(), Self::sum(cell)))?;
        let insert = Some(((sum + by).to_be_bytes().to_vec(), None));
        draft.push(cells::Change { column, removed, insert });
        Ok(())
    }

    fn reset(view: &mut View<'_>, _: u8, draft: &mut Draft) -> Result<(), TypeError> {
        view.scan(KEY, &[Family::MapField as u8], &mut |column, cell| {
            let (column, removed) = (column.to_vec(), cell.dots());
            draft.push(cells::Change { column, removed, insert: None });
            ReadControl::Continue
        })?;
        Ok(())
    }

    fn value(view: &mut View<'_>) -> Result<i64, TypeError> {
        let mut sum = 0;
        view.scan(KEY, &[Family::MapField as u8], &mut |_, cell| {
            sum += Self::sum(cell);
            ReadControl::Continue
        })?;
        Ok(sum)
    }
}

/// What happens besides increments, resets and deliveries.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trouble {
    None,
    /// Owners delete entries that were reset; operations come again under new names.
    SweepsAndNewNames,
}

/// The increments, and which of them some reset has seen.
#[derive(Default)]
struct Truth {
    increments: BTreeMap<Dot, i64>,
    /// Operations that came again under a new name.
    named_anew: BTreeMap<Dot, Dot>,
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
        let copies = self.named_anew.iter().filter(|(_, original)| **original == dot);
        let mut names = copies.map(|(copy, _)| *copy).chain([dot]);
        names.any(|name| self.resets.iter().any(|seen| seen.contains(name)))
    }
}

fn run<C: Counter>(seed: u64, trouble: Trouble) -> (World, Truth) {
    let mut rng = fastrand::Rng::with_seed(seed);
    let (mut world, mut truth) = (World::new(3), Truth::default());
    for _ in 0..rng.usize(5..60) {
        let at = rng.usize(0..3);
        match rng.u8(0..20) {
            0..=8 => {
                let by = [1, 1, 2, -1, 1_000][rng.usize(0..5)];
                world.run(at, |view, draft| C::add(view, by, draft)).unwrap();
                truth.increments.insert(world.minted.last().unwrap().op.dot, by);
            }
            9..=11 => {
                truth.resets.push(world.replicas[at].applied.clone());
                let choice = rng.u8(..);
                world.run(at, |view, draft| C::reset(view, choice, draft)).unwrap();
            }
            12..=13 if trouble == Trouble::SweepsAndNewNames => sweep_own(&mut world, at),
            14 if trouble == Trouble::SweepsAndNewNames => {
                name_anew(&mut rng, &mut world, &mut truth, at);
            }
            _ => {
                let count = rng.usize(0..8);
                world.deliver(&mut rng, count);
            }
        }
    }
    world.settle(&mut rng);
    (world, truth)
}

fn sweep_own(world: &mut World, at: usize) {
    let me = world.replicas[at].me;
    let fate = |birth: Dot| if birth.actor == me { Fate::Owned } else { Fate::Kept };
    world.run(at, |view, draft| sweep(view, KEY, (&[], usize::MAX), fate, draft)).unwrap();
}

/// A replica mints a copy of any entry or floor that was ever written.
fn name_anew(rng: &mut fastrand::Rng, world: &mut World, truth: &mut Truth, at: usize) {
    let is_counter = |column: &[u8]| !Family::from_byte(column[0]).unwrap().is_clearable();
    let inserts = world.minted.iter().enumerate().filter(|(_, minted)| {
        is_counter(&minted.op.cell.column) && matches!(minted.op.body, OwnedBody::Insert { .. })
    });
    let candidates: Vec<usize> = inserts.map(|(index, _)| index).collect();
    let Some(index) = rng.choice(candidates) else { return };
    world.remint(at, index);
    let original = world.minted[index].op.dot;
    let original = truth.named_anew.get(&original).copied().unwrap_or(original);
    truth.named_anew.insert(world.minted.last().unwrap().op.dot, original);
}

#[test]
fn the_value_is_the_sum_of_the_increments_that_no_reset_has_seen() {
    for trouble in [Trouble::None, Trouble::SweepsAndNewNames] {
        for seed in 0..seed_count(3_000) {
            let (world, truth) = run::<Floors>(seed, trouble);
            assert_eq!(world.see(0, Floors::value), truth.value(), "seed {seed}");
        }
    }
}

#[test]
fn what_is_left_of_a_counter_goes_once_all_of_it_has_come_everywhere() {
    for seed in 0..seed_count(500) {
        let (mut world, truth) = run::<Floors>(seed, Trouble::SweepsAndNewNames);
        for _ in 0..2 {
            // Entries first, then the floors that hide nothing any more.
            world
                .run(0, |view, draft| sweep(view, KEY, (&[], usize::MAX), |_| Fate::Settled, draft))
                .unwrap();
            world.settle(&mut fastrand::Rng::with_seed(seed));
        }
        assert_eq!(world.see(0, Floors::value), truth.value(), "seed {seed}");
        world.run(1, |view, draft| key::delete(view, KEY, draft)).unwrap();
        for _ in 0..2 {
            world
                .run(1, |view, draft| sweep(view, KEY, (&[], usize::MAX), |_| Fate::Settled, draft))
                .unwrap();
        }
        assert!(world.replicas[1].cells.is_empty(), "seed {seed}");
    }
}

/// The wrong counter is caught by seed 0 and by 415 of the first thousand.
#[test]
fn a_sum_removed_by_observation_is_caught() {
    let is_wrong = |seed: &u64| {
        let (world, truth) = run::<ObservedRemove>(*seed, Trouble::None);
        world.see(0, ObservedRemove::value) != truth.value()
    };
    let wrong: Vec<u64> = (0..1_000).filter(is_wrong).collect();
    assert_eq!(wrong[..3], [0, 1, 3]);
    assert_eq!(wrong.len(), 415);
}

#[test]
fn an_increment_concurrent_with_a_reset_survives_alone() {
    let mut world = World::new(2);
    for _ in 0..10 {
        world.run(0, |view, draft| Floors::add(view, 1, draft)).unwrap();
    }
    world.send(0, 1);
    world.run(1, |view, draft| string::remove(view, KEY, draft)).unwrap();
    world.run(0, |view, draft| Floors::add(view, 1, draft)).unwrap();
    world.settle(&mut fastrand::Rng::with_seed(0));
    assert_eq!(world.see(0, Floors::value), 1);
}

#[test]
fn an_owner_starts_anew_after_its_entry_was_swept() {
    let mut world = World::new(2);
    world.run(0, |view, draft| Floors::add(view, 5, draft)).unwrap();
    let birth = world.minted[0].op.cell.column.clone();
    world.run(0, |view, draft| string::remove(view, KEY, draft)).unwrap();
    sweep_own(&mut world, 0);
    world.run(0, |view, draft| Floors::add(view, 7, draft)).unwrap();
    assert_ne!(world.minted.last().unwrap().op.cell.column, birth);
    // The swept entry comes again, under a new name, and still does not count.
    world.remint(1, 0);
    world.settle(&mut fastrand::Rng::with_seed(0));
    assert_eq!(world.see(1, Floors::value), 7);
}
