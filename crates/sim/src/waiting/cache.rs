//! A cache at its limit: what stays, what is refused, and what a failover or a cut changes.

use storage::Crash;

use super::{Checked, Load, ask, ask_all, check, few_shards};
use crate::connections::connection::Connection;
use crate::faults::{FREE_BYTES_MIN, Fault};
use crate::setup::{Delay, Setup};

/// Room for about 400 keys.
const LIMIT: u64 = 150_000;
const HOT_COUNT: usize = 40;

/// Writes new keys of 100 bytes.
fn fill(load: &mut Load<'_>, client: &mut Connection, prefix: &str, count: usize, options: &str) {
    let line = |number| format!("SET {prefix}{number} {}{options}", "v".repeat(100));
    let replies = ask_all(load, client, &Vec::from_iter((0..count).map(line)));
    assert!(replies.iter().all(|reply| reply == "OK"), "{replies:?}");
}

fn read_hot(load: &mut Load<'_>, client: &mut Connection) -> Checked {
    let lines = Vec::from_iter((0..HOT_COUNT).map(|number| format!("GET hot{number}")));
    match ask_all(load, client, &lines).iter().filter(|reply| !reply.starts_with('v')).count() {
        0 => load.run_for(1_100),
        count => Err(format!("{count} hot keys are gone")),
    }
}

fn limit(load: &mut Load<'_>, client: &mut Connection, policy: &str) {
    let line = format!("CONFIG SET maxmemory {LIMIT} maxmemory-policy {policy} lfu-decay-time 9");
    assert_eq!(ask(load, client, &line), "OK");
}

/// Every node is within the limit, and the fullest is near it.
fn check_sizes(load: &mut Load<'_>) -> Checked {
    load.run_for(2_000)?;
    let most = load.world.processes().map(|node| node.data_size().bytes).max().unwrap_or(0);
    if (LIMIT / 2..=LIMIT).contains(&most) { Ok(()) } else { Err(format!("{most} bytes are held")) }
}

fn expect(load: &mut Load<'_>, client: &mut Connection, steps: &[(&str, &str)]) {
    for (line, expected) in steps {
        let reply = ask(load, client, line);
        assert_eq!(reply.split(' ').next(), Some(*expected), "{line}: {reply}");
    }
}

/// The oldest keys are read all the time, while three times the limit passes through.
fn hot_keys(seed: u64) -> Checked {
    let (datacenters, reading_at) = match seed % 3 {
        0 => (vec![3, 3], 4),
        1 => (vec![3], 1),
        _ => (vec![4], 1),
    };
    let setup = Setup { datacenters, ..few_shards(3) };
    let mut load = Load::start(seed, &setup);
    let [mut writer, mut reader] = [2, reading_at].map(|at| load.connect(at).connection);
    let policies = ["allkeys-lru", "allkeys-lfu", "volatile-lru", "volatile-lfu"];
    limit(&mut load, &mut writer, policies[(seed % 4) as usize]);
    fill(&mut load, &mut writer, "hot", HOT_COUNT, " EX 100");
    load.run_for(1_000)?;
    for round in 0..15 {
        read_hot(&mut load, &mut reader)?;
        // The next primary evicts before it has served a read.
        if round == 8 && seed % 3 == 1 {
            load.crash(&[0], Crash::Process, 1_000_000);
            load.run_for(2_000)?;
        }
        fill(&mut load, &mut writer, &format!("cold{round}:"), 80, " EX 9000");
    }
    read_hot(&mut load, &mut reader)?;
    check_sizes(&mut load)
}

#[test]
#[ignore = "runs in CI"]
fn hot_keys_stay_across_datacenters_through_a_failover_and_when_sharded() {
    marks::check!(use_report_merged);
    check(hot_keys, 12);
}

#[test]
#[ignore = "runs in CI"]
fn both_sides_of_a_cut_keep_to_the_limit_and_so_does_their_union() {
    let setup = Setup { datacenters: vec![3, 3], ..few_shards(3) };
    let mut load = Load::start(0, &setup);
    let [mut here, mut there] = [0, 4].map(|at| load.connect(at).connection);
    limit(&mut load, &mut here, "allkeys-lru");
    load.world.inject(Fault::cut_off(&[0, 1, 2], &setup, 1_000_000).into());
    fill(&mut load, &mut here, "here", 800, "");
    fill(&mut load, &mut there, "there", 800, "");
    check_sizes(&mut load).unwrap();
    load.world.end_faults();
    load.run_for(10_000).unwrap();
    check_sizes(&mut load).unwrap();
    assert_eq!(ask(&mut load, &mut here, "DBSIZE"), ask(&mut load, &mut there, "DBSIZE"));
}

#[test]
#[ignore = "runs in CI"]
fn keys_are_evicted_at_their_home_by_agreement_and_without_a_primary() {
    for (datacenters, line) in [
        (vec![3, 3], "STARLING KEYSPACE db0 HOME dc1"),
        (vec![3], "STARLING KEYSPACE db0 LINEARIZABLE all"),
        (vec![3], "STARLING ORDER near"),
    ] {
        let setup = Setup { datacenters, ..few_shards(3) };
        let mut load = Load::start(0, &setup);
        let mut client = load.connect(1).connection;
        limit(&mut load, &mut client, "allkeys-random");
        load.run_for(5_000).unwrap();
        assert_eq!(ask_all(&mut load, &mut client, &[line.into()]), ["OK"], "{line}");
        if line.ends_with("near") {
            expect(&mut load, &mut client, &[("STARLING LEVEL WRITE one", "OK")]);
            load.crash(&[0, 2], Crash::Process, 1_000_000);
            load.run_for(15_000).unwrap();
        }
        (0..8).for_each(|round| fill(&mut load, &mut client, &format!("{round}:"), 100, ""));
        assert_eq!(check_sizes(&mut load), Ok(()), "{line}");
    }
}

#[test]
#[ignore = "runs in CI"]
fn writes_are_refused_at_the_limit_if_nothing_may_be_evicted() {
    for (at, policy) in [(0, "noeviction"), (1, "noeviction"), (1, "volatile-lru")] {
        let setup = few_shards(3);
        let mut load = Load::start(0, &setup);
        let client = &mut load.connect(at).connection;
        expect(&mut load, client, &[("RPUSH list a b", "2")]);
        fill(&mut load, client, "key", 500, "");
        limit(&mut load, client, policy);
        load.run_for(200).unwrap();
        let steps = [
            ("SET new v", "-OOM"),
            ("RPUSH list c", "-OOM"),
            ("MSET a 1 b 2", "-OOM"),
            ("EVAL return(redis.call('incr','n')) 0", "-OOM"),
            ("EVAL return(redis.call('llen','list')) 0", "2"),
            ("LPOP list", "a"),
            ("PERSIST list", "0"),
            ("RENAME list other", "OK"),
            ("EVAL return(redis.call('del','none')+redis.call('rpush','other','c')) 0", "2"),
            ("DBSIZE", "501"),
            ("FLUSHALL", "OK"),
            ("SET new v", "OK"),
        ];
        expect(&mut load, client, &steps);
    }
}

#[test]
#[ignore = "runs in CI"]
fn the_same_commands_count_as_uses_as_in_redis() {
    let setup = few_shards(3);
    let mut load = Load::start(0, &setup);
    let client = &mut load.connect(1).connection;
    expect(&mut load, client, &[("SET k v", "OK"), ("RPUSH l a", "1"), ("HSET h f v", "1")]);
    load.run_for(3_000).unwrap();
    for line in ["EXISTS k", "TYPE k", "TTL k", "OBJECT ENCODING k", "MEMORY USAGE k", "SCAN 0"] {
        ask(&mut load, client, line);
    }
    let steps = [
        ("CLIENT NO-TOUCH on", "OK"),
        ("GET k", "v"),
        ("OBJECT IDLETIME k", "3"),
        ("TOUCH k missing", "1"),
        ("OBJECT IDLETIME k", "0"),
        ("CLIENT NO-TOUCH off", "OK"),
        ("OBJECT IDLETIME l", "3"),
        ("EVAL return(redis.call('llen','l')) 0", "1"),
        ("OBJECT IDLETIME l", "0"),
        ("HGET h other", "nil"),
        ("OBJECT IDLETIME h", "0"),
        ("CONFIG SET maxmemory-policy allkeys-lfu lfu-log-factor 0 lfu-decay-time 0", "OK"),
        ("GET n", "nil"),
        ("SET n 1", "OK"),
        ("OBJECT FREQ n", "5"),
        ("GET n", "1"),
        ("INCR n", "2"),
        ("OBJECT FREQ n", "7"),
        ("DEL n", "1"),
        ("SADD n a", "1"),
        ("OBJECT FREQ n", "5"),
    ];
    expect(&mut load, client, &steps);
}

/// One shard is filled to the limit. Then a node that lacks it is written to, which has room.
fn full_followers(seed: u64) -> Checked {
    let setup = Setup { datacenters: vec![4], ..few_shards(3) };
    let mut load = Load::start(seed, &setup);
    let full_tag = load.tag_led_by(0);
    let client = &mut load.connect(0).connection;
    fill(&mut load, client, &full_tag, 500, "");
    limit(&mut load, client, "noeviction");
    load.run_for(1_000)?;
    let empty = load.world.processes().position(|node| node.data_size().bytes == 0);
    let tag = load.tag_led_by(empty.expect("three of four own a shard"));
    let set = format!("SET {tag} v");
    for line in [&set, &format!("EVAL return(redis.call('set',KEYS[1],1)) 1 {tag}")] {
        let reply = ask(&mut load, client, line);
        if !reply.starts_with("-OOM") {
            return Err(format!("{line}: {reply}"));
        }
    }
    expect(&mut load, client, &[("FLUSHALL", "OK")]);
    load.run_for(500)?;
    expect(&mut load, client, &[(&set, "OK")]);
    Ok(())
}

#[test]
#[ignore = "runs in CI"]
fn a_primary_refuses_writes_for_its_full_followers() {
    marks::check!(follower_reported_full);
    check(full_followers, 2);
}

/// The counts are those of Redis 8.8.
#[test]
fn hits_and_misses_go_by_the_key_and_not_by_the_reply() {
    let setup = few_shards(3);
    let mut load = Load::start(0, &setup);
    let [primary, follower] = &mut [0, 1].map(|at| load.connect(at).connection);
    expect(&mut load, primary, &[("SET k v", "OK"), ("HSET h f v", "1"), ("SET old v PX 1", "OK")]);
    for (line, hits, misses) in [
        ("GET k", 1, 0),
        ("GET old", 0, 1),
        ("MGET a k b k", 2, 2),
        ("MGET k old", 1, 1),
        ("EXISTS a", 0, 1),
        ("HGET h other", 1, 0),
        ("HMGET a f g", 0, 1),
        ("SISMEMBER a m", 0, 1),
        ("TTL a", 0, 1),
        ("GETEX k EX 900", 1, 0),
        ("GETDEL a", 0, 1),
        ("EVAL return(redis.call('get','a')) 0", 0, 1),
        ("SET k v EX 900", 0, 0),
    ] {
        ask(&mut load, primary, "CONFIG RESETSTAT");
        ask(&mut load, follower, line);
        let info = ask(&mut load, primary, "INFO stats");
        let expected = [format!("keyspace_hits:{hits}"), format!("keyspace_misses:{misses}")];
        assert!(expected.iter().all(|it| info.contains(it)), "{line}: {info}");
    }
}

#[test]
#[ignore = "runs in CI"]
fn a_congested_node_answers_all_of_a_pipeline() {
    for at in [0, 1] {
        let setup = Setup { near: Delay::between(20, 25), ..few_shards(3) };
        let mut load = Load::start(0, &setup);
        let client = &mut load.connect(at).connection;
        limit(&mut load, client, "allkeys-lru");
        let line = |number| format!("SET k{number} {}", "v".repeat(20_000));
        load.world.send(client, &Vec::from_iter((0..400).map(line)));
        let mut was_congested = false;
        let mut ok_count = 0;
        for _ in 0..2_000 {
            load.world.run_for(5);
            was_congested |= load.world.processes().any(|node| node.is_congested());
            ok_count += std::iter::from_fn(|| client.reply()).filter(|it| !it.is_error()).count();
        }
        assert_eq!((was_congested, ok_count), (true, 400), "at {at}");
    }
}

/// The second datacenter persists a key in a cut, while the first is low on disk. Returns whether
/// the key is there afterwards, and the problems that the first has listed.
fn persisted_beyond_a_low_disk(policy: &str) -> (bool, String) {
    let setup =
        Setup { datacenters: vec![1, 1], notice_ms: 500, faults: vec!["low"], ..few_shards(1) };
    let mut load = Load::start(0, &setup);
    let [near, far] = &mut [0, 1].map(|at| load.connect(at).connection);
    limit(&mut load, near, policy);
    expect(&mut load, near, &[("SET k v EX 10", "OK")]);
    load.run_for(3_000).unwrap();
    load.world.inject(Fault::cut_off(&[0], &setup, 1_000_000).into());
    expect(&mut load, far, &[("PERSIST k", "1")]);
    load.world.machines[0].fill(FREE_BYTES_MIN * 5 / 8);
    // A store looks at its free space after a number of commits.
    for _ in 0..40 {
        ask(&mut load, near, "SET other v");
        ask(&mut load, near, "DEL other");
    }
    load.run_for(60_000).unwrap();
    expect(&mut load, near, &[("SET new v", "-OOM")]);
    let problems = load.world.machines[0].awake(load.world.now).unwrap().host.diagnose().problems;
    load.world.machines[0].heal();
    load.world.end_faults();
    load.run_for(20_000).unwrap();
    (ask(&mut load, far, "EXISTS k") == "1", format!("{problems:?}"))
}

#[test]
fn a_low_disk_costs_a_renewal_only_under_an_eviction_policy() {
    marks::check!(expired_key_evicted_for_disk);
    let (is_kept, problems) = persisted_beyond_a_low_disk("noeviction");
    assert!(is_kept && problems.contains("of expired keys are kept for dc"), "{problems}");
    let (is_kept, problems) = persisted_beyond_a_low_disk("volatile-ttl");
    assert!(!is_kept && problems.contains("keys-ended-early"), "{problems}");
}
