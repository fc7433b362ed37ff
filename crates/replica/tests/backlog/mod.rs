//! Carries a backlog from one replica's log to another replica, for the suites of this crate.

use causality::Millis;
use cells::OwnedOp;
use replica::{Replica, SealedDetail, Successors};
use storage::Store;

/// Reads the operations that a receiver lacks, in the order of a source's log.
pub(crate) fn read_backlog(
    receiver: &Replica,
    source: &Replica,
    store: &mut dyn Store,
) -> Vec<OwnedOp> {
    let cursor = source.cursor_of(&receiver.ops_request(SealedDetail::Whole)).unwrap();
    let mut dots = Vec::from_iter(source.beyond(&cursor).dots());
    dots.sort_by_key(|dot| source.kept_position(store, *dot));
    dots.into_iter().map(|dot| source.log_entry(store, dot).unwrap().unwrap()).collect()
}

/// Applies a backlog as a node applies a page, after the horizon of its source.
pub(crate) fn apply_backlog(
    receiver: &mut Replica,
    store: &mut dyn Store,
    now: Millis,
    horizon: Millis,
    ops: &[OwnedOp],
) {
    receiver.take_horizon(store, now, horizon).unwrap();
    for op in ops {
        receiver.apply_log_entry(store, now, &op.borrow(), &Successors::default()).unwrap();
    }
}
