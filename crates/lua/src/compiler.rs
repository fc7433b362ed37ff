//! Compiles source text in small pieces, so that a job can pause inside Lua's parser.
//!
//! This is the only way from a client's text to the parser. It refuses bytecode, and stops the
//! collector while the parser runs: Lua 5.1.5 does not protect all that it has built from it
//! (CVE-2025-49844).

use mlua::{BString, Function, Lua, Table, Value};

use crate::budget::Budget;

const PIECE_SIZE: usize = 256;

/// The work of parsing one byte.
const BYTE_WORK: usize = 3;

/// Lua shows no more of a chunk's name.
const NAME_SIZE_MAX: usize = 80;

/// The first byte of bytecode.
const ESCAPE: u8 = 27;

/// Lua's own `load` and `collectgarbage`, which no script reaches.
#[derive(Clone)]
pub(crate) struct Compiler {
    load: Function,
    collect: Function,
}

impl Compiler {
    pub(crate) fn new(lua: &Lua) -> mlua::Result<Self> {
        let globals = lua.globals();
        Ok(Self { load: globals.get("load")?, collect: globals.get("collectgarbage")? })
    }

    /// Returns the function, or the reason why the text is none.
    pub(crate) fn compile(
        &self,
        lua: &Lua,
        (code, name): (&[u8], &[u8]),
        globals: Table,
    ) -> mlua::Result<Result<Function, BString>> {
        if code.first() == Some(&ESCAPE) {
            return Ok(Err("attempt to load a binary chunk".into()));
        }
        let name = BString::from(&name[..name.len().min(NAME_SIZE_MAX)]);
        let (budget, size_before) = (Budget::of(lua), lua.used_memory());
        let mut pieces = code.chunks(PIECE_SIZE);
        lua.gc_stop();
        let loaded = lua.scope(|scope| {
            let reader = scope.create_function_mut(|lua, ()| {
                let Some(piece) = pieces.next() else { return Ok(None) };
                budget.spend(piece.len() * BYTE_WORK)?;
                budget.string(lua, piece).map(Some)
            })?;
            self.load.call::<(Option<Function>, Value)>((reader, name))
        });
        lua.gc_restart();
        budget.spend(0)?;
        // The collector catches up with what was allocated without it.
        let grown_kib = lua.used_memory().saturating_sub(size_before) / 1024;
        self.collect.call::<()>(("step", grown_kib))?;
        match loaded? {
            (Some(function), _) => function.set_environment(globals).map(|_| Ok(function)),
            (None, Value::String(problem)) => Ok(Err(problem.as_bytes().to_vec().into())),
            // Only the reader raises anything else.
            (None, _) => Ok(Err("not enough memory".into())),
        }
    }
}
