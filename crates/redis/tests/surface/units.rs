//! What travels to the primary of all shards as one unit, and what its call says of it.

use api::{Call, CallError, Level, Operation, Outcome, Reads};
use cells::Keyspace;
use resp::{Protocol, Writer};

use crate::client::{Begun, Client, NOW};
use crate::lone::Lone;

fn client() -> Client {
    let mut client = Client::new();
    client.view.has_one_primary = true;
    client
}

/// The only call of the last command, which is a unit for all shards.
#[track_caller]
fn unit(lines: &str) -> Call {
    let mut client = client();
    let mut begun: Vec<_> = lines.split("; ").map(|line| client.begin(line)).collect();
    let Some(Begun::Called(mut calls, _)) = begun.pop() else { panic!("{lines}: {begun:?}") };
    let is_unit = |call: &Call| matches!(call.operation, Operation::Atomic { spans_all: true, .. });
    assert!(calls.len() == 1 && is_unit(&calls[0]), "{lines}: {calls:?}");
    calls.remove(0)
}

#[test]
fn no_level_and_no_command_splits_a_transaction() {
    for before in [
        "PING",
        "STARLING LEVEL READ all WRITE all",
        "STARLING LEVEL READ one WRITE any",
        "READONLY",
    ] {
        for inner in ["PING", "SELECT 1", "CLIENT SETNAME n", "DBSIZE", "CLUSTER COUNTKEYSINSLOT 1"]
        {
            unit(&format!("{before}; MULTI; INCR a; {inner}; INCR b; EXEC"));
        }
        unit(&format!("{before}; MSET a 1 b 2"));
        unit(&format!("{before}; RENAME a b"));
    }
}

#[test]
fn a_unit_has_the_strongest_level_of_its_commands() {
    let lines =
        "MULTI; GET a; STARLING LEVEL WRITE all; DEL b; STARLING LEVEL WRITE one; DEL c; EXEC";
    assert_eq!(unit(lines).write, Level::All);
}

#[test]
fn a_unit_names_what_its_level_must_fetch() {
    let keys = |keys: &[(u32, &str)]| {
        Reads::Keys(keys.iter().map(|(space, key)| (Keyspace(*space), Vec::from(*key))).collect())
    };
    for (lines, expected) in [
        ("MGET a b", keys(&[(1, "a"), (1, "b")])),
        ("MSET a 1 b 2", keys(&[])),
        ("MULTI; SET a 1; GET b; SELECT 1; LPOP c; EXEC", keys(&[(1, "b"), (2, "c")])),
        ("MULTI; GET a; DBSIZE; EXEC", Reads::All),
        ("EVAL return 2 {t}a {t}b", Reads::Shard),
        ("EVAL return 2 a b", Reads::All),
    ] {
        let operation = unit(&format!("STARLING LEVEL READ all WRITE all; {lines}")).operation;
        assert!(
            matches!(operation, Operation::Atomic { reads, .. } if reads == expected),
            "{lines}"
        );
        let operation = unit(lines).operation;
        assert!(matches!(operation, Operation::Atomic { reads: Reads::Shard, .. }), "{lines}");
    }
}

#[test]
fn a_unit_reads_nothing_only_if_its_commands_would_not() {
    let names = Client::new().local("COMMAND LIST");
    let names = names.split("\\r\\n").filter(|name| name.starts_with(char::is_lowercase));
    let mut blind_count = 0;
    for line in names.flat_map(|name| ["k", "k 1", "k 1 1"].map(|args| format!("{name} {args}"))) {
        let mut client = client();
        ["STARLING LEVEL READ all WRITE all", "MULTI", &line]
            .iter()
            .for_each(|one| drop(client.begin(one)));
        let Begun::Called(whole, _) = client.begin("EXEC") else { continue };
        if whole.first().is_some_and(|call| call.operation.is_blind())
            && let Begun::Called(alone, pending) = Client::new().begin(&line)
        {
            assert!(pending.is_last_round() && alone[0].operation.is_blind(), "{line}");
            blind_count += 1;
        }
    }
    assert!(blind_count >= 17, "{blind_count}");
}

#[test]
fn select_holds_for_the_commands_after_it_and_is_undone_by_an_abort() {
    for (other, reply, after) in
        [("GET w", "*4 :1 +OK :1 +OK ", "$1 b "), ("SET w 1", "*-1 ", "$-1 ")]
    {
        let (mut client, mut node) = (client(), Lone::start(NOW));
        let mut run = |line: &str| client.execute(line, &mut node).replace("\\r\\n", " ");
        for line in ["WATCH w", other, "MULTI", "INCR n", "SELECT 1", "INCR n", "SET k b"] {
            run(line);
        }
        assert_eq!(run("EXEC"), reply);
        assert_eq!(run("GET k"), after);
        assert!(run("CLIENT INFO").contains(if other == "GET w" { "db=1" } else { "db=0" }));
    }
}

#[test]
fn a_select_that_outlives_an_abort_is_noticed() {
    let (mut client, mut node) = (client(), Lone::start(NOW));
    client.session.enter(std::rc::Rc::clone(&node.hub));
    node.hub.mutation.set(Some(redis::Mutation::AbortedSelectKept));
    for line in ["WATCH w", "SET w 1", "MULTI", "SELECT 1", "EXEC"] {
        client.execute(line, &mut node);
    }
    assert!(client.local("CLIENT INFO").contains("db=1"));
}

#[test]
fn reads_in_parts_get_one_error_when_an_answer_is_too_large() {
    let reply = |last: &str| {
        let mut client = Client::new();
        ["MULTI", "GET a", last].into_iter().for_each(|line| _ = client.begin(line));
        let Begun::Called(calls, pending) = client.begin("EXEC") else { panic!("no calls") };
        let outcomes = vec![Outcome::Failed(CallError::AnswerNotKept); calls.len()];
        let mut out = Vec::new();
        _ = redis::finish(pending, &outcomes, &mut Writer::new(&mut out, Protocol::Resp2));
        out[0]
    };
    assert_eq!((reply("GET b"), reply("GETDEL b")), (b'-', b'*'));
}

#[test]
fn a_watch_notices_the_changes_of_its_key_only_at_any_size() {
    for count in [10, 1_024, 5_000] {
        let mut client = Client::new();
        let mut node = Lone::start(NOW);
        for number in 0..count {
            client.execute(&format!("HSET h {number} 1"), &mut node);
            client.execute(&format!("ZADD z 1 {number}"), &mut node);
        }
        client.view.has_one_primary = true;
        for (between, pause_ms, is_change) in [
            ("SET {h}other 1", 0, false),
            ("ZADD z 1 7", 0, false),
            ("ZADD z 2 7", 0, true),
            ("ZADD z 1 new; ZREM z new", 0, true),
            ("ZADD z 1 new; ZADD z 1 8; ZREM z new", 0, true),
            ("ZADD z 1 8 1 9; ZADD z 1 8", 0, false),
            ("HSET h 7 1", 0, true),
            ("HINCRBY h 7 1", 0, true),
            ("EXPIRE z 900", 0, true),
            ("HPEXPIRE h 50 FIELDS 1 7", 0, true),
            ("HLEN h", 40, false),
            ("HLEN h", 20, true),
            ("ZREM z 7", 0, true),
        ] {
            for line in format!("WATCH h z; {between}; MULTI; INCR n").split("; ") {
                client.execute(line, &mut node);
            }
            client.now = client.now.plus(pause_ms);
            node.wake(client.now);
            let reply = client.execute("EXEC", &mut node);
            assert_eq!(reply.starts_with("*-1"), is_change, "{count}, {between}: {reply}");
        }
    }
}
