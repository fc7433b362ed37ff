//! Membership churn under writes: joins, leaves, removals, replacements, crashes and partitions.
//!
//! For every seed: no write acknowledged by a quorum is lost, and later quorum reads return it.
//! Counters count every acknowledged increment once. At the end all nodes agree on the members,
//! each shard is identical on its owners and absent elsewhere, and only members that the operator
//! removed have left. Every mutation violates one of these.
//!
//! `STARLING_SEEDS` sets the number of seeds; `STARLING_SEED` runs one.

mod checks;
mod clients;
mod machine;
mod planned;
mod returning;
mod sim;

use node::Mutation;

use sim::Sim;

/// Runs one seed; the error describes the violation.
fn run(seed: u64, mutation: Option<Mutation>) -> Result<sim::Tally, String> {
    let mut sim = Sim::start(seed, mutation);
    sim.churn()?;
    sim.settle()?;
    checks::everything(&mut sim)?;
    Ok(sim.tally)
}

fn seeds(default: u64) -> std::ops::Range<u64> {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    match number("STARLING_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("STARLING_SEEDS").unwrap_or(default),
    }
}

#[test]
fn membership_churn_loses_no_acknowledged_write() {
    let mut total = sim::Tally::default();
    for seed in seeds(11) {
        let tally = run(seed, None);
        let tally = tally.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        total.add(&tally);
    }
    println!("{total:?}");
    if seeds(11).count() > 5 {
        assert!(total.acked * 2 > total.attempted, "too few calls succeeded: {total:?}");
        let did_all = total.joined > 5 && total.left > 5 && total.removed + total.replaced > 1;
        assert!(did_all, "{total:?}");
    }
}

/// Each mutation with a seed known to catch it, which is tried first.
const MUTATIONS: [(Mutation, u64); Mutation::OF_MEMBERS.len()] = [
    (Mutation::DroppedEarly, 0),
    (Mutation::LevelInOldOwnersOnly, 29),
    (Mutation::ServedBeforeReady, 18),
    (Mutation::IdReused, 0),
    (Mutation::DetectorRemoves, 0),
];

#[test]
fn every_membership_mutation_is_caught() {
    for (mutation, known) in MUTATIONS {
        let mut seeds = [known].into_iter().chain(0..300);
        let is_caught =
            |seed: &u64| run(*seed, Some(mutation)).is_err() && run(*seed, None).is_ok();
        let caught = seeds.find(is_caught);
        assert!(caught.is_some(), "{mutation:?} was not caught by any of 300 seeds");
        println!("{mutation:?}: caught by seed {caught:?}");
    }
    assert!(Mutation::OF_MEMBERS.iter().all(|one| MUTATIONS.iter().any(|(wrong, _)| wrong == one)));
}

#[test]
fn the_same_seed_gives_the_same_run() {
    assert_eq!(run(3, None), run(3, None));
}
