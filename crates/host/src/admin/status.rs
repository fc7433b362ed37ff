//! A node's status as JSON: the reply to `STARLING STATUS`.

use causality::{Instant, NodeId};
use cells::Keyspace;
use futures_lite::future::zip;
use http::documents::cluster::{Basics, ClusterStatus, Node, NodeStatus, Peer, PeerRow, Report};
use node::{
    BacklogStatus, ClockStatus, Coverage, Introspection, MemberStatus, PeerStatus, Status,
    VerificationStatus,
};
use serde_json::{Value, json};

use super::query::PeerQuery;
use crate::admin::peer_queries::OPERATOR_TIMEOUT;
use crate::admin::{convergence, settings};
use crate::platform::LinkState;
use crate::shared::Shared;

/// A peer's state, combined from the node and from its link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerReport {
    pub(crate) id: NodeId,
    /// `up`, `down` or `cut`.
    pub(crate) link: &'static str,
    pub(crate) liveness: &'static str,
    /// The time since its last message, if there was one.
    pub(crate) silence_ms: Option<u64>,
    /// Whether it is expected to speak in every round.
    pub(crate) is_watched: bool,
    /// For how long it has had no link, also across restarts; `None` for the first seconds.
    pub(crate) unlinked_ms: Option<u64>,
    /// Not known without a link.
    pub(crate) shards_differing: Option<usize>,
    pub(crate) dropped_count: u64,
    /// Writes of this node that the peer is not known to have.
    pub(crate) writes_behind: u64,
    /// How long the peer has lacked the oldest of those writes.
    pub(crate) behind_ms: Option<u64>,
}

impl PeerReport {
    /// Finds a peer among the [reports](Shared::peer_reports).
    pub(crate) fn find(reports: &[Self], id: NodeId) -> Option<&Self> {
        reports.binary_search_by_key(&id, |report| report.id).ok().map(|at| &reports[at])
    }
}

impl Shared {
    /// A compact report for cluster overviews.
    pub(crate) fn report(&self) -> Report {
        let row = |peer: PeerReport| PeerRow {
            node: peer.id.0,
            link: peer.link.into(),
            silence_ms: peer.silence_ms,
            shards_differing: peer.shards_differing,
            dropped: peer.dropped_count,
            liveness: peer.liveness.into(),
            writes_behind: peer.writes_behind,
            behind_ms: peer.behind_ms,
        };
        let seen = self.introspect();
        Report {
            basics: self.describe_basics(&seen.status),
            minted: seen.ledger.minted,
            converged: seen.ledger.converged,
            conflicts: seen.conflicts,
            reads_compared: seen.ledger.reads.compared,
            reads_stale: seen.ledger.reads.stale,
            reads_unknown: seen.ledger.reads.unknown,
            possible_age_ms: seen.ledger.reads.possible_age_ms,
            peers: self.peer_reports().into_iter().map(row).collect(),
            trips: None,
        }
    }

    /// The full status of the node.
    pub(crate) fn describe(&self) -> Node {
        let (seen, own, members) = (self.introspect(), self.config.own(), self.active_members());
        let describe_peer = |peer| self.describe_peer(peer, &members);
        Node {
            node: seen.status.id.0,
            datacenter: seen.status.datacenter.clone(),
            rack: own.rack.clone(),
            redis: own.redis.to_string(),
            basics: self.describe_basics(&seen.status),
            requests: describe_requests(&seen.status),
            primaries: describe_primaries(&seen.status),
            settings: settings::describe(&self.node.borrow().settings().now),
            convergence: convergence::describe(&seen),
            peers: self.peer_reports().into_iter().map(describe_peer).collect(),
        }
    }

    /// The problems of the cluster, and the status of each member that answers.
    pub(crate) async fn describe_all(&self) -> Value {
        let query = PeerQuery::Status;
        let asked = zip(self.ask_peers(&query, OPERATOR_TIMEOUT), self.cluster_problems());
        let (mut answers, problems) = asked.await;
        answers.insert(self.config.node.me, json!(self.describe()));
        let nodes = self.active_members().into_iter().map(|member| {
            let MemberStatus { id, datacenter, redis, .. } = member;
            let answer = answers.remove(&id).filter(Value::is_object);
            answer.unwrap_or_else(|| json!(NodeStatus::Silent { node: id.0, datacenter, redis }))
        });
        let last_partition = self.timeline.borrow().last_healed().cloned();
        json!(ClusterStatus { problems, nodes: nodes.collect(), last_partition })
    }

    /// The fields that the compact report and the full status share.
    fn describe_basics(&self, status: &Status) -> Basics {
        let (usage, memory, disk) = (self.usage(), self.memory_by_use(), self.disk_by_use());
        let work = self.work();
        let node = self.node.borrow();
        let of_clients = node.key_counts().filter(|(keyspace, _)| *keyspace != Keyspace::OWN);
        Basics {
            work,
            keys: of_clients.map(|(_, count)| count).sum(),
            version: env!("CARGO_PKG_VERSION").into(),
            uptime_ms: self.platform.now().since(self.started),
            load: self.requests.own_rate().load(),
            primary_shards: status.primary_count,
            memory: memory.into_iter().map(|(name, size)| (name.into(), size)).collect(),
            http: self.config.own().http.as_ref().map(ToString::to_string),
            clients: self.clients_count.get(),
            shards: status.shard_count,
            elements: status.element_count,
            waiting: status
                .waiting
                .by_reason()
                .into_iter()
                .filter(|(_, count)| *count > 0)
                .map(|(reason, count)| (reason.into(), count))
                .collect(),
            delivered: delivered(status),
            handoff: describe_handoff(status),
            verification: describe_verification(&status.verification, self.platform.now()),
            clock: describe_clock(node.clock_status()),
            coverage: describe_coverage(&node.coverage()),
            fetching: self.fetching(),
            causal_order: status.causal_order.name().into(),
            keyspaces: node.keyspace_statuses().into_iter().map(super::homes::describe).collect(),
            disk: json!({
                "free_bytes": usage.disk_free_bytes,
                "used_bytes": usage.log_bytes + usage.table_bytes,
                "by_use": disk,
                "is_low": usage.is_disk_low,
                "lasts_ms": self.space.full_in_ms(self.config.disk_free_min),
            }),
        }
    }

    /// Returns everything that the node has measured.
    pub(crate) fn introspect(&self) -> Introspection {
        self.node.borrow().introspect(self.platform.now())
    }

    /// Returns the members that have not left, including this node.
    pub(crate) fn active_members(&self) -> Vec<MemberStatus> {
        let mut members = self.node.borrow().members();
        members.retain(|member| !member.state.is_out());
        for member in members.iter_mut().filter(|member| member.redis.is_empty()) {
            let configured = self.config.member(member.id).map(|member| member.redis.to_string());
            member.redis = configured.unwrap_or_default();
        }
        members
    }

    /// Returns this node's view of each peer, in ascending order. A link is up only if the node and
    /// the driver agree.
    pub(crate) fn peer_reports(&self) -> Vec<PeerReport> {
        let (seen, now) = (self.introspect(), self.platform.now());
        let time = self.node.borrow().time(now);
        let lags = &seen.ledger.peers;
        let report = |peer: &PeerStatus| {
            let lag = lags.binary_search_by_key(&peer.id, |lag| lag.id).ok().map(|at| &lags[at]);
            let link = self.peers.state(peer.id);
            PeerReport {
                id: peer.id,
                link: match link {
                    LinkState { is_up: true, .. } if peer.is_linked => "up",
                    LinkState { is_cut: true, .. } => "cut",
                    _ => "down",
                },
                liveness: peer.liveness.name(),
                silence_ms: (peer.last_heard > Instant(0)).then(|| now.since(peer.last_heard)),
                is_watched: peer.is_watched,
                unlinked_ms: peer.unlinked_since.map(|since| time.minus(since.0).0),
                shards_differing: (link.is_up && peer.is_linked).then_some(peer.shards_differing),
                dropped_count: link.dropped_count,
                writes_behind: lag.map_or(0, |lag| lag.writes_behind),
                behind_ms: lag.and_then(|lag| lag.behind_micros).map(|micros| micros / 1000),
            }
        };
        seen.status.peers.iter().map(report).collect()
    }

    fn describe_peer(&self, report: PeerReport, members: &[MemberStatus]) -> Peer {
        let member =
            members.binary_search_by_key(&report.id, |it| it.id).ok().map(|at| &members[at]);
        let redis = member.map(|member| &member.redis).filter(|address| !address.is_empty());
        let http = self.config.member(report.id).and_then(|member| member.http.as_ref());
        Peer {
            node: report.id.0,
            redis: redis.cloned(),
            http: http.map(ToString::to_string),
            link: report.link.into(),
            liveness: report.liveness.into(),
            last_heard_ms_ago: report.silence_ms,
            shards_differing: report.shards_differing,
            writes_behind: report.writes_behind,
            behind_ms: report.behind_ms,
            dropped: report.dropped_count,
        }
    }
}

/// Hints and fallback replicas.
fn describe_handoff(Status { handoff, backlogs, .. }: &Status) -> Value {
    let describe = |backlog: &BacklogStatus| {
        json!({
            "datacenter": backlog.datacenter,
            "subscriber": backlog.subscriber.0,
            "operations": backlog.ops_count,
            "bytes": backlog.size,
            "write_bytes_per_second": backlog.write_bytes_per_second,
            "link_bytes_per_second": backlog.link_bytes_per_second,
            "wait_ms": backlog.wait_ms,
        })
    };
    json!({
        "backlogs": Vec::from_iter(backlogs.iter().map(describe)),
        "hints": handoff.hint_count,
        "hint_bytes": handoff.hint_bytes,
        "fallback_shards": handoff.fallback_count,
        "fallback_bytes": handoff.fallback_bytes,
        "stored": handoff.hints.stored,
        "replayed": handoff.hints.replayed,
        "covered": handoff.hints.covered,
        "expired": handoff.hints.expired,
    })
}

/// How many shards cannot be read or written at each level, and how many lack copies.
fn describe_coverage(coverage: &Coverage) -> Value {
    let unavailable = coverage.unavailable.iter();
    let unavailable = unavailable.map(|(level, count)| (level.name().to_owned(), json!(count)));
    json!({
        "shards": coverage.shards,
        "unavailable": Value::Object(unavailable.collect()),
        "under_replicated": coverage.under_replicated(),
    })
}

fn describe_clock(status: ClockStatus) -> Value {
    let ClockStatus { agreement, ahead_ms, is_certain } = status;
    json!({ "agreement": agreement.name(), "ahead_ms": ahead_ms, "is_certain": is_certain })
}

fn describe_verification(status: &VerificationStatus, now: Instant) -> Value {
    let counts = &status.counts;
    let age = |since: Instant| now.since(since);
    json!({
        "pairs": status.pair_count,
        "pairs_equal": status.verified_count,
        "oldest_ms_ago": status.oldest.map(age),
        "verified": counts.verified,
        "different": counts.different,
        "restored": counts.restored,
        "offered": counts.offered,
        "refused": counts.refused,
        "unrepaired": counts.unrepaired,
        "bytes": counts.bytes,
        "shards_damaged": status.damaged_count,
        "shards_repairing": status.repairing_count,
        "shards_unread": status.unread_count,
    })
}

/// Read repair, hedged reads and late requests.
fn describe_requests(status: &Status) -> Value {
    json!({
        "reads_sampled": status.repairs.sampled,
        "found_stale": status.repairs.behind,
        "repaired": status.repairs.moved,
        "hedged": status.hedges.asked,
        "hedges_won": status.hedges.won,
        "late_requests": status.late_count,
    })
}

fn describe_primaries(status: &Status) -> Value {
    json!({
        "shards": status.primary_count,
        "won": status.primaries.won,
        "lost": status.primaries.lost,
        "handed_over": status.primaries.handed_over,
        "calls_waited": status.primaries.waited,
        "calls_forwarded": status.primaries.forwarded,
    })
}

/// Remote operations that were applied here, by delivery path.
fn delivered(status: &Status) -> Value {
    let syncs = [("snapshot_sync", status.delivered.snapshot_syncs)];
    let counts = status.delivered.by_path().into_iter().chain(syncs);
    Value::Object(counts.map(|(path, count)| (path.into(), count.into())).collect())
}
