//! The binary `starling`: one file per subcommand.
//!
//! Exit codes: 0 done, 1 failed, 2 wrong usage, 3 not found, 4 cluster degraded, 5 check failed.

mod address;
mod backup;
#[cfg(feature = "tools")]
mod bench;
mod cert;
mod changes;
mod check;
mod client;
mod clock;
mod completions;
mod config;
mod conflicts;
mod data;
mod document;
mod duration;
mod export;
mod http_client;
mod import;
mod init;
mod keyspace;
mod lag;
mod manual;
mod meter;
mod node;
mod output;
mod predict;
mod private_file;
mod repair;
mod reset_admin;
mod serve;
#[cfg(feature = "tools")]
mod sim;
mod status;
mod table;
mod top;
mod trace;
mod up;
#[cfg(not(feature = "tools"))]
mod without_tools;

use std::process::ExitCode;

use clap::{CommandFactory as _, Parser, Subcommand};

#[cfg(not(feature = "tools"))]
use crate::without_tools::{MissingTool as Bench, MissingTool as Sim};
#[cfg(feature = "tools")]
use crate::{bench::Bench, sim::Sim};

const AFTER_HELP: &str = "\
Exit codes: 0 done, 1 failed, 2 wrong usage, 3 not found, 4 cluster degraded, 5 check failed.

Example:
  starling up              # a cluster of three nodes
  redis-cli -p 7001 set greeting hello";

/// An eventually consistent database in the tradition of Dynamo, active-active for Redis clients
#[derive(Debug, Parser)]
#[command(name = "starling", version, propagate_version = true, arg_required_else_help = true)]
#[command(after_help = AFTER_HELP)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Up(Box<up::Up>),
    Serve(Box<serve::Serve>),
    Init(init::Init),
    Status(status::Status),
    Sim(Box<Sim>),
    Node(node::Node),
    Keyspace(keyspace::Keyspace),
    Import(Box<import::Import>),
    Export(export::Export),
    Backup(backup::Backup),
    Changes(changes::Changes),
    Get(data::Get),
    Set(data::Set),
    Del(data::Del),
    Trace(trace::Trace),
    Conflicts(conflicts::Conflicts),
    Lag(lag::Lag),
    Top(top::Top),
    Check(check::Check),
    Bench(Box<Bench>),
    Predict(predict::Predict),
    Repair(repair::Repair),
    ResetAdmin(reset_admin::ResetAdmin),
    Config(config::Config),
    Cert(cert::Cert),
    Completions(completions::Completions),
    Manual(manual::Manual),
    /// Print the version
    Version,
}

/// The exit status of a command that returned no error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exit {
    Done,
    NotFound,
    Degraded,
    Broken,
}

fn main() -> ExitCode {
    match run(Cli::parse().command) {
        Ok(Exit::Done) => ExitCode::SUCCESS,
        Ok(Exit::NotFound) => ExitCode::from(3),
        Ok(Exit::Degraded) => ExitCode::from(4),
        Ok(Exit::Broken) => ExitCode::from(5),
        Err(error) => {
            output::print_error(&error);
            ExitCode::FAILURE
        }
    }
}

/// Refuses a variable `STARLING_*` that no command reads.
fn check_environment() -> anyhow::Result<()> {
    // Passwords have no flags, which other users of the machine could read.
    let mut known = vec!["STARLING_PASSWORD", "STARLING_SOURCE_PASSWORD"];
    let root = Cli::command();
    let mut commands = vec![&root];
    while let Some(command) = commands.pop() {
        known.extend(command.get_arguments().filter_map(|flag| flag.get_env()?.to_str()));
        commands.extend(command.get_subcommands());
    }
    let given = std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    Ok(server::config::check_variables(&Vec::from_iter(given), &known)?)
}

fn run(command: Command) -> anyhow::Result<Exit> {
    // The kernel joins pages into huge ones also where the allocator has given most of them back,
    // so a node or an archiver would grow to many times its data. Redis turns them off too.
    #[cfg(target_os = "linux")]
    if !matches!(command, Command::Sim(_)) {
        let _ = nix::sys::prctl::set_thp_disable(true);
    }
    if matches!(command, Command::Up(_) | Command::Serve(_) | Command::Config(_)) {
        check_environment()?;
    }
    match command {
        Command::Up(up) => up.run(),
        Command::Serve(serve) => serve.run(),
        Command::Status(status) => status.run(),
        Command::Sim(sim) => sim.run(),
        Command::Node(node) => node.run(),
        Command::Keyspace(keyspace) => keyspace.run(),
        Command::Import(import) => import.run(),
        Command::Export(export) => export.run(),
        Command::Backup(backup) => backup.run(),
        Command::Changes(changes) => changes.run(),
        Command::Get(get) => get.run(),
        Command::Set(set) => set.run(),
        Command::Del(del) => del.run(),
        Command::Trace(trace) => trace.run(),
        Command::Conflicts(conflicts) => conflicts.run(),
        Command::Lag(lag) => lag.run(),
        Command::Top(top) => top.run(),
        Command::Check(check) => check.run(),
        Command::Bench(bench) => bench.run(),
        Command::Predict(predict) => predict.run(),
        Command::Init(init) => init.run(),
        Command::Repair(repair) => repair.run(),
        Command::ResetAdmin(reset) => reset.run(),
        Command::Config(config) => config.run(),
        Command::Cert(cert) => cert.run(),
        Command::Completions(completions) => completions.run(),
        Command::Manual(manual) => manual.run(),
        Command::Version => output::line(concat!("starling ", env!("CARGO_PKG_VERSION"))),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::Cli;

    #[test]
    fn every_command_line_is_well_formed_and_every_command_has_an_example() {
        let command = Cli::command();
        command.clone().debug_assert();
        for sub in command.get_subcommands().filter(|sub| sub.get_name() != "version") {
            let help = sub.clone().render_long_help().to_string();
            assert!(help.contains("Example"), "`starling {} --help` shows none", sub.get_name());
        }
    }
}
