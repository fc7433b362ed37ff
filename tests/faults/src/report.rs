//! Scenario results as text, JSON or a Markdown table.

use std::fmt::Write as _;
use std::fs;
use std::io::Write as _;
use std::path::Path;

use anyhow::Context as _;
use serde_json::{Value, json};

use crate::scenario::{self, Outcome, Scenario, Settings};

const BEGIN: &str = "<!-- faults: begin -->";
const END: &str = "<!-- faults: end -->";

/// A scenario and its result.
pub(crate) struct Report {
    scenario: &'static Scenario,
    end: End,
}

enum End {
    Played(Outcome),
    Failed(anyhow::Error),
    /// This machine lacks something that the scenario needs.
    Skipped(&'static str),
}

impl Report {
    pub(crate) fn of(scenario: &'static Scenario, settings: &Settings) -> Self {
        let end = match scenario.shape.world.lacks() {
            Some(what) => End::Skipped(what),
            None => scenario::caught(|| scenario::play(scenario, settings))
                .map_or_else(End::Failed, End::Played),
        };
        Self { scenario, end }
    }

    /// Whether the scenario passed or was skipped.
    pub(crate) fn has_passed(&self) -> bool {
        match &self.end {
            End::Played(Outcome { findings: found, .. }) => {
                found.lost.is_empty() && found.resurrected.is_empty() && found.diverged.is_empty()
            }
            End::Failed(_) => false,
            End::Skipped(_) => true,
        }
    }

    fn json(&self) -> Value {
        let name = self.scenario.name;
        match &self.end {
            End::Failed(error) => json!({ "scenario": name, "error": format!("{error:#}") }),
            End::Skipped(what) => json!({ "scenario": name, "left_out": what }),
            End::Played(outcome) => json!({
                "scenario": name,
                "acknowledged": outcome.acknowledged,
                "in_doubt": outcome.in_doubt,
                "lost": outcome.findings.lost,
                "resurrected": outcome.findings.resurrected,
                "diverged": outcome.findings.diverged,
                "unavailable_seconds": outcome.unavailable.as_secs_f64(),
                "converged_seconds": outcome.findings.converged_after.as_secs_f64(),
                "from_logs": outcome.from_logs,
                "shards_taken_over": outcome.snapshot_syncs,
            }),
        }
    }

    fn row(&self) -> String {
        let what = self.scenario.what;
        match &self.end {
            End::Failed(error) => format!("| {what} | failed: {error:#} | | | | | | |"),
            End::Skipped(lacks) => format!("| {what} | skipped: {lacks} | | | | | | |"),
            End::Played(outcome) => format!(
                "| {what} | {} | {} | {} | {} | {:.2} | {:.2} | {} |",
                outcome.acknowledged,
                outcome.findings.lost.len(),
                outcome.findings.resurrected.len(),
                outcome.findings.diverged.len(),
                outcome.unavailable.as_secs_f64(),
                outcome.findings.converged_after.as_secs_f64(),
                path(outcome),
            ),
        }
    }
}

/// Describes how missed writes were repaired.
fn path(outcome: &Outcome) -> String {
    match (outcome.from_logs, outcome.snapshot_syncs) {
        (0, 0) => "replication".into(),
        (operations, 0) => format!("{operations} operations from logs"),
        (operations, shards) => format!("{operations} operations, {shards} snapshot syncs"),
    }
}

/// Prints the names of scenarios.
pub(crate) fn list(scenarios: &[&Scenario]) {
    let mut out = std::io::stdout().lock();
    for scenario in scenarios {
        // The reader may have closed the pipe.
        let _ = writeln!(out, "{:<18} {}", scenario.name, scenario.what);
    }
}

/// Prints one report and flushes stdout.
pub(crate) fn show(report: &Report, is_json: bool) {
    let mut out = std::io::stdout().lock();
    let line = if is_json { report.json().to_string() } else { text(report) };
    let _ = writeln!(out, "{line}");
    let _ = out.flush();
}

fn text(report: &Report) -> String {
    let verdict = match &report.end {
        End::Skipped(_) => "-",
        _ if report.has_passed() => "ok",
        _ => "BROKEN",
    };
    let mut line = format!("{verdict:<6} {:<18} ", report.scenario.name);
    match &report.end {
        End::Failed(error) => line += &format!("{error:#}"),
        End::Skipped(what) => line += &format!("skipped: {what}"),
        End::Played(outcome) => {
            let found = &outcome.findings;
            let _ = write!(
                line,
                "{} acknowledged, {} in doubt; {} lost, {} resurrected, {} differ; unavailable \
                 {:.2} s; converged after {:.2} s by {}",
                outcome.acknowledged,
                outcome.in_doubt,
                found.lost.len(),
                found.resurrected.len(),
                found.diverged.len(),
                outcome.unavailable.as_secs_f64(),
                found.converged_after.as_secs_f64(),
                path(outcome),
            );
            for (what, list) in [
                ("lost", &found.lost),
                ("resurrected", &found.resurrected),
                ("differs", &found.diverged),
            ] {
                list.iter().take(5).for_each(|one| line += &format!("\n       {what}: {one}"));
            }
        }
    }
    line
}

/// Replaces the table in a document.
pub(crate) fn write_table(path: &Path, reports: &[Report]) -> anyhow::Result<()> {
    let text = fs::read_to_string(path)?;
    let marks = || format!("{} lacks `{BEGIN}` and `{END}`", path.display());
    let (before, rest) = text.split_once(BEGIN).with_context(marks)?;
    let (_, after) = rest.split_once(END).with_context(marks)?;
    let mut table = String::from(
        "| fault | acknowledged | lost | resurrected | differ | unavailable s | converged s | \
         healed by |\n|---|--:|--:|--:|--:|--:|--:|---|\n",
    );
    reports.iter().for_each(|report| table += &(report.row() + "\n"));
    fs::write(path, format!("{before}{BEGIN}\n\n{table}\n{END}{after}"))?;
    Ok(())
}
