//! `starling top`: the cluster in a terminal, once a second.

use std::io::IsTerminal as _;
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};

use crate::address::NodeAddress;
use crate::clock::sleep;
use crate::table::Table;
use crate::{Exit, http_client, lag, output, status};

const INTERVAL: Duration = Duration::from_secs(1);
/// How many families and keys are shown, and how many characters of a key.
const ROWS_COUNT: usize = 5;
const NAME_SIZE_MAX: usize = 40;
/// Moves the cursor home and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[J";

/// Watch a cluster in the terminal; Ctrl-C ends
#[derive(Args, Debug)]
#[command(after_help = "Without a terminal, or with --once, it prints once.\n\n\
                        Example:\n  starling top --node 127.0.0.1:7002")]
pub(crate) struct Top {
    #[command(flatten)]
    address: NodeAddress,
    /// Print once and exit
    #[arg(long)]
    once: bool,
    /// Print JSON, once
    #[arg(long)]
    json: bool,
}

impl Top {
    pub(crate) fn run(&self) -> anyhow::Result<Exit> {
        let address = http_client::address_of(&self.address)?;
        let fetch = || -> anyhow::Result<Value> {
            let mut now = http_client::get(&address, "/v1/convergence")?;
            now["requests"] = http_client::get(&address, "/v1/requests")?;
            Ok(now)
        };
        if self.json {
            return output::line(fetch()?.to_string());
        }
        if self.once || !std::io::stdout().is_terminal() {
            return output::line(screen(&fetch()?));
        }
        loop {
            // Errors are displayed and retried, since the node may come back.
            let text =
                fetch().map_or_else(|error| format!("{error:#}\ntrying again"), |now| screen(&now));
            output::line(format!("{CLEAR}{text}"))?;
            sleep(INTERVAL);
        }
    }
}

/// Renders one screen.
fn screen(now: &Value) -> String {
    let tables = [Some(nodes(now)), families(now), keys(now), Some(lag::table(now))];
    let tables: Vec<String> = tables.iter().flatten().map(Table::text).collect();
    format!("{}\n{}\n\n{}", status::problems(now), figures(now), tables.join("\n\n"))
}

/// The latest sample of the queried node's history.
fn figures(now: &Value) -> String {
    let last = now["history"]["seconds"].as_array().and_then(|rows| rows.last());
    let figure = |name: &str| {
        let place = rows(&now["history"]["series"]).iter().position(|series| series == name);
        last.zip(place).and_then(|(row, place)| row[place + 1].as_f64())
    };
    let rate = |name| figure(name).map_or("-".into(), |rate| format!("{rate:.0}"));
    let time = |name| figure(name).map_or("-".into(), |ms| format!("{ms:.2} ms"));
    format!(
        "requests/s {}   errors/s {}   p99 {}   p99 to all owners {}",
        rate("requests_per_s"),
        rate("errors_per_s"),
        time("request_p99_ms"),
        time("convergence_p99_ms")
    )
}

fn nodes(now: &Value) -> Table {
    let mut table = Table::new(&[
        "node",
        "datacenter",
        "answered",
        "shards",
        "primary of",
        "versions",
        "clients",
        "requests/s",
        "errors/s",
        "p99 ms",
    ]);
    for node in lag::nodes(now) {
        let (report, load) = (&node["report"], &node["report"]["load"]);
        let age = match node["age_ms"].as_u64() {
            None => json!("never"),
            Some(_) if lag::is_fresh(node) => json!("now"),
            Some(age) => json!(format!("{} s ago", age / 1000)),
        };
        let counts = ["shards", "primary_shards", "elements", "clients"].map(|name| &report[name]);
        let rates = ["requests_per_s", "errors_per_s"].map(|name| status::rate(&load[name]));
        let start = [&node["node"], &node["datacenter"], &age].into_iter();
        table.row(start.chain(counts).chain(&rates).chain([&load["p99_ms"]]));
    }
    table
}

/// The busiest families of commands, if there are any.
fn families(now: &Value) -> Option<Table> {
    let all = rows(&now["requests"]["families"]);
    let mut table = Table::new(&["family", "level", "requests/s", "errors/s", "p50 ms", "p99 ms"]);
    for one in all.iter().take(ROWS_COUNT) {
        let [rate, errors] = ["per_s", "errors_per_s"].map(|name| status::rate(&one[name]));
        table.row([&one["family"], &one["level"], &rate, &errors, &one["p50_ms"], &one["p99_ms"]]);
    }
    (!all.is_empty()).then_some(table)
}

/// The hottest keys beside the largest, if there are any.
fn keys(now: &Value) -> Option<Table> {
    let [hottest, largest] = ["hottest", "largest"].map(|name| &now["requests"][name]);
    let count = rows(hottest).len().max(rows(largest).len()).min(ROWS_COUNT);
    // A name is any bytes, and must not reach the terminal as control characters.
    let name = |one: &Value| {
        let key = one["key"].as_str().or(one["key"]["base64"].as_str());
        let key = key.map(|key| key.escape_debug().take(NAME_SIZE_MAX).collect::<String>());
        json!(one["keyspace"].as_str().zip(key).map(|(keyspace, key)| format!("{keyspace} {key}")))
    };
    let mut table = Table::new(&["hottest", "requests/s", "largest", "type", "elements", "bytes"]);
    for (hot, large) in (0..count).map(|index| (&hottest[index], &largest[index])) {
        let start = [name(hot), status::rate(&hot["per_s"]), name(large)];
        table.row(start.iter().chain(["type", "elements", "bytes"].map(|name| &large[name])));
    }
    (count > 0).then_some(table)
}

fn rows(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_screen_starts_with_the_verdict_of_the_node() {
        let text = screen(&json!({
            "node": 1, "health": "well", "headline": "Fine", "problems": [],
            "nodes": [
                { "node": 1, "datacenter": "a", "age_ms": 0, "report": {} },
                { "node": 2, "datacenter": "a", "age_ms": 60_000, "report": null },
            ],
            "history": { "series": ["errors_per_s"], "seconds": [[7, 0], [8, 3]] },
            "requests": { "hottest": [{ "keyspace": "db0", "key": "a\u{1b}[J", "per_s": 9.5 }] },
        }));
        assert!(text.starts_with("well: Fine\nrequests/s -   errors/s 3 "), "{text}");
        assert!(text.contains("60 s ago") && text.contains("db0 a\\u{1b}[J"), "{text}");
    }
}
