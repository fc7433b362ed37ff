//! Numbers as C's `%g` prints them: that is how Lua and its libraries turn them into text.

use mlua::Value;

/// Whole numbers below this have all their digits in a double.
const EXACT_MAX: f64 = 1e15;

/// Formats like `%g` with `digits` significant digits.
pub(crate) fn general(value: f64, digits: usize) -> String {
    if value.is_nan() {
        return if value.is_sign_negative() { "-nan".into() } else { "nan".into() };
    }
    if value.is_infinite() {
        return if value < 0.0 { "-inf".into() } else { "inf".into() };
    }
    if value == 0.0 && value.is_sign_negative() {
        return "-0".into();
    }
    if digits >= 15 && value.fract() == 0.0 && value.abs() < EXACT_MAX {
        return truncate(value).to_string();
    }
    let scientific = format!("{:.*e}", digits - 1, value);
    let (mantissa, exponent) = scientific.split_once('e').expect("it has an exponent");
    let exponent: i64 = exponent.parse().expect("the exponent is a number");
    let places = i64::try_from(digits).unwrap_or(i64::MAX) - 1 - exponent;
    if exponent < -4 || places < 0 {
        let sign = if exponent < 0 { '-' } else { '+' };
        return format!("{}e{sign}{:02}", without_zeros(mantissa), exponent.unsigned_abs());
    }
    let places = usize::try_from(places).unwrap_or_default();
    without_zeros(&format!("{value:.places$}")).to_owned()
}

/// Truncates like a C cast on x86-64: values out of range give `i64::MIN`.
#[expect(clippy::cast_possible_truncation, reason = "intended")]
pub(crate) fn truncate(value: f64) -> i64 {
    let limit = 9_223_372_036_854_775_808.0;
    if (-limit..limit).contains(&value) { value as i64 } else { i64::MIN }
}

/// The value of a number. Lua 5.1 has only doubles, but `mlua` presents whole ones as integers.
pub(crate) fn as_float(value: &Value) -> Option<f64> {
    value.as_number().or(value.as_integer().map(|number| number as f64))
}

/// Returns a table key as an array index, if it is a whole number of at least 1.
pub(crate) fn as_index(key: &Value) -> Option<f64> {
    as_float(key).filter(|index| index.fract() == 0.0 && *index >= 1.0)
}

fn without_zeros(text: &str) -> &str {
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_formatted_as_in_c() {
        let expected = [
            (0.0, 14, "0"),
            (-0.0, 14, "-0"),
            (100.0, 14, "100"),
            (0.1, 14, "0.1"),
            (0.1, 17, "0.10000000000000001"),
            (1e15, 14, "1e+15"),
            (123_456_789_012_345.0, 14, "1.2345678901234e+14"),
            (9_007_199_254_740_991.0, 17, "9007199254740991"),
            (1e20, 17, "1e+20"),
            (0.0001, 14, "0.0001"),
            (0.000_01, 14, "1e-05"),
            (-1023.2, 14, "-1023.2"),
            (f64::INFINITY, 14, "inf"),
        ];
        for (value, digits, text) in expected {
            assert_eq!(general(value, digits), text);
        }
    }
}
