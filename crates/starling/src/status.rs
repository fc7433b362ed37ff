//! `starling status`: whether a cluster is well, what is wrong, and every node as it sees itself.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use http::documents::events::Event;
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::address::{Endpoint, NodeAddress};
use crate::client::Client;
use crate::node::settings::summary;
use crate::table::Table;
use crate::{Exit, output};

const TIMEOUT: Duration = Duration::from_millis(500);
/// The node waits for its peers.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(5);

/// Show whether a cluster is well, its problems, and every node
///
/// Asks one node, which asks the others.
#[derive(Args, Debug)]
#[command(after_help = "Exits with 4 when the cluster has a problem.\n\n\
                        Example:\n  starling status --node 127.0.0.1:7002 --json")]
pub(crate) struct Status {
    #[command(flatten)]
    address: NodeAddress,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Status {
    pub(crate) fn run(&self) -> anyhow::Result<Exit> {
        let address = self.address.endpoint()?;
        let all = match request(&address, &[b"CLUSTER"], CLUSTER_TIMEOUT) {
            Err(error) if format!("{error:#}").contains("max number of clients") => {
                return self.report_full(&address);
            }
            all => all?,
        };
        let nodes = all["nodes"].as_array().context("the node's status lists no nodes")?;
        let asked = nodes.iter().find(|node| node["node"] == all["node"]);
        let settings = asked.map(|node| summary(&node["settings"])).unwrap_or_default();
        // In a healthy cluster some calls always wait, and never for long.
        let is_well = all["health"] == "well";
        let waits =
            if is_well { String::new() } else { nodes.iter().filter_map(waiting).collect() };
        let partition = last_partition(&all).unwrap_or_default();
        output::line(match self.json {
            true => all.to_string(),
            false => format!(
                "{}\n{partition}\n{}\n{waits}{settings}",
                problems(&all),
                table(nodes).text()
            ),
        })?;
        Ok(if is_well { Exit::Done } else { Exit::Degraded })
    }

    /// A node that refuses this connection has told its worst problem all the same.
    fn report_full(&self, address: &Endpoint) -> anyhow::Result<Exit> {
        let headline = format!(
            "{address} has reached its limit of clients (clients-refused). For the full status, \
             ask another node with --node, or open this node's dashboard"
        );
        let document = json!({ "health": "critical", "headline": headline });
        output::line(if self.json {
            document.to_string()
        } else {
            format!("critical: {headline}")
        })?;
        Ok(Exit::Degraded)
    }
}

/// The node's list of problems as text, from a document that has it.
pub(crate) fn problems(all: &Value) -> String {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let list = all["problems"].as_array().map_or(&[][..], Vec::as_slice);
    let mut lines = match list.len() {
        0 => return format!("well: {}", text(&all["headline"])),
        1 => format!("{}: 1 problem", text(&all["health"])),
        count => format!("{}: {count} problems", text(&all["health"])),
    };
    let advice = |problem: &Value| (text(&problem["effect"]), text(&problem["action"]));
    for (index, problem) in list.iter().enumerate() {
        let [now, since] =
            [&all["now_ms"], &problem["since_ms"]].map(|ms| ms.as_u64().unwrap_or(0));
        let (kind, lasted) = (text(&problem["kind"]), host::span(now.saturating_sub(since)));
        let mark = if problem["severity"] == "critical" { "!!" } else { "! " };
        _ = write!(lines, "\n{mark} {} ({kind}, for {lasted})", text(&problem["what"]));
        // Problems of one kind share their advice.
        if list.get(index + 1).is_none_or(|next| advice(next) != advice(problem)) {
            let (effect, action) = advice(problem);
            _ = write!(lines, "\n     for clients: {effect}\n     what to do:  {action}");
        }
    }
    lines
}

/// A line on a partition that has healed within the last day.
fn last_partition(all: &Value) -> Option<String> {
    const DAY_MS: u64 = 24 * 3_600 * 1_000;
    let Event { at_ms, what, partition, .. } = Event::deserialize(&all["last_partition"]).ok()?;
    let age_ms = all["now_ms"].as_u64()?.saturating_sub(at_ms);
    let hint = if partition?.conflicting_keys == Some(0) { "" } else { " (`starling conflicts`)" };
    (age_ms < DAY_MS).then(|| format!("{} ago: {what}{hint}\n", host::span(age_ms)))
}

/// Fetches a node's status.
pub(crate) fn ask(address: &Endpoint) -> anyhow::Result<Value> {
    request(address, &[], TIMEOUT)
}

fn request(address: &Endpoint, words: &[&[u8]], timeout: Duration) -> anyhow::Result<Value> {
    let command = [&[&b"STARLING"[..], b"STATUS"], words].concat();
    let reply = Client::connect(address, timeout)?.call(&command)?;
    let text = reply.as_bytes().context("the node's status is not text")?;
    serde_json::from_slice(text).context("the node's status is not JSON")
}

/// How many of a node's links are down.
pub(crate) fn links_down_count(status: &Value) -> usize {
    let peers = status["peers"].as_array();
    peers.map_or(0, |peers| peers.iter().filter(|peer| peer["link"] != "up").count())
}

/// Whether this is a real status, not the placeholder for an unreachable node.
fn is_answering(status: &Value) -> bool {
    status["peers"].is_array()
}

/// The number of unconverged writes, and the p99 convergence time.
fn convergence(node: &Value) -> (Value, Value) {
    let times = &node["convergence"]["everywhere_us"];
    let p99 = times["p99"].as_u64().filter(|_| times["count"] != 0);
    let text = p99.map(|micros| format!("{}.{} ms", micros / 1_000, micros % 1_000 / 100));
    (node["convergence"]["open"].clone(), json!(text))
}

/// A line that says what a node's calls wait for, if any do.
fn waiting(node: &Value) -> Option<String> {
    let counts = node["waiting"].as_object().filter(|counts| !counts.is_empty())?;
    let parts = Vec::from_iter(counts.iter().map(|(reason, count)| format!("{reason} {count}")));
    Some(format!("calls waiting at node {}: {}\n", node["node"], parts.join(", ")))
}

fn table(nodes: &[Value]) -> Table {
    let mut table = Table::new(&[
        "node",
        "state",
        "datacenter",
        "redis",
        "links down",
        "shards",
        "primary of",
        "elements",
        "clients",
        "requests/s",
        "open writes",
        "p99 to all",
    ]);
    for node in nodes {
        let is_answering = is_answering(node);
        let state = json!(match node["primaries"]["shards"].as_u64() {
            _ if !is_answering => "does not answer",
            Some(1..) => "primary",
            _ => "up",
        });
        let links_down = json!(is_answering.then(|| links_down_count(node)));
        let keys = ["datacenter", "redis"].map(|key| &node[key]);
        let counts =
            [&node["shards"], &node["primaries"]["shards"], &node["elements"], &node["clients"]];
        let (open, p99) = convergence(node);
        let state = [&node["node"], &state].into_iter().chain(keys).chain([&links_down]);
        table.row(state.chain(counts).chain([&rate(&node["load"]["requests_per_s"]), &open, &p99]));
    }
    table
}

/// A rate without its fraction.
pub(crate) fn rate(per_second: &Value) -> Value {
    json!(per_second.as_f64().map(|rate| format!("{rate:.0}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_of_one_kind_share_their_advice() {
        let problem = |severity, kind: &str, what| {
            json!({
                "severity": severity, "kind": kind, "what": what, "since_ms": 1_000,
                "effect": format!("{kind} hurts."), "action": "Act.",
            })
        };
        let list = [("critical", "a", "A"), ("warning", "b", "B1"), ("warning", "b", "B2")];
        let list = list.map(|(severity, kind, what)| problem(severity, kind, what));
        assert_eq!(
            problems(&json!({ "health": "critical", "now_ms": 8_000, "problems": list })),
            "critical: 3 problems
!! A (a, for 7 s)
     for clients: a hurts.
     what to do:  Act.
!  B1 (b, for 7 s)
!  B2 (b, for 7 s)
     for clients: b hurts.
     what to do:  Act."
        );
    }
}
