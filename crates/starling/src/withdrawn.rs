//! `starling withdrawn`: the writes that a node has undone as a deposed primary.

use std::path::PathBuf;

use anyhow::{Context, ensure};
use clap::Args;

use crate::{Exit, output};

/// List the writes that a node has withdrawn after it lost its role as primary
#[derive(Debug, Args)]
#[command(after_help = "\
Each line has the time of the write in milliseconds since 1970, `withdrawn` or `revived`, the
keyspace, the key, the part of the key, and the change with the stored bytes. A write that another
owner turned out to have is listed again as revived: it has taken effect.

Example:
  starling withdrawn /var/lib/starling")]
pub(crate) struct Withdrawn {
    /// The node's data directory
    directory: PathBuf,
}

impl Withdrawn {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        let is_of_node = self.directory.join("identity.toml").exists();
        ensure!(is_of_node, "{} is not a node's data directory", self.directory.display());
        let path = self.directory.join(server::WITHDRAWN_FILE);
        if !path.exists() {
            return Ok(Exit::Done);
        }
        let text = std::fs::read_to_string(&path)
            .with_context(|| format!("cannot read {}", path.display()))?;
        output::line(text.trim_end())
    }
}
