//! Moments as people write and read them.

use std::str::FromStr;

use causality::Millis;
use server::Timestamp;
use server::config::Span;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The moment that a restore is to reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moment {
    /// The newest that is whole.
    Latest,
    At(Millis),
}

impl FromStr for Moment {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let ago = |span: &str| {
            let Span(span_ms) =
                span.parse().ok().filter(|_| span.ends_with(char::is_alphabetic))?;
            Some(Millis(crate::clock::date()).minus(span_ms))
        };
        match text.strip_suffix(" ago").map_or_else(|| parse(text), ago) {
            Some(date) => Ok(Self::At(date)),
            None if text == "latest" => Ok(Self::Latest),
            None => {
                Err("expected a time with its zone like 2031-05-04T07:08:09Z, '90s ago', or latest")
            }
        }
    }
}

/// Reads a time of RFC 3339.
pub(crate) fn parse(text: &str) -> Option<Millis> {
    let nanos = OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos();
    u64::try_from(nanos / 1_000_000).ok().map(Millis)
}

pub(crate) fn show(date: Millis) -> String {
    Timestamp(date).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_has_a_zone_or_a_unit() {
        let date = Millis(951_782_399_999);
        for text in [&show(date), "2000-02-29T00:59:59.999+01:00", "2000-02-28 23:59:59.999Z"] {
            assert_eq!(text.parse(), Ok(Moment::At(date)), "{text}");
        }
        assert!(matches!("5m ago".parse(), Ok(Moment::At(_))));
        for text in ["", "2000-02-28T23:59:59", "2000-02-30T00:00:00Z", "5 ago", "5m", "951782399"]
        {
            assert!(text.parse::<Moment>().is_err(), "{text}");
        }
    }
}
