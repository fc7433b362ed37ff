//! Random generation of actions.

use fastrand::Rng;

use super::{Action, KINDS, Kind, Mix, Place};
use crate::history::History;

/// The default number of places of each kind.
const PLACES: u8 = 3;

/// The range of TTLs.
const TTL_MS: std::ops::Range<u64> = 1_000..20_000;

impl Mix {
    /// A random, non-empty subset of the kinds (swarm testing).
    pub(crate) fn swarm(rng: &mut Rng) -> Self {
        let mut weights = KINDS.map(|_| rng.u32(0..4) * rng.u32(0..2));
        weights[rng.usize(..KINDS.len())] += 2;
        Self { weights, extends: rng.bool(), varies: false, places: PLACES }
    }

    /// Only single-item keys, of every type, many with an expiry.
    pub(crate) fn expiring() -> Self {
        let weights = KINDS.map(|kind| u32::from(matches!(kind(0), Place::Key(..))));
        Self { weights, extends: true, varies: true, places: PLACES }
    }

    /// Only counters and sets, in which every missing write shows.
    pub(crate) fn accumulating() -> Self {
        let weights =
            KINDS.map(|kind| u32::from(matches!(kind(0), Place::Counter(_) | Place::Set(_))));
        Self { weights, extends: false, varies: false, places: PLACES }
    }

    /// Only registers, with `places` of each kind. Fewer places mean more conflicts.
    #[must_use]
    pub fn values(places: u8) -> Self {
        let is_value =
            |kind| matches!(kind, Place::Register(_) | Place::FieldRegister(_) | Place::Score(_));
        let weights = KINDS.map(|kind| u32::from(is_value(kind(0))));
        Self { weights, extends: false, varies: false, places }
    }

    fn draw(&self, rng: &mut Rng, at: u8) -> Place {
        let mut left = rng.u32(0..self.weights.iter().sum());
        for (kind, weight) in KINDS.into_iter().zip(self.weights) {
            if left < weight {
                return kind(at);
            }
            left -= weight;
        }
        unreachable!("the draw is below the sum of the weights")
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
    let place = mix.draw(rng, at);
    match place {
        Place::Counter(_) | Place::FieldCounter(_) | Place::ScoreCounter(_) => {
            add_or_read(rng, place, dice)
        }
        Place::Register(_) | Place::FieldRegister(_) | Place::Score(_) => {
            write_or_read(place, dice, number)
        }
        Place::Set(_) | Place::Map(_) | Place::Zset(_) | Place::List(_) | Place::Pair(_) => {
            item(rng, place, dice, history, number)
        }
        Place::Key(..) => key(rng, mix, dice, history, number),
    }
}

fn add_or_read(rng: &mut Rng, place: Place, dice: u8) -> Action {
    match dice {
        0..=5 => Action::Add { place, by: rng.i64(1..=3) },
        6 => Action::Add { place, by: -1 },
        _ => Action::Read { place },
    }
}

const fn write_or_read(place: Place, dice: u8, number: u64) -> Action {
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

fn key(rng: &mut Rng, mix: &Mix, dice: u8, history: &History, number: u64) -> Action {
    let until = dice.is_multiple_of(2).then(|| history.now().plus(rng.u64(TTL_MS)));
    let kind = if mix.varies {
        *rng.choice(&Kind::ALL).expect("the list is not empty")
    } else {
        Kind::String
    };
    let put = Action::Put { place: Place::Key(kind, number), item: number, until };
    let Some(place @ Place::Key(_, item)) = history.recent_key(rng) else { return put };
    match dice {
        0..=4 => put,
        5 | 6 => Action::Remove { place, item },
        _ if mix.extends && rng.u8(0..3) == 0 => {
            Action::Extend { place, item, until: history.now().plus(rng.u64(TTL_MS)) }
        }
        _ => Action::Read { place },
    }
}
