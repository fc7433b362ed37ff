//! How far a node's writes have replicated, as JSON: a part of `STARLING STATUS`.

use http::documents::cluster::{Convergence, Times};
use node::{Histogram, Introspection, PeerLag};
use serde_json::{Map, Value, json};

/// Describes what the node has measured. Times are in microseconds.
pub(crate) fn describe(seen: &Introspection) -> Convergence {
    let ledger = &seen.ledger;
    let arrivals = ledger.arrivals.iter().map(|(datacenter, arrivals)| {
        let sides = json!({
            "heard_us": describe_times(&arrivals.heard),
            "age_on_arrival_us": describe_times(&arrivals.ages),
        });
        (datacenter.clone(), sides)
    });
    let counters = json!({
        "minted": ledger.minted,
        "converged": ledger.converged,
        "answered_us": describe_times(&ledger.answered),
        "datacenters": arrivals.collect::<Map<_, _>>(),
        "peers": ledger.peers.iter().map(describe_lag).collect::<Vec<_>>(),
        "closed_by_answer": ledger.closed_by_answer,
        "closed_by_clock": ledger.closed_by_clock,
        "conflicts": seen.conflicts,
        "losers_removed": seen.losers_removed,
        "reads_compared": ledger.reads.compared,
        "reads_stale": ledger.reads.stale,
        "reads_unknown": ledger.reads.unknown,
        "possible_age_ms": ledger.reads.possible_age_ms,
        "stale_age_us": describe_times(&ledger.reads.age),
        "exchange": {
            "lag_ms": seen.lag_ms,
            "applied": seen.status.exchange.applied,
            "duplicates": seen.status.exchange.duplicates,
            "rounds_differing": seen.status.exchange.rounds_differing,
        },
    });
    Convergence { open: ledger.open, everywhere_us: describe_times(&ledger.everywhere), counters }
}

fn describe_lag(lag: &PeerLag) -> Value {
    json!({
        "node": lag.id.0,
        "writes_behind": lag.writes_behind,
        "behind_us": lag.behind_micros,
        "heard_us": describe_times(&lag.heard),
    })
}

fn describe_times(times: &Histogram) -> Times {
    Times {
        count: times.count(),
        p50: times.quantile(0.5),
        p95: times.quantile(0.95),
        p99: times.quantile(0.99),
        max: times.max(),
    }
}
