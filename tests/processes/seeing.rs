//! Commands that show replication lag and divergence.

use std::process::Output;

use kit::{Cluster, TIMEOUT, until};
use serde_json::{Value, json};

use crate::start::{self, starling};

fn run(cluster: &Cluster, words: &[&str]) -> Output {
    let node = cluster.redis(1).to_string();
    starling().args(words).args(["--node", &node]).output().unwrap()
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn a_key_is_traced_and_the_lag_is_shown() {
    let mut cluster = start::cluster();
    assert!(cluster.client(2).set("a/b", "value"));
    let traced = until("every owner has it", TIMEOUT, || {
        let traced = run(&cluster, &["trace", "a/b"]);
        (text(&traced).matches("has it").count() == 3).then_some(traced)
    });
    assert!(traced.status.success() && text(&traced).contains("value"), "{}", text(&traced));
    assert_eq!(run(&cluster, &["trace", "nothing"]).status.code(), Some(3));
    let told = cluster.client(1).call(&["STARLING", "TRACE", "a/b"]).unwrap();
    let told: Value = serde_json::from_slice(told.as_bytes().unwrap()).unwrap();
    let owners = told["versions"][0]["at"].as_array().unwrap();
    assert!(owners.len() == 3 && owners.iter().all(|at| at["state"] == "live"), "{told}");

    let whole = until("the lag of every pair is known", TIMEOUT, || {
        let lag = run(&cluster, &["lag"]);
        lag.status.success().then(|| text(&lag))
    });
    assert!(whole.starts_with("sees") && whole.lines().count() == 4, "{whole}");
    let predicted = until("writes were measured", TIMEOUT, || {
        let predicted = run(&cluster, &["predict"]);
        if !predicted.status.success() {
            assert!(cluster.client(1).set("k", "more"));
        }
        predicted.status.success().then(|| text(&predicted))
    });
    assert!(predicted.contains("quorum") && predicted.contains("measured over"), "{predicted}");
    let at_follower =
        starling().args(["predict", "--node", &cluster.redis(2).to_string()]).output().unwrap();
    let usual = text(&at_follower).lines().nth(1).unwrap().to_owned();
    assert!(usual.contains("100.00 %") && usual.ends_with("primary"), "{usual}");
    let repaired = run(&cluster, &["repair", "--json"]);
    let report: Value = serde_json::from_slice(&repaired.stdout).unwrap();
    assert!(repaired.status.success(), "{report}");
    let repairs = report["repairs"].as_array().unwrap();
    assert_eq!(repairs.len(), 3, "{report}");
    for repair in repairs {
        assert_eq!(repair["shards_done"], repair["shards_total"], "{report}");
        assert_eq!((&repair["restored"], &repair["offered"]), (&json!(0), &json!(0)), "{report}");
    }
    let refused = run(&cluster, &["repair", "--only", "--shards", "60000"]);
    assert_eq!(refused.status.code(), Some(4), "{}", text(&refused));
    let top = run(&cluster, &["top", "--once"]);
    assert!(text(&top).contains("primary of"), "{}", text(&top));
    cluster.kill(3);
    until("the lag of node 3 is not known", TIMEOUT, || {
        let lag = run(&cluster, &["lag"]);
        (lag.status.code() == Some(4) && text(&lag).contains('?')).then_some(())
    });
}

#[test]
fn a_healthy_cluster_passes_the_check_and_its_history_can_be_checked_again() {
    let cluster = start::cluster();
    let folder = tempfile::TempDir::new().unwrap();
    let path = folder.path().join("history.jsonl");
    let path = path.to_str().unwrap();
    let words = ["check", "--duration", "4s", "--json", "--within", "20s", "--save", path];
    let output = run(&cluster, &words);
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(output.status.success(), "{report}");
    assert!(report["spread"]["writes"].as_u64() > Some(10), "{report}");
    for verdict in report["guarantees"].as_array().unwrap() {
        assert!(verdict["checked"].as_u64() > Some(2), "{verdict}");
    }
    let again = run(&cluster, &["check", "--history", path, "--within", "20s"]);
    assert!(again.status.success(), "{}", text(&again));
    assert_eq!(
        run(&cluster, &["check", "--history", path, "--within", "0ms"]).status.code(),
        Some(5)
    );

    // A session that loses its own write.
    let history = std::fs::read_to_string(path).unwrap();
    let lost = r#"{"process":"session 0.0","endpoint":"x","op":"read","key":"KEY","value":null,
        "start_us":99000000,"end_us":99000001,"outcome":"ok"}"#;
    let key = history.split("\"key\":\"").nth(1).unwrap().split('"').next().unwrap();
    let lost = lost.replace("KEY", &format!("{}:0.0", key.rsplit_once(':').unwrap().0));
    std::fs::write(path, format!("{history}{}\n", lost.replace('\n', ""))).unwrap();
    let broken = run(&cluster, &["check", "--history", path, "--within", "20s"]);
    assert_eq!(broken.status.code(), Some(5));
    assert!(text(&broken).contains("broken: session 0.0 wrote"), "{}", text(&broken));
}

#[test]
fn members_homes_and_backups_are_shown_over_http() {
    let archive = tempfile::TempDir::new().unwrap();
    let up = start::up(&["--archive", archive.path().join("archive").to_str().unwrap()]);
    let get = |path| crate::web::get(up.http(1), path).json();
    until("every node tells of the archiver", TIMEOUT, || {
        let nodes = get("/v1/backups")["nodes"].as_array().unwrap().clone();
        let is_asked = |one: &Value| {
            one["age_ms"].is_u64()
                && one["asked_ms_ago"].is_u64()
                && one["is_archive_empty"] == false
        };
        (nodes.len() == 3 && nodes.iter().any(is_asked)).then_some(())
    });
    until("the home is chosen", TIMEOUT, || {
        (crate::tools::say(&mut up.client(1), "STARLING KEYSPACE db1 HOME dc1") == "OK")
            .then_some(())
    });
    let keyspaces = &get("/v1/keyspaces")["keyspaces"];
    assert!(keyspaces[0]["home"].is_null() && keyspaces[1]["home"] == "dc1", "{keyspaces}");
    up.order(&["kill", "3"]);
    until("the members that run tell their progress", TIMEOUT, || {
        let members = &get("/v1/members")["members"];
        let told = [0, 1, 2].map(|at| members[at]["progress"]["shards_done"].is_u64());
        (told == [true, true, false]).then_some(())
    });
    up.stop();
}

#[test]
fn a_port_of_another_protocol_is_recognised() {
    let cluster = start::cluster();
    for (port, advice) in [
        (cluster.http(1), "speaks HTTP: use the node's Redis port"),
        (cluster.addresses_of(1).peers, "sent no Redis reply: check the port"),
    ] {
        let output = starling().args(["status", "--node", &port.to_string()]).output();
        let told = String::from_utf8(output.unwrap().stderr).unwrap();
        assert!(told.contains(advice), "{told}");
    }
}
