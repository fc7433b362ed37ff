//! Bounds for work that is done for a script outside of Lua, whose own limits do not see it.
//!
//! A small table can name one large string, or itself, many times, and writing it out copies each.

use std::cell::Cell;

use mlua::{Function, Lua, MultiValue};

/// Where the function is kept that [`pause`] calls.
pub(crate) const PAUSE: &str = "pause";

/// Memory of all scripts together, and the most that is made of their values at once. The reply to
/// a command is taken in first and checked afterwards, which is faster.
pub(crate) const MEMORY_MAX: usize = 256 * 1024 * 1024;

/// After so many steps a script asks whether it may go on.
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

    /// Fails when the output has grown too large, or the script was ended.
    pub(crate) fn step(&self, output_size: usize) -> mlua::Result<()> {
        self.steps_count.set(self.steps_count.get() + 1);
        if self.steps_count.get().is_multiple_of(STEPS_COUNT) && !pause(self.lua)? {
            return Err(mlua::Error::runtime("the script was ended"));
        }
        check_size(output_size)
    }
}

/// Yields to the node; says whether the script may go on.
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
