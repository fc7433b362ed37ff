//! What an operator is told, and can still do, when nodes are lost.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::process::Stdio;

use kit::{TIMEOUT, Up, until};

use crate::members::{list, node_command};
use crate::races::ask;
use crate::start;
use crate::web::get;

fn wait_until_down(address: SocketAddr, count: usize) {
    until("the nodes are down", TIMEOUT, || {
        let list = list(address);
        let down = list["members"].as_array()?.iter().filter(|one| one["liveness"] == "down");
        (down.count() == count).then_some(())
    });
}

fn wait_until_listed(up: &Up, words: &str) {
    until(words, TIMEOUT, || {
        let problems = get(up.http(1), "/v1/problems").json();
        problems.to_string().contains(words).then_some(())
    });
}

/// Runs `starling node ...` until it is not refused for the moment.
fn order(address: SocketAddr, line: &str) -> (bool, String) {
    let words: Vec<&str> = line.split(' ').collect();
    // A node refuses changes until its view has settled, for at most 30 rounds of a second.
    until(line, 4 * TIMEOUT, || {
        Some(node_command(address, &words)).filter(|(_, text)| !text.contains("starling: TRYAGAIN"))
    })
}

/// Removes a node, which must warn and need `--force`. Returns the plan.
fn give_up(address: SocketAddr, node: usize) -> String {
    let (_, plan) = order(address, &format!("remove {node}"));
    assert!(plan.contains("AT RISK"), "{plan}");
    let (is_done, text) = order(address, &format!("remove {node} --yes"));
    assert!(!is_done && text.contains("accept the loss"), "{text}");
    let (is_done, text) = order(address, &format!("remove {node} --yes --force"));
    assert!(is_done && text.contains("AT RISK"), "{text}");
    plan
}

#[test]
#[ignore = "runs in CI"]
fn each_node_of_a_lost_quorum_needs_force() {
    for count in [3, 5] {
        let up = start::up(&["--nodes", &count.to_string()]);
        let lost = count / 2 + 1..=count;
        lost.clone().for_each(|node| up.order(&["kill", &node.to_string()]));
        wait_until_down(up.redis(1), lost.clone().count());
        lost.for_each(|node| drop(give_up(up.redis(1), node)));
        wait_until_listed(&up, "acknowledged writes may be lost");
        up.stop();
    }
}

#[test]
fn the_last_node_of_a_datacenter_takes_its_writes_and_homes_along() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    let (address, mut client) = (up.redis(1), up.client(1));
    assert_eq!(ask(&mut client, "STARLING KEYSPACE db1 HOME dc2"), "OK");
    let (is_done, text) = order(address, "leave 2 --yes");
    assert!(!is_done && text.contains("db1 would lose its home"), "{text}");
    up.order(&["kill", "2"]);
    wait_until_down(address, 1);
    let plan = give_up(address, 2);
    assert!(plan.contains("db1 loses its home with dc2") && plan.contains("--force"), "{plan}");
    wait_until_listed(&up, "Give db1 another home");
    for line in ["STARLING KEYSPACE db1 HOME dc1", "SELECT 1", "SET k v"] {
        assert_eq!(ask(&mut client, line), "OK");
    }
    up.stop();
}

#[test]
fn a_removal_says_that_it_waits_for_a_node_that_is_running_and_cut_off() {
    let up = start::up(&["--nodes", "4"]);
    up.order(&["partition", "4"]);
    wait_until_down(up.redis(1), 1);
    let notes = up.directory().join("notes");
    let mut remove = up.starling();
    remove.args(["node", "remove", "4", "--yes", "--force", "--wait", "--node"]);
    remove.arg(up.redis(1).to_string()).stdout(Stdio::null());
    let mut remove = remove.stderr(File::create(&notes).unwrap()).spawn().unwrap();
    let note = until("it explains the delay", 4 * TIMEOUT, || {
        fs::read_to_string(&notes).ok().filter(|text| text.ends_with('\n'))
    });
    assert!(note.starts_with("node 4 is removed, but is still running"), "{note}");
    up.order(&["kill", "4"]);
    assert!(until("the removal ends", TIMEOUT, || remove.try_wait().unwrap()).success());
    up.stop();
}

#[test]
fn a_plan_names_what_sloppy_quorums_and_low_levels_do_not_give() {
    let up = start::up(&["--nodes", "3"]);
    let (_, plan) = order(up.redis(1), "set quorum sloppy");
    assert!(plan.contains("no node can stand in for another in dc1"), "{plan}");
    let (_, plan) = order(up.redis(1), "set quorum sloppy primaries spread replication 2");
    assert!(plan.contains("sloppy quorums") && !plan.contains("stand in"), "{plan}");
    up.order(&["kill", "3"]);
    wait_until_down(up.redis(1), 1);
    let (is_done, text) = order(up.redis(1), "remove 3 --yes");
    assert!(is_done && text.contains("lower levels are lost if only node 3"), "{text}");
    up.stop();
}

#[test]
fn without_a_majority_levels_are_lowered_and_users_removed() {
    for count in [2, 4] {
        let up = start::up(&["--nodes", &count.to_string()]);
        let (last_up, mut client) = (count / 2, up.client(1));
        assert_eq!(ask(&mut client, "ACL SETUSER u on nopass"), "OK");
        let knows_user = |node| ask(&mut up.client(node), "AUTH u x") == "OK";
        until("all know the user", TIMEOUT, || (1..=count).all(knows_user).then_some(()));
        (last_up + 1..=count).for_each(|node| up.order(&["kill", &node.to_string()]));
        wait_until_down(up.redis(1), count / 2);
        assert_eq!(ask(&mut client, "STARLING KEYSPACE db0 WRITE one"), "OK");
        assert_eq!(ask(&mut client, "ACL DELUSER u"), "1");
        let has_changes = |node| {
            let levels = ask(&mut up.client(node), "STARLING KEYSPACE db0");
            (levels.contains("write one") && !knows_user(node)).then_some(())
        };
        until("those in reach have the changes", TIMEOUT, || has_changes(last_up));
        until("it writes", TIMEOUT, || up.client(last_up).set("k", "v").then_some(()));
        (last_up + 1..=count).for_each(|node| up.order(&["start", &node.to_string()]));
        until("the others have them too", TIMEOUT, || (1..=count).try_for_each(has_changes));
        up.stop();
    }
}

#[test]
#[ignore = "runs in CI"]
fn an_emptied_node_does_not_make_a_removal_safe() {
    let mut cluster = start::cluster();
    until("a write", TIMEOUT, || cluster.client(1).set("k", "v").then_some(()));
    cluster.kill(3);
    cluster.kill(2);
    cluster.lose_directory(2);
    cluster.start_until_answer(2, &[]);
    cluster.wait_for_log(2, "`starling node remove 3 --yes --force`");
    wait_until_down(cluster.redis(1), 1);
    let says_so = || ask(&mut cluster.client(1), "PING") != "PONG";
    until("it says that it cannot write", 2 * TIMEOUT, || says_so().then_some(()));
    give_up(cluster.redis(1), 3);
    until("a write", TIMEOUT, || cluster.client(2).set("k", "w").then_some(()));
}

#[test]
fn a_plan_warns_of_nodes_without_a_shard() {
    let cluster = start::cluster_with("shard_count = 2");
    let plan = |line| order(cluster.redis(1), line).1;
    assert!(plan("set primaries spread replication 1").contains("no shard is left for node"));
    assert!(!plan("leave 3").contains("no shard is left"));
}
