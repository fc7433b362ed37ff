//! The libraries that Redis gives to scripts besides Lua's own.

mod binary;
mod bits;
mod json;
mod message_pack;
pub(crate) mod patterns;
mod standard;

use std::cell::Cell;
use std::rc::Rc;

use lua_ffi::Thread;
use mlua::{BString, FromLuaMulti, Function, IntoLuaMulti, Lua, MultiValue, Table};

use crate::budget::{Budget, COPIED_SIZE, SCANNED_SIZE, VALUE_WORK, arguments_size};
pub(crate) use json::Settings as JsonSettings;

/// The nesting limit for encoding and decoding.
const DEPTH_MAX: usize = 1000;

/// The error of a library function.
#[derive(Debug)]
pub(crate) enum LibraryError {
    /// Raised as a string.
    Text(String),
    /// Raised as an error reply, with its code.
    Reply(String),
    /// Lua itself failed, usually out of memory.
    Lua(mlua::Error),
}

impl From<mlua::Error> for LibraryError {
    fn from(error: mlua::Error) -> Self {
        Self::Lua(error)
    }
}

impl From<&str> for LibraryError {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}

/// The last error raised from Rust. `prelude.lua` converts it to a Lua value.
#[derive(Debug)]
pub(crate) struct Raised(pub(crate) BString, pub(crate) Shape);

/// How an error looks to a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// A string prefixed with the source location.
    Text,
    /// A table with an `err` field.
    Reply,
}

pub(crate) fn raise(lua: &Lua, text: &[u8], shape: Shape) -> mlua::Error {
    let mut shown = Vec::new();
    if shape == Shape::Text {
        let place = lua.inspect_stack(1, |caller| {
            let source = caller.source().short_src.map(|source| source.to_string());
            source.zip(caller.current_line())
        });
        if let Some((source, line)) = place.flatten().filter(|(source, _)| source != "prelude") {
            shown.extend_from_slice(format!("{source}:{line}: ").as_bytes());
        }
    }
    shown.extend_from_slice(text);
    lua.set_app_data(Raised(shown.into(), shape));
    mlua::Error::runtime("")
}

/// Wraps a Rust function that passes over its arguments once, and spends for that.
pub(crate) fn host_function<A: FromLuaMulti, R: IntoLuaMulti>(
    lua: &Lua,
    function: impl Fn(&Lua, A) -> Result<R, LibraryError> + 'static,
) -> mlua::Result<Function> {
    wrap(lua, |args| Ok(arguments_size(args)? / SCANNED_SIZE), function)
}

/// Wraps a Rust function that borrows its arguments, and spends for what it reads of them.
fn reading_function<A: FromLuaMulti, R: IntoLuaMulti>(
    lua: &Lua,
    function: impl Fn(&Lua, A) -> Result<R, LibraryError> + 'static,
) -> mlua::Result<Function> {
    wrap(lua, |_| Ok(0), function)
}

/// Spends for a call, converts its arguments, and converts its errors.
fn wrap<A: FromLuaMulti, R: IntoLuaMulti>(
    lua: &Lua,
    work_of: fn(&MultiValue) -> mlua::Result<usize>,
    function: impl Fn(&Lua, A) -> Result<R, LibraryError> + 'static,
) -> mlua::Result<Function> {
    let budget = Budget::of(lua);
    lua.create_function(move |lua, args: MultiValue| {
        budget.spend((1 + args.len()) * VALUE_WORK + work_of(&args)?)?;
        let done = match A::from_lua_multi(args, lua) {
            Ok(args) => function(lua, args),
            Err(error) => Err(LibraryError::Text(format!("bad argument ({error})"))),
        };
        budget.count(Thread::with(lua, |thread| budget.hook.watch(thread)) / COPIED_SIZE);
        done.map_err(|refused| match refused {
            LibraryError::Text(text) => raise(lua, text.as_bytes(), Shape::Text),
            LibraryError::Reply(text) => raise(lua, text.as_bytes(), Shape::Reply),
            LibraryError::Lua(error) => error,
        })
    })
}

/// Fails if there are more results than fit on Lua's stack.
fn check_results(values: &[mlua::Value]) -> Result<(), LibraryError> {
    const COUNT_MAX: usize = 7_000;
    if values.len() < COUNT_MAX { Ok(()) } else { Err("too many results to unpack".into()) }
}

/// Builds a table of all libraries by name.
pub(crate) fn all(lua: &Lua, json: &Rc<Cell<JsonSettings>>) -> mlua::Result<Table> {
    let libraries = lua.create_table()?;
    libraries.set("bit", bits::library(lua)?)?;
    libraries.set("cjson", json::library(lua, json)?)?;
    libraries.set("cmsgpack", message_pack::library(lua)?)?;
    libraries.set("struct", binary::library(lua)?)?;
    standard::add_to(lua, &libraries)?;
    Ok(libraries)
}
