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

/// Every scenario.
pub(crate) fn all() -> impl Iterator<Item = &'static Scenario> {
    let groups = [crashes::ALL, cuts::ALL, network::ALL, disks::ALL, clocks::ALL, members::ALL];
    let more: [&[Scenario]; 4] =
        [&[upgrade::ROLLING], &[clients::HOSTILE], overload::ALL, &[mixed::MIXED]];
    groups.into_iter().chain(more).flatten()
}
