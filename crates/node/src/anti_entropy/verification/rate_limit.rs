//! The rate limit of verification: requests and bytes per second, lower while clients wait.
//!
//! Invariants: over any interval, spending exceeds the rates by at most one second's worth plus the
//! last answer, whose size is unknown in advance; however many clients wait, a sixteenth of the
//! rates remains, so that every shard is eventually verified.

use causality::Instant;

use crate::config::VerificationConfig;

/// Each further batch of this many waiting calls raises the divisor of the rates by one.
const CALLS_PER_STEP: usize = 32;

/// The largest divisor of the rates.
const SLOWDOWN_MAX: u64 = 16;

/// Credits are counted in thousandths, so that rates need no fractions of a millisecond.
const MILLI: i64 = 1_000;

/// Token buckets for requests and bytes.
#[derive(Debug, Default)]
pub(super) struct RateLimit {
    bytes: i64,
    requests: i64,
    /// When the buckets were last refilled; `None` before the first refill.
    at: Option<Instant>,
    slowdown: u64,
}

impl RateLimit {
    /// Adds credit for the elapsed time, less if many clients are `waiting`.
    pub(super) fn refill(&mut self, now: Instant, config: &VerificationConfig, waiting: usize) {
        let passed_ms = self.at.map_or(1_000, |at| now.since(at)).min(1_000);
        self.at = Some(now);
        self.slowdown = (1 + waiting / CALLS_PER_STEP) as u64;
        self.slowdown = self.slowdown.min(SLOWDOWN_MAX);
        let give = |credit: &mut i64, rate: u64| {
            let rate = rate_of(rate);
            let given = rate / self.slowdown.cast_signed() * passed_ms.cast_signed();
            *credit = (*credit).saturating_add(given).min(rate * MILLI);
        };
        give(&mut self.bytes, config.bytes_per_second);
        give(&mut self.requests, config.requests_per_second);
    }

    /// Whether a request may be sent now.
    pub(super) const fn may_ask(&self) -> bool {
        self.bytes > 0 && self.requests >= MILLI
    }

    pub(super) const fn spend_request(&mut self) {
        self.requests -= MILLI;
    }

    /// Charges bytes sent or received. The credit may go negative, which causes a pause.
    pub(super) fn spend_bytes(&mut self, bytes: usize) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX / MILLI);
        self.bytes = self.bytes.saturating_sub(bytes.saturating_mul(MILLI));
    }

    /// When the next request may be sent, if nothing else is spent.
    pub(super) fn ready_at(&self, now: Instant, config: &VerificationConfig) -> Instant {
        let slowdown = self.slowdown.max(1).cast_signed();
        let wait = |lacking: i64, rate: u64| {
            let per_ms = (rate_of(rate) / slowdown).max(1);
            if lacking > 0 { lacking / per_ms + 1 } else { 0 }
        };
        let wait_ms = wait(1 - self.bytes, config.bytes_per_second)
            .max(wait(MILLI - self.requests, config.requests_per_second));
        now.plus(wait_ms.max(1).cast_unsigned())
    }
}

/// A rate in thousandths per millisecond, large enough to stay positive at the largest slowdown.
fn rate_of(per_second: u64) -> i64 {
    let slowest = SLOWDOWN_MAX;
    i64::try_from(per_second.max(slowest)).unwrap_or(i64::MAX / (2 * MILLI)).min(i64::MAX / 2_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: VerificationConfig = VerificationConfig {
        period_ms: 1,
        bytes_per_second: 10_000,
        requests_per_second: 40,
        read_at_start_max: 0,
    };

    /// Counts the requests allowed in ten seconds, given the size of each response.
    fn requests(waiting: usize, answer_size: usize) -> usize {
        let (mut rate_limit, mut requests) = (RateLimit::default(), 0);
        for now in 0..10_000 {
            rate_limit.refill(Instant(now), &CONFIG, waiting);
            while rate_limit.may_ask() {
                requests += 1;
                rate_limit.spend_request();
                rate_limit.spend_bytes(answer_size);
            }
        }
        requests
    }

    #[test]
    fn requests_stay_within_the_request_and_byte_rates() {
        assert!((400..=440).contains(&requests(0, 10)), "{}", requests(0, 10));
        assert!((100..=111).contains(&requests(0, 1_000)), "{}", requests(0, 1_000));
        // One response may cost more than a second of budget.
        assert!((2..=3).contains(&requests(0, 50_000)), "{}", requests(0, 50_000));
    }

    #[test]
    fn waiting_clients_slow_it_down_and_never_stop_it() {
        assert!((200..=240).contains(&requests(32, 10)), "{}", requests(32, 10));
        let least = requests(1_000_000, 10);
        assert!((20..=61).contains(&least), "{least}");
    }

    #[test]
    fn ready_at_predicts_when_the_next_request_is_allowed() {
        let mut rate_limit = RateLimit::default();
        rate_limit.refill(Instant(0), &CONFIG, 100);
        rate_limit.spend_bytes(12_345);
        let ready = rate_limit.ready_at(Instant(0), &CONFIG);
        let mut now = Instant(0);
        while !rate_limit.may_ask() {
            now = now.plus(1);
            rate_limit.refill(now, &CONFIG, 100);
        }
        assert!(now <= ready && ready <= now.plus(2), "{now:?} {ready:?}");
    }
}
