//! Fixed-point numbers with seventeen decimal places, used for counter sums.
//!
//! Unlike floating-point sums, these are exact and independent of order. The range is that of
//! 64-bit integers; seventeen places are what Redis prints of a float.

use std::fmt;

/// A decimal number with seventeen places.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fixed(i128);

const PLACES: i64 = 17;
const ONE: i128 = 10i128.pow(17);
/// Any number with this many digits fits an `i128`.
const DIGIT_COUNT_MAX: usize = 38;

/// A *short* decimal has at most eight places and fifteen digits. No two are the same float, and
/// one division of floats rounds it correctly, so it is converted without going through text.
const SHORT_ZEROS: u32 = 9;
const SHORT_ONE: f64 = 1e8;
const SHORT_DIGITS_END: u64 = 10u64.pow(15);

impl Fixed {
    /// Zero.
    pub const ZERO: Self = Self(0);
    /// The least number.
    pub const MIN: Self = Self::from_integer(i64::MIN);
    /// The greatest number.
    pub const MAX: Self = Self::from_integer(i64::MAX);

    /// Converts an integer.
    #[must_use]
    pub const fn from_integer(value: i64) -> Self {
        Self(value as i128 * ONE)
    }

    /// Converts a float, rounded to seventeen places; `None` if it is out of range.
    #[must_use]
    pub fn from_float(value: f64) -> Option<Self> {
        if !value.is_finite() {
            return None;
        }
        #[expect(clippy::cast_possible_truncation, reason = "it is compared with the float")]
        let whole = value as i64;
        if whole.unsigned_abs() < 1 << f64::MANTISSA_DIGITS && whole as f64 == value {
            return Some(Self::from_integer(whole));
        }
        #[expect(clippy::cast_possible_truncation, reason = "it is compared with the float")]
        let digits = (value * SHORT_ONE).round() as i64;
        if digits.unsigned_abs() < SHORT_DIGITS_END && digits as f64 / SHORT_ONE == value {
            return Some(Self(i128::from(digits) * 10i128.pow(SHORT_ZEROS)));
        }
        // Go through the shortest decimal text, so that 0.1 is exactly a tenth.
        Self::parse(format!("{value:e}").as_bytes())
    }

    /// Reads `-12.5e3`, rounded to seventeen places; `None` if it is not a number or out of range.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        Self::parse_any(text)?.bounded()
    }

    /// Adds and formats numbers outside the range. Operands and sum are rounded to 64 significant
    /// bits, as in Redis. `None` if they overflow the 128-bit representation.
    pub(crate) fn sum_beyond(left: &[u8], right: &[u8]) -> Option<String> {
        let [left, right] = [left, right].map(|text| Self::parse_any(text)?.with_64_digits());
        let sum = Self(left?.0.checked_add(right?.0)?);
        Some(sum.with_64_digits()?.to_string())
    }

    fn with_64_digits(self) -> Option<Self> {
        let (size, one) = (self.0.unsigned_abs(), ONE.unsigned_abs());
        let digit_count = (size / one).bit_width();
        let rounded = match digit_count.checked_sub(u64::BITS) {
            Some(excess) => round_to_even(size, one << excess),
            None => size,
        };
        let rounded = i128::try_from(rounded).ok()?;
        Some(Self(if self.0 < 0 { -rounded } else { rounded }))
    }

    fn parse_any(text: &[u8]) -> Option<Self> {
        let (sign, text) = match text.split_first()? {
            (b'-', rest) => (-1, rest),
            (b'+', rest) => (1, rest),
            _ => (1, text),
        };
        let at = text.iter().position(|byte| matches!(byte, b'e' | b'E'));
        let exponent: i64 = match at {
            Some(at) => std::str::from_utf8(&text[at + 1..]).ok()?.parse().ok()?,
            None => 0,
        };
        let (digits, places) = parse_digits(&text[..at.unwrap_or(text.len())])?;
        let units = scale(&digits, exponent.checked_sub(places)?.checked_add(PLACES)?)?;
        Some(Self(sign * units))
    }

    /// Adds, unless the sum is out of range.
    #[must_use]
    pub fn checked_add(self, other: Self) -> Option<Self> {
        Self(self.0.checked_add(other.0)?).bounded()
    }

    /// Adds, saturating at the bounds.
    #[must_use]
    pub fn saturating_add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0)).clamp(Self::MIN, Self::MAX)
    }

    /// Converts to an integer; `None` if there is a fraction.
    #[must_use]
    pub fn to_integer(self) -> Option<i64> {
        self.without_zeros::<17>()
    }

    /// Divides the units by a power of ten, if that leaves no remainder and fits. Such a division
    /// is a multiplication by the modular inverse, which is much faster for 128 bits.
    fn without_zeros<const COUNT: u32>(self) -> Option<i64> {
        #[expect(clippy::cast_possible_truncation, reason = "the result is checked")]
        let digits = ((self.0 >> COUNT) as i64).wrapping_mul(const { inverse(5i64.pow(COUNT)) });
        (i128::from(digits) * const { 10i128.pow(COUNT) } == self.0).then_some(digits)
    }

    /// Returns the nearest float.
    #[must_use]
    pub fn to_float(self) -> f64 {
        if let Some(whole) = self.to_integer() {
            return whole as f64;
        }
        match self.without_zeros::<SHORT_ZEROS>() {
            Some(digits) if digits.unsigned_abs() < SHORT_DIGITS_END => digits as f64 / SHORT_ONE,
            _ => self.to_string().parse().expect("the text of a number is a number"),
        }
    }

    /// Splits into what is added and what is subtracted, in units of the last place.
    pub(crate) fn split(self) -> (u128, u128) {
        let units = self.0.unsigned_abs();
        if self.0 < 0 { (0, units) } else { (units, 0) }
    }

    /// Sums values in units of the last place. Only the final result is clamped.
    pub(crate) fn of_sum(parts: impl Iterator<Item = i128>) -> Self {
        // Sum the 64-bit halves separately, so that nothing overflows.
        let mask = i128::from(u64::MAX);
        let halves = parts.map(|part| (part >> 64, part & mask));
        let (high, low) = halves.fold((0i128, 0i128), |sum, part| (sum.0 + part.0, sum.1 + part.1));
        let upper = i64::try_from(high + (low >> 64)).ok();
        let units = upper.map(|upper| (i128::from(upper) << 64) + (low & mask));
        let limit = if high < 0 { i128::MIN } else { i128::MAX };
        Self::of_units(units.unwrap_or(limit))
    }

    /// Takes a value in units of the last place, and clamps it.
    #[must_use]
    pub fn of_units(units: i128) -> Self {
        Self(units).clamp(Self::MIN, Self::MAX)
    }

    /// Returns the value in units of the last place.
    #[must_use]
    pub const fn units(self) -> i128 {
        self.0
    }

    fn bounded(self) -> Option<Self> {
        (Self::MIN <= self && self <= Self::MAX).then_some(self)
    }
}

impl fmt::Display for Fixed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(whole) = self.to_integer() {
            return write!(f, "{whole}");
        }
        let units = self.0.unsigned_abs();
        let one = ONE.unsigned_abs();
        let sign = if self.0 < 0 { "-" } else { "" };
        let fraction = format!("{:017}", units % one);
        let fraction = fraction.trim_end_matches('0');
        let point = if fraction.is_empty() { "" } else { "." };
        write!(f, "{sign}{}{point}{fraction}", units / one)
    }
}

/// The inverse of an odd number modulo 2^64. Each of Newton's steps doubles the correct bits.
const fn inverse(odd: i64) -> i64 {
    let mut inverse = odd;
    while inverse.wrapping_mul(odd) != 1 {
        inverse = inverse.wrapping_mul(2i64.wrapping_sub(inverse.wrapping_mul(odd)));
    }
    inverse
}

/// Rounds to the nearest multiple of `step`; ties go to the even multiple.
const fn round_to_even(value: u128, step: u128) -> u128 {
    let (count, rest) = (value / step, value % step);
    let is_up = rest * 2 > step || (rest * 2 == step && count % 2 == 1);
    (count + is_up as u128) * step
}

/// Splits `12.50` into its digits without leading zeros, and the number of places.
fn parse_digits(text: &[u8]) -> Option<(Vec<u8>, i64)> {
    let mut digits = Vec::new();
    let (mut places, mut has_point, mut has_digit) = (0, false, false);
    for byte in text {
        match byte {
            b'0'..=b'9' => {
                has_digit = true;
                places += i64::from(has_point);
                if *byte != b'0' || !digits.is_empty() {
                    digits.push(byte - b'0');
                }
            }
            b'.' if !has_point => has_point = true,
            _ => return None,
        }
    }
    has_digit.then_some((digits, places))
}

/// Returns digits times ten to the power of `shift`, rounded half away from zero.
fn scale(digits: &[u8], shift: i64) -> Option<i128> {
    if digits.is_empty() {
        return Some(0);
    }
    let kept = digits.len().min(DIGIT_COUNT_MAX);
    let shift = shift.checked_add(i64::try_from(digits.len() - kept).ok()?)?;
    let value = digits[..kept].iter().fold(0i128, |sum, digit| sum * 10 + i128::from(*digit));
    if shift >= 0 {
        let factor = 10i128.checked_pow(u32::try_from(shift).ok()?)?;
        return value.checked_mul(factor);
    }
    // A divisor too large for `i128` rounds any value to zero.
    let Some(divisor) = u32::try_from(-shift).ok().and_then(|places| 10i128.checked_pow(places))
    else {
        return Some(0);
    };
    Some((value + divisor / 2) / divisor)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: &str) {
        let shown = Fixed::parse(text.as_bytes()).map_or("-".to_owned(), |fixed| fixed.to_string());
        assert_eq!(shown, expected, "{text}");
    }

    #[test]
    fn reads_and_prints_decimals() {
        check("0", "0");
        check("-0", "0");
        check("10.50", "10.5");
        check("-5", "-5");
        check("5.0e3", "5000");
        check("+.5", "0.5");
        check("1e-17", "0.00000000000000001");
        check("1e-18", "0");
        check("5e-18", "0.00000000000000001");
        check("1e-400", "0");
        check("0e999999", "0");
        check("9223372036854775807", "9223372036854775807");
        check("-9223372036854775808", "-9223372036854775808");
        check("0.1234567890123456789012345678901234567890123", "0.12345678901234568");
    }

    #[test]
    fn refuses_invalid_and_out_of_range_numbers() {
        for text in ["", "-", ".", "e5", "1e", "1.2.3", "a", "1 ", "inf", "nan", "0x10"] {
            check(text, "-");
        }
        for text in ["9223372036854775808", "1e300", "1e9223372036854775807", "-1e19"] {
            check(text, "-");
        }
    }

    #[test]
    fn floats_convert_as_their_texts_do() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..100_000 {
            let text = format!("{}e-{}", rng.i64(..) >> rng.u32(..64), rng.u32(..=17));
            let fixed = Fixed::parse(text.as_bytes()).unwrap();
            let float: f64 = text.parse().unwrap();
            assert_eq!(fixed.to_float(), float, "{text}");
            let whole = (fixed.0 % ONE == 0).then_some(fixed.0 / ONE);
            assert_eq!(fixed.to_integer().map(i128::from), whole, "{text}");
            let shortest = Fixed::parse(format!("{float:e}").as_bytes());
            assert_eq!(Fixed::from_float(float), shortest, "{text}");
        }
    }

    #[test]
    fn sums_do_not_depend_on_their_order() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..1_000 {
            let mut parts: Vec<Fixed> =
                (0..20).filter_map(|_| Fixed::from_float(rng.f64() * 1e6 - 5e5)).collect();
            let sum = |parts: &[Fixed]| parts.iter().fold(Fixed::ZERO, |a, b| a.saturating_add(*b));
            let before = sum(&parts);
            rng.shuffle(&mut parts);
            assert_eq!(sum(&parts), before);
        }
    }

    #[test]
    fn floats_round_trip() {
        let mut rng = fastrand::Rng::with_seed(2);
        for _ in 0..10_000 {
            let value = (rng.f64() - 0.5) * 1e6;
            let back = Fixed::from_float(value).unwrap().to_float();
            assert!((back - value).abs() <= 5e-18 + value.abs() * f64::EPSILON, "{value} {back}");
        }
        assert_eq!(Fixed::from_float(f64::INFINITY), None);
        assert_eq!(Fixed::from_float(0.1).unwrap().to_float(), 0.1);
    }

    #[test]
    fn intermediate_sums_may_exceed_the_range() {
        let sum = |parts: &[i128]| Fixed::of_sum(parts.iter().copied());
        let large = 1 << 126;
        assert_eq!(sum(&[large, large, large, large, 7, -large, -large, -large, -large]), Fixed(7));
        assert_eq!(sum(&[-1, -large, large]), Fixed(-1));
        assert_eq!(sum(&[large, large]), Fixed::MAX);
        assert_eq!(sum(&[-large, -large, -large]), Fixed::MIN);
        assert_eq!(sum(&[]), Fixed::ZERO);
    }

    #[test]
    fn out_of_range_sums_round_to_64_significant_bits() {
        let sum = |left: &str, right: &str| Fixed::sum_beyond(left.as_bytes(), right.as_bytes());
        for (left, right, expected) in [
            ("9223372036854775807", "2", "9223372036854775809"),
            ("9223372036854775807", "1.5", "9223372036854775808"),
            ("9223372036854775808", "1.5", "9223372036854775810"),
            ("-9223372036854775808", "-1.5", "-9223372036854775810"),
            ("18446744073709551616", "1", "18446744073709551616"),
            ("18446744073709551616", "3", "18446744073709551620"),
            ("9223372036854775809", "-2.5", "9223372036854775806.5"),
            ("92233720368547758060", "-1.5", "92233720368547758064"),
        ] {
            assert_eq!(sum(left, right).as_deref(), Some(expected), "{left} + {right}");
        }
        assert_eq!(sum("1e30", "1"), None);
        assert_eq!(sum("text", "1"), None);
    }

    #[test]
    fn integer_conversion_rejects_fractions_and_addition_is_bounded() {
        assert_eq!(Fixed::parse(b"12.0").unwrap().to_integer(), Some(12));
        assert_eq!(Fixed::parse(b"12.5").unwrap().to_integer(), None);
        assert_eq!(Fixed::MIN.to_integer(), Some(i64::MIN));
        assert_eq!(Fixed::MAX.checked_add(Fixed::from_integer(1)), None);
        assert_eq!(Fixed::MAX.saturating_add(Fixed::from_integer(1)), Fixed::MAX);
    }
}
