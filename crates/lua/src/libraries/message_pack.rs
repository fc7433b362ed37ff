//! `cmsgpack`: MessagePack and Lua values.

use mlua::{BString, Lua, LuaString, MultiValue, Table, Value, Variadic};

use super::{DEPTH_MAX, LibraryError, check_results, host_function};
use crate::budget::{Budget, COPIED_SIZE, VALUE_WORK};
use crate::number::as_index;

/// Deeper tables are encoded as nil, which also terminates cycles.
const WRITTEN_DEPTH_MAX: usize = 16;

pub(super) fn library(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    library.set("_NAME", "cmsgpack")?;
    library.set("_VERSION", "lua-cmsgpack 0.4.0")?;
    library.set("pack", host_function(lua, |lua, values: Variadic<Value>| pack(lua, &values))?)?;
    library.set("unpack", host_function(lua, |lua, text: BString| unpack(lua, &text, None))?)?;
    let one = host_function(lua, |lua, (text, offset): (BString, Option<i64>)| {
        unpack(lua, &text, Some((1, offset.unwrap_or(0))))
    })?;
    library.set("unpack_one", one)?;
    let several = host_function(lua, |lua, (text, limit, offset): (BString, i64, Option<i64>)| {
        unpack(lua, &text, Some((limit, offset.unwrap_or(0))))
    })?;
    library.set("unpack_limit", several)?;
    Ok(library)
}

fn pack(lua: &Lua, values: &[Value]) -> Result<LuaString, LibraryError> {
    if values.is_empty() {
        return Err("bad argument #0 to 'pack' (MessagePack pack needs input.)".into());
    }
    let (budget, mut out) = (Budget::of(lua), Vec::new());
    values.iter().try_for_each(|value| put(&mut out, value, &budget, 0))?;
    Ok(budget.string(lua, &out)?)
}

fn put(
    out: &mut Vec<u8>,
    value: &Value,
    budget: &Budget,
    depth: usize,
) -> Result<(), LibraryError> {
    budget.step(out.len())?;
    match value {
        Value::Boolean(value) => out.push(if *value { 0xc3 } else { 0xc2 }),
        Value::Integer(value) => put_integer(out, *value),
        Value::Number(value) => put_number(out, *value),
        Value::String(text) => {
            budget.count(text.as_bytes().len() / COPIED_SIZE);
            put_text(out, &text.as_bytes());
        }
        Value::Table(table) if depth < WRITTEN_DEPTH_MAX => put_table(out, table, budget, depth)?,
        _ => out.push(0xc0),
    }
    Ok(())
}

fn put_table(
    out: &mut Vec<u8>,
    table: &Table,
    budget: &Budget,
    depth: usize,
) -> Result<(), LibraryError> {
    let (mut last, mut count, mut is_array) = (0.0_f64, 0_u32, true);
    table.for_each(|key: Value, _: Value| {
        match as_index(&key) {
            Some(index) => last = last.max(index),
            None => is_array = false,
        }
        count += 1;
        budget.spend(VALUE_WORK)
    })?;
    if is_array && last.total_cmp(&f64::from(count)).is_eq() {
        put_header(out, 0x90, 0xdc, count);
        for index in 1..=count {
            put(out, &table.raw_get::<Value>(index)?, budget, depth + 1)?;
        }
        return Ok(());
    }
    put_header(out, 0x80, 0xde, count);
    for pair in table.pairs::<Value, Value>() {
        let (key, value) = pair?;
        put(out, &key, budget, depth + 1)?;
        put(out, &value, budget, depth + 1)?;
    }
    Ok(())
}

/// Writes an array or map header in its fixed, 16-bit or 32-bit form.
fn put_header(out: &mut Vec<u8>, short: u8, long: u8, count: u32) {
    match (u8::try_from(count), u16::try_from(count)) {
        (Ok(count @ 0..=15), _) => out.push(short | count),
        (_, Ok(count)) => {
            out.push(long);
            out.extend_from_slice(&count.to_be_bytes());
        }
        _ => {
            out.push(long + 1);
            out.extend_from_slice(&count.to_be_bytes());
        }
    }
}

fn put_text(out: &mut Vec<u8>, text: &[u8]) {
    let size = text.len();
    match (u8::try_from(size), u16::try_from(size)) {
        (Ok(size @ 0..=31), _) => out.push(0xa0 | size),
        (Ok(size), _) => out.extend_from_slice(&[0xd9, size]),
        (_, Ok(size)) => {
            out.push(0xda);
            out.extend_from_slice(&size.to_be_bytes());
        }
        _ => {
            out.push(0xdb);
            out.extend_from_slice(&u32::try_from(size).unwrap_or(u32::MAX).to_be_bytes());
        }
    }
    out.extend_from_slice(text);
}

#[expect(clippy::cast_possible_truncation, reason = "this tests for precision loss")]
fn put_number(out: &mut Vec<u8>, value: f64) {
    let whole = value as i64;
    if whole as f64 == value && whole != i64::MAX {
        put_integer(out, whole);
    } else if f64::from(value as f32) == value {
        out.push(0xca);
        out.extend_from_slice(&(value as f32).to_be_bytes());
    } else {
        out.push(0xcb);
        out.extend_from_slice(&value.to_be_bytes());
    }
}

/// Writes an integer in its shortest form; the signed forms are used only for negative numbers.
fn put_integer(out: &mut Vec<u8>, value: i64) {
    let bytes = value.to_be_bytes();
    let (code, size) = match value {
        -32..=0x7f => {
            out.push(bytes[7]);
            return;
        }
        0x80..=0xff => (0xcc, 1),
        0x100..=0xffff => (0xcd, 2),
        0x1_0000..=0xffff_ffff => (0xce, 4),
        0x1_0000_0000.. => (0xcf, 8),
        -0x80..-32 => (0xd0, 1),
        -0x8000..-0x80 => (0xd1, 2),
        -0x8000_0000..-0x8000 => (0xd2, 4),
        _ => (0xd3, 8),
    };
    out.push(code);
    out.extend_from_slice(&bytes[8 - size..]);
}

/// Returns all values; or, given a limit and an offset, the next offset followed by the values.
fn unpack(lua: &Lua, text: &[u8], part: Option<(i64, i64)>) -> Result<MultiValue, LibraryError> {
    let part = part.filter(|part| *part != (0, 0));
    let (limit, offset) = part.unwrap_or((i64::MAX, 0));
    let size = text.len();
    let (Ok(start), 0..) = (usize::try_from(offset), limit) else {
        let text =
            format!("Invalid request to unpack with offset of {offset} and limit of {size}.");
        return Err(LibraryError::Text(text));
    };
    let rest = text.get(start..).ok_or_else(|| {
        LibraryError::Text(format!("Start offset {offset} greater than input length {size}."))
    })?;
    let mut reader = Reader { lua, budget: &Budget::of(lua), rest };
    let (mut values, mut count) = (Vec::new(), 0);
    while !reader.rest.is_empty() && count < limit {
        check_results(&values)?;
        values.push(reader.value(0)?);
        count += 1;
    }
    if part.is_some() {
        let next = if reader.rest.is_empty() { -1.0 } else { (size - reader.rest.len()) as f64 };
        values.insert(0, Value::Number(next));
    }
    Ok(MultiValue::from_vec(values))
}

struct Reader<'a> {
    lua: &'a Lua,
    budget: &'a Budget,
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn take(&mut self, size: usize) -> Result<&'a [u8], LibraryError> {
        let (taken, rest) = self.rest.split_at_checked(size).ok_or("Missing bytes in input.")?;
        self.rest = rest;
        Ok(taken)
    }

    fn unsigned(&mut self, size: usize) -> Result<u64, LibraryError> {
        Ok(self.take(size)?.iter().fold(0, |value, byte| value << 8 | u64::from(*byte)))
    }

    fn signed(&mut self, size: usize) -> Result<Value, LibraryError> {
        let unused = 64 - 8 * size;
        let value = (self.unsigned(size)? << unused).cast_signed() >> unused;
        Ok(Value::Number(value as f64))
    }

    fn size(&mut self, size: usize) -> Result<usize, LibraryError> {
        usize::try_from(self.unsigned(size)?).map_err(|_| "Missing bytes in input.".into())
    }

    fn text(&mut self, size: usize) -> Result<Value, LibraryError> {
        Ok(Value::String(self.budget.string(self.lua, self.take(size)?)?))
    }

    fn value(&mut self, depth: usize) -> Result<Value, LibraryError> {
        if depth > DEPTH_MAX {
            return Err("Bad data format in input.".into());
        }
        self.budget.spend(VALUE_WORK)?;
        let code = self.take(1)?[0];
        match code {
            0x00..=0x7f => Ok(Value::Number(f64::from(code))),
            0x80..=0x8f => self.map(usize::from(code & 15), depth),
            0x90..=0x9f => self.array(usize::from(code & 15), depth),
            0xa0..=0xbf => self.text(usize::from(code & 31)),
            0xc0 => Ok(Value::Nil),
            0xc2 | 0xc3 => Ok(Value::Boolean(code == 0xc3)),
            0xca => {
                let bits = u32::try_from(self.unsigned(4)?).unwrap_or_default();
                Ok(Value::Number(f64::from(f32::from_bits(bits))))
            }
            0xcb => Ok(Value::Number(f64::from_bits(self.unsigned(8)?))),
            0xcc..=0xcf => Ok(Value::Number(self.unsigned(1 << (code - 0xcc))? as f64)),
            0xd0..=0xd3 => self.signed(1 << (code - 0xd0)),
            0xd9..=0xdb => {
                let size = self.size(1 << (code - 0xd9))?;
                self.text(size)
            }
            0xdc | 0xdd => {
                let count = self.size(2 << (code - 0xdc))?;
                self.array(count, depth)
            }
            0xde | 0xdf => {
                let count = self.size(2 << (code - 0xde))?;
                self.map(count, depth)
            }
            0xe0..=0xff => Ok(Value::Number(f64::from(code.cast_signed()))),
            _ => Err("Bad data format in input.".into()),
        }
    }

    fn array(&mut self, count: usize, depth: usize) -> Result<Value, LibraryError> {
        let table = self.lua.create_table()?;
        for index in 1..=count {
            table.raw_set(index, self.value(depth + 1)?)?;
        }
        Ok(Value::Table(table))
    }

    fn map(&mut self, count: usize, depth: usize) -> Result<Value, LibraryError> {
        let table = self.lua.create_table()?;
        for _ in 0..count {
            let (key, value) = (self.value(depth + 1)?, self.value(depth + 1)?);
            let is_key = !key.is_nil() && !key.as_number().is_some_and(f64::is_nan);
            if !is_key {
                return Err("Bad data format in input.".into());
            }
            table.raw_set(key, value)?;
        }
        Ok(Value::Table(table))
    }
}
