//! Scripted scenarios of coordination, which random runs rarely reach.

use api::{CallError, Level, Lifetime, Operation, Outcome, SetCondition};
use node::{Mutation, QuorumMode};
use wire::Kind;

use crate::net::{Net, call, near};
use crate::streams;

/// Makes a test of each scenario, which runs one seed, and one test for CI that runs five more.
macro_rules! scenarios {
    ($($module:ident::$name:ident,)*) => {
        mod first_seed {
            $(#[test]
            fn $name() {
                assert_eq!(crate::$module::$name(0), Ok(()));
            })*
        }

        #[test]
        #[ignore = "runs in CI"]
        fn every_scenario_passes_with_more_seeds() {
            for seed in 1..=5 {
                $(let result = crate::$module::$name(seed);
                assert_eq!(result, Ok(()), "seed {seed} of {}", stringify!($name));)*
            }
        }
    };
}

scenarios! {
    actor_retirement::reads_miss_nothing_while_a_writer_is_retired,
    contexts::unread_siblings_survive,
    exchange::a_small_snapshot_is_asked_for_at_once,
    exchange::comparing_pages_leaves_the_window_open,
    hedges::a_slow_write_runs_once,
    hedges::a_timed_out_call_is_not_run,
    hints::a_hint_outlives_an_owner_that_dies,
    pipelines::calls_keep_their_order,
    reads::a_large_key_is_read_to_its_end,
    reads::a_moved_session_reads_all_its_writes,
    repairs::a_frozen_owner_does_not_block_a_read,
    repairs::a_matching_owner_is_reread_after_a_fetch,
    repairs::quorum_reads_are_monotonic,
    scenarios::a_fallback_counts_for_one_owner,
    scenarios::a_forwarded_write_runs_once,
    scenarios::a_timed_out_write_is_hinted,
    scenarios::fallback_actors_are_not_reused,
    scenarios::hints_are_kept_until_they_are_acknowledged,
    scenarios::local_levels_stay_in_their_datacenter,
    views::a_new_owner_gives_the_last_copy,
    views::a_view_is_acted_on_when_all_have_it,
    views::partitioned_old_owners_still_count,
    streams::a_lost_source_is_replaced_at_once,
    streams::a_subscriber_acknowledges_only_for_itself,
    streams::a_subscriber_passes_the_write_on,
}

fn at(level: Level, operation: Operation) -> api::Call {
    let mut call = call("k", operation);
    (call.read, call.write) = (level, level);
    call
}

fn near_at(level: Level, operation: Operation) -> api::Call {
    api::Call { read: level, write: level, ..near("k", operation) }
}

fn set() -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: b"v".to_vec(), lifetime, condition }
}

fn add() -> Operation {
    Operation::Increment { by: 1 }
}

fn expect(got: &Outcome, expected: &Outcome) -> Result<(), String> {
    if got == expected { Ok(()) } else { Err(format!("{got:?}, not {expected:?}")) }
}

fn refused(outcome: Outcome) -> Result<(), String> {
    match outcome {
        Outcome::Failed(CallError::NotEnoughReplicas { .. }) => Ok(()),
        other => Err(format!("{other:?}, not a refusal")),
    }
}

/// Two of three owners are down; the one fallback node must not count for both.
pub fn a_fallback_counts_for_one_owner(seed: u64) -> Result<(), String> {
    marks::check!(no_fallback_node_left);
    let sloppy = |config: &mut node::Config| config.coordination.quorum = QuorumMode::Sloppy;
    let mut net = Net::start_with(&[4], seed, sloppy);
    let owners = net.owners("k");
    net.isolate(owners[0]);
    net.isolate(owners[1]);
    refused(net.ask(owners[2], at(Level::All, set())))
}

/// Only the owners in the remote datacenter are reachable.
pub fn local_levels_stay_in_their_datacenter(seed: u64) -> Result<(), String> {
    let mut net = Net::start(&[4, 4], seed);
    let owners = net.owners("k");
    let other = net.nodes.keys().copied().find(|node| !owners.contains(node)).unwrap();
    net.isolate_within_datacenter(other);
    refused(net.ask(other, near_at(Level::LocalOne, set())))?;
    expect(&net.ask(other, near_at(Level::One, set())), &Outcome::Done)
}

/// The link to an owner breaks while it executes a forwarded call.
pub fn a_forwarded_write_runs_once(seed: u64) -> Result<(), String> {
    let mut net = Net::start(&[6], seed);
    net.run(2_000);
    let owners = net.owners("k");
    let other = net.nodes.keys().copied().find(|node| !owners.contains(node)).unwrap();
    net.ask_later(other, near_at(Level::All, add()));
    net.run(9);
    let lost = owners[usize::try_from(net.random(0..3)).unwrap()];
    net.cut(other, lost);
    net.run(2_000);
    net.heal();
    net.run(10_000);
    let one = Outcome::Value(b"1".to_vec());
    expect(&net.ask(owners[0], near_at(Level::One, Operation::Get)), &one)
}

/// Messages to the owners are dropped just when their hints are replayed.
pub fn hints_are_kept_until_they_are_acknowledged(seed: u64) -> Result<(), String> {
    let mut net = Net::start(&[6], seed);
    let owners = net.owners("k");
    let other = net.nodes.keys().copied().find(|node| !owners.contains(node)).unwrap();
    owners.iter().for_each(|owner| net.isolate(*owner));
    expect(&net.ask(other, at(Level::Any, set())), &Outcome::Done)?;
    net.heal();
    owners.iter().for_each(|owner| net.mute(*owner));
    net.run(2_500);
    net.unmute_all();
    net.run(120_000);
    let value = Outcome::Value(b"v".to_vec());
    expect(&net.look(owners[1], at(Level::One, Operation::Get)), &value)
}

/// Messages to the owners are dropped while their links stay up.
pub fn a_timed_out_write_is_hinted(seed: u64) -> Result<(), String> {
    marks::check!(overdue_write_hinted);
    let mut net = Net::start(&[6], seed);
    let owners = net.owners("k");
    let other = net.nodes.keys().copied().find(|node| !owners.contains(node)).unwrap();
    net.tap = Some(Box::new(|_, _, message| message.ops().next().is_some()));
    owners.iter().for_each(|owner| net.isolate(*owner));
    let request = net.ask_later(other, at(Level::Any, set()));
    net.heal();
    net.run(5_000);
    net.tap = None;
    net.run(60_000);
    let value = Outcome::Value(b"v".to_vec());
    assert!(net.has_reply(request));
    expect(&net.look(owners[1], at(Level::One, Operation::Get)), &value)
}

/// The same node is a fallback node of the same shard again and again.
pub fn fallback_actors_are_not_reused(seed: u64) -> Result<(), String> {
    marks::check!(fallback_actor_spent);
    let mut net = Net::start(&[6], seed);
    let owners = net.owners("k");
    let other = net.nodes.keys().copied().find(|node| !owners.contains(node)).unwrap();
    for round in 1..=3u8 {
        owners.iter().for_each(|owner| net.isolate(*owner));
        net.ask(other, at(Level::Any, add()));
        net.heal();
        net.run(20_000);
        let sum = Outcome::Value(round.to_string().into_bytes());
        expect(&net.ask(owners[0], at(Level::One, Operation::Get)), &sum)?;
    }
    Ok(())
}

/// A key is deleted through an owner that does not have it yet.
fn a_quorum_delete_reads_a_quorum(seed: u64, mutation: Option<Mutation>) -> Result<(), String> {
    let mut net = Net::start_with(&[3], seed, |config| config.exchange_interval_ms = 10_000_000);
    net.mutate(mutation);
    let owners = net.owners("k");
    net.mute(owners[2]);
    expect(&net.ask(owners[0], near_at(Level::Quorum, set())), &Outcome::Done)?;
    net.unmute_all();
    let mut delete = near("k", Operation::Delete);
    (delete.read, delete.write) = (Level::One, Level::Quorum);
    expect(&net.ask(owners[2], delete), &Outcome::Integer(1))?;
    net.run(60_000);
    expect(&net.ask(owners[1], near_at(Level::All, Operation::Get)), &Outcome::Nothing)
}

/// Checks that a scenario passes, and that it fails with a wrong rule.
fn check(scenario: fn(u64, Option<Mutation>) -> Result<(), String>, wrong: Mutation) {
    (0..6).for_each(|seed| assert_eq!(scenario(seed, None), Ok(()), "seed {seed}"));
    assert!((0..20).any(|seed| scenario(seed, Some(wrong)).is_err()), "{wrong:?} was not caught");
}

#[test]
fn a_delete_removes_the_versions_of_a_quorum() {
    check(a_quorum_delete_reads_a_quorum, Mutation::RemovalReadsLocalOnly);
}

#[test]
fn a_missed_write_makes_no_sibling() {
    check(streams::a_write_waits_for_its_dependencies, Mutation::DependenciesIgnored);
}

/// Regression: a restored fallback node reused dots. Owners discarded those writes as duplicates,
/// so acknowledged writes were lost.
#[test]
fn fallback_writes_survive_repeated_restores_of_one_backup() {
    let mut net = Net::start(&[6], 1);
    let owners = net.owners("k");
    let other = net.nodes.keys().copied().find(|node| !owners.contains(node)).unwrap();
    let write_without_owners = |net: &mut Net, sum: u8| {
        net.run(10_000);
        net.isolate(other);
        net.ask(other, at(Level::Any, add()));
        net.heal();
        net.run(30_000);
        let sum = Outcome::Value(sum.to_string().into_bytes());
        assert_eq!(net.ask(owners[0], at(Level::One, Operation::Get)), sum);
    };
    net.restart_as(other, 63);
    write_without_owners(&mut net, 1);
    let (store, _) = net.backup(other);
    // The third start repeats an incarnation, which only peers can detect.
    for (sum, incarnation) in [(2, 64), (3, 65), (4, 65)] {
        net.restore(other, (store.clone(), causality::Incarnation(incarnation)));
        write_without_owners(&mut net, sum);
    }
}

#[test]
fn a_fallback_actor_whose_seal_is_forgotten_is_retired_after_its_nodes_next_start() {
    let mut net = Net::start(&[6], 1);
    let owners = net.owners("k");
    let other = net.nodes.keys().copied().find(|node| !owners.contains(node)).unwrap();
    net.run(10_000);
    net.isolate(other);
    net.ask(other, at(Level::Any, add()));
    net.tap = Some(Box::new(|_, _, it| it.kind() == Kind::Sealing));
    net.heal();
    net.run(10_000);
    let backups = Vec::from_iter(owners.iter().map(|owner| net.backup(*owner)));
    net.tap = None;
    net.run(30_000);
    assert_eq!(net.fallback_actors(), []);

    owners.iter().for_each(|owner| net.isolate(*owner));
    owners.iter().zip(backups).for_each(|(owner, backup)| net.restore(*owner, backup));
    net.heal();
    net.run(30_000);
    assert_ne!(net.fallback_actors(), []);
    net.restart_as(other, net.incarnation_of(other) + 1);
    net.run(30_000);
    assert_eq!(net.fallback_actors(), []);
    assert_eq!(net.ask(other, at(Level::All, Operation::Get)), Outcome::Value(b"1".into()));
}

/// Seed 1799102517043 of `wilder`: clocks that differ only in what is sealed have equal hashes.
#[test]
fn an_owner_learns_of_seals_from_a_peer_that_fetches() {
    let mut net = Net::start(&[3], 1);
    let [first, restored] = [1, 3].map(crate::net::id);
    let tracks_first = |net: &Net| {
        let shard = usize::from(net.shard_of("k"));
        net.nodes[&restored].open_clocks()[shard].1.iter().any(|it| it.0.node() == first)
    };
    net.ask(first, at(Level::All, add()));
    net.run(5_000);
    let backup = net.backup(restored);
    net.restart_as(first, net.incarnation_of(first) + 1);
    net.run(30_000);
    assert!(!tracks_first(&net));
    net.tap = Some(Box::new(move |from, _, it| {
        from == restored && matches!(it.kind(), Kind::OpsRequest | Kind::Subscribe)
    }));
    net.restore(restored, backup);
    net.run(5_000);
    net.drop_replication(1.0);
    net.ask(restored, near_at(Level::One, add()));
    net.run(10_000);
    assert!(!tracks_first(&net));
}

/// Regression: with a limit of `usize::MAX` the read budget saturated, the difference was counted
/// as elements read, and that counter overflowed.
#[test]
fn the_largest_read_limit_is_usable() {
    let mut net =
        Net::start_with(&[1], 1, |config| config.coordination.command_elements_max = usize::MAX);
    let owner = net.owners("k")[0];
    for sum in 1..=3 {
        assert_eq!(net.ask(owner, at(Level::One, add())), Outcome::Integer(sum));
    }
}

#[test]
fn recurring_fallback_writes_take_few_incarnations() {
    let mut net = Net::start(&[4], 1);
    let owners = net.owners("k");
    let other = net.nodes.keys().copied().find(|node| !owners.contains(node)).unwrap();
    let mut incarnations = std::collections::BTreeSet::new();
    for _ in 0..16 {
        net.isolate(other);
        net.ask(other, at(Level::Any, add()));
        incarnations.insert(net.incarnation_of(other));
        net.heal();
        net.run(10_000);
    }
    assert!(incarnations.len() <= 8, "{incarnations:?}");
    net.run(300_000);
    assert_eq!(net.ask(owners[0], at(Level::One, Operation::Get)), Outcome::Value(b"16".to_vec()));
    assert_eq!(net.fallback_actors(), []);
}
