//! Parses durations such as `80ms`, `2s`, `10m` and `1h`.

/// The longest span that any flag takes: a day.
const MILLIS_MAX: u64 = 24 * 3_600_000;

/// Parses a duration into milliseconds, which is also the default unit.
pub(crate) fn parse(text: &str) -> Result<u64, String> {
    let millis = text.parse().ok().map(|server::config::Span(millis)| millis);
    millis
        .filter(|millis| *millis <= MILLIS_MAX)
        .ok_or_else(|| "expected a duration up to 24h, like 80ms, 2s or 10m".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_parse() {
        for (text, expected) in
            [("80ms", 80), ("2s", 2_000), ("7", 7), ("10m", 600_000), ("24h", 86_400_000)]
        {
            assert_eq!(parse(text), Ok(expected), "{text}");
        }
        for text in ["", "s", "ms", "-1ms", "25h", "2d", "1.5s", "99999999999999999999s"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
