//! What has changed lately: when a number last did, and by how much counters have grown.

use causality::Instant;
use sorted::VecMap;

/// Growth is measured over one to two such periods.
const PERIOD_MS: u64 = 30_000;

/// A number that is followed: its name, and the peer that it is about or 0.
type Name = (&'static str, u32);

#[derive(Debug, Default)]
pub(super) struct Trends {
    changed: VecMap<Name, (u64, Option<Instant>)>,
    /// The values at the starts of the last period and of this one.
    marks: VecMap<&'static str, (u64, u64, Instant)>,
}

impl Trends {
    /// For how long a number has had this value; `None` if it has always been 0.
    pub(super) fn unchanged_ms(&mut self, name: Name, value: u64, now: Instant) -> Option<u64> {
        let (last, at) = self.changed.entry(name).or_default();
        if std::mem::replace(last, value) != value {
            *at = Some(now);
        }
        at.map(|at| now.since(at))
    }

    /// Whether a counter has grown within so many milliseconds.
    pub(super) fn has_grown(&mut self, name: Name, value: u64, (now, ms): (Instant, u64)) -> bool {
        self.unchanged_ms(name, value, now).is_some_and(|unchanged| value > 0 && unchanged < ms)
    }

    /// By how much a counter has grown in about the last minute.
    pub(super) fn growth(&mut self, name: &'static str, value: u64, now: Instant) -> u64 {
        let (older, newer, at) = self.marks.entry(name).or_insert((value, value, now));
        if now.since(*at) >= PERIOD_MS {
            (*older, *newer, *at) = (*newer, value, now);
        }
        value.saturating_sub(*older)
    }
}
