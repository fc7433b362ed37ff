//! The cluster's settings in words, and what a change of them means for applications.

use serde_json::Value;

use crate::table::Table;

const REFUSED: &str = "\
Afterwards these get CROSSSLOT if their keys are in several shards:
  scripts and functions
  MULTI/EXEC, WATCH, RENAME, COPY, LMOVE, SMOVE, MSETNX, BITOP, PFMERGE and the commands that STORE,
  unless their keyspace accepts atomicity per shard (`starling keyspace db0 --atomicity shard`)
Keys with the same {hash tag} are in one shard. MGET, MSET, DEL and pipelines go on working.";

/// Says whether the cluster is sharded, with the value of each setting.
pub(crate) fn summary(settings: &Value) -> String {
    let value = |name: &str| settings[name].as_str().unwrap_or("?");
    let (shards, quorum) = (value("shard_count"), value("quorum"));
    let caveat = if quorum == "sloppy" { ", but no node can stand in for another" } else { "" };
    match value("primaries") {
        "one" => format!(
            "not sharded: every node has all {shards} shards, and one in each datacenter is their \
             primary; {quorum} quorums{caveat}"
        ),
        _ => format!(
            "sharded: each of {shards} shards has up to {} copies and its own primary in each \
             datacenter; {quorum} quorums",
            value("replication")
        ),
    }
}

/// The lines of a plan about the settings; for sharding, with the commands that will be refused.
pub(super) fn consequences(forecast: &Value) -> Vec<String> {
    let (before, after) = (&forecast["settings_before"], &forecast["settings_after"]);
    if before == after {
        return vec![format!("the cluster stays {}", summary(after))];
    }
    let mut lines = vec![format!("the cluster will be {}", summary(after))];
    if after["primaries"] == "one" && before["replication"] != after["replication"] {
        lines.push("`replication` has no effect until the cluster is sharded".into());
    }
    lines.push(
        "a node whose configuration states the old value will be refused at its next start".into(),
    );
    let Some(commands) = forecast["refused"]["commands"].as_array() else { return lines };
    lines.push(REFUSED.into());
    let mut table = Table::new(&["command", "count", "example"]);
    commands.iter().for_each(|one| table.row(["command", "count", "example"].map(|key| &one[key])));
    let count: u64 = commands.iter().filter_map(|one| one["count"].as_u64()).sum();
    let lately = "in the last 24 hours, or since the nodes started";
    lines.push(match count {
        0 => format!("the cluster has run no such command {lately}"),
        _ => format!(
            "WARNING: the cluster has run {count} such command(s) {lately}:\n{}",
            table.text()
        ),
    });
    let unheard = forecast["refused"]["nodes_unheard"].as_array().into_iter().flatten();
    lines.extend(unheard.map(|node| format!("WARNING: node {node} has not said what it has run")));
    lines
}
