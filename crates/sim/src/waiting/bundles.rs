//! Pipelines whose commands reach the primary in bundles, or run there as transactions in place.

use std::collections::VecDeque;

use storage::Crash;

use super::{Checked, Load, ask, ask_all, check, few_shards};
use crate::connections::connection::{Connection, show};
use crate::faults::Fault;
use crate::operator::Change;
use crate::setup::Setup;

/// How many commands a client sends before another takes its place.
const COMMANDS_COUNT: usize = 24;

/// Appends, and then works in proportion to its argument.
const PUSH: &str = "return(redis.call('rpush',KEYS[1],1)+0*#('x'):rep(ARGV[1]):upper())";

/// How the clients' commands take effect.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Bundles,
    /// Each shard has a primary of its own, and some nodes do not own it.
    ShardedBundles,
    /// The clients are at the primary, and send scripts among their commands. Some of those pause.
    InPlace,
}

/// A client that appends to a list of its own, and sends without waiting for replies.
struct Appender {
    connection: Connection,
    key: String,
    way: Way,
    sent_count: usize,
    pushed_count: usize,
    /// The length that each command in flight must answer with; `None` for an error.
    expected: VecDeque<Option<usize>>,
    /// The greatest length that it has been told.
    acknowledged: usize,
    is_refused: bool,
}

impl Appender {
    fn new(load: &mut Load<'_>, way: Way, tag: &str) -> Self {
        let is_at_primary = way == Way::InPlace && load.world.machines[0].node().is_some();
        Self {
            way,
            connection: load.connect(usize::from(!is_at_primary)).connection,
            key: format!("{tag}list{}", load.rng.u64(..)),
            sent_count: 0,
            pushed_count: 0,
            expected: VecDeque::new(),
            acknowledged: 0,
            is_refused: false,
        }
    }

    fn send(&mut self, load: &mut Load<'_>) {
        let key = &self.key;
        let lines = Vec::from_iter((0..load.rng.u8(1..4)).map(|_| {
            // The primary returns an invalid command, and with it the rest of its segment.
            if load.rng.u8(..16) == 0 {
                self.expected.push_back(None);
                return format!("LRANGE {key} x y");
            }
            let is_write = load.rng.u8(..4) > 0;
            self.pushed_count += usize::from(is_write);
            self.expected.push_back(Some(self.pushed_count));
            if self.way == Way::InPlace && is_write && load.rng.u8(..4) > 0 {
                let size = if load.rng.u8(..8) == 0 { 100_000 } else { 0 };
                return format!("EVAL {PUSH} 1 {key} {size}");
            }
            if is_write { format!("RPUSH {key} element") } else { format!("LLEN {key}") }
        }));
        self.sent_count += lines.len();
        load.world.send(&self.connection, &lines);
    }

    /// Checks the replies that have come, and sends more. Returns whether it has ended.
    fn step(&mut self, load: &mut Load<'_>) -> Result<bool, String> {
        while let Some(reply) = self.connection.reply().filter(|_| !self.is_refused) {
            match self.expected.pop_front().ok_or("a reply without a command")? {
                Some(length) if show(&reply) == length.to_string() => self.acknowledged = length,
                expected if reply.is_error() => self.is_refused = expected.is_some(),
                expected => return Err(format!("{} instead of {expected:?}", show(&reply))),
            }
        }
        if self.sent_count < COMMANDS_COUNT {
            self.send(load);
        }
        Ok(self.is_refused || self.expected.is_empty() || self.connection.is_closed())
    }
}

/// The primary fails, is cut off or runs out of disk, or a node joins, under overlapping pipelines.
fn pipelines(way: Way, seed: u64) -> Checked {
    let mut setup = few_shards(if seed % 5 == 2 { 5 } else { 3 });
    setup.faults.extend((seed % 5 == 4).then_some("members"));
    match way {
        Way::Bundles => {}
        Way::ShardedBundles => setup.datacenters[0] += 1,
        Way::InPlace => setup.work_divisor = 200,
    }
    let mut load = Load::start(seed, &setup);
    let tag = &if way == Way::ShardedBundles { load.tag_led_by(0) } else { String::new() };
    let mut clients = Vec::from_iter((0..3).map(|_| Appender::new(&mut load, way, tag)));
    let mut ended = Vec::new();
    for step in 0..160 {
        if step == 50 {
            let span_ms = 3_000;
            let fault = match seed % 5 {
                0 => Fault::Crash { nodes: vec![0], kind: Crash::Process, span_ms },
                1 => Fault::Cut { ways: vec![(0, 1)], span_ms },
                // For good: otherwise the follower would bring back what only those two have.
                2 => Fault::cut_off(&[0, 1], &setup, 1_000_000),
                3 => Fault::Full { node: 0, room: 0, span_ms },
                _ => Fault::Members { change: Change::Join, seed },
            };
            load.world.inject(fault.into());
        }
        for client in &mut clients {
            if client.step(&mut load)? {
                ended.push(std::mem::replace(client, Appender::new(&mut load, way, tag)));
            }
        }
        load.world.run_for(if step < 100 { 3 } else { 100 });
    }
    load.run_for(20)?;
    let mut reader = load.connect(2).connection;
    for Appender { key, acknowledged, pushed_count, .. } in ended {
        let length = ask(&mut load, &mut reader, &format!("LLEN {key}"));
        if !length.parse().is_ok_and(|length| (acknowledged..=pushed_count).contains(&length)) {
            return Err(format!("{length} are left of {acknowledged} to {pushed_count}"));
        }
    }
    load.run_for(20)
}

/// A session moves from a follower to one in a datacenter that lacks what it has written or read.
fn moving_session(is_sharded: bool, seed: u64) -> Checked {
    let mut setup = Setup { datacenters: vec![3, 3], ..few_shards(3) };
    setup.coordination.spreads_primaries = is_sharded;
    let mut load = Load::start(seed, &setup);
    let key = load.tag_led_by(0);
    let set = &format!("SET {key} new");
    let get = &format!("GET {key}");
    let follower = if load.is_led_by(3, &key) { 4 } else { 3 };
    load.world.inject(Fault::cut_off(&[0, 1, 2], &setup, 1_000_000).into());
    let [mut other, mut first, mut second] = [0, 1, follower].map(|at| load.connect(at).connection);
    if seed.is_multiple_of(2) {
        ask(&mut load, &mut first, set);
    } else {
        ask(&mut load, &mut other, set);
        ask(&mut load, &mut first, get);
    }
    let token = ask(&mut load, &mut first, "STARLING TOKEN");
    assert_eq!(ask(&mut load, &mut second, &format!("STARLING TOKEN SET {token}")), "OK");
    let during = ask(&mut load, &mut second, get);
    load.world.end_faults();
    load.run_for(5_000)?;
    let after = ask(&mut load, &mut second, get);
    let is_right = during.starts_with('-') && after == "new";
    if is_right { Ok(()) } else { Err(format!("it has read {during}, and then {after}")) }
}

#[test]
#[ignore = "runs in CI"]
fn each_command_of_a_pipeline_runs_once_and_in_order_through_a_failover() {
    marks::check!(segment_out_of_order, segment_in_doubt);
    for way in [Way::Bundles, Way::ShardedBundles] {
        check(|seed| pipelines(way, seed), 15);
    }
}

#[test]
#[ignore = "runs in CI"]
fn each_script_of_a_pipeline_runs_once_and_in_order_whether_or_not_it_pauses() {
    check(|seed| pipelines(Way::InPlace, seed), 15);
}

#[test]
fn a_pipeline_that_is_not_plain_to_its_end_starts_however_short_a_slice_is() {
    let setup = Setup { work_divisor: 1_000, ..few_shards(3) };
    let mut load = Load::start(0, &setup);
    let mut client = load.connect(1).connection;
    load.world.send(&client, &["INCR n", "INCR n", "INCR n", "PING"]);
    load.world.run_for(100);
    let replies = Vec::from_iter(std::iter::from_fn(|| client.reply()).map(|reply| show(&reply)));
    assert_eq!(replies, ["1", "2", "3", "PONG"]);
}

#[test]
fn a_session_keeps_its_guarantees_in_a_bundle() {
    check(|seed| moving_session(false, seed), 2);
}

#[test]
#[ignore = "runs in CI"]
fn a_session_keeps_its_guarantees_in_a_bundle_of_one_shard() {
    marks::check!(bundle_carries_session_clock);
    check(|seed| moving_session(true, seed), 2);
}

#[test]
#[ignore = "runs in CI"]
fn a_message_that_waits_for_a_write_is_not_overtaken_by_its_own_connection() {
    let forms: [&[&str]; 6] = [
        &["PUBLISH c #"],
        &["SET k 1", "PUBLISH c #"],
        &["EVAL redis.call('publish','c',#) 0"],
        &["EVAL redis.call('incr','k')redis.call('publish','c',#) 0"],
        &["MULTI", "PUBLISH c #", "EXEC"],
        &["MULTI", "INCR k", "PUBLISH c #", "EXEC"],
    ];
    for (datacenters, at) in [(vec![1], 0), (vec![1, 1], 0), (vec![3], 0), (vec![3], 1)] {
        let setup = Setup { datacenters, ..few_shards(3) };
        let mut load = Load::start(0, &setup);
        let [mut listener, mut client] = [at, at].map(|at| load.connect(at).connection);
        ask(&mut load, &mut listener, "SUBSCRIBE c");
        for (first, second) in forms.iter().flat_map(|first| forms.map(|second| (first, second))) {
            let mut lines = Vec::from_iter(first.iter().map(|line| line.replace('#', "1")));
            lines.extend(second.iter().map(|line| line.replace('#', "2")));
            ask_all(&mut load, &mut client, &lines);
            let heard = Vec::from_iter(std::iter::from_fn(|| listener.reply()).map(|it| show(&it)));
            let expected = ["[message c 1]", "[message c 2]"];
            assert_eq!(heard, expected, "{lines:?} at {at} of {:?}", setup.datacenters);
        }
    }
}
