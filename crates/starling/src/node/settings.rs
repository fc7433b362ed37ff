//! The cluster's settings in words, and what a change of them means for applications.

use http::documents::members::{Plan, Refused, Settings};

use crate::table::Table;

const REFUSED: &str = "\
Afterwards these get CROSSSLOT if their keys are in several shards:
  scripts and functions
  MULTI/EXEC, WATCH, RENAME, COPY, LMOVE, SMOVE, MSETNX, BITOP, PFMERGE and the commands that STORE,
  unless their keyspace accepts atomicity per shard (`starling keyspace db0 --atomicity shard`)
Keys with the same {hash tag} are in one shard. MGET, MSET, DEL and pipelines keep working.";

/// Says whether the cluster is sharded, with the value of each setting.
pub(crate) fn summary(settings: &Settings) -> String {
    let Settings { shard_count: shards, replication, primaries, quorum } = settings;
    let caveat = if quorum == "sloppy" { ", but no node can stand in for another" } else { "" };
    match &primaries[..] {
        "one" => format!(
            "not sharded: every node has all {shards} shards, and one in each datacenter is their \
             primary; {quorum} quorums{caveat}"
        ),
        _ => format!(
            "sharded: each of {shards} shards has up to {replication} copies and its own primary \
             in each datacenter; {quorum} quorums"
        ),
    }
}

/// The lines of a plan about the settings; for sharding, with the commands that will be refused.
pub(super) fn consequences(plan: &Plan) -> Vec<String> {
    let Plan { settings_before: before, settings_after: after, .. } = plan;
    if before == after {
        return vec![format!("the settings stay as they are; the cluster is {}", summary(after))];
    }
    let mut lines =
        vec![format!("the settings change; afterwards the cluster is {}", summary(after))];
    if after.primaries == "one" && before.replication != after.replication {
        lines.push("`replication` moves no data until the cluster is sharded".into());
    }
    lines.push(
        "a node whose configuration states the old value will be refused at its next start".into(),
    );
    let Some(Refused { commands, nodes_unheard }) = &plan.refused else { return lines };
    lines.push(REFUSED.into());
    let mut table = Table::new(&["command", "count", "example"]);
    for one in commands {
        table.push((&one.command, one.count, &one.example));
    }
    let count: u64 = commands.iter().map(|one| one.count).sum();
    let lately = "in the last 24 hours, or since the nodes started";
    lines.push(match count {
        0 => format!("the cluster has run no such command {lately}"),
        _ => format!(
            "WARNING: the cluster has run {count} such command(s) {lately}:\n{}",
            table.text()
        ),
    });
    let unheard = nodes_unheard.iter();
    lines.extend(unheard.map(|node| format!("WARNING: node {node} has not reported its commands")));
    lines
}
