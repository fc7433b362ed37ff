//! How long the clients of healthy nodes wait: through any single fault, while a node catches up
//! over a slow link, and behind large values and long commands.

mod bundles;
mod busy_link;
mod cache;
mod conflicts;
mod healing;
mod one_server;
mod refill;
mod users;

use causality::Millis;
use fastrand::Rng;
use host::Host;
use node::CoordinationConfig;
use placement::ShardCount;
use storage::{Crash, DurableStore, Store};

use crate::connections::connection::{Connection, show};
use crate::faults::Fault;
use crate::setup::{Delay, Setup};
use crate::trace::Trace;
use crate::world::World;

/// The longest that a client of a healthy node waits.
const WAIT_MS_MAX: u64 = 1_500;

type Checked = Result<(), String>;

/// A cluster with clients that each have one command under way.
struct Load<'a> {
    world: World<'a>,
    rng: Rng,
    clients: Vec<Client>,
    wait_ms_max: u64,
    /// Commands that ended with an error, or with their connection.
    failed_count: usize,
}

struct Client {
    connection: Connection,
    asked: Option<(Millis, String)>,
}

impl<'a> Load<'a> {
    /// Starts a cluster, and waits until the first node is its primary.
    fn start(seed: u64, setup: &'a Setup) -> Self {
        let (mut world, mut rng) =
            (World::start(seed, setup, Trace::new(None)), Rng::with_seed(seed));
        world.run_for(2_000 + rng.u64(..200));
        Self { world, rng, clients: Vec::new(), wait_ms_max: WAIT_MS_MAX, failed_count: 0 }
    }

    fn connect(&mut self, at: usize) -> Client {
        let connection = self.world.connect_to(at, Host::accept_redis).expect("it is up");
        Client { connection, asked: None }
    }

    /// Gives each of these machines two clients.
    fn add_clients(&mut self, machines: impl IntoIterator<Item = usize>) {
        for at in machines.into_iter().flat_map(|at| [at, at]) {
            let client = self.connect(at);
            self.clients.push(client);
        }
    }

    fn ask(&mut self, client: &mut Client, line: &str) {
        client.connection.send(&[line]);
        self.world.reschedule_wake(client.connection.at);
        client.asked = Some((self.world.now, line.chars().take(20).collect()));
    }

    /// Reads a client's reply, if it has come.
    fn poll(&mut self, client: &mut Client) -> Checked {
        let (Some((since, what)), at) = (&client.asked, client.connection.at) else {
            return Ok(());
        };
        if since.plus(self.wait_ms_max) < self.world.now {
            return Err(format!("`{what}` at n{} waits for over {} ms", at + 1, self.wait_ms_max));
        }
        if let Some(reply) = client.connection.reply() {
            self.failed_count += usize::from(reply.is_error());
            client.asked = None;
        } else if client.connection.is_closed() {
            self.failed_count += 1;
            *client = self.connect(at);
        }
        Ok(())
    }

    fn run_for(&mut self, span_ms: u64) -> Checked {
        let mut clients = std::mem::take(&mut self.clients);
        for _ in 0..span_ms / 20 {
            for client in &mut clients {
                self.poll(client)?;
                if client.asked.is_none() && self.rng.u8(..4) == 0 {
                    let (key, other) = (self.rng.u8(..32), self.rng.u8(..32));
                    let line = match self.rng.u8(..3) {
                        0 => format!("GET n{key}"),
                        1 => format!("INCR n{key}"),
                        _ => format!("MSET m{key} 1 m{other} 2"),
                    };
                    self.ask(client, &line);
                }
            }
            self.world.run_for(20);
            self.world.verdict().map_err(|violation| violation.to_string())?;
        }
        self.clients = clients;
        Ok(())
    }

    /// Writes a value at a machine, and waits for the reply.
    fn set(&mut self, at: usize, key: &str, size: usize) -> Checked {
        let mut client = self.connect(at);
        self.ask(&mut client, &format!("SET {key} {}", "v".repeat(size)));
        while client.asked.is_some() {
            self.run_for(20)?;
            self.poll(&mut client)?;
        }
        Ok(())
    }

    fn crash(&mut self, nodes: &[usize], kind: Crash, span_ms: u64) {
        self.world.inject(Fault::Crash { nodes: nodes.into(), kind, span_ms }.into());
    }

    /// The first node misses 16 MB, and returns with links of 2 Mbit/s from each peer. Its catch-up
    /// is as long as one of 250 MB at 100 Mbit/s, or longer.
    fn return_far_behind(&mut self, prefixes: &[String]) -> Checked {
        self.crash(&[0], Crash::Process, 1_000_000);
        self.run_for(1_000)?;
        let mut keys = (0..160).zip(prefixes.iter().cycle());
        keys.try_for_each(|(key, prefix)| self.set(1, &format!("{prefix}{key}"), 100_000))?;
        self.world.network.limit(0..self.world.machines.len(), 0..1, 250);
        self.world.end_faults();
        Ok(())
    }

    /// A hash tag of a shard that a machine leads.
    fn tag_led_by(&self, at: usize) -> String {
        let mut tags = (0..100).map(|number| format!("{{{number}}}"));
        tags.find(|tag| self.is_led_by(at, tag)).expect("it leads some")
    }

    fn is_led_by(&self, at: usize, key: &str) -> bool {
        let shards = ShardCount::new(self.world.setup.shards.into()).expect("it is valid");
        let node = self.world.machines[at].node().expect("it is up");
        node.own_term(shards.shard_of_key(key.as_bytes()).0).is_some()
    }

    /// How many shards each node has won, summed.
    fn won_count(&self) -> u64 {
        self.world.processes().map(|node| node.primary_counts().won).sum()
    }

    /// Checks that nothing has failed, and that no primary has changed since `won_count`.
    fn check_undisturbed(&self, won_count: u64) -> Checked {
        match (self.failed_count, self.won_count() - won_count) {
            (0, 0) => Ok(()),
            (failed, won) => Err(format!("{failed} commands failed, {won} shards were won")),
        }
    }
}

/// Sends a command, and returns its reply if that comes within three seconds.
fn ask(load: &mut Load<'_>, connection: &mut Connection, line: &str) -> String {
    load.world.send(connection, &[line]);
    let reply = (0..600).find_map(|_| {
        load.world.run_for(5);
        connection.reply()
    });
    reply.as_ref().map_or_else(|| "-no reply".into(), show)
}

/// Sends a pipeline, and returns its replies.
fn ask_all(load: &mut Load<'_>, client: &mut Connection, lines: &[String]) -> Vec<String> {
    load.world.send(client, lines);
    let mut replies = Vec::new();
    for _ in 0..6_000 {
        load.world.run_for(10);
        replies.extend(std::iter::from_fn(|| client.reply()).map(|reply| show(&reply)));
        if replies.len() == lines.len() {
            return replies;
        }
    }
    panic!("{} of {} were answered: {:?}", replies.len(), lines.len(), replies.last());
}

/// The defaults, on nodes that all own everything and notice a silent link only late.
fn setup(count: u8) -> Setup {
    Setup {
        datacenters: vec![count.into()],
        replication: count,
        near: Delay::between(1, 5),
        notice_ms: 10_000,
        work_divisor: 1,
        window_size: 1 << 24,
        ..Setup::default()
    }
}

/// With few shards, each has much to fetch.
fn few_shards(count: u8) -> Setup {
    Setup { shards: 8, ..setup(count) }
}

/// One fault at the primary or at a follower; five nodes lose a second one with it.
fn single_fault(seed: u64) -> Checked {
    let (kind, victim, count) =
        (seed % 6, usize::from(seed / 6 % 2 == 1), [3, 5][usize::from(seed / 12 % 2 == 1)]);
    let setup = setup(count);
    let mut load = Load::start(seed, &setup);
    let victims: Vec<usize> = (victim..).take(usize::from(count / 2)).collect();
    let is_link = kind == 5;
    load.add_clients((0..count.into()).filter(|at| is_link || !victims.contains(at)));
    load.run_for(500)?;
    let span_ms = if kind == 1 { load.rng.u64(1..1_200) } else { load.rng.u64(2_000..3_000) };
    match kind {
        0 | 1 => load.crash(&victims, Crash::Process, span_ms),
        2 => load.crash(&victims, Crash::Power, span_ms),
        3 => victims
            .iter()
            .for_each(|node| load.world.inject(Fault::Pause { node: *node, span_ms }.into())),
        4 => load.world.inject(Fault::cut_off(&victims, &setup, span_ms).into()),
        _ => load.world.inject(Fault::Cut { ways: vec![(victim, 2), (2, victim)], span_ms }.into()),
    }
    load.run_for(span_ms + 2_000)
}

/// The primary freezes while no client hurries the others. The next in rank succeeds it in its
/// turn, and at the first attempt. In odd seeds delays vary so much that requests for votes cross.
fn succession(seed: u64) -> Checked {
    let delay_ms = if seed % 2 == 1 { 48 } else { 1 };
    let setup = Setup { near: Delay::between(1, delay_ms), ..few_shards(3) };
    let mut load = Load::start(seed, &setup);
    let term_at = |load: &Load<'_>, at: usize| load.world.machines[at].node()?.own_term(0);
    let leading = (0..3).find_map(|at| Some((at, term_at(&load, at)?)));
    let (primary, term) = leading.ok_or("there is no primary")?;
    load.world.inject(Fault::Pause { node: primary, span_ms: 10_000 }.into());
    // The silence, one turn, and seven messages: the last claim, and the round trips of the vote,
    // the promise and the acceptance.
    load.world.run_for(1_000 + 50 + 7 * (delay_ms + 1));
    match term_at(&load, usize::from(primary == 0)) {
        Some(next) if next == term + 1 => Ok(()),
        next => Err(format!("term {term} is followed by {next:?}")),
    }
}

/// The first node catches up, with one primary or with many.
fn slow_return(seed: u64) -> Checked {
    let coordination =
        CoordinationConfig { spreads_primaries: seed % 2 == 1, ..Default::default() };
    let mut setup = Setup { coordination, ..few_shards(3) };
    // From the log all shards catch up together; snapshots come one by one.
    if seed >= 2 {
        setup.log_bytes_max = 1 << 20;
    }
    let mut load = Load::start(seed, &setup);
    // From now on the others hand shards to each other at once, and not during the catch-up.
    load.run_for(10_000)?;
    // With tags it lacks much of one shard of each primary, and soon has all the others.
    let prefixes =
        if seed == 1 { vec![load.tag_led_by(1), load.tag_led_by(2)] } else { vec!["large".into()] };
    load.return_far_behind(&prefixes)?;
    load.add_clients([1, 2]);
    let won_count = load.won_count();
    // One shard is complete long before the others.
    load.run_for(30_000)?;
    load.check_undisturbed(won_count)
}

/// The primary fails while the first node catches up: for good among five, and among three, where
/// no write has a majority without it, for a little more than the election timeout.
fn fault_during_return(seed: u64) -> Checked {
    let count = if seed.is_multiple_of(2) { 5 } else { 3 };
    let setup = few_shards(count);
    let mut load = Load::start(seed, &setup);
    load.return_far_behind(&["large".into()])?;
    load.add_clients(2..count.into());
    let span_ms = load.rng.u64(2_000..5_000);
    load.run_for(span_ms)?;
    match count {
        5 => {
            load.crash(&[1], [Crash::Power, Crash::Process][usize::from(seed % 4 == 2)], 1_000_000);
        }
        _ => load.world.inject(Fault::Pause { node: 1, span_ms: 1_250 }.into()),
    }
    load.run_for(4_000)?;
    let won_count = load.world.machines[0].node().expect("it is up").primary_counts().won;
    if won_count > 0 { Err("the node that is behind has won".into()) } else { Ok(()) }
}

/// An operator moves the primary from node to node, and last to one that is far behind.
fn moves(seed: u64) -> Checked {
    let count = if seed.is_multiple_of(2) { 3 } else { 5 };
    let setup = few_shards(count);
    let mut load = Load::start(seed, &setup);
    load.add_clients(1..count.into());
    let move_to = |load: &mut Load<'_>, at: usize| {
        let mut operator = load.connect(at);
        load.ask(&mut operator, "STARLING FAILOVER");
        load.run_for(5_500)?;
        Ok::<_, String>(operator.connection.reply().is_some_and(|reply| !reply.is_error()))
    };
    load.wait_ms_max = 300;
    for at in [2, 1, 0, 2] {
        let is_moved = move_to(&mut load, at)?;
        let is_primary = |shard| load.world.machines[at].node()?.own_term(shard);
        if !is_moved || (0..8).any(|shard| is_primary(shard).is_none()) {
            return Err(format!("n{} has not taken over", at + 1));
        }
    }
    load.return_far_behind(&["large".into()])?;
    let won_count = load.won_count();
    load.run_for(100)?;
    if move_to(&mut load, 0)? {
        return Err("the node that is behind has taken over".into());
    }
    load.check_undisturbed(won_count)
}

/// A follower starts again, and a transaction comes at once: the primary asks the follower first.
fn restart(seed: u64) -> Checked {
    let setup = few_shards(3);
    let mut load = Load::start(seed, &setup);
    load.crash(&[2], Crash::Process, 1_000_000);
    load.run_for(1_000)?;
    load.world.end_faults();
    load.wait_ms_max = 100;
    let mut client = load.connect(0);
    load.ask(&mut client, "MSET m1 1 m2 2 m3 3");
    while client.asked.is_some() {
        load.run_for(20)?;
        load.poll(&mut client)?;
    }
    Ok(())
}

/// A write is stuck on its way to the primary until long after its client has given it up, and has
/// written the key again at another node.
fn stuck_write(seed: u64, links: &[(usize, usize)]) -> Checked {
    let setup = setup(3);
    let mut load = Load::start(seed, &setup);
    for &(from, to) in links {
        load.world.inject(Fault::Clog { from, to, span_ms: 5_000 }.into());
    }
    // Later the write goes to a proxy.
    load.run_for(seed % 2 * 600)?;
    load.wait_ms_max = 2_500;
    load.set(2, "key", 1)?;
    load.set(1, "key", 2)?;
    load.run_for(6_000)?;
    let mut reader = load.connect(1);
    load.ask(&mut reader, "STRLEN key");
    load.run_for(100)?;
    match reader.connection.reply() {
        Some(resp::Reply::Integer(2)) => Ok(()),
        other => Err(format!("the first write has run last: {other:?}")),
    }
}

/// A write at `one` waits behind a proposal, and is committed with that in a turn which logs
/// nothing else. The primary answers, and dies before any follower has heard of it.
fn merging_write_behind_a_proposal(seed: u64) -> Checked {
    let setup = Setup { near: Delay::between(30, 30), ..few_shards(3) };
    let mut load = Load::start(seed, &setup);
    let [ordered, mut merging, mut reader] = [0, 0, 1].map(|at| load.connect(at).connection);
    ask(&mut load, &mut merging, "STARLING LEVEL WRITE one");
    load.world.send(&ordered, &["SET first 1"]);
    load.world.run_for(35);
    for to in [1, 2] {
        load.world.inject(Fault::Clog { from: 0, to, span_ms: 3_000 }.into());
    }
    let answer = ask(&mut load, &mut merging, "INCR second");
    load.crash(&[0], Crash::Process, 4_000);
    load.run_for(8_000)?;
    let found = ask(&mut load, &mut reader, "INCRBY second 0");
    if found == answer {
        Ok(())
    } else {
        Err(format!("{answer} was answered, and {found} is left"))
    }
}

/// All nodes lose power some time after the last write, and only the primary comes back.
fn power_loss_while_idle(seed: u64) -> Checked {
    let setup = few_shards(3);
    let mut load = Load::start(seed, &setup);
    let mut writer = load.connect(0).connection;
    ask(&mut load, &mut writer, "SET key 1");
    load.run_for(300)?;
    let before = ask(&mut load, &mut writer, "GET key");
    load.crash(&[1, 2], Crash::PowerLosesAll, 60_000);
    load.crash(&[0], Crash::PowerLosesAll, 100);
    load.world.run_for(4_000);
    let mut reader = load.connect(0).connection;
    let after = ask(&mut load, &mut reader, "GET key");
    if after == before { Ok(()) } else { Err(format!("{before} was read, and then {after}")) }
}

/// A value that takes five seconds to reach each owner, through the primary or a follower.
fn large_value(seed: u64) -> Checked {
    let setup = few_shards(3);
    let mut load = Load::start(seed, &setup);
    load.world.network.limit(0..3, 0..3, 1_000);
    load.wait_ms_max = 20_000;
    load.add_clients(0..3);
    let won_count = load.won_count();
    load.set(usize::from(seed % 2 == 1), "large", 5_000_000)?;
    load.run_for(3_000)?;
    load.check_undisturbed(won_count)
}

/// Many messages, none of them large, fill the primary's links for five seconds. It keeps its
/// lease, so its reads do not wait.
fn full_links(seed: u64) -> Checked {
    let setup = few_shards(3);
    let mut load = Load::start(seed, &setup);
    let [mut publisher, mut reader] = [0, 0].map(|at| load.connect(at));
    load.world.network.limit(0..3, 1..3, 1_000);
    let won_count = load.won_count();
    let messages = vec![format!("PUBLISH news {}", "m".repeat(10_000)); 500];
    ask_all(&mut load, &mut publisher.connection, &messages);
    load.wait_ms_max = 300;
    for _ in 0..250 {
        if reader.asked.is_none() {
            load.ask(&mut reader, "GET key");
        }
        load.run_for(20)?;
        load.poll(&mut reader)?;
    }
    load.check_undisturbed(won_count)
}

/// A command that takes the primary three seconds, and then each follower as long.
fn long_command(seed: u64) -> Checked {
    let count = if seed.is_multiple_of(2) { 3 } else { 5 };
    let setup = setup(count);
    let mut load = Load::start(seed, &setup);
    load.wait_ms_max = 7_000;
    load.add_clients(0..count.into());
    load.run_for(500)?;
    let won_count = load.won_count();
    for nodes in [0..1, 1..count.into()] {
        nodes.for_each(|node| load.world.inject(Fault::Work { node, span_ms: 3_000 }.into()));
        load.run_for(3_000)?;
    }
    load.run_for(2_000)?;
    load.check_undisturbed(won_count)
}

/// A script finds a key on disk, and is given up. The next command of its client needs no disk.
fn script_at_the_disk(seed: u64) -> Checked {
    let setup = setup(3);
    let mut load = Load::start(seed, &setup);
    let mut client = load.connect(usize::from(seed % 2 == 1));
    let script = "EVAL return{redis.call('get','cold'),redis.call('incr','hot')} 0";
    let mut ask = |load: &mut Load<'_>, lines: &[&str]| {
        client.connection.send(lines);
        load.world.reschedule_wake(client.connection.at);
        load.run_for(500)?;
        Ok::<_, String>(std::iter::from_fn(|| client.connection.reply()).last())
    };
    let with_node = |load: &Load<'_>, act: fn(&mut DurableStore)| {
        act(load.world.machines[0]
            .awake(load.world.now)
            .expect("it is up")
            .host
            .node_mut()
            .store_mut());
    };
    ask(&mut load, &["SET cold 1", script])?;
    with_node(&load, Store::ask_for_checkpoint);
    load.run_for(2_000)?;
    with_node(&load, DurableStore::drop_caches);
    ask(&mut load, &["SET hot 10"])?;
    match ask(&mut load, &[script, "INCR hot"])? {
        Some(resp::Reply::Integer(12)) => Ok(()),
        other => Err(format!("the script has run twice, or last: {other:?}")),
    }
}

/// The checkpoint of a new view waits for a proposal. The node dies as soon as it has answered.
fn leave_before_a_crash(seed: u64) -> Checked {
    let setup = Setup { near: Delay::between(30, 30), ..few_shards(4) };
    let mut load = Load::start(seed, &setup);
    let [writer, mut operator] = [0, 0].map(|at| load.connect(at).connection);
    load.world.send(&writer, &["SET first 1"]);
    load.world.run_for(5);
    let answer = ask(&mut load, &mut operator, "STARLING NODE LEAVE 4");
    load.crash(&[0], Crash::Process, 100);
    load.run_for(4_000)?;
    let operator = &mut load.connect(1).connection;
    let list = ask(&mut load, operator, "STARLING NODE LIST");
    let has_begun = list.contains("leaving") || list.contains("removed");
    if has_begun { Ok(()) } else { Err(format!("{answer} was answered, and then {list}")) }
}

/// Seed 1798947364348 of `true_clocks`. A node begins on a copy from before its last run, and soon
/// all nodes restart. Only the peers' rosters tell of that run.
fn interrupted_start(seed: u64) -> Checked {
    let setup = setup(3);
    let world = &mut Load::start(seed, &setup).world;
    let restore = Fault::Restore { node: 2, span_ms: 0, backup: None.into() };
    restore.inject(world);
    world.run_for(20_000);
    restore.end(world);
    let mut has_noticed = false;
    for elapsed_ms in 0..2_000 {
        if elapsed_ms == seed {
            (0..3).for_each(|at| world.crash(at, Crash::Process));
            (0..3).for_each(|at| world.boot(at));
        }
        world.run_for(1);
        has_noticed |= world.machines[2].node().is_some_and(|node| node.has_forgotten());
    }
    has_noticed.ok_or_else(|| "the old copy counts as a witness".into())
}

/// Checks that the first seeds of a scene pass.
fn check(scene: impl Fn(u64) -> Checked, count: u64) {
    let more = std::env::var("STARLING_SEEDS").map_or(0, |text| text.parse().expect("a number"));
    for seed in 0..count.max(count * more / 100) {
        assert_eq!(scene(seed), Ok(()), "seed {seed}");
    }
}

#[test]
#[ignore = "runs in CI"]
fn an_old_copy_is_noticed_although_its_first_start_is_interrupted() {
    check(interrupted_start, 16);
}

#[test]
#[ignore = "runs in CI"]
fn no_single_fault_keeps_the_clients_of_healthy_nodes_waiting() {
    marks::check!(silent_primary_given_up);
    check(single_fault, 24);
}

#[test]
#[ignore = "runs in CI"]
fn a_node_that_catches_up_slowly_takes_nothing_over() {
    check(slow_return, 3);
}

#[test]
#[ignore = "runs in CI"]
fn a_node_that_catches_up_slowly_delays_no_election() {
    marks::check!(lagging_owner_stands_late);
    check(fault_during_return, 3);
}

#[test]
#[ignore = "runs in CI"]
fn the_next_in_rank_is_elected_in_its_turn_and_at_the_first_attempt() {
    marks::check!(election_tie_won);
    check(succession, 128);
}

#[test]
#[ignore = "runs in CI"]
fn an_operator_moves_the_primary_and_no_command_fails() {
    check(moves, 2);
}

#[test]
fn a_follower_that_starts_does_not_hold_up_transactions() {
    check(restart, 4);
}

#[test]
fn a_write_that_was_given_up_does_not_run_when_its_link_heals() {
    marks::check!(stuck_link_reset);
    let isolated = |seed| stuck_write(seed, &[(0, 2), (2, 0), (1, 2), (2, 1)]);
    check(isolated, 4);
}

/// On a lossy link one direction may wait for its retransmission while the other flows.
#[test]
fn a_write_that_was_given_up_does_not_run_although_its_primary_is_heard() {
    marks::check!(stuck_link_reset);
    check(|seed| stuck_write(seed, &[(2, 0)]), 2);
}

#[test]
#[ignore = "runs in CI"]
fn an_answered_write_at_one_survives_the_crash_of_its_primary() {
    check(merging_write_behind_a_proposal, 1);
}

#[test]
#[ignore = "runs in CI"]
fn an_idle_primary_shows_its_last_write_after_a_crash() {
    marks::check!(idle_commits_logged);
    check(power_loss_while_idle, 2);
}

#[test]
fn a_large_value_causes_no_election_and_no_error() {
    marks::check!(busy_period_noted);
    check(large_value, 2);
}

#[test]
#[ignore = "runs in CI"]
fn full_links_cause_no_election_and_delay_no_read() {
    check(full_links, 2);
}

#[test]
fn a_long_command_causes_no_election_and_no_error() {
    marks::check!(busy_period_noted);
    check(long_command, 2);
}

#[test]
fn a_script_that_waits_for_the_disk_runs_once_and_in_its_place() {
    check(script_at_the_disk, 4);
}

#[test]
#[ignore = "runs in CI"]
fn a_change_of_members_that_was_answered_survives_a_crash() {
    marks::check!(operator_awaits_checkpoint);
    check(leave_before_a_crash, 2);
}

#[test]
fn a_node_whose_flush_hangs_fails_its_health_check() {
    let setup = few_shards(1);
    let mut load = Load::start(0, &setup);
    let client = &mut load.connect(0).connection;
    let health_after = |load: &mut Load<'_>, span_ms| {
        load.world.run_for(span_ms);
        let host = &load.world.machines[0].awake(load.world.now).unwrap().host;
        let is_listed = host.diagnose().problems.iter().any(|it| it.kind == "disk-hung");
        (host.is_serving(api::Keyspaces::of(cells::Keyspace(1))), is_listed)
    };
    load.world.machines[0].stall(load.world.now.plus(10_000));
    load.world.send(client, &["SET k v".to_owned()]);
    let health = [3_000, 4_000, 5_000].map(|span_ms| health_after(&mut load, span_ms));
    assert_eq!(health, [(true, false), (false, true), (true, false)]);
}
