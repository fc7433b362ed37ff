//! The list of problems says the same wherever it is shown; requests are measured.

use std::net::TcpStream;

use kit::{Cluster, TIMEOUT, text, until};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::start::{self, starling};
use crate::web::get;

fn run(cluster: &Cluster, id: usize, words: &[&str]) -> (Option<i32>, String) {
    let output = starling().args(words).args(["--node", &cluster.redis(id).to_string()]).output();
    let output = output.unwrap();
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Waits for a list of these kinds, and checks that every other place shows it too.
#[track_caller]
fn check(cluster: &Cluster, id: usize, health: &str, kinds: &[&str]) -> Value {
    let list = until(&format!("node {id} lists {kinds:?}"), TIMEOUT, || {
        let list = get(cluster.http(id), "/v1/problems").json();
        let found = list["problems"].as_array().unwrap().iter().map(|problem| &problem["kind"]);
        found.eq(kinds).then_some(list)
    });
    assert_eq!(list["health"], health);
    let (code, status) = run(cluster, id, &["status"]);
    assert_eq!(code, Some(if kinds.is_empty() { 0 } else { 4 }), "{status}");
    let top = run(cluster, id, &["top", "--once"]).1;
    assert!(status.starts_with(health) && top.starts_with(health), "{status}\n{top}");
    assert_eq!(get(cluster.http(id), "/v1/cluster").json()["health"], health);
    let info = text(&cluster.cluster_client(id).call(&["CLUSTER", "INFO"]).unwrap());
    let state = if kinds.contains(&"keys-unavailable") { "state:fail" } else { "state:ok" };
    assert!(info.contains(state) && info.contains(&format!("health:{health}")), "{info}");
    let (metrics, runbook) = (get(cluster.http(id), "/metrics"), get(cluster.http(id), "/runbook"));
    assert_eq!(metrics.text().matches("\nstarling_problem{").count(), kinds.len());
    for kind in kinds {
        assert!(status.contains(kind) && top.contains(kind), "{status}\n{top}");
        assert!(runbook.text().contains(&format!("id=\"{kind}\"")));
        cluster.wait_for_log(id, &format!("problem {kind}: "));
    }
    list
}

#[test]
fn lost_nodes_are_a_warning_until_keys_are_unavailable() {
    let mut cluster = start::cluster();
    check(&cluster, 1, "healthy", &[]);
    cluster.kill(3);
    let list = check(&cluster, 1, "warning", &["node-down", "copies-missing"]);
    assert_eq!(list["problems"][0]["nodes"], json!([3]));
    cluster.kill(2);
    let kinds = ["keys-unavailable", "node-down", "node-down", "copies-missing"];
    let later = check(&cluster, 1, "critical", &kinds);
    assert!(later["problems"][2]["since_ms"].as_u64() <= list["now_ms"].as_u64(), "{later}");
    assert!(cluster.client(1).call(&["SET", "k", "v"]).unwrap().is_error());
    cluster.start_until_ready(2);
    cluster.start_until_ready(3);
    check(&cluster, 1, "healthy", &[]);
    cluster.wait_for_log(1, "problem keys-unavailable is resolved");
}

#[test]
fn what_a_keyspace_needs_beyond_its_levels_counts_too() {
    let mut cluster = start::cluster();
    for line in ["db0 STALENESS 500", "db1 LINEARIZABLE dc1", "db1 WRITE one"] {
        let words = ["STARLING", "KEYSPACE"].into_iter().chain(line.split(' ')).collect::<Vec<_>>();
        until(line, TIMEOUT, || cluster.client(1).call(&words).ok().filter(|it| !it.is_error()));
    }
    cluster.kill(3);
    check(&cluster, 1, "warning", &["node-down", "copies-missing"]);
    cluster.kill(2);
    let stale = "db0 can be read within the staleness bound";
    for problem in ["db1 can be read or written by a majority", stale] {
        until(problem, TIMEOUT, || {
            let list = get(cluster.http(1), "/v1/problems");
            list.text().contains(&format!("No key of {problem}")).then_some(())
        });
    }
}

#[test]
fn keys_that_fallback_nodes_serve_are_not_called_unavailable() {
    let up = start::up(&["--nodes", "5"]);
    let set = ["node", "set", "quorum", "sloppy", "--yes", "--wait", "--node"];
    let output = up.starling().args(set).arg(up.redis(1).to_string()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    up.order(&["kill", "4"]);
    up.order(&["kill", "5"]);
    until("it is a warning", TIMEOUT, || {
        let list = get(up.http(1), "/v1/problems").json();
        (list["health"] == "warning" && list["problems"][1]["kind"] == "node-down").then_some(())
    });
    up.stop();
}

#[test]
fn a_script_that_does_not_end_is_listed_while_it_blocks_all_else() {
    let cluster = start::cluster();
    assert!(cluster.client(1).set("k", "v"));
    cluster.client(1).call(&["CONFIG", "SET", "busy-reply-threshold", "100"]).unwrap();
    let mut looping = cluster.client(1);
    looping.send(&["EVAL", "while true do end", "1", "k"]).unwrap();
    until("status names it", TIMEOUT, || {
        let (code, status) = run(&cluster, 2, &["status"]);
        (code == Some(4) && status.contains("script-busy")).then_some(())
    });
    cluster.client(2).call(&["SCRIPT", "KILL"]).unwrap();
    check(&cluster, 2, "healthy", &[]);
}

#[test]
fn a_low_disk_is_known_at_every_node() {
    let mut cluster = start::cluster();
    cluster.stop(3);
    cluster.edit(3, "node_id", "disk_free_min = 1152921504606846976\nnode_id");
    cluster.start_node(3);
    let lists = [1, 3].map(|id| check(&cluster, id, "critical", &["disk-low"]));
    assert_eq!(lists[0]["problems"][0]["since_ms"], lists[1]["problems"][0]["since_ms"]);
    assert_eq!(lists[0]["problems"][0]["subject"], "node 3");
}

/// A rolling restart goes on as soon as the list is empty.
#[test]
fn a_node_that_returns_during_a_request_for_the_list_is_asked_too() {
    let mut cluster = start::cluster();
    cluster.kill(3);
    check(&cluster, 1, "warning", &["node-down", "copies-missing"]);
    cluster.edit(3, "node_id", "disk_free_min = 1152921504606846976\nnode_id");
    let wait_for_node_3 = |cluster: &Cluster, field: &str, state: &str| {
        until(&format!("node 3 is {state}"), TIMEOUT, || {
            (cluster.status(1)?["peers"][1][field] == state).then_some(())
        });
    };
    wait_for_node_3(&cluster, "liveness", "down");
    // The request waits for node 2, until node 3 is back.
    cluster.signal(2, Signal::STOP);
    let address = cluster.http(1);
    let list = std::thread::scope(|scope| {
        let request = scope.spawn(|| get(address, "/v1/problems").json());
        cluster.start_node(3);
        wait_for_node_3(&cluster, "link", "up");
        cluster.signal(2, Signal::CONT);
        request.join().unwrap()
    });
    assert_ne!(list["health"], "healthy", "{list}");
}

#[test]
fn a_cut_link_is_not_taken_for_a_dead_node() {
    let up = start::up(&[]);
    up.order(&["cut", "1", "3"]);
    for node in 1..=3 {
        until("only the link is listed", TIMEOUT, || {
            let list = get(up.http(node), "/v1/problems").json();
            let is_link = list["headline"] == "Nodes 1 and 3 have no link to each other";
            (is_link && list["problems"][1].is_null()).then_some(())
        });
    }
    up.stop();
}

#[test]
fn nodes_that_hang_are_listed_at_once_and_then_their_keys() {
    let up = start::up(&[]);
    assert!(up.client(1).set("k", "v"));
    up.order(&["pause", "2"]);
    up.order(&["pause", "3"]);
    let kinds = || {
        let list = get(up.http(1), "/v1/problems").json();
        Vec::from_iter(list["problems"].as_array().unwrap().iter().map(|it| it["kind"].clone()))
    };
    assert!(kinds().contains(&json!("node-down")));
    until("keys are unavailable", TIMEOUT, || {
        (kinds().first()? == "keys-unavailable").then_some(())
    });
    up.order(&["resume", "2"]);
    up.order(&["resume", "3"]);
    until("all is well", TIMEOUT, || kinds().is_empty().then_some(()));
    up.stop();
}

#[test]
fn requests_are_counted_once_by_family_and_level() {
    let cluster = start::cluster();
    let mut client = cluster.client(2);
    let lines = ["SET k v", "STARLING LEVEL WRITE all", "SET k w", "LPUSH k x", "GET k"];
    let lines = lines.into_iter().chain(["STARLING LEVEL WRITE one", "EVAL return 0"]);
    client.pipeline(lines.map(|line| line.split(' ').collect()).collect::<Vec<Vec<_>>>()).unwrap();
    get(cluster.http(2), "/v1/keyspaces/db0/keys/absent");
    let metrics = get(cluster.http(2), "/metrics");
    for (name, family, level, count) in [
        ("request_seconds_count", "string", "local_quorum", 1),
        ("request_seconds_count", "string", "local_one", 1),
        ("request_seconds_count", "string", "all", 1),
        ("request_seconds_count", "scripting", "one", 1),
        ("request_seconds_count", "http", "local_one", 1),
        ("request_errors_total", "http", "local_one", 0),
        ("request_errors_total", "list", "all", 1),
        ("requests_refused_total", "list", "all", 0),
    ] {
        let line = format!("starling_{name}{{family=\"{family}\",level=\"{level}\"}} {count}\n");
        assert!(metrics.text().contains(&line), "{line}{}", metrics.text());
    }
    assert!(!get(cluster.http(1), "/metrics").text().contains("family=\"string\""));
}

#[test]
fn the_hottest_and_the_largest_keys_are_named_at_any_node() {
    let mut cluster = start::cluster();
    let mut client = cluster.client(2);
    assert!(client.set("blob", &"x".repeat(300_000)));
    let elements: Vec<String> = (0..100).map(|at| format!("{at:1000}")).collect();
    let push = ["RPUSH", "queue"].into_iter().chain(elements.iter().map(String::as_str));
    client.call(&push.collect::<Vec<_>>()).unwrap();
    client.call(&["WAIT", "2", "5000"]).unwrap();
    // A walk over all keys begins with the process.
    cluster.stop(3);
    cluster.start_node(3);
    let mut client = cluster.client(2);
    let requests = until("both lists are made", 5 * TIMEOUT, || {
        client.pipeline([vec![vec!["GET", "hot"]; 20], vec![vec!["GET", "cold"]]].concat()).ok()?;
        let requests = get(cluster.http(1), "/v1/requests").json();
        let is_made = requests["hottest"][0]["key"] == "hot" && !requests["largest"][1].is_null();
        is_made.then_some(requests)
    });
    let sizes = [0, 1].map(|place| {
        let key = &requests["largest"][place];
        json!([key["key"], key["type"], key["elements"], key["bytes"].as_u64().unwrap() / 20_000])
    });
    assert_eq!(sizes, [json!(["blob", "string", 1, 15]), json!(["queue", "list", 100, 5])]);
    let top = run(&cluster, 1, &["top", "--once"]).1;
    assert!(top.contains("db0 hot") && top.contains("db0 blob"), "{top}");
}

#[test]
fn a_node_that_refuses_clients_is_critical() {
    let cluster = start::lone("clients_count_max = 4");
    let _held = Vec::from_iter((0..8).map(|_| TcpStream::connect(cluster.redis(1)).unwrap()));
    until("the problem is listed", TIMEOUT, || {
        get(cluster.http(1), "/v1/problems").text().contains("clients-refused").then_some(())
    });
    let (code, status) = run(&cluster, 1, &["status"]);
    assert!(code == Some(4) && status.starts_with("critical"), "{status}");
}
