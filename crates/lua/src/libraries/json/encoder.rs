//! Lua values to JSON.

use mlua::{Table, Value};

use super::{InvalidNumbers, Settings, depth_max};
use crate::budget::Budget;
use crate::libraries::LibraryError;
use crate::number::{general, whole};

pub(super) fn encode(
    value: &Value,
    settings: &Settings,
    budget: &Budget<'_>,
) -> Result<Vec<u8>, LibraryError> {
    let mut out = Vec::new();
    put(&mut out, value, settings, budget, 0)?;
    Ok(out)
}

fn put(
    out: &mut Vec<u8>,
    value: &Value,
    settings: &Settings,
    budget: &Budget<'_>,
    depth: usize,
) -> Result<(), LibraryError> {
    budget.step(out.len())?;
    match value {
        Value::Nil => out.extend_from_slice(b"null"),
        Value::LightUserData(pointer) if pointer.0.is_null() => out.extend_from_slice(b"null"),
        Value::Boolean(value) => out.extend_from_slice(if *value { b"true" } else { b"false" }),
        Value::Integer(value) => put_number(out, *value as f64, settings)?,
        Value::Number(value) => put_number(out, *value, settings)?,
        Value::String(text) => put_text(out, &text.as_bytes()),
        Value::Table(table) => put_table(out, table, settings, budget, depth + 1)?,
        other => return Err(cannot_serialise(other, "type not supported")),
    }
    Ok(())
}

fn put_table(
    out: &mut Vec<u8>,
    table: &Table,
    settings: &Settings,
    budget: &Budget<'_>,
    depth: usize,
) -> Result<(), LibraryError> {
    if depth > depth_max(settings.encode_depth_max) {
        return Err(LibraryError::Text(format!("Cannot serialise, excessive nesting ({depth})")));
    }
    let count = array_count(table, settings)?;
    if count > 0 {
        for index in 1..=count {
            out.push(if index == 1 { b'[' } else { b',' });
            put(out, &table.raw_get::<Value>(index)?, settings, budget, depth)?;
        }
        out.push(b']');
        return Ok(());
    }
    out.push(b'{');
    for (index, pair) in table.pairs::<Value, Value>().enumerate() {
        let (key, value) = pair?;
        if index > 0 {
            out.push(b',');
        }
        match &key {
            Value::String(text) => put_text(out, &text.as_bytes()),
            Value::Integer(_) | Value::Number(_) => {
                out.push(b'"');
                put(out, &key, settings, budget, depth)?;
                out.push(b'"');
            }
            other => return Err(cannot_serialise(other, "table key must be a number or string")),
        }
        out.push(b':');
        put(out, &value, settings, budget, depth)?;
    }
    out.push(b'}');
    Ok(())
}

/// The last index of an array; 0 for an empty table and for one with other keys.
fn array_count(table: &Table, settings: &Settings) -> Result<i64, LibraryError> {
    let (mut last, mut count, mut is_array) = (0_i64, 0_i64, true);
    table.for_each(|key: Value, _: Value| {
        let index = key.as_number().or(key.as_integer().map(|key| key as f64));
        match index.filter(|index| index.fract() == 0.0 && *index >= 1.0) {
            Some(index) => {
                last = last.max(whole(index));
                count += 1;
            }
            None => is_array = false,
        }
        Ok(())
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
    if !value.is_finite() {
        match settings.invalid_numbers {
            InvalidNumbers::Refused => {
                return Err(cannot_serialise(&Value::Number(value), "must not be NaN or Inf"));
            }
            InvalidNumbers::Null => {
                out.extend_from_slice(b"null");
                return Ok(());
            }
            InvalidNumbers::Written if value.is_nan() => {
                out.extend_from_slice(b"nan");
                return Ok(());
            }
            InvalidNumbers::Written => {}
        }
    }
    let digits = usize::try_from(settings.number_precision).unwrap_or(14);
    out.extend_from_slice(general(value, digits).as_bytes());
    Ok(())
}

fn put_text(out: &mut Vec<u8>, text: &[u8]) {
    out.push(b'"');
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
    out.push(b'"');
}

fn cannot_serialise(value: &Value, why: &str) -> LibraryError {
    let kind = if value.is_integer() { "number" } else { value.type_name() };
    LibraryError::Text(format!("Cannot serialise {kind}: {why}"))
}
