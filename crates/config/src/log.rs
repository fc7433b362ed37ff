//! What a process logs, and how.

use tracing::Level;

/// The values of `log_level`.
pub(crate) const LEVELS: [(&str, Level); 4] = [
    ("error", Level::ERROR),
    ("warn", Level::WARN),
    ("info", Level::INFO),
    ("debug", Level::DEBUG),
];

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// For people.
    Text,
    /// For programs.
    Json,
}

/// What is logged, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Log {
    /// The most verbose level that is logged, where `RUST_LOG` names none.
    pub level: Level,
    /// The format of lines.
    pub format: Format,
}

impl Default for Log {
    fn default() -> Self {
        Self { level: Level::INFO, format: Format::Text }
    }
}
