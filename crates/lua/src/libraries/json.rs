//! `cjson`: JSON texts and Lua values.

mod decoder;
mod encoder;

use std::cell::Cell;
use std::rc::Rc;

use mlua::{BString, FromLuaMulti, Function, IntoLuaMulti, Lua, Table, Value, Variadic};

use super::{DEPTH_MAX, LibraryError, host_function};
use crate::budget::Budget;

/// The `cjson` settings. They are reset before each script.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// Whether sparse arrays are encoded as objects instead of rejected.
    is_sparse_converted: bool,
    /// An array is sparse if its last index exceeds its count times this; 0 disables the check.
    sparse_ratio: i64,
    /// Arrays whose last index is at most this are never sparse.
    sparse_safe: i64,
    encode_depth_max: i64,
    decode_depth_max: i64,
    number_precision: i64,
    keeps_buffer: bool,
    /// How NaN and infinities are encoded.
    invalid_numbers: InvalidNumbers,
    reads_invalid_numbers: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InvalidNumbers {
    Refused,
    Written,
    Null,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            is_sparse_converted: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth_max: 1000,
            decode_depth_max: 1000,
            number_precision: 14,
            keeps_buffer: true,
            invalid_numbers: InvalidNumbers::Refused,
            reads_invalid_numbers: true,
        }
    }
}

pub(super) fn library(lua: &Lua, settings: &Rc<Cell<Settings>>) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    library.set("_NAME", "cjson")?;
    library.set("_VERSION", "2.1.0")?;
    let shared = Rc::clone(settings);
    let encode = host_function(lua, move |lua, values: Variadic<Value>| {
        let [value] = values.as_slice() else { return Err("expected 1 argument".into()) };
        let budget = Budget::of(lua);
        Ok(budget.string(lua, &encoder::encode(&budget, value, &shared.get())?)?)
    })?;
    library.set("encode", encode)?;
    let shared = Rc::clone(settings);
    let decode = host_function(lua, move |lua, texts: Variadic<BString>| {
        let [text] = texts.as_slice() else { return Err("expected 1 argument".into()) };
        decoder::decode(lua, text, &shared.get())
    })?;
    library.set("decode", decode)?;
    let number = |name: &str, most: i64, place: fn(&mut Settings) -> &mut i64| {
        let set = setting(lua, settings, move |_, all, wanted: Option<i64>| {
            if wanted.is_some_and(|wanted| !(1..=most).contains(&wanted)) {
                return Err(LibraryError::Text(format!("expected integer between 1 and {most}")));
            }
            *place(all) = wanted.unwrap_or(*place(all));
            Ok(*place(all))
        })?;
        library.set(name, set)
    };
    number("encode_max_depth", i64::from(i32::MAX), |all| &mut all.encode_depth_max)?;
    number("decode_max_depth", i64::from(i32::MAX), |all| &mut all.decode_depth_max)?;
    number("encode_number_precision", 14, |all| &mut all.number_precision)?;
    let switch = |name: &str, place: fn(&mut Settings) -> &mut bool| {
        let set = setting(lua, settings, move |_, all, wanted: Option<Value>| {
            if let Some(wanted) = wanted {
                *place(all) = parse_switch(&wanted)?;
            }
            Ok(*place(all))
        })?;
        library.set(name, set)
    };
    switch("encode_keep_buffer", |all| &mut all.keeps_buffer)?;
    switch("decode_invalid_numbers", |all| &mut all.reads_invalid_numbers)?;
    library.set("encode_invalid_numbers", setting(lua, settings, invalid_numbers)?)?;
    library.set("encode_sparse_array", setting(lua, settings, sparse_array)?)?;
    Ok(library)
}

/// Builds a function that reads or changes settings. If it fails, they stay as they were.
fn setting<A: FromLuaMulti, R: IntoLuaMulti>(
    lua: &Lua,
    settings: &Rc<Cell<Settings>>,
    change: impl Fn(&Lua, &mut Settings, A) -> Result<R, LibraryError> + 'static,
) -> mlua::Result<Function> {
    let settings = Rc::clone(settings);
    host_function(lua, move |lua, args| {
        let mut all = settings.get();
        change(lua, &mut all, args).inspect(|_| settings.set(all))
    })
}

fn invalid_numbers(
    lua: &Lua,
    all: &mut Settings,
    wanted: Option<Value>,
) -> Result<Value, LibraryError> {
    all.invalid_numbers = match wanted {
        None => all.invalid_numbers,
        Some(Value::String(text)) if &*text.as_bytes() == b"null" => InvalidNumbers::Null,
        Some(other) if parse_switch(&other)? => InvalidNumbers::Written,
        Some(_) => InvalidNumbers::Refused,
    };
    Ok(match all.invalid_numbers {
        InvalidNumbers::Null => Value::String(lua.create_string("null")?),
        other => Value::Boolean(other == InvalidNumbers::Written),
    })
}

fn sparse_array(
    _: &Lua,
    all: &mut Settings,
    (convert, ratio, safe): (Option<Value>, Option<i64>, Option<i64>),
) -> Result<(bool, i64, i64), LibraryError> {
    if let Some(convert) = convert {
        all.is_sparse_converted = parse_switch(&convert)?;
    }
    if ratio.into_iter().chain(safe).any(|value| value < 0) {
        return Err("expected integer between 0 and 2147483647".into());
    }
    all.sparse_ratio = ratio.unwrap_or(all.sparse_ratio);
    all.sparse_safe = safe.unwrap_or(all.sparse_safe);
    Ok((all.is_sparse_converted, all.sparse_ratio, all.sparse_safe))
}

fn parse_switch(value: &Value) -> Result<bool, LibraryError> {
    match value {
        Value::Boolean(value) => Ok(*value),
        Value::String(text) if &*text.as_bytes() == b"on" => Ok(true),
        Value::String(text) if &*text.as_bytes() == b"off" => Ok(false),
        _ => Err("invalid option".into()),
    }
}

/// Caps the nesting depth that a script has configured.
fn depth_max(wanted: i64) -> usize {
    usize::try_from(wanted).unwrap_or(DEPTH_MAX).min(DEPTH_MAX)
}
