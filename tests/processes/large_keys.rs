//! Commands on large collections are cheap, run in slices, or are refused with nothing changed.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use kit::{Client, Cluster, TIMEOUT, seconds, until};

use crate::races::ask;
use crate::start;

const LIMITS: &str = "command_elements_max = 3000";

/// Runs a command for each `i` from 1 to `count`, a multiple of 500.
fn fill(client: &mut Client, count: usize, command: &str) {
    for first in (1..count).step_by(500) {
        let script = format!("for i = {first}, {first} + 499 do redis.call({command}) end");
        let reply = client.call(&["EVAL", &script, "0"]).unwrap();
        assert!(!reply.is_error(), "{reply:?}");
    }
}

/// A client for commands that write every element of a large key.
fn patient(cluster: &Cluster, node: usize) -> Client {
    Client::with_timeout(cluster.redis(node), seconds(60)).unwrap()
}

#[test]
fn a_command_over_a_limit_is_refused_and_changes_nothing() {
    let cluster = start::cluster_with(LIMITS);
    let client = &mut cluster.client(2);
    assert!(client.set("{k}t", "kept"));
    for (add, length, writes, read) in [
        ("'SADD', '{k}', i", "SCARD", ["SPOP {k} 3001", "SUNIONSTORE {k}t {k}"], "SMEMBERS {k}"),
        ("'RPUSH', '{k}', i", "LLEN", ["LTRIM {k} 0 0", "SORT {k} STORE {k}t"], "SORT {k}"),
        ("'ZADD', '{k}', i, i", "ZCARD", ["ZPOPMIN {k} 3001", "MOVE {k} 1"], "ZRANGE {k} 0 -1"),
        ("'HSET', '{k}', i, i", "HLEN", ["RENAME {k} other", "COPY {k} other"], "HGETALL {k}"),
    ] {
        fill(client, 3_500, add);
        for write in writes.into_iter().chain(["RENAME {k} {k}t", "COPY {k} {k}t REPLACE"]) {
            let reply = ask(client, write);
            assert!(reply.contains("command_elements_max"), "{write}: {reply}");
            assert_eq!(ask(client, &format!("{length} {{k}}")), "3500", "{write}");
            assert_eq!(ask(client, "GET {k}t"), "kept", "{write}");
        }
        assert!(ask(client, read).contains("command_elements_max"), "{read}");
        assert_eq!(ask(client, "DEL {k}"), "1");
    }
    fill(client, 1_500, "'SADD', 's', i");
    assert_eq!(ask(client, "SINTERCARD 2 s s"), "1500");
    for read in ["SINTERCARD 3 s s s", "ZUNION 3 s s s"] {
        assert!(ask(client, read).contains("command_elements_max"), "{read}");
    }
}

#[test]
#[ignore = "runs in CI"]
fn large_keys_are_moved_and_trimmed_whole_and_without_an_election() {
    let cluster = start::cluster_with("");
    let client = &mut patient(&cluster, 2);
    fill(client, 110_000, "'RPUSH', 'l', i");
    let primary = ask(&mut cluster.cluster_client(2), "CLUSTER SLOTS");
    let (mut watcher, is_over) = (patient(&cluster, 3), AtomicBool::new(false));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Relaxed) {
                let sum = "return(redis.call('LLEN','l')+redis.call('LLEN','m'))";
                let found = ask(&mut watcher, &format!("EVAL_RO {sum} 0"));
                let is_whole = ["110000", "105000", "3", "0"].contains(&&*found);
                assert!(is_whole || found.starts_with("-BUSY"), "{found}");
            }
        });
        let commands = ["RENAME l m", "LINDEX m 55000", "LTRIM m 5000 -1", "LTRIM m 50000 50002"];
        let replies = commands.map(|command| ask(client, command));
        is_over.store(true, Relaxed);
        assert_eq!(replies, ["OK", "55001", "OK", "OK"]);
    });
    assert_eq!(ask(&mut cluster.cluster_client(2), "CLUSTER SLOTS"), primary);
    for node in 1..=3 {
        let near = &mut patient(&cluster, node);
        assert_eq!(ask(near, "STARLING ORDER near"), "OK");
        until("it has all", TIMEOUT, || (ask(near, "LLEN m") == "3").then_some(()));
        assert_eq!([ask(near, "LINDEX m 0"), ask(near, "EXISTS l")], ["55001", "0"]);
    }
}

#[test]
#[ignore = "runs in CI"]
fn many_counters_are_deleted_without_an_election_or_a_false_alarm() {
    let cluster = start::cluster_with("");
    let client = &mut patient(&cluster, 2);
    fill(client, 200_000, "'HINCRBY', 'h', i, 1");
    let primary = ask(&mut cluster.cluster_client(2), "CLUSTER SLOTS");
    assert_eq!(["DEL h", "HINCRBY h 7 1", "HLEN h"].map(|command| ask(client, command)), ["1"; 3]);
    assert_eq!(ask(&mut cluster.cluster_client(2), "CLUSTER SLOTS"), primary);
    (1..=3).for_each(|id| assert!(!cluster.log(id).contains("clock"), "{}", cluster.log(id)));
}

#[test]
fn no_client_sees_half_of_a_flush() {
    let cluster = start::cluster_with("");
    let (client, mut watcher) = (&mut cluster.client(2), cluster.client(3));
    let keys: Vec<String> = (1..=200).map(|number| format!("k{number}")).collect();
    for _ in 0..10 {
        fill(client, 2_000, "'INCR', 'k' .. i");
        client.send(&["FLUSHALL", "ASYNC"]).unwrap();
        let mut exists = || ask(&mut watcher, &format!("EXISTS {}", keys.join(" ")));
        assert_eq!(std::iter::repeat_with(&mut exists).find(|count| count != "200").unwrap(), "0");
        assert!(!client.receive().unwrap().is_error());
    }
}

#[test]
fn counters_are_counted_and_paged_without_reading_them_all() {
    let node = start::lone(LIMITS);
    let client = &mut node.client(1);
    fill(client, 3_500, "'HINCRBY', 'h', i, 1");
    fill(client, 3_500, "'ZINCRBY', 'z', 1, i");
    fill(client, 3_000, "'HDEL', 'h', i");
    assert_eq!(ask(client, "HLEN h"), "500");
    fill(client, 3_000, "'HINCRBY', 'h', i, 1");
    for command in ["HSCAN h 0", "ZSCAN z 0", "PEXPIRE h 1", "PEXPIRE z 1"] {
        assert!(!ask(client, command).starts_with('-'), "{command}");
    }
}

#[test]
fn expired_elements_and_large_values_make_no_command_quadratic() {
    let node = start::lone(LIMITS);
    let client = &mut node.client(1);
    for (key, add) in [("h", "'HINCRBY', 'h', i, 1"), ("s", "'SADD', 's', i")] {
        fill(client, 2_000, add);
        assert_eq!(ask(client, &format!("PEXPIRE {key} 1")), "1");
        until("it has expired", TIMEOUT, || {
            (ask(client, &format!("EXISTS {key}")) == "0").then_some(())
        });
    }
    let pairs: Vec<String> = (1..=500).map(|field| format!("{field} v")).collect();
    assert_eq!(ask(client, &format!("HSET h {}", pairs.join(" "))), "500");
    fill(client, 1_500, "'SADD', 's', 'new' .. i");
    assert_eq!(ask(client, "SRANDMEMBER s -100").matches("new").count(), 100);
    assert_eq!(ask(client, &format!("HSET large f {}", "v".repeat(1 << 20))), "1");
    assert!(ask(client, "HTTL large FIELDS 5 f f f f f").contains("command_elements_max"));
}

#[test]
#[ignore = "runs in CI"]
fn large_keys_are_deleted_and_stay_deleted() {
    let mut node = start::lone("");
    for add in
        ["'SADD', 's', i", "'ZADD', 'z', i, i", "'HINCRBY', 'h', i, 1", "'ZINCRBY', 'c', 1, i"]
    {
        fill(&mut node.client(1), 10_000, add);
    }
    node.kill(1);
    node.start_until_ready(1);
    let client = &mut node.client(1);
    assert_eq!(ask(client, "DEL s z h c"), "4");
    assert_eq!(ask(client, "ZADD z 1 new"), "1");
    node.kill(1);
    node.start_until_ready(1);
    let client = &mut node.client(1);
    let replies = ["EXISTS s h c", "ZCOUNT z -inf +inf", "DBSIZE"].map(|one| ask(client, one));
    assert_eq!(replies, ["0", "1", "1"]);
}

#[test]
fn a_node_answers_others_during_a_long_transaction() {
    let node = start::lone("");
    let (client, other) = (&mut node.client(1), &mut node.client(1));
    assert_eq!(ask(client, "CONFIG SET busy-reply-threshold 100"), "OK");
    fill(client, 50_000, "'RPUSH', 'l', i");
    assert_eq!(ask(client, "MULTI"), "OK");
    (0..5_000).for_each(|_| assert_eq!(ask(client, "LPOS l absent"), "QUEUED"));
    client.send(&["EXEC"]).unwrap();
    until("it is busy", TIMEOUT, || ask(other, "GET k").starts_with("-BUSY").then_some(()));
}

#[test]
fn a_call_whose_prefetch_outlasts_a_turn_is_still_answered() {
    let cluster = start::patient_cluster();
    let client = &mut cluster.client(1);
    // Only a store that is too large for the CPU cache prefetches.
    fill(client, 40_000, "'SET', 'k' .. i, i");
    // The node that receives the call must be the one that executes it.
    assert_eq!(ask(client, "STARLING ORDER near"), "OK");
    let reply = ask(client, &format!("HSET h {} v", "f".repeat(16 << 20)));
    assert!(reply.contains("subkey exceeds the maximum"), "{reply}");
    assert_eq!(ask(client, "HSET h f v"), "1");
}
