//! How dots are written in JSON documents.

use causality::Dot;

/// A dot as `NODE.INCARNATION:COUNTER`.
#[must_use]
pub fn dot(dot: Dot) -> String {
    format!("{}.{}:{}", dot.actor.node().0, dot.actor.incarnation().0, dot.counter)
}
