//! Nothing is deleted on a guess, and what merging does lose is listed.

use std::time::Duration;

use kit::{TIMEOUT, Up, sleep, until};

use crate::races::ask;
use crate::start;
use crate::tools::say;
use crate::web::get;

fn await_reply(up: &Up, node: usize, line: &str, reply: &str) {
    let client = &mut up.client(node);
    until(line, TIMEOUT, || (ask(client, line) == reply).then_some(()));
}

fn await_problem(up: &Up, node: usize, kind: &str) -> String {
    until(kind, TIMEOUT, || {
        let list = get(up.http(node), "/v1/problems").json();
        let problem = list["problems"].as_array().unwrap().iter().find(|it| it["kind"] == kind)?;
        Some(problem["what"].as_str().unwrap().to_owned())
    })
}

#[test]
#[ignore = "runs in CI"]
fn keys_that_are_persisted_beyond_a_cut_survive_full_memory_and_edits() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    let [near, far] = &mut [1, 2].map(|node| up.client(node));
    let value = "v".repeat(1_000);
    for line in ["CONFIG SET maxmemory 100kb", "HSET saved f 1", "EXPIRE saved 10"] {
        say(near, line);
    }
    let plain_keys = Vec::from_iter((0..70).map(|number| format!("plain:{number}")));
    for key in &plain_keys {
        assert_eq!(say(near, &format!("SET {key} {value} EX 10")), "OK");
    }
    say(near, "SET edited a EX 10");
    await_reply(&up, 2, "EXISTS edited", "1");
    up.order(&["cut", "dc1", "dc2"]);
    let keys = Vec::from_iter(plain_keys.iter().map(String::as_str).chain(["saved", "edited"]));
    for key in &keys {
        assert_eq!(say(far, &format!("PERSIST {key}")), "1", "{key}");
    }
    await_problem(&up, 1, "datacenter-down");
    for line in ["APPEND edited b", "HSET saved f 2", "EXPIRE saved 8"] {
        say(near, line);
    }

    // Expired keys leave all the room to live keys.
    await_reply(&up, 1, "DBSIZE", "0");
    // Writes that find nothing to do leave them alone.
    for line in ["LPOP plain:0", "SPOP plain:1", "ZPOPMIN plain:2", "XACK plain:3 group 1-1"] {
        ask(near, line);
    }
    for number in 0..70 {
        await_reply(&up, 1, &format!("SET live:{number} {value}"), "OK");
    }
    // The reaper's margin is ten seconds.
    sleep(Duration::from_secs(15));
    up.order(&["heal"]);
    await_reply(&up, 1, "DBSIZE", "142");
    await_reply(&up, 2, "DBSIZE", "142");
    assert_eq!(
        ["GET edited", "HGET saved f", "TTL saved"].map(|it| say(far, it)),
        ["ab", "2", "-1"]
    );
    up.stop();
}

#[test]
fn the_keys_of_two_orders_are_listed_after_a_forced_move() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    let [old, new] = &mut [1, 2].map(|node| up.client(node));
    await_reply(&up, 1, "STARLING KEYSPACE db0 HOME dc1", "OK");
    await_reply(&up, 1, "SET balance 100", "OK");
    await_reply(&up, 2, "GET balance", "100");
    up.order(&["cut", "dc1", "dc2"]);
    await_reply(&up, 2, "STARLING KEYSPACE db0 HOME dc2 FORCE", "OK");
    assert_eq!([old, new].map(|client| say(client, "DECRBY balance 80")), ["20", "20"]);
    up.order(&["heal"]);
    let what = await_problem(&up, 2, "writes-superseded");
    assert!(what.ends_with("Their keys include \"balance\""), "{what}");
    up.stop();
}

#[test]
fn watch_is_refused_where_it_would_miss_writes() {
    let lone = start::lone("");
    let client = &mut lone.client(1);
    say(client, "STARLING ORDER near");
    assert!(ask(client, "WATCH k").contains("WATCH needs ORDER primary"));
    for line in ["MULTI", "SET k v", "EXEC"] {
        say(client, line);
    }
    assert_eq!(say(client, "EXISTS k"), "0");
}
