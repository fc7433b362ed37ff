//! Resource limits and their errors.

use std::time::Duration;

use kit::{Client, TIMEOUT, sleep, until};
use resp::Reply;

use crate::start;
use crate::web::get;

fn error(reply: &Reply) -> String {
    assert!(reply.is_error(), "{reply:?}");
    String::from_utf8_lossy(reply.as_bytes().unwrap()).into_owned()
}

#[test]
fn clients_and_requests_over_the_limits_get_errors() {
    let cluster = start::cluster_with("clients_count_max = 2\nrequest_size_max = 4096");
    // The client that asked for the links has left, which the node may not have noticed yet.
    let mut held = until("two clients are let in", TIMEOUT, || {
        let mut pair = [cluster.client(1), cluster.client(1)];
        pair.iter_mut().all(|client| client.set("k", "v")).then_some(pair)
    });
    assert!(error(&cluster.client(1).receive().unwrap()).contains("max number of clients"));

    let refusal = held[0].call(&["SET", "k", &"x".repeat(8192)]).unwrap();
    assert!(error(&refusal).contains("invalid bulk length"), "{refusal:?}");
    assert!(held[0].receive().is_err(), "the node closes the connection");
    assert!(held[1].set("k", "other clients are served"));
}

#[test]
fn a_value_of_many_megabytes_reaches_every_node() {
    // Where fresh memory is slow, three nodes take more than a second for this write, and a primary
    // would lose its term meanwhile. This is about replication, so no primary is asked.
    let cluster = start::patient_cluster();
    let mut client = cluster.client(1);
    client.call(&["STARLING", "ORDER", "near"]).unwrap();
    assert!(client.set("large", &"v".repeat(20 << 20)));
    assert!(client.set("small", "after it"));
    assert_eq!(client.call(&["WAIT", "2", "10000"]).unwrap(), Reply::Integer(2));
    for node in [2, 3] {
        let mut client = cluster.client(node);
        client.call(&["STARLING", "LEVEL", "READ", "ONE"]).unwrap();
        client.call(&["STARLING", "ORDER", "near"]).unwrap();
        assert_eq!(client.call(&["STRLEN", "large"]).unwrap(), Reply::Integer(20 << 20));
        assert_eq!(client.get("small").as_deref(), Some("after it"));
    }
}

#[test]
fn low_disk_space_refuses_writes_but_allows_reads_and_deletes() {
    let mut cluster = start::cluster();
    let mut client = cluster.client(1);
    assert!(client.set("k", "from before"));
    // Two owners are enough for the answer, and one is enough to be read from: all must have it.
    assert_eq!(client.call(&["WAIT", "2", "5000"]).unwrap(), Reply::Integer(2));
    cluster.stop_all();
    // No disk is that large, so each node is short of space from now on.
    (1..=3)
        .for_each(|id| cluster.edit(id, "node_id", "disk_free_min = 1152921504606846976\nnode_id"));
    cluster.start_all();
    let mut client = cluster.client(2);
    assert_eq!(client.get("k").as_deref(), Some("from before"));
    for write in [["SET", "k", "v"].as_slice(), &["INCR", "n"], &["SADD", "s", "m"]] {
        let refusal = error(&client.call(write).unwrap());
        assert!(refusal.starts_with("OOM the node is low on disk"), "{refusal}");
    }
    assert_eq!(client.call(&["DEL", "k"]).unwrap(), Reply::Integer(1));
    assert_eq!(client.get("k"), None);

    let ready = until("the node has compared what it holds", TIMEOUT, || {
        let ready = get(cluster.http(2), "/health/ready");
        (ready.status == 200).then_some(ready)
    });
    let document = ready.json();
    assert_eq!(document["status"], "warn");
    let checks = document["checks"].as_array().unwrap();
    let disk = checks.iter().find(|check| check["name"] == "disk").unwrap();
    assert_eq!(disk["status"], "warn", "{disk}");
    let metrics = get(cluster.http(2), "/metrics");
    assert!(metrics.text().contains("starling_disk_low 1\n"), "{}", metrics.text());
}

#[test]
fn on_a_low_disk_a_transaction_or_script_does_all_or_nothing() {
    let mut cluster = start::cluster();
    let mut client = cluster.client(1);
    client.call(&["ZADD", "delayed", "1", "a", "2", "b", "3", "c"]).unwrap();
    assert_eq!(client.call(&["WAIT", "2", "5000"]).unwrap(), Reply::Integer(2));
    cluster.stop_all();
    (1..=3)
        .for_each(|id| cluster.edit(id, "node_id", "disk_free_min = 1152921504606846976\nnode_id"));
    cluster.start_all();
    let mut client = cluster.client(2);
    // With that limit no other owner takes a copy of new data.
    client.call(&["STARLING", "LEVEL", "WRITE", "one"]).unwrap();
    let mut counts_after = |lines: &[&str]| {
        let mut call = |line: &str| client.call(&line.split('|').collect::<Vec<_>>()).unwrap();
        let reply = lines.iter().map(|line| call(line)).last().unwrap();
        let [left, moved] = ["ZCARD|delayed", "LLEN|wait"].map(|line| kit::text(&call(line)));
        format!("{} {left} {moved}", kit::text(&reply).split(' ').next().unwrap())
    };
    assert_eq!(counts_after(&["MULTI", "ZREM|delayed|a", "LPUSH|wait|a", "EXEC"]), "OOM 3 0");
    assert_eq!(counts_after(&["MULTI", "LPUSH|wait|a", "ZREM|delayed|a", "EXEC"]), "OOM 3 0");
    let (remove, push) =
        ("redis.pcall('zrem', 'delayed', 'a')", "redis.pcall('lpush', 'wait', 'a')");
    assert_eq!(counts_after(&[&format!("EVAL|{push} return {remove}|0")]), "OOM 3 0");
    // A script that begins with a removal is admitted, since it may be one that makes room.
    assert_eq!(counts_after(&[&format!("EVAL|{remove} return {push}|0")]), "1 2 1");
    assert_eq!(counts_after(&["MULTI", "ZREM|delayed|b", "DEL|wait", "EXEC"]), " 1 0");
}

#[test]
fn on_a_low_disk_settings_can_be_changed_and_a_refused_transaction_shows_what_ran() {
    let lone = start::lone("disk_free_min = 1152921504606846976");
    let mut client = lone.client(1);
    let mut call = |line: &str| client.call(&line.split(' ').collect::<Vec<_>>()).unwrap();
    assert_eq!(kit::text(&call("CONFIG SET maxmemory-policy allkeys-lru")), "OK");
    let reply = ["MULTI", "CLIENT SETNAME ran", "SET k v", "EXEC"].map(call);
    let Reply::Array(replies) = &reply[3] else { panic!("{reply:?}") };
    assert_eq!(kit::text(&replies[0]), "OK");
    assert!(error(&replies[1]).starts_with("OOM"), "{replies:?}");
}

#[test]
#[expect(clippy::disallowed_methods, reason = "clients run side by side")]
fn slow_readers_get_all_replies() {
    let cluster = start::patient_cluster();
    assert!(cluster.client(1).set("large", &"v".repeat(LARGE_SIZE)));
    for _ in 0..3 {
        let clients: Vec<Client> = (0..8).map(|_| cluster.client(1)).collect();
        let readers = clients.into_iter().map(|client| std::thread::spawn(|| read_late(client)));
        let readers: Vec<_> = readers.collect();
        readers.into_iter().for_each(|reader| reader.join().unwrap());
    }
}

const LARGE_SIZE: usize = 1_000_000;

/// Requests more than a node buffers, and delays reading.
fn read_late(mut client: Client) {
    const COUNT: usize = 60;
    (0..COUNT).for_each(|_| client.send(&["GET", "large"]).unwrap());
    sleep(Duration::from_millis(300));
    for number in 0..COUNT {
        let text = kit::text(&client.receive().unwrap());
        assert!(text.len() == LARGE_SIZE, "reply {number}: {text:.100}");
    }
}

#[test]
fn a_log_over_its_limit_is_not_kept_for_an_owner_that_is_down() {
    let mut cluster = start::cluster_with("log_size_max = 100000");
    let mut client = cluster.client(1);
    assert!(client.set("deleted", "v"));
    assert_eq!(client.call(&["WAIT", "2", "10000"]).unwrap(), Reply::Integer(2));
    cluster.kill(3);
    assert_eq!(client.call(&["DEL", "deleted"]).unwrap(), Reply::Integer(1));
    let value = |round: usize| round.to_string().repeat(10_000);
    (0..50).for_each(|round| assert!(client.set("kept", &value(round))));
    for node in [1, 2] {
        cluster.wait_for_log(node, "node 3 is down or far behind, and the log is larger");
    }

    cluster.start_node(3);
    until("node 3 has caught up", TIMEOUT, || {
        (client.call(&["STARLING", "AWAIT", "CONVERGED", "100"]).unwrap() == Reply::Integer(1))
            .then_some(())
    });
    let mut returned = cluster.client(3);
    returned.call(&["STARLING", "ORDER", "near"]).unwrap();
    returned.call(&["STARLING", "LEVEL", "READ", "ONE"]).unwrap();
    assert_eq!((returned.get("kept"), returned.get("deleted")), (Some(value(49)), None));
}
