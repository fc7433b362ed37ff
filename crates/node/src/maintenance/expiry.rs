//! The reaper: deletes expired keys and fields by ordinary operations, in order of expiry.
//!
//! A replica cannot tell an abandoned key from one that was renewed elsewhere, so the clock alone
//! is no reason to delete, and neither is a lack of memory. [`Clearance`] has the reasons. Until
//! there is one, an expired key stays on disk, and does not count against `maxmemory`.

use api::ChangeKind;
use causality::{Instant, Millis};
use cells::types::key::{Reaped, reap};
use cells::{CellAddress, Draft, Keyspace, OpList};
use smallvec::SmallVec;
use sorted::VecMap;

use super::evidence::{Clearance, broadcast, mint_removal};
use crate::context::Context;
use crate::losses::LossKind;
use crate::observations::{ReapingGrounds, RemovalCause};
use crate::primaries::Primaries;

/// The keys of a turn double with each second that a pass over the shards lasts, so the reaper
/// keeps pace with any rate of writes, and pauses clients no longer than it must.
const DOUBLINGS_MAX: u64 = 6;

/// The most shards that are looked at in one turn.
const SHARDS_PER_TURN: usize = 32;

/// The operations that are sent together have about this size at most.
const BATCH_SIZE: usize = 256 << 10;

/// In an outage, the keys from before it are passed again after so many margins.
const OUTAGE_PASS_MARGINS: u64 = 60;

/// Tells up to when a replica has all that was agreed in a keyspace, if that is linearizable.
type AgreedUntil = fn(&mut Context, Keyspace, u16) -> Millis;

/// The state of the reaper.
#[derive(Debug, Default)]
pub(crate) struct Reaper {
    due: Instant,
    /// When the current pass over the shards began, and how far it has come.
    begun: Option<Instant>,
    shard: u16,
    /// Positions in that shard's indexes of deadlines.
    positions: VecMap<Keyspace, Vec<u8>>,
    outages: VecMap<u16, VecMap<Keyspace, OutagePass>>,
}

/// A pass over an index of deadlines that goes on as long as an outage. Most keys before its
/// position are from before the outage, and have to stay.
#[derive(Debug)]
struct OutagePass {
    born_after: Option<Millis>,
    begun: Instant,
    position: Vec<u8>,
}

impl Reaper {
    pub(crate) const fn next_deadline(&self) -> Instant {
        self.due
    }

    /// Deletes the next few keys that have expired.
    pub(crate) fn reap_expired(
        &mut self,
        cx: &mut Context,
        primaries: &Primaries,
        agreed_until: AgreedUntil,
    ) {
        if cx.now < self.due {
            return;
        }
        if !cx.may_remove_by_time() {
            self.due = cx.next_round;
            return;
        }
        self.due = cx.now.plus(1);
        let seconds = cx.now.since(*self.begun.get_or_insert(cx.now)) / 1_000;
        let mut left = cx.config.limits.reaped_keys_per_turn << seconds.min(DOUBLINGS_MAX);
        for _ in 0..SHARDS_PER_TURN {
            let Some(shard) = cx.replicas.first_from(self.shard) else {
                self.shard = 0;
                self.begun = None;
                self.due = cx.next_round;
                return;
            };
            if std::mem::replace(&mut self.shard, shard) != shard {
                self.positions.clear();
            }
            self.reap_shard(cx, primaries, agreed_until, &mut left);
            if left == 0 {
                return;
            }
            self.shard += 1;
            self.positions.clear();
        }
    }

    fn reap_shard(
        &mut self,
        cx: &mut Context,
        primaries: &Primaries,
        agreed_until: AgreedUntil,
        left: &mut usize,
    ) {
        let shard = self.shard;
        let mut outages = self.outages.remove(&shard).unwrap_or_default();
        let Some(replica) = cx.replicas.get(shard).filter(|_| cx.serves(shard)) else { return };
        let keyspaces = replica.key_counts().map(|(keyspace, _)| keyspace);
        let is_reaped = |it: &Keyspace| *it != Keyspace::OWN && !cx.is_skipped_in(*it);
        let keyspaces: SmallVec<Keyspace, 4> = keyspaces.filter(is_reaped).collect();
        let maintains = !keyspaces.is_empty() && cx.maintains(shard);
        for keyspace in keyspaces {
            let evicting = Clearance::of_low_disk(cx, primaries, shard, keyspace);
            let known = outages.remove(&keyspace);
            if !maintains && evicting.is_none() {
                continue;
            }
            let agreed = agreed_until(cx, keyspace, shard);
            let usual = Clearance::of_comparisons(cx, shard, keyspace);
            let position = self.positions.entry(keyspace).or_default();
            let mut pass = Pass { shard, keyspace, agreed, left };
            pass.reap(cx, usual, position);
            if let Some(clearance) = Clearance::of_outage(cx, shard, keyspace, &usual) {
                marks::hit!(reaping_limited_by_outage);
                let mut outage = OutagePass::resume(cx, known, &clearance);
                pass.reap(cx, clearance, &mut outage.position);
                self.outages.entry(shard).or_default().insert(keyspace, outage);
            }
            if let Some(clearance) = evicting {
                pass.reap(cx, clearance, position);
            }
        }
    }
}

impl OutagePass {
    /// Goes on with a pass, unless the outage is another one. Now and then it begins again, for the
    /// keys that were listed behind its position.
    fn resume(cx: &Context, known: Option<Self>, clearance: &Clearance) -> Self {
        let born_after = clearance.limits.born_after;
        let age_ms_max = OUTAGE_PASS_MARGINS * cx.config.limits.reaping_margin_ms;
        match known {
            Some(it) if it.born_after == born_after && cx.now.since(it.begun) < age_ms_max => it,
            _ => Self { born_after, begun: cx.now, position: Vec::new() },
        }
    }
}

/// One turn's work in one index of deadlines.
struct Pass<'a> {
    shard: u16,
    keyspace: Keyspace,
    agreed: Millis,
    /// How many more keys and fields the turn may take.
    left: &'a mut usize,
}

impl Pass<'_> {
    /// Deletes the expired keys and fields that a clearance covers, from a position on.
    fn reap(&mut self, cx: &mut Context, mut clearance: Clearance, position: &mut Vec<u8>) {
        let until = clearance.limits.until.min(self.agreed);
        clearance.limits.until = until;
        let Some(replica) = cx.replicas.get(self.shard) else { return };
        // Unreadable rows are left to verification.
        let found =
            replica.find_expired(&mut cx.store, self.keyspace, (position, until), *self.left);
        let Ok((found, next)) = found else { return };
        *position = next;
        *self.left -= found.len();
        let mut ops = OpList::with_capacity(found.len());
        let mut size = 0;
        for expiration in &found {
            let minted = self.reap_cell(cx, &clearance, expiration.cell.borrow());
            if !minted.is_empty() && expiration.at > clearance.unanimous_until {
                cx.losses.unconfirmed.insert(expiration.key());
            }
            size += minted.runs().iter().map(cells::OpRun::size).sum::<usize>();
            ops.append(minted);
            if size >= BATCH_SIZE {
                broadcast(cx, self.shard, std::mem::take(&mut ops));
                size = 0;
            }
        }
        broadcast(cx, self.shard, ops);
    }

    /// Deletes a cell's key, or only its field, if that has expired.
    fn reap_cell(
        &self,
        cx: &mut Context,
        &Clearance { evidence, grounds, limits, .. }: &Clearance,
        CellAddress { key, column }: CellAddress<'_>,
    ) -> OpList {
        let Some(replica) = cx.replicas.get_mut(self.shard) else { return OpList::new() };
        let mut draft = Draft::new(replica.next_dot());
        let open = replica.open_key(key);
        // Malformed cells are left to an operator.
        let Ok(mut stored) = replica.reader_over(&mut cx.store, open, None) else {
            return OpList::new();
        };
        let Ok(reaped) = reap(&mut stored, column, limits, &mut draft) else {
            return OpList::new();
        };
        let open = stored.into_key();
        let minted = mint_removal(cx, evidence, key, Some(open), draft);
        if minted.is_empty() || reaped == Reaped::Less {
            return minted;
        }
        match grounds {
            ReapingGrounds::MajoritiesHeard => marks::hit!(key_reaped),
            ReapingGrounds::BornInOutage => marks::hit!(key_reaped_during_outage),
            ReapingGrounds::LowDisk => {
                marks::hit!(expired_key_evicted_for_disk);
                cx.note_loss(LossKind::UnconfirmedExpiry, key, 1);
            }
        }
        if let Reaped::Key(deadline) = reaped {
            cx.counts.leftovers.expired += 1;
            cx.observe_removal(key, RemovalCause::Expired { deadline: deadline.at, grounds });
            // No index has told of its expiry.
            if !deadline.is_listed && cx.changes.listeners.is_any() {
                cx.changes.add(key.keyspace, key.key.to_vec(), ChangeKind::Expired);
            }
        }
        minted
    }
}
