//! Lua values to JSON.

use mlua::{Table, Value};

use super::{InvalidNumbers, Settings, depth_max};
use crate::budget::{Budget, SCANNED_SIZE, VALUE_WORK};
use crate::libraries::LibraryError;
use crate::number::{as_index, general, truncate};

/// A long string is escaped in pieces, with pauses between them.
const PIECE_SIZE: usize = 4096;

pub(super) fn encode(
    budget: &Budget,
    value: &Value,
    settings: &Settings,
) -> Result<Vec<u8>, LibraryError> {
    let mut encoder = Encoder { out: Vec::new(), settings, budget };
    encoder.put(value, 0)?;
    Ok(encoder.out)
}

struct Encoder<'a> {
    out: Vec<u8>,
    settings: &'a Settings,
    budget: &'a Budget,
}

impl Encoder<'_> {
    fn put(&mut self, value: &Value, depth: usize) -> Result<(), LibraryError> {
        let out = &mut self.out;
        self.budget.step(out.len())?;
        match value {
            Value::Nil => out.extend_from_slice(b"null"),
            Value::LightUserData(pointer) if pointer.0.is_null() => out.extend_from_slice(b"null"),
            Value::Boolean(value) => out.extend_from_slice(if *value { b"true" } else { b"false" }),
            Value::Integer(value) => put_number(out, *value as f64, self.settings)?,
            Value::Number(value) => put_number(out, *value, self.settings)?,
            Value::String(text) => put_text(out, &text.as_bytes(), self.budget)?,
            Value::Table(table) => self.put_table(table, depth + 1)?,
            other => return Err(cannot_serialise(other, "type not supported")),
        }
        Ok(())
    }

    fn put_table(&mut self, table: &Table, depth: usize) -> Result<(), LibraryError> {
        if depth > depth_max(self.settings.encode_depth_max) {
            return Err(LibraryError::Text(format!(
                "Cannot serialise, excessive nesting ({depth})"
            )));
        }
        let count = array_count(table, self.settings, self.budget)?;
        if count > 0 {
            for index in 1..=count {
                self.out.push(if index == 1 { b'[' } else { b',' });
                self.put(&table.raw_get::<Value>(index)?, depth)?;
            }
            self.out.push(b']');
            return Ok(());
        }
        self.out.push(b'{');
        for (index, pair) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = pair?;
            if index > 0 {
                self.out.push(b',');
            }
            match &key {
                Value::String(text) => put_text(&mut self.out, &text.as_bytes(), self.budget)?,
                Value::Integer(_) | Value::Number(_) => {
                    self.out.push(b'"');
                    self.put(&key, depth)?;
                    self.out.push(b'"');
                }
                other => {
                    return Err(cannot_serialise(other, "table key must be a number or string"));
                }
            }
            self.out.push(b':');
            self.put(&value, depth)?;
        }
        self.out.push(b'}');
        Ok(())
    }
}

/// The last index of an array; 0 for an empty table and for one with other keys.
fn array_count(table: &Table, settings: &Settings, budget: &Budget) -> Result<i64, LibraryError> {
    let (mut last, mut count, mut is_array) = (0_i64, 0_i64, true);
    table.for_each(|key: Value, _: Value| {
        match as_index(&key) {
            Some(index) => {
                last = last.max(truncate(index));
                count += 1;
            }
            None => is_array = false,
        }
        budget.spend(VALUE_WORK)
    })?;
    if !is_array {
        return Ok(0);
    }
    let is_sparse = settings.sparse_ratio > 0
        && last > count.saturating_mul(settings.sparse_ratio)
        && last > settings.sparse_safe;
    match is_sparse {
        true if settings.is_sparse_converted => Ok(0),
        true => Err(cannot_serialise(&Value::Table(table.clone()), "excessively sparse array")),
        false => Ok(last),
    }
}

fn put_number(out: &mut Vec<u8>, value: f64, settings: &Settings) -> Result<(), LibraryError> {
    let text = match settings.invalid_numbers {
        InvalidNumbers::Refused if !value.is_finite() => {
            return Err(cannot_serialise(&Value::Number(value), "must not be NaN or Inf"));
        }
        InvalidNumbers::Null if !value.is_finite() => "null".into(),
        _ if value.is_nan() => "nan".into(),
        _ => general(value, usize::try_from(settings.number_precision).unwrap_or(14)),
    };
    out.extend_from_slice(text.as_bytes());
    Ok(())
}

fn put_text(out: &mut Vec<u8>, text: &[u8], budget: &Budget) -> mlua::Result<()> {
    out.push(b'"');
    for piece in text.chunks(PIECE_SIZE) {
        let size_before = out.len();
        put_escaped(out, piece);
        budget.count((out.len() - size_before) / SCANNED_SIZE);
        budget.step(out.len())?;
    }
    out.push(b'"');
    Ok(())
}

fn put_escaped(out: &mut Vec<u8>, text: &[u8]) {
    for byte in text {
        match byte {
            b'"' => out.extend_from_slice(b"\\\""),
            b'\\' => out.extend_from_slice(b"\\\\"),
            b'/' => out.extend_from_slice(b"\\/"),
            8 => out.extend_from_slice(b"\\b"),
            9 => out.extend_from_slice(b"\\t"),
            10 => out.extend_from_slice(b"\\n"),
            12 => out.extend_from_slice(b"\\f"),
            13 => out.extend_from_slice(b"\\r"),
            0..32 | 127 => out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
            other => out.push(*other),
        }
    }
}

fn cannot_serialise(value: &Value, why: &str) -> LibraryError {
    let kind = if value.is_integer() { "number" } else { value.type_name() };
    LibraryError::Text(format!("Cannot serialise {kind}: {why}"))
}
