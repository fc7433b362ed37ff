//! The node's metrics: one table of metric families, each with the source of its values.
//!
//! Cardinality is bounded by the members, and the families of commands. Values are collected at
//! scrape time.

use http::documents::operators::{ClusterProblem, Severity};
use http::{Exposition, Family, Kind, Labels, Sample, TextFormat, float};
use node::{
    ClockStatus, Coverage, Histogram, HomeState, Introspection, KeyspaceStatus, LossKind, Status,
};
use sorted::VecMap;
use storage::Usage;

use crate::admin::status::PeerReport;
use crate::requests::{Names, Tally};
use crate::shared::Shared;

/// What the node reports at the moment of a scrape.
struct Scrape<'a> {
    shared: &'a Shared,
    seen: &'a Introspection,
    status: &'a Status,
    peers: Vec<PeerReport>,
    usage: Usage,
    coverage: Coverage,
    clock: ClockStatus,
    http_count: usize,
    problems: Vec<ClusterProblem>,
    requests: VecMap<Names, Tally>,
}

type Samples = Vec<(Labels, Sample)>;
type Source = fn(&Scrape<'_>) -> Samples;

/// Declares the families. A row is a type, a name, a help text, and the samples of a [`Scrape`].
macro_rules! families {
    (|$scrape:ident| $($kind:ident $name:literal $help:literal => $samples:expr;)*) => {
        /// Every family, in the order of the text.
        const FAMILIES: &[(Family, Source)] = &[$((
            Family { name: $name, kind: Kind::$kind, help: $help },
            |#[allow(unused_variables, reason = "one family is constant")] $scrape| $samples,
        )),*];
    };
}

families! { |it|
    Gauge "starling_build_info" "Always 1; the labels show which release is running."
        => by("version", [(env!("CARGO_PKG_VERSION"), 1)]);
    Gauge "starling_problems" "Problems of the cluster, by severity."
        => by("severity", [Severity::Critical, Severity::Warning].map(|severity| {
            let of = it.problems.iter().filter(|problem| problem.severity == severity);
            (severity.name(), of.count() as u64)
        }));
    Gauge "starling_problem" "1 for each problem of the cluster, while it lasts."
        => it.problems.iter().map(problem).collect();
    Histogram "starling_request_seconds" "Time from a request's start until its reply is ready."
        => it.by_class(|tally| histogram(&tally.micros));
    Counter "starling_request_errors" "Requests that got an error."
        => it.by_class(|tally| Sample::Number(float(tally.failed)));
    Counter "starling_requests_refused" "Requests that the cluster could not serve."
        => it.by_class(|tally| Sample::Number(float(tally.refused)));
    Gauge "starling_memory_bytes" "Memory of the process, by use."
        => by("use", it.shared.memory_by_use());
    Gauge "starling_disk_bytes" "Disk space of the store, by use."
        => by("use", it.shared.disk_by_use());
    Gauge "starling_shards" "Shards that this node owns."
        => count(it.status.shard_count as u64);
    Gauge "starling_elements" "Live versions that this node holds."
        => count(it.status.element_count);
    Gauge "starling_clients" "Connected clients, by protocol."
        => by("protocol", [
            ("redis", it.shared.clients_count.get() as u64),
            ("http", it.http_count as u64),
        ]);
    Gauge "starling_clients_memory_bytes"
        "Memory held for connections: requests, replies, subscriptions."
        => count(it.shared.memory.size() as u64);
    Counter "starling_clients_evicted"
        "Connections closed because all clients together exceeded all_clients_memory_max."
        => count(it.shared.memory.evicted_count());
    Gauge "starling_disk_low"
        "1 while disk space is low: reads, deletes and repair continue, but writes are refused."
        => count(it.usage.is_disk_low.into());
    Gauge "starling_disk_free_bytes" "Free space of the store's disk."
        => count(it.usage.disk_free_bytes);
    Gauge "starling_disk_used_bytes" "Disk space used by the store's log and tables."
        => count(it.usage.log_bytes + it.usage.table_bytes);
    Gauge "starling_log_history_bytes" "Disk space used by old log that is kept for archivers."
        => count(it.usage.history_bytes);
    Gauge "starling_backup_age_seconds"
        "Age of the latest restore point, while an archiver is expected."
        => value(it.shared.backup_age_ms().map(seconds));
    Gauge "starling_store_memory_bytes" "Memory used by the store."
        => count((it.usage.rows_bytes + it.usage.cache_bytes + it.usage.other_bytes) as u64);
    Histogram "starling_turn_seconds"
        "Duration of event loop iterations (turns); no other request is served during one."
        => times(&it.shared.profile.turns());
    Counter "starling_turns_long" "Turns of more than two milliseconds, by what took longest."
        => by("by", it.shared.profile.long());
    Gauge "starling_shards_unavailable"
        "Shards in the cluster with too few reachable replicas for a consistency level."
        => by("level", it.coverage.unavailable.iter().map(|(level, count)| {
            (level.name(), *count as u64)
        }));
    Gauge "starling_shards_under_replicated"
        "Shards of the cluster with fewer reachable copies than there should be."
        => count(it.coverage.under_replicated() as u64);
    Gauge "starling_disk_lasts_seconds"
        "Estimated time until writes are refused for lack of space, at the recent rate."
        => value(it.shared.space.full_in_ms(it.shared.config.disk_free_min).map(seconds));
    Gauge "starling_clock_ahead_seconds"
        "How far the machine's wall clock is ahead of the clocks of most members."
        => value(Some(it.clock.ahead_ms as f64 / 1000.0));
    Gauge "starling_time_certain"
        "1 while most members agree on the time, so that data may be removed when it has expired."
        => count(it.clock.is_certain.into());
    Gauge "starling_calls_waiting" "Requests that are waiting, by reason."
        => by("reason", it.status.waiting.by_reason().map(|(name, count)| (name, count as u64)));
    Counter "starling_delivered" "Replicated operations applied, by delivery path."
        => by("path", it.status.delivered.by_path());
    Gauge "starling_backlog_bytes" "The writes that wait for the links to other datacenters."
        => count(it.status.backlogs.iter().map(|backlog| backlog.size).sum());
    Gauge "starling_backlog_wait_seconds"
        "How long a new write waits for the slowest link to another datacenter."
        => value(Some(seconds(
            it.status.backlogs.iter().filter_map(|it| it.wait_ms).max().unwrap_or(0)
        )));
    Gauge "starling_hints" "Operations kept here for unreachable replicas."
        => count(it.status.handoff.hint_count as u64);
    Gauge "starling_hint_bytes" "The size of the hints kept here."
        => count(it.status.handoff.hint_bytes);
    Counter "starling_hints_handled" "Hints for other replicas, by outcome."
        => by("outcome", [
            ("stored", it.status.handoff.hints.stored),
            ("replayed", it.status.handoff.hints.replayed),
            ("covered", it.status.handoff.hints.covered),
            ("expired", it.status.handoff.hints.expired),
        ]);
    Counter "starling_read_repairs" "Read repair activity, by step."
        => by("step", [
            ("sampled", it.status.repairs.sampled),
            ("stale", it.status.repairs.behind),
            ("repaired", it.status.repairs.moved),
        ]);
    Gauge "starling_causal_order_suspended"
        "1 while a repair lets this node show part of a transaction, or an effect before its cause."
        => count((it.status.causal_order == node::CausalOrder::Suspended).into());
    Gauge "starling_home_unavailable"
        "1 while the home of a keyspace is unreachable from this primary, or is being changed."
        => it.by_keyspace(|one| matches!(one.state, HomeState::Away | HomeState::Moving).into());
    Counter "starling_taken_twice"
        "Elements and ids that another datacenter took too: the keyspace needs a home."
        => it.by_keyspace(|one| one.taken_twice_count);
    Counter "starling_late_requests" "Requests of peers dropped because they had already timed out."
        => count(it.status.late_count);
    Counter "starling_gossip_rumours"
        "Changes of a member's liveness that this node has heard from another member."
        => count(it.status.rumours_count);
    Counter "starling_incarnations_begun"
        "Incarnations begun since startup because peers knew of writes that this node had lost."
        => count(it.status.incarnations_begun);
    Counter "starling_disk_waits"
        "Requests that waited for rows to be read from disk, while others continued."
        => count(it.status.disk_waits);
    Counter "starling_leftovers_removed"
        "Cells of deleted or expired keys and parts of reset counters that were removed."
        => count(it.status.leftovers.removed);
    Gauge "starling_dropped_edits"
        "JSON values and strings whose dropped edits are kept until all replicas are compared."
        => count(it.status.leftovers.dropped_edits);
    Counter "starling_unconfirmed_expiries"
        "Expired keys and fields evicted for a low disk, which may have been renewed elsewhere."
        => count(it.seen.loss_count(LossKind::UnconfirmedExpiry));
    Counter "starling_late_renewals"
        "Changes of a TTL that arrived after their key had been removed for its old TTL."
        => count(it.seen.loss_count(LossKind::LateRenewal));
    Counter "starling_doubted_expiries"
        "Live keys that a write has replaced, because a wrong date made them look expired."
        => count(it.seen.loss_count(LossKind::DoubtedExpiry));
    Counter "starling_shortened_ttls"
        "TTLs that end early, because they were set while the date was behind."
        => count(it.seen.loss_count(LossKind::ShortenedTtl));
    Counter "starling_superseded_writes"
        "Changes that a former home has made during a forced move, outside the new order."
        => count(it.seen.loss_count(LossKind::SupersededWrite));
    Counter "starling_hedged_reads"
        "Reads sent to a second replica because the first was slow, and those it answered first."
        => by("step", [("sent", it.status.hedges.asked), ("won", it.status.hedges.won)]);
    Gauge "starling_shards_primary"
        "Shards for which this node is the primary in its datacenter."
        => count(it.status.primary_count as u64);
    Counter "starling_primary_changes"
        "Shards for which this node became or ceased to be primary, by cause."
        => by("cause", [
            ("won", it.status.primaries.won),
            ("lost", it.status.primaries.lost),
            ("handed_over", it.status.primaries.handed_over),
        ]);
    Counter "starling_calls_for_primary"
        "Requests that waited for a primary, were forwarded to it, or ran without one."
        => by("outcome", [
            ("waited", it.status.primaries.waited),
            ("forwarded", it.status.primaries.forwarded),
            ("unordered", it.status.primaries.unordered),
        ]);
    Counter "starling_snapshot_syncs" "Shards copied from another replica by snapshot sync."
        => count(it.status.delivered.snapshot_syncs);
    Counter "starling_verifications"
        "Comparisons of a shard's rows with another replica's, by result."
        => by("result", [
            ("equal", it.status.verification.counts.verified),
            ("different", it.status.verification.counts.different),
            ("unrepaired", it.status.verification.counts.unrepaired),
        ]);
    Gauge "starling_verification_age_seconds"
        "The longest time since any shard was verified to match one of its other replicas."
        => value(it.status.verification.oldest.map(|since| {
            seconds(it.shared.platform.now().since(since))
        }));
    Counter "starling_verification_bytes" "Bytes of verification requests and responses."
        => count(it.status.verification.counts.bytes);
    Counter "starling_restored_versions"
        "Versions that were lost here and were restored from other replicas."
        => count(it.status.verification.counts.restored);
    Counter "starling_offered_versions"
        "Versions offered to replicas that seemed to have lost them."
        => count(it.status.verification.counts.offered);
    Gauge "starling_damaged_shards" "Shards that are quarantined because they are damaged."
        => count(it.status.verification.damaged_count as u64);
    Gauge "starling_repairing_shards" "Shards with lost rows that may not all be restored yet."
        => count(it.status.verification.repairing_count as u64);
    Gauge "starling_link_up" "Whether messages can be sent to a peer."
        => it.by_peer(|peer| Some(f64::from(peer.link == "up")));
    Counter "starling_link_dropped_messages"
        "Messages to a peer that were dropped because its queue was full."
        => it.by_peer(|peer| Some(float(peer.dropped_count)));
    Counter "starling_link_sent_bytes" "Bytes sent to a peer, after compression."
        => it.by_peer(|peer| Some(float(it.shared.peers.state(peer.id).sent_size)));
    Gauge "starling_peer_silence_seconds"
        "Time since the last message from a peer that shares a shard or gets this node's requests."
        => it.by_peer(|peer| peer.silence_ms.filter(|_| peer.is_watched).map(seconds));
    Gauge "starling_replication_lag_seconds"
        "Age of the oldest write of this node that a peer lacks."
        => it.by_peer(|peer| Some(seconds(peer.behind_ms.unwrap_or_default())));
    Gauge "starling_replication_lag_writes" "Writes of this node that a peer is not known to have."
        => it.by_peer(|peer| Some(float(peer.writes_behind)));
    Gauge "starling_shards_differing"
        "Shared shards whose clocks differed from a peer's at the last comparison."
        => it.by_peer(|peer| peer.shards_differing.map(|count| float(count as u64)));
    Counter "starling_minted" "Operations that this node has created."
        => count(it.seen.ledger.minted);
    Counter "starling_converged" "Operations created by this node that every replica has."
        => count(it.seen.ledger.converged);
    Histogram "starling_convergence_seconds"
        "Time from a write until the last replica has confirmed it."
        => times(&it.seen.ledger.everywhere);
    Histogram "starling_write_answer_seconds" "Time from a write until its reply."
        => times(&it.seen.ledger.answered);
    Histogram "starling_stale_read_age_seconds" "Age of the write that a stale read missed."
        => times(&it.seen.ledger.reads.age);
    Histogram "starling_arrival_seconds"
        "Time from a write on this node until a replica in a datacenter has confirmed it."
        => it.arrivals();
    Counter "starling_conflicts" "Values that were concurrent with another value here."
        => count(it.seen.conflicts);
    Counter "starling_overwritten"
        "Values that lost to a concurrent one and were removed by a later write."
        => count(it.seen.losers_removed);
    Counter "starling_unchecked_deletes"
        "Deletes of counters and sessions that may be undone: the racing write had left the logs."
        => count(it.seen.loss_count(LossKind::UncheckedDelete));
    Counter "starling_presumed_logouts"
        "Sessions that were ended because their value was gone, and the log did not show why."
        => count(it.seen.loss_count(LossKind::PresumedLogout));
    Counter "starling_reads_compared" "Sampled reads that were compared with other replicas."
        => count(it.seen.ledger.reads.compared);
    Counter "starling_stale_reads" "Compared reads that missed a write made before them."
        => count(it.seen.ledger.reads.stale);
    Counter "starling_unknown_reads"
        "Sampled reads that may be stale: a replica could not confirm them."
        => count(it.seen.ledger.reads.unknown);
}

/// The bucket bounds of all latency histograms, in microseconds. Recorded values are exact to 1/16.
const BOUNDS_MICROS: [u64; 19] = [
    25,
    100,
    250,
    500,
    1_000,
    2_000,
    5_000,
    10_000,
    20_000,
    50_000,
    100_000,
    200_000,
    500_000,
    1_000_000,
    2_000_000,
    5_000_000,
    10_000_000,
    60_000_000,
    600_000_000,
];

/// Writes all metrics. `http_count` is the number of HTTP connections.
pub(super) fn text(format: TextFormat, shared: &Shared, http_count: usize) -> String {
    let (seen, peers, usage) = (&shared.introspect(), shared.peer_reports(), shared.usage());
    let (problems, requests) = (shared.diagnose().problems, shared.requests.totals());
    let (coverage, clock) = (shared.node.borrow().coverage(), shared.node.borrow().clock_status());
    let status = &seen.status;
    let scrape = Scrape {
        shared,
        seen,
        status,
        peers,
        usage,
        coverage,
        clock,
        http_count,
        problems,
        requests,
    };
    let mut text = Exposition::new(format);
    for (family, samples) in FAMILIES {
        text.family(family, samples(&scrape));
    }
    text.finish()
}

impl Scrape<'_> {
    /// A sample for each peer that has a value.
    fn by_peer(&self, value: impl Fn(&PeerReport) -> Option<f64>) -> Samples {
        let sample = |peer: &PeerReport| {
            Some((vec![("peer", peer.id.0.to_string())], Sample::Number(value(peer)?)))
        };
        self.peers.iter().filter_map(sample).collect()
    }

    fn by_class(&self, sample: fn(&Tally) -> Sample) -> Samples {
        let samples = self.requests.iter().map(|((family, level), tally)| {
            (vec![("family", (*family).into()), ("level", (*level).into())], sample(tally))
        });
        samples.collect()
    }

    fn by_keyspace(&self, value: fn(&KeyspaceStatus) -> u64) -> Samples {
        let sample = |one: &KeyspaceStatus| {
            (
                vec![("keyspace", api::keyspace_name(one.keyspace))],
                Sample::Number(float(value(one))),
            )
        };
        self.shared.node.borrow().keyspace_statuses().iter().map(sample).collect()
    }

    /// A histogram for each datacenter that writes of this node arrive in.
    fn arrivals(&self) -> Samples {
        let here = &self.shared.config.own().datacenter;
        let arrivals = self.seen.ledger.arrivals.iter().map(|(there, arrivals)| {
            (vec![("from", here.clone()), ("to", there.clone())], histogram(&arrivals.heard))
        });
        arrivals.collect()
    }
}

fn problem(problem: &ClusterProblem) -> (Labels, Sample) {
    let ClusterProblem { kind, severity, subject, .. } = problem;
    let labels = [("kind", kind.as_str()), ("severity", severity.name()), ("subject", subject)];
    (labels.map(|(name, value)| (name, value.to_owned())).to_vec(), Sample::Number(1.0))
}

/// A sample for each value of one label.
fn by<'a>(label: &'static str, counts: impl IntoIterator<Item = (&'a str, u64)>) -> Samples {
    let samples = counts
        .into_iter()
        .map(|(value, count)| (vec![(label, value.to_owned())], Sample::Number(float(count))));
    samples.collect()
}

fn count(count: u64) -> Samples {
    value(Some(float(count)))
}

/// One sample without labels, or none.
fn value(value: Option<f64>) -> Samples {
    Vec::from_iter(value.map(|value| (Labels::new(), Sample::Number(value))))
}

fn times(micros: &Histogram) -> Samples {
    vec![(Labels::new(), histogram(micros))]
}

/// Converts microseconds to seconds, in the buckets of [`BOUNDS_MICROS`].
fn histogram(micros: &Histogram) -> Sample {
    let bounds = BOUNDS_MICROS.into_iter().map(|bound| float(bound) / 1e6).chain([f64::INFINITY]);
    let mut buckets: Vec<(f64, u64)> = bounds.map(|bound| (bound, 0)).collect();
    for (end, count) in micros.buckets() {
        buckets[BOUNDS_MICROS.partition_point(|bound| *bound < end)].1 += count;
    }
    Sample::Histogram { buckets, sum: float(micros.sum()) / 1e6 }
}

fn seconds(millis: u64) -> f64 {
    float(millis) / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_family_is_documented() {
        let page = include_str!("../../../../docs/metrics.md");
        for (family, _) in FAMILIES {
            let suffix = if family.kind == Kind::Counter { "_total" } else { "" };
            let row = format!("| `{}{suffix}` | {} |", family.name, family.kind.name());
            assert!(page.contains(&row), "docs/metrics.md lacks {row}");
            assert!(family.name.starts_with("starling_"), "{}", family.name);
            assert!(family.help.ends_with('.'), "{}", family.name);
        }
        assert_eq!(page.matches("| `starling_").count(), FAMILIES.len());
    }
}
