//! Housekeeping: what nobody needs any more goes, a little with each round.

mod ended;
mod leftovers;
mod retiring;
mod trees;
mod trimmed;

use ended::Ended;
pub use leftovers::LeftoverCounts;
use leftovers::Walk;
use retiring::Retiring;
use trees::Trees;
use trimmed::TrimmedStreams;

/// Where the rounds of housekeeping stand.
#[derive(Debug, Default)]
pub(crate) struct Housekeeping {
    retiring: Retiring,
    pub(crate) walk: Walk,
    ended: Ended,
    trees: Trees,
    pub(crate) trimmed: TrimmedStreams,
}
