//! Reports as a self-contained HTML page.

use crate::measures::{Measures, Moment, percentile};
use crate::plot::{Line, Plot, STYLE as PLOT_STYLE, escape};

const STYLE: &str = "\
:root { color-scheme: light dark; --ink: #1c2430; --paper: #ffffff; --soft: #d9dee6; }
@media (prefers-color-scheme: dark) { :root { --ink: #e6eaf0; --paper: #12161c;
  --soft: #333c48; } }
body { color: var(--ink); background: var(--paper); font: 15px/1.5 system-ui, sans-serif;
  max-width: 760px; margin: 2rem auto; padding: 0 1rem; }
table { border-collapse: collapse; margin: 1rem 0; }
td, th { text-align: left; padding: .2rem 1rem .2rem 0; border-bottom: 1px solid var(--soft); }
td.number { text-align: right; font-variant-numeric: tabular-nums; }
code { font-size: 13px; }
svg { width: 100%; height: auto; margin: 1rem 0; }
";

/// A builder for an HTML page.
#[derive(Clone, Debug)]
pub struct Page(String);

impl Page {
    /// Starts a page with a title and the command that produced it.
    #[must_use]
    pub fn new(title: &str, command: &str) -> Self {
        let (title, command) = (escape(title), escape(command));
        Self(format!(
            "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
             <title>{title}</title>\n<style>\n{STYLE}{PLOT_STYLE}</style>\n\
             <h1>{title}</h1>\n<p><code>{command}</code></p>\n"
        ))
    }

    /// Adds a table whose first column labels the rows. An empty table is omitted.
    pub fn table<const COLUMNS: usize>(
        &mut self,
        titles: [&str; COLUMNS],
        rows: impl IntoIterator<Item = [String; COLUMNS]>,
    ) {
        let mut rows = rows.into_iter().peekable();
        if rows.peek().is_none() {
            return;
        }
        let titles = titles.map(|title| format!("<th>{}</th>", escape(title)));
        self.0 += &format!("<table>\n<tr>{}</tr>\n", titles.concat());
        for row in rows {
            let cells = row.iter().enumerate().map(|(at, cell)| {
                let class = if at == 0 { "" } else { " class=\"number\"" };
                format!("<td{class}>{}</td>", escape(cell))
            });
            self.0 += &format!("<tr>{}</tr>\n", cells.collect::<String>());
        }
        self.0 += "</table>\n";
    }

    /// Adds a plot.
    pub fn plot(&mut self, plot: &Plot) {
        self.0 += &plot.to_string();
    }

    /// Ends the page.
    #[must_use]
    pub fn finish(self) -> String {
        self.0 + "</html>\n"
    }
}

/// Renders the report of a run.
#[must_use]
pub fn page(command: &str, facts: &[(String, String)], measures: &Measures) -> String {
    let mut page = Page::new("Starling simulation", command);
    page.table(["", ""], facts.iter().map(|(name, fact)| [name.clone(), fact.clone()]));
    plots(measures).iter().for_each(|plot| page.plot(plot));
    let paths = measures.paths.iter();
    let paths = paths.map(|(path, count)| [path.name().to_owned(), count.to_string()]);
    page.table(["delivered by", "count"], paths);
    let sent = measures.sent.iter();
    let sent = sent.map(|(kind, sent)| {
        [format!("{kind:?}"), format!("{} with {} bytes", sent.messages, sent.bytes)]
    });
    page.table(["messages", "count"], sent);
    let failures = measures.failures.iter();
    let failures = failures.map(|(error, count)| [error.clone(), count.to_string()]);
    page.table(["failed commands", "count"], failures);
    page.finish()
}

fn plots(measures: &Measures) -> Vec<Plot> {
    let seconds = |ms: u64| ms as f64 / 1000.0;
    let spans = measures.faults.iter();
    let spans: Vec<(f64, f64)> =
        spans.map(|(from, to, _)| (seconds(*from), seconds(*to))).collect();
    let over_time = |name: &str, of: fn(&Moment) -> u64| {
        Line::new(name, measures.moments.iter().map(|at| (seconds(at.at_ms), of(at) as f64)))
    };
    let x = "seconds since the start; shaded: faults".to_owned();
    vec![
        Plot {
            title: "Converged writes, by time since the write".into(),
            x: "milliseconds".into(),
            y: "% of writes".into(),
            lines: vec![shares("writes", &measures.converged_ms)],
            ..Plot::default()
        },
        Plot {
            title: "Writes not yet converged".into(),
            x: x.clone(),
            y: "writes".into(),
            lines: vec![over_time("writes", |moment| moment.open_writes as u64)],
            spans: spans.clone(),
            ..Plot::default()
        },
        Plot {
            title: "Commands".into(),
            x,
            y: "commands per sample".into(),
            lines: vec![
                over_time("answered", |moment| moment.answered),
                over_time("failed", |moment| moment.failed),
            ],
            spans,
            ..Plot::default()
        },
        Plot {
            title: "Command latency".into(),
            x: "milliseconds".into(),
            y: "% of commands".into(),
            lines: vec![shares("reads", &measures.read_ms), shares("writes", &measures.write_ms)],
            ..Plot::default()
        },
    ]
}

/// The cumulative distribution of the values, up to the 99.9th percentile.
fn shares(name: &str, sorted: &[u64]) -> Line {
    let point = |permille: u32| {
        let value = percentile(sorted, permille).unwrap_or(0);
        (value as f64, f64::from(permille) / 10.0)
    };
    Line::new(name, (0..=999).step_by(3).map(point))
}
