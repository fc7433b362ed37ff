//! The report on a partition between two datacenters, once it has healed.
//!
//! Each node knows only the clocks of its own shards, and when its own writes have arrived. When
//! they have, it asks the others for their shares. The lowest node that knows when the partition
//! began puts them together, counts the conflicts, and records the event.

use std::rc::Rc;
use std::time::Duration;

use api::{Keyspaces, UserTag};
use causality::{Instant, NodeId};
use http::documents::events::{Event, EventKind, HealedPartition, PartitionSide};
use http::{ConflictCursor, ConflictScan};
use node::WriteCounts;
use serde::{Deserialize, Serialize};
use sorted::{VecMap, VecSet};
use tracing::info;

use super::INTERVAL;
use super::state::{Lasted, Partition, Phase, Writes};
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
/// How often a partition is looked at while it converges.
const CONVERGING_INTERVAL: Duration = Duration::from_millis(100);
/// For how long after the first link the other nodes are waited for, although they seem down.
const LINKING_MS: u64 = 3_000;
/// For how long after the healing a node that has a link is asked again if it does not answer.
const ASKING_MS: u64 = 10_000;
/// So many nodes are asked whether one of them reports, before all are asked for their shares.
const EARLIER_COUNT_MAX: usize = 16;

/// One node's part of the report.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Share {
    datacenter: String,
    lasted: Option<Lasted>,
    has_flapped: bool,
    /// `None` if the node has not noticed the partition: it was down, or the cut was short. Its
    /// `writes` are then those of now.
    phase: Option<Phase>,
    writes: VecMap<u16, Writes>,
}

/// Follows partitions, for ever.
pub(crate) async fn follow(shared: Rc<Shared>) {
    loop {
        let is_converging = shared.follow_partitions(shared.partitions.has_new_link.take());
        let pause = if is_converging { CONVERGING_INTERVAL } else { INTERVAL };
        shared.platform.timeout(pause, shared.partitions.changed.notified()).await;
    }
}

impl Shared {
    /// Notes which datacenters are cut off, are back, or have caught up. Returns whether one is
    /// catching up.
    fn follow_partitions(self: &Rc<Self>, has_new_link: bool) -> bool {
        let down = self.datacenters_down();
        let mut all = self.partitions.last.borrow_mut();
        let open = all.iter().filter(|(_, it)| !matches!(it.phase, Phase::Converged { .. }));
        let followed: VecSet<String> = open.map(|it| it.0).chain(&down).cloned().collect();
        for name in followed {
            let there = self.peers_in(&name);
            // The list of problems is up to a second old, and the links may be back.
            let is_cut = down.contains(&name) && !there.iter().any(is_heard);
            if there.is_empty() {
                all.remove(&name);
            } else if is_cut {
                let cut = self.cut_from(&name, &there, all.get(&name));
                all.insert(name, cut);
            } else if let Some(partition) = all.get_mut(&name) {
                let was_converged = matches!(partition.phase, Phase::Converged { .. });
                self.note_converging(&name, partition, &there, has_new_link);
                let is_converged = matches!(partition.phase, Phase::Converged { .. });
                if is_converged && !was_converged && partition.lasted.is_some() {
                    self.platform.spawn(Box::pin(Rc::clone(self).report_healed(name)));
                }
            }
        }
        all.values().any(|it| it.phase == Phase::Converging)
    }

    /// The state of a partition that is there now.
    fn cut_from(&self, name: &str, there: &[PeerReport], last: Option<&Partition>) -> Partition {
        let now = self.platform.now();
        let watched = || there.iter().filter(|peer| peer.is_watched);
        let silence_ms = watched().filter_map(|peer| peer.silence_ms).min();
        let unlinked_ms = watched().filter_map(|peer| peer.unlinked_ms).min();
        let mut cut = Partition {
            lasted: silence_ms.map(Lasted::Seen).or(unlinked_ms.map(Lasted::Remembered)),
            seen_at: now,
            writes: self.count_writes(name),
            phase: Phase::Cut,
            has_flapped: false,
            caught_up_ms: None,
        };
        let heard_at = silence_ms.map(|ms| now.minus(ms));
        if let Some(last) = last.filter(|last| self.goes_on(name, last, heard_at)) {
            cut.lasted = last.lasted.map(|lasted| lasted.plus(now.since(last.seen_at)));
            cut.has_flapped = true;
        }
        // The first look counts. Before this node's links are back, those of its neighbours may be,
        // and they pass on what has waited.
        if let Some(last) = last.filter(|last| last.phase == Phase::Cut || cut.has_flapped) {
            cut.writes.extend(last.writes.clone());
        }
        cut
    }

    fn count_writes(&self, other: &str) -> VecMap<u16, Writes> {
        let writes = |(shard, WriteCounts { made, delivered, received })| {
            (shard, Writes { made, delivered, received })
        };
        self.node.borrow().write_counts(other).map(writes).collect()
    }

    fn note_converging(
        &self,
        name: &str,
        partition: &mut Partition,
        there: &[PeerReport],
        has_new_link: bool,
    ) {
        let now = self.platform.now();
        if partition.phase == Phase::Cut {
            for (shard, Writes { made, .. }) in self.count_writes(name) {
                partition.writes.entry(shard).and_modify(|writes| writes.made = made);
            }
            partition.phase = Phase::Converging;
            if has_new_link {
                partition.lasted = partition.lasted.map(|it| it.plus(now.since(partition.seen_at)));
                partition.seen_at = now;
            }
        }
        if partition.phase != Phase::Converging {
            return;
        }
        let age_ms = now.since(partition.seen_at);
        let is_alive = |it: &&PeerReport| it.link == "up" || self.node.borrow().seems_alive(it.id);
        let mut alive = there.iter().filter(is_alive).peekable();
        let have_all = alive.peek().is_some() && alive.all(|it| it.has_all_older_than(age_ms));
        partition.caught_up_ms = partition.caught_up_ms.or(Some(age_ms)).filter(|_| have_all);
        // Links come back one by one, and a node that seems down may only be the next.
        let is_final = age_ms >= LINKING_MS || there.iter().all(|it| it.has_all_older_than(age_ms));
        if let Some(took_ms) = partition.caught_up_ms.filter(|_| is_final) {
            partition.phase = Phase::Converged { took_ms };
        }
    }

    /// Whether a link that flaps has brought a partition back before it was reported.
    fn goes_on(&self, other: &str, last: &Partition, heard_at: Option<Instant>) -> bool {
        let age_ms = self.platform.now().since(last.seen_at);
        match last.phase {
            _ if last.lasted.is_none() => false,
            Phase::Cut => last.has_flapped || heard_at > Some(last.seen_at),
            Phase::Converging => true,
            Phase::Converged { took_ms } => {
                let pair = [&self.config.own().datacenter[..], other];
                let reported_at = self.timeline.borrow().last_healed_between(pair);
                reported_at < self.platform.wall().minus(age_ms).0 && age_ms < took_ms + FLAP_MS
            }
        }
    }

    fn peers_in(&self, datacenter: &str) -> Vec<PeerReport> {
        let there = self.active_members().into_iter().filter(|it| it.datacenter == datacenter);
        let there = VecSet::from_iter(there.map(|member| member.id));
        self.peer_reports().into_iter().filter(|peer| there.contains(&peer.id)).collect()
    }

    /// This node's share of a partition between two datacenters, if it is in one of them.
    pub(crate) fn partition_here(&self, pair: [&String; 2], age_ms: u64) -> Option<Share> {
        let datacenter = self.config.own().datacenter.clone();
        let other = pair[1 - pair.iter().position(|name| **name == datacenter)?];
        let partitions = self.partitions.last.borrow();
        let is_same = |it: &&Partition| self.platform.now().since(it.seen_at) <= age_ms;
        let seen = partitions.get(other).filter(is_same);
        Some(Share {
            datacenter,
            lasted: seen.and_then(|it| it.lasted),
            has_flapped: seen.is_some_and(|it| it.has_flapped),
            phase: seen.map(|it| it.phase),
            writes: seen.map_or_else(|| self.count_writes(other), |it| it.writes.clone()),
        })
    }

    async fn report_healed(self: Rc<Self>, other: String) {
        let here = self.config.own().datacenter.clone();
        let Some(shares) = self.gather_shares([&here, &other]).await else { return };
        let side = |name: &String| PartitionSide {
            datacenter: name.clone(),
            writes: writes_from(name, shares.values()),
        };
        let sides = [side(&here), side(&other)];
        // A node that was cut off alone has missed its own datacenter too.
        let noticed = shares.values().filter(|it| it.datacenter == here && it.phase.is_some());
        if 2 * noticed.count() <= 1 + self.peers_in(&here).len() {
            return;
        }
        let lasted_ms = shares.values().filter_map(|it| it.lasted).max().map_or(0, Lasted::ms);
        let converging_ms = shares.values().filter_map(Share::converging_ms).max().unwrap_or(0);
        let conflicting_keys = self.count_conflicting_keys().await;
        let conflicts = conflicting_keys.map_or_else(|| "not known".into(), |it| it.to_string());
        let what = format!(
            "{here} and {other} were partitioned for {}, and converged within {}. Writes from \
             {here}: {}; from {other}: {}. Keys with conflicts: {conflicts}",
            span(lasted_ms),
            span(converging_ms.next_multiple_of(100)),
            sides[0].writes,
            sides[1].writes,
        );
        info!(event = "partition_healed", datacenter = %other, lasted_ms, converging_ms, "{what}");
        let sides = sides.into();
        let partition = Some(HealedPartition { lasted_ms, converging_ms, sides, conflicting_keys });
        self.timeline.borrow_mut().add(Event { partition, ..self.event(EventKind::Healed, what) });
    }

    /// Waits until all shares have converged. `None` if another node reports, or the partition is
    /// back.
    async fn gather_shares(&self, between: [&String; 2]) -> Option<VecMap<NodeId, Share>> {
        let me = self.config.node.me;
        let look =
            || self.partitions.last.borrow().get(between[1]).map(|it| (it.seen_at, it.lasted));
        let (healed_at, Some(lasted)) = look()? else { return None };
        let members = self.active_members().into_iter().filter(|it| it.id != me);
        let involved = members.filter(|it| between.contains(&&it.datacenter));
        let involved = Vec::from_iter(involved.map(|it| it.id));
        let earlier = involved.iter().copied().filter(|id| *id < me && self.peers.state(*id).is_up);
        let earlier = Vec::from_iter(earlier.take(EARLIER_COUNT_MAX));
        // If one of those reports, nobody else need be asked.
        let mut asked = if earlier.len() < EARLIER_COUNT_MAX { &involved } else { &earlier };
        loop {
            // Links come back one by one.
            self.platform.sleep(INTERVAL).await;
            let age_ms = self.platform.now().since(healed_at) + lasted.ms();
            let query = PeerQuery::Partition { between: between.map(String::clone), age_ms };
            let answers = self.ask_some(asked, &query, OPERATOR_TIMEOUT, &|_| false).await;
            let is_slow = |id: &NodeId| !answers.contains_key(id) && self.peers.state(*id).is_up;
            let asks_again =
                asked.iter().any(is_slow) && self.platform.now().since(healed_at) < ASKING_MS;
            let answers = answers.into_iter();
            let shares = answers.filter_map(|(id, it)| Some((id, Share::deserialize(it).ok()?)));
            let mut shares = VecMap::from_iter(shares);
            let is_current = look().is_some_and(|(seen_at, _)| seen_at == healed_at);
            if !is_current || shares.range(..me).any(|(_, share)| share.lasted.is_some()) {
                return None;
            }
            shares.insert(me, self.partition_here(between, age_ms)?);
            let has_all = std::mem::replace(&mut asked, &involved).len() == involved.len();
            if has_all
                && !asks_again
                && shares.values().all(|share| share.converging_ms().is_some())
            {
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

/// How many writes of a datacenter had to wait.
fn writes_from<'a>(datacenter: &str, shares: impl Iterator<Item = &'a Share>) -> u64 {
    let mut shards: VecMap<u16, Tally> = VecMap::new();
    for share in shares {
        for (shard, writes) in &share.writes {
            shards.entry(*shard).or_default().add(share, share.datacenter == datacenter, *writes);
        }
    }
    shards.values().filter_map(Tally::waited_count).sum()
}

/// What the replicas of one shard say of the writes that went one way. They have looked at
/// different moments, and some may be behind.
#[derive(Default)]
struct Tally {
    /// The most that a sender had. One that has noticed the partition has looked when it healed.
    made: Option<(bool, u64)>,
    /// The most that a sender knew to have crossed. After a flap only those that have seen both
    /// cuts know that of the first.
    delivered: Option<(bool, u64)>,
    /// The least that a receiver had. One that noticed the cut late may have had more by then from
    /// a neighbour whose links were back.
    received: Option<u64>,
}

impl Tally {
    fn add(&mut self, share: &Share, is_sender: bool, writes: Writes) {
        let has_noticed = share.phase.is_some();
        if is_sender {
            self.made = self.made.max(Some((has_noticed, writes.made)));
        }
        if is_sender && has_noticed {
            self.delivered = self.delivered.max(Some((share.has_flapped, writes.delivered)));
        } else if has_noticed {
            self.received = self.received.into_iter().chain([writes.received]).min();
        }
    }

    fn waited_count(&self) -> Option<u64> {
        let crossed = self.delivered.map(|(_, count)| count).max(self.received)?;
        self.made.map(|(_, count)| count.saturating_sub(crossed))
    }
}

fn is_heard(peer: &PeerReport) -> bool {
    peer.link == "up" && peer.silence_ms.is_some_and(|ms| ms < SILENCE_MS)
}

impl Share {
    const fn converging_ms(&self) -> Option<u64> {
        match self.phase {
            None => Some(0),
            Some(Phase::Converged { took_ms }) => Some(took_ms),
            Some(Phase::Cut | Phase::Converging) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn share(datacenter: &str, has_noticed: bool, [made, delivered, received]: [u64; 3]) -> Share {
        Share {
            datacenter: datacenter.into(),
            lasted: None,
            has_flapped: false,
            phase: has_noticed.then_some(Phase::Converged { took_ms: 1 }),
            writes: [(0, Writes { made, delivered, received })].into(),
        }
    }

    /// In each case `a` has made 100 writes before the cut and 6 in it, and `b` 50 and 3.
    #[test]
    fn writes_are_counted_although_some_replicas_know_less_or_have_looked_late() {
        let a = || share("a", true, [106, 100, 50]);
        let b = || share("b", true, [53, 50, 100]);
        for (case, shares) in [
            ("the sender has restarted", vec![share("a", true, [106, 20, 50]), b()]),
            ("a replica is behind", vec![a(), share("a", true, [70, 70, 30]), b()]),
            ("a receiver looks late", vec![a(), b(), share("b", true, [53, 50, 104])]),
            ("one side has not noticed", vec![a(), share("b", false, [53, 53, 106])]),
            ("one node has not noticed", vec![a(), b(), share("b", false, [60, 60, 106])]),
        ] {
            assert_eq!(["a", "b"].map(|it| writes_from(it, shares.iter())), [6, 3], "{case}");
        }
    }
}
