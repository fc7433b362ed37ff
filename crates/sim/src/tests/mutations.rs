//! Mutation tests: every deliberate bug must be caught, by its seed in `mutations.txt`.

use kit::Mutant;
use node::Mutation as M;

use super::aims::{self, aimed_at, near, only};
use crate::{Feature as F, Mutation, Plan, Profile, Setup, Workload as W, run_plan};

/// How many seeds a search tries. A mutation that needs more than 20 should get a staged scenario,
/// or a world in `aims`.
const SEEDS_MAX: u64 = 600;

/// Any violation counts.
const ANY: &str = "";

/// Draws one of the worlds that several mutations share.
fn world(name: &str, seed: u64) -> Setup {
    match name {
        "small" => aims::small(seed),
        "members" => aims::members(seed),
        "connections" => aims::connections(seed),
        "failover" => aims::failover(seed),
        "sellout" => aims::sellout(seed),
        "linearizable" => aims::linearizable(seed),
        "calls" => near(&[], seed),
        "clocks" => near(&[F::WrongDates], seed),
        "behind" => near(&[F::Snapshots, F::LostDisks], seed),
        "truncated" => near(&[F::Truncation], seed),
        "partition" => Setup::with_only(&[F::Partition], seed).shipped(),
        // While the log is there, the stream replays it in order.
        "resynced" => Setup {
            log_bytes_max: 0,
            ..Setup::with_only(&[F::Partition, F::Snapshots, F::Truncation], seed).shipped()
        },
        "busy link" => Setup::with_only(&[F::BusyWan, F::Outages], seed).shipped(),
        "three datacenters" => Setup { datacenters: vec![1, 1, 1], ..near(&[F::Noise], seed) },
        "homes" => only(&[F::Homes], seed),
        "applications" => only(&[F::Workload(W::Applications), F::Noise], seed),
        "backups" => Setup { shards: 4, ..Profile::named(name).unwrap().setup(seed) },
        _ => panic!("no world `{name}`"),
    }
}

/// A mutation that is caught by a violation that `says` something, in the world that is aimed at
/// it, or else in a shared one.
fn mutant(mutation: Mutation, world_name: &'static str, says: &'static str) -> Mutant {
    let name = if aimed_at(mutation, 0).is_some() { "its own world" } else { world_name };
    let run = move |seed, enabled| {
        let setup = aimed_at(mutation, seed).unwrap_or_else(|| world(world_name, seed));
        let mut plan = Plan::draw(seed, setup);
        plan.setup.mutation = enabled;
        run_plan(&plan).map(drop).map_err(|violation| violation.to_string())
    };
    Mutant::new(format!("{mutation:?} in {name}"), mutation, run).failing_with(says).or_assertion()
}

fn mutants_of_the_node() -> Vec<Mutant> {
    let mut all = Vec::new();
    let mut add = |world_name, says, mutations: &[M]| {
        all.extend(mutations.iter().map(|it| mutant(Mutation::Node(*it), world_name, says)));
    };
    add("small", ANY, &M::OF_CALLS);
    add("small", ANY, &[M::HintCountsAsOwner, M::RepeatedAnswerCounts, M::RemovalReadsLocalOnly]);
    add("members", ANY, &M::OF_MEMBERS);
    add("members", ANY, &[M::SoleOwnerSkipsCommit]);
    add("clocks", ANY, &M::OF_TIME);
    add("behind", ANY, &M::OF_SNAPSHOT_SYNCS);
    add("homes", ANY, &M::OF_HOMES);
    add("linearizable", ANY, &M::OF_AGREEMENT);
    add("sellout", ANY, &M::OF_BOUNDED);
    add("applications", ANY, &[M::PrimaryBypassed, M::WatermarkIgnored, M::FencedLocally]);
    add("failover", ANY, &[M::NothingRewound, M::UnfinishedReplayed]);

    // These test one checker each, so no other counts.
    add("failover", "linearizability: no order", &[M::PrimaryBypassed]);
    add("partition", "justified removals", &[M::SilenceIsConsent]);
    add("resynced", ANY, &[M::SpentAnywhere]);
    add("failover", "one lease at a time", &[M::LeaseTooLong, M::RefusalEndsLease]);

    // All these rules converge, so only the named check counts.
    let causal = "causal order";
    add("calls", causal, &[M::AfterPerShard, M::OwnOrderOnly, M::DependenciesIgnored]);
    add("calls", causal, &[M::PageByShard]);
    add("calls", causal, &[M::OwnPredecessorOmitted, M::OwnOperationsOnly]);
    add("applications", causal, &[M::PageCutAnywhere]);
    add("three datacenters", causal, &[M::SkippedCausesUnnamed]);
    add("busy link", "the backlog drains", &[M::WritesResent]);
    add("truncated", causal, &[M::DisorderUnsaid, M::SkippedTakenForWhole]);
    add("truncated", Mutant::ASSERTION, &[M::DisorderSaidLate]);
    all
}

#[test]
#[ignore = "runs in CI"]
fn recorded_seeds_catch_their_mutations() {
    let mut all = mutants_of_the_node();
    all.extend(Mutation::OF_DRIVERS.map(|it| mutant(it, "small", ANY)));
    all.extend(Mutation::OF_CONNECTIONS.map(|it| mutant(it, "connections", ANY)));
    all.extend(Mutation::OF_UNITS.map(|it| mutant(it, "failover", ANY)));
    all.extend(archive::Mutation::ALL.map(|it| mutant(Mutation::Archive(it), "backups", ANY)));
    all.extend(crate::operator::planned::mutants());
    kit::check_recorded_seeds("src/tests/mutations.txt", &all, SEEDS_MAX);
}

/// Saying that the order is suspended excuses anything, so it must not be said without need.
#[test]
#[ignore = "runs in CI"]
fn crashes_and_cuts_alone_suspend_no_causal_order() {
    let was_unordered = |seed: u64| {
        let mut setup = aims::failover(seed);
        setup.datacenters = vec![3; 1 + usize::from(seed.is_multiple_of(2))];
        setup.faults = vec!["crash", "kill", "cut"];
        (setup.clients, setup.duration_ms, setup.flush_ms_max) = (8, 6_000, 10);
        setup.coordination.ops_given_max = 1 << 30;
        // A founder that misses the first writes is bootstrapped like any new owner.
        setup.lossless_ms = Plan::READY_MS;
        let mut plan = Plan::draw(seed, setup);
        plan.begin_when_ready();
        run_plan(&plan).unwrap().was_unordered
    };
    let suspended: Vec<u64> = (0..24).filter(|seed| was_unordered(*seed)).collect();
    assert!(suspended.is_empty(), "seeds {suspended:?}");
}
