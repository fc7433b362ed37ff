//! Argument parsers that several command families share.

use std::ops::RangeBounds;

use api::{Amount, Comparison, Presence};
pub(crate) use cells::types::float::parse_in_range as parse_float;

use codec::{Coded, DecodeError, Reader, put_slice};
use smallvec::SmallVec;

use crate::refusal::Refusal;

pub(crate) fn parse_integer(text: &[u8]) -> Result<i64, Refusal> {
    resp::parse_integer(text).ok_or(Refusal::NotAnInteger)
}

/// Parses an integer; `None` if it is malformed or outside `range`.
pub(crate) fn integer_in<T: TryFrom<i64> + Ord>(
    text: &[u8],
    range: impl RangeBounds<T>,
) -> Option<T> {
    T::try_from(resp::parse_integer(text)?).ok().filter(|number| range.contains(number))
}

/// Parses an integer that must fit an unsigned type.
pub(crate) fn parse_unsigned<T: TryFrom<i64>>(
    text: &[u8],
    out_of_range: &'static str,
) -> Result<T, Refusal> {
    T::try_from(parse_integer(text)?).map_err(|_| Refusal::text(out_of_range))
}

/// Parses a non-negative count.
pub(crate) fn parse_count(text: &[u8]) -> Result<u64, Refusal> {
    integer_in(text, 0..).ok_or(Refusal::text("ERR value is out of range, must be positive"))
}

/// Parses a limit, where 0 means none.
pub(crate) fn parse_limit(text: &[u8], invalid: &'static str) -> Result<u64, Refusal> {
    let limit = integer_in(text, 0..).ok_or(Refusal::text(invalid))?;
    Ok(if limit == 0 { u64::MAX } else { limit })
}

/// The limit on random picks with repetition, which are all made in one turn.
const REPEATED_COUNT_MAX: u64 = 65_536;

/// Parses the count of `SRANDMEMBER` and similar commands; a negative one allows repeats.
pub(crate) fn parse_amount(text: &[u8]) -> Result<Amount, Refusal> {
    match parse_symmetric(text)? {
        count @ 0.. => Ok(Amount::Distinct(count.unsigned_abs())),
        count if count.unsigned_abs() <= REPEATED_COUNT_MAX => {
            Ok(Amount::Repeated(count.unsigned_abs()))
        }
        _ => Err(Refusal::text("ERR value is out of range, at most 65536 elements may repeat")),
    }
}

/// Parses an integer that can be negated.
pub(crate) fn parse_symmetric(text: &[u8]) -> Result<i64, Refusal> {
    Some(parse_integer(text)?).filter(|number| *number != i64::MIN).ok_or(Refusal::text(
        "ERR value is out of range, value must between -9223372036854775807 and \
         9223372036854775807",
    ))
}

/// Parses a float as score ranges do: leading spaces are allowed, and empty means 0.
pub(crate) fn parse_float_leniently(text: &[u8]) -> Option<f64> {
    if text.is_empty() { Some(0.0) } else { cells::types::float::parse(text.trim_ascii_start()) }
}

pub(crate) type KeysAndRest<'a> = (&'a [&'a [u8]], &'a [&'a [u8]]);

/// Parses `numkeys` and splits the keys from the remaining arguments. The three errors are for a
/// count that is not a number, is below 1, or exceeds the arguments.
pub(crate) fn counted_keys<'a>(
    args: &'a [&'a [u8]],
    [malformed, too_few, too_many]: [Refusal; 3],
) -> Result<KeysAndRest<'a>, Refusal> {
    let (count, rest) = args.split_first().ok_or(Refusal::Arity)?;
    let count = resp::parse_integer(count).ok_or(malformed)?;
    let count = usize::try_from(count).ok().filter(|count| *count > 0);
    rest.split_at_checked(count.ok_or(too_few)?).ok_or(too_many)
}

/// The longest channel, pattern or key prefix, in bytes.
const PATTERN_SIZE_MAX: usize = 4096;

/// Checks the length of the name of a client, a group or a consumer. Each is copied into many
/// places: log entries, calls, pending entries.
pub(crate) fn parse_name(text: &[u8]) -> Result<&[u8], Refusal> {
    at_most(text, api::streams::NAME_SIZE_MAX, "name")
}

/// Checks the length of a channel, a pattern or a key prefix. Each is compared with many others.
pub(crate) fn parse_pattern(text: &[u8]) -> Result<&[u8], Refusal> {
    at_most(text, PATTERN_SIZE_MAX, "channel or pattern")
}

fn at_most<'a>(text: &'a [u8], size_max: usize, what: &str) -> Result<&'a [u8], Refusal> {
    let too_long = || Refusal::generic(format_args!("a {what} has at most {size_max} bytes"));
    Some(text).filter(|text| text.len() <= size_max).ok_or_else(too_long)
}

/// Whether an argument equals a keyword, ignoring case.
#[inline]
pub(crate) fn is_keyword(text: &[u8], word: &str) -> bool {
    // Unlike `eq_ignore_ascii_case` of slices, this is inlined, and folds the constant's case.
    text.len() == word.len()
        && text.iter().zip(word.as_bytes()).all(|(a, b)| a.eq_ignore_ascii_case(b))
}

/// Lowercases an argument on the stack, to match it against keywords, which are all under 16 bytes.
pub(crate) fn lowercase(text: &[u8]) -> SmallVec<u8, 16> {
    text.iter().take(16).map(u8::to_ascii_lowercase).collect()
}

/// Looks up an argument among keywords, ignoring case.
pub(crate) fn keyword<T: Copy>(text: &[u8], meanings: &[(&str, T)]) -> Option<T> {
    meanings.iter().find(|(word, _)| is_keyword(text, word)).map(|(_, meaning)| *meaning)
}

/// Takes the value of an option from the front of `args`.
pub(crate) fn next_arg<'a>(args: &mut &[&'a [u8]]) -> Result<&'a [u8], Refusal> {
    args.split_off_first().copied().ok_or(Refusal::Syntax)
}

/// Takes the `N` values of an option from the front of `args`.
pub(crate) fn next_args<'a, const N: usize>(
    args: &mut &[&'a [u8]],
) -> Result<[&'a [u8]; N], Refusal> {
    let (values, later) = args.split_first_chunk().ok_or(Refusal::Syntax)?;
    *args = later;
    Ok(*values)
}

/// The options `NX`, `XX`, `GT` and `LT`. Commands differ in which of them may be combined.
#[derive(Clone, Copy, Default)]
pub(crate) struct Conditions {
    pub(crate) nx: bool,
    pub(crate) xx: bool,
    pub(crate) gt: bool,
    pub(crate) lt: bool,
}

impl Conditions {
    /// Sets the option that `word` names; returns false if it is none of them.
    pub(crate) fn set(&mut self, word: &[u8]) -> bool {
        let options = [
            ("nx", &mut self.nx),
            ("xx", &mut self.xx),
            ("gt", &mut self.gt),
            ("lt", &mut self.lt),
        ];
        let option = options.into_iter().find(|(name, _)| is_keyword(word, name));
        option.map(|(_, is_set)| *is_set = true).is_some()
    }

    pub(crate) const fn presence(self) -> Presence {
        match (self.nx, self.xx) {
            (true, _) => Presence::Absent,
            (_, true) => Presence::Present,
            _ => Presence::Any,
        }
    }

    pub(crate) const fn comparison(self) -> Comparison {
        match (self.gt, self.lt) {
            (true, _) => Comparison::Greater,
            (_, true) => Comparison::Less,
            _ => Comparison::Any,
        }
    }
}

/// Copies arguments.
pub(crate) fn owned(args: &[&[u8]]) -> Vec<Vec<u8>> {
    args.iter().map(|arg| arg.to_vec()).collect()
}

/// Drops repeated arguments, so that the node counts each once, and keeps the order of the others.
pub(crate) fn distinct<'a>(args: &[&'a [u8]]) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let mut sorted: SmallVec<(&[u8], usize), 4> = args.iter().copied().zip(0..).collect();
    sorted.sort_unstable();
    sorted.dedup_by_key(|(arg, _)| *arg);
    sorted.sort_unstable_by_key(|(_, index)| *index);
    sorted.into_iter().map(|(arg, _)| arg)
}

/// A name and its value.
pub(crate) type Pair<'a> = (&'a [u8], &'a [u8]);

/// Parses alternating names and values. For a repeated name, the last value wins.
pub(crate) fn pairs<'a>(args: &[&'a [u8]]) -> Result<Vec<Pair<'a>>, Refusal> {
    let (chunks, []) = args.as_chunks::<2>() else {
        return Err(Refusal::Arity);
    };
    Ok(api::last_of_each(chunks, |[name, _]| name)
        .into_iter()
        .map(|[name, value]| (*name, *value))
        .collect())
}

/// Like [`parse_amount`], for a reply of pairs: twice the count must not overflow.
pub(crate) fn parse_amount_of_pairs(text: &[u8]) -> Result<Amount, Refusal> {
    match parse_amount(text)? {
        Amount::Distinct(count) if count > i64::MAX.unsigned_abs() / 2 => {
            Err(Refusal::text("ERR value is out of range"))
        }
        amount => Ok(amount),
    }
}

/// Parses a timeout in milliseconds.
pub(crate) fn parse_timeout_ms(text: &[u8]) -> Result<u64, Refusal> {
    let timeout = resp::parse_integer(text)
        .ok_or(Refusal::text("ERR timeout is not an integer or out of range"))?;
    u64::try_from(timeout).map_err(|_| Refusal::text("ERR timeout is negative"))
}

/// The name and the arguments of a command that is kept as bytes.
pub(crate) type Words<'a> = SmallVec<&'a [u8], 8>;

/// Appends a command to those that are kept as bytes.
pub(crate) fn put_words(out: &mut Vec<u8>, words: &[&[u8]]) {
    words.len().put(out);
    words.iter().for_each(|word| put_slice(out, word));
}

/// Reads what [`put_words`] has written, without copying it.
pub(crate) fn read_words<'a>(reader: &mut Reader<'a>) -> Result<Words<'a>, DecodeError> {
    (0..usize::read(reader)?).map(|_| reader.slice("a word", usize::MAX)).collect()
}
