//! How much one phase of a turn may do before the others, and the sockets, get theirs.

use node::Micros;
use redis::{Share, Work};

use crate::platform::Platform;

/// How many units of work take about a microsecond.
const UNITS_PER_MICRO: u64 = 100;

/// See [`Slice::for_backlog`].
const BACKLOG_MICROS: u64 = 4_000;

/// A share of work. The clock only guards against what cannot be counted: a slow disk, or a machine
/// that is busy with something else.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slice<'a> {
    work: &'a Work,
    platform: &'a dyn Platform,
    share: Share,
    until: Micros,
}

impl<'a> Slice<'a> {
    /// Begins a slice at `now` that lasts as long as `units` of work take, but counts only to a
    /// part of them if the divisor is above 1.
    pub(crate) fn begin(
        work: &'a Work,
        (units, divisor): (u64, u64),
        platform: &'a dyn Platform,
        now: Micros,
    ) -> Self {
        let until = Micros(now.0 + units / UNITS_PER_MICRO);
        Self { work, platform, share: work.share(units.div_ceil(divisor)), until }
    }

    /// Gives the slice of a whole phase more time, and no more work. Each turn costs every owner a
    /// message and a flush: under a backlog, turns of a millisecond spend up to 40 % on those.
    pub(crate) const fn for_backlog(self) -> Self {
        Self { until: Micros(self.until.0 + BACKLOG_MICROS), ..self }
    }

    /// Whether the slice is over at `now`. One that has run out of time counts as used up.
    #[inline]
    pub(crate) fn is_over_at(&self, now: Micros) -> bool {
        if now >= self.until {
            self.work.use_up(self.share);
        }
        self.is_used()
    }

    /// Whether the slice is over by count alone.
    #[inline]
    pub(crate) fn is_used(&self) -> bool {
        self.work.has_used(self.share)
    }

    pub(crate) fn is_over(&self) -> bool {
        self.is_over_at(self.platform.steady())
    }
}
