//! `WAIT`, `CLIENT PAUSE`, `SLOWLOG`, and keyspace settings and notifications between processes.

use std::assert_matches;
use std::time::Duration;

use kit::{Client, TIMEOUT, now, sleep, until};
use resp::Reply;

use crate::races::{ask, show};
use crate::start;

pub(crate) fn number(client: &mut Client, args: &[&str]) -> i64 {
    match client.call(args).unwrap() {
        Reply::Integer(number) => number,
        other => panic!("{args:?}: {other:?}"),
    }
}

#[test]
fn wait_counts_the_owners_that_have_a_write_and_no_others() {
    let up = start::up(&["--nodes", "3"]);
    let mut client = up.client(1);
    assert_eq!(number(&mut client, &["WAIT", "2", "0"]), 2, "nothing was written");
    for key in 0..40 {
        assert!(client.set(&format!("k{key}"), "v"));
    }
    assert_eq!(number(&mut client, &["WAIT", "2", "5000"]), 2);
    up.order(&["pause", "3"]);
    assert!(client.set("k", "two have it"));
    let start = now();
    assert_eq!(number(&mut client, &["WAIT", "2", "300"]), 1);
    assert!(start.elapsed() >= Duration::from_millis(290), "it waits until the timeout");
    assert_eq!(number(&mut client, &["WAIT", "1", "0"]), 1, "that is enough");

    // A wait without a timeout ends when the owner resumes.
    client.send(&["WAIT", "2", "0"]).unwrap();
    up.order(&["resume", "3"]);
    assert_eq!(client.receive().unwrap(), Reply::Integer(2));
    let disks = client.call(&["WAITAOF", "1", "2", "5000"]).unwrap();
    assert_eq!(disks, Reply::Array(vec![Reply::Integer(1), Reply::Integer(2)]));
    up.stop();
}

#[test]
fn wait_is_correct_at_a_non_owner() {
    let up = start::up(&["--nodes", "5"]);
    for node in 1..=5 {
        let mut client = up.client(node);
        for key in 0..30 {
            assert!(client.set(&format!("{node}:{key}"), "v"));
        }
        assert_eq!(number(&mut client, &["WAIT", "2", "5000"]), 2, "at node {node}");
        assert_eq!(number(&mut client, &["WAIT", "3", "50"]), 2, "there are three owners");
    }
    up.stop();
}

#[test]
fn wait_counts_every_shard_of_a_transaction_at_any_node() {
    let up = start::up(&["--nodes", "3"]);
    for node in 1..=3 {
        let mut client = up.client(node);
        assert!(!client.call(&["MSET", "a", "1", "b", "2", "c", "3"]).unwrap().is_error());
        assert_eq!(number(&mut client, &["WAIT", "2", "5000"]), 2, "at node {node}");
    }
    up.stop();
}

#[test]
fn client_pause_blocks_writes_or_all_until_unpaused() {
    let up = start::up(&["--nodes", "1"]);
    let (mut operator, mut client) = (up.client(1), up.client(1));
    assert!(client.set("k", "before"));
    assert!(!operator.call(&["CLIENT", "PAUSE", "60000", "WRITE"]).unwrap().is_error());
    assert_eq!(client.get("k").as_deref(), Some("before"), "reads continue");
    client.send(&["SET", "k", "after"]).unwrap();
    client.send(&["GET", "k"]).unwrap();
    until("the client is held up", TIMEOUT, || {
        let info = operator.call(&["INFO", "clients"]).unwrap();
        let info = String::from_utf8_lossy(info.as_bytes().unwrap()).into_owned();
        info.contains("blocked_clients:1").then_some(())
    });
    assert_eq!(operator.get("k").as_deref(), Some("before"));
    assert!(!operator.call(&["CLIENT", "UNPAUSE"]).unwrap().is_error());
    assert!(!client.receive().unwrap().is_error());
    assert_eq!(client.receive().unwrap().as_bytes(), Some(&b"after"[..]));

    assert!(!operator.call(&["CLIENT", "PAUSE", "200"]).unwrap().is_error());
    let start = now();
    assert_eq!(client.get("k").as_deref(), Some("after"), "answered when the pause is over");
    assert!(start.elapsed() >= Duration::from_millis(150));
    up.stop();
}

#[test]
fn slow_commands_appear_in_slowlog_and_latency() {
    let up = start::up(&["--nodes", "1"]);
    let mut client = up.client(1);
    let mut set = |name: &str, value: &str| {
        assert!(!client.call(&["CONFIG", "SET", name, value]).unwrap().is_error());
    };
    set("slowlog-log-slower-than", "0");
    set("latency-monitor-threshold", "1");
    let long = "x".repeat(300);
    assert!(client.set("k", &long));
    let Reply::Array(entries) = client.call(&["SLOWLOG", "GET"]).unwrap() else { panic!("a list") };
    let shown: Vec<String> = entries.iter().map(|entry| format!("{entry:?}")).collect();
    let Reply::Array(last) = &entries[0] else { panic!("an entry") };
    let Reply::Array(args) = &last[3] else { panic!("arguments") };
    assert_eq!(args[0].as_bytes(), Some(&b"SET"[..]), "{shown:?}");
    assert!(args[2].as_bytes().unwrap().ends_with(b"... (172 more bytes)"));
    assert_matches!(last[2], Reply::Integer(micros) if micros > 0);

    assert!(!client.call(&["DEBUG", "SLEEP", "0.05"]).unwrap().is_error());
    let Reply::Array(entries) = client.call(&["SLOWLOG", "GET", "2"]).unwrap() else {
        panic!("a list")
    };
    let is_slept = |entry: &Reply| {
        matches!(entry, Reply::Array(parts)
        if matches!(parts[2], Reply::Integer(micros) if micros >= 50_000))
    };
    assert!(entries.iter().any(is_slept), "{entries:?}");

    let info = client.call(&["INFO", "commandstats"]).unwrap();
    let info = String::from_utf8_lossy(info.as_bytes().unwrap()).into_owned();
    assert!(info.contains("cmdstat_set:calls=1,usec="), "{info}");
    let histogram = client.call(&["LATENCY", "HISTOGRAM", "set"]).unwrap();
    assert_matches!(&histogram, Reply::Array(parts) if parts.len() == 2);
    up.stop();
}

#[test]
fn a_key_change_is_notified_once_at_every_node() {
    let up = start::up(&["--nodes", "3"]);
    let mut writer = up.client(1);
    let set = writer.call(&["CONFIG", "SET", "notify-keyspace-events", "KEA"]).unwrap();
    assert!(!set.is_error());
    let mut listeners: Vec<Client> = (1..=3).map(|node| up.client(node)).collect();
    for listener in &mut listeners {
        listener.call(&["PSUBSCRIBE", "__key*__:*"]).unwrap();
    }
    assert!(writer.set("k", "v"));
    assert_eq!(number(&mut writer, &["SADD", "s", "m"]), 1);
    assert_eq!(number(&mut writer, &["SADD", "s", "m"]), 0, "nothing happened");
    assert_eq!(number(&mut writer, &["DEL", "s"]), 1);
    let heard = |listener: &mut Client| {
        let Reply::Array(parts) = listener.receive().unwrap() else { panic!("a message") };
        let text = |at: usize| String::from_utf8_lossy(parts[at].as_bytes().unwrap()).into_owned();
        format!("{} {}", text(2), text(3))
    };
    let expected = [
        "__keyspace@0__:k set",
        "__keyevent@0__:set k",
        "__keyspace@0__:s sadd",
        "__keyevent@0__:sadd s",
        "__keyspace@0__:s del",
        "__keyevent@0__:del s",
    ];
    for listener in &mut listeners {
        let all: Vec<String> = expected.iter().map(|_| heard(listener)).collect();
        assert_eq!(all, expected);
    }
    up.stop();
}

#[test]
fn events_of_a_transaction_wait_for_its_level() {
    let up = start::up(&["--nodes", "3"]);
    let (mut listener, mut at_primary, mut writer) = (up.client(1), up.client(1), up.client(2));
    listener.call(&["SUBSCRIBE", "__keyevent@0__:set"]).unwrap();
    let mut heard = || {
        let Reply::Array(parts) = listener.receive().unwrap() else { panic!("a message") };
        String::from_utf8_lossy(parts[2].as_bytes().unwrap()).into_owned()
    };
    assert!(!at_primary.call(&["MSET", "x", "1", "y", "2"]).unwrap().is_error());
    assert_eq!(ask(&mut writer, "CONFIG SET notify-keyspace-events EA"), "OK");
    assert!(!writer.call(&["MSET", "a", "1", "b", "2"]).unwrap().is_error());
    assert_eq!([heard(), heard()], ["a", "b"]);

    assert_eq!(ask(&mut at_primary, "STARLING DOUBT error"), "OK");
    up.order(&["pause", "2"]);
    up.order(&["pause", "3"]);
    assert!(ask(&mut at_primary, "MSET c 1 d 2").starts_with("-INDOUBT "));
    assert!(!at_primary.call(&["PUBLISH", "__keyevent@0__:set", "end"]).unwrap().is_error());
    up.order(&["resume", "2"]);
    up.order(&["resume", "3"]);
    assert_eq!(heard(), "end");
    up.stop();
}

#[test]
fn a_waiter_that_was_woken_in_vain_is_woken_again_from_the_same_node() {
    let cluster = start::cluster();
    let (mut waiter, mut writer) = (cluster.client(2), cluster.client(3));
    let pause = || sleep(Duration::from_millis(100));
    let waits = (0..5).map(|_| {
        waiter.send(&["BLPOP", "jobs", "0"]).unwrap();
        pause();
        assert_eq!(ask(&mut writer, "LPUSHX jobs nothing"), "0");
        pause();
        assert_eq!(ask(&mut writer, "RPUSH jobs job"), "1");
        let pushed = now();
        assert_eq!(show(&waiter.receive().unwrap()), "jobs job");
        pushed.elapsed()
    });
    // Without a wake-up it takes 900 ms, until the periodic retry.
    let shortest = waits.min().unwrap();
    assert!(shortest < Duration::from_millis(300), "{shortest:?}");
}

/// Waits until so many clients of node 1 are blocked or paused.
fn until_blocked(operator: &mut Client, count: usize) {
    until("clients are blocked", TIMEOUT, || {
        let info = kit::text(&operator.call(&["INFO", "clients"]).unwrap());
        info.contains(&format!("blocked_clients:{count}\r")).then_some(())
    });
}

#[test]
fn nothing_is_written_for_a_client_that_left_while_it_was_blocked_or_paused() {
    let cluster = start::cluster();
    let (mut operator, mut blocked) = (cluster.client(1), cluster.client(1));
    blocked.send(&["BLPOP", "jobs", "0"]).unwrap();
    // The end of the connection is behind all this.
    (0..100).for_each(|_| blocked.send(&["ECHO", &"v".repeat(2_000)]).unwrap());
    until_blocked(&mut operator, 1);
    drop(blocked);
    until_blocked(&mut operator, 0);

    let mut paused = cluster.client(1);
    operator.call(&["CLIENT", "PAUSE", "60000", "WRITE"]).unwrap();
    paused.send(&["SET", "k", "late"]).unwrap();
    until_blocked(&mut operator, 1);
    drop(paused);
    until_blocked(&mut operator, 0);
    operator.call(&["CLIENT", "UNPAUSE"]).unwrap();
    assert_eq!(operator.call(&["RPUSH", "jobs", "one"]).unwrap(), Reply::Integer(1));
    assert_eq!(operator.call(&["LLEN", "jobs"]).unwrap(), Reply::Integer(1));
    assert_eq!(operator.get("k"), None);
}

#[test]
fn a_blocked_client_pops_nothing_while_writes_are_paused() {
    let cluster = start::cluster();
    let (mut operator, mut blocked) = (cluster.client(1), cluster.client(1));
    blocked.send(&["BLPOP", "jobs", "0"]).unwrap();
    until_blocked(&mut operator, 1);
    // At the cluster port it pauses only this node, so that another can push.
    cluster.cluster_client(1).call(&["CLIENT", "PAUSE", "60000", "WRITE"]).unwrap();
    cluster.client(2).call(&["RPUSH", "jobs", "one"]).unwrap();
    sleep(Duration::from_millis(200));
    assert_eq!(operator.call(&["LLEN", "jobs"]).unwrap(), Reply::Integer(1));
    operator.call(&["CLIENT", "UNPAUSE"]).unwrap();
    assert_matches!(blocked.receive().unwrap(), Reply::Array(_));
}

#[test]
#[ignore = "runs in CI"]
fn a_frozen_node_does_not_begin_a_pause_that_is_over() {
    let up = start::up(&["--nodes", "3"]);
    let mut client = up.client(3);
    assert!(client.set("k", "v"));
    up.order(&["pause", "3"]);
    assert_eq!(ask(&mut up.client(1), "CLIENT PAUSE 2000"), "OK");
    sleep(Duration::from_millis(1_500));
    up.order(&["resume", "3"]);
    sleep(Duration::from_millis(100));
    let since = now();
    assert_eq!(ask(&mut client, "PING"), "PONG");
    let took = now() - since;
    assert!(took < Duration::from_secs(1), "{took:?}");
    up.stop();
}

#[test]
fn a_write_in_doubt_ends_its_connection_after_the_replies_before_it() {
    let up = start::up(&["--nodes", "3"]);
    let mut client = up.client(1);
    assert!(client.set("k", "before"));
    let mut subscriber = up.client(1);
    ask(&mut subscriber, "SUBSCRIBE news");
    up.order(&["pause", "2"]);
    up.order(&["pause", "3"]);
    client.send_bytes(b"PING\r\nINCR n\r\nPING\r\nPUBLISH news counted\r\n").unwrap();
    assert_eq!(show(&client.receive().unwrap()), "PONG");
    assert_eq!(client.receive().unwrap_err().kind(), std::io::ErrorKind::UnexpectedEof);
    assert_eq!(ask(&mut subscriber, "PING last"), "pong last", "nothing was published");
    up.order(&["resume", "2"]);
    up.order(&["resume", "3"]);
    up.stop();
}

#[test]
fn the_peers_have_a_keyspace_setting_when_its_change_is_answered() {
    let up = start::up(&["--nodes", "2", "--dcs", "2", "--dc-latency", "100ms"]);
    let mut near = up.client(1);
    let mut far = up.client(2);
    assert_eq!(ask(&mut near, "SET linked yes"), "OK");
    until("the nodes are linked", TIMEOUT, || (ask(&mut far, "GET linked") == "yes").then_some(()));
    assert_eq!(ask(&mut near, "STARLING KEYSPACE db0 DELETES win"), "OK");
    let settings = ask(&mut far, "STARLING KEYSPACE db0");
    assert!(settings.contains("deletes win"), "{settings}");
}
