//! The trace of a run: a hash over every event, and on demand one line for each.
//!
//! Equal seeds must give equal hashes; lines are made only when tracing is on.

use causality::Millis;

use crate::world::START;

/// A callback that receives the trace lines.
pub(crate) type Lines<'a> = Box<dyn FnMut(&str) + 'a>;

pub(crate) struct Trace<'a> {
    hash: u64,
    lines: Option<Lines<'a>>,
}

impl<'a> Trace<'a> {
    pub(crate) const fn new(lines: Option<Lines<'a>>) -> Self {
        Self { hash: 0, lines }
    }

    /// Mixes numbers into the trace hash.
    pub(crate) fn sum(&mut self, numbers: &[u64]) {
        for number in numbers {
            let mixed = (self.hash ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            self.hash = mixed ^ mixed >> 29;
        }
    }

    /// Reports one event, if tracing is on.
    pub(crate) fn log(&mut self, now: Millis, who: &str, what: impl FnOnce() -> String) {
        let since = now.0 - START.0;
        if let Some(lines) = &mut self.lines {
            lines(&format!("{:>4}.{:03}  {who:<6} {}", since / 1000, since % 1000, what()));
        }
    }

    pub(crate) const fn is_enabled(&self) -> bool {
        self.lines.is_some()
    }

    pub(crate) const fn hash(&self) -> u64 {
        self.hash
    }
}
