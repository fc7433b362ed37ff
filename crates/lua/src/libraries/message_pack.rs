//! `cmsgpack`: MessagePack and Lua values.

use std::rc::Rc;

use lua_ffi::{Argument, Call, Error, Results, Token, create_function};
use mlua::{Lua, LuaString, Table, Value, Variadic};

use super::{DEPTH_MAX, LibraryError, host_function};
use crate::budget::{Budget, COPIED_SIZE, VALUE_WORK};
use crate::number::{as_index, general, truncate};

/// Deeper tables are encoded as nil, which also terminates cycles.
const WRITTEN_DEPTH_MAX: usize = 16;

const MISSING_BYTES: &str = "Missing bytes in input.";
const BAD_FORMAT: &str = "Bad data format in input.";

pub(super) fn library(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    library.set("_NAME", "cmsgpack")?;
    library.set("_VERSION", "lua-cmsgpack 0.4.0")?;
    library.set("pack", host_function(lua, |lua, values: Variadic<Value>| pack(lua, &values))?)?;
    for (name, form) in
        [("unpack", Form::All), ("unpack_one", Form::One), ("unpack_limit", Form::Limited)]
    {
        let budget = Budget::of(lua);
        library.set(name, create_function(lua, move |call| Unpacked::new(&budget, call, form))?)?;
    }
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

/// How many values are unpacked.
#[derive(Clone, Copy)]
enum Form {
    All,
    One,
    Limited,
}

/// The results of unpacking: all values; or, given a limit, the next offset and then the values.
struct Unpacked {
    budget: Rc<Budget>,
    /// The input, if the first argument is a number.
    digits: String,
    /// The offsets in the input of what is left to decode.
    position: usize,
    end: usize,
    next_offset: Option<f64>,
}

impl Unpacked {
    fn new(budget: &Rc<Budget>, call: &Call<'_>, form: Form) -> Result<Self, String> {
        let digits = match call.arguments.first() {
            Some(Argument::Text(_)) => String::new(),
            Some(Argument::Number(number)) => general(*number, 14),
            _ => return Err("bad argument #1 to 'unpack' (string expected)".into()),
        };
        let (limit, offset) = match form {
            Form::All => (0, 0),
            Form::One => (1, integer(call, 1, Some(0))?),
            Form::Limited => (integer(call, 1, None)?, integer(call, 2, Some(0))?),
        };
        let input = input(call, &digits);
        let size = input.len();
        let (Ok(position), 0..) = (usize::try_from(offset), limit) else {
            return Err(format!(
                "Invalid request to unpack with offset of {offset} and limit of {size}."
            ));
        };
        let Some(rest) = input.get(position..) else {
            return Err(format!("Start offset {offset} greater than input length {size}."));
        };
        let is_part = (limit, offset) != (0, 0);
        let end = size - if is_part { Reader { rest }.skip(limit, budget)?.len() } else { 0 };
        let next_offset = is_part.then_some(if end == size { -1.0 } else { end as f64 });
        Ok(Self { budget: Rc::clone(budget), digits, position, end, next_offset })
    }
}

impl Results for Unpacked {
    fn next<'a>(&'a mut self, call: &Call<'a>, depth: usize) -> Result<Token<'a>, Error<'a>> {
        if depth > DEPTH_MAX {
            return Err(Error::Text(BAD_FORMAT));
        }
        let mut reader = Reader { rest: &input(call, &self.digits)[self.position..self.end] };
        let token = match self.next_offset.take() {
            Some(offset) => Token::Number(offset),
            None if reader.rest.is_empty() && depth == 0 => Token::End,
            None => reader.token().map_err(Error::Text)?,
        };
        self.position = self.end - reader.rest.len();
        self.budget.admit(call.thread, token)
    }
}

fn input<'a>(call: &Call<'a>, digits: &'a str) -> &'a [u8] {
    if let [Argument::Text(text), ..] = call.arguments { text } else { digits.as_bytes() }
}

/// Reads an argument as C functions do, which take a string for a number.
fn integer(call: &Call<'_>, index: usize, default: Option<i64>) -> Result<i64, String> {
    let number = match call.arguments.get(index) {
        None | Some(Argument::Nil) => default,
        Some(Argument::Number(number)) => Some(truncate(*number)),
        Some(Argument::Text(text)) => {
            std::str::from_utf8(text).ok().and_then(|text| text.trim().parse().ok()).map(truncate)
        }
        Some(Argument::Other) => None,
    };
    number.ok_or_else(|| format!("bad argument #{} to 'unpack' (number expected)", index + 1))
}

struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Returns what follows so many values.
    fn skip(mut self, count: i64, budget: &Budget) -> Result<&'a [u8], &'static str> {
        for _ in 0..count {
            if self.rest.is_empty() {
                break;
            }
            let mut left: usize = 1;
            while left > 0 {
                budget.spend(VALUE_WORK).map_err(|_| budget.killed().unwrap_or_default())?;
                left = (left - 1).saturating_add(self.token()?.inner_count().unwrap_or(0));
            }
        }
        Ok(self.rest)
    }

    fn take(&mut self, size: usize) -> Result<&'a [u8], &'static str> {
        self.rest.split_off(..size).ok_or(MISSING_BYTES)
    }

    fn unsigned(&mut self, size: usize) -> Result<u64, &'static str> {
        Ok(self.take(size)?.iter().fold(0, |value, byte| value << 8 | u64::from(*byte)))
    }

    fn signed(&mut self, size: usize) -> Result<i64, &'static str> {
        let unused = 64 - 8 * size;
        Ok((self.unsigned(size)? << unused).cast_signed() >> unused)
    }

    fn size(&mut self, size: usize) -> Result<usize, &'static str> {
        usize::try_from(self.unsigned(size)?).map_err(|_| MISSING_BYTES)
    }

    fn token(&mut self) -> Result<Token<'a>, &'static str> {
        // As in Redis a list grows with its elements, which decides its length if it has holes.
        let list = |count| Token::List { count, capacity: 0 };
        let code = self.take(1)?[0];
        Ok(match code {
            0x00..=0x7f | 0xe0..=0xff => Token::Number(f64::from(code.cast_signed())),
            0x80..=0x8f => Token::Map(usize::from(code & 15)),
            0x90..=0x9f => list(usize::from(code & 15)),
            0xa0..=0xbf => Token::Text(self.take(usize::from(code & 31))?),
            0xc0 => Token::Nil,
            0xc2 | 0xc3 => Token::Boolean(code == 0xc3),
            0xca => {
                let bits = u32::try_from(self.unsigned(4)?).unwrap_or_default();
                Token::Number(f64::from(f32::from_bits(bits)))
            }
            0xcb => Token::Number(f64::from_bits(self.unsigned(8)?)),
            0xcc..=0xcf => Token::Number(self.unsigned(1 << (code - 0xcc))? as f64),
            0xd0..=0xd3 => Token::Number(self.signed(1 << (code - 0xd0))? as f64),
            0xd9..=0xdb => {
                let size = self.size(1 << (code - 0xd9))?;
                Token::Text(self.take(size)?)
            }
            0xdc | 0xdd => list(self.size(2 << (code - 0xdc))?),
            0xde | 0xdf => Token::Map(self.size(2 << (code - 0xde))?),
            _ => return Err(BAD_FORMAT),
        })
    }
}
