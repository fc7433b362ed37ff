//! The results of one or two runs as an HTML page with plots.

use ::bench::{Results, Statistics};
use sim::{Line, Page, Plot, Scale};

use super::report::{TITLES, row};

/// The most lines that a plot can show distinguishably.
const LINES_MAX: usize = 6;

/// Renders the page. Each row is prefixed with the name of its run.
pub(crate) fn page(runs: &[(&str, &Results)]) -> String {
    let mut plans: Vec<&str> = runs.iter().map(|(_, run)| &*run.plan).collect();
    plans.dedup();
    let mut page = Page::new("Starling benchmark", &plans.join("; then "));
    let figures = runs.iter().flat_map(|(run, measured)| {
        let name = move |what: &str| format!("{run} {what}").trim().to_owned();
        measured.figures.iter().map(move |figures| (name(&figures.what), figures))
    });
    let figures: Vec<(String, &Statistics)> = figures.collect();
    page.table(TITLES, figures.iter().map(|(name, figures)| row(name, figures)));
    page.plot(&latencies(&figures));
    let used = runs.iter().filter_map(|(name, run)| Some((*name, run.server_cpu_us?)));
    let used = used.map(|(name, us)| [name.to_owned(), format!("{us:.2} us")]);
    page.table(["", "server CPU per request"], used);
    page.finish()
}

/// Plots latency by percentile.
fn latencies(figures: &[(String, &Statistics)]) -> Plot {
    let lines = figures.iter().take(LINES_MAX).map(|(name, figures)| {
        let points = figures.latencies.iter().filter(|point| point.part < 1.0);
        // Round, so that float error does not push 10,000 past the end of the axis.
        let one_in = |part: f64| (100.0 / (1.0 - part)).round() / 100.0;
        let points = points.map(|point| (one_in(point.part), point.us / 1_000.0)).collect();
        Line { name: name.clone(), points, ..Line::default() }
    });
    Plot {
        title: "Latency by percentile".into(),
        x: "requests: 2 is the median, 100 the 99th percentile".into(),
        y: "milliseconds".into(),
        scale_x: Scale::Logarithmic,
        scale_y: Scale::Logarithmic,
        lines: lines.collect(),
        ..Plot::default()
    }
}
