//! Tables of recorded seeds: for each deliberate bug, a seed on which the checkers catch it.
//!
//! A change of timing gives every seed another run. A row that no longer catches its bug fails the
//! test at once. Seeds are searched for only with `STARLING_REWRITE=1`, which writes the table.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Mutex;
use std::{env, fs, io, thread};

const REWRITE: &str = "STARLING_REWRITE=1 cargo test --workspace recorded_seeds -- --ignored";

/// A deliberate bug, and the runs that should catch it.
pub struct Mutant {
    name: String,
    run: Box<dyn Fn(u64, Rule) -> Result<(), String> + Sync>,
    /// Only a failure that contains this text counts.
    failure: &'static str,
    /// Whether a panic counts too.
    may_assert: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Rule {
    Right,
    Mutated,
}

impl Mutant {
    /// What a run that panics has failed with.
    pub const ASSERTION: &str = "an assertion";

    /// `run` runs a seed, with the mutation or without.
    pub fn new<M: Copy + Sync + 'static>(
        name: String,
        mutation: M,
        run: impl Fn(u64, Option<M>) -> Result<(), String> + Sync + 'static,
    ) -> Self {
        let run = move |seed, rule| run(seed, (rule == Rule::Mutated).then_some(mutation));
        Self { name, run: Box::new(run), failure: "", may_assert: false }
    }

    /// Counts only failures that contain a text, to test one checker among several.
    #[must_use]
    pub fn failing_with(self, failure: &'static str) -> Self {
        Self { failure, ..self }
    }

    /// Counts a panic too, for a bug that an assertion of the product may notice first.
    #[must_use]
    pub fn or_assertion(self) -> Self {
        Self { may_assert: true, ..self }
    }

    /// Whether a seed fails with the mutation; it must then pass without.
    fn is_caught(&self, seed: u64) -> bool {
        let outcome = catch_unwind(AssertUnwindSafe(|| (self.run)(seed, Rule::Mutated)));
        let outcome = outcome.unwrap_or_else(|panic| {
            if self.may_assert { Err(Self::ASSERTION.into()) } else { resume_unwind(panic) }
        });
        let is_caught = outcome.is_err_and(|failure| failure.contains(self.failure));
        if is_caught {
            let name = &self.name;
            assert_eq!((self.run)(seed, Rule::Right), Ok(()), "seed {seed} fails without {name}");
        }
        is_caught
    }

    fn search(&self, seeds_max: u64) -> Option<u64> {
        // The test harness would hold `eprintln!` back until the search is over.
        _ = writeln!(io::stderr(), "searching for a seed: {}", self.name);
        // One seed that fails without its mutation must not cost the seeds found for all others.
        let search = || (0..seeds_max).find(|seed| self.is_caught(*seed));
        catch_unwind(AssertUnwindSafe(search)).unwrap_or_default()
    }
}

/// Checks that the table at `path` has exactly these mutants, each with a seed that catches it.
/// A search tries `seeds_max` seeds.
pub fn check_recorded_seeds(path: &str, mutants: &[Mutant], seeds_max: u64) {
    let is_rewriting = env::var_os("STARLING_REWRITE").is_some();
    let table = fs::read_to_string(path).unwrap_or_default();
    let caught = catch_all(&table, mutants, is_rewriting.then_some(seeds_max));
    let names = mutants.iter().map(|mutant| mutant.name.as_str());
    let survivors: Vec<&str> = names.filter(|name| !caught.contains_key(name)).collect();
    let mut expected = format!("# Written by {REWRITE}\n");
    expected.extend(caught.iter().map(|(name, seed)| format!("{name}: {seed}\n")));
    if is_rewriting {
        fs::write(path, expected).unwrap();
        assert!(survivors.is_empty(), "{survivors:#?} panic, or survive {seeds_max} seeds");
    } else {
        assert!(survivors.is_empty(), "{path} has stale seeds: {survivors:#?}\nRun {REWRITE}");
        assert!(table == expected, "{path} is out of date. Run {REWRITE}");
    }
}

/// Returns the mutants that are caught, each with its seed. Uses all cores.
fn catch_all<'a>(
    table: &str,
    mutants: &'a [Mutant],
    seeds_max: Option<u64>,
) -> BTreeMap<&'a str, u64> {
    let rows: BTreeMap<&str, &str> = table.lines().filter_map(|row| row.split_once(": ")).collect();
    let queue = Mutex::new(mutants.iter());
    let next = || queue.lock().unwrap().next();
    let caught = Mutex::new(BTreeMap::new());
    let work = || {
        while let Some(mutant) = next() {
            let name = mutant.name.as_str();
            let recorded = rows.get(name).and_then(|seed| seed.parse().ok());
            let confirmed = recorded.filter(|seed| mutant.is_caught(*seed));
            if let Some(seed) = confirmed.or_else(|| mutant.search(seeds_max?)) {
                let twin = caught.lock().unwrap().insert(name, seed);
                assert_eq!(twin, None, "two mutants are named {name}");
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    caught.into_inner().unwrap()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fails_on_odd_seeds(seed: u64, mutation: Option<()>) -> Result<(), String> {
        if mutation.is_some() && seed % 2 == 1 { Err("a lost write".into()) } else { Ok(()) }
    }

    #[test]
    fn only_the_named_failure_counts() {
        let mutant = || Mutant::new("odd".into(), (), fails_on_odd_seeds);
        assert!(mutant().failing_with("lost").is_caught(1));
        assert!(!mutant().failing_with(Mutant::ASSERTION).is_caught(1));
    }

    #[test]
    #[should_panic = "the harness"]
    fn a_panic_is_no_catch_unless_that_is_said() {
        let panics = |_, mutation: Option<()>| mutation.map_or(Ok(()), |()| panic!("the harness"));
        assert!(Mutant::new("asserted".into(), (), panics).or_assertion().is_caught(1));
        Mutant::new("broken".into(), (), panics).is_caught(1);
    }

    #[test]
    #[should_panic = "seed 1 fails without broken"]
    fn a_seed_that_always_fails_proves_nothing() {
        Mutant::new("broken".into(), (), |_, _| Err("always".into())).is_caught(1);
    }

    #[test]
    fn a_stale_or_missing_seed_catches_nothing_unless_a_search_is_asked_for() {
        let mutant = |name: &str| Mutant::new(name.into(), (), fails_on_odd_seeds);
        let mutants = ["fresh", "missing", "stale"].map(mutant);
        let table = "fresh: 7\nstale: 4\n";
        assert_eq!(catch_all(table, &mutants, None), [("fresh", 7)].into());
        let found = [("fresh", 7), ("missing", 1), ("stale", 1)];
        assert_eq!(catch_all(table, &mutants, Some(2)), found.into());
    }
}
