//! What the cluster tells about a partition: during it, and when it has healed.

use std::collections::BTreeSet;
use std::time::Duration;

use kit::{TIMEOUT, Up, sleep, until};
use serde_json::{Value, json};

use crate::start;
use crate::tools::say;
use crate::web::{ask, get};

const CONFLICTS: usize = 2_500;

fn run(up: &Up, node: usize, line: &str) -> String {
    let node = up.redis(node).to_string();
    let output = up.starling().args(line.split(' ')).args(["--node", &node]).output().unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// The keys of all pages.
fn conflicts(up: &Up, node: usize, filter: &str) -> Vec<String> {
    let mut keys = Vec::new();
    let mut cursor = String::new();
    loop {
        let page = get(up.http(node), &format!("/v1/conflicts?limit=97{filter}{cursor}")).json();
        let found = page["conflicts"].as_array().unwrap_or_else(|| panic!("{page}"));
        assert!(found.len() <= 97);
        keys.extend(found.iter().map(|conflict| conflict["key"].as_str().unwrap().to_owned()));
        let Some(next) = page["next"].as_str() else { return keys };
        cursor = format!("&cursor={next}");
    }
}

fn reports(up: &Up, node: usize) -> Vec<Value> {
    let timeline = get(up.http(node), "/v1/events").json();
    let events = timeline["events"].as_array().unwrap().iter();
    events.filter_map(|event| event.get("partition").cloned()).collect()
}

/// Writes the same keys at node 1 and at `far` while their datacenters are cut off from each other.
fn diverge_and_heal(up: &Up, far: usize) {
    up.order(&["cut", "dc1", "dc2"]);
    for (node, value) in [(1, "west"), (far, "east")] {
        let client = &mut up.client(node);
        for tag in 0..CONFLICTS / 50 {
            let pairs = Vec::from_iter((0..50).map(|at| format!("{{{tag}}}:{at} {value}")));
            say(client, &format!("MSET {}", pairs.join(" ")));
        }
    }
    let client = &mut up.client(1);
    say(client, "SET alone 1");
    let synced = format!("STARLING TOKEN SYNCED {}", say(client, "STARLING TOKEN"));
    await_notice_of_cut(up, 1..=far);
    until("the write is saved", TIMEOUT, || (say(client, &synced) == "dc1").then_some(()));
    up.order(&["heal"]);
    until("the write is synced", TIMEOUT, || (say(client, &synced) == "dc1 dc2").then_some(()));

    let report = until("the report", TIMEOUT, || reports(up, far).pop());
    assert_eq!(report["conflicting_keys"], CONFLICTS, "{report}");
    let sides = json!([
        { "datacenter": "dc1", "writes": CONFLICTS + 1 },
        { "datacenter": "dc2", "writes": CONFLICTS },
    ]);
    assert_eq!(report["sides"], sides, "{report}");
    let listed = conflicts(up, far, "");
    assert_eq!((listed.len(), BTreeSet::from_iter(&listed).len()), (CONFLICTS, CONFLICTS));
}

#[test]
#[ignore = "runs in CI"]
fn conflicts_and_the_report_survive_a_restart_and_a_conflict_is_resolved_atomically() {
    let up = start::up(&["--nodes", "6", "--dcs", "2"]);
    diverge_and_heal(&up, 6);
    assert!(run(&up, 6, "status").contains("Keys with conflicts: 2500 (`starling conflicts`)"));
    assert_eq!(conflicts(&up, 2, "&keyspace=db1").len(), 0);
    assert_eq!(run(&up, 2, "conflicts --match *:7").lines().count(), 50);

    let versions = "/v1/keyspaces/db0/keys/%7B0%7D:0/versions";
    let read = get(up.http(2), versions).json();
    let keep = |index| format!("POST {versions}/{}?keep={index}", read["tag"].as_str().unwrap());
    assert_eq!(ask(up.http(2), &keep(9), "", b"").status, 400);
    say(&mut up.client(1), "SET {0}:0 newer");
    assert_eq!(ask(up.http(2), &keep(0), "", b"").status, 412);
    assert_eq!(say(&mut up.client(1), "GET {0}:0"), "newer");

    let shown = run(&up, 2, "conflicts {0}:1");
    assert!(shown.ends_with("clients read: east\n"), "{shown}");
    let loser = shown.lines().find(|line| line.contains("west")).unwrap();
    run(&up, 2, &format!("conflicts {{0}}:1 --keep {}", loser.split(' ').next().unwrap()));
    let far = &mut up.client(6);
    until("the choice arrives", TIMEOUT, || (say(far, "GET {0}:1") == "west").then_some(()));

    up.order(&["kill", "6"]);
    up.order(&["start", "6"]);
    until("the node serves", TIMEOUT, || {
        (get(up.http(6), "/health/ready").status == 200).then_some(())
    });
    until("two are resolved", TIMEOUT, || {
        (conflicts(&up, 6, "").len() == CONFLICTS - 2).then_some(())
    });
    until("one report", TIMEOUT, || (reports(&up, 6).len() == 1).then_some(()));
}

#[test]
fn either_type_of_a_key_can_be_kept() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    let writes = [
        "SET K 1",
        "INCR K",
        "HINCRBY K f 1",
        "SADD K m",
        "ZINCRBY K 1 m",
        "RPUSH K a b",
        "XADD K * f v",
        "JSON.SET K $ [1]",
    ];
    let types = ["string", "string", "hash", "set", "zset", "list", "stream", "ReJSON-RL"];
    let all = || (0..writes.len()).flat_map(|one| (0..writes.len()).map(move |two| (one, two)));
    let pairs = Vec::from_iter(all().filter(|(one, two)| types[*one] != types[*two]));
    up.order(&["cut", "dc1", "dc2"]);
    let mut clients = [up.client(1), up.client(2)];
    for (one, two) in &pairs {
        for (client, write) in clients.iter_mut().zip([one, two]) {
            say(client, &writes[*write].replace(" K", &format!(" {one}-{two}")));
        }
    }
    up.order(&["heal"]);
    until("all conflict", TIMEOUT, || (conflicts(&up, 1, "").len() == pairs.len()).then_some(()));
    assert_eq!(ask(up.http(1), "POST /v1/keyspaces/db0/keys/0-2/types/list", "", b"").status, 412);
    for key in ["0-2", "2-0", "3-5"] {
        assert!(run(&up, 1, &format!("conflicts {key}")).contains("(also written as "), "{key}");
    }
    // Each pair of types occurs in both orders, so the hidden one is kept as often as the shown.
    for (one, two) in &pairs {
        let said = run(&up, 1, &format!("conflicts {one}-{two} --keep-type {}", types[*one]));
        assert!(said.starts_with(&format!("kept the {};", types[*one])), "{one}-{two}: {said}");
    }
    until("none is left", TIMEOUT, || conflicts(&up, 2, "").is_empty().then_some(()));
    for (one, two) in &pairs {
        for client in &mut clients {
            assert_eq!(say(client, &format!("TYPE {one}-{two}")), types[*one], "{one}-{two}");
        }
    }
}

#[test]
#[ignore = "runs in CI"]
fn a_node_lists_the_conflicts_of_shards_that_it_does_not_own() {
    let up = start::up(&["--nodes", "8", "--dcs", "2"]);
    diverge_and_heal(&up, 8);
}

#[test]
#[ignore = "runs in CI"]
fn the_writes_of_a_cut_are_reported_although_the_link_fails_again_at_once() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    for key in ["first", "second"] {
        up.order(&["cut", "dc1", "dc2"]);
        say(&mut up.client(1), &format!("SET {key} 1"));
        sleep(Duration::from_secs(4));
        up.order(&["heal"]);
        until("it arrives", TIMEOUT, || {
            (say(&mut up.client(2), &format!("EXISTS {key}")) == "1").then_some(())
        });
        sleep(Duration::from_millis(700));
    }
    until("both writes are reported", TIMEOUT, || {
        let writes = reports(&up, 1).into_iter().filter_map(|it| it["sides"][0]["writes"].as_u64());
        (writes.sum::<u64>() == 2).then_some(())
    });
}

#[test]
#[ignore = "runs in CI"]
fn a_partition_is_reported_although_every_node_has_restarted_during_it() {
    const LASTS: Duration = Duration::from_secs(9);
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    up.order(&["cut", "dc1", "dc2"]);
    say(&mut up.client(1), "SET k 1");
    sleep(LASTS);
    for node in ["1", "2"] {
        up.order(&["kill", node]);
        up.order(&["start", node]);
    }
    sleep(Duration::from_secs(3));
    up.order(&["heal"]);
    let report = until("the report", TIMEOUT, || reports(&up, 1).pop());
    assert!(u128::from(report["lasted_ms"].as_u64().unwrap()) > LASTS.as_millis(), "{report}");
    assert_eq!(report["sides"][0]["writes"], 1, "{report}");
}

#[test]
#[ignore = "runs in CI"]
fn the_report_counts_the_writes_of_primaries_that_restart_or_stay_down() {
    let up = start::up(&["--nodes", "6", "--dcs", "2"]);
    let write = |node: usize, count: usize| {
        for at in 0..count {
            assert_eq!(say(&mut up.client(node), &format!("SET {node}:{count}:{at} 1")), "OK");
        }
    };
    write(1, 5);
    sleep(Duration::from_secs(1));
    up.order(&["cut", "dc1", "dc2"]);
    write(1, 6);
    write(4, 3);
    for node in ["1", "4"] {
        up.order(&["kill", node]);
    }
    up.order(&["start", "1"]);
    await_notice_of_cut(&up, [1, 2, 3, 5, 6]);
    up.order(&["heal"]);
    let report = until("the report", TIMEOUT, || reports(&up, 2).pop());
    let sides = json!([{ "datacenter": "dc1", "writes": 6 }, { "datacenter": "dc2", "writes": 3 }]);
    assert_eq!(report["sides"], sides, "{report}");
}

/// Only a cut that most nodes of a datacenter have noticed is reported. The timeline does not show
/// that, since it has the events of other nodes too.
fn await_notice_of_cut(up: &Up, nodes: impl IntoIterator<Item = usize>) {
    for node in nodes {
        until("the cut is noticed", TIMEOUT, || {
            get(up.http(node), "/v1/problems").text().contains("datacenter-down").then_some(())
        });
    }
    // A node looks for partitions among its problems once a second.
    sleep(Duration::from_millis(1_500));
}
