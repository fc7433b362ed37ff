//! Parses floats as C's `strtod`, and so Redis, does: decimal, hexadecimal, or infinite.

/// Parses a number. NaN gives `None`; out-of-range values become zero or infinite.
#[must_use]
pub fn parse(text: &[u8]) -> Option<f64> {
    let text = std::str::from_utf8(text).ok()?;
    text.parse().ok().or_else(|| parse_hexadecimal(text)).filter(|value| !value.is_nan())
}

/// Reads a number, unless it is too large or too small for a float.
#[must_use]
pub fn parse_in_range(text: &[u8]) -> Option<f64> {
    let value = parse(text)?;
    if value.is_infinite() {
        return (!text.iter().any(u8::is_ascii_digit)).then_some(value);
    }
    let mut mantissa = text.iter().take_while(|byte| !b"eEpP".contains(byte));
    (value != 0.0 || mantissa.all(|byte| b"+-0.xX".contains(byte))).then_some(value)
}

fn parse_hexadecimal(text: &str) -> Option<f64> {
    let unsigned = text.trim_prefix(['+', '-']);
    let rest = unsigned.strip_prefix('0')?.strip_prefix(['x', 'X'])?;
    let (mantissa, exponent) = rest.split_once(['p', 'P']).unwrap_or((rest, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let mut digits = whole.chars().chain(fraction.chars()).peekable();
    digits.peek()?;
    let value =
        digits.try_fold(0.0, |sum, digit| Some(sum * 16.0 + f64::from(digit.to_digit(16)?)));
    let shift = i32::try_from(fraction.len() * 4).ok()?;
    let value = value? * 2_f64.powi(exponent.parse::<i32>().ok()?.saturating_sub(shift));
    Some(if text.starts_with('-') { -value } else { value })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_as_strtod_reads_them() {
        let infinite = f64::INFINITY;
        for (text, value) in [("0x10", 16.0), ("-0X1.8p1", -3.0), ("0e5", 0.0), ("inf", infinite)] {
            assert_eq!(parse_in_range(text.as_bytes()), Some(value), "{text}");
        }
        for text in ["", "nan", "0x", "0x.", "0x1p", "0xg", "--0x1", "1e999", "1e-999"] {
            assert_eq!(parse_in_range(text.as_bytes()), None, "{text}");
        }
        assert_eq!(parse(b"1e999"), Some(infinite));
    }
}
