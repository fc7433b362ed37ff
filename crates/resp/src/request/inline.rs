//! Inline commands: one line of text, split at blanks, with quotes and escapes as in Redis.
//!
//! ```text
//! bare        up to the next blank; a quote inside it opens a quoted part, which ends the argument
//! "double"    \n \r \t \b \a, \xHH, and any other escaped byte stands for itself
//! 'single'    only \' is an escape
//! ```
//!
//! A closing quote has to be followed by a blank or by the end of the line.

use std::ops::Range;

use super::ProtocolError;

/// Splits a line into arguments: appends their bytes to `text` and their ranges to `args`.
pub(super) fn split(
    mut line: &[u8],
    text: &mut Vec<u8>,
    args: &mut Vec<Range<usize>>,
) -> Result<(), ProtocolError> {
    loop {
        let blanks = line.iter().take_while(|&&byte| is_space(byte)).count();
        line = &line[blanks..];
        if line.is_empty() {
            return Ok(());
        }
        let start = text.len();
        line = split_one(line, text)?;
        args.push(start..text.len());
    }
}

/// Reads one argument and returns what follows it.
fn split_one<'a>(line: &'a [u8], text: &mut Vec<u8>) -> Result<&'a [u8], ProtocolError> {
    let bare_size = line
        .iter()
        .position(|&byte| ends_bare(byte) || matches!(byte, b'"' | b'\''))
        .unwrap_or(line.len());
    let (bare, rest) = line.split_at(bare_size);
    text.extend_from_slice(bare);
    let rest = match rest {
        [b'"', quoted @ ..] => double_quoted(quoted, text)?,
        [b'\'', quoted @ ..] => single_quoted(quoted, text)?,
        _ => return Ok(rest),
    };
    match rest.first() {
        Some(&byte) if !is_space(byte) => Err(ProtocolError::UnbalancedQuotes),
        _ => Ok(rest),
    }
}

/// Reads up to the closing quote, and returns what follows it.
fn double_quoted<'a>(mut quoted: &'a [u8], text: &mut Vec<u8>) -> Result<&'a [u8], ProtocolError> {
    loop {
        let (byte, size) = match *quoted {
            [] => return Err(ProtocolError::UnbalancedQuotes),
            [b'"', ..] => return Ok(&quoted[1..]),
            [b'\\', b'x', high, low, ..] if let Some(byte) = hex_byte(high, low) => (byte, 4),
            [b'\\', escaped, ..] => (unescape(escaped), 2),
            [byte, ..] => (byte, 1),
        };
        text.push(byte);
        quoted = &quoted[size..];
    }
}

fn single_quoted<'a>(mut quoted: &'a [u8], text: &mut Vec<u8>) -> Result<&'a [u8], ProtocolError> {
    loop {
        match quoted {
            [] => return Err(ProtocolError::UnbalancedQuotes),
            [b'\'', rest @ ..] => return Ok(rest),
            [b'\\', byte @ b'\'', rest @ ..] | [byte, rest @ ..] => {
                text.push(*byte);
                quoted = rest;
            }
        }
    }
}

const fn unescape(byte: u8) -> u8 {
    match byte {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 0x08,
        b'a' => 0x07,
        other => other,
    }
}

/// The byte that two hexadecimal digits stand for.
fn hex_byte(high: u8, low: u8) -> Option<u8> {
    let digit = |digit| char::from(digit).to_digit(16);
    u8::try_from(digit(high)? << 4 | digit(low)?).ok()
}

/// Whitespace between arguments. Vertical tab and form feed do not end an unquoted argument.
const fn is_space(byte: u8) -> bool {
    ends_bare(byte) || matches!(byte, 0x0b | 0x0c)
}

const fn ends_bare(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r')
}
