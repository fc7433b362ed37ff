//! The end of a long partition: both datacenters go on serving while they catch up.

use storage::Crash;

use super::{Checked, Load, ask, ask_all, check, setup};
use crate::connections::connection::Connection;
use crate::faults::Fault;
use crate::setup::Setup;

const LASTING_MS: u64 = 1_000_000;

/// Keys of each datacenter's backlog.
const KEYS_COUNT: usize = 400;

/// A connection to each datacenter.
type Sides = [Connection; 2];

/// Pages have their real size, so that links limit the catch-up, and not round trips.
fn two_datacenters() -> Setup {
    let datacenters = vec![3, 3];
    Setup { datacenters, shards: 32, is_scaled: false, notice_ms: 500, ..setup(3) }
}

fn partition(load: &mut Load<'_>) -> Result<Sides, String> {
    // The logs soon lack these, so a node with a new disk needs snapshots.
    let client = &mut load.connect(0).connection;
    let lines = (0..200).flat_map(|key| [format!("SET old{key} v"), format!("DEL old{key}")]);
    ask_all(load, client, &Vec::from_iter(lines));
    load.run_for(5_000)?;
    load.world.inject(Fault::cut_off(&[0, 1, 2], load.world.setup, LASTING_MS).into());
    load.run_for(15_000)?;
    Ok([0, 3].map(|at| load.connect(at).connection))
}

/// Ends the partition. Each link between the datacenters carries 2 Mbit/s.
fn heal_slowly(load: &mut Load<'_>) {
    load.world.network.limit(0..3, 3..6, 250);
    load.world.network.limit(3..6, 0..3, 250);
    load.world.end_faults();
}

fn write_backlog(load: &mut Load<'_>, sides: &mut Sides, size: usize) {
    for (side, client) in sides.iter_mut().enumerate() {
        let line = |key| format!("SET {side}:{key} {}", "v".repeat(size));
        for lines in Vec::from_iter((0..KEYS_COUNT).map(line)).chunks(20) {
            assert!(ask_all(load, client, lines).iter().all(|reply| reply == "OK"));
        }
    }
}

/// Serves until the nodes have converged or the time is up; returns which. Each side overwrites the
/// other's keys, as eviction would delete them. No command may wait or fail.
fn serve(load: &mut Load<'_>, span_ms: u64) -> Result<bool, String> {
    load.add_clients([0, 1, 3, 4]);
    let mut writers = [0, 3].map(|at| load.connect(at));
    for _ in 0..span_ms / 40 {
        for (side, writer) in writers.iter_mut().enumerate() {
            load.poll(writer)?;
            if writer.asked.is_none() {
                let key = load.rng.usize(..KEYS_COUNT);
                load.ask(writer, &format!("SET {}:{key} again XX", 1 - side));
            }
        }
        load.run_for(40)?;
        if load.failed_count > 0 {
            return Err("a command has failed".into());
        }
        // The other clients write 64 keys.
        let least = 2 * KEYS_COUNT as u64 + 64;
        if load.world.processes().all(|node| node.data_size().key_count >= least) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn serve_until_converged(load: &mut Load<'_>) -> Checked {
    serve(load, 120_000)?.ok_or_else(|| "the nodes have not converged".into())
}

/// Neither side keeps its log. In odd seeds only one node lacks it, since it gets a new disk.
fn without_logs(seed: u64) -> Setup {
    let setup = two_datacenters();
    if seed % 2 == 1 { setup } else { Setup { log_bytes_max: 1 << 20, ..setup } }
}

fn heal_by_snapshots(seed: u64, setup: &Setup) -> Result<Load<'_>, String> {
    let mut load = Load::start(seed, setup);
    let mut sides = partition(&mut load)?;
    write_backlog(&mut load, &mut sides, 10_000);
    if seed % 2 == 1 {
        load.world.inject(Fault::Wipe { node: 2, span_ms: 100, is_under_way: false.into() }.into());
    }
    load.run_for(12_000)?;
    load.world.network.limit(0..6, 0..6, 10_000);
    heal_slowly(&mut load);
    Ok(load)
}

fn by_snapshots(seed: u64) -> Checked {
    let setup = without_logs(seed);
    let mut load = heal_by_snapshots(seed, &setup)?;
    serve_until_converged(&mut load)?;
    let counts = load.world.processes().map(|node| node.status().delivered.snapshot_syncs);
    let count: u64 = counts.skip(3).sum();
    assert!(count >= 16, "dc2 has taken only {count} snapshots");
    Ok(())
}

/// The node with the new disk sends its snapshots very slowly, while the others send their logs.
fn beside_slow_snapshots(seed: u64) -> Checked {
    let setup = without_logs(2 * seed + 1);
    let mut load = heal_by_snapshots(2 * seed + 1, &setup)?;
    load.world.network.limit(2..3, 3..6, 20);
    serve(&mut load, 10_000).map(drop)
}

#[test]
#[ignore = "runs in CI"]
fn no_write_waits_while_datacenters_catch_up_by_snapshots() {
    marks::check!(snapshot_held_for_followers);
    check(|seed| by_snapshots(2 * seed), 2);
}

#[test]
#[ignore = "runs in CI"]
fn no_write_waits_for_a_followers_slow_snapshot() {
    check(beside_slow_snapshots, 1);
}

/// The primary of dc2 dies in the midst of it, when each follower has shards that the other lacks.
fn failover_between_snapshots(seed: u64) -> Checked {
    let setup = without_logs(seed);
    let mut load = heal_by_snapshots(seed, &setup)?;
    load.run_for(2_500)?;
    fail_over(&mut load)
}

/// The followers do not hear each other at first, so both copy from afar, and one very slowly.
fn failover_beside_a_slow_copy(seed: u64) -> Checked {
    let setup = Setup { shards: 4, ..without_logs(2 * seed) };
    let mut load = heal_by_snapshots(2 * seed, &setup)?;
    load.world.network.limit(0..3, 5..6, 10);
    load.world.inject(Fault::Cut { ways: vec![(4, 5), (5, 4)], span_ms: 6_000 }.into());
    load.run_for(10_000)?;
    fail_over(&mut load)
}

fn fail_over(load: &mut Load<'_>) -> Checked {
    let client = &mut load.connect(4).connection;
    load.crash(&[3], Crash::Process, LASTING_MS);
    let crashed_at = load.world.now;
    while ask(load, client, "SET key value") != "OK" {
        *client = load.connect(4).connection;
        if crashed_at.plus(20_000) < load.world.now {
            break;
        }
    }
    let took_ms = load.world.now.0 - crashed_at.0;
    if took_ms <= 2_500 { Ok(()) } else { Err(format!("the failover took {took_ms} ms")) }
}

#[test]
#[ignore = "runs in CI"]
fn a_failover_does_not_wait_for_the_whole_backlog() {
    marks::check!(remote_snapshot_source_replaced);
    check(failover_between_snapshots, 2);
    check(failover_beside_a_slow_copy, 1);
}

/// The primaries can take the other side's log much faster than their followers.
fn by_log(seed: u64) -> Checked {
    let setup = two_datacenters();
    let mut load = Load::start(seed, &setup);
    let mut sides = partition(&mut load)?;
    write_backlog(&mut load, &mut sides, 60_000);
    load.world.network.limit(0..6, 1..3, 10_000);
    load.world.network.limit(0..6, 4..6, 10_000);
    load.world.end_faults();
    serve_until_converged(&mut load)
}

#[test]
#[ignore = "runs in CI"]
fn a_primary_reads_a_backlog_no_faster_than_its_followers() {
    marks::check!(backlog_paused_for_followers);
    check(by_log, 1);
}

/// What else happens while a backlog is read over slow links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    None,
    /// One of dc1's nodes has a new disk, and so no log.
    NewDisk,
    /// The primary of dc2 dies in the midst of it.
    Failover,
    /// The primary of dc2 does not reach dc1.
    PrimaryCutOff,
    /// The links between the datacenters break once more.
    SecondCut,
}

/// Each side lacks 8 MB.
fn crosses_once(trouble: Trouble, seed: u64) -> Checked {
    const VALUE_SIZE: usize = 20_000;
    let setup = two_datacenters();
    let mut load = Load::start(seed, &setup);
    let mut sides = partition(&mut load)?;
    write_backlog(&mut load, &mut sides, VALUE_SIZE);
    if trouble == Trouble::NewDisk {
        load.world.inject(Fault::Wipe { node: 2, span_ms: 100, is_under_way: false.into() }.into());
        load.run_for(12_000)?;
    }
    heal_slowly(&mut load);
    if trouble == Trouble::PrimaryCutOff {
        let ways = (0..3).flat_map(|far| [(far, 3), (3, far)]).collect();
        load.world.inject(Fault::Cut { ways, span_ms: LASTING_MS }.into());
    }
    load.run_for(12_000)?;
    if trouble == Trouble::Failover {
        fail_over(&mut load)?;
    } else if trouble == Trouble::SecondCut {
        load.world.inject(Fault::cut_off(&[0, 1, 2], &setup, 2_000).into());
    }
    for _ in 0..90 {
        if load.world.processes().all(|node| node.data_size().key_count >= 2 * KEYS_COUNT as u64) {
            let backlogs_size = (2 * KEYS_COUNT * VALUE_SIZE) as u64;
            let percent = 100 * load.world.network.limited_size / backlogs_size;
            println!("{trouble:?}: {percent} %");
            return if percent <= 115 { Ok(()) } else { Err(format!("{percent} % were sent")) };
        }
        load.run_for(1_000)?;
    }
    Err("the nodes have not converged".into())
}

#[test]
#[ignore = "runs in CI"]
fn a_backlog_crosses_a_slow_link_once() {
    marks::check!(backlog_announced);
    check(|seed| crosses_once(Trouble::None, seed), 2);
}

#[test]
#[ignore = "runs in CI"]
fn a_backlog_crosses_once_also_through_faults() {
    for trouble in [Trouble::NewDisk, Trouble::Failover, Trouble::PrimaryCutOff, Trouble::SecondCut]
    {
        check(|seed| crosses_once(trouble, seed), 1);
    }
}

/// Both sides keep a full cache beside a few sessions, and one session lives by its renewals. In
/// odd seeds the limit is lowered at the heal, so that the backlog cannot be given room.
fn with_full_caches(seed: u64) -> Checked {
    let setup = Setup { shards: 8, is_scaled: true, ..two_datacenters() };
    let mut load = Load::start(seed, &setup);
    let operator = &mut load.connect(0).connection;
    let line = "CONFIG SET maxmemory 200000 maxmemory-policy volatile-ttl";
    assert_eq!(ask(&mut load, operator, line), "OK");
    let mut sides = partition(&mut load)?;
    let sessions = Vec::from_iter((0..20).map(|it| format!("session{it}")));
    let logins = Vec::from_iter(sessions.iter().map(|key| format!("SET {key} user EX 9000")));
    ask_all(&mut load, &mut sides[0], &logins);
    ask(&mut load, &mut sides[1], "SET renewed user EX 25");
    for round in 0..16 {
        for (side, client) in sides.iter_mut().enumerate() {
            let line = |key| format!("SET {side}:{round}:{key} {} EX 15", "v".repeat(1_000));
            ask_all(&mut load, client, &Vec::from_iter((0..60).map(line)));
        }
        let seconds = if round == 15 { 9_000 } else { 25 };
        assert_eq!(ask(&mut load, &mut sides[1], &format!("EXPIRE renewed {seconds}")), "1");
        load.run_for(4_000)?;
    }
    let has_room = seed.is_multiple_of(2);
    if !has_room {
        assert_eq!(ask(&mut load, &mut sides[0], "CONFIG SET maxmemory 40000"), "OK");
    }
    heal_slowly(&mut load);
    load.run_for(30_000)?;
    let kept = sessions.iter().map(String::as_str).chain(has_room.then_some("renewed"));
    let lost = kept.filter(|key| ask(&mut load, &mut sides[0], &format!("GET {key}")) != "user");
    let lost = Vec::from_iter(lost);
    if lost.is_empty() { Ok(()) } else { Err(format!("{lost:?} are gone")) }
}

#[test]
#[ignore = "runs in CI"]
fn the_expired_keys_of_a_backlog_evict_no_session() {
    check(with_full_caches, 2);
}
