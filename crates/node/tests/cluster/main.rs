//! In-process clusters with virtual time, message delay, message loss and partitions.

#![expect(unreachable_pub, reason = "a test binary exports nothing")]
#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

mod actor_retirement;
mod batches;
mod behaviour;
mod bounded;
mod busy;
mod causal;
mod clocks;
mod commits;
mod contacts;
mod contexts;
mod costs;
mod damage;
mod documents;
mod doubts;
mod exchange;
mod hedges;
mod hints;
mod homes;
mod hostile_peers;
mod incarnations;
mod lasting;
mod ledger;
mod leftovers;
mod levels;
mod lineages;
mod liveness;
mod long_partition;
mod mutations;
mod net;
mod pipelines;
mod point_operations;
mod primaries;
mod ranks;
mod readiness;
mod reads;
mod repairs;
mod scenarios;
mod sessions;
mod settings;
mod shards;
mod staleness;
mod streams;
mod transactions;
mod turns;
mod types;
mod verification;
mod views;
mod waits;
mod windows;

// Use the server's allocator: with the system one, a fifth of the test time goes to allocation.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
