//! Mutation tests: every deliberate bug must be caught, by its seed in `mutations.txt`.

use kit::Mutant;
use node::Mutation as M;

use super::aims::aimed_at;
use super::profile;
use crate::{Mutation, Plan, run_plan};

/// How many seeds a search tries. A mutation that needs more than 20 should get a staged scenario,
/// or a world in `aims`.
const SEEDS_MAX: u64 = 600;

/// Any violation counts.
const ANY: &str = "";

/// A mutation that is caught by a violation that `says` something, in the world that is aimed at
/// it, or else in a profile.
fn mutant(mutation: Mutation, profile_name: &'static str, says: &'static str) -> Mutant {
    let world = if aimed_at(mutation, 0).is_some() { "its own world" } else { profile_name };
    let run = move |seed, enabled| {
        let setup = aimed_at(mutation, seed).unwrap_or_else(|| profile(profile_name).variant(seed));
        let mut plan = Plan::draw(seed, setup);
        plan.setup.mutation = enabled;
        run_plan(&plan).map(drop).map_err(|violation| violation.to_string())
    };
    Mutant::new(format!("{mutation:?} in {world}"), mutation, run).failing_with(says).or_assertion()
}

/// The last proposal of a primary that leaves reaches its heir after that has sealed its actor. Few
/// plans allow for that, so the faults and commands are fixed, and the seed varies only the timing.
fn proposal_after_the_seal() -> Mutant {
    const PLAN: u64 = 1_799_140_448_479;
    let mutation = Mutation::Node(M::HeldAfterFreeze);
    let run = |seed, enabled| {
        let mut plan = Plan::draw(PLAN, profile("truncated").setup(PLAN));
        plan.seed = seed;
        plan.setup.mutation = enabled;
        run_plan(&plan).map(drop).map_err(|violation| violation.to_string())
    };
    Mutant::new(format!("{mutation:?} in its own plan"), mutation, run).failing_with("late write")
}

fn mutants_of_the_node() -> Vec<Mutant> {
    let mut all = Vec::new();
    let mut add = |profile_name, says, mutations: &[M]| {
        all.extend(mutations.iter().map(|it| mutant(Mutation::Node(*it), profile_name, says)));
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

    // These test the search for an order, so neither another checker nor an assertion counts.
    let no_order = "linearizability: no order";
    add("failover", no_order, &[M::PrimaryBypassed]);
    add("failover", no_order, &[M::LeaseTooLong, M::RefusalEndsLease]);

    // All these rules converge, so only the named check counts.
    let causal = "causal order";
    add("mixed", causal, &[M::AfterPerShard, M::OwnOrderOnly, M::DependenciesIgnored]);
    add("mixed", causal, &[M::FetchedByCell, M::KeyFetchedEarly, M::PageByShard]);
    add("mixed", causal, &[M::OwnPredecessorOmitted, M::OwnOperationsOnly]);
    add("applications", causal, &[M::PageCutAnywhere]);
    add("truncated", causal, &[M::DisorderUnsaid, M::SkippedTakenForWhole]);
    add("truncated", Mutant::ASSERTION, &[M::DisorderSaidLate]);
    all
}

#[test]
#[ignore = "runs in CI"]
fn recorded_seeds_catch_their_mutations() {
    let mut all = mutants_of_the_node();
    all.push(proposal_after_the_seal());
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
        let mut setup = profile("failover").variant(seed);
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
