//! The scenarios, in the order of the table.

mod clients;
mod clocks;
mod crashes;
mod cuts;
mod disks;
mod members;
mod mixed;
mod network;
mod overload;

use crate::scenario::Scenario;

/// Every scenario.
pub(crate) const ALL: &[&Scenario] = &[
    &crashes::CALM,
    &crashes::KILL_ONE,
    &crashes::KILL_TWO,
    &crashes::KILL_MACHINE,
    &crashes::KILL_ALL,
    &crashes::KILL_OFTEN,
    &crashes::AWAY,
    &crashes::ROLLING,
    &crashes::PAUSE,
    &cuts::CUT_ONE,
    &cuts::CUT_FLAPPING,
    &cuts::CUT_DATACENTERS,
    &network::FAR,
    &network::SILENT,
    &network::ONE_WAY,
    &network::FLAPPING,
    &network::LOSSY,
    &network::SLOW,
    &disks::WIPE,
    &disks::RESTORE,
    &disks::DAMAGE,
    &disks::FULL,
    &disks::DOUBLE,
    &disks::FOREIGN,
    &clocks::AHEAD,
    &clocks::BEHIND,
    &clocks::EXPIRIES,
    &members::JOIN_AND_LEAVE,
    &members::REPLACE,
    &members::TWO_JOIN,
    &clients::HOSTILE,
    &overload::FLOOD,
    &overload::HOT_KEY,
    &mixed::MIXED,
];
