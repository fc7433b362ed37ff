//! What clients and load balancers get from a node that cannot write.

use std::time::Duration;

use kit::{Client, TIMEOUT, Up, now, until};

use crate::races::{ask, show};
use crate::start;
use crate::web::get;

/// Opens a connection, and prepares it with commands.
fn client(up: &Up, node: usize, lines: &[&str]) -> Client {
    let mut client = Client::with_timeout(up.redis(node), TIMEOUT * 4).unwrap();
    for line in lines {
        assert_eq!(ask(&mut client, line), "OK", "{line}");
    }
    client
}

fn expect_soon(up: &Up, node: usize, lines: &[&str], line: &str, start: &str) {
    until(&format!("`{line}` at node {node} says {start}"), TIMEOUT * 2, || {
        let reply = client(up, node, lines).call(&Vec::from_iter(line.split(' '))).ok()?;
        show(&reply).starts_with(start).then_some(())
    });
}

#[test]
#[ignore = "runs in CI"]
fn a_node_without_a_majority_says_so_after_five_seconds_and_goes_on_reading() {
    let up = start::up(&[]);
    let status = |node, path| get(up.http(node), path).status;
    let mut plain = client(&up, 3, &["SET k v", "STARLING KEYSPACE db1 WRITE one"]);
    until("node 3 serves", TIMEOUT, || (status(3, "/health/serving/db0") == 200).then_some(()));

    let cut_at = now();
    up.order(&["partition", "1,2", "3"]);
    expect_soon(&up, 3, &[], "PING", "-LOADING");
    assert!(now() - cut_at >= Duration::from_secs(5), "a failover must not drive clients away");
    assert_eq!(ask(&mut client(&up, 1, &[]), "PING"), "PONG");
    assert_eq!(status(1, "/health/serving/db0"), 200);
    assert_eq!(status(3, "/health/serving/db0"), 503);
    assert_eq!([status(3, "/health/serving/db1"), status(3, "/health/serving")], [200, 200]);
    assert_eq!(ask(&mut plain, "GET k"), "v");
    assert!(ask(&mut plain, "INCR n").starts_with("-NOREPLICAS"));
    for line in ["SELECT 1", "READONLY", "STARLING ORDER near", "STARLING LEVEL WRITE one"] {
        assert_eq!(ask(&mut client(&up, 3, &[line]), "PING"), "PONG", "after {line}");
    }

    let mut python = client(&up, 3, &["CLIENT SETINFO LIB-NAME redis-py"]);
    assert!(ask(&mut python, "INCR n").starts_with("-LOADING NOREPLICAS"));
    let replies = ["MULTI", "INCR n", "EXEC"].map(|line| ask(&mut python, line));
    assert!(replies[2].starts_with("-LOADING NOREPLICAS"), "{replies:?}");
    assert_eq!(ask(&mut python, "GET k"), "v");
    // Its library would repeat the write on a new connection, at the default level.
    assert_eq!(ask(&mut python, "STARLING LEVEL WRITE all"), "OK");
    assert!(ask(&mut python, "INCR n").starts_with("-NOREPLICAS"));

    assert_eq!(ask(&mut plain, "CONFIG SET replica-serve-stale-data no"), "OK");
    for line in ["GET k", "MGET k l", "SCAN 0"] {
        assert!(ask(&mut plain, line).starts_with("-MASTERDOWN"), "{line}");
    }
    for line in ["READONLY", "STARLING ORDER near"] {
        assert_eq!(ask(&mut client(&up, 3, &[line]), "GET k"), "v", "after {line}");
    }

    up.order(&["heal"]);
    expect_soon(&up, 3, &[], "PING", "PONG");
    expect_soon(&up, 3, &[], "GET k", "v");
    until("node 3 serves", TIMEOUT, || (status(3, "/health/serving/db0") == 200).then_some(()));
    up.stop();
}

/// Blocks at `node` while the network is split, and expects what node 1 adds afterwards.
fn check_blocking(up: &Up, node: usize, cut: &[&str], refusal: &str) {
    expect_soon(up, 1, &[], "XGROUP CREATE stream group $ MKSTREAM", "OK");
    up.order(cut);
    expect_soon(up, node, &[], "LPOP a", refusal);
    let cases = [
        ("BLPOP a b 0", "RPUSH b element"),
        ("BLMOVE c d LEFT LEFT 0", "RPUSH c element"),
        ("BZPOPMIN e 0", "ZADD e 1 element"),
        ("XREADGROUP GROUP group me BLOCK 0 STREAMS stream >", "XADD stream * an element"),
        ("XREAD BLOCK 0 STREAMS other 0", "XADD other * an element"),
    ];
    let mut blocked = cases.map(|(line, _)| {
        let mut client = client(up, node, &[]);
        client.send(&Vec::from_iter(line.split(' '))).unwrap();
        client
    });
    let mut other = client(up, node, &[]);
    // An empty reply would say that there is nothing.
    let history = "XREADGROUP GROUP group me BLOCK 100 STREAMS stream 0";
    for line in ["BRPOP a 0.1", "BLMOVE a b LEFT LEFT 0.1", "LMPOP 1 a LEFT", history] {
        assert!(ask(&mut other, line).starts_with(refusal), "{line}");
    }

    let mut python = client(up, node, &["CLIENT SETINFO LIB-NAME redis-py"]);
    assert!(ask(&mut python, "LPOP a").starts_with("-LOADING"), "also in the first seconds");

    up.order(&["heal"]);
    expect_soon(up, 1, &[], "SET k v", "OK");
    for ((line, write), client) in cases.iter().zip(&mut blocked) {
        ask(&mut up.client(1), write);
        let reply = show(&client.receive().unwrap());
        assert!(reply.contains("element"), "{line}: {reply}");
    }
}

#[test]
fn blocking_commands_wait_for_a_majority() {
    let up = start::up(&[]);
    check_blocking(&up, 3, &["partition", "1,2", "3"], "-NOREPLICAS");
    up.stop();
}

#[test]
fn blocking_commands_wait_for_their_home() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    expect_soon(&up, 1, &[], "STARLING KEYSPACE db0 HOME dc1", "OK");
    check_blocking(&up, 2, &["cut", "dc1", "dc2"], "-TRYAGAIN");
    up.stop();
}

#[test]
#[ignore = "runs in CI"]
fn a_node_whose_home_is_away_says_so_for_that_keyspace() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    expect_soon(&up, 1, &[], "STARLING KEYSPACE db0 HOME dc1", "OK");
    expect_soon(&up, 1, &[], "STARLING KEYSPACE db1 HOME dc1 AWAY merge", "OK");
    up.order(&["cut", "dc1", "dc2"]);
    expect_soon(&up, 2, &[], "PING", "-LOADING");
    assert_eq!(ask(&mut client(&up, 2, &["SELECT 1"]), "PING"), "PONG");
    assert_eq!(ask(&mut client(&up, 1, &[]), "PING"), "PONG");
    assert_eq!(get(up.http(2), "/health/serving/db0").status, 503);
    assert_eq!(get(up.http(2), "/health/serving").status, 200);
    up.stop();
}
