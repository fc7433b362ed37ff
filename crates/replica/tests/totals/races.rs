//! Increments that race a reset: the counter shows exactly those that the reset had not seen.

use causality::{Clock, Dot, Incarnation, Millis};
use cells::types::{key, map, string, zset};
use cells::{CellAddress, Family, KeyAddress, Keyspace};
use fastrand::Rng;
use replica::{Mutation, Suspected};

use crate::{OWNERS, Side};

const KEY: KeyAddress<'_> = KeyAddress { keyspace: Keyspace(1), key: b"hits" };
const NOW: Millis = Millis(1_000);

/// The ways to reset a string's counter.
#[derive(Clone, Copy, Debug)]
enum Reset {
    Removal,
    Overwrite,
    Clear,
    ClearOfKeyspace,
}

const RESETS: [Reset; 4] = [Reset::Removal, Reset::Overwrite, Reset::Clear, Reset::ClearOfKeyspace];

impl Side {
    fn add(&mut self, by: i64) {
        self.run(KEY, NOW, |cells, draft| string::increment(cells, by, draft).map(drop));
    }

    fn reset(&mut self, how: Reset) {
        let whole = KeyAddress { key: &[], ..KEY };
        match how {
            Reset::Removal => self.run(KEY, NOW, |cells, it| key::delete(cells, it).map(drop)),
            Reset::Overwrite => self.run(KEY, NOW, |cells, it| string::set(cells, b"0", None, it)),
            Reset::Clear => drop(self.replica.mint_clear(&mut self.store, NOW, KEY).unwrap()),
            Reset::ClearOfKeyspace => {
                self.replica.mint_clear(&mut self.store, NOW, whole).unwrap();
            }
        }
    }

    fn value(&mut self) -> i64 {
        let shown = string::get(&mut self.replica.reader(&mut self.store, KEY, NOW).unwrap());
        shown.unwrap().map_or(0, number)
    }

    /// Fetches what another side has, as a node does in one turn.
    pub(crate) fn follow(&mut self, from: &mut Self) {
        self.pull(NOW, from);
        self.settle();
    }

    fn settle(&mut self) {
        self.settle_at(NOW);
    }

    /// Prunes the log, as if all other owners had reported the clock of `other`.
    pub(crate) fn prune_by(&mut self, other: &Self) {
        let me = self.replica.actor().node();
        for owner in OWNERS.into_iter().filter(|owner| *owner != me) {
            self.replica.report(owner, other.replica.clock().clone());
        }
        self.replica.prune_log(&mut self.store, &OWNERS, &OWNERS).unwrap();
    }

    pub(crate) fn truncate(&mut self) {
        for (actor, counters) in self.replica.clock().clone().iter() {
            self.replica.truncate_log(&mut self.store, actor, counters.highest()).unwrap();
        }
    }
}

fn number(text: Vec<u8>) -> i64 {
    String::from_utf8(text).unwrap().parse().unwrap()
}

/// One side has added 5, and the other has seen that.
fn sides(mutation: Option<Mutation>) -> [Side; 2] {
    let [mut adder, mut other] = [1, 2].map(Side::new);
    adder.replica.mutate(mutation);
    other.replica.mutate(mutation);
    adder.add(5);
    other.follow(&mut adder);
    adder.prune_by(&other);
    other.prune_by(&adder);
    [adder, other]
}

/// The 5 is then reset at the other side, while the first adds 3 and subtracts 1.
fn race(how: Reset, mutation: Option<Mutation>) -> [Side; 2] {
    let [mut adder, mut resetter] = sides(mutation);
    resetter.reset(how);
    adder.add(3);
    adder.add(-1);
    [adder, resetter]
}

fn the_adder_finds_the_race(mutation: Option<Mutation>) -> bool {
    RESETS.into_iter().all(|how| {
        let [mut adder, mut resetter] = race(how, mutation);
        adder.follow(&mut resetter);
        adder.value() == 2
    })
}

fn the_resetter_finds_the_race(mutation: Option<Mutation>) -> bool {
    RESETS.into_iter().all(|how| {
        let [mut adder, mut resetter] = race(how, mutation);
        resetter.follow(&mut adder);
        resetter.value() == 2
    })
}

fn a_removal_needs_no_log_at_the_adder(mutation: Option<Mutation>) -> bool {
    let [mut adder, mut resetter] = race(Reset::Removal, mutation);
    adder.truncate();
    adder.follow(&mut resetter);
    adder.value() == 2
}

fn an_increment_needs_no_log_at_the_resetter(mutation: Option<Mutation>) -> bool {
    RESETS.into_iter().all(|how| {
        let [mut adder, mut resetter] = race(how, mutation);
        resetter.truncate();
        resetter.follow(&mut adder);
        resetter.value() == 2
    })
}

/// The resetter may have got the increments in a snapshot, and so have missed the race.
fn an_increment_stays_logged_until_a_concurrent_clear_is_here(mutation: Option<Mutation>) -> bool {
    let [mut adder, mut resetter] = race(Reset::Clear, mutation);
    resetter.pull(NOW, &mut adder);
    adder.prune_by(&resetter);
    adder.follow(&mut resetter);
    adder.value() == 2
}

fn a_lost_row_resets_nothing(mutation: Option<Mutation>) -> bool {
    let [mut adder, mut other] = sides(mutation);
    let cell = CellAddress { key: KEY, column: &[Family::Register as u8] };
    other.replica.lose_unnoticed(&mut other.store, cell, Dot::new(adder.replica.actor(), 1));
    adder.add(2);
    other.follow(&mut adder);
    other.value() == 7
}

/// A remote owner's first report may take many seconds.
fn a_lost_row_resets_nothing_before_any_report(mutation: Option<Mutation>) -> bool {
    let [mut adder, mut other] = [1, 2].map(Side::new);
    other.replica.mutate(mutation);
    adder.add(5);
    other.follow(&mut adder);
    let cell = CellAddress { key: KEY, column: &[Family::Register as u8] };
    other.replica.lose_unnoticed(&mut other.store, cell, Dot::new(adder.replica.actor(), 1));
    adder.add(2);
    other.follow(&mut adder);
    other.value() == 7
}

/// It knows of the loss, so not even a truncated log makes the absence count.
#[test]
fn a_key_that_was_lost_on_purpose_resets_nothing() {
    let [mut adder, mut other] = sides(None);
    other.add(1);
    other.truncate();
    other.replica.lose_key(&mut other.store, KEY).unwrap();
    adder.add(2);
    other.follow(&mut adder);
    assert_eq!(other.value(), 7);
}

fn a_floor_that_a_delete_has_not_seen_goes_too(mutation: Option<Mutation>) -> bool {
    let [mut adder, mut resetter] = race(Reset::Removal, mutation);
    adder.follow(&mut resetter);
    // Without its floor, which is the adder's next operation.
    for counter in [2, 3] {
        let op = adder.replica.logged(&mut adder.store, Dot::new(adder.replica.actor(), counter));
        resetter.replica.apply(&mut resetter.store, NOW, &op.unwrap().unwrap().borrow()).unwrap();
    }
    resetter.settle();
    resetter.reset(Reset::Removal);
    resetter.follow(&mut adder);
    resetter.replica.summary().element_count == 0
}

type Scene = fn(Option<Mutation>) -> bool;

const SCENES: [(Scene, Mutation); 8] = [
    (the_adder_finds_the_race, Mutation::ClearUnchecked),
    (the_resetter_finds_the_race, Mutation::IncrementUnchecked),
    (a_removal_needs_no_log_at_the_adder, Mutation::TotalsIgnored),
    (an_increment_needs_no_log_at_the_resetter, Mutation::AbsenceIsNoEvidence),
    (an_increment_stays_logged_until_a_concurrent_clear_is_here, Mutation::PrunedWhenAllHaveIt),
    (a_lost_row_resets_nothing, Mutation::AbsenceIsEvidence),
    (a_lost_row_resets_nothing_before_any_report, Mutation::AbsenceIsEvidence),
    (a_floor_that_a_delete_has_not_seen_goes_too, Mutation::SpentKept),
];

#[test]
fn every_scene_holds_and_catches_its_wrong_rule() {
    for (scene, mutation) in SCENES {
        assert!(scene(None), "the scene of {mutation:?} fails without it");
        assert!(!scene(Some(mutation)), "{mutation:?} is not caught");
    }
}

/// During a snapshot sync a floor may overtake the entry that it cancels.
#[test]
fn a_delete_leaves_a_floor_whose_entry_has_not_arrived() {
    let [mut adder, mut resetter] = race(Reset::Removal, None);
    adder.follow(&mut resetter);
    let floor = adder.replica.logged(&mut adder.store, Dot::new(adder.replica.actor(), 4));
    resetter.replica.apply(&mut resetter.store, NOW, &floor.unwrap().unwrap().borrow()).unwrap();
    resetter.draft(KEY, NOW, |cells, draft| key::delete(cells, draft).map(drop));
    adder.follow(&mut resetter);
    assert_eq!(adder.value(), 2);
}

#[test]
fn a_clear_that_meets_a_truncated_log_is_counted() {
    let [mut adder, mut resetter] = race(Reset::Clear, None);
    adder.truncate();
    adder.follow(&mut resetter);
    assert_eq!((adder.value(), adder.suspected_count(&Suspected::UncheckedDelete)), (7, 1));
    let [mut adder, mut resetter] = race(Reset::Clear, None);
    adder.follow(&mut resetter);
    assert_eq!((adder.value(), adder.suspected_count(&Suspected::UncheckedDelete)), (2, 0));
}

#[test]
fn a_reset_without_a_race_writes_no_floor_and_leaves_no_row() {
    for how in [Reset::Removal, Reset::Clear, Reset::ClearOfKeyspace] {
        let [mut adder, mut resetter] = sides(None);
        resetter.reset(how);
        adder.follow(&mut resetter);
        assert_eq!(adder.replica.clock().dot_count(), 2, "{how:?}");
        assert_eq!(adder.replica.summary().element_count, 0, "{how:?}");
    }
}

/// The adder's actor was sealed after its first increment, so the others get new dots.
#[test]
fn increments_that_are_minted_again_say_how_much_was_reset() {
    for (how, is_derived, is_deleted_too) in RESETS
        .into_iter()
        .flat_map(|how| [(how, true, false), (how, false, false), (how, true, true)])
    {
        let [mut adder, mut resetter] = race(how, None);
        if is_deleted_too {
            adder.reset(Reset::Removal);
        }
        let actor = adder.replica.actor();
        let uncounted = adder.replica.clock().difference(resetter.replica.clock());
        let late = |dot| Dot { actor: actor.with_incarnation(Incarnation(9)), ..dot };
        adder.replica.reincarnate(NOW, actor.with_incarnation(Incarnation(2)));
        let derive = |dot| is_derived.then(|| late(dot));
        adder.replica.remint_uncounted(&mut adder.store, NOW, &uncounted, derive).unwrap();
        assert_eq!(adder.replica.summary().element_count, u64::from(!is_deleted_too));
        resetter.truncate();
        resetter.follow(&mut adder);
        assert_eq!(resetter.value(), if is_deleted_too { 0 } else { 2 }, "{how:?}");
    }
}

/// What has happened to the elements of a hash or a sorted set.
#[derive(Default)]
struct History {
    /// Each with its element and its amount.
    increments: Vec<(Dot, u8, i64)>,
    /// Each with its element, unless it is of the whole key, and all that it had seen.
    resets: Vec<(Dot, Option<u8>, Clock)>,
}

impl History {
    /// The value of an element at a replica with a clock.
    fn value(&self, element: u8, clock: &Clock) -> i64 {
        let is_reset = |increment: Dot| {
            let mut known = self.resets.iter().filter(|(dot, ..)| clock.contains(*dot));
            known.any(|(_, of, seen)| of.is_none_or(|of| of == element) && seen.contains(increment))
        };
        let known =
            self.increments.iter().filter(|(dot, of, _)| *of == element && clock.contains(*dot));
        known.filter(|(dot, ..)| !is_reset(*dot)).map(|(.., by)| by).sum()
    }
}

impl Side {
    /// A random command on a hash, or on a sorted set.
    fn count_or_reset(&mut self, is_hash: bool, rng: &mut Rng, history: &mut History) {
        let (dot, seen) = (self.replica.next_dot(), self.replica.whole_clock());
        let (element, choice, by) =
            (rng.u8(..6), rng.u8(..12), [1, 2, -1, 500_i32][rng.usize(..4)]);
        self.run(KEY, NOW, |cells, draft| match (choice, is_hash) {
            (0, _) => key::delete(cells, draft).map(drop),
            (1, true) => map::remove(cells, &[element], draft).map(drop),
            (1, false) => zset::remove(cells, &[element], draft).map(drop),
            (2, true) => map::set(cells, &[element], b"0", draft).map(drop),
            (2, false) => zset::add(cells, &[element], 0.0, draft).map(drop),
            (_, true) => map::increment(cells, &[element], i64::from(by), draft).map(drop),
            (_, false) => zset::increment(cells, &[element], f64::from(by), draft).map(drop),
        });
        match choice {
            _ if self.replica.next_dot() == dot => {}
            0..=2 => history.resets.push((dot, (choice > 0).then_some(element), seen)),
            _ => history.increments.push((dot, element, i64::from(by))),
        }
    }

    fn element(&mut self, is_hash: bool, element: u8) -> i64 {
        let cells = &mut self.replica.reader(&mut self.store, KEY, NOW).unwrap();
        let score = |score: f64| score.to_string().into_bytes();
        let shown = match is_hash {
            true => map::get(cells, &[element]).unwrap(),
            false => zset::score(cells, &[element]).unwrap().map(score),
        };
        shown.map_or(0, number)
    }
}

#[test]
fn every_replica_is_exact_after_every_step_and_a_delete_leaves_nothing() {
    for seed in 0..300 {
        let mut rng = Rng::with_seed(seed);
        let (mut sides, mut history) = ([1, 2, 3].map(Side::new), History::default());
        let is_hash = rng.bool();
        for step in 0..120 {
            let at = rng.usize(..3);
            let [side, other] = sides.get_disjoint_mut([at, (at + rng.usize(1..3)) % 3]).unwrap();
            match rng.u8(..10) {
                0..=5 => side.count_or_reset(is_hash, &mut rng, &mut history),
                6..=7 => side.follow(other),
                _ => {
                    side.replica.report(other.replica.actor().node(), other.replica.whole_clock());
                    side.replica.prune_log(&mut side.store, &OWNERS, &OWNERS).unwrap();
                }
            }
            let context = format!("seed {seed}, step {step}");
            for element in 0..6 {
                let expected = history.value(element, side.replica.clock());
                assert_eq!(side.element(is_hash, element), expected, "{context}");
            }
            side.check_collections(NOW, KEY, &context);
        }
        for round in 0..18 {
            let [side, other] = sides.get_disjoint_mut([round % 3, (round + 2) % 3]).unwrap();
            side.follow(other);
            if round == 5 {
                side.reset(Reset::Removal);
            }
        }
        for side in &mut sides {
            assert_eq!(side.replica.summary().element_count, 0, "seed {seed}");
            assert_eq!(side.suspected_count(&Suspected::UncheckedDelete), 0, "seed {seed}");
        }
    }
}
