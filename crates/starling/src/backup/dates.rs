//! Moments as people write and read them.

use std::str::FromStr;

use causality::Millis;
use server::config::{Span, Timestamp};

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
        let ago = |text| Some(Millis(crate::clock::date()).minus(span(text).ok()?.0));
        let parse = |text| Timestamp::parse(text).map(|it| it.0);
        match text.strip_suffix(" ago").map_or_else(|| parse(text), ago) {
            Some(date) => Ok(Self::At(date)),
            None if text == "latest" => Ok(Self::Latest),
            None => {
                Err("expected a time with a time zone, like 2031-05-04T07:08:09Z, '90s ago', or \
                     latest")
            }
        }
    }
}

/// Reads a duration that has a unit: to keep "7" must not mean milliseconds.
pub(super) fn span(text: &str) -> Result<Span, &'static str> {
    let span = text.parse().ok().filter(|_| text.ends_with(char::is_alphabetic));
    span.ok_or("expected a duration with its unit, like 90s, 10m, 3h or 7d")
}

pub(crate) fn show(date: Millis) -> String {
    Timestamp(date).to_string()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_moment_has_a_zone_or_a_unit() {
        let date = Millis(951_782_399_999);
        for text in [&show(date), "2000-02-29T00:59:59.999+01:00", "2000-02-28 23:59:59.999Z"] {
            assert_eq!(text.parse(), Ok(Moment::At(date)), "{text}");
        }
        assert_matches!("5m ago".parse(), Ok(Moment::At(_)));
        for text in ["", "2000-02-28T23:59:59", "2000-02-30T00:00:00Z", "5 ago", "5m", "951782399"]
        {
            assert!(text.parse::<Moment>().is_err(), "{text}");
        }
    }
}
