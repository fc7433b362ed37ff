//! The results of an experiment: text, plots and targets.

use std::fmt::{Display, Write as _};

use sim::Plot;

/// What an experiment found.
#[derive(Debug, Default)]
pub struct Section {
    text: String,
    pictures: Vec<Picture>,
    bars: Vec<Bar>,
}

/// A plot with the name of its file.
#[derive(Debug)]
pub struct Picture {
    /// The file name, without its extension.
    pub name: String,
    /// What is drawn.
    pub plot: Plot,
}

/// A target for a measurement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bar {
    /// The target.
    pub promise: String,
    /// What was measured.
    pub measured: String,
    /// Whether the target is met.
    pub is_met: bool,
}

impl Section {
    /// An empty section.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a paragraph.
    pub fn paragraph(&mut self, text: impl Display) {
        self.put(format_args!("{text}\n\n"));
    }

    /// Adds a table.
    ///
    /// # Panics
    ///
    /// A row has another number of cells than there are titles.
    pub fn table(&mut self, titles: &[&str], rows: &[Vec<String>]) {
        self.put(format_args!("| {} |\n", titles.join(" | ")));
        let rules: Vec<&str> =
            titles.iter().enumerate().map(|(at, _)| if at == 0 { "---" } else { "---:" }).collect();
        self.put(format_args!("| {} |\n", rules.join(" | ")));
        for row in rows {
            assert_eq!(row.len(), titles.len(), "every row has every column");
            self.put(format_args!("| {} |\n", row.join(" | ")));
        }
        self.put(format_args!("\n"));
    }

    /// Adds a plot, to be kept under a name.
    pub fn plot(&mut self, name: &str, plot: Plot) {
        self.put(format_args!("![{}](scale/{name}.svg)\n\n", plot.title));
        self.pictures.push(Picture { name: name.to_owned(), plot });
    }

    /// Adds a target and its measurement.
    pub fn bar(&mut self, is_met: bool, promise: impl Into<String>, measured: impl Into<String>) {
        self.bars.push(Bar { promise: promise.into(), measured: measured.into(), is_met });
    }

    /// Renders the results, then the targets, as Markdown.
    #[must_use]
    pub fn markdown(&self) -> String {
        let mut text = self.text.clone();
        if !self.bars.is_empty() {
            text.push_str("| target | measured | |\n| --- | --- | --- |\n");
        }
        for Bar { promise, measured, is_met } in &self.bars {
            let verdict = if *is_met { "met" } else { "**missed**" };
            writeln!(text, "| {promise} | {measured} | {verdict} |").expect("infallible");
        }
        text.trim_end().to_owned()
    }

    /// The plots.
    #[must_use]
    pub fn pictures(&self) -> &[Picture] {
        &self.pictures
    }

    /// The targets.
    #[must_use]
    pub fn bars(&self) -> &[Bar] {
        &self.bars
    }

    fn put(&mut self, text: std::fmt::Arguments<'_>) {
        self.text.write_fmt(text).expect("infallible");
    }
}

/// A whole number with commas between its thousands.
pub(crate) fn whole(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a number with about three significant digits.
pub(crate) fn number(value: f64) -> String {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "not below zero")]
    match value {
        ..0.0005 => "0".to_owned(),
        ..0.1 => format!("{value:.3}"),
        ..10.0 => format!("{value:.2}"),
        ..100.0 => format!("{value:.1}"),
        _ => whole(value.round() as u64),
    }
}

/// An amount of memory or of traffic.
pub(crate) fn bytes(count: f64) -> String {
    match count {
        ..1e3 => format!("{} B", number(count)),
        ..1e6 => format!("{} kB", number(count / 1e3)),
        ..1e9 => format!("{} MB", number(count / 1e6)),
        _ => format!("{} GB", number(count / 1e9)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_short_and_readable() {
        assert_eq!(["0", "999", "1,000", "1,234,567"], [0, 999, 1_000, 1_234_567].map(whole)[..]);
        assert_eq!(
            ["0", "0.012", "1.50", "42.0", "1,235"],
            [0.0, 0.012, 1.5, 42.0, 1234.5].map(number)[..]
        );
        assert_eq!(["12.0 B", "1.50 kB", "2.00 GB"], [12.0, 1.5e3, 2e9].map(bytes)[..]);
    }

    #[test]
    fn a_section_renders_results_and_targets() {
        let mut section = Section::new();
        section.paragraph("Found.");
        section.table(&["a", "b"], &[vec!["1".into(), "2".into()]]);
        section.bar(true, "at most 2", "1");
        section.bar(false, "at most 2", "3");
        let expected = "Found.\n\n| a | b |\n| --- | ---: |\n| 1 | 2 |\n\n\
                        | target | measured | |\n| --- | --- | --- |\n\
                        | at most 2 | 1 | met |\n| at most 2 | 3 | **missed** |";
        assert_eq!(section.markdown(), expected);
    }
}
