//! `SIGHUP`, and what a node tells systemd. Certificates and the cluster's secret are in
//! `encryption.rs` and `rotating.rs`.

use std::fs;
use std::os::unix::net::UnixDatagram;

use kit::{Client, Cluster, Member, TIMEOUT};
use resp::Reply;
use rustix::process::Signal;
use serde_json::Value;

use crate::start::{self, PASSWORD};

/// Changes the file of node 1, and waits for a line about the reload.
#[track_caller]
fn reload(node: &Cluster, from: &str, to: &str, logged: &str) {
    assert!(!node.log(1).contains(logged), "it has logged that before");
    node.edit(1, from, to);
    node.signal(1, Signal::HUP);
    node.wait_for_log(1, logged);
}

fn parameter(client: &mut Client, name: &str) -> String {
    let Reply::Array(pair) = client.call(&["CONFIG", "GET", name]).unwrap() else { panic!() };
    kit::text(&pair[1])
}

#[test]
fn a_reload_applies_what_it_can_and_names_the_rest() {
    let node = start::lone("log_format = 'text'\nflush = 'always'\nredis_parameters = []");
    let mut client = node.client(1);
    assert!(client.set("k", "v"));
    reload(&node, "flush = 'always'", "# flush", "reloaded: nothing to apply");
    reload(&node, "[]", "['maxmemory 1gb']", "reloaded: applied redis_parameters event=");
    assert_eq!(parameter(&mut client, "maxmemory"), "1073741824");
    assert!(!node.log(1).contains("restart"), "{}", node.log(1));

    reload(&node, "# flush", "flush = 'never'", "a restart is needed for flush event=");
    reload(&node, "'maxmemory 1gb'", "", "a restart is needed for flush, redis_parameters event=");
    reload(&node, "'text'", "'json'", r#""message":"reloaded: applied log_format""#);
    reload(&node, "node_id", "log_level = 'debug'\nnode_id", "applied log_level");
    assert_eq!(client.get("k").as_deref(), Some("v"), "the connection has stayed");
}

#[test]
fn a_json_log_has_event_names_and_fields() {
    let node = start::lone("log_format = 'json'");
    let mut client = node.client(1);
    client.call(&["EVAL", "redis.log(redis.LOG_DEBUG, 'hidden')", "0"]).unwrap();
    client.call(&["EVAL", "redis.log(redis.LOG_WARNING, 'a \"b\"')", "0"]).unwrap();
    node.wait_for_log(1, "script_log");
    let log = node.log(1);
    let lines = log.lines().filter(|line| !line.starts_with("ready:"));
    let events: Vec<Value> = lines.map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(events.iter().all(|it| it["event"].is_string() && it["span"]["id"] == 1), "{log}");
    let of_script = events.iter().find(|it| it["event"] == "script_log").unwrap();
    assert_eq!(of_script["level"], "WARN");
    assert_eq!(of_script["message"], "script: a \"b\"");
}

#[test]
fn a_parameter_of_the_cluster_wins_over_a_reloaded_one() {
    let node = start::lone("redis_parameters = []");
    let mut client = node.client(1);
    assert_eq!(kit::text(&client.call(&["CONFIG", "SET", "maxmemory", "5000000"]).unwrap()), "OK");
    reload(&node, "[]", "['MaxMemory 1gb']", "ignored `maxmemory` in redis_parameters: `CONFIG");
    assert_eq!(parameter(&mut client, "maxmemory"), "5000000");
    assert!(!node.log(1).contains("applied"), "{}", node.log(1));
}

#[test]
fn a_reload_says_what_it_has_ignored_and_why() {
    let mut node = start::configured_alone("redis_parameters = ['timeout 5', 'maxmemory 1gb']");
    node.start_until_answer(1, &["--log-format", "text"]);
    reload(&node, "'maxmemory 1gb'", "'maxmemory 1', 'MAXMEMORY 1024mb'", "nothing to apply");
    reload(&node, "'timeout 5'", "'timeout 5', 'hz 20'", "ignored `hz` in redis_parameters: it");
    reload(&node, "hz 20", "maxclients 999999999", "ignored `maxclients` in redis_parameters");
    reload(&node, "node_id", "log_format = 'json'\nnode_id", "ignored log_format in the file: a");
    reload(&node, "node_id", "shard_count = 8\nnode_id", "ignored shard_count: it is a setting of");
    let log = node.log(1);
    assert!(!log.contains("applied") && !log.contains("restart"), "{log}");
}

#[test]
fn a_bad_file_changes_nothing() {
    let node = start::lone("redis_parameters = []");
    let bad = "['maxmemory 1gb']\nflsh = 'never'";
    reload(&node, "[]", bad, "the old settings stay: line 2: unknown key `flsh`");
    reload(&node, "flsh = 'never'", "flush = 'soon'", "the old settings stay: `flush` is `soon`");
    assert_eq!(parameter(&mut node.client(1), "maxmemory"), "0");
}

#[test]
fn a_reload_changes_the_password_and_never_removes_it() {
    let node = start::guarded("");
    let log_in = |password: &str| {
        let mut client = node.client(1);
        (kit::text(&client.call(&["AUTH", password]).unwrap()) == "OK").then_some(client)
    };
    let mut earlier = log_in(PASSWORD).unwrap();
    fs::write(node.file(1, "password"), "another").unwrap();
    reload(&node, "", "", "reloaded: applied password_file event=");
    assert!(log_in(PASSWORD).is_none() && log_in("another").is_some());
    assert!(earlier.set("k", "v"));

    reload(&node, "password_file", "# password_file", "a restart is needed for password_file");
    assert!(!node.client(1).set("k", "v"));
}

#[test]
fn systemd_hears_of_a_start_without_peers_a_reload_and_a_stop() {
    let directory = tempfile::TempDir::new().unwrap();
    let path = directory.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let expect = |beginning: &str| {
        let mut buffer = [0; 1024];
        let size = kit::uninterrupted(|| socket.recv(&mut buffer)).unwrap();
        let message = String::from_utf8_lossy(&buffer[..size]).into_owned();
        assert!(message.starts_with(beginning), "{message}");
        message
    };
    let mut cluster = Cluster::new(&start::BINARY, TIMEOUT);
    for rack in 1..=3 {
        let mut member = Member::in_rack(rack);
        member.wrapper = vec!["env".into(), format!("NOTIFY_SOCKET={}", path.display())];
        cluster.add(member);
    }
    cluster.configure(1, start::SETTINGS, 1..=3);
    cluster.start_node(1);
    expect("STATUS=opening the store\n");
    // Signals that come this early do not end it either.
    cluster.edit(1, "cluster_secret = \"s\"", "");
    cluster.signal(1, Signal::HUP);
    expect("READY=1\nSTATUS=ready: node 1 of 3");
    expect("RELOADING=1\nMONOTONIC_USEC=");
    assert!(expect("READY=1\n").ends_with("; a restart is needed for cluster_secret\n"));
    cluster.stop(1);
    expect("STOPPING=1\n");
}
