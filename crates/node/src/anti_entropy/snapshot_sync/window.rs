//! How many pages may be in flight.
//!
//! Pages share the links and the source's turns with writes and their replies. So the window grows
//! only while pages do not queue, as in TCP Vegas: it fills the link, and adds little delay.

/// The least and the most pages in flight, for all shards together.
const SIZE_MIN: usize = 2;
const SIZE_MAX: usize = 64;
/// How much longer than the quickest a page may take.
const QUEUED_MS_MAX: u64 = 50;

/// The window of a receiver.
#[derive(Debug)]
pub(super) struct Window {
    size: usize,
    quickest_ms: u64,
    last_ms: u64,
}

impl Default for Window {
    fn default() -> Self {
        Self { size: 8, quickest_ms: u64::MAX, last_ms: 0 }
    }
}

impl Window {
    /// Notes how long a page took.
    pub(super) fn answered(&mut self, took_ms: u64) {
        (self.quickest_ms, self.last_ms) = (self.quickest_ms.min(took_ms), took_ms);
        let is_queued = took_ms - self.quickest_ms > QUEUED_MS_MAX;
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
        let mut window = Window::default();
        window.answered(round_trip_ms + page_ms);
        for _ in 0..1_000 {
            window.answered((round_trip_ms + page_ms).max(window.size() as u64 * page_ms));
        }
        window.size()
    }

    #[test]
    fn it_fills_a_long_link_and_does_not_queue_on_a_slow_one() {
        assert!((41..=64).contains(&settled(80, 2)), "{}", settled(80, 2));
        assert!((2..=4).contains(&settled(1, 21)), "{}", settled(1, 21));
        assert_eq!(settled(1, 500), SIZE_MIN);
    }
}
