//! Mutation tests: every deliberate bug must be caught.

use std::panic::{AssertUnwindSafe, catch_unwind};

use sim::{Mutation, Plan, Profile, run_plan};

/// The maximum number of seeds that a mutation may survive.
const SEEDS_MAX: u64 = 4_000;

/// The profiles that are tried in rotation.
const PROFILES: [&str; 3] = ["small", "mixed", "true_clocks"];

fn plan(number: u64) -> (Plan, &'static str) {
    let count = PROFILES.len() as u64;
    let name = PROFILES[usize::try_from(number % count).expect("a small number")];
    let profile = Profile::named(name).expect("the profile exists");
    let seed = number / count;
    (Plan::draw(seed, profile.variant(seed)), name)
}

/// Runs a plan with a mutation; returns how it was caught, if it was.
fn how_caught(mut plan: Plan, mutation: Mutation) -> Option<String> {
    plan.setup.mutation = Some(mutation);
    match catch_unwind(AssertUnwindSafe(|| run_plan(&plan))) {
        Ok(outcome) => outcome.err().map(|violation| violation.to_string()),
        Err(_) => Some("an assertion of the node".into()),
    }
}

/// Seeds that have caught most mutations; tried first for speed.
const LIKELY: [u64; 15] = [0, 1, 3, 5, 7, 12, 25, 33, 34, 48, 61, 193, 235, 1639, 2821];

fn check_caught(mutation: Mutation) {
    // With `STARLING_SEEDS` set, skip the likely seeds to measure how many a search takes.
    let first = if std::env::var("STARLING_SEEDS").is_ok() { &[][..] } else { &LIKELY[..] };
    let caught = first.iter().copied().chain(0..SEEDS_MAX).find_map(|number| {
        let (plan, name) = plan(number);
        how_caught(plan, mutation).map(|how| (number, name, how))
    });
    let (number, name, how) =
        caught.unwrap_or_else(|| panic!("{mutation:?} survived {SEEDS_MAX} seeds"));
    let how: String = how.chars().take(90).collect();
    println!("{mutation:?}: caught by seed {number} ({name}): {how}");
    let (plan, name) = plan(number);
    assert_eq!(run_plan(&plan).err(), None, "{name}: seed {number} fails without the mutation");
}

#[test]
fn driver_mutations_are_caught() {
    Mutation::OF_DRIVERS.into_iter().for_each(check_caught);
    // Peers report which dots a node has used. If all were restored from backups of different ages,
    // only a new incarnation prevents reuse.
    check_caught_in("echoes", Mutation::IncarnationKept, 306, 2_000);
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

/// Membership mutations, each with a profile and a seed known to catch it.
const OF_MEMBERS: [(node::Mutation, &str, u64); 5] = [
    (node::Mutation::DroppedEarly, "members", 0),
    (node::Mutation::LevelInOldOwnersOnly, "churn", 22),
    (node::Mutation::ServedBeforeReady, "members", 11),
    (node::Mutation::IdReused, "members", 0),
    (node::Mutation::DetectorRemoves, "members", 0),
];

#[test]
fn membership_mutations_are_caught() {
    assert_eq!(OF_MEMBERS.map(|(mutation, ..)| mutation), node::Mutation::OF_MEMBERS);
    for (mutation, name, known) in OF_MEMBERS {
        check_caught_in(name, Mutation::Node(mutation), known, 200);
    }
}

/// Checks that a profile catches a mutation with the seed `known` or one of the first `count`
/// seeds.
fn check_caught_in(name: &str, mutation: Mutation, known: u64, count: u64) {
    let mut seeds = std::iter::once(known).chain(0..count);
    let profile = Profile::named(name).expect("the profile exists");
    let draw = |seed| Plan::draw(seed, profile.variant(seed));
    let caught = seeds.find_map(|seed| how_caught(draw(seed), mutation).map(|how| (seed, how)));
    let (seed, how) = caught.unwrap_or_else(|| panic!("{mutation:?} survived all seeds ({name})"));
    println!("{mutation:?}: caught by seed {seed} ({name}): {how}");
    assert_eq!(run_plan(&draw(seed)).err(), None, "seed {seed} fails without the mutation");
}

#[test]
fn primary_mutations_are_caught() {
    check_caught_in("ordered", Mutation::Node(node::Mutation::PrimaryBypassed), 28, 400);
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
            M::GiftReadFromGiver | M::GiftToldEarly => 1,
            M::GenerationReused => 11,
            M::DebtIgnored => 57,
            M::EmptyGiftNotWritten => 149,
            // These need a rare order of arrival or minutes of time; the node's tests stage them.
            M::BoundedValueIsNet | M::AccountsSweptEarly => continue,
            _ => 0,
        };
        check_caught_in("sellout", Mutation::Node(mutation), known, 1_000);
    }
}

#[test]
fn time_mutations_are_caught() {
    for mutation in node::Mutation::OF_TIME {
        check_caught_in("clocks", Mutation::Node(mutation), 0, 400);
    }
}

#[test]
fn snapshot_sync_mutations_are_caught() {
    for mutation in node::Mutation::OF_ECHOES {
        check_caught_in("echoes", Mutation::Node(mutation), 11, 400);
    }
    for mutation in node::Mutation::OF_SNAPSHOT_SYNCS {
        check_caught_in("behind", Mutation::Node(mutation), 186, 400);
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
