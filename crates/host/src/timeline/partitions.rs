//! The report on a partition between two datacenters, once it has healed.
//!
//! Each node knows only how many of its own writes have waited, and when they arrived. When that is
//! so, it asks the others for their shares. The lowest node that has seen the partition begin adds
//! them up, counts the conflicts, and records the event.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use api::{Keyspaces, UserTag};
use causality::{Instant, NodeId};
use http::documents::events::{Event, EventKind, HealedPartition, PartitionSide};
use http::{ConflictCursor, ConflictScan};
use serde::{Deserialize, Serialize};

use super::INTERVAL;
use super::state::{Partition, Partitions, Phase};
use crate::admin::peer_queries::OPERATOR_TIMEOUT;
use crate::admin::query::PeerQuery;
use crate::admin::status::PeerReport;
use crate::problems::facts::SILENCE_MS;
use crate::problems::symptoms::span;
use crate::shared::Shared;

/// The conflicts that are counted in one turn: about a millisecond.
const COUNTED_AT_ONCE: u32 = 500;
/// A cut that comes this long after convergence is a new partition in any case.
const FLAP_MS: u64 = 10_000;

/// One node's part of the report.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Share {
    datacenter: String,
    lasted_ms: Option<u64>,
    writes: u64,
    phase: Phase,
}

impl Shared {
    /// Notes which datacenters are cut off, are back, or have caught up.
    pub(super) fn follow_partitions(self: &Rc<Self>) {
        let down = self.datacenters_down();
        let Partitions(all) = &mut *self.partitions.borrow_mut();
        let open = all.iter().filter(|(_, it)| !matches!(it.phase, Phase::Converged { .. }));
        let followed: BTreeSet<String> = open.map(|it| it.0).chain(&down).cloned().collect();
        for name in followed {
            let there = self.peers_in(&name);
            let now = self.platform.now();
            let minted = self.introspect().ledger.minted;
            if there.is_empty() {
                all.remove(&name);
            } else if down.contains(&name) {
                let silence_ms = there.iter().filter_map(|peer| peer.silence_ms).min();
                let began = silence_ms.map(|ms| now.minus(ms));
                let copies = there.len().min(self.node.borrow().settings().now.copies().into());
                let writes = there.iter().map(|it| it.writes_behind).sum::<u64>() / copies as u64;
                // The list of problems is up to a second old, and the links may be back.
                if there
                    .iter()
                    .all(|it| it.link != "up" || it.silence_ms.is_none_or(|ms| ms >= SILENCE_MS))
                {
                    let mut cut = Partition {
                        began,
                        seen_at: now,
                        minted,
                        writes,
                        phase: Phase::Cut,
                        has_flapped: false,
                    };
                    if let Some(last) = all.get(&name).filter(|last| self.goes_on(last, began)) {
                        cut.began = last.began;
                        cut.writes = last.writes + minted.saturating_sub(last.minted);
                        cut.has_flapped = true;
                    }
                    all.insert(name, cut);
                }
            } else if let Some(partition) = all.get_mut(&name) {
                if partition.phase == Phase::Cut {
                    partition.writes += minted.saturating_sub(partition.minted);
                    partition.minted = minted;
                    partition.phase = Phase::Converging;
                }
                let took_ms = now.since(partition.seen_at);
                let mut alive = there
                    .iter()
                    .filter(|it| self.node.borrow().seems_alive(it.id) || it.link == "up")
                    .peekable();
                if alive.peek().is_some() && alive.all(|peer| peer.has_all_older_than(took_ms)) {
                    partition.phase = Phase::Converged { took_ms };
                    if let Some(began) = partition.began {
                        self.platform.spawn(Box::pin(Rc::clone(self).report_healed(name, began)));
                    }
                }
            }
        }
    }

    /// Whether a link that flaps has brought a partition back before it was reported.
    fn goes_on(&self, last: &Partition, heard_at: Option<Instant>) -> bool {
        let age_ms = self.platform.now().since(last.seen_at);
        match last.phase {
            _ if last.began.is_none() => false,
            Phase::Cut => last.has_flapped || heard_at > Some(last.seen_at),
            Phase::Converging => true,
            Phase::Converged { took_ms } => {
                let reported_at = self.timeline.borrow().last_healed().map_or(0, |it| it.at_ms);
                reported_at < self.platform.wall().minus(age_ms).0 && age_ms < took_ms + FLAP_MS
            }
        }
    }

    fn peers_in(&self, datacenter: &str) -> Vec<PeerReport> {
        let there = self.active_members().into_iter().filter(|it| it.datacenter == datacenter);
        let there = BTreeSet::from_iter(there.map(|member| member.id));
        self.peer_reports().into_iter().filter(|peer| there.contains(&peer.id)).collect()
    }

    /// This node's share of a partition between two datacenters, if it has seen one lately.
    pub(crate) fn partition_here(&self, pair: [&String; 2], age_ms: u64) -> Option<Share> {
        let datacenter = self.config.own().datacenter.clone();
        let other = pair[1 - pair.iter().position(|name| **name == datacenter)?];
        let partitions = self.partitions.borrow();
        let &Partition { began, seen_at, writes, phase, .. } = partitions.0.get(other)?;
        let lasted_ms = began.map(|began| seen_at.since(began));
        let is_same = self.platform.now().since(seen_at) <= age_ms;
        is_same.then_some(Share { datacenter, lasted_ms, writes, phase })
    }

    async fn report_healed(self: Rc<Self>, other: String, began: Instant) {
        let here = self.config.own().datacenter.clone();
        let Some(shares) = self.gather_shares([&here, &other], began).await else { return };
        let in_datacenter = |name| shares.values().filter(move |it| it.datacenter == name);
        let side = |name: &String| PartitionSide {
            datacenter: name.clone(),
            writes: in_datacenter(name.clone()).map(|share| share.writes).sum(),
        };
        let sides = [side(&here), side(&other)];
        // A node that was cut off alone has missed its own datacenter too.
        if 2 * in_datacenter(here.clone()).count() <= 1 + self.peers_in(&here).len() {
            return;
        }
        let lasted_ms = shares.values().filter_map(|it| it.lasted_ms).max().unwrap_or(0);
        let converging_ms = shares.values().filter_map(Share::converging_ms).max().unwrap_or(0);
        let conflicting_keys = self.count_conflicting_keys().await;
        let conflicts = conflicting_keys.map_or_else(|| "not known".into(), |it| it.to_string());
        let what = format!(
            "{here} and {other} were apart for {}, and converged within {}. \
             Writes from {here}: {}; from {other}: {}. Keys with conflicts: {conflicts}",
            span(lasted_ms),
            span(converging_ms.next_multiple_of(100)),
            sides[0].writes,
            sides[1].writes,
        );
        self.platform.info(&what);
        let sides = sides.into();
        let partition = Some(HealedPartition { lasted_ms, converging_ms, sides, conflicting_keys });
        self.timeline.borrow_mut().add(Event { partition, ..self.event(EventKind::Healed, what) });
    }

    /// Waits until all shares have converged. `None` if another node reports, or the partition is
    /// back.
    async fn gather_shares(
        &self,
        between: [&String; 2],
        began: Instant,
    ) -> Option<BTreeMap<NodeId, Share>> {
        let me = self.config.node.me;
        let seen_at = || self.partitions.borrow().0.get(between[1]).map(|it| it.seen_at);
        let healed_at = seen_at();
        loop {
            // Links come back one by one.
            self.platform.sleep(INTERVAL).await;
            let age_ms = self.platform.now().since(began);
            let query = PeerQuery::Partition { between: between.map(String::clone), age_ms };
            let answers = self.ask_peers(&query, OPERATOR_TIMEOUT).await.into_iter();
            let shares = answers.filter_map(|(id, it)| Some((id, Share::deserialize(it).ok()?)));
            let mut shares = BTreeMap::from_iter(shares);
            let is_current = seen_at() == healed_at;
            if !is_current || shares.range(..me).any(|(_, share)| share.lasted_ms.is_some()) {
                return None;
            }
            shares.insert(me, self.partition_here(between, age_ms)?);
            if shares.values().all(|share| share.converging_ms().is_some()) {
                return Some(shares);
            }
        }
    }

    async fn count_conflicting_keys(&self) -> Option<u64> {
        let mut count = 0;
        let mut last = None;
        let mut next = Some(ConflictCursor::at(0));
        while let Some(from) = next {
            let scan = ConflictScan {
                keyspaces: Keyspaces::ALL,
                pattern: None,
                from,
                limit: COUNTED_AT_ONCE,
            };
            let (found, after) = self.conflicts(&scan, UserTag::default()).await.ok()?;
            for key in found.into_iter().map(|it| Some((it.keyspace, it.key))) {
                count += u64::from(key != last);
                last = key;
            }
            next = after;
        }
        Some(count)
    }
}

impl Share {
    const fn converging_ms(&self) -> Option<u64> {
        if let Phase::Converged { took_ms } = self.phase { Some(took_ms) } else { None }
    }
}
