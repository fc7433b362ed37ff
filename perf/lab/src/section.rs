//! The results of an experiment: text, plots and targets.

use sim::Plot;

/// One row of a table: each cell with the title of its column.
pub(crate) type Row = Vec<(&'static str, String)>;

/// The results of one experiment.
#[derive(Debug, Default)]
pub struct Section {
    text: String,
    /// The plots, each with the name of its file, without the extension.
    pub plots: Vec<(&'static str, Plot)>,
    /// The targets.
    pub targets: Vec<Target>,
}

/// A target for a measurement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// A description of the target.
    pub promise: String,
    /// What was measured.
    pub measured: String,
    /// Whether the target is met.
    pub is_met: bool,
}

impl Section {
    pub(crate) fn paragraph(&mut self, text: &str) {
        self.text += &format!("{text}\n\n");
    }

    /// Adds a table of at least one row.
    pub(crate) fn table(&mut self, rows: &[Row]) {
        let titles: Vec<&str> = rows[0].iter().map(|(title, _)| *title).collect();
        let rules = " ---: |".repeat(titles.len() - 1);
        self.text += &format!("| {} |\n| --- |{rules}\n", titles.join(" | "));
        for row in rows {
            assert_eq!(row.len(), titles.len(), "every row has every column");
            let cells: Vec<&str> = row.iter().map(|(_, cell)| cell.as_str()).collect();
            self.text += &format!("| {} |\n", cells.join(" | "));
        }
        self.text += "\n";
    }

    pub(crate) fn plot(&mut self, name: &'static str, plot: Plot) {
        self.paragraph(&format!("![{}](scale/{name}.svg)", plot.title));
        self.plots.push((name, plot));
    }

    pub(crate) fn target(&mut self, is_met: bool, promise: impl Into<String>, measured: String) {
        self.targets.push(Target { promise: promise.into(), measured, is_met });
    }

    /// Renders the results, then the targets, as Markdown.
    #[must_use]
    pub fn markdown(&self) -> String {
        let mut text = self.text.clone();
        if !self.targets.is_empty() {
            text.push_str("| target | measured | |\n| --- | --- | --- |\n");
        }
        for Target { promise, measured, is_met } in &self.targets {
            let verdict = if *is_met { "met" } else { "**missed**" };
            text += &format!("| {promise} | {measured} | {verdict} |\n");
        }
        text.trim_end().to_owned()
    }
}

/// Formats an integer with thousands separators.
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

/// Formats `part / of` as a percentage.
pub(crate) fn percent(part: f64, of: f64) -> String {
    format!("{} %", number(part * 100.0 / of))
}

/// Formats a byte count in B, kB, MB or GB.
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
        let mut section = Section::default();
        section.paragraph("Found.");
        section.table(&[vec![("a", "1".into()), ("b", "2".into())]]);
        section.target(true, "at most 2", "1".into());
        section.target(false, "at most 2", "3".into());
        let expected = "Found.\n\n| a | b |\n| --- | ---: |\n| 1 | 2 |\n\n\
                        | target | measured | |\n| --- | --- | --- |\n\
                        | at most 2 | 1 | met |\n| at most 2 | 3 | **missed** |";
        assert_eq!(section.markdown(), expected);
    }
}
