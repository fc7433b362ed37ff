//! `starling init`: founds a new cluster.
//!
//! Empty nodes cannot tell a new cluster from one whose disks are all lost, so they wait for this.

use std::time::Duration;

use anyhow::bail;
use clap::Args;
use serde::Deserialize;

use crate::address::{Endpoint, NodeAddress};
use crate::clock::{now, sleep};
use crate::{Exit, duration, node, output};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PENDING: &str = ". The request stays in effect until the node that received it restarts";

/// Initialize a new cluster
///
/// Run this once. Nodes that start from a member list do not serve clients until then, so that they
/// never mistake lost disks for a new cluster. The command waits until the node responds and all
/// initial members have connected. It does not change a cluster that is already initialized,
/// except that shards whose replicas have all lost their data then begin empty.
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  starling init --node 127.0.0.1:7001")]
pub(crate) struct Init {
    #[command(flatten)]
    address: NodeAddress,
    /// Give up after this long
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = duration::parse)]
    timeout: u64,
}

/// How far the founding has got.
#[derive(Debug, Deserialize)]
pub(crate) struct Founding {
    /// Some node has begun to serve.
    is_founded: bool,
    /// The node that was asked knows that all have.
    pub(crate) is_complete: bool,
    /// What it waits for, if that is more than a message.
    waits_for: Option<String>,
}

impl Init {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        let node = self.address.endpoint()?;
        let deadline = now() + Duration::from_millis(self.timeout);
        let mut has_begun = false;
        let mut said = None;
        loop {
            let awaited = match request(&node) {
                Ok(Founding { is_founded: true, .. }) if !has_begun => {
                    return output::line(
                        "the cluster was already initialized; nothing was changed",
                    );
                }
                Ok(Founding { is_complete: true, .. }) => {
                    return output::line("the cluster is initialized");
                }
                Ok(Founding { waits_for, .. }) => {
                    has_begun = true;
                    waits_for
                }
                Err(error) if is_refusal(&error) => return Err(error),
                Err(error) => Some(format!("the node: {error:#}")),
            };
            if now() >= deadline {
                let awaited = awaited.as_deref().unwrap_or("the initial members to connect");
                let pending = if has_begun { PENDING } else { "" };
                bail!("the cluster is not initialized yet: waiting for {awaited}{pending}");
            }
            if let Some(awaited) = awaited.filter(|awaited| said.as_ref() != Some(awaited)) {
                output::note(&format!("waiting for {awaited}"));
                said = Some(awaited);
            }
            sleep(POLL_INTERVAL);
        }
    }
}

/// Tells a node that its cluster is new. A node that restarts forgets that.
pub(crate) fn request(node: &Endpoint) -> anyhow::Result<Founding> {
    Ok(node::ask(node, &["INIT"])?.typed)
}

/// Whether the node has answered, and would answer the same again.
fn is_refusal(error: &anyhow::Error) -> bool {
    let text = format!("{error:#}");
    ["NOAUTH", "NOPERM", "WRONGPASS"].iter().any(|code| text.contains(code))
}
