//! Commands on large collections are cheap, run in slices, or are refused with nothing changed.

use kit::{Client, TIMEOUT, until};

use crate::races::ask;
use crate::start;

const LIMITS: &str = "command_reads_max = 3000\ncommand_writes_max = 1000";

/// Runs a command for each `i` from 1 to `count`, a multiple of 500.
fn fill(client: &mut Client, count: usize, command: &str) {
    for first in (1..count).step_by(500) {
        let script = format!("for i = {first}, {first} + 499 do redis.call({command}) end");
        let reply = client.call(&["EVAL", &script, "0"]).unwrap();
        assert!(!reply.is_error(), "{reply:?}");
    }
}

#[test]
fn a_command_over_a_limit_is_refused_and_changes_nothing() {
    let cluster = start::cluster_with(LIMITS);
    let client = &mut cluster.client(2);
    assert!(client.set("{k}t", "kept"));
    for (add, length, writes, read) in [
        ("'SADD', '{k}', i", "SCARD", ["SPOP {k} 1001", "SUNIONSTORE {k}t {k}"], "SMEMBERS {k}"),
        ("'RPUSH', '{k}', i", "LLEN", ["LTRIM {k} 0 0", "SORT {k} STORE {k}t"], "SORT {k}"),
        ("'ZADD', '{k}', i, i", "ZCARD", ["ZPOPMIN {k} 1001", "MOVE {k} 1"], "ZRANGE {k} 0 -1"),
        ("'HSET', '{k}', i, i", "HLEN", ["RENAME {k} other", "COPY {k} other"], "HGETALL {k}"),
    ] {
        fill(client, 1_500, add);
        for write in writes.into_iter().chain(["RENAME {k} {k}t", "COPY {k} {k}t REPLACE"]) {
            let reply = ask(client, write);
            assert!(reply.contains("command_writes_max"), "{write}: {reply}");
            assert_eq!(ask(client, &format!("{length} {{k}}")), "1500", "{write}");
            assert_eq!(ask(client, "GET {k}t"), "kept", "{write}");
        }
        assert!(!ask(client, read).starts_with('-'), "{read}");
        fill(client, 3_500, add);
        assert!(ask(client, read).contains("command_reads_max"), "{read}");
        assert_eq!(ask(client, "DEL {k}"), "1");
    }
    fill(client, 1_500, "'SADD', 's', i");
    assert_eq!(ask(client, "SINTERCARD 2 s s"), "1500");
    for read in ["SINTERCARD 3 s s s", "ZUNION 3 s s s"] {
        assert!(ask(client, read).contains("command_reads_max"), "{read}");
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
    assert!(ask(client, "SRANDMEMBER s -100").contains("command_reads_max"));
    assert_eq!(ask(client, &format!("HSET large f {}", "v".repeat(1 << 20))), "1");
    assert!(ask(client, "HTTL large FIELDS 5 f f f f f").contains("command_reads_max"));
}

/// With a cost that is quadratic in the counters, these deletions take minutes.
#[test]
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
    let cluster = start::cluster_with("request_timeout_ms = 10000");
    let client = &mut cluster.client(1);
    // Only a store that is too large for the CPU cache prefetches.
    fill(client, 40_000, "'SET', 'k' .. i, i");
    // The node that receives the call must be the one that executes it.
    assert_eq!(ask(client, "STARLING ORDER near"), "OK");
    let reply = ask(client, &format!("HSET h {} v", "f".repeat(16 << 20)));
    assert!(reply.contains("subkey exceeds the maximum"), "{reply}");
    assert_eq!(ask(client, "HSET h f v"), "1");
}
