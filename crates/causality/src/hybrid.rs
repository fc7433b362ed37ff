//! Hybrid logical timestamps: 48 bits of milliseconds and a 16-bit logical counter.
//!
//! They break ties between concurrent versions, and serve for expiry and ages. They never decide
//! causality, or what may be forgotten. Skew is bounded where operations enter: a replica applies
//! an operation with any timestamp, but advances its own clock only within the bound.

use std::fmt;

/// The most that observing peers' timestamps may push a node's timestamps ahead of its clock.
pub const SKEW_BOUND_MS: u64 = 500;

/// Milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Millis(pub u64);

impl Millis {
    /// Adds a duration, saturating.
    #[must_use]
    pub const fn plus(self, span: u64) -> Self {
        Self(self.0.saturating_add(span))
    }

    /// Subtracts a duration, saturating.
    #[must_use]
    pub const fn minus(self, span: u64) -> Self {
        Self(self.0.saturating_sub(span))
    }
}

/// A timestamp: it rises from each unit of an actor to the next, and follows wall time.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HybridTime(u64);

const LOGICAL_BITS: u32 = 16;
const MILLIS_MAX: u64 = (1 << (64 - LOGICAL_BITS)) - 1;

impl HybridTime {
    /// The start of a millisecond.
    #[must_use]
    pub const fn at(millis: Millis) -> Self {
        let bounded = if millis.0 > MILLIS_MAX { MILLIS_MAX } else { millis.0 };
        Self(bounded << LOGICAL_BITS)
    }

    /// Restores a time from [`HybridTime::bits`].
    #[must_use]
    pub const fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// Returns the timestamp as 64 bits, preserving order.
    #[must_use]
    pub const fn bits(self) -> u64 {
        self.0
    }

    /// Returns the millisecond part.
    #[must_use]
    pub const fn millis(self) -> Millis {
        Millis(self.0 >> LOGICAL_BITS)
    }

    /// Returns the next timestamp; the logical counter overflows into the next millisecond.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for HybridTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.millis().0, self.0 & ((1 << LOGICAL_BITS) - 1))
    }
}

impl fmt::Debug for HybridTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The hybrid logical clock of one actor: it never goes back, and stays near wall time.
#[derive(Clone, Debug)]
pub struct HybridClock {
    last: HybridTime,
    /// The newest time seen, including those beyond the skew bound.
    newest: HybridTime,
    bound_ms: u64,
}

impl HybridClock {
    /// Starts a clock that never goes below `floor` (what was minted or seen before).
    #[must_use]
    pub const fn new(floor: HybridTime, bound_ms: u64) -> Self {
        Self { last: floor, newest: floor, bound_ms }
    }

    /// Returns the next timestamp: after all earlier ones, and after `seen` (the newest version in
    /// the cell) unless that is beyond the skew bound. The operation then still wins, by
    /// superseding it.
    pub fn mint(&mut self, now: Millis, seen: HybridTime) -> HybridTime {
        let wall = HybridTime::at(now);
        let near = if seen < self.limit(now) { seen.next() } else { HybridTime::default() };
        self.last = wall.max(self.last.next()).max(near);
        self.last
    }

    /// Returns the timestamp of an operation in a unit that has the time `unit`. Only what
    /// [`Self::mint`] must also exceed can make it later.
    pub fn mint_in_unit(&mut self, now: Millis, unit: HybridTime, seen: HybridTime) -> HybridTime {
        self.last = self.last.max(unit);
        if self.last < seen && seen < self.limit(now) {
            self.last = seen.next();
        }
        self.last
    }

    /// Advances to a time that this actor minted earlier, ignoring the skew bound.
    pub fn resume(&mut self, minted: HybridTime) {
        self.last = self.last.max(minted);
    }

    /// Resets for a new actor: a clock that is ahead of `now` is set back.
    pub fn begin(&mut self, now: Millis) {
        self.last = self.last.min(HybridTime::at(now));
    }

    /// Advances to the time of a peer's operation, unless it is beyond the skew bound.
    pub fn observe(&mut self, now: Millis, seen: HybridTime) {
        self.note(seen);
        if seen < self.limit(now) {
            self.last = self.last.max(seen);
        }
    }

    /// Records a time for [`Self::newest`] without advancing the clock.
    pub fn note(&mut self, seen: HybridTime) {
        self.newest = self.newest.max(seen);
    }

    /// Returns the newest time of all that was minted or noted.
    #[must_use]
    pub fn newest(&self) -> HybridTime {
        self.newest.max(self.last)
    }

    /// Returns the clock's current value.
    #[must_use]
    pub const fn last(&self) -> HybridTime {
        self.last
    }

    const fn limit(&self, now: Millis) -> HybridTime {
        HybridTime::at(now.plus(self.bound_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUND: u64 = 500;

    #[test]
    fn minted_times_increase_and_stay_near_wall_time() {
        let mut rng = fastrand::Rng::with_seed(3);
        let mut clock = HybridClock::new(HybridTime::default(), BOUND);
        let (mut wall, mut last) = (1_000_000u64, HybridTime::default());
        for _ in 0..10_000 {
            // Wall clocks jump both ways.
            wall = wall.saturating_add(rng.u64(0..20)).saturating_sub(rng.u64(0..15));
            let seen = HybridTime::at(Millis(wall + rng.u64(0..2_000)));
            if rng.bool() {
                clock.observe(Millis(wall), seen);
            }
            let minted = clock.mint(Millis(wall), seen);
            assert!(minted > last, "times of one actor rise");
            assert!(minted.millis().0 <= wall + BOUND + 200, "near wall time");
            last = minted;
        }
    }

    #[test]
    fn a_far_future_timestamp_is_not_followed() {
        let mut clock = HybridClock::new(HybridTime::default(), BOUND);
        let poison = HybridTime::at(Millis(9_000_000));
        clock.observe(Millis(1_000), poison);
        assert!(clock.mint(Millis(1_000), poison).millis() <= Millis(1_000 + BOUND));
        let near = HybridTime::at(Millis(1_400));
        assert!(clock.mint(Millis(1_000), near) > near);
    }

    #[test]
    fn a_full_logical_part_moves_to_the_next_millisecond() {
        let end = HybridTime::from_bits((7 << LOGICAL_BITS) | 0xffff);
        assert_eq!(end.next(), HybridTime::at(Millis(8)));
        assert_eq!(HybridTime::from_bits(u64::MAX).next().bits(), u64::MAX);
    }
}
