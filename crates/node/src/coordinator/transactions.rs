//! Transactions: commands with several keys or steps that run atomically. The driver runs one call
//! by call on the node that is primary of all its keys, and the reply waits until enough owners
//! have all its writes.
//!
//! Without a majority in reach there is no primary, and the node that receives the command runs it
//! itself, as far as levels allow.

use std::collections::BTreeMap;

use api::{Call, CallError, Level, Outcome};
use cells::OwnedOp;
use wire::{Message, ShardOps};

use super::Coordinator;
use super::open_transactions::{PART_BIT, PendingTransaction, RunTime};
use super::routing::shard_of_call;
use super::sessions::Touch;
use super::writes::admit_call;
use crate::context::Context;
use crate::event::{AtomicCommand, Outbox, ReplyTo, RequestId};
use crate::execute::execute;
use crate::fallbacks::ReplicaKind;

/// The most bytes that a transaction may write, buffered until commit. Removals may take four times
/// as much.
const WRITTEN_SIZE_MAX: usize = 256 << 20;

/// The largest transaction that is replicated as one message. An owner applies a message in one
/// turn.
const MESSAGE_SIZE_MAX: usize = 16 << 20;

impl Coordinator {
    /// Runs one call of the current transaction on the local replica.
    pub(crate) fn run_in_transaction(&mut self, cx: &mut Context, call: &Call) -> Outcome {
        let Some(shard) = shard_of_call(cx, call) else {
            return Outcome::Failed(CallError::EmptyKey);
        };
        if !cx.serves(shard) {
            return Outcome::Failed(CallError::NoOwner);
        }
        let size_max = WRITTEN_SIZE_MAX * if call.operation.needs_room() { 1 } else { 4 };
        if self.transactions.written_size > size_max && call.operation.is_write() {
            return Outcome::Failed(CallError::TooLarge {
                what: "what a transaction writes".into(),
            });
        }
        if let Err(error) = admit_call(cx, shard, call) {
            return Outcome::Failed(error);
        }
        match execute(cx, &self.primaries, (shard, ReplicaKind::Owned), call) {
            Ok((outcome, ops)) => {
                if !ops.is_empty() {
                    let message = self.transactions.written_size / MESSAGE_SIZE_MAX;
                    self.transactions.written_size += ops.iter().map(size_of_op).sum::<usize>();
                    self.transactions.level = Some(call.write);
                    self.transactions.written.entry((message, shard)).or_default().extend(ops);
                }
                outcome
            }
            Err(error) => Outcome::Failed(error),
        }
    }

    /// Notes that a transaction outlasts this turn; other clients' calls on its keys must wait.
    /// Peers are still answered, and get its writes when it ends.
    pub(crate) fn suspend_transaction(&mut self, cx: &mut Context, run_time: RunTime) {
        self.forwards.keep_forwards_waiting(cx);
        self.transactions.run_time = run_time;
    }

    /// Replicates a transaction's writes; returns whether its shards are to travel as one message.
    pub(crate) fn commit(
        &mut self,
        cx: &mut Context,
        AtomicCommand { reply_to, session, .. }: AtomicCommand,
        reply: Vec<u8>,
    ) -> bool {
        if self.is_in_transaction() {
            self.transactions.run_time = RunTime::Short;
            self.primaries.schedule_now();
        }
        self.pipelines.end(reply_to.client, cx.deadline());
        let written = std::mem::take(&mut self.transactions.written);
        let fits = std::mem::take(&mut self.transactions.written_size) <= MESSAGE_SIZE_MAX;
        let is_joined = written.len() > 1 && fits;
        let level = self.transactions.level.take().unwrap_or(Level::One);
        let (client, outcome) = (reply_to.client, Outcome::Value(reply));
        if written.is_empty() {
            cx.out.answered.push((client, true));
            cx.reply(client, outcome);
        } else {
            self.transactions.last += 1;
            self.transactions.parts_left += written.len();
            let part = RequestId(PART_BIT | self.transactions.last);
            self.transactions.open.insert(
                part,
                PendingTransaction { client, left: written.len(), is_sloppy: false, outcome },
            );
            for ((_, shard), ops) in written {
                self.sessions.touch(session, shard, Touch::WrittenUnchecked);
                self.forwards.note_written(cx, client, shard);
                // The transaction may have run past the caller's deadline.
                let deadline = reply_to.deadline.max(cx.deadline());
                let reply_to = ReplyTo { client: part, deadline, ..reply_to };
                self.replicate(cx, reply_to, shard, level, (Outcome::Done, ops));
            }
        }
        is_joined
    }
}

fn size_of_op(op: &OwnedOp) -> usize {
    size_of::<OwnedOp>() + op.cell.key.len() + op.cell.column.len() + op.payload_size()
}

/// Makes one message for each owner of the writes from the `first` message on, so that a primary
/// that dies leaves all of a transaction with an owner, or none of it.
pub(crate) fn join_shards(first: usize, out: &mut Outbox) {
    let mut by_owner: BTreeMap<_, Vec<ShardOps>> = BTreeMap::new();
    for (to, message) in out.sends.split_off(first) {
        match message {
            Message::Replicate { shard, request, ops } => {
                by_owner.entry(to).or_default().push(ShardOps { shard, request, ops });
            }
            other => out.sends.push((to, other)),
        }
    }
    out.sends.extend(by_owner.into_iter().map(|(to, parts)| (to, Message::Transaction { parts })));
}
