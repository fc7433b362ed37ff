//! The commands that a connection has [forwarded](crate::clients::forwarding) as they came.
//!
//! Invariant: a command returns to the input only if it never takes effect, and no write behind it
//! does. With it return all that follow it.

use std::collections::VecDeque;

use api::{CallError, Outcome};
use redis::{CommandRow, Ending, RequestClass, Session};
use smallvec::SmallVec;

use super::{OPEN_CALLS_COUNT_MAX, OUTPUT_SIZE_MAX, Replies, Ticket};
use crate::clients::span::Span;

/// The segments in flight, oldest first.
#[derive(Debug, Default)]
pub(super) struct Segments {
    sent: VecDeque<Segment>,
    /// The bytes of their commands and outcomes.
    pub(super) size: usize,
    /// The error with which the connection ends, once they are answered.
    pub(super) behind: Vec<u8>,
}

/// Consecutive commands of one connection.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) input: Vec<u8>,
    pub(crate) commands: SmallVec<SentCommand, 1>,
    /// In a sharded cluster, the shard of all its keys.
    pub(crate) shard: Option<u16>,
    pub(crate) is_write: bool,
    pub(crate) weight: usize,
    outcome: Option<(Outcome, Span)>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct SentCommand {
    pub(crate) row: CommandRow,
    pub(crate) class: RequestClass,
    /// Its bytes in the input.
    pub(crate) size: usize,
}

impl Segment {
    pub(crate) fn new(shard: Option<u16>) -> Self {
        Self {
            input: Vec::new(),
            commands: SmallVec::new(),
            shard,
            is_write: false,
            weight: 0,
            outcome: None,
        }
    }

    fn size(&self) -> usize {
        self.input.len() + self.outcome.as_ref().map_or(0, |(outcome, _)| outcome.size())
    }
}

impl Segments {
    /// Whether the first segment has no answer, and must not be sent again either. `None` while
    /// that depends on the outcome of a later one.
    fn is_front_in_doubt(&self) -> Option<bool> {
        let (Outcome::Failed(error), _) = self.sent.front()?.outcome.as_ref()? else {
            return Some(false);
        };
        if *error != CallError::PrimaryLost {
            return Some(error.is_in_doubt());
        }
        // A primary that refuses a segment refuses those behind it. A lost one may have run them.
        for later in self.sent.iter().skip(1).filter(|later| later.is_write) {
            let may_have_run = match &later.outcome.as_ref()?.0 {
                Outcome::Failed(error) => error.is_in_doubt(),
                outcome => *outcome != Outcome::Value(Vec::new()),
            };
            if may_have_run {
                return Some(true);
            }
        }
        Some(false)
    }
}

impl Replies {
    #[inline]
    pub(crate) fn is_forwarding(&self) -> bool {
        !self.segments.sent.is_empty()
    }

    pub(crate) fn last_segment(&self) -> Option<&Segment> {
        self.segments.sent.back()
    }

    /// How many further commands the bounds allow; at least one.
    pub(crate) fn room_count(&self) -> usize {
        let by_size = OUTPUT_SIZE_MAX.saturating_sub(self.unsent_size()).div_ceil(self.reply_size);
        by_size.min(OPEN_CALLS_COUNT_MAX).saturating_sub(self.open_calls_count).max(1)
    }

    /// The estimated size of the next reply.
    pub(crate) const fn expected_size(&self) -> usize {
        self.reply_size
    }

    /// The number of the next segment. Segments and open commands are numbered together.
    pub(crate) fn next_segment(&self) -> u64 {
        self.front + self.segments.sent.len() as u64
    }

    pub(crate) fn forward(&mut self, segment: Segment) -> Ticket {
        assert!(self.is_forwarding() || self.is_settled(), "a segment overtakes nothing");
        let ticket = Ticket(self.next_segment());
        self.open_calls_count += segment.commands.len();
        self.segments.size += segment.size();
        self.segments.sent.push_back(segment);
        self.charge_or_cut_off();
        ticket
    }

    /// Takes the outcome of a segment, and writes the replies that are next. Returns the commands
    /// that must start anew.
    pub(crate) fn close_segment(
        &mut self,
        session: &Session,
        ticket: Ticket,
        outcome: Outcome,
        work: Span,
    ) -> Vec<u8> {
        let mut returned = Vec::new();
        if let Some(segment) = self.index_of(ticket).and_then(|at| self.segments.sent.get_mut(at)) {
            self.segments.size += outcome.size();
            segment.outcome = Some((outcome, work));
        }
        while let Some(Segment { outcome: Some(_), .. }) = self.segments.sent.front() {
            let has_write = self.segments.sent.iter().any(|one| one.is_write);
            let Some(is_in_doubt) = self.segments.is_front_in_doubt() else { break };
            let first = self.pop_segment().expect("it is the front");
            let answered_size = match &first.outcome {
                // Reads too: they have had their time, and one may be what stalls the primary.
                Some((_, work)) if is_in_doubt => {
                    marks::hit!(segment_in_doubt);
                    self.lose_segments(first.commands, *work);
                    break;
                }
                // Reads that are over the client's budget are refused one by one.
                Some((Outcome::Value(replies), work))
                    if has_write || self.can_keep(replies.len()) =>
                {
                    self.relay(session, &first, replies, *work)
                }
                _ => 0,
            };
            if answered_size < first.input.len() {
                returned.extend_from_slice(&first.input[answered_size..]);
                while let Some(later) = self.pop_segment() {
                    returned.extend_from_slice(&later.input);
                }
            }
        }
        if !self.is_forwarding() && !self.is_lost {
            self.output.bytes.append(&mut self.segments.behind);
        }
        self.charge_or_cut_off();
        returned
    }

    fn pop_segment(&mut self) -> Option<Segment> {
        let segment = self.segments.sent.pop_front()?;
        self.front += 1;
        self.open_calls_count -= segment.commands.len();
        self.segments.size -= segment.size();
        Some(segment)
    }

    /// Ends the output before some commands, and those of all later segments.
    #[cold]
    fn lose_segments(&mut self, mut lost: SmallVec<SentCommand, 1>, work: Span) {
        self.is_lost = true;
        while let Some(later) = self.pop_segment() {
            lost.extend(later.commands);
        }
        for SentCommand { class, .. } in lost {
            self.requests.record(class, work.micros(), Ending::Refused);
        }
    }

    /// Writes and counts the primary's replies. Returns the size of the commands that have one.
    fn relay(
        &mut self,
        session: &Session,
        segment: &Segment,
        mut replies: &[u8],
        work: Span,
    ) -> usize {
        let took = work.micros();
        let now = self.platform.now();
        let mut position = 0;
        self.output.bytes.reserve(replies.len());
        for &SentCommand { row, class, size } in &segment.commands {
            let Some(reply) = next_reply(&mut replies) else { break };
            let encoded = &segment.input[position..position + size];
            position += size;
            self.output.bytes.extend_from_slice(reply);
            session.note_plain(row, now);
            self.timer.answered_encoded(row, took, || self.platform.wall(), encoded, reply);
            self.requests.record(class, took, row.ending(reply));
            if self.requests.is_sample_due() {
                let target = redis::prefetch_target(session.keyspace(), encoded);
                self.requests.sample(target.map(|(key, ..)| (key.keyspace, key.key)));
            }
            self.update_estimate(reply.len());
        }
        position
    }
}

fn next_reply<'a>(replies: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (size, rest) = replies.split_first_chunk()?;
    *replies = rest;
    replies.split_off(..usize::try_from(u32::from_le_bytes(*size)).ok()?)
}
