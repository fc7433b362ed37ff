//! Multi-key commands where each shard has its own primary.

use api::Operation;

use crate::client::{Begun, Client, NOW};
use crate::lone::Lone;

/// Whether the last of the commands goes to its shard's primary as a unit.
fn is_forwarded(lines: &str) -> bool {
    let mut client = Client::new();
    let begun: Vec<_> = lines.split("; ").map(|line| client.begin(line)).collect();
    let Some(Begun::Called(calls, _)) = begun.last() else { panic!("{lines}: {begun:?}") };
    matches!(calls[0].operation, Operation::Atomic { spans_all: false, .. })
}

#[test]
fn multi_round_commands_on_one_shard_are_forwarded() {
    for lines in [
        "RENAME {t}a {t}b",
        "SMOVE {t}a {t}b m",
        "LMOVE {t}a {t}b LEFT LEFT",
        "BLMOVE {t}a {t}b LEFT LEFT 0",
        "MSETNX {t}a 1 {t}b 2",
        "SUNIONSTORE {t}a {t}b",
        "SORT {t}a STORE {t}b",
        "MULTI; INCR {t}n; SMOVE {t}a {t}b m; EXEC",
    ] {
        assert!(is_forwarded(lines), "{lines}");
        assert!(!is_forwarded(&lines.replace("{t}", "")), "{lines}");
        assert!(!is_forwarded(&format!("STARLING ORDER near; {lines}")), "{lines}");
    }
}

#[test]
fn commands_that_may_use_other_shards_are_not_forwarded() {
    assert!(!is_forwarded("SORT {t}a BY w* STORE {t}b"));
    for line in ["DBSIZE", "GET b", "SORT {a}1 GET *", "EVAL return 1 {a}1"] {
        assert!(!is_forwarded(&format!("MULTI; DEL {{a}}1 {{a}}2; {line}; EXEC")), "{line}");
    }
}

#[test]
fn large_commands_are_forwarded_to_run_in_slices() {
    for (count, expected) in [(4, false), (4_000, true)] {
        let keys: Vec<_> = (0..count).map(|index| format!("{{t}}{index}")).collect();
        for name in ["MSET", "MGET", "DEL"] {
            assert_eq!(is_forwarded(&format!("{name} {}", keys.join(" "))), expected, "{name}");
        }
    }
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
