//! `starling export`: writes all keys as a dump file for Redis or Valkey.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use rdb::{FileReader, Record, Value};

use crate::address::{Endpoint, NodeAddress};
use crate::import::link::Link;
use crate::import::meter;
use crate::{Exit, output};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Write all keys and functions as a dump file that Redis 7, Redis 8 and Valkey load
#[derive(Debug, Args)]
#[command(after_help = "\
Keys are read one after another: for a dump of one moment, stop the clients that write first. Texts
and bounded counters become strings.

Example:
  starling export dump.rdb")]
pub(crate) struct Export {
    /// The file to write; it appears when it is whole
    file: PathBuf,
    /// Who loads it. That matters only if fields of hashes expire
    #[arg(long = "for", value_name = "SERVER", default_value = "redis")]
    server: Server,
    #[command(flatten)]
    node: NodeAddress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Server {
    /// Redis 7.4 or later
    Redis,
    /// Valkey 9
    Valkey,
    /// Any of them, and earlier releases: the fields never expire
    Older,
}

impl Export {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        let options: &[_] = match self.server {
            Server::Redis => &[],
            Server::Valkey => &[["rdb-dialect", "valkey"]],
            Server::Older => &[["rdb-without", "field-expiry"]],
        };
        dump(&self.node.endpoint()?, options, &self.file)?;
        let (size, (keys_count, expiring_count)) =
            (self.file.metadata()?.len(), check(&self.file)?);
        let name = self.file.display();
        output::line(format!("exported {keys_count} keys to {name}, {}", meter::size(size)))?;
        if expiring_count > 0 && self.server == Server::Redis {
            output::line(format!(
                "{expiring_count} hashes have fields that expire, so it takes Redis 7.4 or later; \
                 others need --for valkey or --for older"
            ))?;
        }
        Ok(Exit::Done)
    }
}

/// Has a node send a dump, as `redis-cli --rdb` does.
pub(crate) fn dump(node: &Endpoint, options: &[[&str; 2]], path: &Path) -> anyhow::Result<()> {
    let mut link = Link::open(node, Some(TIMEOUT), &[&[["rdb-only", "1"]], options].concat())?;
    link.send(&["SYNC"]).and_then(|()| link.receive_dump(path)).context("the export has failed")
}

/// Reads the file back. Returns the number of keys, and of hashes with fields that expire.
fn check(path: &Path) -> anyhow::Result<(u64, u64)> {
    let (mut reader, mut counts) = (FileReader::open(std::fs::File::open(path)?)?, (0, 0));
    while let Some(record) = reader.record()? {
        if let Record::Key(_) = record {
            let mut expires = false;
            reader.value(|part, _| {
                expires |=
                    matches!(part, Value::Hash(all) if all.iter().any(|it| it.expiry.is_some()));
                anyhow::Ok(())
            })?;
            counts = (counts.0 + 1, counts.1 + u64::from(expires));
        }
    }
    Ok(counts)
}
