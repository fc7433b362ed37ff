//! Late dots, for operations that arrive after their actor was retired.
//!
//! No owner had such an operation when the actor was sealed, so it can count only under another
//! dot. That dot is derived from the original, so that it remains one operation: several owners may
//! receive it, and one may receive it twice, before and after a client deletes what it wrote.

use causality::{Actor, Dot, Dots, Incarnation, Millis};
use cells::Op;
use cells::types::counter::Increment;
use replica::{Applied, Replica, ReplicaError};
use storage::Store;

use super::actor::is_fallback_actor;

/// Set in the incarnations of late dots; a node's own incarnation never gets that high.
const LATE_BIT: u32 = 1 << 30;

/// The highest incarnation of a node; above it are late actors and those of fallback replicas.
pub(crate) const LAST_INCARNATION: u32 = LATE_BIT - 1;

/// Returns whether an actor is the actor of late dots; no node mints as such an actor.
#[must_use]
pub const fn is_late_actor(actor: Actor) -> bool {
    !is_fallback_actor(actor) && actor.incarnation().0 & LATE_BIT != 0
}

/// Applies an operation under its late dot. If there is none, or that actor is retired too, this
/// replica mints it again as its own.
pub(crate) fn apply_late(
    replica: &mut Replica,
    store: &mut dyn Store,
    now: Millis,
    op: &Op<'_>,
) -> Result<Applied, ReplicaError> {
    let mut removed = Dots::from(op.removed);
    if !op.totals.is_empty() || Increment::of(op).is_some() {
        // The increments that it supersedes have come late too. Unless it names their new dots, no
        // owner can tell that it has raced a reset of them.
        let is_late = |dot: &&Dot| dot.actor == op.dot.actor && !replica.is_applied(**dot);
        removed.extend(op.removed.iter().filter(is_late).filter_map(|dot| late_dot(*dot)));
    }
    let op = &Op { removed: &removed, ..op.clone() };
    let applied = late_dot(op.dot).map(|dot| replica.apply(store, now, &Op { dot, ..op.clone() }));
    match applied {
        None | Some(Err(ReplicaError::Sealed { .. })) => {
            replica.remint(store, now, op).map(|_| Applied::Now)
        }
        Some(applied) => applied,
    }
}

/// The late dot of an operation. Those minted by a fallback replica have none: its actor is sealed
/// only when every owner has them.
pub(crate) fn late_dot(dot: Dot) -> Option<Dot> {
    let Incarnation(incarnation) = dot.actor.incarnation();
    let actor = dot.actor.with_incarnation(Incarnation(incarnation | LATE_BIT));
    (incarnation < LATE_BIT).then_some(Dot { actor, counter: dot.counter })
}

#[cfg(test)]
mod tests {
    use causality::NodeId;
    use cells::{KeyAddress, Keyspace};
    use replica::Settings;
    use storage::MemoryStore;

    use super::*;

    #[test]
    fn a_late_increment_supersedes_its_late_predecessor() {
        let [(mut minter, mut minter_store), (mut owner, mut store)] = [1, 2].map(|node| {
            let (me, mut store) = (Actor::new(NodeId(node), Incarnation(1)), MemoryStore::new());
            (Replica::open(0, me, Settings::default(), &mut store).unwrap(), store)
        });
        let key = KeyAddress { keyspace: Keyspace(1), key: b"hits" };
        for by in [5, 2] {
            let (dot, _) = minter
                .add(&mut minter_store, Millis(1), key, (by, None), &mut |_| ())
                .unwrap()
                .unwrap();
            let op = minter.logged(&mut minter_store, dot).unwrap().unwrap();
            apply_late(&mut owner, &mut store, Millis(1), &op.borrow()).unwrap();
        }
        assert_eq!(owner.summary().element_count, 1);
    }

    #[test]
    fn only_regular_dots_have_a_late_dot() {
        let dot = |incarnation| Dot::new(Actor::new(NodeId(3), Incarnation(incarnation)), 7);
        let late = late_dot(dot(LATE_BIT - 1)).unwrap();
        assert!(is_late_actor(late.actor) && !is_late_actor(dot(LATE_BIT - 1).actor));
        assert_eq!((late.actor.node(), late.counter), (NodeId(3), 7));
        assert_eq!(late_dot(late), None);
        assert_eq!(late_dot(dot(u32::MAX)), None, "a fallback");
    }
}
