//! All scenarios, in the order of the table in `docs/reliability.md`.

mod clients;
mod clocks;
mod crashes;
mod cuts;
mod disks;
mod members;
mod mixed;
mod network;
mod overload;
mod upgrade;

use crate::scenario::Scenario;

const FAMILIES: [&[Scenario]; 10] = [
    crashes::ALL,
    cuts::ALL,
    network::ALL,
    disks::ALL,
    clocks::ALL,
    members::ALL,
    &[upgrade::ROLLING],
    &[clients::HOSTILE],
    overload::ALL,
    &[mixed::MIXED],
];

/// Every scenario.
pub(crate) fn all() -> impl Iterator<Item = &'static Scenario> {
    FAMILIES.into_iter().flatten()
}

/// One scenario of each family; successive turns go through all.
pub(crate) fn sample(turn: usize) -> impl Iterator<Item = &'static Scenario> {
    FAMILIES.into_iter().map(move |family| &family[turn % family.len()])
}
