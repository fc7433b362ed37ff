//! The reaper: deletes expired keys and fields by ordinary operations, in order of expiry.
//!
//! A replica cannot tell an abandoned key from one that was renewed elsewhere, so the clock alone
//! is no reason to delete. These are:
//!
//! - **Everyone has been heard.** This replica has the writes, up to the deadline, of every owner
//!   in reach and of a majority of each datacenter.
//! - **Those who are not heard never had it.** It was written after they were cut off. So what is
//!   kept for them is what was live then, however long they stay away.
//! - **There is no room**: the node is above `maxmemory`, or low on disk. It then waits only for
//!   the owners in reach, and may end a key that has been renewed elsewhere. If live keys would be
//!   evicted instead, it does not wait for an owner whose backlog it is still reading either.

use api::ChangeKind;
use causality::{Instant, Millis, SKEW_BOUND_MS};
use cells::types::key::{ReapLimits, Reaped, reap};
use cells::{CellAddress, Draft, Keyspace, OpList};
use smallvec::SmallVec;
use sorted::VecMap;

use super::leftovers::broadcast;
use crate::cluster::absences::cut_off_since;
use crate::context::Context;
use crate::mutation::Mutation;
use crate::mutation::calls::expiry_time;
use crate::observations::{ReapingGrounds, RemovalCause};

/// The keys of a turn double with each second that a pass over the shards lasts, so the reaper
/// keeps pace with any rate of writes, and pauses clients no longer than it must.
const DOUBLINGS_MAX: u64 = 6;

/// The most shards that are looked at in one turn.
const SHARDS_PER_TURN: usize = 32;

/// The operations that are sent together have about this size at most.
const BATCH_SIZE: usize = 256 << 10;

/// Deadlines are stated only if everyone has been heard within so many margins.
const IN_TOUCH_MARGINS: u64 = 3;

/// Tells up to when a replica has all that was agreed in a keyspace, if that is linearizable.
type AgreedUntil = fn(&mut Context, Keyspace, u16) -> Millis;

/// Positions in the indexes of deadlines.
type Positions = VecMap<Keyspace, Vec<u8>>;

/// The state of the reaper.
#[derive(Debug, Default)]
pub(crate) struct Reaper {
    due: Instant,
    /// When the current pass over the shards began, and how far it has come.
    begun: Option<Instant>,
    shard: u16,
    positions: Positions,
    room: Option<Room>,
    outages: VecMap<u16, Outage>,
}

/// A request to free memory.
#[derive(Clone, Copy, Debug)]
struct Room {
    bytes_max: u64,
    /// When these have been passed too, nothing that has expired is left.
    shards_left: usize,
    patience: Patience,
}

/// Whether a node that lacks room waits for the owners in reach, however far behind it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Patience {
    Waits,
    Exhausted,
}

/// The absence of a datacenter's majority. The keys from before it are passed only once.
#[derive(Debug, Default)]
struct Outage {
    since: Millis,
    positions: Positions,
}

/// Up to when a replica has the writes of the other owners.
#[derive(Clone, Copy, Debug)]
struct Heard {
    /// Those in reach.
    in_reach: Millis,
    /// Those in reach, and a majority of each datacenter.
    everyone: Millis,
}

impl Heard {
    fn of(cx: &Context, shard: u16) -> Self {
        let now = expiry_time(cx);
        if cx.is_mutated(Mutation::ExpiredEarly) {
            return Self { in_reach: now, everyone: now };
        }
        let others = cx.topology.other_owners(shard).into_iter();
        let in_reach = others.filter(|owner| cx.is_reachable(*owner));
        let in_reach = in_reach.map(|owner| cx.complete_from(owner, shard)).fold(now, Millis::min);
        Self { in_reach, everyone: in_reach.min(cx.majorities_complete_until(shard)) }
    }

    fn is_far_behind(self, cx: &Context, now: Millis) -> bool {
        self.in_reach.plus(cx.config.limits.reaping_margin_ms) < now
    }

    /// What may be done for having heard everyone.
    fn limits(self, cx: &Context) -> ReapLimits {
        let margin_ms = cx.config.limits.reaping_margin_ms;
        let may_state = cx.time() < self.everyone.plus(IN_TOUCH_MARGINS * margin_ms);
        ReapLimits { until: self.everyone.minus(margin_ms), written_after: None, may_state }
    }
}

impl Reaper {
    pub(crate) const fn next_deadline(&self) -> Instant {
        self.due
    }

    /// Asks for expired keys to be deleted until the data has at most this size.
    pub(crate) fn make_room(&mut self, cx: &Context, bytes_max: u64, patience: Patience) {
        // The pass may be in the middle of a shard.
        let shards_left =
            self.room.map_or(cx.replicas.shards().count() + 1, |room| room.shards_left);
        self.room = Some(Room { bytes_max, shards_left, patience });
        self.due = cx.now;
    }

    pub(crate) const fn is_making_room(&self) -> bool {
        self.room.is_some()
    }

    /// Deletes the next few keys that have expired.
    pub(crate) fn reap_expired(&mut self, cx: &mut Context, agreed_until: AgreedUntil) {
        if cx.now < self.due {
            return;
        }
        if !cx.may_remove_by_time() {
            self.due = cx.next_round;
            self.room = None;
            return;
        }
        self.due = cx.now.plus(1);
        let seconds = cx.now.since(*self.begun.get_or_insert(cx.now)) / 1_000;
        let mut left = cx.config.limits.reaped_keys_per_turn << seconds.min(DOUBLINGS_MAX);
        for _ in 0..SHARDS_PER_TURN {
            self.room.take_if(|room| room.shards_left == 0 || cx.data_size() <= room.bytes_max);
            let Some(shard) = cx.replicas.first_from(self.shard) else {
                self.shard = 0;
                self.begun = None;
                self.due = if self.room.is_some() { self.due } else { cx.next_round };
                return;
            };
            if std::mem::replace(&mut self.shard, shard) != shard {
                self.positions.clear();
            }
            self.reap_shard(cx, shard, agreed_until, &mut left);
            if left == 0 {
                return;
            }
            self.shard += 1;
            self.positions.clear();
            self.room.iter_mut().for_each(|room| room.shards_left -= 1);
        }
    }

    fn reap_shard(
        &mut self,
        cx: &mut Context,
        shard: u16,
        agreed_until: AgreedUntil,
        left: &mut usize,
    ) {
        // The node that is short of memory does not wait for another to free it.
        if !cx.serves(shard) || self.room.is_none() && !cx.maintains(shard) {
            return;
        }
        let Some(replica) = cx.replicas.get(shard) else { return };
        let keyspaces = replica.key_counts().map(|(keyspace, _)| keyspace);
        let keyspaces: SmallVec<_, 4> = keyspaces.filter(|it| *it != Keyspace::OWN).collect();
        let heard = Heard::of(cx, shard);
        let lacks_room = self.room.is_some() || cx.store.admit().is_err();
        let is_impatient = self.room.is_some_and(|room| room.patience == Patience::Exhausted);
        let now = expiry_time(cx);
        let awaited_until =
            if is_impatient && heard.is_far_behind(cx, now) { now } else { heard.in_reach };
        let mut outage = self.take_outage(cx, shard);
        for keyspace in keyspaces {
            let mut limits = heard.limits(cx);
            // Where a home or an agreement orders the writes, a renewal is a promise.
            if lacks_room && !cx.membership.homes.foreign.contains(keyspace) {
                limits.until = awaited_until.minus(SKEW_BOUND_MS);
            }
            let agreed = agreed_until(cx, keyspace, shard);
            limits.until = limits.until.min(agreed);
            let position = self.positions.entry(keyspace).or_default();
            reap_keyspace(cx, (shard, keyspace), (heard, limits), position, left);
            if let Some(Outage { since, positions }) = &mut outage {
                let limits = ReapLimits {
                    until: heard.in_reach.minus(cx.config.limits.reaping_margin_ms).min(agreed),
                    written_after: Some(since.plus(SKEW_BOUND_MS)),
                    may_state: false,
                };
                let position = positions.entry(keyspace).or_default();
                reap_keyspace(cx, (shard, keyspace), (heard, limits), position, left);
            }
        }
        self.outages.extend(outage.map(|outage| (shard, outage)));
    }

    /// Returns the outage that keeps a shard from hearing everyone, if its beginning is known.
    fn take_outage(&mut self, cx: &Context, shard: u16) -> Option<Outage> {
        let known = self.outages.remove(&shard);
        let owners = cx.topology.all_owners(shard);
        let lacks_majority = |datacenter| {
            let there = owners.iter().filter(|owner| owner.datacenter == datacenter);
            2 * there.clone().filter(|owner| cx.is_reachable(owner.node)).count() <= there.count()
        };
        if !owners.iter().any(|owner| lacks_majority(owner.datacenter)) {
            return None;
        }
        let since = cut_off_since(cx, shard)?;
        marks::hit!(reaping_limited_by_outage);
        Some(known.filter(|it| it.since == since).unwrap_or(Outage { since, ..Outage::default() }))
    }
}

/// Whether expired keys are kept because this node is far behind an owner in reach, which may have
/// renewed them.
pub(crate) fn awaits_backlog(cx: &mut Context) -> bool {
    let now = cx.time();
    Vec::from_iter(cx.replicas.shards()).into_iter().any(|shard| {
        let heard = Heard::of(cx, shard);
        heard.is_far_behind(cx, now) && {
            let first =
                cx.replicas[shard].expirations(&mut cx.store, None, (heard.in_reach, now), 1);
            first.is_ok_and(|first| !first.is_empty())
        }
    })
}

/// Deletes up to `left` of a keyspace's expired keys and fields, from a position in its index on.
fn reap_keyspace(
    cx: &mut Context,
    (shard, keyspace): (u16, Keyspace),
    (heard, limits): (Heard, ReapLimits),
    position: &mut Vec<u8>,
    left: &mut usize,
) {
    let Some(replica) = cx.replicas.get(shard) else { return };
    // Unreadable rows are left to verification.
    let found = replica.find_expired(&mut cx.store, keyspace, (position, limits.until), *left);
    let Ok((found, next)) = found else { return };
    *position = next;
    *left -= found.len();
    let (mut ops, mut size) = (OpList::with_capacity(found.len()), 0);
    for expiration in &found {
        let known_count = ops.runs().len();
        let grounds = if limits.written_after.is_some() {
            ReapingGrounds::WrittenInOutage
        } else if expiration.at > heard.everyone {
            ReapingGrounds::NoRoom
        } else {
            ReapingGrounds::EveryoneHeard
        };
        reap_cell(cx, shard, expiration.cell.borrow(), limits, grounds, &mut ops);
        let minted = &ops.runs()[known_count..];
        let is_unconfirmed = grounds == ReapingGrounds::NoRoom;
        cx.counts.leftovers.unconfirmed += u64::from(is_unconfirmed && !minted.is_empty());
        size += minted.iter().map(cells::OpRun::size).sum::<usize>();
        if size >= BATCH_SIZE {
            broadcast(cx, shard, std::mem::take(&mut ops));
            size = 0;
        }
    }
    if !ops.is_empty() {
        broadcast(cx, shard, ops);
    }
}

/// Deletes a cell's key, or only its field, if that has expired. Adds the operations to `ops`.
fn reap_cell(
    cx: &mut Context,
    shard: u16,
    CellAddress { key, column }: CellAddress<'_>,
    limits: ReapLimits,
    grounds: ReapingGrounds,
    ops: &mut OpList,
) {
    let time = cx.time();
    let Some(replica) = cx.replicas.get_mut(shard) else {
        return;
    };
    let mut draft = Draft::new(replica.next_dot());
    let open = replica.open_key(key);
    // Malformed cells are left to an operator.
    let Ok(mut stored) = replica.reader_over(&mut cx.store, open, None) else { return };
    let Ok(reaped) = reap(&mut stored, column, limits, &mut draft) else { return };
    let open = stored.into_key();
    // On failure, a later pass tries again.
    let Ok(minted) = replica.mint_draft(&mut cx.store, time, key, open, draft) else { return };
    cx.counts.leftovers.removed += minted.len() as u64;
    cx.counts.leftovers.late_renewals +=
        u64::from(reaped == Reaped::LateRenewal && !minted.is_empty());
    ops.append(minted);
    if let Reaped::Key(deadline) = reaped {
        cx.counts.leftovers.expired += 1;
        match grounds {
            ReapingGrounds::EveryoneHeard => marks::hit!(key_reaped),
            ReapingGrounds::WrittenInOutage => marks::hit!(key_reaped_during_outage),
            ReapingGrounds::NoRoom => marks::hit!(key_reaped_for_room),
        }
        cx.observe_removal(key, RemovalCause::Expired { deadline: deadline.at, grounds });
        // No index has told of its expiry.
        if !deadline.is_listed && cx.changes.listeners.is_any() {
            cx.changes.add(key.keyspace, key.key.to_vec(), ChangeKind::Expired);
        }
    }
}
