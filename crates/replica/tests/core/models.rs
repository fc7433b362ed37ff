//! The models: profiles of random steps over the real code, invariants after every step.
//!
//! `STARLING_SEEDS=20000 cargo test --release -p starling-replica` runs the large budget;
//! `STARLING_SEED=17 STARLING_PROFILE=mix cargo test -p starling-replica trace -- --nocapture`
//! replays one.

use crate::checks::{check, check_healed};
use crate::sim::{CheckResult, Profile, Sim};
use replica::Mutation;

/// Runs one seed; the error describes the first violation.
pub fn run(seed: u64, profile: Profile, mutation: Option<Mutation>) -> CheckResult {
    let mut sim = Sim::new(seed, profile, mutation);
    let outcome = run_sim(&mut sim);
    for line in &sim.trace {
        println!("{line}");
    }
    outcome
}

fn run_sim(sim: &mut Sim) -> CheckResult {
    for _ in 0..sim.profile.steps {
        sim.step()?;
        check(sim)?;
    }
    sim.heal()?;
    check_healed(sim)
}

fn seed_count(default: u64) -> u64 {
    std::env::var("STARLING_SEEDS").ok().and_then(|n| n.parse().ok()).unwrap_or(default)
}

fn check_profile(name: &str, profile: Profile) {
    let seeds = seed_count(600);
    for seed in 0..seeds {
        if let Err(found) = run(seed, profile, None) {
            panic!("profile {name}, seed {seed}: {found}");
        }
    }
    println!("profile {name}: {seeds} seeds");
}

#[test]
fn log_exchange() {
    check_profile("oplog", Profile::OPLOG);
}

#[test]
fn whole_key_clears() {
    check_profile("clear", Profile::CLEAR);
}

#[test]
fn clears_of_a_large_key() {
    check_profile("large", Profile::LARGE);
}

#[test]
fn log_exchange_mixed_with_snapshot_sync() {
    check_profile("mix", Profile::MIX);
}

#[test]
fn crashes_with_lost_tails() {
    check_profile("crash", Profile::CRASH);
}

#[test]
fn silently_lost_versions() {
    check_profile("loss", Profile::LOSS);
}

#[test]
fn expiry_with_skewed_clocks() {
    check_profile("expiry", Profile::EXPIRY);
}

#[test]
fn retired_actors_are_sealed() {
    check_profile("sealing", Profile::SEALING);
}

#[test]
fn per_key_exchange() {
    check_profile("keyed", Profile::KEYED);
}

#[test]
#[ignore = "runs in CI"]
fn all_faults_combined() {
    check_profile("all", Profile::ALL);
}

#[test]
#[ignore = "runs in CI"]
fn all_faults_combined_with_per_key_exchange() {
    check_profile("all-keyed", Profile::ALL_KEYED);
}

/// Seeds that once failed. Changes to the step generator may have altered these runs, but they are
/// cheap to keep.
#[test]
fn regression_seeds() {
    let seeds = [
        // An expired version was replayed after a crash at an older horizon, and lost.
        ("all", 4),
        // A row lost at the source during a snapshot was mistaken for a deletion.
        ("loss", 178),
        // A replica served a snapshot before its accepted loss was repaired.
        ("loss", 924),
        // An actor sealed with no dots was not recorded as sealed.
        ("sealing", 15),
        // Two frozen actors waited for each other's evidence for ever.
        ("crash", 901),
        // A joiner had not learnt the sealing limits and accepted a dot beyond them.
        ("all", 1224),
        // The same, via a replica frozen by a new round after an earlier one ended elsewhere.
        ("all-keyed", 485),
        // The range deletion of keyspace 0 took the expiry index of the other keyspaces with it.
        ("keyed", 0),
    ];
    for (name, seed) in seeds {
        let profile = Profile::named(name).unwrap();
        assert_eq!(run(seed, profile, None), Ok(()), "profile {name}, seed {seed}");
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    // The trace, the operations, and the state after every step and after healing.
    let record = |seed| {
        let mut sim = Sim::new(seed, Profile { is_traced: true, ..Profile::ALL }, None);
        let state = |sim: &Sim| {
            let summaries: Vec<_> = sim.nodes.iter().map(|node| node.replica.summary()).collect();
            (sim.rng.get_seed(), sim.network.clone(), summaries)
        };
        let mut states = Vec::new();
        for _ in 0..sim.profile.steps {
            sim.step().unwrap();
            states.push(state(&sim));
        }
        sim.heal().unwrap();
        states.push(state(&sim));
        (sim.trace, sim.ops, states)
    };
    assert_ne!(record(0).0, record(1).0, "the trace depends on the seed");
    for seed in 0..20 {
        assert!(record(seed) == record(seed), "seed {seed}");
    }
}

/// Replays the seed and profile named in the environment, with a line per step.
#[test]
fn trace() {
    let Ok(seed) = std::env::var("STARLING_SEED") else { return };
    let name = std::env::var("STARLING_PROFILE").unwrap_or_else(|_| "all".into());
    let profile = Profile { is_traced: true, ..Profile::named(&name).expect("a known profile") };
    run(seed.parse().expect("a number"), profile, None).unwrap();
}
