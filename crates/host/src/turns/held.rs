//! The output of turns, held in order until the data it depends on is on disk.
//!
//! Invariant: output is released in order, and not before its ticket is flushed. A turn that wrote
//! nothing also waits for earlier turns, because it may reveal their writes.

use std::collections::VecDeque;

use node::Outbox;
use storage::Ticket;
use wire::Message;

/// The output of turns, oldest first.
#[derive(Debug)]
pub(super) struct Held<T> {
    turns: VecDeque<(Ticket, (usize, usize), T)>,
    count: usize,
    count_max: usize,
    size: usize,
    size_max: usize,
}

impl<T> Held<T> {
    /// The limits on messages and replies, and on their bytes, are soft; see [`Held::is_full`].
    pub(super) const fn new(count_max: usize, size_max: usize) -> Self {
        Self { turns: VecDeque::new(), count: 0, count_max, size: 0, size_max }
    }

    /// Holds a turn's `count` outputs of `size` bytes until `ticket` is flushed. Returns the
    /// argument if `count` is 0.
    pub(super) fn hold(
        &mut self,
        ticket: Ticket,
        (count, size): (usize, usize),
        output: T,
    ) -> Option<T> {
        if count == 0 {
            return Some(output);
        }
        self.count += count;
        self.size += size;
        self.turns.push_back((ticket, (count, size), output));
        None
    }

    /// Removes and returns the output of all turns up to `flushed`.
    pub(super) fn release(&mut self, flushed: Ticket) -> Vec<T> {
        let mut released = Vec::new();
        while let Some((_, (count, size), output)) =
            self.turns.pop_front_if(|(ticket, ..)| *ticket <= flushed)
        {
            self.count -= count;
            self.size -= size;
            released.push(output);
        }
        released
    }

    /// Counts the messages and replies of the turns that have written beyond `flushed`. The others,
    /// such as one that only takes an acknowledgement, bring no writer for a flush to wait for.
    pub(super) fn writers_count(&self, flushed: Ticket) -> usize {
        let mut written = flushed;
        let mut total = 0;
        for (ticket, (count, _), _) in &self.turns {
            if *ticket > written {
                written = *ticket;
                total += count;
            }
        }
        total
    }

    /// Whether the node should stop taking input.
    pub(super) const fn is_full(&self) -> bool {
        self.count >= self.count_max || self.size >= self.size_max
    }
}

/// The bytes of a turn's answers, to clients here and at other nodes.
pub(super) fn answers_size(out: &Outbox) -> usize {
    let forwarded = out.sends.iter().map(|(_, message)| match message {
        Message::Forwarded { bytes, .. } => bytes.len(),
        _ => 0,
    });
    forwarded.chain(out.replies.iter().map(|reply| reply.outcome.size())).sum()
}

#[cfg(test)]
mod tests {
    use storage::{
        Crash, DurableStore, EntryId, FlushPolicy, Millis, Options, PendingFlush, SimDisk, Store,
    };

    use super::*;

    fn open(disk: &SimDisk) -> DurableStore {
        let flush = FlushPolicy::Always;
        let options =
            Options { flush, free_bytes_min: 0, segment_bytes: 900, ..Options::default() };
        DurableStore::open(disk.process(), disk.process(), options).unwrap().0
    }

    /// Whether the data behind an output would survive a power failure now.
    fn survives(disk: &SimDisk, counter: u64) -> bool {
        let copy = disk.copy(0);
        copy.crash(Crash::PowerLosesAll);
        let mut store = open(&copy);
        store.entry(1, EntryId { actor: 1, counter }, &mut Vec::new()).unwrap()
    }

    #[test]
    fn a_turn_that_writes_nothing_brings_no_writers() {
        let mut store = open(&SimDisk::new(0));
        let mut held = Held::new(usize::MAX, usize::MAX);
        for counter in 1..=2 {
            store.append(1, EntryId { actor: 1, counter }, &[1; 50]).unwrap();
            store.write_turn().unwrap();
            held.hold(store.flush_ticket(), (3, 0), "a write");
            held.hold(store.flush_ticket(), (1, 0), "its acknowledgement");
        }
        assert_eq!(held.writers_count(store.flushed()), 6);
        assert_eq!(held.writers_count(store.flush_ticket()), 0);
    }

    #[test]
    fn output_is_released_in_order_and_only_when_durable() {
        for seed in 0..60 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let disk = SimDisk::new(seed);
            let mut store = open(&disk);
            let mut held = Held::new(usize::MAX, usize::MAX);
            let mut flush: Option<PendingFlush> = None;
            let (mut written, mut said) = (0, 0);
            for step in 0..80 {
                match rng.u8(..4) {
                    0 | 1 => {
                        // Some turns only read, and return what the last one wrote.
                        if rng.bool() {
                            written += 1;
                            let id = EntryId { actor: 1, counter: written };
                            store.append(1, id, &[1; 50]).unwrap();
                        }
                        store.write_turn().unwrap();
                        held.hold(store.flush_ticket(), (1, 0), written);
                    }
                    2 => flush = flush.take().or(store.begin_flush(Millis(0)).unwrap()),
                    _ => {
                        if let Some(flush) = flush.take() {
                            store.end_flush(flush.run()).unwrap();
                        }
                    }
                }
                for word in held.release(store.flushed()) {
                    assert!(word >= said, "seed {seed} step {step}: order");
                    assert!(word == 0 || survives(&disk, word), "seed {seed} step {step}");
                    said = word;
                }
            }
            assert!(said > 0, "seed {seed}: some output was sent");
        }
    }

    #[test]
    fn the_queue_is_full_at_its_limit() {
        let mut held = Held::new(3, 100);
        held.hold(Ticket::default(), (0, 0), 'n');
        held.hold(Ticket::default(), (2, 0), 'a');
        assert!(!held.is_full());
        held.hold(Ticket::default(), (1, 0), 'c');
        assert!(held.is_full());
        assert_eq!(held.count, 3);
        assert_eq!(held.release(Ticket::default()), ['a', 'c']);
        assert!(!held.is_full());
        assert!(held.release(Ticket::default()).is_empty());
        held.hold(Ticket::default(), (1, 100), 'l');
        assert!(held.is_full());
    }
}
