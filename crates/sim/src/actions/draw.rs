//! Random generation of actions.

use fastrand::Rng;

use super::{Action, FIRST_KINDS, KINDS, Kind, Mix, Place};
use crate::history::History;

/// The default number of places of each kind.
const PLACES: u8 = 3;

/// The range of TTLs.
const TTL_MS: std::ops::Range<u64> = 1_000..20_000;

impl Mix {
    /// Some of the first kinds of places, at least one.
    pub(crate) fn swarm(rng: &mut Rng) -> Self {
        let mut weights = [0; KINDS.len()];
        let (first, _) = weights.split_at_mut(FIRST_KINDS);
        first.iter_mut().for_each(|weight| *weight = rng.u32(0..4) * rng.u32(0..2));
        weights[rng.usize(0..FIRST_KINDS)] += 2;
        Self { weights, extends: false, varies: false, places: PLACES }
    }

    /// The same, and some of the other kinds.
    pub(crate) fn widened(mut self, rng: &mut Rng) -> Self {
        let (_, others) = self.weights.split_at_mut(FIRST_KINDS);
        others.iter_mut().for_each(|weight| *weight = rng.u32(0..4) * rng.u32(0..2));
        self.extends = rng.bool();
        self
    }

    /// Only single-item keys, of every type, many with an expiry.
    pub(crate) fn ending() -> Self {
        let weights = KINDS.map(|kind| u32::from(matches!(kind, Place::Key(..))));
        Self { weights, extends: true, varies: true, places: PLACES }
    }

    /// Only registers, with `places` of each kind. Fewer places mean more conflicts.
    #[must_use]
    pub fn values(places: u8) -> Self {
        let is_value =
            |kind| matches!(kind, Place::Register(_) | Place::FieldRegister(_) | Place::Score(_));
        Self {
            weights: KINDS.map(|kind| u32::from(is_value(kind))),
            extends: false,
            varies: false,
            places,
        }
    }

    fn draw(&self, rng: &mut Rng) -> Place {
        let mut left = rng.u32(0..self.weights.iter().sum());
        for (kind, weight) in KINDS.into_iter().zip(self.weights) {
            if left < weight {
                return kind;
            }
            left -= weight;
        }
        KINDS[0]
    }
}

impl Default for Mix {
    fn default() -> Self {
        Self { weights: [1; KINDS.len()], extends: true, varies: false, places: PLACES }
    }
}

/// Draws an action; `number` is unique in the run.
pub(crate) fn draw(rng: &mut Rng, mix: &Mix, history: &History, number: u64) -> Action {
    let at = rng.u8(0..mix.places);
    let dice = rng.u8(0..10);
    match mix.draw(rng) {
        Place::Counter(_) => add_or_look(rng, Place::Counter(at), dice),
        Place::FieldCounter(_) => add_or_look(rng, Place::FieldCounter(at), dice),
        Place::Register(_) => write_or_look(Place::Register(at), dice, number),
        Place::FieldRegister(_) => write_or_look(Place::FieldRegister(at), dice, number),
        Place::Set(_) => item(rng, Place::Set(at), dice, history, number),
        Place::Map(_) => item(rng, Place::Map(at), dice, history, number),
        Place::Key(..) => match key(rng, dice, (history, mix.varies), number) {
            Action::Read { place: place @ Place::Key(_, item) }
                if mix.extends && rng.u8(0..3) == 0 =>
            {
                let until = history.now().plus(rng.u64(TTL_MS));
                Action::Extend { place, item, until }
            }
            action => action,
        },
        Place::Zset(_) => item(rng, Place::Zset(at), dice, history, number),
        Place::ScoreCounter(_) => add_or_look(rng, Place::ScoreCounter(at), dice),
        Place::Score(_) => write_or_look(Place::Score(at), dice, number),
        Place::List(_) => item(rng, Place::List(at), dice, history, number),
        Place::Pair(_) => item(rng, Place::Pair(at), dice, history, number),
    }
}

fn add_or_look(rng: &mut Rng, place: Place, dice: u8) -> Action {
    match dice {
        0..=5 => Action::Add { place, by: rng.i64(1..=3) },
        6 => Action::Add { place, by: -1 },
        _ => Action::Read { place },
    }
}

const fn write_or_look(place: Place, dice: u8, number: u64) -> Action {
    match (dice, place) {
        (0..=4, _) => Action::Write { place, number },
        (5..=7, Place::Register(_)) => Action::ReadSiblings { place },
        _ => Action::Read { place },
    }
}

fn item(rng: &mut Rng, place: Place, dice: u8, history: &History, number: u64) -> Action {
    let put = Action::Put { place, item: number, until: None };
    match dice {
        0..=4 => put,
        5 | 6 => history.item_in(place, rng).map_or(put, |item| Action::Remove { place, item }),
        7 if rng.u8(0..4) == 0 => Action::Clear { place },
        _ => Action::Read { place },
    }
}

fn key(rng: &mut Rng, dice: u8, (history, varies): (&History, bool), number: u64) -> Action {
    let until = dice.is_multiple_of(2).then(|| history.now().plus(rng.u64(TTL_MS)));
    let kind =
        if varies { *rng.choice(&Kind::ALL).expect("the list is not empty") } else { Kind::String };
    let put = Action::Put { place: Place::Key(kind, number), item: number, until };
    let Some(place @ Place::Key(_, item)) = history.recent_key(rng) else { return put };
    match dice {
        0..=4 => put,
        5 | 6 => Action::Remove { place, item },
        _ => Action::Read { place },
    }
}
