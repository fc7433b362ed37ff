//! Bytes on their way to a client. Long published payloads stay in the one copy that all
//! subscribers share, and are sent from there.

use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

use redis::Message;

/// The capacity that an idle connection keeps, in bytes.
const KEPT_SIZE_MAX: usize = 16 * 1024;

#[derive(Debug, Default)]
pub(super) struct Output {
    /// Replies are appended here. Offsets stay valid until [`Self::sent`].
    pub(super) bytes: Vec<u8>,
    /// How many of `bytes` were sent.
    start: usize,
    /// Messages whose payloads belong at an offset of `bytes`.
    payloads: VecDeque<(usize, Rc<Message>)>,
    /// How much of the first payload was sent.
    payload_start: usize,
}

/// What [`Output::sent`] has freed.
#[derive(Default)]
pub(super) struct Freed {
    /// By how much all offsets have shrunk.
    pub(super) shift: usize,
    /// The size of a payload that was sent to its end.
    pub(super) payload_size: usize,
}

impl Output {
    pub(super) fn insert_payload(&mut self, offset: usize, message: Rc<Message>) {
        self.payloads.push_back((offset, message));
    }

    pub(super) fn append(&mut self, later: Self) {
        if !later.bytes.is_empty() {
            let base = self.bytes.len();
            self.payloads.extend(later.payloads.into_iter().map(|(at, one)| (base + at, one)));
            self.bytes.extend_from_slice(&later.bytes);
        }
    }

    /// Puts other bytes in the place of a reply that has not been sent.
    pub(super) fn replace(&mut self, reply: Range<usize>, bytes: &[u8]) {
        for (at, _) in self.payloads.iter_mut().filter(|(at, _)| *at > reply.start) {
            *at = *at + bytes.len() - reply.len();
        }
        self.bytes.splice(reply, bytes.iter().copied());
    }

    /// Drops a reply that has not been sent, and all after it; returns the size of their payloads.
    pub(super) fn truncate(&mut self, start: usize) -> usize {
        self.bytes.truncate(start);
        let kept_count = self.payloads.partition_point(|(at, _)| *at < start);
        self.payloads.drain(kept_count..).map(|(_, one)| one.publication.payload.len()).sum()
    }

    /// Drops the first `count` bytes of [`Self::next`].
    pub(super) fn sent(&mut self, count: usize) -> Freed {
        if let Some(size) = self.payload().map(<[u8]>::len) {
            self.payload_start += count;
            if self.payload_start < size {
                return Freed::default();
            }
            self.payload_start = 0;
            self.payloads.pop_front();
            return Freed { shift: 0, payload_size: size };
        }
        self.start += count;
        // Moving the rest forward after every write would be quadratic in a long reply.
        if self.start < self.unsent_size() {
            return Freed::default();
        }
        let shift = std::mem::take(&mut self.start);
        self.bytes.drain(..shift);
        self.bytes.shrink_to(KEPT_SIZE_MAX.max(4 * self.bytes.len()));
        self.payloads.iter_mut().for_each(|(at, _)| *at -= shift);
        Freed { shift, payload_size: 0 }
    }

    /// The bytes to be sent next, not beyond the offset `end`.
    pub(super) fn next(&self, end: usize) -> &[u8] {
        if let Some(payload) = self.payload() {
            return &payload[self.payload_start..];
        }
        &self.bytes[self.start..self.payloads.front().map_or(end, |(at, _)| end.min(*at))]
    }

    /// The bytes that were not sent, without payloads. A payload is always followed by some.
    pub(super) const fn unsent_size(&self) -> usize {
        self.bytes.len() - self.start
    }

    /// The payload that is due.
    fn payload(&self) -> Option<&[u8]> {
        let (_, message) = self.payloads.front().filter(|(at, _)| *at == self.start)?;
        Some(&message.publication.payload)
    }
}
