//! Bounded staleness: a read with a bound sees every write older than that bound, allowing for
//! clock error. While an owner may be silent, that holds for writes at `local_quorum` or above.

use api::{Level, Staleness};
use causality::Millis;

use super::shows;
use crate::history::Record;
use crate::world::{START, World};

/// The age of the oldest acknowledged write that a read misses; 0 for a write or a fresh read.
pub(crate) fn behind_ms(world: &World<'_>, read: &Record) -> u64 {
    let lacks_older = |age_ms: u64| {
        let then = read.asked.minus(age_ms);
        let is_older = |write: &Record| write.succeeded_at().is_some_and(|at| at < then);
        shows::check(world, read, is_older).is_err()
    };
    if !read.action.is_read() || !lacks_older(0) {
        return 0;
    }
    let (mut stale, mut fresh) = (0, read.asked.0 - START.0);
    while fresh - stale > 1 {
        let middle = stale.midpoint(fresh);
        if lacks_older(middle) {
            stale = middle;
        } else {
            fresh = middle;
        }
    }
    fresh
}

pub(super) fn check(world: &World<'_>, read: &Record) -> Result<(), String> {
    let (Some(Staleness(bound_ms)), false) = (read.staleness, read.is_sloppy) else {
        return Ok(());
    };
    // The two clocks may be wrong in different directions.
    let recent = read.asked.minus(bound_ms + 2 * world.setup.clock_error_ms(world.now));
    shows::check(world, read, |write| {
        write.is_at_owners(recent)
            && write.succeeded_at().is_some_and(|at| at < recent)
            && (!world.setup.has_faults() || is_at_a_majority(world, write, recent))
    })
}

/// Whether a write had reached a majority of some datacenter by then.
fn is_at_a_majority(world: &World<'_>, write: &Record, time: Millis) -> bool {
    let is_promised = matches!(
        write.levels.1,
        Level::LocalQuorum | Level::EachQuorum | Level::Quorum | Level::All
    );
    let is_kept = write.copies_at(time) >= world.setup.copies(write.levels.1);
    is_promised && is_kept || write.is_settled_at(time)
}

#[cfg(test)]
mod tests {
    use api::{CallOrder, Level};

    use crate::{Outage, Plan, Setup, measure};

    fn oldest_missed_ms(read: Level) -> Option<u64> {
        let setup = Setup {
            levels: vec![(read, Level::Quorum)],
            order: CallOrder::Near,
            fault_every_ms: None,
            faults: Vec::new(),
            ..Setup::default()
        };
        let mut plan = Plan::draw(1, setup);
        plan.cut(&Outage { from_ms: 1_000, to_ms: 5_000, nodes: vec![3] });
        let (outcome, measures) = measure(&plan);
        outcome.unwrap();
        measures.behind_ms.last().copied()
    }

    #[test]
    fn partitioned_reads_are_stale_except_at_quorum() {
        assert!(
            oldest_missed_ms(Level::One).is_some_and(|age_ms| (2_000..5_000).contains(&age_ms))
        );
        assert_eq!(oldest_missed_ms(Level::Quorum), Some(0));
    }
}
