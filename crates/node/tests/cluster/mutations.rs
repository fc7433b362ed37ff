//! The mutations that random faults catch here. Those with a staged scenario need no seed.

use crate::levels;

const SEEDS_MAX: u64 = 200;

#[test]
#[ignore = "runs in CI"]
fn recorded_seeds_catch_their_mutations() {
    let mutants: Vec<_> = levels::mutants().collect();
    kit::check_recorded_seeds("tests/cluster/mutations.txt", &mutants, SEEDS_MAX);
}
