//! Spreads bytes over time, so that they do not exceed a rate.

use causality::Instant;

/// For how long the rate may be saved up.
const SAVED_MICROS: u64 = 200_000;

/// A limit on bytes per second. Whatever is spent goes at once, and a pause pays for it.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// 0 for no limit.
    pub(crate) bytes_per_second: u64,
    /// When the bytes so far will have been paid for.
    paid_until_micros: u64,
}

impl Pace {
    #[inline]
    pub(crate) fn spend(&mut self, now: Instant, size: usize) {
        if let Some(micros) = (size as u64 * 1_000_000).checked_div(self.bytes_per_second) {
            let earliest = (now.0 * 1_000).saturating_sub(SAVED_MICROS);
            self.paid_until_micros = self.paid_until_micros.max(earliest) + micros;
        }
    }

    /// Until when nothing more may be spent.
    #[inline]
    pub(crate) fn paused_until(&self, now: Instant) -> Option<Instant> {
        (now.0 * 1_000 < self.paid_until_micros)
            .then(|| Instant(self.paid_until_micros.div_ceil(1_000)))
    }
}
