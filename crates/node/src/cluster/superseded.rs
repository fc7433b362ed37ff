//! Finds the writes that a forced move of a home has superseded.
//!
//! `FORCE` skips the members that do not respond. If they are only cut off, they go on running the
//! keyspace. Their writes merge when the cut heals, although the new order has never seen them. So
//! the nodes of the new home watch what arrives from skipped members, and list the keys.
//!
//! A skipped member ends the watch by adding its own last step to the roster, once the new home has
//! all that it wrote before it learnt of the move. From then on it mints only background removals.

use api::Keyspaces;
use causality::{Actor, Millis, NodeId, SKEW_BOUND_MS};
use cells::types::counter;
use cells::{Body, KeyAddress, Keyspace, Op};
use sorted::{VecMap, VecSet};
use wire::{HomeRecord, MoveStep};

use super::homes::{may_write, take_step};
use crate::context::Context;
use crate::event::KeyOf;
use crate::losses::LossKind;
use crate::trial::{group_actor, is_group_actor};

#[derive(Debug, Default)]
pub(crate) struct Superseded {
    watched: Keyspaces,
    watches: VecMap<Keyspace, Watch>,
    /// The keys of the superseded operations that this event has applied.
    found: Vec<KeyOf>,
    /// When this node has learnt of the moves that skipped it.
    learnt_at: VecMap<Keyspace, Millis>,
}

/// Whose operations are outside the new order of a keyspace.
#[derive(Debug)]
struct Watch {
    /// The skipped members that do not run the keyspace under the new choice.
    minters: VecSet<NodeId>,
    /// The actor of the new choice's agreement. That of any other choice is superseded.
    group: Actor,
}

impl Superseded {
    /// Looks at an operation of another node that was applied just now.
    #[inline]
    pub(crate) fn note_applied(&mut self, op: &Op<'_>) {
        if self.watched.contains(op.cell.key.keyspace) {
            self.check(op);
        }
    }

    #[cold]
    fn check(&mut self, op: &Op<'_>) {
        let KeyAddress { keyspace, key } = op.cell.key;
        let watch = &self.watches[&keyspace];
        let minter = op.dot.actor;
        let is_outside = if is_group_actor(minter) {
            minter != watch.group
        } else {
            watch.minters.contains(&minter.node())
        };
        // Every owner mints the floors of counters.
        let is_floor = matches!(&op.body, Body::Insert(it) if counter::is_floor(it.payload))
            && op.cell.family().is_some_and(cells::Family::has_counters);
        if is_outside && !is_floor {
            self.found.push((keyspace, key.to_vec()));
        }
    }
}

impl Context {
    /// Counts and lists what [`Superseded::note_applied`] has found.
    #[inline]
    pub(crate) fn report_superseded(&mut self) {
        if self.superseded.found.is_empty() {
            return;
        }
        marks::hit!(write_superseded_by_forced_move);
        for (keyspace, key) in std::mem::take(&mut self.superseded.found) {
            self.note_loss(LossKind::SupersededWrite, KeyAddress { keyspace, key: &key }, 1);
        }
    }

    /// Notes a snapshot, in which superseded writes cannot be told from others.
    pub(crate) fn note_snapshot_from(&mut self, source: NodeId) {
        for keyspace in self.superseded.watched.iter() {
            if !self.membership.roster.homes[&keyspace].steps.contains_key(&source) {
                self.note_loss(LossKind::SupersededWrite, KeyAddress { keyspace, key: &[] }, 1);
            }
        }
    }

    /// Whether the new home of a keyspace may take what this node mints there for superseded.
    pub(crate) fn is_skipped_in(&self, keyspace: Keyspace) -> bool {
        let record = self.membership.roster.homes.get(&keyspace);
        record.is_some_and(|it| it.choice.is_forced && !it.steps.contains_key(&self.config.me))
    }
}

/// Follows the forced moves in the roster: as a member that was skipped, or as one that watches.
pub(crate) fn review_forced_moves(cx: &mut Context) {
    let time = cx.time();
    let mut learnt_at = VecMap::new();
    for keyspace in Vec::from_iter(cx.membership.roster.homes.keys().copied()) {
        if cx.is_skipped_in(keyspace) && cx.is_member(cx.config.me) {
            let since = cx.superseded.learnt_at.get(&keyspace).map_or(time, |at| time.min(*at));
            if is_delivered(cx, &cx.membership.roster.homes[&keyspace], since) {
                take_step(cx, keyspace, MoveStep::CaughtUp);
            } else {
                learnt_at.insert(keyspace, since);
            }
        }
    }
    cx.superseded.learnt_at = learnt_at;
    renew_watches(cx);
}

pub(super) fn renew_watches(cx: &mut Context) {
    let records = cx.membership.roster.homes.iter();
    let watches = records.filter_map(|(it, record)| Some((*it, watch_for(cx, *it, record)?)));
    let watches: VecMap<Keyspace, Watch> = watches.collect();
    cx.superseded.watched = watches.keys().copied().collect();
    cx.superseded.watches = watches;
}

/// What a node has fetched before its last step is a part of the new order.
fn watch_for(cx: &Context, keyspace: Keyspace, record: &HomeRecord) -> Option<Watch> {
    if !record.choice.is_forced || !runs_new_order(cx, record, cx.config.me) {
        return None;
    }
    let mut skipped = cx.other_members().filter(|it| !record.steps.contains_key(it)).peekable();
    skipped.peek()?;
    let is_elsewhere = |node: &NodeId| {
        cx.datacenter_of(*node).is_some_and(|datacenter| !may_write(record, datacenter))
    };
    let minters = skipped.filter(is_elsewhere).collect();
    Some(Watch { minters, group: group_actor(keyspace, &record.choice) })
}

fn runs_new_order(cx: &Context, record: &HomeRecord, node: NodeId) -> bool {
    record.steps.get(&node) == Some(&MoveStep::CaughtUp)
        && cx.datacenter_of(node).is_some_and(|datacenter| may_write(record, datacenter))
}

/// Whether in each shard a node of the new home has been found equal since a time.
fn is_delivered(cx: &Context, record: &HomeRecord, since: Millis) -> bool {
    cx.replicas.shards().all(|shard| {
        let mut owners = cx.topology.other_owners(shard).into_iter();
        owners.any(|owner| {
            runs_new_order(cx, record, owner)
                && since.plus(SKEW_BOUND_MS) < cx.complete_from(owner, shard)
        })
    })
}
