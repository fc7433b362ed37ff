//! The time that a call spends in the node.

use node::Micros;

/// A start and an end time; `None` before the start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Span(Option<(Micros, Micros)>);

impl Span {
    pub(super) fn begin(&mut self, at: Micros) {
        self.0 = Some((at, at));
    }

    pub(super) fn end(&mut self, at: Micros) {
        self.0 = self.0.map(|(begun, _)| (begun, at));
    }

    /// The smallest span that covers both.
    pub(super) fn with(self, other: Self) -> Self {
        let both = self.0.zip(other.0);
        let joined = both.map(|((a, b), (c, d))| (a.min(c), b.max(d)));
        Self(joined.or(self.0).or(other.0))
    }

    pub(super) fn micros(self) -> u64 {
        self.0.map_or(0, |(begun, ended)| ended.0.saturating_sub(begun.0))
    }
}
