//! JSON to Lua values.

use mlua::{Lua, Value};

use super::{Settings, depth_max};
use crate::budget::{Budget, VALUE_WORK};
use crate::libraries::LibraryError;

pub(super) fn decode(lua: &Lua, text: &[u8], settings: &Settings) -> Result<Value, LibraryError> {
    if text.len() >= 2 && text[..2].contains(&0) {
        return Err("JSON parser does not support UTF-16 or UTF-32".into());
    }
    let budget = Budget::of(lua);
    let mut decoder = Decoder { lua, budget: &budget, text, at: 0, depth: 0, settings };
    let value = decoder.value()?;
    match decoder.next_byte() {
        None => Ok(value),
        Some(_) => Err(decoder.unexpected("the end")),
    }
}

struct Decoder<'a> {
    lua: &'a Lua,
    budget: &'a Budget,
    text: &'a [u8],
    at: usize,
    depth: usize,
    settings: &'a Settings,
}

impl Decoder<'_> {
    /// Skips whitespace and peeks at the next byte.
    fn next_byte(&mut self) -> Option<u8> {
        let rest = &self.text[self.at..];
        let is_space = |byte: &u8| matches!(byte, b' ' | b'\t' | b'\n' | b'\r');
        self.at += rest.iter().take_while(|byte| is_space(byte)).count();
        self.text.get(self.at).copied()
    }

    fn value(&mut self) -> Result<Value, LibraryError> {
        self.budget.spend(VALUE_WORK)?;
        let first = self.next_byte();
        let rest = &self.text[self.at..];
        let words = [
            ("true", Value::Boolean(true)),
            ("false", Value::Boolean(false)),
            ("null", Value::NULL),
        ];
        for (word, value) in words {
            if rest.starts_with(word.as_bytes()) {
                self.at += word.len();
                return Ok(value);
            }
        }
        match first {
            Some(b'"') => Ok(Value::String(self.budget.string(self.lua, &self.string()?)?)),
            Some(b'[') => self.table(b']'),
            Some(b'{') => self.table(b'}'),
            _ => self.number(),
        }
    }

    /// Consumes `byte` if it is next.
    fn skip(&mut self, byte: u8) -> bool {
        let is_next = self.next_byte() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    /// Reads an array or an object, up to its closing bracket `end`.
    fn table(&mut self, end: u8) -> Result<Value, LibraryError> {
        self.at += 1;
        self.depth += 1;
        if self.depth > depth_max(self.settings.decode_depth_max) {
            let (depth, at) = (self.depth, self.at);
            let text = format!("Found too many nested data structures ({depth}) at character {at}");
            return Err(LibraryError::Text(text));
        }
        let (table, mut count, is_array) = (self.lua.create_table()?, 0, end == b']');
        while !self.skip(end) {
            if count > 0 && !self.skip(b',') {
                let expected = if is_array { "comma or array end" } else { "comma or object end" };
                return Err(self.unexpected(expected));
            }
            count += 1;
            let key = if is_array { Value::Integer(count) } else { self.key()? };
            table.raw_set(key, self.value()?)?;
        }
        self.depth -= 1;
        Ok(Value::Table(table))
    }

    /// Reads the key of an object's member, with its colon.
    fn key(&mut self) -> Result<Value, LibraryError> {
        if self.next_byte() != Some(b'"') {
            return Err(self.unexpected("object key string"));
        }
        let key = Value::String(self.budget.string(self.lua, &self.string()?)?);
        if self.skip(b':') { Ok(key) } else { Err(self.unexpected("colon")) }
    }

    fn string(&mut self) -> Result<Vec<u8>, LibraryError> {
        let mut out = Vec::new();
        self.at += 1;
        loop {
            match self.text.get(self.at) {
                None | Some(0) => return Err(self.found("value", "unexpected end of string")),
                Some(b'"') => {
                    self.at += 1;
                    return Ok(out);
                }
                Some(b'\\') => self.escape(&mut out)?,
                Some(byte) => {
                    out.push(*byte);
                    self.at += 1;
                }
            }
        }
    }

    fn escape(&mut self, out: &mut Vec<u8>) -> Result<(), LibraryError> {
        let byte = match self.text.get(self.at + 1) {
            Some(b'u') => {
                let Some((symbol, size)) = self.unicode() else {
                    return Err(self.found("value", "invalid unicode escape code"));
                };
                out.extend_from_slice(symbol.encode_utf8(&mut [0; 4]).as_bytes());
                self.at += size;
                return Ok(());
            }
            Some(byte @ (b'"' | b'\\' | b'/')) => *byte,
            Some(b'b') => 8,
            Some(b't') => b'\t',
            Some(b'n') => b'\n',
            Some(b'f') => 12,
            Some(b'r') => b'\r',
            _ => return Err(self.found("value", "invalid escape code")),
        };
        out.push(byte);
        self.at += 2;
        Ok(())
    }

    /// Decodes a `\u` escape or a surrogate pair; returns the character and the input size.
    fn unicode(&self) -> Option<(char, usize)> {
        let unit = |at: usize| {
            let digits = self.text.get(at..at + 6)?.strip_prefix(b"\\u")?;
            let digits = str::from_utf8(digits).ok().filter(|text| !text.starts_with('+'))?;
            u16::from_str_radix(digits, 16).ok()
        };
        let first = unit(self.at)?;
        let second = unit(self.at + 6);
        let mut decoded = char::decode_utf16([first].into_iter().chain(second));
        let symbol = decoded.next()?.ok()?;
        Some((symbol, if symbol.len_utf16() == 2 { 12 } else { 6 }))
    }

    fn number(&mut self) -> Result<Value, LibraryError> {
        let rest = &self.text[self.at..];
        let count = rest.iter().take_while(|byte| is_of_number(**byte)).count();
        let text = str::from_utf8(&rest[..count]).unwrap_or_default();
        let value = match (text.parse::<f64>(), self.settings.reads_invalid_numbers) {
            _ if text.starts_with('+') => None,
            (Ok(value), true) => Some(value),
            (Ok(value), false) if value.is_finite() && !has_leading_zero(text) => Some(value),
            (Err(_), true) => hexadecimal(text),
            _ => None,
        };
        match value {
            Some(value) => {
                self.at += count;
                Ok(Value::Number(value))
            }
            None if rest.first().is_some_and(|byte| *byte == b'-' || byte.is_ascii_digit()) => {
                Err(self.found("value", "invalid number"))
            }
            None => Err(self.unexpected("value")),
        }
    }

    /// Builds the error for an unexpected token.
    fn unexpected(&mut self, expected: &str) -> LibraryError {
        let found = match self.next_byte() {
            None | Some(0) => "T_END",
            Some(b'{') => "T_OBJ_BEGIN",
            Some(b'}') => "T_OBJ_END",
            Some(b'[') => "T_ARR_BEGIN",
            Some(b']') => "T_ARR_END",
            Some(b':') => "T_COLON",
            Some(b',') => "T_COMMA",
            Some(b'"') => "T_STRING",
            Some(b'-' | b'0'..=b'9') => "T_NUMBER",
            _ => "invalid token",
        };
        self.found(expected, found)
    }

    fn found(&self, expected: &str, found: &str) -> LibraryError {
        let at = self.at + 1;
        LibraryError::Text(format!("Expected {expected} but found {found} at character {at}"))
    }
}

const fn is_of_number(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.')
}

fn has_leading_zero(text: &str) -> bool {
    let digits = text.trim_start_matches('-').as_bytes();
    digits.first() == Some(&b'0') && digits.get(1).is_some_and(u8::is_ascii_digit)
}

fn hexadecimal(text: &str) -> Option<f64> {
    let (digits, is_negative) = text.strip_prefix('-').map_or((text, false), |rest| (rest, true));
    let digits = digits.strip_prefix("0x").or_else(|| digits.strip_prefix("0X"))?;
    let value = u64::from_str_radix(digits, 16).ok()? as f64;
    Some(if is_negative { -value } else { value })
}
