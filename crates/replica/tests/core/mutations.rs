//! The suite must catch every mutation.

use kit::Mutant;
use replica::Mutation;

use crate::models::run;
use crate::sim::Profile;

/// A seed takes milliseconds, and its run does not depend on the node's timing.
const SEEDS_MAX: u64 = 20_000;

fn mutant(mutation: Mutation, profile: Profile, profile_name: &str) -> Mutant {
    let name = format!("{mutation:?} in {profile_name}");
    Mutant::new(name, mutation, move |seed, mutation| run(seed, profile, mutation)).or_assertion()
}

macro_rules! caught {
    ($($mutation:ident in $profile:ident;)*) => {
        #[test]
        #[ignore = "runs in CI"]
        fn recorded_seeds_catch_their_mutations() {
            let all = [$(mutant(Mutation::$mutation, Profile::$profile, stringify!($profile))),*];
            kit::check_recorded_seeds("tests/core/mutations.txt", &all, SEEDS_MAX);
        }

        #[test]
        fn every_mutation_is_listed() {
            // The last is caught in `cutoffs`.
            let listed = [$(Mutation::$mutation),*, Mutation::CutByArrival];
            for mutation in Mutation::ALL {
                assert!(listed.contains(&mutation), "{mutation:?} is not in the suite");
            }
        }
    };
}

caught! {
    ContextCountsAsApplied in OPLOG;
    GoneForgotten in OPLOG;
    DeadNeedsNoEvidence in OPLOG;
    TruncatedMeansSuperseded in MIX;
    ClockJoinedAtEnd in OPLOG;
    ClockJoinedUnseen in OPLOG;
    LoserDropped in OPLOG;
    ClearForgotten in CLEAR;
    ExpiredDroppedEarly in EXPIRY;
    JoinIgnoresClears in CLEAR;
    JoinIgnoresGone in MIX;
    FloorsNotRaised in MIX;
    SnapshotNotFrozen in MIX;
    NoReplay in MIX;
    ReplacesAlways in MIX;
    InstalledUnsaved in CRASH;
    SavedBehind in CRASH;
    DroppedWhileSaved in CRASH;
    SourceUnverified in LOSS;
    ReinstatedUnproven in LOSS;
    FreezeIgnored in SEALING;
    SealedIncomplete in SEALING;
    DotReused in CRASH;
    KeysEqualUnseen in KEYED;
    KeysWithoutClears in KEYED;
    BulkClearDropsUnseen in LARGE;
}
