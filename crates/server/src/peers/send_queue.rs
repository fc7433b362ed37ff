//! The send queue of one link: bounded, and delayed if a slow link is simulated.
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

/// The simulated latency and bandwidth of one direction of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkSpeed {
    /// How long a message is delayed.
    pub latency_ms: u64,
    /// 0 for no limit.
    pub bytes_per_second: u64,
}

/// The queue of one link.
#[derive(Debug)]
pub(super) struct SendQueue {
    speed: LinkSpeed,
    /// Until when a limited bandwidth is taken by what has been queued.
    busy_until: Option<Instant>,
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
    pub(super) const fn new(speed: LinkSpeed, size_max: usize) -> Self {
        Self {
            speed,
            busy_until: None,
            size_max,
            chunks: VecDeque::new(),
            size: 0,
            sent: 0,
            spare: Vec::new(),
        }
    }

    /// Changes the speed. What is queued no longer waits for the old one.
    pub(super) fn set_speed(&mut self, speed: LinkSpeed, now: Instant) {
        self.speed = speed;
        self.busy_until = None;
        self.chunks.iter_mut().for_each(|chunk| chunk.due = chunk.due.min(now));
    }

    /// Lets `write` append bytes queued at `now`. The caller has asked for room.
    pub(super) fn append<T>(&mut self, now: Instant, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        let begins = self.busy_until.take().map_or(now, |until| until.max(now));
        let due = begins + Duration::from_millis(self.speed.latency_ms);
        let is_joined = |chunk: &mut Chunk| due == now || chunk.due == due;
        // A chunk is freed when all of it is sent, so one that grew for ever would never be.
        let last = self.chunks.back_mut().filter(|chunk| chunk.bytes.len() < CHUNK_SIZE_MAX);
        if !last.is_some_and(is_joined) {
            self.chunks.push_back(Chunk { due, bytes: std::mem::take(&mut self.spare) });
        }
        let bytes = &mut self.chunks.back_mut().expect("there is one now").bytes;
        let before = bytes.len();
        let written = write(bytes);
        let size = bytes.len() - before;
        self.size += size;
        let micros = (size as u64 * 1_000_000).checked_div(self.speed.bytes_per_second);
        self.busy_until = micros.map(|micros| begins + Duration::from_micros(micros));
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
        let mut queue = SendQueue::new(LinkSpeed::default(), 100);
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
        let mut queue = SendQueue::new(LinkSpeed::default(), usize::MAX);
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
        let mut queue = SendQueue::new(LinkSpeed::default(), 8);
        let rooms = ["123", "4", "56", "78"].map(|text| {
            put(&mut queue, some_instant(), text);
            [0, 2_000, 1 << 20].into_iter().filter(|size| queue.has_room_for(*size)).count()
        });
        assert_eq!(rooms, [3, 2, 1, 0]);
    }

    #[test]
    fn delayed_messages_keep_their_own_deadlines() {
        let now = some_instant();
        let mut queue = SendQueue::new(LinkSpeed { latency_ms: 50, bytes_per_second: 0 }, 100);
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
    fn on_a_narrow_link_a_message_waits_for_those_before_it() {
        let now = some_instant();
        let mut queue = SendQueue::new(LinkSpeed { latency_ms: 0, bytes_per_second: 100 }, 100);
        put(&mut queue, now, "abc");
        put(&mut queue, now + MOMENT, "d");
        assert_eq!(queue.due(now), Some(b"abc".as_slice()));
        queue.sent(3);
        assert_eq!(queue.next_due(), Some(now + 3 * MOMENT));
        queue.set_speed(LinkSpeed::default(), now + MOMENT);
        assert_eq!(queue.due(now + MOMENT), Some(b"d".as_slice()));
    }

    #[test]
    fn a_full_queue_takes_nothing_until_something_was_sent() {
        let now = some_instant();
        let mut queue = SendQueue::new(LinkSpeed::default(), 4);
        assert!(put(&mut queue, now, "12345"));
        assert!(!put(&mut queue, now, "6"));
        queue.sent(2);
        assert!(put(&mut queue, now, "6"));
        assert_eq!(queue.due(now), Some(b"3456".as_slice()));
    }
}
