//! `starling up` and what another terminal can do to it.

use std::fs;
use std::path::Path;

use kit::{Client, TIMEOUT, Up, seconds, sleep, text, until};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::backups::binary;
use crate::start::{self, starling};
use crate::web::get;

fn state(up: &Up, node: usize) -> String {
    let status: Value = serde_json::from_slice(&up.ask(&["status", "--json"]).stdout).unwrap();
    status["nodes"][node - 1]["state"].as_str().unwrap().to_owned()
}

#[test]
fn a_cluster_can_be_cut_and_healed() {
    let up = start::up(&[]);
    assert!(up.client(1).set("k", "everywhere"));
    up.order(&["cut", "2,3", "1"]);
    up.order(&["partition", "3"]);
    assert!(up.client(1).set("k", "with node 2 again"));
    up.order(&["partition", "1"]);
    let refusal = until("node 1 is alone", TIMEOUT, || {
        let reply = up.client(1).call(&["SET", "k", "alone"]).unwrap();
        reply.is_error().then(|| text(&reply))
    });
    assert!(refusal.contains("local_quorum") || refusal.contains("LOCAL_QUORUM"), "{refusal}");
    assert!(up.client(2).set("other side", "goes on"));
    assert_eq!(up.client(1).get("other side"), None);
    up.order(&["heal"]);
    until("both sides meet", TIMEOUT, || {
        let seen = up.client(1).get("other side");
        (seen.as_deref() == Some("goes on")).then_some(())
    });
    up.stop();
}

#[test]
fn a_resumed_node_drops_calls_of_closed_connections() {
    check_resumed_node(&["PING"]);
}

#[test]
fn a_node_that_was_stopped_in_the_middle_of_a_turn_drops_them_too() {
    check_resumed_node(&["BITCOUNT", "large"]);
}

/// Stops a node that is kept busy with a command.
fn check_resumed_node(command: &[&str]) {
    let up = start::up(&[]);
    assert!(up.client(1).set("k", "first"));
    let mut given_up: Vec<Client> = (0..20).map(|_| up.client(1)).collect();
    let mut busy = up.client(1);
    assert!(busy.set("large", &"v".repeat(1 << 20)));
    (0..500).for_each(|_| busy.send(command).unwrap());
    up.order(&["pause", "1"]);
    given_up.iter_mut().for_each(|client| client.send(&["SET", "k", "given up"]).unwrap());
    drop(given_up);
    until("others go on", TIMEOUT, || up.client(2).set("k", "last").then_some(()));
    sleep(seconds(2));
    up.order(&["resume", "1"]);
    until("node 1 has caught up", TIMEOUT, || {
        (up.client(1).get("k").as_deref() != Some("first")).then_some(())
    });
    for node in 1..=3 {
        assert_eq!(up.client(node).get("k").as_deref(), Some("last"), "at node {node}");
    }
    up.stop();
}

#[test]
fn one_dead_link_of_three_does_not_hide_convergence() {
    let up = start::up(&[]);
    up.order(&["cut", "1", "2"]);
    assert!((0..20).all(|n| up.client(1).set(&format!("k{n}"), "v")));
    until("node 1 knows that node 2 has its writes", TIMEOUT, || {
        let cluster = get(up.http(1), "/v1/cluster").json();
        let [first, second] = [0, 1].map(|at| cluster["nodes"][at].clone());
        let to_second = first["report"]["peers"].as_array()?.iter().find(|peer| peer[0] == 2)?;
        assert_ne!(to_second[1], "up");
        (to_second[6] == 0 && second["age_ms"].as_u64()? < 500).then_some(())
    });
    up.stop();
}

#[test]
fn the_backlog_of_a_partition_is_reported() {
    let up = start::up(&["--nodes", "4", "--dcs", "2"]);
    up.order(&["cut", "dc1", "dc2"]);
    until("the datacenters are apart", TIMEOUT, || {
        let node = get(up.http(1), "/v1/node").json();
        let peers = node["peers"].as_array().unwrap();
        (peers.iter().filter(|peer| peer["link"] != "up").count() == 2).then_some(())
    });
    assert!(up.client(1).set("met", "here"));
    assert!(up.client(3).set("met", "there"));
    let backlogs_of = |node: usize| -> Vec<Value> {
        let tasks = get(up.http(node), "/v1/tasks").json()["tasks"].as_array().unwrap().clone();
        tasks.into_iter().filter(|task| task["kind"] == "backlog").collect()
    };
    // Which owner took the write depends on the key.
    let (node, open) = until("writes wait for the other side", TIMEOUT, || {
        let nodes = (1..=4).map(|node| (node, backlogs_of(node)));
        nodes.into_iter().find(|(_, tasks)| tasks.iter().any(|task| task["left"] != 0))
    });
    assert!(open.iter().all(|task| task["state"] == "running"), "{open:?}");
    up.order(&["heal"]);
    until("they are handed over", TIMEOUT, || {
        backlogs_of(node).iter().all(|task| task["state"] == "done").then_some(())
    });
    let conflict = until("the values have met", TIMEOUT, || {
        let conflicts = get(up.http(1), "/v1/conflicts").json();
        conflicts["conflicts"].as_array().unwrap().first().cloned()
    });
    assert_eq!((&conflict["key"], &conflict["type"]), (&json!("met"), &json!("string")));
    let read = get(up.http(1), "/v1/keyspaces/db0/keys/met/versions").json();
    assert_eq!(read["versions"].as_array().unwrap().len(), 2);
    up.stop();
}

#[test]
fn nodes_can_be_killed_started_paused_and_resumed() {
    let up = start::up(&[]);
    up.order(&["kill", "2"]);
    assert_eq!(state(&up, 2), "stopped");
    assert!(up.client(1).set("k", "without two"));
    up.order(&["start", "n2"]);
    assert_eq!(state(&up, 2), "running");
    until("node 2 catches up", TIMEOUT, || {
        (up.client(2).get("k").as_deref() == Some("without two")).then_some(())
    });
    up.order(&["pause", "3"]);
    assert_eq!(state(&up, 3), "paused");
    up.order(&["resume", "3"]);
    assert!(up.client(3).set("k", "by three"));

    let output = up.ask(&["kill", "9"]);
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("there is no node `9`"));
    up.stop();
}

#[test]
fn a_node_is_started_again_after_the_binary_was_rebuilt() {
    // Links, since a file that was just copied may still be open for writing in a forked child.
    let place = TempDir::new_in(binary().parent().unwrap()).unwrap();
    let link = place.path().join("starling");
    fs::hard_link(binary(), &link).unwrap();
    let up = Up::start(&link, &[]);
    fs::remove_file(&link).unwrap();
    fs::hard_link(binary(), &link).unwrap();
    up.order(&["kill", "2"]);
    up.order(&["start", "2"]);
    assert!(up.client(2).set("k", "by two"));
    up.stop();
}

#[test]
#[ignore = "runs in CI"]
fn check_with_faults_reports_each_and_leaves_a_healthy_cluster() {
    let up = start::up(&[]);
    let check = |flags: &[&str]| {
        let mut command = starling();
        command.args(["check", "--faults", "--json", "--within", "30s"]).args(flags);
        command.arg("--data").arg(up.directory()).output().unwrap()
    };
    assert_eq!(check(&["--duration", "5s"]).status.code(), Some(1), "too short for a failover");
    let output = check(&[]);
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(output.status.success(), "{report}");
    let faults = report["faults"].as_array().unwrap();
    let names: Vec<_> = faults.iter().map(|fault| fault["fault"].as_str().unwrap()).collect();
    assert_eq!(names, ["cut off", "paused", "killed"]);
    for fault in faults {
        assert!(fault["lasted_ms"].as_f64() > Some(2_500.0), "{fault}");
        assert!(fault["held_up"].as_u64() > Some(0), "{fault}");
        // The other nodes resumed service while the fault lasted.
        assert!(fault["slowest_elsewhere_ms"].as_f64() < fault["lasted_ms"].as_f64(), "{fault}");
    }
    assert_eq!(report["spread"]["unseen"], 0);
    for node in 1..=3 {
        assert_eq!(state(&up, node), "running");
    }
    up.stop();
}

#[test]
fn a_cluster_locks_its_directory() {
    let up = start::up(&["--nodes", "1"]);
    let complain = |root: &Path, flags: &[&str]| {
        let output = starling().arg("up").args(flags).arg("--data").arg(root).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let port = up.redis(1).port().to_string();
    let files = ["n1/cut", "n1/starling.toml"].map(|name| up.directory().join(name));
    let contents = || files.each_ref().map(|path| fs::read_to_string(path).unwrap());
    fs::write(&files[0], "2\n").unwrap();
    let before = contents();
    let said = complain(up.directory(), &["--nodes", "1", "--port", &port]);
    assert!(said.contains("is running in"), "{said}");
    assert_eq!(contents(), before);
    let said = complain(up.directory(), &["--nodes", "3"]);
    assert!(said.contains("--nodes 1 --dcs 1"), "{said}");
    let elsewhere = TempDir::new().unwrap();
    let said = complain(elsewhere.path(), &["--nodes", "1", "--port", &port]);
    assert!(said.contains(&format!("port {port} is taken")), "{said}");
    up.stop();
}

#[test]
fn a_session_carried_to_another_node_reads_its_own_writes() {
    let up = start::up(&["--nodes", "3"]);
    let (mut first, mut third) = (up.client(1), up.client(3));
    up.order(&["cut", "3", "1"]);
    up.order(&["cut", "3", "2"]);
    until("node 3 is alone", TIMEOUT, || {
        third.call(&["SET", "probe", "v"]).unwrap().is_error().then_some(())
    });
    assert!(first.set("k", "mine"));
    let token = text(&first.call(&["STARLING", "TOKEN"]).unwrap());
    assert_eq!(third.get("k"), None, "without the token, node 3 shows what it has");
    assert_eq!(text(&third.call(&["STARLING", "TOKEN", "SET", &token]).unwrap()), "OK");
    let refused = text(&third.call(&["GET", "k"]).unwrap());
    assert!(refused.starts_with("TRYAGAIN"), "{refused}");
    up.order(&["heal"]);
    until("the session is served again", TIMEOUT, || {
        (third.get("k").as_deref() == Some("mine")).then_some(())
    });
    up.stop();
}
