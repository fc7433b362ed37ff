//! The `struct` library: packs and unpacks C-style binary data.

use mlua::{BString, Lua, LuaString, MultiValue, Table, Value, Variadic};

use super::{LibraryError, host_function};
use crate::budget::{Budget, VALUE_WORK};

const SIZE_MAX: usize = 32;
const ALIGNMENT_MAX: usize = 8;

pub(super) fn library(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    library
        .set("pack", host_function(lua, |lua, (format, values)| pack(lua, &format, &values))?)?;
    let unpacking =
        host_function(lua, |lua, (format, data, start): (BString, BString, Option<i64>)| {
            unpack(lua, &format, &data, start.unwrap_or(1))
        })?;
    library.set("unpack", unpacking)?;
    library
        .set("size", host_function(lua, |lua, format: BString| size(&Budget::of(lua), &format))?)?;
    Ok(library)
}

/// One format item, with its size and leading padding.
struct Item {
    letter: u8,
    size: usize,
    padding: usize,
    is_big_endian: bool,
}

/// Builds Lua's standard error for a bad argument.
fn bad(number: usize, function: &str, why: &str) -> LibraryError {
    LibraryError::Text(format!("bad argument #{number} to '{function}' ({why})"))
}

/// A format parser, with the current endianness and alignment.
struct Format<'a> {
    /// The calling function, for errors.
    function: &'static str,
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

impl<'a> Format<'a> {
    const fn new(function: &'static str, rest: &'a [u8]) -> Self {
        Self { function, rest, is_big_endian: false, alignment: 1 }
    }

    /// Parses the next item, whose data is at `position`; `None` at the end.
    fn next(&mut self, position: usize) -> Result<Option<Item>, LibraryError> {
        while let Some((&letter, rest)) = self.rest.split_first() {
            self.rest = rest;
            let size = match letter {
                b'b' | b'B' | b'x' => 1,
                b'h' | b'H' => 2,
                b'f' => 4,
                b'l' | b'L' | b'T' | b'd' => 8,
                b's' => 0,
                b'c' => self.number(1)?,
                b'i' | b'I' => self.integer_size()?,
                _ => {
                    self.control(letter)?;
                    continue;
                }
            };
            let padding = if letter == b'c' { 0 } else { self.padding(position, size) };
            return Ok(Some(Item { letter, size, padding, is_big_endian: self.is_big_endian }));
        }
        Ok(None)
    }

    fn padding(&self, position: usize, size: usize) -> usize {
        let size = size.min(self.alignment);
        if size == 0 { 0 } else { size.wrapping_sub(position & (size - 1)) & (size - 1) }
    }

    fn integer_size(&mut self) -> Result<usize, LibraryError> {
        let size = self.number(4)?;
        if size > SIZE_MAX {
            let text = format!("integral size {size} is larger than limit of {SIZE_MAX}");
            return Err(LibraryError::Text(text));
        }
        Ok(size)
    }

    fn control(&mut self, letter: u8) -> Result<(), LibraryError> {
        match letter {
            b' ' => {}
            b'>' => self.is_big_endian = true,
            b'<' => self.is_big_endian = false,
            b'!' => {
                let alignment = self.number(ALIGNMENT_MAX)?;
                if !alignment.is_power_of_two() {
                    let text = format!("alignment {alignment} is not a power of 2");
                    return Err(LibraryError::Text(text));
                }
                self.alignment = alignment;
            }
            other => {
                let why = format!("invalid format option '{}'", char::from(other));
                return Err(bad(1, self.function, &why));
            }
        }
        Ok(())
    }

    fn number(&mut self, usual: usize) -> Result<usize, LibraryError> {
        let count = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (digits, rest) = self.rest.split_at(count);
        self.rest = rest;
        if digits.is_empty() {
            return Ok(usual);
        }
        let number = str::from_utf8(digits).ok().and_then(|digits| digits.parse::<i32>().ok());
        let number = number.and_then(|number| usize::try_from(number).ok());
        number.ok_or_else(|| "integral size overflow".into())
    }
}

fn pack(lua: &Lua, format: &BString, values: &Variadic<Value>) -> Result<LuaString, LibraryError> {
    let (mut format, mut out) = (Format::new("pack", format), Vec::new());
    let mut values = values.iter().cloned().zip(2..);
    let (budget, mut position) = (Budget::of(lua), 0);
    while let Some(Item { letter, size, padding, is_big_endian }) = format.next(position)? {
        budget.step(out.len())?;
        position += padding + size;
        out.resize(out.len() + padding, 0);
        if letter == b'x' {
            out.push(0);
            continue;
        }
        let (value, number) = values.next().unwrap_or((Value::Nil, 0));
        if matches!(letter, b'c' | b's') {
            let text =
                lua.coerce_string(value)?.ok_or_else(|| bad(number, "pack", "string expected"))?;
            let text = text.as_bytes();
            let wanted = if size == 0 { text.len() } else { size };
            out.extend_from_slice(
                text.get(..wanted).ok_or_else(|| bad(number + 1, "pack", "string too short"))?,
            );
            position += wanted - size;
            if letter == b's' {
                out.push(0);
                position += 1;
            }
            continue;
        }
        let wanted = || bad(number, "pack", "number expected");
        let number = lua.coerce_number(value)?.ok_or_else(wanted)?;
        let start = out.len();
        match letter {
            #[expect(clippy::cast_possible_truncation, reason = "the format requires it")]
            b'f' => out.extend_from_slice(&(number as f32).to_le_bytes()),
            b'd' => out.extend_from_slice(&number.to_le_bytes()),
            _ => {
                out.extend(integer_bytes(number).into_iter().chain([0; SIZE_MAX]).take(size));
            }
        }
        if is_big_endian {
            out[start..].reverse();
        }
    }
    Ok(budget.string(lua, &out)?)
}

#[expect(clippy::cast_possible_truncation, reason = "out-of-range numbers wrap or saturate")]
#[expect(clippy::cast_sign_loss, reason = "negative ones are taken as signed")]
const fn integer_bytes(number: f64) -> [u8; 8] {
    if number < 0.0 { (number as i64).to_le_bytes() } else { (number as u64).to_le_bytes() }
}

fn too_short() -> LibraryError {
    bad(2, "unpack", "data string too short")
}

/// Returns the unpacked values, then the position after the last byte read.
fn unpack(lua: &Lua, format: &[u8], data: &[u8], start: i64) -> Result<MultiValue, LibraryError> {
    let start = usize::try_from(start).ok().and_then(|start| start.checked_sub(1));
    let mut position = start.ok_or_else(|| bad(3, "unpack", "offset must be 1 or greater"))?;
    let (mut format, mut values) = (Format::new("unpack", format), Vec::new());
    let budget = Budget::of(lua);
    while let Some(Item { letter, mut size, padding, is_big_endian }) = format.next(position)? {
        budget.spend(VALUE_WORK)?;
        super::check_results(&values)?;
        position += padding;
        if letter == b'c' && size == 0 {
            let previous = values.pop().and_then(|value: Value| value.as_number());
            let previous = previous.ok_or("format 'c0' needs a previous size")?;
            #[expect(clippy::cast_possible_truncation, reason = "the length is checked below")]
            #[expect(clippy::cast_sign_loss, reason = "negative ones are empty")]
            let wanted = previous as usize;
            size = wanted;
        }
        let rest = data.get(position..).ok_or_else(too_short)?;
        if letter == b's' {
            let end = rest.iter().position(|byte| *byte == 0).ok_or("unfinished string in data")?;
            values.push(Value::String(budget.string(lua, &rest[..end])?));
            position += end + 1;
            continue;
        }
        let bytes = rest.get(..size).ok_or_else(too_short)?;
        position += size;
        match letter {
            b'x' => {}
            b'c' => values.push(Value::String(budget.string(lua, bytes)?)),
            _ => values.push(Value::Number(number_of(letter, bytes, is_big_endian))),
        }
    }
    values.push(Value::Number((position + 1) as f64));
    Ok(MultiValue::from_vec(values))
}

fn number_of(letter: u8, bytes: &[u8], is_big_endian: bool) -> f64 {
    let mut low = [0; 8];
    let ordered: Vec<u8> =
        if is_big_endian { bytes.iter().rev().copied().collect() } else { bytes.to_vec() };
    low.iter_mut().zip(&ordered).for_each(|(to, from)| *to = *from);
    let value = u64::from_le_bytes(low);
    match letter {
        b'f' => f64::from(f32::from_le_bytes([low[0], low[1], low[2], low[3]])),
        b'd' => f64::from_le_bytes(low),
        b'b' | b'h' | b'l' | b'i' => {
            let unused = 64 - 8 * bytes.len().clamp(1, 8);
            ((value << unused).cast_signed() >> unused) as f64
        }
        _ => value as f64,
    }
}

fn size(budget: &Budget, format: &[u8]) -> Result<f64, LibraryError> {
    let (mut format, mut position) = (Format::new("size", format), 0_usize);
    while let Some(item) = format.next(position)? {
        budget.spend(1)?;
        match (item.letter, item.size) {
            (b's', _) => return Err(bad(1, "size", "option 's' has no fixed size")),
            (b'c', 0) => return Err(bad(1, "size", "option 'c0' has no fixed size")),
            _ => position = position.saturating_add(item.padding + item.size),
        }
    }
    Ok(position as f64)
}
