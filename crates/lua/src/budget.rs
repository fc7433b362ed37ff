//! Time and memory limits for Rust code that scripts call, which Lua's own limits do not cover.
//!
//! A small table can reference a large string, or itself, many times; encoding copies each one.

use std::cell::Cell;

use mlua::{Function, Lua, MultiValue};

/// The registry key of the function that [`pause`] calls.
pub(crate) const PAUSE: &str = "pause";

/// The limit on Lua's heap, and on any output built from Lua values. Command replies are converted
/// first and checked afterwards, which is faster.
pub(crate) const MEMORY_MAX: usize = 256 * 1024 * 1024;

/// The number of steps between yields.
const STEPS_COUNT: u64 = 4_096;

/// Counts the steps of one piece of work.
pub(crate) struct Budget<'a> {
    lua: &'a Lua,
    steps_count: Cell<u64>,
}

impl<'a> Budget<'a> {
    pub(crate) const fn new(lua: &'a Lua) -> Self {
        Self { lua, steps_count: Cell::new(0) }
    }

    /// Fails if the output is too large or the script was killed.
    pub(crate) fn step(&self, output_size: usize) -> mlua::Result<()> {
        self.steps_count.set(self.steps_count.get() + 1);
        if self.steps_count.get().is_multiple_of(STEPS_COUNT) && !pause(self.lua)? {
            return Err(mlua::Error::runtime("the script was ended"));
        }
        check_size(output_size)
    }
}

/// Yields to the node; returns false if the script was killed.
pub(crate) fn pause(lua: &Lua) -> mlua::Result<bool> {
    lua.named_registry_value::<Function>(PAUSE)?.call(())
}

/// Fails when copies of all arguments would be too large.
pub(crate) fn check_arguments(args: &MultiValue) -> mlua::Result<()> {
    check_size(args.iter().filter_map(|one| Some(one.as_string()?.as_bytes().len())).sum())
}

pub(crate) fn check_size(size: usize) -> mlua::Result<()> {
    if size > MEMORY_MAX {
        return Err(mlua::Error::MemoryError("not enough memory".into()));
    }
    Ok(())
}
