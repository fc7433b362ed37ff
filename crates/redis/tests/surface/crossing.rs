//! Keys of several shards: what a sharded cluster refuses, and what one that is not counts.

use std::rc::Rc;

use causality::Instant;

use crate::client::{Client, NOW};
use crate::lone::Lone;

/// What relies on being atomic. The keys `a` and `b` are in different shards.
const ATOMIC: [&str; 16] = [
    "MULTI; SET a 1; SET b 1; EXEC",
    "MULTI; MSET a 1 b 1; EXEC",
    "MULTI; GET a; GET b; EXEC",
    "WATCH a; MULTI; SET b 1; EXEC",
    "MULTI; FLUSHDB; SET a 1; EXEC",
    "MULTI; SELECT 1; SET a 1; SET b 1; EXEC",
    "WATCH a b",
    "RENAME a b",
    "COPY a b",
    "LMOVE a b LEFT LEFT",
    "BRPOPLPUSH a b 1",
    "SMOVE a b m",
    "MSETNX a 1 b 1",
    "SUNIONSTORE a b",
    "ZUNIONSTORE a 1 b",
    "PFMERGE a b",
];

const UNAFFECTED: [&str; 7] = [
    "MSET a 1 b 1",
    "MGET a b",
    "DEL a b",
    "LMPOP 2 a b LEFT",
    "SUNION a b",
    "MULTI; DBSIZE; EXEC",
    "WATCH {a}1; MULTI; SET {a}2 1; RENAME {a}2 {a}3; EXEC",
];

/// A client with the default settings of keyspaces.
fn start() -> (Client, Lone) {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    node.hub = Rc::default();
    client.session.enter(Rc::clone(&node.hub));
    (client, node)
}

fn last_reply(client: &mut Client, node: &mut Lone, lines: &str) -> String {
    let reply = lines.split("; ").fold(Vec::new(), |_, line| client.reply_to(line, node));
    String::from_utf8_lossy(&reply).into_owned()
}

#[test]
fn a_sharded_cluster_refuses_what_would_not_be_atomic_before_anything_has_run() {
    for lines in ATOMIC {
        let (mut client, mut node) = start();
        let reply = last_reply(&mut client, &mut node, lines);
        assert_eq!(reply, "-CROSSSLOT Keys in request don't hash to the same slot\r\n", "{lines}");
        assert!(node.touched.iter().all(|key| !key.is_written), "{lines}");
        assert_eq!(last_reply(&mut client, &mut node, "SET a 1; SELECT 0; GET a"), "$1\r\n1\r\n");
    }
    for lines in UNAFFECTED {
        let (mut client, mut node) = start();
        assert!(!last_reply(&mut client, &mut node, lines).starts_with('-'), "{lines}");
    }
}

#[test]
fn one_primary_counts_exactly_what_a_sharded_cluster_refuses() {
    let scripts = ["EVAL return(1) 2 a b", "EVAL \"return redis.call('GET','b')\" 1 a"];
    let counted = ATOMIC.into_iter().chain(scripts).filter(|lines| !lines.starts_with("BRPOP"));
    let others = UNAFFECTED.into_iter().chain(["EVAL \"return redis.call('GET','{a}1')\" 1 a"]);
    for (lines, expected) in counted.map(|it| (it, 1)).chain(others.map(|it| (it, 0))) {
        let (mut client, mut node) = start();
        client.view.has_one_primary = true;
        assert!(!last_reply(&mut client, &mut node, lines).contains("CROSSSLOT"), "{lines}");
        let count: u64 = node.hub.crossings(Instant(NOW.0)).iter().map(|one| one.count).sum();
        assert_eq!(count, expected, "{lines}");
    }
}

#[test]
fn scripts_in_a_transaction_on_one_shard_run_in_its_one_execution() {
    let (mut client, mut node) = start();
    let library = "\"#!lua name=l\\n\
                   redis.register_function('f',function(k) return redis.call('INCR',k[1]) end)\"";
    client.reply_to(&format!("FUNCTION LOAD {library}"), &mut node);
    let script = "return(redis.call('INCR',KEYS[1]))";
    let sha = lua::Sha::of(script.as_bytes());
    let by_hash = format!("EVALSHA {} 1 a", sha.as_str());
    let lines = format!(
        "WATCH a; MULTI; INCR a; EVAL \"{script}\" 1 a; {by_hash}; FCALL f 1 a; INCR a; EXEC"
    );
    assert_eq!(last_reply(&mut client, &mut node, &lines), "*5\r\n:1\r\n:2\r\n:3\r\n:4\r\n:5\r\n");
    let before = node.executions_count;
    let lines = format!("WATCH a; MULTI; INCR a; {by_hash}; INCR a; EXEC");
    assert_eq!(last_reply(&mut client, &mut node, &lines), "*3\r\n:6\r\n:7\r\n:8\r\n");
    assert_eq!(node.executions_count - before, 1);
}
