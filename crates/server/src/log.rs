//! The node's log: one line per event that an operator must know, on standard error, as text or as
//! JSON.
//!
//! ```text
//! 2031-05-04T07:08:09.123Z info  link to node 2 is up
//! {"time":"2031-05-04T07:08:09.123Z","level":"info","node":1,"message":"link to node 2 is up"}
//! ```

use std::fmt;
use std::io::Write as _;
use std::sync::{PoisonError, RwLock};

use causality::{Millis, NodeId};
use host::platform::Level;
use serde_json::Value;
use time::UtcDateTime;

use crate::clock;

/// The names of the levels.
pub(crate) const LEVELS: [(&str, Level); 4] = [
    ("error", Level::Error),
    ("warn", Level::Warn),
    ("info", Level::Info),
    ("debug", Level::Debug),
];

/// The logger of the last reload. It stands in for the copies that tasks and threads hold.
static RELOADED: RwLock<Option<Log>> = RwLock::new(None);

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// For people.
    Text,
    /// For programs.
    Json,
}

/// The logger: what is logged, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Log {
    /// The most verbose level that is logged.
    pub level: Level,
    /// The format of lines.
    pub format: Format,
    /// The node id in JSON lines.
    pub node: NodeId,
}

impl Log {
    /// Gives all loggers of this process the level and format of this one.
    pub(crate) fn use_everywhere(self) {
        *RELOADED.write().unwrap_or_else(PoisonError::into_inner) = Some(self);
    }

    pub(crate) fn error(self, what: impl fmt::Display) {
        self.line(Level::Error, &what);
    }

    pub(crate) fn warn(self, what: impl fmt::Display) {
        self.line(Level::Warn, &what);
    }

    pub(crate) fn info(self, what: impl fmt::Display) {
        self.line(Level::Info, &what);
    }

    pub(crate) fn debug(self, what: impl fmt::Display) {
        self.line(Level::Debug, &what);
    }

    pub(crate) fn line(self, level: Level, what: &dyn fmt::Display) {
        let log = RELOADED.read().unwrap_or_else(PoisonError::into_inner).unwrap_or(self);
        if level <= log.level {
            let line = log.write(Timestamp(clock::wall()), level, what);
            // A log that cannot be written is no reason to stop serving.
            let _ = std::io::stderr().lock().write_all(line.as_bytes());
        }
    }

    fn write(&self, now: Timestamp, level: Level, what: &dyn fmt::Display) -> String {
        let level = name_of(level);
        match self.format {
            Format::Text => format!("{now} {level:<5} {what}\n"),
            Format::Json => {
                let text = |value: &dyn fmt::Display| Value::String(value.to_string());
                format!(
                    "{{\"time\":{},\"level\":{},\"node\":{},\"message\":{}}}\n",
                    text(&now),
                    text(&level),
                    self.node.0,
                    text(what)
                )
            }
        }
    }
}

pub(crate) fn name_of(level: Level) -> &'static str {
    LEVELS.iter().find(|(_, one)| *one == level).map_or("", |(name, _)| name)
}

/// A time, displayed as RFC 3339 in UTC.
#[derive(Clone, Copy, Debug)]
pub struct Timestamp(pub Millis);

impl Timestamp {
    /// Reads a time of RFC 3339.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let format = &time::format_description::well_known::Rfc3339;
        let nanos = time::OffsetDateTime::parse(text, format).ok()?.unix_timestamp_nanos();
        u64::try_from(nanos / 1_000_000).ok().map(|millis| Self(Millis(millis)))
    }

    /// Reads the moment with which the name of a restored cluster ends.
    #[must_use]
    pub fn in_name(name: &str) -> Option<Self> {
        Self::parse(name.rsplit_once('@')?.1)
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nanos = i128::from(self.0.0) * 1_000_000;
        let time = UtcDateTime::from_unix_timestamp_nanos(nanos).unwrap_or(UtcDateTime::MAX);
        let (year, month, day) = (time.year(), u8::from(time.month()), time.day());
        let (hour, minute, second, millis) = time.as_hms_milli();
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{millis:03}Z")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps() {
        for (millis, expected) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_399_999, "2000-02-28T23:59:59.999Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (1_709_251_200_000, "2024-03-01T00:00:00.000Z"),
            (4_107_542_399_001, "2100-02-28T23:59:59.001Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
        ] {
            assert_eq!(Timestamp(Millis(millis)).to_string(), expected);
        }
    }

    #[test]
    fn lines_are_text_or_json() {
        let logging = |format| Log { level: Level::Info, format, node: NodeId(3) };
        let write =
            |format| logging(format).write(Timestamp(Millis(0)), Level::Warn, &"a \"b\"\nc");
        assert_eq!(write(Format::Text), "1970-01-01T00:00:00.000Z warn  a \"b\"\nc\n");
        let line = write(Format::Json);
        assert_eq!(line.lines().count(), 1, "{line}");
        let read: Value = serde_json::from_str(&line).unwrap();
        assert_eq!((&read["level"], &read["node"]), (&"warn".into(), &3.into()));
        assert_eq!(read["message"], "a \"b\"\nc");
    }
}
