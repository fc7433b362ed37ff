//! The fast path: reads and writes that involve no other node run directly, between two events.
//!
//! Invariant: the result equals that of the ordinary call. Any doubtful case is left to the call.

use api::{
    Call, CallOrder, ChangeKind, Consistency, Level, Operation, Outcome, PointCall, PointOperation,
    PointResult, SessionId,
};
use cells::types::Item;
use cells::{KeyAddress, Op, OwnedOp};
use replica::Prefetch;

use super::Coordinator;
use super::disk_reads::{DiskWaits, attempt};
use super::writes::lack_of_space;
use crate::cluster::levels::AckPolicy;
use crate::context::Context;
use crate::execute::execute;
use crate::execute::outcomes::Executed;
use crate::execute::said::{Before, say};
use crate::fallbacks::ReplicaKind;
use crate::ledger::tracking::track_unreplicated;
use crate::mutation::calls::call_time;
use crate::primaries::Primaries;

impl Coordinator {
    /// Runs a point operation: a read that this replica may answer, or a write to a shard that has
    /// no other owner. Errors are left to the call, which meets them again and reports them.
    pub(crate) fn run_point<T>(
        &mut self,
        cx: &mut Context,
        call: &PointCall<'_>,
        answer: impl FnOnce(PointResult<'_>) -> T,
    ) -> Option<T> {
        let (key, shard) = (call.key, cx.topology.shard_of(call.key.key));
        let access = Prefetch::Item { key, item: call.operation.item(), is_write: false };
        if !self.may_run_point(cx, shard, call) || cx.read_ahead(shard, access).is_some() {
            return None;
        }
        let (time, before) = match call.operation.is_write() {
            true => (cx.time(), Before::of(cx, &self.primaries, shard, key)),
            false => (call_time(cx), Before::Unknown),
        };
        let (replica, store) = (cx.replicas.get_mut(shard)?, &mut cx.store);
        let (result, is_changed) = match call.operation {
            PointOperation::Read(item) => {
                let see = |found: Option<&[u8]>| answer(PointResult::Read(found));
                return replica.point_read(store, (key, item), time, see).ok()?;
            }
            PointOperation::Write(Item::String, _) if cx.deletes.win_in.contains(key.keyspace) => {
                return None;
            }
            PointOperation::Write(item, value) => {
                let value = (value, cx.topology.history());
                let done = replica.overwrite(store, time, (key, item), value, |_| ()).ok()??;
                (PointResult::Written { is_new: done.is_new }, done.dot.is_some())
            }
            PointOperation::Add(by) => {
                (PointResult::Sum(replica.add(store, time, key, by).ok()??.1), true)
            }
        };
        if is_changed {
            self.note_written(cx, shard, call.session, 1);
            say(cx, (shard, key), before, &[kind_of(call.operation, result)]);
            cx.changes.hold(None);
        }
        Some(answer(result))
    }

    #[inline]
    fn may_run_point(&mut self, cx: &mut Context, shard: u16, call: &PointCall<'_>) -> bool {
        let Consistency { read, write, staleness, order, .. } = call.consistency;
        let is_near_read = order == CallOrder::Near && !call.operation.is_write();
        if cx.membership.homes.foreign.contains(call.key.keyspace) && !is_near_read {
            return false;
        }
        if call.operation.is_write() {
            return self.is_sole_owner(cx, shard, write)
                && self.has_all(cx, shard, call.session)
                && cx.store.admit().is_ok();
        }
        matches!(read, Level::One | Level::LocalOne)
            && staleness.is_none()
            && self.may_read_here(cx, shard, order)
            && self.has_all(cx, shard, call.session)
            && !self.sampler.is_sampled_next(cx, shard)
    }

    /// Runs a call that involves no other node; `None` if it might involve one. As with
    /// [`Self::run_point`], the reply must wait until the store has written the turn.
    pub(crate) fn run_unreplicated(&mut self, cx: &mut Context, call: &Call) -> Option<Outcome> {
        let (operation, session) = (&call.operation, call.session?);
        if matches!(
            operation,
            Operation::Atomic { .. } | Operation::OnShard { .. } | Operation::Batch(_)
        ) || cx.membership.homes.foreign.contains(call.keyspace)
        {
            return None;
        }
        let shard = cx.topology.shard_of(&call.key);
        let is_mine = self.is_sole_owner(cx, shard, call.write) && self.has_all(cx, shard, session);
        if !is_mine || lack_of_space(cx, call).is_some() {
            return None;
        }
        if self.disk_reads.begin(cx, shard, call).is_some() {
            return None;
        }
        let run =
            |cx: &mut Context| execute(cx, &self.primaries, (shard, ReplicaKind::Owned), call);
        let ahead_size = Some(DiskWaits::default().ahead_size());
        let (outcome, ops) = match attempt(cx, (shard, call), ahead_size, run).ok()? {
            Ok(done) => done,
            Err(error) => (Outcome::Failed(error), Vec::new()),
        };
        if !ops.is_empty() {
            self.note_written(cx, shard, session, ops.len() as u64);
        }
        cx.changes.hold(None);
        Some(outcome)
    }

    /// Whether this node is the only owner of a shard, so that it meets a level by itself.
    fn is_sole_owner(&self, cx: &Context, shard: u16, write: Level) -> bool {
        !matches!(write, Level::Two | Level::Three)
            && cx.topology.is_sole_owner(shard)
            && !self.is_in_transaction()
    }

    /// Records `count` operations of a session that need no replication.
    fn note_written(&mut self, cx: &mut Context, shard: u16, session: SessionId, count: u64) {
        self.sessions.wrote(Some(session), shard);
        cx.unstable.insert(shard);
        track_unreplicated(cx, count);
    }

    /// Whether reads of a shard are answered here.
    fn may_read_here(&self, cx: &Context, shard: u16, order: CallOrder) -> bool {
        let is_first = || self.primaries.leads(cx.now, shard) && !self.is_in_transaction();
        order == CallOrder::Near && !self.is_held_up(AckPolicy::All) || is_first()
    }

    /// Admits a session to a shard if this node serves it and has all that the session has seen.
    fn has_all(&mut self, cx: &Context, shard: u16, session: SessionId) -> bool {
        cx.serves(shard) && self.sessions.enter(session, shard)
    }
}

/// Runs a call that reads one value, or writes one without expiry, in a plain key of a local shard;
/// `None` if the call needs the general path.
pub(super) fn execute_point(
    cx: &mut Context,
    primaries: &Primaries,
    shard: u16,
    call: &Call,
) -> Option<Executed> {
    let operation = PointOperation::of(&call.operation)?;
    let at = (KeyAddress { keyspace: call.keyspace, key: &call.key }, operation.item());
    let (time, read_time) = (cx.time(), call_time(cx));
    match operation {
        PointOperation::Read(_) => {
            let replica = cx.replicas.get_mut(shard)?;
            let see = |found: Option<&[u8]>| operation.outcome(PointResult::Read(found));
            Some((replica.point_read(&mut cx.store, at, read_time, see).ok()??, Vec::new()))
        }
        // The value needs its logins.
        PointOperation::Write(Item::String, _) if cx.deletes.win_in.contains(call.keyspace) => None,
        PointOperation::Write(_, value) => {
            let before = Before::of(cx, primaries, shard, at.0);
            let history = cx.history_of(call.keyspace, ReplicaKind::Owned);
            let (replica, mut ops) = (cx.replicas.get_mut(shard)?, Vec::with_capacity(1));
            let keep = |op: &Op<'_>| ops.push(OwnedOp::from(op));
            let done =
                replica.overwrite(&mut cx.store, time, at, (value, history), keep).ok()??;
            let result = PointResult::Written { is_new: done.is_new };
            if done.dot.is_some() {
                say(cx, (shard, at.0), before, &[kind_of(operation, result)]);
            }
            Some((operation.outcome(result), ops))
        }
        PointOperation::Add(_) => None,
    }
}

/// What a point operation that has minted has changed.
#[inline]
const fn kind_of(operation: PointOperation<'_>, result: PointResult<'_>) -> ChangeKind {
    match (operation.item(), result) {
        (_, PointResult::Sum(_)) => ChangeKind::Increment,
        (Item::String, _) => ChangeKind::Set,
        (Item::Field(_), _) => ChangeKind::MapSet,
        (Item::Member(_), PointResult::Written { is_new: true }) => ChangeKind::SetAdd,
        // A member is written again only so that it survives a concurrent removal.
        (Item::Member(_), _) => ChangeKind::Other,
    }
}
