//! Runs many seeds on all cores, and says what they have reached.
//!
//! - `STARLING_SEEDS` or `STARLING_MINUTES` say how many, and `STARLING_FIRST_SEED` which.
//! - `STARLING_PROFILE` chooses a profile other than `mixed`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant, SystemTime};
use std::{fs, thread};

use super::number;
use crate::{Plan, Profile, Report, run_plan};

/// The marks that only staged tests reach, each with the reason.
const STAGED_MARKS: &str = include_str!("staged_marks.txt");

/// So many seeds must reach every other mark.
const LONG_RUN_COUNT: u64 = 5_000;
/// A run of so many minutes goes on until it has those seeds, however slow its machine is.
const LONG_RUN_MINUTES: u64 = 30;

/// What some seeds have done.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) reports: Vec<Report>,
    /// By seed.
    pub(super) failures: BTreeMap<u64, String>,
    /// The seeds that have hit each mark.
    marks: BTreeMap<&'static str, Vec<u64>>,
}

impl Tally {
    /// Runs the seeds that `next_seed` gives, on all cores.
    pub(super) fn of(profile: Profile, next_seed: &(dyn Fn() -> Option<u64> + Sync)) -> Self {
        let tally = Mutex::new(Self::default());
        let work = || {
            while let Some(seed) = next_seed() {
                let plan = Plan::draw(seed, profile.setup(seed));
                let (outcome, marks) = marks::reached_by(|| run_catching(&plan));
                tally.lock().unwrap().add(seed, outcome, &marks);
            }
        };
        thread::scope(|scope| {
            for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
                scope.spawn(work);
            }
        });
        tally.into_inner().unwrap()
    }

    fn add(&mut self, seed: u64, outcome: Result<Report, String>, marks: &[&'static str]) {
        for mark in marks {
            self.marks.entry(mark).or_default().push(seed);
        }
        match outcome {
            Ok(report) => self.reports.push(report),
            Err(failure) => {
                println!("seed {seed}: {failure:.600}");
                self.failures.insert(seed, failure);
            }
        }
    }

    fn seeds_count(&self) -> u64 {
        (self.reports.len() + self.failures.len()) as u64
    }

    /// Prints how many seeds have reached each mark.
    pub(super) fn print(&self) {
        println!("of {} seeds, so many have reached each mark:", self.seeds_count());
        let seeds_of = |mark: &str| self.marks.get(mark).map_or(&[][..], Vec::as_slice);
        let mut marks = marks_in_sources();
        marks.sort_unstable();
        marks.sort_by_key(|mark| Reverse(seeds_of(mark).len()));
        for mark in marks {
            let seeds = seeds_of(&mark);
            let first = seeds.first().map_or(String::new(), |seed| format!(", first {seed}"));
            let note = if staged_marks().any(|it| it == mark) { " (staged)" } else { "" };
            println!("{:>7}  {mark}{note}{first}", seeds.len());
        }
    }

    /// Fails if any seed has.
    pub(super) fn assert_passed(&self, profile: Profile) {
        let seeds = Vec::from_iter(self.failures.keys());
        assert!(
            seeds.is_empty(),
            "these seeds fail: {seeds:?}\n  replay: STARLING_PROFILE={} STARLING_SEED=... \
             cargo test -p starling-sim environment -- --nocapture",
            profile.name
        );
    }
}

/// Runs a plan. An assertion of the product is a failure like any other.
fn run_catching(plan: &Plan) -> Result<Report, String> {
    let outcome = catch_unwind(AssertUnwindSafe(|| run_plan(plan))).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        format!("an assertion: {}", text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("?"))
    })?;
    outcome.map_err(|violation| violation.to_string())
}

/// The name of each `marks::hit!` in the sources of the product and the simulator.
fn marks_in_sources() -> Vec<String> {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let entries_of = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten();
    let others = entries_of(crates).filter(|entry| entry.file_name() != "marks");
    let mut paths = Vec::from_iter(others.map(|entry| entry.path().join("src")));
    let mut marks = Vec::new();
    while let Some(path) = paths.pop() {
        paths.extend(entries_of(&path).map(|entry| entry.path()));
        let text = fs::read_to_string(&path).unwrap_or_default();
        let calls = text.split(concat!("marks::hit", "!(")).skip(1);
        marks.extend(calls.filter_map(|call| Some(call.split_once(')')?.0.to_owned())));
    }
    marks
}

fn staged_marks() -> impl Iterator<Item = &'static str> {
    let rows = STAGED_MARKS.lines().filter(|line| !line.starts_with('#'));
    rows.filter_map(|row| Some(row.split_once(": ")?.0))
}

#[test]
fn marks_are_unique_and_those_called_staged_exist() {
    let mut marks = BTreeSet::new();
    for mark in marks_in_sources() {
        assert!(marks.insert(mark.clone()), "two branches have the mark `{mark}`");
    }
    for mark in staged_marks() {
        assert!(marks.contains(mark), "staged_marks.txt has `{mark}`, and no branch has");
    }
}

/// Does nothing unless it is given a number of seeds or of minutes.
#[test]
#[expect(clippy::disallowed_methods, reason = "real time decides only how many seeds run")]
fn fresh_seeds() {
    let (count, minutes) = (number("STARLING_SEEDS"), number("STARLING_MINUTES"));
    if count.is_none() && minutes.is_none() {
        return;
    }
    let profile =
        std::env::var("STARLING_PROFILE").map_or(Profile::MIXED, |it| super::profile(&it));
    let unused = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() * 1_000;
    let first = number("STARLING_FIRST_SEED").unwrap_or(unused);
    let end = minutes.map(|minutes| Instant::now() + Duration::from_mins(minutes));
    let count_min = if minutes >= Some(LONG_RUN_MINUTES) { LONG_RUN_COUNT } else { 0 };
    let begun_count = AtomicU64::new(0);
    println!("seeds of `{}` from {first}", profile.name);
    let tally = Tally::of(profile, &|| {
        let index = begun_count.fetch_add(1, Relaxed);
        let is_over = count.is_some_and(|count| index >= count)
            || index >= count_min && end.is_some_and(|end| Instant::now() >= end);
        (!is_over).then_some(first + index)
    });
    tally.print();
    tally.assert_passed(profile);
    if tally.seeds_count() >= LONG_RUN_COUNT && profile.name == Profile::MIXED.name {
        let mut missed = marks_in_sources();
        missed.retain(|mark| !tally.marks.contains_key(mark.as_str()));
        missed.retain(|mark| !staged_marks().any(|staged| staged == mark));
        assert!(missed.is_empty(), "no seed has reached these marks: {missed:?}");
    }
}
