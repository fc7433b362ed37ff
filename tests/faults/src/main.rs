//! `faults`: fault tests with real processes, sockets and files.
//!
//! Each scenario starts a cluster, injects faults under write load, and then reads everything back
//! from every node. Acknowledged writes must be present, deleted keys must stay deleted, and all
//! nodes must agree.

mod load;
mod promises;
mod report;
mod scenario;
mod scenarios;
mod shape;
mod verify;
mod world;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Parser;

use report::Report;
use scenario::{Scenario, Settings};

/// Run fault scenarios against real processes and report any lost data
#[derive(Debug, Parser)]
#[command(after_help = "Example:\n  cargo run --release --bin faults -- kill-one wipe-one\n  \
                        cargo run --release --bin faults -- --table docs/reliability.md")]
struct Arguments {
    /// The scenarios to run; all of them when none is named
    names: Vec<String>,
    /// Run one scenario of each family; successive turns go through all
    #[arg(long, value_name = "TURN", conflicts_with_all = ["names", "table"])]
    sample: Option<usize>,
    /// List the scenarios
    #[arg(long)]
    list: bool,
    #[command(flatten)]
    settings: Settings,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Write the table between the marks of this file
    #[arg(long, value_name = "FILE")]
    table: Option<PathBuf>,
}

fn main() -> anyhow::Result<ExitCode> {
    let mut arguments = Arguments::parse();
    let chosen = choose(&arguments)?;
    if arguments.list {
        report::list(&chosen);
        return Ok(ExitCode::SUCCESS);
    }
    let binary = &mut arguments.settings.binary;
    *binary = binary.canonicalize().with_context(|| {
        format!("{} is missing: cargo build --release --bin starling", binary.display())
    })?;
    let mut reports = Vec::new();
    for scenario in chosen {
        let report = Report::of(scenario, &arguments.settings);
        report::show(&report, arguments.json);
        reports.push(report);
    }
    if let Some(path) = &arguments.table {
        report::write_table(path, &reports)?;
    }
    let has_passed = reports.iter().all(Report::has_passed);
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn choose(arguments: &Arguments) -> anyhow::Result<Vec<&'static Scenario>> {
    if let Some(turn) = arguments.sample {
        return Ok(scenarios::sample(turn).collect());
    }
    if arguments.names.is_empty() {
        return Ok(scenarios::all().collect());
    }
    let find = |name: &String| {
        let found = scenarios::all().find(|scenario| scenario.name == *name);
        found.with_context(|| format!("unknown scenario `{name}`; see --list"))
    };
    arguments.names.iter().map(find).collect()
}
