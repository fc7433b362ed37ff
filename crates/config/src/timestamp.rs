//! Dates as people read and write them.

use std::fmt;

use causality::Millis;
use time::UtcDateTime;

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
}
