//! Messages of peers wait here while their rows are read from disk, many at once.
//!
//! Invariant: messages that touch replicas stay in order. Those that pass them are the ones that
//! also pass a suspended transaction: heartbeats, votes, acknowledgements and forwarded calls.

use std::collections::VecDeque;

use causality::{Instant, NodeId};
use replica::Prefetch;
use storage::{ReadId, Store};
use wire::Message;

use super::Node;
use super::deferring::{leaves_replicas_alone, size_of_message};
use crate::context::Context;

/// Beyond so many bytes of messages, the oldest does not wait.
const SIZE_MAX: usize = 16 << 20;

/// Nor does one that has waited so long.
const WAIT_MS_MAX: u64 = 200;

/// Nor does one that has asked for reads so often. A block that cannot be read never comes.
const READS_COUNT_MAX: u8 = 12;

/// The most messages that are handled in one event.
const STEP_COUNT_MAX: usize = 256;

/// The most rows of a message that are read ahead.
const ROWS_COUNT_MAX: usize = 4_096;

/// The messages that wait, in the order of arrival and with its time.
#[derive(Debug, Default)]
pub(super) struct ColdMessages {
    queue: VecDeque<(NodeId, Message, Instant)>,
    size: usize,
    /// What the first one waits for.
    awaited: Option<ReadId>,
    /// How many reads it has waited for that were begun after it had asked before.
    reads_count: u8,
    newest: Option<ReadId>,
}

impl ColdMessages {
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let (.., arrived) = self.queue.front()?;
        let may_wait = self.awaited.is_some() && self.size <= SIZE_MAX;
        Some(if may_wait { arrived.plus(WAIT_MS_MAX) } else { Instant(0) })
    }

    pub(super) fn on_read_ended(&mut self, read: ReadId) {
        self.awaited.take_if(|awaited| *awaited == read);
    }
}

impl Node<dyn Store> {
    /// Handles a message now, or when its rows and those of earlier ones are in memory.
    #[inline]
    pub(super) fn receive_when_read(&mut self, from: NodeId, message: Message) {
        let Self { cold_messages: cold, cx, .. } = self;
        let read = cx.store.has_any_rows_on_disk().then(|| read_ahead(cx, &message)).flatten();
        if read.is_none() && (cold.queue.is_empty() || leaves_replicas_alone(&message)) {
            return self.receive(from, message);
        }
        if cold.queue.is_empty() {
            cold.awaited = read;
        }
        cold.size += size_of_message(&message);
        cold.queue.push_back((from, message, cx.now.minus(cx.waited_ms)));
        while self.cold_messages.size > SIZE_MAX {
            self.receive_first();
        }
    }

    /// Handles the messages that need not wait any longer.
    pub(super) fn advance_cold_messages(&mut self) {
        for _ in 0..STEP_COUNT_MAX {
            let Self { cold_messages: cold, cx, .. } = self;
            let Some((_, message, arrived)) = cold.queue.front() else { return };
            if cx.now < arrived.plus(WAIT_MS_MAX) {
                cold.awaited = cold.awaited.or_else(|| read_ahead(cx, message));
                if cold.awaited > cold.newest {
                    cold.newest = cold.awaited;
                    cold.reads_count += 1;
                }
                if cold.reads_count > READS_COUNT_MAX {
                    marks::hit!(message_stopped_waiting_for_reads);
                } else if cold.awaited.is_some() {
                    return;
                }
            }
            self.receive_first();
        }
    }

    /// Handles all that wait: the news of a link must not overtake what has come on it.
    pub(super) fn receive_cold_messages(&mut self) {
        while !self.cold_messages.queue.is_empty() {
            self.receive_first();
        }
    }

    fn receive_first(&mut self) {
        let Self { cold_messages: cold, cx, .. } = self;
        let Some((from, message, arrived)) = cold.queue.pop_front() else { return };
        cold.size -= size_of_message(&message);
        cold.awaited = None;
        cold.reads_count = 0;
        let waited_ms = std::mem::replace(&mut cx.waited_ms, cx.now.since(arrived));
        self.receive(from, message);
        self.cx.waited_ms = waited_ms;
    }
}

/// Begins to read the rows that a message touches. Returns a read after which to ask again.
fn read_ahead(cx: &mut Context, message: &Message) -> Option<ReadId> {
    let mut read = |(shard, access): (wire::ShardId, _)| cx.read_ahead(shard.0, access);
    match message {
        Message::Hints { .. } => None,
        _ => {
            let cells = message.ops().map(|(shard, op)| (shard, Prefetch::Cell(op.cell)));
            cells.take(ROWS_COUNT_MAX).filter_map(&mut read).max()
        }
    }
}
