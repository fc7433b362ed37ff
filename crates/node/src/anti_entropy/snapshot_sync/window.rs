//! How many pages may be in flight.
//!
//! Pages share the links and the source's turns with writes and their replies. So the window grows
//! only while pages do not queue, as in TCP Vegas: it fills the link, and adds little delay.
//!
//! Not every delay is a queue. Links have jitter, and sources differ in distance. Both show as
//! pages that are quicker than the one before by more than a shorter queue explains.

/// The least and the most pages in flight, for all shards together.
const SIZE_MIN: usize = 2;
const SIZE_MAX: usize = 64;
/// How much longer than the quickest a page may take on a steady link.
const QUEUED_MS_MAX: u64 = 50;
/// After so many slow pages in a row with the least window, the delay is not of their making.
const SLOW_COUNT_MAX: usize = 2 * SIZE_MIN;

/// The window of a receiver.
#[derive(Debug)]
pub(super) struct Window {
    size: usize,
    quickest_ms: u64,
    last_ms: u64,
    /// How many pages were ahead of the last one.
    last_ahead_count: usize,
    /// By how much pages have lately varied without a queue.
    jitter_ms: u64,
    /// The slow pages in a row since the window is at its least.
    slow_count: usize,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            size: 8,
            quickest_ms: u64::MAX,
            last_ms: 0,
            last_ahead_count: 0,
            jitter_ms: 0,
            slow_count: 0,
        }
    }
}

impl Window {
    /// Notes how long a page took, and how many were in flight when it was asked for.
    pub(super) fn answered(&mut self, took_ms: u64, ahead_count: usize) {
        self.jitter_ms -= self.jitter_ms.div_ceil(16);
        // In a queue, a page's time is in proportion to its place.
        let place = 1 + ahead_count.min(self.last_ahead_count) as u64;
        let least_ms = self.last_ms * place / (1 + self.last_ahead_count as u64);
        self.jitter_ms = self.jitter_ms.max(least_ms.saturating_sub(took_ms));
        // A lucky page is no measure: all usual ones would seem queued when jitter has decayed.
        self.quickest_ms = self.quickest_ms.min(took_ms + self.jitter_ms);
        self.last_ms = took_ms;
        self.last_ahead_count = ahead_count;
        let is_queued = took_ms > self.quickest_ms + QUEUED_MS_MAX.max(2 * self.jitter_ms);
        self.slow_count = if is_queued && self.size == SIZE_MIN { self.slow_count + 1 } else { 0 };
        if self.slow_count == SLOW_COUNT_MAX {
            // The quickest page came from a nearer source, or before a disk became slow.
            self.quickest_ms = took_ms;
        }
        self.size = if is_queued { self.size - 1 } else { self.size + 1 }.clamp(SIZE_MIN, SIZE_MAX);
    }

    /// Notes that a page has not come.
    pub(super) fn lost(&mut self) {
        self.size = SIZE_MIN.max(self.size / 2);
    }

    pub(super) const fn size(&self) -> usize {
        self.size
    }

    /// How long a page can take without being lost.
    pub(super) const fn patience_ms(&self) -> u64 {
        3 * self.last_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The window after many pages on a link with this round trip, and this time for each page.
    fn settled(round_trip_ms: u64, page_ms: u64) -> usize {
        settled_after(round_trip_ms + page_ms, round_trip_ms, page_ms)
    }

    fn settled_after(first_ms: u64, round_trip_ms: u64, page_ms: u64) -> usize {
        let mut window = Window::default();
        window.answered(first_ms, 0);
        for _ in 0..1_000 {
            let took_ms = (round_trip_ms + page_ms).max(window.size() as u64 * page_ms);
            window.answered(took_ms, window.size() - 1);
        }
        window.size()
    }

    #[test]
    fn it_fills_a_long_link_and_does_not_queue_on_a_slow_one() {
        assert!((41..=64).contains(&settled(80, 2)), "{}", settled(80, 2));
        assert!((2..=4).contains(&settled(1, 21)), "{}", settled(1, 21));
        assert!(settled(1, 500) <= SIZE_MIN + 1, "{}", settled(1, 500));
    }

    #[test]
    fn delays_that_are_no_queue_leave_it_open() {
        let jitter: fn(&mut fastrand::Rng) -> u64 = |rng| rng.u64(1..150) + rng.u64(1..150);
        let some_near: fn(&mut fastrand::Rng) -> u64 =
            |rng| if rng.u8(..4) == 0 { 80 } else { 160 };
        for (seed, draw) in (0..20).zip([jitter, some_near].into_iter().cycle()) {
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut window = Window::default();
            for _ in 0..100 {
                window.answered(draw(&mut rng), window.size() - 1);
            }
            assert!(window.size() >= SIZE_MAX / 2, "seed {seed}: {window:?}");
        }
    }

    /// Seed 1799104280012 of `ordeal`.
    #[test]
    fn a_few_lucky_pages_do_not_close_it() {
        let mut window = Window::default();
        for took_ms in [230; 10].into_iter().chain([90; 3]).chain([230; 80]) {
            let size = window.size();
            window.answered(took_ms, size - 1);
            assert!(window.size() >= size, "{window:?}");
        }
    }

    #[test]
    fn one_quick_page_does_not_keep_it_small_on_a_long_link() {
        assert!((41..=64).contains(&settled_after(1, 80, 2)), "{}", settled_after(1, 80, 2));
    }
}
