//! The fast path: calls that need not ask another node first run in place, as they are parsed.
//! What a primary writes joins its [turn](super::turn).
//!
//! Invariant: the result equals that of the ordinary call. Any doubtful case is left to the call.

use api::{
    BorrowedCall, Bytes, Call, CallOrder, ChangeKind, Consistency, Level, Outcome, PointOperation,
    PointResult, SessionId,
};
use cells::types::{History, Item};
use cells::{KeyAddress, Op, OpList};
use replica::{Prefetch, prefetch};
use smallvec::SmallVec;

use super::Coordinator;
use super::disk_reads::attempt;
use super::finishing::Admission;
use super::turn::{consistency_of, is_plain};
use super::writes::{has_seen_proposal, shows_proposal};
use crate::calls::admission::{has_room, is_one, refusal};
use crate::calls::call::DiskWaits;
use crate::cluster::levels::RunAs;
use crate::context::Context;
use crate::event::UnitId;
use crate::execute::execute;
use crate::execute::outcomes::Executed;
use crate::execute::said::{Before, say};
use crate::fallbacks::ReplicaKind;
use crate::handouts::note_ids;
use crate::mutation::calls::call_time;
use crate::primaries::Primaries;

/// What a call has done in place.
struct Done {
    outcome: Outcome,
    /// A sole owner need not keep them.
    ops: OpList,
    /// How many it has minted.
    count: usize,
}

impl Coordinator {
    /// Returns the unit that the reply to a point read must wait for, because its key may show a
    /// proposal. Outside a turn there is none, and the read cannot run in place.
    #[inline]
    pub(crate) fn unit_awaited_by(
        &mut self,
        cx: &mut Context,
        shard: u16,
        key: KeyAddress<'_>,
    ) -> Option<UnitId> {
        let is_awaited =
            self.turn.is_open && shows_proposal(cx, shard, key) && !self.is_in_transaction();
        is_awaited.then(|| self.turn.join(cx, shard, None, [], None))
    }

    /// Reads the item that a call asks for in place. Errors are left to [`Self::run_in_place`],
    /// which meets them again and reports them.
    #[inline]
    pub(crate) fn read_point<T>(
        &mut self,
        cx: &mut Context,
        shard: u16,
        (call, item): (&BorrowedCall<'_>, Item<'_>),
        see: impl FnOnce(Option<&[u8]>) -> T,
    ) -> Option<T> {
        debug_assert_eq!(shard, cx.topology.shard_of(call.key));
        let done = self.read_item(cx, shard, call, (call.address(), item), see)?;
        self.sampler.sample(cx, shard, call);
        Some(done)
    }

    /// Reads the strings of several keys in place, as far as `see` accepts what it is shown. `call`
    /// reads the first.
    pub(crate) fn read_points(
        &mut self,
        cx: &mut Context,
        call: &BorrowedCall<'_>,
        keys: &[&[u8]],
        see: &mut dyn FnMut(Option<&[u8]>) -> bool,
    ) -> bool {
        let shards: SmallVec<u16, 32> = keys.iter().map(|key| cx.topology.shard_of(key)).collect();
        let addresses = keys.iter().map(|key| KeyAddress { keyspace: call.keyspace, key });
        let mut located = shards.iter().copied().zip(addresses);
        let item = Item::String;
        let access = |(shard, key)| (shard, Prefetch::Item { key, item, is_write: false });
        prefetch(&cx.store, &cx.replicas, located.clone().map(access));
        let lookups = cx.cache.lookups;
        let is_done = located.all(|(shard, key)| {
            self.read_item(cx, shard, call, (key, item), &mut *see) == Some(true)
        });
        if !is_done {
            // They will all be read again.
            cx.cache.lookups = lookups;
        } else if let Some(&shard) = shards.first() {
            self.sampler.sample(cx, shard, call);
        }
        is_done
    }

    #[inline]
    fn read_item<T>(
        &mut self,
        cx: &mut Context,
        shard: u16,
        call: &BorrowedCall<'_>,
        (key, item): (KeyAddress<'_>, Item<'_>),
        see: impl FnOnce(Option<&[u8]>) -> T,
    ) -> Option<T> {
        let is_foreign = cx.membership.homes.foreign.contains(key.keyspace);
        if is_foreign && call.order != CallOrder::Near
            || !self.may_read_here(cx, shard, consistency_of(call))
            || !self.turn.is_open && shows_proposal(cx, shard, key)
            || !self.has_all(cx, shard, call.session?)
            || cx.read_ahead(shard, Prefetch::Item { key, item, is_write: false }).is_some()
        {
            return None;
        }
        read_local(cx, shard, (key, item), see)
    }

    /// Runs a call of one key in place.
    #[inline]
    pub(crate) fn run_in_place(
        &mut self,
        cx: &mut Context,
        shard: u16,
        call: &Call<impl Bytes>,
    ) -> Option<(Outcome, Option<UnitId>)> {
        let session = call.session.filter(|_| is_plain(cx, call))?;
        debug_assert_eq!(shard, cx.topology.shard_of(&call.key));
        let admission = if call.operation.is_write() {
            Some(self.admit_write(cx, shard, consistency_of(call))?)
        } else {
            self.may_read_here(cx, shard, consistency_of(call)).then_some(None)?
        };
        if !self.has_all(cx, shard, session)
            || !self.turn.is_open && has_seen_proposal(cx, shard, call)
            || admission.is_some() && !has_room(cx, call)
            || self.disk_reads.begin(cx, shard, call).is_some()
        {
            return None;
        }
        let Done { outcome, ops, count } = self.execute_in_place(cx, shard, call, admission)?;
        let key = call.address();
        let awaited = if count == 0 { self.unit_awaited_by(cx, shard, key) } else { None };
        let Some(admission) = admission else {
            assert!(count == 0, "a read mints nothing");
            self.sampler.sample(cx, shard, call);
            return Some((outcome, awaited));
        };
        let joined = self.finish_key_in_place(cx, (shard, session), admission, ops, count);
        Some((outcome, joined.or(awaited)))
    }

    /// Returns `None` if the call has missed a row on disk.
    #[inline]
    fn execute_in_place(
        &self,
        cx: &mut Context,
        shard: u16,
        call: &Call<impl Bytes>,
        admission: Option<Admission>,
    ) -> Option<Done> {
        let point = PointOperation::of(&call.operation).filter(|point| point.is_write());
        let writer = match (admission, point) {
            (None, _) | (_, Some(PointOperation::Write(..))) => None,
            _ => self.proposals.writer_at(cx, shard, call.write),
        };
        cx.writing_as(writer, |cx| {
            let at = (shard, call.address());
            if let Some(done) =
                point.and_then(|it| write_point(cx, &self.primaries, at, it, admission))
            {
                return Some(done);
            }
            let run =
                |cx: &mut Context| execute(cx, &self.primaries, (shard, ReplicaKind::Owned), call);
            let ahead_size = Some(DiskWaits::default().ahead_size());
            let done = attempt(cx, (shard, call), ahead_size, run).ok()?;
            let (outcome, ops) =
                done.unwrap_or_else(|error| (Outcome::Failed(error), OpList::new()));
            Some(Done { outcome, count: ops.len(), ops })
        })
    }

    /// Decides whether a write may run in place. Only events change who is in reach, and they seal
    /// the turn; the lease is compared with the clock each time.
    #[inline]
    fn admit_write(
        &mut self,
        cx: &Context,
        shard: u16,
        consistency: Consistency,
    ) -> Option<Admission> {
        let level = consistency.write;
        if self.is_sole_owner(cx, shard, level) {
            return Some(Admission::Alone);
        }
        if !self.leads_turn(cx, shard, consistency) || self.is_full(cx) {
            return None;
        }
        let known = self.turn.admitted.get(usize::from(shard)).copied().flatten();
        let known = known.filter(|known| *known == level);
        known.or_else(|| self.admit_first_write(cx, shard, consistency)).map(Admission::InTurn)
    }

    #[cold]
    fn admit_first_write(
        &mut self,
        cx: &Context,
        shard: u16,
        consistency: Consistency,
    ) -> Option<Level> {
        let level = consistency.write;
        if !self.may_join(cx, shard, consistency) || refusal(cx, shard, level, &[]).is_some() {
            return None;
        }
        self.turn.admitted.resize(cx.topology.shard_count().into(), None);
        self.turn.admitted[usize::from(shard)] = Some(level);
        Some(level)
    }

    /// Whether this node is the only owner of a shard, so that it meets a level by itself.
    pub(super) fn is_sole_owner(&self, cx: &Context, shard: u16, level: Level) -> bool {
        !matches!(level, Level::Two | Level::Three)
            && cx.writes_alone(shard)
            && !self.is_in_transaction()
    }

    /// Whether this replica alone answers a read.
    #[inline]
    fn may_read_here(&self, cx: &Context, shard: u16, consistency: Consistency) -> bool {
        let Consistency { read, staleness, order, .. } = consistency;
        let is_near = order == CallOrder::Near && !self.is_held_up(RunAs::Owner);
        let is_first = || self.primaries.leads(cx.now, shard) && !self.is_in_transaction();
        is_one(read) && staleness.is_none() && (is_near || is_first())
            || self.is_sole_owner(cx, shard, read)
    }

    /// Admits a session to a shard if this node serves it and has all that the session has seen.
    pub(super) fn has_all(&mut self, cx: &Context, shard: u16, session: SessionId) -> bool {
        cx.serves(shard) && self.sessions.enter(session, shard)
    }
}

/// Runs a call that reads one value, or writes one without expiry, in a plain key of a local shard;
/// `None` if the call needs the general path.
pub(super) fn execute_point(
    cx: &mut Context,
    primaries: &Primaries,
    shard: u16,
    call: &Call<impl Bytes>,
) -> Option<Executed> {
    let operation = PointOperation::of(&call.operation)?;
    if let PointOperation::Read(item) = operation {
        let see = |found: Option<&[u8]>| operation.outcome(PointResult::Read(found));
        return Some((read_local(cx, shard, (call.address(), item), see)?, OpList::new()));
    }
    let done = write_point(cx, primaries, (shard, call.address()), operation, None)?;
    Some((done.outcome, done.ops))
}

/// Like [`mint_point`], with all that a call's execution does besides.
#[expect(clippy::inline_always, reason = "its result is taken apart at once")]
#[inline(always)]
fn write_point(
    cx: &mut Context,
    primaries: &Primaries,
    at: (u16, KeyAddress<'_>),
    operation: PointOperation<'_>,
    admission: Option<Admission>,
) -> Option<Done> {
    let is_kept = admission != Some(Admission::Alone);
    let mut ops = if is_kept { OpList::with_capacity(1) } else { OpList::new() };
    let mut count = 0;
    let result = mint_point(cx, primaries, at, operation, &mut |op| {
        count += 1;
        if is_kept {
            ops.push(op.into());
        }
    })?;
    if kind_of(operation, result) == ChangeKind::Other {
        cx.rewrites.note(cx.now, &ops);
    }
    note_ids(cx, if let PointResult::Sum(sum) = result { Some(sum) } else { None }, &ops);
    Some(Done { outcome: operation.outcome(result), ops, count })
}

/// Reads one value of a plain key.
#[inline]
fn read_local<T>(
    cx: &mut Context,
    shard: u16,
    (key, item): (KeyAddress<'_>, Item<'_>),
    see: impl FnOnce(Option<&[u8]>) -> T,
) -> Option<T> {
    let time = call_time(cx);
    let uses = (!cx.cache.exemptions.no_touch).then_some(cx.cache.rules);
    let see = |value: Option<&[u8]>, has_key| {
        cx.cache.lookups.note(key.keyspace, has_key);
        see(value)
    };
    cx.replicas.get_mut(shard)?.point_read(&mut cx.store, (key, item), (time, uses), see).ok()?
}

/// Writes one value of a plain key, and gives the operation to `keep` if there is one.
#[inline]
fn mint_point(
    cx: &mut Context,
    primaries: &Primaries,
    (shard, key): (u16, KeyAddress<'_>),
    operation: PointOperation<'_>,
    keep: &mut dyn FnMut(&Op<'_>),
) -> Option<PointResult<'static>> {
    let time = cx.time();
    let before = Before::of(cx, primaries, shard, key);
    let history = cx.history_of(key.keyspace, ReplicaKind::Owned);
    let replica = cx.replicas.get_mut(shard)?;
    let store = &mut cx.store;
    let (result, is_changed, is_created) = match operation {
        PointOperation::Read(_) => return None,
        // The value needs its logins.
        PointOperation::Write(Item::String, _)
            if cx.winning_deletes.contains(key.keyspace, cx.now) =>
        {
            return None;
        }
        PointOperation::Write(item, value) => {
            let done =
                replica.overwrite(store, time, (key, item), (value, history), keep).ok()??;
            (PointResult::Written { is_new: done.is_new }, done.dot.is_some(), done.is_created)
        }
        // A new counter needs a setting that records its birth.
        PointOperation::Add(_)
            if history == History::Apart && replica.exists(store, key, time) != Ok(true) =>
        {
            return None;
        }
        PointOperation::Add(by) => {
            let (_, sum) = replica.add(store, time, key, (by, cx.shared_writer), keep).ok()??;
            (PointResult::Sum(sum), true, sum == by)
        }
    };
    // A string's row says when it was written, so only a count would be missing.
    if !is_created && (operation.item() != Item::String || cx.cache.rules.frequencies.is_some()) {
        cx.cache.note_use(replica, key.hash(), time);
    }
    if is_changed {
        say(cx, (shard, key), before, &[kind_of(operation, result)]);
    }
    Some(result)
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
        (Item::Member(_) | Item::Scored(_), _) => ChangeKind::Other,
    }
}
