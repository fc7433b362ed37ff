//! `starling node list`: the members, and the progress of shard transfers.

use clap::Args;
use http::documents::members::{ListedMember, MemberList, Transfers};
use serde::Serialize;
use serde_json::json;

use super::settings::summary;
use super::{ask, members_at};
use crate::address::{Endpoint, NodeAddress};
use crate::document::Document;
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

/// A member, with what it says of itself if it answers.
#[derive(Serialize)]
struct Listed {
    #[serde(flatten)]
    member: ListedMember,
    progress: Option<Transfers>,
    primary_of: Option<usize>,
}

impl List {
    pub(super) fn run(&self) -> anyhow::Result<Exit> {
        let node = self.address.endpoint()?;
        let Document::<MemberList> { mut json, typed } = ask(&node, &["LIST"])?;
        let seen = typed.membership;
        let is_down = |it: &ListedMember| it.state != "removed" && it.liveness == "down";
        let is_well = seen.at_rest && !seen.members.iter().any(is_down);
        let shown = seen.members.into_iter().filter(|it| self.all || it.state != "removed");
        let members = Vec::from_iter(shown.map(|it| with_progress(&node, it)));
        json["members"] = json!(members);
        output::line(if self.json { json.to_string() } else { table(&members).text() })?;
        if !self.json {
            output::line(summary(&seen.settings))?;
        }
        if !self.json && seen.next_settings != seen.settings {
            output::line(format!("changing to {}", summary(&seen.next_settings)))?;
        }
        Ok(if is_well { Exit::Done } else { Exit::Degraded })
    }
}

fn with_progress(node: &Endpoint, member: ListedMember) -> Listed {
    let own = node.at(&member.redis).and_then(|address| members_at(&address)).ok();
    let (progress, primary_of) = own.map(|own| (own.progress, own.primary_of)).unzip();
    Listed { member, progress, primary_of }
}

fn table(members: &[Listed]) -> Table {
    let mut table = Table::new(&[
        "node",
        "state",
        "liveness",
        "datacenter",
        "rack",
        "redis",
        "shards",
        "primary of",
        "transfers",
    ]);
    for Listed { member, progress, primary_of } in members {
        let ListedMember { node, state, liveness, datacenter, rack, redis, shards, .. } = member;
        let moving = progress.as_ref().map(moving).unwrap_or_default();
        table.push((node, state, liveness, datacenter, rack, redis, shards, primary_of, moving));
    }
    table
}

fn moving(progress: &Transfers) -> String {
    let mut words = Vec::from_iter(progress.summary.clone());
    if progress.shards_to_drop > 0 {
        words.push(format!("{} shards to hand off", progress.shards_to_drop));
    }
    words.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_shown_only_during_transfers() {
        let mut progress = Transfers { shards_done: 3, shards_total: 3, ..Transfers::default() };
        assert_eq!(moving(&progress), "");
        progress.summary = Some("fetched 1 of 3 shards".into());
        progress.shards_to_drop = 2;
        let expected = "fetched 1 of 3 shards; 2 shards to hand off";
        assert_eq!(moving(&progress), expected);
    }
}
