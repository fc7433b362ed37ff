//! Which rights of a bounded counter to move. This decides speed only: any move is safe.

use api::bounded::GenerationId;
use cells::types::bounded::{Bounded, Generation};
use sorted::CompactSort as _;

use crate::cluster::datacenters::Datacenters;

/// One move of rights. It also completes earlier gifts between the two datacenters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Move {
    pub(super) generation: GenerationId,
    pub(super) from: String,
    pub(super) to: String,
    pub(super) amount: u64,
}

impl Move {
    fn new(generation: &Generation, (from, to): (&str, &str), amount: u64) -> Self {
        Self { generation: generation.id, from: from.to_owned(), to: to.to_owned(), amount }
    }

    pub(super) fn has_same_ends(&self, other: &Self) -> bool {
        (self.generation, &self.from, &self.to) == (other.generation, &other.from, &other.to)
    }
}

/// The moves that could bring `missing` rights to this datacenter, the most promising first. Open
/// gifts to other datacenters come last: once they are received, they can be asked for.
pub(super) fn requests(counter: &Bounded, datacenters: &Datacenters, missing: u64) -> Vec<Move> {
    let own = datacenters.own.as_str();
    let mut found = Vec::new();
    for generation in &counter.generations {
        for (from, to) in pairs(datacenters) {
            let open = generation.open_gift(from, to);
            let rights = generation.apparent_rights(from);
            if to == own && (open > 0 || rights > 0) {
                // With half the difference, the next takes need not ask again.
                let half = rights.saturating_sub(generation.rights(own).saturating_add(open)) / 2;
                let amount = missing.saturating_sub(open).max(half);
                found
                    .push((rights.saturating_add(open), Move::new(generation, (from, to), amount)));
            } else if open > 0 {
                found.push((0, Move::new(generation, (from, to), 0)));
            }
        }
    }
    found.compact_sort_by_key(|(promised, _)| std::cmp::Reverse(*promised));
    found.into_iter().map(|(_, one)| one).collect()
}

/// The moves that complete open gifts and leave each datacenter in reach with an equal share.
pub(super) fn balancing(counter: &Bounded, datacenters: &Datacenters) -> Vec<Move> {
    let mut moves = Vec::new();
    for generation in &counter.generations {
        let is_open = |(from, to): &(&str, &str)| generation.open_gift(from, to) > 0;
        let open = pairs(datacenters).filter(is_open);
        moves.extend(open.map(|ends| Move::new(generation, ends, 0)));
        let names = || datacenters.in_reach.keys().map(String::as_str);
        let holding = |name| {
            let gifts = names().map(|from| generation.open_gift(from, name));
            gifts.fold(generation.apparent_rights(name), u64::saturating_add)
        };
        let mut held: Vec<(&str, u64)> = names().map(|name| (name, holding(name))).collect();
        let total = held.iter().map(|(_, rights)| *rights).fold(0, u64::saturating_add);
        let share = total / held.len() as u64;
        held.compact_sort_by_key(|(_, rights)| std::cmp::Reverse(*rights));
        for poor in (0..held.len()).rev() {
            for rich in 0..poor {
                let surplus = held[rich].1.saturating_sub(share);
                let amount = surplus.min(share.saturating_sub(held[poor].1));
                if amount > 0 {
                    held[rich].1 -= amount;
                    held[poor].1 += amount;
                    moves.push(Move::new(generation, (held[rich].0, held[poor].0), amount));
                }
            }
        }
    }
    moves
}

/// Every giver and receiver in reach.
fn pairs(datacenters: &Datacenters) -> impl Iterator<Item = (&str, &str)> {
    let names = || datacenters.in_reach.keys().map(String::as_str);
    names().flat_map(move |from| names().filter(move |to| *to != from).map(move |to| (from, to)))
}
