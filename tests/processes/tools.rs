//! Commands that Redis tools send, against real nodes.

use kit::{Client, TIMEOUT, text, until};
use resp::Reply;

use crate::start;

/// Returns all texts and numbers of a reply that is no error, with blanks between them.
pub(crate) fn say(client: &mut Client, line: &str) -> String {
    let reply = client.call(&line.split(' ').collect::<Vec<_>>()).unwrap();
    assert!(!reply.is_error(), "{line}: {}", flat(&reply));
    flat(&reply)
}

pub(crate) fn flat(reply: &Reply) -> String {
    match reply {
        Reply::Array(all) => all.iter().map(flat).collect::<Vec<_>>().join(" "),
        other => text(other),
    }
}

#[test]
fn info_counts_the_keys_that_there_are_now() {
    let cluster = start::cluster();
    let client = &mut cluster.client(1);
    say(client, "STARLING LEVEL WRITE all");
    for _ in 0..5 {
        say(client, "MSET a 1 b 2");
        assert!(say(client, "INFO keyspace").contains("db0:keys=2,"));
        say(client, "FLUSHALL");
        assert!(!say(client, "INFO keyspace").contains("db0"));
    }
}

#[test]
fn redis_insight_commands_work() {
    let cluster = start::cluster();
    let client = &mut cluster.cluster_client(2);
    for line in ["SET k v EX 1000", "HSET h f v", "SADD s m", "EXPIRE s 3000", "XADD x 1 f v"] {
        say(client, line);
    }
    assert_eq!(say(client, "MODULE LIST"), "name ReJSON ver 80000 path  args ");
    assert_eq!(say(client, "COMMAND INFO ts.add"), "");
    for (line, expected) in [
        ("CLIENT SETNAME redisinsight-browser", "OK"),
        ("CLUSTER INFO", "cluster_state:ok"),
        ("CONFIG GET databases", "databases 16"),
        ("DBSIZE", "4"),
        ("SCAN 0 MATCH * COUNT 500 TYPE hash", "0 h"),
        ("TYPE s", "set"),
        ("TTL h", "-1"),
        ("MEMORY USAGE h SAMPLES 0", "3"),
        ("HSCAN h 0 MATCH * COUNT 500", "0 f v"),
        ("XINFO STREAM x", "length 1"),
    ] {
        let reply = say(client, line);
        assert!(reply.starts_with(expected), "{line}: {reply}");
    }
    // It adds up the keys of all masters.
    until("one master has slots", TIMEOUT, || {
        let nodes = say(client, "CLUSTER NODES");
        (nodes.lines().filter(|line| !line.ends_with("connected")).count() == 1).then_some(())
    });
    let info = until("keys are counted", TIMEOUT, || {
        Some(say(client, "INFO")).filter(|info| info.contains("db0:keys=4,expires=2,avg_ttl="))
    });
    let figure = |before: &str| -> f64 {
        info.split_once(before).unwrap().1.lines().next().unwrap().parse().unwrap()
    };
    assert!((1_900_000.0..=2_001_000.0).contains(&figure("avg_ttl=")), "{info}");
    assert!(figure("used_memory:") > 0.0 && figure("connected_clients:") > 0.0, "{info}");
    if cfg!(target_os = "linux") {
        let cpu = figure("used_cpu_sys:") + figure("used_cpu_user:");
        assert!(cpu < 4.0 * (figure("uptime_in_seconds:") + 1.0), "{info}");
    }
}

#[test]
fn waiters_for_two_keys_are_served_in_order_and_named_in_the_slow_log() {
    let node = start::lone("");
    let (client, mut waiters) =
        (&mut node.client(1), [node.client(1), node.client(1), node.client(1)]);
    say(client, "CONFIG SET slowlog-log-slower-than 0");
    for round in 0..10 {
        for (before, waiter) in waiters.iter_mut().enumerate() {
            waiter.send(&["BZMPOP", "0", "2", "a", "b", "MIN"]).unwrap();
            let blocked = format!("blocked_clients:{}", before + 1);
            until("it waits", TIMEOUT, || {
                say(client, "INFO clients").contains(&blocked).then_some(())
            });
        }
        say(client, "ZADD b 1 x 2 y 3 z");
        for (waiter, member) in waiters.iter_mut().zip([b"x", b"y", b"z"]) {
            let reply = format!("{:?}", waiter.receive().unwrap());
            assert!(reply.contains(&format!("{member:?}")), "round {round}: {reply}");
        }
    }
    assert!(say(client, "SLOWLOG GET 3").contains("bzmpop"));
}

#[test]
fn a_parameter_takes_effect_or_is_refused() {
    let node = start::lone("flush = 'periodic'");
    let [admin, idle, listener] = &mut [1; 3].map(|id| node.client(id));
    assert_eq!(say(admin, "CONFIG GET appendfsync"), "appendfsync everysec");
    say(admin, "CONFIG SET appendonly yes lazyfree-lazy-expire yes");
    for pair in [["appendfsync", "always"], ["min-slaves-to-write", "1"], ["maxclients", "999999"]]
    {
        let reply = admin.call(&[["CONFIG", "SET"], pair].concat()).unwrap();
        assert!(reply.is_error() && text(&reply).contains('`'), "{pair:?}: {}", text(&reply));
    }
    say(listener, "SUBSCRIBE news");
    say(admin, "CONFIG SET maxclients 3");
    assert!(text(&node.client(1).receive().unwrap()).contains("max number of clients"));
    say(admin, "CONFIG SET timeout 2");
    until("one has gone", TIMEOUT, || {
        say(admin, "INFO").contains("connected_clients:2").then_some(())
    });
    assert!(idle.receive().is_err());
    assert_eq!(say(admin, "PUBLISH news hello"), "1");
}

#[test]
fn monitors_see_the_transactions_that_run_and_subscribers_the_reads_that_miss() {
    let cluster = start::cluster();
    let [client, monitor, listener] = &mut [2, 2, 3].map(|id| cluster.client(id));
    say(client, "CONFIG SET notify-keyspace-events Em");
    say(listener, "SUBSCRIBE __keyevent@0__:keymiss");
    for line in
        ["HSET h f v", "HGET h g", "GET a", "DEL x", "MGET h b", "EVAL redis.call('ttl','c') 0"]
    {
        say(client, line);
    }
    for key in ["a", "b", "c"] {
        assert_eq!(
            flat(&listener.receive().unwrap()),
            format!("message __keyevent@0__:keymiss {key}")
        );
    }
    say(monitor, "MONITOR");
    for line in
        "MULTI,DECR n,DISCARD,WATCH n,SET n 1,MULTI,DECR n,EXEC,MULTI,INCR n,EXEC".split(',')
    {
        say(client, line);
    }
    for name in "MULTI DISCARD WATCH SET MULTI EXEC MULTI INCR EXEC".split(' ') {
        assert_eq!(text(&monitor.receive().unwrap()).split('"').nth(1), Some(name));
    }
    let spin = "local from = os.clock() while os.clock() - from < 0.05 do end return 1";
    assert_eq!(text(&client.call(&["EVAL", spin, "0"]).unwrap()), "1");
}

#[test]
fn info_counts_bytes_and_refusals() {
    let cluster = start::cluster();
    let client = &mut cluster.client(2);
    say(client, "STARLING LEVEL WRITE all");
    say(client, &format!("SET k {}", "v".repeat(100_000)));
    for line in ["INFO", "CONFIG RESETSTAT", "MGET a k b k", "EXISTS a", "GET k", "DEL k"] {
        say(client, line);
    }
    assert!(client.call(&["GET"]).unwrap().is_error());
    let figure = |info: &str, name: &str| -> u64 {
        info.lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.parse().ok())
            .expect(name)
    };
    let info = say(client, "INFO all");
    for (name, expected) in [
        ("total_net_input_bytes", 100..200),
        ("total_net_output_bytes", 300_000..300_200),
        ("used_memory", 0..1),
        ("used_memory_peak", 100_000..101_000),
    ] {
        assert!(expected.contains(&figure(&info, name)), "{name}: {info}");
    }
    assert!(info.contains("cmdstat_get:calls=1,") && info.contains("rejected_calls=1,"), "{info}");
    until("there is a rate", TIMEOUT, || {
        (figure(&say(client, "INFO"), "instantaneous_ops_per_sec") > 0).then_some(())
    });
}
