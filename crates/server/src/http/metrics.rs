//! The node's metrics: one table of families, and where their numbers come from.
//!
//! Cardinality is bounded by the number of members. Numbers are gathered when they are asked for.

use http::{Exposition, Family, Kind, TextFormat};
use node::{ClockStatus, Histogram, VerificationStatus};
use storage::Usage;

use crate::admin::status::PeerReport;
use crate::clock;
use crate::shared::Shared;

macro_rules! families {
    ($($constant:ident = $kind:ident $name:literal [$unit:literal] $help:literal;)*) => {
        $(const $constant: &Family = &Family {
            name: $name, kind: Kind::$kind, unit: $unit, help: $help,
        };)*
        /// Every family, in the order of the text.
        #[cfg(test)]
        const FAMILIES: &[&Family] = &[$($constant),*];
    };
}

families! {
    BUILD = Gauge "starling_build_info" [""] "Always 1; the labels say which release runs.";
    SHARDS = Gauge "starling_shards" [""] "Shards that this node owns.";
    ELEMENTS = Gauge "starling_elements" [""] "Live versions that this node holds.";
    CLIENTS = Gauge "starling_clients" [""] "Connected clients, by protocol.";
    DISK_LOW = Gauge "starling_disk_low" [""]
        "1 while too little space is free: reads, removals and repair go on, writes are refused.";
    DISK_LASTS = Gauge "starling_disk_lasts_seconds" ["seconds"]
        "Estimated time until writes are refused for lack of space, at the recent rate.";
    UNAVAILABLE = Gauge "starling_shards_unavailable" [""]
        "Shards of the cluster with too few reachable owners for a level.";
    UNDER_REPLICATED = Gauge "starling_shards_under_replicated" [""]
        "Shards of the cluster with fewer reachable copies than there should be.";
    DISK_FREE = Gauge "starling_disk_free_bytes" ["bytes"] "Free space of the store's disk.";
    DISK_USED = Gauge "starling_disk_used_bytes" ["bytes"]
        "Disk space used by the store's log and tables.";
    MEMORY = Gauge "starling_store_memory_bytes" ["bytes"] "Memory used by the store.";
    TURNS = Histogram "starling_turn_seconds" ["seconds"]
        "How long turns of the serving thread take: no request is served meanwhile.";
    TURNS_LONG = Counter "starling_turns_long" [""]
        "Turns of more than two milliseconds, by what took longest.";
    CLOCK_AHEAD = Gauge "starling_clock_ahead_seconds" ["seconds"]
        "By how much the machine's wall clock is ahead of those of most members.";
    TIME_CERTAIN = Gauge "starling_time_certain" [""]
        "1 while most members agree on the time, so that data may be removed when it has expired.";
    WAITING = Gauge "starling_calls_waiting" [""] "Calls that wait for other owners.";
    DELIVERED = Counter "starling_delivered" [""]
        "Operations of others applied here, by the path they came.";
    HINTS = Gauge "starling_hints" [""] "Operations kept here for absent owners.";
    HINT_BYTES = Gauge "starling_hint_bytes" ["bytes"] "The size of the hints kept here.";
    HINT_OUTCOMES = Counter "starling_hints_handled" [""] "Hints for other owners, by outcome.";
    REPAIRS = Counter "starling_read_repairs" [""]
        "Read repair activity, by step.";
    LATE = Counter "starling_late_requests" [""]
        "Requests of peers dropped because they had already timed out.";
    INCARNATIONS = Counter "starling_incarnations_begun" [""]
        "Incarnations begun since the start because peers knew more of the one before.";
    LEFTOVERS = Counter "starling_leftovers_removed" [""]
        "Cells of deleted or expired keys and parts of reset counters that were removed.";
    HEDGES = Counter "starling_hedged_reads" [""]
        "Reads sent to a second owner because the first was slow, and those it answered first.";
    PRIMARY_SHARDS = Gauge "starling_shards_primary" [""]
        "Shards on whose keys this node runs the calls in its datacenter.";
    PRIMARIES = Counter "starling_primary_changes" [""]
        "Shards for which this node became or ceased to be primary, by cause.";
    ORDERED = Counter "starling_calls_for_primary" [""]
        "Calls that had to wait until there was a primary, and those forwarded to it.";
    RELAYED = Counter "starling_relayed_copies" [""]
        "Copies of writes for remote owners: passed on by a relay, or sent after all.";
    SNAPSHOT_SYNCS = Counter "starling_snapshot_syncs" [""]
        "Shards copied from another owner by snapshot sync.";
    VERIFIED = Counter "starling_verifications" [""]
        "Comparisons of a shard's rows with another owner's, by how they ended.";
    VERIFIED_AGE = Gauge "starling_verification_age_seconds" ["seconds"]
        "The longest time since any shard was verified equal with one of its other owners.";
    VERIFIED_BYTES = Counter "starling_verification_bytes" ["bytes"]
        "Bytes of verification requests and responses.";
    RESTORED = Counter "starling_restored_versions" [""]
        "Versions that were lost here and were restored from other owners.";
    OFFERED = Counter "starling_offered_versions" [""]
        "Versions offered to owners that seemed to have lost them.";
    DAMAGED = Gauge "starling_damaged_shards" [""]
        "Shards that are quarantined because they are damaged.";
    REPAIRING = Gauge "starling_repairing_shards" [""]
        "Shards with lost rows that may not all be restored yet.";
    LINK_UP = Gauge "starling_link_up" [""] "Whether messages can be sent to a peer.";
    LINK_DROPPED = Counter "starling_link_dropped_messages" [""]
        "Messages to a peer that were dropped because its queue was full.";
    SILENCE = Gauge "starling_peer_silence_seconds" ["seconds"]
        "Time since the last message from a peer.";
    LAG = Gauge "starling_replication_lag_seconds" ["seconds"]
        "Age of the oldest write of this node that a peer lacks.";
    LAG_WRITES = Gauge "starling_replication_lag_writes" [""]
        "Writes of this node that a peer is not known to have.";
    MINTED = Counter "starling_minted" [""] "Operations that this node has minted.";
    CONVERGED = Counter "starling_converged" [""]
        "Operations minted by this node that every owner has.";
    CONVERGENCE = Histogram "starling_convergence_seconds" ["seconds"]
        "Time from a write until the last owner has confirmed it.";
    ANSWER = Histogram "starling_write_answer_seconds" ["seconds"]
        "Time from a write until its reply.";
    ARRIVAL = Histogram "starling_arrival_seconds" ["seconds"]
        "Time from a write on this node until an owner in a datacenter has confirmed it.";
    CONFLICTS = Counter "starling_conflicts" [""]
        "Values that were concurrent with another value here.";
    OVERWRITTEN = Counter "starling_overwritten" [""]
        "Values that lost to a concurrent one and were removed by a later write.";
    COMPARED = Counter "starling_reads_compared" [""] "Reads that asked other owners.";
    STALE = Counter "starling_stale_reads" [""]
        "Compared reads whose key lacked a write here.";
    STALE_AGE = Histogram "starling_stale_read_age_seconds" ["seconds"]
        "Age of the write that a stale read lacked.";
    DIFFERING = Gauge "starling_shards_differing" [""]
        "Shared shards whose clocks differed from a peer's at the last comparison.";
}

/// The bucket bounds of all latency histograms, in microseconds. Recorded values are exact to 1/16.
const BOUNDS_MICROS: [u64; 17] = [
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

/// Labels of a sample.
type Labels<'a> = Vec<(&'a str, &'a str)>;

/// Writes all metrics.
pub(super) fn text(format: TextFormat, shared: &Shared, connections: usize) -> String {
    let mut text = Exposition::new(format);
    let (status, reports) = (shared.introspect().status, shared.peer_reports());
    text.family(BUILD, [([("version", env!("CARGO_PKG_VERSION"))], 1.0)]);
    text.family(SHARDS, unlabelled(status.shard_count as u64));
    text.family(ELEMENTS, unlabelled(status.element_count));
    let clients = [("redis", shared.clients_count()), ("http", connections)];
    text.family(CLIENTS, clients.map(|(name, count)| ([("protocol", name)], float(count as u64))));
    store(&mut text, &shared.usage());
    turns(&mut text, shared);
    coverage(&mut text, shared);
    clock(&mut text, shared.node.borrow().clock_status());
    text.family(WAITING, unlabelled(status.waiting_count as u64));
    let delivered = [
        ("write", status.delivered.by_write),
        ("hint", status.delivered.by_hint),
        ("exchange", status.delivered.by_exchange),
    ];
    text.family(DELIVERED, delivered.map(|(path, count)| ([("path", path)], float(count))));
    text.family(HINTS, unlabelled(status.handoff.hint_count as u64));
    text.family(HINT_BYTES, unlabelled(status.handoff.hint_bytes));
    let hints = &status.handoff.hints;
    let outcomes = [
        ("stored", hints.stored),
        ("replayed", hints.replayed),
        ("covered", hints.covered),
        ("expired", hints.expired),
        ("dropped", hints.dropped),
    ];
    text.family(HINT_OUTCOMES, outcomes.map(by_outcome));
    let repairs = [
        ("sampled", status.repairs.sampled),
        ("stale", status.repairs.behind),
        ("repaired", status.repairs.moved),
    ];
    text.family(REPAIRS, repairs.map(|(step, count)| ([("step", step)], float(count))));
    text.family(LATE, unlabelled(status.late_count));
    text.family(INCARNATIONS, unlabelled(status.incarnations_begun));
    text.family(LEFTOVERS, unlabelled(status.leftovers.removed));
    let hedges = [("sent", status.hedges.asked), ("won", status.hedges.won)];
    text.family(HEDGES, hedges.map(|(step, count)| ([("step", step)], float(count))));
    text.family(PRIMARY_SHARDS, unlabelled(status.primary_count as u64));
    let primaries = &status.primaries;
    let changes =
        [("won", primaries.won), ("lost", primaries.lost), ("handed_over", primaries.handed_over)];
    text.family(PRIMARIES, changes.map(|(cause, count)| ([("cause", cause)], float(count))));
    let ordered = [("waited", primaries.waited), ("forwarded", primaries.forwarded)];
    text.family(ORDERED, ordered.map(by_outcome));
    let copies = [("saved", status.relays.saved), ("resent", status.relays.resent)];
    text.family(RELAYED, copies.map(by_outcome));
    text.family(SNAPSHOT_SYNCS, unlabelled(status.delivered.snapshot_syncs));
    verification(&mut text, &status.verification);
    let peers: Vec<(String, PeerReport)> =
        reports.into_iter().map(|report| (report.id.0.to_string(), report)).collect();
    let mut by_peer = |family: &Family, value: &dyn Fn(&PeerReport) -> Option<f64>| {
        let samples = peers
            .iter()
            .filter_map(|(id, report)| value(report).map(|value| ([("peer", id.as_str())], value)));
        text.family(family, samples);
    };
    by_peer(LINK_UP, &|report| Some(if report.link == "up" { 1.0 } else { 0.0 }));
    by_peer(LINK_DROPPED, &|report| Some(float(report.dropped_count)));
    by_peer(SILENCE, &|report| report.silence_ms.map(|silence| float(silence) / 1000.0));
    by_peer(LAG, &|report| Some(float(report.behind_ms.unwrap_or_default()) / 1000.0));
    by_peer(LAG_WRITES, &|report| Some(float(report.writes_behind)));
    by_peer(DIFFERING, &|report| Some(float(report.shards_differing as u64)));
    convergence(&mut text, shared);
    text.finish()
}

/// The wall clock's offset from the majority, and whether cluster time is certain.
fn clock(text: &mut Exposition, status: ClockStatus) {
    #[expect(clippy::cast_precision_loss, reason = "a span that people read")]
    let ahead_seconds = status.ahead_ms as f64 / 1000.0;
    text.family(CLOCK_AHEAD, [(Labels::new(), ahead_seconds)]);
    text.family(TIME_CERTAIN, [(Labels::new(), f64::from(u8::from(status.is_certain)))]);
}

fn verification(text: &mut Exposition, status: &VerificationStatus) {
    let counts = &status.counts;
    let ends = [
        ("equal", counts.verified),
        ("different", counts.different),
        ("unrepaired", counts.unrepaired),
    ];
    text.family(VERIFIED, ends.map(|(end, count)| ([("result", end)], float(count))));
    let age = status.oldest.map(|since| clock::now().since(since));
    text.family(VERIFIED_AGE, age.map(|age| (Labels::new(), float(age) / 1000.0)));
    text.family(VERIFIED_BYTES, unlabelled(counts.bytes));
    text.family(RESTORED, unlabelled(counts.restored));
    text.family(OFFERED, unlabelled(counts.offered));
    text.family(DAMAGED, unlabelled(status.damaged_count as u64));
    text.family(REPAIRING, unlabelled(status.repairing_count as u64));
}

/// The store's use of disk and memory.
fn store(text: &mut Exposition, usage: &Usage) {
    let memory = usage.rows_bytes + usage.cache_bytes + usage.other_bytes;
    text.family(DISK_LOW, unlabelled(u64::from(usage.is_disk_low)));
    text.family(DISK_FREE, unlabelled(usage.disk_free_bytes));
    text.family(DISK_USED, unlabelled(usage.log_bytes + usage.table_bytes));
    text.family(MEMORY, unlabelled(memory as u64));
}

/// Shard availability, and the time until the disk is full.
fn coverage(text: &mut Exposition, shared: &Shared) {
    let coverage = shared.node.borrow().coverage();
    let levels = coverage.unavailable.iter();
    text.family(
        UNAVAILABLE,
        levels.map(|(level, count)| ([("level", level.name())], float(*count as u64))),
    );
    text.family(UNDER_REPLICATED, unlabelled(coverage.under_replicated() as u64));
    let lasts = shared.space.full_in_ms(shared.config.disk_free_min);
    text.family(DISK_LASTS, lasts.map(|lasts| (Labels::new(), float(lasts) / 1000.0)));
}

/// The duration of turns, and the causes of long ones.
fn turns(text: &mut Exposition, shared: &Shared) {
    let turns = shared.profile.turns();
    let bounds = BOUNDS_MICROS.map(|bound| float(bound) / 1e6);
    let sum = float(turns.sum()) / 1e6;
    text.histograms(TURNS, &bounds, [(Labels::new(), in_buckets(&turns), sum)]);
    let long = shared.profile.long();
    text.family(TURNS_LONG, long.map(|(by, count)| ([("by", by)], float(count))));
}

/// What the ledger has measured.
fn convergence(text: &mut Exposition, shared: &Shared) {
    let seen = shared.introspect();
    let ledger = &seen.ledger;
    text.family(MINTED, unlabelled(ledger.minted));
    text.family(CONVERGED, unlabelled(ledger.converged));
    let bounds = BOUNDS_MICROS.map(|bound| float(bound) / 1e6);
    let times = |histogram: &Histogram| (in_buckets(histogram), float(histogram.sum()) / 1e6);
    let mut whole = |family, histogram| {
        let (counts, sum) = times(histogram);
        text.histograms(family, &bounds, [(Labels::new(), counts, sum)]);
    };
    whole(CONVERGENCE, &ledger.everywhere);
    whole(ANSWER, &ledger.answered);
    whole(STALE_AGE, &ledger.reads.age);
    let here = shared.config.own().datacenter.as_str();
    let arrivals = ledger.arrivals.iter().map(|(there, arrivals)| {
        let (counts, sum) = times(&arrivals.heard);
        ([("from", here), ("to", there.as_str())], counts, sum)
    });
    text.histograms(ARRIVAL, &bounds, arrivals);
    text.family(CONFLICTS, unlabelled(seen.conflicts));
    text.family(OVERWRITTEN, unlabelled(seen.losers_removed));
    text.family(COMPARED, unlabelled(ledger.reads.compared));
    text.family(STALE, unlabelled(ledger.reads.stale));
}

/// The count of each bucket of `BOUNDS_MICROS`, followed by the overflow bucket.
fn in_buckets(histogram: &Histogram) -> Vec<u64> {
    let mut counts = vec![0; BOUNDS_MICROS.len() + 1];
    for (end, count) in histogram.buckets() {
        counts[BOUNDS_MICROS.partition_point(|bound| *bound < end)] += count;
    }
    counts
}

const fn by_outcome((outcome, count): (&str, u64)) -> ([(&str, &str); 1], f64) {
    ([("outcome", outcome)], float(count))
}

fn unlabelled<'a>(count: u64) -> [(Labels<'a>, f64); 1] {
    [(Labels::new(), float(count))]
}

/// Counts above 2^53 lose precision, which is harmless in a graph.
#[expect(clippy::cast_precision_loss, reason = "said above")]
pub(super) const fn float(count: u64) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_family_is_documented_and_named_by_its_unit() {
        let page = include_str!("../../../../docs/metrics.md");
        for family in FAMILIES {
            let suffix = if family.kind == Kind::Counter { "_total" } else { "" };
            let row = format!("| `{}{suffix}` | {} |", family.name, family.kind.name());
            assert!(page.contains(&row), "docs/metrics.md lacks {row}");
            assert!(family.name.starts_with("starling_"), "{}", family.name);
            assert!(family.name.ends_with(family.unit), "{}", family.name);
            assert!(family.help.ends_with('.'), "{}", family.name);
        }
        assert_eq!(page.matches("| `starling_").count(), FAMILIES.len());
    }
}
