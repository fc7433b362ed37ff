//! Mutation tests: every deliberate bug must be caught.

use std::panic::{AssertUnwindSafe, catch_unwind};

use sim::{Mutation, Plan, Profile, Setup, run_plan};

use crate::aims::aimed_at;

/// The maximum number of seeds that a mutation may survive.
const SEEDS_MAX: u64 = 4_000;

/// The profiles that are tried in rotation.
const PROFILES: [&str; 3] = ["small", "mixed", "true_clocks"];

/// Runs a plan with a mutation; returns how it was caught, if it was.
fn how_caught(mut plan: Plan, mutation: Mutation) -> Option<String> {
    plan.setup.mutation = Some(mutation);
    match catch_unwind(AssertUnwindSafe(|| run_plan(&plan))) {
        Ok(outcome) => outcome.err().map(|violation| violation.to_string()),
        Err(_) => Some("an assertion of the node".into()),
    }
}

/// Checks that one of the seeds catches a mutation, and passes without it.
fn search(mutation: Mutation, mut seeds: impl Iterator<Item = u64>, draw: impl Fn(u64) -> Setup) {
    let plan = |seed| Plan::draw(seed, aimed_at(mutation, seed).unwrap_or_else(|| draw(seed)));
    let caught = seeds.find_map(|seed| how_caught(plan(seed), mutation).map(|how| (seed, how)));
    let (seed, how) = caught.unwrap_or_else(|| panic!("{mutation:?} survived all seeds"));
    let how: String = how.chars().take(90).collect();
    println!("{mutation:?}: caught by seed {seed}: {how}");
    assert_eq!(run_plan(&plan(seed)).err(), None, "seed {seed} fails without {mutation:?}");
}

fn profile(name: &str) -> Profile {
    Profile::named(name).expect("the profile exists")
}

fn check_caught(mutation: Mutation) {
    let name = |seed| PROFILES[usize::try_from(seed).expect("a small number") % PROFILES.len()];
    search(mutation, 0..SEEDS_MAX, |seed| profile(name(seed)).variant(seed));
}

#[test]
fn driver_mutations_are_caught() {
    Mutation::OF_DRIVERS.into_iter().for_each(check_caught);
    check_caught(Mutation::IncarnationKept);
}

/// The node's mutations, split to run in parallel.
fn check_part(part: usize) {
    let part = node::Mutation::OF_CALLS.iter().skip(part).step_by(3);
    part.for_each(|mutation| check_caught(Mutation::Node(*mutation)));
}

#[test]
fn coordinator_mutations_are_caught() {
    check_caught(Mutation::Node(node::Mutation::HintCountsAsOwner));
    check_caught(Mutation::Node(node::Mutation::RepeatedAnswerCounts));
    check_caught(Mutation::Node(node::Mutation::RemovalReadsLocalOnly));
}

#[test]
fn membership_mutations_are_caught() {
    for mutation in node::Mutation::OF_MEMBERS {
        check_caught_in("members", Mutation::Node(mutation), 0, 200);
    }
}

/// Checks that a profile catches a mutation with the seed `known` or one of the first `count`
/// seeds.
fn check_caught_in(name: &str, mutation: Mutation, known: u64, count: u64) {
    search(mutation, std::iter::once(known).chain(0..count), |seed| profile(name).variant(seed));
}

#[test]
fn primary_mutations_are_caught() {
    check_caught_in("ordered", Mutation::Node(node::Mutation::PrimaryBypassed), 28, 400);
}

/// Only a history without an order counts, not another checker or an assertion.
#[test]
fn the_search_for_an_order_catches_wrong_rules_of_primaries() {
    use node::Mutation as M;
    let profile = Profile::named("failover").expect("the profile exists");
    let draw = |seed| Plan::draw(seed, profile.variant(seed));
    for (mutation, known) in [
        (M::PrimaryBypassed, 0),
        (M::TermsIgnored, 179),
        (M::PrimaryNotCaughtUp, 1),
        (M::LeaseTooLong, 10),
        (M::VotesForgotten, 409),
        (M::RefusalEndsLease, 10),
    ] {
        let has_no_order = |seed: &u64| {
            let how = how_caught(draw(*seed), Mutation::Node(mutation));
            how.is_some_and(|how| how.starts_with("linearizability: no order"))
        };
        let seed = std::iter::once(known).chain(0..300).find(has_no_order);
        let seed = seed.unwrap_or_else(|| panic!("{mutation:?} survived all seeds"));
        println!("{mutation:?}: caught by seed {seed} (failover)");
        assert_eq!(run_plan(&draw(seed)).err(), None, "seed {seed} fails without the mutation");
    }
}

/// Saying that the order is suspended excuses anything, so it must not be said without need.
#[test]
fn crashes_and_cuts_alone_suspend_no_causal_order() {
    let was_unordered = |seed: u64, mutation| {
        let mut setup = profile("failover").variant(seed);
        setup.datacenters = vec![3; 1 + usize::from(seed.is_multiple_of(2))];
        (setup.faults, setup.mutation) = (vec!["crash", "kill", "cut"], mutation);
        (setup.clients, setup.duration_ms, setup.flush_ms_max) = (8, 6_000, 10);
        setup.coordination.ops_given_max = 1 << 30;
        let mut plan = Plan::draw(seed, setup);
        // A founder that misses the first writes is bootstrapped like any new owner.
        plan.begin_when_ready();
        run_plan(&plan).unwrap().was_unordered
    };
    let suspended: Vec<u64> = (0..24).filter(|seed| was_unordered(*seed, None)).collect();
    assert!(suspended.is_empty(), "seeds {suspended:?}");
    let by_cell = Some(Mutation::Node(node::Mutation::RefilledByCell));
    assert!((0..24).any(|seed| was_unordered(seed, by_cell)));
}

/// All these rules converge, so only the named check counts.
#[test]
fn wrong_rules_of_causal_order_are_caught() {
    use node::Mutation as M;
    for (mutation, name, says, known) in [
        (M::AfterPerShard, "mixed", "causal order", 4),
        (M::OwnOrderOnly, "mixed", "causal order", 0),
        (M::DependenciesIgnored, "mixed", "causal order", 0),
        (M::FetchedByCell, "mixed", "causal order", 8),
        (M::KeyFetchedEarly, "mixed", "causal order", 11),
        (M::PageByShard, "mixed", "causal order", 8),
        (M::PageCutAnywhere, "applications", "causal order", 1),
        (M::DisorderUnsaid, "truncated", "causal order", 0),
        (M::DisorderSaidLate, "truncated", "an assertion", 0),
        (M::OwnPredecessorOmitted, "mixed", "causal order", 0),
        (M::CausesForgottenAtStart, "mixed", "causal order", 27),
        (M::OwnOperationsOnly, "mixed", "causal order", 0),
        (M::SkippedTakenForWhole, "truncated", "causal order", 3),
        (M::PartsSentAlone, "applications", "the accounts hold", 117),
    ] {
        let draw = |seed| Plan::draw(seed, profile(name).variant(seed));
        let is_caught = |seed: &u64| {
            how_caught(draw(*seed), Mutation::Node(mutation)).is_some_and(|how| how.contains(says))
        };
        let seed = std::iter::once(known).chain(0..300).find(is_caught);
        let seed = seed.unwrap_or_else(|| panic!("{mutation:?} survived all seeds"));
        println!("{mutation:?}: caught by seed {seed} ({name})");
        assert_eq!(run_plan(&draw(seed)).err(), None, "seed {seed} fails without the mutation");
    }
}

#[test]
fn wrong_rules_of_withdrawals_are_caught() {
    use node::Mutation::{OldRowsNotRestored, WithdrawnDotsReused};
    for (mutation, known) in [(OldRowsNotRestored, 0), (WithdrawnDotsReused, 4)] {
        check_caught_in("failover", Mutation::Node(mutation), known, 100);
    }
}

#[test]
fn wrong_rules_of_homes_are_caught() {
    let known = [1, 59, 0, 8];
    for (mutation, known) in node::Mutation::OF_HOMES.into_iter().zip(known) {
        check_caught_in("homes", Mutation::Node(mutation), known, 100);
    }
}

#[test]
fn wrong_rules_of_agreement_are_caught() {
    for (mutation, known) in node::Mutation::OF_AGREEMENT.into_iter().zip([12, 1, 1, 1]) {
        check_caught_in("linearizable", Mutation::Node(mutation), known, 100);
    }
}

#[test]
fn application_level_mutations_are_caught() {
    use node::Mutation::{FencedLocally, PrimaryBypassed, WatermarkIgnored};
    for (mutation, known) in [(PrimaryBypassed, 14), (WatermarkIgnored, 4), (FencedLocally, 8)] {
        check_caught_in("applications", Mutation::Node(mutation), known, 100);
    }
}

#[test]
fn wrong_rules_of_connections_are_caught() {
    for mutation in Mutation::OF_CONNECTIONS {
        check_caught_in("connections", mutation, 0, 300);
    }
}

#[test]
fn a_logout_that_is_undone_is_caught() {
    check_caught_in("sessions", Mutation::Node(node::Mutation::OrphansKept), 0, 100);
}

#[test]
fn wrong_rules_of_bounded_counters_are_caught() {
    use node::Mutation as M;
    for mutation in M::OF_BOUNDED {
        let known = match mutation {
            M::GiftReadFromGiver | M::GiftToldEarly => 5,
            M::GenerationReused => 11,
            // These need a rare order of arrival or minutes of time; the node's tests stage them.
            M::BoundedValueIsNet
            | M::AccountsSweptEarly
            | M::DebtIgnored
            | M::EmptyGiftNotWritten => continue,
            _ => 0,
        };
        check_caught_in("sellout", Mutation::Node(mutation), known, 1_000);
    }
}

#[test]
fn wrong_rules_of_backups_are_caught() {
    let known = [20, 11, 35, 21, 75, 5, 80, 41, 14, 1, 22, 2, 61, 14];
    for (mutation, known) in archive::Mutation::ALL.into_iter().zip(known) {
        check_caught_in("backups", Mutation::Archive(mutation), known, 300);
    }
    check_caught_in("backups", Mutation::Node(node::Mutation::TentativeArchived), 6, 300);
}

#[test]
fn time_mutations_are_caught() {
    for mutation in node::Mutation::OF_TIME {
        check_caught_in("clocks", Mutation::Node(mutation), 0, 400);
    }
}

#[test]
fn snapshot_sync_mutations_are_caught() {
    for mutation in node::Mutation::OF_SNAPSHOT_SYNCS {
        check_caught_in("behind", Mutation::Node(mutation), 0, 400);
    }
}

#[test]
fn node_mutations_are_caught_part_1() {
    check_part(0);
}

#[test]
fn node_mutations_are_caught_part_2() {
    check_part(1);
}

#[test]
fn node_mutations_are_caught_part_3() {
    check_part(2);
}
