//! The one gate for removals by background work: each needs [`Evidence`], and only this module can
//! make any.
//!
//! Background work removes only what no unseen, acknowledged write could save. Silence, a lack of
//! room and one machine's clock are not evidence. Good evidence stays true, so any owner may act on
//! it, without a lease or a proposal. Decision 0104.
//!
//! An expired key may have been renewed elsewhere. An owner is *cleared* for the key if it was
//! found equal after the deadline, or has been cut off since before the key's birth. Once a
//! majority of each datacenter is cleared, every renewal at `local_quorum` is here.

use api::{Away, Level};
use causality::{Clock, Instant, Millis, SKEW_BOUND_MS};
use cells::types::key::ReapLimits;
use cells::{Draft, KeyAddress, Keyspace, OpList};
use replica::OpenKey;
use wire::ShardId;

use crate::anti_entropy::verification::Verification;
use crate::cluster::absences::cut_off_since;
use crate::cluster::levels::{Owner, meet_level};
use crate::context::Context;
use crate::effect::{Effect, Write};
use crate::ledger::tracking::track;
use crate::mutation::Mutation;
use crate::mutation::calls::expiry_time;
use crate::observations::ReapingGrounds;
use crate::primaries::Primaries;

/// A datacenter is awaited if its majority has not been heard within so many margins.
const IN_TOUCH_MARGINS: u64 = 3;

/// The proof that something in one shard may be removed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Evidence {
    shard: u16,
}

/// Which of a keyspace's expired keys may be removed, and why.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clearance {
    pub(super) evidence: Evidence,
    pub(super) grounds: ReapingGrounds,
    pub(super) limits: ReapLimits,
    /// For later deadlines some owner is not cleared, and its renewal would come too late.
    pub(super) unanimous_until: Millis,
}

/// The owners that can acknowledge a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Writers {
    /// A majority of any datacenter.
    EachDatacenter,
    /// A majority of this datacenter, which is the keyspace's home.
    Home,
    /// A majority of all owners: the keyspace is linearizable across the datacenters.
    Quorum,
}

/// Mints a removal. The caller sends the operations by [`broadcast`]. If the store fails there are
/// none, and a later pass tries again.
pub(super) fn mint_removal(
    cx: &mut Context,
    Evidence { shard }: Evidence,
    key: KeyAddress<'_>,
    open: Option<OpenKey>,
    draft: Draft,
) -> OpList {
    let time = cx.time();
    let Some(replica) = cx.replicas.get_mut(shard) else { return OpList::new() };
    let open = open.unwrap_or_else(|| replica.open_key(key));
    let ops = replica.mint_draft(&mut cx.store, time, key, open, draft).unwrap_or_default();
    cx.counts.leftovers.removed += ops.len() as u64;
    ops
}

/// Mints a removal and sends it; returns the number of operations.
pub(super) fn remove(
    cx: &mut Context,
    evidence: Evidence,
    key: KeyAddress<'_>,
    draft: Draft,
) -> usize {
    if draft.is_empty() {
        return 0;
    }
    let ops = mint_removal(cx, evidence, key, None, draft);
    let count = ops.len();
    broadcast(cx, evidence.shard, ops);
    count
}

/// Sends what this node has minted in the background to the other owners.
pub(super) fn broadcast(cx: &mut Context, shard: u16, ops: OpList) {
    let Some(last) = ops.last_dot() else { return };
    cx.unstable.insert(shard);
    let request = cx.new_request();
    track(cx, shard, request, &ops);
    let after = cx.take_causes(shard, last);
    let batch = wire::Batch { shard: ShardId(shard), request };
    let part = wire::ShardOps::new(batch, after, ops.into());
    cx.emit(Effect::Replicate(Write::background([part].into())));
}

impl Evidence {
    /// For whatever rests on an absence. A replica that takes operations out of order, or has lost
    /// rows, may have a floor without its entry, or a mark without its stream.
    pub(super) fn ordered(cx: &Context, shard: u16) -> Option<Self> {
        let is_ordered = cx.takes_in_order(shard)
            && cx.order.unordered_at().is_none()
            && !cx.transfers.is_syncing(shard)
            && cx.replicas.get(shard).is_some_and(|replica| !replica.has_losses());
        let holds = cx.serves(shard) && (is_ordered || cx.is_mutated(Mutation::SpentAnywhere));
        holds.then_some(Self { shard })
    }

    /// For the entries of a stream that a stored mark has trimmed, or for the marks of a stream
    /// that is absent.
    pub(super) fn trimmed(cx: &Context, shard: u16, has_stream: bool) -> Option<Self> {
        if has_stream { Some(Self { shard }) } else { Self::ordered(cx, shard) }
    }

    /// For what was dead at a time, if verification has found all owners equal since.
    pub(super) fn verified(
        cx: &Context,
        verification: &Verification,
        shard: u16,
        since: Instant,
    ) -> Option<Self> {
        verification.is_equal_since(cx, shard, since).then_some(Self { shard })
    }

    /// For what the operations of a clock have deleted, if every owner has them.
    pub(super) fn stable(cx: &Context, shard: u16, clock: &Clock) -> Option<Self> {
        let is_stable = cx.replicas.get(shard)?.is_stable(clock, cx.topology.everyone(shard));
        is_stable.then_some(Self { shard })
    }

    /// The same for what only this datacenter's primaries use, if every later primary has them.
    pub(super) fn inherited(
        cx: &Context,
        primaries: &Primaries,
        shard: u16,
        clock: &Clock,
    ) -> Option<Self> {
        let replica = cx.replicas.get(shard)?;
        let has_them = |node| {
            cx.counts_for(node, shard, Level::LocalQuorum) && replica.is_stable(clock, &[node])
        };
        let is_inherited = primaries.leads(cx.now, shard)
            && meet_level(Level::LocalQuorum, cx.write_sets(shard), has_them);
        is_inherited.then_some(Self { shard })
    }
}

impl Clearance {
    /// For keys of any age: a majority of each datacenter was found equal after their deadlines.
    pub(super) fn of_comparisons(cx: &Context, shard: u16, keyspace: Keyspace) -> Self {
        let is_silent = |owner: &Owner| {
            cx.is_mutated(Mutation::SilenceIsConsent) && !cx.is_reachable(owner.node)
        };
        let grounds = ReapingGrounds::MajoritiesHeard;
        let mut clearance = Self::new(cx, shard, keyspace, grounds, is_silent);
        let margin_ms = cx.config.limits.reaping_margin_ms;
        let heard_until = clearance.limits.until.plus(margin_ms);
        clearance.limits.may_state = cx.time() < heard_until.plus(IN_TOUCH_MARGINS * margin_ms);
        clearance
    }

    /// For keys that were born during an outage, if one holds up the `usual` clearance. So what is
    /// kept for absent owners is what was live when they left, however long they stay away.
    pub(super) fn of_outage(
        cx: &Context,
        shard: u16,
        keyspace: Keyspace,
        usual: &Self,
    ) -> Option<Self> {
        let since = cut_off_since(cx, shard)?;
        let is_absent = |owner: &Owner| !cx.is_reachable(owner.node);
        let mut clearance = Self::new(cx, shard, keyspace, ReapingGrounds::BornInOutage, is_absent);
        // An owner in reach may have got a link to the others, and its word of that be on its way.
        let others = cx.topology.other_owners(shard).into_iter();
        let told_until = others.filter(|owner| cx.is_reachable(*owner)).map(|owner| {
            let silence_ms = cx.now.since(cx.peers[&owner].lived_until);
            cx.time().minus(silence_ms).max(cx.complete_from(owner, shard))
        });
        let margin_ms = cx.config.limits.reaping_margin_ms;
        let limits = &mut clearance.limits;
        limits.until = told_until.map(|it| it.minus(margin_ms)).fold(limits.until, Millis::min);
        limits.born_after = Some(since.plus(SKEW_BOUND_MS));
        (limits.until > usual.limits.until.plus(SKEW_BOUND_MS)).then_some(clearance)
    }

    /// The exception that the user configures: under an eviction policy, the node that runs the
    /// writes evicts the expired keys that would otherwise fill a disk. It leaves the latest to the
    /// other clearances, since no owner is late for those yet.
    pub(super) fn of_low_disk(
        cx: &mut Context,
        primaries: &Primaries,
        shard: u16,
        keyspace: Keyspace,
    ) -> Option<Self> {
        cx.cache.settings.policy?;
        let is_low = !cx.cramped_followers.is_empty() || cx.store.admit().is_err();
        let runs_writes = primaries.leads(cx.now, shard) || cx.stands_in();
        if !is_low || !runs_writes || cx.membership.homes.foreign.contains(keyspace) {
            return None;
        }
        let until = cx.time().minus(IN_TOUCH_MARGINS * cx.config.limits.reaping_margin_ms);
        Some(Self {
            evidence: Evidence { shard },
            grounds: ReapingGrounds::LowDisk,
            limits: ReapLimits { until, born_after: None, may_state: false },
            unanimous_until: Millis(0),
        })
    }

    fn new(
        cx: &Context,
        shard: u16,
        keyspace: Keyspace,
        grounds: ReapingGrounds,
        is_cleared: impl Fn(&Owner) -> bool,
    ) -> Self {
        let writers = Writers::of(cx, keyspace);
        let is_cleared =
            |owner: &Owner| is_cleared(owner) || writers == Writers::Home && !owner.is_local;
        let group_of = |it: &Owner| if writers == Writers::Quorum { 0 } else { it.datacenter };
        let majorities = cx.groups_complete_until(shard, group_of, is_cleared);
        let time = expiry_time(cx);
        let mut in_reach = time;
        let mut all = time;
        for owner in cx.topology.all_owners(shard) {
            if owner.node != cx.config.me && !is_cleared(owner) {
                let until = cx.complete_from(owner.node, shard);
                all = all.min(until);
                if cx.is_reachable(owner.node) {
                    in_reach = in_reach.min(until);
                }
            }
        }
        // Waiting for the others in reach saves most renewals at `one`, but one stuck owner must
        // not stop the reaper.
        let limits = &cx.config.limits;
        let awaited = in_reach.max(time.minus(limits.reaping_patience_ms));
        let is_mutated = cx.is_mutated(Mutation::ExpiredEarly);
        let until = if is_mutated { time } else { majorities.min(awaited) };
        let until = until.minus(limits.reaping_margin_ms);
        Self {
            evidence: Evidence { shard },
            grounds,
            limits: ReapLimits { until, born_after: None, may_state: false },
            unanimous_until: all.minus(limits.reaping_margin_ms),
        }
    }
}

impl Writers {
    /// A node outside the home waits for every datacenter: it may not have all that the home has
    /// fetched when it became one.
    fn of(cx: &Context, keyspace: Keyspace) -> Self {
        let home = cx.home_of(keyspace).filter(|_| !cx.membership.homes.moving.contains(keyspace));
        match home {
            Some(home) if home.is_everywhere() => Self::Quorum,
            Some(home)
                if home.datacenter == cx.config.datacenter
                    && (home.is_linearizable || home.away == Away::Refuse) =>
            {
                Self::Home
            }
            _ => Self::EachDatacenter,
        }
    }
}

/// Returns the datacenters for which expired keys are kept, because their majority is not heard.
pub(crate) fn awaited_datacenters(cx: &Context) -> Vec<String> {
    let recent = cx.time().minus(IN_TOUCH_MARGINS * cx.config.limits.reaping_margin_ms);
    let is_awaited = |name: &&str| {
        let is_elsewhere = |owner: &Owner| cx.datacenter_of(owner.node) != Some(*name);
        let until = |shard| cx.groups_complete_until(shard, |it| it.datacenter, is_elsewhere);
        cx.replicas.shards().any(|shard| until(shard) < recent)
    };
    cx.datacenter_names().into_iter().filter(is_awaited).map(String::from).collect()
}
