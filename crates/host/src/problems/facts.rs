//! Gathers the facts from which a node's symptoms follow.

use api::{Consistency, Level, Staleness, keyspaces};
use causality::NodeId;
use cells::Keyspace;
use node::{CausalOrder, Introspection, KeyspaceStatus, Liveness, LossKind, MemberStatus};
use placement::MemberState;
use sorted::VecMap;

use super::symptoms::{DAY_MS, Facts, Need, Peer, Reach, UsualNeed};
use crate::admin::status::PeerReport;
use crate::shared::Shared;

/// A peer that has missed a query and sent nothing for this long is not just slow.
pub(crate) const SILENCE_MS: u64 = 1_500;
/// For how long a refused connection is a problem.
const REJECTED_MS: u64 = 10_000;
/// How long a node that joins may take to reach every member.
const DIALLING_MS: u64 = 3_000;
const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

impl Shared {
    pub(super) fn facts(&self) -> Facts {
        let (seen, members, usage) = (self.introspect(), self.active_members(), self.usage());
        let (node, now, status) = (self.node.borrow(), self.platform.now(), &seen.status);
        let (homes, verification) = (node.keyspace_statuses(), &status.verification);
        let reports = self.peer_reports();
        let dialling = self.dialling_members(&members, &reports);
        let mut unlinked = self.unlinked_members(&members, &reports);
        unlinked.retain(|id| !dialling.contains(id));
        let must_serve = dialling.is_empty() && self.is_expected_to_serve(&members);
        let mut facts = Facts {
            me: status.id.0,
            datacenter: status.datacenter.clone(),
            is_starting: node.is_starting(),
            is_unfounded: node.awaits_founding() && !node.is_founded(),
            lost_shards_count: node.lost_shards_count(),
            lost_quorums: self.recent_losses(&members),
            log_size: usage.log_bytes.saturating_sub(usage.history_bytes),
            peers: self.peer_facts(&members, &reports, &unlinked),
            shard_count: self.config.node.shard_count.into(),
            needs: if must_serve {
                self.usual_needs(&homes, &reports, &unlinked)
            } else {
                Vec::new()
            },
            busy_ms: self.hub.busy_ms(now),
            busy_command: self.hub.busy_command(now),
            is_left_alone: members.len() == 1
                && !node.own_state().is_out()
                && node.members().len() > 1
                && node.settings().now.replication > 1,
            under_replicated_count: node.unavailable_at(Level::All, &unlinked),
            leaderless_count: if must_serve {
                node.shards_without_primary(now, &unlinked)
            } else {
                0
            },
            keyspaces: homes,
            backlogs: status.backlogs.clone(),
            disk_low: usage.is_disk_low.then_some(usage.disk_free_bytes),
            disk_lasts_ms: self.space.full_in_ms(self.config.disk_free_min),
            damaged_count: verification.damaged_count,
            fetching: self.fetching(),
            is_order_suspended: status.causal_order == CausalOrder::Suspended,
            waiting_count: status.waiting.for_owners(),
            clock: Some(node.clock_status().agreement),
            backup_age_ms: self.cluster_backup_age_ms(),
            backup_losses: self.backup_losses(),
            feed_lag_ms: self.feed_lag_ms(),
            certificate_left_ms: self
                .peers
                .certificate_expiry()
                .map(|end| end.minus(self.platform.wall().0).0),
            change: self.change_under_way(&members),
            ..Facts::default()
        };
        self.add_trends(&mut facts, &seen);
        self.add_storage(&mut facts, &seen);
        facts
    }

    /// Adds what the disk keeps and does, and what was lost.
    fn add_storage(&self, facts: &mut Facts, seen: &Introspection) {
        let (node, now) = (self.node.borrow(), self.platform.now());
        if facts.disk_low.is_some() {
            facts.expired_size = node.data_size().expired_bytes;
            facts.awaited_datacenters = node.awaited_datacenters();
        }
        facts.hung_ms = self.hung_flush_ms();
        for (kind, record) in &seen.losses {
            let listed_ms = if *kind == LossKind::SupersededWrite { DAY_MS } else { HOUR_MS };
            if now.since(record.last_at) < listed_ms {
                facts.losses.push((*kind, record.clone()));
            }
        }
    }

    /// Whether it is a problem if this node cannot serve some keys.
    fn is_expected_to_serve(&self, members: &[MemberStatus]) -> bool {
        let mut near = members.iter().filter(|it| it.datacenter == self.config.own().datacenter);
        match self.node.borrow().own_state() {
            MemberState::Active => true,
            // It no longer gossips, so it may go on counting owners that the members have dropped.
            state if state.is_out() => false,
            // A node that comes or goes lacks links to owners that are well, and a datacenter that
            // is being added has no clients yet.
            _ => {
                near.clone().any(|it| it.liveness == Liveness::Down)
                    && near.any(|it| it.state != MemberState::Joining)
            }
        }
    }

    /// The members whose first link to this node is being made, because one of the two is joining.
    fn dialling_members(&self, members: &[MemberStatus], reports: &[PeerReport]) -> Vec<NodeId> {
        let now = self.platform.now();
        let mut trends = self.problems.trends.borrow_mut();
        let is_joining = self.node.borrow().own_state() == MemberState::Joining;
        let is_dialling = |member: &&MemberStatus| {
            (is_joining || member.state == MemberState::Joining)
                && PeerReport::find(reports, member.id).is_some_and(|it| it.silence_ms.is_none())
                && trends.has_grown(("member", member.id.0), 1, (now, DIALLING_MS))
        };
        members.iter().filter(is_dialling).map(|member| member.id).collect()
    }

    /// The datacenters that have lost a majority of their copies within a day, and still exist.
    fn recent_losses(&self, members: &[MemberStatus]) -> Vec<(String, Vec<u32>)> {
        let node = self.node.borrow();
        let time = node.time(self.platform.now());
        let recent = node.lost_quorums().filter(|(_, at)| time < at.plus(DAY_MS));
        let with_members = |(name, _): (&str, _)| {
            let there = members.iter().filter(|member| member.datacenter == name);
            (name.to_owned(), there.map(|member| member.id.0).collect::<Vec<_>>())
        };
        recent.map(with_members).filter(|(_, nodes)| !nodes.is_empty()).collect()
    }

    /// The members that have no link to this node, or do not answer on it, in ascending order.
    pub(super) fn unlinked_members(
        &self,
        members: &[MemberStatus],
        reports: &[PeerReport],
    ) -> Vec<NodeId> {
        let unanswered = self.problems.unanswered.borrow();
        let is_delayed = self.node.borrow().is_delayed(self.platform.now());
        let is_linked = |member: &MemberStatus| {
            let report = PeerReport::find(reports, member.id).filter(|it| it.link == "up");
            let is_silent = report.and_then(|it| it.silence_ms).is_some_and(|ms| ms >= SILENCE_MS);
            let hangs = is_silent && !is_delayed && unanswered.contains(&member.id);
            report.is_some() && member.liveness != Liveness::Down && !hangs
        };
        let others = members.iter().filter(|it| it.id != self.config.node.me);
        others.filter(|member| !is_linked(member)).map(|member| member.id).collect()
    }

    /// A number that changes while this node fetches shards.
    pub(super) fn fetching_progress(&self) -> u64 {
        let progress = self.node.borrow().progress();
        if progress.is_under_way() { progress.shards_done + progress.bytes_done + 1 } else { 0 }
    }

    fn add_trends(&self, facts: &mut Facts, seen: &Introspection) {
        let (mut trends, now) = (self.problems.trends.borrow_mut(), self.platform.now());
        let (status, reads) = (&seen.status, &seen.ledger.reads);
        let counts = &status.verification.counts;
        facts.has_unrepaired =
            trends.has_grown(("unrepaired", 0), counts.unrepaired, (now, HOUR_MS));
        facts.has_lost_rows = trends.has_grown(("restored", 0), counts.restored, (now, HOUR_MS))
            || status.verification.repairing_count > 0;
        let rejected = self.hub.traffic.rejected_count.get();
        let is_full = trends.has_grown(("rejected", 0), rejected, (now, REJECTED_MS))
            || self.clients_count.get() >= self.hub.clients_max();
        facts.clients_max = is_full.then(|| self.hub.clients_max());
        let writes = seen.ledger.minted + status.delivered.total();
        let mut growth = |name, value| trends.growth(name, value, now);
        facts.conflicts = (growth("conflicts", seen.conflicts), growth("writes", writes));
        facts.stale_reads = (growth("stale", reads.stale), growth("compared", reads.compared));
        facts.refused = self.requests.lasting_refusals();
    }

    fn peer_facts(
        &self,
        members: &[MemberStatus],
        reports: &[PeerReport],
        unlinked: &[NodeId],
    ) -> Vec<Peer> {
        let now = self.platform.now();
        let is_linked = |id: NodeId| unlinked.binary_search(&id).is_err();
        let mut list = self.problems.list.borrow_mut();
        list.forget(now, self.turn_wait_ms(), is_linked);
        let mut trends = self.problems.trends.borrow_mut();
        let others = members.iter().filter(|member| member.id != self.config.node.me);
        let peer = |member: &MemberStatus| {
            let (NodeId(id), report) = (member.id, PeerReport::find(reports, member.id));
            let dropped = report.map_or(0, |it| it.dropped_count);
            Peer {
                id,
                datacenter: member.datacenter.clone(),
                is_joining: member.state == MemberState::Joining,
                reach: match is_linked(member.id) {
                    true => Reach::Linked,
                    false if list.has_word_of(member.id) => Reach::Relayed,
                    false => Reach::Silent,
                },
                refusal: self.peers.refusal(member.id),
                stalled_ms: self.node.borrow().stalled_ms(now, member.id),
                behind: report.map_or((0, 0), |it| (it.writes_behind, it.behind_ms.unwrap_or(0))),
                has_dropped: trends.has_grown(("dropped", id), dropped, (now, MINUTE_MS)),
            }
        };
        others.map(peer).collect()
    }

    /// How many shards of a keyspace cannot be read, or written, with its defaults.
    pub(super) fn unavailable_in(&self, keyspace: Keyspace) -> usize {
        let (homes, reports) = (self.node.borrow().keyspace_statuses(), self.peer_reports());
        let unlinked = self.unlinked_members(&self.active_members(), &reports);
        let needs = self.needs_of(keyspace, &homes, longest_silence_ms(&reports, &unlinked));
        needs.map(|need| self.lacking(need, &unlinked)).into_iter().max().unwrap_or(0)
    }

    fn usual_needs(
        &self,
        homes: &[KeyspaceStatus],
        reports: &[PeerReport],
        unlinked: &[NodeId],
    ) -> Vec<UsualNeed> {
        let silence_ms = longest_silence_ms(reports, unlinked);
        let mut needs: VecMap<Need, UsualNeed> = VecMap::new();
        for (keyspace, name) in keyspaces() {
            let [read, write] = self.needs_of(keyspace, homes, silence_ms);
            for need in [read, write] {
                let usual = needs.entry(need).or_insert_with(|| UsualNeed {
                    need,
                    is_for_reads: false,
                    is_for_writes: false,
                    keyspaces: Vec::new(),
                    unavailable_count: self.lacking(need, unlinked),
                });
                usual.is_for_reads |= need == read;
                usual.is_for_writes |= need == write;
                if usual.keyspaces.last() != Some(&name) {
                    usual.keyspaces.push(name.clone());
                }
            }
        }
        let all = needs.values_mut().filter(|it| it.keyspaces.len() == keyspaces().count());
        all.for_each(|usual| usual.keyspaces.clear());
        needs.into_values().collect()
    }

    /// What a keyspace's reads and writes need by default. A home elsewhere is a problem apart.
    pub(super) fn needs_of(
        &self,
        keyspace: Keyspace,
        homes: &[KeyspaceStatus],
        silence_ms: u64,
    ) -> [Need; 2] {
        let home = homes.iter().find(|it| it.keyspace == keyspace).and_then(|it| it.home.as_ref());
        let Consistency { read, write, staleness, .. } =
            self.metadata.default_consistency().of(keyspace);
        match (home.filter(|home| home.is_linearizable), staleness) {
            (Some(home), _) if home.is_everywhere() => [Need::Majority(Level::Quorum); 2],
            (Some(home), _) if home.datacenter == self.config.own().datacenter => {
                [Need::Majority(Level::LocalQuorum); 2]
            }
            (_, Some(Staleness(bound_ms))) if silence_ms > bound_ms => {
                let read = if write.needs_a_majority() { Level::EachQuorum } else { Level::All };
                [Need::Freshness(read), Need::Level(write)]
            }
            _ => [Need::Level(read), Need::Level(write)],
        }
    }

    pub(super) fn lacking(&self, need: Need, unlinked: &[NodeId]) -> usize {
        let node = self.node.borrow();
        match need {
            Need::Level(Level::Any) => 0,
            Need::Level(level) => node.unserved_at(level, unlinked),
            Need::Majority(level) | Need::Freshness(level) => node.unavailable_at(level, unlinked),
        }
    }

    /// A node that the archiver does not reach has an old figure, so the newest counts.
    fn cluster_backup_age_ms(&self) -> Option<u64> {
        let (own, list) = (self.backup_age_ms()?, self.problems.list.borrow());
        list.words().filter_map(|word| word.backup_age_ms).chain([own]).min()
    }

    fn change_under_way(&self, members: &[MemberStatus]) -> Option<(String, u64)> {
        let node = self.node.borrow();
        let fetched = self.problems.list.borrow().words().fold(0, |sum, word| sum ^ word.progress);
        let progress = (node.view_epoch().0 << 40) ^ fetched ^ self.fetching_progress();
        let progress = if node.is_at_rest() { 0 } else { progress | 1 << 63 };
        let mut trends = self.problems.trends.borrow_mut();
        let still_ms = trends.unchanged_ms(("change", 0), progress, self.platform.now());
        let moving = members.iter().find(|member| member.state != MemberState::Active);
        let what = match moving.map(|member| (member.state, member.id.0)) {
            Some((MemberState::Joining, id)) => format!("Adding node {id}"),
            Some((_, id)) => format!("Removing node {id}"),
            None => "A change of members or settings".into(),
        };
        still_ms.filter(|_| !node.is_at_rest()).map(|ms| (what, ms))
    }
}

fn longest_silence_ms(reports: &[PeerReport], unlinked: &[NodeId]) -> u64 {
    let silent = unlinked.iter().filter_map(|id| PeerReport::find(reports, *id));
    silent.map(|report| report.silence_ms.unwrap_or(u64::MAX)).max().unwrap_or(0)
}
