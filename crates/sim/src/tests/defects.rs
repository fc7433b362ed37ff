//! Every known defect still shows. When one does not, it is mended, and its excuse must be deleted.

use crate::{Defect, Feature as F, Plan, Setup, run_plan};

/// With its features, a defect shows within a few dozen seeds at most.
const SEEDS_MAX: u64 = 200;

/// Where to search for a defect.
struct Search {
    features: &'static [F],
    /// The seed that last showed it. A stale one only costs time.
    first_seed: u64,
}

const fn search_for(defect: Defect) -> Search {
    let (features, first_seed): (&[F], _) = match defect {
        Defect::WritesResent => (&[F::BusyWan, F::Outages], 2),
    };
    Search { features, first_seed }
}

#[test]
#[ignore = "runs in CI"]
fn every_known_defect_shows_in_the_configuration_that_ships() {
    let is_shown = |defect: &Defect| {
        let Search { features, first_seed } = search_for(*defect);
        let shows = |seed: &u64| {
            let setup = Setup::with_only(features, *seed).shipped();
            let report = run_plan(&Plan::draw(*seed, setup));
            let report = report.unwrap_or_else(|found| panic!("{defect:?}, seed {seed}: {found}"));
            report.defects.contains_key(defect)
        };
        (first_seed..first_seed + SEEDS_MAX)
            .find(shows)
            .inspect(|seed| println!("{defect}: seed {seed}"))
            .is_some()
    };
    let unseen = Vec::from_iter(Defect::ALL.into_iter().filter(|defect| !is_shown(defect)));
    assert!(unseen.is_empty(), "no seed shows {unseen:?}: delete what is mended from `Defect`");
}
