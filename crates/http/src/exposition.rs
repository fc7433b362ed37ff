//! Metrics as text: the Prometheus format, or OpenMetrics on request.
//!
//! Invariants: each family has one header, followed by its samples; a counter's samples end in
//! `_total`; a family's name ends in its unit. The driver defines the families.

use std::fmt::Write as _;

/// The exposition format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextFormat {
    /// The Prometheus text format, version 0.0.4.
    Prometheus,
    /// OpenMetrics, version 1.0.0.
    OpenMetrics,
}

/// The metric type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A value that only grows.
    Counter,
    /// A value that goes up and down.
    Gauge,
    /// Counts by bucket.
    Histogram,
}

/// A metric family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Family {
    /// Its name, with its unit and without `_total`.
    pub name: &'static str,
    /// Its type.
    pub kind: Kind,
    /// Its help text.
    pub help: &'static str,
}

/// The names and values of a sample's labels.
pub type Labels = Vec<(&'static str, String)>;

/// The value of a metric.
#[derive(Clone, Debug, PartialEq)]
pub enum Sample {
    /// The value of a counter or a gauge.
    Number(f64),
    /// The value of a histogram.
    Histogram {
        /// The upper bound of each bucket, and how many values fell in it. The last is infinite.
        buckets: Vec<(f64, u64)>,
        /// The sum of all values.
        sum: f64,
    },
}

/// A writer of the metrics text.
#[derive(Debug)]
pub struct Exposition {
    format: TextFormat,
    text: String,
}

impl Kind {
    /// Returns the type name that both formats use.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

impl TextFormat {
    /// Returns the media type.
    #[must_use]
    pub const fn media(self) -> &'static str {
        match self {
            Self::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

impl Exposition {
    /// Starts an empty text.
    #[must_use]
    pub const fn new(format: TextFormat) -> Self {
        Self { format, text: String::new() }
    }

    /// Writes one family with all of its samples.
    pub fn family(&mut self, family: &Family, samples: Vec<(Labels, Sample)>) {
        self.begin(family);
        let suffix = if family.kind == Kind::Counter { "_total" } else { "" };
        for (labels, sample) in samples {
            match sample {
                Sample::Number(value) => self.sample(family.name, suffix, &labels, value),
                Sample::Histogram { buckets, sum } => {
                    let mut total = 0;
                    for (bound, count) in buckets {
                        total += count;
                        let labels = [&labels[..], &[("le", show(bound))]].concat();
                        self.sample(family.name, "_bucket", &labels, float(total));
                    }
                    self.sample(family.name, "_count", &labels, float(total));
                    self.sample(family.name, "_sum", &labels, sum);
                }
            }
        }
    }

    /// Ends the text.
    #[must_use]
    pub fn finish(mut self) -> String {
        if self.format == TextFormat::OpenMetrics {
            self.text.push_str("# EOF\n");
        }
        self.text
    }

    fn begin(&mut self, family: &Family) {
        let Family { name, kind, help } = family;
        debug_assert!(!name.ends_with("_total"), "{name}: the suffix is written here");
        let name = match (self.format, kind) {
            (TextFormat::Prometheus, Kind::Counter) => format!("{name}_total"),
            _ => (*name).to_owned(),
        };
        let help = help.replace('\\', "\\\\").replace('\n', "\\n");
        let mut put = |line: std::fmt::Arguments<'_>| {
            self.text.write_fmt(line).expect("writing to memory cannot fail");
        };
        put(format_args!("# HELP {name} {help}\n# TYPE {name} {}\n", kind.name()));
        let unit =
            family.name.rsplit('_').next().filter(|unit| ["seconds", "bytes"].contains(unit));
        if let Some(unit) = unit
            && self.format == TextFormat::OpenMetrics
        {
            put(format_args!("# UNIT {name} {unit}\n"));
        }
    }

    fn sample(&mut self, name: &str, suffix: &str, labels: &Labels, value: f64) {
        self.text.push_str(name);
        self.text.push_str(suffix);
        for (index, (label, text)) in labels.iter().enumerate() {
            self.text.push(if index == 0 { '{' } else { ',' });
            self.text.push_str(label);
            self.text.push_str("=\"");
            self.text
                .push_str(&text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"));
            self.text.push('"');
        }
        if !labels.is_empty() {
            self.text.push('}');
        }
        self.text.push(' ');
        self.text.push_str(&show(value));
        self.text.push('\n');
    }
}

/// Formats a number for either format.
fn show(value: f64) -> String {
    if value == f64::INFINITY { "+Inf".into() } else { format!("{value}") }
}

/// Converts a count to a float. Counts above 2^53 lose precision, which is harmless in a graph.
#[must_use]
pub const fn float(count: u64) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALLS: Family = Family { name: "calls", kind: Kind::Counter, help: "A \\ and\nmore." };
    const SPAN: Family = Family { name: "span_seconds", kind: Kind::Histogram, help: "How long." };

    fn write(format: TextFormat) -> String {
        let mut text = Exposition::new(format);
        text.family(&CALLS, vec![(vec![("kind", "a\"b".into())], Sample::Number(3.0))]);
        let buckets = vec![(0.5, 1), (1.0, 0), (f64::INFINITY, 2)];
        text.family(
            &SPAN,
            vec![(vec![("dc", "x".into())], Sample::Histogram { buckets, sum: 7.25 })],
        );
        text.finish()
    }

    #[test]
    fn both_formats_differ_only_in_their_headings() {
        let samples = "calls_total{kind=\"a\\\"b\"} 3\n";
        let buckets = "span_seconds_bucket{dc=\"x\",le=\"0.5\"} 1\n\
                       span_seconds_bucket{dc=\"x\",le=\"1\"} 1\n\
                       span_seconds_bucket{dc=\"x\",le=\"+Inf\"} 3\n\
                       span_seconds_count{dc=\"x\"} 3\nspan_seconds_sum{dc=\"x\"} 7.25\n";
        assert_eq!(
            write(TextFormat::Prometheus),
            format!(
                "# HELP calls_total A \\\\ and\\nmore.\n# TYPE calls_total counter\n{samples}\
                 # HELP span_seconds How long.\n# TYPE span_seconds histogram\n{buckets}"
            )
        );
        assert_eq!(
            write(TextFormat::OpenMetrics),
            format!(
                "# HELP calls A \\\\ and\\nmore.\n# TYPE calls counter\n{samples}\
                 # HELP span_seconds How long.\n# TYPE span_seconds histogram\n\
                 # UNIT span_seconds seconds\n{buckets}# EOF\n"
            )
        );
    }

    #[test]
    fn families_without_labels_have_no_braces() {
        let mut text = Exposition::new(TextFormat::Prometheus);
        let samples = vec![(Labels::new(), Sample::Number(f64::INFINITY))];
        text.family(&Family { kind: Kind::Gauge, ..CALLS }, samples);
        assert!(text.finish().ends_with("\ncalls +Inf\n"));
    }
}
