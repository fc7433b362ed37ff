//! Plain values that concern nobody but this node: they are read and written between two events,
//! without a call.
//!
//! Invariant: it comes to what the same call would come to. Whatever is not sure to is left to a
//! call.

use api::{
    Call, CallOrder, Consistency, Level, Lifetime, Operation, Outcome, SessionId, SetCondition,
};
use cells::types::Item;
use cells::{KeyAddress, Op, OwnedOp};

use super::Coordinator;
use crate::context::Context;
use crate::execute::execute;
use crate::execute::outcomes::Executed;
use crate::fallbacks::Place;
use crate::ledger::tracking::watch_alone;
use crate::mutation::calls::call_time;

impl Coordinator {
    /// Shows `see` a value, or that there is none, as one owner has it; nothing when this node is
    /// none, somebody else has to be asked, or it takes a closer look.
    pub(crate) fn point_read<T>(
        &mut self,
        cx: &mut Context,
        at: (KeyAddress<'_>, Item<'_>),
        (consistency, session): (Consistency, SessionId),
        see: impl FnOnce(Option<&[u8]>) -> T,
    ) -> Option<T> {
        let shard = cx.topology.shard_of(at.0.key);
        let is_at_hand = matches!(consistency.read, Level::One | Level::LocalOne)
            && consistency.staleness.is_none()
            && self.may_read_here(cx, shard, consistency.order)
            && self.has_all(cx, shard, session)
            && !self.sampler.is_sampled_next(cx, shard);
        let read_time = call_time(cx);
        let replica = cx.replicas.get_mut(shard).filter(|_| is_at_hand)?;
        // A call finds the error again, and knows what to do about it.
        replica.point_read(&mut cx.store, at, read_time, see).ok()?
    }

    /// Writes a value without an end where this node is the only owner, and says whether there was
    /// none before; nothing when it did not. What rests on it may be told once the store has
    /// written its turn.
    pub(crate) fn overwrite(
        &mut self,
        cx: &mut Context,
        (at, value): ((KeyAddress<'_>, Item<'_>), &[u8]),
        (consistency, session): (Consistency, SessionId),
    ) -> Option<bool> {
        let shard = cx.topology.shard_of(at.0.key);
        if !self.may_write_alone(cx, shard, consistency, session) {
            return None;
        }
        let (time, history) = (cx.time(), cx.topology.history());
        let replica = cx.replicas.get_mut(shard)?;
        // A call is refused for the same reason, and says which.
        let done = replica.overwrite(&mut cx.store, time, at, (value, history), |_| ()).ok()??;
        if done.dot.is_some() {
            self.note_written(cx, shard, session, 1);
        }
        Some(done.is_new)
    }

    /// Adds to a string where this node is the only owner, as [`Self::overwrite`] writes; returns
    /// the sum.
    pub(crate) fn add(
        &mut self,
        cx: &mut Context,
        (key, by): (KeyAddress<'_>, i64),
        (consistency, session): (Consistency, SessionId),
    ) -> Option<i64> {
        let shard = cx.topology.shard_of(key.key);
        if !self.may_write_alone(cx, shard, consistency, session) {
            return None;
        }
        let time = cx.time();
        let replica = cx.replicas.get_mut(shard)?;
        let (_, sum) = replica.add(&mut cx.store, time, key, by).ok()??;
        self.note_written(cx, shard, session, 1);
        Some(sum)
    }

    fn may_write_alone(
        &mut self,
        cx: &mut Context,
        shard: u16,
        consistency: Consistency,
        session: SessionId,
    ) -> bool {
        self.is_mine_alone(cx, shard, consistency.write)
            && self.has_all(cx, shard, session)
            && cx.store.admit().is_ok()
    }

    /// Carries a call out that concerns nobody but this node; nothing when it may concern others.
    /// As with [`Self::overwrite`], what rests on it has to wait for the store.
    pub(crate) fn carry_out_alone(&mut self, cx: &mut Context, call: &Call) -> Option<Outcome> {
        let (operation, session) = (&call.operation, call.session?);
        if matches!(
            operation,
            Operation::Whole { .. } | Operation::OnShard { .. } | Operation::Batch(_)
        ) {
            return None;
        }
        let shard = cx.topology.shard_of(&call.key);
        let is_mine = self.is_mine_alone(cx, shard, call.write) && self.has_all(cx, shard, session);
        if !is_mine || operation.needs_room() && cx.store.admit().is_err() {
            return None;
        }
        let (outcome, ops) = match execute(cx, &self.primaries, (shard, Place::Owned), call) {
            Ok(done) => done,
            Err(error) => (Outcome::Failed(error), Vec::new()),
        };
        if !ops.is_empty() {
            self.note_written(cx, shard, session, ops.len() as u64);
        }
        Some(outcome)
    }

    /// Whether this node is the only owner of a shard, so that it meets a level by itself.
    fn is_mine_alone(&self, cx: &Context, shard: u16, write: Level) -> bool {
        !matches!(write, Level::Two | Level::Three)
            && cx.topology.is_mine_alone(shard)
            && !self.is_held_up()
    }

    /// Notes how much was minted for a session that was let in, and that nobody else has to have.
    fn note_written(&mut self, cx: &mut Context, shard: u16, session: SessionId, count: u64) {
        self.sessions.wrote(Some(session), shard);
        cx.unstable.insert(shard);
        watch_alone(cx, count);
    }

    /// Whether reads of a shard are answered here.
    fn may_read_here(&self, cx: &Context, shard: u16, order: CallOrder) -> bool {
        let is_first = || self.primaries.leads(cx.now, shard) && !self.is_held_up();
        order == CallOrder::Near || !cx.has_primaries() || is_first()
    }

    /// Lets a session look at a shard if this node serves it and has all that the session has seen
    /// of it.
    fn has_all(&mut self, cx: &Context, shard: u16, session: SessionId) -> bool {
        cx.serves(shard) && self.sessions.enter(session, shard)
    }
}

/// Carries a call out that reads one value, or writes one without an end, in a plain key of a
/// shard of this node; nothing when it is another call, or takes a closer look.
pub(super) fn carry_out_point_operation(
    cx: &mut Context,
    shard: u16,
    call: &Call,
) -> Option<Executed> {
    let (item, value) = point_operation_of(&call.operation)?;
    let at = (KeyAddress { keyspace: call.keyspace, key: &call.key }, item);
    let (time, read_time) = (cx.time(), call_time(cx));
    let history = cx.topology.history();
    let replica = cx.replicas.get_mut(shard)?;
    // Whoever carries it out the long way finds the error again.
    let Some(value) = value else {
        let own = |found: Option<&[u8]>| found.map(<[u8]>::to_vec);
        let found = replica.point_read(&mut cx.store, at, read_time, own).ok()??;
        return Some((read_outcome(item, found), Vec::new()));
    };
    let mut ops = Vec::with_capacity(1);
    let told = |op: &Op<'_>| ops.push(OwnedOp::from(op));
    let done = replica.overwrite(&mut cx.store, time, at, (value, history), told).ok()??;
    let outcome = match item {
        Item::String => Outcome::Done,
        Item::Field(_) | Item::Member(_) => Outcome::Integer(i64::from(done.is_new)),
    };
    Some((outcome, ops))
}

/// The one value that an operation is about, and what it writes if it does.
pub(crate) fn point_operation_of(operation: &Operation) -> Option<(Item<'_>, Option<&[u8]>)> {
    Some(match operation {
        Operation::Get => (Item::String, None),
        Operation::Set { value, lifetime: Lifetime::Forever, condition: SetCondition::Always } => {
            (Item::String, Some(value))
        }
        Operation::MapGet { fields } => match &fields[..] {
            [field] => (Item::Field(field), None),
            _ => return None,
        },
        Operation::MapSet { fields } => match &fields[..] {
            [(field, value)] => (Item::Field(field), Some(value)),
            _ => return None,
        },
        Operation::SetContains { members } => match &members[..] {
            [member] => (Item::Member(member), None),
            _ => return None,
        },
        Operation::SetAdd { members } => match &members[..] {
            [member] => (Item::Member(member), Some(&[])),
            _ => return None,
        },
        _ => return None,
    })
}

fn read_outcome(item: Item<'_>, found: Option<Vec<u8>>) -> Outcome {
    match item {
        Item::String => found.map_or(Outcome::Nothing, Outcome::Value),
        Item::Field(_) => Outcome::Optionals(vec![found]),
        Item::Member(_) => Outcome::Integers(vec![i64::from(found.is_some())]),
    }
}
