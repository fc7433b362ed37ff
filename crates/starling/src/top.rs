//! `starling top`: the cluster in a terminal, once a second.

use std::io::IsTerminal as _;
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};

use crate::address::NodeAddress;
use crate::clock::sleep;
use crate::table::Table;
use crate::{Exit, http_client, lag, output};

const INTERVAL: Duration = Duration::from_secs(1);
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
        let fetch = || http_client::get(&address, "/v1/convergence");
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
    let latest: String = latest(now).map(|(name, value)| format!("{name} {value}   ")).collect();
    format!("{}\n{latest}\n\n{}\n\n{}", headline(now), nodes(now).text(), lag::table(now).text())
}

fn headline(now: &Value) -> String {
    let count = lag::nodes(now).count();
    let answering = lag::nodes(now).filter(|node| lag::is_fresh(node)).count();
    let fresh = lag::nodes(now).filter(|node| lag::is_fresh(node));
    let rows: Vec<&Value> = fresh.flat_map(lag::peers).collect();
    let down = rows.iter().filter(|row| row[1] != "up").count();
    let apart = rows.iter().filter(|row| row[1] == "up" && row[3] != 0).count();
    let state = match (count - answering, down, apart) {
        (0, 0, 0) => "converged",
        (0, 0, _) => "converging",
        _ => "NOT WHOLE",
    };
    format!(
        "{state}: {answering} of {count} nodes answer node {}, {down} of {} links down, \
         {apart} pairs differ",
        now["node"],
        rows.len()
    )
}

/// The latest sample of the queried node's history, as names and values.
fn latest(now: &Value) -> impl Iterator<Item = (&str, String)> {
    let series = now["history"]["series"].as_array().into_iter().flatten();
    let last = now["history"]["seconds"].as_array().and_then(|rows| rows.last());
    let value = move |index: usize| match last.map(|row| &row[index + 1]) {
        None | Some(Value::Null) => "-".to_owned(),
        Some(value) => value.to_string(),
    };
    series.enumerate().map(move |(index, name)| (name.as_str().unwrap_or_default(), value(index)))
}

fn nodes(now: &Value) -> Table {
    let mut table = Table::new(&[
        "node",
        "datacenter",
        "answered",
        "shards",
        "versions",
        "clients",
        "by write",
        "by exchange",
    ]);
    for node in lag::nodes(now) {
        let report = &node["report"];
        let age = match node["age_ms"].as_u64() {
            None => json!("never"),
            Some(_) if lag::is_fresh(node) => json!("now"),
            Some(age) => json!(format!("{} s ago", age / 1000)),
        };
        let delivered = &report["delivered"];
        table.row([
            &node["node"],
            &node["datacenter"],
            &age,
            &report["shards"],
            &report["elements"],
            &report["clients"],
            &delivered["write"],
            &delivered["exchange"],
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_screen_starts_with_cluster_health() {
        let peers = |link: &str| json!({ "peers": [[2, link, 5, 0, 0, "alive"]] });
        let now = |link: &str, age: u64| {
            json!({
                "node": 1,
                "nodes": [
                    { "node": 1, "datacenter": "a", "age_ms": 0, "report": peers(link) },
                    { "node": 2, "datacenter": "a", "age_ms": age, "report": null },
                ],
                "history": { "series": ["links_down"], "seconds": [[7, 0], [8, 3]] },
            })
        };
        assert!(screen(&now("up", 0)).starts_with("converged: 2 of 2 nodes answer node 1, 0 of 1"));
        assert!(screen(&now("cut", 0)).starts_with("NOT WHOLE: 2 of 2"));
        let text = screen(&now("up", 60_000));
        assert!(text.starts_with("NOT WHOLE: 1 of 2") && text.contains("60 s ago"), "{text}");
        assert!(text.contains("links_down 3"), "{text}");
    }
}
