//! Benchmark results as text, and the comparison of two runs.

use ::bench::{Results, Statistics};
use serde::Serialize;
use serde_json::{Value, json};

use crate::table::Table;

/// The latencies that are shown, by name.
const PARTS: [(&str, f64); 5] =
    [("p50", 0.5), ("p95", 0.95), ("p99", 0.99), ("p99.9", 0.999), ("max", 1.0)];

/// The column titles.
pub(super) const TITLES: [&str; 8] =
    ["", "requests/s", "p50", "p95", "p99", "p99.9", "max", "errors"];

pub(super) fn row(name: &str, figures: &Statistics) -> [String; 8] {
    let [p50, p95, p99, p999, max] = PARTS.map(|(_, part)| span(figures.latency_us(part)));
    let rate = format!("{:.0}", figures.per_second);
    [name.to_owned(), rate, p50, p95, p99, p999, max, figures.errors.to_string()]
}

pub(crate) fn text(measured: &Results) -> String {
    let mut table = Table::new(&TITLES);
    for figures in &measured.figures {
        table.row(row(&figures.what, figures).map(|cell| json!(cell)));
    }
    let mut text = format!("{}; {:.1} s\n{}", measured.plan, measured.seconds, table.text());
    if let Some(cpu) = measured.server_cpu_us {
        text.push_str(&format!("\n{cpu:.2} us of server CPU per request"));
    }
    let refused = measured.figures.iter().skip(usize::from(measured.figures.len() > 1));
    for (what, example) in refused.filter_map(|one| Some((&one.what, one.example.as_ref()?))) {
        text.push_str(&format!("\n{what} was refused: {example}"));
    }
    text
}

/// A latency in the unit that suits it.
fn span(us: f64) -> String {
    match us {
        us if us < 1_000.0 => format!("{us:.0} us"),
        us if us < 1_000_000.0 => format!("{:.2} ms", us / 1_000.0),
        us => format!("{:.2} s", us / 1_000_000.0),
    }
}

/// Two runs side by side.
#[derive(Serialize)]
pub(crate) struct Compared {
    /// The plans of the runs.
    before: String,
    after: String,
    rows: Vec<Row>,
}

/// One measurement in both runs.
#[derive(Serialize)]
struct Row {
    what: String,
    before: f64,
    after: f64,
    ratio: Option<f64>,
}

pub(crate) fn compared(before: &Results, after: &Results) -> Compared {
    let mut rows = Vec::new();
    let mut row = |what: String, before: f64, after: f64| {
        rows.push(Row { what, before, after, ratio: (before > 0.0).then(|| after / before) });
    };
    for one in &before.figures {
        let Some(other) = after.figures.iter().find(|other| other.what == one.what) else {
            continue;
        };
        row(format!("{}: requests/s", one.what), one.per_second, other.per_second);
        for (name, part) in PARTS {
            let latency = |figures: &Statistics| figures.latency_us(part);
            row(format!("{}: {name}, us", one.what), latency(one), latency(other));
        }
    }
    if let Some((one, other)) = before.server_cpu_us.zip(after.server_cpu_us) {
        row("server CPU per request, us".into(), one, other);
    }
    Compared { before: before.plan.clone(), after: after.plan.clone(), rows }
}

impl Compared {
    pub(crate) fn text(&self) -> String {
        let mut table = Table::new(&["", "before", "after", "after / before"]);
        for row in &self.rows {
            let number = |value: f64| json!(format!("{value:.1}"));
            let ratio = row.ratio.map_or(Value::Null, |ratio| json!(format!("{ratio:.2}")));
            table.row([json!(row.what), number(row.before), number(row.after), ratio]);
        }
        let Self { before, after, .. } = self;
        let note = if before == after {
            before.clone()
        } else {
            format!("different loads:\n  {before}\n  {after}")
        };
        format!("{note}\n{}", table.text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::page;

    fn measured(per_second: f64) -> Results {
        serde_json::from_value(json!({
            "plan": "get:1; 50 connections",
            "seconds": 2.0,
            "server_cpu_us": 3.5,
            "figures": [{
                "what": "all", "count": 100, "errors": 1, "example": "ERR no",
                "per_second": per_second, "mean_us": 10.0,
                "latencies": [
                    { "part": 0.5, "us": 80.0 }, { "part": 0.99, "us": 2_500.0 },
                    { "part": 1.0, "us": 1_500_000.0 },
                ],
            }],
        }))
        .unwrap()
    }

    #[test]
    fn figures_use_suitable_units() {
        let text = text(&measured(50.0));
        assert!(text.contains("80 us") && text.contains("2.50 ms") && text.contains("1.50 s"));
        assert!(text.contains("3.50 us of server CPU") && text.contains("refused: ERR no"));
    }

    #[test]
    fn a_page_shows_each_run_with_its_name() {
        let (before, after) = (measured(50.0), measured(100.0));
        let page = page::page(&[("before", &before), ("after", &after)]);
        assert!(
            page.contains("before all") && page.contains("after all") && page.contains("2.50 ms")
        );
        assert_eq!(page.matches("<polyline").count(), 2);
        assert!(!page.contains("NaN") && !page.contains("inf"));
    }

    #[test]
    fn two_runs_are_compared_by_ratio() {
        let compared = compared(&measured(50.0), &measured(100.0));
        assert!(compared.text().contains("2.00"), "{}", compared.text());
        assert_eq!(json!(compared)["rows"][0]["ratio"], json!(2.0));
    }
}
