//! Multi-key commands where each shard has its own primary.

use api::{Call, Operation};

use crate::client::{Begun, Client, NOW, finish};
use crate::lone::Lone;

/// Whether the last of the commands goes to its shard's primary as a unit.
fn is_forwarded(lines: &str) -> bool {
    let mut client = Client::new();
    let begun: Vec<_> = lines.split("; ").map(|line| client.begin(line)).collect();
    let Some(Begun::Called(calls, _)) = begun.last() else { panic!("{lines}: {begun:?}") };
    matches!(calls[..], [Call { operation: Operation::Atomic { spans_all: false, .. }, .. }])
}

#[test]
fn commands_on_one_shard_are_forwarded() {
    for lines in [
        "MGET {t}a {t}b",
        "MSET {t}a 1 {t}b 2",
        "RENAME {t}a {t}b",
        "SMOVE {t}a {t}b m",
        "LMOVE {t}a {t}b LEFT LEFT",
        "BLMOVE {t}a {t}b LEFT LEFT 0",
        "MSETNX {t}a 1 {t}b 2",
        "SUNIONSTORE {t}a {t}b",
        "SORT {t}a STORE {t}b",
        "MULTI; INCR {t}n; INCR {t}a; SMOVE {t}a {t}b m; EXEC",
    ] {
        assert!(is_forwarded(lines), "{lines}");
        assert!(!is_forwarded(&lines.replace("{t}", "")), "{lines}");
        assert!(is_forwarded(&format!("STARLING ORDER near; {lines}")), "{lines}");
    }
}

#[test]
fn commands_that_may_use_other_shards_are_not_forwarded() {
    assert!(!is_forwarded("SORT {t}a BY w* STORE {t}b"));
}

#[test]
fn a_transaction_over_several_shards_is_one_unit_for_each() {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    let lines =
        ["MULTI", "INCR {a}n", "MSET {a}n 5 {b}n 7", "ECHO x", "INCR {b}n", "MGET {a}n {b}n"];
    lines.iter().for_each(|line| drop(client.local(line)));
    let Begun::Called(calls, pending) = client.begin("EXEC") else { panic!("it makes calls") };
    assert_eq!(calls.len(), 2);
    let outcomes: Vec<_> = calls.into_iter().map(|call| node.execute(call)).collect();
    let reply = finish(pending, &outcomes).replace("\\r\\n", " ");
    assert_eq!(reply, "*5 :1 +OK $1 x :8 *2 $1 5 $1 8 ");
}

#[test]
fn a_command_of_several_rounds_and_shards_runs_in_its_place() {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    let lines =
        ["WATCH a b", "MULTI", "SET a 1", "RENAME a b", "INCR b", "DBSIZE", "DEL b", "EXEC"];
    let reply = lines.map(|line| client.execute(line, &mut node))[7].replace("\\r\\n", " ");
    assert_eq!(reply, "*5 +OK +OK :2 :1 :1 ");
}

#[test]
fn a_command_for_all_shards_that_is_confined_to_one_runs_whole_or_not_at_all() {
    for (lines, expected) in [
        ("MSETNX {t}a 1 {t}b 2", ":1"),
        ("MULTI; INCR {t}a; INCR {t}b; EXEC", "*2"),
        ("EVAL return(redis.call([[incr]],KEYS[1])) 1 {t}a", ":1"),
        ("MSETNX {t}a 1 b 2", "-TRYAGAIN"),
        ("MULTI; INCR {t}a; INCR b; EXEC", "-TRYAGAIN"),
        ("MULTI; INCR {t}a; DBSIZE; EXEC", "-TRYAGAIN"),
        ("EVAL return(redis.call([[incr]],KEYS[1])) 2 {t}a b", "-TRYAGAIN"),
    ] {
        let (mut client, mut node) = (Client::new(), Lone::start(NOW));
        client.view.has_one_primary = true;
        let shards = placement::ShardCount::new(client.view.shard_count.into()).unwrap();
        node.confined_to = Some(shards.shard_of_key(b"t").0);
        let replies: Vec<_> =
            lines.split("; ").map(|line| client.reply_to(line, &mut node)).collect();
        assert!(replies.last().unwrap().starts_with(expected.as_bytes()), "{lines}: {replies:?}");
        let is_written = client.reply_to("EXISTS {t}a", &mut node) == b":1\r\n";
        assert_eq!(is_written, expected != "-TRYAGAIN", "{lines}");
    }
}
