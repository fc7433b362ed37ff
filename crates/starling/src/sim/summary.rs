//! The results of simulation runs as text, JSON or HTML.

use std::time::Duration;

use serde_json::{Value, json};
use sim::{Measures, Path, Plan, Report, Violation, percentile};

use crate::table::Table;

/// The quantiles that are shown, in thousandths.
const SHARES: [(u32, &str); 4] = [(500, "p50"), (950, "p95"), (990, "p99"), (1000, "max")];

/// The combined results of several runs.
#[derive(Debug, Default)]
pub(crate) struct Summary {
    what: String,
    measures: Measures,
    seeds: Vec<u64>,
    attempted: usize,
    promised: usize,
    events: u64,
    node_seconds: f64,
    equal_ms: u64,
    wall_seconds: f64,
    violations: Vec<(u64, Violation)>,
}

impl Summary {
    pub(crate) fn new(what: String) -> Self {
        Self { what, ..Self::default() }
    }

    pub(crate) fn add(
        &mut self,
        seed: u64,
        plan: &Plan,
        outcome: Result<Report, Violation>,
        measures: Measures,
    ) {
        self.seeds.push(seed);
        self.measures.add(measures);
        match outcome {
            Ok(report) => {
                self.attempted += report.attempted_count;
                self.promised += report.promised_count;
                self.events += report.event_count;
                self.equal_ms = self.equal_ms.max(report.converged_after_ms);
                let nodes = u32::try_from(plan.setup.node_count()).unwrap_or(u32::MAX);
                self.node_seconds += f64::from(nodes) * report.span_ms as f64 / 1000.0;
            }
            Err(violation) => self.violations.push((seed, violation)),
        }
    }

    /// Completes the summary; `wall_time` is the duration of all runs together.
    pub(crate) fn finish(&mut self, wall_time: Duration) {
        self.measures.sort();
        self.wall_seconds = wall_time.as_secs_f64();
    }

    fn seeds_per_hour(&self) -> f64 {
        self.seeds.len() as f64 * 3_600.0 / self.wall_seconds.max(1e-9)
    }

    /// The seeds that failed.
    pub(crate) fn violations(&self) -> &[(u64, Violation)] {
        &self.violations
    }

    /// The rows of the report: names and values.
    fn facts(&self) -> Vec<(String, String)> {
        let measures = &self.measures;
        let path = |path: Path| {
            format!("{} {}", path.name(), measures.paths.get(&path).copied().unwrap_or(0))
        };
        let messages: u64 = measures.sent.values().map(|sent| sent.messages).sum();
        let bytes: u64 = measures.sent.values().map(|sent| sent.bytes).sum();
        let seed_count = self.seeds.len();
        let promises = match &self.violations[..] {
            [] => format!("all passed, over {seed_count} seed(s)"),
            broken => format!("FAILED at {} of {seed_count} seed(s)", broken.len()),
        };
        let failed = self.attempted - self.promised;
        [
            ("cluster", self.what.clone()),
            ("checks", promises),
            ("commands", format!("{} answered, {failed} failed", self.promised)),
            ("reads", spread(&measures.read_ms)),
            ("writes", spread(&measures.write_ms)),
            ("write convergence", spread(&measures.converged_ms)),
            ("exchange rounds", rounds(&measures.rounds)),
            ("delivered by", Path::ALL.map(path).join(", ")),
            ("cluster converged", format!("at most {} ms after the last fault", self.equal_ms)),
            (
                "sent",
                format!("{messages} messages, {bytes} bytes, {} lost", measures.lost_messages),
            ),
            (
                "speed",
                format!(
                    "{:.0} node-seconds and {} events in {:.2} s: {:.0} node-seconds a second, \
                     {:.0} seeds an hour",
                    self.node_seconds,
                    self.events,
                    self.wall_seconds,
                    self.node_seconds / self.wall_seconds.max(1e-9),
                    self.seeds_per_hour(),
                ),
            ),
        ]
        .map(|(name, fact)| (name.to_owned(), fact))
        .into()
    }

    pub(crate) fn text(&self) -> String {
        let facts = self.facts();
        let mut lines: Vec<String> =
            facts.iter().map(|(name, fact)| format!("{name:<20}{fact}")).collect();
        let broken = self.violations.iter();
        let failures = broken.map(|(seed, violation)| format!("seed {seed}: {violation}"));
        lines.splice(2..2, failures.map(|line| format!("{:<20}{line}", "")));
        if !self.measures.failures.is_empty() {
            let mut table = Table::new(&["failed", "because"]);
            for (error, count) in &self.measures.failures {
                table.push((count, error));
            }
            lines.push(String::new());
            lines.push(table.text());
        }
        lines.join("\n")
    }

    pub(crate) fn json(&self) -> Value {
        let measures = &self.measures;
        let paths =
            measures.paths.iter().map(|(path, count)| (path.name().to_owned(), json!(count)));
        let sent = measures.sent.iter().map(|(kind, sent)| {
            (format!("{kind:?}"), json!({ "messages": sent.messages, "bytes": sent.bytes }))
        });
        let violations = self.violations.iter().map(|(seed, violation)| {
            json!({
                "seed": seed,
                "promise": violation.checker,
                "at_ms": violation.at_ms,
                "text": violation.text,
            })
        });
        json!({
            "cluster": self.what,
            "seeds": self.seeds,
            "violations": violations.collect::<Vec<_>>(),
            "commands": { "attempted": self.attempted, "answered": self.promised },
            "read_ms": shares(&measures.read_ms),
            "write_ms": shares(&measures.write_ms),
            "converged_ms": shares(&measures.converged_ms),
            "rounds": shares(&measures.rounds),
            "equal_after_ms": self.equal_ms,
            "copies_by": paths.collect::<serde_json::Map<_, _>>(),
            "sent": sent.collect::<serde_json::Map<_, _>>(),
            "lost_messages": measures.lost_messages,
            "failures": measures.failures,
            "events": self.events,
            "node_seconds": self.node_seconds,
            "wall_seconds": self.wall_seconds,
            "seeds_per_hour": self.seeds_per_hour(),
        })
    }

    pub(crate) fn page(&self, command: &str) -> String {
        sim::page(command, &self.facts(), &self.measures)
    }
}

fn spread(sorted: &[u64]) -> String {
    if sorted.is_empty() {
        return "none".into();
    }
    let share = |(permille, name): (u32, &str)| {
        format!("{name} {} ms", percentile(sorted, permille).unwrap_or(0))
    };
    format!("{} in {}", sorted.len(), SHARES.map(share).join(", "))
}

/// Formats how many exchange rounds writes took to reach all owners.
fn rounds(sorted: &[u64]) -> String {
    if sorted.is_empty() {
        return "none".into();
    }
    let at_once = sorted.partition_point(|rounds| *rounds == 0);
    let share = |(permille, name): (u32, &str)| {
        format!("{name} {}", percentile(sorted, permille).unwrap_or(0))
    };
    let shares = SHARES.map(share).join(", ");
    format!("{:.1} % of writes needed none; {shares}", at_once as f64 * 100.0 / sorted.len() as f64)
}

fn shares(sorted: &[u64]) -> Value {
    let share = |(permille, name): (u32, &str)| (name.into(), json!(percentile(sorted, permille)));
    let mut shares: serde_json::Map<String, Value> = SHARES.into_iter().map(share).collect();
    shares.insert("count".into(), json!(sorted.len()));
    Value::Object(shares)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_failing_seed_is_reported() {
        let plan = Plan::draw(1, sim::Setup { duration_ms: 1, ..sim::Setup::default() });
        let (mut outcome, _) = sim::measure(&plan);
        assert!(outcome.is_ok());
        let mut summary = Summary::new("a test".into());
        for seed in 1..=4 {
            if seed % 2 == 0 {
                let text = format!("what {seed} saw");
                outcome = Err(Violation { checker: "a promise", at_ms: 1_200 + seed, text });
            }
            summary.add(seed, &plan, outcome.clone(), Measures::default());
            outcome = sim::run_plan(&plan);
        }
        summary.finish(Duration::ZERO);
        let text = summary.text();
        assert!(text.contains("FAILED at 2 of 4 seed(s)"), "{text}");
        assert!(text.contains("seed 2: a promise: what 2 saw (at 1.202 s)"), "{text}");
        assert!(text.contains("seed 4: a promise: what 4 saw (at 1.204 s)"), "{text}");
        let document = summary.json();
        let seeds: Vec<_> = document["violations"].as_array().into_iter().flatten().collect();
        assert_eq!(seeds.len(), 2);
        let last = json!({ "seed": 4, "promise": "a promise", "at_ms": 1_204,
                           "text": "what 4 saw" });
        assert_eq!(*seeds[1], last);
    }
}
