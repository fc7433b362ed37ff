//! Growth changes no semantics unasked, and the settings that nodes share belong to the cluster.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use kit::{Cluster, Member, TIMEOUT, poll, until};
use resp::Reply;

use crate::members::{LINES, join, list, node_command, wait_for};
use crate::start::{self, starling};

const PATIENCE: Duration = Duration::from_secs(60);

/// Sends commands on one connection, and returns the last reply as text.
fn last_reply(cluster: &Cluster, node: usize, lines: &[&str]) -> String {
    let mut client = cluster.client(node);
    let replies =
        lines.iter().map(|line| client.call(&line.split(' ').collect::<Vec<_>>()).unwrap());
    match replies.fold(Reply::Null, |_, reply| reply) {
        Reply::Error(text) => String::from_utf8_lossy(&text).into_owned(),
        reply => format!("{reply:?}"),
    }
}

/// The keys `a` and `b` are in different shards.
const TRANSFER: [&str; 5] = ["WATCH a", "MULTI", "DECR a", "INCR b", "EXEC"];
const SCRIPT: &str = "EVAL redis.call('INCR',KEYS[1]);return(redis.call('DECR','b')) 1 a";

fn integers(first: i64, second: i64) -> String {
    format!("{:?}", Reply::Array(vec![Reply::Integer(first), Reply::Integer(second)]))
}

/// Runs a node that must be refused, and returns what it says.
fn refusal(cluster: &Cluster, node: usize, flags: &[&str]) -> String {
    let mut command = starling();
    command.args(["serve", "--config"]).arg(cluster.file(node, "toml")).args(flags);
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    poll(TIMEOUT, || child.try_wait().unwrap());
    // One that still runs has said nothing of a refusal.
    let _ = child.kill();
    String::from_utf8(child.wait_with_output().unwrap().stderr)
        .unwrap()
        .lines()
        .last()
        .unwrap_or_default()
        .into()
}

#[test]
fn further_nodes_are_further_copies_and_five_survive_the_loss_of_two() {
    let mut cluster = start::cluster_with(LINES);
    let first = cluster.redis(1);
    for count in 4..=5 {
        assert_eq!(join(&mut cluster, &[]), count);
        wait_for(first, count, "active");
    }
    let members = list(first)["members"].as_array().unwrap().clone();
    assert!(members.iter().all(|member| member["shards"] == 64), "{members:?}");
    assert_eq!(last_reply(&cluster, 4, &TRANSFER), integers(-1, 1));
    cluster.kill(1);
    cluster.kill(2);
    until("a primary among the three", PATIENCE, || {
        let primaries = list(cluster.redis(3))["members"].as_array()?.clone();
        primaries.iter().any(|member| member["primary_of"] == 64).then_some(())
    });
    assert_eq!(last_reply(&cluster, 5, &TRANSFER), integers(-2, 2));
    assert_eq!(last_reply(&cluster, 5, &[SCRIPT]), "Integer(1)");
}

#[test]
#[ignore = "runs in CI"]
fn sharding_is_a_planned_step_after_which_nothing_runs_in_halves() {
    let mut cluster = start::cluster_with(LINES);
    let first = cluster.redis(1);
    join(&mut cluster, &[]);
    wait_for(first, 4, "active");
    for node in 1..=3 {
        last_reply(&cluster, node, &TRANSFER);
    }
    last_reply(&cluster, 2, &[SCRIPT, "MSET {c}1 1 d 1", "RENAME {c}1 {c}2"]);
    let (_, plan) = node_command(first, &["set", "primaries", "spread"]);
    for part in ["run 4 such", "exec     3      WATCH a; DECR a; INCR b", ": DECR b", "nothing was"]
    {
        assert!(plan.contains(part), "{part:?} is missing in\n{plan}");
    }
    let (is_done, text) = node_command(first, &["set", "shard_count", "128", "--yes"]);
    assert!(!is_done && text.contains("`shard_count` cannot change"), "{text}");
    let (is_done, text) = node_command(first, &["set", "primaries", "spread", "--yes", "--wait"]);
    assert!(is_done && text.contains("the cluster is sharded"), "{text}");

    cluster.stop(2);
    cluster.start_until_ready(2);
    for lines in [&TRANSFER[..], &["WATCH a b"], &["RENAME a b"], &["MSETNX a 1 b 1"]] {
        assert!(last_reply(&cluster, 2, lines).starts_with("CROSSSLOT"), "{lines:?}");
    }
    assert_eq!(last_reply(&cluster, 2, &["MSET d 2 e 2", "DEL d e"]), "Integer(2)");
    last_reply(&cluster, 2, &["STARLING KEYSPACE db0 ATOMICITY shard"]);
    assert_eq!(last_reply(&cluster, 2, &TRANSFER), integers(-3, 3));
    until("every node is a primary", PATIENCE, || {
        let members = list(first)["members"].as_array()?.clone();
        members.iter().all(|member| member["primary_of"].as_u64() > Some(0)).then_some(())
    });
}

#[test]
fn a_node_that_disagrees_is_refused_at_a_restart_and_at_a_join() {
    let mut cluster = start::cluster_with(&format!("{LINES}\nshard_count = 8"));
    last_reply(&cluster, 1, &["STARLING LEVEL WRITE all", "SET k v"]);
    cluster.kill(3);
    let joiner = cluster.add(Member::in_rack(4));
    cluster.configure(joiner, &format!("{LINES}\n{}", start::SETTINGS), joiner..=joiner);
    let address = cluster.redis(1).to_string();
    for (flag, value, says) in [
        ("--replication", "1", "`replication` is `1` at this node, but `3` in the cluster"),
        ("--primaries", "spread", "`primaries` is `spread` at this node, but `one` in the cluster"),
        ("--primaries", "off", "`primaries` is `off`, but must be"),
        ("--quorum", "sloppy", "`quorum` is `sloppy` at this node, but `strict` in the cluster"),
        ("--shard-count", "64", "`shard_count` is `64` at this node, but `8` in the cluster"),
    ] {
        let at_restart = refusal(&cluster, 3, &[flag, value]);
        let at_join = refusal(&cluster, joiner, &[flag, value, "--join", &address]);
        assert!(at_restart.contains(says) && at_join.contains(says), "{at_restart}\n{at_join}");
    }
    assert_eq!(list(cluster.redis(1))["members"].as_array().map(Vec::len), Some(3));
    // Neither of them states the number of shards now.
    cluster.edit(3, "shard_count = 8", "");
    cluster.start_until_ready(3);
    join_as_configured(&mut cluster, joiner, &address);
    assert_eq!(cluster.client(joiner).get("k").as_deref(), Some("v"));
}

fn join_as_configured(cluster: &mut Cluster, node: usize, address: &str) {
    cluster.start_node_with(node, &["--join", address]);
    wait_for(cluster.redis(1), node, "active");
}

#[test]
fn a_founder_with_another_file_is_refused_until_it_is_corrected() {
    let mut cluster = Cluster::new(Path::new(env!("CARGO_BIN_EXE_starling")), TIMEOUT);
    for id in [1, 2, 3].map(|rack| cluster.add(Member::in_rack(rack))) {
        cluster.configure(id, &format!("{LINES}\nreplication = 2\n{}", start::SETTINGS), 1..=3);
    }
    cluster.start_until_ready(1);
    cluster.start_until_ready(2);
    cluster.wait_for_log(1, "the cluster is sharded");
    for (flag, value, says) in [
        ("--shard-count", "128", "`shard_count` is `128` at this node, but `64`"),
        ("--replication", "1", "`replication` is `1` at this node, but `2`"),
    ] {
        let said = refusal(&cluster, 3, &[flag, value]);
        assert!(said.contains(says), "{said}");
    }
    cluster.start_until_ready(3);
    cluster.found();
    until("a write at all owners", PATIENCE, || {
        let keys = ["STARLING LEVEL WRITE all", "MSET a 1 b 1 c 1 d 1 e 1 f 1"];
        last_reply(&cluster, 3, &keys).starts_with("Simple").then_some(())
    });

    // With its disk lost, and the setting gone from its file, it takes the cluster's value.
    cluster.kill(3);
    cluster.lose_directory(3);
    cluster.edit(3, "replication = 2", "");
    cluster.start_until_ready(3);
    until("the cluster's settings", PATIENCE, || {
        let seen = list(cluster.redis(3));
        let agree = seen["members"].as_array()?.iter().all(|member| member["agrees"] == true);
        (agree && seen["settings"]["replication"] == "2").then_some(())
    });
}
