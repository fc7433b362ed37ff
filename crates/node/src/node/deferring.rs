//! What waits while a transaction that has written is suspended.
//!
//! Invariant: from its first write to its commit nothing else changes a replica, and nothing reads
//! one for a peer. So a crash can take back all that follows the log's last mark, and no peer
//! has seen any of it. Heartbeats, votes, acknowledgements and forwarded calls go on.
//!
//! Before its first write, too, no other node's write is applied: it would read a part of that.

use causality::{Instant, NodeId};
use storage::Store;
use wire::{ControlMessage, Message, Payload};

use super::Node;

/// The most bytes of messages that wait. Others are dropped, as by an overloaded link.
const SIZE_MAX: usize = 64 << 20;

/// What a message counts besides its operations.
const MESSAGE_SIZE: usize = 512;

/// What a response to a fetch counts: its budget.
const RESPONSE_SIZE: usize = 1 << 20;

/// The work that is left for the end of the transaction.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// In the order of arrival, and with its time.
    messages: Vec<(NodeId, Message, Instant)>,
    size: usize,
    /// The peers whose links have come up.
    pub(super) linked: Vec<NodeId>,
    pub(super) has_tasks: bool,
    pub(super) has_round: bool,
}

impl Deferred {
    pub(super) const fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.linked.is_empty() && !self.has_tasks && !self.has_round
    }

    /// Drops what came on a link that is gone.
    pub(super) fn forget(&mut self, peer: NodeId) {
        self.messages.retain(|(from, ..)| *from != peer);
        self.linked.retain(|linked| *linked != peer);
    }
}

impl Node<dyn Store> {
    /// Whether a transaction has been admitted in this event, or is suspended. Even before it has
    /// written, a new view could take away the shards that it was admitted for.
    pub(super) fn holds_view(&self) -> bool {
        self.coordinator.is_in_transaction() || !self.cx.out.commands.is_empty()
    }

    /// Keeps a message for the end of the transaction; returns it if it need not wait.
    pub(super) fn defer(&mut self, from: NodeId, message: Message) -> Option<Message> {
        let must_wait = match self.cx.has_unfinished_writes() {
            true => !leaves_replicas_alone(&message),
            false => {
                self.holds_view() && may_change_view(&message)
                    || self.coordinator.is_in_transaction() && brings_operations(&message)
            }
        };
        let Self { deferred, cx, .. } = self;
        if !must_wait {
            return Some(message);
        }
        marks::hit!(message_deferred);
        if deferred.size < SIZE_MAX {
            deferred.size += size_of_message(&message);
            deferred.messages.push((from, message, cx.now.minus(cx.waited_ms)));
        }
        None
    }

    /// Does what has waited for a transaction, before the next one can put it off again.
    pub(super) fn run_deferred(&mut self) {
        let Deferred { messages, linked, has_tasks, has_round, .. } =
            std::mem::take(&mut self.deferred);
        if !messages.is_empty() || has_round || has_tasks {
            self.coordinator.groups.forget_trials();
        }
        linked.into_iter().for_each(|peer| self.compare_with(peer));
        let waited_ms = self.cx.waited_ms;
        for (from, message, arrived) in messages {
            self.cx.waited_ms = self.cx.now.since(arrived);
            self.receive(from, message);
        }
        self.cx.waited_ms = waited_ms;
        if has_round {
            self.run_round();
        }
        if has_tasks {
            self.run_timers();
        }
    }
}

pub(super) fn leaves_replicas_alone(message: &Message) -> bool {
    match message {
        Message::Acknowledged { .. }
        | Message::Applied(_)
        | Message::Forward { .. }
        | Message::Forwarded { .. }
        | Message::Taken { .. }
        | Message::Receipts(_)
        | Message::Inquiry(_)
        | Message::Heartbeat(_)
        | Message::Held(_)
        | Message::Busy
        | Message::Primaries(_) => true,
        Message::Gossip(bytes) => matches!(
            ControlMessage::decode(bytes),
            Ok(ControlMessage::Rumours(_)
                | ControlMessage::TimeRequest { .. }
                | ControlMessage::TimeResponse { .. }
                | ControlMessage::AppliedResponse { .. })
        ),
        _ => false,
    }
}

const fn brings_operations(message: &Message) -> bool {
    matches!(
        message,
        Message::Unit(_)
            | Message::Proposal { .. }
            | Message::Piece { .. }
            | Message::Frame(_)
            | Message::Hints { .. }
    )
}

fn may_change_view(message: &Message) -> bool {
    let Message::Gossip(bytes) = message else { return false };
    matches!(
        ControlMessage::decode(bytes),
        Ok(ControlMessage::Views { .. }
            | ControlMessage::Roster(_)
            | ControlMessage::ReportsResponse { .. }
            | ControlMessage::Relayed { .. })
    )
}

pub(super) fn size_of_message(message: &Message) -> usize {
    match message {
        Message::OpsResponse { .. } | Message::Page { .. } => RESPONSE_SIZE,
        Message::Frame(frame) if let Payload::Chunk(bytes) = &frame.payload => bytes.len(),
        _ => MESSAGE_SIZE + message.op_lists().map(|(_, ops)| ops.size()).sum::<usize>(),
    }
}
