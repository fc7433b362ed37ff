//! `starling keyspace`: the default consistency of each keyspace.

use std::time::Duration;

use anyhow::bail;
use api::Level;
use clap::Args;
use resp::Reply;
use serde_json::{Map, Value, json};

use crate::address::NodeAddress;
use crate::client::Client;
use crate::table::Table;
use crate::{Exit, output};

/// Longer than a node waits for a change of home.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Show or set a keyspace's default consistency levels, staleness bound and home
///
/// The defaults apply to clients that set no level. A change reaches every node within seconds,
/// including open connections.
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  starling keyspace\n  starling keyspace db2 --read quorum \
                        --write each_quorum\n  starling keyspace db3 --staleness 2000\n  \
                        starling keyspace db1 --home dc1")]
pub(crate) struct Keyspace {
    /// The keyspace: db0 to db15; without it all are shown
    name: Option<String>,
    /// Consistency level of reads: `local_one`, quorum, ...
    #[arg(long, value_name = "LEVEL", requires = "name")]
    read: Option<Level>,
    /// Consistency level of writes: `local_quorum`, all, ...
    #[arg(long, value_name = "LEVEL", requires = "name")]
    write: Option<Level>,
    /// How stale reads may be, in milliseconds; `off` for no bound
    #[arg(long, value_name = "MS", requires = "name")]
    staleness: Option<String>,
    /// What a sharded cluster does with a transaction on several shards: `whole` refuses it,
    /// `shard` runs it, atomically only within each shard
    #[arg(long, value_name = "KIND", requires = "name")]
    atomicity: Option<String>,
    /// With `observed`, a concurrent write to a string survives its deletion; with `win`, the
    /// deletion also removes concurrent overwrites, as a logout requires
    #[arg(long, value_name = "KIND", requires = "name")]
    deletes: Option<String>,
    /// The datacenter that runs all of the keyspace's commands, in a single order; or `none`
    #[arg(long, value_name = "DATACENTER", requires = "name", group = "order")]
    home: Option<String>,
    /// Commit each command through a majority of the replicas in this datacenter, or in `all`
    #[arg(long, value_name = "DATACENTER", requires = "name", group = "order")]
    linearizable: Option<String>,
    /// What other datacenters do while they cannot reach the home: `refuse` (default) or `merge`
    #[arg(long, value_name = "KIND", requires = "home")]
    away: Option<String>,
    /// Change the home even if nodes are unreachable; any that are still running keep the old home
    #[arg(long, requires = "order")]
    force: bool,
    #[command(flatten)]
    address: NodeAddress,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Keyspace {
    pub(crate) fn run(&self) -> anyhow::Result<Exit> {
        let mut client = Client::connect(&self.address.endpoint()?, TIMEOUT)?;
        let changes = self.changes();
        let name = self.name.as_deref().unwrap_or_default();
        if !changes.is_empty() {
            let words = changes.iter().flat_map(|(what, value)| [*what, value.as_str()]);
            let words = ["STARLING", "KEYSPACE", name].into_iter().chain(words);
            client.call(&words.map(str::as_bytes).collect::<Vec<_>>())?;
        }
        let kind = if self.home.is_some() { "HOME" } else { "LINEARIZABLE" };
        if let Some(home) = self.home.as_ref().or(self.linearizable.as_ref()) {
            let away = self.away.iter().flat_map(|away| ["AWAY", away]);
            let words = ["STARLING", "KEYSPACE", name, kind, home].into_iter().chain(away);
            let words = words.chain(self.force.then_some("FORCE"));
            client.call(&words.map(str::as_bytes).collect::<Vec<_>>())?;
        }
        let all = match &self.name {
            None => read_map(&client.call(&[b"STARLING", b"KEYSPACE"])?)?,
            Some(name) => {
                let one = client.call(&[b"STARLING", b"KEYSPACE", name.as_bytes()])?;
                Map::from_iter([(name.clone(), read_map(&one)?.into())])
            }
        };
        output::line(if self.json { Value::from(all).to_string() } else { table(&all).text() })
    }

    fn changes(&self) -> Vec<(&'static str, String)> {
        let read = self.read.map(|level| ("read", level.name().to_owned()));
        let write = self.write.map(|level| ("write", level.name().to_owned()));
        let staleness = self.staleness.clone().map(|bound| ("staleness", bound));
        let atomicity = self.atomicity.clone().map(|kind| ("atomicity", kind));
        let deletes = self.deletes.clone().map(|kind| ("deletes", kind));
        [read, write, staleness, atomicity, deletes].into_iter().flatten().collect()
    }
}

/// Reads a RESP2 map: an array of alternating names and values.
fn read_map(reply: &Reply) -> anyhow::Result<Map<String, Value>> {
    let Reply::Array(parts) = reply else { bail!("unexpected reply from the node: {reply:?}") };
    let pair = |pair: &[Reply; 2]| match pair {
        [Reply::Bulk(name), value] => {
            let value = match value {
                Reply::Bulk(text) => json!(String::from_utf8_lossy(text)),
                map => read_map(map)?.into(),
            };
            Ok((String::from_utf8_lossy(name).into_owned(), value))
        }
        other => bail!("unexpected reply from the node: {other:?}"),
    };
    parts.as_chunks::<2>().0.iter().map(pair).collect()
}

fn table(all: &Map<String, Value>) -> Table {
    let mut columns = vec!["keyspace", "read", "write", "staleness", "atomicity"];
    let is_set = |column: &&str| all.values().any(|settings| settings[column].is_string());
    columns.extend(all.values().any(|settings| settings["deletes"] == "win").then_some("deletes"));
    columns.extend(["home", "away", "linearizable"].into_iter().filter(is_set));
    let mut table = Table::new(&columns);
    let number = |name: &str| name.trim_start_matches("db").parse::<u32>().unwrap_or_default();
    let mut names: Vec<&String> = all.keys().collect();
    names.sort_by_key(|name| number(name));
    for name in names {
        let settings = columns[1..].iter().map(|key| &all[name][key]);
        table.row([&json!(name)].into_iter().chain(settings));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keyspaces_are_shown_in_the_order_of_their_numbers() {
        let bulk = |text: &str| Reply::Bulk(text.into());
        let consistency = |read| {
            let words = ["read", read, "write", "all", "staleness", "off", "atomicity", "whole"];
            Reply::Array(words.map(bulk).to_vec())
        };
        let all = [bulk("db10"), consistency("one"), bulk("db2"), consistency("quorum")];
        let all = read_map(&Reply::Array(all.to_vec())).unwrap();
        assert_eq!(
            table(&all).text(),
            "keyspace  read    write  staleness  atomicity\n\
             db2       quorum  all    off        whole\n\
             db10      one     all    off        whole"
        );
        assert!(read_map(&Reply::Null).is_err());
    }
}
