//! The send queue of one link: bounded, and delayed if latency is simulated.
//!
//! Bound: a full queue refuses messages. The caller counts them, and anti-entropy repairs the loss.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The buffer capacity that an idle link keeps.
const SPARE_SIZE_MAX: usize = 256 * 1024;

/// Nothing is appended to a chunk of this size.
const CHUNK_SIZE_MAX: usize = 1 << 20;

/// A chunk of this size holds a message that is larger than any part of a catch-up.
const LARGE_SIZE: usize = 4 << 20;

/// The queue of one link.
#[derive(Debug)]
pub(super) struct SendQueue {
    delay: Duration,
    size_max: usize,
    chunks: VecDeque<Chunk>,
    size: usize,
    /// How many bytes of the first chunk have been sent.
    sent: usize,
    /// The buffer of a sent chunk, for reuse.
    spare: Vec<u8>,
}

/// Bytes that are due at the same time.
#[derive(Debug)]
struct Chunk {
    due: Instant,
    bytes: Vec<u8>,
}

impl SendQueue {
    pub(super) const fn new(delay: Duration, size_max: usize) -> Self {
        Self { delay, size_max, chunks: VecDeque::new(), size: 0, sent: 0, spare: Vec::new() }
    }

    /// Lets `write` append bytes queued at `now`. The caller has asked for room.
    pub(super) fn append<T>(&mut self, now: Instant, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        let due = now + self.delay;
        let is_joined = |chunk: &mut Chunk| self.delay.is_zero() || chunk.due == due;
        // A chunk is freed when all of it is sent, so one that grew for ever would never be.
        let last = self.chunks.back_mut().filter(|chunk| chunk.bytes.len() < CHUNK_SIZE_MAX);
        if !last.is_some_and(is_joined) {
            self.chunks.push_back(Chunk { due, bytes: std::mem::take(&mut self.spare) });
        }
        let bytes = &mut self.chunks.back_mut().expect("there is one now").bytes;
        let before = bytes.len();
        let written = write(bytes);
        self.size += bytes.len() - before;
        written
    }

    /// Whether a client's bytes may be queued. The longer they are, the earlier they are refused,
    /// so that they crowd out neither heartbeats and writes nor other clients' shorter answers.
    pub(super) const fn has_room_for(&self, size: usize) -> bool {
        let kept_quarters = match size {
            0..=1_024 => 0,
            1_025..=65_536 => 1,
            _ => 2,
        };
        self.size < self.size_max - self.size_max / 4 * kept_quarters
    }

    /// When the next bytes may be sent; `None` if the queue is empty.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.chunks.front().map(|chunk| chunk.due)
    }

    /// The bytes to be sent next, if any are due.
    pub(super) fn due(&self, now: Instant) -> Option<&[u8]> {
        let chunk = self.chunks.front().filter(|chunk| chunk.due <= now)?;
        chunk.bytes.get(self.sent..)
    }

    /// Whether the bytes to be sent next belong to a large message, or are just before one.
    pub(super) fn is_at_large(&self) -> bool {
        self.chunks.front().is_some_and(|chunk| chunk.bytes.len() >= LARGE_SIZE)
    }

    /// The number of queued bytes.
    #[cfg(test)]
    pub(super) const fn size(&self) -> usize {
        self.size
    }

    /// Drops bytes that were sent.
    pub(super) fn sent(&mut self, count: usize) {
        self.sent += count;
        self.size -= count;
        let is_sent = |chunk: &mut Chunk| self.sent >= chunk.bytes.len();
        if let Some(Chunk { mut bytes, .. }) = self.chunks.pop_front_if(is_sent) {
            self.sent = 0;
            bytes.clear();
            bytes.shrink_to(SPARE_SIZE_MAX);
            self.spare = bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOMENT: Duration = Duration::from_millis(10);

    fn put(queue: &mut SendQueue, now: Instant, text: &str) -> bool {
        let has_room = queue.has_room_for(0);
        has_room.then(|| queue.append(now, |out| out.extend_from_slice(text.as_bytes()))).is_some()
    }

    #[expect(clippy::disallowed_methods, reason = "any moment will do")]
    fn some_instant() -> Instant {
        Instant::from_std(std::time::Instant::now())
    }

    #[test]
    fn undelayed_messages_form_one_chunk() {
        let now = some_instant();
        let mut queue = SendQueue::new(Duration::ZERO, 100);
        assert_eq!(queue.next_due(), None);
        assert!(put(&mut queue, now, "one"));
        assert!(put(&mut queue, now + MOMENT, "two"));
        assert_eq!(queue.due(now), Some(b"onetwo".as_slice()));
        queue.sent(4);
        assert_eq!(queue.due(now), Some(b"wo".as_slice()));
        queue.sent(2);
        assert_eq!((queue.due(now), queue.next_due()), (None, None));
    }

    #[test]
    fn a_queue_that_never_empties_frees_what_it_has_sent() {
        let (now, text) = (some_instant(), "x".repeat(100_000));
        let mut queue = SendQueue::new(Duration::ZERO, usize::MAX);
        put(&mut queue, now, &text);
        for _ in 0..100 {
            put(&mut queue, now, &text);
            queue.sent(text.len());
            let held: usize = queue.chunks.iter().map(|chunk| chunk.bytes.len()).sum();
            assert!(held < 2 * CHUNK_SIZE_MAX);
        }
    }

    #[test]
    fn long_answers_leave_room_for_shorter_ones() {
        let mut queue = SendQueue::new(Duration::ZERO, 8);
        let rooms = ["123", "4", "56", "78"].map(|text| {
            put(&mut queue, some_instant(), text);
            [0, 2_000, 1 << 20].into_iter().filter(|size| queue.has_room_for(*size)).count()
        });
        assert_eq!(rooms, [3, 2, 1, 0]);
    }

    #[test]
    fn delayed_messages_keep_their_own_deadlines() {
        let now = some_instant();
        let mut queue = SendQueue::new(5 * MOMENT, 100);
        put(&mut queue, now, "a");
        put(&mut queue, now, "b");
        put(&mut queue, now + MOMENT, "c");
        assert_eq!((queue.due(now), queue.next_due()), (None, Some(now + 5 * MOMENT)));
        let later = now + 5 * MOMENT;
        assert_eq!(queue.due(later), Some(b"ab".as_slice()));
        queue.sent(2);
        assert_eq!(queue.due(later), None);
        assert_eq!(queue.due(later + MOMENT), Some(b"c".as_slice()));
    }

    #[test]
    fn a_full_queue_takes_nothing_until_something_was_sent() {
        let now = some_instant();
        let mut queue = SendQueue::new(Duration::ZERO, 4);
        assert!(put(&mut queue, now, "12345"));
        assert!(!put(&mut queue, now, "6"));
        queue.sent(2);
        assert!(put(&mut queue, now, "6"));
        assert_eq!(queue.due(now), Some(b"3456".as_slice()));
    }
}
