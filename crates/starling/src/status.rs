//! `starling status`: every node of a cluster, as it sees itself.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use serde_json::{Value, json};

use crate::address::{Endpoint, NodeAddress};
use crate::client::Client;
use crate::node::settings::summary;
use crate::table::Table;
use crate::{Exit, output};

/// Warn about a disk that will be full within a day.
const DISK_SOON_MS: u64 = 24 * 3_600 * 1_000;
const TIMEOUT: Duration = Duration::from_millis(500);

/// Show every node of a cluster
///
/// Gets the member list from one node, then the status from each member.
#[derive(Args, Debug)]
#[command(after_help = "Exits with 4 when a node does not answer or a link is down.\n\n\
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
        let node = self.address.endpoint()?;
        let first = ask(&node)?;
        let others = first["peers"].as_array().into_iter().flatten().map(|peer| {
            let address = peer["redis"].as_str().and_then(|text| node.at(text).ok());
            let answer = address.and_then(|address| ask(&address).ok());
            answer.unwrap_or_else(|| json!({ "node": peer["node"], "redis": peer["redis"] }))
        });
        let mut nodes: Vec<Value> = others.collect();
        let settings = summary(&first["settings"]);
        nodes.push(first);
        nodes.sort_by_key(|node| node["node"].as_u64());
        match self.json {
            true => _ = output::line(json!({ "nodes": nodes }).to_string())?,
            false => {
                output::line(table(&nodes).text())?;
                output::line(settings)?;
                for (warning, seen_by) in warnings(&nodes) {
                    output::line(format!("! {warning} (seen by node {})", seen_by.join(", ")))?;
                }
            }
        }
        let is_well = |node: &Value| is_answering(node) && links_down_count(node) == 0;
        Ok(if nodes.iter().all(is_well) { Exit::Done } else { Exit::Degraded })
    }
}

/// Each warning, with the nodes that report it.
fn warnings(nodes: &[Value]) -> BTreeMap<String, Vec<String>> {
    let mut found: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for node in nodes {
        for warning in warnings_of(node) {
            found.entry(warning).or_default().push(node["node"].to_string());
        }
    }
    found
}

fn warnings_of(node: &Value) -> Vec<String> {
    let (id, disk, coverage) = (&node["node"], &node["disk"], &node["coverage"]);
    let mut warnings = Vec::new();
    if disk["is_low"] == true {
        let free = disk["free_bytes"].as_u64().unwrap_or(0) >> 20;
        warnings.push(format!("node {id} refuses writes: only {free} MiB of its disk are free"));
    } else if let Some(lasts) = disk["lasts_ms"].as_u64().filter(|lasts| *lasts < DISK_SOON_MS) {
        let hours = lasts / 3_600_000;
        warnings.push(format!("the disk of node {id} will be full in {hours} hours at this rate"));
    }
    warnings.extend(node["fetching"].as_str().map(|line| format!("node {id} has {line}")));
    if node["causal_order"] == "suspended" {
        warnings.push(format!(
            "node {id} may show half a transaction: a repair has suspended causal order, until it \
             has been compared with every owner"
        ));
    }
    warnings.extend(
        node["keyspaces"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|one| home_warning(node, one)),
    );
    let all = coverage["shards"].as_u64().unwrap_or(0);
    let short = coverage["under_replicated"].as_u64().unwrap_or(0);
    match coverage["unavailable"]["local_quorum"].as_u64() {
        Some(1..) => warnings.push(format!(
            "{} of {all} shards cannot be read or written at LOCAL_QUORUM",
            coverage["unavailable"]["local_quorum"]
        )),
        _ if short > 0 => warnings.push(format!("{short} of {all} shards are under-replicated")),
        _ => {}
    }
    warnings
}

fn home_warning(node: &Value, keyspace: &Value) -> Option<String> {
    let (name, here) = (keyspace["name"].as_str()?, node["datacenter"].as_str()?);
    Some(match (keyspace["state"].as_str()?, keyspace["home"].as_str()) {
        ("moving", _) => {
            format!("calls on {name} wait: its change of home needs nodes {}", keyspace["awaited"])
        }
        ("away", Some(home)) if keyspace["away"] == "merge" => {
            format!("{here} does not reach {home}, the home of {name}: ids and jobs may repeat")
        }
        ("away", Some(home)) => {
            format!("{here} does not reach {home}, the home of {name}, and refuses its calls")
        }
        (_, None) => format!(
            "two datacenters have taken the same element in {name}. Queues, ids and locks need \
             one order: STARLING KEYSPACE {name} HOME <datacenter>"
        ),
        _ => return None,
    })
}

/// Fetches a node's status.
pub(crate) fn ask(address: &Endpoint) -> anyhow::Result<Value> {
    let reply = Client::connect(address, TIMEOUT)?.call(&[b"STARLING", b"STATUS"])?;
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
        "open writes",
        "p99 to all",
    ]);
    for node in nodes {
        let is_answering = is_answering(node);
        let state = json!(if is_answering { "up" } else { "does not answer" });
        let links_down = json!(is_answering.then(|| links_down_count(node)));
        let keys = ["datacenter", "redis"].map(|key| &node[key]);
        let counts =
            [&node["shards"], &node["primaries"]["shards"], &node["elements"], &node["clients"]];
        let (open, p99) = convergence(node);
        let state = [&node["node"], &state].into_iter().chain(keys).chain([&links_down]);
        table.row(state.chain(counts).chain([&open, &p99]));
    }
    table
}
