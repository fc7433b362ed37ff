//! `starling node list`: the members, and the progress of shard transfers.

use clap::Args;
use serde_json::{Value, json};

use super::ask;
use super::settings::summary;
use crate::address::{Endpoint, NodeAddress};
use crate::table::Table;
use crate::{Exit, output};

/// Show the members, and the progress of those that join or leave
#[derive(Args, Debug)]
#[command(after_help = "Exits with 4 while a change is under way, or when a member is down.\n\n\
     Example:\n  starling node list --json")]
pub(super) struct List {
    #[command(flatten)]
    address: NodeAddress,
    /// Include removed members
    #[arg(long)]
    all: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl List {
    pub(super) fn run(&self) -> anyhow::Result<Exit> {
        let node = self.address.endpoint()?;
        let mut seen = ask(&node, &["LIST"])?;
        let members = seen["members"].as_array_mut().map(std::mem::take).unwrap_or_default();
        let shown = members.into_iter().filter(|one| self.all || one["state"] != "removed");
        let members: Vec<Value> = shown.map(|one| with_progress(&node, one)).collect();
        let is_down = |member: &Value| member["state"] != "removed" && member["liveness"] == "down";
        let is_well = seen["at_rest"] == true && !members.iter().any(is_down);
        seen["members"] = json!(members);
        output::line(if self.json { seen.to_string() } else { table(&members).text() })?;
        if !self.json {
            output::line(summary(&seen["settings"]))?;
        }
        if !self.json && seen["next_settings"] != seen["settings"] {
            output::line(format!("changing to {}", summary(&seen["next_settings"])))?;
        }
        Ok(if is_well { Exit::Done } else { Exit::Degraded })
    }
}

/// Adds what the member itself reports: its transfers, and of how many shards it is primary.
fn with_progress(node: &Endpoint, mut member: Value) -> Value {
    let address = member["redis"].as_str().and_then(|text| node.at(text).ok());
    let own = address.and_then(|address| ask(&address, &["LIST"]).ok());
    for key in ["progress", "primary_of"] {
        member[key] = own.as_ref().map_or(Value::Null, |own| own[key].clone());
    }
    member
}

fn table(members: &[Value]) -> Table {
    let keys = ["node", "state", "liveness", "datacenter", "rack", "redis", "shards"];
    let mut table = Table::new(&[&keys[..], &["primary of", "transfers"]].concat());
    for member in members {
        let moving = json!(moving(&member["progress"]));
        table.row(keys.iter().map(|key| &member[*key]).chain([&member["primary_of"], &moving]));
    }
    table
}

/// Formats a member's transfer progress.
fn moving(progress: &Value) -> String {
    let number = |key: &str| progress[key].as_u64().unwrap_or(0);
    let mut words = Vec::from_iter(progress["summary"].as_str().map(str::to_owned));
    if number("shards_to_drop") > 0 {
        words.push(format!("{} shards to hand off", number("shards_to_drop")));
    }
    words.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_shown_only_during_transfers() {
        assert_eq!(moving(&Value::Null), "");
        let mut progress = json!({ "shards_done": 3, "shards_total": 3, "shards_to_drop": 0 });
        assert_eq!(moving(&progress), "");
        progress["summary"] = json!("fetched 1 of 3 shards");
        progress["shards_to_drop"] = json!(2);
        let expected = "fetched 1 of 3 shards; 2 shards to hand off";
        assert_eq!(moving(&progress), expected);
    }
}
