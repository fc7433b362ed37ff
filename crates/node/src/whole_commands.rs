//! Commands about several keys, or in several rounds, as one moment: the driver carries all of a
//! command out in one turn of the node that is primary of everything, call by call, and its reply
//! waits until enough owners have whatever it has written.
//!
//! Without a majority in reach there is no primary, and the node that is asked does the same for
//! itself, as far as levels allow.

use std::collections::BTreeMap;

use api::{Call, CallError, Level, Outcome, SessionId};
use causality::Instant;
use cells::OwnedOp;
use storage::Store;
use wire::{Message, ShardOps};

use crate::calls::Answering;
use crate::event::{Outbox, RequestId};
use crate::hints::Place;
use crate::levels::Requirement;
use crate::node::Node;
use crate::sessions::Touch;

/// A command that the driver is to carry out now.
#[derive(Debug)]
pub struct WholeCommand {
    /// The command, as the surface that asked wrote it.
    pub command: Vec<u8>,
    /// Who asks, if that is a client of this node.
    session: Option<SessionId>,
    answering: Answering,
}

impl WholeCommand {
    /// A command for the driver.
    pub(crate) const fn new(
        command: Vec<u8>,
        session: Option<SessionId>,
        answering: Answering,
    ) -> Self {
        Self { command, session, answering }
    }
}

/// How long the command that is carried out now has taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Span {
    /// Less than a turn.
    #[default]
    Short,
    /// Several turns: whatever comes behind it waits.
    Long,
    /// So long that whatever comes behind it is refused.
    TooLong,
}

/// What a command has written that is not answered yet.
#[derive(Debug)]
struct Open {
    client: RequestId,
    /// In how many shards too few owners are known to have it.
    left: usize,
    /// Fallback nodes took part.
    is_sloppy: bool,
    outcome: Outcome,
}

/// Commands that are being carried out, and those that wait for owners.
#[derive(Debug, Default)]
pub(crate) struct WholeCommands {
    /// What the command of this moment has written, by shard.
    written: BTreeMap<u16, Vec<OwnedOp>>,
    /// About how much memory that takes.
    written_size: usize,
    level: Option<Level>,
    open: BTreeMap<RequestId, Open>,
    last: u64,
    /// Of the command that is under way.
    pub(crate) span: Span,
}

/// The numbers of the parts of a command have this bit; those of drivers do not.
const PART_BIT: u64 = 1 << 61;

/// What one command may write: it is held until the end. Removals may take four times as much.
const WRITTEN_SIZE_MAX: usize = 256 << 20;

/// What a command may have written for it to travel as one message.
const MESSAGE_SIZE_MAX: usize = 16 << 20;

impl Node<dyn Store> {
    /// Carries one call of a command out, here and now.
    pub fn carry_out_part(&mut self, now: Instant, call: &Call) -> Outcome {
        let Some(shard) = self.shard_of_call(call) else {
            return Outcome::Failed(CallError::EmptyKey);
        };
        if !self.serves(shard) {
            return Outcome::Failed(CallError::NoOwner);
        }
        let size_max = WRITTEN_SIZE_MAX * if call.operation.needs_room() { 1 } else { 4 };
        if self.whole_commands.written_size > size_max && call.operation.is_write() {
            return Outcome::Failed(CallError::TooLarge {
                what: "what a transaction writes".into(),
            });
        }
        let fallback_nodes =
            if call.operation.is_write() { self.fallback_nodes(shard) } else { Vec::new() };
        let refusal = self.refusal(shard, call, &fallback_nodes);
        if let Some(error) = refusal.or_else(|| self.lack_of_room(call)) {
            return Outcome::Failed(error);
        }
        match self.execute(now, (shard, Place::Owned), call) {
            Ok((outcome, ops)) => {
                if !ops.is_empty() {
                    self.whole_commands.written_size += ops.iter().map(size_of_op).sum::<usize>();
                    self.whole_commands.level = Some(call.write);
                    self.whole_commands.written.entry(shard).or_default().extend(ops);
                }
                outcome
            }
            Err(error) => Outcome::Failed(error),
        }
    }

    /// Notes that a command needs more than this turn: nobody else's calls on its keys come
    /// between. Other nodes are still answered, and get what it has written when it ends.
    pub fn prolong_whole(&mut self, span: Span, out: &mut Outbox) {
        self.keep_forwards_waiting(out);
        self.whole_commands.span = span;
    }

    /// Whether a command is under way that nobody else's calls may come into.
    pub(crate) fn is_held_up(&self) -> bool {
        self.whole_commands.span != Span::Short
    }

    /// Answers a command with what the surface has written, once enough owners have what it wrote.
    pub fn finish_whole(
        &mut self,
        now: Instant,
        WholeCommand { answering, session, .. }: WholeCommand,
        reply: Vec<u8>,
        out: &mut Outbox,
    ) {
        let (replies_before, sends_before) = (out.replies.len(), out.sends.len());
        if self.is_held_up() {
            self.whole_commands.span = Span::Short;
            self.primaries.hurry();
        }
        let written = std::mem::take(&mut self.whole_commands.written);
        let fits = std::mem::take(&mut self.whole_commands.written_size) <= MESSAGE_SIZE_MAX;
        let is_joined = written.len() > 1 && fits;
        let level = self.whole_commands.level.take().unwrap_or(Level::One);
        let (client, outcome) = (answering.client, Outcome::Value(reply));
        if written.is_empty() {
            out.replies.push((client, outcome));
        } else {
            self.whole_commands.last += 1;
            let part = RequestId(PART_BIT | self.whole_commands.last);
            self.whole_commands
                .open
                .insert(part, Open { client, left: written.len(), is_sloppy: false, outcome });
            for (shard, ops) in written {
                self.sessions.touch(session, shard, Touch::Written);
                // It may have taken longer than whoever asked would wait for owners.
                let deadline = answering.deadline.max(self.deadline(now));
                let answering = Answering { client: part, deadline, ..answering };
                self.replicate(now, answering, (shard, level), (Outcome::Done, ops), out);
            }
        }
        if is_joined {
            join_shards(sends_before, out);
        }
        self.answer_whole(replies_before, out);
        self.return_forwarded(replies_before, out);
    }

    /// Answers the commands of which every part is where it has to be, or of which one failed.
    pub(crate) fn answer_whole(&mut self, first: usize, out: &mut Outbox) {
        if self.whole_commands.open.is_empty() {
            return;
        }
        for (client, outcome) in out.replies.split_off(first) {
            if client.0 & PART_BIT == 0 || client.0 > PART_BIT << 1 {
                out.replies.push((client, outcome));
                continue;
            }
            let Some(open) = self.whole_commands.open.get_mut(&client) else { continue };
            open.left -= 1;
            if let Some(at) = out.sloppy.iter().position(|sloppy| *sloppy == client) {
                out.sloppy.swap_remove(at);
                open.is_sloppy = true;
            }
            let is_failed = matches!(outcome, Outcome::Failed(_));
            if is_failed || open.left == 0 {
                let open = self.whole_commands.open.remove(&client).expect("it was found just now");
                out.sloppy.extend(open.is_sloppy.then_some(open.client));
                out.replies.push((open.client, if is_failed { outcome } else { open.outcome }));
            }
        }
    }

    /// Whether a primary has what a level asks for, so that it need not look at other owners.
    pub(crate) fn is_had_by_primary(&self, shard: u16, level: Level) -> bool {
        if matches!(level, Level::One | Level::LocalOne | Level::LocalQuorum) {
            return true;
        }
        let owners = self.topology.owners(shard);
        let had = Requirement::new(Level::LocalQuorum, &owners);
        had.implies(&Requirement::new(level, &owners))
    }
}

fn size_of_op(op: &OwnedOp) -> usize {
    size_of::<OwnedOp>() + op.cell.key.len() + op.cell.column.len() + op.payload_size()
}

/// Makes one message for each owner of the writes from the `first` message on, so that a primary
/// that dies leaves all of a transaction with an owner, or none of it.
fn join_shards(first: usize, out: &mut Outbox) {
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
