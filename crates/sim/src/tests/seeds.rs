//! Random worlds: three seeds of every profile, and a range of each in CI.
//!
//! `STARLING_SEEDS` and `STARLING_FIRST_SEED` choose other ranges. A failure prints a command to
//! replay it; add `STARLING_TRACE=1` for every event.

use std::process::Command;

use api::Consistency;
use causality::{ContextKey, NodeId};
use node::{Config, CoordinationConfig, MemberConfig};

use super::aims::with_sole_owners;
use super::{budget, profile};
use crate::{Change, Plan, Profile, Report, Setup, Violation, replay, run_plan, shrink};

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|text| text.parse().ok())
}

/// Shrinks a failure, prints it and panics. `environment` chooses its profile for a replay.
fn fail(environment: &str, failed: &Plan, found: &Violation) -> ! {
    budget::lift();
    let (plan, violation) = shrink(failed, found, 300);
    println!("shrunk to {} commands and {} faults:", plan.ask_count(), plan.fault_count());
    let mut lines = Vec::new();
    let outcome = replay(&plan, |line| lines.push(line.to_owned()));
    println!("{violation}");
    assert_eq!(outcome.err(), Some(violation), "a smaller plan fails as it did before");
    let skipped = if number("STARLING_TRACE").is_some() { 0 } else { lines.len().max(60) - 60 };
    lines.iter().skip(skipped).for_each(|line| println!("{line}"));
    let replay = format!("{environment} STARLING_SEED={}", failed.seed);
    panic!("{found}\n  replay: {replay} cargo test -p starling-sim environment -- --nocapture");
}

fn pass(name: &str, seed: u64) -> Report {
    pass_plan(name, &Plan::draw(seed, profile(name).setup(seed)))
}

fn pass_plan(name: &str, plan: &Plan) -> Report {
    let environment = format!("STARLING_PROFILE={name}");
    run_plan(plan).unwrap_or_else(|violation| fail(&environment, plan, &violation))
}

/// Two seeds run the configuration that ships, and one a variant.
fn check_three(name: &str) {
    let promised_count: usize = (1..=3).map(|seed| pass(name, seed).promised_count).sum();
    assert!(promised_count > 0, "no command was acknowledged");
}

/// Runs a seed again in a new process, where even the program itself has other addresses.
fn check_repeats(name: &str, seed: u64, report: &Report) {
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.args(["seed_from_the_environment", "--nocapture"]).env_remove("STARLING_VARIANT");
    test.env("STARLING_PROFILE", name).env("STARLING_SEED", seed.to_string());
    let printed = String::from_utf8(test.output().unwrap().stdout).unwrap();
    let expected = format!("{report:#?}");
    assert!(printed.contains(&expected), "seed {seed} gave {expected}, and then {printed}");
}

/// Runs enough seeds of a profile to check also that its faults leave something to be checked.
fn check_range(name: &str, count: u64, promised_percent: usize) {
    let count = number("STARLING_SEEDS").unwrap_or(count);
    let mut changes = Vec::new();
    let (mut promised, mut attempted, mut slowest_ms, mut events) = (0, 0, 0, 0);
    let (mut ordered, mut open, mut excused) = (0, 0, 0);
    let first = number("STARLING_FIRST_SEED").unwrap_or(4);
    for seed in first..first + count {
        let report = pass(name, seed);
        if seed == first {
            check_repeats(name, seed, &report);
        }
        promised += report.promised_count;
        attempted += report.attempted_count;
        ordered += report.ordered_count;
        open += report.open_count;
        excused += report.excused_count;
        events += report.event_count;
        slowest_ms = report.converged_after_ms.max(slowest_ms);
        changes.extend(report.changes);
    }
    println!(
        "{name}: {count} seeds, {events} events, {promised} of {attempted} commands \
         acknowledged, converged within {slowest_ms} ms; {ordered} calls ordered, {open} open, \
         {excused} excused"
    );
    let is_searched = ["applications", "ordeal", "failover"].contains(&name);
    assert!(!is_searched || 3 * ordered > excused, "less than a quarter was searched");
    assert!(promised * 100 >= attempted * promised_percent, "too few commands were acknowledged");
    if name == "churn" && count >= 18 {
        let made = |kind| changes.iter().filter(|change| **change == kind).count();
        let lost = made(Change::Remove) + made(Change::Replace);
        let planned = [Change::Join, Change::Leave, Change::Reshard].map(made);
        assert!(lost > 1 && planned.iter().all(|count| *count > 5), "too few changes: {changes:?}");
    }
}

macro_rules! profiles {
    ($($name:ident: $count:literal seeds, $percent:literal % acknowledged;)*) => {
        mod three {
            $(#[test]
            fn $name() {
                super::check_three(stringify!($name));
            })*
        }

        mod range {
            $(#[test]
            #[ignore = "runs in CI"]
            fn $name() {
                super::check_range(stringify!($name), $count, $percent);
            })*
        }

        #[test]
        fn every_profile_is_tested() {
            let mut names = Profile::ALL.map(|profile| profile.name);
            names.sort_unstable();
            assert_eq!(names, [$(stringify!($name)),*]);
        }
    };
}

profiles! {
    applications: 12 seeds, 40 % acknowledged;
    backups: 8 seeds, 30 % acknowledged;
    behind: 12 seeds, 40 % acknowledged;
    calm: 8 seeds, 95 % acknowledged;
    churn: 18 seeds, 51 % acknowledged;
    clocks: 8 seeds, 40 % acknowledged;
    connections: 8 seeds, 80 % acknowledged;
    deposed: 4 seeds, 30 % acknowledged;
    documents: 6 seeds, 20 % acknowledged;
    echoes: 20 seeds, 40 % acknowledged;
    editors: 12 seeds, 40 % acknowledged;
    failover: 8 seeds, 40 % acknowledged;
    homes: 8 seeds, 40 % acknowledged;
    large: 8 seeds, 20 % acknowledged;
    linearizable: 4 seeds, 40 % acknowledged;
    members: 8 seeds, 40 % acknowledged;
    mixed: 24 seeds, 40 % acknowledged;
    narrow: 32 seeds, 40 % acknowledged;
    ordeal: 8 seeds, 40 % acknowledged;
    ordered: 8 seeds, 40 % acknowledged;
    sellout: 4 seeds, 40 % acknowledged;
    sessions: 12 seeds, 40 % acknowledged;
    small: 32 seeds, 40 % acknowledged;
    stock: 4 seeds, 40 % acknowledged;
    true_clocks: 32 seeds, 40 % acknowledged;
    truncated: 16 seeds, 40 % acknowledged;
    watched: 4 seeds, 30 % acknowledged;
    wilder: 4 seeds, 20 % acknowledged;
}

#[test]
fn seed_from_the_environment() {
    let (Some(seed), Ok(name)) = (number("STARLING_SEED"), std::env::var("STARLING_PROFILE"))
    else {
        return;
    };
    let draw = if number("STARLING_VARIANT").is_some() { Profile::variant } else { Profile::setup };
    let plan = Plan::draw(seed, draw(&profile(&name), seed));
    println!("{:#?}", pass_plan(&name, &plan));
    if number("STARLING_TRACE").is_some() {
        replay(&plan, |line| println!("{line}")).expect("it has just passed");
    }
}

/// Applications use keys of any slots together.
#[test]
#[ignore = "runs in CI"]
fn further_nodes_keep_atomicity_across_slots() {
    let mut changes = Vec::new();
    for seed in 0..number("STARLING_SEEDS").map_or(3, |count| count / 10) {
        let drawn = profile("failover").variant(seed).shipped();
        let plan = Plan::draw(seed, Setup { faults: vec!["members"], ..drawn });
        changes.extend(pass_plan("failover", &plan).changes);
    }
    assert!(changes.contains(&Change::Join), "{changes:?}");
}

#[test]
#[ignore = "runs in CI"]
fn a_sole_owner_commits_its_writes_while_members_change() {
    let mut changes = Vec::new();
    for seed in 0..number("STARLING_SEEDS").unwrap_or(8) {
        changes.extend(pass_plan("members", &Plan::draw(seed, with_sole_owners(seed))).changes);
    }
    assert!(changes.contains(&Change::Join), "{changes:?}");
}

/// The clock goes back in two shards of four, after an object of the log has been lost.
#[test]
#[ignore = "runs in CI"]
fn a_restore_steps_over_a_loss_between_the_bases_of_its_shards() {
    pass("backups", 1_799_080_386_051);
}

/// The bucket fails between an archive's label and its copy, and the run ends soon after.
#[test]
#[ignore = "runs in CI"]
fn an_archive_has_both_labels_before_it_has_data() {
    pass("backups", 1_799_136_109_404);
}

#[test]
fn three_seeds_of_four_run_the_configuration_that_ships() {
    let member = MemberConfig { id: NodeId(1), datacenter: "d".into(), rack: "r".into() };
    let usual = Config::new(&member, ContextKey::new([1; 16]));
    let consistency = Consistency::default();
    let is_shipped = |setup: &Setup| {
        let ops_given_max = setup.coordination.ops_given_max;
        (setup.shards, setup.replication) == (usual.shard_count, usual.replication)
            && setup.request_timeout_ms == usual.request_timeout_ms
            && setup.exchange_interval_ms == usual.exchange_interval_ms
            && setup.gossip_interval_ms == usual.gossip.interval_ms
            && setup.coordination == CoordinationConfig { ops_given_max, ..usual.coordination }
            && setup.flush == storage::Options::default().flush
            && setup.order == consistency.order
            && (setup.has_churn || setup.levels.contains(&(consistency.read, consistency.write)))
    };
    assert!(is_shipped(&Setup::default()));
    for profile in Profile::ALL {
        let count = (0..400).filter(|seed| is_shipped(&profile.setup(*seed))).count();
        assert!((300..400).contains(&count), "{}: {count} of 400", profile.name);
    }
}

#[test]
fn different_seeds_give_different_runs() {
    assert_ne!(pass("small", 1).trace_hash, pass("small", 2).trace_hash);
}

#[test]
fn tracing_does_not_change_a_run() {
    let plan = Plan::draw(3, profile("small").setup(3));
    let mut lines = 0;
    let traced = replay(&plan, |_| lines += 1);
    assert_eq!(traced, run_plan(&plan));
    assert!(lines > 100);
}

/// Thirty days without one node, while the others restart: nothing is resurrected, nothing is lost.
#[test]
#[ignore = "runs in CI"]
fn a_node_comes_back_after_thirty_days() {
    for seed in 0..number("STARLING_SEEDS").unwrap_or(4).div_ceil(20) {
        let report = pass_plan("away", &Plan::away(seed));
        assert!(report.promised_count * 3 > report.attempted_count);
    }
}
