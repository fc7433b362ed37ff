//! Datacenters that go on writing behind a narrow link: the backlog of a cut drains, each write
//! crosses once, and a link that is too slow for good is reported, and can slow the writers down.

use std::collections::VecDeque;

use causality::{Clock, Millis};
use node::{BacklogStatus, CausalOrder, CoordinationConfig};
use storage::Crash;

use super::{Checked, Load, ask, check, setup};
use crate::connections::connection::Connection;
use crate::faults::Fault;
use crate::machine::Machine;
use crate::resources::Resources;
use crate::setup::{Delay, Setup};

/// 10 Mbit/s.
const BYTES_PER_MS: u64 = 1_250;
const WRITE_EVERY_MS: u64 = 20;
const CUT_MS: u64 = 15_000;
const LASTING_MS: u64 = 1_000_000;

/// Clients that write at a steady rate, unless their last write is unanswered.
struct Writers {
    connections: Vec<(Connection, bool)>,
    value: String,
    /// Each writer chooses among so many keys.
    keys_count: u32,
    written_size: u64,
    /// What each datacenter had at each write of the last second.
    recent: VecDeque<Vec<(u16, Clock)>>,
    /// When some node last lacked a write that was a second old.
    lagged_at: Millis,
}

fn behind_a_link(datacenter_count: usize) -> Setup {
    let resources = Resources { wan_bytes_per_ms: Some(BYTES_PER_MS), ..Resources::UNLIMITED };
    Setup {
        datacenters: vec![3; datacenter_count],
        far: Delay::between(40, 42),
        near: Delay::between(1, 2),
        shards: 8,
        is_scaled: false,
        notice_ms: 500,
        resources,
        ..setup(3)
    }
}

impl Writers {
    /// Each writes so many percent of the link, at a follower of its datacenter.
    fn new(load: &mut Load<'_>, datacenters: &[usize], percent: u64) -> Self {
        let connect = |datacenter: &usize| (load.connect(3 * datacenter + 2).connection, false);
        let size = BYTES_PER_MS * WRITE_EVERY_MS * percent / 100;
        Self {
            connections: datacenters.iter().map(connect).collect(),
            value: "v".repeat(usize::try_from(size).expect("it is some kilobytes")),
            keys_count: u32::MAX,
            written_size: 0,
            recent: VecDeque::new(),
            lagged_at: Millis(0),
        }
    }

    fn write_for(&mut self, load: &mut Load<'_>, span_ms: u64) -> Checked {
        for _ in 0..span_ms / WRITE_EVERY_MS {
            for (connection, is_waiting) in &mut self.connections {
                *is_waiting &= connection.reply().is_none();
                if !std::mem::replace(is_waiting, true) {
                    let key = load.rng.u32(..self.keys_count);
                    let line = format!("SET {}:{key} {}", connection.at, self.value);
                    load.world.send(connection, &[line]);
                    self.written_size += self.value.len() as u64;
                }
            }
            load.run_for(WRITE_EVERY_MS)?;
            self.note_lag(load);
        }
        Ok(())
    }

    fn note_lag(&mut self, load: &Load<'_>) {
        let followers = load.world.machines.iter().skip(2).step_by(3).filter_map(Machine::node);
        self.recent.push_back(followers.flat_map(|node| node.open_clocks()).collect());
        if self.recent.len() as u64 > 1_000 / WRITE_EVERY_MS
            && let Some(clocks) = self.recent.pop_front()
        {
            let lasts =
                || clocks.iter().flat_map(|(shard, it)| it.lasts().map(|dot| (*shard, dot)));
            let mut nodes = load.world.processes();
            if !nodes.all(|node| lasts().all(|(shard, dot)| node.has_applied(shard, dot))) {
                self.lagged_at = load.world.now;
            }
        }
    }
}

/// What happens while the backlog drains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    None,
    SourceDies,
    SubscriberDies,
}

/// The last datacenter is cut off for a while, and all go on writing.
fn drains(datacenter_count: usize, percent: u64, trouble: Trouble, seed: u64) -> Checked {
    let setup = behind_a_link(datacenter_count);
    let mut load = Load::start(seed, &setup);
    let mut writers = Writers::new(&mut load, &Vec::from_iter(0..datacenter_count), percent);
    let carried_before = load.world.network.limited_size;
    writers.write_for(&mut load, 2_000)?;
    let last = 3 * (datacenter_count - 1);
    load.world.inject(Fault::cut_off(&[last, last + 1, last + 2], &setup, CUT_MS).into());
    writers.write_for(&mut load, CUT_MS)?;
    let healed_at = load.world.now;
    let bound_ms = CUT_MS * percent * 5 / 4 / (100 - percent) + 3_000;
    writers.write_for(&mut load, 3_000)?;
    match trouble {
        Trouble::None => {}
        Trouble::SourceDies => load.crash(&[0], Crash::Process, LASTING_MS),
        Trouble::SubscriberDies => load.crash(&[last], Crash::Process, LASTING_MS),
    }
    writers.write_for(&mut load, bound_ms)?;
    let took_ms = writers.lagged_at.0.saturating_sub(healed_at.0);
    let carried_size = load.world.network.limited_size - carried_before;
    let carried = 100 * carried_size / (writers.written_size * (datacenter_count as u64 - 1));
    println!("{percent} % load, {trouble:?}: {took_ms} of {bound_ms} ms, {carried} % of the bytes");
    (took_ms <= bound_ms && carried <= 115).ok_or_else(|| format!("{took_ms} ms, {carried} %"))
}

#[test]
#[ignore = "runs in CI"]
fn the_backlog_of_a_cut_drains_at_the_rate_of_the_spare_bandwidth() {
    for percent in [38, 80] {
        check(|seed| drains(2, percent, Trouble::None, seed), 1);
    }
}

#[test]
#[ignore = "runs in CI"]
fn it_drains_as_fast_if_either_primary_dies() {
    for trouble in [Trouble::SourceDies, Trouble::SubscriberDies] {
        check(|seed| drains(2, 38, trouble, seed), 1);
    }
}

/// One link could not carry the writes of two datacenters.
#[test]
#[ignore = "runs in CI"]
fn a_third_datacenter_takes_its_backlogs_over_both_links() {
    marks::check!(page_awaits_other_stream);
    check(|seed| drains(3, 60, Trouble::None, seed), 1);
}

#[test]
#[ignore = "runs in CI"]
fn three_datacenters_converge_around_a_dead_link() {
    let setup = behind_a_link(3);
    let mut load = Load::start(0, &setup);
    let mut writers = Writers::new(&mut load, &[0, 1, 2], 38);
    let ways = (0..3).flat_map(|one| (6..9).flat_map(move |other| [(one, other), (other, one)]));
    load.world.inject(Fault::Cut { ways: ways.collect(), span_ms: LASTING_MS }.into());
    let cut_at = load.world.now;
    writers.write_for(&mut load, 20_000).unwrap();
    let carried = 100 * load.world.network.limited_size / (2 * writers.written_size);
    println!("{} ms, {carried} % of the bytes", writers.lagged_at.0.saturating_sub(cut_at.0));
    assert!(writers.lagged_at < cut_at.plus(10_000) && carried <= 115);
}

#[test]
#[ignore = "runs in CI"]
fn one_large_write_delays_a_busy_link_only_by_its_own_size() {
    let setup = behind_a_link(2);
    let mut load = Load::start(0, &setup);
    let mut writers = Writers::new(&mut load, &[0], 38);
    load.set(0, "large", 6_000_000).unwrap();
    let written_at = load.world.now;
    writers.write_for(&mut load, 20_000).unwrap();
    let bound_ms = 6_000_000 * 5 / 4 / (BYTES_PER_MS * 62 / 100) + 3_000;
    assert!(writers.lagged_at < written_at.plus(bound_ms), "{:?}", writers.lagged_at);
}

#[test]
#[ignore = "runs in CI"]
fn values_that_a_backlog_overwrites_do_not_cross() {
    marks::check!(overwritten_values_left_out);
    let setup = behind_a_link(2);
    let mut load = Load::start(0, &setup);
    let mut writers = Writers { keys_count: 20, ..Writers::new(&mut load, &[0], 40) };
    load.world.inject(Fault::cut_off(&[3, 4, 5], &setup, 40_000).into());
    writers.write_for(&mut load, 39_000).unwrap();
    let carried_before = load.world.network.limited_size;
    load.run_for(5_000).unwrap();
    let carried_size = load.world.network.limited_size - carried_before;
    assert!(carried_size < writers.written_size / 10, "{carried_size} bytes");
    writers.write_for(&mut load, 1_200).unwrap();
    assert!(writers.lagged_at.plus(4_000) < load.world.now, "all nodes have the backlog");
    assert!(load.world.processes().all(|node| node.causal_order() == CausalOrder::Cluster));
}

fn backlog_of(load: &Load<'_>) -> BacklogStatus {
    load.world.machines[0].node().expect("it is up").status().backlogs.remove(0)
}

#[test]
#[ignore = "runs in CI"]
fn a_link_that_is_too_slow_is_measured_and_refuses_what_would_time_out() {
    marks::check!(call_refused_for_backlog);
    let setup = behind_a_link(2);
    let mut load = Load::start(0, &setup);
    let mut writers = Writers::new(&mut load, &[0], 150);
    writers.write_for(&mut load, 72_000).unwrap();
    let backlog = backlog_of(&load);
    let is_about = |found: u64, true_value: u64| 4 * found.abs_diff(true_value) <= true_value;
    assert!(backlog.link_bytes_per_second > 900 * BYTES_PER_MS, "{backlog:?}");
    assert!(is_about(backlog.write_bytes_per_second, 1_500 * BYTES_PER_MS), "{backlog:?}");
    assert!(is_about(backlog.wait_ms.unwrap(), 36_000) && backlog.growing_ms >= 60_000);
    let client = &mut load.connect(0).connection;
    assert_eq!(ask(&mut load, client, "STARLING LEVEL WRITE each_quorum"), "OK");
    let asked_at = load.world.now;
    let reply = ask(&mut load, client, "SET refused 1");
    assert!(reply.contains("TRYAGAIN the backlog for datacenter"), "{reply}");
    assert!(load.world.now < asked_at.plus(50));
    assert_eq!(ask(&mut load, client, "EXISTS refused"), "0");
}

#[test]
#[ignore = "runs in CI"]
fn a_bound_on_the_lag_slows_writers_down_and_a_cut_does_not() {
    marks::check!(write_throttled);
    let mut setup = behind_a_link(2);
    setup.coordination = CoordinationConfig { replication_lag_max_ms: 5_000, ..setup.coordination };
    let mut load = Load::start(0, &setup);
    let mut writers = Writers::new(&mut load, &[0], 150);
    writers.write_for(&mut load, 40_000).unwrap();
    let backlog = backlog_of(&load);
    assert!((4_000..6_000).contains(&backlog.wait_ms.unwrap()), "{backlog:?}");
    load.world.inject(Fault::cut_off(&[3, 4, 5], &setup, LASTING_MS).into());
    writers.write_for(&mut load, 2_000).unwrap();
    let before = writers.written_size;
    writers.write_for(&mut load, 2_000).unwrap();
    assert_eq!(writers.written_size - before, 3_000 * BYTES_PER_MS);
}

#[test]
#[ignore = "runs in CI"]
fn a_datacenter_that_is_too_far_behind_takes_snapshots_within_the_limit_on_the_rate() {
    marks::check!(log_truncated_past_slow_owner);
    let mut setup = Setup { log_bytes_max: 1 << 20, ..behind_a_link(2) };
    setup.coordination = CoordinationConfig { wan_bytes_per_second: 60_000, ..setup.coordination };
    let mut load = Load::start(0, &setup);
    let mut writers = Writers { keys_count: 1_500, ..Writers::new(&mut load, &[0], 16) };
    writers.write_for(&mut load, 90_000).unwrap();
    let carried_before = load.world.network.limited_size;
    load.run_for(60_000).unwrap();
    let rate = (load.world.network.limited_size - carried_before) / 60;
    assert!((20_000..2 * 60_000).contains(&rate), "{rate} bytes a second");
    assert!(load.world.processes().any(|node| node.status().delivered.snapshot_syncs > 0));
}

#[test]
#[ignore = "runs in CI"]
fn a_limit_on_the_rate_leaves_the_rest_of_the_link_free() {
    let mut setup = behind_a_link(2);
    setup.coordination = CoordinationConfig { wan_bytes_per_second: 250_000, ..setup.coordination };
    let mut load = Load::start(0, &setup);
    let mut writers = Writers::new(&mut load, &[0], 38);
    writers.write_for(&mut load, 10_000).unwrap();
    let rate = backlog_of(&load).link_bytes_per_second;
    assert!((225_000..275_000).contains(&rate), "{rate}");
    assert!(load.world.network.limited_size < 3_000_000, "{}", load.world.network.limited_size);
}
