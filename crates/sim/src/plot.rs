//! Line plots as SVG, with shaded spans. Colours follow the light or dark colour scheme.

use std::fmt;

const WIDTH: f64 = 720.0;
const HEIGHT: f64 = 300.0;
const LEFT: f64 = 64.0;
const RIGHT: f64 = 16.0;
const TOP: f64 = 72.0;
const BOTTOM: f64 = 44.0;
/// The approximate number of ticks on an axis.
const MARKS: f64 = 6.0;
/// An upper estimate of a character's width.
const LETTER: f64 = 6.4;

/// The CSS of plots, included once per page and in every standalone SVG.
pub(crate) const STYLE: &str = "\
svg { --ink: #1c2430; --paper: #ffffff; --soft: #d9dee6; --shade: #f4c7c3; --c0: #1f6feb;
  --c1: #c2410c; --c2: #15803d; --c3: #8b3fc7; --c4: #0e7490; --c5: #a16207; }
@media (prefers-color-scheme: dark) { svg { --ink: #e6eaf0; --paper: #12161c; --soft: #333c48;
  --shade: #5a2420; --c0: #6ea8fe; --c1: #fdba74; --c2: #86efac; --c3: #d8b4fe; --c4: #67e8f9;
  --c5: #fde047; } }
svg text { fill: var(--ink); font: 11px system-ui, sans-serif; }
svg .title { font-size: 14px; font-weight: 600; }
svg .grid { stroke: var(--soft); }
svg .span { fill: var(--shade); }
svg .line { fill: none; stroke-width: 1.8; }
svg .dashed { stroke-dasharray: 5 4; }
svg .c0 { stroke: var(--c0); } svg .c1 { stroke: var(--c1); } svg .c2 { stroke: var(--c2); }
svg .c3 { stroke: var(--c3); } svg .c4 { stroke: var(--c4); } svg .c5 { stroke: var(--c5); }
";

/// One line.
#[derive(Clone, Debug, Default)]
pub struct Line {
    /// Its name in the legend.
    pub name: String,
    /// Its points, from left to right.
    pub points: Vec<(f64, f64)>,
    /// Whether it is dashed, as predictions are.
    pub is_dashed: bool,
}

impl Line {
    /// A solid line.
    #[must_use]
    pub fn new(name: impl Into<String>, points: impl IntoIterator<Item = (f64, f64)>) -> Self {
        Self { name: name.into(), points: points.into_iter().collect(), is_dashed: false }
    }
}

/// The scale of an axis.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scale {
    /// Starts at zero.
    #[default]
    Linear,
    /// Starts at a power of ten. Values of zero or less are clamped to the start.
    Logarithmic,
}

/// A plot. `Display` writes SVG for a page that includes the plot CSS.
#[derive(Clone, Debug, Default)]
pub struct Plot {
    /// The title.
    pub title: String,
    /// The horizontal axis, with its unit.
    pub x: String,
    /// The vertical axis, with its unit.
    pub y: String,
    /// The scale of the horizontal axis.
    pub scale_x: Scale,
    /// The scale of the vertical axis.
    pub scale_y: Scale,
    /// The lines; at most six can be told apart.
    pub lines: Vec<Line>,
    /// Spans of the horizontal axis that are shaded.
    pub spans: Vec<(f64, f64)>,
}

/// An axis between two round numbers. Ticks are `step` apart, a factor if it is logarithmic.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Axis {
    scale: Scale,
    start: f64,
    end: f64,
    step: f64,
}

impl Axis {
    fn over(scale: Scale, values: impl Iterator<Item = f64> + Clone) -> Self {
        match scale {
            Scale::Linear => Self::linear(values),
            Scale::Logarithmic => Self::logarithmic(values.filter(|value| *value > 0.0)),
        }
    }

    fn linear(values: impl Iterator<Item = f64>) -> Self {
        let most = values.fold(0.0, f64::max).max(1e-9);
        let raw = most / MARKS;
        let power = 10f64.powf(raw.log10().floor());
        let step = [1.0, 2.0, 5.0, 10.0].into_iter().find(|factor| factor * power >= raw);
        let step = step.unwrap_or(10.0) * power;
        Self { scale: Scale::Linear, start: 0.0, end: (most / step).ceil() * step, step }
    }

    fn logarithmic(values: impl Iterator<Item = f64> + Clone) -> Self {
        let least = values.clone().reduce(f64::min).unwrap_or(1.0);
        let most = values.fold(least, f64::max);
        let (first, last) = (least.log10().floor(), most.log10().ceil());
        let last = last.max(first + 1.0);
        let step = ((last - first) / MARKS).ceil();
        let power = |exponent: f64| 10f64.powf(exponent);
        let scale = Scale::Logarithmic;
        Self { scale, start: power(first), end: power(last), step: power(step) }
    }

    fn marks(self) -> impl Iterator<Item = f64> {
        let mark = move |index: i32| match self.scale {
            Scale::Linear => f64::from(index) * self.step,
            Scale::Logarithmic => self.start * self.step.powi(index),
        };
        (0..=20).map(mark).filter(move |at| *at <= self.end * (1.0 + 1e-9))
    }

    /// Maps a value to its position on the axis, from 0 to 1.
    fn place(self, value: f64) -> f64 {
        let part = match self.scale {
            Scale::Linear => value / self.end,
            Scale::Logarithmic => {
                (value.max(self.start) / self.start).ln() / (self.end / self.start).ln()
            }
        };
        part.clamp(0.0, 1.0)
    }
}

impl Plot {
    /// Renders a standalone SVG.
    #[must_use]
    pub fn picture(&self) -> String {
        let style = format!("<style>\n{STYLE}</style>\n");
        let paper =
            format!("<rect width=\"{WIDTH}\" height=\"{HEIGHT}\" fill=\"var(--paper)\"/>\n");
        let plot = self.to_string();
        let (head, body) = plot.split_once('\n').expect("a plot begins with its tag");
        let head = head.replacen("<svg", "<svg xmlns=\"http://www.w3.org/2000/svg\"", 1);
        format!("{head}\n{style}{paper}{body}")
    }
}

impl fmt::Display for Plot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let points = || self.lines.iter().flat_map(|line| &line.points);
        let x = Axis::over(self.scale_x, points().map(|point| point.0));
        let y = Axis::over(self.scale_y, points().map(|point| point.1));
        let (bottom, right) = (HEIGHT - BOTTOM, WIDTH - RIGHT);
        let at_x = |value: f64| LEFT + x.place(value) * (right - LEFT);
        let at_y = |value: f64| bottom - y.place(value) * (bottom - TOP);
        let title = escape(&self.title);
        writeln!(f, r#"<svg viewBox="0 0 {WIDTH} {HEIGHT}" role="img" aria-label="{title}">"#)?;
        writeln!(f, r#"<text class="title" x="{LEFT}" y="18">{title}</text>"#)?;
        for (from, to) in &self.spans {
            let (left, width, height) = (at_x(*from), at_x(*to) - at_x(*from), bottom - TOP);
            write!(f, r#"<rect class="span" x="{left:.1}" y="{TOP}" "#)?;
            writeln!(f, r#"width="{width:.1}" height="{height}"/>"#)?;
        }
        for mark in y.marks() {
            let (y, text) = (at_y(mark), number(mark));
            write!(f, r#"<line class="grid" x1="{LEFT}" y1="{y:.1}" x2="{right}" y2="{y:.1}"/>"#)?;
            let (x, y) = (LEFT - 6.0, y + 4.0);
            writeln!(
                f,
                r#"<text class="mark" text-anchor="end" x="{x}" y="{y:.1}">{text}</text>"#
            )?;
        }
        for mark in x.marks() {
            let (x, y, text) = (at_x(mark), bottom + 16.0, number(mark));
            write!(f, r#"<text class="mark" text-anchor="middle" "#)?;
            writeln!(f, r#"x="{x:.1}" y="{y}">{text}</text>"#)?;
        }
        let (y, text) = (HEIGHT - 8.0, escape(&self.x));
        write!(f, r#"<text class="mark" text-anchor="end" x="{right}" y="{y}">{text}</text>"#)?;
        writeln!(f, r#"<text class="mark" x="4" y="{}">{}</text>"#, TOP - 8.0, escape(&self.y))?;
        for (index, line) in self.lines.iter().enumerate() {
            let point = |(x, y): &(f64, f64)| format!("{:.1},{:.1}", at_x(*x), at_y(*y));
            let points = line.points.iter().map(point).collect::<Vec<_>>().join(" ");
            writeln!(f, r#"<polyline class="{}" points="{points}"/>"#, class(index, line))?;
        }
        // The legend goes below the title.
        let mut left = LEFT;
        for (index, line) in self.lines.iter().enumerate() {
            let (class, right, x) = (class(index, line), left + 20.0, left + 25.0);
            write!(f, r#"<line class="{class}" x1="{left:.0}" x2="{right:.0}" y1="34" y2="34"/>"#)?;
            writeln!(f, r#"<text x="{x:.0}" y="38">{}</text>"#, escape(&line.name))?;
            left = x + LETTER * line.name.chars().count() as f64 + 14.0;
        }
        writeln!(f, "</svg>")
    }
}

fn class(index: usize, line: &Line) -> String {
    format!("line c{index}{}", if line.is_dashed { " dashed" } else { "" })
}

/// A number without needless digits.
fn number(value: f64) -> String {
    let (value, unit) = match value {
        1e9.. => (value / 1e9, "G"),
        1e6.. => (value / 1e6, "M"),
        1e4.. => (value / 1e3, "k"),
        _ => (value, ""),
    };
    let text = format!("{value:.4}");
    format!("{}{unit}", text.trim_end_matches('0').trim_end_matches('.'))
}

/// Escapes text for HTML and SVG.
#[must_use]
pub(crate) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn axes_end_at_round_numbers() {
        for (most, end, step) in [(0.9, 1.0, 0.2), (7.0, 8.0, 2.0), (1234.0, 1500.0, 500.0)] {
            let axis = Axis::over(Scale::Linear, [most].into_iter());
            assert!((axis.end - end).abs() < 1e-9, "{most}: {axis:?}");
            assert!((axis.step - step).abs() < 1e-9, "{most}: {axis:?}");
        }
        for scale in [Scale::Linear, Scale::Logarithmic] {
            let axis = Axis::over(scale, std::iter::empty());
            assert!(axis.end > axis.start, "an empty plot can be drawn");
        }
    }

    #[test]
    fn a_logarithmic_axis_goes_from_power_to_power() {
        let axis = Axis::over(Scale::Logarithmic, [0.0, 3.0, 70_000.0].into_iter());
        let marks: Vec<f64> = axis.marks().map(f64::round).collect();
        assert_eq!(marks, [1.0, 10.0, 100.0, 1_000.0, 10_000.0, 100_000.0]);
        for (value, place) in [(0.0, 0.0), (1.0, 0.0), (1_000.0, 0.6), (1e9, 1.0)] {
            assert!((axis.place(value) - place).abs() < 1e-9, "{value}");
        }
    }

    #[test]
    fn every_line_and_span_is_drawn_inside_the_picture() {
        let line = |name: &str| Line::new(name, [(0.0, 1.0), (10.0, 3.0)]);
        let plot = Plot {
            title: "a < b".into(),
            x: "s".into(),
            y: "n".into(),
            lines: vec![line("one"), line("two")],
            spans: vec![(2.0, 90.0)],
            ..Plot::default()
        };
        let svg = plot.to_string();
        assert_eq!(svg.matches("<polyline").count(), 2);
        assert_eq!(svg.matches("<rect").count(), 1);
        assert!(svg.contains("a &lt; b") && !svg.contains("a < b"));
        assert!(!svg.contains("NaN") && !svg.contains("inf"));
    }
}
