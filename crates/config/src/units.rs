//! Sizes and durations as people write them: `4gb`, `30s`, or a number of bytes or milliseconds.

use std::fmt;
use std::str::FromStr;

use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

/// `ms` must be tried before `s`.
const TIME_UNITS: [(&str, u64); 5] =
    [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];

/// A number of bytes. The units are Redis's: `1kb` is 1,024 and `1k` is 1,000.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Size(pub u64);

/// A number of milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Span(pub u64);

impl Size {
    const EXPECTED: &str = "a size like 512kb, 64mb or 4gb, or a number of bytes";

    pub(crate) fn in_memory(self) -> usize {
        usize::try_from(self.0).unwrap_or(usize::MAX)
    }
}

impl Span {
    const EXPECTED: &str = "a duration like 80ms, 30s, 10m, 3h or 7d, or a number of milliseconds";
}

impl FromStr for Size {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        redis::parse_memory(text).map(Self).ok_or_else(|| format!("expected {}", Self::EXPECTED))
    }
}

impl FromStr for Span {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let in_unit = |(unit, factor): &(&str, u64)| Some((text.strip_suffix(unit)?, *factor));
        let (number, factor) = TIME_UNITS.iter().find_map(in_unit).unwrap_or((text, 1));
        let millis = number.parse::<u64>().ok().and_then(|number| number.checked_mul(factor));
        millis.map(Self).ok_or_else(|| format!("expected {}", Self::EXPECTED))
    }
}

/// Reads a number, or a text with a unit.
struct Quantity<T>(&'static str, fn(u64) -> T);

impl<T: FromStr> Visitor<'_> for Quantity<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<T, E> {
        self.visit_str(&number.to_string())
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<T, E> {
        Ok(self.1(number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        text.parse().map_err(|_| E::custom(format!("expected {}", self.0)))
    }
}

impl<'de> Deserialize<'de> for Size {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Quantity(Self::EXPECTED, Self))
    }
}

impl<'de> Deserialize<'de> for Span {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Quantity(Self::EXPECTED, Self))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;

    #[test]
    fn a_file_takes_numbers_and_units() {
        let text = "store_memory_max = '4GB'\ndisk_free_min = 5\nhint_ttl_ms = '7d'";
        let read = Settings::from_toml(text).unwrap();
        assert_eq!(
            (read.store_memory_max, read.disk_free_min),
            (Some(Size(4 << 30)), Some(Size(5)))
        );
        assert_eq!(read.hint_ttl_ms, Some(Span(604_800_000)));
        for wrong in ["-1", "'4 apples'", "'30s'", "1.5", "'99999999999gb'"] {
            let error = Settings::from_toml(&format!("disk_free_min = {wrong}")).unwrap_err();
            assert!(error.to_string().contains("a size like 512kb"), "{wrong}: {error}");
        }
    }
}
