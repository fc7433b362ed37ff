//! How dots are written in JSON documents.

use causality::Dot;

/// A dot as `NODE.INCARNATION.TAG:COUNTER`; a tag of 0 is left out.
#[must_use]
pub fn dot(dot: Dot) -> String {
    format!("{}:{}", dot.actor.to_string().trim_start_matches('n'), dot.counter)
}
