//! Random worlds: a seed of every profile, and a range of `mixed` in CI.
//!
//! A failure prints a command to replay it; add `STARLING_TRACE=1` for every event.

use std::process::Command;
use std::sync::Mutex;

use api::Consistency;
use causality::{ContextKey, NodeId};
use node::{Config, CoordinationConfig, MemberConfig};

use super::aims::{failover, with_sole_owners};
use super::fresh::Tally;
use super::{budget, number, profile};
use crate::{
    Change, Feature, Noise, Plan, Profile, Report, Setup, Violation, Workload, replay, run_plan,
    shrink,
};

/// Shrinks a failure, prints it and panics. `environment` chooses its profile for a replay.
fn fail(environment: &str, failed: &Plan, found: &Violation) -> ! {
    budget::lift();
    let (plan, violation) = shrink(failed, found, 300);
    println!("shrunk to {} commands and {} faults:", plan.ask_count(), plan.fault_count());
    let mut lines = Vec::new();
    let outcome = replay(&plan, |line| lines.push(line.to_owned()));
    println!("{violation}");
    assert_eq!(outcome.err(), Some(violation), "a smaller plan fails as it did before");
    lines.iter().skip(lines.len().saturating_sub(60)).for_each(|line| println!("{line}"));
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

/// Runs a seed again in a new process, where even the program itself has other addresses.
fn check_repeats(name: &str, seed: u64, report: &Report) {
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.args(["seed_from_the_environment", "--nocapture"]);
    test.env("STARLING_PROFILE", name).env("STARLING_SEED", seed.to_string());
    let printed = String::from_utf8(test.output().unwrap().stdout).unwrap();
    let expected = format!("{report:#?}");
    assert!(printed.contains(&expected), "seed {seed} gave {expected}, and then {printed}");
}

/// Runs a third of the profiles, each with a seed of its own.
fn check_profiles(third: usize) {
    for (seed, profile) in (1..).zip(Profile::all()).skip(third).step_by(3) {
        let report = pass(profile.name, seed);
        assert!(report.attempted_count > 0, "`{}` has sent no command", profile.name);
    }
}

#[test]
fn a_seed_of_each_profile_of_the_first_third() {
    check_profiles(0);
}

#[test]
fn a_seed_of_each_profile_of_the_second_third() {
    check_profiles(1);
}

#[test]
fn a_seed_of_each_profile_of_the_last_third() {
    check_profiles(2);
}

/// Also checks that the faults leave something to be checked.
#[test]
#[ignore = "runs in CI"]
fn a_range_of_seeds() {
    let seeds = Mutex::new(100..280);
    let tally = Tally::of(Profile::MIXED, &|| seeds.lock().unwrap().next());
    tally.print();
    tally.assert_passed(Profile::MIXED);
    let sum = |count: fn(&Report) -> usize| tally.reports.iter().map(count).sum::<usize>();
    let promised_count = sum(|report| report.promised_count);
    let attempted_count = sum(|report| report.attempted_count);
    let ordered_count = sum(|report| report.ordered_count);
    let excused_count = sum(|report| report.excused_count);
    println!(
        "{promised_count} of {attempted_count} commands acknowledged; {ordered_count} calls \
         ordered, {excused_count} excused"
    );
    assert!(3 * ordered_count > excused_count, "less than a quarter was searched");
    assert!(promised_count * 100 >= attempted_count * 40, "too few commands were acknowledged");
    let changes = Vec::from_iter(tally.reports.iter().flat_map(|report| &report.changes));
    let made = |kind| changes.iter().filter(|change| ***change == kind).count();
    let lost = made(Change::Remove) + made(Change::Replace);
    let planned = [Change::Join, Change::Leave, Change::Reshard].map(made);
    assert!(lost > 1 && planned.iter().all(|count| *count > 5), "too few changes: {changes:?}");
}

#[test]
#[ignore = "runs in CI"]
fn without_faults_nearly_every_command_is_acknowledged() {
    let reports = Vec::from_iter((4..12).map(|seed| pass("calm", seed)));
    let promised_count: usize = reports.iter().map(|report| report.promised_count).sum();
    let attempted_count: usize = reports.iter().map(|report| report.attempted_count).sum();
    assert!(promised_count * 100 >= attempted_count * 95, "{promised_count} of {attempted_count}");
}

#[test]
#[ignore = "runs in CI"]
fn a_seed_gives_the_same_run_in_another_process() {
    for (seed, profile) in (40..).zip(Profile::all()) {
        check_repeats(profile.name, seed, &pass(profile.name, seed));
    }
}

#[test]
fn seed_from_the_environment() {
    let Some(seed) = number("STARLING_SEED") else { return };
    let name = std::env::var("STARLING_PROFILE").unwrap_or_else(|_| Profile::MIXED.name.into());
    let plan = Plan::draw(seed, profile(&name).setup(seed));
    println!("{:?}", plan.setup);
    if number("STARLING_TRACE").is_some() {
        // It comes first, since an assertion of the product would leave nothing to shrink.
        _ = replay(&plan, |line| println!("{line}"));
    }
    println!("{:#?}", pass_plan(&name, &plan));
}

/// Applications use keys of any slots together.
#[test]
#[ignore = "runs in CI"]
fn further_nodes_keep_atomicity_across_slots() {
    let mut changes = Vec::new();
    for seed in 0..number("STARLING_SEEDS").map_or(3, |count| count / 10) {
        let drawn = failover(seed).shipped();
        let plan = Plan::draw(seed, Setup { faults: vec!["members"], ..drawn });
        changes.extend(pass_plan("failovers", &plan).changes);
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
    for profile in Profile::all() {
        let count = (0..400).filter(|seed| is_shipped(&profile.setup(*seed))).count();
        assert!((300..400).contains(&count), "{}: {count} of 400", profile.name);
    }
}

fn small(seed: u64) -> Plan {
    Plan::draw(seed, Setup { shards: 4, ..Setup::default() })
}

#[test]
fn different_seeds_give_different_runs() {
    assert_ne!(run_plan(&small(1)).unwrap().trace_hash, run_plan(&small(2)).unwrap().trace_hash);
}

#[test]
fn tracing_does_not_change_a_run() {
    let plan = small(3);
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

/// A follower once counted the pieces of a proposal, and took a repeated one for one that was lost.
#[test]
fn proposals_in_pieces_cross_links_that_lose_and_repeat() {
    marks::check!(piece_out_of_turn);
    for seed in 0..2 {
        let mut setup = Setup::with_only(&[Feature::Workload(Workload::Applications)], seed);
        setup = Setup { datacenters: vec![3], fault_every_ms: None, ..setup.shipped() };
        setup.noise = Noise { lost_permille: 50, doubled_permille: 300, ..Noise::default() };
        setup.limits.message_size_max = 64;
        pass_plan("mixed", &Plan::draw(seed, setup));
    }
}

#[test]
fn a_promise_from_before_a_rank_opens_no_term() {
    marks::check!(promise_predates_rank);
    let faults = vec!["amnesia", "primary", "slow"];
    let drawn = profile("lost_disks").setup(22);
    let setup = Setup { shards: 4, datacenters: vec![3], faults, ..drawn };
    pass_plan("lost_disks", &Plan::draw(22, setup));
}

/// The write ran twice: as its sender repeated it, and as the former primary passed it on.
#[test]
fn a_fenced_write_that_has_waited_is_not_passed_on_to_the_next_primary() {
    marks::check!(fenced_write_sent_back);
    pass("mixed", 36_000_002);
}

/// The follower said that it had applied the proposal, dropped it, and came back without it.
#[test]
fn a_follower_whose_disk_fails_keeps_the_committed_proposal_and_does_not_count() {
    marks::check!(broken_replica_kept_proposal);
    pass("mixed", 32_001_096);
}

/// Each node of a datacenter that was still being bootstrapped repaired from afar by itself.
#[test]
fn a_new_datacenter_shares_one_stream_over_a_busy_link() {
    marks::check!(backlog_announced);
    pass("mixed", 37_001_830);
}

/// The exchange repaired writes that were only queued, which made the queue longer.
#[test]
#[ignore = "runs in CI"]
fn repairs_beside_snapshots_do_not_keep_a_busy_link_full() {
    marks::check!(exchange_awaits_stream);
    pass("mixed", 37_001_913);
}

/// The search gave up on a history that needs none of its 32 open writes.
#[test]
#[ignore = "runs in CI"]
fn open_writes_do_not_hide_a_plain_order() {
    pass("mixed", 42_001_044);
}

/// The window between two neighbours carried less than the load.
#[test]
#[ignore = "runs in CI"]
fn a_world_with_a_busy_link_can_carry_its_load_to_followers() {
    marks::check!(backlog_drained_under_load);
    pass("mixed", 42_000_447);
}

/// Slow nodes never got out of their overload. A new home asked for all shards again whenever its
/// reads timed out, and a winner that stood for further shards fell silent in those it had won.
#[test]
#[ignore = "runs in CI"]
fn repeated_reads_and_elections_do_not_keep_slow_nodes_overloaded() {
    marks::check!(new_home_defers_repeated_read);
    marks::check!(stood_while_opening);
    pass("mixed", 40_000_722);
}

#[test]
fn a_reset_that_is_undone_out_of_order_is_counted() {
    marks::check!(increment_overtook_its_race);
    pass("mixed", 12_003_151);
}

#[test]
fn a_page_whose_first_operation_meets_damage_makes_its_replica_unordered() {
    marks::check!(page_met_failed_store);
    pass("mixed", 29_000_670);
}

#[test]
fn a_node_that_leaves_hands_off_the_revocation_that_only_it_holds() {
    marks::check!(departed_node_holds_users);
    pass("mixed", 14_000_913);
}

#[test]
fn a_restore_steps_over_a_loss_that_lies_between_its_bases() {
    marks::check!(restore_stepped_over_a_loss);
    let faults = vec!["date", "crash"];
    let setup = Setup { shards: 4, datacenters: vec![3], faults, ..profile("backups").setup(339) };
    pass_plan("backups", &Plan::draw(339, setup));
}

#[test]
fn the_feed_brings_back_the_keys_that_live_again_when_the_time_is_set_back() {
    marks::check!(feed_revived_keys);
    let faults = vec!["jump", "cut"];
    let fault_every_ms = Some(200);
    let drawn = profile("backups").setup(34);
    let setup = Setup { shards: 1, datacenters: vec![1, 1], faults, fault_every_ms, ..drawn };
    pass_plan("backups", &Plan::draw(34, setup));
}

#[test]
fn an_archiver_on_a_detour_still_takes_a_new_base() {
    marks::check!(detour_ended_by_break);
    let faults = vec!["amnesia", "cut", "crash"];
    let drawn = profile("backups").setup(166);
    let setup = Setup { shards: 4, datacenters: vec![1, 1], faults, ..drawn };
    pass_plan("backups", &Plan::draw(166, setup));
}
