//! Transactions: commands with several keys or steps that run atomically. The driver runs one call
//! by call on the node that is primary of all its keys, and the reply waits until enough owners
//! have all its writes.
//!
//! Without a reachable majority there is no primary, and the node that receives the command runs it
//! itself, as far as levels allow.

use std::collections::BTreeMap;

use api::{Call, CallError, Level, Outcome};
use cells::OwnedOp;
use wire::{Message, ShardOps};

use super::Coordinator;
use super::replies::Queued;
use super::routing::shard_of_call;
use super::sessions::Touch;
use super::writes::{admit_call, writes_account};
use crate::cluster::levels::implies_local_quorum;
use crate::context::Context;
use crate::event::{AtomicCommand, Outbox, ReplyTo, Requester, TransactionId};
use crate::execute::execute;
use crate::fallbacks::ReplicaKind;
use crate::mutation::Mutation;

/// The most bytes that a transaction may write, buffered until commit. Removals may take four times
/// as much.
const WRITTEN_SIZE_MAX: usize = 256 << 20;

/// The largest transaction that is replicated as one message. An owner applies a message in one
/// turn.
const MESSAGE_SIZE_MAX: usize = 16 << 20;

/// The running transaction, and those that wait for acknowledgements.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    /// What the running transaction has written, by message and shard.
    written: BTreeMap<(usize, u16), Vec<OwnedOp>>,
    /// The approximate size of `written`, in bytes.
    written_size: usize,
    level: Option<Level>,
    /// Whether it has written an account of a shard that this node has since ceased to lead.
    is_deposed: bool,
    pub(super) run_time: RunTime,
    committed: BTreeMap<TransactionId, Committed>,
    last_id: TransactionId,
}

/// A transaction that waits for acknowledgements.
#[derive(Debug)]
struct Committed {
    /// How many parts (writes to one shard) have not met the level yet.
    parts_left: usize,
    reply: Queued,
}

/// How long the running transaction has taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RunTime {
    /// Less than a turn.
    #[default]
    Short,
    /// Several turns: later calls wait.
    Long,
    /// So long that later calls are refused.
    TooLong,
}

impl Transactions {
    pub(super) const fn new_id(&mut self) -> TransactionId {
        self.last_id.0 += 1;
        self.last_id
    }

    /// Notes that this node is no longer primary of a shard.
    pub(super) fn note_deposed(&mut self, shard: u16) {
        let mut written = self.written.iter();
        self.is_deposed |= written.any(|((_, of), ops)| *of == shard && writes_account(ops));
    }

    /// Takes the outcome of a transaction's writes to one shard. Returns the transaction's reply
    /// once all shards have met the level, or one has failed.
    pub(super) fn end_part(
        &mut self,
        id: TransactionId,
        outcome: Outcome,
        is_sloppy: bool,
    ) -> Option<Queued> {
        let committed = self.committed.get_mut(&id)?;
        committed.parts_left -= 1;
        committed.reply.is_sloppy |= is_sloppy;
        let is_failed = matches!(outcome, Outcome::Failed(_));
        if is_failed {
            committed.reply.outcome = outcome;
        } else if committed.parts_left > 0 {
            return None;
        }
        self.committed.remove(&id).map(|committed| committed.reply)
    }
}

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

    /// Notes that a transaction outlasts this turn; other calls that would run here as primary must
    /// wait. Peers are still answered, and get its writes when it ends.
    pub(crate) fn suspend_transaction(&mut self, cx: &mut Context, run_time: RunTime) {
        self.forwards.keep_forwards_waiting(cx);
        self.transactions.run_time = run_time;
    }

    /// Replicates a transaction's writes; returns whether its shards are to travel as one message.
    pub(crate) fn commit(
        &mut self,
        cx: &mut Context,
        AtomicCommand { id, reply_to, session, .. }: AtomicCommand,
        reply: Vec<u8>,
    ) -> bool {
        if self.is_in_transaction() {
            self.transactions.run_time = RunTime::Short;
            self.primaries.schedule_now();
        }
        self.pipelines.end(reply_to.requester, cx.deadline());
        let written = std::mem::take(&mut self.transactions.written);
        let fits = std::mem::take(&mut self.transactions.written_size) <= MESSAGE_SIZE_MAX;
        let is_joined = written.len() > 1 && fits;
        let level = self.transactions.level.take().unwrap_or(Level::One);
        // Another primary may have spent the same rights meanwhile.
        let is_lost =
            |shard| !self.primaries.leads(cx.now, shard) && !cx.topology.is_sole_owner(shard);
        let is_deposed = std::mem::take(&mut self.transactions.is_deposed)
            || written.iter().any(|((_, shard), ops)| writes_account(ops) && is_lost(*shard));
        let requester = reply_to.requester;
        cx.changes.hold(Some(requester));
        let outcome = match is_deposed && !cx.is_mutated(Mutation::BoundedWithoutPrimary) {
            true => Outcome::Failed(CallError::Unanswered),
            false => Outcome::Value(reply),
        };
        if written.is_empty() {
            self.reply(requester, outcome, false);
        } else {
            let reply = Queued { requester, outcome, is_sloppy: false };
            self.transactions.committed.insert(id, Committed { parts_left: written.len(), reply });
            for ((_, shard), ops) in written {
                self.sessions.touch(session, shard, Touch::WrittenUnchecked);
                self.forwards.note_written(cx, requester, shard);
                // The transaction may have run past the caller's deadline.
                let deadline = reply_to.deadline.max(cx.deadline());
                let reply_to =
                    ReplyTo { requester: Requester::Transaction(id), deadline, ..reply_to };
                // The level is that of the last write, which may be in another keyspace.
                let is_low =
                    writes_account(&ops) && !implies_local_quorum(level, cx.write_sets(shard));
                let level = if is_low { Level::LocalQuorum } else { level };
                self.replicate(cx, reply_to, shard, level, (Outcome::Done, ops));
            }
        }
        is_joined
    }
}

fn size_of_op(op: &OwnedOp) -> usize {
    size_of::<OwnedOp>() + op.cell.key.len() + op.cell.column.len() + op.payload_size()
}

/// Joins the `Replicate` messages from index `first` on into one per owner, so that if the primary
/// dies, each owner has all of a transaction or none of it.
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
