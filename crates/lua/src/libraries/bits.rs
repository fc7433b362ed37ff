//! `bit`: operations on numbers as 32 bits.

use mlua::{Lua, Table, Variadic};

use super::host_function;

/// 2^52 + 2^51. Adding it leaves the rounded number in the low bits of the double, so it wraps.
const ROUNDING: f64 = 6_755_399_441_055_744.0;

pub(super) fn library(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    let fold = |name: &str, operation: fn(u32, u32) -> u32| {
        let function = host_function(lua, move |_, (first, rest): (f64, Variadic<f64>)| {
            Ok(signed(rest.iter().map(|value| bits(*value)).fold(bits(first), operation)))
        })?;
        library.set(name, function)
    };
    fold("band", |one, other| one & other)?;
    fold("bor", |one, other| one | other)?;
    fold("bxor", |one, other| one ^ other)?;
    let shift = |name: &str, operation: fn(u32, u32) -> u32| {
        let function = host_function(lua, move |_, (value, count): (f64, f64)| {
            Ok(signed(operation(bits(value), bits(count) & 31)))
        })?;
        library.set(name, function)
    };
    shift("lshift", |value, count| value << count)?;
    shift("rshift", |value, count| value >> count)?;
    shift("arshift", |value, count| (value.cast_signed() >> count).cast_unsigned())?;
    shift("rol", u32::rotate_left)?;
    shift("ror", u32::rotate_right)?;
    library.set("tobit", host_function(lua, |_, value: f64| Ok(signed(bits(value))))?)?;
    library.set("bnot", host_function(lua, |_, value: f64| Ok(signed(!bits(value))))?)?;
    library
        .set("bswap", host_function(lua, |_, value: f64| Ok(signed(bits(value).swap_bytes())))?)?;
    library
        .set("tohex", host_function(lua, |_, (value, digits)| Ok(hexadecimal(value, digits)))?)?;
    Ok(library)
}

#[expect(clippy::cast_possible_truncation, reason = "only the low half is needed")]
fn bits(value: f64) -> u32 {
    (value + ROUNDING).to_bits() as u32
}

fn signed(bits: u32) -> f64 {
    f64::from(bits.cast_signed())
}

/// The lowest hexadecimal digits; a negative count selects uppercase.
fn hexadecimal(value: f64, digits: Option<f64>) -> String {
    let digits = digits.map_or(8, |digits| bits(digits).cast_signed());
    let count = digits.unsigned_abs().min(8) as usize;
    let text = format!("{:08x}", bits(value));
    let text = &text[8 - count..];
    if digits < 0 { text.to_ascii_uppercase() } else { text.to_owned() }
}
