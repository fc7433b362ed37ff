//! `starling node`: lists and changes the members of a cluster, and the settings that they share.
//!
//! Nothing is changed without `--yes`: the command shows what a change would do, and stops.

mod list;
mod plan;
pub(crate) mod settings;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use http::documents::members::{ListedMember, MemberList};
use serde::de::DeserializeOwned;
use server::config::{Config, Settings};
use server::{Join, JoinError, Sources};

use crate::address::{Endpoint, NodeAddress};
use crate::client::Client;
use crate::clock::{now, sleep};
use crate::document::Document;
use crate::{Exit, output};

const TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// For how long `--wait` repeats a change that is refused for now.
const RETRY_TIME: Duration = Duration::from_secs(10);
/// How long a removed node may take to learn of its removal before `--wait` explains the delay.
const LEARNING_TIME: Duration = Duration::from_secs(3);

/// List or change the members of a cluster, or its settings
///
/// Without --yes, a change only shows its plan: which shards would move, how many bytes, roughly
/// how long it would take, and what is at risk. Add --yes to apply it.
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  starling node list\n  starling node leave 3         # shows \
                        what it would do\n  starling node leave 3 --yes --wait")]
pub(crate) struct Node {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    List(list::List),
    Join(JoinArgs),
    Leave(Leave),
    Remove(Remove),
    Replace(Replace),
    Set(Set),
}

/// How a change is shown and made.
#[derive(Args, Debug)]
struct ChangeOptions {
    #[command(flatten)]
    address: NodeAddress,
    /// Apply the change instead of only showing it
    #[arg(long)]
    yes: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Show what a new node would take over; with --yes, run it
#[derive(Args, Debug)]
#[command(after_help = "With --yes this is `starling serve --config FILE --join ADDRESS`.\n\n\
                        Example:\n  starling node join --config new.toml --node 127.0.0.1:7001")]
struct JoinArgs {
    /// The configuration file of the new node
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    #[command(flatten)]
    options: ChangeOptions,
}

/// Decommission a node: it hands over its shards and leaves
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  starling node leave 3 --yes --wait")]
struct Leave {
    /// The node
    #[arg(value_name = "ID")]
    id: u32,
    /// Wait until it has handed everything over
    #[arg(long, requires = "yes")]
    wait: bool,
    #[command(flatten)]
    options: ChangeOptions,
}

/// Remove a permanently lost node
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  starling node remove 3 --yes --wait")]
struct Remove {
    /// The node
    #[arg(value_name = "ID")]
    id: u32,
    /// Remove it at once; data held only by this node is lost
    #[arg(long)]
    force: bool,
    /// Wait until other nodes have its shards and, if it is still running, it knows of its removal
    #[arg(long, requires = "yes")]
    wait: bool,
    #[command(flatten)]
    options: ChangeOptions,
}

/// Show what the replacement of a lost node would take over; with --yes, run it
#[derive(Args, Debug)]
#[command(
    after_help = "With --yes this is `starling serve --config FILE --join ADDRESS --replace \
                        ID`.\n\nExample:\n  starling node replace 3 --config new.toml"
)]
struct Replace {
    /// The lost node
    #[arg(value_name = "ID")]
    id: u32,
    /// The configuration file of the new node
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    #[command(flatten)]
    options: ChangeOptions,
}

/// Change cluster-wide settings: sharding, replication factor or quorums
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  starling node set primaries spread    # shows what sharding \
                        would do\n  starling node set replication 5 --yes --wait")]
struct Set {
    /// primaries (one, spread), replication (1 to 15) or quorum (strict, sloppy), and its value
    #[arg(value_name = "SETTING VALUE", required = true)]
    words: Vec<String>,
    /// Wait until the new values take effect
    #[arg(long, requires = "yes")]
    wait: bool,
    #[command(flatten)]
    options: ChangeOptions,
}

impl Node {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        match self.action {
            Action::List(list) => list.run(),
            Action::Join(JoinArgs { config, options }) => join_cluster(&config, None, &options),
            Action::Replace(Replace { id, config, options }) => {
                join_cluster(&config, Some(id), &options)
            }
            Action::Leave(Leave { id, wait, options }) => {
                let arguments = ["LEAVE", &id.to_string()];
                let exit = options.change(&arguments, &format!("node {id} leaves"), wait)?;
                options.finish(wait, exit, id)
            }
            Action::Remove(Remove { id, force, wait, options }) => {
                let text = id.to_string();
                let arguments: &[&str] =
                    if force { &["REMOVE", &text, "FORCE"] } else { &["REMOVE", &text] };
                let exit = options.change(arguments, &format!("remove node {id}"), wait)?;
                options.finish(wait, exit, id)
            }
            Action::Set(Set { words, wait, options }) => {
                let arguments: Vec<&str> =
                    ["SET"].into_iter().chain(words.iter().map(String::as_str)).collect();
                let exit = options.change(&arguments, &format!("set {}", words.join(" ")), wait)?;
                if wait { options.wait_for_settings() } else { Ok(exit) }
            }
        }
    }
}

impl ChangeOptions {
    /// Shows the plan of a change, and starts it with `--yes`. With `--wait`, that is repeated
    /// while the refusal is a temporary one, as just after another change.
    fn change(&self, arguments: &[&str], title: &str, wait: bool) -> anyhow::Result<Exit> {
        let node = self.address.endpoint()?;
        let plan: Vec<&str> = [&["PLAN"], arguments].concat();
        let deadline = now() + RETRY_TIME;
        loop {
            match ask(&node, if self.yes { arguments } else { &plan }) {
                Err(error)
                    if wait && now() < deadline && error.to_string().starts_with("TRYAGAIN") =>
                {
                    sleep(POLL_INTERVAL);
                }
                forecast => return plan::show(forecast?, title, self.yes, self.json),
            }
        }
    }

    /// Waits until no change is under way, and every member that is up knows that.
    fn wait_for_settings(&self) -> anyhow::Result<Exit> {
        let node = self.address.endpoint()?;
        loop {
            sleep(POLL_INTERVAL);
            let seen = members_at(&node)?.membership;
            let knows = |one: &ListedMember| one.agrees || one.liveness != "up";
            if seen.at_rest && seen.members.iter().all(knows) {
                let summary = format!("the cluster is {}", settings::summary(&seen.settings));
                return if self.json { Ok(Exit::Done) } else { output::line(summary) };
            }
        }
    }

    /// With `--wait`, waits until the change is complete and the node has handed off all shards.
    fn finish(&self, wait: bool, exit: Exit, id: u32) -> anyhow::Result<Exit> {
        if !wait || !self.yes {
            return Ok(exit);
        }
        let node = self.address.endpoint()?;
        let mut explain_at = Some(now() + LEARNING_TIME);
        loop {
            let seen = members_at(&node)?;
            let gone = seen.membership.members.iter().find(|member| member.node == id);
            let address = gone.and_then(|member| node.at(&member.redis).ok());
            // An unreachable node has nothing to hand off. A reachable one must first learn of its
            // removal, because peers may rely on it until then.
            let own = address.and_then(|address| members_at(&address).ok());
            let is_unaware = own.as_ref().is_some_and(|own| own.view != seen.view);
            let is_done = !is_unaware
                && own.is_none_or(|own| own.progress.shards_to_drop == 0 && seen.view_acknowledged);
            let is_removed = gone.is_some_and(|member| member.state == "removed");
            if seen.membership.at_rest && is_removed && is_done {
                if !self.json {
                    output::line(format!("node {id} has left: it can be stopped and deleted"))?;
                }
                return Ok(Exit::Done);
            }
            if !(is_removed && is_unaware) {
                explain_at = explain_at.map(|_| now() + LEARNING_TIME);
            } else if explain_at.take_if(|due| *due <= now()).is_some() {
                output::note(&format!(
                    "node {id} is removed, but is still running and does not know that: \
                     reconnect it to the cluster, or stop it"
                ));
            }
            sleep(POLL_INTERVAL);
        }
    }
}

/// Shows what a new node would take over, and runs it with `--yes`.
fn join_cluster(
    path: &Path,
    replaces: Option<u32>,
    options: &ChangeOptions,
) -> anyhow::Result<Exit> {
    let in_file = crate::config::read_file(Some(path))?;
    let config: Config = in_file.clone().into_config()?;
    let [request, proof] = server::join_request(&config, replaces);
    let node = options.address.endpoint()?;
    let forecast = ask(&node, &["PLAN", "ADMIT", &request, &proof]).map_err(|error| {
        JoinError::of_first_release(&error.to_string()).map_or(error, anyhow::Error::from)
    })?;
    let title = match replaces {
        Some(lost) => format!("node {} replaces node {lost}", config.me.0),
        None => format!("node {} joins", config.me.0),
    };
    let exit = plan::show(forecast, &title, options.yes, options.json)?;
    if options.yes {
        let join = Join { address: node.to_string(), replaces };
        let sources = Sources { file: Some(path.into()), in_file, given: Settings::default() };
        server::serve(&config, sources, Some(join), None, |ready| {
            // The node serves even if its output is closed.
            let _ = output::line(ready);
        })?;
    }
    Ok(exit)
}

/// Sends a subcommand of `STARLING NODE`.
pub(crate) fn ask<T: DeserializeOwned>(
    node: &Endpoint,
    arguments: &[&str],
) -> anyhow::Result<Document<T>> {
    let arguments = arguments.iter().map(|word| word.as_bytes());
    let args: Vec<&[u8]> = [&b"STARLING"[..], b"NODE"].into_iter().chain(arguments).collect();
    Document::of_reply(&Client::connect(node, TIMEOUT)?.call(&args)?)
}

fn members_at(node: &Endpoint) -> anyhow::Result<MemberList> {
    Ok(ask(node, &["LIST"])?.typed)
}
