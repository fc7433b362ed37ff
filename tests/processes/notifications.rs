//! Keyspace events and wake-ups, from every surface and datacenter.

use std::collections::BTreeSet;
use std::time::Duration;

use kit::{Client, TIMEOUT, now, sleep, text, until};
use resp::Reply;
use rustix::process::Signal;

use crate::races::{ask, show, sides};
use crate::{start, web};

const EVENTS: &str = include_str!("events.txt");

/// A client that has subscribed to the events of all databases.
struct Subscriber(Client);

impl Subscriber {
    fn new(mut client: Client) -> Self {
        client.call(&["PSUBSCRIBE", "__keyevent@*"]).unwrap();
        Self(client)
    }

    /// The next event, as its name and its key.
    fn next(&mut self) -> String {
        let Reply::Array(parts) = self.0.receive().unwrap() else { panic!("a message") };
        format!("{} {}", text(&parts[2]).split_once(':').unwrap().1, text(&parts[3]))
    }

    /// The events before that of a further write, which keeps its place among them.
    fn until_mark(&mut self, writer: &mut Client) -> String {
        ask(writer, "APPEND mark x");
        let events = std::iter::repeat_with(|| self.next()).filter(|one| one != "new mark");
        events.take_while(|one| one != "append mark").collect::<Vec<_>>().join(", ")
    }
}

fn check_events(mut writer: Client, subscriber: Client) {
    assert_eq!(ask(&mut writer, "CONFIG SET notify-keyspace-events EAn"), "OK");
    let mut subscriber = Subscriber::new(subscriber);
    let mut differences = Vec::new();
    for (line, expected) in EVENTS.lines().filter_map(|line| line.split_once(" =>")) {
        let reply = ask(&mut writer, &line.replace("\"\"", ""));
        let heard = subscriber.until_mark(&mut writer);
        if heard != expected.trim() {
            differences.push(format!("{line} ({reply}): {heard}, expected{expected}"));
        }
    }
    assert_eq!(differences, [""; 0]);
}

#[test]
fn a_lone_node_publishes_the_events_of_redis() {
    let lone = start::lone("");
    check_events(lone.client(1), lone.client(1));
}

#[test]
fn a_cluster_publishes_the_events_of_redis() {
    let cluster = start::cluster();
    check_events(cluster.client(2), cluster.client(3));
}

#[test]
fn a_ttl_that_runs_out_on_the_way_to_the_primary_is_an_expiry() {
    let cluster = start::cluster();
    let mut writer = cluster.client(2);
    let mut subscriber = Subscriber::new(cluster.client(3));
    for line in ["SADD set m", "HSET hash f v g v", "CONFIG SET notify-keyspace-events EA"] {
        ask(&mut writer, line);
    }
    for (line, reply, events) in [
        ("SET string v PX 20", "OK", &["set string", "expire string", "expired string"][..]),
        ("PEXPIRE set 20", "1", &["expire set", "expired set"]),
        ("HPEXPIRE hash 20 FIELDS 1 f", "1", &["hexpire hash", "hexpired hash"]),
    ] {
        cluster.signal(1, Signal::STOP);
        writer.send(&Vec::from_iter(line.split(' '))).unwrap();
        sleep(Duration::from_millis(100));
        cluster.signal(1, Signal::CONT);
        assert_eq!(show(&writer.receive().unwrap()), reply);
        events.iter().for_each(|event| assert_eq!(subscriber.next(), *event));
    }
    assert_eq!(subscriber.until_mark(&mut writer), "");
}

#[test]
fn scripts_transactions_and_restores_publish_in_the_order_of_their_writes() {
    let cluster = start::cluster();
    let (mut writer, mut subscriber) = (cluster.client(2), Subscriber::new(cluster.client(3)));
    assert_eq!(ask(&mut writer, "CONFIG SET notify-keyspace-events EA"), "OK");
    let script = "redis.call('set', 'b', 1) redis.call('lpush', 'a', 1) redis.call('lpop', 'a')";
    writer.call(&["EVAL", script, "0"]).unwrap();
    for line in ["MULTI", "INCR b", "SADD a m", "EXEC"] {
        ask(&mut writer, line);
    }
    let dump = writer.call(&["DUMP", "a"]).unwrap();
    writer.call(&[b"RESTORE", &b"c"[..], b"9000", dump.as_bytes().unwrap()]).unwrap();
    let expected = "set b, lpush a, lpop a, del a, incrby b, sadd a, restore c";
    assert_eq!(subscriber.until_mark(&mut writer), expected);
}

/// The shortest of five waits of a blocked client for an element that `push` adds.
fn shortest_wake_up(mut waiter: Client, mut push: impl FnMut()) -> Duration {
    let waits = (0..5).map(|_| {
        waiter.send(&["BLPOP", "jobs", "0"]).unwrap();
        sleep(Duration::from_millis(100));
        let pushed = now();
        push();
        assert_eq!(show(&waiter.receive().unwrap()), "jobs job");
        pushed.elapsed()
    });
    waits.min().unwrap()
}

/// A client that is only told to look again soon takes at least this long.
const RECHECK_DELAY: Duration = Duration::from_millis(250);

#[test]
fn a_write_over_http_publishes_its_event_and_wakes_a_blocked_client() {
    let cluster = start::cluster();
    let mut subscriber = Subscriber::new(cluster.client(3));
    assert_eq!(ask(&mut cluster.client(1), "CONFIG SET notify-keyspace-events EA"), "OK");
    assert_eq!(web::ask(cluster.http(2), "PUT /v1/keyspaces/db0/keys/k", "", b"v").status, 204);
    assert_eq!(subscriber.next(), "set k");
    let (line, body) = ("POST /v1/keyspaces/db0/keys/jobs/list", br#"{"push_back": ["job"]}"#);
    let waited = shortest_wake_up(cluster.client(3), || {
        assert_eq!(web::ask(cluster.http(2), line, "", body).status, 200);
    });
    assert!(waited < RECHECK_DELAY, "{waited:?}");
    assert_eq!([(); 3].map(|()| subscriber.next()), ["rpush jobs", "lpop jobs", "del jobs"]);
}

#[test]
fn every_subscriber_of_two_datacenters_hears_each_event_once() {
    let up = start::up(&["--nodes", "4", "--dcs", "2"]);
    let [left, right] = sides(&up);
    let mut writer = up.client(left[1]);
    assert_eq!(ask(&mut writer, "CONFIG SET notify-keyspace-events Ex$"), "OK");
    let mut subscribers = [1, 2, 3, 4].map(|node| Subscriber::new(up.client(node)));
    let mut expected = BTreeSet::new();
    for number in 0..60 {
        assert_eq!(ask(&mut writer, &format!("SET k{number} v PX 1500")), "OK");
        expected.extend([format!("set k{number}"), format!("expired k{number}")]);
    }
    for subscriber in &mut subscribers {
        let heard: BTreeSet<String> = (0..expected.len()).map(|_| subscriber.next()).collect();
        assert_eq!(heard, expected);
    }
    sleep(Duration::from_millis(300));
    ask(&mut writer, "SET last v");
    assert_eq!(subscribers.map(|mut one| one.next()), ["set last"; 4]);
    let waited = shortest_wake_up(up.client(right[1]), || drop(ask(&mut writer, "RPUSH jobs job")));
    assert!(waited < RECHECK_DELAY, "{waited:?}");
    up.stop();
}

#[test]
fn an_expiry_is_published_before_the_write_that_follows_it() {
    let lone = start::lone(r#"redis_parameters = ["notify-keyspace-events EA"]"#);
    let (mut writer, mut subscriber) = (lone.client(1), Subscriber::new(lone.client(1)));
    for _ in 0..10 {
        ask(&mut writer, "SET k v PX 5");
        sleep(Duration::from_millis(10));
        ask(&mut writer, "SET k v");
        assert_eq!(subscriber.until_mark(&mut writer), "set k, expire k, expired k, set k");
    }
    ask(&mut writer, "HSET h f v");
    ask(&mut writer, "HPEXPIRE h 50 FIELDS 1 f");
    assert_eq!([(); 4].map(|()| subscriber.next()), ["hset h", "hexpire h", "hexpired h", "del h"]);
}

#[test]
fn parameters_about_keys_hold_for_nodes_that_were_away_and_the_others_for_one_node() {
    let mut cluster = start::cluster_with(r#"redis_parameters = ["maxmemory 5gb"]"#);
    let get = |cluster: &kit::Cluster, node| {
        ask(&mut cluster.client(node), "CONFIG GET maxmemory slowlog-max-len")
    };
    cluster.kill(3);
    assert_eq!(ask(&mut cluster.client(1), "CONFIG SET maxmemory 1g slowlog-max-len 7"), "OK");
    assert_eq!(get(&cluster, 1), "maxmemory 1000000000 slowlog-max-len 7");
    let elsewhere = "maxmemory 1000000000 slowlog-max-len 128";
    assert_eq!(get(&cluster, 2), elsewhere);
    cluster.lose_directory(3);
    cluster.start_until_ready(3);
    until("the new node has it", TIMEOUT, || (get(&cluster, 3) == elsewhere).then_some(()));
    cluster.stop_all();
    cluster.start_all();
    assert_eq!(get(&cluster, 1), elsewhere);
}

#[test]
fn events_name_only_the_keys_that_their_subscriber_may_see() {
    let lone = start::lone("");
    let (mut writer, mut shop, mut other) = (lone.client(1), lone.client(1), lone.client(1));
    for line in [
        "CONFIG SET notify-keyspace-events KEAm",
        "ACL SETUSER shop on nopass ~shop:* &* +@all db=0",
    ] {
        assert_eq!(ask(&mut writer, line), "OK");
    }
    assert_eq!(ask(&mut shop, "AUTH shop x"), "OK");
    ask(&mut other, "SUBSCRIBE __keyspace@0__:secret");
    assert!(!ask(&mut shop, "PUBSUB CHANNELS").contains("secret"));
    ask(&mut shop, "PSUBSCRIBE *");
    for line in
        ["SET secret v", "GET absent", "SELECT 1", "SET shop:1 v", "SELECT 0", "SET shop:2 v"]
    {
        ask(&mut writer, line);
    }
    for expected in ["__keyspace@0__:shop:2 set", "__keyevent@0__:set shop:2"] {
        let Reply::Array(parts) = shop.receive().unwrap() else { panic!("a message") };
        assert_eq!(format!("{} {}", text(&parts[2]), text(&parts[3])), expected);
    }
}
