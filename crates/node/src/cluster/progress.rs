//! How far this node has got with fetching shards, or what it waits for.

use std::fmt;

use causality::NodeId;
use wire::Rank;

use super::bootstrap::{ABSENCE_ROUNDS, is_leaving, sources};
use super::ranks::earned;
use crate::context::Context;

/// The progress of this node's bootstraps, snapshot syncs and handoffs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Shards to fetch in all, since none was missing.
    pub shards_total: u64,
    /// Shards that are complete.
    pub shards_done: u64,
    /// Live versions to fetch. A shard of unknown size counts as an average one.
    pub elements_total: u64,
    /// Live versions that are here.
    pub elements_done: u64,
    /// Bytes received by snapshot syncs.
    pub bytes_done: u64,
    /// For how long shards have been missing.
    pub passed_ms: u64,
    /// What keeps the shards from being complete, if it is not their copying.
    pub waits_for: Option<Wait>,
    /// Shards that others own and that are still kept here.
    pub shards_to_drop: u64,
}

/// What a node that lacks shards waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// An owner that is down may have writes that no other has.
    Owner {
        /// The owner.
        node: NodeId,
        /// For how long one that leaves is still waited for; 0 if the others are too few.
        left_ms: u64,
    },
    /// The disk is too full for copies.
    Disk,
    /// The operator has not said that the cluster is new.
    Init,
    /// A founder that has not answered may have the data of an earlier cluster.
    Founder(NodeId),
}

impl Progress {
    /// Whether shards are missing.
    #[must_use]
    pub const fn is_under_way(&self) -> bool {
        self.shards_done < self.shards_total
    }

    /// The average rate of snapshot syncs.
    #[must_use]
    pub fn bytes_per_second(&self) -> u64 {
        self.bytes_done.saturating_mul(1_000) / self.passed_ms.max(1)
    }

    /// The time left at the rate so far, if that can be told.
    #[must_use]
    pub fn eta_ms(&self) -> Option<u64> {
        let left = self.elements_total.saturating_sub(self.elements_done);
        match self.waits_for {
            _ if !self.is_under_way() => None,
            Some(Wait::Owner { left_ms, .. }) => (left_ms > 0).then_some(left_ms),
            Some(Wait::Disk | Wait::Init | Wait::Founder(_)) => None,
            None if left == 0 => None,
            None => self.passed_ms.saturating_mul(left).checked_div(self.elements_done),
        }
    }
}

/// One line for operators, while shards are missing.
impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "fetched {} of {} shards", self.shards_done, self.shards_total)?;
        if let Some(percent) = (100 * self.elements_done).checked_div(self.elements_total) {
            write!(f, ", {percent} % of the data")?;
        }
        match (self.waits_for, self.eta_ms().map(|ms| ms.div_ceil(1_000))) {
            (Some(Wait::Owner { node, .. }), Some(seconds)) => {
                write!(f, "; waiting up to {seconds} s more for node {}, which is down", node.0)
            }
            (Some(Wait::Owner { node, .. }), None) => {
                write!(
                    f,
                    "; waiting for node {0}, which may have data that no other node has: start it, \
                     or give up that data with `starling node remove {0} --yes --force`",
                    node.0
                )
            }
            (Some(Wait::Disk), _) => write!(f, "; waiting for disk space"),
            (Some(Wait::Init), _) => write!(f, "; waiting for `starling init`"),
            (Some(Wait::Founder(node)), _) => {
                write!(f, "; waiting for node {}: all initial members must connect once", node.0)
            }
            (None, Some(seconds)) => {
                let tenths = self.bytes_per_second() / 100_000;
                write!(f, ", {}.{} MB/s, {seconds} s left", tenths / 10, tenths % 10)
            }
            (None, None) => Ok(()),
        }
    }
}

pub(crate) fn progress(cx: &Context) -> Progress {
    let transfers = &cx.transfers;
    // A node that has left is deleted once it has nothing to drop. It may have stood in for owners.
    let fallback_count = if cx.own_state().is_out() { cx.fallbacks.len() } else { 0 };
    let mut progress = Progress {
        shards_total: transfers.fetched.shards.len() as u64,
        bytes_done: transfers.fetched.bytes,
        passed_ms: cx.now.since(transfers.fetched.since),
        shards_to_drop: (transfers.leaving.len() + fallback_count) as u64,
        ..Progress::default()
    };
    let mut unknown_count = 0;
    for (&shard, installed) in &transfers.fetched.shards {
        let (bootstrap, replica) = (transfers.bootstrapping.get(&shard), cx.replicas.get(shard));
        let is_syncing = transfers.syncing.contains(&shard);
        let here = replica.map_or(0, |replica| replica.summary().element_count);
        let (done, total) = match (replica.and_then(replica::Replica::copied_versions), bootstrap) {
            (Some(copied), _) => copied,
            (None, Some(bootstrap)) if is_syncing => (0, bootstrap.element_count),
            (None, None) if is_syncing => (0, 0),
            (None, Some(bootstrap)) if installed.is_none() => {
                (here, here.max(bootstrap.element_count))
            }
            (None, _) => (here, here),
        };
        unknown_count += u64::from(is_syncing && total == 0);
        progress.shards_done += u64::from(bootstrap.is_none() && !is_syncing);
        progress.elements_done += done;
        progress.elements_total += total;
    }
    let average = progress.elements_total.checked_div(progress.shards_total - unknown_count);
    progress.elements_total += unknown_count * average.unwrap_or(0);
    progress.waits_for = progress.is_under_way().then(|| waits_for(cx)).flatten();
    progress
}

fn waits_for(cx: &Context) -> Option<Wait> {
    if !cx.store.has_room_for_copies() {
        return Some(Wait::Disk);
    }
    if cx.lost_shards().next().is_some() {
        return Some(Wait::Init);
    }
    if !cx.was_founded() {
        let absent = cx.other_members().find(|node| !cx.is_reachable(*node));
        return absent.map(Wait::Founder).or((!cx.membership.may_found).then_some(Wait::Init));
    }
    let mut waiting = cx.transfers.bootstrapping.iter().filter(|_| cx.transfers.syncing.is_empty());
    waiting.find_map(|(shard, bootstrap)| {
        let unheard =
            sources(cx, *shard).into_iter().filter(|it| !bootstrap.reports.contains_key(it));
        let absent = unheard.filter_map(|node| Some((cx.peers.get(&node)?.absent_since?, node)));
        // What a replica needs first is in its own datacenter.
        let (since, node) = absent.max_by_key(|(since, node)| {
            (is_leaving(cx, *shard, *node), cx.topology.is_near(*node), *since)
        })?;
        if is_leaving(cx, *shard, node) {
            let left_ms = since.plus(cx.rounds_ms(ABSENCE_ROUNDS)).since(cx.now);
            return Some(Wait::Owner { node, left_ms });
        }
        let needed =
            if cx.topology.is_reader(*shard, cx.config.me) { Rank::Local } else { Rank::Whole };
        (earned(cx, *shard, bootstrap) < needed).then_some(Wait::Owner { node, left_ms: 0 })
    })
}
